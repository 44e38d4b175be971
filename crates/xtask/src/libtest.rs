//! Reads the output of `cargo test` line by line, decides what to show, and counts the results.
//!
//! The tests run with `--show-output`, so that a skipped test shows its reason although it passed. The output of other
//! passing tests is left out.

/// If a test cannot run, it prints a line that begins with this.
const SKIPPED: &str = "skipped:";

/// The most lines that the summary repeats of what a failed test said.
const EXCERPT: usize = 30;

/// The counted results.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// Tests that ran and passed.
    pub(crate) passed: u64,
    /// Tests that failed, skipped tests if skips are not allowed, and test programs that crashed.
    pub(crate) failed: u64,
    /// Tests that could not run on this machine.
    pub(crate) skipped: u64,
    /// For each failed test its name and why it failed.
    pub(crate) failures: Vec<String>,
}

impl Tally {
    /// One failure, with its reason.
    pub(crate) fn failure(reason: String) -> Tally {
        Tally { failed: 1, failures: vec![reason], ..Tally::default() }
    }

    /// Adds the results of another run.
    pub(crate) fn add(&mut self, other: Tally) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
        self.failures.extend(other.failures);
    }

    /// The same, with `name` before each failure.
    pub(crate) fn of(mut self, name: &str) -> Tally {
        self.failures.iter_mut().for_each(|failure| failure.insert_str(0, &format!("{name}: ")));
        self
    }

    /// How many tests passed, failed and were skipped.
    #[cfg(test)]
    pub(crate) fn counts(&self) -> (u64, u64, u64) {
        (self.passed, self.failed, self.skipped)
    }
}

/// Reads the output of `cargo test`, line by line.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    /// Whether a skipped test counts as a failure.
    strict: bool,
    /// Whether it is fine if all results say that there is no test.
    may_be_empty: bool,
    /// Whether any test program has reported its result.
    reported: bool,
    passed: u64,
    failed: u64,
    skipped: u64,
    /// Whether a test program has started and not reported its result yet.
    running: bool,
    died: u64,
    section: Section,
    block: Vec<String>,
    failures: Vec<String>,
}

/// The section of a test program's output.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Section {
    #[default]
    Progress,
    /// The output of passing tests.
    Successes,
    /// The list of passing tests after that.
    SuccessNames,
    /// The output of failed tests.
    Failures,
    /// The list of failed tests after that.
    FailureNames,
}

impl Reader {
    /// A new reader. With `strict`, skipped tests count as failures.
    pub(crate) fn new(strict: bool) -> Reader {
        Reader { strict, ..Reader::default() }
    }

    /// The same reader, for a run that may have no test. It must still report that.
    pub(crate) fn or_empty(self) -> Reader {
        Reader { may_be_empty: true, ..self }
    }

    /// Reads one line, without its line end. Returns the lines to show.
    pub(crate) fn line(&mut self, raw: &str) -> Vec<String> {
        let line = without_colours(raw);
        if let Some((passed, failed)) = result_counts(&line) {
            let mut shown = self.close_block();
            self.passed += passed;
            self.failed += failed;
            self.running = false;
            self.reported = true;
            self.section = Section::Progress;
            shown.push(raw.to_owned());
            return shown;
        }
        if is_start(&line) {
            let mut shown = self.close_block();
            if self.running {
                self.lose_program();
            }
            self.running = true;
            self.section = Section::Progress;
            shown.push(raw.to_owned());
            return shown;
        }
        match (self.section, line.as_str()) {
            (Section::Progress, "successes:") => {
                self.section = Section::Successes;
                Vec::new()
            }
            (Section::Successes, "successes:") => {
                self.section = Section::SuccessNames;
                self.close_block()
            }
            (Section::Progress | Section::Successes | Section::SuccessNames, "failures:") => {
                let mut shown = self.close_block();
                self.section = Section::Failures;
                shown.push(raw.to_owned());
                shown
            }
            (Section::Successes, _) => {
                let shown = if is_block_head(&line) { self.close_block() } else { Vec::new() };
                self.block.push(raw.to_owned());
                shown
            }
            (Section::SuccessNames, _) => Vec::new(),
            (Section::Failures, _) => {
                if is_block_head(&line) || line == "failures:" {
                    self.close_failure();
                }
                if line == "failures:" {
                    self.section = Section::FailureNames;
                } else {
                    self.block.push(line);
                }
                vec![raw.to_owned()]
            }
            (Section::Progress, _) => {
                // The test has its own harness, or it bypasses the capture of its output.
                self.skipped += u64::from(line.starts_with(SKIPPED));
                vec![raw.to_owned()]
            }
            (Section::FailureNames, _) => vec![raw.to_owned()],
        }
    }

    /// A test program has ended without a result.
    fn lose_program(&mut self) {
        self.died += 1;
        self.failures.push("a test program that ended without a result; look for `error:` above".to_owned());
    }

    /// Ends the reading. `fine` is whether cargo succeeded. If cargo failed and no test did, the build itself counts as
    /// one failure. The same applies if there was nothing to count, but see [`Reader::or_empty`].
    pub(crate) fn finish(mut self, fine: bool) -> Tally {
        let _ = self.close_block();
        if self.running {
            self.lose_program();
        }
        let mut failed = self.failed + self.died;
        let counted = self.passed > 0 || (self.may_be_empty && self.reported);
        if failed == 0 && !(fine && counted) {
            failed = 1;
        }
        if self.strict {
            failed += self.skipped;
        }
        Tally {
            passed: self.passed.saturating_sub(self.skipped),
            failed,
            skipped: self.skipped,
            failures: self.failures,
        }
    }

    /// Ends the output of one failed test, and keeps its name and its reason.
    fn close_failure(&mut self) {
        let block = std::mem::take(&mut self.block);
        let Some(head) = block.iter().position(|line| is_block_head(line)) else { return };
        let (name, said) = (&block[head], &block[head + 1..]);
        let name = name.trim_start_matches("---- ").trim_end_matches(" stdout ----");
        let reason = said.iter().position(|line| line.contains(" panicked at ") || line.starts_with("Error: "));
        let said = &said[reason.unwrap_or(said.len().saturating_sub(EXCERPT))..];
        let shown = said.iter().take(EXCERPT).take_while(|line| *line != "stack backtrace:");
        let text: Vec<&str> = std::iter::once(name).chain(shown.map(String::as_str)).collect();
        self.failures.push(text.join("\n    ").trim_end().to_owned());
    }

    /// Ends the output of one passing test. It is shown only if the test was skipped.
    fn close_block(&mut self) -> Vec<String> {
        let block = std::mem::take(&mut self.block);
        if block.iter().any(|line| without_colours(line).starts_with(SKIPPED)) {
            self.skipped += 1;
            block
        } else {
            Vec::new()
        }
    }
}

/// Reads a line such as `test result: ok. 3 passed; 0 failed; …` as (3, 0).
fn result_counts(line: &str) -> Option<(u64, u64)> {
    let rest = line.strip_prefix("test result: ")?;
    let rest = rest.strip_prefix("ok. ").or_else(|| rest.strip_prefix("FAILED. "))?;
    let mut parts = rest.split("; ");
    let passed = parts.next()?.strip_suffix(" passed")?.parse().ok()?;
    let failed = parts.next()?.strip_suffix(" failed")?.parse().ok()?;
    parts.next()?.strip_suffix(" ignored")?;
    Some((passed, failed))
}

/// Whether a line is like `running 3 tests`.
fn is_start(line: &str) -> bool {
    let Some(rest) = line.strip_prefix("running ") else { return false };
    let Some(count) = rest.strip_suffix(" tests").or_else(|| rest.strip_suffix(" test")) else { return false };
    !count.is_empty() && count.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether a line is like `---- some::test stdout ----`.
fn is_block_head(line: &str) -> bool {
    line.starts_with("---- ") && line.ends_with(" stdout ----")
}

/// Removes terminal colours from `line`.
fn without_colours(line: &str) -> String {
    let mut text = String::with_capacity(line.len());
    let mut chars = line.chars();
    while let Some(char) = chars.next() {
        if char != '\u{1b}' {
            text.push(char);
            continue;
        }
        match chars.next() {
            // A control sequence ends with its first letter. Other escape sequences have one more character.
            Some('[') => {
                chars.by_ref().find(char::is_ascii_alphabetic);
            }
            Some('(') => {
                chars.next();
            }
            Some(_) | None => {}
        }
    }
    text
}

#[cfg(test)]
mod tests;
