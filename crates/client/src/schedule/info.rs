//! Schedules as the server shows them, with what came of their runs.

use std::time::SystemTime;

use ticketrail_proto::v1;

use super::{Overlap, ScheduleTarget, times};
use crate::saga::SagaKey;
use crate::{Pause, wire};

/// A schedule with its settings, its next runs and its last ones.
#[derive(Debug, Clone, PartialEq)]
pub struct ScheduleInfo {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// When it runs.
    pub expression: String,
    /// The time zone of the expression.
    pub time_zone: String,
    /// What happens if the last run is unfinished.
    pub overlap: Overlap,
    /// How many missed runs start late after an outage.
    pub catch_up: u32,
    /// No run is planned before this time.
    pub start: Option<SystemTime>,
    /// No run is planned at or after this time. `None`: it goes on for ever.
    pub end: Option<SystemTime>,
    /// What a run does. `None`: something that this version does not know.
    pub target: Option<ScheduleTarget>,
    /// When it was created.
    pub created_at: SystemTime,
    /// The pause. `None`: the schedule is not paused.
    pub pause: Option<Pause>,
    /// The next planned times. Empty: it has ended, or is paused until it is resumed.
    pub next_runs: Vec<SystemTime>,
    /// The last runs, at most 16, oldest first.
    pub runs: Vec<ScheduleRun>,
    /// Runs started.
    pub started: u64,
    /// Runs left out because the last one was unfinished.
    pub skipped: u64,
    /// Runs left out because they would have been late, or because their target was missing, closed or full.
    pub missed: u64,
}

impl ScheduleInfo {
    pub(super) fn from_wire(info: v1::ScheduleInfo) -> Self {
        let settings = info.settings.unwrap_or_default();
        Self {
            namespace: info.namespace,
            name: info.name,
            overlap: Overlap::from_wire(settings.overlap()),
            expression: settings.expression,
            time_zone: settings.time_zone,
            catch_up: settings.catch_up.unwrap_or(1),
            start: wire::maybe_time(settings.start),
            end: wire::maybe_time(settings.end),
            target: settings.target.map(ScheduleTarget::from_wire),
            created_at: wire::some_time(info.created_at),
            pause: info.pause.map(Pause::from_wire),
            next_runs: times(info.next_runs),
            runs: info.runs.into_iter().map(ScheduleRun::from_wire).collect(),
            started: info.started,
            skipped: info.skipped,
            missed: info.missed,
        }
    }
}

/// A run of a schedule, or several that were left out one after the other for the same reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScheduleRun {
    /// The planned time; of several runs the first one's.
    pub planned_at: SystemTime,
    /// How many runs, from 1.
    pub count: u64,
    /// What came of it.
    pub outcome: RunOutcome,
    /// When that was. For an unfinished run: when it started.
    pub at: SystemTime,
    /// The id of its message. `None`: it has enqueued none.
    pub message_id: Option<String>,
    /// The id of its event. `None`: it has published none.
    pub event_id: Option<String>,
    /// Its saga. `None`: it has started none.
    pub saga: Option<SagaKey>,
    /// Why its target refused it. `None`: that is not what came of it.
    pub refusal: Option<String>,
}

impl ScheduleRun {
    fn from_wire(run: v1::ScheduleRun) -> Self {
        Self {
            planned_at: wire::some_time(run.planned_at),
            count: run.count,
            outcome: RunOutcome::from_wire(run.outcome()),
            at: wire::some_time(run.at),
            message_id: wire::maybe_text(run.message_id),
            event_id: wire::maybe_text(run.event_id),
            saga: run.saga.map(|saga| SagaKey::from_wire(Some(saga))),
            refusal: wire::maybe_text(run.refusal),
        }
    }
}

/// Declares the outcomes of runs: variant, name, meaning.
macro_rules! outcomes {
    ($($outcome:ident $name:literal $about:literal,)+) => {
        /// What came of a run.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum RunOutcome {
            $(#[doc = $about] $outcome,)+
            /// An outcome that this version does not know.
            Other,
        }

        impl RunOutcome {
            /// The outcome's name.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(RunOutcome::$outcome => $name,)+
                    RunOutcome::Other => "other",
                }
            }

            fn from_wire(outcome: v1::RunOutcome) -> Self {
                match outcome {
                    $(v1::RunOutcome::$outcome => RunOutcome::$outcome,)+
                    v1::RunOutcome::Unspecified => RunOutcome::Other,
                }
            }
        }
    };
}

impl RunOutcome {
    /// Whether the run did not do its work, and no person has ended it. A skipped run is no failure.
    pub fn is_failure(self) -> bool {
        match self {
            RunOutcome::DeadLettered
            | RunOutcome::Expired
            | RunOutcome::Dropped
            | RunOutcome::Compensated
            | RunOutcome::Late
            | RunOutcome::QueueNotFound
            | RunOutcome::QueueClosed
            | RunOutcome::TopicNotFound
            | RunOutcome::SagaDefinitionNotFound
            | RunOutcome::QueueFull
            | RunOutcome::TooMany
            | RunOutcome::Refused => true,
            RunOutcome::Unfinished
            | RunOutcome::Acked
            | RunOutcome::Published
            | RunOutcome::Completed
            | RunOutcome::Cancelled
            | RunOutcome::Purged
            | RunOutcome::Skipped
            | RunOutcome::Other => false,
        }
    }
}

outcomes! {
    Unfinished "unfinished" "Its message is not finished, or its saga has not ended.",
    Acked "acked" "Its message was acked.",
    DeadLettered "dead-lettered" "Its message was dead-lettered.",
    Expired "expired" "Its message expired.",
    Dropped "dropped" "The attempts of its message were used up, and the queue drops such messages.",
    Cancelled "cancelled" "Its message was cancelled.",
    Purged "purged" "Its message was purged, or deleted with its queue.",
    Skipped "skipped" "It was left out: the last run was unfinished.",
    Late "late" "It was left out: it would have been late.",
    QueueNotFound "queue not found" "It was left out: the queue did not exist.",
    QueueClosed "queue closed" "It was left out: the queue was closed.",
    Refused "refused" "It was left out: its target refused it for another reason.",
    Published "published" "Its event was published.",
    Completed "completed" "Its saga has ended, and all its steps are done.",
    Compensated "compensated" "Its saga has ended, and was undone.",
    TopicNotFound "topic not found" "It was left out: the topic did not exist.",
    SagaDefinitionNotFound "definition not found" "It was left out: the definition of the saga did not exist.",
    QueueFull "queue full" "It was left out: the queue of a step of the saga was full.",
    TooMany "too many" "It was left out: the limit on sagas, or on the topic's event ids, was reached.",
}
