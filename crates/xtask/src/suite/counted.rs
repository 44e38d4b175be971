//! Runs one test program, and counts its results.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use crate::libtest::{Reader, Tally};

/// The most lines that wait to be shown.
const LINES_WAITING: usize = 1024;

/// Runs `command`, shows its output on `out` as it comes, and counts the results. After `command` has ended, it waits
/// at most `stragglers` until the output is closed.
pub(super) fn counted(
    command: &mut Command,
    out: &mut dyn Write,
    mut reader: Reader,
    stragglers: Duration,
) -> Result<Tally, String> {
    let mut child = command
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| format!("expected to start {command:?}, but it failed: {error}"))?;
    let output = child.stdout.take().ok_or("expected the output of the tests, but it has none")?;
    let ended = follow(&mut child, output, stragglers, |line| show(out, &reader.line(&line)))?;
    let mut tally = reader.finish(ended.status.success());
    if ended.left_open {
        eprintln!("expected all processes of the tests to have ended, but one still holds their output open");
        tally.failed += 1;
    }
    Ok(tally)
}

/// How a program ended.
pub(crate) struct Ended {
    pub(crate) status: ExitStatus,
    /// Whether it left a process behind that holds its output open.
    pub(crate) left_open: bool,
}

/// Gives each line of `output` to `each`, until `child` has ended. Then it waits at most `stragglers` until `output` is closed.
pub(crate) fn follow(
    child: &mut Child,
    output: impl Read + Send + 'static,
    stragglers: Duration,
    mut each: impl FnMut(String) -> Result<(), String>,
) -> Result<Ended, String> {
    let lines = lines_of(output);
    let mut ended: Option<Instant> = None;
    let left_open = loop {
        match lines.recv_timeout(Duration::from_millis(100)) {
            Ok(line) => each(line)?,
            Err(RecvTimeoutError::Disconnected) => break false,
            Err(RecvTimeoutError::Timeout) => {
                let exited = child.try_wait().map_err(|error| format!("expected to ask for the tests, but {error}"))?;
                if exited.is_some() && ended.get_or_insert_with(Instant::now).elapsed() > stragglers {
                    break true;
                }
            }
        }
    };
    let status = child.wait().map_err(|error| format!("expected the tests to end, but waiting failed: {error}"))?;
    Ok(Ended { status, left_open })
}

/// Reads lines in a separate thread, so that a process that was left behind cannot block this one for ever.
fn lines_of(output: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, receiver) = sync_channel(LINES_WAITING);
    std::thread::spawn(move || {
        let mut input = BufReader::new(output);
        let mut bytes = Vec::new();
        loop {
            bytes.clear();
            match input.read_until(b'\n', &mut bytes) {
                Ok(0) | Err(_) => return,
                Ok(_) => {}
            }
            let line = String::from_utf8_lossy(&bytes);
            if sender.send(line.trim_end_matches(['\n', '\r']).to_owned()).is_err() {
                return;
            }
        }
    });
    receiver
}

fn show(out: &mut dyn Write, lines: &[String]) -> Result<(), String> {
    for line in lines {
        writeln!(out, "{line}").map_err(|error| format!("expected to write to the terminal, but {error}"))?;
    }
    out.flush().map_err(|error| format!("expected to write to the terminal, but {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The shown lines and the counted results for `script`. The lines do not go to stdout, because the results of
    /// these tests are counted there.
    fn shell(script: &str) -> (String, (u64, u64, u64)) {
        let mut shown = Vec::new();
        let mut command = Command::new("sh");
        let tally = counted(command.args(["-c", script]), &mut shown, Reader::new(false), Duration::from_millis(200));
        (String::from_utf8(shown).expect("text"), tally.expect("a shell runs").counts())
    }

    const PASSED: &str =
        "test result: ok. 1 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.00s";

    #[test]
    fn the_output_of_a_real_process_is_counted() {
        let (shown, tally) = shell(&format!("echo 'running 1 test'; echo '{PASSED}'"));
        assert_eq!(shown, format!("running 1 test\n{PASSED}\n"));
        assert_eq!(tally, (1, 0, 0));
    }

    #[test]
    fn a_build_that_fails_is_one_failure() {
        assert_eq!(shell("exit 101").1, (0, 1, 0));
    }

    #[test]
    fn a_process_left_behind_ends_the_wait_and_is_a_failure() {
        let begun = Instant::now();
        let (shown, tally) = shell(&format!("sleep 4 & echo '{PASSED}'; exit 0"));
        assert_eq!(shown, format!("{PASSED}\n"));
        assert_eq!(tally, (1, 1, 0));
        assert!(begun.elapsed() < Duration::from_secs(4), "{:?}", begun.elapsed());
    }
}
