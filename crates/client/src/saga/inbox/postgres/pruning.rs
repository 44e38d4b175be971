//! Deletes old records and markers.

use std::convert::Infallible;
use std::time::Duration;

use tokio_postgres::types::Type;

use super::{IDLE, PostgresInbox, store};
use crate::saga::inbox::InboxError;

/// The time between two prunings.
const EVERY: Duration = Duration::from_secs(3_600);
/// The maximum number of rows that one transaction deletes.
const BATCH: u64 = 10_000;

/// The rows of processed markers, as the index `ticketrail_inbox_age` names them.
pub(super) const MARKERS: &str = "starts_with(key, '|')";
/// The rows of sagas.
pub(super) const SAGAS: &str = "NOT starts_with(key, '|')";

impl PostgresInbox {
    /// Forgets the steps that changed last longer than `keep` ago, and returns their number. A participant does that by itself after
    /// 400 days. To keep the table smaller, call this once a day or so, with a `keep` that is longer than the longest saga plus the age of
    /// the oldest backup that you would restore. Records of calls that did not end are kept for at least 400 days.
    /// [Processed markers](PostgresInbox::keep_markers) are left alone.
    ///
    /// # Errors
    /// If the database does not answer.
    pub async fn forget(&self, keep: Duration) -> Result<u64, InboxError> {
        let sql = format!(
            "WITH deleted AS (DELETE FROM ticketrail_inbox WHERE {SAGAS} AND changed_at < now() - make_interval(secs => $1) AND \
             (state IN ('failed', 'done', 'undone') OR changed_at < now() - interval '400 days') RETURNING key) \
             SELECT count(*) FROM deleted WHERE split_part(key, '|', 4) !~ '^(saga|undo)'"
        );
        let db = self.begin(IDLE).await?;
        let row = db.query_typed_one(&sql, &[(&keep.as_secs_f64(), Type::FLOAT8)]).await.map_err(store)?;
        db.commit().await?;
        Ok(row.try_get::<_, i64>(0).map_err(store)?.unsigned_abs())
    }

    /// Deletes those `rows` that are older than `keep`: now, and then every hour.
    pub(super) async fn prune_hourly(&self, rows: &str, keep: Duration) -> Infallible {
        loop {
            match self.prune(rows, keep).await {
                Ok(BATCH) => continue,
                Ok(_) => {}
                Err(error) => tracing::warn!(%error, "old rows of the inbox are not deleted yet"),
            }
            tokio::time::sleep(EVERY).await;
        }
    }

    async fn prune(&self, rows: &str, keep: Duration) -> Result<u64, InboxError> {
        let sql = format!(
            "DELETE FROM ticketrail_inbox WHERE key = ANY (ARRAY(SELECT key FROM ticketrail_inbox \
             WHERE {rows} AND changed_at < now() - make_interval(secs => $1) LIMIT {BATCH} FOR UPDATE SKIP LOCKED))"
        );
        let db = self.begin(IDLE).await?;
        let pruned = db.execute_typed(&sql, &[(&keep.as_secs_f64(), Type::FLOAT8)]).await.map_err(store)?;
        db.commit().await.map(|()| pruned)
    }
}
