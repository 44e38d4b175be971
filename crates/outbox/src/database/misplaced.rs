//! Rows that wait in another shard than their aggregate's, as after a restore from an outbox with another number of shards.
//!
//! No pass sends such a row, so anyone may move it at any time. A shard looks for them before its first pass, because it would otherwise
//! send later rows of their aggregates first.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex;
use tokio_postgres::types::Type;

use super::{Database, WAITS, shard_among};
use crate::Error;

/// The most rows that one transaction looks at.
const STEP: u64 = 10_000;

/// Lets the shards of one relay share a search, since it reads the whole backlog.
#[derive(Debug, Default)]
pub(crate) struct Searches {
    begun: AtomicU64,
    /// The number of the last search that has ended.
    ended: Mutex<u64>,
}

impl Searches {
    /// Returns once a search that began after this call has moved all misplaced rows.
    pub(crate) async fn join(&self, database: &Database) -> Result<(), Error> {
        let earlier = self.begun.load(Ordering::SeqCst);
        let mut ended = self.ended.lock().await;
        if *ended <= earlier {
            let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
            database.move_misplaced().await?;
            *ended = number;
        }
        Ok(())
    }
}

impl Database {
    fn known_shards(&self) -> i32 {
        self.post.as_ref().map_or(1, |post| post.shards)
    }

    /// SQL for whether a row is misplaced.
    pub(super) fn is_misplaced(&self) -> String {
        format!("aggregate IS NOT NULL AND shard <> {}", shard_among(self.known_shards()))
    }

    pub(super) async fn move_misplaced(&self) -> Result<(), Error> {
        let (shards, is_misplaced) = (self.known_shards(), self.is_misplaced());
        let search = format!(
            "WITH step AS (SELECT shard, id, aggregate FROM ticketrail_outbox WHERE {WAITS} AND (shard, id) > ($1, $2) \
             ORDER BY shard, id LIMIT {STEP}) \
             SELECT ARRAY(SELECT id FROM step WHERE {is_misplaced}), last.* \
             FROM (SELECT) AS one LEFT JOIN (SELECT shard, id FROM step ORDER BY shard, id OFFSET {STEP} - 1) AS last ON true"
        );
        let change = format!(
            "UPDATE ticketrail_outbox SET shard = {} WHERE id = ANY ($1) AND {is_misplaced}",
            shard_among(shards)
        );
        // A single shard adopts the rows of all others as it reads.
        let mut after = (shards > 1).then_some((i16::MIN, i64::MIN));
        while let Some((shard, id)) = after {
            let transaction = self.begin().await?;
            self.check_post(&transaction).await?;
            let found = transaction.one(&search, &[(&shard, Type::INT2), (&id, Type::INT8)]).await?;
            let ids: Vec<i64> = found.try_get(0)?;
            if !ids.is_empty() {
                // Two relays could lock the rows in different orders.
                transaction.run("SELECT pg_advisory_xact_lock(hashtext('ticketrail_outbox_misplaced'))").await?;
                transaction.execute(&change, &[(&ids, Type::INT8_ARRAY)]).await?;
            }
            transaction.commit().await?;
            after = found.try_get::<_, Option<i16>>(1)?.zip(found.try_get(2)?);
        }
        Ok(())
    }
}
