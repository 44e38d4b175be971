//! The settings of a queue, one row each: its name in protobuf, its name in `core`, and its [kind](super::kinds).

use ticketrail_core::command::{OnExhausted, OnExpired, OnGroupFailure, QueueSettings};
use ticketrail_core::limits;
use ticketrail_proto::v1;

use super::kinds::{Choice, Count, Dependencies, Duration, KeyBy, Kind, Note, QueueName, Rate, RateLimit, ShedRules};
use crate::status::FieldError;

/// Both structs are built with all their fields, so a missing row does not compile.
macro_rules! settings {
    ($($wire:ident => $stored:ident: $kind:expr,)*) => {
        /// Converts settings, and checks each on its own.
        pub(super) fn from_wire(wire: v1::QueueSettings) -> Result<QueueSettings, FieldError> {
            Ok(QueueSettings { $($stored: $kind.read(concat!("settings.", stringify!($wire)), wire.$wire)?,)* })
        }

        /// Settings in protobuf.
        pub(super) fn to_wire(settings: QueueSettings) -> v1::QueueSettings {
            v1::QueueSettings { $($wire: $kind.write(settings.$stored),)* }
        }

        /// The settings that are set, each as `name=value`, in the order of the rows.
        pub(crate) fn describe(settings: &QueueSettings) -> Vec<String> {
            let values = [$((stringify!($wire), settings.$stored.as_ref().map(|value| $kind.describe(value))),)*];
            values.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", value?))).collect()
        }
    };
}

settings! {
    max_depth => max_depth: Count(u64::MAX, "messages"),
    max_bytes => max_bytes: Count(u64::MAX, "bytes"),
    lease => lease_ms: Duration(limits::LEASE_MIN_MS, limits::LEASE_MAX_MS),
    max_attempts => max_attempts: Count(limits::ATTEMPTS_MAX, "attempts"),
    failure_window => failure_window_ms: Duration(0, limits::FAILURE_WINDOW_MAX_MS),
    backoff_base => backoff_base_ms: Duration(1, limits::BACKOFF_MAX_MS),
    backoff_cap => backoff_cap_ms: Duration(1, limits::BACKOFF_MAX_MS),
    dead_letter_queue => dead_letter_queue: QueueName,
    max_wait => max_wait_ms: Duration(0, limits::MAX_WAIT_MAX_MS),
    expected_rate => expected_rate_milli: Rate,
    shed => shed: ShedRules,
    ttl => ttl_ms: Duration(0, limits::TTL_MAX_MS),
    outcome_retention => outcome_retention_ms: Duration(0, limits::OUTCOME_RETENTION_MAX_MS),
    owner => owner: Note,
    runbook_url => runbook_url: Note,
    age_slo => age_slo_ms: Duration(0, limits::MAX_WAIT_MAX_MS),
    dedup_window => dedup_window_ms: Duration(1_000, limits::DEDUP_WINDOW_MAX_MS),
    dependencies => dependencies: Dependencies,
    max_leased => max_leased: Count(limits::LEASED_MAX, "leases"),
    dispatch_rate => dispatch_rate_milli: Rate,
    dispatch_burst => dispatch_burst: Count(limits::BURST_MAX, "messages"),
    max_hold => max_hold_ms: Duration(0, limits::HOLD_MAX_MS),
    on_group_failure => on_group_failure: Choice(&[
        (v1::OnGroupFailure::Continue, OnGroupFailure::Continue),
        (v1::OnGroupFailure::Block, OnGroupFailure::Block),
        (v1::OnGroupFailure::DeadLetterGroup, OnGroupFailure::DeadLetterGroup),
    ]),
    on_expired => on_expired: Choice(&[
        (v1::OnExpired::Drop, OnExpired::Drop),
        (v1::OnExpired::DeadLetter, OnExpired::DeadLetter),
    ]),
    on_exhausted => on_exhausted: Choice(&[
        (v1::OnExhausted::DeadLetter, OnExhausted::DeadLetter),
        (v1::OnExhausted::Drop, OnExhausted::Drop),
    ]),
    key_by => key_by: KeyBy,
    key_max_leased => key_max_leased: Count(limits::LEASED_MAX, "leases"),
    key_rate => key_rate_milli: RateLimit,
    key_burst => key_burst: Count(limits::BURST_MAX, "messages"),
    key_max_depth => key_max_depth: Count(u64::MAX, "messages"),
}
