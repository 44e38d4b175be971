//! Time to live: an expired message is never delivered. Its timer ends it, or the receive or settlement that finds it
//! first (docs/semantics.md "Cancel and expire").

use crate::empty::Empty;
use crate::fault::Fault;
use crate::ids::Place;
use crate::query::{DeadReason, MessageState};
use crate::queue::message::{self, StoredMessage};
use crate::queue::settings::OnExpired;
use crate::queue::settle::SettleOutcome;
use crate::queue::transition::Cause;
use crate::queue::{dead_letter, finish};
use crate::saga::events::binding;
use crate::state::Txn;

/// The time to live of the message with this origin is over. A leased message may still be acked.
pub(crate) fn fire(txn: &mut Txn<'_>, origin: Place, due: u64) -> Result<(), Fault> {
    let Some(found) = message::find_by_origin(txn, origin)? else { return Ok(()) };
    if found.message.expires_at_ms == due && found.status != MessageState::Leased {
        end(txn, found)?;
    }
    Ok(())
}

/// Ends an expired message as its queue's `on_expired` says. A queue that feeds a saga drops none.
pub(crate) fn end(txn: &mut Txn<'_>, found: StoredMessage) -> Result<SettleOutcome, Fault> {
    let queue = found.place.queue;
    let feeds_saga = binding::is_bound_by_id(txn, queue)?;
    let target = match txn.existing_queue(queue)?.config.settings.on_expired() {
        OnExpired::Drop if !feeds_saga => None,
        OnExpired::Drop | OnExpired::DeadLetter => dead_letter::target(txn, queue, &found.message)?,
    };
    match target {
        Some(target) => {
            dead_letter::run(txn, found, &target, DeadReason::Expired)?;
        }
        None => finish::run(txn, &found, Cause::Expired)?,
    }
    Ok(SettleOutcome::Expired(Empty {}))
}
