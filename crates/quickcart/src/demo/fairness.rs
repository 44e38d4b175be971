//! How the stores shared their worker, according to the ledgers: whether small stores were served during the large one's flood,
//! and whether each kept its limit. Only the order of events counts, not how long anything took.

use std::collections::BTreeMap;

use serde::Serialize;

use super::audit::{End, Evidence};
use crate::checkout::Accepted;
use crate::desk::Attempt;
use crate::outside::Name;
use crate::outside::book::{Effect, Entry};
use crate::stores;

/// The large store has a backlog while at least so many of its orders have not reached it. A few may be late in any queue,
/// because an earlier step was retried.
const BACKLOG: usize = 10;

/// What the ledgers show.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(super) struct Fairness {
    /// The orders that the large store got at once.
    pub(super) flood: usize,
    /// Orders of small stores that were accepted after all those, and reached their store while the large one had a backlog.
    pub(super) served_meanwhile: usize,
    /// Of these, the orders whose shopper had the confirmation by then, too.
    pub(super) confirmed_meanwhile: usize,
    /// The most orders that one store had at the worker at a time.
    pub(super) most_at_once: u64,
    /// How many it may have.
    pub(super) limit: u64,
}

impl Fairness {
    /// Compares the ledgers of checkout and of the companies with the `calls` of the store's workers.
    pub(super) fn of(accepted: &[Accepted], evidence: &Evidence, calls: &[Attempt]) -> Self {
        let ledger = |name| evidence.ledgers.get(&name).map_or(&[][..], Vec::as_slice);
        let (shown, told) = (held_at(ledger(Name::Store)), held_at(ledger(Name::Mail)));
        let in_time = accepted.iter().filter(|accepted| !accepted.late);
        let (flood, small): (Vec<_>, Vec<_>) = in_time.partition(|accepted| stores::is_large(&accepted.order));
        let flooded_ns = flood.iter().map(|accepted| accepted.at_ns).max().unwrap_or(u64::MAX);
        let mut worked_off: Vec<u64> =
            flood.iter().filter_map(|large| shown.get(large.order.as_str()).copied()).collect();
        worked_off.sort_unstable();
        let backlog_until_ns = worked_off.iter().rev().nth(BACKLOG - 1).copied().unwrap_or(0);
        let meanwhile = |times: &BTreeMap<&str, u64>| {
            let later = small.iter().filter(|small| small.at_ns > flooded_ns);
            later.filter(|small| times.get(small.order.as_str()).is_some_and(|at_ns| *at_ns < backlog_until_ns)).count()
        };
        Self {
            flood: flood.len(),
            served_meanwhile: meanwhile(&shown),
            confirmed_meanwhile: meanwhile(&told),
            most_at_once: most_at_once(ledger(Name::Store), calls, &evidence.ends),
            limit: stores::LIMIT,
        }
    }

    /// What is wrong, if a store had more than its limit.
    pub(super) fn breach(&self) -> Option<String> {
        let Self { most_at_once, limit, .. } = self;
        (most_at_once > limit).then(|| format!("a store had {most_at_once} orders at a time, but its limit is {limit}"))
    }
}

/// When a company began to hold something for each order.
fn held_at(ledger: &[Entry]) -> BTreeMap<&str, u64> {
    ledger
        .iter()
        .filter(|entry| entry.effect == Effect::Held)
        .map(|entry| (entry.order.as_str(), entry.at_ns))
        .collect()
}

/// The most calls for one store that overlap, each from when the store got the request until the worker had the answer.
///
/// Only the last call of a confirmed order counts. Any other may have outlasted its lease, or may be an undo.
fn most_at_once(requests: &[Entry], calls: &[Attempt], ends: &BTreeMap<String, End>) -> u64 {
    let asked: BTreeMap<&str, u64> = requests.iter().map(|entry| (entry.order.as_str(), entry.at_ns)).collect();
    let answered: BTreeMap<&str, u64> = calls.iter().map(|call| (call.order.as_str(), call.at_ns)).collect();
    let mut changes = Vec::new();
    for (order, _) in ends.iter().filter(|(_, end)| **end == End::Confirmed) {
        if let (Some(from), Some(until)) = (asked.get(order.as_str()), answered.get(order.as_str()))
            && from < until
        {
            changes.extend([(stores::of(order), *from, 1), (stores::of(order), *until, -1)]);
        }
    }
    // The changes of each store add up to 0, so one running sum serves them all.
    changes.sort_unstable();
    let open = changes.iter().scan(0_u64, |open, (_, _, change)| {
        *open = open.saturating_add_signed(*change);
        Some(*open)
    });
    open.max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An order's number, and when it was accepted, reached its store, and was answered. Its shopper is told right after that.
    type Life = (u32, u64, u64, u64);

    fn fairness(lives: impl IntoIterator<Item = Life>) -> Fairness {
        let (mut accepted, mut evidence, mut calls) = (Vec::new(), Evidence::default(), Vec::new());
        for (number, accepted_ns, shown_ns, answered_ns) in lives {
            let order = format!("CD-{number:05}");
            accepted.push(Accepted { order: order.clone(), at_ns: accepted_ns, late: false });
            for (name, at_ns) in [(Name::Store, shown_ns), (Name::Mail, answered_ns + 1)] {
                let (order, key) = (order.clone(), String::new());
                let entry = Entry { at_ns, order, line: 0, key, effect: Effect::Held, answered: true };
                evidence.ledgers.entry(name).or_default().push(entry);
            }
            evidence.ends.insert(order.clone(), End::Confirmed);
            calls.push(Attempt {
                at_ns: answered_ns,
                order,
                step: String::new(),
                receive_count: 1,
                code: String::new(),
            });
        }
        Fairness::of(&accepted, &evidence, &calls)
    }

    /// Thirty orders of the large store, accepted at 10. From 100 on, so many are served at a time, for 100 each.
    fn flood(at_once: u32) -> impl Iterator<Item = Life> {
        (0..30).map(move |place| {
            let shown_ns = 100 + 100 * u64::from(place / at_once);
            (22 + 2 * place, 10, shown_ns, shown_ns + 100)
        })
    }

    #[test]
    fn only_later_orders_count_and_only_while_there_is_a_backlog() {
        // The tenth from the end reaches the store at 700.
        let small = [(1, 5, 150, 160), (201, 20, 150, 160), (202, 20, 690, 710), (203, 20, 750, 760)];
        let fair = fairness(flood(3).chain(small));
        assert_eq!(
            fair,
            Fairness { flood: 30, served_meanwhile: 2, confirmed_meanwhile: 1, most_at_once: 3, limit: 3 }
        );
        assert_eq!(fair.breach(), None);
    }

    #[test]
    fn a_queue_without_keys_serves_no_small_store_and_exceeds_the_limit() {
        let unfair = fairness(flood(8).chain([(201, 20, 400, 410)]));
        assert_eq!((unfair.served_meanwhile, unfair.most_at_once), (0, 8));
        assert_eq!(unfair.breach().as_deref(), Some("a store had 8 orders at a time, but its limit is 3"));
        assert!(fairness(flood(4)).breach().is_some());
    }
}
