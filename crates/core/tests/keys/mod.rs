//! Keys, where the golden scripts `keys_*` and the random stories do not reach: large numbers, and sagas.

mod changes;
mod cost;
mod order;
mod order_model;
mod overdue;
mod sagas;
mod sizes;

use ticketrail_core::command::{
    Command, Commit, Content, CreateQueue, Enqueue, InitCluster, KeyRule, PutKeyRule, QueueRef, QueueSettings, Receive,
    Settle, Tick, UpdateQueue, Verdict,
};
use ticketrail_core::query::{Delivery, LimitKind, QueueInfo};
use ticketrail_core::reply::{Answered, Received};
use ticketrail_core::{
    Answer, Effect, Entry, LogPosition, Query, Rejection, Request, Timestamp, answer, apply, invariants, next_due,
};

use crate::tombstones::Tombstones;
use crate::words::MORNING;

/// Each planted bug of keys is caught by a test.
#[cfg(feature = "planted")]
#[test]
fn each_bug_is_caught() -> std::io::Result<()> {
    use ticketrail_core::planted::Bug;
    let caught = [
        (Bug::KeySlotKept, "golden::keys_limit_leases"),
        (Bug::KeyForgottenEarly, "golden::keys_keep_their_credit"),
        (Bug::SecondTurn, "golden::keys_take_turns"),
        (Bug::OfferedSurvivesPurge, "golden::keys_outlive_a_purge"),
        (Bug::KeyHoldLifted, "golden::keys_are_held_by_workers"),
        (Bug::UndoAmongSteps, "keys::order_model::each_delivery_is_one_that_the_model_expects"),
        (Bug::LaterStepCostsTurn, "keys::order::the_later_steps_of_a_key_do_not_starve_its_new_ones"),
        (Bug::StarvingUnordered, "keys::order::they_also_take_turns_under_a_shared_limit"),
    ];
    crate::planting::are_caught(Bug::OF_KEYS, &caught)
}

fn queue(name: &str) -> QueueRef {
    QueueRef { namespace: "shop".into(), name: name.into() }
}

fn by_seller() -> QueueSettings {
    QueueSettings { key_by: Some("header:seller".into()), max_depth: Some(0), ..QueueSettings::default() }
}

fn sold_by(seller: impl ToString) -> Enqueue {
    let headers = [("seller".to_owned(), seller.to_string())].into();
    Enqueue { message: Some(Content { headers, ..Content::default() }), ..Enqueue::default() }
}

fn rule(name: &str, key: &str, rule: KeyRule) -> Command {
    Command::PutKeyRule(PutKeyRule { queue: Some(queue(name)), key: key.into(), rule, ..PutKeyRule::default() })
}

fn paused(is_paused: bool) -> KeyRule {
    KeyRule { paused: Some(is_paused), ..KeyRule::default() }
}

fn update(name: &str, settings: QueueSettings) -> Command {
    Command::UpdateQueue(UpdateQueue { queue: Some(queue(name)), settings: Some(settings) })
}

/// The queue `labels`, in a state without the model beside it, which would be too slow for these numbers.
#[derive(Default)]
struct Labels {
    view: Tombstones,
    index: u64,
    elapsed_ms: u64,
    /// What the last entry has read, deleted records included.
    reads: usize,
    effects: Vec<Effect>,
}

impl Labels {
    fn new(settings: QueueSettings) -> Self {
        #[cfg(feature = "planted")]
        crate::planting::plant_named();
        let mut labels = Self::default();
        labels.does(Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 }));
        labels.does(Command::CreateQueue(CreateQueue { queue: Some(queue("labels")), settings: Some(settings) }));
        labels
    }

    fn tries(&mut self, command: Command) -> Result<Answered, Rejection> {
        self.index += 1;
        let entry = Entry::new(Timestamp(MORNING + self.elapsed_ms), vec![Request::anonymous(command)]);
        self.view.reads.set(0);
        let mut outcome = apply(&self.view, LogPosition { term: 1, index: self.index }, &entry).expect("no fault");
        self.reads = self.view.reads.get();
        self.view.commit(&outcome);
        self.effects = outcome.effects;
        outcome.replies.remove(0).map(|reply| reply.answered.expect("an answer"))
    }

    #[track_caller]
    fn does(&mut self, command: Command) -> Answered {
        self.tries(command).expect("no refusal")
    }

    /// Enqueues in atomic commits of the largest size.
    #[track_caller]
    fn sends(&mut self, messages: impl IntoIterator<Item = Enqueue>) {
        let mut messages = messages.into_iter().peekable();
        while messages.peek().is_some() {
            let (queues, enqueue) = (vec![queue("labels")], messages.by_ref().take(1_000).collect());
            self.does(Command::Commit(Commit { queues, enqueue, atomic: true, ..Commit::default() }));
        }
    }

    #[track_caller]
    fn receives(&mut self, max: u32, auto_ack: bool) -> Received {
        let receive = Receive { queues: vec![queue("labels")], max, auto_ack, ..Receive::default() };
        let Answered::Received(received) = self.does(Command::Receive(receive)) else { panic!("expected messages") };
        received
    }

    #[track_caller]
    fn leases(&mut self, max: u32) -> Vec<Delivery> {
        let received = self.receives(max, false);
        let Answer::Deliveries(found) = self.ask(&Query::Deliver(received)) else { panic!("expected deliveries") };
        found
    }

    /// Leases all that is offered, up to `max`. A receive may end early.
    fn leases_all(&mut self, max: usize) -> Vec<Delivery> {
        let mut all = Vec::new();
        while all.len() < max && self.offered() > 0 {
            all.extend(self.leases((max - all.len()).min(1_000) as u32));
        }
        all
    }

    #[track_caller]
    fn settles(&mut self, deliveries: &[Delivery], verdict: &Verdict) {
        let settle = |one: &Delivery| Settle { token: one.token.clone(), verdict: Some(verdict.clone()), report: None };
        let settle = deliveries.iter().map(settle).collect();
        self.does(Command::Commit(Commit { settle, atomic: true, ..Commit::default() }));
    }

    /// Lets time pass, and ticks until nothing is due. Returns the most that one tick has read.
    #[track_caller]
    fn waits(&mut self, ms: u64) -> usize {
        self.elapsed_ms += ms;
        let mut most = 0;
        for _ in 0..100_000 {
            self.does(Command::Tick(Tick {}));
            most = most.max(self.reads);
            let due = next_due(&self.view.alive).expect("no fault");
            if !self.effects.contains(&Effect::TickAgain) && due.is_none_or(|due| due.0 > MORNING + self.elapsed_ms) {
                return most;
            }
        }
        panic!("expected the ticks to end");
    }

    fn ask(&self, query: &Query) -> Answer {
        answer(&self.view, query).expect("an answer")
    }

    fn info(&self, name: &str) -> QueueInfo {
        let Answer::Queue(Some(info)) = self.ask(&Query::Queue(queue(name))) else { panic!("expected {name}") };
        info
    }

    fn offered(&self) -> u64 {
        let limits = self.info("labels").limits;
        limits.iter().find(|limit| limit.kind == LimitKind::Keys).expect("a queue with keys").free
    }

    fn is_woken(&self) -> bool {
        self.effects.iter().any(|effect| matches!(effect, Effect::Wake(_)))
    }

    #[track_caller]
    fn is_whole(&self) {
        assert_eq!(invariants::check_all(&self.view.alive), Ok(()));
    }
}
