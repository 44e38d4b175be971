//! The processes of a command that `rail` has started under a lease.
//!
//! A command runs in a process group of its own. However it ends, the whole group gets SIGTERM, then SIGKILL, and is gone before
//! [`Group::supervise`] returns. Only then may its lease be given up.
//!
//! - `children`: starts commands, and collects the exit status of every child;
//! - [`gate`]: holds a command back until the guard knows it;
//! - [`guard`]: ends the groups if `rail` cannot; `signals`: the signals that ask `rail` to stop;
//! - `witness`: shows whether such a signal has reached the commands too.

mod children;
pub mod gate;
pub mod guard;
mod signals;
mod witness;

use std::pin::pin;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt as _};
use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::sync::oneshot;
use tokio::time::sleep;

pub use self::children::Children;
use self::guard::{Guard, Orders};
pub use self::signals::Signals;
pub use self::witness::Witness;
use crate::output;

/// How often the lease of a running command is looked at. The shortest lease leaves 230 ms between SIGTERM and SIGKILL.
const LOOK_AT_LEASE: Duration = Duration::from_millis(50);
/// How often a group that is ending is looked at. Nothing tells of the end of a process that is not our child.
const LOOK_AT_GROUP: Duration = Duration::from_millis(10);
/// How long what a command leaves behind may take to end by itself, or to leave the group: a `tee` that writes its last lines,
/// a `setsid` that has just been started.
const LINGER: Duration = Duration::from_millis(500);
/// A group that is still there this long after SIGKILL is worth a word.
const UNKILLABLE: Duration = Duration::from_secs(1);
/// The most time between SIGTERM and SIGKILL once the lease is lost, since the work may be running elsewhere.
const LAST_CHANCE: Duration = Duration::from_secs(1);
/// A longer grace period is as good as none that ends, and could overflow the clock.
const GRACE_MAX: Duration = Duration::from_secs(366 * 24 * 3_600);

/// When a group gets its signals.
#[derive(Debug, Clone, Copy)]
pub struct Timing {
    /// The time from a stop until SIGKILL.
    pub grace: Duration,
    /// SIGTERM is sent when less than this is left of the lease.
    pub term_within: Duration,
    /// SIGKILL is sent when less than this is left.
    pub kill_within: Duration,
}

/// Why a command was ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// It was asked to stop.
    Stop,
    /// Its lease was lost, or about to run out.
    Lease,
}

/// How a command has ended. No process of its group is left.
#[derive(Debug, Clone, Copy)]
pub struct Ended {
    /// That of the group's leader.
    pub status: ExitStatus,
    /// `None`: the leader has ended by itself.
    pub cause: Option<Cause>,
}

/// The process group of a command. If this is dropped before the group is gone, it is killed.
pub struct Group {
    id: Pid,
    exit: oneshot::Receiver<ExitStatus>,
    guard: Arc<Guard>,
    is_gone: bool,
}

/// A signal that is sent once, at the earliest time that anything has asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Unplanned,
    Due(Instant),
    Sent(Instant),
}

impl Step {
    fn by(&mut self, at: Instant) {
        match *self {
            Step::Unplanned => *self = Step::Due(at),
            Step::Due(before) => *self = Step::Due(before.min(at)),
            Step::Sent(_) => {}
        }
    }

    /// Whether the signal is to be sent now.
    fn take(&mut self, now: Instant) -> bool {
        let is_due = matches!(*self, Step::Due(at) if at <= now);
        if is_due {
            *self = Step::Sent(now);
        }
        is_due
    }

    fn at(self) -> Option<Instant> {
        match self {
            Step::Unplanned => None,
            Step::Due(at) | Step::Sent(at) => Some(at),
        }
    }
}

/// The end of a lease as the guard has last heard of it in time. If this process stands still, the guard ends the group, and a renewal
/// that succeeds after that must not make it look as if the command had ended by itself.
struct GuardedLease {
    ends: Instant,
    /// The guard sends SIGTERM when less than this is left.
    term_within: Duration,
}

impl GuardedLease {
    /// The end that counts at `now`, if the server has granted the lease until `granted`.
    fn ends(&self, now: Instant, granted: Instant) -> Instant {
        if now + self.term_within < self.ends { granted } else { granted.min(self.ends) }
    }

    /// Records that the guard has heard of a new end by `now`.
    fn told(&mut self, now: Instant, ends: Instant) {
        self.ends = self.ends(now, ends);
    }
}

impl Group {
    /// Waits until the whole group is gone, and ends it when that is due. `who` begins what is said about it. The first poll
    /// tells the guard of the group, so its [`gate`] may open after that.
    ///
    /// Each signal of `stops` goes on to the group. If it is not SIGTERM, that follows after half of the grace period, or when
    /// the leader has ended: a shell starts its background jobs with SIGINT and SIGQUIT ignored.
    pub async fn supervise(
        mut self,
        who: &str,
        timing: Timing,
        lease_ends: impl Fn() -> Instant,
        stops: impl Stream<Item = Signal>,
    ) -> Ended {
        let Timing { grace, term_within, kill_within } = timing;
        let grace = grace.min(GRACE_MAX);
        let mut stops = pin!(stops.fuse());
        let (mut term, mut kill) = (Step::Unplanned, Step::Unplanned);
        let (mut status, mut cause, mut exited) = (None, None, None);
        let (mut is_lost, mut is_reported) = (false, false);
        // The guard waits a little longer than this process, so that SIGTERM does not come twice.
        let mut guarded = GuardedLease { ends: lease_ends(), term_within: (term_within + kill_within) / 2 };
        loop {
            let now = Instant::now();
            let ends = guarded.ends(now, lease_ends());
            let before_end = |time| ends.checked_sub(time).unwrap_or(now);
            // The lease comes before the exit: if this process stood still, the guard may have ended the command.
            let loses = !is_lost && now >= before_end(term_within);
            if loses {
                is_lost = true;
                cause = if status.is_none() { Some(Cause::Lease) } else { cause };
                term.by(now);
            }
            if let (true, Some(asked)) = (is_lost, term.at()) {
                kill.by(before_end(kill_within).max(asked + kill_within.min(LAST_CHANCE)));
            }
            if let Some(exit) = exited.take() {
                status = Some(exit);
                let at = if cause.is_some() { now } else { now + LINGER };
                term.by(at);
                kill.by(at + grace);
            }
            let is_overdue = matches!(kill, Step::Sent(at) if now >= at + UNKILLABLE);
            if let Some(status) = status
                && (is_gone(self.id) || is_overdue && has_only_zombies(self.id))
            {
                self.is_gone = true;
                return Ended { status, cause };
            }

            let (terms, kills) = (term.take(now), kill.take(now));
            if terms {
                ask(self.id, Signal::SIGTERM);
            }
            if kills {
                self.kill();
            }
            let kill_at = match (is_lost, kill.at()) {
                (true, Some(at)) => at,
                (_, at) => at.map_or(before_end(kill_within), |at| at.min(before_end(kill_within))),
            };
            let term_at = (!matches!(term, Step::Sent(_))).then(|| before_end(guarded.term_within));
            self.guard.watch(self.id, Orders { term_at, kill_at, grace });
            guarded.told(Instant::now(), ends);

            // Words come last, because stderr may block.
            if loses {
                output::say(format!("{who}the lease cannot be renewed: asking the command to exit"));
            } else if terms && cause.is_none() {
                output::say(format!("{who}the command has left processes behind: asking them to exit"));
            }
            if kills {
                output::say(format!("{who}the command's processes have not exited in time: killing them"));
            }
            if is_overdue && !std::mem::replace(&mut is_reported, true) {
                output::say(format!("{who}waiting for process group {}, which SIGKILL has not ended", self.id));
            }

            let pause = if term == Step::Unplanned || is_overdue { LOOK_AT_LEASE } else { LOOK_AT_GROUP };
            tokio::select! {
                biased;
                Ok(exit) = &mut self.exit, if status.is_none() => exited = Some(exit),
                Some(signal) = stops.next() => {
                    let now = Instant::now();
                    ask(self.id, signal);
                    cause = cause.or(status.is_none().then_some(Cause::Stop));
                    term.by(if signal == Signal::SIGTERM { now } else { now + grace / 2 });
                    if signal == Signal::SIGTERM {
                        term.take(now);
                    }
                    kill.by(now + grace);
                }
                () = sleep(pause) => {}
            }
        }
    }

    fn kill(&self) {
        // If the processes are gone already, there is nothing to tell.
        let _ = killpg(self.id, Signal::SIGKILL);
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if !self.is_gone {
            self.kill();
        }
        self.guard.forget(self.id);
    }
}

/// Sends a signal that asks a group to end. Processes that are stopped act on it only once they go on.
fn ask(group: Pid, signal: Signal) {
    let _ = killpg(group, signal);
    let _ = killpg(group, Signal::SIGCONT);
}

fn is_gone(group: Pid) -> bool {
    killpg(group, None) == Err(Errno::ESRCH)
}

/// Whether all that is left of a group are zombies. Their parent has left the group, and does not collect them.
fn has_only_zombies(group: Pid) -> bool {
    let Ok(processes) = std::fs::read_dir("/proc") else { return false };
    let group = group.to_string();
    let is_zombie = |process: std::fs::DirEntry| {
        let stat = std::fs::read(process.path().join("stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        // After the name in brackets: the state, the parent, the group.
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        let state = fields.next()?;
        (fields.nth(1)? == group).then_some(state == "Z")
    };
    let members: Vec<bool> = processes.flatten().filter_map(is_zombie).collect();
    !members.is_empty() && members.iter().all(|is_zombie| *is_zombie)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewal_counts_only_if_the_guard_hears_of_it_before_it_acts() {
        let begun = Instant::now();
        let at = |seconds| begun + Duration::from_secs(seconds);
        let mut lease = GuardedLease { ends: at(10), term_within: Duration::from_secs(2) };
        lease.told(at(7), at(17));
        assert_eq!(lease.ends(at(14), at(24)), at(24));
        assert_eq!(lease.ends(at(15), at(24)), at(17));
        lease.told(at(15), at(24));
        assert_eq!(lease.ends(at(16), at(26)), at(17));
        assert_eq!(lease.ends(at(16), at(16)), at(16), "a lease that is lost ends at once");
    }
}
