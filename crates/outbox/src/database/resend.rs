//! Lets published rows wait again, for a cluster that has lost them.

use std::time::{Duration, SystemTime};

use tokio_postgres::types::Type;

use super::home::{home, nobody_works};
use super::{COUNTED, Database, WAITS, check, shard_among};
use crate::row::{FIRST_SENT, RESENT};
use crate::session::Transaction;
use crate::{Error, Resent};

/// The most rows in one statement, which must end within its time limit.
const STEP: u64 = 10_000;

impl Database {
    /// Forgets where the rows go, and marks those that were published since `since` as unsent. It is one transaction: a relay
    /// that found only some of them would send a row before an earlier one of its aggregate.
    pub(crate) async fn resend(&self, since: SystemTime, lost: Option<&str>) -> Result<Resent, Error> {
        let mut transaction = self.begin().await?;
        check(&transaction, &["SELECT", "UPDATE"], &["SELECT", "DELETE"]).await?;
        let age = age(&transaction, since).await?;
        nobody_works(&transaction).await?;
        let home = home(&transaction).await?;
        if let Some(home) = home.as_ref().filter(|home| lost.is_some_and(|lost| lost != home.cluster)) {
            let got = format!(
                "rows that go to {home}; nothing was changed. If they were moved there without a resend, leave out the cluster's id"
            );
            return Err(Error::Config { expected: "rows that go to the cluster that was named", got });
        }
        transaction.be_patient();
        let may_be_purged = may_be_purged(&transaction, since).await?;
        flag_waiting(&transaction).await?;
        let rows = unpublish(&transaction, since).await?;
        let sql = format!(
            "SELECT count(*) FROM (SELECT FROM ticketrail_outbox WHERE error IS NOT NULL LIMIT {COUNTED}) AS refused"
        );
        let refused: i64 = transaction.one(&sql, &[]).await?.try_get(0)?;
        transaction.run("DELETE FROM ticketrail_outbox_home").await?;
        transaction.commit().await?;
        Ok(Resent { home, rows, refused: refused.unsigned_abs(), may_be_purged, age })
    }
}

/// How long ago `since` is on the clock that has marked the rows.
async fn age(transaction: &Transaction<'_>, since: SystemTime) -> Result<Duration, Error> {
    let sql = "SELECT extract(epoch FROM clock_timestamp() - $1)::float8";
    let seconds: f64 = transaction.one(sql, &[(&since, Type::TIMESTAMPTZ)]).await?.try_get(0)?;
    Duration::try_from_secs_f64(seconds).map_err(|_| Error::Config {
        expected: "a time in the past",
        got: format!("one that is {:.0} s ahead of PostgreSQL's clock; nothing was changed", -seconds),
    })
}

/// A purge leaves no trace, but it deletes the oldest rows first. So it has not reached `since` if an older row is left, or if the
/// table has a row for every id that was ever drawn, and not given up at a commit.
async fn may_be_purged(transaction: &Transaction<'_>, since: SystemTime) -> Result<bool, Error> {
    let sql = "SELECT CASE WHEN EXISTS (SELECT FROM ticketrail_outbox WHERE published_at < $1) THEN false \
               WHEN has_sequence_privilege(ids, 'SELECT, USAGE') AND has_sequence_privilege(given_up, 'SELECT, USAGE') IS NOT FALSE \
               THEN (SELECT count(*) FROM ticketrail_outbox) <> coalesce(pg_sequence_last_value(ids), 0) \
               - coalesce(pg_sequence_last_value(given_up), 0) \
               ELSE true END FROM to_regclass('ticketrail_outbox_id') AS ids, to_regclass('ticketrail_outbox_renumbered') AS given_up";
    Ok(transaction.one(sql, &[(&since, Type::TIMESTAMPTZ)]).await?.try_get(0)?)
}

/// The SQL that gives a row the headers [`RESENT`] and [`FIRST_SENT`].
fn flag() -> String {
    let written = "CASE WHEN isfinite(created_at) THEN (extract(epoch FROM created_at) * 1000)::bigint::text END";
    format!("headers = headers || jsonb_build_object('{RESENT}', 'true', '{FIRST_SENT}', {written})")
}

/// The lost cluster may also have had a row that still waits: a relay sends a row before it marks it as published.
async fn flag_waiting(transaction: &Transaction<'_>) -> Result<(), Error> {
    let sql = format!(
        "WITH step AS (SELECT shard, id FROM ticketrail_outbox WHERE {WAITS} AND (shard, id) > ($1, $2) \
         ORDER BY shard, id LIMIT {STEP}), \
         changed AS (UPDATE ticketrail_outbox SET {} WHERE id = ANY (ARRAY(SELECT id FROM step))) \
         SELECT shard, id FROM step ORDER BY shard, id OFFSET {STEP} - 1",
        flag()
    );
    let (mut shard, mut id) = (i16::MIN, i64::MIN);
    // A step that is not full is the last, however many rows are inserted meanwhile.
    while let Some(last) = transaction.query(&sql, &[(&shard, Type::INT2), (&id, Type::INT8)]).await?.pop() {
        (shard, id) = (last.try_get(0)?, last.try_get(1)?);
    }
    Ok(())
}

/// Returns the number of rows. Each goes to the shard that its aggregate has today, where its later rows wait.
async fn unpublish(transaction: &Transaction<'_>, since: SystemTime) -> Result<u64, Error> {
    let (shard, flag) = (shard_among(super::shards(transaction).await?), flag());
    // A locked row is waited for: to skip it would lose it.
    let sql = format!(
        "WITH step AS (SELECT id, published_at FROM ticketrail_outbox WHERE published_at >= $1 \
         ORDER BY published_at LIMIT {STEP}), \
         changed AS (UPDATE ticketrail_outbox SET published_at = NULL, shard = {shard}, {flag} \
         WHERE id = ANY (ARRAY(SELECT id FROM step)) RETURNING id) \
         SELECT (SELECT count(*) FROM changed), max(published_at) FROM step"
    );
    let (mut rows, mut next) = (0, Some(since));
    while let Some(from) = next {
        let step = transaction.one(&sql, &[(&from, Type::TIMESTAMPTZ)]).await?;
        rows += step.try_get::<_, i64>(0)?.unsigned_abs();
        next = step.try_get(1)?;
    }
    Ok(rows)
}
