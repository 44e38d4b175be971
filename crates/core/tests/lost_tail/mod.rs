//! A cluster loses the tail of its log, but the workers' inboxes and the partners' ledgers keep all that has happened. Each seed runs
//! one order through faults, cuts the log at a random entry, restores, and follows the runbook. [`judge::Rule`] says what must hold.
//!
//! `TICKETRAIL_CASES` sets the number of seeds, and `TICKETRAIL_SEED` the first. `--nocapture` shows how many sagas need a person.

mod cluster;
mod judge;
mod operator;
#[cfg(feature = "planted")]
mod planted;
mod shapes;
mod shop;
mod story;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use ticketrail_core::query::HaltCause;

use self::story::Story;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

/// Always played: an operator is asked to vouch while an undo has begun, a fallback is charged, or a saga is at its pivot with no
/// step to check, at its start or later.
const RARE_SEEDS: [u64; 4] = [39_820, 84_138, 6_753, 1_381];

/// Which workers have an inbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Inboxes {
    All,
    Some,
    None,
}

/// How many sagas need a person.
#[derive(Default)]
struct Tally {
    marked: u64,
    looked_up: u64,
    causes: BTreeMap<HaltCause, u64>,
    corrected: u64,
}

impl Tally {
    fn add(&mut self, story: &Story) {
        self.marked += u64::from(story.is_marked);
        self.looked_up += u64::from(!story.lookups.is_empty());
        self.corrected += u64::from(story.is_corrected);
        for cause in &story.lookups {
            *self.causes.entry(*cause).or_default() += 1;
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { marked, looked_up, causes, corrected } = self;
        write!(f, "{looked_up} of {marked} marked sagas need a person, {corrected} a correction by hand; {causes:?}")
    }
}

fn seeds() -> Outcome<Range<u64>> {
    let number = |name: &str, usual: u64| std::env::var(name).map_or(Ok(usual), |text| text.parse());
    let first = number("TICKETRAIL_SEED", 0)?;
    Ok(first..first + number("TICKETRAIL_CASES", 1_000)?)
}

/// Plays all seeds. Fails with the shortest story for each kind of breach.
fn campaign(inboxes: Inboxes) -> Outcome<()> {
    #[cfg(feature = "planted")]
    crate::planting::plant_named();
    let (mut all, mut quiet) = (Tally::default(), Tally::default());
    let mut breaches = BTreeMap::<String, (u64, String)>::new();
    for seed in BTreeSet::from_iter(seeds()?.chain(RARE_SEEDS)) {
        let mut story = Story::new(seed, inboxes)?;
        let error = story.play().and_then(|()| story.judge(inboxes)).and_then(|()| story.cluster.check_records()).err();
        all.add(&story);
        if !story.has_asked_to_cancel && !story.has_later_faults {
            quiet.add(&story);
        }
        if error.is_some() || !story.broken.is_empty() {
            let steps: Vec<_> = story.definition.steps.iter().map(|step| &step.name).collect();
            let transcript = story.cluster.transcript.join("\n");
            let error = error.map(|error| error.to_string()).unwrap_or_default();
            let told = format!("seed {seed}, with the steps {steps:?}:\n{transcript}\n{error}");
            let (count, shortest) = breaches.entry(format!("{:?}", story.broken)).or_default();
            *count += 1;
            if shortest.is_empty() || told.len() < shortest.len() {
                *shortest = told;
            }
        }
    }
    println!("inboxes: {inboxes:?}; seeds {:?}: {all}\n  without a cancel or later faults: {quiet}", seeds()?);
    for (rules, (count, shortest)) in &breaches {
        println!("{count} seeds break {rules}, such as {shortest}");
    }
    assert!(breaches.is_empty(), "expected all rules to hold, but these do not: {:?}", breaches.keys());
    Ok(())
}

#[test]
fn with_inboxes_the_ledgers_hold_for_every_cut() -> Outcome<()> {
    campaign(Inboxes::All)
}

#[test]
fn without_inboxes_each_saga_that_may_be_wrong_waits_for_a_person() -> Outcome<()> {
    campaign(Inboxes::None)
}

#[test]
fn workers_with_and_without_inboxes_share_a_saga() -> Outcome<()> {
    campaign(Inboxes::Some)
}
