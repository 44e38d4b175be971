//! `DeleteSaga`: deletes a definition.

use crate::empty::Empty;
use crate::fault::Error;
use crate::feature::Feature;
use crate::keys;
use crate::refs::SagaName;
use crate::rejection::{Rejection, SagasUnfinished, invalid};
use crate::reply::Answered;
use crate::saga::definitions;
use crate::saga::events::binding;
use crate::state::Txn;

/// Deletes a definition with all its versions. Refused with `SagasUnfinished` while one of its sagas is not finished. Its
/// finished sagas are forgotten, but their ids stay used.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteSaga {
    /// The definition.
    #[prost(message, optional, tag = "1")]
    pub saga: Option<SagaName>,
}

/// Carries out a `DeleteSaga`. The records of finished sagas are deleted when their retention is over.
pub(crate) fn run(txn: &mut Txn<'_>, command: &DeleteSaga) -> Result<Answered, Error> {
    let saga = command.saga.as_ref();
    let saga = saga.ok_or_else(|| invalid("name", "expected the name of a definition, but there is none"))?;
    let record = definitions::existing(txn, &saga.namespace, &saga.name)?;
    if record.unfinished > 0 {
        let unfinished = SagasUnfinished { saga: saga.clone(), unfinished: record.unfinished };
        return Err(Rejection::SagasUnfinished(unfinished).into());
    }
    let events = definitions::version(txn, record.number, record.newest)?.and_then(|newest| newest.events);
    if let Some(events) = events {
        binding::unbind(txn, &saga.namespace, &events.queue);
    }
    for known in record.versions {
        txn.overlay.delete(keys::saga_version(record.number, known.version));
    }
    txn.overlay.delete(keys::saga_definition(&saga.namespace, &saga.name));
    txn.header.saga_definitions = txn.header.saga_definitions.saturating_sub(1);
    if txn.header.has(Feature::RestoredMoments) {
        txn.header.saga_deleted_ms = txn.header.cluster_ms;
    }
    Ok(Answered::SagaDeleted(Empty {}))
}
