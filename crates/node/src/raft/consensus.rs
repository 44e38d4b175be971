//! The interfaces through which the rest of the node uses Raft and the stores. They have no type parameters. So only `raft`
//! names openraft, and only the caller of `Node::start` names the stores.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use ticketrail_core::command::{AddRaftGroup, Commit, Fence, QueueRef};
use ticketrail_core::query::{Clock, Delivery, LeaseInfo, QueueInfo, QueueLimits, ScheduleInfo, StalledSagas};
use ticketrail_core::reply::Received;
use ticketrail_core::{
    Answer, DueTimers, Fault, Query, QueueId, Rejection, Reply, RequestId, Stamp, TimerKind, Timestamp, View,
};
use ticketrail_storage::log::{LeaderId, LogId};
use ticketrail_storage::state::{AnyCheckpoint, AnyState, StateError};

use crate::peer::members::Member;
use crate::raft::RaftStartError;
use crate::raft::budget::Budgeted;

/// This node's status in its Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct RaftStatus {
    /// Its role.
    pub(crate) role: Role,
    /// The newest term that it knows.
    pub(crate) term: u64,
    /// The leader's Raft id, if known.
    pub(crate) leader: Option<u64>,
    /// This node's own leadership, if it leads.
    pub(crate) leading: Option<LeaderId>,
}

/// A node's role in its Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Role {
    /// It receives the log and does not vote.
    Learner,
    /// It follows a leader, or waits for one.
    #[default]
    Follower,
    /// It asks for votes.
    Candidate,
    /// It leads.
    Leader,
    /// It is stopped.
    Stopped,
}

/// What happened to a proposed entry.
#[derive(Debug)]
pub(crate) enum ProposalResult {
    /// It is committed and applied.
    Applied { replies: Vec<Result<Reply, Rejection>> },
    /// It was never in the log: this node does not lead in that term, or its lease may have ended.
    NotLeader,
    /// It was never in the log: Raft has stopped.
    Stopped,
    /// It may be committed already, or may still be, or not.
    Unknown,
}

/// The future result of a proposed entry.
pub(crate) struct ProposalOutcome(pub(crate) BoxFuture<'static, ProposalResult>);

/// Why this node cannot confirm that it leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReadRefused {
    NotLeader { leader: Option<u64> },
    NoQuorum,
    Stopped,
}

/// A change of the membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MembershipChange {
    /// Adds a member without a vote, or changes a member's name or addresses.
    Set(u64, Member),
    /// Sets the voters. A voter that is not among them is removed from the group.
    Voters(BTreeSet<u64>),
    /// Removes members that have no vote.
    Remove(BTreeSet<u64>),
}

/// Why the membership was not changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MembershipChangeError {
    /// This node does not lead.
    #[error("this node is not the leader")]
    NotLeader,
    /// Another change is in progress, or this one is not possible now.
    #[error("{0}")]
    Refused(String),
    /// It may have been changed.
    #[error("its outcome is unknown")]
    Unknown,
}

/// How far the log is written, committed, covered by a snapshot, and purged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct LogMetrics {
    pub(crate) last_log: Option<u64>,
    pub(crate) committed: Option<u64>,
    pub(crate) snapshot: Option<u64>,
    pub(crate) purged: Option<u64>,
}

/// The Raft of one group.
pub(crate) trait Consensus: Send + Sync + 'static {
    /// Puts an encoded entry into the log if `leader` still leads. Returns as soon as the entry has its position in the
    /// log.
    fn propose(&self, leader: LeaderId, entry: Bytes) -> BoxFuture<'_, ProposalOutcome>;

    /// Confirms with a quorum that this node leads. Then waits until it has applied everything that was committed before
    /// the call.
    fn read_index(&self) -> BoxFuture<'_, Result<(), ReadRefused>>;

    /// How long ago a quorum last acknowledged this node as the leader. `None`: it does not lead, or was not acknowledged
    /// yet.
    fn acknowledged_ago(&self) -> Option<Duration>;

    /// How far the log is written, committed, covered by a snapshot, and purged.
    fn log_metrics(&self) -> LogMetrics;

    /// Payload bytes appended since the start.
    fn appended_bytes(&self) -> u64;

    /// Payload bytes in the log.
    fn held_bytes(&self) -> u64;

    /// Flushes the state in the background. openraft records that as a snapshot.
    fn take_snapshot(&self) -> BoxFuture<'_, ()>;

    /// Removes log entries up to and including `index`, as far as a snapshot covers them.
    fn purge(&self, index: u64) -> BoxFuture<'_, ()>;

    /// Stops Raft and waits until it has stopped.
    fn stop(&self) -> BoxFuture<'_, ()>;
}

/// The members of a group, and its leader.
pub(crate) trait Membership: Send + Sync + 'static {
    /// The index of the last entry in this node's log.
    fn last_log_index(&self) -> Option<u64>;

    /// The last entry that this node knows to be committed.
    fn committed_index(&self) -> Option<u64>;

    /// Up to which entry each member has the log on its disk. Only the leader knows; elsewhere this is empty.
    fn replicated(&self) -> BTreeMap<u64, Option<u64>>;

    /// Whether the newest membership is committed.
    fn membership_is_committed(&self) -> bool;

    /// Founds the group with these voters and starts an election. Does nothing if the log holds anything.
    fn found(&self, members: BTreeMap<u64, Member>) -> BoxFuture<'_, Result<(), RaftStartError>>;

    /// Puts an empty entry into the log and waits until it is committed. Returns its index, which no other entry ever has.
    fn mark(&self) -> BoxFuture<'_, Result<u64, MembershipChangeError>>;

    /// Changes the membership, and waits until the change is committed.
    fn change(&self, change: MembershipChange) -> BoxFuture<'_, Result<(), MembershipChangeError>>;

    /// Asks `node` to take over, until this node no longer leads. If the future is dropped before that, this node campaigns again.
    fn hand_over(&self, node: u64) -> BoxFuture<'_, ()>;

    /// Allows or forbids this node to start elections.
    fn allow_elections(&self, allowed: bool);
}

/// The applied state of one group.
pub(crate) trait AppliedState: Send + Sync + 'static {
    /// Answers a query from the state as it is now.
    fn answer(&self, query: &Query) -> Result<Answer, Fault>;

    /// When the leader must propose the next `Tick`.
    fn next_due(&self) -> Result<Option<Timestamp>, Fault>;

    /// When the next timer is due that belongs to no session.
    fn next_timer_of_data(&self) -> Result<Option<Timestamp>, Fault>;

    /// At most `limit` timers that are due, after the key `after`. Blocks.
    fn due_timers(&self, kind: TimerKind, after: &Bytes, limit: usize) -> Result<DueTimers, Fault>;

    /// When the leader must look at the first schedule.
    fn next_schedule(&self) -> Result<Option<Timestamp>, Fault>;

    /// When a cursor or the retention of a topic is due next.
    fn next_topic_job(&self, disk_low: bool) -> Result<Option<Timestamp>, Fault>;

    /// All queues that feed a saga with events. Blocks.
    fn event_queues(&self) -> Result<Vec<QueueRef>, Fault>;

    /// Whether this is one of them. The queue need not exist.
    fn feeds_saga(&self, queue: &QueueRef) -> Result<bool, Fault>;

    /// As [`ticketrail_core::next_message_bytes`].
    fn next_message_bytes(&self, queue: QueueId) -> Result<Option<u64>, Fault>;

    /// As [`ticketrail_core::ready_after`], if that is little work and needs no disk. Otherwise empty.
    fn ready_after(&self, _commit: &Commit) -> Vec<(QueueRef, u64)> {
        Vec::new()
    }

    /// The last applied entry.
    fn applied(&self) -> Option<LogId>;

    /// The last entry whose effects are flushed to disk.
    fn flushed(&self) -> Option<LogId>;

    /// Bytes written since the last flush.
    fn unflushed_bytes(&self) -> u64;

    /// Frees the memory of what was read. Blocks.
    fn empty_cache(&self);

    /// Flushes the state to disk. Blocks.
    fn flush(&self) -> Result<(), StateError>;

    /// Takes a checkpoint of the state as it is now. Blocks.
    fn checkpoint(&self) -> Result<AnyCheckpoint, StateError>;

    /// The clocks in the state.
    fn clock(&self) -> Result<Clock, Fault> {
        let answer = self.answer(&Query::Clock)?;
        if let Answer::Clock(clock) = answer { Ok(clock) } else { Err(mismatch("the clocks", &answer)) }
    }

    /// The Raft groups after the first, in their order. Only the first group's state lists them.
    fn added_groups(&self) -> Result<Vec<AddRaftGroup>, Fault> {
        let answer = self.answer(&Query::AddedRaftGroups)?;
        if let Answer::AddedRaftGroups(groups) = answer { Ok(groups) } else { Err(mismatch("Raft groups", &answer)) }
    }

    /// A queue by name.
    fn queue(&self, queue: &QueueRef) -> Result<Option<QueueInfo>, Fault> {
        let answer = self.answer(&Query::Queue(queue.clone()))?;
        if let Answer::Queue(info) = answer { Ok(info) } else { Err(mismatch("a queue", &answer)) }
    }

    /// A queue by id.
    fn queue_by_id(&self, queue: QueueId) -> Result<Option<QueueInfo>, Fault> {
        let answer = self.answer(&Query::QueueById(queue))?;
        if let Answer::Queue(info) = answer { Ok(info) } else { Err(mismatch("a queue", &answer)) }
    }

    /// What a receive would find in a queue that the leader of `term` proposes at `now`.
    fn limits(&self, queue: &QueueRef, term: u64, now: Stamp) -> Result<Option<QueueLimits>, Fault> {
        let answer = self.answer(&Query::Limits { queue: queue.clone(), term, now })?;
        if let Answer::Limits(limits) = answer { Ok(limits) } else { Err(mismatch("limits", &answer)) }
    }

    /// The messages of the given leases.
    fn deliveries(&self, received: Received) -> Result<Vec<Delivery>, Fault> {
        let answer = self.answer(&Query::Deliver(received))?;
        if let Answer::Deliveries(found) = answer { Ok(found) } else { Err(mismatch("deliveries", &answer)) }
    }

    /// Looks for stalled sagas among the next `limit` unfinished ones.
    fn stalled_sagas(&self, from: Bytes, limit: usize) -> Result<StalledSagas, Fault> {
        let answer = self.answer(&Query::StalledSagas { from, limit })?;
        if let Answer::StalledSagas(found) = answer { Ok(found) } else { Err(mismatch("stalled sagas", &answer)) }
    }

    /// Running leases, in the order of queue and sequence number.
    fn leases(&self, after: Option<(QueueId, u64)>, limit: usize) -> Result<Vec<LeaseInfo>, Fault> {
        let answer = self.answer(&Query::Leases { after, limit })?;
        if let Answer::Leases(leases) = answer { Ok(leases) } else { Err(mismatch("leases", &answer)) }
    }

    /// The schedules that are due at `now`, in the order in which they should fire.
    fn due_schedules(&self, now: Timestamp, limit: usize) -> Result<Vec<ScheduleInfo>, Fault> {
        let answer = self.answer(&Query::DueSchedules { now, limit })?;
        if let Answer::Schedules(found) = answer { Ok(found) } else { Err(mismatch("schedules", &answer)) }
    }

    /// Whether the outcome of a request is stored, or was stored and is forgotten by now.
    fn seen(&self, id: &RequestId) -> Result<bool, Fault> {
        let answer = self.answer(&match id.session {
            0 => Query::TokenSeen { high: id.token_high, low: id.token_low },
            session => Query::RequestSeen { session, seq: id.seq },
        })?;
        if let Answer::Seen(seen) = answer { Ok(seen) } else { Err(mismatch("whether a request was seen", &answer)) }
    }

    /// The rejection of a request with these fences, if the leader proposed it at `now`. `None`: they hold.
    fn lost_fence(&self, fences: &[Fence], now: Stamp) -> Result<Option<Rejection>, Fault> {
        let answer = self.answer(&Query::Fences { fences: fences.to_vec(), now })?;
        if let Answer::Rejection(lost) = answer { Ok(lost) } else { Err(mismatch("a word on fences", &answer)) }
    }

    /// Whether a queue remembers a deduplication id.
    fn remembers(&self, queue: &QueueRef, dedup_id: &str) -> Result<bool, Fault> {
        let answer = self.answer(&Query::FirstMessage { queue: queue.clone(), dedup_id: dedup_id.to_owned() })?;
        let Answer::FirstMessage(first) = answer else { return Err(mismatch("a remembered message", &answer)) };
        Ok(first.is_some())
    }
}

impl AppliedState for AnyState {
    fn answer(&self, query: &Query) -> Result<Answer, Fault> {
        self.read(|view| ticketrail_core::answer(view, query))
    }

    fn next_due(&self) -> Result<Option<Timestamp>, Fault> {
        self.read(|view| ticketrail_core::next_due(view))
    }

    fn next_timer_of_data(&self) -> Result<Option<Timestamp>, Fault> {
        self.read(|view| ticketrail_core::next_timer_of_data(view))
    }

    fn due_timers(&self, kind: TimerKind, after: &Bytes, limit: usize) -> Result<DueTimers, Fault> {
        self.read(|view| ticketrail_core::due_timers(view, kind, after, limit))
    }

    fn next_schedule(&self) -> Result<Option<Timestamp>, Fault> {
        self.read(|view| ticketrail_core::next_schedule(view))
    }

    fn event_queues(&self) -> Result<Vec<QueueRef>, Fault> {
        self.read(|view| ticketrail_core::event_queues(view))
    }

    fn feeds_saga(&self, queue: &QueueRef) -> Result<bool, Fault> {
        self.read(|view| ticketrail_core::feeds_saga(view, queue))
    }

    fn next_message_bytes(&self, queue: QueueId) -> Result<Option<u64>, Fault> {
        self.read(|view| ticketrail_core::next_message_bytes(view, queue))
    }

    fn next_topic_job(&self, disk_low: bool) -> Result<Option<Timestamp>, Fault> {
        self.read(|view| ticketrail_core::next_topic_job(view, disk_low))
    }

    fn ready_after(&self, commit: &Commit) -> Vec<(QueueRef, u64)> {
        let forecast = |view: &dyn View| ticketrail_core::ready_after(view, commit).ok();
        self.read_from_memory(|view| Budgeted::run(view, forecast)?).unwrap_or_default()
    }

    fn applied(&self) -> Option<LogId> {
        AnyState::applied(self).last
    }

    fn flushed(&self) -> Option<LogId> {
        AnyState::flushed(self).last
    }

    fn unflushed_bytes(&self) -> u64 {
        AnyState::unflushed_bytes(self)
    }

    fn empty_cache(&self) {
        AnyState::empty_cache(self);
    }

    fn flush(&self) -> Result<(), StateError> {
        AnyState::flush(self).map(drop)
    }

    fn checkpoint(&self) -> Result<AnyCheckpoint, StateError> {
        AnyState::checkpoint(self)
    }
}

/// The state has answered another query than it was asked. That is a bug, and is reported as a broken replica.
fn mismatch(expected: &'static str, answer: &Answer) -> Fault {
    let found = match answer {
        Answer::Clock(_) => "clocks",
        Answer::AddedRaftGroups(_) => "Raft groups",
        Answer::Locker(_) => "a locker",
        Answer::Queues(_) => "queues",
        Answer::Queue(_) => "a queue",
        Answer::Messages(_) => "messages",
        Answer::Message(_) => "a message",
        Answer::Keys(_) => "keys",
        Answer::Causes(_) => "causes of dead letters",
        Answer::Redrives(_) => "redrives",
        Answer::RedriveCount(_) => "the count of a redrive",
        Answer::Deliveries(_) => "deliveries",
        Answer::Leases(_) => "leases",
        Answer::Outcome(_) => "an outcome",
        Answer::Namespaces(_) => "namespaces",
        Answer::Topic(_) => "a topic",
        Answer::Topics(_) => "topics",
        Answer::Events(_) => "kept events",
        Answer::ReplayCount(_) => "the count of a replay",
        Answer::Migration(_) => "the dry run of a migration",
        Answer::Schedules(_) => "schedules",
        Answer::Dependencies(_) => "dependencies",
        Answer::Limits(_) => "limits of a queue",
        Answer::FirstMessage(_) => "a remembered message",
        Answer::Findings(_) => "what a search finds",
        Answer::Rejection(_) => "whether a command would be rejected",
        Answer::Rejections(_) => "which commands would be rejected",
        Answer::Seen(_) => "whether a request was seen",
        Answer::Saga(_) => "a saga",
        Answer::Sagas(_) => "sagas",
        Answer::SagaItems(_) => "items of a saga",
        Answer::StalledSagas(_) => "stalled sagas",
        Answer::SagaStatuses(_) => "sagas by status",
        Answer::SagaDefinitions(_) => "definitions of sagas",
        Answer::Singletons(_) => "singletons",
        Answer::NamespacesInUse(_) => "the namespaces in use",
        Answer::Counted(_) => "how many things there are",
        Answer::AuditRecords(_) => "records of the audit log",
    };
    Fault::Broken { expected, key: String::new(), found: format!("the answer was {found}") }
}
