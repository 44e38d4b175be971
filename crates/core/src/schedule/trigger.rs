//! `TriggerSchedule`: one more run, now.

use crate::fault::Error;
use crate::ids::PlaceRecord;
use crate::refs::{SagaKey, ScheduleRef};
use crate::reply::Answered;
use crate::schedule::{find, run};
use crate::state::Txn;

/// Starts a run now, beside the planned ones, also if the schedule is paused.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TriggerSchedule {
    /// Its name.
    #[prost(message, optional, tag = "1")]
    pub schedule: Option<ScheduleRef>,
}

/// A run was started.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ScheduleTriggered {
    /// Its message, if it has enqueued one.
    #[prost(message, optional, tag = "1")]
    pub message: Option<PlaceRecord>,
    /// Its planned time, on cluster time.
    #[prost(uint64, tag = "2")]
    pub planned_ms: u64,
    /// The id of its event, if it has published one.
    #[prost(string, optional, tag = "3")]
    pub event: Option<String>,
    /// Its saga, if it has started one.
    #[prost(message, optional, tag = "4")]
    pub saga: Option<SagaKey>,
}

/// Carries out a `TriggerSchedule`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &TriggerSchedule) -> Result<Answered, Error> {
    let mut schedule = find(txn, command.schedule.as_ref())?;
    // No two runs have the same planned time, because workers tell them apart by it.
    let record = &schedule.record;
    let last = record.runs.iter().map(|run| run.planned_ms).max().unwrap_or_default();
    let mut planned_ms = txn.header.cluster_ms.max(last.saturating_add(1));
    if planned_ms == record.next_ms {
        planned_ms = planned_ms.saturating_add(1);
    }
    let run = run::start(txn, &mut schedule, planned_ms)?;
    schedule.save(txn);
    let (event, saga) = (run.event_of(&schedule.name), run.saga_of(&schedule.name));
    Ok(Answered::ScheduleTriggered(ScheduleTriggered { message: run.message, planned_ms, event, saga }))
}
