//! Batches, repeats, formats and bad input.

use MigrationOutcome::{Duplicate, Ended, Migrated, NotFound, Refused};
use ticketrail_core::command::SagaName;
use ticketrail_core::{Feature, Rejection};

use super::*;
use crate::sagas::world::ORDERS_FORMAT;

#[test]
fn a_batch_answers_for_each_saga_and_can_be_sent_again() -> Done {
    let mut world = paid(vec![pay(), plain("pack")])?;
    do_one(&mut world, "pack")?;
    start_other(&mut world, key("o-2"))?;
    do_one(&mut world, PAY)?;
    start_other(&mut world, key("o-3"))?;
    let version = world.store(definition(vec![pay(), plain("wrap")]))?;
    start_other(&mut world, key("o-4"))?;
    let command = request(version, &["o-1", "o-2", "o-3", "o-4", "o-5"]);
    for third in [(Migrated, 1), (Duplicate, 2)] {
        let said: Vec<_> = results(&mut world, &command)?.iter().map(|one| (one.outcome(), one.from_version)).collect();
        assert_eq!(said, [(Ended, 1), (Refused, 1), third, (Duplicate, 2), (NotFound, 0)]);
    }
    Ok(())
}

#[test]
fn only_a_saga_of_the_expected_version_moves() -> Done {
    let mut world = started(vec![pay()], ORDER)?;
    let second = world.store(definition(vec![pay(), plain("pack")]))?;
    start_other(&mut world, key("o-2"))?;
    let third = world.store(definition(vec![pay(), plain("wrap")]))?;
    let command = MigrateSaga { from_version: second, ..request(third, &["o-1", "o-2"]) };
    for outcome in [Migrated, Duplicate] {
        let said = Vec::from_iter(results(&mut world, &command)?.iter().map(|one| (one.outcome(), one.cause)));
        assert_eq!(said, [(Refused, Some(MigrationCause::OtherVersion.into())), (outcome, None)]);
    }
    Ok(())
}

#[test]
fn a_saga_that_has_moved_since_the_caller_began_stays_even_if_it_has_its_old_version_again() -> Done {
    let mut world = started(vec![pay()], ORDER)?;
    start_other(&mut world, key("o-2"))?;
    let version = world.store(definition(vec![pay(), plain("pack")]))?;
    let last_migration = |world: &mut World| match world.play(Command::MigrateSaga(request(version, &[])))? {
        Ok(Answered::SagasMigrated(migrated)) => Ok(migrated.last_migration),
        other => Err(format!("expected the results of a migration, but got {other:?}")),
    };
    let before = last_migration(&mut world)?;
    for target in [version, 1] {
        assert_eq!(results(&mut world, &request(target, &["o-1"]))?[0].outcome(), Migrated);
    }
    let command = MigrateSaga { unmoved_since: Some(before), ..request(version, &["o-1", "o-2"]) };
    let said = Vec::from_iter(results(&mut world, &command)?.iter().map(|one| (one.outcome(), one.cause)));
    assert_eq!(said, [(Refused, Some(MigrationCause::MovedMeanwhile.into())), (Migrated, None)]);
    let command = MigrateSaga { unmoved_since: Some(last_migration(&mut world)?), ..command };
    assert_eq!(results(&mut world, &command)?[0].outcome(), Migrated);
    Ok(())
}

#[test]
fn a_saga_that_is_named_twice_moves_once() -> Done {
    let mut world = World { is_modelled: false, ..started(vec![pay()], ORDER)? };
    let version = world.store(definition(vec![pay(), behind(&[], plain("fraud"))]))?;
    let outcomes: Vec<_> =
        results(&mut world, &request(version, &["o-1"; 2]))?.iter().map(|one| one.outcome()).collect();
    assert_eq!((outcomes, world.messages("fraud")?.len()), (vec![Migrated, Duplicate], 1));
    Ok(())
}

#[test]
fn a_hundred_large_sagas_move_in_as_many_entries_as_they_need() -> Done {
    let steps = |name| each("lines", "input", vec![in_queue(name, reserve())]);
    let mut world = World { is_modelled: false, ..defined(definition(steps("old")))? };
    let ids: Vec<String> = (0..100).map(|number| format!("o-{number}")).collect();
    let verb = Some(SagaVerb::Start(StartSaga { input: format!("{:?}", [0; 32]).into(), ..StartSaga::default() }));
    for some in ids.chunks(10) {
        let start = |id: &String| ticketrail_core::command::SagaChange { saga: Some(key(id)), verb: verb.clone() };
        world.play(commit(some.iter().map(start).collect(), vec![], true))?.map_err(|no| format!("{no:?}"))?;
    }
    let version = world.store(definition(renumbered(steps("new"))))?;
    let mut left = &ids[..];
    while !left.is_empty() {
        let moved = results(&mut world, &MigrateSaga { ids: left.to_vec(), ..request(version, &[]) })?;
        assert!(!moved.is_empty() && moved.iter().all(|one| one.outcome() == Migrated), "{moved:?}");
        left = &left[moved.len()..];
    }
    is_empty(&world, "old");
    let Answer::Queue(Some(new)) = world.ask(&Query::Queue(queue("new")))? else {
        return Err("expected a queue".into());
    };
    assert_eq!(new.stats.ready, 3_200);
    Ok(())
}

#[test]
fn bad_input_is_refused_whole() -> Done {
    let mut world = started(vec![pay()], ORDER)?;
    let version = world.store(definition(vec![pay(), plain("pack")]))?;
    let (good, long) = (request(version, &["o-1"]), "x".repeat(513));
    let named = |namespace: &str, name: &str| Some(SagaName { namespace: namespace.into(), name: name.into() });
    for bad in [
        request(0, &["o-1"]),
        request(version + 1, &["o-1"]),
        request(version, &["o-1"; 101]),
        request(version, &["o-1", ""]),
        request(version, &["o-1", "o\n2"]),
        request(version, &["o-1", &long]),
        MigrateSaga { reason: long.clone(), ..good.clone() },
        MigrateSaga { saga: None, ..good.clone() },
        MigrateSaga { saga: named("no spaces", "order"), ..good.clone() },
    ] {
        let answered = world.migrate(&bad)?;
        let is_explained = |reason: &str| reason.contains("expected ");
        assert!(
            matches!(&answered, Err(Rejection::Invalid(why)) if is_explained(&why.reason)),
            "{bad:?}: {answered:?}"
        );
    }
    let answered = world.migrate(&MigrateSaga { saga: named("shop", "refund"), ..good })?;
    assert!(matches!(answered, Err(Rejection::SagaDefinitionNotFound(_))), "{answered:?}");
    Ok(())
}

/// A node of an older version could not apply the entry.
#[test]
fn a_migration_needs_format_12() {
    assert_eq!((Command::MigrateSaga(request(2, &["o-1"])).format(), Feature::Migrations.format()), (12, 12));
}

#[test]
fn a_saga_of_an_older_format_moves() -> Done {
    for format in [ORDERS_FORMAT - 1, ORDERS_FORMAT, 11] {
        let steps = |pay| vec![pay, plain("pack"), signal("approve")];
        let mut world = World::in_format(UseFormat { format })?;
        define(&mut world, definition(steps(without_undo(pay()))))?;
        start(&mut world, ORDER)?;
        do_one(&mut world, PAY)?;
        let token = receive(&mut world, "pack")?;
        world.play(Command::UseFormat(UseFormat::newest()))?.map_err(|refusal| format!("{refusal:?}"))?;
        moves(&mut world, renumbered(steps(pay())))?;
        settle(&mut world, &token, acked(""))?;
        cancel(&mut world)?;
        assert_eq!(outputs(&work_off(&mut world, VOID)?[0]), ["pay: of payment.hold"]);
        assert!(world.replay()? == world.view, "replay(log) is not the state");
        end(&world)?;
    }
    Ok(())
}
