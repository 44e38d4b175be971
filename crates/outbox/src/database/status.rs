//! What waits, and what was refused.

use std::time::Duration;

use tokio_postgres::types::Type;

use super::home::home;
use super::{Database, WAITS, check};
use crate::encoding::shown;
use crate::{Error, HeldUp, Refused, ShardStatus, Status};

/// Rows are counted up to this number: to count all would take too long just when very many wait.
pub(crate) const COUNTED: u64 = 100_000;
/// The refused rows that a status shows, and the rows that wait for a full queue or the like.
const SHOWN: i64 = 10;
/// Where a row goes, such as `queue orders`. A row of an SDK says so itself.
const TO: &str =
    "CASE WHEN queue LIKE '@% %' THEN substr(queue, 2) ELSE coalesce('queue ' || queue, 'topic ' || topic) END";

impl Database {
    pub(crate) async fn status(&self) -> Result<Status, Error> {
        let transaction = self.begin().await?;
        check(&transaction, &["SELECT"], &["SELECT"]).await?;
        let sql = format!(
            "SELECT count(*), (extract(epoch FROM clock_timestamp()) - extract(epoch FROM min(created_at)))::float8 FROM \
             (SELECT created_at FROM ticketrail_outbox WHERE {WAITS} AND shard BETWEEN $1 AND $2 \
             ORDER BY shard, id LIMIT {COUNTED}) AS first"
        );
        let (count, mut shards) = (super::shards(&transaction).await?, Vec::new());
        for shard in 0..count {
            // The last one counts the rows of shards that are gone, too.
            let last = if shard + 1 == count { i32::MAX } else { shard };
            let row = transaction.one(&sql, &[(&shard, Type::INT4), (&last, Type::INT4)]).await?;
            let (waiting, lag): (i64, Option<f64>) = (row.try_get(0)?, row.try_get(1)?);
            let lag = Duration::try_from_secs_f64(lag.unwrap_or_default()).unwrap_or_default();
            shards.push(ShardStatus { shard, waiting: waiting.unsigned_abs(), lag });
        }
        let sql = format!(
            "SELECT count(*) FROM (SELECT FROM ticketrail_outbox WHERE error IS NOT NULL LIMIT {COUNTED}) AS refused"
        );
        let refused: i64 = transaction.one(&sql, &[]).await?.try_get(0)?;
        let [to, error, waits_for] = [TO, "error", "waits_for"].map(|text| self.encoding.stored(text));
        let sql = format!(
            "SELECT id, event_id::text, {to}, {error} FROM ticketrail_outbox WHERE error IS NOT NULL ORDER BY id LIMIT {SHOWN}"
        );
        let mut first_refused = Vec::new();
        for row in transaction.query(&sql, &[]).await? {
            let (id, event_id) = (row.try_get(0)?, row.try_get(1)?);
            first_refused.push(Refused { id, event_id, to: shown(row.try_get(2)?), error: shown(row.try_get(3)?) });
        }
        let sql = format!(
            "SELECT id, {to}, {waits_for} FROM ticketrail_outbox WHERE {WAITS} AND waits_for IS NOT NULL \
             ORDER BY id LIMIT {SHOWN}"
        );
        let mut first_held_up = Vec::new();
        for row in transaction.query(&sql, &[]).await? {
            first_held_up.push(HeldUp {
                id: row.try_get(0)?,
                to: shown(row.try_get(1)?),
                reason: shown(row.try_get(2)?),
            });
        }
        let home = home(&transaction).await?;
        transaction.commit().await?;
        Ok(Status { home, shards, refused: refused.unsigned_abs(), first_refused, first_held_up })
    }
}
