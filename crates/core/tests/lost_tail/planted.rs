//! For each rule, a planted bug that breaks it.

use ticketrail_core::planted::{Bug, is_planted};

use super::judge::Rule;
use super::story::Story;
use super::{Inboxes, Outcome};
use crate::planting;

const CAUGHT: &[(Bug, Inboxes, Rule)] = &[
    (Bug::OpenStepKept, Inboxes::All, Rule::ShippedIsPaid),
    (Bug::CheckNotAwaited, Inboxes::All, Rule::ShippedIsPaid),
    (Bug::ItemsUnchecked, Inboxes::All, Rule::ShippedIsPaid),
    (Bug::PlainAckProves, Inboxes::None, Rule::ShippedIsPaid),
    (Bug::FailedCheckProves, Inboxes::None, Rule::ShippedIsPaid),
    (Bug::AnyRetryVouches, Inboxes::None, Rule::ShippedIsPaid),
    (Bug::AckUnchecked, Inboxes::Some, Rule::ShippedIsPaid),
    (Bug::BranchUnasked, Inboxes::All, Rule::ShippedIsPaid),
    (Bug::SkippedStepProves, Inboxes::All, Rule::ShippedIsPaid),
    (Bug::UndoneOptionPasses, Inboxes::All, Rule::RefundIsSeen),
    (Bug::PlainOutputSure, Inboxes::Some, Rule::ChargedOnce),
    (Bug::FallbackKept, Inboxes::All, Rule::ChargedOnce),
    (Bug::LostStepsKept, Inboxes::All, Rule::UndoneIsRefunded),
    (Bug::PivotCancelled, Inboxes::All, Rule::CancelHolds),
    (Bug::CheckRunsHandler, Inboxes::All, Rule::CommittedOnce),
    (Bug::BegunPivotUnmarked, Inboxes::None, Rule::Listed),
    (Bug::ChecksUnasked, Inboxes::All, Rule::InboxesSuffice),
    (Bug::MarkIgnored, Inboxes::All, Rule::EndsAsInLedger),
];

/// A hunt ends at the first seed that catches its bug.
const SEEDS: u64 = 50_000;

/// Runs itself once more for each bug, since a bug is planted for a whole process.
#[test]
fn each_bug_breaks_its_rule() -> Outcome<()> {
    planting::plant_named();
    if let Some((_, inboxes, rule)) = CAUGHT.iter().find(|(bug, ..)| is_planted(*bug)) {
        return hunt(*inboxes, *rule);
    }
    for (bug, _, rule) in CAUGHT {
        let is_caught = planting::passes("lost_tail::planted::each_bug_breaks_its_rule", Some(*bug))?;
        assert!(is_caught, "expected {} to break {rule:?}", bug.name());
    }
    assert!(Bug::OF_LOST_TAILS.iter().all(|bug| CAUGHT.iter().any(|(caught, ..)| caught == bug)));
    Ok(())
}

fn hunt(inboxes: Inboxes, rule: Rule) -> Outcome<()> {
    for seed in 0..SEEDS {
        let mut story = Story::new(seed, inboxes)?;
        if story.play().and_then(|()| story.judge(inboxes)).is_ok() && story.broken.contains(&rule) {
            println!("seed {seed} breaks {rule:?}");
            return Ok(());
        }
    }
    Err(format!("expected a seed that breaks {rule:?}, but there is none").into())
}
