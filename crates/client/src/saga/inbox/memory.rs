//! An inbox in memory.

use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use super::table::{KEEP, MAX_BYTES, Table};
use super::{Inbox, InboxError, Record};
use crate::retry;

/// An inbox in memory, for tests, and for participants whose effects are in memory too. When the process ends, it is gone:
/// then a step may have its effect twice, or after its undo. It holds at most 1 GiB, and forgets records after 30 days.
#[derive(Debug)]
pub struct MemoryInbox {
    table: Mutex<Table>,
}

impl Default for MemoryInbox {
    fn default() -> Self {
        Self { table: Mutex::new(Table::new(KEEP, MAX_BYTES)) }
    }
}

impl MemoryInbox {
    /// An empty inbox.
    ///
    /// ```no_run
    /// # use ticketrail_client::saga::{MemoryInbox, Participant};
    /// # fn example(client: ticketrail_client::Client) {
    /// let participant = Participant::new(&client, MemoryInbox::new());
    /// # }
    /// ```
    pub fn new() -> Self {
        Self::default()
    }
}

impl Inbox for MemoryInbox {
    async fn change<T, F>(&self, key: &str, change: F) -> Result<T, InboxError>
    where
        T: Send + 'static,
        F: FnOnce(Option<Record>, SystemTime) -> (Record, T) + Send + 'static,
    {
        let now = retry::wall();
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        let before = table.get(key).cloned();
        if before.is_none() {
            table.make_room(now)?;
        }
        let (record, told) = change(before, now);
        table.put(key.to_owned(), record);
        Ok(told)
    }

    fn answers_checks(&self) -> bool {
        false
    }
}
