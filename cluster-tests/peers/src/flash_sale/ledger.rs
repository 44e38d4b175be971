//! What became of each order, as the shoppers and the provider have seen it.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};

/// The record of all orders, which are numbered from 0.
pub(super) struct Ledger {
    /// A hash of the id of each order's message; 0: none is known yet.
    messages: Vec<AtomicU32>,
    is_charged: Vec<AtomicBool>,
    /// How often an order was seen in a second message.
    doubled: AtomicU64,
    confirmed: AtomicU64,
    repeats: AtomicU64,
    recent: AtomicU32,
}

/// The ledger's sums.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Tally {
    /// Orders that were confirmed, and never charged.
    pub(super) lost: usize,
    pub(super) doubled: u64,
    /// Sends that were answered as duplicates.
    pub(super) repeats: u64,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// An order's dedup id. It is as random as a checkout's token, which costs the store more than a number that counts up.
pub(super) fn dedup_id(order: u32) -> String {
    format!("{:016x}{order:08x}", hash(order))
}

impl Ledger {
    pub(super) fn of(orders: u64) -> Self {
        Self {
            messages: (0..orders).map(|_| AtomicU32::new(0)).collect(),
            is_charged: (0..orders).map(|_| AtomicBool::new(false)).collect(),
            doubled: 0.into(),
            confirmed: 0.into(),
            repeats: 0.into(),
            recent: 0.into(),
        }
    }

    pub(super) fn orders(&self) -> u32 {
        self.messages.len() as u32
    }

    /// A send of `order` was confirmed.
    pub(super) fn confirm(&self, order: u32, message_id: &str, is_duplicate: bool) {
        self.see(order, message_id);
        if is_duplicate { &self.repeats } else { &self.confirmed }.fetch_add(1, Relaxed);
        self.recent.store(order, Relaxed);
    }

    /// The provider has got `order`. A message that comes again is no second order: the provider knows its id.
    pub(super) fn charge(&self, order: u32, message_id: &str) {
        self.see(order, message_id);
        self.is_charged[order as usize].store(true, Relaxed);
    }

    fn see(&self, order: u32, message_id: &str) {
        let message = (hash(message_id) as u32).max(1);
        let known = self.messages[order as usize].compare_exchange(0, message, Relaxed, Relaxed);
        self.doubled.fetch_add(known.is_err_and(|known| known != message).into(), Relaxed);
    }

    pub(super) fn confirmed_so_far(&self) -> u64 {
        self.confirmed.load(Relaxed)
    }

    /// A confirmed order, from anywhere in the sale so far.
    pub(super) fn some_order(&self) -> u32 {
        let last = self.recent.load(Relaxed);
        let earlier = (hash(last) % (u64::from(last) + 1)) as u32;
        if self.messages[earlier as usize].load(Relaxed) == 0 { last } else { earlier }
    }

    pub(super) fn tally(&self) -> Tally {
        let orders = self.messages.iter().zip(&self.is_charged);
        let lost =
            orders.filter(|(message, is_charged)| message.load(Relaxed) != 0 && !is_charged.load(Relaxed)).count();
        Tally { lost, doubled: self.doubled.load(Relaxed), repeats: self.repeats.load(Relaxed) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confirmed_order_without_a_charge_is_lost_and_one_in_two_messages_is_doubled() {
        let ledger = Ledger::of(4);
        ledger.confirm(0, "a", false);
        ledger.confirm(0, "a", true);
        ledger.charge(0, "a");
        ledger.charge(0, "a");
        ledger.charge(1, "b");
        ledger.confirm(1, "b", false);
        ledger.confirm(2, "c", false);
        assert_eq!(ledger.tally(), Tally { lost: 1, doubled: 0, repeats: 1 });
        ledger.charge(2, "d");
        assert_eq!(ledger.tally(), Tally { lost: 0, doubled: 1, repeats: 1 });
    }
}
