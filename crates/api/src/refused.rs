//! Counts refusals by queue and reason: single items if each has its own result, or else the whole call.

use ticketrail_core::command::QueueRef;
use ticketrail_core::reply::{
    CancelOutcome, Committed, EnqueueOutcome, PublishOutcome, RejectionRecord, RescheduleOutcome, SagaOutcome,
    SettleOutcome,
};
use ticketrail_core::{Command, LeaseToken, QueueId};
use ticketrail_node::Handle;
use ticketrail_node::call::CallError;
use ticketrail_proto::reason;

use crate::status::Refusal;

/// What is kept of a command to count its refusals.
pub(crate) struct RefusalLabels {
    /// The number of items with their own results, or 1.
    items: u64,
    /// The queues of the leases to settle. Their refusals do not name the queue.
    leases: Vec<QueueId>,
}

impl RefusalLabels {
    pub(crate) fn of(command: &Command) -> Self {
        let Command::Commit(commit) = command else { return Self { items: 1, leases: Vec::new() } };
        let items = if commit.atomic { 1 } else { (commit.enqueue.len() + commit.publish.len()).max(1) as u64 };
        let queue = |token: &[u8]| LeaseToken::from_bytes(token).map_or(QueueId(0), |token| token.queue);
        Self { items, leases: commit.settle.iter().map(|part| queue(&part.token)).collect() }
    }

    /// Counts the refusal of the whole command.
    pub(crate) fn all(&self, handle: &Handle, refusal: &Refusal) {
        call(handle, refusal, self.items);
    }

    /// Counts the refused parts of a commit.
    pub(crate) fn some(&self, handle: &Handle, committed: &Committed) {
        let count = |record: &RejectionRecord, lease: Option<&QueueId>| {
            let Some(rejection) = &record.rejection else { return };
            let refusal = Refusal::from(rejection);
            let queue = queue_of(&refusal).or_else(|| handle.queue_name(*lease?));
            handle.count_refusals(queue, refusal.reason, 1);
        };
        for result in &committed.enqueued {
            if let Some(EnqueueOutcome::Rejected(record)) = &result.outcome {
                count(record, None);
            }
        }
        for (number, result) in committed.settled.iter().enumerate() {
            if let Some(SettleOutcome::Rejected(record)) = &result.outcome {
                count(record, self.leases.get(number));
            }
        }
        for result in &committed.cancelled {
            if let Some(CancelOutcome::Rejected(record)) = &result.outcome {
                count(record, None);
            }
        }
        for result in &committed.sagas {
            if let Some(SagaOutcome::Rejected(record)) = &result.outcome {
                count(record, None);
            }
        }
        for result in &committed.rescheduled {
            if let Some(RescheduleOutcome::Rejected(record)) = &result.outcome {
                count(record, None);
            }
        }
        for result in &committed.published {
            if let Some(PublishOutcome::Rejected(record)) = &result.outcome {
                count(record, None);
            }
        }
    }
}

/// The refusal of a call without items, which is counted.
pub(crate) fn counted(handle: &Handle, error: CallError) -> Refusal {
    let refusal = Refusal::from(error);
    call(handle, &refusal, 1);
    refusal
}

/// Counts the refusal of a call with this many items.
fn call(handle: &Handle, refusal: &Refusal, items: u64) {
    // With these reasons the call may have taken effect, so it does not count as refused.
    if !matches!(refusal.reason, reason::UNKNOWN_OUTCOME | reason::BROKEN) {
        handle.count_refusals(queue_of(refusal), refusal.reason, items);
    }
}

/// The queue that a refusal names, if it exists. Names that callers make up must not fill the memory.
fn queue_of(refusal: &Refusal) -> Option<QueueRef> {
    if refusal.reason == reason::QUEUE_NOT_FOUND {
        return None;
    }
    let [namespace, name] = ["namespace", "queue"].map(|key| refusal.metadata.get(key).cloned());
    Some(QueueRef { namespace: namespace?, name: name? })
}
