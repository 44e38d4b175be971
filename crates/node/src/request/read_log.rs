//! Reads the log entries that this node has applied, for an archiver. They are committed, so all replicas have the same.

use std::sync::Arc;

use ticketrail_core::planted::{Bug, is_planted};
use ticketrail_core::{Answer, Entry, GroupId, Query, Timestamp};
use ticketrail_storage::log::{LogError, LogId, LogRecord, Payload, RaftLog};

use crate::call::{CallError, Freshness};
use crate::request::shared::Shared;

/// Payload bytes in one page. One entry may be larger.
const PAGE_BYTES: usize = 4 << 20;
/// Entries in one page.
const PAGE_ENTRIES: u64 = 16_384;

/// Consecutive entries of a Raft group's log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogPage {
    /// The last entry that this node has applied.
    pub applied: Option<LogId>,
    /// The entry before the page. `None`: this node has not applied it, or does not remember it.
    pub previous: Option<LogId>,
    /// The content of that entry, unless it is purged.
    pub previous_payload: Option<Payload>,
    /// Whether the first entry that was asked for is purged.
    pub purged: bool,
    /// The entries, each with the checksum of the state after it if the log has kept one.
    pub entries: Vec<(LogRecord, Option<u64>)>,
    /// Whether more entries can be read at once.
    pub more: bool,
    /// All that was acknowledged before this time is in the page or before it.
    pub complete_until: Option<Timestamp>,
    /// When this node asked a majority whether it was current.
    pub confirmed_at: Option<Timestamp>,
}

impl Shared {
    /// Reads a page that begins with the entry `from`.
    pub(crate) async fn read_log(self: &Arc<Self>, from: u64, freshness: Freshness) -> Result<LogPage, CallError> {
        // The time is read first: what was acknowledged before it is applied once the majority has answered.
        let (now, _) = self.query(Query::Clock, Freshness::StaleOk).await?;
        let confirmed_at = match (freshness, now) {
            (Freshness::Linearizable, Answer::Clock(now)) => {
                self.query(Query::Clock, freshness).await?;
                Some(now.cluster)
            }
            (Freshness::Linearizable | Freshness::StaleOk, _) => None,
        };
        let (log, group) = (self.log.clone(), self.peers.group());
        let applied = self.state.applied();
        let page = self.config.work.run(move || page(&*log, group, from, applied, confirmed_at)).await;
        // The node itself may never need these entries again, so it goes on serving.
        page.map_err(|error| CallError::Broken(error.to_string()))
    }
}

fn page(
    log: &dyn RaftLog,
    group: GroupId,
    from: u64,
    applied: Option<LogId>,
    confirmed_at: Option<Timestamp>,
) -> Result<LogPage, LogError> {
    let after = |id: Option<LogId>| id.map_or(0, |id| id.index.saturating_add(1));
    let mut page = LogPage { applied, confirmed_at, ..LogPage::default() };
    if from > after(applied) {
        return Ok(page);
    }
    let previous = from.checked_sub(1).map(|index| log.read(group, index..from, 0)).transpose()?;
    if let Some(LogRecord { id, payload }) = previous.into_iter().flatten().next() {
        (page.previous, page.previous_payload) = (Some(id), Some(payload));
    }
    // A reader can verify only what ends at a checksum. An entry gets one only once it is applied, and then within moments.
    let checksums = log.checksums(group);
    let end =
        if is_planted(Bug::UnappliedArchived) { u64::MAX } else { after(checksums.last().map(|checksum| checksum.at)) };
    let records = log.read(group, from..end.clamp(from, from.saturating_add(PAGE_ENTRIES)), PAGE_BYTES)?;
    // Read last, because the log may have been purged meanwhile.
    let purged = log.state(group).purged;
    if from < after(purged) {
        return Ok(LogPage { purged: true, ..page });
    }
    page.previous = page.previous.or(purged.filter(|purged| after(Some(*purged)) == from));
    let checksum = |id: LogId| {
        let found = checksums.binary_search_by_key(&id.index, |checksum| checksum.at.index).ok()?;
        Some(checksums[found]).filter(|checksum| checksum.at == id).map(|checksum| checksum.value)
    };
    let with_checksum = |record: LogRecord| {
        let checksum = checksum(record.id);
        (record, checksum)
    };
    page.entries = records.into_iter().map(with_checksum).collect();
    if let Some(last) = page.entries.iter().rposition(|(_, checksum)| checksum.is_some())
        && !is_planted(Bug::UnappliedArchived)
    {
        page.entries.truncate(last + 1);
    }
    let next = from + page.entries.len() as u64;
    page.more = next < end && !page.entries.is_empty();
    let stamped = page.entries.iter().rev().find_map(|(record, _)| stamp(record));
    page.complete_until = stamped.max(confirmed_at.filter(|_| next >= after(applied)));
    Ok(page)
}

/// When the leader proposed an entry. All that it had acknowledged by then is earlier in the log.
fn stamp(record: &LogRecord) -> Option<Timestamp> {
    let Payload::Normal(bytes) = &record.payload else { return None };
    Entry::from_bytes(bytes.clone()).ok().map(|entry| Timestamp(entry.proposed_at_ms))
}

#[cfg(test)]
mod tests {
    use ticketrail_storage::log::{LeaderId, StateChecksum};
    use ticketrail_storage::mem::MemLog;

    use super::*;

    const GROUP: GroupId = GroupId::FIRST;
    const CONFIRMED: Option<Timestamp> = Some(Timestamp(9_000));

    fn id(index: u64) -> LogId {
        LogId { leader: LeaderId { term: 1, node: 1 }, index }
    }

    /// Entry N is stamped at N seconds.
    fn log(entries: u64, checksums: &[u64]) -> MemLog {
        let log = MemLog::new();
        let payload = |index: u64| Payload::Normal(Entry::new(Timestamp(index * 1_000), Vec::new()).to_bytes());
        let records = (0..entries).map(|index| LogRecord { id: id(index), payload: payload(index) });
        log.append(GROUP, records.collect(), Box::new(drop));
        checksums.iter().for_each(|index| log.save_checksum(GROUP, StateChecksum::new(id(*index), 7)));
        log
    }

    fn indexes(page: &LogPage) -> Vec<u64> {
        page.entries.iter().map(|(record, _)| record.id.index).collect()
    }

    #[test]
    fn an_entry_that_is_not_applied_is_never_read() {
        let page = page(&log(6, &[1, 3]), GROUP, 1, Some(id(3)), CONFIRMED).unwrap();
        assert_eq!((indexes(&page), page.previous, page.more), (vec![1, 2, 3], Some(id(0)), false));
        assert_eq!(page.entries.iter().map(|(_, sum)| sum.is_some()).collect::<Vec<_>>(), [true, false, true]);
        assert_eq!(page.complete_until, CONFIRMED);
    }

    #[test]
    fn a_page_that_stops_short_of_the_applied_entries_has_the_time_of_its_last_one() {
        let page = page(&log(6, &[1, 3]), GROUP, 0, Some(id(4)), CONFIRMED).unwrap();
        assert_eq!((indexes(&page), page.complete_until), (vec![0, 1, 2, 3], Some(Timestamp(3_000))));
    }

    #[test]
    fn a_checksum_that_is_newer_than_the_call_ends_the_page() {
        let page = page(&log(7, &[5]), GROUP, 2, Some(id(3)), CONFIRMED).unwrap();
        assert_eq!((indexes(&page), page.complete_until), (vec![2, 3, 4, 5], CONFIRMED));
    }

    #[test]
    fn a_long_log_comes_in_pages_that_end_at_a_checksum() {
        let (log, last) = (log(PAGE_ENTRIES + 10, &[99, PAGE_ENTRIES + 9]), Some(id(PAGE_ENTRIES + 9)));
        let first = page(&log, GROUP, 0, last, None).unwrap();
        assert_eq!((first.entries.len(), first.more), (100, true));
        let second = page(&log, GROUP, 100, last, None).unwrap();
        assert_eq!((indexes(&second).last(), second.more), (Some(&(PAGE_ENTRIES + 9)), false));
    }

    #[test]
    fn a_purged_entry_is_reported_and_the_last_one_is_remembered() {
        let log = log(6, &[5]);
        log.purge(GROUP, id(2)).unwrap();
        let gone = page(&log, GROUP, 2, Some(id(5)), CONFIRMED).unwrap();
        assert_eq!((gone.purged, gone.entries.len(), gone.complete_until), (true, 0, None));
        let next = page(&log, GROUP, 3, Some(id(5)), CONFIRMED).unwrap();
        assert_eq!((indexes(&next), next.previous, next.previous_payload), (vec![3, 4, 5], Some(id(2)), None));
    }

    #[test]
    fn a_node_that_is_behind_the_reader_confirms_nothing() {
        let page = page(&log(6, &[2]), GROUP, 5, Some(id(2)), CONFIRMED).unwrap();
        assert_eq!((page.previous, page.entries.len(), page.complete_until), (None, 0, None));
    }
}
