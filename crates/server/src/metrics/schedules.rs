//! Runs of schedules, from the counters of the replicated state. Only the leader reports them.

use std::collections::BTreeSet;

use anyhow::bail;
use ticketrail_core::command::ScheduleRef;
use ticketrail_core::{Answer, Query};
use ticketrail_node::Handle;
use ticketrail_node::call::Freshness;

use super::page::Family;

/// The most schedules with their own series: the first ones by name.
const SERIES: usize = 500;
/// How many schedules one query reads.
const PAGE: usize = 100;

/// What became of the planned times of one schedule.
#[derive(Debug, Default)]
pub(super) struct Runs {
    schedule: ScheduleRef,
    started: u64,
    skipped: u64,
    missed: u64,
}

/// Reads the counters of the schedules in these namespaces.
pub(super) async fn read(node: &Handle, namespaces: &BTreeSet<String>) -> anyhow::Result<Vec<Runs>> {
    let mut runs = Vec::new();
    for namespace in namespaces {
        let mut after = String::new();
        while runs.len() < SERIES {
            let query = Query::Schedules { namespace: namespace.clone(), after, limit: PAGE.min(SERIES - runs.len()) };
            let (answer, _) = node.query(query, Freshness::StaleOk).await?;
            let Answer::Schedules(page) = answer else { bail!("expected schedules, but got {answer:?}") };
            let Some(last) = page.last() else { break };
            after = last.name.name.clone();
            runs.extend(page.into_iter().map(|info| Runs {
                schedule: info.name,
                started: info.started,
                skipped: info.skipped,
                missed: info.missed,
            }));
        }
    }
    Ok(runs)
}

pub(super) fn family(runs: &[Runs]) -> Family {
    let samples = runs.iter().flat_map(|Runs { schedule, started, skipped, missed }| {
        [("started", started), ("skipped", skipped), ("missed", missed)].map(|(result, count)| {
            let ScheduleRef { namespace, name } = schedule.clone();
            (vec![("namespace", namespace), ("schedule", name), ("result", result.to_owned())], *count)
        })
    });
    Family::counters(
        "ticketrail_schedule_runs",
        "Runs of a schedule: started, skipped because an earlier run was unfinished, or missed because it was too late or its \
         target refused it. Reported by the leader only, for 500 schedules in namespaces that have a queue.",
        samples,
    )
}
