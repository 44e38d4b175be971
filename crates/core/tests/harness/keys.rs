//! What the machine lists of keys, beside what the model says.

use std::cmp::Reverse;

use bytes::Bytes;
use ticketrail_core::command::QueueRef;
use ticketrail_core::query::{KeyInfo, KeyPage, KeySelection};
use ticketrail_core::{Answer, Query};

use super::{Machine, equal};
use crate::model::Queue;

/// The first byte of the record of a sweep, which the id of its queue follows.
const SWEEP: u8 = b'w';

impl Machine {
    pub(crate) fn key_page(&self, queue: &QueueRef, which: KeySelection, limit: usize) -> Result<KeyPage, String> {
        let Answer::Keys(Some(page)) = self.ask(&Query::Keys { queue: queue.clone(), which, limit })? else {
            return Err(format!("expected keys of {queue:?}"));
        };
        if page.keys.len() > limit {
            return Err(format!("expected at most {limit} keys a page, but got {}", page.keys.len()));
        }
        Ok(page)
    }

    /// The keys of a queue by name, page by page.
    pub(crate) fn keys(&self, queue: &QueueRef, rules_only: bool, limit: usize) -> Result<Vec<KeyInfo>, String> {
        let (mut all, mut from) = (Vec::new(), Bytes::new());
        for _ in 0..10_000 {
            let page = self.key_page(queue, KeySelection::ByName { from, rules_only }, limit)?;
            all.extend(page.keys);
            from = page.next;
            if from.is_empty() {
                return Ok(all);
            }
        }
        Err("a list of keys without end".into())
    }

    /// The ids of the queues whose sweep has not ended. No query tells that.
    pub(super) fn unswept(&self) -> Vec<u64> {
        let sweeps = self.view.range(&[SWEEP], &[SWEEP + 1]);
        sweeps.filter_map(|(key, _)| key[1..].try_into().ok().map(u64::from_be_bytes)).collect()
    }

    fn expected_keys(&self, queue: &Queue) -> Vec<KeyInfo> {
        queue.key_names().iter().map(|name| queue.key_info(name, self.model.clock.lease)).collect()
    }

    pub(super) fn compare_keys(&self, queue: &Queue) -> Result<(), String> {
        equal("keys", &self.expected_keys(queue), &self.keys(&queue.name, false, 100)?)
    }

    /// Every selection, in pages of this size.
    pub(super) fn compare_key_pages(&self, queue: &Queue, limit: usize) -> Result<(), String> {
        let mut all = self.expected_keys(queue);
        equal("keys", &all, &self.keys(&queue.name, false, limit)?)?;
        let with_rules: Vec<KeyInfo> = all.iter().filter(|key| key.rule.is_some()).cloned().collect();
        equal("keys with rules", &with_rules, &self.keys(&queue.name, true, limit)?)?;
        for key in all.iter().chain([&queue.key_info("nobody", self.model.clock.lease)]) {
            let shown = self.key_page(&queue.name, KeySelection::One(key.key.clone()), 1)?;
            equal("one key", &vec![key.clone()], &shown.keys)?;
        }
        all.sort_by_key(|key| Reverse(key.depth));
        all.truncate(limit);
        let expected = KeyPage { keys: all, ..KeyPage::default() };
        equal("keys by depth", &expected, &self.key_page(&queue.name, KeySelection::ByDepth, limit)?)
    }
}
