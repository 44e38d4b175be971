//! The order of a receive from the queues of sagas: undos, then the steps with the most steps before them. Other queues rank with first
//! steps, and keep the order in which the receive names them.
//!
//! A queue has the rank of the earliest step that was sent to it since it was empty. Later steps go to its returned lane, and share the
//! rank of the latest one. So a queue with only one step keeps its messages in the fresh lane, where they cost least.

use std::cmp::Reverse;

use crate::fault::Fault;
use crate::feature::Feature;
use crate::ids::QueueId;
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::queue::counters::QueueRecord;
use crate::queue::lanes::{LaneChoice, LaneKind};
use crate::queue::message::MessageRecord;
use crate::queue::receive::{self, Receive};
use crate::state::Txn;

/// The rank of an undo. That of a step is the number of steps before it.
pub(crate) const UNDO_RANK: u32 = u32::MAX;

/// Where a queue stands in this order.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct StepOrderRecord {
    /// The lowest rank that was sent to it; absent: no saga has used it.
    #[prost(uint32, optional, tag = "1")]
    lowest_rank: Option<u32>,
    /// The highest such rank.
    #[prost(uint32, tag = "2")]
    highest_rank: u32,
    /// Deliveries that went ahead of it since it last delivered.
    #[prost(uint64, tag = "3")]
    overtaken: u64,
    /// The same for its later steps.
    #[prost(uint64, tag = "4")]
    later_steps_overtaken: u64,
}

impl QueueRecord {
    /// Whether a message with a rank was ever sent to it.
    pub(crate) fn has_ranks(&self) -> bool {
        self.step_order.is_some_and(|order| order.lowest_rank.is_some())
    }

    /// Notes the rank of a message that becomes ready. Returns whether it is a later step.
    pub(crate) fn note_rank(&mut self, rank: u32) -> bool {
        let order = self.step_order.get_or_insert_default();
        let lowest = order.lowest_rank.unwrap_or(rank).min(rank);
        (order.lowest_rank, order.highest_rank) = (Some(lowest), order.highest_rank.max(rank));
        rank > lowest
    }
}

/// Gives a saga's new message its rank. Returns the lane that it joins.
pub(crate) fn admit(
    txn: &mut Txn<'_>,
    queue: QueueId,
    message: &mut MessageRecord,
    rank: u32,
) -> Result<LaneKind, Fault> {
    if !txn.header.has(Feature::LaterStepsFirst) || (is_planted(Bug::UndoAmongSteps) && rank == UNDO_RANK) {
        return Ok(LaneKind::Fresh);
    }
    let record = &mut txn.queue_mut(queue)?.record;
    // Definitions change. An undo does not reset the ranks, or it would stand among the steps that follow it.
    if record.ready == 0 && record.delayed == 0 && rank != UNDO_RANK {
        record.step_order = None;
        record.later_step_keys.clear();
    }
    message.rank = Some(rank);
    Ok(if record.note_rank(rank) { LaneKind::Returned } else { LaneKind::Fresh })
}

/// One visit of a receive to a queue.
#[derive(Clone, Copy)]
pub(crate) struct Visit {
    pub queue: QueueId,
    pub lanes: LaneChoice,
    /// The most messages that it takes.
    pub most: usize,
}

impl Visit {
    /// Takes all that the queue delivers, in its usual order.
    pub(crate) fn whole(queue: QueueId) -> Self {
        Self { queue, lanes: LaneChoice::InTurn, most: usize::MAX }
    }
}

/// Whether a receive from these queues has this order.
pub(crate) fn applies(txn: &mut Txn<'_>, command: &Receive, queues: &[QueueId]) -> Result<bool, Fault> {
    if !txn.header.has(Feature::AlwaysLaterStepsFirst) {
        return Ok(command.later_steps_first);
    }
    for &queue in queues {
        if txn.existing_queue(queue)?.record.has_ranks() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The visits to `queues`, in order. The receive names `named` queues, with those that do not exist.
pub(crate) fn plan(txn: &mut Txn<'_>, queues: &[QueueId], named: usize) -> Result<Vec<Visit>, Fault> {
    let patience = limits::OVERTAKEN_PER_QUEUE.saturating_mul(u64::try_from(named).unwrap_or(u64::MAX));
    let (mut starving, mut ranked) = (Vec::new(), Vec::new());
    let mut first_plain = None;
    for &queue in queues {
        if !receive::serves(txn, queue)? {
            continue;
        }
        let order = txn.existing_queue(queue)?.record.step_order.unwrap_or_default();
        if order.lowest_rank.is_none() && txn.header.has(Feature::AlwaysLaterStepsFirst) {
            if let Some(overtaken) = first_plain {
                // The sort is stable, so it stays behind that queue.
                ranked.push((Reverse((0, overtaken)), Visit::whole(queue)));
                continue;
            }
            first_plain = Some(order.overtaken);
        }
        let mut add = |rank: u32, overtaken: u64, lanes, lanes_if_starving| {
            ranked.push((Reverse((rank, overtaken)), Visit { lanes, ..Visit::whole(queue) }));
            if overtaken >= patience {
                starving.push((Reverse(overtaken), Visit { queue, lanes: lanes_if_starving, most: 1 }));
            }
        };
        if order.highest_rank > order.lowest_rank() {
            add(
                order.highest_rank,
                order.later_steps_overtaken,
                LaneChoice::OnlyLaterSteps,
                LaneChoice::OnlyLaterSteps,
            );
            add(order.lowest_rank(), order.overtaken, LaneChoice::InTurn, LaneChoice::EarlySteps);
        } else {
            add(order.lowest_rank(), order.overtaken, LaneChoice::InTurn, LaneChoice::InTurn);
        }
    }
    // Queues that wait for a shared limit may all be starving whenever it has room for one.
    if !is_planted(Bug::StarvingUnordered) {
        starving.sort_by_key(|(precedence, _)| *precedence);
    }
    ranked.sort_by_key(|(precedence, _)| *precedence);
    Ok(starving.into_iter().map(|(_, visit)| visit).chain(ranked.into_iter().map(|(_, visit)| visit)).collect())
}

/// Notes what a receive has got: `taken` has the count of each visit. A visit that got nothing was overtaken too, since
/// earlier ones may have used up a shared limit.
pub(crate) fn note(txn: &mut Txn<'_>, visits: &[Visit], taken: &[usize]) -> Result<(), Fault> {
    let delivered = u64::try_from(taken.iter().sum::<usize>()).unwrap_or(u64::MAX);
    // Backwards, because a starving queue has two visits, and the first counts.
    for (visit, count) in visits.iter().zip(taken).rev() {
        let before = txn.existing_queue(visit.queue)?.record.step_order.unwrap_or_default();
        let mut order = before;
        let overtaken = if visit.lanes == LaneChoice::OnlyLaterSteps {
            &mut order.later_steps_overtaken
        } else {
            &mut order.overtaken
        };
        *overtaken = if *count > 0 { 0 } else { overtaken.saturating_add(delivered) };
        if order != before {
            txn.queue_mut(visit.queue)?.record.step_order = Some(order);
        }
    }
    Ok(())
}
