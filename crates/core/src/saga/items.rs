//! A step for each item of a list. Each item runs the chain of inner steps by the [rule](crate::saga::rule), as a small saga would.
//! Only a few items are open at one time, in either direction, so that every transition fits into an entry.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::fault::{Fault, broken};
use crate::planted::{Bug, is_planted};
use crate::query::{SagaEventKind, SagaPhase};
use crate::saga::at::{At, Item};
use crate::saga::input::{self, Window};
use crate::saga::instance::{Instance, SagaRecord};
use crate::saga::item_keys::ItemKeys;
use crate::saga::message;
use crate::saga::parts::Part;
use crate::saga::rule::{self, Next, Position};
use crate::saga::timeline::Why;
use crate::state::Txn;
use crate::{keys, limits};

/// A step whose list has been read.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct EachRecord {
    /// Its number.
    #[prost(uint32, tag = "1")]
    pub step: u32,
    /// The step whose output has the list; absent: the input has it.
    #[prost(uint32, optional, tag = "2")]
    pub source: Option<u32>,
    /// Items in the list.
    #[prost(uint32, tag = "3")]
    pub count: u32,
    /// Items that have begun. Those of one key begin in the order of the list.
    #[prost(uint32, tag = "4")]
    pub begun: u32,
    /// Items whose steps are all done.
    #[prost(uint32, tag = "5")]
    pub done: u32,
    /// The items that have a place.
    #[prost(uint32, repeated, tag = "6")]
    pub open: Vec<u32>,
    /// A bit for each item that needs an undo and has no place.
    #[prost(bytes = "vec", tag = "7")]
    pub to_undo: Vec<u8>,
    /// Whether its undo has begun, and is not over.
    #[prost(bool, tag = "8")]
    pub undoing: bool,
    /// Items that its undo has undone.
    #[prost(uint32, tag = "9")]
    pub undone: u32,
    /// Inner steps and undos that were given up one by one.
    #[prost(uint32, tag = "10")]
    pub given_up: u32,
    /// Whether one of its items has failed the saga.
    #[prost(bool, tag = "11")]
    pub failed: bool,
    /// Whether it has [excerpts](crate::saga::excerpts).
    #[prost(bool, tag = "12")]
    pub has_excerpts: bool,
    /// If its items have [keys](crate::saga::item_keys): a bit for each that has begun.
    #[prost(bytes = "vec", optional, tag = "13")]
    pub begun_by_key: Option<Vec<u8>>,
    /// Whether its undo includes the items that have not begun: see [`lost_steps`](crate::saga::lost_steps).
    #[prost(bool, tag = "14")]
    pub undoes_all: bool,
}

/// What a list can do next.
enum Move {
    Admit(Item),
    AdmitLost(Item),
    Done(u32),
    Undone(u32),
}

impl EachRecord {
    /// Its items that have a place.
    pub(crate) fn open_items(&self) -> impl Iterator<Item = Item> {
        self.open.iter().map(|index| Item { each: self.step, index: *index })
    }

    /// Whether an item waits for a place, to be undone.
    pub(crate) fn awaits_undo(&self, index: u32) -> bool {
        has_bit(&self.to_undo, index)
    }

    /// Whether an item has had a place.
    pub(crate) fn has_begun(&self, index: u32) -> bool {
        self.begun_by_key.as_ref().map_or(index < self.begun, |bits| has_bit(bits, index))
    }

    /// The next item that has not begun.
    fn take_to_begin(&mut self, keys: Option<&ItemKeys>) -> Option<u32> {
        let waiting = (0..self.count).filter(|index| !self.has_begun(*index));
        let index = keys.map_or(Some(self.begun), |keys| keys.next(&self.open, waiting))?;
        self.begun_by_key.iter_mut().for_each(|bits| set_bit(bits, index));
        self.begun = self.begun.saturating_add(1);
        Some(index)
    }

    /// Lets an item wait for a place, to be undone.
    pub(crate) fn keep_for_undo(&mut self, index: u32) {
        set_bit(&mut self.to_undo, index);
    }

    /// An item no longer waits to be undone.
    pub(crate) fn forget_undo(&mut self, index: u32) {
        let (byte, bit) = bit_of(index);
        self.to_undo.get_mut(byte).into_iter().for_each(|byte| *byte &= !bit);
    }

    /// Gives an item a place again, unless it has one.
    pub(crate) fn reopen(&mut self, index: u32) {
        self.forget_undo(index);
        if !self.open.contains(&index) {
            self.open.push(index);
        }
    }

    /// The next item that waits to be undone, from the last one down.
    fn take_for_undo(&mut self, keys: Option<&ItemKeys>) -> Option<u32> {
        while self.to_undo.last() == Some(&0) {
            self.to_undo.pop();
        }
        let end = u32::try_from(self.to_undo.len()).ok()?.saturating_mul(u8::BITS);
        let mut waiting = (0..end).rev().filter(|index| self.awaits_undo(*index));
        let index = match keys {
            Some(keys) => keys.next(&self.open, waiting)?,
            None => waiting.next()?,
        };
        let (byte, bit) = bit_of(index);
        *self.to_undo.get_mut(byte)? &= !bit;
        Some(index)
    }

    fn next_move(&mut self, phase: SagaPhase, is_done: bool, keys: Option<&ItemKeys>) -> Option<Move> {
        let has_room = self.open.len() < limits::SAGA_OPEN_ITEMS;
        let index = match phase {
            SagaPhase::Running if is_done => return None,
            SagaPhase::Running if self.done == self.count => return Some(Move::Done(self.step)),
            SagaPhase::Running if has_room && self.begun < self.count => self.take_to_begin(keys)?,
            SagaPhase::Compensating if has_room && self.undoing && self.undoes_all && self.begun < self.count => {
                let index = self.take_to_begin(keys)?;
                self.open.push(index);
                return Some(Move::AdmitLost(Item { each: self.step, index }));
            }
            SagaPhase::Compensating if has_room && self.undoing => match self.take_for_undo(keys) {
                Some(index) => index,
                None if self.open.is_empty() => {
                    self.undoing = false;
                    return Some(Move::Undone(self.step));
                }
                None => return None,
            },
            SagaPhase::Running | SagaPhase::Compensating | SagaPhase::Completed | SagaPhase::Compensated => {
                return None;
            }
        };
        self.open.push(index);
        Some(Move::Admit(Item { each: self.step, index }))
    }
}

fn bit_of(index: u32) -> (usize, u8) {
    (usize::try_from(index / u8::BITS).unwrap_or(usize::MAX), 1u8.wrapping_shl(index % u8::BITS))
}

pub(super) fn has_bit(bits: &[u8], index: u32) -> bool {
    let (byte, bit) = bit_of(index);
    bits.get(byte).is_some_and(|byte| byte & bit != 0)
}

pub(super) fn set_bit(bits: &mut Vec<u8>, index: u32) {
    let (byte, bit) = bit_of(index);
    bits.resize(bits.len().max(byte.saturating_add(1)), 0);
    bits.get_mut(byte).into_iter().for_each(|byte| *byte |= bit);
}

impl SagaRecord {
    /// A step whose list has been read.
    pub(crate) fn each(&self, step: u32) -> Option<&EachRecord> {
        self.eaches.iter().find(|each| each.step == step)
    }

    /// The same, to change it.
    pub(crate) fn each_mut(&mut self, step: u32) -> Option<&mut EachRecord> {
        self.eaches.iter_mut().find(|each| each.step == step)
    }

    /// Adds what the rule for the outer steps sees of the lists.
    pub(crate) fn add_lists(&self, position: &mut Position) {
        for each in &self.eaches {
            let mut inner = self.open.iter().filter(|open| open.item.is_some_and(|item| item.each == each.step));
            if each.undoing && inner.clone().any(|open| open.stuck) {
                position.stuck.insert(each.step);
            } else if each.undoing || self.phase == i32::from(SagaPhase::Running) {
                if !each.open.is_empty() {
                    position.live.insert(each.step);
                }
            // The undo of a step in doubt does not keep that of its list from beginning.
            } else if inner.any(|open| !open.undo) {
                position.live.insert(each.step);
            }
        }
    }
}

/// Where the items of a list are in its text, and the part of that text that was read last.
#[derive(Debug, Clone)]
pub(crate) struct List {
    source: Option<u32>,
    offsets: Bytes,
    window: Window,
}

impl List {
    /// Reads the list of a step that has begun.
    pub(crate) fn read(txn: &Txn<'_>, saga: u64, record: &SagaRecord, step: u32) -> Result<Self, Fault> {
        let source = record.each(step).and_then(|each| each.source);
        Ok(Self { source, offsets: Part::Offsets(step).read(txn, saga)?, window: Window::default() })
    }

    /// An item, byte for byte.
    pub(crate) fn item(&mut self, txn: &Txn<'_>, saga: u64, record: &SagaRecord, index: u32) -> Result<Bytes, Fault> {
        let range = range_of(&self.offsets, saga, index)?;
        if self.window.get(&range).is_none() {
            self.window = window(txn, saga, record, self.source, &range)?;
        }
        self.window.get(&range).ok_or_else(|| no_item(saga, index))
    }
}

/// The part that has these bytes, of the output of `source` or else of the input.
pub(crate) fn window(
    txn: &Txn<'_>,
    saga: u64,
    record: &SagaRecord,
    source: Option<u32>,
    range: &Range<usize>,
) -> Result<Window, Fault> {
    match source {
        Some(step) => Ok(Window { start: 0, bytes: message::output(txn, saga, step.into())? }),
        None => input::pages(txn, saga, record, range),
    }
}

/// The bytes of an item.
pub(crate) fn size(txn: &Txn<'_>, saga: u64, item: Item) -> Result<u64, Fault> {
    let range = range_of(&Part::Offsets(item.each).read(txn, saga)?, saga, item.index)?;
    Ok(u64::try_from(range.len()).unwrap_or(u64::MAX))
}

fn range_of(offsets: &[u8], saga: u64, index: u32) -> Result<Range<usize>, Fault> {
    let offset = |bytes: &[u8; 4]| usize::try_from(u32::from_be_bytes(*bytes)).ok();
    let pair = usize::try_from(index).ok().and_then(|index| offsets.as_chunks::<8>().0.get(index));
    let range = pair.and_then(|pair| Some(offset(pair.first_chunk()?)?..offset(pair.last_chunk()?)?));
    range.ok_or_else(|| no_item(saga, index))
}

fn no_item(saga: u64, index: u32) -> Fault {
    broken("an item of a saga's list", &keys::saga(saga), format!("there is no item {index}"))
}

impl Instance {
    /// Begins a step whose list has these items, in the output of `source` or else in the input.
    pub(crate) fn begin_items(
        &mut self,
        txn: &mut Txn<'_>,
        step: u32,
        source: Option<u32>,
        items: &[Range<usize>],
    ) -> Result<(), Fault> {
        self.note(txn, SagaEventKind::StepStarted, Some(step.into()), Why::default());
        let ends = items.iter().flat_map(|item| [item.start, item.end]);
        let offsets: Vec<u8> = ends.flat_map(|end| u32::try_from(end).unwrap_or(u32::MAX).to_be_bytes()).collect();
        self.add_part(txn, Part::Offsets(step), offsets);
        let count = u32::try_from(items.len()).unwrap_or(u32::MAX);
        let has_excerpts = self.put_excerpts(txn, step)?;
        self.record.eaches.push(EachRecord { step, source, count, has_excerpts, ..EachRecord::default() });
        if self.put_item_keys(txn, step, count)?
            && let Some(each) = self.record.each_mut(step)
        {
            each.begun_by_key = Some(Vec::new());
        }
        self.record.mark(|marks| marks.unknown.insert(step));
        self.advance_items(txn)
    }

    /// Begins the undo of a list.
    pub(crate) fn undo_items(&mut self, txn: &mut Txn<'_>, step: u32) -> Result<(), Fault> {
        let missing = || broken("the list of a step", &keys::saga(self.number), format!("step {step} has none"));
        let each = self.record.each_mut(step).ok_or_else(missing)?;
        each.undoing = true;
        if is_planted(Bug::ItemNotUndone) {
            each.take_for_undo(None);
        }
        self.stirred.extend(each.open_items());
        self.advance_items(txn)
    }

    /// Moves the items that have changed, fills the places that are free, and ends the lists that are through.
    pub(crate) fn advance_items(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        let mut keys = BTreeMap::new();
        for each in self.record.eaches.iter().filter(|each| each.begun_by_key.is_some()) {
            keys.insert(each.step, ItemKeys::read(txn, self.number, each.step)?);
        }
        // Each round begins or ends an item, one of its steps, or a list.
        loop {
            if let Some(item) = self.stirred.pop_first() {
                self.advance_item(txn, item)?;
                continue;
            }
            let (phase, done) = (self.phase()?, self.record.marks().done);
            let next = |each: &mut EachRecord| each.next_move(phase, done.has(each.step), keys.get(&each.step));
            match self.record.eaches.iter_mut().find_map(next) {
                Some(Move::Admit(item)) => drop(self.stirred.insert(item)),
                Some(Move::AdmitLost(item)) => self.take_item_for_unknown(txn, item)?,
                Some(Move::Done(step)) => self.done(txn, step.into(), Why::default())?,
                Some(Move::Undone(step)) => self.undone(txn, step.into(), Why::default())?,
                None => return Ok(()),
            }
        }
    }

    fn advance_item(&mut self, txn: &mut Txn<'_>, item: Item) -> Result<(), Fault> {
        let each = self.record.each(item.each).filter(|each| each.open.contains(&item.index));
        let graph = self.graph.clone();
        let (Some(undoing), Some(chain)) = (each.map(|each| each.undoing), graph.chain(item.each)) else {
            return Ok(());
        };
        let position = self.position(txn, Some(item))?;
        let is_running = self.phase()? == SagaPhase::Running;
        if is_running && chain.all.without(position.done).is_empty() {
            self.count_done(txn, item)?;
        }
        let next = match (is_running, undoing) {
            (true, _) => rule::forwards(chain, &position),
            (false, true) => rule::backwards(chain, &position),
            (false, false) if (position.live | position.stuck).is_empty() => Next::End,
            (false, false) => return Ok(()),
        };
        let Next::Begin(steps) = next else {
            if position.skipped == chain.all && self.changed_items.get(&item).is_some_and(|changed| changed.is_new) {
                self.changed_items.remove(&item);
            }
            self.free_place(item, !rule::needs_undo(chain, &position).is_empty(), !position.undone.is_empty());
            return Ok(());
        };
        for at in steps.iter().map(|step| At::inner(step, item)) {
            if is_running { self.start(txn, at)? } else { self.undo(txn, at)? }
        }
        Ok(())
    }

    /// Counts an item whose steps are all done. It keeps its place while the undo of a step in doubt is open.
    fn count_done(&mut self, txn: &Txn<'_>, item: Item) -> Result<(), Fault> {
        if self.item(txn, item)?.is_some_and(|record| record.counted) {
            return Ok(());
        }
        self.item_mut(txn, item)?.counted = true;
        if let Some(each) = self.record.each_mut(item.each) {
            each.done = each.done.saturating_add(1);
        }
        Ok(())
    }

    fn free_place(&mut self, item: Item, needs_undo: bool, has_undone: bool) {
        let Some(each) = self.record.each_mut(item.each) else { return };
        each.open.retain(|index| *index != item.index);
        each.undone = each.undone.saturating_add((each.undoing && has_undone).into());
        if needs_undo {
            each.keep_for_undo(item.index);
        }
    }

    /// Gives up all that is left of the undo of a list. No worker may have one of its messages.
    pub(crate) fn give_up_items(&mut self, txn: &mut Txn<'_>, step: u32) -> Result<(), Fault> {
        for open in self.record.open_of_items(step) {
            if let Some(place) = &open.message {
                message::withdraw(txn, place)?;
            }
            self.close(txn, open.at())?;
            self.mark(txn, open.at(), |marks| marks.given_up.insert(open.step))?;
        }
        if let Some(each) = self.record.each_mut(step) {
            (each.open, each.to_undo, each.undoing) = (Vec::new(), Vec::new(), false);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_taken_for_their_undo_from_the_last_one_down() {
        let mut each = EachRecord::default();
        for index in [8, 0, 999, 7, 63] {
            each.keep_for_undo(index);
        }
        assert!(each.awaits_undo(63) && !each.awaits_undo(62) && !each.awaits_undo(5_000));
        assert_eq!(std::iter::from_fn(|| each.take_for_undo(None)).collect::<Vec<_>>(), [999, 63, 8, 7, 0]);
        assert!(each.to_undo.is_empty());
    }
}
