//! Which sagas a migration without ids is about.

use std::time::Duration;

use clap::Args;
use ticketrail_client::saga::{ListCall, Phase, Saga};

use crate::commands::saga::list::PhaseArg;
use crate::exit::Failure;
use crate::parse;

#[derive(Debug, Args)]
#[group(id = "filter")]
pub(super) struct Filter {
    /// Every unfinished saga
    #[arg(long)]
    all: bool,
    /// Only sagas in this phase
    #[arg(long, value_enum)]
    phase: Option<PhaseArg>,
    /// Only sagas with this status
    #[arg(long, value_name = "STATUS")]
    status: Option<String>,
    /// Only sagas with a step or an undo that has failed 5 times or more, and is not stuck yet
    #[arg(long)]
    failing: bool,
    /// Only sagas with a step that needs attention
    #[arg(long)]
    stuck: bool,
    /// Only sagas with this search key or id
    #[arg(long, value_name = "KEY")]
    search: Option<String>,
    /// Only sagas that have been in their phase for at least this long
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    older_than: Option<Duration>,
}

impl Filter {
    pub(super) fn is_set(&self) -> bool {
        self.all || self.reads_state()
    }

    /// Whether it selects by how far a saga has come.
    pub(super) fn reads_state(&self) -> bool {
        let Self { all: _, phase, status, failing, stuck, search, older_than } = self;
        [*failing, *stuck, phase.is_some(), status.is_some(), search.is_some(), older_than.is_some()].contains(&true)
    }

    /// Whether it selects only sagas that have ended, and so can move none.
    pub(super) fn is_for_ended(&self) -> bool {
        self.phase.is_some_and(|phase| Phase::from(phase).is_final())
    }

    /// Refuses a filter under which no saga could ever move.
    pub(super) fn check(&self, dry_run: bool) -> Result<(), Failure> {
        match self.phase {
            Some(phase) if self.is_for_ended() && !dry_run => Err(Failure::usage(
                format!("expected unfinished sagas, but those that are {} have ended", Phase::from(phase).as_str()),
                "add --dry-run to list the undos that they have missed",
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// The lists that hold the sagas. Their phases are in the order in which a saga passes them, so one that changes its phase
    /// while they are read is in a later list.
    pub(super) fn lists(&self, sagas: &Saga, with_ended: bool) -> Vec<ListCall> {
        let mut list = sagas.list().page_size(1_000);
        if let Some(status) = &self.status {
            list = list.status(status);
        }
        if self.failing {
            list = list.failing();
        }
        if self.stuck {
            list = list.stuck();
        }
        if let Some(key) = &self.search {
            list = list.search_key(key);
        }
        if let Some(age) = self.older_than {
            list = list.older_than(age);
        }
        [Phase::Running, Phase::Compensating, Phase::Completed, Phase::Compensated]
            .into_iter()
            .filter(|phase| with_ended || !phase.is_final())
            .filter(|phase| self.phase.is_none_or(|only| Phase::from(only) == *phase))
            .map(|phase| list.clone().phase(phase))
            .collect()
    }
}
