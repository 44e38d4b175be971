//! Sagas that migrate while a paused restore has frozen their clocks.

use ticketrail_core::command::{FireTimers, MigrateSaga, SagaAfter, SagaEvents, SagaName};
use ticketrail_core::reply::{MigrationOutcome, SagaMigration};
use ticketrail_core::{TimerKind, due_timers};

use super::*;

fn pay(queue: &str, window_ms: u64) -> SagaStep {
    SagaStep { name: "pay".into(), queue: queue.into(), window_ms, ..SagaStep::default() }
}

fn order(steps: Vec<SagaStep>, deadline_ms: u64) -> SagaDefinition {
    SagaDefinition { name: "order".into(), steps, deadline_ms, ..SagaDefinition::default() }
}

fn start(machine: &mut Machine, definition: SagaDefinition) {
    machine.does(Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(definition) }));
    let start = SagaChange { saga: Some(saga("order")), verb: Some(SagaVerb::Start(StartSaga::default())) };
    machine.does(Command::Commit(Commit { saga: vec![start], atomic: true, ..Commit::default() }));
}

/// Only the queue `old` is still frozen, and a saga of this definition has waited for 20 seconds.
fn frozen(definition: SagaDefinition) -> Machine {
    let mut machine = Machine::new();
    for name in ["old", "new"] {
        machine.creates(name, QueueSettings::default());
    }
    start(&mut machine, definition);
    machine.restores_paused();
    machine.resumes("new");
    machine.waits(20_000);
    assert_eq!(machine.phase("order"), Some(SagaPhase::Running));
    machine
}

fn migrate(machine: &mut Machine, target: SagaDefinition) -> SagaMigration {
    machine.does(Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(target) }));
    let saga = Some(SagaName { namespace: "shop".into(), name: "order".into() });
    let command =
        MigrateSaga { saga, version: 2, ids: vec!["o-1".into()], allow_branch_changes: true, ..MigrateSaga::default() };
    let Answered::SagasMigrated(migrated) = machine.does(Command::MigrateSaga(command)) else {
        panic!("expected the results of a migration")
    };
    assert_eq!(migrated.results[0].outcome(), MigrationOutcome::Migrated, "{migrated:?}");
    migrated.results[0].clone()
}

/// The saga is undone ten seconds from now, and no sooner.
fn has_a_full_window(machine: &mut Machine) {
    machine.waits(9_000);
    assert_eq!(machine.phase("order"), Some(SagaPhase::Running));
    machine.waits(2_000);
    assert_eq!(machine.phase("order"), Some(SagaPhase::Compensated));
}

#[test]
fn an_overdue_deadline_passes_before_the_new_queue_can_deliver() {
    let mut machine = frozen(order(vec![pay("old", 0)], 10_000));
    migrate(&mut machine, order(vec![pay("new", 0)], 10_000));
    assert_eq!(machine.phase("order"), Some(SagaPhase::Compensated));
    machine.resumes("old");
}

#[test]
fn an_open_step_gets_its_full_window_whether_or_not_it_is_renumbered() {
    let log = SagaStep { name: "log".into(), ..SagaStep::default() };
    let beside = SagaStep { after: Some(Default::default()), ..pay("new", 10_000) };
    for target in [vec![pay("new", 10_000)], vec![log, beside]] {
        let mut machine = frozen(order(vec![pay("old", 10_000)], limits::DAY_MS));
        migrate(&mut machine, order(target, limits::DAY_MS));
        has_a_full_window(&mut machine);
    }
}

#[test]
fn an_overdue_pause_ends_in_the_entry_of_the_migration() {
    let pause = SagaStep { name: "rest".into(), wait_ms: 10_000, ..SagaStep::default() };
    let mut machine = frozen(order(vec![pause.clone(), pay("old", 0)], limits::DAY_MS));
    let result = migrate(&mut machine, order(vec![pause, pay("new", 0)], limits::DAY_MS));
    assert_eq!(result.started_steps, ["pay"]);
    machine.settles("new", Verdict::Ack(Ack::default()));
    assert_eq!(machine.phase("order"), Some(SagaPhase::Completed));
}

#[test]
fn a_resume_starts_a_running_window_again_with_its_own_length() {
    for window_ms in [0, 1_000, 60_000] {
        let mut machine = frozen(order(vec![pay("old", 10_000)], limits::DAY_MS));
        migrate(&mut machine, order(vec![pay("old", window_ms)], limits::DAY_MS));
        machine.resumes("old");
        has_a_full_window(&mut machine);
    }
}

#[test]
fn a_pause_and_a_deadline_end_in_their_order_whichever_timer_fires() {
    let pause = |wait_ms| SagaStep { name: "rest".into(), wait_ms, ..SagaStep::default() };
    let confirm = SagaStep { name: "confirm".into(), pivot: true, ..SagaStep::default() };
    let ship = SagaStep { pivot: true, ..pay("old", 0) };
    for (steps, phase) in [
        (vec![pause(5_000), confirm, pay("old", 0)], SagaPhase::Running),
        (vec![pause(5_000), ship], SagaPhase::Compensated),
    ] {
        for timer in 0..2 {
            let mut machine = Machine::new();
            machine.creates("old", QueueSettings::default());
            start(&mut machine, order(steps.clone(), 10_000));
            // Time passes without a tick.
            for _ in 0..=10_000 / limits::CLOCK_STEP_MS {
                machine.now += limits::CLOCK_STEP_MS;
                machine.does(Command::FireTimers(FireTimers::default()));
            }
            let due = due_timers(&machine.view, TimerKind::OfSagas, &Default::default(), 10).expect("no fault").timers;
            assert_eq!(due.len(), 2);
            machine.does(Command::FireTimers(FireTimers { keys: vec![due[timer].0.clone()] }));
            assert_eq!(machine.phase("order"), Some(phase), "timer {timer}");
            machine.waits(1);
            assert_eq!(machine.phase("order"), Some(phase), "timer {timer}");
        }
    }
}

#[test]
fn a_pivot_after_an_overdue_pause_is_not_sent_after_the_deadline() {
    let pause = SagaStep { name: "rest".into(), wait_ms: 5_000, ..SagaStep::default() };
    let steps = |queue| vec![pause.clone(), SagaStep { pivot: true, ..pay(queue, 0) }];
    let mut machine = frozen(order(steps("old"), 10_000));
    migrate(&mut machine, order(steps("new"), 10_000));
    assert_eq!(machine.phase("order"), Some(SagaPhase::Compensated));
}

#[test]
fn an_overdue_deadline_does_not_overtake_a_pause_that_has_ended_before_it() {
    let steps = |queue| {
        let pause =
            SagaStep { name: "rest".into(), wait_ms: 5_000, after: Some(Default::default()), ..SagaStep::default() };
        vec![pause, SagaStep { name: "confirm".into(), pivot: true, ..SagaStep::default() }, pay(queue, 0)]
    };
    let log =
        SagaStep { name: "log".into(), after: Some(SagaAfter { steps: vec!["pay".into()] }), ..SagaStep::default() };
    for (queue, first) in [("new", None), ("new", Some(log.clone())), ("old", Some(log))] {
        let mut machine = frozen(order(steps("old"), 10_000));
        migrate(&mut machine, order(first.into_iter().chain(steps(queue)).collect(), 10_000));
        if queue == "old" {
            machine.resumes("old")
        } else {
            machine.waits(1)
        }
        machine.settles(queue, Verdict::Ack(Ack::default()));
        assert_eq!(machine.phase("order"), Some(SagaPhase::Completed), "{queue}");
    }
}

#[test]
fn the_former_queue_of_events_keeps_the_saga_frozen() {
    let fed_by = |queue: &str| {
        let signal = SagaStep { signal: true, done_on: "paid".into(), ..pay("", 10_000) };
        let events = Some(SagaEvents { queue: queue.into(), ..SagaEvents::default() });
        SagaDefinition { events, ..order(vec![signal], limits::DAY_MS) }
    };
    let mut machine = frozen(fed_by("old"));
    migrate(&mut machine, fed_by("new"));
    machine.waits(20_000);
    machine.resumes("old");
    has_a_full_window(&mut machine);
}
