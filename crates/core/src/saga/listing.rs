//! Lists sagas.

use bytes::Bytes;

use crate::fault::Fault;
use crate::keys::{self, Key, Tag};
use crate::limits;
use crate::query::{SagaFilter, SagaInfo, SagaPage, SagaPhase};
use crate::saga::definitions;
use crate::saga::instance::{Instance, id_prefix};
use crate::saga::show::{stored, summary};
use crate::state::Txn;

/// A range of keys that a listing walks. Each ends with the number of a saga.
type Walk = (Key, Key);

/// Sagas that pass a filter.
pub(crate) fn list(txn: &mut Txn<'_>, filter: &SagaFilter, after: &[u8], limit: usize) -> Result<SagaPage, Fault> {
    let limit = limit.min(limits::PAGE);
    let mut page = SagaPage { sagas: Vec::new(), next: Bytes::new() };
    let mut walks = walks(txn, filter)?;
    // In the order of their keys: so a page goes on behind `after` even if the definition that it was in is gone.
    walks.sort_unstable();
    let resumed = if after.is_empty() { Key::default() } else { keys::after(after) };
    let (mut budget, mut bytes) = (limits::SCAN_KEYS, 0usize);
    for (first, to) in walks.iter().filter(|(_, to)| *to > resumed) {
        if budget == 0 {
            // No saga has the first key of a walk, so the next page loses none.
            page.next = first.clone().into();
            return Ok(page);
        }
        // A made-up page token stays within the keys of these walks.
        let mut from = first.clone().max(resumed.clone());
        loop {
            // One row more than the page has room for shows whether there is another page.
            let room = limit.saturating_sub(page.sagas.len()).saturating_add(1);
            let wanted = room.min(budget);
            let found = txn.overlay.scan(&from, to, wanted)?;
            let is_end = found.len() < wanted;
            budget = budget.saturating_sub(found.len());
            for (key, value) in found {
                if page.sagas.len() >= limit || bytes > limits::ANSWER_BYTES {
                    return Ok(page);
                }
                let saga = listed(txn, filter, &key, &value)?;
                bytes = bytes.saturating_add(saga.as_ref().map_or(0, bytes_of));
                page.sagas.extend(saga);
                page.next = key;
            }
            if budget == 0 {
                return Ok(page);
            }
            if is_end {
                // A look for nothing costs as much as a row.
                budget = budget.saturating_sub(1);
                break;
            }
            from = keys::after(&page.next);
        }
    }
    page.next = Bytes::new();
    Ok(page)
}

/// The saga of a row, if it passes the filter.
fn listed(txn: &mut Txn<'_>, filter: &SagaFilter, key: &[u8], value: &[u8]) -> Result<Option<SagaInfo>, Fault> {
    // The rows of ids have the saga's number as their value.
    let number = keys::last_number(if key.first() == Some(&Tag::SagaId.byte()) { value } else { key })?;
    let record = txn.record::<crate::records::SagaRecord>("a saga", &keys::saga(number))?;
    let Some(record) = record else { return Ok(None) };
    // Its definition may be deleted, and perhaps stored again under the same name.
    let (namespace, name) = (&record.key.namespace, &record.key.definition);
    let definition = definitions::find(txn, namespace, name)?;
    if definition.is_none_or(|definition| definition.number != record.definition) {
        return Ok(None);
    }
    // Its id may be one of its search keys. Then the rows of ids have it already.
    if key.first() == Some(&Tag::SagaSearchKey.byte()) && record.key.id == filter.search_key {
        return Ok(None);
    }
    let saga = Instance::of(txn, number, record)?;
    let info = summary(txn, &saga)?;
    let passes = (filter.definition.is_empty() || filter.definition == info.key.definition)
        && filter.phase.is_none_or(|phase| phase == info.phase)
        && (!filter.stuck || info.stuck > 0)
        && (!filter.failing || info.failing)
        && filter.phase_until.is_none_or(|until| info.phase_since <= until);
    Ok(passes.then_some(info))
}

/// The ranges of keys that hold all sagas which can pass a filter.
fn walks(txn: &Txn<'_>, filter: &SagaFilter) -> Result<Vec<Walk>, Fault> {
    if !filter.search_key.is_empty() {
        let by_id = id_prefix(&filter.namespace, &filter.search_key);
        let by_key = keys::saga_search_prefix(&filter.namespace, &filter.search_key);
        return Ok(vec![keys::prefix(&by_id), keys::prefix(&by_key)]);
    }
    let definitions = if filter.definition.is_empty() {
        every_definition(txn, &filter.namespace)?
    } else {
        let found = definitions::find(txn, &filter.namespace, &filter.definition)?;
        found.into_iter().map(|record| record.number).collect::<Vec<_>>()
    };
    let phases = [SagaPhase::Running, SagaPhase::Compensating, SagaPhase::Completed, SagaPhase::Compensated];
    let key = match (filter.stuck, filter.failing) {
        (true, _) => keys::saga_review,
        (false, true) => keys::saga_failing,
        (false, false) => keys::saga_phase,
    };
    let until = filter.phase_until.map_or(u64::MAX, |until| until.0.saturating_add(1));
    let mut walks = Vec::new();
    for definition in definitions {
        for phase in phases.into_iter().filter(|phase| filter.phase.is_none_or(|wanted| wanted == *phase)) {
            walks.push((key(definition, phase.into(), 0, 0), key(definition, phase.into(), until, 0)));
        }
    }
    Ok(walks)
}

/// The numbers of all definitions.
fn every_definition(txn: &Txn<'_>, namespace: &str) -> Result<Vec<u64>, Fault> {
    let (mut numbers, mut after) = (Vec::new(), String::new());
    loop {
        let found = stored(txn, namespace, &after, limits::PAGE)?;
        let Some((last, _)) = found.last() else { return Ok(numbers) };
        after.clone_from(last);
        numbers.extend(found.into_iter().map(|(_, record)| record.number));
    }
}

/// What a saga takes in a page, at most.
fn bytes_of(saga: &SagaInfo) -> usize {
    let steps = saga.current.iter().map(|step| {
        let failures = step.past.iter().map(|past| &past.last_failure).chain(&step.attempts.last_failure);
        let failures = failures.flat_map(|failure| [&failure.worker, &failure.code, &failure.text]);
        let texts =
            failures.chain([&step.name, &step.queue]).chain(step.attempts.lease.iter().map(|lease| &lease.worker));
        texts.map(String::len).fold(384, usize::saturating_add)
    });
    let texts =
        [&saga.key.namespace, &saga.key.definition, &saga.key.id, &saga.status, &saga.owner, &saga.content_type];
    texts.into_iter().chain(&saga.search_keys).map(String::len).chain(steps).fold(128, usize::saturating_add)
}
