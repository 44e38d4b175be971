//! The guard: a second process that ends the commands of a `rail` that is killed, or stands still until their leases run out.
//!
//! `rail` writes a line to the guard's stdin whenever the orders for a group change. When stdin ends, `rail` is gone.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::process::{ChildStdin, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::signal::{SigSet, Signal, killpg};
use nix::time::{ClockId, clock_gettime};
use nix::unistd::Pid;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::unix::pipe;
use tokio::time::sleep;

use super::children::Waiting;
use super::{LOOK_AT_GROUP, ask, is_gone};
use crate::exit::{Exit, Failure};
use crate::output;

/// The hidden command of `rail` that is the guard.
pub const COMMAND: &str = "process-guard";

/// What the guard does to a group unless it hears more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Orders {
    /// `None`: the group has had its SIGTERM.
    pub(super) term_at: Option<Instant>,
    pub(super) kill_at: Instant,
    /// The time from the end of `rail` until SIGKILL, at most.
    pub(super) grace: Duration,
}

/// [`Orders`] on the way. Its times are those of the monotonic clock, which all processes share.
#[derive(Debug, Serialize, Deserialize)]
struct Plan {
    term_at: Option<Duration>,
    kill_at: Duration,
    grace: Duration,
}

/// A line for the guard: a group, and its plan or nothing if it is gone.
type Line = (i32, Option<Plan>);

/// The way from `rail` to its guard.
pub(super) struct Guard {
    waiting: Arc<Waiting>,
    link: Mutex<Link>,
}

#[derive(Default)]
struct Link {
    /// `None`: no guard could be started.
    stdin: Option<ChildStdin>,
    /// What the guard has been told; `None` for a group that is gone, until the guard has been told that.
    told: BTreeMap<Pid, Option<Orders>>,
    /// A line has not fitted into the pipe, so all are sent again.
    is_behind: bool,
}

impl Guard {
    pub(super) fn start(waiting: Arc<Waiting>) -> Self {
        let link = Mutex::new(Link { stdin: spawn(&waiting), ..Link::default() });
        Self { waiting, link }
    }

    pub(super) fn watch(&self, group: Pid, orders: Orders) {
        self.tell(group, Some(orders));
    }

    pub(super) fn forget(&self, group: Pid) {
        self.tell(group, None);
    }

    fn tell(&self, group: Pid, orders: Option<Orders>) {
        let mut link = self.link.lock();
        let is_known = link.told.insert(group, orders) == Some(orders);
        let groups: Vec<Pid> = match (link.is_behind, is_known) {
            (true, _) => link.told.keys().copied().collect(),
            (false, false) => vec![group],
            (false, true) => return,
        };
        let sent = groups.into_iter().try_for_each(|group| link.send(group));
        link.is_behind = sent.is_err();
        if sent.is_err_and(|error| error.kind() == io::ErrorKind::BrokenPipe) {
            link.stdin = spawn(&self.waiting);
            // The new guard hears of all groups at once, since a gate may open next.
            let groups: Vec<Pid> = link.told.keys().copied().collect();
            link.is_behind = groups.into_iter().try_for_each(|group| link.send(group)).is_err();
        }
    }
}

impl Link {
    fn send(&mut self, group: Pid) -> io::Result<()> {
        let orders = self.told.get(&group).copied().flatten();
        if let Some(stdin) = &mut self.stdin {
            let (now, clock) = (Instant::now(), monotonic());
            let on_clock = |at: Instant| clock + at.saturating_duration_since(now);
            let plan = orders.map(|Orders { term_at, kill_at, grace }| Plan {
                term_at: term_at.map(on_clock),
                kill_at: on_clock(kill_at),
                grace,
            });
            let line: Line = (group.as_raw(), plan);
            // A pipe takes so short a line whole or not at all.
            stdin.write_all((serde_json::to_string(&line)? + "\n").as_bytes())?;
        }
        if orders.is_none() {
            self.told.remove(&group);
        }
        Ok(())
    }
}

/// Starts a guard. Its group is its own, so that it outlives a signal to the group of `rail`.
fn spawn(waiting: &Waiting) -> Option<ChildStdin> {
    let start = || -> io::Result<Option<ChildStdin>> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(COMMAND).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        let _not_collecting = waiting.lock();
        let stdin = command.spawn()?.stdin;
        if let Some(stdin) = &stdin {
            // A guard that stands still must not hold up `rail`.
            fcntl(stdin, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        }
        Ok(stdin)
    };
    start().unwrap_or_else(|error| {
        output::say(format!("expected to start a guard, but {error}: commands will outlive a rail that is killed"));
        None
    })
}

fn monotonic() -> Duration {
    clock_gettime(ClockId::CLOCK_MONOTONIC).map(Duration::from).unwrap_or_default()
}

/// Is the guard, until `rail` and all its groups are gone.
pub fn run() -> Result<Exit, Failure> {
    // A service manager signals every process of its service.
    SigSet::all().thread_block().map_err(io::Error::from)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(keep_watch())?;
    Ok(Exit::Ok)
}

async fn keep_watch() -> io::Result<()> {
    let stdin = pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)?;
    let mut lines = BufReader::new(stdin).lines();
    let mut plans: BTreeMap<Pid, Plan> = BTreeMap::new();
    loop {
        let due = plans.values().map(|plan| plan.term_at.map_or(plan.kill_at, |at| at.min(plan.kill_at))).min();
        tokio::select! {
            // What `rail` has said comes first: it may have put the time off.
            biased;
            line = lines.next_line() => {
                let Ok(Some(line)) = line else { break };
                match serde_json::from_str::<Line>(&line)? {
                    // To signal group 0 or 1 would reach other processes.
                    (..=1, _) => {}
                    (group, Some(plan)) => drop(plans.insert(Pid::from_raw(group), plan)),
                    (group, None) => drop(plans.remove(&Pid::from_raw(group))),
                }
            }
            () = sleep(due.unwrap_or_default().saturating_sub(monotonic())), if due.is_some() => carry_out(&mut plans),
        }
    }
    let now = monotonic();
    for plan in plans.values_mut() {
        plan.term_at = plan.term_at.map(|_| now);
        plan.kill_at = plan.kill_at.min(now + plan.grace);
    }
    while !plans.is_empty() {
        carry_out(&mut plans);
        sleep(LOOK_AT_GROUP).await;
    }
    Ok(())
}

/// Sends the signals that are due. A group that is gone is forgotten, since its id may be used again.
fn carry_out(plans: &mut BTreeMap<Pid, Plan>) {
    let now = monotonic();
    plans.retain(|group, plan| {
        if plan.term_at.take_if(|at| *at <= now).is_some() {
            ask(*group, Signal::SIGTERM);
        }
        if plan.kill_at <= now {
            let _ = killpg(*group, Signal::SIGKILL);
        }
        plan.kill_at > now && !is_gone(*group)
    });
}
