//! All settings of a queue, in the order in which they are printed.
//!
//! A row has the help and the definition of the flag, the [kind] of its value, its label in `rail queue show`, and
//! those options of [`Setting`] that are true.

use std::time::Duration;

use clap::Args;
use ticketrail_client::QueueConfig;

use super::flags::{Exhausted, Expired, Flag, GroupFailure, Shedding, shed_rule};
use super::{Setting, kind};
use crate::parse;

macro_rules! settings {
    ($($(#[$flag:meta])* $name:ident: $many:ident<$type:ty> => $kind:ident, $label:literal $(, $option:ident)*;)*) => {
        /// The settings as flags. A flag that is not given is absent.
        #[derive(Debug, Args)]
        #[command(next_help_heading = "Settings")]
        pub(crate) struct SettingsArgs {
            $($(#[$flag])* $name: $many<$type>,)*
        }

        impl From<SettingsArgs> for QueueConfig {
            fn from(args: SettingsArgs) -> Self {
                let mut settings = Self::default();
                $(settings.$name = args.$name.given();)*
                settings
            }
        }

        /// All settings.
        pub(crate) static SETTINGS: &[Setting] = &[$(Setting {
            $($option: true,)*
            ..Setting {
                name: stringify!($name),
                label: $label,
                form: kind::$kind.form,
                zero_is_none: false,
                absent_until_set: false,
                hidden_until_set: false,
                get: |settings| settings.$name.as_ref().map(kind::$kind.write),
                get_json: |settings| settings.$name.as_ref().map(kind::$kind.json),
                set: |settings, value| {
                    settings.$name = Some((kind::$kind.read)(value)?);
                    Ok(())
                },
            }
        },)*];
    };
}

settings! {
    /// The maximum number of messages, in all states together; 0: no limit [default: 1000000]
    #[arg(long, value_name = "N")]
    max_depth: Option<u64> => COUNT, "max depth", zero_is_none;
    /// The maximum size of all messages, such as 64MiB; 0: no limit [default: 0]
    #[arg(long, value_parser = parse::size, value_name = "SIZE")]
    max_bytes: Option<u64> => SIZE, "max bytes", zero_is_none;
    /// Refuse messages that would wait longer than this for a worker; 0s: no limit [default: 0s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    max_wait: Option<Duration> => DURATION, "max wait", zero_is_none;
    /// The workers' throughput in messages per second, assumed until it has been measured; 0: unknown [default: 0]
    #[arg(long, value_name = "RATE")]
    expected_rate: Option<f64> => RATE, "expected rate";
    /// Above a percentage of max-depth, refuse messages below a priority, such as 80:5; repeatable; `none` removes all rules
    #[arg(long, value_parser = shed_rule, value_name = "PERCENT:PRIORITY")]
    shed: Vec<Shedding> => SHED_RULES, "shed";
    /// The lease, unless the receive sets one, 1s to 12h [default: 60s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    lease: Option<Duration> => DURATION, "lease";
    /// Dead-letter a message after this many failures, 1 to 100; 0: no limit [default: 20]
    #[arg(long, value_name = "N")]
    max_attempts: Option<u32> => ATTEMPTS, "max attempts", zero_is_none;
    /// Count only the failures within this time, not counting backoff; 0s: count all [default: 0s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    failure_window: Option<Duration> => DURATION, "failure window", zero_is_none;
    /// The base of the exponential backoff; the n-th delay is 50 to 100 % of base * 2^n [default: 1s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    backoff_base: Option<Duration> => DURATION, "backoff base";
    /// The longest backoff [default: 10m]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    backoff_cap: Option<Duration> => DURATION, "backoff cap";
    /// The dead-letter queue [default: QUEUE.dlq]
    #[arg(long, value_name = "QUEUE")]
    dead_letter_queue: Option<String> => TEXT, "dead letters to";
    /// What happens to messages that have exhausted their attempts [default: dead-letter]
    #[arg(long, value_enum)]
    on_exhausted: Option<Exhausted> => ON_EXHAUSTED, "when attempts are used up";
    /// What happens to a group when its first message is dead-lettered [default: block]
    #[arg(long, value_enum)]
    on_group_failure: Option<GroupFailure> => ON_GROUP_FAILURE, "when a group's head dies";
    /// The time to live of messages that do not set one; 0s: they do not expire [default: 0s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    ttl: Option<Duration> => DURATION, "time to live", zero_is_none;
    /// What happens to expired messages [default: drop]
    #[arg(long, value_enum)]
    on_expired: Option<Expired> => ON_EXPIRED, "when it is over";
    /// How long a dedup id is remembered, at least, 1s to 30d [default: 1h]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    dedup_window: Option<Duration> => DURATION, "dedup window";
    /// How long the outcomes of acked messages are kept, up to 7d; 0s: not kept [default: 0s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    outcome_retention: Option<Duration> => DURATION, "outcomes kept for", zero_is_none;
    /// An external service that its workers depend on, such as payment-gateway; repeatable, up to 4; `none` removes all
    #[arg(long = "dependency", value_name = "DEPENDENCY")]
    dependencies: Vec<String> => NAMES, "dependencies", zero_is_none, absent_until_set;
    /// The maximum number of messages leased at once; 0: no limit [default: 0]
    #[arg(long, value_name = "N")]
    max_leased: Option<u64> => COUNT, "max leased", zero_is_none, absent_until_set;
    /// The delivery rate limit, in messages per second; 0: no limit [default: 0]
    #[arg(long, value_name = "RATE")]
    dispatch_rate: Option<f64> => RATE, "dispatch rate", zero_is_none, absent_until_set;
    /// The burst size of the rate limit; 0: one second's worth of messages [default: 0]
    #[arg(long, value_name = "N")]
    dispatch_burst: Option<u64> => COUNT, "dispatch burst", absent_until_set;
    /// Give up on a message if a dependency is unavailable for this long; 0s: never [default: 0s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    max_hold: Option<Duration> => DURATION, "held at most", zero_is_none, absent_until_set;
    /// Where a message's key is: header:NAME, tag:NAME or group. Keys take turns, and each has its own limits; `none` turns keys off
    #[arg(long, value_parser = parse::text_or_none, value_name = "SOURCE")]
    key_by: Option<String> => TEXT, "key by", absent_until_set, hidden_until_set;
    /// The maximum number of messages of one key leased at once; 0: no limit [default: 0]
    #[arg(long, value_name = "N")]
    key_max_leased: Option<u64> => COUNT, "key max leased", zero_is_none, absent_until_set, hidden_until_set;
    /// The delivery rate limit of one key, in messages per second; 0: no limit [default: 0]
    #[arg(long, value_name = "RATE")]
    key_rate: Option<f64> => RATE, "key rate", zero_is_none, absent_until_set, hidden_until_set;
    /// The burst size of a key's rate limit; 0: one second's worth of messages [default: 0]
    #[arg(long, value_name = "N")]
    key_burst: Option<u64> => COUNT, "key burst", absent_until_set, hidden_until_set;
    /// The maximum number of messages of one key, in all states together; 0: no limit [default: 0]
    #[arg(long, value_name = "N")]
    key_max_depth: Option<u64> => COUNT, "key max depth", zero_is_none, absent_until_set, hidden_until_set;
    /// `rail check queue` alerts if the oldest ready message is older than this; 0s: no SLO [default: 0s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    age_slo: Option<Duration> => DURATION, "oldest at most", zero_is_none;
    /// The owner of the queue, shown with its alerts
    #[arg(long, value_name = "NAME")]
    owner: Option<String> => TEXT, "owner";
    /// A link to the queue's runbook, shown with its alerts
    #[arg(long, value_name = "URL")]
    runbook_url: Option<String> => TEXT, "runbook";
}
