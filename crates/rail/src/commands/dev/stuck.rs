//! Tells a test of the outbox's rows that the relay cannot forward. It would otherwise only see that nothing happens.

use std::collections::BTreeSet;
use std::sync::Arc;

use ticketrail_outbox::{Error, Outbox, Status};
use tokio::sync::Mutex;

/// The rows of one test node that are refused or held up.
pub(super) struct Stuck {
    outbox: Outbox,
    /// The newest row that an earlier test has left waiting.
    left_over: Option<i64>,
    reported: Mutex<BTreeSet<i64>>,
}

impl Stuck {
    pub(super) async fn new(outbox: Outbox, left_over: Option<i64>) -> Result<Self, Error> {
        let reported = rows(outbox.status().await?).map(|(id, _)| id).collect();
        Ok(Self { outbox, left_over, reported: Mutex::new(reported) })
    }

    /// Fails once for each such row, so that a test which expects one can go on.
    pub(super) async fn check(self: Arc<Self>) -> Result<(), String> {
        // A test may have stopped the database.
        let Ok(status) = self.outbox.status().await else { return Ok(()) };
        let mut reported = self.reported.lock().await;
        let new = rows(status).filter(|(id, _)| Some(*id) > self.left_over && reported.insert(*id));
        let causes: Vec<String> = new.map(|(id, cause)| format!("row {id} {cause}")).collect();
        if causes.is_empty() {
            return Ok(());
        }
        Err(format!("expected the relay to forward the outbox before time moves, but {}", causes.join("; ")))
    }
}

fn rows(status: Status) -> impl Iterator<Item = (i64, String)> {
    let refused =
        status.first_refused.into_iter().map(|row| (row.id, format!("to {} is refused: {}", row.to, row.error)));
    refused.chain(status.first_held_up.into_iter().map(|row| (row.id, format!("to {} waits: {}", row.to, row.reason))))
}
