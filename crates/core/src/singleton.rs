//! Singletons: tasks of the user that run on one of many machines at a time. One file a verb or noun, as for queues.
//!
//! The holder of a singleton has a lease on the lease clock. Nothing happens when the lease is over: whether it lasts is
//! looked up when a command needs to know. Each holder gets an epoch, and epochs only grow. A request with a
//! [`fence`] is carried out only while the fence's epoch is the current one and its lease lasts.

pub(crate) mod acquire;
pub(crate) mod fence;
pub(crate) mod info;
pub(crate) mod record;
pub(crate) mod release;
pub(crate) mod renew;

use crate::limits;
use crate::names::{Namespace, SingletonName};
use crate::refs::SingletonRef;
use crate::rejection::{Rejection, invalid};

/// Checks a singleton's name and its namespace's.
pub(crate) fn check_name(singleton: Option<&SingletonRef>) -> Result<&SingletonRef, Rejection> {
    let singleton = singleton.ok_or_else(|| invalid("singleton", "expected a singleton's name, but there is none"))?;
    Namespace::parse(singleton.namespace.as_str()).map_err(|e| invalid("namespace", e.to_string()))?;
    SingletonName::parse(singleton.name.as_str()).map_err(|e| invalid("singleton", e.to_string()))?;
    Ok(singleton)
}

/// Checks how long a lease lasts.
pub(crate) fn check_ttl(ttl_ms: u64) -> Result<(), Rejection> {
    let (least, most) = (limits::SINGLETON_TTL_MIN_MS, limits::SINGLETON_TTL_MAX_MS);
    if (least..=most).contains(&ttl_ms) {
        return Ok(());
    }
    Err(invalid("ttl", format!("expected {least} to {most} ms, but got {ttl_ms}")))
}

/// Checks what a holder leaves for the next one.
pub(crate) fn check_note(note: Option<&[u8]>) -> Result<(), Rejection> {
    let (bytes, most) = (note.map_or(0, <[u8]>::len), limits::SINGLETON_NOTE_BYTES);
    if bytes > most {
        return Err(invalid("note", format!("expected at most {most} bytes, but got {bytes}")));
    }
    Ok(())
}
