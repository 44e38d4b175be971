//! Works off the queues that feed sagas with events.
//!
//! It sleeps until `apply` says that such a queue has new messages. Then it proposes one `TakeEvents` after the other, until none
//! has a message that it may hand over. The queues take turns. A new leader begins with a look at each of them.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::command::{QueueRef, TakeEvents};
use ticketrail_core::reply::{Answered, EventsTaken};
use ticketrail_core::{Command, Fault, limits};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::leader::leadership::{LedTerm, in_each_term};
use crate::leader::proposal_queue::{PendingRequest, ProposalQueue, RequestOutcome};
use crate::raft::apply_hints::ApplyHints;
use crate::raft::consensus::AppliedState;
use crate::system::broken::Broken;
use crate::system::threads::BlockingWork;

/// The pause while limits or a full disk hold back all events, and after a proposal that has taken none.
const AGAIN: Duration = Duration::from_millis(50);
/// The most queues that one look reads before other tasks have their turn.
const LOOK_AT: usize = 256;

/// The task that takes events, in each term in which this node leads.
pub(crate) struct SagaEvents {
    pub(crate) led_term: watch::Receiver<Option<LedTerm>>,
    pub(crate) state: Arc<dyn AppliedState>,
    pub(crate) hints: Arc<ApplyHints>,
    pub(crate) queue: Arc<ProposalQueue>,
    pub(crate) broken: Arc<Broken>,
    pub(crate) work: BlockingWork,
    /// Whether the disks are nearly full.
    pub(crate) has_no_room: Arc<dyn Fn() -> bool + Send + Sync>,
}

/// What a queue has for its saga.
enum Backlog {
    /// Nothing, until `apply` says so.
    Empty,
    /// Messages that a limit holds back.
    HeldBack,
    /// Messages to take.
    Ready,
}

/// The queues that may have messages, each once, in the order of their turns.
#[derive(Default)]
struct Turns {
    order: VecDeque<QueueRef>,
    known: BTreeSet<QueueRef>,
}

impl Turns {
    fn extend(&mut self, queues: impl IntoIterator<Item = QueueRef>) {
        self.order.extend(queues.into_iter().filter(|queue| self.known.insert(queue.clone())));
    }

    fn pop(&mut self) -> Option<QueueRef> {
        self.order.pop_front().inspect(|queue| _ = self.known.remove(queue))
    }
}

impl SagaEvents {
    /// Runs until the node stops.
    pub(crate) async fn run(self, stop: watch::Receiver<bool>) {
        let task = &self;
        let lead = |term: LedTerm| task.hints.seal.while_unsealed(move || task.lead(term.clone()));
        in_each_term(self.led_term.clone(), stop, &self.broken, lead).await;
    }

    /// Takes events until the term ends. It returns only if the state is broken.
    async fn lead(&self, term: LedTerm) -> Result<(), Fault> {
        let mut turns = Turns::default();
        let state = self.state.clone();
        turns.extend(self.work.run(move || state.event_queues()).await?);
        loop {
            turns.extend(self.hints.take_event_queues());
            if turns.order.is_empty() {
                self.hints.events_ready().await;
                continue;
            }
            // Clients cannot start sagas now, and events must not fill what is left of the disk.
            let mut queues = if (self.has_no_room)() { Vec::new() } else { self.ready(&mut turns, &term).await? };
            if queues.is_empty() && turns.order.is_empty() {
                continue;
            }
            let has_taken = !queues.is_empty() && self.take(queues.clone()).await;
            // The first queue may have used up the command's share, so another one is first next time.
            let first = usize::from(!queues.is_empty());
            queues.rotate_left(first);
            turns.extend(queues);
            if !has_taken {
                tokio::select! {
                    () = self.hints.events_ready() => {}
                    () = sleep(AGAIN) => {}
                }
            }
        }
    }

    /// Takes the next queues with ready messages out of the turns. Those without any lose their place.
    async fn ready(&self, turns: &mut Turns, term: &LedTerm) -> Result<Vec<QueueRef>, Fault> {
        let mut ready = Vec::new();
        for looks in 1..=turns.order.len() {
            let Some(queue) = turns.pop() else { break };
            match self.backlog(&queue, term)? {
                Backlog::Empty => {}
                Backlog::HeldBack => turns.extend([queue]),
                Backlog::Ready => ready.push(queue),
            }
            if ready.len() == limits::RECEIVE_QUEUES {
                break;
            }
            if looks.is_multiple_of(LOOK_AT) {
                tokio::task::yield_now().await;
            }
        }
        Ok(ready)
    }

    fn backlog(&self, queue: &QueueRef, term: &LedTerm) -> Result<Backlog, Fault> {
        let info = self.state.queue(queue)?;
        let info = info.filter(|info| !info.feeds_saga.is_empty() && info.paused.is_none() && info.stats.ready > 0);
        let Some(info) = info else { return Ok(Backlog::Empty) };
        if !info.is_limited() {
            return Ok(Backlog::Ready);
        }
        let now = self.state.limits(queue, term.leader.term, term.clock.stamp())?;
        Ok(if now.is_some_and(|now| TakeEvents::has_room(&now.limits)) { Backlog::Ready } else { Backlog::HeldBack })
    }

    /// Proposes a `TakeEvents`. Returns whether it is known to have taken a message.
    async fn take(&self, queues: Vec<QueueRef>) -> bool {
        let (pending, waiting) = PendingRequest::own(Command::TakeEvents(TakeEvents { queues }));
        self.queue.push_own(vec![pending]);
        let Ok(RequestOutcome::Replied { reply, .. }) = waiting.outcome.await else { return false };
        matches!(reply.answered, Some(Answered::EventsTaken(taken)) if taken != EventsTaken::default())
    }
}
