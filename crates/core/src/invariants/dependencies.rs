//! No slot of a dependency leaks: it counts the leases of the queues that name it, and nothing else. No credit is above its
//! burst, and no breaker sends more probes than it may.

use std::collections::{BTreeMap, BTreeSet};

use super::Image;
use crate::limits;
use crate::refs::DependencyRef;

pub(super) fn check(image: &Image) -> Result<(), String> {
    let mut named: BTreeMap<DependencyRef, (u64, u64)> = BTreeMap::new();
    let mut dependents = BTreeSet::new();
    for (queue, config) in &image.configs {
        let leased = image.queues.get(queue).map_or(0, |record| record.leased);
        for name in config.dependencies() {
            let Some(dependency) = image.dependencies.get(&name) else {
                return Err(format!("queue {queue} names {name:?}, which does not exist"));
            };
            dependents.insert((dependency.id, *queue));
            let (queues, slots) = named.entry(name).or_default();
            *queues += 1;
            *slots += leased;
        }
    }
    if dependents != image.dependents {
        return Err(format!("queues name dependencies {dependents:?}, but the index has {:?}", image.dependents));
    }
    for (name, dependency) in &image.dependencies {
        let found = named.get(name).copied().unwrap_or_default();
        if (dependency.queues, dependency.leased) != found {
            return Err(format!(
                "{name:?} counts {} queues and {} leases, but found {found:?}",
                dependency.queues, dependency.leased
            ));
        }
        let now_ms = image.header.lease_ms;
        let burst = dependency.settings.rate().map(|rate| rate.at(None, now_ms).saved);
        let saved = dependency.settings.rate().map(|rate| rate.at(dependency.credit, now_ms).saved);
        if saved > burst {
            return Err(format!("{name:?} has saved more than its burst: {dependency:?}"));
        }
        let Some(open) = &dependency.breaker.open else { continue };
        let most = usize::try_from(limits::BREAKER_PROBES_MAX).unwrap_or_default();
        if open.probes.len() > most || !dependency.breaker.outcomes.is_empty() {
            return Err(format!("the open breaker of {name:?} has too many probes, or old outcomes: {dependency:?}"));
        }
    }
    let (counted, found) = (image.header.dependencies, image.dependencies.len());
    if usize::try_from(counted) != Ok(found) {
        return Err(format!("{counted} dependencies counted, but there are {found}"));
    }
    Ok(())
}
