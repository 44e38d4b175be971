//! Steps of sagas that need a person.

use serde::Serialize;
use ticketrail_client::saga::{SagaInfo, StepState, StepStatus};

use super::saga_waits::{Around, Help, all_steps, why_stuck};
use crate::output::{Row, cut, timestamp};

/// How many characters of the reason a table shows.
const WHY_WIDTH: usize = 40;

/// A step that needs a person.
#[derive(Debug, Serialize)]
pub(crate) struct StuckLine {
    pub(crate) definition: String,
    id: String,
    shadow: bool,
    status: String,
    step: String,
    /// Whether it is the undo of the step.
    undo: bool,
    since: Option<String>,
    /// Who looks after it.
    owner: String,
    why: String,
    /// The command that tries the step again; empty: it can only be given up.
    pub(crate) mend: String,
    /// The command that says that a person has done the work; empty for the same reason.
    pub(crate) done: String,
    /// The command that says that the work will never be done; after a restore, the one that undoes the saga.
    pub(crate) give_up: String,
    /// Whether it is stuck with the code `RESTORED`.
    pub(crate) restored: bool,
    /// Why its saga is halted after a restore.
    #[serde(skip)]
    pub(crate) halted_by: Option<String>,
    /// Whether one of its attempts may have had an effect.
    #[serde(skip)]
    in_doubt: bool,
}

/// Whether the last end of a step has left its outcome unknown.
fn has_ended_in_doubt(saga: &SagaInfo, step: &StepStatus) -> bool {
    let mut events = saga.events.iter().filter(|event| event.step == step.name).map(|event| event.event_type.as_str());
    events.rfind(|event| matches!(*event, "step_unknown" | "step_failed" | "step_done")) == Some("step_unknown")
}

impl StuckLine {
    /// One line for each stuck step of a saga.
    pub(crate) fn each(saga: &SagaInfo, around: &Around) -> Vec<Self> {
        let line = |step: &StepStatus| {
            let Help { retry: mend, done, give_up } = Help::of(saga, step, around);
            let undo = around.is_undo(saga, step);
            Self {
                definition: saga.key.definition.clone(),
                id: saga.key.id.clone(),
                shadow: saga.shadow,
                status: saga.status.clone(),
                step: step.name.clone(),
                undo,
                since: step.since.map(timestamp),
                owner: saga.owner.clone(),
                why: why_stuck(saga, step),
                mend: mend.unwrap_or_default(),
                done: done.unwrap_or_default(),
                give_up,
                restored: step.restored,
                halted_by: saga.halted_by.clone(),
                in_doubt: !undo && has_ended_in_doubt(saga, step),
            }
        };
        all_steps(saga).filter(|step| step.state == StepState::Stuck).map(line).collect()
    }

    /// What to know before the step is given up. Its last failure may be a plain rejection all the same.
    pub(crate) fn warning(&self) -> Option<String> {
        let Self { definition, id, step, .. } = self;
        self.in_doubt.then(|| {
            format!("warning: {step} of {definition} {id} may have had an effect; check before you give it up")
        })
    }
}

impl Row for StuckLine {
    const COLUMNS: &'static [&'static str] = &["SAGA", "STEP", "SINCE", "OWNER", "WHY"];

    fn cells(&self) -> Vec<String> {
        vec![
            format!("{} {}", self.definition, self.id),
            if self.undo { format!("undo {}", self.step) } else { self.step.clone() },
            self.since.clone().unwrap_or_default(),
            self.owner.clone(),
            cut(&self.why, WHY_WIDTH),
        ]
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_client::saga::{Phase, SagaEvent};

    use super::*;
    use crate::view::saga_waits::tests::{at, saga, step, step_with};

    #[test]
    fn a_line_says_who_must_do_what_and_why() {
        let pay = step_with("pay", StepState::Stuck, |it| {
            it.since = Some(at(9));
        });
        let mut info = saga(Phase::Compensating, vec![step("reserve", StepState::Undoing), pay]);
        info.events.push(SagaEvent {
            at: at(9),
            event_type: "stuck".into(),
            step: "pay".into(),
            code: "window".into(),
            text: "CLOSED: the bank is closed".into(),
        });
        let lines = StuckLine::each(&info, &Around::default());
        let why = "its time is over: CLOSED: the bank is c…";
        assert_eq!(lines[0].cells(), ["order o-7001", "undo pay", "1970-01-01T00:00:09.000Z", "orders-team", why]);
        assert_eq!(lines[0].mend, "rail saga retry order o-7001 pay --reason WHY");
        assert_eq!(lines[0].done, "rail saga complete order o-7001 pay --undo --reason WHY");
        assert_eq!(lines[0].give_up, "rail saga complete order o-7001 pay --undo --give-up --reason WHY");
        assert_eq!(lines.len(), 1);
    }

    #[test]
    fn only_a_step_that_has_ended_in_doubt_has_a_warning() {
        let warning = |phase, end: &str| {
            let mut info = saga(phase, vec![step("pay", StepState::Stuck)]);
            for event_type in [end.to_owned(), "stuck".to_owned()] {
                let (step, code) = ("pay".into(), "DECLINED".into());
                info.events.push(SagaEvent { at: at(9), event_type, step, code, text: String::new() });
            }
            StuckLine::each(&info, &Around::default())[0].warning()
        };
        let in_doubt = warning(Phase::Running, "step_unknown").expect("a warning");
        assert!(in_doubt.contains("pay of order o-7001 may have had an effect"), "{in_doubt}");
        assert_eq!(warning(Phase::Running, "step_failed"), None);
        assert_eq!(warning(Phase::Compensating, "step_unknown"), None, "its undo is stuck");
    }
}
