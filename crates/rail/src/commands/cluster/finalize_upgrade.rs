//! `rail cluster finalize-upgrade`: switches an upgraded cluster to the newest format.

use serde::Serialize;
use ticketrail_client::Admin;

use crate::confirm::{Sure, confirm};
use crate::exit::{Exit, Failure};
use crate::output::{self, Card, Format};

/// The result of `finalize-upgrade`.
#[derive(Debug, Serialize)]
struct FinalizedCard {
    entry_format: u32,
    previous_entry_format: u32,
}

impl Card for FinalizedCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let Self { entry_format: now, previous_entry_format: before } = self;
        let format =
            if now == before { format!("{now}, which was the newest already") } else { format!("{now}, was {before}") };
        vec![("format", format)]
    }
}

pub(super) async fn run(admin: &Admin, sure: &Sure, format: Format) -> Result<Exit, Failure> {
    let pending_format = admin.cluster().await?.pending_format;
    if pending_format.is_some() {
        confirm(sure, "switch to the newest format? No node can be rolled back after that")?;
    }
    let done = admin.finalize_upgrade().await?;
    // A node that is not upgraded yet takes its own format for the newest.
    if let Some(pending) = pending_format.filter(|pending| done.entry_format < *pending) {
        let what = format!(
            "expected every member to be upgraded to format {pending}, but the node that answered knows only format {}",
            done.entry_format
        );
        return Err(Failure::new(Exit::Conflict, what, "upgrade all nodes first"));
    }
    output::card(
        format,
        &FinalizedCard { entry_format: done.entry_format, previous_entry_format: done.previous_entry_format },
    )?;
    Ok(Exit::Ok)
}
