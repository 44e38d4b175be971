//! Dependencies: what queues need beyond the cluster, such as `payment-gateway`. A concurrency limit, a rate and a breaker
//! count over all queues that name it. The exact rules are in docs/reference/dependency-rules.md.

pub(crate) mod bind;
pub(crate) mod breaker;
pub(crate) mod breaker_signals;
pub(crate) mod delete;
pub(crate) mod info;
mod key_outage;
pub(crate) mod open_and_close;
pub(crate) mod put;
pub(crate) mod record;
pub(crate) mod settings;

use crate::fault::Error;
use crate::names::{DependencyName, Namespace};
use crate::refs::DependencyRef;
use crate::rejection::{Rejection, invalid};
use crate::state::Txn;

/// Checks a dependency's name and its namespace's.
pub(crate) fn check_name(dependency: Option<&DependencyRef>) -> Result<&DependencyRef, Rejection> {
    let dependency =
        dependency.ok_or_else(|| invalid("dependency", "expected a dependency's name, but there is none"))?;
    Namespace::parse(dependency.namespace.as_str()).map_err(|e| invalid("namespace", e.to_string()))?;
    DependencyName::parse(dependency.name.as_str()).map_err(|e| invalid("dependency", e.to_string()))?;
    Ok(dependency)
}

/// The name of a dependency that exists. It is rejected if there is none.
pub(crate) fn existing<'a>(
    txn: &mut Txn<'_>,
    dependency: Option<&'a DependencyRef>,
) -> Result<&'a DependencyRef, Error> {
    let name = check_name(dependency)?;
    match txn.dependency(name)? {
        Some(_) => Ok(name),
        None => Err(Rejection::DependencyNotFound(name.clone()).into()),
    }
}
