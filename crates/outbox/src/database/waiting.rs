//! Reads the rows of a pass.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use tokio_postgres::types::Type;

use super::{Database, WAITS, shard_among};
use crate::Error;
use crate::encoding::{Encoding, untranslatable};
use crate::row::{Destination, Row};
use crate::session::Transaction;

/// The most rows in a pass.
const PASS: i64 = 50_000;
/// The most rows in a pass of which one cannot be converted to UTF-8.
const CAREFUL_PASS: i64 = 5_000;
/// The most bytes of content in a pass, which is held in memory; a single larger row passes.
const PASS_BYTES: i64 = 64 << 20;
/// The table, with the size of each body.
const SIZED: &str = "SELECT *, coalesce(octet_length(body), octet_length(body_bytes)) AS bytes FROM ticketrail_outbox";

impl Database {
    /// The rows that wait, from the first one on. A row that is committed late may have a lower id than those before
    /// it, so no position is remembered. The rows with the ascending ids `parked` are skipped.
    pub(crate) async fn waiting(
        &self,
        shard: i16,
        left_out: &[Destination],
        parked: &[i64],
    ) -> Result<Vec<Row>, Error> {
        let (rows, is_cut) = self.read_pass(shard, left_out, parked).await?;
        if !is_cut {
            return Ok(rows);
        }
        self.move_misplaced().await?;
        self.read_pass(shard, left_out, parked).await.map(|(rows, _)| rows)
    }

    /// The rows before the first [misplaced](super::misplaced) one, and whether there is one.
    async fn read_pass(&self, shard: i16, left_out: &[Destination], parked: &[i64]) -> Result<(Vec<Row>, bool), Error> {
        let transaction = self.begin().await?;
        if self.check_post(&transaction).await? {
            self.adopt(&transaction, shard).await?;
        }
        if self.encoding == Encoding::Other {
            transaction.run("SAVEPOINT pass").await?;
        }
        let flagged = |columns: String| format!("{columns}, {}", self.is_misplaced());
        let columns = flagged(Row::columns(|text| self.encoding.converted(text)));
        match first(&transaction, &columns, shard, left_out, parked, PASS).await {
            Err(error) if self.encoding == Encoding::Other && untranslatable(&error).is_some() => {}
            rows => {
                let (rows, is_cut) = before_misplaced(rows?)?;
                transaction.commit().await?;
                return Ok((decode(rows).await?, is_cut));
            }
        }
        transaction.run("ROLLBACK TO pass").await?;
        let columns = flagged(Row::columns(|text| self.encoding.stored(text)));
        let stored = first(&transaction, &columns, shard, left_out, parked, CAREFUL_PASS).await?;
        let (stored, is_cut) = before_misplaced(stored)?;
        let rows = self.convert(&transaction, decode(stored).await?.into()).await?;
        transaction.commit().await.map(|()| (rows, is_cut))
    }

    /// The highest id that waits in these shards. It costs one round trip and one step in an index.
    pub(crate) async fn newest(&self, shards: RangeInclusive<i16>) -> Result<Option<i64>, Error> {
        let (first, last) = shards.into_inner();
        let sql = format!(
            "SELECT id FROM ticketrail_outbox WHERE {WAITS} AND shard BETWEEN {first} AND {last} \
             ORDER BY shard DESC, id DESC LIMIT 1"
        );
        Ok(self.session.first_value(&sql).await?.and_then(|id| id.parse().ok()))
    }

    /// Moves rows of shards that are gone to this one, if it is theirs: such as rows that were marked as unsent after the
    /// number of shards went down.
    async fn adopt(&self, transaction: &Transaction<'_>, shard: i16) -> Result<(), Error> {
        let Some(shards) = self.post.as_ref().map(|post| post.shards) else { return Ok(()) };
        let sql = format!(
            "UPDATE ticketrail_outbox SET shard = {shard} WHERE id = ANY (ARRAY(SELECT id FROM ticketrail_outbox \
             WHERE {WAITS} AND shard >= {shards} AND {} = {shard} ORDER BY shard, id LIMIT {PASS} \
             FOR NO KEY UPDATE SKIP LOCKED))",
            shard_among(shards),
        );
        // All of them, or a later row of an aggregate could overtake one.
        while transaction.execute(&sql, &[]).await? > 0 {}
        Ok(())
    }

    /// Reads rows again, in UTF-8. Those that cannot be converted get a flaw.
    async fn convert(&self, transaction: &Transaction<'_>, mut rest: VecDeque<Row>) -> Result<Vec<Row>, Error> {
        let columns = Row::columns(|text| self.encoding.converted(text));
        let sql = format!("SELECT {columns} FROM ({SIZED} WHERE id = ANY ($1)) AS sized ORDER BY id");
        transaction.run("SAVEPOINT reading").await?;
        // The row after the last one that came is suspected, and is read alone to be sure.
        let (mut rows, mut has_suspect) = (Vec::new(), false);
        while !rest.is_empty() {
            let count = if has_suspect { 1 } else { rest.len() };
            let ids: Vec<i64> = rest.iter().take(count).map(|row| row.key.id).collect();
            let mut came = Vec::new();
            let read = transaction.query_into(&mut came, &sql, &[(&ids, Type::INT8_ARRAY)]).await;
            for row in &came {
                rows.push(Row::read(row)?);
            }
            let Err(error) = read else {
                rest.drain(..count);
                has_suspect = false;
                continue;
            };
            let Some(why) = untranslatable(&error) else { return Err(error) };
            transaction.run("ROLLBACK TO reading").await?;
            if has_suspect {
                let flaw = format!("expected text that can be converted to UTF-8, but {why}");
                rows.extend(rest.pop_front().map(|row| row.with_flaw(flaw)));
            } else if let Some(last) = rows.last() {
                rest.retain(|row| row.key.id > last.key.id);
            }
            has_suspect = !has_suspect;
        }
        Ok(rows)
    }
}

/// Cuts `rows` at the first whose last column says that it is misplaced, and returns whether it has.
fn before_misplaced(mut rows: Vec<tokio_postgres::Row>) -> Result<(Vec<tokio_postgres::Row>, bool), Error> {
    for (at, row) in rows.iter().enumerate() {
        if row.try_get(row.len() - 1)? {
            rows.truncate(at);
            return Ok((rows, true));
        }
    }
    Ok((rows, false))
}

/// Decodes the rows of a pass. Even one can take longer than the singleton's lease, which the runtime must renew meanwhile.
async fn decode(rows: Vec<tokio_postgres::Row>) -> Result<Vec<Row>, Error> {
    let decoded = tokio::task::spawn_blocking(move || rows.iter().map(Row::read).collect()).await;
    decoded.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

/// The first rows that wait in a shard, at most `most`.
async fn first(
    transaction: &Transaction<'_>,
    columns: &str,
    shard: i16,
    left_out: &[Destination],
    parked: &[i64],
    most: i64,
) -> Result<Vec<tokio_postgres::Row>, Error> {
    let (mut queues, mut topics) = (Vec::new(), Vec::new());
    for to in left_out {
        match to {
            Destination::Queue(name) => queues.push(name.clone()),
            Destination::Topic(name) => topics.push(name.clone()),
            Destination::Saga(_) => {}
        }
        queues.push(to.as_change());
    }
    // Only the index of waiting rows has this order. With `shard = $1` and the order of ids alone, PostgreSQL could take the
    // primary key, and read all rows that were ever sent. `width_bucket` is a binary search, which `<> ALL` is not.
    let sql = format!(
        "SELECT {columns} FROM (SELECT *, sum(bytes) OVER (ORDER BY shard, id) - bytes AS bytes_before FROM \
         ({SIZED} WHERE {WAITS} AND shard BETWEEN $1 AND $1 \
         AND (queue IS NULL OR queue <> ALL ($2)) AND (topic IS NULL OR topic <> ALL ($3)) \
         AND ($4)[width_bucket(id, $4)] IS DISTINCT FROM id \
         ORDER BY shard, id LIMIT {most}) AS first) AS summed WHERE bytes_before <= {PASS_BYTES} ORDER BY shard, id"
    );
    transaction
        .query(
            &sql,
            &[
                (&shard, Type::INT2),
                (&queues, Type::TEXT_ARRAY),
                (&topics, Type::TEXT_ARRAY),
                (&parked, Type::INT8_ARRAY),
            ],
        )
        .await
}
