//! `rail archive rehearse`: restores the archive, checks the result and throws it away. It only reads the store.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use serde::Serialize;
use ticketrail_archive::Archive;
use ticketrail_archive::replay::{Replay, Until};
use ticketrail_client::stop_signal;
use ticketrail_server::standby::{Purpose, Standby};

use super::restore::{Waiting, advised, paused};
use super::standby::open;
use super::{Place, time, unix_ms};
use crate::exit::{Exit, Failure};
use crate::metrics::Page;
use crate::output::{self, Card, Format, short};
use crate::{clock, parse};

/// The only folder that a rehearsal writes to, and deletes.
const SCRATCH: &str = "ticketrail-rehearsal";
const REPAIR: &str = "take a new base with `rail archive base`, and rehearse again";

#[derive(Debug, Args)]
pub(super) struct RehearseArgs {
    #[command(flatten)]
    place: Place,
    /// A directory with room for two copies of the state; the rehearsal deletes what it writes there
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The archived cluster; required if the URL holds several
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// Fail if the restored state is older than this
    #[arg(long, value_parser = parse::duration, default_value = "5m", value_name = "DURATION")]
    max_age: Duration,
    /// Write the outcome to this file as Prometheus metrics, also after a failure
    #[arg(long, value_name = "FILE")]
    metrics_file: Option<PathBuf>,
    #[command(flatten)]
    waiting: Waiting,
}

#[derive(Debug, Serialize)]
struct RehearsalCard {
    restored_from: String,
    base: String,
    restored_until: String,
    age_seconds: f64,
    queues: u64,
    messages: u64,
    marked_sagas: u64,
    duration_seconds: f64,
    problems: Vec<String>,
}

impl Card for RehearsalCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let mut fields = vec![
            ("restored from", self.restored_from.clone()),
            ("base", self.base.clone()),
            ("restored until", self.restored_until.clone()),
            ("age", short(Duration::from_secs_f64(self.age_seconds))),
            ("queues", self.queues.to_string()),
            ("messages", self.messages.to_string()),
            ("marked sagas", self.marked_sagas.to_string()),
            ("took", short(Duration::from_secs_f64(self.duration_seconds))),
        ];
        fields.extend(self.problems.iter().map(|problem| ("problem", problem.clone())));
        fields
    }
}

pub(super) async fn run(args: RehearseArgs, format: Format) -> Result<Exit, Failure> {
    let begun = clock::wall();
    let outcome = in_scratch(&args, begun).await;
    let written = args
        .metrics_file
        .as_deref()
        .map_or(Ok(()), |path| replace(path, &metrics(outcome.as_ref().ok(), begun)).map_err(cannot("write", path)));
    if let (Err(_), Err(unwritten)) = (&outcome, &written) {
        output::say(format!("warning: {}", unwritten.what));
    }
    let card = outcome?;
    output::card(format, &card)?;
    written.map(|()| if card.problems.is_empty() { Exit::Ok } else { Exit::Failed })
}

fn cannot(action: &str, path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::plain(Exit::Failed, format!("expected to {action} {}, but {error}", path.display()))
}

/// Rehearses in a folder of its own, which a killed rehearsal may have left behind.
async fn in_scratch(args: &RehearseArgs, begun: SystemTime) -> Result<RehearsalCard, Failure> {
    let (dir, scratch) = (&args.data_dir, args.data_dir.join(SCRATCH));
    let taken = |by: &str| {
        let what = format!("expected a spare directory, but {} belongs to {by}", dir.display());
        Failure::new(Exit::Conflict, what, "name another directory with --data-dir")
    };
    if Standby::is_occupied(dir) {
        return Err(taken("a node or a standby"));
    }
    let lock = fs::create_dir_all(dir).and_then(|()| File::open(dir)).map_err(cannot("create", dir))?;
    // Not every file system can lock a directory.
    if let Err(fs::TryLockError::WouldBlock) = lock.try_lock() {
        return Err(taken("another rehearsal"));
    }
    let clear = || match fs::remove_dir_all(&scratch) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(cannot("remove", &scratch)),
    };
    clear()?;
    let outcome = tokio::select! {
        biased;
        () = stop_signal() => Err(Failure::plain(Exit::Failed, "expected to finish the rehearsal, but it was stopped")),
        outcome = rehearse(args, &scratch, begun) => outcome,
    };
    let cleared = clear();
    outcome.and_then(|card| cleared.map(|()| card))
}

async fn rehearse(args: &RehearseArgs, dir: &Path, begun: SystemTime) -> Result<RehearsalCard, Failure> {
    let advised = |error| advised(error, REPAIR);
    let (store, patience) = (args.place.open()?, args.waiting.patience());
    let archive = patience.retry(async || Archive::find(&store, args.cluster_id.as_deref()).await).await?;
    let catalog = patience.retry(async || archive.catalog().await).await?;
    let mut problems = catalog.current_problems();
    let mut standby = open(dir, Purpose::Restore)?;
    let mut replay =
        Replay::begin(&archive, &mut standby, catalog, Until::End, None, &patience).await.map_err(advised)?;
    let progress = replay.restore(Until::End, false).await.map_err(advised)?;
    problems.extend(replay.damaged_bases().iter().map(|damage| format!("{damage}; {REPAIR}")));
    let finished = standby.finish(&progress, &paused(&progress, None))?;
    Standby::reopen(dir)?;
    let age = finished.age.unwrap_or_default();
    if age > args.max_age {
        let (limit, age) = (short(args.max_age), short(age));
        problems.push(format!("expected a state at most {limit} old, but it is {age} old; check the archiver"));
    }
    Ok(RehearsalCard {
        restored_from: progress.cluster_id,
        base: progress.base,
        restored_until: time(progress.until_ms),
        age_seconds: age.as_millis() as f64 / 1_000.0,
        queues: finished.queues,
        messages: finished.messages,
        marked_sagas: finished.cluster.marked_sagas,
        duration_seconds: seconds_since(begun),
        problems,
    })
}

fn seconds_since(time: SystemTime) -> f64 {
    unix_ms(clock::wall()).saturating_sub(unix_ms(time)) as f64 / 1_000.0
}

/// `card` is `None` if nothing was restored.
fn metrics(card: Option<&RehearsalCard>, begun: SystemTime) -> String {
    let has_passed = card.is_some_and(|card| card.problems.is_empty());
    let mut page = Page::default();
    page.gauge("ticketrail_rehearsal_success", "1 if the last rehearsal has passed", u32::from(has_passed));
    page.gauge("ticketrail_rehearsal_timestamp_seconds", "When it ended", seconds_since(SystemTime::UNIX_EPOCH));
    page.gauge("ticketrail_rehearsal_duration_seconds", "How long it took", seconds_since(begun));
    if let Some(card) = card {
        page.gauge("ticketrail_rehearsal_age_seconds", "How old its state was", card.age_seconds);
    }
    page.text()
}

/// A collector never sees half of a regular file. A link, a pipe or a device is written to, and stays what it is.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    if path.symlink_metadata().is_ok_and(|found| !found.is_file()) {
        return fs::write(path, text);
    }
    let aside = path.with_added_extension("tmp");
    fs::write(&aside, text)?;
    fs::rename(&aside, path)
}
