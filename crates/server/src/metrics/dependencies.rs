//! The dependencies that queues name, from the replicated state. Only the leader reports them.

use std::collections::BTreeSet;

use anyhow::bail;
use ticketrail_core::command::DependencyRef;
use ticketrail_core::query::{BreakerState, DependencyInfo, QueueInfo};
use ticketrail_core::{Answer, Query};
use ticketrail_node::Handle;
use ticketrail_node::call::Freshness;

use super::page::{Family, Labels};

/// The most dependencies with their own series: the first ones by name.
const SERIES: usize = 500;

/// Adds the names of a queue's dependencies.
pub(super) fn name(names: &mut BTreeSet<DependencyRef>, queue: &QueueInfo) {
    for name in queue.settings.dependency_names() {
        names.insert(DependencyRef { namespace: queue.name.namespace.clone(), name: name.clone() });
    }
    while names.len() > SERIES {
        names.pop_last();
    }
}

/// Reads the dependencies with these names.
pub(super) async fn read(node: &Handle, names: BTreeSet<DependencyRef>) -> anyhow::Result<Vec<DependencyInfo>> {
    let mut infos = Vec::new();
    for name in names {
        let (answer, _) = node.query(Query::Dependency(name), Freshness::StaleOk).await?;
        let Answer::Dependencies(found) = answer else { bail!("expected a dependency, but got {answer:?}") };
        infos.extend(found);
    }
    Ok(infos)
}

pub(super) fn families(dependencies: &[DependencyInfo]) -> [Family; 4] {
    let labels = |info: &DependencyInfo| -> Labels {
        vec![("namespace", info.name.namespace.clone()), ("dependency", info.name.name.clone())]
    };
    let most = |info: &DependencyInfo| info.settings.max_leased.filter(|most| *most > 0);
    [
        Family::gauges(
            "ticketrail_dependency_open",
            "1 while the dependency's circuit breaker is not closed, so that its queues or their failing keys deliver at most probes. \
             Covers only dependencies that a queue uses. Reported by the leader only.",
            dependencies.iter().map(|info| (labels(info), info.breaker.state != BreakerState::Closed)),
        ),
        Family::gauges(
            "ticketrail_dependency_leased",
            "Leases of all queues that use the dependency. Reported by the leader only.",
            dependencies.iter().map(|info| (labels(info), info.leased)),
        ),
        Family::gauges(
            "ticketrail_dependency_max_leased",
            "How many leases the dependency allows; absent if it has no limit. Reported by the leader only.",
            dependencies.iter().filter_map(|info| Some((labels(info), most(info)?))),
        ),
        Family::counters(
            "ticketrail_dependency_opened",
            "How many times the circuit breaker has opened automatically; failed probes do not count. Reported by the leader only.",
            dependencies.iter().map(|info| (labels(info), info.breaker.opened)),
        ),
    ]
}
