//! `rail archive restore`, `standby` and `promote`: the commands that replay an archive to a data directory.

use std::io::{self, BufRead as _, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use serde::Serialize;
use ticketrail_archive::replay::{Progress, Replay};
use ticketrail_archive::{Archive, Error, Monitor, promotion, standby};
use ticketrail_client::stop_signal;
use ticketrail_server::backup::{PauseAll, RestoreOptions, check_clock};
use ticketrail_server::standby::{Finished, Purpose, Standby};

use super::{Place, metrics, time, unix_ms, wall_time};
use crate::commands::backup::restore::{marked, of_backup};
use crate::commands::outbox::log;
use crate::confirm::Sure;
use crate::exit::{Exit, Failure};
use crate::output::{self, Card, Format};
use crate::{clock, parse};

/// Resending begins this much before the restored time, because the clocks of the senders differ from the cluster's.
const SKEW_MS: u64 = 60_000;

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    place: Place,
    /// The data directory to restore into; must be new or empty
    #[arg(long, env = "TICKETRAIL_DATA_DIR", value_name = "DIR")]
    data_dir: PathBuf,
    /// Restore the state just before this time, which needs a zone; for a purge, pass its time from `rail audit ls` [default: the
    /// end of the archive]
    #[arg(long, value_parser = parse::zoned_time, value_name = "TIME")]
    until: Option<SystemTime>,
    /// The archived cluster; required if the URL holds several
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// Begin with this base, if the newest one is damaged; `rail archive status` lists them
    #[arg(long, value_name = "NAME")]
    base: Option<String>,
    /// The current time, if this machine's clock is wrong; new message ids and epochs are derived from it
    #[arg(long, value_parser = parse::time, value_name = "TIME")]
    now: Option<SystemTime>,
}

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

#[derive(Debug, Args)]
pub(super) struct PromoteArgs {
    #[command(flatten)]
    place: Place,
    /// The data directory of the stopped standby; an empty one gets the whole archive first
    #[arg(long, env = "TICKETRAIL_DATA_DIR", value_name = "DIR")]
    data_dir: PathBuf,
    /// The id of the lost cluster, instead of typing it when asked
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// For how long the archive must not grow; an idle cluster adds to it every 10s
    #[arg(long, value_parser = parse::duration, default_value = "20s", value_name = "DURATION")]
    watch: Duration,
    /// Promote without watching, even if the cluster still runs, another standby was promoted, the store fails or a chunk is damaged
    #[arg(long)]
    force: bool,
    /// The current time, if this machine's clock is wrong; new message ids and epochs are derived from it
    #[arg(long, value_parser = parse::time, value_name = "TIME")]
    now: Option<SystemTime>,
    #[command(flatten)]
    sure: Sure,
}

/// The result of a restore or a promotion.
#[derive(Debug, Serialize)]
struct RestoredCard {
    cluster_id: String,
    restored_from: String,
    node_id: u64,
    data_dir: PathBuf,
    restored_until: String,
    resend_since: String,
    queues: u64,
    messages: u64,
    paused: bool,
    marked_sagas: u64,
}

impl Card for RestoredCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![
            ("cluster", self.cluster_id.clone()),
            ("restored from", self.restored_from.clone()),
            ("only voter", self.node_id.to_string()),
            ("data directory", self.data_dir.display().to_string()),
            ("restored until", self.restored_until.clone()),
            ("resend since", self.resend_since.clone()),
            ("queues", if self.paused { format!("{}, all paused", self.queues) } else { self.queues.to_string() }),
            ("messages", self.messages.to_string()),
            ("marked sagas", marked(self.marked_sagas, &self.data_dir)),
        ]
    }
}

fn show(format: Format, finished: Finished, data_dir: &Path, paused: bool) -> Result<Exit, Failure> {
    let Finished { cluster, progress, queues, messages, .. } = finished;
    output::say(
        "start a node with this data directory, and wait until it serves; any others then join with empty data directories",
    );
    let card = RestoredCard {
        cluster_id: cluster.cluster_id,
        restored_from: progress.cluster_id,
        node_id: cluster.node,
        data_dir: data_dir.to_owned(),
        restored_until: time(progress.until_ms),
        resend_since: time(progress.until_ms.saturating_sub(SKEW_MS)),
        queues,
        messages,
        paused,
        marked_sagas: cluster.marked_sagas,
    };
    output::card(format, &card)?;
    Ok(Exit::Ok)
}

fn open(data_dir: &Path, purpose: Purpose) -> Result<Standby, Failure> {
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

pub(super) async fn restore(args: RestoreArgs, format: Format) -> Result<Exit, Failure> {
    let archive = Archive::find(&args.place.open()?, args.cluster_id.as_deref()).await?;
    let (catalog, until_ms) = (archive.catalog().await?, args.until.map(unix_ms));
    catalog.problems().iter().for_each(|problem| output::say(format!("warning: {problem}")));
    let base = catalog.choose(until_ms, args.base.as_deref())?;
    check_clock(args.now, wall_time(base.time_ms)).map_err(of_backup)?;
    let mut standby = open(&args.data_dir, Purpose::Restore)?;
    output::say(format!("restores from the base {}, of {} bytes", base.name, base.bytes));
    let replayed = async {
        let mut replay = Replay::from_base(&archive, &mut standby, base).await.map_err(|error| {
            advised(error, "begin with an older base: `rail archive status` lists them, and --base NAME chooses one")
        })?;
        let gap = replay.run(until_ms).await.map_err(|error| advised(error, "pass that time with --until"))?;
        gap.into_iter().for_each(|gap| output::say(format!("warning: {gap}")));
        Ok::<_, Failure>(replay.progress().clone())
    };
    let progress = match replayed.await {
        Ok(progress) => progress,
        Err(failure) => {
            standby.abandon();
            return Err(failure);
        }
    };
    let mut options = RestoreOptions::default();
    let reason = format!("restored from an archive until {}", time(progress.until_ms));
    (options.pause, options.now) = (Some(PauseAll { reason, author: "rail archive restore".to_owned() }), args.now);
    show(format, standby.finish(&progress, &options)?, &args.data_dir, true)
}

/// The failure, with `next` as its advice if it is damage.
fn advised(error: Error, next: &str) -> Failure {
    if matches!(error, Error::Damaged(_) | Error::Gap(_)) {
        Failure::new(Exit::Failed, error.to_string(), next)
    } else {
        error.into()
    }
}

pub(super) async fn standby(args: StandbyArgs) -> Result<Exit, Failure> {
    let (store, monitor, stop) = (args.place.open()?, Monitor::new(log), stop_signal());
    let mut standby = open(&args.data_dir, Purpose::Standby)?;
    metrics::serve(args.metrics.as_deref(), &monitor, metrics::of_standby).await?;
    let ended = tokio::select! {
        biased;
        () = stop => Ok(Exit::Ok),
        ended = standby::run(&store, args.cluster_id.as_deref(), &mut standby, &monitor) => match ended {
            Err(error) => Err(error.into()),
        },
    };
    standby.abandon();
    ended
}

pub(super) async fn promote(args: PromoteArgs, format: Format) -> Result<Exit, Failure> {
    if let Some(finished) = Standby::promoted(&args.data_dir)? {
        let from = &finished.progress.cluster_id;
        if let Some(id) = args.cluster_id.as_ref().filter(|id| *id != from) {
            let what = format!(
                "expected a standby of cluster {id:?}, but the data directory was promoted from cluster {from}"
            );
            return Err(Failure::plain(Exit::Conflict, what));
        }
        output::say("this data directory is already promoted");
        return show(format, finished, &args.data_dir, false);
    }
    let store = args.place.open()?;
    let mut standby = open(&args.data_dir, Purpose::Standby)?;
    let promoted = async {
        let archive = standby::archive_of(&store, args.cluster_id.as_deref(), &standby).await?;
        if args.cluster_id.is_none() && !args.sure.yes {
            ask_for(archive.cluster_id())?;
        }
        let now_ms = unix_ms(args.now.unwrap_or_else(clock::wall));
        let options = promotion::Options::new(standby.id().to_owned(), now_ms, args.watch, args.force);
        let check = |progress: &Progress| check_clock(args.now, wall_time(progress.until_ms)).map_err(Error::from);
        let monitor = Monitor::new(|text: &str| output::say(text));
        promotion::promote(&archive, &mut standby, &options, check, &monitor).await.map_err(refused)
    };
    let progress = match promoted.await {
        Ok(progress) => progress,
        Err(failure) => {
            standby.abandon();
            return Err(failure);
        }
    };
    let mut options = RestoreOptions::default();
    options.now = args.now;
    let finished = standby.finish(&progress, &options)?;
    output::say("nothing here stops the old cluster: make sure that its workers and producers are stopped or cut off");
    show(format, finished, &args.data_dir, false)
}

/// Why a promotion was refused, and what --force would do about it.
fn refused(error: Error) -> Failure {
    let next = if matches!(error, Error::Conflict(_)) {
        "two clusters would deliver the same messages; once the other is stopped, try again or pass --force"
    } else if matches!(error, Error::Damaged(_) | Error::Store(_) | Error::Denied(_)) {
        "repair the cause, or pass --force to promote the state as far as it goes"
    } else {
        return error.into();
    };
    Failure { next: Some(next.to_owned()), ..Failure::from(error) }
}

/// Asks the person to type the cluster's id.
fn ask_for(id: &str) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        let what = "expected the id of the lost cluster, but stdin is not a terminal; nothing was changed";
        return Err(Failure::usage(what, format!("pass --cluster-id {id} to confirm")));
    }
    output::say(format!(
        "This makes a new cluster that delivers the messages of cluster {id}. Type that id to continue:"
    ));
    let mut typed = String::new();
    io::stdin().lock().read_line(&mut typed)?;
    match typed.trim() {
        typed if typed == id => Ok(()),
        typed => {
            Err(Failure::plain(Exit::Usage, format!("expected the id {id}, but got {typed:?}; nothing was changed")))
        }
    }
}
