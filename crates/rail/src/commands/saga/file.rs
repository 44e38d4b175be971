//! Definitions of sagas in files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use ticketrail_client::{Client, Error, Reason};
use ticketrail_input::Mistake;

use crate::exit::{Exit, Failure};
use crate::input;
use crate::output::{self, Format};
use crate::saga_file::SagaFile;
use crate::view::saga::DefinitionLine;
use crate::view::saga_graph;

/// Stores definitions. All files are read, and the server checks all definitions, before the first one is stored.
pub(super) async fn apply(client: &Client, files: &[PathBuf], dry_run: bool, format: Format) -> Result<Exit, Failure> {
    let admin = client.admin();
    let read: Vec<(&PathBuf, SagaFile)> =
        files.iter().map(|file| Ok((file, self::read(file)?))).collect::<Result<_, Failure>>()?;
    for (path, file) in &read {
        check(client, path, file).await?;
        advise(path, file);
        match name_missing(client, path, file).await {
            // A token for some names cannot list all.
            Err(error) if error.reason() == Some(&Reason::PermissionDenied) => {}
            named => named?,
        }
    }
    if dry_run {
        output::say("the server would store them");
        return Ok(Exit::Ok);
    }
    let mut lines = Vec::new();
    for (path, file) in &read {
        let name = file.definition.name().to_owned();
        let stored = admin.put_saga_definition(file.definition.clone()).await;
        let stored = stored.map_err(|error| refused(path, file, error))?;
        if stored.unchanged {
            output::say(format!("{name} has not changed"));
        }
        lines.push(DefinitionLine::new(admin.saga_definition(&name).await?));
    }
    output::list(format, &lines)?;
    Ok(Exit::Ok)
}

/// Reads a definition, and lets the server check it.
pub(super) async fn checked(client: &Client, path: &Path) -> Result<SagaFile, Failure> {
    let file = read(path)?;
    match check(client, path, &file).await {
        Err(failure) if failure.exit == Exit::Unavailable => output::say("not checked, since no server answers"),
        checked => checked?,
    }
    advise(path, &file);
    Ok(file)
}

/// Lets the server check a definition.
async fn check(client: &Client, path: &Path, file: &SagaFile) -> Result<(), Failure> {
    let checked = client.admin().validate().put_saga_definition(file.definition.clone()).await;
    checked.map_err(|error| refused(path, file, error))
}

/// Names what is allowed in a definition, but is hardly ever meant.
fn advise(path: &Path, file: &SagaFile) {
    for empty in file.empty_names() {
        output::say(empty.in_file(path.display()));
    }
    let steps = saga_graph::steps(file.definition.clone());
    let later = saga_graph::from_pivot_on(&steps);
    let is_last = |name: &String| !steps.iter().any(|step| step.after.contains(name));
    let needs_pivot = later.is_empty() && steps.iter().any(|step| !step.undo.is_empty());
    for (number, step) in file.definition.clone().into_proto().steps.iter().enumerate() {
        if needs_pivot && !step.queue.is_empty() && step.undo.is_empty() && is_last(&step.name) {
            let line = file.line_of(&format!("definition.steps[{number}].name"));
            output::say(format!(
                "{}:{line}: {} has no undo: if the saga is cancelled while a worker does it, the steps before it are undone \
                 anyway; `pivot: true` prevents that",
                path.display(),
                step.name
            ));
        }
        let attempts = step.retry.and_then(|retry| retry.max_attempts).unwrap_or(0);
        if attempts > 0 && later.contains(&step.name.as_str()) {
            let line = file.line_of(&format!("definition.steps[{number}].retry.max_attempts"));
            output::say(format!(
                "{}:{line}: max_attempts of {} has no effect: from the pivot on, a step is tried until its window or \
                 review.after is over",
                path.display(),
                step.name
            ));
        }
    }
}

/// Names queues and topics that do not exist: they may be mistyped. An event for a missing topic is lost.
async fn name_missing(client: &Client, path: &Path, file: &SagaFile) -> Result<(), Error> {
    let admin = client.admin();
    let definition = file.definition.clone().into_proto();
    let queues: Vec<String> = admin.queues().await?.into_iter().map(|info| info.name).collect();
    let topics: Vec<String> = admin.topics().await?.into_iter().map(|info| info.name).collect();
    let missing = |names: Vec<&String>, known: &[String]| {
        let names = names.into_iter().filter(|name| !name.is_empty() && !known.contains(name)).cloned();
        names.collect::<BTreeSet<String>>().into_iter().collect::<Vec<_>>().join(", ")
    };
    let events = definition.cancelled.iter().map(|end| &end.publish);
    let new = missing(definition.steps.iter().flat_map(|step| [&step.queue, &step.undo]).collect(), &queues);
    let lost = missing(definition.steps.iter().map(|step| &step.publish).chain(events).collect(), &topics);
    if !new.is_empty() {
        output::say(format!(
            "{}: these queues are new, and are created with their first message: {new}",
            path.display()
        ));
    }
    if !lost.is_empty() {
        output::say(format!(
            "{}: events for {lost} are lost until you create that with `rail topic create`",
            path.display()
        ));
    }
    Ok(())
}

const HELP: &str = "the format of a definition is described in https://github.com/ticketrail/ticketrail/blob/main/docs/how-to/run-a-saga.md";

fn read(path: &Path) -> Result<SagaFile, Failure> {
    SagaFile::parse(&input::text(path)?).map_err(|mistake| wrong(path, &mistake))
}

fn wrong(path: &Path, mistake: &Mistake) -> Failure {
    Failure::usage(mistake.in_file(path.display()), HELP)
}

/// Adds the line to what the server says of a field.
fn refused(path: &Path, file: &SagaFile, error: Error) -> Failure {
    let field = match &error {
        Error::Refused(refusal) => refusal.metadata.get("field").cloned(),
        Error::Unavailable { .. } | Error::Unknown { .. } | Error::Config { .. } | Error::Protocol { .. } => None,
    };
    let mut failure = Failure::from(error);
    if let Some(field) = field {
        let said = failure.said.as_ref().map_or(failure.what.as_str(), |said| said.message());
        let what = said.trim_start_matches("definition.").to_owned();
        failure.what = wrong(path, &Mistake::new(file.line_of(&field), what)).what;
        failure.next = Some(HELP.to_owned());
    }
    failure
}
