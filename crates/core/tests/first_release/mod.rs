//! Entries of the first release are applied as it applied them, and what it has left in a state goes on.

use bytes::{Buf as _, Bytes};
use prost::encoding::decode_varint;
use ticketrail_core::command::{
    Command, Commit, Content, Enqueue, Failure, InitCluster, OpenSession, QueueRef, Receive, Settle, StartRedrive,
    Tick, UseFormat, Verdict,
};
use ticketrail_core::first_release::mark;
use ticketrail_core::query::Clock;
use ticketrail_core::reply::Received;
use ticketrail_core::{
    Answer, Answered, Entry, LogPosition, MemView, Query, Request, Timestamp, answer, apply, invariants, limits,
};

/// Entries of the first release's own tests, each with the digest that its `apply` gave: see `record.patch`.
const STORIES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/first_release/stories.bin");
/// The newest format of 0.1.0.
const OF_0_1_0: UseFormat = UseFormat { format: 8 };

fn clock(view: &MemView) -> Clock {
    let Ok(Answer::Clock(clock)) = answer(view, &Query::Clock) else { panic!("expected a clock") };
    clock
}

#[test]
fn each_entry_gives_the_digest_that_it_gave() {
    let (mut rest, mut view) = (Bytes::from(std::fs::read(STORIES).unwrap()), MemView::new());
    let mut entries = 0;
    while rest.has_remaining() {
        if rest.get_u8() == 1 {
            view = MemView::new();
        }
        let [term, index, digest, length] = [(); 4].map(|()| decode_varint(&mut rest).unwrap());
        let bytes = rest.split_to(length as usize);
        assert!(mark::is_possible(bytes.clone()));
        let entry = Entry::from_bytes(mark::marked(bytes)).unwrap();
        let outcome = apply(&view, LogPosition { term, index }, &entry).unwrap();
        view.commit(&outcome.writes);
        assert_eq!(clock(&view).digest, digest, "entry {entries}: {entry:?} gave {:?}", outcome.replies);
        if rest.first().is_none_or(|begins| *begins == 1) {
            invariants::check_all_since_first_release(&view).unwrap();
        }
        entries += 1;
    }
    assert!(entries > 1_000, "expected many entries, but there are {entries}");
}

/// A state that the first release has begun.
struct Machine {
    view: MemView,
    now_ms: u64,
    is_upgraded: bool,
}

fn queue(name: &str) -> QueueRef {
    QueueRef { namespace: "default".into(), name: name.into() }
}

impl Machine {
    fn new() -> Self {
        let mut machine = Self { view: MemView::new(), now_ms: 1_000_000, is_upgraded: false };
        machine.does(Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 }));
        machine
    }

    fn does(&mut self, command: Command) -> Answered {
        self.now_ms += 1;
        let bytes = Entry::new(Timestamp(self.now_ms), vec![Request::anonymous(command)]).to_bytes();
        let entry = Entry::from_bytes(if self.is_upgraded { bytes } else { mark::marked(bytes) }).unwrap();
        let at = LogPosition { term: 1, index: clock(&self.view).index + 1 };
        let mut outcome = apply(&self.view, at, &entry).unwrap();
        self.view.commit(&outcome.writes);
        outcome.replies.remove(0).unwrap().answered.unwrap()
    }

    fn upgrade(&mut self, format: UseFormat) {
        self.is_upgraded = true;
        self.does(Command::UseFormat(format));
    }

    fn receive(&mut self, name: &str, auto_ack: bool) -> Received {
        let receive = Receive { queues: vec![queue(name)], max: 1, auto_ack, ..Receive::default() };
        let Answered::Received(received) = self.does(Command::Receive(receive)) else { panic!("expected messages") };
        received
    }

    /// How many messages a queue hands out, one after the other.
    fn empty(&mut self, name: &str) -> usize {
        std::iter::from_fn(|| self.receive(name, true).taken.pop()).count()
    }

    /// Three dead letters of one group.
    fn with_dead_letters() -> Self {
        let mut machine = Self::new();
        let part = Enqueue { message: Some(Content::default()), group: "table".into(), ..Enqueue::default() };
        let enqueue = vec![part; 3];
        machine.does(Command::Commit(Commit {
            queues: vec![queue("orders")],
            enqueue,
            auto_create: true,
            ..Commit::default()
        }));
        for _ in 0..3 {
            let received = machine.receive("orders", false);
            let Ok(Answer::Deliveries(mut deliveries)) = answer(&machine.view, &Query::Deliver(received)) else {
                panic!("expected a delivery")
            };
            let settle = Settle {
                token: deliveries.remove(0).token,
                verdict: Some(Verdict::Reject(Failure::default())),
                report: None,
            };
            machine.does(Command::Commit(Commit { settle: vec![settle], ..Commit::default() }));
        }
        machine
    }
}

#[test]
fn dead_letters_that_wait_in_a_group_get_their_turn() {
    let mut machine = Machine::with_dead_letters();
    machine.upgrade(UseFormat::newest());
    assert_eq!(machine.empty("orders.dlq"), 3);
    invariants::check_all_since_first_release(&machine.view).unwrap();
}

#[test]
fn a_redrive_of_their_head_lets_the_others_go_on() {
    let mut machine = Machine::with_dead_letters();
    machine.upgrade(UseFormat::newest());
    machine.does(Command::StartRedrive(StartRedrive {
        queue: Some(queue("orders.dlq")),
        max: 1,
        ..StartRedrive::default()
    }));
    machine.does(Command::Tick(Tick {}));
    invariants::check_all_since_first_release(&machine.view).unwrap();
    assert_eq!((machine.empty("orders"), machine.empty("orders.dlq")), (1, 2));
}

#[test]
fn entries_of_0_1_0_still_overlook_that_order() {
    let mut machine = Machine::with_dead_letters();
    machine.upgrade(OF_0_1_0);
    assert_eq!(machine.empty("orders.dlq"), 1);
}

#[test]
fn old_sessions_leave_the_count_when_they_end() {
    let mut machine = Machine::new();
    for _ in 0..2 {
        machine.does(Command::OpenSession(OpenSession::default()));
    }
    machine.upgrade(UseFormat::newest());
    for step in 0..=limits::SESSION_IDLE_MS / limits::CLOCK_STEP_MS {
        if step == 5 {
            machine.does(Command::OpenSession(OpenSession { renew: 0, session: 77, share: Some(1) }));
            machine.does(Command::OpenSession(OpenSession { renew: 0, session: 78, share: None }));
        }
        machine.now_ms += limits::CLOCK_STEP_MS;
        machine.does(Command::Tick(Tick {}));
        invariants::check_all_since_first_release(&machine.view).unwrap();
    }
}
