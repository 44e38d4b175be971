//! `rail saga start`.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use ticketrail_client::Client;
use ticketrail_client::command_line::{command, in_namespace};
use ticketrail_client::saga::{Phase, Saga, SagaEvent};

use super::Which;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format, short};
use crate::view::saga_change::{Changed, Done};
use crate::{input, parse};

#[derive(Debug, Args)]
pub(super) struct Start {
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
    /// A header for every message of the saga, such as traceparent; repeatable
    #[arg(long = "header", short = 'H', value_parser = parse::pair, value_name = "NAME=VALUE")]
    headers: Vec<(String, String)>,
    /// The priority of its messages, 0 to 9; 9 is the highest. Undos have at least 4 [default: 4]
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..=9), value_name = "N")]
    priority: Option<u8>,
    /// Wait for the saga to end, for a minute or for this long. Exits with 0 if it completed, 5 if it was undone, and 8 if it goes on
    #[arg(long, value_parser = parse::duration, num_args = 0..=1, default_missing_value = "1m", value_name = "DURATION")]
    wait: Option<Duration>,
}

/// Starts a saga. If its id is that of a cancelled one, nothing runs: that must not look like a start to a script.
pub(super) async fn run(client: &Client, args: Start, format: Format) -> Result<Exit, Failure> {
    let Start { which, input, file, content_type, search_keys, deadline_at, headers, priority, wait } = args;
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
    for (name, value) in headers {
        call = call.header(name, value);
    }
    if let Some(priority) = priority {
        call = call.priority(priority);
    }
    let started = call.await?;
    let (id, sagas) = (which.id.clone(), which.of(client));
    let has_ended = !started.already_started && started.phase == Phase::Compensated;
    let never_started = has_ended && !has_run(&sagas, &id).await;
    let verb = format!("saga show{}", in_namespace(client.namespace()));
    let show = command(&verb, &[&which.definition, &id], if which.shadow { "--shadow" } else { "" });
    let changed = which.changed(if never_started { Done::Nothing } else { Done::Started }).in_phase(started.phase);
    let changed = Changed { repeat: started.already_started, never_started, ..changed };
    let is_undone = matches!(started.phase, Phase::Compensating | Phase::Compensated);
    if let Some(time) = wait.filter(|_| !is_undone) {
        return wait_for_end(&sagas, changed, time, &show, format).await;
    }
    output::card(format, &changed)?;
    if is_undone && !never_started && !started.already_started {
        output::say(format!("{id} has started, and was undone at once: `{show}` says why"));
        return Ok(Exit::Conflict);
    }
    if is_undone {
        output::say(format!(
            "nothing runs: {id} was cancelled or has failed, and stays so; use another id to start a new saga"
        ));
        return Ok(Exit::Conflict);
    }
    Ok(Exit::Ok)
}

/// Whether the timeline shows that a saga has started. The reply to a start is the same for one that was cancelled beforehand and one
/// that has failed at once.
async fn has_run(sagas: &Saga, id: &str) -> bool {
    // A timeline keeps only its last events, so `started` may be gone.
    let is_of_a_run = |event: &SagaEvent| event.event_type == "started" || !event.step.is_empty();
    match sagas.get(id).await {
        Ok(saga) => saga.events.iter().any(is_of_a_run),
        Err(error) => {
            output::say(format!(
                "warning: {id} may also have started and failed at once; its timeline cannot be read: {error}"
            ));
            false
        }
    }
}

/// Waits for the end of a saga that has started. Only one that completes is a success.
async fn wait_for_end(
    sagas: &Saga,
    started: Changed,
    time: Duration,
    show: &str,
    format: Format,
) -> Result<Exit, Failure> {
    let id = started.id.clone();
    let ended = sagas.wait(&id).timeout(time).await.map_err(|error| {
        // Whatever the error says of itself, the start has happened.
        let what = format!("{id} has started, but its outcome is unknown: {error}");
        Failure::new(Exit::Timeout, what, format!("see where it is with `{show}`"))
    })?;
    let saga = match ended {
        Some(saga) => Some(saga),
        None => sagas.get(&id).await.ok(),
    };
    let changed = match &saga {
        Some(saga) => Changed { status: Some(saga.status.clone()), ..started.in_phase(saga.phase) },
        None => started,
    };
    output::card(format, &changed)?;
    Ok(match saga.map(|saga| saga.phase) {
        Some(Phase::Completed) => Exit::Ok,
        Some(Phase::Compensated) => {
            output::say(format!("{id} was undone: `{show}` says why"));
            Exit::Conflict
        }
        Some(Phase::Running | Phase::Compensating | Phase::Other) | None => {
            output::say(format!(
                "{id} has not ended within {}, and goes on: `{show}` says what it waits for",
                short(time)
            ));
            Exit::Timeout
        }
    })
}
