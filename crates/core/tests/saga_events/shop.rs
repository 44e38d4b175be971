//! A state with the saga `order`, which the queue `events` feeds. The invariants are checked after each entry.

use bytes::Bytes;
use ticketrail_core::command::{
    Ack, Command, Commit, Content, CreateQueue, Enqueue, InitCluster, Pause, PauseQueue, PutSaga, QueueRef,
    QueueSettings, Receive, SagaDefinition, SagaEvents, SagaKey, SagaStep, Settle, StartRedrive, TakeEvents, Tick,
    UseFormat, Verdict,
};
use ticketrail_core::invariants::check_all;
use ticketrail_core::query::{Delivery, Filter, MessageInfo, MessageState, QueueInfo, SagaInfo, SagaPhase};
use ticketrail_core::reply::{Answered, EventsTaken, SettleOutcome};
use ticketrail_core::{
    Answer, Effect, Entry, LogPosition, MemView, Query, Rejection, Request, Timestamp, answer, apply, limits,
};

pub(crate) const EVENTS: &str = "events";
pub(crate) const DEAD: &str = "events.dlq";

pub(crate) fn queue(name: &str) -> QueueRef {
    QueueRef { namespace: "shop".into(), name: name.into() }
}

pub(crate) fn key(id: &str) -> SagaKey {
    SagaKey { namespace: "shop".into(), definition: "order".into(), id: id.into(), shadow: false }
}

pub(crate) fn step(name: &str) -> SagaStep {
    SagaStep { name: name.into(), ..SagaStep::default() }
}

/// A payment, an approval, the point of no return, and a signal after it.
pub(crate) fn order() -> SagaDefinition {
    let signal = |name, done_on: &str, fail_on: &str| SagaStep {
        signal: true,
        done_on: done_on.into(),
        fail_on: fail_on.into(),
        ..step(name)
    };
    SagaDefinition {
        name: "order".into(),
        deadline_ms: 900_000,
        events: Some(SagaEvents { queue: EVENTS.into(), start: "Placed".into(), cancel: "Cancelled".into() }),
        steps: vec![
            SagaStep { queue: "pay".into(), undo: "void".into(), ..step("pay") },
            signal("approve", "Approved", "Declined"),
            SagaStep { pivot: true, ..step("confirm") },
            signal("deliver", "Delivered", ""),
        ],
        ..SagaDefinition::default()
    }
}

pub(crate) fn event(id: &str, event_type: &str, body: &'static str) -> Enqueue {
    let content =
        Content { r#type: event_type.into(), body: Bytes::from_static(body.as_bytes()), ..Content::default() };
    Enqueue { message: Some(content), group: id.into(), ..Enqueue::default() }
}

pub(crate) fn taken(acked: u32, held: u32, rejected: u32) -> EventsTaken {
    EventsTaken { acked, held, rejected }
}

pub(crate) struct Shop {
    pub(crate) view: MemView,
    pub(crate) at: LogPosition,
    pub(crate) now: u64,
    /// The hints of the last entry.
    pub(crate) effects: Vec<Effect>,
}

impl Shop {
    /// A state without a definition.
    pub(crate) fn empty() -> Self {
        Self::in_format(UseFormat::newest())
    }

    pub(crate) fn in_format(format: UseFormat) -> Self {
        #[cfg(feature = "planted")]
        crate::planting::plant_named();
        let at = LogPosition { term: 1, index: 0 };
        let mut shop = Self { view: MemView::new(), at, now: 1_767_225_600_000, effects: Vec::new() };
        shop.does(Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 }));
        shop.does(Command::UseFormat(format));
        shop
    }

    /// A state with the definition, whose queue has these settings.
    pub(crate) fn new(settings: QueueSettings) -> Self {
        let mut shop = Self::empty();
        shop.creates(EVENTS, settings);
        shop.puts(order()).expect("a definition");
        shop
    }

    pub(crate) fn tries(&mut self, command: Command) -> Result<Answered, Rejection> {
        self.requests(Request::anonymous(command))
    }

    pub(crate) fn requests(&mut self, request: Request) -> Result<Answered, Rejection> {
        self.at.index += 1;
        let entry = Entry::new(Timestamp(self.now), vec![request]);
        let mut outcome = apply(&self.view, self.at, &entry).expect("no fault");
        self.view.commit(&outcome.writes);
        check_all(&self.view).expect("the state is whole");
        self.effects = outcome.effects;
        outcome.replies.remove(0).map(|reply| reply.answered.expect("an answer"))
    }

    pub(crate) fn does(&mut self, command: Command) -> Answered {
        self.tries(command).expect("no refusal")
    }

    pub(crate) fn creates(&mut self, name: &str, settings: QueueSettings) {
        self.does(Command::CreateQueue(CreateQueue { queue: Some(queue(name)), settings: Some(settings) }));
    }

    pub(crate) fn puts(&mut self, definition: SagaDefinition) -> Result<Answered, Rejection> {
        self.tries(Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(definition) }))
    }

    pub(crate) fn sends(&mut self, enqueue: Vec<Enqueue>) {
        self.sends_to(EVENTS, enqueue);
    }

    pub(crate) fn sends_to(&mut self, name: &str, enqueue: Vec<Enqueue>) {
        let queues = vec![queue(name)];
        self.does(Command::Commit(Commit { queues, enqueue, atomic: true, auto_create: true, ..Commit::default() }));
    }

    /// What the leader proposes.
    pub(crate) fn takes(&mut self) -> EventsTaken {
        self.takes_from(&[EVENTS])
    }

    pub(crate) fn takes_from(&mut self, names: &[&str]) -> EventsTaken {
        let command = Command::TakeEvents(TakeEvents { queues: names.iter().copied().map(queue).collect() });
        let Answered::EventsTaken(taken) = self.does(command) else { panic!("expected what was taken") };
        taken
    }

    /// Whether the last entry has told the leader to take events.
    pub(crate) fn has_told_leader(&self) -> bool {
        self.effects.contains(&Effect::EventsReady(Box::new(queue(EVENTS))))
    }

    pub(crate) fn pauses(&mut self, is_paused: bool) {
        self.does(Command::PauseQueue(PauseQueue {
            queue: Some(queue(EVENTS)),
            pause: is_paused.then(Pause::default),
        }));
    }

    pub(crate) fn redrives(&mut self) {
        self.does(Command::StartRedrive(StartRedrive { queue: Some(queue(DEAD)), ..StartRedrive::default() }));
        self.waits(10);
    }

    pub(crate) fn waits(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.now < end {
            self.now = end.min(self.now + limits::CLOCK_STEP_MS);
            self.does(Command::Tick(Tick {}));
        }
    }

    pub(crate) fn receives(&mut self, receive: Receive) -> Vec<Delivery> {
        let Answered::Received(received) = self.does(Command::Receive(receive)) else { panic!("expected leases") };
        let Answer::Deliveries(found) = self.ask(&Query::Deliver(received)) else { panic!("expected deliveries") };
        found
    }

    pub(crate) fn settles(&mut self, delivery: &Delivery, verdict: Verdict) -> SettleOutcome {
        let settle = vec![Settle { token: delivery.token.clone(), verdict: Some(verdict), report: None }];
        let Answered::Committed(mut done) = self.does(Command::Commit(Commit { settle, ..Commit::default() })) else {
            panic!("expected a commit's answer")
        };
        done.settled.remove(0).outcome.expect("an outcome")
    }

    /// Receives and acks all that is ready in a queue.
    pub(crate) fn works(&mut self, name: &str) -> Vec<Delivery> {
        let receive = Receive { queues: vec![queue(name)], max: 1_000, ..Receive::default() };
        let received = match self.tries(Command::Receive(receive)) {
            Ok(Answered::Received(received)) => received,
            Err(Rejection::QueueNotFound(_)) => return Vec::new(),
            other => panic!("expected leases, but got {other:?}"),
        };
        let Answer::Deliveries(found) = self.ask(&Query::Deliver(received)) else { panic!("expected deliveries") };
        let ack = |one: &Delivery| Settle {
            token: one.token.clone(),
            verdict: Some(Verdict::Ack(Ack::default())),
            report: None,
        };
        self.does(Command::Commit(Commit {
            settle: found.iter().map(ack).collect(),
            atomic: true,
            ..Commit::default()
        }));
        found
    }

    pub(crate) fn ask(&self, query: &Query) -> Answer {
        answer(&self.view, query).expect("an answer")
    }

    pub(crate) fn info(&self, name: &str) -> QueueInfo {
        let Answer::Queue(Some(info)) = self.ask(&Query::Queue(queue(name))) else { panic!("expected {name}") };
        info
    }

    pub(crate) fn saga(&self, id: &str) -> Option<SagaInfo> {
        let Answer::Saga(saga) = self.ask(&Query::Saga { saga: key(id), with_payloads: true }) else {
            panic!("expected one")
        };
        saga.map(|saga| *saga)
    }

    pub(crate) fn phase(&self, id: &str) -> Option<SagaPhase> {
        self.saga(id).map(|saga| saga.phase)
    }

    pub(crate) fn peeks(&self, name: &str, state: MessageState) -> Vec<MessageInfo> {
        let (after, filter) = (Bytes::new(), Filter::default());
        let peek = Query::Peek { queue: queue(name), state, after, limit: limits::PAGE, filter };
        let Answer::Messages(page) = self.ask(&peek) else { panic!("expected a page") };
        page.map(|page| page.messages).unwrap_or_default()
    }

    /// The dead letters, each as `id type code`.
    pub(crate) fn dead(&self) -> Vec<String> {
        let said = |dead: MessageInfo| {
            format!("{} {} {}", dead.group, dead.content.r#type, dead.dead_letter.expect("a dead letter").code)
        };
        self.peeks(DEAD, MessageState::Ready).into_iter().map(said).collect()
    }
}
