//! What a migration answers for each saga.

use bytes::Bytes;

use crate::fault::Fault;
use crate::query::SagaPhase;

/// The answer to a [`MigrateSaga`](crate::command::MigrateSaga).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SagasMigrated {
    /// One for each id, in order. The sagas after the last were not looked at.
    #[prost(message, repeated, tag = "1")]
    pub results: Vec<SagaMigration>,
    /// Whether the work that a restore has lost may still be [resent](crate::limits::RESEND_MS).
    #[prost(bool, tag = "2")]
    pub recently_restored: bool,
    /// The index of the last entry that had moved a saga before this request; 0: none had.
    #[prost(uint64, tag = "3")]
    pub last_migration: u64,
}

impl SagasMigrated {
    /// Whether a saga has moved.
    pub(crate) fn has_moved_any(&self) -> bool {
        self.results.iter().any(|result| result.outcome == i32::from(MigrationOutcome::Migrated))
    }
}

/// What a migration has done with one saga.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SagaMigration {
    /// The outcome.
    #[prost(enumeration = "MigrationOutcome", tag = "1")]
    pub outcome: i32,
    /// The version that the saga had; 0: it was not found.
    #[prost(uint32, tag = "2")]
    pub from_version: u32,
    /// Its phase afterwards.
    #[prost(enumeration = "SagaPhase", tag = "3")]
    pub phase: i32,
    /// Why it was refused.
    #[prost(enumeration = "MigrationCause", optional, tag = "4")]
    pub cause: Option<i32>,
    /// The step that the refusal is about; empty: the whole saga.
    #[prost(string, tag = "5")]
    pub step: String,
    /// The refusal for people.
    #[prost(string, tag = "6")]
    pub text: String,
    /// The steps that have started.
    #[prost(string, repeated, tag = "7")]
    pub started_steps: Vec<String>,
    /// The steps whose undos have started.
    #[prost(string, repeated, tag = "8")]
    pub started_undos: Vec<String>,
    /// The steps whose message, or that of their undo, has moved to another queue.
    #[prost(string, repeated, tag = "9")]
    pub moved_steps: Vec<String>,
    /// Whether it has moved, and is halted.
    #[prost(bool, tag = "10")]
    pub halted: bool,
    /// The undos that the target would have sent, and that the saga will not. For one that does not move,
    /// only a dry run has them.
    #[prost(message, repeated, tag = "11")]
    pub missed_undos: Vec<MissedUndo>,
    /// How many more of those there are.
    #[prost(uint32, tag = "12")]
    pub missed_undos_omitted: u32,
}

impl SagaMigration {
    pub(super) fn with(self, outcome: MigrationOutcome) -> Self {
        Self { outcome: outcome.into(), ..self }
    }
}

/// An undo that the target would have sent.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MissedUndo {
    /// The step, with the index of its item.
    #[prost(string, tag = "1")]
    pub step: String,
    /// The queue of its undo in the target.
    #[prost(string, tag = "2")]
    pub queue: String,
    /// Whether the step has ended without an answer.
    #[prost(bool, tag = "3")]
    pub unknown: bool,
    /// Its output, if payloads were asked for.
    #[prost(bytes = "bytes", tag = "4")]
    pub output: Bytes,
    /// The other queue to which the saga has sent the undo; empty: it had none.
    #[prost(string, tag = "5")]
    pub sent_to: String,
    /// Whether an operator has given that undo up.
    #[prost(bool, tag = "6")]
    pub given_up: bool,
}

/// The outcomes of a migration, with the numbers that replies hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum MigrationOutcome {
    /// There is no such saga.
    NotFound = 0,
    /// It has moved.
    Migrated = 1,
    /// It had the target version already.
    Duplicate = 2,
    /// It cannot move.
    Refused = 3,
    /// It has ended.
    Ended = 4,
}

/// Why a saga cannot move, with the numbers that replies hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum MigrationCause {
    /// The target lacks a step that has begun.
    StepRemoved = 1,
    /// Such a step has another kind there.
    KindChanged = 2,
    /// It would follow a step that is not done, or its undo would have waited for another.
    OrderChanged = 3,
    /// It is on another side of the pivot there.
    PivotMoved = 4,
    /// It has no undo there, and needs one or could come to.
    UndoRemoved = 5,
    /// It has failed as an optional step, and is required there.
    NowRequired = 6,
    /// It has another list there, or other inner steps.
    ListChanged = 7,
    /// The target differs both in what the saga has done and in what it has yet to do, so the saga might follow neither version.
    BranchChanged = 8,
    /// A condition or a path of the target is certain to fail on its input or its outputs.
    Unreadable = 9,
    /// The target's queue of events no longer feeds the definition.
    EventsUnbound = 10,
    /// An earlier cluster may have run a step that the target changes.
    Restored = 11,
    /// The change does not fit into a log entry.
    TooLarge = 12,
    /// A worker holds a message that would have to move.
    Leased = 13,
    /// An open step has had no answer, and both its queue and its undo change.
    Attempted = 14,
    /// The target's pauses last beyond the saga's deadline.
    PastDeadline = 15,
    /// A step or an undo has another queue, and a worker of the old one may have done it. After a restore: it may have been done
    /// in another version, or by hand.
    MayRepeat = 16,
    /// The saga has another version than the request expects.
    OtherVersion = 17,
    /// Another migration has moved the saga since the caller began.
    MovedMeanwhile = 18,
}

impl MigrationCause {
    /// Its name for programs, which never changes.
    pub fn name(self) -> &'static str {
        match self {
            Self::StepRemoved => "step_removed",
            Self::KindChanged => "kind_changed",
            Self::OrderChanged => "order_changed",
            Self::PivotMoved => "pivot_moved",
            Self::UndoRemoved => "undo_removed",
            Self::NowRequired => "now_required",
            Self::ListChanged => "list_changed",
            Self::BranchChanged => "branch_changed",
            Self::Unreadable => "unreadable",
            Self::EventsUnbound => "events_unbound",
            Self::Restored => "restored",
            Self::TooLarge => "too_large",
            Self::Leased => "leased",
            Self::Attempted => "attempted",
            Self::MayRepeat => "may_repeat",
            Self::PastDeadline => "past_deadline",
            Self::OtherVersion => "other_version",
            Self::MovedMeanwhile => "moved_meanwhile",
        }
    }

    /// A refusal with this cause.
    pub(super) fn at(self, step: &str, text: impl Into<String>) -> Stop {
        Stop::Refused(Refusal { cause: self, step: step.to_owned(), text: text.into() })
    }
}

/// Why one saga cannot move.
pub(super) struct Refusal {
    pub cause: MigrationCause,
    pub step: String,
    pub text: String,
}

/// What ends the checks of a saga.
pub(super) enum Stop {
    Refused(Refusal),
    Fault(Fault),
}

impl From<Fault> for Stop {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}
