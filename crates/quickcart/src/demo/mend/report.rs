//! The printed result of the drill, and its exit code.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde::Serialize;
use ticketrail_client::saga::{MigrationOutcome, Phase};
use ticketrail_demo::course::LeaderKill;
use ticketrail_demo::outage;

use super::operator::Answer;
use crate::demo::audit::{Breaches, End, Evidence, Rule, audit};
use crate::demo::report::named;
use crate::demo::search::Found;
use crate::outside::Name;
use crate::outside::book::Effect;

/// How often the leader is killed.
pub(super) const KILLS: usize = 3;

/// All that the report is made from.
#[derive(Debug)]
pub(super) struct Material {
    /// One for each order, in the order in which they came.
    pub(super) answers: Vec<Answer>,
    /// The orders that have version 2 in the end.
    pub(super) migrated: usize,
    pub(super) evidence: Evidence,
    pub(super) found: Found,
    pub(super) leader_kills: Vec<LeaderKill>,
    pub(super) findings: Vec<String>,
    pub(super) invalid: Vec<String>,
}

impl Material {
    /// The answers about the orders that paid before they were moved, and got their money back.
    fn refunded(&self) -> Vec<&Answer> {
        let times = |effect| -> BTreeMap<&String, u64> {
            let ledger = self.evidence.ledgers.get(&Name::Gateway).into_iter().flatten();
            ledger.filter(|entry| entry.effect == effect).map(|entry| (&entry.order, entry.at_ns)).collect()
        };
        let (paid, repaid) = (times(Effect::Held), times(Effect::Released));
        let paid_before = |answer: &&Answer| paid.get(&answer.saga.id).is_some_and(|at_ns| *at_ns < answer.asked_ns);
        self.answers.iter().filter(paid_before).filter(|answer| repaid.contains_key(&answer.saga.id)).collect()
    }
}

/// The drill's result.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    /// Orders that started with version 1.
    orders: usize,
    /// Those that have version 2 in the end.
    migrated: usize,
    /// Those whose message was waiting in the misspelt queue.
    moved_to_the_right_queue: usize,
    /// Orders that paid under version 1 and got their money back: cancelled before they moved, and cancelled or failed afterwards.
    refunded_by_the_migration: usize,
    refunded_later: usize,
    confirmed: usize,
    cancelled: usize,
    needs_review: usize,
    found: Found,
    /// The orders that break a rule, by rule.
    breaches: Breaches,
    /// What else went wrong.
    findings: Vec<String>,
    /// Their outage is the longest time in which no order moved.
    leader_kills: Vec<LeaderKill>,
    /// The kills that came between a call of the migration and its answer.
    kills_during_a_call: usize,
    /// Why the run proves nothing.
    invalid: Vec<String>,
    seconds: u64,
}

impl Report {
    pub(super) fn new(material: Material, took: Duration) -> Self {
        let (answers, evidence) = (&material.answers, &material.evidence);
        let ended = |is: fn(&End) -> bool| evidence.ends.values().filter(|end| is(end)).count();
        let (early, later): (Vec<_>, Vec<_>) =
            material.refunded().into_iter().partition(|answer| answer.saga.phase == Phase::Compensating);
        let hit_a_call = |kill: &&LeaderKill| {
            answers.iter().any(|answer| (answer.asked_ns..answer.answered_ns).contains(&kill.killed_ns))
        };
        let mut report = Self {
            orders: answers.len(),
            migrated: material.migrated,
            moved_to_the_right_queue: answers.iter().filter(|answer| !answer.saga.moved_steps.is_empty()).count(),
            refunded_by_the_migration: early.len(),
            refunded_later: later.len(),
            confirmed: ended(|end| *end == End::Confirmed),
            cancelled: ended(|end| *end == End::Cancelled),
            needs_review: ended(|end| matches!(end, End::NeedsReview { .. })),
            found: material.found,
            breaches: audit(evidence),
            kills_during_a_call: material.leader_kills.iter().filter(hit_a_call).count(),
            findings: material.findings,
            leader_kills: material.leader_kills,
            invalid: material.invalid,
            seconds: took.as_secs(),
        };
        let answered_ns: Vec<u64> = answers.iter().map(|answer| answer.answered_ns).collect();
        for kill in &mut report.leader_kills {
            kill.outage_ms = outage::around_ms(&answered_ns, kill.killed_ns, kill.led_ns).unwrap_or(0);
        }
        report.judge(answers);
        report
    }

    fn judge(&mut self, answers: &[Answer]) {
        // A call that is repeated after a kill gets its first answer again, so no order is a duplicate.
        let mut unmoved: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for Answer { saga, .. } in answers.iter().filter(|answer| answer.saga.outcome != MigrationOutcome::Migrated) {
            unmoved.entry(format!("{} {}", saga.outcome.as_str(), saga.text)).or_default().insert(saga.id.clone());
        }
        self.findings.extend(unmoved.iter().map(|(why, orders)| format!("{}, {}", named(Some(orders)), why.trim())));
        if self.migrated != self.orders {
            self.findings.push(format!("only {} of {} orders have version 2", self.migrated, self.orders));
        }
        let effects = [
            (self.moved_to_the_right_queue, "no order was waiting in the misspelt queue"),
            (self.refunded_by_the_migration, "no order that was cancelled before it moved was refunded"),
            (self.refunded_later, "no order that paid under version 1 was refunded after it had moved"),
        ];
        self.invalid.extend(effects.iter().filter(|(count, _)| *count == 0).map(|(_, why)| (*why).to_owned()));
    }

    /// 1 if a rule is broken or anything else is wrong; 2 if the run proves nothing.
    pub(super) fn exit(&self) -> u8 {
        match (self.breaches.is_empty() && self.findings.is_empty(), self.invalid.is_empty()) {
            (false, _) => 1,
            (true, false) => 2,
            (true, true) => 0,
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut line = |name: &str, value: String| writeln!(f, "{name:24}{value}");
        let Self { orders, migrated, moved_to_the_right_queue: moved, .. } = self;
        line("orders migrated", format!("{migrated} of {orders}, {moved} out of the misspelt queue"))?;
        let Self { refunded_by_the_migration: early, refunded_later: later, .. } = self;
        line("refunds by the new undo", format!("{early} at the migration, {later} later"))?;
        line("CONFIRMED", self.confirmed.to_string())?;
        line("CANCELLED", self.cancelled.to_string())?;
        line("NEEDS_REVIEW", self.needs_review.to_string())?;
        for rule in Rule::ALL {
            line(rule.title(), named(self.breaches.get(&rule)))?;
        }
        for LeaderKill { node, next, outage_ms, .. } in &self.leader_kills {
            line("leader killed -9", format!("{node}, then {next} led: no order moved for {outage_ms} ms"))?;
        }
        line("kills during a call", self.kills_during_a_call.to_string())?;
        line("orders found", self.found.to_string())?;
        for finding in &self.findings {
            line("WRONG", finding.clone())?;
        }
        for reason in &self.invalid {
            line("INVALID", reason.clone())?;
        }
        write!(f, "{:24}{} s", "took", self.seconds)
    }
}
