//! Tries steps again: one, or all that need a person.

use clap::Args;
use futures::StreamExt as _;
use serde::Serialize;
use ticketrail_client::command_line::command_in;
use ticketrail_client::saga::{Phase, StepState, StepStatus};
use ticketrail_client::{Client, Reason};

use super::Which;
use super::list::{AT_ONCE, each, sagas};
use super::selection::{self, Selected, Selection};
use crate::exit::Failure;
use crate::output::{self, Card, Format};
use crate::parse;
use crate::saga_file::table::SagaTable;
use crate::view::saga_change::Done;
use crate::view::saga_waits::{all_steps, without_index};

#[derive(Debug, Args)]
pub(super) struct Retry {
    /// The definition
    definition: String,
    /// The saga's id, such as an order number
    #[arg(required_unless_present = "all", conflicts_with = "all")]
    id: Option<String>,
    /// The step; `reserve[3]` for that of an item
    #[arg(required_unless_present = "all", conflicts_with = "all")]
    step: Option<String>,
    /// The shadow with this id
    #[arg(long, conflicts_with = "all")]
    shadow: bool,
    /// Every step that is stuck or waiting for its next attempt, in all sagas of the definition
    #[arg(long)]
    all: bool,
    /// With --all: only this step; the name of an inner step means it in every item
    #[arg(long = "step", value_name = "STEP", requires = "all")]
    only: Option<String>,
    #[command(flatten)]
    selection: Selection,
    /// The reason, shown in the timeline
    #[arg(long, value_parser = parse::reason)]
    reason: String,
}

/// How many steps are tried again.
#[derive(Debug, Serialize)]
struct Retried {
    definition: String,
    steps: usize,
    /// Steps that had ended, or were with a worker, before the call reached them.
    changed_meanwhile: usize,
}

impl Card for Retried {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let mut fields = vec![("definition", self.definition.clone()), ("steps retried", self.steps.to_string())];
        if self.changed_meanwhile > 0 {
            fields.push(("ended meanwhile", self.changed_meanwhile.to_string()));
        }
        fields
    }
}

/// Whether a step needs a person, or waits for its next attempt. A done step waits for a check, which a retry may give up.
fn can_be_retried(step: &StepStatus) -> bool {
    let waits = step.lease.is_none() && step.next_attempt_at.is_some();
    step.state == StepState::Stuck || (waits && step.state != StepState::Done)
}

pub(super) async fn run(client: &Client, args: Retry, format: Format) -> Result<(), Failure> {
    let Retry { definition, id, step, shadow, all: _, only, selection, reason } = args;
    if let (Some(id), Some(step)) = (id, step) {
        let which = Which { definition, id, shadow };
        which.of(client).retry(&which.id, &step, reason).await?;
        output::card(format, &which.changed_step(client, step, false, Done::Retried, false).await)?;
        return Ok(());
    }
    let info = client.admin().saga_definition(&definition).await?;
    if let Some(only) = &only
        && !SagaTable::of(&info.definition).all_steps().any(|step| step.name == without_index(only))
    {
        let what = format!("expected a step of {definition}, but it has no {only:?}");
        return Err(Failure::usage(
            what,
            format!("see `{}`", command_in(client.namespace(), "saga graph", &[&definition], "")),
        ));
    }
    let lists = SagaTable::of(&info.definition).steps.into_iter().filter(|step| !step.each.is_empty());
    let lists: Vec<String> = lists.map(|step| step.name).collect();
    let mut selected = Vec::new();
    for phase in [Phase::Running, Phase::Compensating] {
        let list = client.saga(&definition).list().phase(phase);
        let found = sagas(if selection.is_of_stuck() { list.stuck() } else { list }, usize::MAX).await?;
        for saga in each(client, &found).await? {
            let steps = all_steps(&saga).filter(|step| can_be_retried(step) && selection.has(&saga, step));
            // An `each` whose list cannot be read can only be given up, until a migration mends it.
            let steps = steps.filter(|step| step.restored || step.asks_again || !lists.contains(&step.name));
            let steps = steps.filter(|step| {
                only.as_ref().is_none_or(|only| step.name == *only || without_index(&step.name) == only)
            });
            // One retry continues all steps that are stuck after a restore.
            let (restored, others): (Vec<_>, Vec<_>) = steps.partition(|step| step.restored);
            selected.extend(restored.into_iter().take(1).chain(others).map(|step| Selected::step(&saga, step)));
        }
    }
    selection.keep_safe_to_retry(&mut selected);
    if selection.dry_run {
        return selection::show(&selected, "retried", format);
    }
    let calls = selected.iter().map(|it| it.sagas(client).retry(&it.id, &it.step, &reason).into_future());
    let mut retried = Retried { definition, steps: 0, changed_meanwhile: 0 };
    let mut answers = futures::stream::iter(calls).buffered(AT_ONCE);
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(_) => retried.steps += 1,
            Err(error) if matches!(error.reason(), Some(Reason::StepNotWaiting | Reason::SagaNotFound)) => {
                retried.changed_meanwhile += 1;
            }
            Err(error) => {
                output::say(format!("{} steps were retried, and then:", retried.steps));
                return Err(error.into());
            }
        }
    }
    output::card(format, &retried)?;
    Ok(())
}
