//! Why something failed.

use std::fmt;

use ticketrail_client::Reason;
use tokio_postgres::error::SqlState;

use crate::Home;

/// Why a call failed, or why a relay has ended.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// PostgreSQL refused something, or did not answer.
    #[error("expected PostgreSQL to succeed, but {}; {}", with_causes(.0), hint(.0))]
    Database(#[source] tokio_postgres::Error),
    /// PostgreSQL did not answer in time.
    #[error(
        "expected an answer from PostgreSQL within {seconds} s, but there was none; check that its machine is reachable"
    )]
    Silence {
        /// How long it had.
        seconds: u64,
    },
    /// The table does not exist, at least not in the schema where the connection looks for it.
    #[error(
        "expected the table ticketrail_outbox, but the database has none; create it with `rail outbox install`, or let \
         `search_path` name its schema"
    )]
    NotInstalled,
    /// There is a table of this name, but not as [`schema`](crate::schema) makes it.
    #[error(
        "expected the outbox that `rail outbox install` creates, but {found}; if that is another program's table, rename \
         it, or let `search_path` name another schema; if not, run `rail outbox install`, whose `--print` also shows the columns"
    )]
    Foreign {
        /// What is different.
        found: String,
    },
    /// The role lacks a right.
    #[error(
        "expected role {role} to have the privileges {right} on {table}, but it lacks them; as the owner of the table, run: \
         GRANT {right} ON {table} TO {role}"
    )]
    Denied {
        /// The role of the connection.
        role: String,
        /// The rights that it lacks, such as `SELECT, UPDATE`.
        right: String,
        /// The table.
        table: &'static str,
    },
    /// The rows of this database go elsewhere.
    #[error(
        "expected rows that go to {here}, but those of this database go to {home}; if they are to go elsewhere from now \
         on, stop all relays of this database, and run `rail outbox move`. If the new cluster was restored or \
         promoted, add `--resend-since TIME`, or it will lack the last rows"
    )]
    Elsewhere {
        /// Where the rows go.
        home: Home,
        /// Where this relay would bring them.
        here: Home,
    },
    /// A relay works, so this cannot be changed.
    #[error("expected that no relay works on this database, but one does: {relays}; stop all of them first")]
    AtWork {
        /// Their connections.
        relays: String,
    },
    /// The number of shards has changed while the relay waited for its turn.
    #[error("expected {expected} shards, but the outbox has {found} now")]
    Shards {
        /// How many there were when the relay started.
        expected: i32,
        /// How many there are.
        found: i32,
    },
    /// A value is not valid.
    #[error("expected {expected}, but got {got}")]
    Config {
        /// What was expected.
        expected: &'static str,
        /// The value that was given.
        got: String,
    },
    /// Ticketrail refused something, or did not answer.
    #[error(transparent)]
    Client(#[from] ticketrail_client::Error),
    /// The singleton has a note that no relay has left.
    #[error(
        "expected the note of a relay in singleton {singleton}, but something else has left its own; use another name"
    )]
    ForeignNote {
        /// The singleton.
        singleton: String,
    },
}

impl Error {
    /// Whether trying again is in vain.
    pub(crate) fn is_final(&self) -> bool {
        use ticketrail_client::Error as Client;
        match self {
            Error::Database(_) | Error::Silence { .. } | Error::AtWork { .. } | Error::Shards { .. } => false,
            Error::NotInstalled | Error::Foreign { .. } | Error::Denied { .. } | Error::Elsewhere { .. } => true,
            Error::Config { .. } | Error::ForeignNote { .. } => true,
            Error::Client(Client::Config { .. } | Client::Protocol { .. }) => true,
            Error::Client(Client::Refused(refusal)) => refusal.reason == Reason::Invalid,
            Error::Client(Client::Unavailable { .. } | Client::Unknown { .. }) => false,
        }
    }

    /// Whether a relay that found its tables when it started should wait until this is over, such as while a table is replaced.
    /// `has_worked`: it had its rights, too, and was at the right place.
    pub(crate) fn may_pass(&self, has_worked: bool) -> bool {
        match self {
            Error::NotInstalled | Error::Foreign { .. } => true,
            // A certificate may be missing for a moment while it is replaced.
            Error::Denied { .. } | Error::Elsewhere { .. } | Error::Config { .. } => has_worked,
            Error::Database(_)
            | Error::Silence { .. }
            | Error::AtWork { .. }
            | Error::Shards { .. }
            | Error::Client(_)
            | Error::ForeignNote { .. } => !self.is_final(),
        }
    }
}

impl fmt::Display for Home {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, namespace, singleton } = self;
        write!(f, "namespace {namespace} of cluster {cluster} under singleton {singleton}")
    }
}

/// An error with what has caused it.
pub(crate) fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let more = error.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        cause = error.source();
    }
    text
}

/// What to do about an error of PostgreSQL.
fn hint(error: &tokio_postgres::Error) -> &'static str {
    let text = with_causes(error);
    let is = |words: &[&str]| words.iter().any(|word| text.contains(word));
    match error.code() {
        Some(code) if *code == SqlState::INVALID_PASSWORD => PASSWORD,
        // pg_hba.conf has a line for this address, but only with TLS.
        Some(code) if *code == SqlState::INVALID_AUTHORIZATION_SPECIFICATION && is(&["no encryption", "SSL off"]) => {
            TLS
        }
        Some(code) if *code == SqlState::INVALID_AUTHORIZATION_SPECIFICATION => {
            "allow this role from this machine in pg_hba.conf"
        }
        Some(code) if *code == SqlState::INVALID_CATALOG_NAME => "check the database name in --database-url",
        Some(code) if *code == SqlState::INSUFFICIENT_PRIVILEGE => "grant it to the role of --database-url",
        Some(code) if *code == SqlState::READ_ONLY_SQL_TRANSACTION => {
            "this is a replica, or set to read only: name the primary; with several hosts in --database-url, \
             `target_session_attrs=read-write` finds it"
        }
        Some(code) if *code == SqlState::LOCK_NOT_AVAILABLE => {
            "another transaction has locked the table: look for a long-running one in pg_stat_activity"
        }
        Some(code) if *code == SqlState::TOO_MANY_CONNECTIONS => "raise max_connections, or close others",
        Some(_) => "see the log of PostgreSQL",
        None if is(&["server's certificate"]) => {
            "see sslrootcert, which names the file of its authority, and whether the host is as in the certificate"
        }
        None if is(&["does not support TLS"]) => "switch on `ssl` in PostgreSQL, or lower sslmode or PGSSLMODE",
        None if is(&["TLS handshake"]) => "see the log of PostgreSQL; sslmode=disable connects without TLS",
        None if is(&["channel_binding", "GSSAPI"]) => "let pg_hba.conf ask this role for scram-sha-256 over TLS",
        None if is(&["target_session_attrs"]) => "name a server of that kind in --database-url",
        None if is(&["password missing"]) => PASSWORD,
        None => "check that the database is running, and that --database-url has its host and port",
    }
}

const PASSWORD: &str =
    "give the role's password in PGPASSWORD, in ~/.pgpass, or in the URL: postgres://role:password@host/name";
const TLS: &str = "if PostgreSQL admits only encrypted connections, add sslmode=require to --database-url";

impl From<ticketrail_conninfo::Error> for Error {
    fn from(error: ticketrail_conninfo::Error) -> Self {
        use ticketrail_conninfo::Error as Connect;
        match error {
            Connect::Invalid { expected, got } => Error::Config { expected, got },
            Connect::Silence { seconds } => Error::Silence { seconds },
            Connect::Failed(error) => Error::Database(error),
            other => Error::Config { expected: "a connection", got: other.to_string() },
        }
    }
}

impl From<tokio_postgres::Error> for Error {
    fn from(error: tokio_postgres::Error) -> Self {
        if error.as_db_error().is_some_and(|error| error.message().contains("not allowed in statement pooling mode")) {
            return Error::Config {
                expected: "PostgreSQL itself, or a pooler in session or transaction mode",
                got: "a pooler in statement mode, which allows no transactions; nothing was changed".to_owned(),
            };
        }
        let missing = [&SqlState::UNDEFINED_TABLE, &SqlState::UNDEFINED_FUNCTION];
        match error.code() {
            Some(code) if missing.contains(&code) => Error::NotInstalled,
            Some(code) if *code == SqlState::UNDEFINED_COLUMN => Error::Foreign { found: with_causes(&error) },
            Some(_) | None => Error::Database(error),
        }
    }
}
