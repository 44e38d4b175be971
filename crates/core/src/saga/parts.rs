//! The rows that a saga has beside its record, because they would make each of its transitions dearer.

use bytes::Bytes;

use crate::fault::{Fault, broken};
use crate::keys::{self, Builder, Key, Tag};
use crate::saga::at::{At, Item};
use crate::saga::instance::{Instance, SagaRecord};
use crate::saga::migrate::renumber::Numbers;
use crate::state::Txn;

/// Up to so many rows are deleted one by one. A deleted range slows every read of the store, so small sagas leave none.
const DELETED_ONE_BY_ONE: u32 = 128;

/// A row of a saga.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    /// The headers of its start.
    Headers,
    /// Where the items of a step's list begin and end in their text: 4 bytes for each, big-endian.
    Offsets(u32),
    /// An [`ItemRecord`](crate::saga::marks::ItemRecord).
    Item(Item),
    /// The output of an inner step.
    Output(At),
    /// The [`AttemptsRecord`](crate::saga::attempts::AttemptsRecord) of a step, or of its undo.
    Attempts { at: At, undo: bool },
    /// A page of its [input](crate::saga::input), from the second on.
    InputPage(u32),
    /// The [`ExcerptsRecord`](crate::saga::excerpts::ExcerptsRecord) of a step's list.
    Excerpts(u32),
    /// The [keys of the items](crate::saga::item_keys) of a step's list.
    ItemKeys(u32),
}

impl Part {
    /// Its key.
    pub(crate) fn key(self, saga: u64) -> Key {
        let (kind, number) = match self {
            Part::Headers => (1, 0),
            Part::Offsets(step) => (2, step.into()),
            Part::Item(item) => (3, At::inner(item.each, item).number()),
            Part::Output(at) => (4, at.number()),
            Part::Attempts { at, undo: false } => (5, at.number()),
            Part::Attempts { at, undo: true } => (6, at.number()),
            Part::InputPage(page) => (7, page.into()),
            Part::Excerpts(step) => (8, step.into()),
            Part::ItemKeys(step) => (9, step.into()),
        };
        Builder::new(Tag::SagaPart).number(saga).byte(kind).number(number).0
    }

    /// The same row in another version; `None`: that lacks its step. A row with a step's number must also be in
    /// [`Rows::of`](crate::saga::migrate::rows::Rows::of).
    pub(crate) fn renumbered(self, numbers: &Numbers) -> Option<Self> {
        Some(match self {
            Part::Headers | Part::InputPage(_) => self,
            Part::Offsets(step) => Part::Offsets(numbers.step(step)?),
            Part::Item(item) => Part::Item(numbers.item(item)?),
            Part::Output(at) => Part::Output(numbers.at(at)?),
            Part::Attempts { at, undo } => Part::Attempts { at: numbers.at(at)?, undo },
            Part::Excerpts(step) => Part::Excerpts(numbers.step(step)?),
            Part::ItemKeys(step) => Part::ItemKeys(numbers.step(step)?),
        })
    }

    /// Reads a row that must exist.
    pub(crate) fn read(self, txn: &Txn<'_>, saga: u64) -> Result<Bytes, Fault> {
        let key = self.key(saga);
        txn.overlay.get(&key)?.ok_or_else(|| broken("a row of a saga", &key, "there is none"))
    }
}

impl Instance {
    /// Stores a row that it does not have yet.
    pub(crate) fn add_part(&mut self, txn: &mut Txn<'_>, part: Part, value: impl Into<Bytes>) {
        self.record.parts = self.record.parts.saturating_add(1);
        txn.overlay.put(part.key(self.number), value);
    }
}

/// Deletes all rows of a saga.
pub(crate) fn delete(txn: &mut Txn<'_>, saga: u64, record: &SagaRecord) -> Result<(), Fault> {
    if record.parts == 0 {
        return Ok(());
    }
    let (from, to) = keys::prefix(&Builder::new(Tag::SagaPart).number(saga).0);
    if record.parts > DELETED_ONE_BY_ONE {
        txn.overlay.delete_range(from, to);
        return Ok(());
    }
    for (key, _) in txn.overlay.scan(&from, &to, usize::try_from(record.parts).unwrap_or(usize::MAX))? {
        txn.overlay.delete(key.into());
    }
    Ok(())
}
