//! A state with one order, and the log whose tail it can lose.

use bytes::Bytes;
use ticketrail_core::command::{
    Command, Commit, Content, CreateQueue, CreateTopic, Expire, ExpiredLease, InitCluster, PutSaga, QueueRef, Receive,
    SagaChange, SagaDefinition, SagaKey, SagaVerb, Subscribe, Tick, TopicRef, UseFormat,
};
use ticketrail_core::query::{Delivery, Filter, HaltCause, MessageState, SagaEventKind, SagaInfo, SagaPhase};
use ticketrail_core::reply::SagaOutcome;
use ticketrail_core::{
    Answer, Answered, Entry, LogPosition, MemView, Query, Rejection, Request, RestoreStep, Timestamp, WriteSet, answer,
    apply, invariants, limits, mark_sagas, raise_format, replace_secret, start_numbers,
};

use super::Outcome;
use crate::harness::equal;
use crate::words::MORNING;

/// The queue to which each handler's commit sends a message.
pub(super) const RECEIPTS: &str = "receipts";
/// The topic of the order's events, and the queue that gets them.
pub(super) const NEWS: &str = "news";
pub(super) const LEASE_MS: u64 = 5_000;

pub(super) fn queue(name: &str) -> QueueRef {
    QueueRef { namespace: "shop".into(), name: name.into() }
}

fn order() -> SagaKey {
    SagaKey { namespace: "shop".into(), definition: "order".into(), id: "o-1".into(), shadow: false }
}

pub(super) struct Cluster {
    view: MemView,
    /// The position of the last entry.
    at: LogPosition,
    now_ms: u64,
    /// The state that cannot be lost, and the writes of each later entry.
    base: MemView,
    log: Vec<WriteSet>,
    /// What has happened, with the index of the last entry at that moment.
    pub(super) transcript: Vec<String>,
    /// The first invariant that is broken. The story goes on, to show what that does to the order.
    breach: Option<String>,
    /// The steps that publish an event.
    publishing: Vec<String>,
}

impl Cluster {
    pub(super) fn new(definition: &SagaDefinition) -> Outcome<Self> {
        let (view, base, at) = (MemView::new(), MemView::new(), LogPosition { term: 1, index: 0 });
        let publishing = definition.steps.iter().filter(|step| !step.publish.is_empty());
        let publishing = publishing.map(|step| step.name.clone()).collect();
        let mut cluster =
            Self { view, at, now_ms: MORNING, base, log: Vec::new(), transcript: Vec::new(), breach: None, publishing };
        cluster.must(Command::InitCluster(InitCluster { secret: vec![7; 32].into(), ..InitCluster::default() }))?;
        cluster.must(Command::UseFormat(UseFormat::newest()))?;
        let queues = definition.steps.iter().flat_map(|step| [step.queue.as_str(), step.undo.as_str()]);
        for name in queues.filter(|name| !name.is_empty()).chain([RECEIPTS, NEWS]) {
            let create = CreateQueue { queue: Some(queue(name)), settings: Some(Default::default()) };
            cluster.must(Command::CreateQueue(create))?;
        }
        let topic = Some(TopicRef { namespace: "shop".into(), name: NEWS.into() });
        cluster.must(Command::CreateTopic(CreateTopic { topic: topic.clone(), ..CreateTopic::default() }))?;
        cluster.must(Command::Subscribe(Subscribe { topic, queue: NEWS.into(), ..Subscribe::default() }))?;
        cluster.must(Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(definition.clone()) }))?;
        cluster.take_base();
        Ok(cluster)
    }

    fn take_base(&mut self) {
        self.base = self.view.clone();
        self.log.clear();
    }

    pub(super) fn tell(&mut self, what: &str) {
        self.transcript.push(format!("{:>4} {what}", self.at.index));
    }

    /// Applies a command as one entry.
    pub(super) fn play(&mut self, command: Command) -> Outcome<Result<Option<Answered>, Rejection>> {
        self.at.index += 1;
        self.now_ms += 1;
        let entry = Entry::new(Timestamp(self.now_ms), vec![Request::anonymous(command)]);
        let mut outcome = apply(&self.view, self.at, &entry)?;
        let before = self.news_in_halt()?;
        self.view.commit(&outcome.writes);
        if before.is_some() && self.news_in_halt()?.is_some_and(|after| Some(after) != before) {
            self.breach.get_or_insert(format!("expected no event during a halt, but entry {} has one", self.at.index));
        }
        if self.is_ahead_of_news()? {
            self.breach.get_or_insert(format!("expected no step before an event, but entry {} has one", self.at.index));
        }
        self.log.push(outcome.writes);
        Ok(outcome.replies.pop().ok_or("expected a reply")?.map(|reply| reply.answered))
    }

    fn must(&mut self, command: Command) -> Outcome<Option<Answered>> {
        Ok(self.play(command)?.map_err(|refusal| format!("expected no refusal, but got {refusal:?}"))?)
    }

    /// Changes the order. `None`: that is refused.
    pub(super) fn change(&mut self, what: &str, verb: SagaVerb) -> Outcome<Option<SagaOutcome>> {
        let saga = vec![SagaChange { saga: Some(order()), verb: Some(verb) }];
        let answered = self.play(Command::Commit(Commit { saga, atomic: true, ..Commit::default() }))?;
        self.tell(&format!("{what}{}", if answered.is_ok() { "" } else { ", refused" }));
        let Ok(Some(Answered::Committed(mut committed))) = answered else { return Ok(None) };
        Ok(committed.sagas.pop().and_then(|result| result.outcome))
    }

    pub(super) fn receive(&mut self, queues: Vec<QueueRef>, answers_checks: bool) -> Outcome<Option<Delivery>> {
        let receive = Receive { queues, max: 1, lease_ms: LEASE_MS, answers_checks, ..Receive::default() };
        let Some(Answered::Received(received)) = self.must(Command::Receive(receive))? else {
            return Err("expected the answer to a receive".into());
        };
        let Answer::Deliveries(mut deliveries) = answer(&self.view, &Query::Deliver(received))? else {
            return Err("expected deliveries".into());
        };
        Ok(deliveries.pop())
    }

    /// Time passes, and the leader ends what is over.
    pub(super) fn wait(&mut self, ms: u64) -> Outcome<()> {
        let until_ms = self.now_ms + ms;
        while self.now_ms < until_ms {
            self.now_ms = until_ms.min(self.now_ms + limits::CLOCK_STEP_MS);
            self.must(Command::Tick(Tick {}))?;
        }
        let leases = answer(&self.view, &Query::Leases { after: None, limit: 100 })?;
        let (Answer::Leases(leases), Answer::Clock(clock)) = (leases, answer(&self.view, &Query::Clock)?) else {
            return Err("expected the leases and the clock".into());
        };
        for lease in leases.into_iter().filter(|lease| lease.deadline <= clock.lease) {
            let (queue, sequence, granted_index) = (lease.queue.0, lease.sequence, lease.granted_index);
            self.must(Command::Expire(Expire { leases: vec![ExpiredLease { queue, sequence, granted_index }] }))?;
        }
        self.tell(&format!("{ms} ms pass"));
        Ok(())
    }

    pub(super) fn saga(&self) -> Outcome<Option<Box<SagaInfo>>> {
        let Answer::Saga(saga) = answer(&self.view, &Query::Saga { saga: order(), with_payloads: false })? else {
            return Err("expected a saga".into());
        };
        Ok(saga)
    }

    fn contents(&self, name: &str, state: MessageState) -> Outcome<Vec<Content>> {
        let (after, filter) = (Bytes::new(), Filter::default());
        let peek = Query::Peek { queue: queue(name), state, after, limit: 100, filter };
        let Answer::Messages(Some(page)) = answer(&self.view, &peek)? else { return Err("expected messages".into()) };
        Ok(page.messages.into_iter().map(|message| message.content).collect())
    }

    pub(super) fn receipts(&self) -> Outcome<Vec<Bytes>> {
        Ok(self.contents(RECEIPTS, MessageState::Ready)?.into_iter().map(|content| content.body).collect())
    }

    /// The steps whose events have been published, in that order.
    pub(super) fn news(&self) -> Outcome<Vec<String>> {
        // They share a group, so only the first is ready.
        let events = [self.contents(NEWS, MessageState::Ready)?, self.contents(NEWS, MessageState::Blocked)?];
        Ok(events.into_iter().flatten().filter_map(|mut content| content.tags.remove("step")).collect())
    }

    /// The same; `None`: no cancel has halted the order.
    fn news_in_halt(&self) -> Outcome<Option<Vec<String>>> {
        let is_halted = self.saga()?.is_some_and(|saga| saga.halted_by == Some(HaltCause::Cancelled));
        is_halted.then(|| self.news()).transpose()
    }

    /// Whether a step has begun although the event of one that ended earlier is not out.
    fn is_ahead_of_news(&self) -> Outcome<bool> {
        if self.publishing.is_empty() {
            return Ok(false);
        }
        // A compensation may begin a list, only to undo its items.
        let goes_on = |saga: &SagaInfo| matches!(saga.phase, SagaPhase::Running | SagaPhase::Completed);
        let Some(saga) = self.saga()?.filter(|saga| goes_on(saga)) else { return Ok(false) };
        let earlier = saga.events.iter().rev().skip_while(|event| event.kind != SagaEventKind::StepStarted);
        let due =
            earlier.filter(|event| event.kind == SagaEventKind::StepDone && self.publishing.contains(&event.step));
        Ok(due.count() > self.news()?.len())
    }

    pub(super) fn check_records(&self) -> Outcome<()> {
        self.breach.clone().map_or(Ok(()), Err)?;
        Ok(invariants::check_all(&self.view)?)
    }

    /// How many entries can be lost.
    pub(super) fn tail(&self) -> usize {
        self.log.len()
    }

    /// Forgets the last entries.
    pub(super) fn lose(&mut self, entries: usize) {
        self.view = self.base.clone();
        for writes in &self.log[..self.log.len() - entries] {
            self.view.commit(writes);
        }
        self.at.index -= entries as u64;
        self.tell("=== all later entries are lost");
    }

    /// Takes the steps of `raft::restore` in `node`. Returns whether the order is listed as marked.
    pub(super) fn restore(&mut self, outage_ms: u64) -> Outcome<bool> {
        let now = Timestamp(self.now_ms + outage_ms);
        self.view.commit(&raise_format(&self.view)?);
        self.view.commit(&start_numbers(&self.view, now)?.map_err(|error| format!("{error:?}"))?);
        let (mut is_listed, mut from) = (false, Some(Bytes::new()));
        while let Some(key) = from {
            let part = mark_sagas(&self.view, &key, 100, now)?;
            self.view.commit(&part.writes);
            is_listed |= !part.sagas.is_empty();
            from = part.next;
        }
        // No time passes in a restore.
        let Answer::Clock(clock) = answer(&self.view, &Query::Clock)? else { return Err("expected the clock".into()) };
        let leases = |view: &MemView| RestoreStep::EndLeases.commands(view, &Bytes::new(), 100);
        let requests = leases(&self.view)?.requests;
        if !requests.is_empty() {
            self.at.index += 1;
            self.view.commit(&apply(&self.view, self.at, &Entry::new(clock.cluster, requests))?.writes);
        }
        equal("leases after a restore", &0, &leases(&self.view)?.requests.len())?;
        self.at.term += 1;
        self.view.commit(&replace_secret([self.at.term as u8; 32]));
        self.now_ms = now.0;
        self.take_base();
        self.tell(&format!("restored {outage_ms} ms later"));
        self.breach = self.check_records().err().map(|breach| breach.to_string());
        Ok(is_listed)
    }
}
