//! What a new cluster does to the state of a backup before it goes on with it.

use bytes::Bytes;
use ticketrail_core::command::{
    AcquireSingleton, Command, Commit, Content, Enqueue, InitCluster, Overlap, Pause, PauseQueue, PutSchedule,
    QueueRef, Receive, Release, ScheduleRef, ScheduleSettings, ScheduleTarget, ScheduledMessage, Settle, SingletonRef,
    Tick, UseFormat, Verdict,
};
use ticketrail_core::invariants::check_all;
use ticketrail_core::query::{Delivery, QueueInfo};
use ticketrail_core::reply::{Answered, SettleOutcome};
use ticketrail_core::{
    Answer, Entry, LogPosition, MemView, Query, Rejection, Request, RestoreCommands, RestoreStep, Timestamp, answer,
    apply, replace_secret,
};

/// 2026-01-01T00:00:00Z.
const MORNING: u64 = 1_767_225_600_000;

struct Machine {
    view: MemView,
    index: u64,
    now: u64,
}

impl Machine {
    fn new() -> Self {
        let mut machine = Self { view: MemView::new(), index: 0, now: MORNING };
        machine.does(Command::InitCluster(InitCluster { secret: vec![7; 32].into() }));
        machine.does(Command::UseFormat(UseFormat::newest()));
        machine
    }

    fn applies(&mut self, requests: Vec<Request>) -> Vec<Result<Answered, Rejection>> {
        self.index += 1;
        let entry = Entry::new(Timestamp(self.now), requests);
        let outcome = apply(&self.view, LogPosition { term: 1, index: self.index }, &entry).expect("no fault");
        self.view.commit(&outcome.writes);
        outcome.replies.into_iter().map(|reply| reply.map(|reply| reply.answered.expect("an answer"))).collect()
    }

    fn does(&mut self, command: Command) -> Answered {
        self.applies(vec![Request::anonymous(command)]).remove(0).expect("no refusal")
    }

    fn enqueue(&mut self, name: &str, bodies: &[&'static str]) {
        let message = |body: &&'static str| Enqueue {
            message: Some(Content { body: Bytes::from_static(body.as_bytes()), ..Content::default() }),
            ..Enqueue::default()
        };
        let enqueue = bodies.iter().map(message).collect();
        self.does(Command::Commit(Commit {
            queues: vec![queue(name)],
            enqueue,
            auto_create: true,
            ..Commit::default()
        }));
    }

    fn receive(&mut self, name: &str, lease_ms: u64) -> Delivery {
        let receive = Receive { queues: vec![queue(name)], max: 1, lease_ms, ..Receive::default() };
        let Answered::Received(received) = self.does(Command::Receive(receive)) else { panic!("expected a lease") };
        let Answer::Deliveries(mut found) = self.ask(&Query::Deliver(received)) else { panic!("expected one") };
        found.remove(0)
    }

    fn release(&mut self, delivery: &Delivery) -> SettleOutcome {
        let release = Settle { token: delivery.token.clone(), verdict: Some(Verdict::Release(Release {})) };
        let command = Command::Commit(Commit { settle: vec![release], ..Commit::default() });
        let Answered::Committed(mut committed) = self.does(command) else { panic!("expected a commit's answer") };
        committed.settled.remove(0).outcome.expect("an outcome")
    }

    fn ask(&self, query: &Query) -> Answer {
        answer(&self.view, query).expect("an answer")
    }

    fn info(&self, name: &str) -> QueueInfo {
        let Answer::Queue(Some(info)) = self.ask(&Query::Queue(queue(name))) else { panic!("expected {name}") };
        info
    }

    /// Carries out a step, two records at a time. Returns how many commands it took.
    fn carries_out(&mut self, step: &RestoreStep) -> usize {
        let (mut from, mut commands) = (Bytes::new(), 0);
        loop {
            let RestoreCommands { requests, next } = step.commands(&self.view, &from, 2).expect("no fault");
            commands += requests.len();
            assert!(commands < 100, "a command has no effect: {requests:?}");
            match (requests.is_empty(), next) {
                (false, _) => self.applies(requests).into_iter().for_each(|reply| drop(reply.expect("no refusal"))),
                (true, Some(next)) => from = next,
                (true, None) => return commands,
            }
        }
    }
}

fn queue(name: &str) -> QueueRef {
    QueueRef { namespace: "shop".into(), name: name.into() }
}

#[test]
fn what_was_leased_is_ready_at_once_and_no_failure_is_counted() {
    let mut machine = Machine::new();
    machine.enqueue("orders", &["a", "b", "c", "d", "e"]);
    machine.enqueue("mail", &["m"]);
    let expired = machine.receive("orders", 1_000);
    let held = [(); 3].map(|()| machine.receive("orders", 60_000));
    machine.now += 2_000;
    machine.does(Command::Tick(Tick {}));

    // Three releases, and one lease that was over before the backup.
    assert_eq!(machine.carries_out(&RestoreStep::EndLeases), 4);
    let stats = machine.info("orders").stats;
    assert_eq!((stats.leased, stats.ready, stats.delayed), (0, 5, 0));
    assert_eq!((stats.failed, stats.lease_expired), (1, 1), "only the lease that was over counts");
    check_all(&machine.view).expect("the state is whole");

    // The message has a new lease. The old tokens prove nothing, and neither would those of leases that are granted
    // from now on in the other cluster.
    let again = machine.receive("orders", 60_000);
    machine.view.commit(&replace_secret([8; 32]));
    for old in held.iter().chain([&expired, &again]) {
        let outcome = machine.release(old);
        assert!(matches!(outcome, SettleOutcome::Rejected(_)), "{outcome:?}");
    }
    let new = machine.receive("mail", 60_000);
    assert!(matches!(machine.release(&new), SettleOutcome::Readied(_)));
}

#[test]
fn singletons_have_no_holder() {
    let mut machine = Machine::new();
    let singleton = SingletonRef { namespace: "shop".into(), name: "relay".into() };
    let acquire = AcquireSingleton { singleton: Some(singleton.clone()), holder: "a".into(), ttl_ms: 60_000 };
    machine.does(Command::AcquireSingleton(acquire.clone()));
    assert_eq!(machine.carries_out(&RestoreStep::ReleaseSingletons), 1);
    assert_eq!(machine.carries_out(&RestoreStep::ReleaseSingletons), 0);
    let Answered::SingletonLeased(lease) = machine.does(Command::AcquireSingleton(acquire)) else {
        panic!("expected a lease")
    };
    assert!(lease.epoch > 1, "a new holder has a new epoch");
}

#[test]
fn everything_can_be_paused_until_it_is_resumed() {
    let mut machine = Machine::new();
    for name in ["orders", "mail", "reports"] {
        machine.enqueue(name, &["x"]);
    }
    let by = |reason: &str, until_ms| Pause { reason: reason.into(), author: "ann".into(), until_ms };
    let pause = |pause| {
        let command = PauseQueue { queue: Some(queue("mail")), pause: Some(pause) };
        Command::PauseQueue(command)
    };
    machine.does(pause(by("lunch", machine.now + 60_000)));
    let schedule = ScheduleRef { namespace: "shop".into(), name: "daily".into() };
    let message = ScheduledMessage {
        queue: "reports".into(),
        enqueue: Enqueue { message: Some(Content::default()), ..Enqueue::default() },
    };
    let settings = ScheduleSettings {
        expression: "@daily".into(),
        time_zone: "UTC".into(),
        overlap: Overlap::Allow.into(),
        target: Some(ScheduleTarget::Message(message)),
        ..ScheduleSettings::default()
    };
    let next_ms = machine.now + 1_000;
    let put =
        PutSchedule { schedule: Some(schedule.clone()), settings: Some(settings), next_ms, ..PutSchedule::default() };
    machine.does(Command::PutSchedule(put));

    let restored = by("restored", 0);
    assert_eq!(machine.carries_out(&RestoreStep::PauseQueues(restored.clone())), 3, "a pause that ends is none");
    assert_eq!(machine.carries_out(&RestoreStep::PauseSchedules(restored.clone())), 1);
    machine.now += 120_000;
    machine.does(Command::Tick(Tick {}));
    for name in ["orders", "mail", "reports"] {
        assert_eq!(machine.info(name).paused.as_ref(), Some(&restored), "{name}");
    }
    let Answer::Schedules(found) = machine.ask(&Query::Schedule(schedule)) else { panic!("expected a schedule") };
    assert_eq!(found[0].paused.as_ref(), Some(&restored));
    check_all(&machine.view).expect("the state is whole");
}
