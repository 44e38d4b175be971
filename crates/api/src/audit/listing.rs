//! Reads a page of the audit log. Each Raft group records its own changes, class by class, so a page merges several lists.

use std::cmp::Reverse;
use std::time::Duration;

use prost::Message as _;
use ticketrail_core::command::AuditClass;
use ticketrail_core::query::{AuditFilter, AuditPage, AuditRecord};
use ticketrail_core::{Answer, GroupId, Query, limits};
use ticketrail_node::Handle;
use ticketrail_node::call::{Freshness, Origin};

use crate::call;
use crate::status::Refusal;

/// The cursor of a list that has no more records: none is before the first.
const END: u64 = 1;

/// A request for a page.
pub(crate) struct Listing {
    pub(crate) filter: AuditFilter,
    pub(crate) operators_only: bool,
    /// For each class and group, the number of the record before which the page begins. 0 or missing: it begins with the newest.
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
        let Listing { filter, operators_only, mut cursors, limit, freshness } = self;
        let ask = |group, class, before, limit| {
            let query = Query::AuditRecords { filter: AuditFilter { class, ..filter.clone() }, before, limit };
            async move {
                let (answer, origin) = call::ask(&handle.in_raft_group(group), query, freshness, timeout).await?;
                let Answer::AuditRecords(page) = answer else { return Err(Refusal::mismatch("a page of records")) };
                Ok((page, origin))
            }
        };
        // A query with a namespace goes to its group. After this read, the node knows all groups.
        let (first, origin) =
            ask(GroupId::FIRST, AuditClass::Operator, cursors.first().copied().unwrap_or(0), limit).await?;
        let groups = if filter.namespace.is_empty() { handle.raft_groups() } else { vec![GroupId::FIRST] };
        // A cursor keeps its place when a group is added.
        let places = if filter.namespace.is_empty() { 1 + GroupId::added().count() } else { 1 };
        let classes: &[AuditClass] = if operators_only { &[AuditClass::Operator] } else { &AuditClass::ALL };
        let mut lists = Vec::new();
        for (number, class) in classes.iter().enumerate() {
            lists.extend(groups.iter().zip(number * places..).map(|(group, at)| (*group, *class, at)));
        }
        cursors.resize(lists.last().map_or(0, |(_, _, at)| at + 1), 0);
        let mut pages = vec![first];
        for &(group, class, at) in lists.iter().skip(1) {
            pages.push(ask(group, class, cursors[at], limit).await?.0);
        }
        let (counts, mut records) = (newest(&pages, limit), Vec::new());
        for ((mut page, count), &(group, class, at)) in pages.into_iter().zip(counts).zip(&lists) {
            if count < page.records.len() {
                if count == 0 {
                    continue;
                }
                // Only the group knows where a shorter page ends.
                (page, _) = ask(group, class, cursors[at], count).await?;
            }
            cursors[at] = page.next.max(END);
            records.extend(page.records);
        }
        records.sort_by_key(rank);
        if lists.iter().all(|&(_, _, at)| cursors[at] == END) {
            cursors.clear();
        }
        Ok((records, cursors, origin))
    }
}

fn rank(record: &AuditRecord) -> Reverse<(u64, u64, u32)> {
    Reverse((record.at_ms, record.index, record.ordinal))
}

/// How many records of each page are among the newest of all that fit into one page.
fn newest(pages: &[AuditPage], limit: usize) -> Vec<usize> {
    let numbered = pages.iter().enumerate();
    let mut all: Vec<_> = numbered.flat_map(|(at, page)| page.records.iter().map(move |record| (at, record))).collect();
    all.sort_by_key(|(_, record)| rank(record));
    let (mut counts, mut bytes) = (vec![0; pages.len()], 0);
    for (at, record) in all.into_iter().take(limit) {
        bytes += record.encoded_len();
        counts[at] += usize::from(bytes <= limits::ANSWER_BYTES);
    }
    counts
}
