//! `rail archive standby`: keeps a data directory up to date with an archive.

use std::path::{Path, PathBuf};

use clap::Args;
use ticketrail_archive::{Error, Monitor, standby};
use ticketrail_client::stop_signal;
use ticketrail_server::standby::{Purpose, Standby};

use super::{Place, metrics};
use crate::commands::outbox::log;
use crate::exit::{Exit, Failure};

#[derive(Debug, Args)]
pub(super) struct StandbyArgs {
    #[command(flatten)]
    place: Place,
    /// The data directory of the standby; must be new or empty the first time
    #[arg(long, env = "TICKETRAIL_DATA_DIR", value_name = "DIR")]
    data_dir: PathBuf,
    /// The archived cluster; required if the URL holds several
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// Serve metrics on this address, such as 0.0.0.0:9187
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<String>,
}

pub(super) async fn run(args: StandbyArgs) -> Result<Exit, Failure> {
    let (store, monitor, stop) = (args.place.open()?, Monitor::new(log), stop_signal());
    let mut standby = open(&args.data_dir, Purpose::Standby)?;
    metrics::serve(args.metrics.as_deref(), &monitor, metrics::of_standby).await?;
    let ended = standby::run_until(&store, args.cluster_id.as_deref(), &mut standby, &monitor, stop).await;
    standby.abandon();
    Ok(ended.map(|()| Exit::Ok)?)
}

/// Locks a data directory for a replay.
pub(super) fn open(data_dir: &Path, purpose: Purpose) -> Result<Standby, Failure> {
    Standby::open(data_dir, purpose).map_err(|error| match (&error, purpose) {
        (Error::Conflict(what), Purpose::Standby) => Failure::new(
            Exit::Conflict,
            what,
            "if a standby runs there, stop it first; otherwise name another directory with --data-dir",
        ),
        (Error::Conflict(what), _) => Failure::new(Exit::Conflict, what, "name a new directory with --data-dir"),
        (_, _) => error.into(),
    })
}
