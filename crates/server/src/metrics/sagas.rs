//! Sagas by definition, from the counters of the replicated state. Only the leader reports them.

use std::collections::BTreeSet;

use anyhow::bail;
use ticketrail_core::query::QueueInfo;
use ticketrail_core::{Answer, Query};
use ticketrail_node::Handle;
use ticketrail_node::call::Freshness;

use super::page::{Family, Labels};

/// The most definitions with their own series: the first ones by name.
const SERIES: usize = 500;
/// How many definitions one query reads.
const PAGE: usize = 100;

/// The sagas of one definition.
#[derive(Debug, Default)]
pub(super) struct Sagas {
    namespace: String,
    definition: String,
    unfinished: u64,
    stuck: u64,
    completed: u64,
    compensated: u64,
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
    for namespace in namespaces {
        let mut after = String::new();
        while sagas.len() < SERIES {
            let limit = PAGE.min(SERIES - sagas.len());
            let query = Query::SagaDefinitions { namespace: namespace.clone(), after, limit };
            let (answer, _) = node.query(query, Freshness::StaleOk).await?;
            let Answer::SagaDefinitions(page) = answer else { bail!("expected definitions, but got {answer:?}") };
            let is_last = page.len() < limit;
            after = page.last().map(|last| last.definition.name.clone()).unwrap_or_default();
            sagas.extend(page.into_iter().map(|info| Sagas {
                namespace: info.namespace,
                definition: info.definition.name,
                unfinished: info.unfinished,
                stuck: info.stuck,
                completed: info.completed,
                compensated: info.compensated,
            }));
            if is_last {
                break;
            }
        }
    }
    Ok(sagas)
}

pub(super) fn families(sagas: &[Sagas]) -> [Family; 4] {
    let each = |value: fn(&Sagas) -> u64| sagas.iter().map(move |sagas| (labels(sagas), value(sagas)));
    [
        Family::gauges(
            "ticketrail_sagas_unfinished",
            "Sagas in progress, by definition. Reported by the leader only, for 500 definitions.",
            each(|sagas| sagas.unfinished),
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
