//! What this node remembers of archivers: how far they are, and who has read the log. All of it is lost at a restart.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_core::Timestamp;

use crate::system::clock::Instant;

/// For this long, a report is not replaced by one that is further behind. Two archivers may run, and one of them may be failing.
const CURRENT: Duration = Duration::from_secs(30);
/// After this long without a report, archiving is taken to have been turned off.
const FORGET: Duration = Duration::from_secs(24 * 3_600);
/// A reader of the log counts as new this often.
const READER: Duration = Duration::from_secs(24 * 3_600);

/// How far the log is archived.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArchiveReport {
    /// All that was acknowledged before this time can be restored. `None`: nothing can yet.
    pub until: Option<Timestamp>,
    /// What keeps the archiver from working. Empty: nothing.
    pub problem: String,
}

impl ArchiveReport {
    /// A report with these fields.
    pub fn new(until: Option<Timestamp>, problem: String) -> Self {
        Self { until, problem }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Archivers {
    report: Mutex<Option<(ArchiveReport, Instant)>>,
    readers: Mutex<BTreeMap<String, Instant>>,
}

impl Archivers {
    pub(crate) fn note(&self, report: ArchiveReport, now: Instant) {
        let mut kept = self.report.lock();
        if kept.as_ref().is_none_or(|(old, at)| report.until >= old.until || now - *at > CURRENT) {
            *kept = Some((report, now));
        }
    }

    /// The report, with its age.
    pub(crate) fn report(&self, now: Instant) -> Option<(ArchiveReport, Duration)> {
        self.report.lock().clone().map(|(report, at)| (report, now - at)).filter(|(_, age)| *age < FORGET)
    }

    pub(crate) fn is_new_reader(&self, reader: String, now: Instant) -> bool {
        let mut readers = self.readers.lock();
        readers.retain(|_, since| now - *since < READER);
        let known = readers.len();
        readers.entry(reader).or_insert(now);
        readers.len() > known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_archiver_does_not_hide_one_that_works() {
        let (archivers, start) = (Archivers::default(), Instant::now());
        let works = ArchiveReport::new(Some(Timestamp(9)), String::new());
        let fails = ArchiveReport::new(Some(Timestamp(5)), "store".to_owned());
        archivers.note(works.clone(), start);
        archivers.note(fails.clone(), start + CURRENT);
        assert_eq!(archivers.report(start + CURRENT), Some((works, CURRENT)));
        archivers.note(fails.clone(), start + 2 * CURRENT);
        assert_eq!(archivers.report(start + 2 * CURRENT), Some((fails, Duration::ZERO)));
        assert_eq!(archivers.report(start + 2 * CURRENT + FORGET), None);
    }

    #[test]
    fn a_reader_is_new_once_a_day() {
        let (archivers, start) = (Archivers::default(), Instant::now());
        let is_new = |reader: &str, after| archivers.is_new_reader(reader.to_owned(), start + after);
        let seen = [is_new("a", Duration::ZERO), is_new("a", CURRENT), is_new("b", CURRENT), is_new("a", READER)];
        assert_eq!(seen, [true, false, true, true]);
    }
}
