//! `rail saga`: definitions of sagas, and what operators do with sagas.

mod cancel;
mod events;
mod file;
mod graph;
pub(super) mod list;
mod migrate;
mod older;
mod retry;
mod selection;
mod show;
mod start;
mod unreached;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use ticketrail_client::Client;
use ticketrail_client::saga::Saga;

pub(super) use self::events::advise_of_events;
pub(super) use self::file::advise;
pub(super) use self::older::advise_of_older;
use crate::confirm::{Sure, confirm};
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::parse;
use crate::view::saga_change::{Changed, Done};

#[derive(Debug, Args)]
pub(crate) struct SagaArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Store definitions from files; running sagas keep their version until they are migrated
    Apply {
        /// A file in YAML or JSON with one definition; `-` is stdin
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Let the server check the definitions, and store nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// List definitions; with a definition or a filter: list sagas, newest first
    #[command(visible_alias = "list")]
    Ls(list::Ls),
    /// Show where a saga is, since when, what it waits for, its next deadline, and what has happened
    Show(show::Show),
    /// Start a saga; a second start with the same id and input does nothing
    Start(start::Start),
    /// Complete a step that is not leased: deliver a signal, skip the step, or record that it was done manually
    Complete {
        #[command(flatten)]
        which: Which,
        /// The step; `reserve[3]` for that of an item
        step: String,
        /// Complete the step's undo instead of the step
        #[arg(long)]
        undo: bool,
        /// The output of the step, which is passed to later steps
        #[arg(long, value_name = "TEXT", conflicts_with_all = ["fail", "undo", "give_up"])]
        result: Option<String>,
        /// Record a failure with this code. A step that is stuck stays so: see --give-up
        #[arg(long, value_name = "CODE")]
        fail: Option<String>,
        /// Give up a stuck step: the later steps run without it. If it is the pivot, the saga is undone
        #[arg(long)]
        give_up: bool,
        /// The reason, shown in the timeline
        #[arg(long, value_parser = parse::reason)]
        reason: String,
    },
    /// Retry a stuck step, or skip its backoff; with --all, retry every stuck step
    Retry(retry::Retry),
    /// Cancel a saga: its steps are undone; with --all --force, every saga that is stuck after a restore
    Cancel(cancel::Cancel),
    /// Move unfinished sagas to another version of their definition; each moves only if that version could have reached its state
    Migrate(migrate::Migrate),
    /// List the steps that need attention: since when, why, their owner, and the command that retries them
    Stuck {
        /// The definition [default: all]
        definition: Option<String>,
        /// The maximum number of sagas
        #[arg(long, value_name = "N", default_value_t = list::LIMIT)]
        limit: usize,
    },
    /// Show the steps of a definition in their order
    Graph(graph::Graph),
    /// Delete a definition; refused while it has unfinished sagas
    Delete {
        /// The definition
        definition: String,
        #[command(flatten)]
        sure: Sure,
    },
}

/// One saga.
#[derive(Debug, Args)]
struct Which {
    /// The definition
    definition: String,
    /// The saga's id, such as an order number
    id: String,
    /// Use the shadow saga with this id, which sends no messages, instead of the real one
    #[arg(long)]
    shadow: bool,
}

impl Which {
    fn of(&self, client: &Client) -> Saga {
        let saga = client.saga(&self.definition);
        if self.shadow { saga.shadow() } else { saga }
    }

    fn changed(self, done: Done) -> Changed {
        Changed::new(self.definition, self.id, done)
    }

    /// What has come of a change of a step: the answer says only that it was made.
    async fn changed_step(self, client: &Client, step: String, undo: bool, done: Done, repeat: bool) -> Changed {
        let now = self.of(client).get(&self.id).await;
        let changed = Changed { step: Some(step), undo, repeat, ..self.changed(done) };
        // The change is made, even if this look fails.
        if let Ok(saga) = now { changed.now(&saga) } else { changed }
    }
}

pub(crate) async fn run(args: SagaArgs, format: Format) -> Result<Exit, Failure> {
    let is_long = matches!(args.verb, Verb::Migrate(_));
    let client = if is_long { args.connection.patient_client()? } else { args.connection.client()? };
    let done = carry_out(&client, args.verb, format).await;
    client.close().await;
    done
}

async fn carry_out(client: &Client, verb: Verb, format: Format) -> Result<Exit, Failure> {
    match verb {
        Verb::Apply { files, dry_run } => return file::apply(client, &files, dry_run, format).await,
        Verb::Ls(args) => return list::ls(client, args, format).await,
        Verb::Show(args) => show::run(client, args, format).await?,
        Verb::Start(args) => return start::run(client, args, format).await,
        Verb::Complete { which, step, undo, result, fail, give_up, reason } => {
            let call = match give_up {
                true => which.of(client).give_up(&which.id, &step, &reason),
                false => which.of(client).complete(&which.id, &step).reason(&reason),
            };
            let call = if undo { call.undo() } else { call };
            let (call, done) = match (result, fail) {
                (Some(result), _) => (call.output(result), Done::Completed),
                (None, Some(code)) => (call.failure(code, reason), Done::Failed),
                (None, None) => (call, Done::Completed),
            };
            let (done, repeat) = (if give_up { Done::GivenUp } else { done }, call.await?.duplicate);
            output::card(format, &which.changed_step(client, step, undo, done, repeat).await)?;
        }
        Verb::Retry(args) => retry::run(client, args, format).await?,
        Verb::Cancel(args) => cancel::run(client, args, format).await?,
        Verb::Migrate(args) => return migrate::run(client, args, format).await,
        Verb::Stuck { definition, limit } => {
            list::stuck(client, definition, limit, format).await?;
        }
        Verb::Graph(args) => graph::run(client, args, format).await?,
        Verb::Delete { definition, sure } => {
            client.admin().saga_definition(&definition).await?;
            confirm(&sure, &format!("delete the definition {definition}, and forget its finished sagas?"))?;
            client.admin().delete_saga_definition(&definition).await?;
            output::say(format!("{definition} is deleted"));
        }
    }
    Ok(Exit::Ok)
}
