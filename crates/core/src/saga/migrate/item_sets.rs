//! Inner steps, each with some of its items.

use super::renumber::Numbers;
use crate::saga::at::At;
use crate::saga::items::{has_bit, set_bit};

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct ItemSets {
    #[prost(message, repeated, tag = "1")]
    sets: Vec<ItemSet>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct ItemSet {
    #[prost(uint32, tag = "1")]
    step: u32,
    /// A bit for each item.
    #[prost(bytes = "vec", tag = "2")]
    items: Vec<u8>,
}

impl ItemSets {
    pub(super) fn has(&self, At { step, item }: At) -> bool {
        item.is_some_and(|item| self.sets.iter().any(|set| set.step == step && has_bit(&set.items, item.index)))
    }

    /// Adds a step of an item. An outer step is left out.
    pub(super) fn insert(&mut self, At { step, item }: At) {
        let Some(item) = item else { return };
        if !self.sets.iter().any(|set| set.step == step) {
            self.sets.push(ItemSet { step, items: Vec::new() });
        }
        self.sets.iter_mut().filter(|set| set.step == step).for_each(|set| set_bit(&mut set.items, item.index));
    }

    /// The same in another version.
    pub(super) fn renumbered(self, numbers: &Numbers) -> Self {
        let renumbered = |set: ItemSet| Some(ItemSet { step: numbers.step(set.step)?, ..set });
        Self { sets: self.sets.into_iter().filter_map(renumbered).collect() }
    }
}
