//! The outbox relay: sends the rows that committed transactions have left in a PostgreSQL table to Ticketrail.
//!
//! A service writes an order and its event in one transaction, so either both are there or neither. A [`Relay`] then
//! brings the event to a queue or topic. The table is [`schema`]; docs/how-to/outbox.md says how to write rows.
//!
//! What it promises, and how:
//!
//! - **Each committed row arrives, and none of a transaction that was rolled back.** Each pass reads all rows that
//!   wait, from the first one on. It remembers no position, since a transaction that commits late has drawn its ids
//!   early.
//! - **In order within an aggregate.** At a commit, a trigger locks the aggregate and settles the ids. If a queue refuses a row,
//!   no later row goes there in the same pass.
//! - **Once.** One relay works at a time, as the holder of a singleton. One commit is on its way at a time, and its
//!   rows stand in the singleton's note, which is stored in the same step. So after any crash, the next holder knows
//!   what has arrived, however long nothing ran. The event id is the dedup id, in case that PostgreSQL itself has
//!   forgotten something. The database names the place to which its rows go, and a relay to another place refuses to
//!   work.
//!
//! ```no_run
//! use ticketrail_client::{Client, RetryPolicy, stop_signal};
//! use ticketrail_outbox::Outbox;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! // A relay must not wait for one full queue: it has others to serve.
//! let policy = RetryPolicy { wait_for_room: false, ..RetryPolicy::default() };
//! let client = Client::builder().retry(policy).connect()?;
//! let outbox = Outbox::new("host=/run/postgresql dbname=shop")?;
//! outbox.relay(&client).run(stop_signal()).await?;
//! # Ok(())
//! # }
//! ```

mod database;
mod encoding;
mod error;
mod key;
mod note;
mod parked;
mod pass;
mod relay;
mod row;
mod session;

use std::time::{Duration, SystemTime};

use serde::Serialize;
use ticketrail_client::Client;
use ticketrail_conninfo::Conninfo;
pub use ticketrail_conninfo::variable;

use self::database::Database;
pub use self::database::locks::Locks;
pub use self::error::Error;
pub use self::relay::{Counts, Relay};

/// The most shards.
const SHARDS: u8 = 64;

/// The SQL that creates the table, for your own migrations. `shards`: how many relays can work at one time, 1 to 64; 1
/// is enough for thousands of rows a second.
///
/// # Errors
/// [`Error::Config`] if `shards` is out of its range.
pub fn schema(shards: u8) -> Result<String, Error> {
    if !(1..=SHARDS).contains(&shards) {
        return Err(Error::Config { expected: "1 to 64 shards", got: shards.to_string() });
    }
    Ok(ticketrail_client::outbox::SCHEMA.replace("AS 'SELECT 1'", &format!("AS 'SELECT {shards}'")))
}

/// What [`Outbox::install`] has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Installed {
    /// The tables are created.
    New,
    /// They were there already, with as many shards as were asked for.
    Already {
        /// The number of shards.
        shards: i32,
    },
    /// They were those of an earlier release, and are upgraded.
    Upgraded {
        /// The number of shards.
        shards: i32,
    },
    /// A part of them was missing, or the sequence of the ids was behind the rows.
    Repaired {
        /// The number of shards.
        shards: i32,
    },
    /// They could not be checked or changed: this role may not, its session is read-only, or it has reached its timeout.
    Failed {
        /// The number of shards.
        shards: i32,
    },
    /// They are those of an earlier release, and this role may not upgrade them, or has reached its timeout. They keep working.
    Outdated {
        /// The number of shards.
        shards: i32,
    },
    /// They were there, and have another number of shards now.
    Divided {
        /// The number of shards before.
        before: i32,
    },
}

/// The table `ticketrail_outbox` of a PostgreSQL database.
#[derive(Debug, Clone)]
pub struct Outbox {
    conninfo: Conninfo,
}

impl Outbox {
    /// The outbox in the database that `config` names, as `host=localhost user=shop dbname=shop`, or as a URL. This
    /// connects to nothing yet. The parameters are those of `psql`, and mean the same.
    ///
    /// # Errors
    /// [`Error::Config`] if `config` is not valid, or has a parameter that is not supported.
    pub fn new(config: &str) -> Result<Self, Error> {
        Ok(Self { conninfo: Conninfo::parse(config)? })
    }

    /// Calls `warn` once for each thing about the connection that is probably not meant, such as a file that is named and missing.
    pub fn warnings(self, warn: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self { conninfo: self.conninfo.report(warn) }
    }

    /// Takes from the environment what the configuration lacks, as `psql` does: from the service file, the `PG*` variables, and
    /// the files in `HOME`. `variable` reads one variable, as [`variable`] does.
    ///
    /// # Errors
    /// [`Error::Config`] if a value is not valid or not supported.
    pub fn environment(self, variable: impl Fn(&str) -> Option<String>) -> Result<Self, Error> {
        Ok(Self { conninfo: self.conninfo.environment(variable)? })
    }

    /// Creates the tables, or what they lack; `None`: with one shard. If they are there with another number of shards, this
    /// changes it, for which no relay may work. Their order stays: the rows that wait go to their new shards.
    ///
    /// # Errors
    /// [`Error::Foreign`] if there is another table of this name; [`Error::AtWork`]; if PostgreSQL refuses it or does not answer;
    /// or if `shards` is out of its range: see [`schema`].
    pub async fn install(&self, shards: Option<u8>) -> Result<Installed, Error> {
        let schema = schema(shards.unwrap_or(1))?;
        Database::open(&self.conninfo).await?.install(&schema, shards).await
    }

    /// As [`Outbox::install`], and gives the outbox these locks. Only its owner can change them, and only within the timeouts, so ask
    /// [`Outbox::locks`] afterwards.
    ///
    /// # Errors
    /// As for [`Outbox::install`].
    pub async fn install_with(&self, shards: Option<u8>, locks: Locks) -> Result<Installed, Error> {
        let schema = locks.add_to(&schema(shards.unwrap_or(1))?);
        Database::open(&self.conninfo).await?.install(&schema, shards).await
    }

    /// When writers lock their aggregates.
    ///
    /// # Errors
    /// As for [`Outbox::status`].
    pub async fn locks(&self) -> Result<Locks, Error> {
        Database::open(&self.conninfo).await?.locks().await
    }

    /// Lets the next relay decide anew where the rows of this database go. Until then, only the place of the first relay will do.
    /// Stop all relays before, so that they mark what they have sent: a new place does not know it. Returns the old place.
    ///
    /// # Errors
    /// [`Error::AtWork`] if a relay works; otherwise as for [`Outbox::status`].
    pub async fn leave_home(&self) -> Result<Option<Home>, Error> {
        Database::open(&self.conninfo).await?.leave_home().await
    }

    /// As [`Outbox::leave_home`], and has the next relay send the rows again that were published since `since`, on PostgreSQL's
    /// clock. It is for a cluster that was restored to an earlier time, which drops those that it has by their dedup ids. All
    /// of this happens, or nothing. `lost`: the id of the cluster that is gone; if the rows go to another one, nothing is changed.
    ///
    /// # Errors
    /// [`Error::Config`] if `since` is in the future, or the rows go to another cluster; otherwise as for [`Outbox::leave_home`].
    pub async fn leave_home_and_resend(&self, since: SystemTime, lost: Option<&str>) -> Result<Resent, Error> {
        Database::open(&self.conninfo).await?.resend(since, lost).await
    }

    /// As [`Outbox::leave_home`], but only if relays with this singleton have decided the place, and even if one still works. It is
    /// for test nodes, which follow each other on one database.
    ///
    /// # Errors
    /// As for [`Outbox::status`].
    pub async fn forget_home_of(&self, singleton: &str) -> Result<(), Error> {
        Database::open(&self.conninfo).await?.forget_home_of(singleton).await
    }

    /// Opens a connection that tells whether rows wait.
    ///
    /// # Errors
    /// If PostgreSQL does not answer.
    pub async fn backlog(&self) -> Result<Backlog, Error> {
        Ok(Backlog(Database::open(&self.conninfo).await?))
    }

    /// How many rows wait, since when, and which were refused for good.
    ///
    /// # Errors
    /// [`Error::NotInstalled`], [`Error::Foreign`], [`Error::Denied`], or if PostgreSQL does not answer.
    pub async fn status(&self) -> Result<Status, Error> {
        Database::open(&self.conninfo).await?.status().await
    }

    /// Has refused rows sent again; `None`: all of them. Returns how many they are. Each comes after the rows of its
    /// aggregate that were sent meanwhile.
    ///
    /// # Errors
    /// As for [`Outbox::status`].
    pub async fn retry(&self, ids: Option<&[i64]>) -> Result<u64, Error> {
        Database::open(&self.conninfo).await?.retry(ids).await
    }

    /// Deletes the rows that were published longer than `keep` ago, and returns how many they were. It goes in steps of
    /// 10,000 rows, so that no transaction is long.
    ///
    /// # Errors
    /// As for [`Outbox::status`].
    pub async fn purge(&self, keep: Duration) -> Result<u64, Error> {
        let database = Database::open(&self.conninfo).await?;
        database.check(&["SELECT", "DELETE"]).await?;
        let mut deleted = 0;
        loop {
            let (rows, may_be_more) = database.purge(keep).await?;
            deleted += rows;
            if !may_be_more {
                return Ok(deleted);
            }
        }
    }

    /// A relay from this outbox to the client's namespace. The client's policy should have `wait_for_room` off:
    /// otherwise one full queue holds up all others.
    pub fn relay(&self, client: &Client) -> Relay {
        Relay::new(self.conninfo.clone(), client.clone())
    }
}

/// The rows that wait in an outbox: see [`Outbox::backlog`].
#[derive(Debug)]
pub struct Backlog(Database);

impl Backlog {
    /// The id of the last row that waits in the last shard that has any.
    ///
    /// # Errors
    /// If PostgreSQL does not answer, or the table is missing.
    pub async fn newest(&self) -> Result<Option<i64>, Error> {
        self.0.newest(0..=i16::MAX).await
    }
}

/// The place to which the rows of a database go. The first relay decides it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Home {
    /// The id of the Ticketrail cluster, in hexadecimal.
    pub cluster: String,
    /// The namespace.
    pub namespace: String,
    /// The singleton that the relays share, without the number of a shard.
    pub singleton: String,
}

/// What [`Outbox::leave_home_and_resend`] has done.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Resent {
    /// Where the rows went until now.
    pub home: Option<Home>,
    /// The rows that wait again.
    pub rows: u64,
    /// Rows that were refused for good, and stay so; 100,000 stands for as many or more.
    pub refused: u64,
    /// Whether a purge may have deleted rows that were published since the time.
    pub may_be_purged: bool,
    /// How long ago the time is.
    pub age: Duration,
}

/// Where a status stops to count: this number stands for as many rows or more.
pub const COUNTED: u64 = database::COUNTED;

/// What waits in an outbox.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Status {
    /// Where the rows go. `None`: no relay has worked yet.
    pub home: Option<Home>,
    /// Each shard.
    pub shards: Vec<ShardStatus>,
    /// Rows that were refused for good; 100,000 stands for as many or more.
    pub refused: u64,
    /// The first ten of them.
    pub first_refused: Vec<Refused>,
    /// The first ten rows that had to wait, with the reason, such as a full queue. Rows after them wait for the same.
    pub first_held_up: Vec<HeldUp>,
}

impl Status {
    /// The rows that wait in all shards.
    pub fn waiting(&self) -> u64 {
        self.shards.iter().map(|shard| shard.waiting).sum()
    }

    /// The age of the oldest row that waits; 0: none waits.
    pub fn lag(&self) -> Duration {
        self.shards.iter().map(|shard| shard.lag).max().unwrap_or_default()
    }
}

/// What waits in one shard.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ShardStatus {
    /// Its number, from 0.
    pub shard: i32,
    /// Rows that wait; 100,000 stands for as many or more.
    pub waiting: u64,
    /// The age of the oldest one; 0: none waits.
    pub lag: Duration,
}

/// A row that was refused for good.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Refused {
    /// The row's id.
    pub id: i64,
    /// Its event id.
    pub event_id: String,
    /// Where it was to go, such as `queue orders`.
    pub to: String,
    /// Why it was refused.
    pub error: String,
}

/// A row that had to wait when it was last tried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct HeldUp {
    /// The row's id.
    pub id: i64,
    /// Where it is to go, such as `queue orders`.
    pub to: String,
    /// What it waits for, such as room in the queue.
    pub reason: String,
}
