//! `rail saga`: definitions of sagas, and what operators do with sagas.

mod file;
mod list;
mod retry;

use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::{Args, Subcommand};
use ticketrail_client::Client;
use ticketrail_client::saga::{Phase, Saga, SagaInfo};

use crate::clock;
use crate::confirm::{Sure, confirm};
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::input;
use crate::output::{self, Format};
use crate::parse;
use crate::view::saga::SagaCard;
use crate::view::saga_change::{Changed, Done};
use crate::view::saga_graph;
use crate::view::saga_waits::Around;

#[derive(Debug, Args)]
pub(crate) struct SagaArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Store definitions from files; running sagas keep the version they started with
    Apply {
        /// A file in YAML or JSON with one definition; `-` is stdin
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Let the server check the definitions, and store nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// List definitions; with a definition or a filter: list sagas, oldest in their phase first
    #[command(visible_alias = "list")]
    Ls(list::Ls),
    /// Show where a saga is, since when, what it waits for, its next deadline, and what has happened
    Show {
        /// The definition; optional
        #[arg(value_name = "DEFINITION")]
        first: String,
        /// The saga's id, such as an order number; without a definition also a search key
        id: Option<String>,
        /// The shadow with this id
        #[arg(long)]
        shadow: bool,
        /// Also show the input and the outputs of the steps
        #[arg(long)]
        payloads: bool,
    },
    /// Start a saga; a second start with the same id and input does nothing
    Start(Start),
    /// Complete a step that is not leased: deliver a signal, skip the step, or record that it was done manually
    Complete {
        #[command(flatten)]
        which: Which,
        /// The step
        step: String,
        /// Complete the step's undo instead of the step
        #[arg(long)]
        undo: bool,
        /// The output of the step, which is passed to later steps
        #[arg(long, value_name = "TEXT", conflicts_with_all = ["fail", "undo"])]
        result: Option<String>,
        /// Record a failure with this code
        #[arg(long, value_name = "CODE")]
        fail: Option<String>,
        /// The reason, shown in the timeline
        #[arg(long, value_parser = parse::reason)]
        reason: String,
    },
    /// Retry a stuck step, or skip its backoff; with --all, retry every stuck step
    Retry(retry::Retry),
    /// Cancel a saga: its steps are undone
    Cancel {
        #[command(flatten)]
        which: Which,
        /// The reason, shown in the timeline
        #[arg(long, value_parser = parse::reason)]
        reason: String,
    },
    /// List the steps that need attention: since when, why, their owner, and the command that retries them
    Stuck {
        /// The definition [default: all]
        definition: Option<String>,
        /// The maximum number of sagas
        #[arg(long, value_name = "N", default_value_t = list::LIMIT)]
        limit: usize,
    },
    /// Show the steps of a definition in their order
    Graph {
        /// The definition
        #[arg(required_unless_present = "file", conflicts_with = "file")]
        definition: Option<String>,
        /// A definition in a file, which the server checks and does not store; `-` is stdin
        #[arg(long, short = 'f', value_name = "FILE")]
        file: Option<PathBuf>,
        /// Print a Mermaid diagram
        #[arg(long)]
        mermaid: bool,
    },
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
    /// The shadow with this id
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

#[derive(Debug, Args)]
struct Start {
    #[command(flatten)]
    which: Which,
    /// The input, which each step gets; read from stdin if it is `-`, or if it and --file are both omitted
    input: Option<String>,
    /// Read the input from a file; `-` is stdin
    #[arg(long, short = 'f', conflicts_with = "input", value_name = "FILE")]
    file: Option<PathBuf>,
    /// The input's media type, such as application/json
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// A search key for the saga, such as a customer number; up to three
    #[arg(long = "search-key", value_name = "KEY")]
    search_keys: Vec<String>,
    /// Cancel the saga if it has not reached its pivot by then [default: from the definition]
    #[arg(long, value_parser = parse::time, value_name = "TIME")]
    deadline_at: Option<SystemTime>,
}

pub(crate) async fn run(args: SagaArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let done = carry_out(&client, args.verb, format).await;
    client.close().await;
    done
}

async fn carry_out(client: &Client, verb: Verb, format: Format) -> Result<Exit, Failure> {
    match verb {
        Verb::Apply { files, dry_run } => return file::apply(client, &files, dry_run, format).await,
        Verb::Ls(args) => return list::ls(client, args, format).await,
        Verb::Show { first, id, shadow, payloads } => {
            let which = match id {
                Some(id) => Which { definition: first, id, shadow },
                None => match list::find(client, &first, format).await? {
                    Some(SagaInfo { key, shadow, .. }) => Which { definition: key.definition, id: key.id, shadow },
                    None => return Ok(Exit::Ok),
                },
            };
            let get = which.of(client).get(&which.id);
            let info = if payloads { get.with_payloads().await? } else { get.await? };
            let around = Around::of(client, &info).await?;
            show(&SagaCard::new(&info, &around, payloads, clock::wall()), format)?;
        }
        Verb::Start(args) => return start(client, args, format).await,
        Verb::Complete { which, step, undo, result, fail, reason } => {
            let call = which.of(client).complete(&which.id, &step).reason(&reason);
            let call = if undo { call.undo() } else { call };
            let (call, done) = match (result, fail) {
                (Some(result), _) => (call.output(result), Done::Completed),
                (None, Some(code)) => (call.failure(code, reason), Done::Failed),
                (None, None) => (call, Done::Completed),
            };
            let repeat = call.await?.duplicate;
            output::card(format, &which.changed_step(client, step, undo, done, repeat).await)?;
        }
        Verb::Retry(args) => retry::run(client, args, format).await?,
        Verb::Cancel { which, reason } => {
            let cancelled = which.of(client).cancel(&which.id, reason).await?;
            let changed = which.changed(Done::Cancelled).in_phase(cancelled.phase);
            let (repeat, never_started) = (cancelled.duplicate, cancelled.never_started);
            output::card(format, &Changed { repeat, never_started, ..changed })?;
        }
        Verb::Stuck { definition, limit } => {
            list::stuck(client, definition, limit, format).await?;
        }
        Verb::Graph { definition, file, mermaid } => {
            let definition = match (definition, file) {
                (_, Some(path)) => file::checked(client, &path).await?.definition,
                (definition, None) => client.admin().saga_definition(&definition.unwrap_or_default()).await?.definition,
            };
            let steps = saga_graph::steps(definition);
            if mermaid { output::print(&saga_graph::mermaid(&steps))? } else { output::list(format, &steps)? }
        }
        Verb::Delete { definition, sure } => {
            client.admin().saga_definition(&definition).await?;
            confirm(&sure, &format!("delete the definition {definition}, and forget its finished sagas?"))?;
            client.admin().delete_saga_definition(&definition).await?;
            output::say(format!("{definition} is deleted"));
        }
    }
    Ok(Exit::Ok)
}

/// Prints a saga. For people, its steps and its timeline follow as tables.
fn show(card: &SagaCard, format: Format) -> io::Result<()> {
    output::card(format, card)?;
    if format == Format::Table {
        output::print("\n")?;
        output::list(format, &card.steps)?;
        output::print("\n")?;
        output::list(format, &card.events)?;
    }
    Ok(())
}

/// Starts a saga. If its id is that of a cancelled one, nothing runs: that must not look like a start to a script.
async fn start(client: &Client, args: Start, format: Format) -> Result<Exit, Failure> {
    let Start { which, input, file, content_type, search_keys, deadline_at } = args;
    let input = match (input, file) {
        (Some(input), _) if input != "-" => input.into_bytes(),
        (_, Some(path)) => input::body(&path).map_err(input::as_usage)?.into(),
        (_, None) => input::body(Path::new("-"))?.into(),
    };
    let mut call = which.of(client).start_bytes(&which.id, input);
    if let Some(content_type) = content_type {
        call = call.content_type(content_type);
    }
    if let Some(at) = deadline_at {
        call = call.deadline_at(at);
    }
    for key in search_keys {
        call = call.search_key(key);
    }
    let started = call.await?;
    let never_started = !started.already_started && started.phase == Phase::Compensated;
    let id = which.id.clone();
    let changed = which.changed(if never_started { Done::Nothing } else { Done::Started }).in_phase(started.phase);
    output::card(format, &Changed { repeat: started.already_started, never_started, ..changed })?;
    if matches!(started.phase, Phase::Compensating | Phase::Compensated) {
        output::say(format!(
            "nothing runs: {id} was cancelled or has failed, and stays so; use another id to start a new saga"
        ));
        return Ok(Exit::Conflict);
    }
    Ok(Exit::Ok)
}
