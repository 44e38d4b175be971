//! The printed result of the demo, and its exit code.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde::Serialize;
use ticketrail_client::saga::{SagaEvent, SagaInfo};
use ticketrail_demo::course::LeaderKill;
use ticketrail_demo::orders::Order;
use ticketrail_demo::outage;

use super::audit::{Breaches, End, Evidence, Rule, audit};
use super::fairness::Fairness;
use super::faults::{Fault, Faults, script};
use super::polyglot::{Languages, Twins};
use super::search::Found;
use super::timeline::{Event, Story, picture, seconds};
use crate::Worker;
use crate::basket::Basket;
use crate::checkout::{self, Accepted};
use crate::desk::Attempt;
use crate::outside::Name;
use crate::outside::book::{Effect, Entry};

/// How many orders the report names for each rule that they break.
const NAMED: usize = 5;

/// All that the report is made from.
#[derive(Debug)]
pub(super) struct Material {
    /// The orders that were to be accepted.
    pub(super) orders: Vec<Order>,
    /// The ledger of checkout.
    pub(super) accepted: Vec<Accepted>,
    /// When the cluster took each order from the outbox. `None`: checkout had none.
    pub(super) relayed_ns: Option<Vec<u64>>,
    /// The orders whose event `OrderPlaced` is a dead letter.
    pub(super) refused: BTreeSet<String>,
    pub(super) evidence: Evidence,
    /// The attempts of the payment workers, and of the expiry worker.
    pub(super) payments: Vec<Attempt>,
    pub(super) expiries: Vec<Attempt>,
    /// The attempts of the store's workers.
    pub(super) store_calls: Vec<Attempt>,
    /// The workers that ran in another language.
    pub(super) twins: Twins,
    pub(super) faults: Faults,
    pub(super) invalid: Vec<String>,
    /// What went wrong, apart from the orders.
    pub(super) findings: Vec<String>,
    pub(super) found: Found,
    /// The order whose timeline is drawn.
    pub(super) shown: Option<SagaInfo>,
}

impl Material {
    fn ledger(&self, name: Name) -> &[Entry] {
        self.evidence.ledgers.get(&name).map_or(&[], Vec::as_slice)
    }

    fn ended(&self, is: impl Fn(End) -> bool) -> usize {
        self.evidence.ends.values().filter(|end| is(**end)).count()
    }

    /// Orders that were cancelled after the couriers had said that none was free.
    fn without_courier(&self) -> BTreeSet<&str> {
        let asked = self.ledger(Name::Couriers).iter().filter(|entry| entry.effect == Effect::Busy);
        let asked = asked.map(|entry| entry.order.as_str());
        asked.filter(|order| self.evidence.ends.get(*order) == Some(&End::Cancelled)).collect()
    }

    /// The order that has the most to tell: one without a courier, with the most requests to the gateway.
    pub(super) fn most_eventful(&self) -> Option<String> {
        let mut requests: BTreeMap<&str, usize> = self.without_courier().into_iter().map(|order| (order, 0)).collect();
        for entry in self.ledger(Name::Gateway) {
            if let Some(count) = requests.get_mut(entry.order.as_str()) {
                *count += 1;
            }
        }
        requests.into_iter().max_by_key(|(_, count)| *count).map(|(order, _)| order.to_owned())
    }

    /// Orders that a killed worker had worked on, and that another one took up: it asked the company for the same again, or
    /// asked it to undo the call. The gateway refuses that if the card is closed.
    fn taken_up(&self) -> usize {
        let is_taken_up = |(worker, call): &&(Worker, Attempt)| {
            let company = match worker {
                Worker::Stock => Name::Warehouse,
                Worker::Payment => Name::Gateway,
                Worker::Store | Worker::Tablet => Name::Store,
                Worker::Courier => Name::Couriers,
                Worker::Notification => Name::Mail,
                Worker::Fraud | Worker::Expiry => return false,
            };
            let mut later = self.ledger(company).iter().filter(|entry| entry.at_ns > call.at_ns);
            later.any(|entry| {
                entry.order == call.order
                    && entry.key.contains(&format!("|{}|", call.step))
                    && matches!(entry.effect, Effect::Repeated | Effect::Released | Effect::Refused)
            })
        };
        self.faults.victims.iter().filter(is_taken_up).count()
    }
}

/// The demo's result.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    /// Orders to accept.
    orders: usize,
    /// Orders that were accepted.
    accepted: usize,
    /// Whether they came through the outbox in PostgreSQL, and not straight to the topic.
    outbox: bool,
    /// Which language ran which workers, unless Rust ran all.
    #[serde(skip_serializing_if = "Languages::is_empty")]
    languages: Languages,
    confirmed: usize,
    /// Of these, the orders with several lines, and those that skipped the courier.
    with_lines: usize,
    picked_up: usize,
    cancelled: usize,
    needs_review: usize,
    /// The orders that break a rule, by rule.
    breaches: Breaches,
    /// What went wrong, apart from the orders.
    findings: Vec<String>,
    /// Each fault, with how often it had an effect.
    effects: Vec<FaultEffect>,
    leader_kills: Vec<LeaderKill>,
    /// The longest time in which the cluster took no order, in milliseconds.
    longest_write_outage_ms: u64,
    /// Faults without effect. With any of them, the run proves nothing.
    invalid: Vec<String>,
    seconds: u64,
    /// How the stores shared their worker.
    stores: Fairness,
    /// The confirmed orders that a search has found.
    found: Found,
    #[serde(skip)]
    picture: String,
}

/// How often a fault had an effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct FaultEffect {
    fault: &'static str,
    count: usize,
    /// What is counted.
    of: &'static str,
    /// The least count with which the run proves something.
    least: usize,
}

impl Report {
    pub(super) fn new(material: Material, took: Duration) -> Self {
        // An order that was late had waited on purpose.
        let in_time = material.accepted.iter().filter(|accepted| !accepted.late).map(|accepted| accepted.at_ns);
        let mut accepted_ns = material.relayed_ns.clone().unwrap_or_else(|| in_time.collect());
        let is_confirmed = |order: &&Order| material.evidence.ends.get(&order.order) == Some(&End::Confirmed);
        let confirmed: Vec<Basket> = material.orders.iter().filter(is_confirmed).map(Basket::of).collect();
        accepted_ns.sort_unstable();
        let stores = Fairness::of(&material.accepted, &material.evidence, &material.store_calls);
        let effects = effects(&material, &stores);
        let shown = material.shown.as_ref().map(|saga| picture(&story(saga, &material.orders)));
        let is_cancelled = |end| matches!(end, End::Cancelled | End::NeverStarted);
        let mut report = Self {
            orders: material.orders.len(),
            accepted: material.accepted.len(),
            outbox: material.relayed_ns.is_some(),
            languages: material.twins.languages(),
            confirmed: material.ended(|end| end == End::Confirmed),
            with_lines: confirmed.iter().filter(|basket| basket.lines.len() > 1).count(),
            picked_up: confirmed.iter().filter(|basket| basket.pick_up).count(),
            cancelled: material.ended(is_cancelled),
            needs_review: material.ended(|end| matches!(end, End::NeedsReview { .. })),
            breaches: audit(&material.evidence),
            findings: material.findings,
            effects,
            leader_kills: material.faults.leader_kills,
            longest_write_outage_ms: outage::longest_ms(&accepted_ns),
            invalid: material.invalid,
            seconds: took.as_secs(),
            stores,
            found: material.found,
            picture: shown.unwrap_or_default(),
        };
        for kill in &mut report.leader_kills {
            kill.outage_ms = outage::around_ms(&accepted_ns, kill.killed_ns, kill.led_ns).unwrap_or(0);
        }
        let without = report.effects.iter().filter(|effect| effect.count < effect.least);
        report.invalid.extend(without.map(|FaultEffect { fault, count, of, least }| {
            format!("{fault}: expected at least {least} {of}, but there were {count}")
        }));
        report.findings.extend(report.stores.breach());
        if report.accepted < report.orders {
            report.findings.push(format!("{} orders were not accepted", report.orders - report.accepted));
        }
        report
    }

    /// 1 if a rule is broken or anything else is wrong; 2 if a fault had no effect.
    pub(crate) fn exit(&self) -> u8 {
        match (self.breaches.is_empty() && self.findings.is_empty(), self.invalid.is_empty()) {
            (false, _) => 1,
            (true, false) => 2,
            (true, true) => 0,
        }
    }
}

/// What came of each fault, according to the ledgers.
fn effects(material: &Material, stores: &Fairness) -> Vec<FaultEffect> {
    let Material { orders, refused, evidence, payments, expiries, twins, faults, .. } = material;
    let planned = |is: fn(Fault) -> bool| script(twins).into_iter().filter(|(_, fault)| is(*fault)).count();
    let unanswered = faults.gateway_paused_ns.map_or(0, |(since, until)| {
        let failed = payments.iter().filter(|attempt| attempt.code == "NO_ANSWER");
        failed.filter(|attempt| (since..=until).contains(&attempt.at_ns)).count()
    });
    let never_started = |order: &&Order| evidence.ends.get(&order.order) == Some(&End::NeverStarted);
    let late = orders.iter().filter(never_started).filter(|order| checkout::is_late(order)).count();
    let malformed = orders.iter().filter(never_started).filter(|order| refused.contains(&order.order)).count();
    let effect = |fault, count, of, least| FaultEffect { fault, count, of, least };
    vec![
        effect("leader killed -9", faults.leader_kills.len(), "times", planned(|fault| fault == Fault::KillLeader)),
        effect(
            "workers killed -9",
            material.taken_up(),
            "of their orders taken up by others",
            planned(|fault| matches!(fault, Fault::KillWorker(_))),
        ),
        effect("gateway paused", unanswered, "payments without an answer", 1),
        effect("no courier free", material.without_courier().len(), "orders cancelled for it", 1),
        effect(
            "expiry jobs",
            expiries.iter().filter(|job| job.code.is_empty()).count(),
            "found an order that was not confirmed",
            1,
        ),
        effect("late events", late, "orders stayed cancelled", 1),
        effect("malformed orders", malformed, "dead-lettered, no other held up", 1),
        effect("a large store's flood", stores.served_meanwhile, "later orders of small stores overtook it", 1),
    ]
}

/// What the timeline of an order shows.
fn story(saga: &SagaInfo, orders: &[Order]) -> Story {
    let since = |at: std::time::SystemTime| at.duration_since(saga.started_at).unwrap_or_default();
    let events = saga.events.iter().map(|event| Event {
        at: since(event.at),
        step: event.step.clone(),
        what: event.event_type.clone(),
        why: why(event),
    });
    let events: Vec<Event> = events.collect();
    let took = seconds(events.iter().map(|event| event.at).max().unwrap_or_default());
    let bought = orders.iter().find(|order| order.order == saga.key.id).map(|order| {
        format!(", {} CDs for ${}.{:02} on {}", order.items, order.cents / 100, order.cents % 100, order.placed_on)
    });
    Story {
        title: format!("{}{}: {} after {took}", saga.key.id, bought.unwrap_or_default(), saga.status),
        steps: saga.steps.iter().map(|step| step.name.clone()).collect(),
        events,
    }
}

/// Why something failed, for people.
fn why(event: &SagaEvent) -> String {
    match (event.event_type.as_str(), event.code.as_str(), event.text.as_str()) {
        ("overdue", ..) | (_, "window", _) => "not done in time".to_owned(),
        (_, code, "") => code.to_owned(),
        (_, _, text) => text.to_owned(),
    }
}

/// A count, followed by the first few names.
pub(super) fn named(names: Option<&BTreeSet<String>>) -> String {
    let Some(names) = names else { return "0".to_owned() };
    let some: Vec<&str> = names.iter().take(NAMED).map(String::as_str).collect();
    let more = if names.len() > some.len() { " …" } else { "" };
    format!("{}: {}{more}", names.len(), some.join(" "))
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut line = |name: &str, value: String| writeln!(f, "{name:24}{value}");
        for (language, workers) in &self.languages {
            line(&format!("workers in {language}"), workers.join(", "))?;
        }
        let way = if self.outbox { "through the outbox" } else { "straight to the topic" };
        line("orders accepted", format!("{} of {}, {way}", self.accepted, self.orders))?;
        let Self { confirmed, with_lines, picked_up, .. } = self;
        line("CONFIRMED", format!("{confirmed}: {with_lines} with several lines, {picked_up} without a courier"))?;
        line("CANCELLED", format!("{}, with nothing held or charged", self.cancelled))?;
        line("NEEDS_REVIEW", format!("{}, each with an owner", self.needs_review))?;
        for rule in Rule::ALL {
            line(rule.title(), named(self.breaches.get(&rule)))?;
        }
        line("longest write outage", format!("{} ms", self.longest_write_outage_ms))?;
        for LeaderKill { node, next, outage_ms, .. } in &self.leader_kills {
            line("leader killed -9", format!("{node}, then {next} led: write outage {outage_ms} ms"))?;
        }
        for FaultEffect { fault, count, of, .. } in self.effects.iter().skip(1) {
            line(fault, format!("{count} {of}"))?;
        }
        let Fairness { flood, confirmed_meanwhile, most_at_once, limit, .. } = &self.stores;
        line(
            "small stores",
            format!("{confirmed_meanwhile} of those CONFIRMED before its backlog of {flood} was gone"),
        )?;
        line("one store at a time", format!("at most {most_at_once} orders, with a limit of {limit}"))?;
        line("orders found", self.found.to_string())?;
        line("took", format!("{} s", self.seconds))?;
        for finding in &self.findings {
            line("WRONG", finding.clone())?;
        }
        for reason in &self.invalid {
            line("INVALID", reason.clone())?;
        }
        write!(f, "\n{}", self.picture)
    }
}

#[cfg(test)]
mod tests {
    use super::super::polyglot::Language;
    use super::*;

    fn report(breaches: Breaches, invalid: &[&str]) -> Report {
        Report {
            orders: 3,
            accepted: 3,
            outbox: false,
            languages: Languages::new(),
            confirmed: 2,
            with_lines: 1,
            picked_up: 0,
            cancelled: 1,
            needs_review: 0,
            breaches,
            findings: Vec::new(),
            effects: vec![FaultEffect { fault: "leader killed -9", count: 1, of: "times", least: 1 }],
            leader_kills: vec![LeaderKill { node: "a", next: "b", outage_ms: 700, ..LeaderKill::default() }],
            longest_write_outage_ms: 700,
            invalid: invalid.iter().map(|text| (*text).to_owned()).collect(),
            seconds: 9,
            stores: Fairness::default(),
            found: Found::default(),
            picture: String::new(),
        }
    }

    #[test]
    fn a_clean_run_exits_0_and_says_double_charges_0() {
        let report = report(Breaches::new(), &[]);
        assert_eq!(report.exit(), 0);
        let text = report.to_string();
        for line in
            ["double charges          0\n", "stuck holds             0\n", "revived                 0\n", "700 ms"]
        {
            assert!(text.contains(line), "{line}: {text}");
        }
    }

    #[test]
    fn only_a_polyglot_run_names_languages() {
        let mut report = report(Breaches::new(), &[]);
        assert!(report.to_string().starts_with("orders accepted"));
        assert_eq!(serde_json::to_value(&report).expect("json").get("languages"), None);
        report.languages.insert(Language::TypeScript, vec!["store".to_owned(), "notification".to_owned()]);
        assert!(report.to_string().starts_with("workers in TypeScript   store, notification\n"));
        assert_eq!(serde_json::to_value(&report).expect("json")["languages"]["typescript"][0], "store");
    }

    #[test]
    fn a_fault_without_effect_exits_2_and_a_broken_rule_exits_1() {
        let invalid = report(Breaches::new(), &["no node led"]);
        assert_eq!(invalid.exit(), 2);
        assert!(invalid.to_string().contains("INVALID"));
        let charged = Breaches::from([(Rule::DoubleCharge, BTreeSet::from(["CD-1".to_owned()]))]);
        let broken = report(charged, &["no node led"]);
        assert_eq!(broken.exit(), 1);
        assert!(broken.to_string().contains("double charges          1: CD-1\n"));
        let json = serde_json::to_value(&broken).expect("json");
        assert_eq!(json["breaches"]["double_charge"][0], "CD-1");
    }
}
