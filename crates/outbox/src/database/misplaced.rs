//! Rows that wait in another shard than their aggregate's, as after a restore from an outbox with another number of shards.

use tokio_postgres::types::Type;

use super::{Database, WAITS, shard_among};
use crate::Error;

/// The most rows that one transaction looks at.
const STEP: u64 = 10_000;

impl Database {
    /// Moves them to their shards. Each relay does this before its first read, so none sends a row while another moves it.
    pub(super) async fn move_misplaced(&self, shards: i32) -> Result<(), Error> {
        let right = shard_among(shards);
        let sql = format!(
            "WITH step AS (SELECT shard, id, aggregate FROM ticketrail_outbox WHERE {WAITS} AND (shard, id) > ($1, $2) \
             ORDER BY shard, id LIMIT {STEP}), \
             moved AS (UPDATE ticketrail_outbox SET shard = {right} \
             WHERE id = ANY (ARRAY(SELECT id FROM step WHERE aggregate IS NOT NULL AND shard <> {right}))) \
             SELECT shard, id FROM step ORDER BY shard, id OFFSET {STEP} - 1"
        );
        // A single shard adopts the rows of all others as it reads.
        let mut after = (shards > 1).then_some((i16::MIN, i64::MIN));
        while let Some((shard, id)) = after {
            let transaction = self.begin().await?;
            transaction.run("SELECT pg_advisory_xact_lock(hashtext('ticketrail_outbox_misplaced'))").await?;
            self.check_post(&transaction).await?;
            after = match transaction.query(&sql, &[(&shard, Type::INT2), (&id, Type::INT8)]).await?.pop() {
                Some(last) => Some((last.try_get(0)?, last.try_get(1)?)),
                None => None,
            };
            transaction.commit().await?;
        }
        Ok(())
    }
}
