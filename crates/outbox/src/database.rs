//! The connection to PostgreSQL, and each statement on the outbox.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Config, NoTls};

use crate::row::{Destination, Row, RowKey};
use crate::tls::Tls;
use crate::{Error, HeldUp, Home, Installed, Refused, ShardStatus, Status};

/// The longest wait for an answer. A connection that is silent for longer counts as lost.
const ANSWER: Duration = Duration::from_secs(60);
/// The longest wait for a lock on the whole table. Locked rows are not waited for.
const LOCK: Duration = Duration::from_secs(10);
/// How long a connection may take, unless `connect_timeout` says so.
const CONNECT: Duration = Duration::from_secs(5);

/// The most rows in a pass.
const PASS: i64 = 50_000;
/// The most bytes of content in a pass, which is held in memory; a single larger row passes.
const PASS_BYTES: i64 = 64 << 20;
/// The most rows in one step of a purge.
const PURGED: i64 = 10_000;
/// Rows are counted up to this number: to count all would take too long just when very many wait.
pub(crate) const COUNTED: u64 = 100_000;
/// The refused rows that a status shows, and the rows that wait for a full queue or the like.
const SHOWN: i64 = 10;

/// What waits in a shard, as the index `ticketrail_outbox_waiting` has it.
const WAITS: &str = "published_at IS NULL AND error IS NULL";
/// The lock that each relay shares while it works, and that a change of the home or of the shards needs alone.
const AT_WORK: &str = "hashtext('ticketrail_outbox_home'), 0";

/// All that the statements here need.
const COLUMNS: [&str; 18] = [
    "id",
    "shard",
    "event_id",
    "queue",
    "topic",
    "aggregate",
    "type",
    "content_type",
    "body",
    "body_bytes",
    "tags",
    "headers",
    "priority",
    "available_at",
    "created_at",
    "published_at",
    "error",
    "waits_for",
];

/// A connection. It ends with this value.
#[derive(Debug)]
pub(crate) struct Database {
    client: Client,
}

impl Database {
    pub(crate) async fn open(config: &Config) -> Result<Self, Error> {
        let mut config = config.clone();
        if config.get_connect_timeout().is_none() {
            config.connect_timeout(CONNECT);
        }
        if config.get_application_name().is_none() {
            config.application_name("rail outbox");
        }
        // Each connection ends with its client, whose calls get its errors.
        let client = if config.get_ssl_mode() == SslMode::Require {
            let tls = Tls::new().map_err(|error| Error::Config { expected: "TLS to work", got: error.to_string() })?;
            let (client, connection) = answer(config.connect(tls)).await?;
            tokio::spawn(connection);
            client
        } else {
            let (client, connection) = answer(config.connect(NoTls)).await?;
            tokio::spawn(connection);
            client
        };
        let database = Self { client };
        // The table changes faster than its statistics: after a burst they say that no row waits. Each statement here has an
        // index that is right however many rows there are, so PostgreSQL need not guess.
        let plans = "SET enable_seqscan = off; SET enable_bitmapscan = off; SET enable_sort = off; SET jit = off";
        // A mark that PostgreSQL forgets would have a row sent again.
        let lasting =
            "SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off'";
        let (answer_in, lock_in) = (ANSWER.as_millis(), LOCK.as_millis());
        let settings = format!("SET statement_timeout = {answer_in}; SET lock_timeout = {lock_in}; {plans}; {lasting}");
        answer(database.client.batch_execute(&settings)).await?;
        Ok(database)
    }

    /// Whether the tables are there, as [`schema`](crate::schema) makes them, and the role has these rights on the outbox and on
    /// its home.
    pub(crate) async fn check(&self, rights: &[&str], on_home: &[&str]) -> Result<(), Error> {
        let sql = "SELECT current_user::text, class.relkind::text, \
                   ARRAY(SELECT name FROM unnest($1::text[]) AS name WHERE NOT EXISTS (SELECT FROM pg_attribute \
                   WHERE attrelid = class.oid AND attname = name AND attnum > 0 AND NOT attisdropped)), \
                   to_regprocedure('ticketrail_outbox_shards()') IS NULL, home IS NULL, \
                   ARRAY(SELECT wanted FROM unnest($2::text[]) AS wanted WHERE NOT has_table_privilege(class.oid, wanted)), \
                   ARRAY(SELECT wanted FROM unnest($3::text[]) AS wanted WHERE NOT has_table_privilege(home, wanted)) \
                   FROM pg_class AS class, to_regclass('ticketrail_outbox_home') AS home \
                   WHERE class.oid = to_regclass('ticketrail_outbox')";
        let Some(row) = answer(self.client.query_opt(sql, &[&&COLUMNS[..], &rights, &on_home])).await? else {
            return Err(Error::NotInstalled);
        };
        let (role, kind, columns): (String, String, Vec<String>) = (row.try_get(0)?, row.try_get(1)?, row.try_get(2)?);
        let (no_function, no_home): (bool, bool) = (row.try_get(3)?, row.try_get(4)?);
        let found = match kind.as_str() {
            "r" | "p" if columns.len() == COLUMNS.len() => Some("ticketrail_outbox has none of its columns".to_owned()),
            "r" | "p" if !columns.is_empty() => {
                Some(format!("the table ticketrail_outbox lacks the column {}", columns.join(", ")))
            }
            "r" | "p" if no_function => Some("the function ticketrail_outbox_shards is missing".to_owned()),
            "r" | "p" if no_home => Some("the table ticketrail_outbox_home is missing".to_owned()),
            "r" | "p" => None,
            _ => Some("ticketrail_outbox is no table".to_owned()),
        };
        if let Some(found) = found {
            return Err(Error::Foreign { found });
        }
        for (index, table) in [(5, "ticketrail_outbox"), (6, "ticketrail_outbox_home")] {
            let lacking: Vec<String> = row.try_get(index)?;
            if !lacking.is_empty() {
                return Err(Error::Denied { role, right: lacking.join(", "), table });
            }
        }
        Ok(())
    }

    pub(crate) async fn shards(&self) -> Result<i32, Error> {
        Ok(answer(self.client.query_one("SELECT ticketrail_outbox_shards()", &[])).await?.try_get(0)?)
    }

    /// Creates the tables, unless they are there. If they have another number of shards than `shards`, this changes it.
    pub(crate) async fn install(&self, schema: &str, shards: Option<u8>) -> Result<Installed, Error> {
        // Two programs that do this at one time do it one after the other.
        let begin = "BEGIN; SELECT pg_advisory_xact_lock(hashtext('ticketrail_outbox'))";
        answer(self.client.batch_execute(begin)).await?;
        let done = match self.check(&[], &[]).await {
            Ok(()) => {
                let found = self.shards().await?;
                match shards.map(i32::from).filter(|wanted| *wanted != found) {
                    Some(wanted) => {
                        self.divide(wanted).await?;
                        Installed::Divided { before: found }
                    }
                    None => Installed::Already { shards: found },
                }
            }
            Err(Error::NotInstalled) => {
                answer(self.client.batch_execute(schema)).await?;
                Installed::New
            }
            Err(error) => return Err(error),
        };
        answer(self.client.batch_execute("COMMIT")).await?;
        Ok(done)
    }

    /// Divides the outbox into another number of shards, in the transaction that is open. An aggregate belongs to one shard,
    /// and so do its rows that wait: their order stays.
    async fn divide(&self, shards: i32) -> Result<(), Error> {
        self.nobody_works().await?;
        let sql = format!(
            "LOCK TABLE ticketrail_outbox IN SHARE ROW EXCLUSIVE MODE; \
             CREATE OR REPLACE FUNCTION ticketrail_outbox_shards() RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT {shards}'; \
             UPDATE ticketrail_outbox SET shard = mod(abs(coalesce(hashtext(aggregate), id)), {shards}) \
             WHERE published_at IS NULL"
        );
        answer(self.client.batch_execute(&sql)).await
    }

    /// Makes sure that no relay works on this database while this connection lasts.
    async fn nobody_works(&self) -> Result<(), Error> {
        let sql = format!("SELECT pg_try_advisory_lock({AT_WORK})");
        if answer(self.client.query_one(&sql, &[])).await?.try_get(0)? {
            return Ok(());
        }
        let sql = "SELECT coalesce(string_agg(format('process %s of PostgreSQL for %s', pid, \
                   coalesce(host(client_addr), 'this machine')), ', '), 'it has just ended') \
                   FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE locktype = 'advisory' AND granted \
                   AND classid::bigint = hashtext('ticketrail_outbox_home')::bigint & 4294967295 AND objid = 0 AND objsubid = 2";
        Err(Error::AtWork { relays: answer(self.client.query_one(sql, &[])).await?.try_get(0)? })
    }

    /// Forgets where the rows go. The next relay says it anew.
    pub(crate) async fn leave_home(&self) -> Result<Option<Home>, Error> {
        self.check(&[], &["SELECT", "DELETE"]).await?;
        self.nobody_works().await?;
        let home = self.home().await?;
        answer(self.client.execute("DELETE FROM ticketrail_outbox_home", &[])).await?;
        Ok(home)
    }

    async fn home(&self) -> Result<Option<Home>, Error> {
        let sql = "SELECT cluster, namespace, singleton FROM ticketrail_outbox_home";
        let Some(row) = answer(self.client.query_opt(sql, &[])).await? else { return Ok(None) };
        Ok(Some(Home { cluster: row.try_get(0)?, namespace: row.try_get(1)?, singleton: row.try_get(2)? }))
    }

    /// Makes sure that the rows go to `here`, for as long as this connection lasts. The first relay decides it. `former` is the
    /// id that the cluster had before it was recovered from a lost majority.
    pub(crate) async fn check_home(&self, here: &Home, former: Option<&str>) -> Result<(), Error> {
        self.check(&["SELECT", "UPDATE"], &["SELECT", "INSERT", "UPDATE"]).await?;
        answer(self.client.execute(&format!("SELECT pg_advisory_lock_shared({AT_WORK})"), &[])).await?;
        let Home { cluster, namespace, singleton } = here;
        if self.home().await?.is_none() {
            let sql = "INSERT INTO ticketrail_outbox_home (cluster, namespace, singleton) VALUES ($1, $2, $3) \
                       ON CONFLICT DO NOTHING";
            answer(self.client.execute(sql, &[cluster, namespace, singleton])).await?;
        }
        // This also finds out whether the database takes changes: a relay on a replica could send rows, but not mark them.
        let sql = "UPDATE ticketrail_outbox_home SET cluster = $1 WHERE cluster = $2";
        answer(self.client.execute(sql, &[cluster, &former.unwrap_or_default()])).await?;
        match self.home().await? {
            Some(home) if home != *here => Err(Error::Elsewhere { home, here: here.clone() }),
            Some(_) | None => Ok(()),
        }
    }

    /// The rows that wait, from the first one on. A row that is committed late may have a lower id than those before
    /// it, so no position is remembered.
    pub(crate) async fn waiting(&self, shard: i16, left_out: &[Destination]) -> Result<Vec<Row>, Error> {
        let (mut queues, mut topics) = (Vec::new(), Vec::new());
        for to in left_out {
            match to {
                Destination::Queue(name) => queues.push(name.as_str()),
                Destination::Topic(name) => topics.push(name.as_str()),
            }
        }
        let columns = Row::columns();
        // Only the index of waiting rows has this order. With `shard = $1` and the order of ids alone, PostgreSQL could take the
        // primary key, and read all rows that were ever sent.
        let sql = format!(
            "SELECT {columns} FROM (SELECT *, sum(bytes) OVER (ORDER BY shard, id) - bytes AS bytes_before FROM \
             (SELECT *, coalesce(octet_length(body), octet_length(body_bytes)) AS bytes FROM ticketrail_outbox \
             WHERE {WAITS} AND shard BETWEEN $1 AND $1 \
             AND (queue IS NULL OR queue <> ALL ($2)) AND (topic IS NULL OR topic <> ALL ($3)) \
             ORDER BY shard, id LIMIT $4) AS first) AS summed WHERE bytes_before <= $5 ORDER BY shard, id"
        );
        let values: [&(dyn ToSql + Sync); 5] = [&shard, &queues, &topics, &PASS, &PASS_BYTES];
        let rows = answer(self.client.query(&sql, &values)).await?;
        rows.iter().map(Row::read).collect()
    }

    /// Of the rows in a note, those that are in the table. After a return to an older state, another row can have the same id.
    pub(crate) async fn known(&self, rows: Vec<RowKey>) -> Result<Vec<RowKey>, Error> {
        let ids: Vec<i64> = rows.iter().map(|row| row.id).collect();
        let sql = "SELECT id, uuid_send(event_id) FROM ticketrail_outbox WHERE id = ANY ($1)";
        let mut known = HashMap::new();
        for row in answer(self.client.query(sql, &[&ids])).await? {
            known.insert(row.try_get::<_, i64>(0)?, row.try_get::<_, Vec<u8>>(1)?);
        }
        let is_known = |row: &RowKey| known.get(&row.id).is_some_and(|event_id| event_id[..] == row.event_id);
        Ok(rows.into_iter().filter(is_known).collect())
    }

    /// Marks rows as published. It does no harm to mark a row twice. Returns those that another transaction has locked, which are
    /// not marked yet.
    pub(crate) async fn mark(&self, rows: Vec<RowKey>) -> Result<Vec<RowKey>, Error> {
        if rows.is_empty() {
            return Ok(rows);
        }
        let ids: Vec<i64> = rows.iter().map(|row| row.id).collect();
        // Whatever the statistics say, this looks up each id in the primary key: there is no join, and no other condition.
        let sql = "UPDATE ticketrail_outbox \
                   SET published_at = coalesce(published_at, clock_timestamp()), error = NULL, waits_for = NULL \
                   WHERE id = ANY (ARRAY(SELECT id FROM ticketrail_outbox WHERE id = ANY ($1) FOR NO KEY UPDATE SKIP LOCKED)) \
                   RETURNING id";
        let marked = answer(self.client.query(sql, &[&ids])).await?;
        if marked.len() == rows.len() {
            return Ok(Vec::new());
        }
        let marked = marked.iter().map(|row| row.try_get(0)).collect::<Result<HashSet<i64>, _>>()?;
        let left = rows.into_iter().filter(|row| !marked.contains(&row.id)).collect();
        // The others were deleted.
        self.known(left).await
    }

    /// Marks a row as refused for good. Returns false if another transaction has locked the row: then it is tried again.
    pub(crate) async fn refuse(&self, row: RowKey, error: &str) -> Result<bool, Error> {
        let sql = format!("UPDATE ticketrail_outbox SET error = $2, waits_for = NULL WHERE id = {FREE}");
        Ok(answer(self.client.execute(&sql, &[&row.id, &error])).await? > 0)
    }

    /// Notes why a row waits. If it has a reason already, it keeps that one, unless this is `newer`.
    pub(crate) async fn hold_up(&self, row: RowKey, reason: &str, newer: bool) -> Result<(), Error> {
        let sql = format!(
            "UPDATE ticketrail_outbox SET waits_for = $2 WHERE id = {FREE} AND (waits_for IS NULL OR $3::bool)"
        );
        answer(self.client.execute(&sql, &[&row.id, &reason, &newer])).await?;
        Ok(())
    }

    /// Lets refused rows wait again; `None`: all of them.
    pub(crate) async fn retry(&self, ids: Option<&[i64]>) -> Result<u64, Error> {
        self.check(&["SELECT", "UPDATE"], &[]).await?;
        let sql = "UPDATE ticketrail_outbox SET error = NULL \
                   WHERE error IS NOT NULL AND ($1::bigint[] IS NULL OR id = ANY ($1))";
        answer(self.client.execute(sql, &[&ids])).await
    }

    /// Deletes rows that were published longer than `keep` ago, the oldest first, in one step of bounded size. Returns their
    /// number, and whether there may be more.
    pub(crate) async fn purge(&self, keep: Duration) -> Result<(u64, bool), Error> {
        let sql = "DELETE FROM ticketrail_outbox WHERE id = ANY (ARRAY(SELECT id FROM ticketrail_outbox \
                   WHERE published_at < now() - make_interval(secs => $1) ORDER BY published_at LIMIT $2 \
                   FOR UPDATE SKIP LOCKED))";
        let values: [&(dyn ToSql + Sync); 2] = [&keep.as_secs_f64(), &PURGED];
        let rows = answer(self.client.execute(sql, &values)).await?;
        Ok((rows, i64::try_from(rows).is_ok_and(|rows| rows >= PURGED)))
    }

    pub(crate) async fn status(&self) -> Result<Status, Error> {
        self.check(&["SELECT"], &["SELECT"]).await?;
        let sql = format!(
            "SELECT shard, waiting, greatest(extract(epoch FROM clock_timestamp() - oldest), 0)::float8 \
             FROM generate_series(0, ticketrail_outbox_shards() - 1) AS shard, \
             LATERAL (SELECT count(*) AS waiting, min(created_at) AS oldest FROM \
             (SELECT created_at FROM ticketrail_outbox AS outbox \
             WHERE {WAITS} AND outbox.shard BETWEEN shard.shard AND shard.shard \
             ORDER BY outbox.shard, id LIMIT {COUNTED}) AS first) AS counted ORDER BY shard"
        );
        let mut shards = Vec::new();
        for row in answer(self.client.query(&sql, &[])).await? {
            let (waiting, lag): (i64, Option<f64>) = (row.try_get(1)?, row.try_get(2)?);
            let lag = Duration::try_from_secs_f64(lag.unwrap_or_default()).unwrap_or_default();
            shards.push(ShardStatus { shard: row.try_get(0)?, waiting: waiting.unsigned_abs(), lag });
        }
        let sql = format!(
            "SELECT count(*) FROM (SELECT FROM ticketrail_outbox WHERE error IS NOT NULL LIMIT {COUNTED}) AS refused"
        );
        let refused: i64 = answer(self.client.query_one(&sql, &[])).await?.try_get(0)?;
        let to = "coalesce('queue ' || queue, 'topic ' || topic)";
        let sql = format!(
            "SELECT id, event_id::text, {to}, error FROM ticketrail_outbox WHERE error IS NOT NULL ORDER BY id LIMIT {SHOWN}"
        );
        let mut first_refused = Vec::new();
        for row in answer(self.client.query(&sql, &[])).await? {
            let (id, event_id) = (row.try_get(0)?, row.try_get(1)?);
            first_refused.push(Refused { id, event_id, to: row.try_get(2)?, error: row.try_get(3)? });
        }
        let sql = format!(
            "SELECT id, {to}, waits_for FROM ticketrail_outbox WHERE {WAITS} AND waits_for IS NOT NULL ORDER BY id LIMIT {SHOWN}"
        );
        let mut first_held_up = Vec::new();
        for row in answer(self.client.query(&sql, &[])).await? {
            first_held_up.push(HeldUp { id: row.try_get(0)?, to: row.try_get(1)?, reason: row.try_get(2)? });
        }
        let home = self.home().await?;
        Ok(Status { home, shards, refused: refused.unsigned_abs(), first_refused, first_held_up })
    }
}

/// The row `$1`, unless it is published, or another transaction has locked it.
const FREE: &str =
    "(SELECT id FROM ticketrail_outbox WHERE id = $1 AND published_at IS NULL FOR NO KEY UPDATE SKIP LOCKED)";

/// Waits for PostgreSQL, but not for ever: a firewall can forget a connection.
async fn answer<T>(call: impl Future<Output = Result<T, tokio_postgres::Error>>) -> Result<T, Error> {
    // The server's own limit comes first, and has a better text.
    let limit = ANSWER + CONNECT;
    match timeout(limit, call).await {
        Ok(answered) => answered.map_err(Error::from),
        Err(_) => Err(Error::Silence { seconds: limit.as_secs() }),
    }
}
