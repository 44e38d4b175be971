//! `rail archive`: copies the log to object storage as it grows, and makes a new cluster from any moment in it.

mod base;
mod hand_over;
mod metrics;
#[cfg(feature = "server")]
mod promote;
#[cfg(feature = "server")]
mod rehearse;
#[cfg(feature = "server")]
mod restore;
#[cfg(feature = "server")]
mod restored;
#[cfg(feature = "server")]
mod standby;
mod status;

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use ticketrail_archive::{Error, Location, Monitor, Store, archiver};
use ticketrail_client::stop_signal;

use super::outbox::log;
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format, short};
use crate::parse;
use crate::store::Access;

const HELP: &str = "\
An archive is a backup and the log after it, in S3-compatible storage or a folder. It has all messages of all namespaces, also those \
that were acked. Keep it as safe as the data itself. How to use one: \
https://github.com/ticketrail/ticketrail/blob/main/docs/how-to/archive-the-log.md";

/// The shortest time between two chunks.
const EVERY_MIN: Duration = Duration::from_millis(10);

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct ArchiveArgs {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Copy the log and a daily backup to the archive until stopped; two may run at once
    Run(Box<RunArgs>),
    /// Take a base now and read it back, whether or not an archiver runs
    Base(Box<base::BaseArgs>),
    /// Show which times can be restored; exit code 1 if it finds damage
    Status(status::StatusArgs),
    /// Seal the cluster for a planned switchover, and wait until the archive has all its work
    HandOver(Box<hand_over::HandOverArgs>),
    /// Restore any archived moment into the data directory of a new, paused cluster
    #[cfg(feature = "server")]
    Restore(restore::RestoreArgs),
    /// Keep a data directory up to date with the archive until stopped
    #[cfg(feature = "server")]
    Standby(standby::StandbyArgs),
    /// Make a standby the first node of a new cluster, after the archived one is lost
    #[cfg(feature = "server")]
    Promote(promote::PromoteArgs),
    /// Restore the archive, check the result and delete it; writes nothing to the store
    #[cfg(feature = "server")]
    Rehearse(rehearse::RehearseArgs),
}

/// Where an archive is.
#[derive(Debug, Args)]
struct Place {
    /// The archive: s3://BUCKET/PREFIX, file:///PATH or a path
    url: PathBuf,
    #[command(flatten)]
    access: Access,
}

impl Place {
    fn open(&self) -> Result<Store, Error> {
        self.access.open(&Location::parse(&self.url)?)
    }
}

#[derive(Debug, Args)]
struct RunArgs {
    #[command(flatten)]
    place: Place,
    /// The time between two uploads, 10ms to 10s; a lost cluster loses about this much work
    #[arg(long, value_parser = every, default_value = "1s", value_name = "DURATION")]
    every: Duration,
    /// How far back a restore can go; older objects are deleted a day later
    #[arg(long, value_parser = parse::duration, default_value = "7d", value_name = "DURATION")]
    keep: Duration,
    /// Serve metrics on this address, such as 0.0.0.0:9187
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

/// A promotion takes a cluster for stopped if its archive does not grow, so the time has an upper limit too.
fn every(text: &str) -> Result<Duration, String> {
    let wrong = || format!("expected {} to {}, but got {text}", short(EVERY_MIN), short(archiver::IDLE));
    Some(parse::duration(text)?).filter(|every| (EVERY_MIN..=archiver::IDLE).contains(every)).ok_or_else(wrong)
}

fn unix_ms(time: SystemTime) -> u64 {
    output::millis(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}

fn wall_time(ms: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(ms)
}

fn time(ms: u64) -> String {
    output::timestamp(wall_time(ms))
}

pub(crate) async fn run(args: ArchiveArgs, format: Format) -> Result<Exit, Failure> {
    match args.verb {
        Verb::Run(args) => archive(*args).await,
        Verb::Base(args) => base::run(*args, format).await,
        Verb::HandOver(args) => hand_over::run(*args, format).await,
        Verb::Status(args) => status::run(args, format).await,
        #[cfg(feature = "server")]
        Verb::Restore(args) => restore::run(args, format).await,
        #[cfg(feature = "server")]
        Verb::Standby(args) => standby::run(args).await,
        #[cfg(feature = "server")]
        Verb::Promote(args) => promote::run(args, format).await,
        #[cfg(feature = "server")]
        Verb::Rehearse(args) => rehearse::run(args, format).await,
    }
}

async fn archive(args: RunArgs) -> Result<Exit, Failure> {
    let location = Location::parse(&args.place.url)?;
    let (store, client, monitor) = (args.place.access.open(&location)?, args.connection.client()?, Monitor::new(log));
    let stop = Box::pin(stop_signal());
    if let Location::Folder(path) = location {
        log(&format!("the archive is a folder on this machine: {}", std::path::absolute(path)?.display()));
    }
    metrics::serve(args.metrics.as_deref(), &monitor, metrics::of_archiver).await?;
    archiver::run(&store, &client, archiver::Options::new(args.every, args.keep), &monitor, stop).await?;
    Ok(Exit::Ok)
}
