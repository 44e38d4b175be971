//! `rail outbox`: brings rows from a PostgreSQL table to queues and topics.

mod install;
mod metrics;
mod resend;

use std::time::{Duration, SystemTime};

use clap::error::{ContextKind, ContextValue};
use clap::{Args, Subcommand};
use ticketrail_client::{RetryPolicy, stop_signal};
use ticketrail_outbox::{Outbox, variable};

use self::install::Install;
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format, short, timestamp};
use crate::view::outbox::OutboxCard;
use crate::{clock, parse};

const HELP: &str = "\
A service writes a row into the table ticketrail_outbox, in the transaction of the order that it is about. The relay forwards \
each committed row to its queue or topic: once, and in order within an aggregate. How to write rows: \
https://github.com/ticketrail/ticketrail/blob/main/docs/how-to/outbox.md";

const RUN_HELP: &str = "\
Start it on several machines: one of them works, the others wait. After SIGTERM or Ctrl-C it finishes the commit in flight, \
and the next machine takes over. If PostgreSQL or Ticketrail does not answer, it tries again.

The first relay of a database decides where its rows go: a cluster, a namespace and a singleton. A relay to another place \
refuses to work, since both would send the same rows. `rail outbox move` lets the next relay decide again.

Prometheus metrics:
  ticketrail_outbox_lag_seconds      the age of the oldest pending row; 0: none is pending
  ticketrail_outbox_waiting_rows     pending rows, capped at 100000
  ticketrail_outbox_refused_rows     rows that were permanently refused
  ticketrail_outbox_published_total  rows that this relay has forwarded
  ticketrail_outbox_shards           shards that this relay works on; 0: another relay does";

/// The longest time for a commit. A relay should outlive a change of the leader without a new turn.
pub(super) const COMMIT: Duration = Duration::from_secs(30);
/// How often a relay probes between two polls, by default.
const PROBES_A_POLL: u32 = 20;

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct OutboxArgs {
    /// The database, as psql takes it: postgres://user@host/name or 'host=/run/postgresql dbname=shop'. Missing parameters come
    /// from the service file, the PG* variables and ~/.pgpass
    #[arg(long, env = "DATABASE_URL", hide_env_values = true, global = true, value_name = "URL")]
    database_url: Option<String>,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create the table if it does not exist; or print its SQL for your own migrations
    Install(Install),
    /// Forward rows to Ticketrail until stopped
    Run(Box<Run>),
    /// Show how many rows are pending, since when, and which were permanently refused
    Status,
    /// Retry rows that were permanently refused
    Retry {
        /// Their ids, as `rail outbox status` shows them [default: all]
        #[arg(value_name = "ID")]
        ids: Vec<i64>,
    },
    /// Let the next relay forward the rows to another cluster or namespace, or use another singleton; stop all relays first
    Move {
        /// After a restore: also send the rows again that were published since this time, which needs a zone. The cluster drops
        /// those that it has, by their dedup ids
        #[arg(long, value_parser = parse::zoned_time, value_name = "TIME")]
        resend_since: Option<SystemTime>,
        /// With --resend-since: the id of the lost cluster. If the rows already go to another one, change nothing
        #[arg(long, requires = "resend_since", value_name = "ID")]
        cluster_id: Option<String>,
    },
    /// Delete old published rows; the relay also does this
    Purge {
        /// Only rows that were published longer ago than this
        #[arg(long, value_parser = parse::duration, default_value = "7d", value_name = "DURATION")]
        older_than: Duration,
    },
}

#[derive(Debug, Args)]
#[command(after_help = RUN_HELP)]
struct Run {
    #[command(flatten)]
    connection: Connection,
    /// The singleton that the relays of this database share; each database needs its own
    #[arg(long, default_value = "outbox", value_name = "NAME")]
    singleton: String,
    /// The lease, 1s to 1h: if the relay dies, the next one waits this long
    #[arg(long, value_parser = parse::duration, default_value = "15s", value_name = "DURATION")]
    ttl: Duration,
    /// The polling interval while no rows are pending
    #[arg(long, value_parser = parse::duration, default_value = "200ms", value_name = "DURATION")]
    poll: Duration,
    /// Between two polls, check this often whether a row is pending, with one cheap query; 0: never [default: a twentieth of --poll]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    probe: Option<Duration>,
    /// The maximum rows per second, so that a backlog does not flood the workers [default: no limit]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    rate: Option<u32>,
    /// How long published rows are kept
    #[arg(long, value_parser = parse::duration, default_value = "7d", value_name = "DURATION")]
    keep: Duration,
    /// Serve metrics on this address, such as 0.0.0.0:9187
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<String>,
}

pub(crate) async fn run(args: OutboxArgs, format: Format) -> Result<Exit, Failure> {
    if let Verb::Install(install @ Install { print: true, .. }) = &args.verb {
        output::print(&install.sql()?)?;
        return Ok(Exit::Ok);
    }
    // With one of these, no URL is needed.
    let names = ["PGHOST", "PGHOSTADDR", "PGPORT", "PGDATABASE", "PGUSER", "PGSERVICE"];
    let is_named = names.into_iter().any(|name| variable(name).is_some_and(|value| !value.is_empty()));
    let Some(url) = args.database_url.filter(|url| !url.trim().is_empty()).or_else(|| is_named.then(String::new))
    else {
        let next = "give it with --database-url, or in the environment as DATABASE_URL";
        return Err(Failure::usage("expected the URL of a database, but got none", next));
    };
    let outbox = Outbox::new(&url)?.warnings(|text| output::say(format!("warning: {text}"))).environment(variable)?;
    match args.verb {
        Verb::Install(install) => install.run(&outbox).await?,
        Verb::Run(args) => relay(&outbox, *args).await?,
        Verb::Status => output::card(format, &OutboxCard::new(outbox.status().await?))?,
        Verb::Retry { ids } => {
            let rows = outbox.retry(Some(&ids[..]).filter(|ids| !ids.is_empty())).await?;
            if rows == 0 && !ids.is_empty() {
                let what = "expected rows that were permanently refused, but none of them has such an id";
                return Err(Failure::new(Exit::NotFound, what, "list them with `rail outbox status`"));
            }
            output::say(format!("rows queued for retry: {rows}"));
            if u64::try_from(ids.len()).is_ok_and(|asked| rows < asked) {
                return Ok(Exit::Partly);
            }
        }
        Verb::Move { resend_since: Some(since), cluster_id } => {
            return resend::run(&outbox, since, cluster_id.as_deref(), format).await;
        }
        Verb::Move { resend_since: None, cluster_id: _ } => {
            let was = outbox.leave_home().await?.map_or_else(|| "nowhere yet".to_owned(), |home| format!("to {home}"));
            output::say(format!("the rows went {was}; the next relay decides where they go"));
        }
        Verb::Purge { older_than } => {
            let rows = outbox.purge(older_than).await?;
            output::say(format!("rows deleted that were published longer than {} ago: {rows}", short(older_than)));
        }
    }
    Ok(Exit::Ok)
}

async fn relay(outbox: &Outbox, args: Run) -> Result<(), Failure> {
    let Run { connection, singleton, ttl, poll, probe, rate, keep, metrics } = args;
    let policy =
        RetryPolicy { timeout: connection.timeout.max(COMMIT), wait_for_room: false, ..RetryPolicy::default() };
    let client = connection.builder()?.namespace(&connection.namespace).retry(policy).connect()?;
    let mut relay = outbox.relay(&client).singleton(singleton).ttl(ttl).poll(poll).keep(keep).report(log);
    relay = relay.probe(probe.unwrap_or(poll / PROBES_A_POLL));
    if let Some(rate) = rate {
        relay = relay.rate(rate);
    }
    let counts = relay.counts();
    let done = match metrics {
        Some(address) => {
            let listener = crate::metrics::listen(&address).await?;
            log(&format!("serves metrics on http://{}/metrics", listener.local_addr()?));
            tokio::select! {
                done = relay.run(stop_signal()) => done,
                never = metrics::serve(&listener, outbox, &counts) => match never {},
            }
        }
        None => relay.run(stop_signal()).await,
    };
    client.close().await;
    Ok(done?)
}

/// Keeps a usage error from quoting a connection string that stands in the wrong place: psql takes one without a flag.
pub(crate) fn without_password(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidValue, ContextKind::InvalidSubcommand] {
        if let Some(ContextValue::String(text)) = error.get(kind)
            && (text.contains("password=") || text.starts_with("postgres") && text.contains("://"))
        {
            error.insert(kind, ContextValue::String("(a database, which belongs after --database-url)".to_owned()));
        }
    }
    error
}

/// A line of the relay's log.
pub(super) fn log(text: &str) {
    output::say(format!("{} {text}", timestamp(clock::wall())));
}
