//! Ends expired leases, and fires timers that are due. It sleeps until the next one, and then proposes an `Expire` for
//! leases or a `Tick` for timers. While ticks are behind, it also proposes `FireTimers` for the timers that should not wait.
//! It starts anew in each term that this node leads.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use ticketrail_core::command::{Expire, ExpiredLease, FireTimers, Tick};
use ticketrail_core::query::LeaseInfo;
use ticketrail_core::reply::Answered;
use ticketrail_core::{Command, Fault, QueueId, TimerKind, limits};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::leader::batching::Progress;
use crate::leader::leadership::{LedTerm, in_each_term};
use crate::leader::overdue_timers::OverdueTimers;
use crate::leader::proposal_queue::{PendingRequest, ProposalQueue, RequestOutcome};
use crate::raft::apply_hints::{ApplyHints, Lease, Sleep};
use crate::raft::consensus::AppliedState;
use crate::system::broken::Broken;
use crate::system::clock::{Clock, Instant};
use crate::system::threads::BlockingWork;

/// How many `Tick`s may be in flight at one time, and how many `Expire`s.
const IN_FLIGHT: usize = 2;
/// The least time between two `Tick`s, unless the first one left timers that are still due.
const TICK_EVERY: Duration = Duration::from_millis(50);
/// The same while a key with a small burst waits for its credit, or a queue reviews its keys.
const PUNCTUAL_TICK_EVERY: Duration = Duration::from_millis(2);
/// After this long without a proposal, the leader proposes a `Tick`, so that the clocks in the state move on.
pub(crate) const IDLE: Duration = Duration::from_secs(5);
/// The longest sleep. It is limited because cluster time may run a little faster than the clock that measures the sleep.
const NAP: Duration = Duration::from_millis(1_000);
/// Ticks are behind if the first timer has been due for this long, in milliseconds.
const BEHIND_MS: u64 = 200;
/// How many timers of one kind are read ahead at one time.
const READ_AHEAD: usize = 10_000;

/// When a task of the leader last checked what is due, for the status.
#[derive(Debug, Default)]
pub(crate) struct LastPass(Mutex<Option<Instant>>);

impl LastPass {
    /// The time of the last check. `None`: there was none yet.
    pub(crate) fn last(&self) -> Option<Instant> {
        *self.0.lock()
    }

    /// A check has ended.
    pub(crate) fn set(&self, at: Instant) {
        *self.0.lock() = Some(at);
    }
}

/// The task that proposes what is due, in each term in which this node leads.
pub(crate) struct Scheduler {
    pub(crate) led_term: watch::Receiver<Option<LedTerm>>,
    pub(crate) state: Arc<dyn AppliedState>,
    pub(crate) hints: Arc<ApplyHints>,
    pub(crate) queue: Arc<ProposalQueue>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) last_pass: Arc<LastPass>,
    pub(crate) broken: Arc<Broken>,
    pub(crate) clock: Clock,
    pub(crate) work: BlockingWork,
}

impl Scheduler {
    /// Runs until the node stops.
    pub(crate) async fn run(self, stop: watch::Receiver<bool>) {
        in_each_term(self.led_term.clone(), stop, &self.broken, |term| Term::new(&self, term).run()).await;
    }

    fn propose(&self, command: Command) -> BoxFuture<'static, RequestOutcome> {
        let (pending, waiting) = PendingRequest::own(command);
        self.queue.push_own(vec![pending]);
        Box::pin(async move { waiting.outcome.await.unwrap_or(RequestOutcome::Unknown) })
    }

    /// Reads the timers that are due, and fires those whose turn it is, until all are read or a proposal has failed.
    async fn fire_ahead(&self, mut overdue: OverdueTimers) -> Result<OverdueTimers, Fault> {
        loop {
            let state = self.state.clone();
            let read = move || {
                let mut has_more = false;
                for kind in TimerKind::ALL {
                    let page = state.due_timers(kind, &overdue.read_until(kind), READ_AHEAD)?;
                    has_more |= page.timers.len() == READ_AHEAD;
                    overdue.add(kind, page);
                }
                Ok::<_, Fault>((overdue, has_more))
            };
            let has_more;
            (overdue, has_more) = self.work.run(read).await?;
            let (lines, keys): (Vec<_>, Vec<_>) = overdue.next(limits::TICK_TIMERS).into_iter().unzip();
            if !keys.is_empty() {
                let outcome = self.propose(Command::FireTimers(FireTimers { keys })).await;
                let RequestOutcome::Replied { reply, .. } = outcome else { return Ok(overdue) };
                let Some(Answered::Ticked(ticked)) = reply.answered else { return Ok(overdue) };
                let fired = usize::try_from(ticked.fired).unwrap_or(usize::MAX);
                lines.into_iter().take(fired).for_each(|line| overdue.fired(line));
            }
            if !has_more {
                return Ok(overdue);
            }
        }
    }
}

/// The outcome of a proposal.
enum Outcome {
    Tick { left: bool },
    Expire { leases: Vec<Lease>, ended: Option<u32> },
    FiredAhead(Result<OverdueTimers, Fault>),
}

/// The scheduler's work in one term.
struct Term<'s> {
    scheduler: &'s Scheduler,
    led_term: LedTerm,
    /// When the next timer is due, in cluster time.
    due_ms: Option<u64>,
    ticks: usize,
    expiries: usize,
    tick_again: bool,
    last_tick: Option<Instant>,
    /// `None`: a proposal in flight has them.
    overdue: Option<OverdueTimers>,
    in_flight: FuturesUnordered<BoxFuture<'s, Outcome>>,
}

impl<'s> Term<'s> {
    fn new(scheduler: &'s Scheduler, led_term: LedTerm) -> Self {
        Self {
            scheduler,
            led_term,
            due_ms: None,
            ticks: 0,
            expiries: 0,
            tick_again: false,
            last_tick: None,
            overdue: Some(OverdueTimers::default()),
            in_flight: FuturesUnordered::new(),
        }
    }

    async fn run(mut self) -> Result<(), Fault> {
        load_leases(self.scheduler).await?;
        self.due_ms = self.scheduler.state.next_due()?.map(|due| due.0);
        loop {
            let nap = self.pass()?;
            self.scheduler.last_pass.set(self.scheduler.clock.now());
            let Some(nap) = nap else { continue };
            tokio::select! {
                Some(outcome) = self.in_flight.next(), if !self.in_flight.is_empty() => self.handle_outcome(outcome)?,
                () = self.scheduler.hints.scheduler_called() => {}
                () = sleep(nap) => {}
            }
        }
    }

    /// Proposes what is due. Returns how long to sleep. `None`: check again at once.
    fn pass(&mut self) -> Result<Option<Duration>, Fault> {
        let scheduler = self.scheduler;
        if scheduler.hints.seal.is_sealed() {
            // Nothing falls due, but cluster time must keep up.
            let now = scheduler.clock.now();
            if self.ticks == 0 && now.saturating_duration_since(scheduler.progress.last_proposed()) >= IDLE {
                self.tick(now);
            }
            return Ok(Some(NAP));
        }
        let told = scheduler.hints.take_timer_hints();
        self.tick_again |= told.tick_again;
        self.due_ms = self.due_ms.into_iter().chain(told.due_ms).min();
        let state = scheduler.state.clock()?;
        let stamp = self.led_term.clock.stamp();
        let (now_ms, lease_ms) = (stamp.at.0, state.lease_after(self.led_term.leader.term, stamp).0);
        while self.expiries < IN_FLIGHT {
            let leases = scheduler.hints.take_leases(lease_ms, limits::EXPIRE_LEASES);
            if leases.is_empty() {
                break;
            }
            self.expire(leases);
        }
        let now = scheduler.clock.now();
        let due = self.due_ms.is_some_and(|due| due <= now_ms);
        let idle = now.saturating_duration_since(scheduler.progress.last_proposed());
        let is_punctual = self.due_ms.is_some_and(|due| scheduler.hints.is_punctual(due));
        let quiet_until =
            self.last_tick.map_or(now, |at| at + if is_punctual { PUNCTUAL_TICK_EVERY } else { TICK_EVERY });
        let wanted = self.tick_again || (due && now >= quiet_until) || idle >= IDLE;
        if wanted && self.ticks < IN_FLIGHT && (self.ticks == 0 || self.tick_again) {
            self.tick(now);
        }
        // Work that is due but could not be proposed now must not cut the sleep short. It waits for a proposal in flight to
        // finish, or for the least time between two `Tick`s.
        let busy_expiring = self.expiries >= IN_FLIGHT;
        let first = scheduler.hints.first_deadline_ms().filter(|_| !busy_expiring);
        let due = self.due_ms.filter(|_| self.ticks == 0);
        let asleep = Sleep { cluster_ms: due.unwrap_or(u64::MAX), lease_ms: first.unwrap_or(u64::MAX) };
        if !scheduler.hints.sleep_until(asleep) && self.ticks == 0 && !busy_expiring {
            return Ok(None);
        }
        let until_lease = first.map(|first| Duration::from_millis(first.saturating_sub(lease_ms)));
        let until_due = due.map(|due| {
            Duration::from_millis(due.saturating_sub(now_ms)).max(quiet_until.saturating_duration_since(now))
        });
        let until_idle = (self.ticks == 0).then(|| IDLE.saturating_sub(idle));
        let nap = [until_lease, until_due, until_idle].into_iter().flatten().fold(NAP, Duration::min);
        Ok(Some(nap.max(Duration::from_millis(1))))
    }

    fn tick(&mut self, now: Instant) {
        self.tick_again = false;
        self.ticks += 1;
        self.last_tick = Some(now);
        let outcome = self.scheduler.propose(Command::Tick(Tick {}));
        self.in_flight.push(Box::pin(async move {
            let left = match outcome.await {
                RequestOutcome::Replied { .. } | RequestOutcome::Rejected(_) => false,
                RequestOutcome::Unavailable(_) | RequestOutcome::Unknown => true,
            };
            Outcome::Tick { left }
        }));
    }

    fn expire(&mut self, leases: Vec<Lease>) {
        self.expiries += 1;
        let expired = leases.iter().map(|lease| ExpiredLease {
            queue: lease.queue.0,
            sequence: lease.sequence,
            granted_index: lease.granted_index,
        });
        let outcome = self.scheduler.propose(Command::Expire(Expire { leases: expired.collect() }));
        self.in_flight.push(Box::pin(async move {
            let ended = match outcome.await {
                RequestOutcome::Replied { reply, .. } => match reply.answered {
                    Some(Answered::Expired(expired)) => Some(expired.count),
                    Some(_) | None => None,
                },
                RequestOutcome::Rejected(_) | RequestOutcome::Unavailable(_) | RequestOutcome::Unknown => None,
            };
            Outcome::Expire { leases, ended }
        }));
    }

    /// Called after each `Tick`. Ticks follow each other for as long as they are behind.
    fn fire_ahead_if_behind(&mut self) -> Result<(), Fault> {
        let scheduler = self.scheduler;
        let state = scheduler.state.clock()?;
        let is_behind = self.due_ms.is_some_and(|due| due.saturating_add(BEHIND_MS) <= state.cluster.0);
        let Some(overdue) = self.overdue.take() else { return Ok(()) };
        if is_behind {
            self.in_flight.push(Box::pin(async move { Outcome::FiredAhead(scheduler.fire_ahead(overdue).await) }));
        } else {
            self.overdue = Some(OverdueTimers::default());
        }
        Ok(())
    }

    fn handle_outcome(&mut self, outcome: Outcome) -> Result<(), Fault> {
        match outcome {
            Outcome::Tick { left } => {
                self.ticks -= 1;
                self.tick_again |= left;
                self.due_ms = self.scheduler.state.next_due()?.map(|due| due.0);
                self.fire_ahead_if_behind()?;
            }
            Outcome::FiredAhead(overdue) => self.overdue = Some(overdue?),
            Outcome::Expire { leases, ended } => {
                self.expiries -= 1;
                // Usually all of them have ended. The others were settled or extended in the meantime, or `apply` has
                // reported them again. The state has the answer.
                if ended.is_none_or(|ended| usize::try_from(ended).unwrap_or(usize::MAX) < leases.len()) {
                    for lease in leases {
                        let before = lease.sequence.checked_sub(1).map(|before| (lease.queue, before));
                        let found = self.scheduler.state.leases(before, 1)?;
                        let live = found.iter().map(lease_of).filter(|found| *found == lease);
                        self.scheduler.hints.add_leases(live);
                    }
                }
            }
        }
        Ok(())
    }
}

/// Reads all leases of the state into the hints. `apply` goes on meanwhile and reports each change.
async fn load_leases(scheduler: &Scheduler) -> Result<(), Fault> {
    let mut after: Option<(QueueId, u64)> = None;
    loop {
        let page = scheduler.state.leases(after, limits::PAGE)?;
        after = page.last().map(|lease| (lease.queue, lease.sequence));
        scheduler.hints.add_leases(page.iter().map(lease_of));
        if page.len() < limits::PAGE {
            return Ok(());
        }
        tokio::task::yield_now().await;
    }
}

fn lease_of(info: &LeaseInfo) -> Lease {
    Lease {
        deadline_ms: info.deadline.0,
        queue: info.queue,
        sequence: info.sequence,
        granted_index: info.granted_index,
    }
}
