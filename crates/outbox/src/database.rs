//! The statements on the outbox. This file has those that change rows, and the check of the tables.

mod home;
mod install;
pub(crate) mod locks;
mod misplaced;
mod policies;
mod resend;
mod status;
mod waiting;

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use ticketrail_conninfo::Conninfo;
use tokio_postgres::types::Type;

use self::home::Post;
pub(crate) use self::misplaced::Searches;
use self::policies::check_policies;
pub(crate) use self::status::COUNTED;
use crate::Error;
use crate::encoding::Encoding;
use crate::row::RowKey;
use crate::session::{Session, Transaction};

/// The most rows in one step of a purge.
const PURGED: i64 = 10_000;

/// What waits in a shard, as the index `ticketrail_outbox_waiting` has it.
const WAITS: &str = "published_at IS NULL AND error IS NULL";
/// The row `$1`, unless it is published, or another transaction has locked it.
const FREE: &str =
    "(SELECT id FROM ticketrail_outbox WHERE id = $1 AND published_at IS NULL FOR NO KEY UPDATE SKIP LOCKED)";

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
    session: Session,
    encoding: Encoding,
    /// `None`: it is not a working relay's.
    post: Option<Post>,
}

/// SQL for the shard of a row, as the trigger has it.
fn shard_among(shards: i32) -> String {
    format!("mod(abs(coalesce(hashtext(aggregate), id)), {shards})")
}

impl Database {
    pub(crate) async fn open(conninfo: &Conninfo) -> Result<Self, Error> {
        let session = Session::open(conninfo).await?;
        // A pooler that allows no transactions says so here, before anything is changed.
        let transaction = session.begin("").await?;
        let encoding = Encoding::named(transaction.one("SELECT getdatabaseencoding()::text", &[]).await?.try_get(0)?);
        transaction.commit().await?;
        Ok(Self { session, encoding, post: None })
    }

    /// Whether the tables are there, as [`schema`](crate::schema) makes them, and the role has these rights on the outbox.
    /// Returns the number of shards.
    pub(crate) async fn check(&self, rights: &[&str]) -> Result<i32, Error> {
        let transaction = self.begin().await?;
        check(&transaction, rights, &[]).await?;
        let shards = shards(&transaction).await?;
        transaction.commit().await.map(|()| shards)
    }

    /// Of the rows in a note, those that are in the table. After a return to an older state, another row can have the same id.
    pub(crate) async fn known(&self, rows: Vec<RowKey>) -> Result<Vec<RowKey>, Error> {
        let ids: Vec<i64> = rows.iter().map(|row| row.id).collect();
        let sql = "SELECT id, uuid_send(event_id) FROM ticketrail_outbox WHERE id = ANY ($1)";
        let mut known = HashMap::new();
        let transaction = self.begin().await?;
        for row in transaction.query(sql, &[(&ids, Type::INT8_ARRAY)]).await? {
            known.insert(row.try_get::<_, i64>(0)?, row.try_get::<_, Vec<u8>>(1)?);
        }
        transaction.commit().await?;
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
        let transaction = self.begin().await?;
        let marked = transaction.query(sql, &[(&ids, Type::INT8_ARRAY)]).await?;
        // What was sent is marked also if this relay must not go on.
        let may_go_on = self.check_post(&transaction).await;
        transaction.commit().await?;
        may_go_on?;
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
        let error = self.encoding.storable(error);
        let transaction = self.begin().await?;
        let rows = transaction.execute(&sql, &[(&row.id, Type::INT8), (&error, Type::TEXT)]).await?;
        transaction.commit().await.map(|()| rows > 0)
    }

    /// Notes why a row waits. If it has a reason already, it keeps that one, unless this is `newer`.
    pub(crate) async fn hold_up(&self, row: RowKey, reason: &str, newer: bool) -> Result<(), Error> {
        let sql =
            format!("UPDATE ticketrail_outbox SET waits_for = $2 WHERE id = {FREE} AND (waits_for IS NULL OR $3)");
        let reason = self.encoding.storable(reason);
        let transaction = self.begin().await?;
        transaction.execute(&sql, &[(&row.id, Type::INT8), (&reason, Type::TEXT), (&newer, Type::BOOL)]).await?;
        transaction.commit().await
    }

    /// Lets refused rows wait again; `None`: all of them.
    pub(crate) async fn retry(&self, ids: Option<&[i64]>) -> Result<u64, Error> {
        let mut transaction = self.begin().await?;
        check(&transaction, &["SELECT", "UPDATE"], &[]).await?;
        transaction.be_patient();
        let sql = "UPDATE ticketrail_outbox SET error = NULL WHERE error IS NOT NULL AND ($1 IS NULL OR id = ANY ($1))";
        let rows = transaction.execute(sql, &[(&ids, Type::INT8_ARRAY)]).await?;
        transaction.commit().await.map(|()| rows)
    }

    /// Deletes rows that were published longer than `keep` ago, the oldest first, in one step of bounded size. Returns their
    /// number, and whether there may be more.
    pub(crate) async fn purge(&self, keep: Duration) -> Result<(u64, bool), Error> {
        let sql = "DELETE FROM ticketrail_outbox WHERE id = ANY (ARRAY(SELECT id FROM ticketrail_outbox \
                   WHERE published_at < now() - make_interval(secs => $1) ORDER BY published_at LIMIT $2 \
                   FOR UPDATE SKIP LOCKED))";
        let mut transaction = self.begin().await?;
        transaction.be_patient();
        let rows = transaction.execute(sql, &[(&keep.as_secs_f64(), Type::FLOAT8), (&PURGED, Type::INT8)]).await?;
        transaction.commit().await?;
        Ok((rows, i64::try_from(rows).is_ok_and(|rows| rows >= PURGED)))
    }
}

async fn shards(transaction: &Transaction<'_>) -> Result<i32, Error> {
    Ok(transaction.one("SELECT ticketrail_outbox_shards()", &[]).await?.try_get(0)?)
}

/// Whether `ticketrail_outbox` is a table with the columns that it should have.
async fn check_table(transaction: &Transaction<'_>) -> Result<(), Error> {
    let sql = "SELECT class.relkind::text, ARRAY(SELECT name FROM unnest($1::text[]) AS name WHERE NOT EXISTS \
               (SELECT FROM pg_attribute WHERE attrelid = class.oid AND attname = name AND attnum > 0 AND NOT attisdropped)) \
               FROM pg_class AS class WHERE class.oid = to_regclass('ticketrail_outbox')";
    let found = transaction.query(sql, &[(&&COLUMNS[..], Type::TEXT_ARRAY)]).await?;
    let row = found.first().ok_or(Error::NotInstalled)?;
    let (kind, lacking): (String, Vec<String>) = (row.try_get(0)?, row.try_get(1)?);
    let found = match kind.as_str() {
        "r" | "p" if lacking.is_empty() => return Ok(()),
        "r" | "p" if lacking.len() == COLUMNS.len() => "ticketrail_outbox has none of its columns".to_owned(),
        "r" | "p" => format!("the table ticketrail_outbox lacks the column {}", lacking.join(", ")),
        _ => "ticketrail_outbox is no table".to_owned(),
    };
    Err(Error::Foreign { found })
}

/// Whether the tables are as they should be, and the role has these rights on the outbox and on its home.
async fn check(transaction: &Transaction<'_>, rights: &[&str], on_home: &[&str]) -> Result<(), Error> {
    check_table(transaction).await?;
    let sql = "SELECT current_user::text, to_regprocedure('ticketrail_outbox_shards()') IS NULL, home IS NULL, \
               ARRAY(SELECT wanted FROM unnest($1::text[]) AS wanted WHERE NOT has_table_privilege(outbox, wanted)), \
               ARRAY(SELECT wanted FROM unnest($2::text[]) AS wanted WHERE NOT has_table_privilege(home, wanted)) \
               FROM to_regclass('ticketrail_outbox') AS outbox, to_regclass('ticketrail_outbox_home') AS home";
    let row = transaction.one(sql, &[(&rights, Type::TEXT_ARRAY), (&on_home, Type::TEXT_ARRAY)]).await?;
    let role: String = row.try_get(0)?;
    for (index, part) in [(1, "the function ticketrail_outbox_shards"), (2, "the table ticketrail_outbox_home")] {
        if row.try_get(index)? {
            return Err(Error::Foreign { found: format!("{part} is missing") });
        }
    }
    for (index, table) in [(3, "ticketrail_outbox"), (4, "ticketrail_outbox_home")] {
        let lacking: Vec<String> = row.try_get(index)?;
        if !lacking.is_empty() {
            return Err(Error::Denied { role, right: lacking.join(", "), table });
        }
    }
    check_policies(transaction, rights).await
}
