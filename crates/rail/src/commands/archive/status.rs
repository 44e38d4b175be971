//! `rail archive status`: which times an archive can restore.

use std::time::Duration;

use clap::Args;
use serde::Serialize;
use ticketrail_archive::Archive;

use super::{Place, time, unix_ms};
use crate::clock;
use crate::exit::{Exit, Failure};
use crate::output::{self, Card, Format, short};

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    place: Place,
    /// The archived cluster; required if the URL holds several
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
}

#[derive(Debug, Serialize)]
struct StatusCard {
    cluster_id: String,
    archived_until: Option<String>,
    lag_seconds: Option<f64>,
    restorable: Vec<WindowLine>,
    bases: Vec<BaseLine>,
    raft_groups: Vec<GroupLine>,
    promoted_at: Option<String>,
    problems: Vec<String>,
}

#[derive(Debug, Serialize)]
struct WindowLine {
    from: String,
    until: String,
}

#[derive(Debug, Serialize)]
struct BaseLine {
    name: String,
    time: String,
    bytes: u64,
}

#[derive(Debug, Serialize)]
struct GroupLine {
    number: u32,
    chunks: u64,
    last_index: Option<u64>,
    until: Option<String>,
}

impl Card for StatusCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let archived = match (&self.archived_until, self.lag_seconds) {
            (Some(until), Some(lag)) => format!("{until}, {} ago", short(Duration::from_secs_f64(lag))),
            (_, _) if !self.bases.is_empty() => "nothing: each base is damaged".to_owned(),
            (_, _) => "nothing yet: no base is complete".to_owned(),
        };
        let mut fields = vec![("cluster", self.cluster_id.clone()), ("archived until", archived)];
        fields.extend(
            self.restorable.iter().map(|WindowLine { from, until }| ("restorable", format!("{from} to {until}"))),
        );
        fields.extend(self.bases.iter().map(|base| ("base", format!("{}, {} bytes", base.name, base.bytes))));
        for GroupLine { number, chunks, until, .. } in &self.raft_groups {
            let until = until.as_ref().map(|until| format!(", until {until}")).unwrap_or_default();
            fields.push(("raft group", format!("{number}: {chunks} chunks{until}")));
        }
        fields.extend(self.promoted_at.clone().map(|at| ("promoted at", at)));
        fields.extend(self.problems.iter().map(|problem| ("problem", problem.clone())));
        fields
    }
}

pub(super) async fn run(args: StatusArgs, format: Format) -> Result<Exit, Failure> {
    let archive = Archive::find(&args.place.open()?, args.cluster_id.as_deref()).await?;
    let catalog = archive.checked_catalog().await?;
    let (until_ms, now_ms) = (catalog.until_ms(), unix_ms(clock::wall()));
    let windows = catalog.windows().into_iter();
    let bases = catalog.bases().iter();
    let groups = catalog.chains().into_iter().map(|chain| GroupLine {
        number: chain.group,
        chunks: chain.chunks,
        last_index: chain.last_index,
        until: (chain.until_ms > 0).then(|| time(chain.until_ms)),
    });
    let card = StatusCard {
        cluster_id: archive.cluster_id().to_owned(),
        archived_until: until_ms.map(time),
        lag_seconds: until_ms.map(|until_ms| Duration::from_millis(now_ms.saturating_sub(until_ms)).as_secs_f64()),
        restorable: windows
            .map(|window| WindowLine { from: time(window.from_ms), until: time(window.until_ms) })
            .collect(),
        bases: bases
            .map(|base| BaseLine { name: base.name.clone(), time: time(base.time_ms), bytes: base.bytes })
            .collect(),
        raft_groups: groups.collect(),
        promoted_at: archive.promotion().await?.map(|promotion| time(promotion.at_ms)),
        problems: catalog.problems(),
    };
    output::card(format, &card)?;
    Ok(if card.problems.is_empty() { Exit::Ok } else { Exit::Failed })
}
