//! `rail work --exec`: runs a command for a message, and translates its exit code.

use std::collections::VecDeque;
use std::io;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use parking_lot::Mutex;
use tempfile::NamedTempFile;
use ticketrail_client::{Output, Task, TaskContext, TaskError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{ChildStderr, ChildStdin, ChildStdout};
use tokio::time::timeout;

use super::environment::Environment;
use super::{OUTPUT, TEXT, metadata, vouched};
use crate::output::{self, Format};
use crate::process_group::{Cause, Children, Ended, Group, Timing, Witness, gate};

/// With this exit code, a command rejects its message for good. It is `EX_DATAERR` of sysexits.h.
const PERMANENT: i32 = 65;
/// With this exit code, a command says that a dependency is unavailable. It is `EX_UNAVAILABLE` of sysexits.h.
const UNAVAILABLE: i32 = 69;
/// How much of the end of a command's stderr is kept, in bytes.
const TAIL: usize = TEXT;
/// How long its output is still read after the command has ended. A process that has left its group may keep it open.
const LAST_WORDS: Duration = Duration::from_millis(200);
/// A command is killed when a tenth of its lease is left, or this much of a long one.
const KILLED_WITHIN: Duration = Duration::from_secs(1);
/// The code of a command that was told to stop. The worker settles its message by the reason for that.
pub(super) const STOPPED: &str = "STOPPED";

/// The command of a worker.
pub(super) struct Exec {
    pub(super) command: String,
    /// The failures that have a code of their own.
    pub(super) codes: Vec<(i32, String)>,
    /// The exit codes that say that no attempt had an effect.
    pub(super) no_effect: Vec<u16>,
    pub(super) grace: Duration,
    pub(super) format: Format,
    pub(super) children: Children,
    pub(super) witness: Witness,
}

impl Exec {
    /// Runs the command for one message. When this returns, its process group is gone.
    pub(super) async fn run(&self, task: Task, context: &TaskContext) -> Result<Output, TaskError> {
        let who = format!("{}: ", task.message.id);
        let lease = context.lease_ends().saturating_duration_since(Instant::now());
        let kill_within = (lease / 10).min(KILLED_WITHIN);
        let term_within = (lease / 3).min(kill_within.saturating_add(self.grace));
        let timing = Timing { grace: self.grace, term_within, kill_within };

        let undone = task.saga.as_ref().filter(|step| step.undo).map(|step| step.step.as_str());
        let mut environment = Environment::new(metadata::of(&task, context), undone)?;
        let (group, child, _omitted) = self.spawn(&task, &mut environment)?;
        let no_pipe = |error| no_command(format!("expected pipes to the command, but {error}"));
        let stdin = child.stdin.map(ChildStdin::from_std).transpose().map_err(no_pipe)?;
        let stdout = child.stdout.map(ChildStdout::from_std).transpose().map_err(no_pipe)?;
        let stderr = child.stderr.map(ChildStderr::from_std).transpose().map_err(no_pipe)?;
        let (tail, output) = (Mutex::new(Tail::default()), Mutex::new(Vec::new()));
        let pipes = async {
            if let Some(warning) = environment.warning() {
                output::say(format!("{who}{warning}"));
            }
            tokio::join!(feed(stdin, &task.message.body), collect(stdout, &output), listen(stderr, &tail))
        };
        let stop = futures::stream::once(async {
            context.stop_requested().await;
            Signal::SIGTERM
        });
        let mut pipes = std::pin::pin!(pipes);
        let mut ended = std::pin::pin!(group.supervise(&who, timing, || context.lease_ends(), stop));
        let Ended { status, cause } = tokio::select! {
            // So the guard hears of the group before its gate opens.
            biased;
            ended = &mut ended => {
                // If it takes longer, the output so far is enough.
                let _ = timeout(LAST_WORDS, &mut pipes).await;
                ended
            }
            _ = &mut pipes => ended.await,
        };
        let said = tail.lock().text();
        // The exit code of a command that was told to end does not say whether its work is done.
        match cause {
            Some(Cause::Stop) => Err(TaskError::retry(STOPPED, said)),
            Some(Cause::Lease) => Err(TaskError::retry("LEASE_LOST", "the command was ended before its lease ran out")),
            None if self.witness.was_signalled().await => {
                context.request_stop();
                Err(TaskError::retry(STOPPED, said))
            }
            None => {
                let vouches = self.no_effect.iter().any(|exit| status.code() == Some((*exit).into()));
                judge(status, &self.codes, said).map_err(|error| vouched(error, vouches, context))?;
                finished(std::mem::take(&mut *output.lock()))
            }
        }
    }

    /// Starts the command, with as much in its environment as the system takes.
    fn spawn(
        &self,
        task: &Task,
        environment: &mut Environment,
    ) -> Result<(Group, Child, Option<NamedTempFile>), TaskError> {
        // An undo has no output.
        let has_output = task.saga.as_ref().is_some_and(|step| !step.undo);
        // This is about one message, which must not be held for ever.
        let unfit = |what, error| TaskError::retry("ENVIRONMENT", format!("expected {what}, but {error}"));
        loop {
            let stdout = match self.format {
                _ if has_output => Stdio::piped(),
                Format::Table => Stdio::inherit(),
                // A program reads stdout, and expects the summary alone.
                Format::Json | Format::Jsonl => io::stderr().into(),
            };
            let mut command = Command::new("sh");
            command
                .args(["-c", &gate::in_shell(&self.command)])
                .stdin(Stdio::piped())
                .stdout(stdout)
                .stderr(Stdio::piped());
            let omitted = environment.set(&mut command);
            let omitted = omitted.map_err(|error| unfit("a temporary file for what no variable can hold", error))?;
            match self.children.spawn(&mut command) {
                Ok((group, child)) => return Ok((group, child, omitted)),
                Err(error) if error.kind() != io::ErrorKind::ArgumentListTooLong => {
                    return Err(no_command(format!("expected to run sh, but {error}")));
                }
                Err(_) if environment.shrink() => {}
                Err(error) => return Err(unfit("an environment that the system takes", error)),
            }
        }
    }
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
        return Err(TaskError::unsendable_output(text));
    }
    // As a shell does with `$(…)`.
    while output.last() == Some(&b'\n') {
        output.pop();
    }
    Ok(Output::from(output))
}

/// Reads `EXIT=CODE`.
pub(super) fn named_exit(text: &str) -> Result<(i32, String), String> {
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
            Err(TaskError::unavailable("the command reported that it is unavailable"))
        }
        (Some(UNAVAILABLE), _) => Err(TaskError::unavailable(said)),
        (Some(exit), _) => Err(TaskError::retry(name(exit), said)),
        (None, signal) => Err(TaskError::retry(format!("SIGNAL_{}", signal.unwrap_or(0)), said)),
    }
}

/// Writes the body to the command's stdin. The command may ignore it.
async fn feed(stdin: Option<ChildStdin>, body: &[u8]) {
    if let Some(mut stdin) = stdin
        && stdin.write_all(gate::OPEN).await.is_ok()
    {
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
