//! Runs the programs that build and test the SDKs, and counts what those report that end with `N passed, N failed`.

use std::process::Command;
use std::time::Duration;

use super::follow::follow;
use crate::tally::Tally;

/// How long the output may stay open after a program has ended. If it takes longer, it has left a process behind.
const STRAGGLERS: Duration = Duration::from_secs(5);

/// The most lines that the summary repeats of a program that failed.
const EXCERPT: usize = 40;

/// What stands in a line that reports a failure: in the conformance suite, Go, pytest, Node and Maven.
const FAILURE_MARKS: [&str; 4] = ["FAIL", "not ok ", "✖ ", "[ERROR]"];

/// How many lines after such a line are taken to explain it.
const EXPLANATION: usize = 4;

/// A program that has ended.
pub(crate) struct Ran {
    /// Its stdout and stderr.
    pub(crate) lines: Vec<String>,
    /// How it ended, if not well.
    problem: Option<String>,
}

impl Ran {
    /// Runs `command`, and gives each line to `show` as it comes.
    pub(crate) fn of(command: Command, show: impl Fn(&str)) -> Ran {
        let mut lines = Vec::new();
        let problem = Ran::run(command, |line| {
            show(&line);
            lines.push(line);
        });
        Ran { lines, problem: problem.err() }
    }

    fn run(mut command: Command, each: impl FnMut(String)) -> Result<(), String> {
        let program = command.get_program().display().to_string();
        let failed = |error| format!("expected to start {program}, but it failed: {error}");
        let (output, input) = std::io::pipe().map_err(failed)?;
        let mut child = command.stdout(input.try_clone().map_err(failed)?).stderr(input).spawn().map_err(failed)?;
        // It holds the pipe open.
        drop(command);
        let ended = follow(&mut child, output, STRAGGLERS, each)?;
        if !ended.status.success() {
            return Err(format!("expected {program} to succeed, but it ended with {}", ended.status));
        }
        if ended.left_open {
            return Err(format!("expected all processes of {program} to have ended, but one holds its output open"));
        }
        Ok(())
    }

    /// Fails unless it ended well.
    pub(crate) fn succeeded(&self) -> Result<(), String> {
        self.problem.as_ref().map_or(Ok(()), |problem| Err(self.explain(problem)))
    }

    /// Its results. A run without any counts as one failure, and so does a bad end without a failed test. So does each
    /// skipped test.
    pub(crate) fn tally(&self) -> Tally {
        let [passed, failed, skipped] = self.lines.iter().rev().find_map(|line| counts(line)).unwrap_or_default();
        let failed = failed + skipped;
        let problem = match &self.problem {
            _ if failed > 0 => format!("{failed} failed"),
            Some(problem) => problem.clone(),
            None if passed == 0 => "expected a line `N passed, N failed` with a test that ran, but got none".to_owned(),
            None => return Tally { passed, skipped, ..Tally::default() },
        };
        Tally { passed, failed: failed.max(1), skipped, failures: vec![self.explain(&problem)] }
    }

    /// `problem`, followed by the lines that report failures, or else by the last lines.
    fn explain(&self, problem: &str) -> String {
        let is_failure = |line: &String| FAILURE_MARKS.iter().any(|mark| line.contains(mark));
        let explains = |at: &usize| self.lines[at.saturating_sub(EXPLANATION)..=*at].iter().any(is_failure);
        let mut shown: Vec<usize> = (0..self.lines.len()).filter(explains).take(EXCERPT).collect();
        if shown.is_empty() {
            shown.extend(self.lines.len().saturating_sub(EXCERPT)..self.lines.len());
        }
        let shown = shown.into_iter().map(|at| self.lines[at].as_str());
        [problem].into_iter().chain(shown).collect::<Vec<_>>().join("\n    ")
    }
}

/// Reads `3 passed, 1 failed`, which `, 2 skipped` may follow.
fn counts(line: &str) -> Option<[u64; 3]> {
    let number = |part: &str, word: &str| part.strip_suffix(word)?.parse().ok();
    match line.split(", ").collect::<Vec<_>>()[..] {
        [passed, failed] => Some([number(passed, " passed")?, number(failed, " failed")?, 0]),
        [passed, failed, skipped] => {
            Some([number(passed, " passed")?, number(failed, " failed")?, number(skipped, " skipped")?])
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Ran {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Ran::of(command, |_| {})
    }

    #[test]
    fn the_last_summary_line_counts() {
        let ran = shell("echo '1 passed, 0 failed'; echo '7 passed, 0 failed'; echo 'a late warning' >&2");
        assert_eq!(ran.lines.len(), 3);
        assert_eq!(ran.tally(), Tally { passed: 7, ..Tally::default() });
        assert_eq!(shell("echo '7 passed, 2 failed'; exit 1").tally().counts(), (7, 2, 0));
    }

    #[test]
    fn neither_the_exit_code_nor_the_summary_can_hide_a_failure() {
        for (script, counts) in [
            ("echo '7 passed, 2 failed'", (7, 2, 0)),
            ("echo '7 passed, 0 failed'; exit 1", (7, 1, 0)),
            ("echo '0 passed, 0 failed'", (0, 1, 0)),
            ("echo 'all 7 passed, 0 failed'", (0, 1, 0)),
            ("true", (0, 1, 0)),
        ] {
            let tally = shell(script).tally();
            assert_eq!((tally.counts(), tally.failures.len()), (counts, 1), "{script}");
        }
        assert_eq!(Ran::of(Command::new("/no/such/tasks"), |_| {}).tally().counts(), (0, 1, 0));
    }

    #[test]
    fn a_skip_is_a_failure() {
        let ran = shell("echo '7 passed, 0 failed, 2 skipped'");
        assert_eq!(ran.tally().counts(), (7, 2, 2));
    }

    #[test]
    fn a_failure_is_quoted_with_its_reason() {
        let ran = shell("seq 100; echo 'FAILED go: leases'; echo 'it was lost'; seq 200 300; exit 1");
        let problem = ran.succeeded().expect_err("a failure");
        assert!(problem.ends_with("status: 1\n    FAILED go: leases\n    it was lost\n    200\n    201\n    202"));
        let problem = shell("seq 100; exit 3").succeeded().expect_err("a failure");
        assert!(problem.ends_with("\n    100") && problem.lines().count() == 1 + EXCERPT, "{problem}");
    }
}
