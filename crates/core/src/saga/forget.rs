//! A saga that has ended is forgotten when its retention is over.

use crate::fault::Fault;
use crate::keys;
use crate::saga::instance::SagaRecord;
use crate::saga::{definitions, list, parts};
use crate::state::Txn;

/// Deletes all that is stored of a saga. Only [the hash of its id](crate::saga::used_ids) stays.
pub(crate) fn run(txn: &mut Txn<'_>, number: u64, record: &SagaRecord) -> Result<(), Fault> {
    let key = &record.key;
    txn.overlay.delete(keys::saga(number));
    txn.overlay.delete(keys::saga_id(key, record.definition));
    if record.input != 0 {
        txn.overlay.delete(keys::body(record.input));
    }
    for output in &record.outputs {
        txn.overlay.delete(keys::saga_output(number, output.step));
    }
    parts::delete(txn, number, record)?;
    list::leave(txn, number, record);
    txn.header.sagas = txn.header.sagas.saturating_sub(1);
    definitions::forget_saga(txn, &key.namespace, &key.definition, record.definition, record.version)
}
