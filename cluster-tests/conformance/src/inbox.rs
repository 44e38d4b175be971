//! The participants' tables in PostgreSQL, as a case reads and writes them.

use anyhow::Context as _;
use serde_json::{Value, json};
use tokio_postgres::Client;

use crate::stage::with;
use crate::world::World;

/// A row of `ticketrail_inbox`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) state: String,
    pub(crate) epoch: i64,
    pub(crate) result: Option<Vec<u8>>,
}

pub(crate) struct Inbox<'a> {
    world: &'a World,
    db: Client,
}

impl<'a> Inbox<'a> {
    pub(crate) fn open(world: &'a World) -> Self {
        Self { world, db: world.runtime.block_on(world.postgres.connect()) }
    }

    /// The same in the database of one case.
    pub(crate) fn open_in(world: &'a World, database: &str) -> anyhow::Result<Self> {
        let config = format!("{} dbname={database}", world.postgres.config());
        Ok(Self { world, db: world.runtime.block_on(ticketrail_postgres::Database::open(&config))? })
    }

    /// The result of a query that counts.
    pub(crate) fn count(&self, sql: &str) -> anyhow::Result<i64> {
        Ok(self.world.runtime.block_on(self.db.query_one(sql, &[]))?.try_get(0)?)
    }

    /// The field `postgres` of `participate`.
    pub(crate) fn settings(&self) -> Value {
        json!({"host": "127.0.0.1", "port": self.world.postgres_port, "user": "postgres", "database": "postgres"})
    }

    /// Creates a database for one case, and returns the field `postgres` for it.
    pub(crate) fn create_database(&self, name: &str) -> anyhow::Result<Value> {
        self.execute(&format!("CREATE DATABASE \"{name}\""))?;
        Ok(with(self.settings(), json!({"database": name})))
    }

    pub(crate) fn execute(&self, sql: &str) -> anyhow::Result<()> {
        self.world.runtime.block_on(self.db.batch_execute(sql)).context(sql.to_owned())
    }

    /// Writes a record. If it is of an undo that has begun, that was an hour ago.
    pub(crate) fn write(&self, key: &str, Record { state, epoch, result }: &Record) -> anyhow::Result<()> {
        let sql = "INSERT INTO ticketrail_inbox (key, state, epoch, result, undoing_since) \
                   VALUES ($1, $2, $3, $4, CASE WHEN $2 = 'undoing' THEN now() - interval '1 hour' END)";
        self.world.runtime.block_on(self.db.execute(sql, &[&key, state, epoch, result]))?;
        Ok(())
    }

    pub(crate) fn read(&self, key: &str) -> anyhow::Result<Record> {
        let sql = "SELECT state, epoch, result FROM ticketrail_inbox WHERE key = $1";
        let row = self.world.runtime.block_on(self.db.query_opt(sql, &[&key]))?;
        let row = row.with_context(|| format!("expected a record of {key}, but there is none"))?;
        Ok(Record { state: row.try_get(0)?, epoch: row.try_get(1)?, result: row.try_get(2)? })
    }

    /// How many transactions of handlers have committed under this idempotency key.
    pub(crate) fn effects(&self, key: &str) -> anyhow::Result<i64> {
        let sql = "SELECT count(*) FROM effects WHERE key = $1";
        Ok(self.world.runtime.block_on(self.db.query_one(sql, &[&key]))?.try_get(0)?)
    }
}

/// The column `result` as 0.1.0 writes it: an ack with `output`, and perhaps a commit that enqueues `{}` to a queue of a namespace.
/// The field numbers are spelled out, so that this stays what it is if the protos change.
pub(crate) fn result(output: &Value, enqueue: Option<(&str, &str)>) -> Vec<u8> {
    let ack = field(3, &field(2, &field(1, output.to_string().as_bytes())));
    let Some((namespace, queue)) = enqueue else { return ack };
    let message = [field(1, queue.as_bytes()), field(2, &field(1, b"{}"))].concat();
    [field(2, namespace.as_bytes()), ack, field(4, &message)].concat()
}

/// A protobuf field of bytes.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let mut field = vec![number << 3 | 2];
    prost::encoding::encode_varint(bytes.len() as u64, &mut field);
    field.extend_from_slice(bytes);
    field
}
