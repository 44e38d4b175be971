//! Starts that a worker commits with an ack. If the earlier cluster may have had that ack, it has started these sagas too, so they are
//! [marked](crate::saga::marked). The worker cannot do that: an inbox repeats its first commit unchanged.
//!
//! The same goes for events that may start sagas, whether such a commit sends them or a saga publishes them.

use crate::cluster::recovery::may_be_resent;
use crate::fault::{Error, Fault};
use crate::feature::Feature;
use crate::planted::{Bug, is_planted};
use crate::query::answer;
use crate::queue::commit::Commit;
use crate::queue::message::{Content, MessageRecord};
use crate::queue::settle::{self, Verdict};
use crate::queue::{enqueue, lease};
use crate::saga::change::SagaVerb;
use crate::saga::events::binding;
use crate::saga::instance::SagaRecord;
use crate::saga::marked::{FIRST_SENT_HEADER, RESENT_HEADER};
use crate::state::Txn;
use crate::topic::publish::Publish;
use crate::{keys, limits, topic};

/// The commit with its starts, and its events for sagas, counting as resent. `None`: none of them can be a repeat.
pub(crate) fn mark(txn: &mut Txn<'_>, commit: &Commit) -> Result<Option<Commit>, Fault> {
    let sends = !commit.enqueue.is_empty() || !commit.publish.is_empty();
    let may_start = (sends && txn.header.event_queues != 0)
        || commit.saga.iter().any(|part| matches!(part.verb, Some(SagaVerb::Start(_))));
    if !is_restored(txn) || !may_start || !may_repeat_ack(txn, commit)? {
        return Ok(None);
    }
    let mut marked = commit.clone();
    for part in &mut marked.saga {
        if let Some(SagaVerb::Start(start)) = &mut part.verb {
            *start = std::mem::take(start).due_at(txn, first_sent_ms(txn));
        }
    }
    for part in &mut marked.enqueue {
        if commit.queue_of(part).map_or(Ok(false), |queue| binding::is_bound(txn, queue))? {
            mark_event(txn, part.message.as_mut());
        }
    }
    for part in &mut marked.publish {
        mark_published(txn, part)?;
    }
    Ok(Some(marked))
}

/// Makes an event count as resent, if its topic feeds a saga.
pub(crate) fn mark_published(txn: &mut Txn<'_>, part: &mut Publish) -> Result<(), Fault> {
    let Some(name) = &part.topic else { return Ok(()) };
    let Some(found) = topic::stored(txn, name)? else { return Ok(()) };
    for subscription in &found.subscriptions {
        if binding::is_bound_by_id(txn, subscription.queue())? {
            mark_event(txn, part.message.as_mut());
        }
    }
    Ok(())
}

/// Whether the earlier cluster may have run a saga. Without the time limit, sagas that start their successors would be marked for ever.
pub(crate) fn may_repeat_saga(txn: &Txn<'_>, saga: &SagaRecord) -> bool {
    let resend_ms = if saga.restored.is_some() { limits::RESEND_MS } else { 0 };
    is_restored(txn) && saga.started_ms <= txn.header.doubt_until_ms.saturating_add(resend_ms)
}

fn is_restored(txn: &Txn<'_>) -> bool {
    txn.header.doubt_until_ms != 0 && txn.header.has(Feature::StepChecks) && !is_planted(Bug::ChildUnmarked)
}

/// An ack from before the restored moment would be in this state.
fn first_sent_ms(txn: &Txn<'_>) -> u64 {
    txn.header.lost_since_ms.max(1)
}

fn mark_event(txn: &Txn<'_>, event: Option<&mut Content>) {
    let Some(event) = event.filter(|event| !event.headers.contains_key(RESENT_HEADER)) else { return };
    for (name, value) in [(RESENT_HEADER, "true".to_owned()), (FIRST_SENT_HEADER, first_sent_ms(txn).to_string())] {
        event.headers.insert(name.to_owned(), value);
        // The event's own headers may leave no room.
        if enqueue::check_content(event).is_err() {
            event.headers.remove(name);
        }
    }
}

fn may_repeat_ack(txn: &mut Txn<'_>, commit: &Commit) -> Result<bool, Fault> {
    for part in commit.settle.iter().filter(|part| matches!(part.verdict, Some(Verdict::Ack(_)))) {
        let message = match lease::prove(txn, &part.token, true) {
            Ok(leased) => settle::message(txn, &leased)?,
            // The ack itself reports that.
            Err(Error::Rejected(_)) => continue,
            Err(Error::Fault(fault)) => return Err(fault),
        };
        if may_have_run_before(txn, &message)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn may_have_run_before(txn: &Txn<'_>, message: &MessageRecord) -> Result<bool, Fault> {
    let until_ms = txn.header.doubt_until_ms;
    if let Some(of) = &message.saga {
        let saga: Option<SagaRecord> = txn.record("a saga", &keys::saga(of.saga))?;
        return Ok(saga.is_some_and(|saga| may_repeat_saga(txn, &saga)));
    }
    Ok(message.enqueued_at_ms <= until_ms
        || (may_be_resent(until_ms, message.enqueued_at_ms)
            && answer::content(txn, message)?.headers.contains_key(RESENT_HEADER)))
}
