//! A schedule's settings and their limits.

use crate::limits;
use crate::refs::ScheduleRef;
use crate::rejection::{Rejection, invalid};
use crate::schedule::target;
use crate::schedule::target::ScheduleTarget;
use crate::time::Timestamp;

/// When a schedule runs, and what a run is.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ScheduleSettings {
    /// A cron expression, or `@every` with a duration. The node that takes the command has checked it.
    #[prost(string, tag = "1")]
    pub expression: String,
    /// The time zone of the expression: an IANA name.
    #[prost(string, tag = "2")]
    pub time_zone: String,
    /// What happens when the last run is unfinished.
    #[prost(enumeration = "Overlap", tag = "3")]
    pub overlap: i32,
    /// How many runs are made up for after an outage, the latest ones: 0 to 100.
    #[prost(uint32, tag = "4")]
    pub catch_up: u32,
    /// No run is planned before this cluster time; 0: from now on.
    #[prost(uint64, tag = "5")]
    pub start_ms: u64,
    /// No run is planned at or after this cluster time; 0: without end.
    #[prost(uint64, tag = "6")]
    pub end_ms: u64,
    /// What a run is.
    #[prost(oneof = "ScheduleTarget", tags = "10, 11, 12")]
    pub target: Option<ScheduleTarget>,
}

impl ScheduleSettings {
    /// Whether both have the same planned times, apart from the end.
    pub(crate) fn is_as_often(&self, other: &Self) -> bool {
        self.expression == other.expression && self.time_zone == other.time_zone && self.start_ms == other.start_ms
    }
}

/// What happens when the last run is unfinished. An event knows only `Allow`, a saga does not know `Replace`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Overlap {
    /// The new run is left out.
    Forbid = 0,
    /// Both go on.
    Allow = 1,
    /// The last run is cancelled if no worker has it; else the new one is left out.
    Replace = 2,
}

/// Checks the settings of the schedule `name` at the cluster time `now`.
pub(crate) fn check(name: &ScheduleRef, settings: &ScheduleSettings, now: u64) -> Result<(), Rejection> {
    for (field, text) in [("expression", &settings.expression), ("time_zone", &settings.time_zone)] {
        if !(1..=limits::FIELD_BYTES).contains(&text.len()) {
            let reason = format!("expected 1 to {} bytes, but got {}", limits::FIELD_BYTES, text.len());
            return Err(invalid(field, reason));
        }
    }
    let Ok(overlap) = Overlap::try_from(settings.overlap) else {
        return Err(invalid("overlap", "expected one that this version knows, but got another number"));
    };
    if settings.catch_up > limits::CATCH_UP_MAX {
        let reason = format!("expected 0 to {} runs, but got {}", limits::CATCH_UP_MAX, settings.catch_up);
        return Err(invalid("catch_up", reason));
    }
    if settings.catch_up > 1 && overlap != Overlap::Allow {
        let reason = "expected at most 1 run unless runs may overlap, but got more: while the first one is unfinished, \
                      the others would be left out; set `overlap` to `allow`";
        return Err(invalid("catch_up", reason));
    }
    check_overlap(overlap, settings.target.as_ref())?;
    target::check(name, settings.target.as_ref(), now)
}

/// Checks that a new schedule does not end before its first run, which is planned for `next_ms`.
pub(crate) fn check_end(settings: &ScheduleSettings, next_ms: u64, now: u64) -> Result<(), Rejection> {
    if settings.end_ms != 0 && settings.end_ms <= settings.start_ms.max(now) {
        return Err(invalid("end", "expected a time to come, after the start, but got an earlier one"));
    }
    if settings.next(next_ms) == 0 {
        let reason = format!(
            "expected a time after the first run, which is planned for {}, but got one that is not; leave it out, or set a later one",
            Timestamp(next_ms).to_rfc3339()
        );
        return Err(invalid("end", reason));
    }
    Ok(())
}

fn check_overlap(overlap: Overlap, target: Option<&ScheduleTarget>) -> Result<(), Rejection> {
    let reason = match target {
        Some(ScheduleTarget::Event(_)) if overlap != Overlap::Allow => {
            "expected allow, because an event has no end that a run could wait for, but got another choice"
        }
        Some(ScheduleTarget::Saga(_)) if overlap == Overlap::Replace => {
            "expected forbid or allow, because it takes time to undo a saga, but got replace"
        }
        Some(_) | None => return Ok(()),
    };
    Err(invalid("overlap", reason))
}
