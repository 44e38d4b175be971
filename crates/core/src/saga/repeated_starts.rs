//! Starts that a worker commits with an ack. If the earlier cluster may have had that ack, it has started these sagas too, so they are
//! [marked](crate::saga::marked). The worker cannot do that: an inbox repeats its first commit unchanged.

use crate::fault::{Error, Fault};
use crate::feature::Feature;
use crate::planted::{Bug, is_planted};
use crate::query::answer;
use crate::queue::commit::Commit;
use crate::queue::lease;
use crate::queue::message::MessageRecord;
use crate::queue::settle::{self, Verdict};
use crate::saga::change::{SagaChange, SagaVerb};
use crate::saga::instance::SagaRecord;
use crate::saga::marked::RESENT_HEADER;
use crate::state::Txn;
use crate::{keys, limits};

/// The saga parts of a commit, with its starts counting as resent. `None`: none of them can be a repeat.
pub(crate) fn mark(txn: &mut Txn<'_>, commit: &Commit) -> Result<Option<Vec<SagaChange>>, Fault> {
    let is_restored = txn.header.doubt_until_ms != 0 && txn.header.has(Feature::StepChecks);
    let has_starts = commit.saga.iter().any(|part| matches!(part.verb, Some(SagaVerb::Start(_))));
    if !is_restored || !has_starts || is_planted(Bug::ChildUnmarked) || !may_repeat_ack(txn, commit)? {
        return Ok(None);
    }
    let mut parts = commit.saga.clone();
    for part in &mut parts {
        if let Some(SagaVerb::Start(start)) = &mut part.verb {
            // An ack from before the restored moment would be in this state.
            *start = std::mem::take(start).due_at(txn, txn.header.lost_since_ms.max(1));
        }
    }
    Ok(Some(parts))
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
        return Ok(saga.is_some_and(|saga| saga.restored.is_some() || saga.started_ms <= until_ms));
    }
    let may_be_resent = message.enqueued_at_ms <= until_ms.saturating_add(limits::RESEND_MS);
    Ok(message.enqueued_at_ms <= until_ms
        || (may_be_resent && answer::content(txn, message)?.headers.contains_key(RESENT_HEADER)))
}
