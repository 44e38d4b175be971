//! Definitions of sagas in files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use ticketrail_client::command_line::command_in;
use ticketrail_client::{Client, Error};
use ticketrail_input::Mistake;

use crate::exit::{Exit, Failure};
use crate::input;
use crate::output::{self, Format};
use crate::saga_file::SagaFile;
use crate::saga_file::table::SagaTable;
use crate::view::saga::DefinitionLine;
use crate::view::saga_graph;

/// Stores definitions. All files are read, and the server checks all definitions, before the first one is stored.
pub(super) async fn apply(client: &Client, files: &[PathBuf], dry_run: bool, format: Format) -> Result<Exit, Failure> {
    let admin = client.admin();
    let read: Vec<SagaFile> = files.iter().map(|file| self::read(file)).collect::<Result<_, _>>()?;
    for file in &read {
        check(client, file).await?;
        advise(file);
        super::advise_of_events(client, file).await?;
        if admin.views_all_names().await? {
            check_names(client, file).await?;
        }
    }
    if dry_run {
        output::say("the server would store them");
        return Ok(Exit::Ok);
    }
    let mut lines = Vec::new();
    for file in &read {
        let name = file.definition.name().to_owned();
        let stored = admin.put_saga_definition(file.definition.clone()).await;
        let stored = stored.map_err(|error| refused(file, error))?;
        if stored.unchanged {
            output::say(format!("{name} has not changed"));
        }
        lines.push(DefinitionLine::new(&admin.saga_definition(&name).await?, client.saga(&name).counts().await?));
    }
    output::list(format, &lines)?;
    for name in read.iter().map(|file| file.definition.name()).collect::<BTreeSet<_>>() {
        super::advise_of_older(client, name).await;
    }
    Ok(Exit::Ok)
}

/// Reads a definition, and lets the server check it.
pub(super) async fn checked(client: &Client, path: &Path) -> Result<SagaFile, Failure> {
    let file = read(path)?;
    match check(client, &file).await {
        Err(failure) if failure.exit == Exit::Unavailable => output::say("not checked, since no server answers"),
        checked => checked?,
    }
    advise(&file);
    Ok(file)
}

/// Lets the server check a definition.
async fn check(client: &Client, file: &SagaFile) -> Result<(), Failure> {
    let checked = client.admin().validate().put_saga_definition(file.definition.clone()).await;
    checked.map_err(|error| refused(file, error))
}

/// Names what is allowed in a definition, but is hardly ever meant.
pub(in crate::commands) fn advise(file: &SagaFile) {
    let steps = saga_graph::steps(&file.definition);
    let later = saga_graph::from_pivot_on(&steps);
    let is_last = |name: &String| !steps.iter().any(|step| step.after.contains(name));
    let needs_pivot = later.is_empty() && steps.iter().any(|step| !step.undo.is_empty());
    let say = |at: &str, key: &str, what: String| output::say(file.about(&format!("definition.{at}.{key}"), &what));
    for (number, outer) in SagaTable::of(&file.definition).steps.iter().enumerate() {
        let at = format!("steps[{number}]");
        if needs_pivot && !outer.queue.is_empty() && outer.undo.is_empty() && is_last(&outer.name) {
            let what = format!(
                "{} has no undo: if the saga is cancelled while a worker does it, the steps before it are undone anyway; \
                 `pivot: true` prevents that",
                outer.name
            );
            say(&at, "name", what);
        }
        let inner = outer.steps.iter().enumerate().map(|(number, step)| (format!("{at}.steps[{number}]"), step));
        for (at, step) in [(at.clone(), outer)].into_iter().chain(inner) {
            if step.retry.max_attempts.unwrap_or(0) > 0 && later.contains(&step.name.as_str()) {
                let what = format!(
                    "max_attempts of {} has no effect: from the pivot on, a step is tried until its window or review.after is over",
                    step.name
                );
                say(&at, "retry.max_attempts", what);
            }
        }
    }
}

/// Names the queues that do not exist, which may be mistyped. Refuses a topic that does not, since its events would be lost.
async fn check_names(client: &Client, file: &SagaFile) -> Result<(), Failure> {
    let admin = client.admin();
    let definition = SagaTable::of(&file.definition);
    let topics: Vec<String> = admin.topics().await?.into_iter().map(|info| info.name).collect();
    let mut published = definition.all_steps().map(|step| &step.publish).chain([&definition.cancelled.publish]);
    if let Some(topic) = published.find(|topic| !topic.is_empty() && !topics.contains(topic)) {
        let create = command_in(client.namespace(), "topic create", &[topic], "");
        let what = format!("{}: topic {topic:?} does not exist, so its events would be lost", file.origin);
        return Err(Failure::new(Exit::NotFound, what, format!("create it with `{create}`")));
    }
    let queues: Vec<String> = admin.queues().await?.into_iter().map(|info| info.name).collect();
    let new: BTreeSet<&str> =
        definition.step_queues().filter(|queue| !queues.contains(queue)).map(String::as_str).collect();
    if !new.is_empty() {
        let new = Vec::from_iter(new).join(", ");
        output::say(format!("{}: these queues are new, and are created with their first message: {new}", file.origin));
    }
    Ok(())
}

const HELP: &str = "the format of a definition is described in https://github.com/ticketrail/ticketrail/blob/main/docs/how-to/run-a-saga.md";

fn read(path: &Path) -> Result<SagaFile, Failure> {
    let wrong = |mistake: Mistake| Failure::usage(mistake.in_file(path.display()), HELP);
    let mut file = SagaFile::parse(&input::text(path)?).map_err(wrong)?;
    file.origin = path.display().to_string();
    for note in file.rounded() {
        output::say(note.in_file(&file.origin));
    }
    Ok(file)
}

/// Adds the line to what the server says of a field.
fn refused(file: &SagaFile, error: Error) -> Failure {
    let field = match &error {
        Error::Refused(refusal) => refusal.metadata.get("field").cloned(),
        Error::Unavailable { .. } | Error::Unknown { .. } | Error::Config { .. } | Error::Protocol { .. } => None,
    };
    let mut failure = Failure::from(error);
    if let Some(field) = field {
        let said = failure.said.as_ref().map_or(failure.what.as_str(), |said| said.message());
        failure.what = file.about(&field, said);
        failure.next = Some(HELP.to_owned());
    }
    failure
}
