//! Which sagas and steps a command with `--all` changes, and what its dry run shows of them.

use clap::{Args, ValueEnum};
use serde::Serialize;
use ticketrail_client::Client;
use ticketrail_client::saga::{Saga, SagaInfo, StepState, StepStatus};

use crate::exit::Failure;
use crate::output::{self, Format, Row};
use crate::view::saga_waits::{RESTORED, stuck_code};

#[derive(Debug, Args)]
pub(super) struct Selection {
    /// With --all: only what is stuck with this code, such as RESTORED
    #[arg(long, value_name = "CODE", requires = "all", conflicts_with = "id")]
    pub(super) code: Option<String>,
    /// With --all: only sagas that are stuck with the code RESTORED for this cause
    #[arg(long, value_enum, requires = "all", conflicts_with = "id")]
    cause: Option<Cause>,
    /// With --all: list what would be changed, and change nothing
    #[arg(long, requires = "all", conflicts_with = "id")]
    pub(super) dry_run: bool,
}

/// Why a marked saga is halted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Cause {
    Deadline,
    Cancelled,
    Failure,
    Unproven,
    Undone,
    Migrated,
}

impl Cause {
    fn as_str(self) -> &'static str {
        match self {
            Cause::Deadline => "deadline",
            Cause::Cancelled => "cancelled",
            Cause::Failure => "failure",
            Cause::Unproven => "unproven",
            Cause::Undone => "undone",
            Cause::Migrated => "migrated",
        }
    }
}

impl Selection {
    /// Whether it selects only steps that are stuck.
    pub(super) fn is_of_stuck(&self) -> bool {
        self.code.is_some() || self.cause.is_some()
    }

    /// Whether it selects a step.
    pub(super) fn has(&self, saga: &SagaInfo, step: &StepStatus) -> bool {
        self.code.as_deref().is_none_or(|code| stuck_code(saga, step) == Some(code))
            && (self.cause.is_none() || (step.restored && self.has_cause_of(saga)))
    }

    /// Takes out the sagas that a retry must not continue unasked, and says so.
    pub(super) fn keep_safe_to_retry(&self, selected: &mut Vec<Selected>) {
        let advice = [
            (Cause::Undone, "the lost cluster has begun to undo them, so cancel them with --force"),
            (Cause::Unproven, "make sure that none of their steps was undone, then retry them with --cause unproven"),
            (
                Cause::Migrated,
                "make sure that their changed steps repeat no work and were not undone, then retry them with --cause migrated",
            ),
        ];
        let is_vouched_for = |cause: Cause| cause != Cause::Undone && self.cause == Some(cause);
        for (cause, advice) in advice.into_iter().filter(|(cause, _)| !is_vouched_for(*cause)) {
            let count = selected.extract_if(.., |saga| saga.halted_by.as_deref() == Some(cause.as_str())).count();
            if count > 0 {
                output::say(format!("sagas left out as {}: {count}; {advice}", cause.as_str()));
            }
        }
    }

    /// Whether a saga is stuck after a restore, for the selected cause.
    pub(super) fn has_cause_of(&self, saga: &SagaInfo) -> bool {
        saga.halted_by.as_deref().is_some_and(|by| self.cause.is_none_or(|cause| cause.as_str() == by))
    }
}

/// A saga that is selected, and the step at which it waits.
#[derive(Debug, Serialize)]
pub(super) struct Selected {
    definition: String,
    pub(super) id: String,
    shadow: bool,
    pub(super) step: String,
    /// The code with which the step is stuck; empty: it waits for its next attempt.
    code: String,
    /// Why a saga is stuck with the code `RESTORED`.
    halted_by: Option<String>,
}

impl Selected {
    pub(super) fn step(saga: &SagaInfo, step: &StepStatus) -> Self {
        Self {
            step: step.name.clone(),
            code: stuck_code(saga, step).unwrap_or_default().to_owned(),
            halted_by: saga.halted_by.clone().filter(|_| step.restored),
            ..Self::halted(saga)
        }
    }

    /// A saga that is stuck after a restore.
    pub(super) fn halted(saga: &SagaInfo) -> Self {
        let step = saga.current.iter().find(|step| step.state == StepState::Stuck && step.restored);
        Self {
            definition: saga.key.definition.clone(),
            id: saga.key.id.clone(),
            shadow: saga.shadow,
            step: step.map(|step| step.name.clone()).unwrap_or_default(),
            code: RESTORED.to_owned(),
            halted_by: saga.halted_by.clone(),
        }
    }

    /// The sagas of its definition, or their shadows.
    pub(super) fn sagas(&self, client: &Client) -> Saga {
        let sagas = client.saga(&self.definition);
        if self.shadow { sagas.shadow() } else { sagas }
    }
}

impl Row for Selected {
    const COLUMNS: &'static [&'static str] = &["SAGA", "STEP", "CODE", "CAUSE"];

    fn cells(&self) -> Vec<String> {
        vec![
            format!("{} {}{}", self.definition, self.id, if self.shadow { " (shadow)" } else { "" }),
            self.step.clone(),
            self.code.clone(),
            self.halted_by.clone().unwrap_or_default(),
        ]
    }
}

/// Prints the result of a dry run. `done` is what would have happened to each, such as `retried`.
pub(super) fn show(selected: &[Selected], done: &str, format: Format) -> Result<(), Failure> {
    output::list(format, selected)?;
    output::say(format!("{} would be {done}; nothing was changed", selected.len()));
    Ok(())
}
