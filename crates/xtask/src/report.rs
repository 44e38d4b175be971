//! The steps of a run, their times, and the summary line.

use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use crate::files;
use crate::tally::Tally;
use crate::workspace::succeeds;

/// The results of a run so far.
#[derive(Debug)]
pub(crate) struct Report {
    begun: Instant,
    steps: Vec<Step>,
    tally: Tally,
}

#[derive(Debug)]
struct Step {
    name: String,
    took: Duration,
    /// Why it failed.
    problem: Option<String>,
    /// The times of its parts, the longest first.
    parts: Vec<(String, Duration)>,
}

/// A part that takes less time than this is not listed.
const WORTH_LISTING: Duration = Duration::from_secs(5);

impl Default for Report {
    fn default() -> Self {
        Self { begun: Instant::now(), steps: Vec::new(), tally: Tally::default() }
    }
}

impl Report {
    /// Runs a step, and returns its result. If it fails, the run goes on.
    pub(crate) fn step<T>(&mut self, name: &str, work: impl FnOnce() -> Result<T, String>) -> Option<T> {
        eprintln!("== {name}");
        let start = Instant::now();
        let result = work();
        let problem = result.as_ref().err().cloned();
        if let Some(problem) = &problem {
            eprintln!("{name}: {problem}");
        }
        self.steps.push(Step { name: name.to_owned(), took: start.elapsed(), problem, parts: Vec::new() });
        result.ok()
    }

    /// Notes where the time of the last step went. Its parts may have run side by side.
    pub(crate) fn break_down(&mut self, mut parts: Vec<(String, Duration)>) {
        parts.retain(|(_, took)| *took >= WORTH_LISTING);
        parts.sort_by_key(|(_, took)| std::cmp::Reverse(*took));
        if let Some(step) = self.steps.last_mut() {
            step.parts = parts.into_iter().map(|(name, took)| (format!("  {name}"), took)).collect();
        }
    }

    /// Adds the steps of a report that was made beside this one.
    pub(crate) fn add(&mut self, other: Report) {
        self.steps.extend(other.steps);
        self.tally.add(other.tally);
    }

    /// Runs a step that is a single command, beside others. Its output is shown only if it fails.
    pub(crate) fn quiet_command(&mut self, name: &str, command: &mut Command) -> Option<()> {
        self.step(name, || files::output(command).map(drop))
    }

    /// Runs a step that is a single command.
    pub(crate) fn command(&mut self, name: &str, command: &mut Command) -> Option<()> {
        self.step(name, || succeeds(command))
    }

    /// Runs a command that counts as one test.
    pub(crate) fn campaign(&mut self, name: &str, command: &mut Command) {
        self.tally.passed += u64::from(self.command(name, command).is_some());
    }

    /// Runs a step that runs tests.
    pub(crate) fn tests(&mut self, name: &str, work: impl FnOnce() -> Result<Tally, String>) {
        let mut tally = Tally::default();
        self.step(name, || {
            tally = work()?;
            if tally.failed == 0 { Ok(()) } else { Err(format!("{} failed", tally.failed)) }
        });
        // Each failed test is counted already, so the step does not count as one more failure.
        if tally.failed > 0
            && let Some(step) = self.steps.last_mut()
        {
            step.problem = None;
        }
        self.tally.add(tally);
    }

    /// Prints the time of each step, why each failed test and each failed step failed, and the number of skipped tests. The last line is `N passed, N failed`.
    pub(crate) fn finish(self) -> ExitCode {
        let (text, failed) = self.summary();
        println!("{text}");
        if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    /// For a command that prints no summary: the reason of each failure.
    pub(crate) fn into_result(self) -> Result<(), String> {
        let steps = self.steps.into_iter().filter_map(|step| step.problem);
        let problems: Vec<String> = steps.chain(self.tally.failures).collect();
        if problems.is_empty() && self.tally.failed == 0 { Ok(()) } else { Err(problems.join("\n")) }
    }

    fn summary(&self) -> (String, u64) {
        let mut text = String::from("\n");
        let parts = self.steps.iter().flat_map(|step| &step.parts).map(|(name, _)| name);
        let width = self.steps.iter().map(|step| &step.name).chain(parts).map(String::len).max().unwrap_or_default();
        let line = |name: &str, took: Duration, verdict: &str| {
            format!("{name:width$}  {:>7.1} s{verdict}\n", took.as_secs_f64())
        };
        for step in &self.steps {
            let verdict = if step.problem.is_none() { "" } else { "  FAILED" };
            text.push_str(&line(&step.name, step.took, verdict));
            text.extend(step.parts.iter().map(|(name, took)| line(name, *took, "")));
        }
        text.push_str(&line("in all", self.begun.elapsed(), ""));
        // CI may keep only the end of a long output.
        for failure in &self.tally.failures {
            text.push_str(&format!("\nFAILED {failure}\n"));
        }
        for step in &self.steps {
            if let Some(problem) = &step.problem {
                text.push_str(&format!("\nFAILED {}: {problem}\n", step.name));
            }
        }
        if self.tally.skipped > 0 {
            text.push_str(&format!("{} skipped, see `skipped:` above\n", self.tally.skipped));
        }
        let failed = self.tally.failed + self.steps.iter().filter(|step| step.problem.is_some()).count() as u64;
        text.push_str(&format!("{} passed, {failed} failed", self.tally.passed));
        (text, failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_step_counts_once_and_the_last_line_stands_alone() {
        let mut report = Report::default();
        report.step("fmt", || Err::<(), _>("crooked".to_owned()));
        report.step("arrows", || Ok(()));
        report.tests("tests", || {
            let failures = vec!["acks\n    assertion failed".to_owned()];
            Ok(Tally { passed: 7, failed: 2, skipped: 1, failures })
        });
        let (text, failed) = report.summary();
        assert_eq!(failed, 3);
        assert_eq!(text.lines().last(), Some("7 passed, 3 failed"));
        assert!(text.lines().any(|line| line.starts_with("fmt ") && line.ends_with("FAILED")), "{text}");
        assert!(text.contains("1 skipped"), "{text}");
        assert!(text.contains("FAILED fmt: crooked\n"), "{text}");
        let after_the_times = text.split_once("in all").unwrap().1;
        assert!(after_the_times.contains("FAILED acks\n    assertion failed\n"), "{text}");
    }

    #[test]
    fn without_a_summary_failed_steps_and_failed_tests_are_the_error() {
        let mut report = Report::default();
        report.tests("toolchains", || Ok(Tally { skipped: 1, ..Tally::default() }));
        assert_eq!(report.into_result(), Ok(()));
        let mut report = Report::default();
        report.step("fmt", || Err::<(), _>("crooked".to_owned()));
        report.tests("lint", || Ok(Tally::failure("unused".to_owned())));
        assert_eq!(report.into_result(), Err("crooked\nunused".to_owned()));
    }

    #[test]
    fn the_longest_parts_of_a_step_stand_below_it() {
        let mut report = Report::default();
        report.step("tests", || Ok(()));
        let parts = [("quick", 1), ("slow", 20), ("slowest", 300)];
        report.break_down(parts.map(|(name, seconds)| (name.to_owned(), Duration::from_secs(seconds))).to_vec());
        let (text, _) = report.summary();
        assert!(text.contains(" s\n  slowest    300.0 s\n  slow        20.0 s\nin all "), "{text}");
    }

    #[test]
    fn tests_that_could_not_run_count_as_a_failure() {
        let mut report = Report::default();
        report.tests("tests", || Err("no cargo".to_owned()));
        assert_eq!(report.summary().1, 1);
    }
}
