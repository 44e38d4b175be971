//! The audit: what became of each order, according to the ledgers of the companies and the sagas' last status.
//!
//! The companies' ledgers say what really happened: who was charged, which CDs left the shelf. The audit does not ask the
//! workers, and it believes the server only how each order ended. Then it compares the two, with one [`Rule`] after the
//! other.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::basket::Basket;
use crate::outside::Name;
use crate::outside::book::{Effect, Entry};

/// What must hold for each order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Rule {
    /// An order ends as CONFIRMED, CANCELLED or NEEDS_REVIEW.
    Unfinished,
    /// The gateway holds money for an order at most once, whatever the key.
    DoubleCharge,
    /// The same for all other companies, and for each line of an order.
    DoubleHold,
    /// No company hears of what an order does not need: a courier for a pick-up, a payment of nothing, a line that it lacks.
    NotOrdered,
    /// Once an order is cancelled, nothing is held for it any more. If a company cannot release what it holds, a person has
    /// to help, and the others release it all the same.
    StuckHold,
    /// After its undo, nothing is held for an order again. Nothing is held for one that was cancelled before its start.
    /// No shopper is told that a cancelled order is confirmed.
    Revived,
    /// Nothing is undone once an order is confirmed.
    UndoneAfterPivot,
    /// A confirmed order has all that it needs: each line, its money, its store and its courier. Its shopper knows.
    ConfirmedInVain,
    /// Steps are undone in reverse: the money is not given back before the courier is.
    UndoneOutOfOrder,
    /// An order that needs a person has an owner: a message in the review queue.
    WithoutOwner,
}

impl Rule {
    /// All rules, the most expensive ones to break first.
    pub(crate) const ALL: [Rule; 10] = [
        Rule::DoubleCharge,
        Rule::StuckHold,
        Rule::Revived,
        Rule::UndoneAfterPivot,
        Rule::ConfirmedInVain,
        Rule::Unfinished,
        Rule::DoubleHold,
        Rule::NotOrdered,
        Rule::UndoneOutOfOrder,
        Rule::WithoutOwner,
    ];

    /// What the report calls orders that break the rule.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Rule::DoubleCharge => "double charges",
            Rule::StuckHold => "stuck holds",
            Rule::Revived => "revived",
            Rule::UndoneAfterPivot => "undone after the pivot",
            Rule::ConfirmedInVain => "confirmed in vain",
            Rule::Unfinished => "unfinished",
            Rule::DoubleHold => "held twice",
            Rule::NotOrdered => "not ordered",
            Rule::UndoneOutOfOrder => "undone out of order",
            Rule::WithoutOwner => "without an owner",
        }
    }
}

/// How an order ended, according to the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum End {
    /// All steps are done.
    Confirmed,
    /// All that was done is undone.
    Cancelled,
    /// It was cancelled before it started, or its event was refused.
    NeverStarted,
    /// A person has to help. `true`: the review queue has a message about it.
    NeedsReview { owned: bool },
    /// None of these, or the server does not know it.
    None,
}

/// What the audit looks at.
#[derive(Debug, Clone, Default)]
pub(crate) struct Evidence {
    /// How each order ended that the shopper was promised.
    pub(crate) ends: BTreeMap<String, End>,
    /// What each order needs.
    pub(crate) needs: BTreeMap<String, Needs>,
    /// The ledger of each company.
    pub(crate) ledgers: BTreeMap<Name, Vec<Entry>>,
}

/// The orders that break a rule.
pub(crate) type Breaches = BTreeMap<Rule, BTreeSet<String>>;

/// One thing that an order may need: a company, and a line of the order.
type Part = (Name, u32);

/// All that a confirmed order must have, and nothing else.
pub(crate) type Needs = BTreeSet<Part>;

/// What the companies did for each part of one order, in their own order.
type Deeds<'a> = BTreeMap<Part, Vec<&'a Entry>>;

/// What the shopper has asked for.
pub(crate) fn needs(basket: &Basket) -> Needs {
    let lines = basket.lines.iter().map(|line| (Name::Warehouse, line.line));
    let others = [
        (Name::Gateway, basket.order.cents > 0),
        (Name::Store, true),
        (Name::Couriers, !basket.pick_up),
        (Name::Mail, true),
    ];
    lines.chain(others.into_iter().filter(|(_, is_needed)| *is_needed).map(|(name, _)| (name, 0))).collect()
}

/// Judges each order by each rule. An order that nobody placed, but for which something is held, is judged too.
pub(crate) fn audit(evidence: &Evidence) -> Breaches {
    let mut deeds: BTreeMap<&str, Deeds> = evidence.ends.keys().map(|order| (order.as_str(), Deeds::new())).collect();
    for (name, ledger) in &evidence.ledgers {
        for entry in ledger {
            deeds.entry(&entry.order).or_default().entry((*name, entry.line)).or_default().push(entry);
        }
    }
    let mut breaches = Breaches::new();
    for (order, deeds) in deeds {
        let end = evidence.ends.get(order).copied().unwrap_or(End::None);
        for rule in Rule::ALL {
            if is_broken(rule, end, evidence.needs.get(order), &deeds) {
                breaches.entry(rule).or_default().insert(order.to_owned());
            }
        }
    }
    breaches
}

fn is_broken(rule: Rule, end: End, needs: Option<&Needs>, deeds: &Deeds) -> bool {
    let is_undone = matches!(end, End::Cancelled | End::NeverStarted | End::NeedsReview { .. });
    let holds = |name: Name| parts(deeds, name).map(|part| count(part, Effect::Held));
    match rule {
        Rule::Unfinished => end == End::None,
        Rule::DoubleCharge => holds(Name::Gateway).sum::<usize>() > 1,
        Rule::DoubleHold => {
            Name::ALL.into_iter().filter(|name| *name != Name::Gateway).flat_map(holds).any(|held| held > 1)
        }
        Rule::NotOrdered => needs.is_some_and(|needs| deeds.keys().any(|part| !needs.contains(part))),
        Rule::StuckHold => {
            let held = HOLDERS.into_iter().flat_map(|name| parts(deeds, name)).filter(|part| is_held(part)).count();
            match end {
                End::Cancelled | End::NeverStarted => held > 0,
                End::NeedsReview { .. } => held > 1,
                End::Confirmed | End::None => false,
            }
        }
        Rule::Revived => {
            let never = end == End::NeverStarted && Name::ALL.into_iter().flat_map(holds).any(|held| held > 0);
            let told = is_undone && holds(Name::Mail).any(|held| held > 0);
            never || told || deeds.values().any(|deeds| is_revived(deeds))
        }
        Rule::UndoneAfterPivot => end == End::Confirmed && deeds.values().flatten().any(|entry| undoes(entry)),
        Rule::ConfirmedInVain => {
            let has = |part: &Part| deeds.get(part).is_some_and(|part| is_held(part));
            end == End::Confirmed && !needs.is_some_and(|needs| needs.iter().all(has))
        }
        Rule::UndoneOutOfOrder => {
            let undone = |name| parts(deeds, name).filter_map(undone_at);
            let spans: Vec<(u64, u64)> =
                HOLDERS.into_iter().filter_map(|name| undone(name).min().zip(undone(name).max())).collect();
            spans.windows(2).any(|pair| pair[0].0 < pair[1].1)
        }
        Rule::WithoutOwner => end == End::NeedsReview { owned: false },
    }
}

/// The companies that can release what they hold, in the order in which a saga comes to them.
const HOLDERS: [Name; 4] = [Name::Warehouse, Name::Gateway, Name::Store, Name::Couriers];

/// What a company did for each line.
fn parts<'a>(deeds: &'a Deeds<'a>, name: Name) -> impl Iterator<Item = &'a [&'a Entry]> {
    deeds.range((name, 0)..=(name, u32::MAX)).map(|(_, part)| part.as_slice())
}

fn count(part: &[&Entry], effect: Effect) -> usize {
    part.iter().filter(|entry| entry.effect == effect).count()
}

fn is_held(part: &[&Entry]) -> bool {
    count(part, Effect::Held) > count(part, Effect::Released)
}

fn undoes(entry: &Entry) -> bool {
    matches!(entry.effect, Effect::Released | Effect::Barred)
}

/// Whether a company held something after it had released it, or had been told not to hold it.
fn is_revived(deeds: &[&Entry]) -> bool {
    let undone = deeds.iter().position(|entry| undoes(entry));
    undone.is_some_and(|undone| deeds.iter().skip(undone).any(|entry| entry.effect == Effect::Held))
}

/// When a company undid its part, on the machine's clock. `None`: it did not.
fn undone_at(part: &[&Entry]) -> Option<u64> {
    part.iter().filter(|entry| undoes(entry)).map(|entry| entry.at_ns).min()
}

#[cfg(test)]
mod tests;
