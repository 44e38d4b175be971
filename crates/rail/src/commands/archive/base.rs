//! `rail archive base`: takes a base now.

use clap::Args;
use serde::Serialize;
use ticketrail_archive::{Monitor, archiver};

use super::{Place, time};
use crate::commands::outbox::log;
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Card, Format};

#[derive(Debug, Args)]
pub(super) struct BaseArgs {
    #[command(flatten)]
    place: Place,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Serialize)]
struct BaseCard {
    cluster_id: String,
    name: String,
    time: String,
    bytes: u64,
}

impl Card for BaseCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let base = format!("{}, {} bytes", self.name, self.bytes);
        vec![("cluster", self.cluster_id.clone()), ("base", base), ("time", self.time.clone())]
    }
}

pub(super) async fn run(args: BaseArgs, format: Format) -> Result<Exit, Failure> {
    let (store, client) = (args.place.open()?, args.connection.client()?);
    let (archive, base) = archiver::take_base(&store, &client, &Monitor::new(log)).await?;
    let cluster_id = archive.cluster_id().to_owned();
    output::card(format, &BaseCard { cluster_id, name: base.name, time: time(base.time_ms), bytes: base.bytes })?;
    Ok(Exit::Ok)
}
