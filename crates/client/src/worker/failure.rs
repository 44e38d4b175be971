//! How a handler's failure is described and logged.

use std::error::Error;
use std::time::Duration;

use super::TaskError;
use crate::Delivery;

/// The most bytes of a text that leave room for its root cause.
const OUTER_TEXT: usize = 300;
/// The delay of a step that must not be retried without an operator. It outlasts the saga's deadline.
pub(super) const UNTIL_AN_OPERATOR: Duration = Duration::from_secs(365 * 24 * 3_600);

impl TaskError {
    /// The work is done, but its output cannot be sent, so the handler must not run again. The message is dead-lettered with the
    /// code `OUTPUT`, and the step of a saga waits for an operator or for its deadline.
    pub fn unsendable_output(text: impl ToString) -> Self {
        Self::after_work("OUTPUT", text.to_string())
    }

    /// The same with the code `OUTPUT` or `COMMIT`. The delay tells it from a handler's own retry with such a code.
    pub(crate) fn after_work(code: &str, text: String) -> Self {
        Self::Retry { code: code.to_owned(), text, delay: Some(UNTIL_AN_OPERATOR) }
    }

    /// As [`TaskError::retry`], with the texts of `error` and of all its sources.
    pub fn retry_with_causes(code: impl Into<String>, error: &dyn Error) -> Self {
        let mut texts = vec![error.to_string()];
        for cause in std::iter::successors(error.source(), |cause| Error::source(*cause)).map(ToString::to_string) {
            if !texts.iter().any(|text| text.contains(&cause)) {
                texts.push(cause);
            }
        }
        let root = texts.pop().unwrap_or_default();
        let outer = texts.join(": ");
        match &outer[..outer.floor_char_boundary(OUTER_TEXT)] {
            "" => Self::retry(code, root),
            outer => Self::retry(code, format!("{outer}: {root}")),
        }
    }
}

pub(super) fn trace_id(delivery: &Delivery) -> Option<&str> {
    delivery.message.headers.get("traceparent")?.split('-').nth(1)
}

/// Logs a failure with the ids that lead to its message, its saga and its trace.
pub(super) fn log(delivery: &Delivery, code: &str, text: &str) {
    let message = &delivery.message;
    tracing::warn!(
        queue = message.queue,
        message_id = message.id,
        saga_id = delivery.saga.as_ref().map(|part| part.saga.id.as_str()),
        trace_id = trace_id(delivery),
        code,
        error = text,
        "a handler failed"
    );
}
