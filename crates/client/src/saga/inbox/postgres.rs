//! An inbox in PostgreSQL, so that a participant's record and its own change can be one transaction.

mod markers;
mod outage;
mod pool;
mod pruning;
mod steps;

use std::borrow::Cow;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use ticketrail_conninfo::Conninfo;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, IsolationLevel, Row, SimpleQueryMessage};

use self::outage::is_outage;
use self::pool::{CancelOnDrop, Connect, Pool, Pooled};
use super::record::LONGEST_KEPT;
use super::{Inbox, InboxError, Record, State};
use crate::hook::Operation;
use crate::saga::call::Handling;
use crate::saga::contract;
use crate::{Output, TaskError, retry};

/// How many connections an inbox opens by default.
const CONNECTIONS: usize = 8;
/// How long the inbox may stand still between two statements of its own.
const IDLE: Duration = Duration::from_secs(60);
/// How long the database may take for a statement of the inbox that waits for no lock.
const SILENCE: Duration = Duration::from_secs(15);
/// How long it may take to create the table or its index.
const INSTALL: Duration = Duration::from_secs(3_600);
/// How long a rollback may take. It waits for the statement of a handler that was dropped.
const ROLLBACK: Duration = Duration::from_secs(1);
/// The SQLSTATE after which a handler's transaction runs again.
pub(in crate::saga) const SERIALIZATION_FAILURE: &str = "40001";
/// How often it runs at most, before that counts as a failure.
const RUNS: u32 = 20;
/// The longest pause between two runs, in milliseconds.
const RERUN_DELAY_MS: u64 = 250;
/// Makes a handler's own `COMMIT` fail and roll back: PostgreSQL runs the query of such a cursor when it commits, and this one
/// fails. The cursor ends with its transaction, so closing it also shows that the transaction is still the same.
const OPEN_GUARD: &str = "DECLARE ticketrail_guard NO SCROLL CURSOR WITH HOLD FOR \
                          SELECT current_setting('a handler must not commit the transaction of the Ticketrail inbox')";
const CLOSE_GUARD: &str = "CLOSE ticketrail_guard";
/// A handler may set another search path or role. Its deferred checks run under those, and then the inbox gets its own back.
const SAVE_SETTINGS: &str = "SELECT set_config('ticketrail.search_path', current_setting('search_path'), true), \
    set_config('ticketrail.role', current_setting('role'), true)";
/// Says that those are the session's, and no `SET LOCAL` hides them.
const OF_SESSION: &str = "SET LOCAL ticketrail.of_session = on";
const AFTER_HANDLER: &str = include_str!("after-handler.sql");

tokio::task_local! {
    /// Set while a handler runs in the inbox's transaction.
    static IN_TRANSACTION: ();
}

/// Refuses a direct call of a handler that runs in the inbox's transaction.
pub(crate) fn refuse_in_transaction(operation: Operation) -> Result<(), crate::Error> {
    if IN_TRANSACTION.try_with(|()| ()).is_err() {
        return Ok(());
    }
    let got = format!("a direct {} inside a transaction, which a rollback would not take back", operation.as_str());
    Err(crate::Error::Config { expected: "the outbox or a returned commit", got })
}

/// An inbox in the table `ticketrail_inbox` of a PostgreSQL database. Any number of workers can share it.
///
/// With [`Participant::step_in_transaction`](crate::saga::Participant::step_in_transaction), the record of a call and your own
/// changes are one transaction: either both happened, or neither. That transaction has [your isolation level](PostgresInbox::isolation).
///
/// It works through a pooler in transaction mode: it sets nothing outside its own transactions. These are on disk when they end,
/// whatever the defaults of the database say.
///
/// ```no_run
/// use ticketrail_client::saga::{Call, Participant, PostgresInbox, Transaction};
/// use ticketrail_client::{Client, TaskError, stop_signal};
///
/// #[derive(serde::Deserialize)]
/// struct Order {
///     item: String,
/// }
///
/// async fn reserve(order: Order, _: Call, db: Transaction) -> Result<(), TaskError> {
///     match db.execute("UPDATE stock SET free = free - 1 WHERE item = $1 AND free > 0", &[&order.item]).await? {
///         0 => Err(TaskError::permanent("SOLD_OUT", order.item)),
///         _ => Ok(()),
///     }
/// }
///
/// async fn release(order: Order, _: Call, db: Transaction) -> Result<(), TaskError> {
///     db.execute("UPDATE stock SET free = free + 1 WHERE item = $1", &[&order.item]).await?;
///     Ok(())
/// }
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let inbox = PostgresInbox::connect("host=/run/postgresql dbname=shop")?;
/// inbox.create_table().await?;
/// Participant::new(&Client::builder().connect()?, inbox)
///     .step_in_transaction("stock.reserve", reserve)
///     .undo_in_transaction("stock.release", release)
///     .run(stop_signal())
///     .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct PostgresInbox {
    pool: Arc<Pool>,
    /// Statements for the start of each transaction.
    settings: Arc<str>,
    /// How long processed markers are kept.
    keep_markers: Duration,
    /// The level of a handler's transaction; `None`: the database's default.
    isolation: Option<IsolationLevel>,
}

impl PostgresInbox {
    /// The SQL that creates or upgrades the table, for your own migrations. [`PostgresInbox::create_table`] runs it.
    pub const SCHEMA: &str = include_str!("postgres.sql");

    /// An inbox in the database that `config` names, as `host=localhost user=shop dbname=shop`, or as a URL. It connects when
    /// it is first used, and opens up to 8 connections.
    ///
    /// The parameters are those of `psql`, TLS included. What `config` lacks comes from the service file, the `PG*` variables,
    /// `~/.pgpass` and `~/.postgresql`.
    ///
    /// # Errors
    /// If `config` or a variable is not valid, or asks for something that is not supported.
    pub fn connect(config: &str) -> Result<Self, InboxError> {
        let conninfo = Conninfo::parse(config).map_err(no_connection)?.report(|text| tracing::warn!("{text}"));
        let conninfo = conninfo.environment(ticketrail_conninfo::variable).map_err(no_connection)?;
        let settings = conninfo.local_settings().into();
        let connect: Connect = Box::new(move || {
            let conninfo = conninfo.clone();
            Box::pin(async move {
                let connection = conninfo.connect("").await.map_err(no_connection)?;
                Ok((connection.client, Some(connection.task)))
            })
        });
        Ok(Self {
            pool: Arc::new(Pool::new(CONNECTIONS, connect)),
            settings,
            keep_markers: markers::KEEP,
            isolation: None,
        })
    }

    /// An inbox with connections of your own, such as ones that log in with a token. It opens up to `connections` at a time. `connect` must
    /// also run the connection, in a task of its own.
    ///
    /// ```no_run
    /// use ticketrail_client::saga::PostgresInbox;
    /// use tokio_postgres::NoTls; // here belongs your TLS
    ///
    /// let inbox = PostgresInbox::with_connector(4, || async {
    ///     let (client, connection) = tokio_postgres::connect("host=db.example user=shop dbname=shop", NoTls).await?;
    ///     tokio::spawn(connection);
    ///     Ok(client)
    /// });
    /// ```
    pub fn with_connector<C, F>(connections: usize, connect: C) -> Self
    where
        C: Fn() -> F + Send + Sync + 'static,
        F: Future<Output = Result<Client, tokio_postgres::Error>> + Send + 'static,
    {
        let connect: Connect = Box::new(move || {
            let connecting = connect();
            Box::pin(async move { Ok((connecting.await.map_err(store)?, None)) })
        });
        Self {
            pool: Arc::new(Pool::new(connections, connect)),
            settings: "".into(),
            keep_markers: markers::KEEP,
            isolation: None,
        }
    }

    /// The isolation level of a handler's transaction. Default: that of the database, `default_transaction_isolation`.
    ///
    /// After a serialization failure, the transaction and its handler run again, up to 20 times within the timeout. Only then does
    /// it count as a failure of the message.
    #[must_use]
    pub fn isolation(mut self, level: IsolationLevel) -> Self {
        self.isolation = Some(level);
        self
    }

    /// Creates the table and its index, unless they exist. The user must be allowed to create tables.
    ///
    /// # Errors
    /// If the database refuses it.
    pub async fn create_table(&self) -> Result<(), InboxError> {
        let db = self.begin(IDLE).await?;
        // The index of a large table takes its time.
        db.within(INSTALL, db.batch_execute(Self::SCHEMA)).await?.map_err(store)?;
        db.commit().await
    }

    /// Runs `work` in a transaction, and commits it unless that fails.
    async fn transact(&self, timeout: Duration, work: impl Fn(Transaction) -> Handling) -> Result<Output, TaskError> {
        let level = match self.isolation {
            None => "",
            Some(IsolationLevel::ReadUncommitted | IsolationLevel::ReadCommitted) => "ISOLATION LEVEL READ COMMITTED",
            Some(IsolationLevel::RepeatableRead) => "ISOLATION LEVEL REPEATABLE READ",
            Some(_) => "ISOLATION LEVEL SERIALIZABLE",
        };
        let (until, mut runs) = (retry::now() + timeout, 0);
        loop {
            let db = self.begin_with(level, timeout).await.map_err(contract::inbox_failed)?;
            let done = work(db.clone()).await;
            runs += 1;
            match db.end(done).await {
                Err(TaskError::Retry { code, .. })
                    if code == SERIALIZATION_FAILURE && runs < RUNS && retry::now() < until => {}
                ended => return ended,
            }
            tokio::time::sleep(Duration::from_millis(retry::random() % RERUN_DELAY_MS.min(5 << runs))).await;
        }
    }

    /// Begins a transaction of the inbox's own.
    async fn begin(&self, idle: Duration) -> Result<Transaction, InboxError> {
        self.begin_with("ISOLATION LEVEL READ COMMITTED", idle).await
    }

    /// Begins a transaction. PostgreSQL ends it if no statement comes for longer than `idle`: a worker that stands still, or
    /// whose machine is gone, must not lock a record for ever.
    async fn begin_with(&self, level: &str, idle: Duration) -> Result<Transaction, InboxError> {
        let db = Transaction { pooled: Arc::new(self.pool.take().await?), lock_wait: idle.saturating_add(SILENCE) };
        // 0 would mean: never.
        let idle = i32::try_from(idle.as_millis()).unwrap_or(i32::MAX).max(1);
        // A record that PostgreSQL forgets in a crash would have a step carried out twice, or not undone.
        let begin = format!(
            "BEGIN {level}; SET LOCAL idle_in_transaction_session_timeout = {idle}; \
             SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'; \
             {OF_SESSION}; {}",
            self.settings
        );
        db.run(&begin).await?;
        Ok(db)
    }
}

impl Inbox for PostgresInbox {
    async fn change<T, F>(&self, key: &str, change: F) -> Result<T, InboxError>
    where
        T: Send + 'static,
        F: FnOnce(Option<Record>, SystemTime) -> (Record, T) + Send + 'static,
    {
        let db = self.begin(IDLE).await?;
        let told = db.change(key, change).await?;
        db.commit().await?;
        Ok(told)
    }

    async fn keep_pruning(&self) -> Infallible {
        self.prune_hourly(pruning::SAGAS, LONGEST_KEPT).await
    }
}

/// A transaction, for your own changes. It is committed when the handler has succeeded, and rolled back when it has failed. So
/// neither commit nor keep it yourself: a `COMMIT` fails, and rolls back. It has the methods of a [`tokio_postgres::Client`].
///
/// Behind a pooler, keep no prepared statement beyond the handler. `query_typed` and `execute_typed` prepare none.
#[derive(Debug, Clone)]
pub struct Transaction {
    pooled: Arc<Pooled>,
    /// How long it waits for a record that another worker has locked.
    lock_wait: Duration,
}

impl std::ops::Deref for Transaction {
    type Target = Client;

    fn deref(&self) -> &Client {
        self.pooled.client()
    }
}

impl Transaction {
    /// Waits for an answer, but not for ever: a firewall can forget a connection.
    async fn within<T>(&self, limit: Duration, call: impl Future<Output = T>) -> Result<T, InboxError> {
        tokio::time::timeout(limit, call).await.map_err(|_| {
            self.pooled.abandon();
            InboxError::Store(format!("PostgreSQL was silent for {} s", limit.as_secs()).into())
        })
    }

    async fn run(&self, sql: &str) -> Result<(), InboxError> {
        self.within(SILENCE, self.batch_execute(sql)).await?.map_err(|error| self.failed(error))
    }

    /// After an outage the pool connects anew. Its connections may lead to a former primary, which is read-only now.
    fn failed(&self, error: tokio_postgres::Error) -> InboxError {
        if error.code().is_none_or(|code| is_outage(code.code())) {
            self.pooled.abandon();
        }
        store(error)
    }

    /// Prepares the transaction for a handler.
    async fn open_guard(&self) -> Result<CancelOnDrop, InboxError> {
        let open = [OPEN_GUARD, SAVE_SETTINGS, pool::NAME].join("; ");
        let answers = self.within(SILENCE, self.simple_query(&open)).await?.map_err(|error| self.failed(error))?;
        let name = answers
            .iter()
            .rev()
            .find_map(|answer| if let SimpleQueryMessage::Row(row) = answer { row.get(0) } else { None });
        Ok(CancelOnDrop::new(&self.pooled, name.unwrap_or_default().to_owned()))
    }

    /// Runs a handler, and makes sure that it leaves the transaction open.
    async fn guarded(&self, handling: impl Future<Output = Result<Output, TaskError>>) -> Result<Output, TaskError> {
        let cancel = self.open_guard().await.map_err(contract::inbox_failed)?;
        let handled = IN_TRANSACTION.scope((), handling).await;
        cancel.disarm();
        let output = match handled {
            Err(TaskError::Retry { code, text, .. })
                if is_outage(&code) || (code == "DATABASE" && self.is_closed()) =>
            {
                self.pooled.abandon();
                return Err(TaskError::unavailable(format!("expected the inbox's database to answer, but {text}")));
            }
            handled => handled?,
        };
        let close = [CLOSE_GUARD, AFTER_HANDLER].join("; ");
        let Err(error) = self.within(SILENCE, self.batch_execute(&close)).await.map_err(contract::inbox_failed)? else {
            return Ok(output);
        };
        Err(match error.code() {
            Some(&SqlState::INVALID_CURSOR_NAME) => TaskError::retry(
                "ROLLED_BACK",
                "expected a handler that leaves its transaction open, but it has ended it; use a savepoint",
            ),
            // One of the handler's deferred checks, or a lock that came too late.
            Some(code) if *code != SqlState::IN_FAILED_SQL_TRANSACTION && !is_outage(code.code()) => error.into(),
            Some(_) | None => contract::inbox_failed(self.failed(error)),
        })
    }

    /// The key as it is stored: with escapes, if the encoding of the database lacks one of its characters.
    async fn storable<'a>(&self, key: &'a str) -> Result<Cow<'a, str>, InboxError> {
        if key.is_ascii() && !key.contains('\0') {
            return Ok(key.into());
        }
        self.run("SAVEPOINT ticketrail_key").await?;
        let tried = self.within(SILENCE, self.execute_typed("SELECT $1", &[(&key, Type::TEXT)])).await?;
        let lacking = [SqlState::UNTRANSLATABLE_CHARACTER, SqlState::CHARACTER_NOT_IN_REPERTOIRE];
        let stored = match tried {
            Ok(_) => key.into(),
            // No namespace has a backslash, so this is no other step's key.
            Err(error) if error.code().is_some_and(|code| lacking.contains(code)) => {
                format!("\\{}", key.escape_default()).into()
            }
            Err(error) => return Err(store(error)),
        };
        self.run("ROLLBACK TO ticketrail_key; RELEASE ticketrail_key").await?;
        Ok(stored)
    }

    /// Commits. Whenever neither this nor a rollback happens, the connection is closed, and PostgreSQL rolls back.
    async fn commit(self) -> Result<(), InboxError> {
        self.run("COMMIT").await?;
        self.give_back();
        Ok(())
    }

    /// Commits what succeeded, and rolls back what failed.
    async fn end<T>(self, done: Result<T, TaskError>) -> Result<T, TaskError> {
        if done.is_ok() {
            match self.within(SILENCE, self.batch_execute("COMMIT")).await.map_err(contract::inbox_failed)? {
                Ok(()) => self.give_back(),
                // A deferred constraint is checked only now, and it is the handler that has broken it.
                Err(error) if error.code().is_some_and(|code| !is_outage(code.code())) => return Err(error.into()),
                Err(error) => return Err(contract::inbox_failed(self.failed(error))),
            }
        } else if let Ok(Ok(())) = tokio::time::timeout(ROLLBACK, self.batch_execute("ROLLBACK")).await {
            self.give_back();
        }
        done
    }

    fn give_back(self) {
        // A handler may have kept a copy. Then the connection is closed once that is dropped.
        if let Some(pooled) = Arc::into_inner(self.pooled) {
            pooled.give_back();
        }
    }
}

/// Locks the record, and returns it. A new one has the state `new`.
const LOCK: &str = "INSERT INTO ticketrail_inbox AS inbox (key, state) VALUES ($1, 'new') \
                    ON CONFLICT (key) DO UPDATE SET epoch = inbox.epoch \
                    RETURNING state, repeated, epoch, result, undoing_since, changed_at, clock_timestamp()";
/// The row exists. But an UPDATE would search for it, which makes unrelated SERIALIZABLE transactions conflict.
const WRITE: &str = "INSERT INTO ticketrail_inbox (key, state, repeated, epoch, result, undoing_since, changed_at) \
    VALUES ($1, $2, $3, $4, $5, $6, $7) \
    ON CONFLICT (key) DO UPDATE SET (state, repeated, epoch, result, undoing_since, changed_at) = \
    (excluded.state, excluded.repeated, excluded.epoch, excluded.result, excluded.undoing_since, excluded.changed_at)";

impl Inbox for Transaction {
    async fn change<T, F>(&self, key: &str, change: F) -> Result<T, InboxError>
    where
        T: Send + 'static,
        F: FnOnce(Option<Record>, SystemTime) -> (Record, T) + Send + 'static,
    {
        let key = self.storable(key).await?;
        let row = self.within(self.lock_wait, self.query_typed_one(LOCK, &[(&key, Type::TEXT)])).await?;
        let row = row.map_err(|error| self.failed(error))?;
        let before = read(&row)?;
        let (record, told) = change(before, row.try_get(6).map_err(store)?);
        let (mut repeated, mut result, mut since) = (false, None, None);
        let state = match &record.state {
            State::Begun { repeated: again } => {
                repeated = *again;
                "begun"
            }
            State::Failed => "failed",
            State::Done { result: done } => {
                result = Some(done.as_ref());
                "done"
            }
            State::Undoing { since: begun, result: done } => {
                since = Some(*begun);
                result = done.as_deref();
                "undoing"
            }
            State::Undone => "undone",
        };
        let epoch = i64::try_from(record.epoch).unwrap_or(i64::MAX);
        let values: [(&(dyn ToSql + Sync), Type); 7] = [
            (&key, Type::TEXT),
            (&state, Type::TEXT),
            (&repeated, Type::BOOL),
            (&epoch, Type::INT8),
            (&result, Type::BYTEA),
            (&since, Type::TIMESTAMPTZ),
            (&record.changed_at, Type::TIMESTAMPTZ),
        ];
        self.within(SILENCE, self.execute_typed(WRITE, &values)).await?.map_err(|error| self.failed(error))?;
        Ok(told)
    }
}

/// The record in a row. `None`: the row is new.
fn read(row: &Row) -> Result<Option<Record>, InboxError> {
    let state: &str = row.try_get(0).map_err(store)?;
    let result: Option<&[u8]> = row.try_get(3).map_err(store)?;
    let result = result.map(Bytes::copy_from_slice);
    let state = match state {
        "new" => return Ok(None),
        "begun" => State::Begun { repeated: row.try_get(1).map_err(store)? },
        "failed" => State::Failed,
        "done" => State::Done { result: result.unwrap_or_default() },
        "undoing" => {
            let since: Option<SystemTime> = row.try_get(4).map_err(store)?;
            State::Undoing { since: since.unwrap_or(SystemTime::UNIX_EPOCH), result }
        }
        "undone" => State::Undone,
        other => return Err(InboxError::Store(format!("it has a record with the unknown state {other:?}").into())),
    };
    let epoch: i64 = row.try_get(2).map_err(store)?;
    let changed_at = row.try_get(5).map_err(store)?;
    Ok(Some(Record { state, epoch: u64::try_from(epoch).unwrap_or_default(), changed_at }))
}

fn no_connection(error: ticketrail_conninfo::Error) -> InboxError {
    if let ticketrail_conninfo::Error::Failed(error) = error { store(error) } else { InboxError::Store(error.into()) }
}

fn store(error: tokio_postgres::Error) -> InboxError {
    match error.code() {
        Some(&SqlState::IN_FAILED_SQL_TRANSACTION) => InboxError::RolledBack,
        Some(_) | None => InboxError::Store(Box::new(error)),
    }
}

pub(in crate::saga) fn is_serialization_failure(error: &(dyn std::error::Error + 'static)) -> bool {
    let code = error.downcast_ref().and_then(tokio_postgres::Error::code);
    code == Some(&SqlState::T_R_SERIALIZATION_FAILURE)
}

impl From<tokio_postgres::Error> for TaskError {
    /// A failure that is worth another attempt. Its code is that of PostgreSQL.
    fn from(error: tokio_postgres::Error) -> Self {
        let code = error.code().map_or("DATABASE", |code| code.code()).to_owned();
        match error.as_db_error() {
            Some(error) => TaskError::retry(code, error.message()),
            None => TaskError::retry_with_causes(code, &error),
        }
    }
}
