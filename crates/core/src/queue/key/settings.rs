//! Which settings of a queue go with keys.

use crate::fault::Error;
use crate::queue::settings::QueueSettings;
use crate::refs::QueueRef;
use crate::rejection::{Rejection, invalid};
use crate::saga::events::binding;
use crate::saga::kept_keys;
use crate::state::Txn;

/// Refuses `max_wait` beside `key_by`.
pub(crate) fn check(settings: &QueueSettings) -> Result<(), Rejection> {
    if !settings.key_by().is_empty() && settings.max_wait_ms() > 0 {
        let reason = "expected key_by or max_wait, but there are both: max_wait would refuse a small key because of a large one's \
                      backlog; use key_max_depth instead";
        return Err(invalid("key_by", reason));
    }
    Ok(())
}

/// Checks a change of a queue's settings. `keeps_keys`: the queue has rules or messages with keys, whatever its `key_by` is.
pub(crate) fn check_change(
    txn: &Txn<'_>,
    queue: &QueueRef,
    before: &QueueSettings,
    after: &QueueSettings,
    keeps_keys: bool,
) -> Result<(), Error> {
    if after.key_by() != before.key_by() {
        kept_keys::check_source(txn, &queue.namespace, after.key_by(), |name| Ok(name == queue))?;
    }
    if !after.key_by().is_empty() {
        let Some(saga) = binding::definition_of(txn, queue)? else { return Ok(()) };
        let reason = format!(
            "expected a queue for workers, but {:?} feeds the saga {saga:?}, which takes its events in order; set key_by on the queues \
             of the saga's steps",
            queue.name
        );
        return Err(invalid("key_by", reason).into());
    }
    if keeps_keys && after.max_wait_ms() > 0 {
        let reason = "expected a queue without keys, but it still has rules or messages with keys; delete the rules, and wait until \
                      those messages have ended";
        return Err(invalid("max_wait", reason).into());
    }
    let limits = |settings: &QueueSettings| {
        [
            ("key_max_leased", settings.key_max_leased()),
            ("key_rate", settings.key_rate_milli()),
            ("key_burst", settings.key_burst()),
            ("key_max_depth", settings.key_max_depth()),
        ]
    };
    match limits(after).into_iter().zip(limits(before)).find(|(new, old)| new.1 > 0 && new != old) {
        Some(((field, _), _)) if !keeps_keys => Err(needs_key_by(field, queue).into()),
        Some(_) | None => Ok(()),
    }
}

/// The rejection of a limit or a rule that would have no effect.
pub(super) fn needs_key_by(field: &str, queue: &QueueRef) -> Rejection {
    let reason = format!(
        "expected a queue with keys, but {:?} has no key_by; set that too, for example to header:seller",
        queue.name
    );
    invalid(field, reason)
}
