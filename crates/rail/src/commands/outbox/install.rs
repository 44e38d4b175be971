//! `rail outbox install`.

use clap::{Args, ValueEnum};
use ticketrail_outbox::{Installed, Locks, Outbox, schema};

use crate::exit::{Exit, Failure};
use crate::output;

#[derive(Debug, Args)]
pub(super) struct Install {
    /// How many relays can work in parallel, 1 to 64; to change it later, stop all relays first [default: 1]
    #[arg(long, value_name = "N")]
    shards: Option<u8>,
    /// Print the SQL, and change nothing
    #[arg(long)]
    pub(super) print: bool,
    /// When a transaction locks its aggregates [default: commit for a new table; one that exists keeps its own]
    #[arg(long, value_name = "WHEN")]
    locks: Option<When>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum When {
    /// When it writes a row, as up to 0.3.0; two writers can deadlock
    Call,
    /// While it commits
    Commit,
}

impl Install {
    fn locks(&self) -> Option<Locks> {
        self.locks.map(|when| match when {
            When::Call => Locks::AtCall,
            When::Commit => Locks::AtCommit,
        })
    }

    pub(super) fn sql(&self) -> Result<String, Failure> {
        Ok(schema(self.shards.unwrap_or(1))? + &self.locks().map(Locks::sql).unwrap_or_default())
    }

    pub(super) async fn run(&self, outbox: &Outbox) -> Result<(), Failure> {
        let shards = self.shards;
        output::say(match outbox.install(shards).await? {
            Installed::New => "table ticketrail_outbox is created".to_owned(),
            Installed::Already { shards } => {
                format!("table ticketrail_outbox already exists, with shards: {shards}")
            }
            Installed::Upgraded { shards } => format!("table ticketrail_outbox is upgraded, with shards: {shards}"),
            Installed::Repaired { shards } => format!("table ticketrail_outbox is repaired, with shards: {shards}"),
            Installed::Outdated { shards } => format!(
                "warning: table ticketrail_outbox, with shards: {shards}, is that of an earlier release, and this role may not \
                     upgrade it, or has reached its timeout; run this command as its owner, without a timeout"
            ),
            Installed::Divided { before } => {
                let now = shards.unwrap_or(1);
                format!("table ticketrail_outbox was there with shards: {before}; now it has {now}: start the relays")
            }
        });
        let wanted = self.locks();
        match (outbox.locks(wanted).await?, wanted) {
            (found, Some(wanted)) if found != wanted => {
                let what = "expected an outbox of this release for --locks, but it is not upgraded";
                return Err(Failure::new(Exit::Conflict, what, "run this command as its owner, without a timeout"));
            }
            (Locks::AtCall, None) => output::say(
                "it locks an aggregate at the call, so two writers can deadlock; if no program relies on that lock, pass --locks commit",
            ),
            (Locks::AtCall, Some(_)) => output::say("it locks an aggregate at the call"),
            (_, Some(_)) => output::say("it locks an aggregate at the commit"),
            (_, None) => {}
        }
        Ok(())
    }
}
