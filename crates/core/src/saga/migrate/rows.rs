//! The rows of a saga whose keys have the number of a step that a migration changes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;

use super::renumber::Numbers;
use super::result::MigrationCause::TooLarge;
use super::result::Stop;
use crate::fault::Fault;
use crate::keys::{self, Key};
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::saga::at::{At, Item};
use crate::saga::instance::Instance;
use crate::saga::marks::ItemRecord;
use crate::saga::parts::Part;
use crate::state::Txn;

/// Rows that are about to move. All are read before any is written, because one step may take the number of another.
#[derive(Default)]
pub(crate) struct Rows {
    old: BTreeSet<Key>,
    new: BTreeMap<Key, Bytes>,
    /// How many keys are in either.
    keys: usize,
    bytes: usize,
}

impl Rows {
    /// Reads them, unless they would not fit into an entry.
    pub(super) fn of(txn: &Txn<'_>, saga: &Instance, numbers: &Numbers) -> Result<Self, Stop> {
        let mut rows = Self::default();
        for step in saga.graph.all.iter().filter(|step| numbers.step(*step) != Some(*step)) {
            if saga.output_size(txn, step.into())? > 0 && !is_planted(Bug::OutputKeepsNumber) {
                let new = numbers.step(step).map(|step| keys::saga_output(saga.number, step));
                rows.add(keys::saga_output(saga.number, step), new, saga.output(txn, step.into())?);
            }
            rows.add_parts(txn, saga, numbers, attempts(step.into()))?;
            let Some((each, chain)) = saga.record.each(step).zip(saga.graph.chain(step)) else { continue };
            rows.add_parts(txn, saga, numbers, [Part::Offsets(step), Part::Excerpts(step), Part::ItemKeys(step)])?;
            for item in (0..each.count).filter(|index| each.has_begun(*index)).map(|index| Item { each: step, index }) {
                rows.add_item(txn, saga, numbers, item)?;
                for at in chain.all.iter().map(|step| At::inner(step, item)) {
                    rows.add_parts(txn, saga, numbers, attempts(at).into_iter().chain([Part::Output(at)]))?;
                }
                if rows.keys > limits::MIGRATION_ROWS.keys || rows.bytes > limits::MIGRATION_ROWS.bytes {
                    let name = &saga.step(step)?.name;
                    let text = format!(
                        "step {name} has another position in the target's text, and its items have too many results to move \
                         in one log entry; keep its position, and order new steps with `after`"
                    );
                    return Err(TooLarge.at(name, text));
                }
            }
        }
        Ok(rows)
    }

    /// Whether they are more than the share of a whole request.
    pub(super) fn are_many(&self) -> bool {
        self.keys > limits::MIGRATION_SHARE.keys || self.bytes > limits::MIGRATION_SHARE.bytes
    }

    pub(super) fn write(self, txn: &mut Txn<'_>, saga: &mut Instance) {
        // A step that is removed has not begun, but may have had attempts before a halt.
        let removed = u32::try_from(self.old.len().saturating_sub(self.new.len())).unwrap_or(u32::MAX);
        saga.record.parts = saga.record.parts.saturating_sub(removed);
        self.old.into_iter().filter(|key| !self.new.contains_key(key)).for_each(|key| txn.overlay.delete(key));
        self.new.into_iter().for_each(|(key, value)| txn.overlay.put(key, value));
    }

    fn add_parts(
        &mut self,
        txn: &Txn<'_>,
        saga: &Instance,
        numbers: &Numbers,
        parts: impl IntoIterator<Item = Part>,
    ) -> Result<(), Fault> {
        for part in parts.into_iter().filter(|_| saga.record.parts > 0) {
            let key = part.key(saga.number);
            if let Some(value) = txn.overlay.get(&key)? {
                self.add(key, part.renumbered(numbers).map(|part| part.key(saga.number)), value);
            }
        }
        Ok(())
    }

    fn add_item(&mut self, txn: &Txn<'_>, saga: &Instance, numbers: &Numbers, item: Item) -> Result<(), Fault> {
        let part = Part::Item(item);
        if let Some(record) = txn.record::<ItemRecord>("an item of a saga", &part.key(saga.number))? {
            let value = record.renumbered(numbers).encode_to_vec().into();
            self.add(part.key(saga.number), part.renumbered(numbers).map(|part| part.key(saga.number)), value);
        }
        Ok(())
    }

    fn add(&mut self, old: Key, new: Option<Key>, value: Bytes) {
        let is_unseen = |key: &&Key| !self.old.contains(*key) && !self.new.contains_key(*key);
        let unseen: Vec<usize> = [&old].into_iter().chain(&new).filter(is_unseen).map(Key::len).collect();
        self.keys = self.keys.saturating_add(unseen.len());
        self.bytes = unseen.into_iter().chain([value.len()]).fold(self.bytes, usize::saturating_add);
        self.old.insert(old);
        self.new.extend(new.map(|key| (key, value)));
    }
}

fn attempts(at: At) -> [Part; 2] {
    [false, true].map(|undo| Part::Attempts { at, undo })
}
