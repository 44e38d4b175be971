//! Work that a worker of the old queue may have done. The new queue's worker may have another inbox, and would do it again.
//!
//! So it gets stuck wherever a failure would make it stuck, and an operator's retry sends it to the new queue. Any other step moves
//! with its idempotency key.

use super::follow::queue_of;
use crate::fault::Fault;
use crate::saga::at::At;
use crate::saga::definition::SagaDefinition;
use crate::saga::instance::{Instance, OpenStep};
use crate::saga::message::{self, Found};
use crate::saga::outcome::Effect;
use crate::saga::steps::Steps;
use crate::saga::timeline::Why;
use crate::state::Txn;

const MOVED: Why<'static> = Why {
    code: "MOVED",
    text: "a migration has changed its queue, and a worker of the old one may have done it; check, then complete it or retry it",
};

/// Makes such open steps and undos of a renumbered saga stuck, if they can be. Returns all of them.
pub(super) fn stick(txn: &mut Txn<'_>, saga: &mut Instance, source: &SagaDefinition) -> Result<Steps, Fault> {
    let (mut attempted, from_pivot_on) = (Steps::NONE, saga.graph.pivot | saga.graph.after_pivot());
    for open in saga.record.open.clone() {
        let (at, new) = (open.at(), saga.step(open.step)?);
        let can_stick = open.undo || (!new.optional && from_pivot_on.has(at.outer()) && saga.has_begun_pivot());
        let moves =
            source.step_named(&new.name).is_some_and(|old| queue_of(old, open.undo) != queue_of(new, open.undo));
        if !moves || saga.record.is_halted_at(at) || !may_be_done(txn, saga, &open)? {
            continue;
        }
        attempted.insert(open.step);
        if !can_stick {
            continue;
        }
        if let Some(place) = open.message {
            message::withdraw(txn, &place)?;
            saga.failed(txn, at, Effect::Unknown, MOVED)?;
        } else {
            saga.stick(txn, at, MOVED)?;
            saga.record.open_mut(at).into_iter().for_each(|stuck| stuck.reported_failure = open.reported_failure);
        }
    }
    Ok(attempted)
}

/// Whether a worker may have done a step or an undo that is waiting or stuck.
fn may_be_done(txn: &mut Txn<'_>, saga: &Instance, open: &OpenStep) -> Result<bool, Fault> {
    let was_leased = match open.message.map(|place| message::look(txn, &place)).transpose()? {
        Some(Found::Waiting(found)) => found.state.is_some_and(|state| state.receive_count > state.unseen),
        None => false,
        // A lease has refused the migration, and a purge makes it fail.
        Some(Found::Leased(..) | Found::Purged { .. }) => return Ok(false),
    };
    Ok(was_leased
        || if open.undo {
            saga.record.may_be_undone_elsewhere(open.step)
                || saga.past_attempts(txn, open.at(), false)?.iter().any(|past| past.undo)
        } else {
            saga.marks(txn, open.item)?.unknown.has(open.step)
        })
}

impl Instance {
    /// Opens an undo as stuck, because the lost cluster may have run it in another queue.
    pub(crate) fn stick_moved_undo(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        self.record.open.push(OpenStep::new(txn, at, true));
        self.stick(txn, at, MOVED)
    }
}
