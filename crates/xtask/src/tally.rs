//! The counted results of tests.

/// The counted results.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// Tests that ran and passed.
    pub(crate) passed: u64,
    /// Tests that failed, and test programs that crashed.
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

    /// Whether no test failed, and none was skipped.
    pub(crate) fn is_clean(&self) -> bool {
        self.failed == 0 && self.skipped == 0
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
