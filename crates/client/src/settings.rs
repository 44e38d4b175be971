//! A queue's settings.

use std::time::Duration;

use ticketrail_proto::v1;

use crate::wire;

/// Defines [`QueueConfig`] from one row for each setting: its field, its method, and its way to the wire and back.
macro_rules! settings {
    ($($(#[$doc:meta])* $name:ident: $type:ident $(<$item:ident>)?,)*) => {
        /// The settings of a queue. An absent setting has its default when a queue is created, and stays as it is in an update.
        /// Each setting has a field, and a method that sets it.
        ///
        /// ```
        /// # use ticketrail_client::QueueConfig;
        /// let config = QueueConfig::default().max_depth(2_400).owner("kitchen");
        /// assert_eq!((config.max_depth, config.lease), (Some(2_400), None));
        /// ```
        #[derive(Debug, Clone, Default, PartialEq)]
        #[non_exhaustive]
        pub struct QueueConfig {
            $($(#[$doc])* pub $name: Option<$type $(<$item>)?>,)*
        }

        impl QueueConfig {
            $(
                $(#[$doc])*
                #[must_use]
                pub fn $name(mut self, value: argument!($type $(<$item>)?)) -> Self {
                    self.$name = Some(value.into());
                    self
                }
            )*

            pub(crate) fn into_wire(self) -> v1::QueueSettings {
                v1::QueueSettings { $($name: OnWire::into_wire(self.$name),)* }
            }

            pub(crate) fn from_wire(settings: v1::QueueSettings) -> Self {
                Self { $($name: OnWire::from_wire(settings.$name),)* }
            }
        }
    };
}

/// What the method of a setting takes.
macro_rules! argument {
    (String) => { impl Into<String> };
    ($type:ty) => { $type };
}

settings! {
    /// The maximum number of messages, in all states together; 0: no limit. Default 1,000,000.
    max_depth: u64,
    /// The maximum size of all messages, in bytes; 0: no limit. Default 0.
    max_bytes: u64,
    /// The lease, unless the receive sets one. 1 s to 12 h. Default 60 s.
    lease: Duration,
    /// A message is dead-lettered after this many failures, 1 to 100; 0: no limit. Default 20:
    /// with the default backoff, a message is tried for one to two hours.
    max_attempts: u32,
    /// The period after which the count of failures starts again, 1 s to 366 days. It opens with the first failure, and time in
    /// backoff does not count. Zero: none, which is the default.
    failure_window: Duration,
    /// The base of the backoff, 1 ms to 1 day. Default 1 s.
    backoff_base: Duration,
    /// The longest backoff, up to 1 day; not less than the base. Default 10 min.
    backoff_cap: Duration,
    /// The dead-letter queue, in the same namespace; empty: `<queue>.dlq`.
    dead_letter_queue: String,
    /// The longest wait for a worker, up to 366 days. A message that would wait longer, at the rate of the queue's
    /// workers, is refused. Zero: no limit. Default zero.
    max_wait: Duration,
    /// How many messages a second the workers finish: up to 1,000,000, with three decimals. Used for `max_wait` until
    /// the rate has been measured. 0: unknown. Default 0.
    expected_rate: f64,
    /// What happens to a group when its first message is dead-lettered. Default: the group waits for the dead letter.
    on_group_failure: OnGroupFailure,
    /// Which messages are refused first as the queue fills up, at most 10 rules. Default: none.
    shed: Vec<ShedRule>,
    /// The time to live of messages that do not set one, up to 366 days. Zero: they do not expire. Default zero.
    ttl: Duration,
    /// How long the outcome of an ack can be read, up to 7 days. Zero: not at all. Default zero.
    outcome_retention: Duration,
    /// The owner of the queue, shown with its alarms; at most 512 bytes.
    owner: String,
    /// What to do when the queue alarms, shown with its alarms; at most 512 bytes.
    runbook_url: String,
    /// The goal for the age of the oldest ready message, up to 366 days. An older one alarms. Zero: no goal. Default zero.
    age_slo: Duration,
    /// How long a dedup id is remembered, at least: 1 s to 30 days. Default 1 h.
    dedup_window: Duration,
    /// What happens to expired messages. Default: they are dropped.
    on_expired: OnExpired,
    /// What happens to messages whose attempts are used up. Default: they are dead-lettered.
    on_exhausted: OnExhausted,
    /// What the work on its messages needs: up to 4 dependencies of its namespace, which must exist. See
    /// [`Client::dependency`](crate::Client::dependency). Default: none.
    dependencies: Vec<String>,
    /// The maximum number of leases at one time, up to 1,000,000; 0: no limit. Default 0.
    max_leased: u64,
    /// How many messages a second may be leased: up to 1,000,000, with three decimals; 0: no limit. Default 0.
    dispatch_rate: f64,
    /// How many messages may be leased at once after a quiet time, up to 1,000,000; 0: as many as `dispatch_rate` gives in a
    /// second. Default 0.
    dispatch_burst: u64,
    /// A message that is held for longer than this, because a dependency is unavailable, is ended as if its attempts were used
    /// up. Up to 366 days. Zero: never. Default zero.
    max_hold: Duration,
    /// Where a message's key is: `header:NAME`, `tag:NAME` or `group`. Keys take turns, and each has its own limits. Empty: new
    /// messages have no key. Not together with `max_wait`, or in a queue that feeds a saga. Default: empty.
    key_by: String,
    /// The maximum number of leases of one key at one time, up to 1,000,000; 0: no limit. Default 0.
    key_max_leased: u64,
    /// How many messages of one key may be leased per second: up to 1,000,000, with three decimals; 0: no limit. Default 0.
    key_rate: f64,
    /// How many messages of one key may be leased in one burst, up to 1,000,000; 0: one second's worth of `key_rate`. Default 0.
    key_burst: u64,
    /// The maximum number of messages of one key, in all states together; 0: as many as the queue has free. Default 0.
    key_max_depth: u64,
}

/// A setting that may be absent, and the field `W` that carries it.
trait OnWire<W> {
    fn into_wire(self) -> W;
    fn from_wire(wire: W) -> Self;
}

impl<T> OnWire<Option<T>> for Option<T> {
    fn into_wire(self) -> Self {
        self
    }

    fn from_wire(wire: Self) -> Self {
        wire
    }
}

impl OnWire<Option<prost_types::Duration>> for Option<Duration> {
    fn into_wire(self) -> Option<prost_types::Duration> {
        self.map(wire::to_duration)
    }

    fn from_wire(duration: Option<prost_types::Duration>) -> Self {
        duration.and_then(wire::duration)
    }
}

impl OnWire<Option<v1::DependencyNames>> for Option<Vec<String>> {
    fn into_wire(self) -> Option<v1::DependencyNames> {
        self.map(|names| v1::DependencyNames { names })
    }

    fn from_wire(dependencies: Option<v1::DependencyNames>) -> Self {
        dependencies.map(|dependencies| dependencies.names)
    }
}

impl OnWire<Option<v1::Shed>> for Option<Vec<ShedRule>> {
    fn into_wire(self) -> Option<v1::Shed> {
        let rule = |ShedRule { above_percent, below_priority }| v1::ShedRule { above_percent, below_priority };
        self.map(|rules| v1::Shed { rules: rules.into_iter().map(rule).collect() })
    }

    fn from_wire(shed: Option<v1::Shed>) -> Self {
        let rule = |v1::ShedRule { above_percent, below_priority }| ShedRule { above_percent, below_priority };
        shed.map(|shed| shed.rules.into_iter().map(rule).collect())
    }
}

/// An enum for a setting, with its names and its numbers on the wire.
macro_rules! choice {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)*
            /// A choice that this version does not know. Sending it changes nothing.
            Other,
        }

        impl $name {
            /// The choice's name.
            pub fn as_str(self) -> &'static str {
                match self {
                    $($name::$variant => $text,)*
                    $name::Other => "other",
                }
            }

            fn to_wire(self) -> i32 {
                match self {
                    $($name::$variant => v1::$name::$variant.into(),)*
                    $name::Other => v1::$name::Unspecified.into(),
                }
            }

            /// `None`: not set.
            fn from_wire(wire: i32) -> Option<Self> {
                match v1::$name::try_from(wire) {
                    Ok(v1::$name::Unspecified) => None,
                    $(Ok(v1::$name::$variant) => Some($name::$variant),)*
                    Err(_) => Some($name::Other),
                }
            }
        }

        impl OnWire<i32> for Option<$name> {
            fn into_wire(self) -> i32 {
                self.map_or(0, $name::to_wire)
            }

            fn from_wire(wire: i32) -> Self {
                $name::from_wire(wire)
            }
        }
    };
}

choice! {
    /// What happens to a group when its first message is dead-lettered because its attempts are used up or a worker
    /// rejected it.
    OnGroupFailure {
        /// The next message of the group can be received.
        Continue = "continue",
        /// The group waits until the dead letter is acked, cancelled or purged, or its queue is deleted.
        Block = "block",
        /// The waiting messages of the group are dead-lettered too, in their order.
        DeadLetterGroup = "dead_letter_group",
    }
}

choice! {
    /// What happens to expired messages.
    OnExpired {
        /// They are deleted, and counted as `expired_dropped`.
        Drop = "drop",
        /// They are dead-lettered.
        DeadLetter = "dead_letter",
    }
}

choice! {
    /// What happens to messages whose attempts are used up. A rejected message is always dead-lettered.
    OnExhausted {
        /// They are dead-lettered.
        DeadLetter = "dead_letter",
        /// They are deleted, and counted as `dropped`.
        Drop = "drop",
    }
}

/// While the queue is filled above a percentage of `max_depth`, messages below a priority are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShedRule {
    /// The percentage of `max_depth`, 0 to 99.
    pub above_percent: u32,
    /// Messages below this priority are refused, 1 to 9.
    pub below_priority: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_survive_the_wire() {
        let all = QueueConfig {
            max_depth: Some(1),
            max_bytes: Some(2),
            lease: Some(Duration::from_secs(3)),
            max_attempts: Some(4),
            failure_window: Some(Duration::from_secs(5)),
            backoff_base: Some(Duration::from_millis(6)),
            backoff_cap: Some(Duration::from_secs(7)),
            dead_letter_queue: Some("dead".to_owned()),
            max_wait: Some(Duration::from_secs(8)),
            expected_rate: Some(0.25),
            on_group_failure: Some(OnGroupFailure::DeadLetterGroup),
            shed: Some(vec![ShedRule { above_percent: 80, below_priority: 5 }]),
            ttl: Some(Duration::from_secs(9)),
            outcome_retention: Some(Duration::from_secs(10)),
            owner: Some("kitchen".to_owned()),
            runbook_url: Some("https://example.com/orders".to_owned()),
            age_slo: Some(Duration::from_secs(11)),
            dedup_window: Some(Duration::from_secs(12)),
            on_expired: Some(OnExpired::DeadLetter),
            on_exhausted: Some(OnExhausted::Drop),
            dependencies: Some(vec!["oven".to_owned()]),
            max_leased: Some(13),
            dispatch_rate: Some(1.5),
            dispatch_burst: Some(14),
            max_hold: Some(Duration::from_secs(15)),
            key_by: Some("header:seller".to_owned()),
            key_max_leased: Some(16),
            key_rate: Some(2.5),
            key_burst: Some(17),
            key_max_depth: Some(18),
        };
        for settings in [all, QueueConfig::default(), QueueConfig { shed: Some(vec![]), ..Default::default() }] {
            assert_eq!(QueueConfig::from_wire(settings.clone().into_wire()), settings);
        }
    }

    #[test]
    fn a_choice_of_a_newer_server_is_kept_apart() {
        assert_eq!(OnExpired::from_wire(99), Some(OnExpired::Other));
        assert_eq!(OnExpired::Other.to_wire(), 0);
        assert_eq!(OnGroupFailure::from_wire(0), None);
    }
}
