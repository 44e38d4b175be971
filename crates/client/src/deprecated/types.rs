//! Exhaustive types that have an open successor. A program may name all their fields, so they cannot get another.

#![allow(missing_docs, reason = "the successors describe the fields")]

use std::time::{Duration, SystemTime};

use ticketrail_proto::v1;

use crate::{
    DeliveryLimit, NamespaceDetails, OnExhausted, OnExpired, OnGroupFailure, Pause, QueueConfig, QueueCounters,
    ShedRule, wire,
};

/// Defines a struct, and its conversions from and to the open type that has the same fields and more.
macro_rules! frozen {
    ($(#[$attribute:meta])* $old:ident of $open:ident { $($field:ident: $type:ty,)* }) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, Default, PartialEq)]
        pub struct $old {
            $(pub $field: $type,)*
        }

        impl From<$open> for $old {
            fn from(open: $open) -> Self {
                Self { $($field: open.$field,)* }
            }
        }

        impl From<$old> for $open {
            fn from(old: $old) -> Self {
                let mut open = Self::default();
                $(open.$field = old.$field;)*
                open
            }
        }
    };
}

frozen! {
    /// The settings of a queue that 0.1.0 had. [`QueueConfig`] describes them, and has the later ones too.
    #[deprecated(note = "use `QueueConfig`")]
    QueueSettings of QueueConfig {
        max_depth: Option<u64>,
        max_bytes: Option<u64>,
        lease: Option<Duration>,
        max_attempts: Option<u32>,
        failure_window: Option<Duration>,
        backoff_base: Option<Duration>,
        backoff_cap: Option<Duration>,
        dead_letter_queue: Option<String>,
        max_wait: Option<Duration>,
        expected_rate: Option<f64>,
        on_group_failure: Option<OnGroupFailure>,
        shed: Option<Vec<ShedRule>>,
        ttl: Option<Duration>,
        outcome_retention: Option<Duration>,
        owner: Option<String>,
        runbook_url: Option<String>,
        age_slo: Option<Duration>,
        dedup_window: Option<Duration>,
        on_expired: Option<OnExpired>,
        on_exhausted: Option<OnExhausted>,
        dependencies: Option<Vec<String>>,
        max_leased: Option<u64>,
        dispatch_rate: Option<f64>,
        dispatch_burst: Option<u64>,
        max_hold: Option<Duration>,
    }
}

frozen! {
    /// The counters of a queue that 0.1.0 had. [`QueueCounters`] describes them, and has the later ones too.
    #[deprecated(note = "use `QueueCounters`")]
    QueueStats of QueueCounters {
        ready: u64,
        delayed: u64,
        blocked: u64,
        leased: u64,
        bytes: u64,
        enqueued: u64,
        moved_in: u64,
        acked: u64,
        moved_out: u64,
        expired_dropped: u64,
        cancelled: u64,
        purged: u64,
        dropped: u64,
        delivered: u64,
        redelivered: u64,
        failed: u64,
        leases_expired: u64,
        over_bound: u64,
        oldest_ready_at: Option<SystemTime>,
        oldest_ready_age: Option<Duration>,
        duplicates: u64,
        outcomes_dropped: u64,
        redriven: u64,
        dedup_ids: u64,
        outcomes: u64,
        groups_blocked: u64,
        held: u64,
        rate: Option<f64>,
        oldest_delayed_head_at: Option<SystemTime>,
        oldest_delayed_head_age: Option<Duration>,
    }
}

impl QueueStats {
    /// See [`QueueCounters::depth`].
    pub fn depth(&self) -> u64 {
        QueueCounters::from(self.clone()).depth()
    }

    /// See [`QueueCounters::finished`].
    pub fn finished(&self) -> u64 {
        QueueCounters::from(self.clone()).finished()
    }
}

/// A queue with its settings and counters. [`QueueDetails`](crate::QueueDetails) describes the fields.
#[derive(Debug, Clone, PartialEq)]
#[deprecated(note = "use `QueueDetails`")]
pub struct QueueInfo {
    pub namespace: String,
    pub name: String,
    pub id: u64,
    pub created_at: SystemTime,
    pub settings: QueueSettings,
    pub pause: Option<Pause>,
    pub closed: bool,
    pub stats: QueueStats,
    pub dead_letters: u64,
    pub limits: Vec<DeliveryLimit>,
}

impl QueueInfo {
    pub(crate) fn from_wire(queue: &v1::QueueInfo) -> Self {
        Self {
            namespace: queue.namespace.clone(),
            name: queue.name.clone(),
            id: queue.id,
            created_at: wire::some_time(queue.created_at),
            settings: QueueConfig::from_wire(queue.settings.clone().unwrap_or_default()).into(),
            pause: queue.pause.clone().map(Pause::from_wire),
            closed: queue.closed,
            stats: QueueCounters::from_wire(queue.stats.unwrap_or_default()).into(),
            dead_letters: queue.dead_letters,
            limits: queue.limits.iter().cloned().map(DeliveryLimit::from_wire).collect(),
        }
    }
}

/// A page of queues. [`QueueDetailsPage`](crate::QueueDetailsPage) describes the fields.
#[derive(Debug, Clone, PartialEq)]
#[deprecated(note = "use `QueueDetailsPage`")]
pub struct QueuePage {
    pub queues: Vec<QueueInfo>,
    pub next: Option<String>,
}

/// The defaults of a namespace. [`NamespaceDetails`] describes the fields.
#[derive(Debug, Clone, PartialEq)]
#[deprecated(note = "use `NamespaceDetails`")]
pub struct NamespaceInfo {
    pub name: String,
    pub defaults: QueueSettings,
    pub auto_create: bool,
    pub configured: bool,
}

impl From<NamespaceDetails> for NamespaceInfo {
    fn from(NamespaceDetails { name, defaults, auto_create, configured }: NamespaceDetails) -> Self {
        Self { name, defaults: defaults.into(), auto_create, configured }
    }
}
