//! What workers have reported of a message: its progress, and the stack trace of its last failure.

use std::mem::take;
use std::time::Duration;

use bytes::Bytes;
use ticketrail_proto::v1;

use crate::{Client, Error, Found, KeyHold, MessageRef, queue};

/// What workers have reported of a message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// Their last [progress](crate::TaskContext::report_progress); empty: none.
    pub progress: Bytes,
    /// The stack trace of its last failure; empty: none.
    pub stack_trace: String,
}

/// A message or its outcome, in full.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct MessageDetails {
    /// The message or its outcome.
    pub found: Found,
    /// Empty for an outcome.
    pub report: Report,
    /// Its key, which is empty if the message has no value for the queue's `key_by`. `None`: it has no key, or is an outcome.
    pub key: Option<String>,
    /// What holds its key, if that is why no worker gets it.
    pub key_hold: Option<KeyHold>,
}

impl MessageDetails {
    pub(crate) fn from_wire(mut answer: v1::GetResponse) -> Option<Self> {
        let of = |info: &mut v1::MessageInfo| Report {
            progress: take(&mut info.progress),
            stack_trace: take(&mut info.stack_trace),
        };
        let report = answer.message.as_mut().map(of).unwrap_or_default();
        let key = answer.message.as_mut().and_then(|info| info.key.take());
        let key_hold = answer.message.as_ref().and_then(|info| KeyHold::within(info.held_by.as_ref()));
        Some(Self { found: Found::from_wire(answer)?, report, key, key_hold })
    }
}

impl Client {
    /// As [`Client::get`], with the key, the progress and the last stack trace.
    ///
    /// # Errors
    /// As for [`Client::get`].
    pub async fn get_details(&self, message: impl Into<MessageRef>) -> Result<MessageDetails, Error> {
        queue::get(self, message.into(), Duration::ZERO).await
    }
}
