//! The only place that writes or deletes a row by which sagas are found: by definition and phase, by search key, and those
//! that need a person or keep failing.

use crate::fault::Fault;
use crate::keys::{self, Builder, Key, Tag};
use crate::saga::definitions;
use crate::saga::instance::{SagaRecord, counted};
use crate::state::Txn;

/// What the lists say of a saga.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Listed {
    phase: i32,
    since_ms: u64,
    stuck: bool,
    failing: bool,
}

impl Listed {
    /// What they have to say of this record.
    pub(crate) fn of(record: &SagaRecord) -> Self {
        let (stuck, failing) = (record.is_stuck(), record.is_failing());
        Self { phase: record.phase, since_ms: record.phase_since_ms, stuck, failing }
    }

    fn rows(self, definition: u64, saga: u64) -> Vec<Key> {
        let Self { phase, since_ms, stuck, failing } = self;
        let failing = failing.then(|| failing_key(definition, phase, since_ms, saga));
        let review = stuck.then(|| review_key(definition, phase, since_ms, saga));
        review.into_iter().chain(failing).chain([phase_key(definition, phase, since_ms, saga)]).collect()
    }
}

/// The key of a saga in the list of its definition: by phase, and by when that began.
pub(crate) fn phase_key(definition: u64, phase: i32, since_ms: u64, saga: u64) -> Key {
    listed_key(Tag::SagaPhase, definition, phase, since_ms, saga)
}

/// The key of a saga in the list of those of its definition that need a person.
pub(crate) fn review_key(definition: u64, phase: i32, since_ms: u64, saga: u64) -> Key {
    listed_key(Tag::SagaReview, definition, phase, since_ms, saga)
}

/// The key of a saga in the list of those of its definition that keep failing.
pub(crate) fn failing_key(definition: u64, phase: i32, since_ms: u64, saga: u64) -> Key {
    listed_key(Tag::SagaFailing, definition, phase, since_ms, saga)
}

fn listed_key(list: Tag, definition: u64, phase: i32, since_ms: u64, saga: u64) -> Key {
    let phase = u8::try_from(phase).unwrap_or(u8::MAX);
    Builder::new(list).number(definition).byte(phase).number(since_ms).number(saga).0
}

/// The beginning of the keys of all sagas with a search key.
pub(crate) fn search_prefix(namespace: &str, search_key: &str) -> Key {
    counted(counted(Builder::new(Tag::SagaSearchKey), namespace), search_key).0
}

/// The key of a saga under one of its search keys.
pub(crate) fn search_key(namespace: &str, search_key: &str, saga: u64) -> Key {
    Builder(search_prefix(namespace, search_key)).number(saga).0
}

/// Brings the lists from what they say to what they have to say. `before`: `None` for a new saga.
pub(crate) fn update(
    txn: &mut Txn<'_>,
    number: u64,
    record: &SagaRecord,
    before: Option<Listed>,
    after: Listed,
) -> Result<(), Fault> {
    if before == Some(after) {
        return Ok(());
    }
    let definition = record.definition;
    if before.is_none() {
        for key in &record.search_keys {
            add_search_key(txn, number, record, key);
        }
    }
    let rows_before = before.map(|before| before.rows(definition, number)).unwrap_or_default();
    let rows = after.rows(definition, number);
    for gone in rows_before.iter().filter(|row| !rows.contains(row)) {
        txn.overlay.delete(gone.clone());
    }
    for new in rows.into_iter().filter(|row| !rows_before.contains(row)) {
        txn.overlay.put(new, Vec::new());
    }
    let (was_stuck, was_failing) = before.map_or((false, false), |before| (before.stuck, before.failing));
    if (was_stuck, was_failing) != (after.stuck, after.failing) {
        let recount = |count: u64, was: bool, is: bool| count.saturating_add(is.into()).saturating_sub(was.into());
        definitions::change(txn, &record.key.namespace, &record.key.definition, definition, |counted| {
            counted.stuck = recount(counted.stuck, was_stuck, after.stuck);
            counted.failing = recount(counted.failing, was_failing, after.failing);
        })?;
    }
    Ok(())
}

/// Lets a saga be found by a key.
pub(crate) fn add_search_key(txn: &mut Txn<'_>, number: u64, record: &SagaRecord, key: &str) {
    txn.overlay.put(keys::saga_search(&record.key.namespace, key, number), Vec::new());
}

/// The reverse.
pub(crate) fn remove_search_key(txn: &mut Txn<'_>, number: u64, record: &SagaRecord, key: &str) {
    txn.overlay.delete(keys::saga_search(&record.key.namespace, key, number));
}

/// Takes a finished saga off all lists.
pub(crate) fn leave(txn: &mut Txn<'_>, number: u64, record: &SagaRecord) {
    txn.overlay.delete(phase_key(record.definition, record.phase, record.phase_since_ms, number));
    for key in record.all_search_keys() {
        remove_search_key(txn, number, record, key);
    }
}
