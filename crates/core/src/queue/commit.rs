//! `Commit`: enqueues, settlements, cancels, reschedules and events in one request.

use crate::empty::Empty;
use crate::fault::Error;
use crate::feature::Feature;
use crate::first_release::rules::Rules;
use crate::ids::{LeaseToken, QueueId};
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::queue::cancel::{CancelOutcome, CancelResult, Target};
use crate::queue::enqueue::{Enqueue, EnqueueOutcome, EnqueueResult};
use crate::queue::reschedule::{Reschedule, RescheduleOutcome, RescheduleResult};
use crate::queue::settle::{Settle, SettleOutcome, SettleResult, Verdict};
use crate::queue::{cancel, enqueue, reschedule, settle};
use crate::refs::QueueRef;
use crate::rejection::{Part, Rejection, RejectionRecord, invalid};
use crate::reply::Answered;
use crate::saga::change::{SagaChange, SagaOutcome, SagaResult, SagaVerb};
use crate::saga::{change, repeated_starts};
use crate::schedule::target;
use crate::singleton::fence::Fence;
use crate::state::Txn;
use crate::topic::publish;
use crate::topic::publish::{Publish, PublishOutcome, PublishResult};

/// Changes of data, carried out kind by kind: sagas, settlements, cancels, reschedules, events, enqueues. Sagas come first,
/// so one commit can complete a later step by hand and ack the current one: no message is sent for the later step. An
/// enqueue may take the room that a settlement frees, and the dedup id that a cancel frees. Each part has its own result, or
/// with `atomic` all parts succeed or none does. No bound on depth, bytes or waiting refuses the enqueues and the events of
/// an atomic commit that acks at least as many messages.
///
/// Number 5 is kept for schedule.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Commit {
    /// The queues that the enqueues name, each once.
    #[prost(message, repeated, tag = "1")]
    pub queues: Vec<QueueRef>,
    /// Messages to enqueue, in order.
    #[prost(message, repeated, tag = "2")]
    pub enqueue: Vec<Enqueue>,
    /// Leases to settle, in order.
    #[prost(message, repeated, tag = "3")]
    pub settle: Vec<Settle>,
    /// Events to publish, in order. Each counts as [`limits::EVENT_MESSAGES`] enqueues.
    #[prost(message, repeated, tag = "4")]
    pub publish: Vec<Publish>,
    /// Messages to cancel before a receiver gets them, in order.
    #[prost(message, repeated, tag = "6")]
    pub cancel: Vec<Target>,
    /// Changes of sagas, in order.
    #[prost(message, repeated, tag = "7")]
    pub saga: Vec<SagaChange>,
    /// What must hold, or the whole commit is refused.
    #[prost(message, repeated, tag = "8")]
    pub fences: Vec<Fence>,
    /// Whether one rejected part rejects the whole commit, as [`crate::Rejection::PartRefused`]. Then nothing happened.
    /// All that an atomic commit touches is in one namespace.
    #[prost(bool, tag = "9")]
    pub atomic: bool,
    /// Whether an enqueue creates a missing queue.
    #[prost(bool, tag = "10")]
    pub auto_create: bool,
    /// Messages to make ready at another time, in order.
    #[prost(message, repeated, tag = "11")]
    pub reschedule: Vec<Reschedule>,
}

impl Commit {
    /// Whether a settlement has a progress or a stack trace.
    pub(crate) fn has_reports(&self) -> bool {
        self.settle.iter().any(|part| part.report.is_some())
    }

    /// Removes them.
    pub(crate) fn drop_reports(&mut self) {
        self.settle.iter_mut().for_each(|part| part.report = None);
    }

    /// Whether an extension says that its work is overdue.
    pub(crate) fn says_overdue(&self) -> bool {
        self.settle.iter().any(|part| matches!(part.verdict, Some(Verdict::Extend(extend)) if extend.overdue))
    }

    /// Whether a release says what only a node can.
    pub(crate) fn has_node_release(&self) -> bool {
        self.settle.iter().any(
            |part| matches!(part.verdict, Some(Verdict::Release(release)) if release.unless_repeated || release.unseen || release.awaits_repeat),
        )
    }

    /// Whether a settlement says that a dependency is unavailable.
    pub(crate) fn says_unavailable(&self) -> bool {
        self.settle.iter().any(|part| matches!(part.verdict, Some(Verdict::Unavailable(_))))
    }

    /// Whether a settlement says for how long a dependency is unavailable.
    pub(crate) fn says_how_long(&self) -> bool {
        self.settle.iter().any(|part| matches!(&part.verdict, Some(Verdict::Unavailable(said)) if said.delay_ms > 0))
    }

    /// Whether an operator gives up a step.
    pub(crate) fn gives_up_step(&self) -> bool {
        self.saga.iter().any(|part| matches!(&part.verb, Some(SagaVerb::Complete(complete)) if complete.give_up))
    }

    /// Whether an operator cancels a saga by force.
    pub(crate) fn forces_cancel(&self) -> bool {
        self.saga.iter().any(|part| matches!(&part.verb, Some(SagaVerb::Cancel(cancel)) if cancel.force))
    }

    /// Whether a worker vouches for all attempts.
    pub(crate) fn says_no_effect(&self) -> bool {
        self.settle.iter().any(|part| matches!(part.verdict, Some(Verdict::NoEffect(_))))
    }

    /// Whether a start has headers or a priority.
    pub(crate) fn has_start_options(&self) -> bool {
        self.saga.iter().any(|part| matches!(&part.verb, Some(SagaVerb::Start(start)) if start.has_options()))
    }

    /// The queue of one of its enqueues; `None`: the commit names no such queue.
    pub(crate) fn queue_of(&self, part: &Enqueue) -> Option<&QueueRef> {
        self.queues.get(usize::try_from(part.queue).ok()?)
    }
}

/// The results of a commit's parts.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Committed {
    /// One for each enqueue, in order.
    #[prost(message, repeated, tag = "1")]
    pub enqueued: Vec<EnqueueResult>,
    /// One for each settlement, in order.
    #[prost(message, repeated, tag = "2")]
    pub settled: Vec<SettleResult>,
    /// One for each cancel, in order.
    #[prost(message, repeated, tag = "3")]
    pub cancelled: Vec<CancelResult>,
    /// One for each reschedule, in order.
    #[prost(message, repeated, tag = "4")]
    pub rescheduled: Vec<RescheduleResult>,
    /// One for each event, in order.
    #[prost(message, repeated, tag = "5")]
    pub published: Vec<PublishResult>,
    /// One for each change of a saga, in order.
    #[prost(message, repeated, tag = "7")]
    pub sagas: Vec<SagaResult>,
}

/// Carries out a commit. Where one part rejects the whole, the caller undoes the parts before it, as for every request
/// that is rejected.
pub(crate) fn run(txn: &mut Txn<'_>, commit: &Commit) -> Result<Answered, Error> {
    check_parts(commit)?;
    let mut committed = Committed::default();
    let fenced = commit.fences.first().map(|fence| fence.singleton.namespace.clone());
    let mut namespace = OneNamespace { atomic: commit.atomic, first: fenced };
    // Sagas start before the messages are acked. If an ack is refused, so is the whole commit.
    let replaces_acked = txn.rules == Rules::Current && replaces_acked(commit);
    let marked = repeated_starts::mark(txn, commit)?;
    let commit = marked.as_ref().unwrap_or(commit);
    for (number, part) in (0u32..).zip(&commit.saga) {
        let outcome = carry_out(txn, commit, Part::Saga(number), SagaOutcome::Rejected, |txn| {
            change::check_new(txn, part)?;
            let outcome = change::run(txn, part, replaces_acked)?;
            namespace.check_saga(part).map(|()| outcome)
        })?;
        committed.sagas.push(SagaResult { outcome: Some(outcome) });
    }
    for (number, part) in (0u32..).zip(&commit.settle) {
        let outcome = carry_out(txn, commit, Part::Settle(number), SettleOutcome::Rejected, |txn| {
            let outcome = settle::run(txn, part)?;
            namespace.check_settle(txn, part).map(|()| outcome)
        })?;
        committed.settled.push(SettleResult { outcome: Some(outcome) });
    }
    for (number, part) in (0u32..).zip(&commit.cancel) {
        let outcome = carry_out(txn, commit, Part::Cancel(number), CancelOutcome::Rejected, |txn| {
            let (outcome, queue) = cancel::run(txn, part)?;
            namespace.check_queue(txn, "target", queue).map(|()| outcome)
        })?;
        committed.cancelled.push(CancelResult { outcome: Some(outcome) });
    }
    for (number, part) in (0u32..).zip(&commit.reschedule) {
        let outcome = carry_out(txn, commit, Part::Reschedule(number), RescheduleOutcome::Rejected, |txn| {
            let (enqueued, queue) = reschedule::run(txn, part)?;
            namespace.check_queue(txn, "target", Some(queue)).map(|()| RescheduleOutcome::Rescheduled(enqueued))
        })?;
        committed.rescheduled.push(RescheduleResult { outcome: Some(outcome) });
    }
    for (number, part) in (0u32..).zip(&commit.publish) {
        let outcome = carry_out(txn, commit, Part::Publish(number), PublishOutcome::Rejected, |txn| {
            target::check_id(txn, "event_id", &part.event_id)?;
            let published = publish::run(txn, part, replaces_acked)?;
            namespace.check_publish(part).map(|()| PublishOutcome::Published(published))
        })?;
        committed.published.push(PublishResult { outcome: Some(outcome) });
    }
    for (number, part) in (0u32..).zip(&commit.enqueue) {
        let lost = is_planted(Bug::ChildLost) && commit.atomic && txn.at.index.is_multiple_of(8);
        let later = lost.then(|| Enqueue { delay_ms: limits::DELAY_MAX_MS, ..part.clone() });
        let part = later.as_ref().unwrap_or(part);
        let outcome = carry_out(txn, commit, Part::Enqueue(number), EnqueueOutcome::Rejected, |txn| {
            let enqueued = enqueue::run(txn, commit.queue_of(part), commit.auto_create, part, replaces_acked)?;
            namespace.check_enqueue(commit, part).map(|()| EnqueueOutcome::Enqueued(enqueued))
        })?;
        committed.enqueued.push(EnqueueResult { outcome: Some(outcome) });
    }
    Ok(Answered::Committed(committed))
}

/// Whether a commit acks at least as many messages as it enqueues, publishes and starts sagas. Then no bound refuses these:
/// otherwise the workers of two full queues that feed each other could ack nothing. It must be atomic, so that no ack is
/// without its enqueue.
fn replaces_acked(commit: &Commit) -> bool {
    let acks = commit.settle.iter().filter(|part| matches!(part.verdict, Some(Verdict::Ack(_)))).count();
    let starts = commit.saga.iter().filter(|part| matches!(part.verb, Some(SagaVerb::Start(_)))).count();
    commit.atomic && acks >= commit.enqueue.len().saturating_add(commit.publish.len()).saturating_add(starts)
}

/// Checks how many parts there are of each kind.
pub(crate) fn check_parts(commit: &Commit) -> Result<(), Rejection> {
    for (field, len) in [
        ("enqueue", commit.enqueue.len()),
        ("settle", commit.settle.len()),
        ("cancel", commit.cancel.len()),
        ("reschedule", commit.reschedule.len()),
        ("saga", commit.saga.len()),
    ] {
        if len > limits::BATCH {
            return Err(invalid(field, format!("expected at most {} parts, but got {len}", limits::BATCH)));
        }
    }
    let (events, enqueues) = (commit.publish.len(), commit.enqueue.len());
    if events.saturating_mul(limits::EVENT_MESSAGES).saturating_add(enqueues) > limits::BATCH {
        let reason = format!(
            "expected at most {} messages, where each event counts as {}, but got {events} events and {enqueues} messages",
            limits::BATCH,
            limits::EVENT_MESSAGES
        );
        return Err(invalid("publish", reason));
    }
    Ok(())
}

/// Carries out one part. A rejected part of an atomic commit rejects the whole. Once the entry is full, no further part is
/// begun: otherwise the work of a thousand large parts would hold up everybody, and be for nothing.
fn carry_out<T>(
    txn: &mut Txn<'_>,
    commit: &Commit,
    part: Part,
    rejected: fn(RejectionRecord) -> T,
    run: impl FnOnce(&mut Txn<'_>) -> Result<T, Error>,
) -> Result<T, Error> {
    if txn.is_full() {
        if !may_fill_entry(txn, commit) {
            return Err(txn.full().into());
        }
        return Ok(rejected(RejectionRecord { rejection: Some(Rejection::EntryFull(Empty {})) }));
    }
    match run(txn) {
        Err(Error::Rejected(why)) if commit.atomic => Err(Rejection::of_part(part, why).into()),
        Err(Error::Rejected(why)) => Ok(rejected(RejectionRecord { rejection: Some(why) })),
        result => result,
    }
}

/// Whether a full entry rejects only the parts that are not begun, and not the whole commit. The parts before them are
/// carried out, so a client that sends the others again gets on. In a state whose format is older than sagas, the whole commit is
/// rejected: a replica with an older version would do that, and all replicas must agree.
pub(crate) fn may_fill_entry(txn: &Txn<'_>, commit: &Commit) -> bool {
    !commit.atomic && txn.is_first_of_entry() && txn.header.has(Feature::PartialCommits)
}

/// The one namespace of an atomic commit: that of its fences, or else of its first part. One Raft group serves a whole
/// namespace, but not all namespaces.
struct OneNamespace {
    atomic: bool,
    first: Option<String>,
}

impl OneNamespace {
    fn check_settle(&mut self, txn: &mut Txn<'_>, part: &Settle) -> Result<(), Error> {
        // The token is valid: the settlement has succeeded.
        let queue = LeaseToken::from_bytes(&part.token).ok().map(|token| token.queue);
        self.check_queue(txn, "lease_token", queue)
    }

    fn check_saga(&mut self, part: &SagaChange) -> Result<(), Error> {
        match &part.saga {
            Some(saga) if self.atomic => self.check("namespace", &saga.namespace),
            Some(_) | None => Ok(()),
        }
    }

    fn check_queue(&mut self, txn: &mut Txn<'_>, field: &str, queue: Option<QueueId>) -> Result<(), Error> {
        let Some(queue) = queue.filter(|_| self.atomic) else { return Ok(()) };
        let Some(queue) = txn.queue(queue)? else { return Ok(()) };
        self.check(field, &queue.config.name.namespace)
    }

    fn check_enqueue(&mut self, commit: &Commit, part: &Enqueue) -> Result<(), Error> {
        match commit.queue_of(part) {
            Some(queue) if self.atomic => self.check("namespace", &queue.namespace),
            Some(_) | None => Ok(()),
        }
    }

    fn check_publish(&mut self, part: &Publish) -> Result<(), Error> {
        match &part.topic {
            Some(topic) if self.atomic => self.check("namespace", &topic.namespace),
            Some(_) | None => Ok(()),
        }
    }

    fn check(&mut self, field: &str, namespace: &str) -> Result<(), Error> {
        let first = self.first.get_or_insert_with(|| namespace.to_owned());
        if first == namespace {
            return Ok(());
        }
        let reason =
            format!("expected all parts in one namespace, but the first is in {first:?} and this one in {namespace:?}");
        Err(invalid(field, reason).into())
    }
}
