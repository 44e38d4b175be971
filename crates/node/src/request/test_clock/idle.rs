//! Waits until a test node is idle: nothing is due, and its workers have finished what is ready.
//!
//! Work that makes no progress for the patience, such as a handler that waits for the test, is not waited for again.

use std::collections::BTreeSet;
use std::time::Duration;

use ticketrail_core::query::QueueInfo;
use ticketrail_core::{Answer, Effect, Fault, Query, QueueId, Timestamp, limits};
use tokio::time::{Instant, sleep};

use crate::leader::leadership::LedTerm;
use crate::membership::ChangeError;
use crate::request::shared::Shared;
use crate::test_clock::Inbound;

/// The pause between two looks.
const LOOK: Duration = Duration::from_millis(1);
/// How long after the start of a call ready messages wait for a worker, in case one has just been started.
const FIRST_POLL: Duration = Duration::from_secs(1);
/// The same for a queue that has waited in vain before, and so probably has none.
const LATER_POLL: Duration = Duration::from_millis(250);
/// A node that is not idle after so many times the patience, and after [`BUSY`], probably never will be.
const BUSY_PATIENCES: u32 = 10;
const BUSY: Duration = Duration::from_secs(5);

/// Something that time waits for. It differs from the last look if there was progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    /// A timer, a schedule or a job of a topic that is due.
    Due(Timestamp),
    /// The newest work on its way to the node.
    Inbound(i64),
    /// Ready messages of a queue that has delivered so many.
    Ready {
        queue: QueueId,
        received: u64,
    },
    Lease {
        queue: QueueId,
        sequence: u64,
        granted_index: u64,
    },
}

/// One look at the node.
#[derive(Debug, Default)]
struct Look {
    work: BTreeSet<Work>,
    /// When something falls due next.
    next: Option<Timestamp>,
}

impl Look {
    fn falls_due(&mut self, at: Option<Timestamp>) {
        self.next = self.next.into_iter().chain(at).min();
    }
}

/// The waits of one call that advances the clock.
pub(super) struct Idle<'a> {
    node: &'a Shared,
    term: &'a LedTerm,
    inbound: Option<&'a Inbound>,
    patience: Duration,
    began: Instant,
    /// The queues that have waited for a worker in vain.
    unattended: &'a mut BTreeSet<QueueId>,
    given_up: BTreeSet<Work>,
}

impl<'a> Idle<'a> {
    pub(super) fn new(
        node: &'a Shared,
        term: &'a LedTerm,
        inbound: Option<&'a Inbound>,
        patience: Duration,
        unattended: &'a mut BTreeSet<QueueId>,
    ) -> Self {
        Self { node, term, inbound, patience, began: node.config.clock.now(), unattended, given_up: BTreeSet::new() }
    }

    /// Waits until the node is idle, and returns when something falls due next.
    pub(super) async fn wait(&mut self) -> Result<Option<Timestamp>, ChangeError> {
        let (node, clock) = (self.node, &self.node.config.clock);
        let broken = |fault: Fault| ChangeError::Unknown(node.fault(&fault).to_string());
        let (mut last, mut since) = (BTreeSet::new(), clock.now());
        let longest = self.patience.saturating_mul(BUSY_PATIENCES).max(BUSY);
        let idle_by = since + longest;
        loop {
            node.ensure_serving().map_err(|error| ChangeError::NoLeader(error.to_string()))?;
            let applied = node.state.applied();
            let inbound = match self.inbound {
                Some(newest) => newest().await,
                None => None,
            };
            let Look { mut work, next } = self.look().map_err(broken)?;
            work.extend(inbound.map(Work::Inbound));
            work.retain(|work| !self.given_up.contains(work));
            // Work may have moved from one place to another during the look.
            if work.is_empty() && node.state.applied() == applied {
                return Ok(next);
            }
            if clock.now() >= idle_by {
                return Err(ChangeError::Precondition(format!(
                    "expected the node to become idle within {} s, but it keeps getting work; look for a handler that is always \
                     unavailable or sends to its own queue, or give more patience",
                    longest.as_secs()
                )));
            }
            if work != last {
                (last, since) = (work, clock.now());
            } else if clock.now() >= since + self.patience {
                self.given_up.append(&mut work);
            }
            sleep(LOOK).await;
        }
    }

    fn look(&mut self) -> Result<Look, Fault> {
        let (state, now, mut look) = (&self.node.state, self.term.clock.now(), Look::default());
        for due in [state.next_timer_of_data()?, state.next_schedule()?, state.next_topic_job(self.node.has_no_room())?]
        {
            look.work.extend(due.filter(|due| *due <= now).map(Work::Due));
            look.falls_due(due.filter(|due| *due > now));
        }
        for lease in state.leases(None, limits::PAGE)? {
            look.work.insert(Work::Lease {
                queue: lease.queue,
                sequence: lease.sequence,
                granted_index: lease.granted_index,
            });
        }
        for queue in self.queues()?.into_iter().filter(|queue| queue.stats.ready > 0 && queue.paused.is_none()) {
            let mut reached = queue.limits.iter().filter(|limit| limit.free == 0).peekable();
            if reached.peek().is_some() {
                look.falls_due(reached.filter_map(|limit| limit.more_at).max().map(|at| at.max(now.plus(1))));
            } else if self.has_worker(&queue) || self.expects_worker(queue.id) {
                // A limit may have room since the skip, while its receives still sleep in real time.
                self.node.hints.applied(queue.limits.iter().map(|_| Effect::Wake(queue.id)).take(1).collect());
                look.work.insert(Work::Ready { queue: queue.id, received: queue.stats.received });
            }
        }
        Ok(look)
    }

    fn expects_worker(&mut self, queue: QueueId) -> bool {
        let wait = if self.unattended.contains(&queue) { LATER_POLL } else { FIRST_POLL };
        let expects = self.node.config.clock.now() < self.began + wait.min(self.patience);
        if !expects {
            self.unattended.insert(queue);
        }
        expects
    }

    fn has_worker(&self, queue: &QueueInfo) -> bool {
        let seen = self.node.workers.of(&[(queue.id, queue.name.clone())], false);
        !queue.feeds_saga.is_empty() || seen.iter().any(|seen| seen.last_ago.is_some_and(|ago| ago <= self.patience))
    }

    fn queues(&self) -> Result<Vec<QueueInfo>, Fault> {
        let mut all: Vec<QueueInfo> = Vec::new();
        loop {
            let query = Query::AllQueues { after: all.last().map(|queue| queue.id), limit: limits::PAGE_QUEUES };
            let Answer::Queues(page) = self.node.state.answer(&query)? else { return Ok(all) };
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
        }
    }
}
