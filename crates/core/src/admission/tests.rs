//! Every combination of a commit's parts: what the leader refuses without a log entry is what `apply` refuses as a
//! whole, part by part.

use super::*;
use crate::cluster::InitCluster;
use crate::ids::QueueId;
use crate::query::Stats;
use crate::queue::cancel::Target;
use crate::queue::commit::Committed;
use crate::queue::create::CreateQueue;
use crate::queue::enqueue::EnqueueOutcome;
use crate::queue::message::Content;
use crate::queue::pause_and_close::CloseQueue;
use crate::queue::receive::Receive;
use crate::queue::reschedule::Reschedule;
use crate::queue::settings::{QueueSettings, Shed, ShedRule};
use crate::queue::settle::{Ack, Settle, Verdict};
use crate::reply::Answered;
use crate::saga::change::SagaChange;
use crate::time::Timestamp;
use crate::{Answer, Entry, LogPosition, MemView, Outcome, Query, answer, apply};

/// One queue of each kind that an enqueue may meet, and the name of a missing queue.
const QUEUES: [&str; 7] = ["full", "heavy", "shedding", "slow", "closed", "roomy", "missing"];
/// The dedup id of one message on each queue.
const KNOWN: &str = "known";

fn named(name: &str) -> QueueRef {
    QueueRef { namespace: "default".into(), name: name.into() }
}

fn enqueue(queue: usize, dedup_id: &str) -> Enqueue {
    let message = Some(Content { body: "x".into(), ..Content::default() });
    Enqueue { queue: u32::try_from(queue).unwrap(), message, dedup_id: dedup_id.into(), ..Enqueue::default() }
}

struct World {
    view: MemView,
    index: u64,
}

impl World {
    /// Two messages on each queue: a queue with a bound is full.
    fn new() -> Self {
        let mut world = Self { view: MemView::new(), index: 0 };
        world.carry_out(Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 }));
        let deep = || QueueSettings { max_depth: Some(2), ..QueueSettings::default() };
        let rules = vec![ShedRule { above_percent: 10, below_priority: 5 }];
        let slow =
            QueueSettings { max_wait_ms: Some(1_000), expected_rate_milli: Some(2_000), ..QueueSettings::default() };
        for (name, settings) in [
            ("full", deep()),
            ("heavy", QueueSettings { max_bytes: Some(2), ..QueueSettings::default() }),
            ("shedding", QueueSettings { max_depth: Some(20), shed: Some(Shed { rules }), ..QueueSettings::default() }),
            ("slow", slow),
            ("closed", deep()),
            ("roomy", QueueSettings::default()),
        ] {
            let (queue, settings) = (Some(named(name)), Some(settings));
            world.carry_out(Command::CreateQueue(CreateQueue { queue: queue.clone(), settings }));
            let fill = vec![enqueue(0, ""), enqueue(0, KNOWN)];
            world.carry_out(Command::Commit(Commit { queues: vec![named(name)], enqueue: fill, ..Commit::default() }));
            if name == "closed" {
                world.carry_out(Command::CloseQueue(CloseQueue { queue, closed: true }));
            }
        }
        world
    }

    fn tried(&self, command: Command) -> Outcome {
        let requests = vec![Request::anonymous(command)];
        let entry = Entry { proposed_at_ms: 1_000_000, requests, ..Entry::default() };
        apply(&self.view, LogPosition { term: 1, index: self.index + 1 }, &entry).expect("no fault")
    }

    fn carry_out(&mut self, command: Command) -> Answered {
        let outcome = self.tried(command);
        self.view.commit(&outcome.writes);
        self.index += 1;
        let reply = outcome.replies.into_iter().next().expect("a reply").expect("no refusal");
        reply.answered.expect("an answer")
    }

    fn ask(&self, query: &Query) -> Answer {
        answer(&self.view, query).expect("no fault")
    }

    /// An ack of the first message of "full".
    fn ack(&mut self) -> Settle {
        let receive = Receive { queues: vec![named("full")], max: 1, ..Receive::default() };
        let Answered::Received(received) = self.carry_out(Command::Receive(receive)) else { panic!("no lease") };
        let Answer::Deliveries(deliveries) = self.ask(&Query::Deliver(received)) else { panic!("no delivery") };
        Settle { token: deliveries[0].token.clone(), verdict: Some(Verdict::Ack(Ack::default())), report: None }
    }

    /// The early refusal of a commit while nothing else is on its way.
    fn early(&self, commit: &Commit) -> Option<Rejection> {
        let seen = |(queue, dedup_id): (QueueRef, String)| {
            self.ask(&Query::FirstMessage { queue, dedup_id }) != Answer::FirstMessage(None)
        };
        let look = |name: &QueueRef| {
            let Answer::Queue(info) = self.ask(&Query::Queue(name.clone())) else { panic!("expected a queue") };
            (info, Demand::default())
        };
        let refused = refusal(commit, commit.queues.iter().map(look).collect());
        refused.filter(|_| !dedup_ids(commit).into_iter().any(seen))
    }
}

/// Up to three enqueues on queues of all kinds, one of them perhaps a duplicate.
fn enqueues() -> Vec<Vec<Enqueue>> {
    let each = |with: &Vec<Enqueue>| -> Vec<Vec<Enqueue>> {
        let one = |queue| ["", KNOWN].map(|dedup_id| [&with[..], &[enqueue(queue, dedup_id)]].concat());
        (0..QUEUES.len()).flat_map(one).collect()
    };
    let ones = each(&Vec::new());
    let twos: Vec<_> = ones.iter().flat_map(each).collect();
    let threes: Vec<_> = twos.iter().flat_map(each).collect();
    [vec![Vec::new()], ones, twos, threes].concat()
}

#[test]
#[ignore = "needs a minute or more"]
fn what_is_refused_early_is_what_apply_refuses_as_a_whole() {
    let mut world = World::new();
    let ack = world.ack();
    let waiting = Target { queue: Some(named("full")), dedup_id: KNOWN.into(), id: None };
    let later = Reschedule { target: Some(waiting.clone()), delay_ms: 5_000, ..Reschedule::default() };
    let (mut early_whole, mut early_each, mut others_stood) = (0, 0, 0);
    for (enqueue, kinds) in enqueues().into_iter().flat_map(|enqueue| (0..9).map(move |kinds| (enqueue.clone(), kinds)))
    {
        for atomic in [true, false] {
            let commit = Commit {
                queues: QUEUES.map(named).to_vec(),
                settle: if kinds & 1 == 0 { Vec::new() } else { vec![ack.clone()] },
                cancel: if kinds & 2 == 0 { Vec::new() } else { vec![waiting.clone()] },
                reschedule: if kinds & 4 == 0 { Vec::new() } else { vec![later.clone()] },
                publish: Vec::new(),
                saga: if kinds & 8 == 0 { Vec::new() } else { vec![SagaChange::default()] },
                enqueue: enqueue.clone(),
                auto_create: true,
                atomic,
                fences: Vec::new(),
            };
            let early = world.early(&commit);
            let told = world.tried(Command::Commit(commit.clone())).replies.remove(0);
            let Some(early) = early else {
                others_stood += usize::from(kinds != 0 && !atomic && told.is_ok());
                continue;
            };
            if atomic {
                assert_eq!(told, Err(early), "{commit:?}");
                early_whole += 1;
                continue;
            }
            let Ok(Some(Answered::Committed(Committed { enqueued, .. }))) = told.map(|reply| reply.answered) else {
                panic!("expected a result for each part of {commit:?}");
            };
            assert_eq!((enqueued.len(), kinds), (commit.enqueue.len(), 0));
            for part in enqueued {
                let Some(EnqueueOutcome::Rejected(why)) = part.outcome else { panic!("{part:?} of {commit:?}") };
                assert_eq!(why.rejection.as_ref(), Some(&early), "{commit:?}");
            }
            early_each += 1;
        }
    }
    // Four queues have no room, and each was refused one, two and three enqueues.
    assert_eq!(early_each, 4 * 3);
    assert!(early_whole > 100 && others_stood > 1_000, "{early_whole}, {others_stood}");
}

#[test]
fn a_commit_that_acks_as_many_messages_as_it_enqueues_is_not_refused_early() {
    let mut world = World::new();
    let settle = vec![world.ack()];
    for (full, name) in QUEUES.iter().enumerate().take(4) {
        let queues = QUEUES.map(named).to_vec();
        let alone = Commit { queues, enqueue: vec![enqueue(full, "")], atomic: true, ..Commit::default() };
        assert!(world.early(&alone).is_some(), "{name}");
        let with_ack = Commit { settle: settle.clone(), ..alone };
        assert_eq!(world.early(&with_ack), None, "{name}");
        let reply = world.tried(Command::Commit(with_ack)).replies.remove(0);
        assert!(reply.is_ok(), "{name}: {reply:?}");
    }
}

fn queue(max_depth: u64, max_bytes: u64, ready: u64, bytes: u64) -> QueueInfo {
    let settings = QueueSettings { max_depth: Some(max_depth), max_bytes: Some(max_bytes), ..Default::default() };
    QueueInfo {
        id: QueueId(1),
        name: named("orders"),
        created_at: Timestamp(0),
        settings,
        paused: None,
        closed: false,
        limits: Vec::new(),
        feeds_saga: String::new(),
        stats: Stats { ready, bytes, ..Stats::default() },
    }
}

fn full_bound(info: &QueueInfo, in_flight: u64, priority: u32, bytes: usize) -> Option<(String, u64)> {
    let in_flight = Demand { messages: in_flight, ..Demand::default() };
    let message = Some(Content { body: vec![7; bytes].into(), ..Content::default() });
    let part = Enqueue { message, priority: Some(priority), ..Enqueue::default() };
    exceeded_bound(info, &in_flight, &part).map(|full| (full.bound, full.held))
}

#[test]
fn bounds_count_what_is_held_and_what_is_on_its_way() {
    let info = queue(10, 0, 7, 700);
    assert_eq!(full_bound(&info, 2, 4, 300), None);
    assert_eq!(full_bound(&info, 3, 4, 300), Some(("max_depth".into(), 10)));
    assert_eq!(full_bound(&queue(0, 0, 7, 700), 1_000, 4, 300), None);
    assert_eq!(full_bound(&queue(0, 1_000, 7, 700), 0, 4, 301), Some(("max_bytes".into(), 700)));
    let room = Room::of(Some(&info), &Demand { messages: 1, ..Demand::default() });
    assert!(room.admits(&Demand { messages: 2, ..Demand::default() }));
    assert!(!room.admits(&Demand { messages: 3, ..Demand::default() }));
}

#[test]
fn a_queue_that_sheds_or_bounds_the_wait_looks_at_each_message() {
    let one = Demand { messages: 1, ..Demand::default() };
    let mut info = queue(10, 0, 7, 700);
    info.settings.shed = Some(Shed { rules: vec![ShedRule { above_percent: 80, below_priority: 5 }] });
    assert!(!Room::of(Some(&info), &Demand::default()).admits(&one));
    assert_eq!(full_bound(&info, 1, 4, 1), Some(("shed".into(), 8)));
    assert_eq!(full_bound(&info, 1, 5, 1), None);
    let mut info = queue(0, 0, 7, 700);
    (info.settings.max_wait_ms, info.stats.rate_milli) = (Some(7_000), Some(1_000));
    assert!(!Room::of(Some(&info), &Demand::default()).admits(&one));
    assert_eq!(full_bound(&info, 0, 4, 1), Some(("max_wait".into(), 8_000)));
    info.stats.rate_milli = Some(2_000);
    assert_eq!(full_bound(&info, 0, 4, 1), None);
}
