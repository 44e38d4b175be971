//! Schedules whose runs are sagas. What schedules share with those whose runs are messages is in tests/model.

use ticketrail_core::command::{
    Ack, CancelSaga, Command, CreateQueue, DeleteSaga, Failure, FireSchedules, Firing, Overlap, PutSaga, PutSchedule,
    QueueSettings, Receive, SagaChange, SagaDefinition, SagaName, SagaReview, SagaStep, SagaVerb, ScheduleRef,
    ScheduleSettings, ScheduleTarget, ScheduledSaga, Settle, StartSaga, TriggerSchedule, Verdict,
};
use ticketrail_core::query::{RunOutcome, SagaFilter, SagaPhase, ScheduleInfo};
use ticketrail_core::reply::Answered;
use ticketrail_core::{Answer, Query, Rejection, Timestamp};

use crate::sagas::story::commit;
use crate::sagas::tell;
use crate::sagas::world::{World, key, queue};
use crate::words::MORNING;

type Done = Result<(), String>;

const HOUR: u64 = 3_600_000;

fn play(world: &mut World, command: Command) -> Result<Answered, String> {
    world.play(command)?.map_err(|refusal| format!("{refusal:?}"))
}

/// Stores the definition `order`.
fn define(world: &mut World, steps: Vec<SagaStep>) -> Done {
    let definition = SagaDefinition {
        name: "order".into(),
        steps,
        review: Some(SagaReview { owner: "stock-team".into(), ..SagaReview::default() }),
        deadline_ms: 24 * HOUR,
        retention_ms: Some(HOUR),
        ..SagaDefinition::default()
    };
    play(world, Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(definition) })).map(drop)
}

fn count_stock() -> SagaStep {
    SagaStep { name: "stock".into(), queue: "stock".into(), ..SagaStep::default() }
}

fn name(schedule: &str) -> ScheduleRef {
    ScheduleRef { namespace: "shop".into(), name: schedule.into() }
}

/// A schedule that starts an order each hour.
pub(super) fn hourly(world: &World, schedule: &str, overlap: Overlap) -> PutSchedule {
    let start = StartSaga { input: "count".into(), ..StartSaga::default() };
    let settings = ScheduleSettings {
        expression: "0 * * * *".into(),
        time_zone: "UTC".into(),
        overlap: overlap.into(),
        target: Some(ScheduleTarget::Saga(ScheduledSaga { definition: "order".into(), start })),
        ..ScheduleSettings::default()
    };
    let next_ms = world.now.cluster + HOUR;
    PutSchedule { schedule: Some(name(schedule)), settings: Some(settings), next_ms, auto_create: true, start_ms: 0 }
}

/// An hour passes, and the leader starts what is due.
pub(super) fn run(world: &mut World) -> Done {
    world.outage(HOUR)?;
    let now = Timestamp(world.now.cluster);
    let Answer::Schedules(due) = world.ask(&Query::DueSchedules { now, limit: 10 })? else {
        return Err("expected schedules".into());
    };
    let firing = |info: ScheduleInfo| {
        let planned_ms = info.next.map_or(0, |next| next.0);
        Firing { schedule: info.name, planned_ms, next_ms: planned_ms + HOUR, late: 0 }
    };
    play(world, Command::FireSchedules(FireSchedules { firings: due.into_iter().map(firing).collect() })).map(drop)
}

fn trigger(world: &mut World, schedule: &str) -> Result<Result<Answered, Rejection>, String> {
    world.play(Command::TriggerSchedule(TriggerSchedule { schedule: Some(name(schedule)) }))
}

/// A worker finishes every step that waits for it.
fn work(world: &mut World) -> Done {
    settle(world, &Verdict::Ack(Ack::default()))
}

/// A worker receives every step that waits for it, and says this of each.
fn settle(world: &mut World, verdict: &Verdict) -> Done {
    let known = world.tokens.len();
    play(world, Command::Receive(Receive { queues: vec![queue("stock")], max: 10, ..Receive::default() }))?;
    let tokens = world.tokens[known..].to_vec();
    let parts = tokens.into_iter().map(|token| Settle { token, verdict: Some(verdict.clone()), report: None });
    play(world, commit(vec![], parts.collect(), true)).map(drop)
}

fn info(world: &World, schedule: &str) -> Result<ScheduleInfo, String> {
    let Answer::Schedules(found) = world.ask(&Query::Schedule(name(schedule)))? else {
        return Err("expected schedules".into());
    };
    found.into_iter().next().ok_or_else(|| "expected a schedule, but there is none".into())
}

/// The hour of each run, how many they are, and what came of it.
fn runs(world: &World, schedule: &str) -> Result<Vec<(u64, u64, RunOutcome)>, String> {
    let runs = info(world, schedule)?.runs;
    Ok(runs.iter().map(|run| ((run.planned.0 - MORNING) / HOUR, run.count, run.outcome)).collect())
}

#[test]
fn a_run_that_was_due_before_a_restore_is_marked() -> Done {
    let mut world = World::in_format(ticketrail_core::command::UseFormat::newest())?;
    define(&mut world, vec![count_stock()])?;
    let put = hourly(&world, "nightly", Overlap::Allow);
    play(&mut world, Command::PutSchedule(put))?;
    world.restore(HOUR)?;
    for marked in [true, false] {
        run(&mut world)?;
        let runs = info(&world, "nightly")?.runs;
        let saga = runs.into_iter().max_by_key(|run| run.planned).and_then(|run| run.saga).ok_or("expected a run")?;
        let found = world.ask(&Query::Saga { saga, with_payloads: false })?;
        assert!(matches!(&found, Answer::Saga(Some(saga)) if saga.marked == marked), "{found:?}");
    }
    Ok(())
}

#[test]
fn a_run_is_unfinished_until_its_saga_has_ended() -> Done {
    let mut world = World::new()?;
    define(&mut world, vec![count_stock()])?;
    let put = hourly(&world, "nightly", Overlap::Forbid);
    play(&mut world, Command::PutSchedule(put))?;
    run(&mut world)?;
    let first = key(&format!("nightly@{}", Timestamp(MORNING + HOUR).to_rfc3339()));
    assert_eq!(info(&world, "nightly")?.runs[0].saga.as_ref(), Some(&first));
    let by_name = SagaFilter { namespace: "shop".into(), search_key: "nightly".into(), ..SagaFilter::default() };
    assert_eq!(world.sagas_by(by_name)?, std::slice::from_ref(&first));
    run(&mut world)?;
    let refused = trigger(&mut world, "nightly")?.expect_err("an unfinished run");
    assert_eq!(tell::name(&refused), "RunUnfinished");
    work(&mut world)?;
    run(&mut world)?;
    let expected = [(1, 1, RunOutcome::Completed), (2, 1, RunOutcome::Skipped), (3, 1, RunOutcome::Unfinished)];
    assert_eq!(runs(&world, "nightly")?, expected);
    // A saga that was undone has ended too.
    let third = info(&world, "nightly")?.runs[2].saga.clone();
    let cancel = SagaChange { saga: third, verb: Some(SagaVerb::Cancel(CancelSaga::default())) };
    play(&mut world, commit(vec![cancel], vec![], true))?;
    assert_eq!(runs(&world, "nightly")?[2], (3, 1, RunOutcome::Compensated));
    run(&mut world)?;
    assert_eq!(runs(&world, "nightly")?[3], (4, 1, RunOutcome::Unfinished));
    assert_eq!(world.replay()?, world.view);
    Ok(())
}

#[test]
fn a_saga_that_needs_a_person_stops_no_schedule() -> Done {
    let mut world = World::new()?;
    let report = SagaStep { name: "report".into(), queue: "stock".into(), ..SagaStep::default() };
    define(&mut world, vec![SagaStep { pivot: true, ..count_stock() }, report])?;
    let put = hourly(&world, "nightly", Overlap::Forbid);
    play(&mut world, Command::PutSchedule(put))?;
    run(&mut world)?;
    work(&mut world)?;
    settle(&mut world, &Verdict::Reject(Failure::default()))?;
    run(&mut world)?;
    assert_eq!(runs(&world, "nightly")?, [(1, 1, RunOutcome::Unfinished), (2, 1, RunOutcome::Unfinished)]);
    Ok(())
}

#[test]
fn a_saga_without_workers_ends_with_the_start_of_its_run() -> Done {
    let mut world = World::new()?;
    define(&mut world, vec![SagaStep { name: "note".into(), status: "NOTED".into(), ..SagaStep::default() }])?;
    let put = hourly(&world, "nightly", Overlap::Forbid);
    play(&mut world, Command::PutSchedule(put))?;
    run(&mut world)?;
    // By now the first saga is forgotten.
    world.outage(2 * HOUR)?;
    run(&mut world)?;
    assert_eq!(runs(&world, "nightly")?, [(1, 1, RunOutcome::Completed), (2, 1, RunOutcome::Completed)]);
    let Answered::ScheduleTriggered(triggered) = trigger(&mut world, "nightly")?.map_err(|why| format!("{why:?}"))?
    else {
        return Err("expected a run".into());
    };
    let saga = triggered.saga.ok_or("expected a saga")?;
    assert_eq!(world.info(&saga)?.map(|info| info.phase), Some(SagaPhase::Completed));
    Ok(())
}

#[test]
fn a_run_that_cannot_start_is_missed_and_the_schedule_goes_on() -> Done {
    let mut world = World::new()?;
    define(&mut world, vec![count_stock()])?;
    let settings = Some(QueueSettings { max_depth: Some(1), ..QueueSettings::default() });
    play(&mut world, Command::CreateQueue(CreateQueue { queue: Some(queue("stock")), settings }))?;
    let put = hourly(&world, "nightly", Overlap::Allow);
    play(&mut world, Command::PutSchedule(put))?;
    run(&mut world)?;
    run(&mut world)?;
    assert_eq!(tell::name(&trigger(&mut world, "nightly")?.expect_err("a full queue")), "Full");
    work(&mut world)?;
    let saga = SagaName { namespace: "shop".into(), name: "order".into() };
    play(&mut world, Command::DeleteSaga(DeleteSaga { saga: Some(saga) }))?;
    run(&mut world)?;
    define(&mut world, vec![count_stock()])?;
    run(&mut world)?;
    let expected = [
        (1, 1, RunOutcome::Completed),
        (2, 1, RunOutcome::QueueFull),
        (3, 1, RunOutcome::NoDefinition),
        (4, 1, RunOutcome::Unfinished),
    ];
    assert_eq!(runs(&world, "nightly")?, expected);
    let info = info(&world, "nightly")?;
    assert_eq!((info.started, info.skipped, info.missed), (2, 0, 2));
    Ok(())
}

#[test]
fn a_mistake_is_refused_with_its_field() -> Done {
    let mut world = World::new()?;
    let missing = hourly(&world, "nightly", Overlap::Forbid);
    let refused = world.play(Command::PutSchedule(missing))?.expect_err("no definition");
    assert_eq!(tell::name(&refused), "SagaDefinitionNotFound");
    define(&mut world, vec![count_stock()])?;
    let starts = |change: fn(&mut StartSaga)| {
        move |put: &mut PutSchedule| {
            if let Some(ScheduleTarget::Saga(saga)) =
                put.settings.as_mut().and_then(|settings| settings.target.as_mut())
            {
                change(&mut saga.start);
            }
        }
    };
    let mut wrong = |field: &str, change: &dyn Fn(&mut PutSchedule)| {
        let mut put = hourly(&world, "nightly", Overlap::Forbid);
        change(&mut put);
        match world.play(Command::PutSchedule(put))? {
            Err(Rejection::Invalid(invalid)) if invalid.field == field => Ok(()),
            answered => Err(format!("expected a refusal of {field}, but got {answered:?}")),
        }
    };
    wrong("overlap", &|put| put.settings.get_or_insert_default().overlap = Overlap::Replace.into())?;
    wrong("schedule", &|put| put.schedule = Some(name(&"x".repeat(176))))?;
    wrong("deadline", &starts(|start| start.deadline_at_ms = MORNING + HOUR))?;
    wrong("input", &starts(|start| start.input = vec![b'.'; (64 << 10) + 1].into()))?;
    wrong("search_keys", &starts(|start| start.search_keys = vec!["a".into(), "b".into(), "c".into()]))?;
    let longest = PutSchedule { schedule: Some(name(&"x".repeat(175))), ..hourly(&world, "", Overlap::Forbid) };
    play(&mut world, Command::PutSchedule(longest))?;
    run(&mut world)?;
    assert_eq!(runs(&world, &"x".repeat(175))?, [(1, 1, RunOutcome::Unfinished)]);
    Ok(())
}
