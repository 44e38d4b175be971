//! "Play these through first, each broke an earlier draft", and the other histories that the design names.

use bytes::Bytes;
use ticketrail_core::command::{
    Ack, CancelSaga, Command, Commit, CompleteStep, Content, CreateQueue, CreateTopic, DeleteQueue, Enqueue, Extend,
    Failure, OnFull, Publish, PutSaga, QueueSettings, Receive, Release, Retry, RetryStep, SagaAfter, SagaChange,
    SagaDefinition, SagaEnd, SagaReview, SagaStep, SagaVerb, Settle, StartSaga, StepResult, Subscribe, TopicRef,
    Verdict,
};
use ticketrail_core::query::{SagaPhase, SagaStepState};
use ticketrail_core::reply::{Answered, SagaOutcome, SettleOutcome, StepCompleted};
use ticketrail_core::{Rejection, limits};

use crate::sagas::story::{ack, commit, live_tokens};
use crate::sagas::world::{World, key, queue};

pub(super) type Done = Result<(), String>;

/// Steps of a definition, as short as in the design.
pub(super) fn step(name: &str, queue: &str, undo: &str) -> SagaStep {
    SagaStep { name: name.into(), queue: queue.into(), undo: undo.into(), ..SagaStep::default() }
}

pub(super) fn after(steps: &[&str]) -> Option<SagaAfter> {
    Some(SagaAfter { steps: steps.iter().map(|step| (*step).to_owned()).collect() })
}

pub(super) fn definition(steps: Vec<SagaStep>) -> SagaDefinition {
    SagaDefinition {
        name: "order".into(),
        steps,
        deadline_ms: 15 * 60_000,
        cancelled: Some(SagaEnd { status: "CANCELLED".into(), publish: String::new() }),
        review: Some(SagaReview {
            status: "NEEDS_REVIEW".into(),
            owner: "orders-team".into(),
            queue: "orders.review".into(),
            after_ms: Some(10 * 60_000),
        }),
        retention_ms: None,
        id_retention_ms: None,
        events: None,
        search: Vec::new(),
    }
}

/// Stock, payment, the pivot with a worker, and a notification.
fn order() -> Vec<SagaStep> {
    vec![
        step("stock", "stock.reserve", "stock.release"),
        step("payment", "payment.authorise", "payment.void"),
        SagaStep { pivot: true, status: "CONFIRMED".into(), ..step("confirm", "courier.assign", "") },
        step("notify", "notify", ""),
    ]
}

fn world(steps: Vec<SagaStep>) -> Result<World, String> {
    let mut world = World::new()?;
    let put = PutSaga { namespace: "shop".into(), definition: Some(definition(steps)) };
    world.play(Command::PutSaga(put))?.map_err(|refusal| format!("{refusal:?}"))?;
    Ok(world)
}

pub(super) fn change(world: &mut World, verb: SagaVerb) -> Result<SagaOutcome, String> {
    let change = SagaChange { saga: Some(key("o-1")), verb: Some(verb) };
    let Ok(Answered::Committed(committed)) = world.play(commit(vec![change], vec![], false))? else {
        return Err("expected a commit's answer".into());
    };
    committed.sagas.first().and_then(|result| result.outcome.clone()).ok_or("no outcome".into())
}

fn start(world: &mut World) -> Result<SagaOutcome, String> {
    let start = StartSaga { input: "order 1".into(), ..StartSaga::default() };
    change(world, SagaVerb::Start(start))
}

pub(super) fn cancel(world: &mut World) -> Result<SagaOutcome, String> {
    change(world, SagaVerb::Cancel(CancelSaga { reason: "the shopper changed her mind".into(), force: false }))
}

pub(super) fn complete(world: &mut World, step: &str, result: StepResult) -> Result<SagaOutcome, String> {
    change(
        world,
        SagaVerb::Complete(CompleteStep {
            step: step.into(),
            result: Some(result),
            reason: "by hand".into(),
            ..CompleteStep::default()
        }),
    )
}

pub(super) fn completed(duplicate: bool) -> SagaOutcome {
    SagaOutcome::Completed(StepCompleted { duplicate })
}

pub(super) fn retry(world: &mut World, step: &str) -> Result<SagaOutcome, String> {
    change(world, SagaVerb::Retry(RetryStep { step: step.into(), reason: "by hand".into() }))
}

/// Receives one message; its token.
pub(super) fn receive(world: &mut World, name: &str) -> Result<Bytes, String> {
    let known = world.tokens.len();
    let receive = Receive { queues: vec![queue(name)], max: 1, lease_ms: 30_000, ..Receive::default() };
    let answered = world.play(Command::Receive(receive))?;
    world.tokens.get(known).cloned().ok_or(format!("expected a message in {name}, but got {answered:?}"))
}

pub(super) fn settle(world: &mut World, token: &Bytes, verdict: Verdict) -> Result<SettleOutcome, String> {
    let settle = Settle { token: token.clone(), verdict: Some(verdict), report: None };
    let Ok(Answered::Committed(committed)) = world.play(commit(vec![], vec![settle], false))? else {
        return Err("expected a commit's answer".into());
    };
    committed.settled.first().and_then(|result| result.outcome.clone()).ok_or("no outcome".into())
}

pub(super) fn do_one(world: &mut World, name: &str) -> Done {
    let token = receive(world, name)?;
    let outcome = settle(world, &token, Verdict::Ack(Ack { output: format!("of {name}").into() }))?;
    match matches!(outcome, SettleOutcome::Acked(_)) {
        true => Ok(()),
        false => Err(format!("expected an ack, but got {outcome:?}")),
    }
}

pub(super) fn rejection() -> Failure {
    Failure { code: "NO".into(), text: "never".into() }
}

#[track_caller]
pub(super) fn is_refused(outcome: &SagaOutcome, expected: &str) {
    let SagaOutcome::Rejected(record) = outcome else { panic!("expected {expected}, but got {outcome:?}") };
    let why = format!("{:?}", record.rejection);
    assert!(why.starts_with(&format!("Some({expected}(")), "expected {expected}, but got {why}");
}

#[track_caller]
pub(super) fn shows(world: &World, phase: SagaPhase, status: &str, states: &[(&str, SagaStepState)]) {
    let info = world.info_with_items(&key("o-1")).unwrap().unwrap();
    assert_eq!((info.phase, info.status.as_str()), (phase, status));
    for (name, state) in states {
        let step = info.steps.iter().find(|step| step.name == *name).unwrap();
        assert_eq!(step.state, *state, "{name}");
    }
}

/// The judge has the last word.
pub(super) fn end(world: &World) -> Done {
    world.ledger.judge()
}

fn parallel(count: usize) -> Vec<SagaStep> {
    let one = |number: usize| SagaStep {
        after: after(&[]),
        ..step(&format!("s{number}"), &format!("do.{number}"), &format!("undo.{number}"))
    };
    (0..count).map(one).collect()
}

fn receive_each(world: &mut World, names: impl Iterator<Item = String>) -> Result<Vec<Bytes>, String> {
    names.map(|name| receive(world, &name)).collect()
}

/// Input and outputs are stored once. Otherwise nine undos with 1 MiB each would not fit into an entry, and the saga could
/// neither go on nor back.
#[test]
fn nine_parallel_steps_with_a_mebibyte_of_input_fail_at_once() -> Done {
    let mut world = world(parallel(9))?;
    let start = StartSaga { input: vec![b'x'; 1 << 20].into(), ..StartSaga::default() };
    change(&mut world, SagaVerb::Start(start))?;
    let half = limits::ENTRY_BYTES / 2;
    assert!(world.written <= half, "the start writes {} bytes", world.written);
    let tokens = receive_each(&mut world, (0..9).map(|number| format!("do.{number}")))?;
    // Each with an answer that is lost: it is given back, then the whole saga is cancelled.
    let rest = &tokens[1..];
    let output = Bytes::from(vec![b'y'; limits::OUTPUT_BYTES]);
    for token in rest {
        settle(&mut world, token, Verdict::Ack(Ack { output: output.clone() }))?;
    }
    settle(&mut world, &tokens[0], Verdict::Reject(rejection()))?;
    assert!(world.written <= half, "the failure writes {} bytes", world.written);
    shows(&world, SagaPhase::Compensating, "", &[("s0", SagaStepState::Failed), ("s1", SagaStepState::Undoing)]);
    let undos = receive_each(&mut world, (1..9).map(|number| format!("undo.{number}")))?;
    let settles = undos.iter().map(|token| ack(token, "")).collect();
    world.play(commit(vec![], settles, true))?.map_err(|refusal| format!("{refusal:?}"))?;
    assert!(world.written <= half, "the last undos write {} bytes", world.written);
    shows(&world, SagaPhase::Compensated, "CANCELLED", &[("s8", SagaStepState::Undone)]);
    end(&world)
}

/// The same, with all nine rejected in one commit, and with all nine unknown.
#[test]
fn nine_parallel_steps_fail_in_one_entry() -> Done {
    for is_unknown in [false, true] {
        let mut world = world(parallel(9))?;
        let start = StartSaga { input: vec![b'x'; 1 << 20].into(), ..StartSaga::default() };
        change(&mut world, SagaVerb::Start(start))?;
        if is_unknown {
            for token in receive_each(&mut world, (0..9).map(|number| format!("do.{number}")))? {
                settle(&mut world, &token, Verdict::Retry(Retry { failure: None, delay_ms: Some(0) }))?;
            }
        }
        let tokens = receive_each(&mut world, (0..9).map(|number| format!("do.{number}")))?;
        let reject =
            |token: &Bytes| Settle { token: token.clone(), verdict: Some(Verdict::Reject(rejection())), report: None };
        let answered = world.play(commit(vec![], tokens.iter().map(reject).collect(), true))?;
        answered.map_err(|refusal| format!("{refusal:?}"))?;
        assert!(world.written <= limits::ENTRY_BYTES / 2, "the failure writes {} bytes", world.written);
        match is_unknown {
            true => shows(&world, SagaPhase::Compensating, "", &[("s0", SagaStepState::Undoing)]),
            false => shows(&world, SagaPhase::Compensated, "CANCELLED", &[("s0", SagaStepState::Failed)]),
        }
    }
    Ok(())
}

#[test]
fn the_pivots_worker_dies_and_the_shopper_cancels() -> Done {
    let mut world = world(order())?;
    start(&mut world)?;
    do_one(&mut world, "stock.reserve")?;
    do_one(&mut world, "payment.authorise")?;
    let dead = receive(&mut world, "courier.assign")?;
    is_refused(&cancel(&mut world)?, "SagaTooLate");
    // The lease ends; the courier may or may not be on his way.
    world.pass(31_000)?;
    assert!(matches!(settle(&mut world, &dead, Verdict::Ack(Ack::default()))?, SettleOutcome::Rejected(_)));
    is_refused(&cancel(&mut world)?, "SagaTooLate");
    // Nor does the deadline undo it.
    world.outage(20 * 60_000)?;
    shows(&world, SagaPhase::Running, "", &[("confirm", SagaStepState::Live)]);
    do_one(&mut world, "courier.assign")?;
    do_one(&mut world, "notify")?;
    shows(&world, SagaPhase::Completed, "CONFIRMED", &[("confirm", SagaStepState::Done)]);
    end(&world)
}

/// An unknown pivot goes to a person, who alone can say that it had no effect.
#[test]
fn an_unknown_pivot_is_stuck_until_a_person_decides() -> Done {
    for is_done in [true, false] {
        let mut world = world(order())?;
        start(&mut world)?;
        do_one(&mut world, "stock.reserve")?;
        do_one(&mut world, "payment.authorise")?;
        receive(&mut world, "courier.assign")?;
        world.pass(11 * 60_000)?;
        shows(&world, SagaPhase::Running, "NEEDS_REVIEW", &[("confirm", SagaStepState::Stuck)]);
        is_refused(&cancel(&mut world)?, "SagaTooLate");
        end(&world)?;
        match is_done {
            true => {
                complete(&mut world, "confirm", StepResult::Done(Bytes::new()))?;
                do_one(&mut world, "notify")?;
                shows(&world, SagaPhase::Completed, "CONFIRMED", &[]);
            }
            false => {
                complete(&mut world, "confirm", StepResult::Failed(rejection()))?;
                do_one(&mut world, "payment.void")?;
                do_one(&mut world, "stock.release")?;
                shows(&world, SagaPhase::Compensated, "CANCELLED", &[]);
            }
        }
        end(&world)?;
    }
    Ok(())
}

/// A lease that the deletion voided was a lease: the worker may have reserved the stock.
#[test]
fn the_queue_of_a_leased_step_is_deleted() -> Done {
    let mut world = world(order())?;
    start(&mut world)?;
    let token = receive(&mut world, "stock.reserve")?;
    let delete = DeleteQueue { queue: Some(queue("stock.reserve")) };
    world.play(Command::DeleteQueue(delete))?.map_err(|refusal| format!("{refusal:?}"))?;
    assert!(matches!(settle(&mut world, &token, Verdict::Ack(Ack::default()))?, SettleOutcome::Rejected(_)));
    world.tick_until_quiet()?;
    shows(&world, SagaPhase::Compensating, "", &[("stock", SagaStepState::Undoing)]);
    do_one(&mut world, "stock.release")?;
    shows(&world, SagaPhase::Compensated, "CANCELLED", &[("stock", SagaStepState::Undone)]);
    end(&world)
}

/// The step in backoff was leased once: it is unknown, and must be undone.
#[test]
fn a_step_beside_a_failing_one_is_in_backoff() -> Done {
    let mut world = world(parallel(2))?;
    start(&mut world)?;
    let token = receive(&mut world, "do.0")?;
    settle(&mut world, &token, Verdict::Retry(Retry { failure: None, delay_ms: Some(60_000) }))?;
    let token = receive(&mut world, "do.1")?;
    settle(&mut world, &token, Verdict::Reject(rejection()))?;
    let states = [("s0", SagaStepState::Undoing), ("s1", SagaStepState::Failed)];
    shows(&world, SagaPhase::Compensating, "", &states);
    assert!(world.messages("do.0")?.is_empty(), "the message in backoff is still there");
    do_one(&mut world, "undo.0")?;
    shows(&world, SagaPhase::Compensated, "CANCELLED", &[]);
    end(&world)
}

/// Windows run on the lease clock: no outage of ours fails a step.
#[test]
fn no_quorum_for_three_minutes_with_windows_of_two() -> Done {
    let mut steps = order();
    steps[0].window_ms = 120_000;
    steps[1] = SagaStep { name: "payment".into(), signal: true, window_ms: 120_000, ..SagaStep::default() };
    let mut world = world(steps)?;
    start(&mut world)?;
    world.pass(60_000)?;
    world.outage(180_000)?;
    shows(&world, SagaPhase::Running, "", &[("stock", SagaStepState::Live)]);
    do_one(&mut world, "stock.reserve")?;
    world.pass(119_000)?;
    world.outage(180_000)?;
    shows(&world, SagaPhase::Running, "", &[("payment", SagaStepState::Live)]);
    // Over when the timer has fired, not before.
    world.pass(999)?;
    shows(&world, SagaPhase::Running, "", &[("payment", SagaStepState::Live)]);
    world.pass(1)?;
    shows(&world, SagaPhase::Compensating, "", &[("stock", SagaStepState::Undoing)]);
    Ok(())
}

/// The owner hears of it, the money is given back all the same, and a retry has the old key.
#[test]
fn an_undo_whose_queue_nobody_reads() -> Done {
    let mut world = world(order())?;
    start(&mut world)?;
    do_one(&mut world, "stock.reserve")?;
    do_one(&mut world, "payment.authorise")?;
    cancel(&mut world)?;
    let void = |world: &World| -> Result<_, String> {
        let message = world.messages("payment.void")?.into_iter().next().ok_or("no undo is out")?;
        Ok((message.id, message.saga.ok_or("it belongs to no saga")?.idempotency_key()))
    };
    let (first, first_key) = void(&world)?;
    world.pass(10 * 60_000 - 1)?;
    shows(&world, SagaPhase::Compensating, "", &[("payment", SagaStepState::Undoing), ("stock", SagaStepState::Done)]);
    world.pass(1)?;
    let states = [("payment", SagaStepState::Stuck), ("stock", SagaStepState::Undoing)];
    shows(&world, SagaPhase::Compensating, "NEEDS_REVIEW", &states);
    assert_eq!(world.messages("orders.review")?.len(), 1);
    do_one(&mut world, "stock.release")?;
    shows(&world, SagaPhase::Compensating, "NEEDS_REVIEW", &[("payment", SagaStepState::Stuck)]);
    end(&world)?;
    retry(&mut world, "payment")?;
    assert_eq!(world.messages("orders.review")?.len(), 0);
    let (second, second_key) = void(&world)?;
    assert!(first != second && first_key == second_key, "{first} {first_key}, {second} {second_key}");
    do_one(&mut world, "payment.void")?;
    shows(&world, SagaPhase::Compensated, "CANCELLED", &[("payment", SagaStepState::Undone)]);
    end(&world)
}

/// A late `OrderPlaced` revives nothing.
#[test]
fn a_cancel_before_the_start() -> Done {
    let mut world = world(order())?;
    cancel(&mut world)?;
    for _ in 0..2 {
        let SagaOutcome::Started(started) = start(&mut world)? else { panic!("expected an answer, but got a refusal") };
        assert!(!started.already_started);
        assert_eq!(started.phase(), SagaPhase::Compensated);
        assert!(world.messages("stock.reserve")?.is_empty(), "a message is sent");
    }
    // It is remembered for as long as a finished saga.
    world.outage(7 * limits::DAY_MS - 1)?;
    assert!(world.info(&key("o-1"))?.is_some());
    world.outage(1)?;
    assert!(world.info(&key("o-1"))?.is_none());
    Ok(())
}

/// A worker keeps a minute. What it acks within it is undone; what it does not ack is unknown, and undone too.
#[test]
fn a_cancel_leaves_a_worker_one_minute() -> Done {
    for is_acked in [true, false] {
        let mut world = world(order())?;
        start(&mut world)?;
        let token = receive(&mut world, "stock.reserve")?;
        settle(&mut world, &token, Verdict::Extend(Extend { lease_ms: 600_000, overdue: false }))?;
        cancel(&mut world)?;
        shows(&world, SagaPhase::Compensating, "", &[("stock", SagaStepState::Live)]);
        let outcome = settle(&mut world, &token, Verdict::Extend(Extend { lease_ms: 600_000, overdue: false }))?;
        let SettleOutcome::Rejected(record) = outcome else { panic!("the lease is extended: {outcome:?}") };
        assert!(matches!(record.rejection, Some(Rejection::SagaCancelling(_))), "{record:?}");
        world.pass(59_000)?;
        shows(&world, SagaPhase::Compensating, "", &[("stock", SagaStepState::Live)]);
        match is_acked {
            true => {
                settle(&mut world, &token, Verdict::Ack(Ack::default()))?;
            }
            false => world.pass(1_000)?,
        }
        shows(&world, SagaPhase::Compensating, "", &[("stock", SagaStepState::Undoing)]);
        do_one(&mut world, "stock.release")?;
        shows(&world, SagaPhase::Compensated, "CANCELLED", &[]);
        end(&world)?;
    }
    Ok(())
}

/// "Pick-up: no courier needed": the worker says so in the commit of its own ack, before the next step starts.
#[test]
fn a_worker_skips_the_next_step_in_the_commit_of_its_ack() -> Done {
    let mut world = world(order())?;
    start(&mut world)?;
    let token = receive(&mut world, "stock.reserve")?;
    let skip = |step: &str| {
        let result = Some(StepResult::Done(Bytes::new()));
        let complete = CompleteStep { step: step.into(), result, ..CompleteStep::default() };
        SagaChange { saga: Some(key("o-1")), verb: Some(SagaVerb::Complete(complete)) }
    };
    let answered = world.play(commit(vec![skip("payment")], vec![ack(&token, "paid in the shop")], true))?;
    answered.map_err(|refusal| format!("{refusal:?}"))?;
    assert!(world.messages("payment.authorise")?.is_empty(), "the skipped step is sent");
    shows(&world, SagaPhase::Running, "", &[("payment", SagaStepState::Done), ("confirm", SagaStepState::Live)]);
    Ok(())
}

/// A worker says again, or late, that a step is done, while the saga is being undone. That must not count as its undo.
#[test]
fn a_late_word_about_a_step_is_not_its_undo() -> Done {
    let mut world = world(order())?;
    start(&mut world)?;
    let done = || StepResult::Done("held 30 euros".into());
    assert_eq!(complete(&mut world, "stock", done())?, completed(false));
    cancel(&mut world)?;
    shows(&world, SagaPhase::Compensating, "", &[("stock", SagaStepState::Undoing)]);
    assert_eq!(complete(&mut world, "stock", done())?, completed(true));
    is_refused(&complete(&mut world, "stock", StepResult::Done("held nothing".into()))?, "SagaTooLate");
    shows(&world, SagaPhase::Compensating, "", &[("stock", SagaStepState::Undoing)]);
    do_one(&mut world, "stock.release")?;
    shows(&world, SagaPhase::Compensated, "CANCELLED", &[("stock", SagaStepState::Undone)]);
    end(&world)
}

/// A step that was told done before its turn has had its effect, so it is undone, although its turn never came.
#[test]
fn a_step_that_was_done_early_is_undone() -> Done {
    let mut world = world(order())?;
    start(&mut world)?;
    complete(&mut world, "payment", StepResult::Done("held 30 euros".into()))?;
    cancel(&mut world)?;
    do_one(&mut world, "payment.void")?;
    shows(&world, SagaPhase::Compensated, "CANCELLED", &[("payment", SagaStepState::Undone)]);
    end(&world)
}

/// A relay sends a start again, long after it, and must hear that the saga has started.
#[test]
fn a_start_that_comes_again_after_its_deadline_finds_the_saga() -> Done {
    let mut world = world(order())?;
    let start =
        StartSaga { input: "order 1".into(), deadline_at_ms: world.now.cluster + 60_000, ..StartSaga::default() };
    change(&mut world, SagaVerb::Start(start.clone()))?;
    for name in ["stock.reserve", "payment.authorise", "courier.assign", "notify"] {
        do_one(&mut world, name)?;
    }
    world.pass(61_000)?;
    let again = change(&mut world, SagaVerb::Start(start.clone()))?;
    assert!(matches!(&again, SagaOutcome::Started(started) if started.already_started), "{again:?}");
    let late = SagaChange { saga: Some(key("o-2")), verb: Some(SagaVerb::Start(start)) };
    let answered = world.play(commit(vec![late], vec![], true))?;
    assert!(answered.is_err(), "{answered:?}");
    Ok(())
}

/// The worker of a full queue acks its message and starts the next saga, whose first step is on that queue.
#[test]
fn an_ack_makes_room_for_the_start_of_a_saga() -> Done {
    let mut world = world(order())?;
    let settings = Some(QueueSettings { max_depth: Some(1), ..QueueSettings::default() });
    let create = CreateQueue { queue: Some(queue("stock.reserve")), settings };
    world.play(Command::CreateQueue(create))?.map_err(|refusal| format!("{refusal:?}"))?;
    start(&mut world)?;
    let token = receive(&mut world, "stock.reserve")?;
    let next = || {
        let start = StartSaga { input: "order 2".into(), ..StartSaga::default() };
        SagaChange { saga: Some(key("o-2")), verb: Some(SagaVerb::Start(start)) }
    };
    let refused = world.play(commit(vec![next()], vec![], true))?;
    assert!(matches!(&refused, Err(Rejection::PartRefused(_))), "{refused:?}");
    world.play(commit(vec![next()], vec![ack(&token, "reserved")], true))?.map_err(|refusal| format!("{refusal:?}"))?;
    assert_eq!(world.messages("stock.reserve")?.len(), 1);
    Ok(())
}

/// A queue that sheds old messages for new events never sheds those of sagas.
#[test]
fn an_event_takes_no_place_from_a_saga() -> Done {
    let mut world = world(order())?;
    let topic = Some(TopicRef { namespace: "shop".into(), name: "offers".into() });
    let settings = QueueSettings { max_depth: Some(1), ..QueueSettings::default() };
    for command in [
        Command::CreateQueue(CreateQueue { queue: Some(queue("payment.authorise")), settings: Some(settings) }),
        Command::CreateTopic(CreateTopic { topic: topic.clone(), ..CreateTopic::default() }),
        Command::Subscribe(Subscribe {
            topic: topic.clone(),
            queue: "payment.authorise".into(),
            on_full: OnFull::Shed.into(),
            ..Subscribe::default()
        }),
    ] {
        world.play(command)?.map_err(|refusal| format!("{refusal:?}"))?;
    }
    start(&mut world)?;
    do_one(&mut world, "stock.reserve")?;
    let token = receive(&mut world, "payment.authorise")?;
    settle(&mut world, &token, Verdict::Release(Release::default()))?;
    let event = Content { body: "half price".into(), ..Content::default() };
    let publish = Publish { topic, message: Some(event), ..Publish::default() };
    let published = Command::Commit(Commit { publish: vec![publish], ..Commit::default() });
    world.play(published)?.map_err(|refusal| format!("{refusal:?}"))?;
    assert_eq!(world.messages("payment.authorise")?.len(), 2, "the queue goes over its bound");
    cancel(&mut world)?;
    do_one(&mut world, "payment.void")?;
    do_one(&mut world, "stock.release")?;
    end(&world)
}

/// `auto_ack` takes the messages before a saga's message, which it never takes.
#[test]
fn a_receive_with_auto_ack_never_gets_a_sagas_message() -> Done {
    let mut world = world(order())?;
    let enqueue = || Enqueue {
        queue: 0,
        message: Some(Content { body: "plain".into(), ..Content::default() }),
        ..Enqueue::default()
    };
    for _ in 0..2 {
        let plain = Commit {
            queues: vec![queue("stock.reserve")],
            enqueue: vec![enqueue()],
            auto_create: true,
            ..Commit::default()
        };
        world.play(Command::Commit(plain))?.map_err(|refusal| format!("{refusal:?}"))?;
        start(&mut world)?;
    }
    let receive = Receive { queues: vec![queue("stock.reserve")], max: 10, auto_ack: true, ..Receive::default() };
    let mut take = || world.play(Command::Receive(receive.clone()));
    let Ok(Answered::Received(received)) = take()? else { panic!("expected an answer") };
    assert_eq!(received.taken.len(), 1, "the one before the saga's");
    let refused = take()?;
    assert!(matches!(&refused, Err(Rejection::SagaMessage(at)) if at.step == "stock"), "{refused:?}");
    do_one(&mut world, "stock.reserve")?;
    assert_eq!(live_tokens(&world.sagas).len(), 0);
    let receive = Receive { queues: vec![queue("stock.reserve")], max: 10, auto_ack: true, ..Receive::default() };
    let Ok(Answered::Received(received)) = world.play(Command::Receive(receive))? else { panic!("expected an answer") };
    assert_eq!(received.taken.len(), 1, "the one behind it");
    Ok(())
}

/// The last step first, each when the one behind it is undone. Every ack sends the next message in its own entry.
#[test]
fn an_order_is_undone_in_reverse() -> Done {
    let mut steps = order();
    steps[2].queue = String::new();
    steps.insert(2, step("courier", "courier.assign", "courier.cancel"));
    let mut world = world(steps)?;
    start(&mut world)?;
    for name in ["stock.reserve", "payment.authorise"] {
        do_one(&mut world, name)?;
    }
    let token = receive(&mut world, "courier.assign")?;
    settle(&mut world, &token, Verdict::Retry(Retry { failure: None, delay_ms: Some(0) }))?;
    cancel(&mut world)?;
    for (name, later) in [("courier.cancel", "payment.void"), ("payment.void", "stock.release")] {
        assert!(world.messages(later)?.is_empty(), "{later} is sent before {name} is done");
        do_one(&mut world, name)?;
    }
    do_one(&mut world, "stock.release")?;
    shows(&world, SagaPhase::Compensated, "CANCELLED", &[("notify", SagaStepState::Pending)]);
    end(&world)
}

/// One final phase, whatever comes later.
#[test]
fn what_has_ended_is_over() -> Done {
    let mut world = world(order())?;
    start(&mut world)?;
    for name in ["stock.reserve", "payment.authorise", "courier.assign", "notify"] {
        do_one(&mut world, name)?;
    }
    is_refused(&cancel(&mut world)?, "SagaTooLate");
    is_refused(&complete(&mut world, "notify", StepResult::Failed(rejection()))?, "SagaTooLate");
    is_refused(&retry(&mut world, "notify")?, "SagaStepNotWaiting");
    world.outage(20 * 60_000)?;
    shows(&world, SagaPhase::Completed, "CONFIRMED", &[("stock", SagaStepState::Done)]);
    end(&world)
}
