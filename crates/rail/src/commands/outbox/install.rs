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
        let schema = schema(self.shards.unwrap_or(1))?;
        Ok(self.locks().map_or_else(|| schema.clone(), |locks| locks.add_to(&schema)))
    }

    pub(super) async fn run(&self, outbox: &Outbox) -> Result<(), Failure> {
        let (shards, wanted) = (self.shards, self.locks());
        let installed = match wanted {
            Some(locks) => outbox.install_with(shards, locks).await?,
            None => outbox.install(shards).await?,
        };
        output::say(match installed {
            Installed::New => "table ticketrail_outbox is created".to_owned(),
            Installed::Already { shards } => {
                format!("table ticketrail_outbox already exists, with shards: {shards}")
            }
            Installed::Upgraded { shards } => format!("table ticketrail_outbox is upgraded, with shards: {shards}"),
            Installed::Repaired { shards } => format!("table ticketrail_outbox is repaired, with shards: {shards}"),
            Installed::Failed { shards } => format!(
                "warning: table ticketrail_outbox, with shards: {shards}, could not be checked or repaired; run this command as \
                 its owner, in a session that can write and has no timeout"
            ),
            Installed::Outdated { shards } => format!(
                "warning: table ticketrail_outbox, with shards: {shards}, is that of an earlier release, and this role may not \
                     upgrade it, or has reached its timeout; run this command as its owner, without a timeout"
            ),
            Installed::Divided { before } => {
                let now = shards.unwrap_or(1);
                format!("table ticketrail_outbox was there with shards: {before}; now it has {now}: start the relays")
            }
        });
        match (outbox.locks().await?, wanted) {
            (found, Some(wanted)) if found != wanted => {
                let what = "expected to change the locks, but this role may not, or the table was in use for too long";
                let next =
                    "run this command as the owner of the table and its functions, while no long transaction uses it";
                return Err(Failure::new(Exit::Conflict, what, next));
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
