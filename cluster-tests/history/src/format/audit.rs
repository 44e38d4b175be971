//! Lines of `audit.jsonl` and `chain-<node>.jsonl`: what a node's log holds and what came of it.

use serde::{Deserialize, Serialize};

use super::call::{EnqueuePart, NewTime, Settle, Target};
use super::keys::RuleChange;
use super::names::{Hash, MessageId, Position, QueueName, Rid, Token};
use super::reply::{CancelOutcome, EnqueueOutcome, Refusal, SettleOutcome, TimeOutcome};
use super::settings::Settings;

/// A request that was applied, in the order of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AuditLine {
    /// Where it stands.
    pub cp: Position,
    /// The entry's term.
    pub term: u64,
    /// The leader's stamp on the entry, in milliseconds since the Unix epoch.
    pub st: u64,
    /// For how many milliseconds of the term nothing could commit so far, as the entry says.
    #[serde(default, skip_serializing_if = "super::call::is_zero")]
    pub outage: u64,
    /// Cluster time with the entry, in milliseconds.
    pub ts: u64,
    /// The lease clock with the entry, in milliseconds.
    pub lc: u64,
    /// The request's id; absent for the system's own requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rid: Option<Rid>,
    /// `seen_below` of its id.
    #[serde(default, skip_serializing_if = "super::call::is_zero")]
    pub ab: u64,
    /// What it asks for.
    pub c: Command,
    /// What came of it.
    pub r: Applied,
    /// Where it was carried out first, if this is a repeat of a request that had an effect: `r` is the first outcome.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Position>,
    /// The queues that the entry has created, with their ids. Only in logs with work that is [`Command::Apart`]: such work uses up
    /// ids too, so the model cannot count them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub created: Vec<(QueueName, u64)>,
}

/// What stands in the log.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Command {
    /// Nothing: an entry without a request, which moves the clock alone.
    Nothing,
    /// Notes a change that no command makes, such as adding a member.
    Note,
    /// From now on, the cluster does what versions can that know this format of entries.
    Format {
        /// The format.
        f: u32,
    },
    /// Settlements, then cancels, then reschedules, then enqueues.
    Commit {
        /// The leases.
        s: Vec<Settle>,
        /// The messages to cancel.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        c: Vec<Target>,
        /// The messages to reschedule.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        t: Vec<NewTime>,
        /// The messages to enqueue.
        e: Vec<EnqueuePart>,
        /// Whether all or nothing.
        atomic: bool,
        /// Whether an enqueue makes a queue that is not there.
        auto: bool,
    },
    /// Publishes events, and nothing else.
    Publish {
        /// The copies that must come of them, as in a call.
        e: Vec<EnqueuePart>,
    },
    /// Makes or ends a topic or a subscription.
    Topic,
    /// Leases messages.
    Receive {
        /// The queue.
        q: QueueName,
        /// Further queues, in order of preference.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        then: Vec<QueueName>,
        /// How many at most.
        max: u32,
        /// How many bytes its answer may have; 0: 3.5 MiB.
        bytes: u64,
        /// How many of them its first message may take; 0: any number.
        #[serde(default, skip_serializing_if = "super::call::is_zero")]
        first: u64,
        /// The lease in milliseconds; 0: the queue's.
        lease: u64,
        /// Whether they are acked as they are received.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        auto: bool,
    },
    /// Ends leases that ran out.
    Expire {
        /// The leases.
        l: Vec<ExpiredLease>,
    },
    /// Fires what is due.
    Tick,
    /// Fires timers ahead of their turn.
    FireAhead {
        /// Those that were due, in their order: `[time, kind, queue id, lane, sequence]`. The kind is 1 to 5, or 16 for a key.
        t: Vec<(u64, u8, u64, u8, u64)>,
    },
    /// Gives the cluster its secret.
    Init,
    /// Opens or renews a session.
    Open {
        /// The session to renew; 0: a new one.
        renew: u64,
        /// The id drawn for the new one.
        #[serde(default, skip_serializing_if = "super::call::is_zero")]
        s: u64,
        /// On which share of all sessions it counts; absent: it is a node's own.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        share: Option<u32>,
    },
    /// Ends a session.
    End {
        /// Which.
        s: u64,
    },
    /// Makes a queue.
    Create {
        /// The queue.
        q: QueueName,
        /// What differs from the defaults.
        set: Settings,
    },
    /// Changes a queue.
    Update {
        /// The queue.
        q: QueueName,
        /// What changes.
        set: Settings,
    },
    /// Stops delivery.
    Pause {
        /// The queue.
        q: QueueName,
        /// Until when, on cluster time; 0: until it is resumed.
        until: u64,
    },
    /// Lets delivery go on.
    Resume {
        /// The queue.
        q: QueueName,
    },
    /// Refuses enqueues.
    Close {
        /// The queue.
        q: QueueName,
    },
    /// Admits enqueues.
    Reopen {
        /// The queue.
        q: QueueName,
    },
    /// Removes what is not leased.
    Purge {
        /// The queue.
        q: QueueName,
    },
    /// Removes a queue.
    Delete {
        /// The queue.
        q: QueueName,
    },
    /// Changes the rule of a key.
    PutKeyRule {
        /// The queue.
        q: QueueName,
        /// The key, and what changes.
        put: RuleChange,
    },
    /// Deletes the rule of a key.
    DeleteKeyRule {
        /// The queue.
        q: QueueName,
        /// The key.
        k: String,
    },
    /// Stores a namespace's defaults.
    SetNamespace {
        /// The namespace.
        ns: String,
        /// What differs from the built-in defaults, all of it; absent: as it was.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        set: Option<Settings>,
        /// Whether enqueues make queues; absent: as it was.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        auto: Option<bool>,
    },
    /// Takes a namespace's defaults back.
    DeleteNamespace {
        /// The namespace.
        ns: String,
    },
    /// Stores a schedule.
    PutSchedule {
        /// The schedule.
        s: QueueName,
        /// The planned time of its first run, on cluster time.
        next: u64,
    },
    /// Deletes, pauses or resumes a schedule, or starts a run by hand.
    Schedule {
        /// The schedule.
        s: QueueName,
    },
    /// Starts the runs that are due.
    Fire {
        /// The planned times.
        f: Vec<Planned>,
    },
    /// Acquires, renews or releases a singleton, or had a fence of one that was lost.
    Singleton,
    /// Work that the model does not know: that of sagas, and all in a namespace with a dependency.
    Apart,
}

/// A planned time of a schedule that has come, as the leader says.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Planned {
    /// The schedule; named as queues are.
    pub s: QueueName,
    /// The planned time, on cluster time in milliseconds.
    pub at: u64,
    /// The next one; 0: there is none.
    pub next: u64,
    /// How many runs, from this one on, come too late; 0: the run starts.
    #[serde(default, skip_serializing_if = "super::call::is_zero")]
    pub late: u64,
}

/// A lease that ran out, as the leader named it: `[queue id, sequence, log index of the grant]`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "(u64, u64, u64)", into = "(u64, u64, u64)")]
pub struct ExpiredLease {
    /// The queue's id.
    pub queue: u64,
    /// The message's sequence.
    pub sequence: u64,
    /// The log index of the grant.
    pub granted: u64,
}

impl From<(u64, u64, u64)> for ExpiredLease {
    fn from((queue, sequence, granted): (u64, u64, u64)) -> Self {
        Self { queue, sequence, granted }
    }
}

impl From<ExpiredLease> for (u64, u64, u64) {
    fn from(lease: ExpiredLease) -> Self {
        (lease.queue, lease.sequence, lease.granted)
    }
}

/// What came of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Applied {
    /// Nothing was asked.
    Nothing,
    /// The parts of a commit.
    Committed {
        /// What became of each lease.
        s: Vec<SettleOutcome>,
        /// What became of each cancel.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        c: Vec<CancelOutcome>,
        /// What became of each reschedule.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        t: Vec<TimeOutcome>,
        /// What became of each message.
        e: Vec<EnqueueOutcome>,
    },
    /// Events published.
    Published {
        /// The copies that were found, in order.
        e: Vec<EnqueueOutcome>,
    },
    /// A topic or a subscription is made, or is over.
    Topic,
    /// Leases granted.
    Granted {
        /// The leases, in order of delivery.
        g: Vec<Grant>,
    },
    /// Messages acked as they were received.
    Taken {
        /// The messages, in order of delivery; none where this is a repeat.
        d: Vec<TakenOut>,
    },
    /// Leases ended.
    Expired {
        /// Those that had really run out: the number in the command's list, from 0, and what became of the message.
        l: Vec<(u32, SettleOutcome)>,
    },
    /// Timers fired.
    Ticked {
        /// How many. A tick does not count those of keys.
        n: u32,
        /// Whether work is left for another tick.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        more: bool,
    },
    /// The cluster has a secret.
    Initialized {
        /// Whether it is this one.
        first: bool,
    },
    /// A session.
    Session {
        /// Its id.
        s: u64,
    },
    /// A session is over.
    Ended,
    /// A queue made or changed.
    Changed {
        /// Its id.
        q: u64,
    },
    /// Messages removed, or the rule of a key.
    Removed {
        /// How many.
        n: u64,
    },
    /// A namespace has defaults, or has them no more.
    Namespace,
    /// A schedule was changed, or one of its runs was started by hand.
    Scheduled,
    /// The change was noted.
    Noted,
    /// Planned times had their runs.
    Fired {
        /// How many: started, skipped and missed.
        n: u64,
    },
    /// A singleton was acquired, renewed or released.
    Singleton,
    /// Such work was done.
    Apart {
        /// Whether a repeat of the request gets this outcome.
        kept: bool,
        /// The id of the queue that it has created; 0: none.
        q: u64,
    },
    /// Nothing happened.
    Refused(Refusal),
}

impl Applied {
    /// The messages given to a receiver, leased or taken: the queue's id, the sequence there, the receive count.
    pub fn given(&self) -> impl Iterator<Item = (u64, u64, u32)> + '_ {
        let (g, d): (&[Grant], &[TakenOut]) = match self {
            Applied::Granted { g } => (g, &[]),
            Applied::Taken { d } => (&[], d),
            Applied::Nothing
            | Applied::Committed { .. }
            | Applied::Expired { .. }
            | Applied::Ticked { .. }
            | Applied::Initialized { .. }
            | Applied::Session { .. }
            | Applied::Ended
            | Applied::Changed { .. }
            | Applied::Removed { .. }
            | Applied::Namespace
            | Applied::Published { .. }
            | Applied::Topic
            | Applied::Scheduled
            | Applied::Noted
            | Applied::Singleton
            | Applied::Fired { .. }
            | Applied::Apart { .. }
            | Applied::Refused(_) => (&[], &[]),
        };
        let leased = g.iter().map(|grant| (grant.q, grant.seq, grant.rc));
        leased.chain(d.iter().map(|taken| (taken.q, taken.seq, taken.rc)))
    }
}

/// A lease granted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Grant {
    /// The queue's id.
    pub q: u64,
    /// The message's sequence there.
    pub seq: u64,
    /// The message's id, and the lease's token; absent where the lease did not outlive its entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tok: Option<(MessageId, Token)>,
    /// Leases ever granted on it in this queue, this one included.
    pub rc: u32,
    /// Failures counted in its window.
    #[serde(default)]
    pub f: u32,
    /// The lease's end on the lease clock, in milliseconds.
    pub end: u64,
}

/// A message acked as it was received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TakenOut {
    /// The queue's id.
    pub q: u64,
    /// The message's sequence there.
    pub seq: u64,
    /// Its id.
    pub id: MessageId,
    /// Leases ever granted on it in this queue, this delivery included.
    pub rc: u32,
    /// Failures counted in its window.
    #[serde(default)]
    pub f: u32,
}

/// The rolling hash over a node's log and writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChainLine {
    /// Up to and with the entry at this index.
    pub index: u64,
    /// The hash.
    pub hash: Hash,
}
