//! A queue's counters, and where its lanes and groups begin.

use std::borrow::Cow;

use crate::ids::QueueId;
use crate::keys::{Builder, Key, Tag};
use crate::queue::credit::CreditRecord;
use crate::queue::key::counters::KeyCounters;
use crate::queue::lanes::LaneRecord;
use crate::queue::rate::RateRecord;
use crate::queue::step_order::StepOrderRecord;
use crate::topic::waiting::WaitingCursor;

/// A queue's counters. An entry that touches the queue writes them once.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct QueueRecord {
    /// The last sequence given.
    #[prost(uint64, tag = "1")]
    pub last_sequence: u64,
    // 2, 3, 5, 6: heads and counts of lanes in state format 1.
    /// The last number given in a returned lane.
    #[prost(uint64, tag = "4")]
    pub last_return: u64,
    /// Messages below this sequence are purged, unless they are leased.
    #[prost(uint64, tag = "7")]
    pub purged_below: u64,
    /// Ready now.
    #[prost(uint64, tag = "10")]
    pub ready: u64,
    /// Delayed now.
    #[prost(uint64, tag = "11")]
    pub delayed: u64,
    /// Blocked now.
    #[prost(uint64, tag = "12")]
    pub blocked: u64,
    /// Leased now.
    #[prost(uint64, tag = "13")]
    pub leased: u64,
    /// Bytes of all its messages.
    #[prost(uint64, tag = "14")]
    pub bytes: u64,
    /// Bytes of the leased messages.
    #[prost(uint64, tag = "15")]
    pub leased_bytes: u64,
    /// Messages ever enqueued.
    #[prost(uint64, tag = "20")]
    pub enqueued: u64,
    /// Messages ever moved here.
    #[prost(uint64, tag = "21")]
    pub moved_in: u64,
    /// Messages ever acked.
    #[prost(uint64, tag = "22")]
    pub acked: u64,
    /// Messages ever moved away.
    #[prost(uint64, tag = "23")]
    pub moved_out: u64,
    /// Expired messages ever dropped.
    #[prost(uint64, tag = "24")]
    pub expired_dropped: u64,
    /// Messages ever cancelled.
    #[prost(uint64, tag = "25")]
    pub cancelled: u64,
    /// Messages ever purged.
    #[prost(uint64, tag = "26")]
    pub purged: u64,
    /// Messages ever dropped: their attempts were used up, or they made room for a copy of an event.
    #[prost(uint64, tag = "27")]
    pub dropped: u64,
    /// Leases ever granted.
    #[prost(uint64, tag = "30")]
    pub received: u64,
    /// Leases ever granted on messages that had been leased before.
    #[prost(uint64, tag = "31")]
    pub redelivered: u64,
    /// Failures ever counted.
    #[prost(uint64, tag = "32")]
    pub failed: u64,
    /// Leases that ever expired.
    #[prost(uint64, tag = "33")]
    pub lease_expired: u64,
    /// Messages that were taken over a bound: dead letters, copies of events, and enqueues of commits that ack as many
    /// messages.
    #[prost(uint64, tag = "34")]
    pub over_bound: u64,
    /// Enqueues that ever found their dedup id remembered.
    #[prost(uint64, tag = "35")]
    pub duplicates: u64,
    /// Outcomes that were not kept because there were too many.
    #[prost(uint64, tag = "36")]
    pub outcomes_dropped: u64,
    /// Messages that ever came back from a dead-letter queue.
    #[prost(uint64, tag = "37")]
    pub redriven: u64,
    /// The lanes of each priority that was ever used, the highest first.
    #[prost(message, repeated, tag = "40")]
    pub lanes: Vec<LaneRecord>,
    /// The last position given in a group.
    #[prost(uint64, tag = "41")]
    pub last_position: u64,
    /// Positions below this are purged, unless their message is leased.
    #[prost(uint64, tag = "42")]
    pub positions_from: u64,
    /// The last number given to a delayed head.
    #[prost(uint64, tag = "43")]
    pub last_delayed_head: u64,
    /// Delayed heads below this number are purged.
    #[prost(uint64, tag = "44")]
    pub delayed_heads_from: u64,
    /// Groups that wait until a dead letter is gone.
    #[prost(uint64, tag = "45")]
    pub groups_blocked: u64,
    /// Dedup ids remembered.
    #[prost(uint64, tag = "46")]
    pub dedup_ids: u64,
    /// Outcomes kept.
    #[prost(uint64, tag = "47")]
    pub retained: u64,
    /// How fast its workers are.
    #[prost(message, optional, tag = "48")]
    pub rate: Option<RateRecord>,
    /// Codes under which its dead letters are counted.
    #[prost(uint64, tag = "50")]
    pub causes: u64,
    /// The number of the last redrive of its dead letters.
    #[prost(uint64, tag = "51")]
    pub last_redrive: u64,
    /// Whether that redrive is running.
    #[prost(bool, tag = "52")]
    pub redriving: bool,
    /// Leases that ever ended because a dependency was unavailable.
    #[prost(uint64, tag = "53")]
    pub held: u64,
    /// What its `dispatch_rate` has saved; absent: a whole burst.
    #[prost(message, optional, tag = "54")]
    pub credit: Option<CreditRecord>,
    /// The cursors that wait for it: at most one for each of its topics.
    #[prost(message, repeated, tag = "60")]
    pub waiting_cursors: Vec<WaitingCursor>,
    /// The sums over its keys; absent: it has never had one.
    #[prost(message, optional, boxed, tag = "61")]
    pub keys: Option<Box<KeyCounters>>,
    /// Its place among the queues of sagas.
    #[prost(message, optional, tag = "62")]
    pub step_order: Option<StepOrderRecord>,
    /// The keys whose [later steps](crate::queue::key::later_steps) go out of line.
    #[prost(string, repeated, tag = "63")]
    pub later_step_keys: Vec<String>,
    /// The [checks](crate::saga::proof) that sagas have open in it.
    #[prost(uint64, tag = "64")]
    pub checks: u64,
    /// Their bytes.
    #[prost(uint64, tag = "65")]
    pub check_bytes: u64,
}

pub(crate) fn queue_key(queue: QueueId) -> Key {
    Builder::new(Tag::QueueCounters).number(queue.0).0
}

impl QueueRecord {
    /// The record of a new queue.
    pub(crate) fn new() -> Self {
        Self { purged_below: 1, positions_from: 1, delayed_heads_from: 1, ..Self::default() }
    }

    /// The counters by which a saga's start is admitted. All checks of a restore come at once, and the lost starts must be resent
    /// before a worker answers any.
    pub(crate) fn without_checks(&self) -> Cow<'_, Self> {
        if self.checks == 0 {
            return Cow::Borrowed(self);
        }
        let mut record = Self { bytes: self.bytes.saturating_sub(self.check_bytes), ..self.clone() };
        let mut left = self.checks;
        for count in [&mut record.ready, &mut record.delayed, &mut record.leased] {
            let taken = left.min(*count);
            *count = count.saturating_sub(taken);
            left = left.saturating_sub(taken);
        }
        Cow::Owned(record)
    }

    /// Messages on the queue now.
    pub(crate) fn depth(&self) -> u64 {
        self.ready.saturating_add(self.delayed).saturating_add(self.blocked).saturating_add(self.leased)
    }
}
