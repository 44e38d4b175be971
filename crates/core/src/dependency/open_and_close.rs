//! `SetBreaker`: a person opens or closes the breaker of a dependency.

use crate::dependency::breaker::{ByHand, Moment};
use crate::dependency::existing;
use crate::effect::Effect;
use crate::empty::Empty;
use crate::fault::Error;
use crate::limits;
use crate::refs::DependencyRef;
use crate::rejection::invalid;
use crate::reply::Answered;
use crate::state::Txn;

/// Opens a breaker until a person closes it, or closes it at once. What was known of earlier outcomes is forgotten.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetBreaker {
    /// The dependency.
    #[prost(message, optional, tag = "1")]
    pub dependency: Option<DependencyRef>,
    /// Whether it is opened.
    #[prost(bool, tag = "2")]
    pub open: bool,
    /// Why, and by whom.
    #[prost(message, optional, tag = "3")]
    pub by: Option<ByHand>,
}

/// Carries out a `SetBreaker`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &SetBreaker) -> Result<Answered, Error> {
    let name = existing(txn, command.dependency.as_ref())?;
    let by = command.by.clone().unwrap_or_default();
    for (field, text) in [("reason", &by.reason), ("author", &by.author)] {
        if text.len() > limits::NOTE_BYTES {
            let reason = format!("expected at most {} bytes, but got {}", limits::NOTE_BYTES, text.len());
            return Err(invalid(field, reason).into());
        }
    }
    let at = Moment { now_ms: txn.header.cluster_ms, index: txn.at.index };
    let dependency = txn.dependency_mut(name)?;
    let id = dependency.id;
    if command.open {
        dependency.breaker.open_by_hand(at, by);
    } else {
        dependency.breaker.close(at, Some(by));
        txn.effects.push(Effect::Room(id));
    }
    Ok(Answered::BreakerSet(Empty {}))
}
