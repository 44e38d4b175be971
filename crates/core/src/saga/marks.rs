//! What has become of steps. The saga's record has the marks of its outer steps, and each item has a row with those of its own.

use prost::Message as _;

use crate::fault::Fault;
use crate::saga::at::{At, Item};
use crate::saga::instance::{Instance, OpenStep, OutputSize, SagaRecord};
use crate::saga::migrate::renumber::Numbers;
use crate::saga::parts::Part;
use crate::saga::rule::Position;
use crate::saga::steps::Steps;
use crate::state::Txn;

/// Sets of steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Marks {
    /// [`Position::done`].
    pub done: Steps,
    /// [`Position::failed`].
    pub failed: Steps,
    /// [`Position::unknown`].
    pub unknown: Steps,
    /// [`Position::undone`].
    pub undone: Steps,
    /// [`Position::given_up`].
    pub given_up: Steps,
    /// [`Position::skipped`].
    pub skipped: Steps,
    /// Their condition waits for the undo of a step in doubt, or they wait for [checks](crate::saga::proof).
    pub deferred: Steps,
    /// Those of `failed` that the saga withdrew before any worker had them.
    pub cancelled: Steps,
}

impl Marks {
    /// The steps that were carried out with success.
    pub(crate) fn succeeded(self) -> Steps {
        self.done.without(self.failed | self.unknown | self.skipped | self.given_up)
    }

    /// The steps that may have had an effect.
    pub(crate) fn effective(self) -> Steps {
        self.done.without(self.failed | self.skipped) | self.unknown
    }

    /// The steps that have ended in any way.
    pub(crate) fn ended(self) -> Steps {
        self.done | self.failed | self.unknown
    }

    /// Where these steps are, beside those that are open.
    pub(crate) fn position<'a>(self, open: impl Iterator<Item = &'a OpenStep>) -> Position {
        let Self { done, failed, unknown, undone, given_up, skipped, deferred, cancelled: _ } = self;
        let mut position =
            Position { done, failed, unknown, undone, given_up, skipped, live: deferred, stuck: Steps::NONE };
        for open in open {
            if open.stuck { position.stuck.insert(open.step) } else { position.live.insert(open.step) }
        }
        position
    }
}

/// The row of an item. One whose steps were all skipped has none.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ItemRecord {
    #[prost(uint32, tag = "1")]
    done: u32,
    #[prost(uint32, tag = "2")]
    failed: u32,
    #[prost(uint32, tag = "3")]
    unknown: u32,
    #[prost(uint32, tag = "4")]
    undone: u32,
    #[prost(uint32, tag = "5")]
    given_up: u32,
    #[prost(uint32, tag = "6")]
    skipped: u32,
    #[prost(uint32, tag = "7")]
    deferred: u32,
    #[prost(uint32, tag = "8")]
    cancelled: u32,
    /// The outputs of its steps.
    #[prost(message, repeated, tag = "9")]
    pub outputs: Vec<OutputSize>,
    /// Whether its list has counted it as done.
    #[prost(bool, tag = "10")]
    pub counted: bool,
}

macro_rules! with_marks {
    ($record:ty: $($mark:ident),+) => {
        impl $record {
            /// What has become of its steps.
            pub(crate) fn marks(&self) -> Marks {
                Marks { $($mark: Steps(self.$mark)),+ }
            }

            /// Changes what has become of its steps.
            pub(crate) fn mark(&mut self, change: impl FnOnce(&mut Marks)) {
                let mut marks = self.marks();
                change(&mut marks);
                $(self.$mark = marks.$mark.0;)+
            }
        }
    };
}

with_marks!(SagaRecord: done, failed, unknown, undone, given_up, skipped, deferred, cancelled);
with_marks!(ItemRecord: done, failed, unknown, undone, given_up, skipped, deferred, cancelled);

impl ItemRecord {
    /// The same in another version.
    pub(crate) fn renumbered(&self, numbers: &Numbers) -> Self {
        let Self { done, failed, unknown, undone, given_up, skipped, deferred: _, cancelled, outputs, counted } = self;
        let [done, failed, unknown, undone, given_up, skipped, cancelled] =
            [done, failed, unknown, undone, given_up, skipped, cancelled].map(|set| numbers.set(*set));
        let (outputs, counted) = (numbers.outputs(outputs), *counted);
        Self { done, failed, unknown, undone, given_up, skipped, deferred: 0, cancelled, outputs, counted }
    }
}

/// The row of an item that a transition has changed.
#[derive(Debug, Clone)]
pub(crate) struct ChangedItem {
    /// What it is now.
    pub record: ItemRecord,
    /// Whether it has never been stored.
    pub is_new: bool,
}

impl Instance {
    /// The row of an item, with the changes of this transition; `None`: it has none.
    pub(crate) fn item(&self, txn: &Txn<'_>, item: Item) -> Result<Option<ItemRecord>, Fault> {
        match self.changed_items.get(&item) {
            Some(changed) => Ok(Some(changed.record.clone())),
            None => txn.record("an item of a saga", &Part::Item(item).key(self.number)),
        }
    }

    /// Whether all steps of an item were skipped, so that it has ended without a row.
    pub(crate) fn is_all_skipped(&self, txn: &Txn<'_>, item: Item) -> Result<bool, Fault> {
        let each = self.record.each(item.each);
        let has_ended = each.is_some_and(|each| each.has_begun(item.index) && !each.open.contains(&item.index));
        Ok(has_ended && self.item(txn, item)?.is_none())
    }

    /// The row of an item, to change it. The item is looked at again before the transition ends.
    pub(crate) fn item_mut(&mut self, txn: &Txn<'_>, item: Item) -> Result<&mut ItemRecord, Fault> {
        self.stirred.insert(item);
        let stored = if self.changed_items.contains_key(&item) { None } else { self.item(txn, item)? };
        let changed = || ChangedItem { is_new: stored.is_none(), record: stored.unwrap_or_default() };
        Ok(&mut self.changed_items.entry(item).or_insert_with(changed).record)
    }

    /// The marks of an item's steps; `None`: of the outer steps.
    pub(crate) fn marks(&self, txn: &Txn<'_>, item: Option<Item>) -> Result<Marks, Fault> {
        Ok(match item {
            Some(item) => self.item(txn, item)?.map(|record| record.marks()).unwrap_or_default(),
            None => self.record.marks(),
        })
    }

    /// Changes the marks among which a step is.
    pub(crate) fn mark(&mut self, txn: &Txn<'_>, at: At, change: impl FnOnce(&mut Marks)) -> Result<(), Fault> {
        match at.item {
            Some(item) => self.item_mut(txn, item)?.mark(change),
            None => self.record.mark(change),
        }
        Ok(())
    }

    /// Where the steps of an item are; `None`: the outer steps.
    pub(crate) fn position(&self, txn: &Txn<'_>, item: Option<Item>) -> Result<Position, Fault> {
        if item.is_none() {
            return Ok(self.record.position());
        }
        Ok(self.marks(txn, item)?.position(self.record.open.iter().filter(|open| open.item == item)))
    }

    /// Stores the rows of the items that have changed.
    pub(crate) fn save_items(&mut self, txn: &mut Txn<'_>) {
        for (item, ChangedItem { record, is_new }) in std::mem::take(&mut self.changed_items) {
            self.record.parts = self.record.parts.saturating_add(is_new.into());
            txn.overlay.put(Part::Item(item).key(self.number), record.encode_to_vec());
        }
    }
}
