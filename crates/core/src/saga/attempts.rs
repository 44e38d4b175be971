//! The failed attempts of steps. A message takes its history along when it ends, so the saga keeps their number, and the last.

use prost::Message as _;

use crate::fault::Fault;
use crate::query::{SagaPastAttempts, answer};
use crate::queue::retry::FailureRecord;
use crate::saga::at::At;
use crate::saga::instance::Instance;
use crate::saga::parts::Part;
use crate::state::Txn;

/// The failed attempts of all messages of a step, or of its undo.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct AttemptsRecord {
    /// How many.
    #[prost(uint64, tag = "1")]
    failures: u64,
    /// The last.
    #[prost(message, required, tag = "2")]
    last: FailureRecord,
    /// Its stack trace; empty: it had none.
    #[prost(string, tag = "3")]
    stack_trace: String,
}

impl Instance {
    /// Counts a failed attempt of an open step, or of its undo.
    pub(crate) fn count_attempt(
        &mut self,
        txn: &mut Txn<'_>,
        at: At,
        undo: bool,
        last: FailureRecord,
        stack_trace: String,
    ) -> Result<(), Fault> {
        if let Some(open) = self.record.open_mut(at) {
            open.failures = open.failures.saturating_add(1);
        }
        let part = Part::Attempts { at, undo };
        let key = part.key(self.number);
        match txn.record::<AttemptsRecord>("the attempts of a step", &key)? {
            Some(before) => {
                txn.put(key, &AttemptsRecord { failures: before.failures.saturating_add(1), last, stack_trace })
            }
            None => self.add_part(txn, part, AttemptsRecord { failures: 1, last, stack_trace }.encode_to_vec()),
        }
        Ok(())
    }

    /// The failed attempts of a step, then those of its undo.
    pub(crate) fn past_attempts(
        &self,
        txn: &Txn<'_>,
        at: At,
        with_payloads: bool,
    ) -> Result<Vec<SagaPastAttempts>, Fault> {
        let mut past = Vec::new();
        for undo in [false, true].into_iter().filter(|_| self.record.parts > 0) {
            let key = Part::Attempts { at, undo }.key(self.number);
            if let Some(AttemptsRecord { failures, last, stack_trace }) = txn.record("the attempts of a step", &key)? {
                let stack_trace = if with_payloads { stack_trace } else { String::new() };
                past.push(SagaPastAttempts { undo, failures, last_failure: answer::failure_info(last)?, stack_trace });
            }
        }
        Ok(past)
    }
}
