//! `DeleteDependency`.

use crate::dependency::existing;
use crate::empty::Empty;
use crate::fault::Error;
use crate::refs::DependencyRef;
use crate::rejection::{DependencyInUse, Rejection};
use crate::reply::Answered;
use crate::state::Txn;

/// Deletes a dependency that no queue names. While queues name it, it is refused: they might be too many for one entry, and
/// without it nothing would hold them back.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteDependency {
    /// Its name.
    #[prost(message, optional, tag = "1")]
    pub dependency: Option<DependencyRef>,
}

/// Carries out a `DeleteDependency`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &DeleteDependency) -> Result<Answered, Error> {
    let name = existing(txn, command.dependency.as_ref())?;
    let queues = txn.dependency(name)?.map_or(0, |dependency| dependency.queues);
    if queues > 0 {
        return Err(Rejection::DependencyInUse(DependencyInUse { dependency: name.clone(), queues }).into());
    }
    txn.set_dependency(name, None);
    txn.header.dependencies = txn.header.dependencies.saturating_sub(1);
    Ok(Answered::DependencyDeleted(Empty {}))
}
