//! What queries show of keys.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bytes::Bytes;

use crate::fault::Fault;
use crate::ids::QueueId;
use crate::keys::{self, Tag};
use crate::limits;
use crate::queue::key::record::{KeyRecord, KeyState, name_in};
use crate::queue::key::rule::{KeyLimits, KeyRule};
use crate::queue::key::source::key_of;
use crate::queue::lanes::LaneKind;
use crate::records::decode;
use crate::state::Txn;
use crate::time::Timestamp;

/// The keys of a queue, summed up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct KeyStats {
    /// Keys that have messages.
    pub keys: u64,
    /// Keys that have ready messages, and offer none.
    pub held_keys: u64,
    /// Ready messages beyond what their keys offer.
    pub held_messages: u64,
    /// Keys that have a rule.
    pub rules: u64,
    /// Keys that are paused.
    pub paused_keys: u64,
}

/// Why the messages of a key are not delivered now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyHold {
    /// The key.
    pub key: String,
    /// Why.
    pub reason: KeyHoldReason,
    /// When its rate, its pause or its hold lets it go on; absent: when a lease ends, or an operator says so.
    pub more_at: Option<Timestamp>,
}

/// What holds a key. Of several reasons, the first counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyHoldReason {
    /// An operator has paused it.
    Paused,
    /// A worker has held it, or one of its messages probes it after that.
    Unavailable,
    /// It has as many leases as it may have.
    MaxLeased,
    /// It has no credit.
    Rate,
}

/// One key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyInfo {
    /// The key.
    pub key: String,
    /// Its messages, in all states.
    pub depth: u64,
    /// Its ready messages.
    pub ready: u64,
    /// Its leases.
    pub leased: u64,
    /// Since when its oldest ready message has been ready.
    pub oldest_ready_at: Option<Timestamp>,
    /// What holds it, if it has ready messages, is paused, or is held until a time.
    pub hold: Option<KeyHold>,
    /// Its rule.
    pub rule: Option<KeyRule>,
    /// What applies to it.
    pub limits: KeyLimits,
}

/// Which keys a query asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeySelection {
    /// Those with messages, a rule or a hold, by name.
    ByName {
        /// The `next` of an earlier page; empty: from the first key.
        from: Bytes,
        /// Only those with a rule.
        rules_only: bool,
    },
    /// Those with the most messages among the first [`limits::KEYS_COMPARED`], and then those that have only a rule or a hold.
    ByDepth,
    /// This one, even if it has neither.
    One(String),
}

/// A page of keys.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeyPage {
    /// The keys.
    pub keys: Vec<KeyInfo>,
    /// Where the next page starts; empty: this was the last.
    pub next: Bytes,
    /// Whether there are more keys than were compared by their depth.
    pub is_partial: bool,
}

/// What holds a key that has a ready message.
pub(crate) fn hold(txn: &mut Txn<'_>, queue: QueueId, name: &str) -> Result<Option<KeyHold>, Fault> {
    Ok(KeyState::load(txn, queue, name)?.hold(txn.header.lease_ms))
}

impl KeyState {
    fn hold(&self, lease_ms: u64) -> Option<KeyHold> {
        let record = &self.record;
        let reason = match self.room(lease_ms) {
            Err(KeyHoldReason::Paused) => KeyHoldReason::Paused,
            Ok(_) | Err(_) if record.ready() == 0 && record.held_until_ms().is_none() => return None,
            Err(reason) => reason,
            Ok(_) if record.offered > 0 => return None,
            // It has room by now, but stays out of line until its next review.
            Ok(_) if record.due_ms != 0 => KeyHoldReason::Rate,
            Ok(_) => KeyHoldReason::MaxLeased,
        };
        let credit_at = (reason == KeyHoldReason::Rate && record.due_ms != 0).then_some(record.due_ms);
        let more_at = record.held_until_ms().or(credit_at).filter(|_| !self.limits.paused).map(Timestamp);
        Some(KeyHold { key: self.name.clone(), reason, more_at })
    }
}

/// Answers a query for up to `limit` keys.
pub(crate) fn list(txn: &mut Txn<'_>, queue: QueueId, which: &KeySelection, limit: usize) -> Result<KeyPage, Fault> {
    let limit = limit.clamp(1, limits::PAGE);
    let (names, mut page) = match which {
        KeySelection::One(value) => {
            return Ok(KeyPage { keys: vec![info(txn, queue, &key_of(value))?], ..KeyPage::default() });
        }
        KeySelection::ByName { from, rules_only } => by_name(txn, queue, from, *rules_only, limit)?,
        KeySelection::ByDepth => by_depth(txn, queue, limit)?,
    };
    for name in names {
        // A key may have nothing but a credit, or messages that were purged.
        let is_shown = |info: &KeyInfo| info.depth > 0 || info.rule.is_some() || info.hold.is_some();
        page.keys.extend(Some(info(txn, queue, &name)?).filter(is_shown));
    }
    Ok(page)
}

fn info(txn: &mut Txn<'_>, queue: QueueId, name: &str) -> Result<KeyInfo, Fault> {
    let key = KeyState::load(txn, queue, name)?;
    let mut since = Vec::new();
    for lanes in &key.record.lanes {
        for (kind, lane) in [(LaneKind::Fresh, lanes.fresh), (LaneKind::Returned, lanes.returned)] {
            if lane.count > 0 {
                since.push(key.first(txn, lanes.priority(), kind, lane)?.1.since_ms);
            }
        }
    }
    Ok(KeyInfo {
        depth: key.record.depth,
        ready: key.record.ready(),
        leased: key.record.leased,
        oldest_ready_at: since.into_iter().min().map(Timestamp),
        hold: key.hold(txn.header.lease_ms),
        rule: Some(key.rule).filter(|rule| !rule.is_empty()),
        limits: KeyLimits { paused: key.is_paused(), ..key.limits },
        key: key.name,
    })
}

/// The first names of a queue's records or rules, from these bytes on.
fn names(txn: &Txn<'_>, tag: Tag, queue: QueueId, from: &[u8], limit: usize) -> Result<Vec<String>, Fault> {
    let (mut first, end) = keys::of_queue(tag, queue);
    first.extend_from_slice(from);
    txn.overlay.scan(&first, &end, limit)?.iter().map(|(key, _)| name_in(key)).collect()
}

fn by_name(
    txn: &Txn<'_>,
    queue: QueueId,
    from: &[u8],
    rules_only: bool,
    limit: usize,
) -> Result<(Vec<String>, KeyPage), Fault> {
    let with_next = limit.saturating_add(1);
    let mut found = BTreeSet::from_iter(names(txn, Tag::KeyRule, queue, from, with_next)?);
    if !rules_only {
        found.extend(names(txn, Tag::KeyRecord, queue, from, with_next)?);
    }
    // The empty key is the first of all, so no later page begins with it.
    let next = found.iter().nth(limit).cloned().unwrap_or_default().into();
    Ok((found.into_iter().take(limit).collect(), KeyPage { next, ..KeyPage::default() }))
}

fn by_depth(txn: &mut Txn<'_>, queue: QueueId, limit: usize) -> Result<(Vec<String>, KeyPage), Fault> {
    let purged_below = txn.existing_queue(queue)?.record.purged_below;
    let (mut from, end) = keys::of_queue(Tag::KeyRecord, queue);
    let mut largest = BTreeSet::new();
    for _ in 0..limits::KEYS_COMPARED / limits::SCAN_KEYS {
        let found = txn.overlay.scan(&from, &end, limits::SCAN_KEYS)?;
        let Some((last, _)) = found.last() else { break };
        from = keys::after(last);
        for (key, value) in found {
            let record = decode::<KeyRecord>("a key", &key, value)?.after_purges(purged_below);
            if record.depth > 0 || record.held_until_ms().is_some() {
                largest.insert((Reverse(record.depth), name_in(&key)?));
            }
            if largest.len() > limit {
                largest.pop_last();
            }
        }
    }
    let mut with_rules = names(txn, Tag::KeyRule, queue, &[], limit)?;
    with_rules.retain(|name| largest.iter().all(|(_, other)| other != name));
    largest.extend(with_rules.into_iter().map(|name| (Reverse(0), name)));
    let found = largest.into_iter().take(limit).map(|(_, name)| name).collect();
    Ok((found, KeyPage { is_partial: !txn.overlay.scan(&from, &end, 1)?.is_empty(), ..KeyPage::default() }))
}
