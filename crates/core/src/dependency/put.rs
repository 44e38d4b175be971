//! `PutDependency`: creates a dependency, or changes its settings.

use crate::dependency::record::DependencyRecord;
use crate::dependency::settings::DependencySettings;
use crate::dependency::{check_name, settings};
use crate::effect::Effect;
use crate::fault::Error;
use crate::limits;
use crate::refs::DependencyRef;
use crate::rejection::{LimitReached, Rejection};
use crate::reply::Answered;
use crate::state::Txn;

/// Creates a dependency, or changes its settings. An absent setting has its default, or stays as it is. So do the breaker and
/// what the rate has saved.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutDependency {
    /// Its name.
    #[prost(message, optional, tag = "1")]
    pub dependency: Option<DependencyRef>,
    /// The settings to set.
    #[prost(message, optional, tag = "2")]
    pub settings: Option<DependencySettings>,
}

/// A dependency was created, or its settings were changed.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DependencyPut {
    /// Whether it was created.
    #[prost(bool, tag = "1")]
    pub created: bool,
}

/// Carries out a `PutDependency`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &PutDependency) -> Result<Answered, Error> {
    let name = check_name(command.dependency.as_ref())?;
    let changes = command.settings.unwrap_or_default();
    let known = txn.dependency(name)?.map(|dependency| dependency.settings);
    let settings = settings::merge(&known.unwrap_or_else(settings::defaults), &changes);
    settings::check(&settings)?;
    if known.is_none() {
        if txn.header.dependencies >= limits::DEPENDENCIES {
            return Err(Rejection::DependenciesFull(LimitReached { limit: limits::DEPENDENCIES }).into());
        }
        txn.header.dependencies = txn.header.dependencies.saturating_add(1);
        txn.header.last_dependency = txn.header.last_dependency.saturating_add(1);
        let (id, created_at_ms) = (txn.header.last_dependency, txn.header.cluster_ms);
        let record = DependencyRecord { id, created_at_ms, settings, ..DependencyRecord::default() };
        txn.set_dependency(name, Some(record));
        return Ok(Answered::DependencyPut(DependencyPut { created: true }));
    }
    let lease_ms = txn.header.lease_ms;
    let dependency = txn.dependency_mut(name)?;
    // What the old rate has saved until now is not reckoned again with the new one.
    dependency.credit = dependency.settings.rate().map(|rate| rate.at(dependency.credit, lease_ms));
    if dependency.settings.breaker_window_ms != settings.breaker_window_ms {
        // They were counted in steps of the old window, and only as far back as that.
        dependency.breaker.outcomes.clear();
    }
    dependency.settings = settings;
    let id = dependency.id;
    txn.effects.push(Effect::Room(id));
    Ok(Answered::DependencyPut(DependencyPut { created: false }))
}
