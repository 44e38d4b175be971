//! What has come of a change of a saga.

use serde::Serialize;
use ticketrail_client::saga::{Phase, SagaInfo, StepState};

use crate::output::Card;

/// What has come of a change.
#[derive(Debug, Serialize)]
pub(crate) struct Changed {
    pub(crate) definition: String,
    pub(crate) id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) step: Option<String>,
    /// Whether it is about the undo of the step.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) undo: bool,
    /// What happened.
    pub(crate) done: Done,
    /// Whether nothing changed, because it had happened before.
    pub(crate) repeat: bool,
    /// Whether no saga with this id has started.
    pub(crate) never_started: bool,
    /// The state of the step after the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) state: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) phase: Option<&'static str>,
    /// The status of a saga that was waited for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) status: Option<String>,
}

/// What happened, in a word.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Done {
    Started,
    Nothing,
    Completed,
    Failed,
    #[serde(rename = "given_up")]
    GivenUp,
    Retried,
    Cancelled,
}

impl Changed {
    pub(crate) fn new(definition: String, id: String, done: Done) -> Self {
        Self {
            definition,
            id,
            step: None,
            undo: false,
            done,
            repeat: false,
            never_started: false,
            state: None,
            phase: None,
            status: None,
        }
    }

    pub(crate) fn in_phase(self, phase: Phase) -> Self {
        Self { phase: Some(phase.as_str()), ..self }
    }

    /// Adds where the saga and the step are after the change.
    pub(crate) fn now(self, saga: &SagaInfo) -> Self {
        let state = self.step.as_ref().and_then(|step| saga.step(step)).map(|step| step.state.as_str());
        Self { state, ..self }.in_phase(saga.phase)
    }

    fn says(&self) -> &'static str {
        match (self.done, self.repeat) {
            (Done::Nothing, _) => "nothing: it was cancelled before it could start",
            (Done::Started, false) => "started",
            (Done::Started, true) => "started before",
            (Done::Completed, false) => "completed",
            (Done::Completed, true) => "completed before",
            (Done::Failed, false) if self.state == Some(StepState::GivenUp.as_str()) => "failed, and given up",
            (Done::Failed, false) => "failed",
            (Done::Failed, true) => "failed before",
            (Done::GivenUp, false) => "given up",
            (Done::GivenUp, true) => "given up before",
            (Done::Retried, _) => "retried",
            (Done::Cancelled, _) if self.never_started => "noted: none has started with this id, and none will",
            (Done::Cancelled, _) if self.phase == Some(Phase::Running.as_str()) => {
                "not undone: a restore has marked it, so it is stuck with the code RESTORED"
            }
            (Done::Cancelled, false) => "cancelled",
            (Done::Cancelled, true) => "nothing: it was already being undone",
        }
    }
}

impl Card for Changed {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let mut fields = vec![("saga", format!("{} {}", self.definition, self.id))];
        fields.extend(
            self.step.as_ref().map(|step| ("step", if self.undo { format!("undo {step}") } else { step.clone() })),
        );
        fields.push(("done", self.says().to_owned()));
        fields.extend(self.state.map(|state| match state {
            _ if state == StepState::Pending.as_str() => {
                ("state", format!("{state}: this takes effect once the step is reached"))
            }
            _ if state == StepState::Stuck.as_str() => {
                ("state", format!("{state}: the saga waits until it is retried, completed or given up"))
            }
            _ => ("state", state.to_owned()),
        }));
        fields.extend(self.phase.map(|phase| ("phase", phase.to_owned())));
        fields.extend(self.status.clone().filter(|status| !status.is_empty()).map(|status| ("status", status)));
        fields
    }
}
