//! `rail saga graph`.

use std::path::PathBuf;

use clap::Args;
use ticketrail_client::Client;

use super::file;
use crate::exit::Failure;
use crate::input;
use crate::output::{self, Format};
use crate::saga_file::table::{EventsTable, SagaTable};
use crate::view::saga_graph;
use crate::view::saga_preview::PreviewLine;

#[derive(Debug, Args)]
pub(super) struct Graph {
    /// The definition
    #[arg(required_unless_present = "file", conflicts_with = "file")]
    definition: Option<String>,
    /// A definition in a file, which the server checks and does not store; `-` is stdin
    #[arg(long, short = 'f', value_name = "FILE")]
    file: Option<PathBuf>,
    /// Show which steps a saga with the input in this file would run; `-` is stdin
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Print a Mermaid diagram
    #[arg(long)]
    mermaid: bool,
}

pub(super) async fn run(client: &Client, args: Graph, format: Format) -> Result<(), Failure> {
    if args.file.as_deref().is_some_and(input::is_stdin) && args.input.as_deref().is_some_and(input::is_stdin) {
        return Err(Failure::usage(
            "expected stdin once, but both --file and --input name it",
            "save one of them as a file",
        ));
    }
    let definition = match &args.file {
        Some(path) => file::checked(client, path).await?.definition,
        None => client.admin().saga_definition(&args.definition.unwrap_or_default()).await?.definition,
    };
    let steps = saga_graph::steps(&definition);
    let previews = match &args.input {
        Some(path) => Some(client.preview_saga(definition.clone(), input::body(path).map_err(input::as_usage)?).await?),
        None => None,
    };
    if args.mermaid {
        let skipped = previews.iter().flatten().filter(|step| step.runs == Some(false)).map(|step| step.name.as_str());
        output::print(&saga_graph::mermaid(&steps, &skipped.collect::<Vec<_>>()))?;
    } else if let Some(previews) = &previews {
        output::list(format, &steps.iter().map(|step| PreviewLine::new(step, previews)).collect::<Vec<_>>())?;
    } else {
        output::list(format, &steps)?;
    }
    if let Some(EventsTable { queue, start, cancel }) = SagaTable::of(&definition).events {
        let types = [(start, "starts"), (cancel, "cancels")].into_iter().filter(|(name, _)| !name.is_empty());
        let types: String = types.map(|(name, does)| format!("; {name} {does} a saga")).collect();
        output::say(format!("events come from the queue {queue}{types}"));
    }
    Ok(())
}
