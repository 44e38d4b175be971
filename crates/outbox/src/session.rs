//! The connection to PostgreSQL, and its transactions.
//!
//! A pooler may give the server's side of the connection to the shop between any two transactions. So all that is set or locked
//! ends with its transaction, no statement has a name, and nothing runs outside a transaction.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};
use std::time::Duration;

use ticketrail_conninfo::{Connection, Conninfo};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::timeout;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Row, SimpleQueryMessage};
use tokio_stream::StreamExt as _;

use crate::Error;

/// The longest wait for an answer, or for its next row. A connection that is silent for longer counts as lost.
pub(crate) const SILENCE: Duration = Duration::from_secs(15);
/// The longest time of a statement.
const STATEMENT: Duration = Duration::from_secs(60);
/// The longest wait for a lock on the whole table. Locked rows are not waited for. It is shorter than [`SILENCE`], since the
/// server's error has the better text.
const LOCK: Duration = Duration::from_secs(10);

/// The parameters of a statement.
pub(crate) type Values<'a> = &'a [(&'a (dyn ToSql + Sync), Type)];

/// A connection. It ends with this value.
#[derive(Debug)]
pub(crate) struct Session {
    connection: Connection,
    /// The statements that begin each transaction.
    begin: String,
    /// One transaction at a time.
    turn: Mutex<()>,
    /// Whether an answer is still to come. Then the connection would not end by itself.
    is_waiting: AtomicBool,
}

impl Session {
    pub(crate) async fn open(conninfo: &Conninfo) -> Result<Self, Error> {
        let connection = conninfo.connect("rail outbox").await?;
        let (statement, lock, idle) = (STATEMENT.as_millis(), LOCK.as_millis(), SILENCE.as_millis());
        // Each statement must see what was committed while it waited for a lock.
        let isolation = "BEGIN ISOLATION LEVEL READ COMMITTED";
        // The last one frees the locks of a relay that stands still, or is cut off.
        let limits = format!(
            "SET LOCAL statement_timeout = {statement}; SET LOCAL lock_timeout = {lock}; \
             SET LOCAL idle_in_transaction_session_timeout = {idle}"
        );
        // The table changes faster than its statistics: after a burst they say that no row waits. Each statement here has an
        // index that is right however many rows there are, so PostgreSQL need not guess.
        let plans = "SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL enable_sort = off; \
                     SET LOCAL enable_indexscan = on; SET LOCAL jit = off";
        // A mark that PostgreSQL forgets would have a row sent again.
        let lasting =
            "SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'";
        // PostgreSQL has this limit from version 17 on.
        let unlimited = "SELECT set_config('transaction_timeout', '0', true) WHERE current_setting('transaction_timeout', true) <> '0'";
        let begin = format!("{isolation}; {limits}; {plans}; {lasting}; {unlimited}; {}", conninfo.local_settings());
        Ok(Self { connection, begin, turn: Mutex::new(()), is_waiting: AtomicBool::new(false) })
    }

    /// Begins a transaction, and runs `first` in it.
    pub(crate) async fn begin(&self, first: &str) -> Result<Transaction<'_>, Error> {
        let turn = self.turn.lock().await;
        let transaction = Transaction { session: self, patience: SILENCE, is_open: true, _turn: turn };
        transaction.run(&[&self.begin, first].concat()).await?;
        Ok(transaction)
    }

    /// Runs a query in a transaction of its own, in one round trip. Returns the first column of its first row, as text.
    pub(crate) async fn first_value(&self, query: &str) -> Result<Option<String>, Error> {
        let mut transaction =
            Transaction { session: self, patience: SILENCE, is_open: true, _turn: self.turn.lock().await };
        let sql = format!("{}; {query}; COMMIT", self.begin);
        let answers = transaction.answer(self.connection.client.simple_query(&sql)).await?;
        transaction.is_open = false;
        // Statements of the beginning have rows, too. Those of the query come last.
        let of_query = answers.rsplit(|answer| matches!(answer, SimpleQueryMessage::RowDescription(_))).next();
        let Some([SimpleQueryMessage::Row(row), ..]) = of_query else { return Ok(None) };
        Ok(row.try_get(0)?.map(str::to_owned))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if *self.is_waiting.get_mut() {
            self.connection.task.abort();
        }
    }
}

/// A transaction. Dropping it rolls it back.
#[derive(Debug)]
pub(crate) struct Transaction<'a> {
    session: &'a Session,
    patience: Duration,
    is_open: bool,
    _turn: MutexGuard<'a, ()>,
}

impl Transaction<'_> {
    /// From here on, a statement may take as long as the server lets it: it changes many rows, and no singleton waits for it.
    pub(crate) fn be_patient(&mut self) {
        self.patience = STATEMENT + SILENCE;
    }

    /// Runs statements that have no parameters.
    pub(crate) async fn run(&self, sql: &str) -> Result<(), Error> {
        self.answer(self.session.connection.client.batch_execute(sql)).await
    }

    /// Returns how many rows it has changed.
    pub(crate) async fn execute(&self, sql: &str, values: Values<'_>) -> Result<u64, Error> {
        self.answer(self.session.connection.client.execute_typed(sql, values)).await
    }

    pub(crate) async fn one(&self, sql: &str, values: Values<'_>) -> Result<Row, Error> {
        self.answer(self.session.connection.client.query_typed_one(sql, values)).await
    }

    pub(crate) async fn query(&self, sql: &str, values: Values<'_>) -> Result<Vec<Row>, Error> {
        let mut rows = Vec::new();
        self.query_into(&mut rows, sql, values).await.map(|()| rows)
    }

    /// If it fails, `rows` has those that came before.
    pub(crate) async fn query_into(&self, rows: &mut Vec<Row>, sql: &str, values: Values<'_>) -> Result<(), Error> {
        let query = self.session.connection.client.query_typed_raw(sql, values.to_vec());
        let mut stream = pin!(self.answer(query).await?);
        while let Some(row) = self.answer(stream.try_next()).await? {
            rows.push(row);
        }
        Ok(())
    }

    pub(crate) async fn commit(mut self) -> Result<(), Error> {
        self.is_open = false;
        self.run("COMMIT").await
    }

    /// Waits for PostgreSQL, but not for ever: a firewall can forget a connection.
    async fn answer<T>(&self, call: impl Future<Output = Result<T, tokio_postgres::Error>>) -> Result<T, Error> {
        self.session.is_waiting.store(true, Ordering::Relaxed);
        let answered =
            timeout(self.patience, call).await.map_err(|_| Error::Silence { seconds: self.patience.as_secs() })?;
        self.session.is_waiting.store(false, Ordering::Relaxed);
        Ok(answered?)
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        if self.is_open {
            // The first poll sends it, and nobody needs the answer.
            let rollback = pin!(self.session.connection.client.batch_execute("ROLLBACK"));
            let _ = rollback.poll(&mut Context::from_waker(Waker::noop()));
        }
    }
}
