//! `rail apply|diff|export`: creates queues, dependencies, topics and namespaces from a file, compares them with it, or writes
//! them to one.

mod validate;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
use ticketrail_client::{Client, Error, ScheduleTarget};
use ticketrail_input::Mistake;

use crate::confirm::{Sure, confirm};
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::input;
use crate::output::{self, Format};
use crate::topology::{Action, Change, ChangeLine, File, Syntax, There, Topology};

/// The files to read.
#[derive(Debug, Args)]
struct Files {
    /// A file in TOML (.toml) or YAML (.yaml, .yml, .json); `-` is stdin, in either format; repeatable
    #[arg(short, long = "file", required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Delete queues in the file's namespaces that it does not list, with all their messages, except dead-letter queues in use
    /// and the queues of sagas and schedules. Also remove unlisted subscriptions of its topics
    #[arg(long)]
    prune: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ApplyArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    files: Files,
    /// Show what would be done, let the server check it, and do nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    sure: Sure,
}

#[derive(Debug, Args)]
pub(crate) struct DiffArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    files: Files,
}

#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    #[command(flatten)]
    connection: Connection,
    /// All namespaces that have their own defaults, and the one of --namespace
    #[arg(long)]
    all: bool,
}

pub(crate) async fn apply(args: ApplyArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let done = carry_out(&client, args, format).await;
    client.close().await;
    done
}

async fn carry_out(client: &Client, args: ApplyArgs, format: Format) -> Result<Exit, Failure> {
    let changes = plan(client, &args.files).await?;
    print(&changes, format)?;
    validate::all(client, &changes).await?;
    if changes.is_empty() || args.dry_run {
        return Ok(Exit::Ok);
    }
    confirm(&args.sure, &question(&changes))?;
    let mut done = 0;
    for change in &changes {
        if let Err(error) = make(client, change).await {
            let mut failure = Failure::from(error);
            failure.what = format!("{done} of {} changes are made; then: {}", changes.len(), failure.what);
            if done > 0 {
                failure.exit = Exit::Partly;
            }
            return Err(failure);
        }
        done += 1;
    }
    output::say(format!("{done} changes made"));
    Ok(Exit::Ok)
}

/// Exits with 1 if there is a difference, as `diff` does.
pub(crate) async fn diff(args: DiffArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let changes = plan(&client, &args.files).await?;
    print(&changes, format)?;
    Ok(if changes.is_empty() { Exit::Ok } else { Exit::Failed })
}

pub(crate) async fn export(args: ExportArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let mut there = vec![there(&client, client.namespace()).await?];
    if args.all {
        for namespace in client.admin().namespaces().await? {
            if namespace.name != client.namespace() {
                there.push(self::there(&client, &namespace.name).await?);
            }
        }
    }
    let file = File::of(&there);
    let wrong = |error: String| Failure::new(Exit::Failed, error, "try another form with -o json");
    let text = match format {
        Format::Table => toml::to_string(&file).map_err(|error| wrong(error.to_string()))?,
        Format::Json => serde_json::to_string_pretty(&file).map_err(|error| wrong(error.to_string()))? + "\n",
        Format::Jsonl => serde_json::to_string(&file).map_err(|error| wrong(error.to_string()))? + "\n",
    };
    output::print(&text)?;
    Ok(Exit::Ok)
}

fn question(changes: &[Change]) -> String {
    let (mut queues, mut lost) = (0, 0);
    for change in changes {
        match &change.action {
            Action::DeleteQueue { messages, .. } => {
                queues += 1;
                lost += messages;
            }
            Action::SetNamespace { .. }
            | Action::CreateQueue { .. }
            | Action::UpdateQueue { .. }
            | Action::PutDependency { .. }
            | Action::SetTopic { .. }
            | Action::Subscribe { .. }
            | Action::Unsubscribe { .. } => {}
        }
    }
    match queues {
        0 => format!("make {} changes?", changes.len()),
        _ => format!("make {} changes, and so remove {queues} queues with {lost} messages?", changes.len()),
    }
}

fn print(changes: &[Change], format: Format) -> Result<(), Failure> {
    let lines: Vec<ChangeLine> = changes.iter().map(ChangeLine::new).collect();
    if lines.is_empty() {
        if format != Format::Table {
            output::list(format, &lines)?;
        }
        output::say("nothing to change: everything matches the file");
        return Ok(());
    }
    output::list(format, &lines)?;
    Ok(())
}

async fn plan(client: &Client, files: &Files) -> Result<Vec<Change>, Failure> {
    let mut wanted = Topology::default();
    for file in &files.files {
        let next = "the keys and values are described in https://github.com/ticketrail/ticketrail/blob/main/docs/how-to/queues-from-a-file.md";
        let wrong = |mistake: Mistake| Failure::usage(mistake.in_file(input::name(file)), next);
        let read = parse(file, &input::text(file)?).map_err(wrong)?;
        if read == File::default() {
            output::say(format!("{} names nothing; is it the right file?", input::name(file)));
        }
        wanted.add(read, client.namespace()).map_err(|what| wrong(Mistake::new(0, what)))?;
    }
    let mut found = Vec::new();
    for namespace in wanted.namespaces() {
        found.push(there(client, namespace).await?);
    }
    Ok(wanted.changes(&found, files.prune))
}

/// Parses a file as its name says. Without such a name, as on stdin, it is TOML or else YAML.
fn parse(path: &Path, text: &str) -> Result<File, Mistake> {
    let extension = path.extension().map(|extension| extension.to_string_lossy().to_lowercase());
    match extension.as_deref() {
        Some("toml") => File::parse(text, Syntax::Toml),
        Some("yaml" | "yml" | "json") => File::parse(text, Syntax::Yaml),
        // The mistake is that of the syntax which the first line has.
        Some(_) | None => File::parse(text, Syntax::Toml).or_else(|toml| {
            let first =
                text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#')).unwrap_or_default();
            let is_toml = first.starts_with('[') || first.split(':').next().is_some_and(|key| key.contains('='));
            File::parse(text, Syntax::Yaml).map_err(|yaml| if is_toml { toml } else { yaml })
        }),
    }
}

/// The current state of a namespace, its queues and its topics.
async fn there(client: &Client, namespace: &str) -> Result<There, Error> {
    let admin = client.in_namespace(namespace).admin();
    let mut topics = Vec::new();
    for info in admin.topics().await? {
        topics.push(admin.topic(&info.name).await?);
    }
    let used = used(client, namespace).await?;
    let dependencies = client.in_namespace(namespace).dependencies().await?;
    Ok(There {
        namespace: admin.namespace(namespace).await?,
        queues: admin.queues().await?,
        dependencies,
        topics,
        used,
    })
}

/// The queues that sagas and schedules use. They make them by themselves, so a file rarely names them.
async fn used(client: &Client, namespace: &str) -> Result<BTreeSet<String>, Error> {
    let client = client.in_namespace(namespace);
    let mut used = BTreeSet::new();
    for info in client.admin().saga_definitions().await? {
        let definition = info.definition.into_proto();
        used.extend(definition.steps.into_iter().flat_map(|step| [step.queue, step.undo]));
        used.extend(definition.review.map(|review| review.queue));
    }
    used.extend(client.schedules().await?.into_iter().filter_map(|schedule| match schedule.target {
        Some(ScheduleTarget::Enqueue { queue, .. }) => Some(queue),
        Some(_) | None => None,
    }));
    Ok(used)
}

async fn make(client: &Client, change: &Change) -> Result<(), Error> {
    let admin = client.in_namespace(&change.namespace).admin();
    match &change.action {
        Action::SetNamespace { defaults, auto_create } => {
            admin.set_namespace(&change.namespace, defaults.clone(), *auto_create).await
        }
        Action::CreateQueue { queue, settings } => admin.create_queue(queue, settings.clone()).await.map(drop),
        Action::UpdateQueue { queue, settings } => admin.update_queue(queue, settings.clone()).await,
        Action::DeleteQueue { queue, .. } => admin.delete_queue(queue).await.map(drop),
        Action::PutDependency { dependency, settings, .. } => {
            client.in_namespace(&change.namespace).dependency(dependency).put(settings.clone()).await.map(drop)
        }
        Action::SetTopic { topic, dedup_window, .. } => admin.create_topic(topic, *dedup_window).await.map(drop),
        Action::Subscribe { topic, queue, filter, on_full, .. } => {
            admin.subscribe(topic, queue, filter.clone(), *on_full).await.map(drop)
        }
        Action::Unsubscribe { topic, queue } => admin.unsubscribe(topic, queue).await,
    }
}
