//! Which test programs run at the same time. The lanes run side by side.

use std::process::Command;
use std::sync::{Mutex, PoisonError};

use crate::workspace::at_low_priority;

/// The name of the job that runs the doc tests.
pub(super) const DOC_TESTS: &str = "doc tests";

/// The programs of [`Lane::Measures`].
const MEASURES: [&str; 2] = ["chaos/gate", "cluster-tests/cluster"];

/// The programs of [`Lane::Computes`], the longest first.
const COMPUTES: [&str; 6] = ["sim/seeds", "core/rules", "history/generated", "history/checks", "audit/model", "core"];

/// What a test program asks of the machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    /// It puts clusters under load, and holds them to time limits. One runs at a time.
    Measures,
    /// It mostly waits for servers and timers. A program that no list names is one of these.
    Waits,
    /// It reads no real clock, so it can run at the lowest priority, in the time that the others leave.
    Computes,
}

impl Lane {
    const ALL: [Lane; 3] = [Lane::Measures, Lane::Waits, Lane::Computes];

    /// The lane of the program `name`.
    pub(super) fn of(name: &str) -> Lane {
        if MEASURES.contains(&name) {
            Lane::Measures
        } else if COMPUTES.contains(&name) {
            Lane::Computes
        } else {
            Lane::Waits
        }
    }

    /// `command` with the priority of this lane.
    pub(super) fn prepare(self, command: Command) -> Command {
        match self {
            Lane::Measures | Lane::Waits => command,
            Lane::Computes => at_low_priority(&command),
        }
    }
}

/// Runs `work` for each job in its lane, and returns all results.
pub(super) fn run<'a, J: Send, R: Send>(jobs: Vec<(&'a str, J)>, work: impl Fn(&'a str, J) -> R + Sync) -> Vec<R> {
    let jobs = Mutex::new(jobs);
    let next = |lane: Lane| {
        let mut jobs = jobs.lock().unwrap_or_else(PoisonError::into_inner);
        let at = jobs.iter().position(|(name, _)| Lane::of(name) == lane)?;
        Some(jobs.remove(at))
    };
    let drain = |lane: Lane| std::iter::from_fn(|| next(lane)).map(|(name, job)| work(name, job)).collect::<Vec<R>>();
    std::thread::scope(|scope| {
        let lanes = Lane::ALL.map(|lane| scope.spawn(move || drain(lane)));
        lanes
            .into_iter()
            .flat_map(|lane| lane.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}
