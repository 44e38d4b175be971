//! The timers that dedup ids share. Ids whose windows end at the same time, such as those of one log entry, have one timer for every few
//! messages. That saves a record for most of them. For the limits on a request, each id counts no more than a timer of its own.

use prost::Message as _;

use crate::effect::Effect;
use crate::fault::{Fault, broken};
use crate::ids::Place;
use crate::queue::index;
use crate::state::Txn;
use crate::time::timer::Timer;

/// The most ids of a timer. So many UUIDs are still a small record, and a tick that fires many timers stays short.
const IDS: u64 = 8;

/// The value of a timer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Ids {
    #[prost(string, repeated, tag = "1")]
    ids: Vec<String>,
}

/// The timer for the id of the message with this origin, whose window is over at `due`.
pub(crate) fn timer(origin: Place, due: u64) -> Timer {
    Timer::DedupWindows { due, queue: origin.queue, number: origin.sequence / IDS }
}

/// Adds an id to a timer, and sets that if it is new.
pub(crate) fn add(txn: &mut Txn<'_>, timer: Timer, id: &str) -> Result<(), Fault> {
    let key = txn.header.timer_key(&timer);
    let (known, added) = (txn.overlay.get(&key)?, Ids { ids: vec![id.to_owned()] }.encode_to_vec());
    let counted = added.len().saturating_add(if known.is_some() { 0 } else { key.len() });
    // Protobuf reads two messages in a row as one with both lists.
    txn.overlay.put_part(key, [known.as_deref().unwrap_or_default(), &added].concat(), counted);
    txn.effects.push(Effect::Due(timer.due()));
    Ok(())
}

/// Removes an id from a timer, which may have fired. The timer is dropped with its last id.
pub(crate) fn remove(txn: &mut Txn<'_>, timer: Timer, id: &str) -> Result<(), Fault> {
    let key = txn.header.timer_key(&timer);
    let Some(Ids { mut ids }) = txn.record("the ids of a timer", &key)? else { return Ok(()) };
    ids.retain(|other| other != id);
    if ids.is_empty() {
        index::drop_timer(txn, timer);
    } else {
        let counted = key.len();
        txn.overlay.put_part(key, Ids { ids }.encode_to_vec(), counted);
    }
    Ok(())
}

/// The ids in the `value` of the timer with this `key`.
pub(crate) fn ids(key: &[u8], value: &[u8]) -> Result<Vec<String>, Fault> {
    Ids::decode(value).map(|value| value.ids).map_err(|error| broken("the ids of a timer", key, error.to_string()))
}
