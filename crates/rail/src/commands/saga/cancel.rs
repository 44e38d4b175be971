//! Cancels sagas: one, or all that are stuck after a restore.

use clap::Args;
use futures::StreamExt as _;
use serde::Serialize;
use ticketrail_client::command_line::command_in;
use ticketrail_client::saga::Phase;
use ticketrail_client::{Client, Reason};

use super::Which;
use super::list::{AT_ONCE, sagas};
use super::selection::{self, Selected, Selection};
use super::unreached::Unreached;
use crate::confirm::Sure;
use crate::exit::Failure;
use crate::output::{self, Card, Format};
use crate::parse;
use crate::view::saga_change::{Changed, Done};
use crate::view::saga_waits::RESTORED;

#[derive(Debug, Args)]
pub(super) struct Cancel {
    /// The definition
    definition: String,
    /// The saga's id, such as an order number
    #[arg(required_unless_present = "all", conflicts_with = "all")]
    id: Option<String>,
    /// Use the shadow saga with this id, which sends no messages, instead of the real one
    #[arg(long, conflicts_with = "all")]
    shadow: bool,
    /// Undo the saga even if a restore has marked it; check first that its pivot did not run after the restored moment. Only the steps
    /// that it has reached are undone, so it asks for confirmation if others have an undo
    #[arg(long)]
    force: bool,
    /// Every saga of the definition that is stuck with the code RESTORED; needs --force
    #[arg(long, requires = "force")]
    all: bool,
    #[command(flatten)]
    selection: Selection,
    /// The reason, shown in the timeline
    #[arg(long, value_parser = parse::reason)]
    reason: String,
    #[command(flatten)]
    sure: Sure,
}

/// How many sagas are cancelled.
#[derive(Debug, Serialize)]
struct CancelledCard {
    definition: String,
    sagas: usize,
    /// Sagas that were being undone, or had passed their pivot, before the call reached them.
    changed_meanwhile: usize,
}

impl Card for CancelledCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let mut fields = vec![("definition", self.definition.clone()), ("sagas cancelled", self.sagas.to_string())];
        if self.changed_meanwhile > 0 {
            fields.push(("changed meanwhile", self.changed_meanwhile.to_string()));
        }
        fields
    }
}

pub(super) async fn run(client: &Client, args: Cancel, format: Format) -> Result<(), Failure> {
    let Cancel { definition, id, shadow, force, all: _, selection, reason, sure } = args;
    let Some(id) = id else { return all(client, definition, &selection, &reason, &sure, format).await };
    let which = Which { definition, id, shadow };
    if force {
        let mut unreached = Unreached::default();
        match which.of(client).get(&which.id).await {
            Ok(saga) => unreached.add(client, &saga).await?,
            // The cancel is remembered.
            Err(error) if error.reason() == Some(&Reason::SagaNotFound) => {}
            Err(error) => return Err(error.into()),
        }
        unreached.confirm(&sure)?;
    }
    let call = which.of(client).cancel(&which.id, reason);
    let cancelled = if force { call.force() } else { call }.await?;
    if cancelled.phase == Phase::Running {
        let options = if shadow { "--shadow --force --reason WHY" } else { "--force --reason WHY" };
        let force = command_in(client.namespace(), "saga cancel", &[&which.definition, &which.id], options);
        output::say(format!(
            "its pivot may have run after the restored moment; if it did not, `{force}` undoes the saga"
        ));
    }
    let changed = which.changed(Done::Cancelled).in_phase(cancelled.phase);
    let (repeat, never_started) = (cancelled.duplicate, cancelled.never_started);
    Ok(output::card(format, &Changed { repeat, never_started, ..changed })?)
}

async fn all(
    client: &Client,
    definition: String,
    selection: &Selection,
    reason: &str,
    sure: &Sure,
    format: Format,
) -> Result<(), Failure> {
    if let Some(code) = selection.code.as_deref().filter(|code| *code != RESTORED) {
        let what = format!("expected the code {RESTORED}, but got {code:?}");
        return Err(Failure::usage(what, "only sagas that are stuck after a restore can be cancelled all at once"));
    }
    client.admin().saga_definition(&definition).await?;
    // Not only those that are listed as stuck: a saga is so only once its workers have given back its steps.
    let found = sagas(client.saga(&definition).list().phase(Phase::Running), usize::MAX).await?.sagas;
    let selected: Vec<_> = found.iter().filter(|saga| selection.has_cause_of(saga)).map(Selected::halted).collect();
    let mut unreached = Unreached::default();
    let mut details = futures::stream::iter(selected.iter().map(|saga| saga.sagas(client).get(&saga.id).into_future()))
        .buffered(AT_ONCE);
    while let Some(saga) = details.next().await {
        unreached.add(client, &saga?).await?;
    }
    if selection.dry_run {
        unreached.warn();
        return selection::show(&selected, "undone", format);
    }
    unreached.confirm(sure)?;
    let calls = selected.iter().map(|saga| saga.sagas(client).cancel(&saga.id, reason).force().into_future());
    let mut answers = futures::stream::iter(calls).buffered(AT_ONCE);
    let mut card = CancelledCard { definition, sagas: 0, changed_meanwhile: 0 };
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(cancelled) if !cancelled.duplicate => card.sagas += 1,
            Err(error) if error.reason() != Some(&Reason::TooLate) => {
                output::say(format!("{} sagas were cancelled, and then:", card.sagas));
                return Err(error.into());
            }
            Ok(_) | Err(_) => card.changed_meanwhile += 1,
        }
    }
    Ok(output::card(format, &card)?)
}
