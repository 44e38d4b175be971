//! `rail work`: runs a command for each message.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use parking_lot::Mutex;
use serde::Serialize;
use ticketrail_client::saga::{SagaDelivery, SagaKey};
use ticketrail_client::{Output, Reason, Task, TaskError, Worked, stop_signal};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Card, Format};
use crate::parse;
use crate::process_group::Group;

/// With this exit code, a command rejects its message for good. It is `EX_DATAERR` of sysexits.h.
const PERMANENT: i32 = 65;
/// With this exit code, a command says that a dependency is unavailable. It is `EX_UNAVAILABLE` of sysexits.h.
const UNAVAILABLE: i32 = 69;
/// How much of the end of a command's stderr becomes the text of a failure, in bytes. The server takes no more.
const TAIL: usize = 512;
/// The most that a step of a saga may put out, in bytes. The server takes no more.
const OUTPUT: usize = 64 << 10;
/// How long its output is still read after the command has ended. A process that it started may keep it open.
const LAST_WORDS: Duration = Duration::from_millis(200);

const HELP: &str = "\
The message's body is the command's stdin. Its environment has RAIL_MESSAGE_ID, RAIL_QUEUE, RAIL_RECEIVE_COUNT, \
RAIL_FAILURES, RAIL_GROUP, RAIL_PRIORITY, RAIL_TYPE, RAIL_CONTENT_TYPE, RAIL_CORRELATION_ID, RAIL_REPLY_TO, and each header \
and tag as RAIL_HEADER_<NAME> and RAIL_TAG_<KEY>, in capitals, with _ for what is no letter or digit.

A step of a saga: the body is the saga's input. RAIL_SAGA is the definition, RAIL_SAGA_ID the id, RAIL_SAGA_STEP the step, and \
RAIL_SAGA_UNDO is `true` if the step is to be undone, else `false`. RAIL_IDEMPOTENCY_KEY is the same for each attempt; \
RAIL_FORWARD_KEY is that of the step also when it is undone. RAIL_OUTPUT_<STEP> has the output of each earlier step, and with an \
undo that of the step itself. What the command writes to stdout is the output of the step, up to 64 KiB, without the line ends at \
its end; more is a failure.

Exit codes of the command:
  0         done: the message is acked
  65        never to succeed: it is dead-lettered at once; in a dead-letter queue it stays, and waits for the longest backoff;
            a step of a saga has failed
  69        a dependency of the queue is unavailable: the message is held for up to a minute, no failure is counted, and \
            enough of these open the dependency's breaker
  others    a failure: it is tried again after the queue's backoff, and dead-lettered once its attempts are used up
A failure has the code EXIT_<N>, or SIGNAL_<N> if a signal ended the command. Name those that matter, as with \
--code 7=GATEWAY_503: `rail dlq causes` counts dead letters by code.
The end of what the command says on stderr is kept with the failure. Its lease is extended for as long as it runs. If the lease \
is lost all the same, the command is killed, because another worker may have the message. If the saga of a step is cancelled, the \
lease is not extended any more, and lasts for a minute at most. A command outlives a worker that is killed with SIGKILL.

SIGTERM or Ctrl-C: no command is started any more, and those that run have the --drain time to finish; then they are killed, \
and their messages given back.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct WorkArgs {
    #[command(flatten)]
    connection: Connection,
    /// The queue, or up to 16 queues; messages of earlier queues come first
    #[arg(required = true, num_args = 1..=16, value_name = "QUEUE")]
    queues: Vec<String>,
    /// The command for each message, run with `sh -c`
    #[arg(long, value_name = "CMD")]
    exec: String,
    /// The maximum number of commands at one time
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1_000), value_name = "N")]
    concurrency: u16,
    /// The lease, 1s to 12h; it is extended while the command runs [default: the queue's lease]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    lease: Option<Duration>,
    /// Kill a command that takes longer; if the queue has limits, this counts as exit code 69, else as a failure
    #[arg(long = "time-limit", value_parser = parse::duration, value_name = "DURATION")]
    time_limit: Option<Duration>,
    /// The code of a failure with this exit code of the command; can be given many times
    #[arg(long = "code", value_parser = named_exit, value_name = "EXIT=CODE")]
    codes: Vec<(i32, String)>,
    /// How long running commands may go on after the worker is asked to stop
    #[arg(long, value_parser = parse::duration, default_value = "20s", value_name = "DURATION")]
    drain: Duration,
    /// The name of the worker, for the history [default: the name of this machine and the process id]
    #[arg(long, value_name = "NAME")]
    worker: Option<String>,
}

/// How many messages ended in which way.
#[derive(Debug, Serialize)]
struct WorkedCard {
    acked: u64,
    retried: u64,
    rejected: u64,
    released: u64,
    lost: u64,
}

impl Card for WorkedCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![
            ("done", self.acked.to_string()),
            ("to be tried again", self.retried.to_string()),
            ("failed for good", self.rejected.to_string()),
            ("given back", self.released.to_string()),
            ("settled in vain", self.lost.to_string()),
        ]
    }
}

pub(crate) async fn run(args: WorkArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let admin = client.admin();
    let looked = futures::future::join_all(args.queues.iter().map(|queue| admin.queue(queue))).await;
    for (queue, looked) in args.queues.iter().zip(looked) {
        // Where no server answers, the worker says so by itself.
        match looked {
            Ok(info) => {
                if let Some(pause) = info.pause {
                    output::say(format!(
                        "queue {queue} is paused, and nothing comes before it is resumed: {}",
                        pause.reason
                    ));
                }
            }
            Err(error) if error.reason() == Some(&Reason::QueueNotFound) => {
                output::say(format!("there is no queue {queue} yet: waits for its first message"));
            }
            Err(_) => {}
        }
    }
    let mut queues = args.queues.into_iter();
    let mut worker = client
        .queue(queues.next().unwrap_or_default())
        .worker()
        .concurrency(args.concurrency.into())
        // A message that waits here could be with another worker, so there are no more messages than commands.
        .prefetch(args.concurrency.into())
        .drain(args.drain)
        .stop_when_lost()
        .report(|why| output::say(format!("no messages can be received, and it is tried again: {why}")));
    for queue in queues {
        worker = worker.also(queue);
    }
    if let Some(name) = args.worker {
        worker = worker.name(name);
    }
    if let Some(lease) = args.lease {
        worker = worker.lease(lease);
    }
    if let Some(time_limit) = args.time_limit {
        worker = worker.timeout(time_limit);
    }
    let (command, codes): (Arc<str>, Arc<[_]>) = (args.exec.into(), args.codes.into());
    let handler = move |task: Task| {
        let (command, codes) = (Arc::clone(&command), Arc::clone(&codes));
        async move {
            let id = task.message.id.clone();
            let done = execute(&command, &codes, task, format).await;
            if let Err(error) = &done {
                output::say(format!("{id}: {error}"));
            }
            done
        }
    };
    let Worked { acked, retried, rejected, released, lost } = worker.run(handler, stop_signal()).await?;
    output::card(format, &WorkedCard { acked, retried, rejected, released, lost })?;
    Ok(Exit::Ok)
}

/// Runs the command for one message.
async fn execute(command: &str, codes: &[(i32, String)], task: Task, format: Format) -> Result<Output, TaskError> {
    // An undo has no output.
    let has_output = task.saga.as_ref().is_some_and(|step| !step.undo);
    let stdout = match format {
        _ if has_output => Stdio::piped(),
        Format::Table => Stdio::inherit(),
        // A program reads stdout, and expects the summary alone.
        Format::Json | Format::Jsonl => std::io::stderr().into(),
    };
    let spawned = Command::new("sh")
        .args(["-c", command])
        .envs(environment(&task))
        .stdin(Stdio::piped())
        .stdout(stdout)
        .stderr(Stdio::piped())
        // Ctrl-C must reach only this worker, which lets the commands finish.
        .process_group(0)
        .spawn();
    let mut child = spawned.map_err(|error| no_command(format!("expected to run sh, but {error}")))?;
    let group = Group::of(&child);
    let (tail, output) = (Mutex::new(Tail::default()), Mutex::new(Vec::new()));
    let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let pipes =
        async { tokio::join!(feed(stdin, &task.message.body), collect(stdout, &output), listen(stderr, &tail)) };
    let mut pipes = std::pin::pin!(pipes);
    let ended = tokio::select! {
        ended = child.wait() => {
            // If it takes longer, the output so far is enough.
            let _ = timeout(LAST_WORDS, &mut pipes).await;
            ended
        }
        _ = &mut pipes => child.wait().await,
    };
    let status = ended.map_err(|error| no_command(format!("expected an exit code, but {error}")))?;
    group.has_ended();
    let said = tail.lock().text();
    judge(status, codes, said)?;
    let output = std::mem::take(&mut *output.lock());
    finished(output)
}

/// This machine cannot run commands. No dependency of the queue is to blame, so this names something else.
fn no_command(text: String) -> TaskError {
    TaskError::Unavailable { dependency: "sh".to_owned(), text, pause: Some(Duration::from_secs(1)) }
}

/// The output of a step. Its command has had its effect, so one that is too long is no rejection.
fn finished(mut output: Vec<u8>) -> Result<Output, TaskError> {
    if output.len() > OUTPUT {
        let text =
            format!("expected at most {OUTPUT} bytes on stdout, which are the step's output, but there are more");
        return Err(TaskError::retry("OUTPUT", text));
    }
    // As a shell does with `$(…)`.
    while output.last() == Some(&b'\n') {
        output.pop();
    }
    Ok(Output::from(output))
}

/// Reads `EXIT=CODE`.
fn named_exit(text: &str) -> Result<(i32, String), String> {
    let wrong = || format!("expected an exit code from 1 to 255 and a name, such as 7=GATEWAY_503, but got {text:?}");
    let (exit, code) = text.split_once('=').filter(|(_, code)| !code.is_empty()).ok_or_else(wrong)?;
    let exit = exit.parse::<u8>().ok().filter(|exit| *exit > 0).ok_or_else(wrong)?;
    Ok((exit.into(), code.to_owned()))
}

/// Translates an exit code. `codes` names the failures that have a code of their own.
fn judge(status: ExitStatus, codes: &[(i32, String)], said: String) -> Result<(), TaskError> {
    let name = |exit: i32| {
        let named = codes.iter().rev().find(|(known, _)| *known == exit);
        match (named, exit) {
            (Some((_, code)), _) => code.clone(),
            // So a shell says that signal N has ended its last command: 128 + N.
            (None, 129..=159) => format!("SIGNAL_{}", exit - 128),
            (None, _) => format!("EXIT_{exit}"),
        }
    };
    match (status.code(), status.signal()) {
        (Some(0), _) => Ok(()),
        (Some(PERMANENT), _) => Err(TaskError::permanent(name(PERMANENT), said)),
        (Some(UNAVAILABLE), _) if said.is_empty() => {
            Err(TaskError::unavailable("the command said that it is unavailable"))
        }
        (Some(UNAVAILABLE), _) => Err(TaskError::unavailable(said)),
        (Some(exit), _) => Err(TaskError::retry(name(exit), said)),
        (None, signal) => Err(TaskError::retry(format!("SIGNAL_{}", signal.unwrap_or(0)), said)),
    }
}

/// The environment variables for a command. A value with a zero byte is not possible, and is left out.
fn environment(task: &Task) -> Vec<(String, OsString)> {
    let message = &task.message;
    let mut told = vec![
        ("RAIL_MESSAGE_ID".to_owned(), message.id.clone()),
        ("RAIL_QUEUE".to_owned(), message.queue.clone()),
        ("RAIL_RECEIVE_COUNT".to_owned(), task.receive_count.to_string()),
        ("RAIL_FAILURES".to_owned(), task.failures.to_string()),
        ("RAIL_GROUP".to_owned(), message.group.clone()),
        ("RAIL_PRIORITY".to_owned(), message.priority.to_string()),
        ("RAIL_TYPE".to_owned(), message.message_type.clone()),
        ("RAIL_CONTENT_TYPE".to_owned(), message.content_type.clone()),
        ("RAIL_CORRELATION_ID".to_owned(), message.correlation_id.clone()),
        ("RAIL_REPLY_TO".to_owned(), message.reply_to.clone()),
    ];
    told.extend(task.saga.iter().flat_map(step));
    let capitals = |name: &str| -> String {
        name.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' }).collect()
    };
    told.extend(message.headers.iter().map(|(name, value)| (format!("RAIL_HEADER_{}", capitals(name)), value.clone())));
    told.extend(message.tags.iter().map(|(key, value)| (format!("RAIL_TAG_{}", capitals(key)), value.clone())));
    let mut told: Vec<(String, Vec<u8>)> = told.into_iter().map(|(name, value)| (name, value.into_bytes())).collect();
    if let Some(SagaDelivery { outputs, .. }) = &task.saga {
        told.extend(outputs.iter().map(|(step, output)| (format!("RAIL_OUTPUT_{}", capitals(step)), output.to_vec())));
    }
    told.retain(|(_, value)| !value.contains(&0));
    told.into_iter().map(|(name, value)| (name, OsString::from_vec(value))).collect()
}

/// What a command learns of the step that it carries out or undoes. The outputs of other steps come beside it.
fn step(step: &SagaDelivery) -> [(String, String); 6] {
    let SagaKey { namespace: _, definition, id } = &step.saga;
    [
        ("RAIL_SAGA".to_owned(), definition.clone()),
        ("RAIL_SAGA_ID".to_owned(), id.clone()),
        ("RAIL_SAGA_STEP".to_owned(), step.step.clone()),
        ("RAIL_SAGA_UNDO".to_owned(), step.undo.to_string()),
        ("RAIL_IDEMPOTENCY_KEY".to_owned(), step.idempotency_key.clone()),
        ("RAIL_FORWARD_KEY".to_owned(), step.forward_key()),
    ]
}

/// Writes the body to the command's stdin. The command may ignore it.
async fn feed(stdin: Option<ChildStdin>, body: &[u8]) {
    if let Some(mut stdin) = stdin {
        let _ = stdin.write_all(body).await;
    }
}

/// Keeps the beginning of a command's stdout: one byte more than an output may have tells that there was more.
async fn collect(stdout: Option<ChildStdout>, output: &Mutex<Vec<u8>>) {
    let Some(mut stdout) = stdout else { return };
    let mut bytes = [0; 4_096];
    while let Ok(read @ 1..) = stdout.read(&mut bytes).await {
        let mut output = output.lock();
        let room = (OUTPUT + 1).saturating_sub(output.len());
        output.extend_from_slice(&bytes[..read.min(room)]);
    }
}

/// Forwards a command's stderr, and keeps the end of it.
async fn listen(stderr: Option<ChildStderr>, tail: &Mutex<Tail>) {
    let Some(mut stderr) = stderr else { return };
    let (mut ours, mut bytes) = (tokio::io::stderr(), [0; 4_096]);
    while let Ok(read @ 1..) = stderr.read(&mut bytes).await {
        let said = &bytes[..read];
        tail.lock().add(said);
        // This worker's stderr may be closed.
        let _ = ours.write_all(said).await;
        let _ = ours.flush().await;
    }
}

/// The last bytes of an output.
#[derive(Debug, Default)]
struct Tail(VecDeque<u8>);

impl Tail {
    fn add(&mut self, bytes: &[u8]) {
        self.0.extend(&bytes[bytes.len().saturating_sub(TAIL)..]);
        self.0.drain(..self.0.len().saturating_sub(TAIL));
    }

    /// The bytes as text, starting at the beginning of a character. The text is not longer than the bytes.
    fn text(&self) -> String {
        let bytes: Vec<u8> = self.0.iter().copied().collect();
        // Bytes that continue a character whose beginning was cut off.
        let begins =
            if bytes.len() < TAIL { 0 } else { bytes.iter().take(3).take_while(|byte| **byte & 0xc0 == 0x80).count() };
        String::from_utf8_lossy(&bytes[begins..]).trim().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_long_story_is_kept_in_whole_characters() {
        let mut tail = Tail::default();
        tail.add(b"short\n");
        assert_eq!(tail.text(), "short");
        for _ in 0..400 {
            tail.add("ä€".as_bytes());
        }
        tail.add(b"the end\n");
        let text = tail.text();
        assert!(text.len() <= TAIL && text.ends_with("€the end") && !text.contains('\u{fffd}'), "{text}");
    }

    #[test]
    fn the_output_of_a_step_is_what_a_shell_would_take() {
        assert_eq!(finished(b"held 3\neuros\n\n".to_vec()), Ok(Output::from("held 3\neuros")));
        // The command has had its effect, so this is no rejection.
        assert!(matches!(finished(vec![b'x'; OUTPUT + 1]), Err(TaskError::Retry { .. })));
    }

    #[test]
    fn a_code_needs_an_exit_code_that_is_a_failure() {
        for wrong in ["7", "7=", "0=FINE", "256=X", "x=Y"] {
            assert!(named_exit(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_exit_code_says_what_becomes_of_the_message() {
        let codes = [named_exit("7=GATEWAY_503").unwrap()];
        let ended = |code: i32| judge(ExitStatus::from_raw(code << 8), &codes, "why".to_owned());
        assert_eq!(ended(0), Ok(()));
        assert_eq!(ended(1), Err(TaskError::retry("EXIT_1", "why")));
        assert_eq!(ended(7), Err(TaskError::retry("GATEWAY_503", "why")));
        assert_eq!(ended(PERMANENT), Err(TaskError::permanent("EXIT_65", "why")));
        // A shell also says this if only its last command was not found: the others may have had their effect.
        assert_eq!(ended(127), Err(TaskError::retry("EXIT_127", "why")));
        let killed = judge(ExitStatus::from_raw(9), &codes, String::new());
        assert_eq!(killed, Err(TaskError::retry("SIGNAL_9", "")));
        assert_eq!(ended(137), Err(TaskError::retry("SIGNAL_9", "why")));
    }
}
