//! What `apply` reports to the leader's tasks: which leases run, which queues have ready messages, when the next timer is
//! due. These are hints that can be read from the state again. So they are merged, and need no queue.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;
use ticketrail_core::command::{DependencyRef, Failure, QueueRef};
use ticketrail_core::{BreakerChange, Effect, QueueId};
use tokio::sync::{Notify, watch};

use crate::raft::digest::DigestSampler;
use crate::raft::durations::Stopwatch;
use crate::raft::seal::SealWatch;
use crate::raft::singleton_watch::WatchedSingletons;
use crate::raft::watches::Watches;
use crate::system::clock::{Instant, monotonic};

/// A running lease. Leases are ordered by when they end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lease {
    /// When it ends, in milliseconds on the lease clock.
    pub(crate) deadline_ms: u64,
    pub(crate) queue: QueueId,
    pub(crate) sequence: u64,
    pub(crate) granted_index: u64,
}

/// The hints. `apply` writes them. The scheduler and the waiting receives read them.
#[derive(Debug)]
pub(crate) struct ApplyHints {
    /// When this replica last applied entries or installed a snapshot. Kept on leaders and followers.
    reached: watch::Sender<Instant>,
    listening: AtomicBool,
    waiting_count: AtomicUsize,
    board: Mutex<Board>,
    scheduler: Notify,
    schedules: Notify,
    topics: Notify,
    saga_events: Notify,
    waiting_receives: Notify,
    /// Kept on leaders and followers.
    pub(crate) singletons: WatchedSingletons,
    /// Kept on leaders and followers.
    pub(crate) digest: DigestSampler,
    /// Kept on leaders and followers.
    pub(crate) watches: Watches,
    /// Kept on leaders and followers.
    pub(crate) seal: SealWatch,
    /// Runs on the leader, and keeps its times after the term.
    pub(crate) stopwatch: Stopwatch,
}

#[derive(Debug, Default)]
struct Board {
    leases: BTreeSet<Lease>,
    /// Leases that have ended and wait for an `Expire`, by their queues.
    overdue: BTreeSet<(QueueId, Lease)>,
    /// The queue whose lease was taken last.
    last_queue: Option<QueueId>,
    /// What waiting receives have not been told yet.
    woken: Woken,
    /// Queues that feed a saga and have new messages.
    event_queues: BTreeSet<QueueRef>,
    /// The earliest timer that was reported since the scheduler last read the hints, in cluster time.
    due_ms: Option<u64>,
    /// Timers up to this cluster time should not wait for others to gather.
    punctual_ms: u64,
    tick_again: bool,
    /// Until when the scheduler sleeps. A lease or timer that ends earlier wakes it.
    sleep: Sleep,
}

/// What has changed for waiting receives.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Woken {
    /// Queues that have new messages.
    pub(crate) queues: BTreeSet<QueueId>,
    /// Dependencies whose queues may deliver more, by their ids.
    pub(crate) dependencies: BTreeSet<u64>,
}

/// Until when the scheduler sleeps.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Sleep {
    /// In cluster time, in milliseconds.
    pub(crate) cluster_ms: u64,
    /// On the lease clock, in milliseconds.
    pub(crate) lease_ms: u64,
}

/// Timers that were reported to the scheduler.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct TimerHints {
    pub(crate) due_ms: Option<u64>,
    pub(crate) tick_again: bool,
}

impl Default for ApplyHints {
    fn default() -> Self {
        Self {
            reached: watch::Sender::new(monotonic()),
            listening: AtomicBool::default(),
            waiting_count: AtomicUsize::default(),
            board: Mutex::default(),
            scheduler: Notify::default(),
            schedules: Notify::default(),
            topics: Notify::default(),
            saga_events: Notify::default(),
            waiting_receives: Notify::default(),
            singletons: WatchedSingletons::default(),
            digest: DigestSampler::default(),
            watches: Watches::default(),
            seal: SealWatch::default(),
            stopwatch: Stopwatch::default(),
        }
    }
}

impl ApplyHints {
    /// The hints of another Raft group. Watchers of singletons hear of all groups.
    pub(crate) fn sibling(&self) -> Self {
        Self { singletons: self.singletons.clone(), ..Self::default() }
    }

    /// The applied state has advanced. This is called on every replica, once for each batch of entries.
    pub(crate) fn reached(&self) {
        self.reached.send_replace(monotonic());
    }

    /// Notifies each time the applied state advances. The value is when that last happened.
    pub(crate) fn progress(&self) -> watch::Receiver<Instant> {
        self.reached.subscribe()
    }

    /// Whether a call at this node waits for the applied state to change.
    pub(crate) fn is_awaited(&self) -> bool {
        self.reached.receiver_count() > 0 || !self.watches.is_empty() || !self.singletons.is_empty()
    }

    /// Starts to collect hints, because a term of this node begins. Earlier hints are dropped.
    pub(crate) fn begin(&self) {
        *self.board.lock() = Board::default();
        self.listening.store(true, Ordering::SeqCst);
    }

    /// Stops collecting hints, because this node does not lead.
    pub(crate) fn end(&self) {
        self.listening.store(false, Ordering::SeqCst);
        *self.board.lock() = Board::default();
    }

    /// Records the effects of an applied entry.
    pub(crate) fn applied(&self, effects: Vec<Effect>) {
        for effect in &effects {
            if let Effect::SingletonChanged(name) = effect {
                self.singletons.wake(name);
            } else if let Effect::Sealed(sealed) = effect {
                self.seal.set(*sealed);
                self.singletons.wake_all();
                self.watches.wake_all();
            }
        }
        self.watches.wake(&effects);
        if effects.is_empty() || !self.listening.load(Ordering::SeqCst) {
            return;
        }
        self.stopwatch.record(&effects);
        let any_receive_waits = self.waiting_count.load(Ordering::SeqCst) > 0;
        let mut board = self.board.lock();
        let mut scheduler = false;
        let mut waiting_receives = false;
        let mut breakers = Vec::new();
        for effect in effects {
            match effect {
                Effect::Wake(queue) => {
                    if any_receive_waits {
                        board.woken.queues.insert(queue);
                        waiting_receives = true;
                    }
                }
                Effect::Room(dependency) => {
                    if any_receive_waits {
                        board.woken.dependencies.insert(dependency);
                        waiting_receives = true;
                    }
                }
                Effect::Leased { queue, sequence, deadline_ms, granted_index } => {
                    board.leases.insert(Lease { deadline_ms, queue, sequence, granted_index });
                    scheduler |= deadline_ms < board.sleep.lease_ms;
                }
                Effect::LeaseEnded { queue, sequence, deadline_ms } => board.remove(deadline_ms, queue, sequence),
                Effect::Due(at_ms) => {
                    board.due_ms = Some(board.due_ms.map_or(at_ms, |known| known.min(at_ms)));
                    scheduler |= at_ms < board.sleep.cluster_ms;
                }
                Effect::Punctual(at_ms) => {
                    scheduler |= board.punctual_ms < board.sleep.cluster_ms;
                    board.punctual_ms = board.punctual_ms.max(at_ms);
                }
                Effect::ScheduleDue(_) => self.schedules.notify_one(),
                Effect::TopicsDue => self.topics.notify_one(),
                Effect::EventsReady(queue) => {
                    board.event_queues.insert(*queue);
                    self.saga_events.notify_one();
                }
                Effect::TickAgain => {
                    board.tick_again = true;
                    scheduler = true;
                }
                Effect::SingletonChanged(_)
                | Effect::Sealed(_)
                | Effect::Acked(..)
                | Effect::Left { .. }
                | Effect::SagaChanged(_)
                | Effect::SagaTook(..) => {}
                Effect::BreakerChanged(change) => breakers.push(change),
            }
        }
        drop(board);
        breakers.iter().for_each(|change| log(change));
        if scheduler {
            self.scheduler.notify_one();
        }
        if waiting_receives {
            self.waiting_receives.notify_one();
        }
    }

    /// Adds leases that were read from the state.
    pub(crate) fn add_leases(&self, leases: impl IntoIterator<Item = Lease>) {
        self.board.lock().leases.extend(leases);
    }

    /// Takes up to `limit` leases that end at or before `now_ms` on the lease clock. Queues take turns, so that a crowd of dead
    /// workers of one queue does not delay the redeliveries of the others.
    pub(crate) fn take_leases(&self, now_ms: u64, limit: usize) -> Vec<Lease> {
        let board = &mut *self.board.lock();
        while board.leases.first().is_some_and(|lease| lease.deadline_ms <= now_ms) {
            board.overdue.extend(board.leases.pop_first().map(|lease| (lease.queue, lease)));
        }
        std::iter::from_fn(|| board.take_overdue()).take(limit).collect()
    }

    /// When the next lease ends, on the lease clock. 0: one has ended already.
    pub(crate) fn first_deadline_ms(&self) -> Option<u64> {
        let board = self.board.lock();
        if board.overdue.is_empty() { board.leases.first().map(|lease| lease.deadline_ms) } else { Some(0) }
    }

    /// How many running leases are known.
    pub(crate) fn leases(&self) -> usize {
        let board = self.board.lock();
        board.leases.len() + board.overdue.len()
    }

    /// Takes the timers that were reported since the last call.
    pub(crate) fn take_timer_hints(&self) -> TimerHints {
        let mut board = self.board.lock();
        TimerHints { due_ms: board.due_ms.take(), tick_again: std::mem::take(&mut board.tick_again) }
    }

    /// Whether a timer that is due at this cluster time should not wait for others to gather.
    pub(crate) fn is_punctual(&self, due_ms: u64) -> bool {
        due_ms <= self.board.lock().punctual_ms
    }

    /// Records until when the scheduler sleeps. Returns false if something is due earlier: then the scheduler must check
    /// again.
    pub(crate) fn sleep_until(&self, sleep: Sleep) -> bool {
        let mut board = self.board.lock();
        board.sleep = sleep;
        let lease = board.leases.first().is_some_and(|lease| lease.deadline_ms < sleep.lease_ms);
        !(board.tick_again || lease || board.due_ms.is_some_and(|due| due < sleep.cluster_ms))
    }

    /// Waits until the scheduler should check again.
    pub(crate) async fn scheduler_called(&self) {
        self.scheduler.notified().await;
    }

    /// Waits until a schedule has a new time at which it is due.
    pub(crate) async fn schedule_due(&self) {
        self.schedules.notified().await;
    }

    /// Takes the queues that feed a saga and got new messages since the last call.
    pub(crate) fn take_event_queues(&self) -> BTreeSet<QueueRef> {
        std::mem::take(&mut self.board.lock().event_queues)
    }

    /// Waits until there may be more such queues.
    pub(crate) async fn events_ready(&self) {
        self.saga_events.notified().await;
    }

    /// Waits until a topic has new work ahead.
    pub(crate) async fn topics_due(&self) {
        self.topics.notified().await;
    }

    /// Counts a waiting receive. Call this before reading the state, so that no new message is missed.
    pub(crate) fn add_waiting_receive(&self) {
        self.waiting_count.fetch_add(1, Ordering::SeqCst);
    }

    /// Stops counting a receive that no longer waits.
    pub(crate) fn remove_waiting_receive(&self) {
        self.waiting_count.fetch_sub(1, Ordering::SeqCst);
    }

    /// Waits until something has changed for waiting receives, and takes it.
    pub(crate) async fn woken(&self) -> Woken {
        loop {
            let woken = std::mem::take(&mut self.board.lock().woken);
            if woken != Woken::default() {
                return woken;
            }
            self.waiting_receives.notified().await;
        }
    }
}

impl Board {
    fn remove(&mut self, deadline_ms: u64, queue: QueueId, sequence: u64) {
        let lease = |granted_index| Lease { deadline_ms, queue, sequence, granted_index };
        let found = self.leases.range(lease(0)..=lease(u64::MAX)).next().copied();
        if let Some(found) = found {
            self.leases.remove(&found);
        }
        let found = self.overdue.range((queue, lease(0))..=(queue, lease(u64::MAX))).next().copied();
        if let Some(found) = found {
            self.overdue.remove(&found);
        }
    }

    /// Takes the first overdue lease of the queue whose turn it is.
    fn take_overdue(&mut self) -> Option<Lease> {
        let queue = QueueId(self.last_queue.map_or(0, |last| last.0.saturating_add(1)));
        let from = (queue, Lease { deadline_ms: 0, queue, sequence: 0, granted_index: 0 });
        let next = *self.overdue.range(from..).next().or(self.overdue.first())?;
        self.overdue.remove(&next);
        self.last_queue = Some(next.0);
        Some(next.1)
    }
}

/// Tells people that a breaker has changed by itself.
fn log(BreakerChange { dependency, opened }: &BreakerChange) {
    let DependencyRef { namespace, name } = dependency;
    match opened {
        Some(Failure { code, text }) => {
            tracing::warn!(%namespace, dependency = %name, %code, %text, "a circuit breaker has opened: its queues wait for the dependency");
        }
        None => {
            tracing::info!(%namespace, dependency = %name, "a circuit breaker has closed: its queues deliver again")
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn leased(sequence: u64, deadline_ms: u64) -> Effect {
        Effect::Leased { queue: QueueId(1), sequence, deadline_ms, granted_index: 5 }
    }

    #[test]
    fn a_change_of_a_singleton_is_told_on_followers_too() {
        let hints = ApplyHints::default();
        let mut watch = hints.singletons.watch(Default::default());
        hints.applied(vec![Effect::TickAgain]);
        assert!(watch.changed().now_or_never().is_none());
        hints.applied(vec![Effect::SingletonChanged(Box::default())]);
        assert!(watch.changed().now_or_never().is_some());
    }

    #[test]
    fn leases_come_out_in_order_of_their_ends_and_only_once_due() {
        let hints = ApplyHints::default();
        hints.begin();
        hints.applied(vec![leased(1, 30), leased(2, 10), leased(3, 20)]);
        hints.applied(vec![Effect::LeaseEnded { queue: QueueId(1), sequence: 3, deadline_ms: 20 }]);
        assert_eq!(hints.first_deadline_ms(), Some(10));
        let taken: Vec<u64> = hints.take_leases(29, 10).iter().map(|lease| lease.sequence).collect();
        assert_eq!(taken, [2]);
        assert_eq!(hints.leases(), 1);
    }

    #[test]
    fn queues_take_turns_among_the_leases_that_have_ended() {
        let hints = ApplyHints::default();
        hints.begin();
        let take = |limit| hints.take_leases(100, limit).iter().map(|lease| lease.sequence).collect::<Vec<_>>();
        hints.applied((1..=5).map(|sequence| leased(sequence, sequence)).collect());
        assert_eq!(take(1), [1]);
        hints.applied(vec![
            Effect::Leased { queue: QueueId(2), sequence: 9, deadline_ms: 99, granted_index: 5 },
            Effect::LeaseEnded { queue: QueueId(1), sequence: 3, deadline_ms: 3 },
        ]);
        assert_eq!((hints.leases(), hints.first_deadline_ms()), (4, Some(0)));
        assert_eq!([take(1), take(9)], [vec![9], vec![2, 4, 5]]);
    }

    #[test]
    fn a_follower_keeps_nothing() {
        let hints = ApplyHints::default();
        hints.applied(vec![leased(1, 30), Effect::TickAgain]);
        assert_eq!(hints.leases(), 0);
        hints.begin();
        hints.applied(vec![leased(1, 30), Effect::TickAgain, Effect::Due(7), Effect::Due(9)]);
        assert_eq!(hints.leases(), 1);
        assert_eq!(hints.take_timer_hints(), TimerHints { due_ms: Some(7), tick_again: true });
        assert_eq!(hints.take_timer_hints(), TimerHints::default());
        hints.end();
        assert_eq!(hints.leases(), 0);
    }

    #[test]
    fn what_ends_before_the_scheduler_wakes_makes_it_look_again() {
        let hints = ApplyHints::default();
        hints.begin();
        assert!(hints.sleep_until(Sleep { cluster_ms: 100, lease_ms: 50 }));
        hints.applied(vec![leased(1, 60), Effect::Due(100)]);
        assert!(hints.sleep_until(Sleep { cluster_ms: 100, lease_ms: 60 }));
        hints.applied(vec![leased(2, 40)]);
        assert!(!hints.sleep_until(Sleep { cluster_ms: 100, lease_ms: 50 }));
    }
}
