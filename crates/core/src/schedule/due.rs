//! The index of schedules by the time at which the leader must look at them.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::effect::Effect;
use crate::fault::{Fault, broken};
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::refs::ScheduleRef;
use crate::state::Txn;
use crate::state::header::Header;
use crate::state::view::View;
use crate::time::Timestamp;

pub(crate) fn schedule_due_key(due_ms: u64, schedule: &ScheduleRef) -> Key {
    let ScheduleRef { namespace, name } = schedule;
    let key = Builder::new(Tag::ScheduleDue).number(due_ms);
    key.byte(u8::try_from(namespace.len()).unwrap_or(u8::MAX)).text(namespace).text(name).0
}

/// Reads a key of the index; `None`: it is none.
pub(crate) fn parse(key: &[u8]) -> Option<(u64, ScheduleRef)> {
    let (due_ms, rest) = keys::split(key.strip_prefix(&[Tag::ScheduleDue.byte()])?)?;
    let (len, rest) = rest.split_first()?;
    let (namespace, name) = rest.split_at_checked(usize::from(*len))?;
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
    Some((due_ms, ScheduleRef { namespace: text(namespace)?, name: text(name)? }))
}

/// Moves a schedule in the index; `None`: it is not in it.
pub(crate) fn change(txn: &mut Txn<'_>, schedule: &ScheduleRef, from_ms: Option<u64>, to_ms: Option<u64>) {
    if let Some(from_ms) = from_ms {
        txn.overlay.delete(schedule_due_key(from_ms, schedule));
    }
    if let Some(to_ms) = to_ms {
        txn.overlay.put(schedule_due_key(to_ms, schedule), Bytes::new());
        txn.header.schedules_from_ms = txn.header.schedules_from_ms.min(to_ms);
        txn.effects.push(Effect::ScheduleDue(to_ms));
    }
}

/// Moves the start of later scans behind the keys that earlier firings have deleted, so that no scan walks over them
/// again.
pub(crate) fn pass_deleted(txn: &mut Txn<'_>) -> Result<(), Fault> {
    let first = txn.overlay.scan(&start(&txn.header), &keys::space(Tag::ScheduleDue).1, 1)?.into_iter().next();
    let first_ms = first.and_then(|(key, _)| keys::first_number(&key));
    // Without a schedule there is nothing to find until `change` adds one.
    txn.header.schedules_from_ms = first_ms.unwrap_or(u64::MAX);
    Ok(())
}

fn start(header: &Header) -> Key {
    Builder::new(Tag::ScheduleDue).number(header.schedules_from_ms).0
}

/// The schedules that are due at `now_ms`; at most `limit`. Namespaces take turns, the one with the fewest first, so that thousands
/// of schedules in one of them do not hold up the others. Those of one namespace come by their times.
pub(crate) fn list(txn: &Txn<'_>, now_ms: u64, limit: usize) -> Result<Vec<ScheduleRef>, Fault> {
    let to = Builder::new(Tag::ScheduleDue).number(now_ms.saturating_add(1)).0;
    let found = txn.overlay.scan(&start(&txn.header), &to, usize::try_from(limits::SCHEDULES).unwrap_or(usize::MAX))?;
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let mut due = Vec::with_capacity(found.len());
    for (key, _) in &found {
        let (_, schedule) = parse(key).ok_or_else(|| broken("a schedule's time", key, "it is none"))?;
        let count = counts.entry(schedule.namespace.clone()).or_default();
        *count = count.saturating_add(1);
        due.push((*count, schedule));
    }
    due.sort_by_cached_key(|(turn, schedule)| (*turn, counts.get(&schedule.namespace).copied()));
    Ok(due.into_iter().take(limit).map(|(_, schedule)| schedule).collect())
}

/// When the leader must look at the first schedule, on cluster time; `None`: none is waiting for a time.
pub fn next_schedule(view: &dyn View) -> Result<Option<Timestamp>, Fault> {
    let header = Header::read(view)?;
    let first = view.scan(&start(&header), &keys::space(Tag::ScheduleDue).1, 1)?.into_iter().next();
    Ok(first.and_then(|(key, _)| keys::first_number(&key)).map(Timestamp))
}
