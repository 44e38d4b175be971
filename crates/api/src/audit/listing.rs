//! Reads a page of the audit log. Each Raft group records its own changes, so a page of all namespaces merges their records.

use std::cmp::Reverse;
use std::time::Duration;

use prost::Message as _;
use ticketrail_core::query::{AuditFilter, AuditPage, AuditRecord};
use ticketrail_core::{Answer, GroupId, Query, limits};
use ticketrail_node::Handle;
use ticketrail_node::call::{Freshness, Origin};

use crate::call;
use crate::status::Refusal;

/// The cursor of a group that has no more records: none is before the first.
const END: u64 = 1;

/// A request for a page.
pub(crate) struct Listing {
    pub(crate) filter: AuditFilter,
    /// For each group, the number of the record before which the page begins. 0 or missing: it begins with the newest.
    pub(crate) cursors: Vec<u64>,
    pub(crate) limit: usize,
    pub(crate) freshness: Freshness,
}

impl Listing {
    /// The records, the newest first, and the cursors for the next page; none: this is the last page.
    pub(crate) async fn read(
        self,
        handle: &Handle,
        timeout: Duration,
    ) -> Result<(Vec<AuditRecord>, Vec<u64>, Origin), Refusal> {
        let Listing { filter, mut cursors, limit, freshness } = self;
        let ask = |group, before, limit| {
            let query = Query::AuditRecords { filter: filter.clone(), before, limit };
            async move {
                let (answer, origin) = call::ask(&handle.in_raft_group(group), query, freshness, timeout).await?;
                let Answer::AuditRecords(page) = answer else { return Err(Refusal::mismatch("a page of records")) };
                Ok((page, origin))
            }
        };
        // A query with a namespace goes to its group. After this read, the node knows all groups.
        let (first, origin) = ask(GroupId::FIRST, cursors.first().copied().unwrap_or(0), limit).await?;
        let groups = if filter.namespace.is_empty() { handle.raft_groups() } else { vec![GroupId::FIRST] };
        cursors.resize(groups.len(), 0);
        let mut pages = vec![first];
        for (group, before) in groups.iter().zip(&cursors).skip(1) {
            pages.push(ask(*group, *before, limit).await?.0);
        }
        let (counts, mut records) = (newest(&pages, limit), Vec::new());
        for (at, (mut page, count)) in pages.into_iter().zip(counts).enumerate() {
            if count < page.records.len() {
                if count == 0 {
                    continue;
                }
                // Only the group knows where a shorter page ends.
                (page, _) = ask(groups[at], cursors[at], count).await?;
            }
            cursors[at] = page.next.max(END);
            records.extend(page.records);
        }
        records.sort_by_key(|record| Reverse(record.at_ms));
        if cursors.iter().all(|cursor| *cursor == END) {
            cursors.clear();
        }
        Ok((records, cursors, origin))
    }
}

/// How many records of each page are among the newest of all that fit into one page.
fn newest(pages: &[AuditPage], limit: usize) -> Vec<usize> {
    let numbered = pages.iter().enumerate();
    let mut all: Vec<_> = numbered.flat_map(|(at, page)| page.records.iter().map(move |record| (at, record))).collect();
    all.sort_by_key(|(_, record)| Reverse(record.at_ms));
    let (mut counts, mut bytes) = (vec![0; pages.len()], 0);
    for (at, record) in all.into_iter().take(limit) {
        bytes += record.encoded_len();
        counts[at] += usize::from(bytes <= limits::ANSWER_BYTES);
    }
    counts
}
