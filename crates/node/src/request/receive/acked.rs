//! Turns the messages that a receive has acked at once into its reply.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use ticketrail_core::command::Content;
use ticketrail_core::query::{Delivery, dead_letter_info};
use ticketrail_core::reply::Taken;
use ticketrail_core::{Fault, Reply, Timestamp, limits};

use super::Polled;
use crate::call::Deliveries;
use crate::request::attempt::Attempt;
use crate::request::shared::Shared;

impl Shared {
    /// Returns messages that were acked as they were received. The reply already has their bodies.
    pub(super) fn deliver_acked(&self, reply: Reply, taken: Vec<Taken>, term: u64) -> Polled {
        match taken.into_iter().map(delivery_of).collect::<Result<_, _>>() {
            Ok(deliveries) => Attempt::Done(Ok(Deliveries {
                deliveries,
                reply: Some(reply),
                origin: self.origin_of(term),
                waited: Duration::ZERO,
            })),
            Err(fault) => Attempt::Failed(self.fault(&fault)),
        }
    }
}

/// A message that was acked as it was received. It has no lease, and so no token.
fn delivery_of(taken: Taken) -> Result<Delivery, Fault> {
    let broken = |expected, found: String| Fault::Broken { expected, key: String::new(), found };
    let Taken { handle, id, queue, enqueued_at_ms, group, content, dead_letter } = taken;
    let id = id
        .message_id()
        .ok_or_else(|| broken("a message's id", format!("its space and priority are {}", id.space_priority)))?;
    let content = Content::decode(content).map_err(|error| broken("a message's content", error.to_string()))?;
    Ok(Delivery {
        id,
        queue,
        content,
        enqueued_at: Timestamp(enqueued_at_ms),
        token: Bytes::new(),
        remaining_ms: 0,
        receive_count: handle.receive_count,
        failures: handle.failures,
        dead_letter: dead_letter.as_ref().map(dead_letter_info).transpose()?,
        group,
        priority: handle.place.place().map_or(limits::PRIORITY_DEFAULT, |place| place.priority),
        limited: false,
        own_limits_only: false,
        lease_counted: false,
        holds_key: false,
        progress: bytes::Bytes::new(),
        first_enqueued_at: None,
        // `apply` acks no message of a saga as it is received.
        saga: None,
    })
}
