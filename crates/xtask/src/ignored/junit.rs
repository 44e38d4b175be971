//! Reads the results of a run from nextest's JUnit report.

use std::time::Duration;

use roxmltree::{Document, Node};

use crate::tally::Tally;

/// The most lines that the summary repeats of what a failed test said.
const EXCERPT: usize = 30;

/// How one test ended.
#[derive(Debug)]
pub(super) struct Outcome {
    /// The id of its program, and its own name.
    pub(super) name: String,
    pub(super) took: Duration,
    failure: Option<String>,
}

impl Outcome {
    pub(super) fn tally(&self) -> Tally {
        match &self.failure {
            Some(reason) => Tally::failure(format!(
                "{}
    {reason}",
                self.name
            )),
            None => Tally { passed: 1, ..Tally::default() },
        }
    }
}

pub(super) fn read(xml: &str) -> Result<Vec<Outcome>, String> {
    let report = Document::parse(xml).map_err(|error| format!("expected a JUnit report of nextest, but {error}"))?;
    Ok(report.descendants().filter(|node| node.has_tag_name("testcase")).map(outcome).collect())
}

fn outcome(case: Node<'_, '_>) -> Outcome {
    let failure =
        case.children().find(|child| ["failure", "error"].contains(&child.tag_name().name())).map(|failure| {
            let said = failure.text().unwrap_or_default().lines().take_while(|line| *line != "stack backtrace:");
            failure.attribute("type").into_iter().chain(said.take(EXCERPT)).collect::<Vec<_>>().join("\n    ")
        });
    let [program, name, seconds] = ["classname", "name", "time"].map(|name| case.attribute(name).unwrap_or_default());
    Outcome {
        name: format!("{} {name}", program.trim_start_matches("ticketrail-")),
        took: Duration::try_from_secs_f64(seconds.parse().unwrap_or_default()).unwrap_or_default(),
        failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPORT: &str = r#"<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="nextest-run"><testsuite name="ticketrail-core::rules">
  <testcase name="passes" classname="ticketrail-core::rules" time="1.500"></testcase>
  <testcase name="panics" classname="ticketrail-core::rules" time="0.1"><failure type="test failure">left &lt; right
stack backtrace:
   0: unwind</failure></testcase>
  <testcase name="hangs" classname="ticketrail-core::rules" time="300"><failure type="test timeout"/></testcase>
  <testcase name="leaks" classname="ticketrail-core::rules" time="5"><error type="leaked handles"/></testcase>
</testsuite></testsuites>"#;

    fn tally() -> Tally {
        let mut all = Tally::default();
        read(REPORT).expect("a report").iter().for_each(|outcome| all.add(outcome.tally()));
        all
    }

    #[test]
    fn a_panic_a_timeout_and_a_process_left_behind_fail_with_their_reasons() {
        let failures = [
            "core::rules panics\n    test failure\n    left < right",
            "core::rules hangs\n    test timeout",
            "core::rules leaks\n    leaked handles",
        ];
        assert_eq!(tally(), Tally { passed: 1, failed: 3, skipped: 0, failures: failures.map(String::from).into() });
    }

    #[test]
    fn a_test_has_its_name_and_its_time() {
        let first = read(REPORT).expect("a report").remove(0);
        assert_eq!((first.name.as_str(), first.took), ("core::rules passes", Duration::from_millis(1500)));
    }

    #[test]
    fn a_report_that_is_cut_short_is_an_error() {
        assert!(read(&REPORT[..REPORT.len() / 2]).is_err());
    }
}
