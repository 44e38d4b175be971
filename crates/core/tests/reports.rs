//! Progress, stack traces and the failures of sagas are kept for as long as they should be, and skipped time ends no lease.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use ticketrail_core::command::{
    Ack, AcquireSingleton, CancelSaga, Command, Commit, Content, DeleteQueue, Enqueue, Extend, Failure, OpenSession,
    PurgeQueue, Receive, Release, Report, Retry, SagaVerb, Settle, SingletonRef, SkipTime, StartRedrive, Tick,
    Unavailable, Verdict,
};
use ticketrail_core::invariants::check_all;
use ticketrail_core::query::{Delivery, SagaInfo};
use ticketrail_core::reply::{Answered, SettleOutcome};
use ticketrail_core::{Answer, MessageId, Query, Timestamp, limits};

use crate::fair::{Machine, order, queue, saga, start};

fn send(machine: &mut Machine, group: &str) {
    let message = Some(Content { body: "x".into(), ..Content::default() });
    let enqueue = vec![Enqueue { message, group: group.into(), ..Enqueue::default() }];
    machine.commits(Commit { queues: vec![queue("jobs")], enqueue, auto_create: true, ..Commit::default() });
}

fn receive(machine: &mut Machine, name: &str) -> Option<Delivery> {
    let received =
        machine.propose(Command::Receive(Receive { queues: vec![queue(name)], max: 1, ..Receive::default() }));
    let Ok(Answered::Received(received)) = received else { return None };
    let Answer::Deliveries(mut deliveries) = machine.ask(Query::Deliver(received)) else {
        panic!("expected deliveries")
    };
    deliveries.pop()
}

/// Returns whether the lease was live.
fn settle(machine: &mut Machine, delivery: &Delivery, verdict: Verdict, progress: &str, stack_trace: &str) -> bool {
    let report = Report { progress: Bytes::copy_from_slice(progress.as_bytes()), stack_trace: stack_trace.into() };
    let report = (report != Report::default()).then(|| Box::new(report));
    let settle = vec![Settle { token: delivery.token.clone(), verdict: Some(verdict), report }];
    let outcome = machine.commits(Commit { settle, ..Commit::default() }).settled.remove(0).outcome;
    !matches!(outcome, Some(SettleOutcome::Rejected(_)))
}

fn retry() -> Verdict {
    Verdict::Retry(Retry { failure: None, delay_ms: Some(0) })
}

fn report(machine: &Machine, id: MessageId) -> Option<Report> {
    let Answer::Message(info) = machine.ask(Query::Get(id)) else { panic!("expected a message") };
    info.map(|info| info.report)
}

fn redrive() -> Command {
    Command::StartRedrive(StartRedrive {
        queue: Some(queue("jobs.dlq")),
        rate: 1_000,
        max_redrives: 100,
        ..StartRedrive::default()
    })
}

fn skip(machine: &mut Machine, ms: u64) {
    machine.does(Command::SkipTime(SkipTime { until_ms: machine.now + ms }));
    machine.now += ms;
    machine.does(Command::Tick(Tick {}));
}

fn show(machine: &Machine, id: &str, with_payloads: bool) -> SagaInfo {
    let Answer::Saga(Some(info)) = machine.ask(Query::Saga { saga: saga(id), with_payloads }) else {
        panic!("expected a saga")
    };
    SagaInfo::clone(&info)
}

#[test]
fn a_lease_is_silent_15_minutes_after_its_last_new_progress() {
    let mut machine = Machine::fair();
    send(&mut machine, "");
    let delivery = receive(&mut machine, "jobs").expect("a delivery");
    let silent = [(14, ""), (1, ""), (1, "page 1"), (14, "page 1"), (1, "page 1")].map(|(minutes, progress)| {
        skip(&mut machine, minutes * 60_000);
        assert!(settle(&mut machine, &delivery, Verdict::Extend(Extend::default()), progress, ""));
        let Answer::Leases(leases) = machine.ask(Query::Leases { after: None, limit: 1 }) else {
            panic!("expected leases")
        };
        leases[0].is_silent(Timestamp(machine.now))
    });
    assert_eq!(silent, [false, true, false, false, true]);
}

#[test]
fn a_report_follows_its_message_to_the_dead_letters_and_back() {
    let mut machine = Machine::fair();
    let sent_at = Timestamp(machine.now);
    send(&mut machine, "");
    let first = receive(&mut machine, "jobs").expect("a delivery");
    assert!(!settle(
        &mut machine,
        &first,
        Verdict::Extend(Extend::default()),
        &"x".repeat(limits::PROGRESS_BYTES + 1),
        ""
    ));
    assert!(settle(&mut machine, &first, Verdict::Extend(Extend::default()), "10", ""));
    assert!(settle(&mut machine, &first, retry(), "", "at cook"));
    assert_eq!(report(&machine, first.id), Some(Report { progress: "10".into(), stack_trace: "at cook".into() }));

    machine.pass(1_000);
    let second = receive(&mut machine, "jobs").expect("a delivery");
    assert_eq!((&second.progress[..], second.first_enqueued_at), (&b"10"[..], None));
    assert!(settle(&mut machine, &second, Verdict::Reject(Failure::default()), "20", ""));
    let without_trace = Report { progress: "20".into(), ..Report::default() };
    assert_eq!(report(&machine, first.id), Some(without_trace), "the trace is not that of the last failure");

    machine.does(redrive());
    skip(&mut machine, 1_000);
    let third = receive(&mut machine, "jobs").expect("a delivery");
    assert_eq!((&third.progress[..], third.first_enqueued_at), (&b"20"[..], Some(sent_at)));
    assert!(settle(&mut machine, &third, Verdict::Ack(Ack::default()), "", ""));
    check_all(&machine.view).expect("no report is left");
}

#[test]
fn a_saga_says_why_it_compensates_and_shows_a_stack_trace_only_with_payloads() {
    let mut machine = Machine::fair();
    machine.define(order("payment", 60_000));
    machine.change("declined", start());
    let delivery = receive(&mut machine, "payment").expect("a delivery");
    assert_eq!(show(&machine, "declined", false).failure, None);
    let declined = Verdict::Reject(Failure { code: "DECLINED".into(), text: "no funds".into() });
    assert!(settle(&mut machine, &delivery, declined, "", "at charge"));
    machine.change("cancelled", start());
    machine.change("cancelled", SagaVerb::Cancel(CancelSaga { reason: "sold out".into(), force: false }));
    machine.change("late", start());
    skip(&mut machine, 60_000);
    for (id, expected) in [
        ("declined", ["pay", "DECLINED", "no funds"]),
        ("cancelled", ["", "cancelled", "sold out"]),
        ("late", ["", "deadline", ""]),
    ] {
        let failure = show(&machine, id, false).failure.expect(id);
        assert_eq!([failure.step, failure.code, failure.text], expected);
    }
    let trace = |with_payloads| show(&machine, "declined", with_payloads).steps.remove(0).past.remove(0).stack_trace;
    assert_eq!([trace(true), trace(false)], ["at charge", ""]);
}

#[test]
fn a_step_remembers_the_attempt_that_may_have_had_an_effect() {
    let mut machine = Machine::fair();
    machine.define(order("payment", 60_000));
    machine.change("9001", start());
    let failure = |code: &str| Failure { code: code.into(), text: String::new() };
    let retry = |code| Verdict::Retry(Retry { failure: Some(failure(code)), delay_ms: Some(0) });
    for verdict in [retry("HTTP_500"), retry("HTTP_503"), Verdict::Reject(failure("DECLINED"))] {
        let delivery = receive(&mut machine, "payment").expect("a delivery");
        assert!(settle(&mut machine, &delivery, verdict, "", ""));
    }
    let past = show(&machine, "9001", false).steps.remove(0).past.remove(0);
    assert_eq!((past.failures, past.last_failure.code.as_str()), (3, "DECLINED"));
    assert_eq!(past.in_doubt.map(|failure| failure.code).as_deref(), Some("HTTP_503"));
}

#[test]
fn skipped_time_ends_no_lease_and_no_session() {
    let mut machine = Machine::fair();
    send(&mut machine, "");
    let delivery = receive(&mut machine, "jobs").expect("a delivery");
    machine.does(Command::OpenSession(OpenSession { renew: 0, session: 7, share: Some(0) }));
    let singleton = Some(SingletonRef { namespace: "shop".into(), name: "relay".into() });
    let acquire = |holder: &str| {
        Command::AcquireSingleton(AcquireSingleton {
            singleton: singleton.clone(),
            holder: holder.into(),
            ttl_ms: 5_000,
        })
    };
    machine.does(acquire("first"));

    skip(&mut machine, 30 * limits::DAY_MS);
    check_all(&machine.view).expect("the state is whole");
    machine.does(Command::OpenSession(OpenSession { renew: 7, ..OpenSession::default() }));
    assert!(machine.propose(acquire("second")).is_err());
    assert!(settle(&mut machine, &delivery, Verdict::Extend(Extend::default()), "", ""));
    machine.pass(limits::HOUR_MS);
    assert!(!settle(&mut machine, &delivery, Verdict::Ack(Ack::default()), "", ""), "real time still ends it");
    assert!(machine.propose(Command::SkipTime(SkipTime { until_ms: machine.now + 367 * limits::DAY_MS })).is_err());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(51), failure_persistence: None, ..ProptestConfig::default() })]

    /// Whatever becomes of a message, each delivery has its last progress, and no report outlives it.
    #[test]
    fn each_delivery_has_the_last_progress(steps in prop::collection::vec((0u8..20, any::<u8>()), 1..80)) {
        let mut machine = Machine::fair();
        let (mut leased, mut last) = (Vec::<Delivery>::new(), BTreeMap::<String, String>::new());
        for (number, (step, choice)) in steps.into_iter().enumerate() {
            let name = if choice % 4 == 0 { "jobs.dlq" } else { "jobs" };
            match step {
                0..=2 => send(&mut machine, ["", "table"][usize::from(choice % 2)]),
                3..=7 => {
                    if let Some(delivery) = receive(&mut machine, name) {
                        let expected = last.get(&delivery.id.to_string()).cloned().unwrap_or_default();
                        prop_assert_eq!(&delivery.progress, &expected);
                        leased.push(delivery);
                    }
                }
                8..=14 if !leased.is_empty() => {
                    let delivery = leased.remove(usize::from(choice) % leased.len());
                    let verdict = match step {
                        8 => Verdict::Ack(Ack::default()),
                        9 => retry(),
                        10 => Verdict::Reject(Failure::default()),
                        11 => Verdict::Release(Release::default()),
                        12 => Verdict::Unavailable(Unavailable::default()),
                        _ => Verdict::Extend(Extend::default()),
                    };
                    let progress = if choice % 3 == 0 { String::new() } else { number.to_string() };
                    if settle(&mut machine, &delivery, verdict, &progress, "") && !progress.is_empty() {
                        last.insert(delivery.id.to_string(), progress);
                    }
                    leased.extend((step > 12).then_some(delivery));
                }
                15 => drop(machine.propose(redrive())),
                16 => drop(machine.propose(Command::PurgeQueue(PurgeQueue { queue: Some(queue(name)) }))),
                17 if choice < 64 => drop(machine.propose(Command::DeleteQueue(DeleteQueue { queue: Some(queue(name)) }))),
                _ => skip(&mut machine, u64::from(choice) * 1_000),
            }
            prop_assert_eq!(check_all(&machine.view), Ok(()));
        }
    }
}
