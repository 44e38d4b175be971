//! Messages follow their steps to other queues and numbers.

use ticketrail_core::command::{CreateQueue, DeleteQueue, PurgeQueue, QueueSettings, Release, RetryPolicy, SagaKey};
use ticketrail_core::query::MessageState;

use super::undos::flags;
use super::*;

fn elsewhere() -> SagaStep {
    in_queue("payments", pay())
}

#[test]
fn a_waiting_message_moves_with_its_key_and_its_attempts() -> Done {
    let mut world = started(vec![pay(), plain("pack")], ORDER)?;
    answer(&mut world, PAY, &Verdict::Retry(Retry { failure: Some(failure("503")), delay_ms: Some(600_000) }))?;
    let old = world.messages(PAY)?.remove(0);
    assert_eq!(moves(&mut world, renumbered(vec![elsewhere(), plain("pack")]))?.moved_steps, ["pay"]);
    is_empty(&world, PAY);
    let new = world.messages("payments")?.remove(0);
    assert_eq!((old.state, new.state), (MessageState::Delayed, MessageState::Ready));
    assert_eq!((new.saga, new.failures, new.receive_count), (old.saga, 1, 1));
    assert_ne!(new.id, old.id);
    do_one(&mut world, "payments")?;
    do_one(&mut world, "pack")?;
    end(&world)
}

#[test]
fn a_waiting_undo_moves_too() -> Done {
    let mut world = paid(vec![pay(), signal("approve")])?;
    cancel(&mut world)?;
    let result = moves(&mut world, vec![SagaStep { undo: "refunds".into(), ..pay() }, signal("approve")])?;
    assert_eq!((result.moved_steps, result.started_undos), (vec!["pay".into()], vec![]));
    is_empty(&world, VOID);
    assert_eq!(flags(&work_off(&mut world, "refunds")?), [(true, false)]);
    end(&world)
}

#[test]
fn a_message_does_not_move_while_a_worker_holds_it() -> Done {
    let mut world = started(vec![pay()], ORDER)?;
    let token = receive(&mut world, PAY)?;
    stays(&mut world, vec![elsewhere()], MigrationCause::Leased, "pay")?;
    settle(&mut world, &token, Verdict::Release(Release::default()))?;
    assert_eq!(moves(&mut world, vec![elsewhere()])?.moved_steps, ["pay"]);
    Ok(())
}

/// The caller tries again after `leased`, and would do that in vain.
#[test]
fn a_lasting_cause_is_named_before_a_lease() -> Done {
    let mut world = started(vec![pay(), plain("pack")], ORDER)?;
    complete(&mut world, "pack", done(""))?;
    receive(&mut world, PAY)?;
    stays(&mut world, vec![elsewhere()], MigrationCause::StepRemoved, "pack")
}

#[test]
fn a_lease_from_before_the_move_settles_the_right_step() -> Done {
    let (first, second) = (behind(&[], pay()), behind(&[], reserve()));
    let pack = behind(&["pay", "reserve"], plain("pack"));
    let mut world = started(vec![first.clone(), second.clone(), pack.clone()], ORDER)?;
    let (paying, _) = (receive(&mut world, PAY)?, receive(&mut world, RESERVE)?);
    assert_eq!(moves(&mut world, vec![second, first, pack])?.moved_steps, [""; 0]);
    settle(&mut world, &paying, acked("p-7"))?;
    shows(&world, Running, "", &[("pay", SagaStepState::Done), ("reserve", Live)]);
    world.pass(90_000)?;
    assert_eq!(steps_of(&work_off(&mut world, RESERVE)?), ["reserve"]);
    assert_eq!(outputs(&work_off(&mut world, "pack")?[0]), ["pay: p-7"]);
    end(&world)
}

#[test]
fn a_moved_message_that_was_leased_is_undone() -> Done {
    let ends: [fn(&mut World) -> Done; 3] = [
        |world| cancel(world).map(drop),
        |world| answer(world, "payments", &rejected()),
        |world| answer(world, "payments", &Verdict::NoEffect(failure("DECLINED"))),
    ];
    for (ends, was_leased) in ends.into_iter().flat_map(|ends| [(ends, true), (ends, false)]) {
        let mut world = started(vec![pay()], ORDER)?;
        if was_leased {
            answer(&mut world, PAY, &Verdict::Release(Release::default()))?;
        }
        moves(&mut world, vec![elsewhere()])?;
        ends(&mut world)?;
        assert_eq!(work_off(&mut world, VOID)?.len(), usize::from(was_leased));
        shows(&world, Compensated, "CANCELLED", &[]);
        end(&world)?;
    }
    Ok(())
}

#[test]
fn a_waiting_message_follows_a_new_retry_policy() -> Done {
    let with = |attempts| SagaStep {
        retry: Some(RetryPolicy { max_attempts: Some(attempts), ..Default::default() }),
        ..pay()
    };
    let mut world = started(vec![with(2)], ORDER)?;
    answer(&mut world, PAY, &unavailable())?;
    moves(&mut world, vec![with(3)])?;
    answer(&mut world, PAY, &unavailable())?;
    shows(&world, Running, "", &[("pay", Live)]);
    answer(&mut world, PAY, &unavailable())?;
    shows(&world, Compensating, "", &[("pay", Undoing)]);
    Ok(())
}

#[test]
fn a_waiting_message_follows_a_new_key() -> Done {
    let by = |path: &str| vec![SagaStep { key: path.into(), ..pay() }];
    let mut world = World { is_modelled: false, ..defined(definition(by("input.buyer")))? };
    let settings = Some(QueueSettings { key_by: Some("header:seller".into()), ..QueueSettings::default() });
    world
        .play(Command::CreateQueue(CreateQueue { queue: Some(queue(PAY)), settings }))?
        .map_err(|no| format!("{no:?}"))?;
    start(&mut world, r#"{"buyer": "ada", "seller": "acme"}"#)?;
    moves(&mut world, by("input.seller"))?;
    let keys: Vec<_> = world.messages(PAY)?.into_iter().map(|message| message.key).collect();
    assert_eq!(keys, [Some("acme".into())]);
    Ok(())
}

/// The saga hears of a purge in a later tick. Until then, it must neither lose the step nor have it twice.
#[test]
fn a_purged_message_still_ends_its_step() -> Done {
    let purge = Command::PurgeQueue(PurgeQueue { queue: Some(queue(PAY)) });
    let delete = Command::DeleteQueue(DeleteQueue { queue: Some(queue(PAY)) });
    for (command, target) in [(&purge, pay()), (&delete, pay()), (&purge, elsewhere()), (&delete, elsewhere())] {
        let mut world = World { is_modelled: false, ..started(vec![pay(), plain("pack")], ORDER)? };
        answer(&mut world, PAY, &unavailable())?;
        world.play(command.clone())?.map_err(|refusal| format!("{refusal:?}"))?;
        moves(&mut world, renumbered(vec![target, plain("pack")]))?;
        world.pass(10_000)?;
        is_empty(&world, "payments");
        assert_eq!(steps_of(&work_off(&mut world, VOID)?), ["pay"]);
        shows(&world, Compensated, "CANCELLED", &[("pay", Undone)]);
    }
    Ok(())
}

#[test]
fn a_shadow_moves_apart_from_its_saga_and_sends_nothing() -> Done {
    let mut world = started(vec![pay()], ORDER)?;
    let shadow = SagaKey { shadow: true, ..key("o-1") };
    start_other(&mut world, shadow.clone())?;
    let version = world.store(definition(vec![elsewhere(), behind(&[], plain("fraud"))]))?;
    let result = results(&mut world, &MigrateSaga { shadow: true, ..request(version, &["o-1"]) })?.remove(0);
    assert_eq!((result.started_steps, result.moved_steps), (vec!["fraud".into()], vec![]));
    assert_eq!((info(&world)?.version, world.info(&shadow)?.map(|info| info.version)), (1, Some(2)));
    is_empty(&world, "payments");
    is_empty(&world, "fraud");
    Ok(())
}
