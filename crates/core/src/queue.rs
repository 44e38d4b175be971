//! Queues: one file a verb or noun, named for it. A verb's file holds its command, its reply and the code that carries
//! it out; a noun's file holds its record and its key.

pub(crate) mod bounds;
pub(crate) mod cancel;
pub(crate) mod cause;
pub(crate) mod commit;
pub(crate) mod counters;
pub(crate) mod create;
pub(crate) mod credit;
pub(crate) mod dead_letter;
pub(crate) mod dedup;
pub(crate) mod dedup_timers;
pub(crate) mod delete;
pub(crate) mod enqueue;
pub(crate) mod finish;
pub(crate) mod freeze;
pub(crate) mod group;
pub(crate) mod group_due;
pub(crate) mod group_move;
pub(crate) mod hold;
pub(crate) mod index;
pub(crate) mod key;
pub(crate) mod lane_search;
pub(crate) mod lanes;
pub(crate) mod lease;
pub(crate) mod lease_expiry;
pub(crate) mod limit;
pub(crate) mod message;
pub(crate) mod message_ttl;
pub(crate) mod overdue;
pub(crate) mod pause_and_close;
pub(crate) mod purge;
pub(crate) mod rate;
pub(crate) mod receive;
pub(crate) mod redrive;
pub(crate) mod report;
pub(crate) mod reschedule;
pub(crate) mod retained_outcomes;
pub(crate) mod retry;
pub(crate) mod settings;
pub(crate) mod settle;
pub(crate) mod step_order;
pub(crate) mod sweep;
pub(crate) mod transition;
pub(crate) mod update;

use crate::fault::Error;
use crate::first_release::rules::{self as first_release, Rules};
use crate::ids::QueueId;
use crate::keys::{Builder, Key, Tag};
use crate::names::{Namespace, QueueName};
use crate::refs::QueueRef;
use crate::rejection::{Rejection, invalid};
use crate::state::Txn;

/// A queue was created or changed.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct QueueChanged {
    /// Its id.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
}

/// Messages were removed.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Removed {
    /// How many.
    #[prost(uint64, tag = "1")]
    pub count: u64,
}

/// The key of the queue's id, by its name.
pub(crate) fn name_key(namespace: &str, name: &str) -> Key {
    Builder::new(Tag::QueueName).byte(u8::try_from(namespace.len()).unwrap_or(u8::MAX)).text(namespace).text(name).0
}

/// Checks a queue's name and its namespace's.
pub(crate) fn check_name(queue: Option<&QueueRef>) -> Result<&QueueRef, Rejection> {
    let queue = queue.ok_or_else(|| invalid("queue", "expected a queue's name, but there is none"))?;
    Namespace::parse(queue.namespace.as_str()).map_err(|e| invalid("namespace", e.to_string()))?;
    QueueName::parse(queue.name.as_str()).map_err(|e| invalid("queue", e.to_string()))?;
    Ok(queue)
}

/// The queue of that name. It is rejected if there is none.
pub(crate) fn find(txn: &mut Txn<'_>, queue: Option<&QueueRef>) -> Result<QueueId, Error> {
    // The name of an existing queue needs no check.
    if let Some(queue) = queue
        && let Some(id) = txn.queue_id(queue)?
    {
        return Ok(id);
    }
    if txn.rules == Rules::FirstRelease {
        first_release::check_namespace_of(queue)?;
    }
    Err(Rejection::QueueNotFound(check_name(queue)?.clone()).into())
}
