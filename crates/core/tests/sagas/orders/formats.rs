//! Sagas in the format before that of conditions and items, and across the upgrade.

use ticketrail_core::query::SagaPhase::{Compensated, Completed, Running};
use ticketrail_core::query::SagaStepState::{Cancelled, Failed, Live, Undoing, Undone, Unknown};

use super::*;
use crate::sagas::histories::{cancel, complete, completed, do_one, end, is_refused, receive, shows};
use crate::sagas::world::ORDERS_FORMAT;

/// A payment that has failed once and is done, a courier whose worker has died, and a signal to come.
fn begun_in_the_older_format() -> Result<World, String> {
    let mut world = World::in_format(UseFormat { format: ORDERS_FORMAT - 1 })?;
    define(&mut world, definition(vec![pay(), courier(), signal("approve"), pivot()]))?;
    start(&mut world, "order 1")?;
    answer(&mut world, "payment.hold", &unavailable())?;
    do_one(&mut world, "payment.hold")?;
    receive(&mut world, "courier.own")?;
    Ok(world)
}

fn upgrade(world: &mut World) -> Done {
    world.play(Command::UseFormat(UseFormat::newest()))?.map(drop).map_err(|refusal| format!("{refusal:?}"))
}

/// A node of the older version may be applying the same log.
#[test]
fn the_older_format_keeps_its_rules() -> Done {
    let mut world = begun_in_the_older_format()?;
    world.pass(120_000)?;
    complete(&mut world, "approve", done(""))?;
    shows(&world, Completed, "CONFIRMED", &[("courier", Unknown)]);
    is_empty(&world, "courier.cancel");
    is_refused(&complete(&mut world, "approve", done(""))?, "SagaTooLate");
    assert_eq!(step_info(&world, "pay")?.past, []);

    let mut world = begun_in_the_older_format()?;
    world.pass(120_000)?;
    cancel(&mut world)?;
    do_one(&mut world, "courier.cancel")?;
    do_one(&mut world, "payment.void")?;
    shows(&world, Compensated, "CANCELLED", &[("approve", Failed)]);
    end(&world)
}

#[test]
fn a_saga_of_the_older_format_finishes_under_the_new_rules() -> Done {
    let mut world = begun_in_the_older_format()?;
    upgrade(&mut world)?;
    world.pass(120_000)?;
    shows(&world, Running, "", &[("courier", Undoing), ("approve", Live)]);
    complete(&mut world, "approve", done(""))?;
    do_one(&mut world, "courier.cancel")?;
    shows(&world, Completed, "CONFIRMED", &[("courier", Undone)]);
    assert_eq!(complete(&mut world, "approve", done(""))?, completed(true));
    assert!(world.replay()? == world.view, "replay(log) is not the state");
    end(&world)
}

/// It has counted as done since then, and the upgrade takes nothing back.
#[test]
fn a_step_that_was_in_doubt_before_the_upgrade_is_undone_only_with_its_saga() -> Done {
    for is_cancelled in [false, true] {
        let mut world = begun_in_the_older_format()?;
        world.pass(120_000)?;
        upgrade(&mut world)?;
        match is_cancelled {
            true => cancel(&mut world)?,
            false => complete(&mut world, "approve", done(""))?,
        };
        assert_eq!(work_off(&mut world, "courier.cancel")?.len(), usize::from(is_cancelled));
        work_off(&mut world, "payment.void")?;
        match is_cancelled {
            true => shows(&world, Compensated, "CANCELLED", &[("courier", Undone), ("approve", Cancelled)]),
            false => shows(&world, Completed, "CONFIRMED", &[("courier", Unknown)]),
        }
        end(&world)?;
    }
    Ok(())
}

/// An older node drops the fields that it does not know. It must refuse such an entry instead.
#[test]
fn each_new_field_needs_the_new_format() {
    let put = |steps| Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(definition(steps)) });
    let start = |start| {
        let start = ticketrail_core::command::SagaChange { saga: Some(key("o-1")), verb: Some(SagaVerb::Start(start)) };
        commit(vec![start], vec![], false)
    };
    let settle =
        |verdict| commit(vec![], vec![Settle { token: Bytes::new(), verdict: Some(verdict), report: None }], false);
    for old in [put(vec![pay(), courier()]), start(StartSaga::default()), settle(Verdict::Reject(failure("NO")))] {
        assert!(old.format() < ORDERS_FORMAT, "{old:?}");
    }
    for new in [
        put(vec![when("true", pay())]),
        put(each("lines", "input.lines", vec![reserve()])),
        put(vec![SagaStep { wait_until: "input.slot".into(), ..step("slot", "", "") }]),
        start(StartSaga { priority: Some(4), ..StartSaga::default() }),
        start(StartSaga { headers: [("a".into(), "b".into())].into(), ..StartSaga::default() }),
        settle(Verdict::NoEffect(failure("NO"))),
    ] {
        assert_eq!(new.format(), ORDERS_FORMAT, "{new:?}");
    }
}
