//! Sagas by definition, from the counters of the replicated state. Only the leader reports them.

use std::collections::BTreeSet;

use anyhow::bail;
use ticketrail_core::query::{QueueInfo, SagaStatuses};
use ticketrail_core::{Answer, Query};
use ticketrail_node::call::Freshness;
use ticketrail_node::{CountBudget, Handle};

use super::page::{Family, Labels};

/// The most definitions with their own series: the first ones by name.
const SERIES: usize = 500;
/// How many definitions one query reads.
const PAGE: usize = 100;
/// The most statuses of a definition with their own series: the first ones by name.
const STATUSES: usize = 20;

/// The sagas of one definition.
#[derive(Debug, Default)]
pub(super) struct Sagas {
    namespace: String,
    definition: String,
    unfinished: u64,
    stuck: u64,
    completed: u64,
    compensated: u64,
    failing: u64,
    statuses: Vec<(String, u64)>,
}

/// The sagas of one definition, with a sample of each family, for the reference.
#[cfg(test)]
pub(super) fn of_one_definition() -> Sagas {
    Sagas { statuses: vec![Default::default()], ..Sagas::default() }
}

/// The counts that get a series. Those of further statuses are summed.
fn bounded(statuses: SagaStatuses) -> Vec<(String, u64)> {
    let mut counts = statuses.sagas.into_iter();
    let mut own: Vec<_> = counts.by_ref().take(STATUSES).collect();
    own.extend(counts.map(|(_, sagas)| sagas).reduce(u64::saturating_add).map(|sagas| ("_other".to_owned(), sagas)));
    own
}

/// Adds the namespace of a queue. Each saga that has begun has a queue in its namespace.
pub(super) fn name(namespaces: &mut BTreeSet<String>, queue: &QueueInfo) {
    if !namespaces.contains(&queue.name.namespace) {
        namespaces.insert(queue.name.namespace.clone());
    }
    while namespaces.len() > SERIES {
        namespaces.pop_last();
    }
}

/// Reads the counters of the sagas in these namespaces.
pub(super) async fn read(node: &Handle, namespaces: BTreeSet<String>) -> anyhow::Result<Vec<Sagas>> {
    let mut sagas: Vec<Sagas> = Vec::new();
    let mut budget = CountBudget::default();
    for namespace in namespaces {
        let mut after = String::new();
        while sagas.len() < SERIES {
            let limit = PAGE.min(SERIES - sagas.len());
            let query = Query::SagaDefinitions { namespace: namespace.clone(), after, limit };
            let (answer, _) = node.query(query, Freshness::StaleOk).await?;
            let Answer::SagaDefinitions(page) = answer else { bail!("expected definitions, but got {answer:?}") };
            let is_last = page.len() < limit;
            after = page.last().map(|last| last.definition.name.clone()).unwrap_or_default();
            let statuses = node.saga_statuses(&page, &mut budget).await?;
            sagas.extend(page.into_iter().zip(statuses).map(|(info, statuses)| Sagas {
                namespace: info.namespace,
                definition: info.definition.name,
                unfinished: info.unfinished,
                stuck: info.stuck,
                completed: info.completed,
                compensated: info.compensated,
                failing: info.failing,
                statuses: statuses.map(bounded).unwrap_or_default(),
            }));
            if is_last {
                break;
            }
        }
    }
    Ok(sagas)
}

pub(super) fn families(sagas: &[Sagas]) -> [Family; 6] {
    let by_status = sagas.iter().flat_map(|sagas| {
        let with = move |status: &String| [labels(sagas), vec![("status", status.clone())]].concat();
        sagas.statuses.iter().map(move |(status, count)| (with(status), *count))
    });
    let each = |value: fn(&Sagas) -> u64| sagas.iter().map(move |sagas| (labels(sagas), value(sagas)));
    [
        Family::gauges(
            "ticketrail_sagas_unfinished",
            "Sagas in progress, by definition. Reported by the leader only, for 500 definitions.",
            each(|sagas| sagas.unfinished),
        ),
        Family::gauges(
            "ticketrail_sagas_by_status",
            "Sagas in progress, by status; empty for those that have none yet. Above 1,000 sagas, as of the last scan, which runs \
             once a minute. Reported by the leader only; statuses beyond 20 per definition are summed as _other.",
            by_status,
        ),
        Family::gauges(
            "ticketrail_sagas_failing",
            "Sagas with a step or an undo that has failed 5 times or more and is still being retried. Reported by the leader only.",
            each(|sagas| sagas.failing),
        ),
        Family::gauges(
            "ticketrail_sagas_stuck",
            "Sagas with a step that needs attention. Reported by the leader only.",
            each(|sagas| sagas.stuck),
        ),
        Family::counters(
            "ticketrail_sagas_completed",
            "Sagas that were completed. Reported by the leader only.",
            each(|sagas| sagas.completed),
        ),
        Family::counters(
            "ticketrail_sagas_compensated",
            "Sagas that had started and were undone. Reported by the leader only.",
            each(|sagas| sagas.compensated),
        ),
    ]
}

fn labels(sagas: &Sagas) -> Labels {
    vec![("namespace", sagas.namespace.clone()), ("saga", sagas.definition.clone())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statuses_beyond_the_limit_are_summed() {
        let sagas = (0..STATUSES + 2).map(|number| (format!("S{number:02}"), 3)).collect();
        let series = bounded(SagaStatuses { sagas, ..SagaStatuses::default() });
        assert_eq!((series.len(), series.last()), (STATUSES + 1, Some(&("_other".to_owned(), 6))));
    }
}
