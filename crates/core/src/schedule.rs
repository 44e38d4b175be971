//! Schedules: a target that is run again and again. One file a verb or noun, as for queues.
//!
//! Cron expressions and time zones are opaque here, because their tables differ between builds. The leader knows when a
//! schedule runs next, and tells that with each firing ([`fire`]).

pub(crate) mod delete;
pub(crate) mod due;
pub(crate) mod fire;
pub(crate) mod info;
pub(crate) mod pause;
pub(crate) mod put;
pub(crate) mod record;
pub(crate) mod run;
pub(crate) mod settings;
pub(crate) mod target;
pub(crate) mod trigger;

use crate::fault::Error;
use crate::names::{Namespace, ScheduleName};
use crate::refs::ScheduleRef;
use crate::rejection::{Rejection, invalid};
use crate::schedule::record::Schedule;
use crate::state::Txn;

/// Checks a schedule's name and its namespace's.
pub(crate) fn check_name(schedule: Option<&ScheduleRef>) -> Result<&ScheduleRef, Rejection> {
    let schedule = schedule.ok_or_else(|| invalid("schedule", "expected a schedule's name, but there is none"))?;
    Namespace::parse(schedule.namespace.as_str()).map_err(|e| invalid("namespace", e.to_string()))?;
    ScheduleName::parse(schedule.name.as_str()).map_err(|e| invalid("schedule", e.to_string()))?;
    Ok(schedule)
}

/// The schedule of that name. It is rejected if there is none.
pub(crate) fn find(txn: &Txn<'_>, schedule: Option<&ScheduleRef>) -> Result<Schedule, Error> {
    let name = check_name(schedule)?;
    Schedule::load(txn, name)?.ok_or_else(|| Rejection::ScheduleNotFound(name.clone()).into())
}
