//! Queues: their settings, pauses and counters.

pub(crate) mod kinds;
pub(crate) mod table;

use ticketrail_core::command::{Pause, QueueSettings};
use ticketrail_core::limits;
use ticketrail_core::query::{Clock, LimitKind, NamespaceInfo, QueueInfo, Stats};
use ticketrail_proto::v1;

use super::field::{self, duration_of_ms, timestamp_of_ms};
use crate::status::FieldError;

/// The suffix that makes a queue's name the default name of its dead-letter queue.
const DEAD_LETTER_SUFFIX: &str = ".dlq";

/// The settings in a create or an update.
pub(crate) fn settings(wire: v1::QueueSettings) -> Result<QueueSettings, FieldError> {
    let settings = table::from_wire(wire)?;
    if let (Some(base), Some(cap)) = (settings.backoff_base_ms, settings.backoff_cap_ms)
        && cap < base
    {
        let reason = format!("expected at least backoff_base, {base} ms, but got {cap} ms");
        return Err(FieldError::new("settings.backoff_cap", reason));
    }
    Ok(settings)
}

/// The settings that become the defaults of a namespace.
pub(crate) fn defaults(wire: Option<v1::QueueSettings>) -> Result<QueueSettings, FieldError> {
    let in_defaults = |mut error: FieldError| {
        if let Some(name) = error.field.strip_prefix("settings.") {
            error.field = format!("defaults.{name}");
        }
        error
    };
    let defaults = settings(wire.unwrap_or_default()).map_err(in_defaults)?;
    if defaults.dead_letter_queue.as_deref().is_some_and(|named| !named.is_empty()) {
        let reason = "expected none, since one queue can't be that of all, but one is named";
        return Err(FieldError::new("defaults.dead_letter_queue", reason));
    }
    Ok(defaults)
}

/// Converts messages per second to thousandths, rounded to the nearest.
pub(crate) fn rate_milli(field: &str, rate: f64) -> Result<u64, FieldError> {
    let most = limits::EXPECTED_RATE_MAX_MILLI / 1_000;
    let milli = rate * 1_000.0;
    if !(0.0..=limits::EXPECTED_RATE_MAX_MILLI as f64).contains(&milli) {
        let reason = format!("expected 0 to {most} messages per second, but got {rate}");
        return Err(FieldError::new(field, reason));
    }
    Ok(milli.round() as u64)
}

/// Converts thousandths of a message per second to messages per second.
pub(crate) fn rate(milli: u64) -> f64 {
    milli as f64 / 1_000.0
}

/// The settings in an update; at least one must be set.
pub(crate) fn changed_settings(wire: Option<v1::QueueSettings>) -> Result<QueueSettings, FieldError> {
    let settings = settings(wire.unwrap_or_default())?;
    if settings == QueueSettings::default() {
        return Err(FieldError::new("settings", "expected at least one setting to change, but got none"));
    }
    Ok(settings)
}

/// A pause.
pub(crate) fn pause(wire: Option<v1::Pause>) -> Result<Pause, FieldError> {
    let v1::Pause { reason, author, until } = wire.unwrap_or_default();
    let until_ms = match until {
        Some(until) => field::timestamp_ms("pause.until", &until)?,
        None => 0,
    };
    if until.is_some() && until_ms == 0 {
        return Err(FieldError::new("pause.until", "expected a time after 1970, or none, but got its first moment"));
    }
    Ok(Pause {
        reason: field::text("pause.reason", reason, limits::NOTE_BYTES)?,
        author: field::text("pause.author", author, limits::NOTE_BYTES)?,
        until_ms,
    })
}

/// The name of a queue's dead-letter queue.
pub(crate) fn dead_letter_queue(queue: &QueueInfo) -> String {
    match queue.settings.dead_letter_queue.as_deref() {
        Some(name) if !name.is_empty() => name.to_owned(),
        Some(_) | None => format!("{}{DEAD_LETTER_SUFFIX}", queue.name.name),
    }
}

/// A queue in protobuf, with `dead_letters` messages in its dead-letter queue. Ages are computed from `clock`.
pub(crate) fn queue_info(info: QueueInfo, dead_letters: u64, clock: &Clock) -> v1::QueueInfo {
    let QueueInfo { id, name, created_at, mut settings, paused, closed, limits, feeds_saga, stats } = info;
    // These are shown even if they were never set. Later settings stay absent until then: a client that sends the
    // settings back would otherwise need their format.
    settings.dependencies.get_or_insert_default();
    settings.max_hold_ms.get_or_insert_default();
    for number in [&mut settings.max_leased, &mut settings.dispatch_rate_milli, &mut settings.dispatch_burst] {
        number.get_or_insert_default();
    }
    // The keys of an empty queue have nothing free either, but hold nothing back.
    let is_held_by_keys = stats.offered() < stats.ready;
    let limits = limits.into_iter().filter(|limit| limit.kind != LimitKind::Keys || is_held_by_keys);
    v1::QueueInfo {
        namespace: name.namespace,
        name: name.name,
        id: id.0,
        created_at: Some(timestamp_of_ms(created_at.0)),
        settings: Some(table::to_wire(settings)),
        pause: paused.map(pause_to_wire),
        closed,
        stats: Some(stats_to_wire(&stats, clock)),
        dead_letters,
        limits: limits.map(super::dependency::limit).collect(),
        feeds_saga,
        workers: None,
    }
}

/// The defaults of a namespace, in protobuf.
pub(crate) fn namespace_info(info: NamespaceInfo, configured: bool) -> v1::NamespaceInfo {
    let NamespaceInfo { name, defaults, auto_create } = info;
    v1::NamespaceInfo { name, defaults: Some(table::to_wire(defaults)), auto_create, configured }
}

/// A pause in protobuf.
pub(crate) fn pause_to_wire(pause: Pause) -> v1::Pause {
    let Pause { reason, author, until_ms } = pause;
    v1::Pause { reason, author, until: (until_ms > 0).then(|| timestamp_of_ms(until_ms)) }
}

fn stats_to_wire(stats: &Stats, clock: &Clock) -> v1::QueueStats {
    let Stats {
        ready,
        delayed,
        blocked,
        leased,
        bytes,
        enqueued,
        moved_in,
        acked,
        moved_out,
        expired_dropped,
        cancelled,
        purged,
        dropped,
        received,
        redelivered,
        failed,
        lease_expired,
        over_bound,
        duplicates,
        outcomes_dropped,
        redriven,
        dedup_ids,
        retained,
        groups_blocked,
        held,
        rate_milli,
        oldest_delayed_head_at,
        oldest_ready_at,
        keys,
    } = *stats;
    v1::QueueStats {
        ready,
        delayed,
        blocked,
        leased,
        bytes,
        enqueued,
        moved_in,
        acked,
        moved_out,
        expired_dropped,
        cancelled,
        purged,
        dropped,
        redriven,
        delivered: received,
        redelivered,
        failed,
        leases_expired: lease_expired,
        over_bound,
        oldest_ready_at: oldest_ready_at.map(|at| timestamp_of_ms(at.0)),
        oldest_ready_age: oldest_ready_at.map(|at| duration_of_ms(clock.cluster.since(at))),
        duplicates,
        outcomes_dropped,
        dedup_ids,
        outcomes: retained,
        groups_blocked,
        held,
        keys: keys.map(super::key::stats),
        rate: rate_milli.map(rate),
        oldest_delayed_head_at: oldest_delayed_head_at.map(|at| timestamp_of_ms(at.0)),
        oldest_delayed_head_age: oldest_delayed_head_at.map(|at| duration_of_ms(clock.cluster.since(at))),
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_core::command::QueueRef;
    use ticketrail_core::{QueueId, Timestamp};

    use super::*;

    fn seconds(seconds: i64) -> Option<prost_types::Duration> {
        Some(prost_types::Duration { seconds, nanos: 0 })
    }

    #[test]
    fn each_limit_of_the_settings_is_refused_by_field() {
        let none = v1::QueueSettings::default;
        let nanos = Some(prost_types::Duration { seconds: 0, nanos: 0 });
        let rows = [
            (v1::QueueSettings { lease: seconds(0), ..none() }, "settings.lease"),
            (v1::QueueSettings { lease: seconds(43_201), ..none() }, "settings.lease"),
            (v1::QueueSettings { max_attempts: Some(101), ..none() }, "settings.max_attempts"),
            (v1::QueueSettings { failure_window: seconds(-1), ..none() }, "settings.failure_window"),
            (v1::QueueSettings { failure_window: seconds(366 * 86_400 + 1), ..none() }, "settings.failure_window"),
            (v1::QueueSettings { backoff_base: nanos, ..none() }, "settings.backoff_base"),
            (v1::QueueSettings { backoff_base: seconds(86_401), ..none() }, "settings.backoff_base"),
            (v1::QueueSettings { backoff_cap: seconds(86_401), ..none() }, "settings.backoff_cap"),
            (v1::QueueSettings { backoff_base: seconds(5), backoff_cap: seconds(4), ..none() }, "settings.backoff_cap"),
            (v1::QueueSettings { dead_letter_queue: Some(".x".into()), ..none() }, "settings.dead_letter_queue"),
            (v1::QueueSettings { max_wait: seconds(366 * 86_400 + 1), ..none() }, "settings.max_wait"),
            (v1::QueueSettings { max_wait: seconds(-1), ..none() }, "settings.max_wait"),
            (v1::QueueSettings { expected_rate: Some(-0.1), ..none() }, "settings.expected_rate"),
            (v1::QueueSettings { expected_rate: Some(1_000_000.1), ..none() }, "settings.expected_rate"),
            (v1::QueueSettings { expected_rate: Some(f64::NAN), ..none() }, "settings.expected_rate"),
            (v1::QueueSettings { on_group_failure: 4, ..none() }, "settings.on_group_failure"),
            (v1::QueueSettings { on_expired: -1, ..none() }, "settings.on_expired"),
            (v1::QueueSettings { on_exhausted: 3, ..none() }, "settings.on_exhausted"),
            (v1::QueueSettings { shed: rules(&[(80, 5); 11]), ..none() }, "settings.shed.rules"),
            (v1::QueueSettings { shed: rules(&[(80, 5), (100, 5)]), ..none() }, "settings.shed.rules[1].above_percent"),
            (v1::QueueSettings { shed: rules(&[(80, 0)]), ..none() }, "settings.shed.rules[0].below_priority"),
            (v1::QueueSettings { shed: rules(&[(80, 10)]), ..none() }, "settings.shed.rules[0].below_priority"),
            (v1::QueueSettings { ttl: seconds(366 * 86_400 + 1), ..none() }, "settings.ttl"),
            (v1::QueueSettings { outcome_retention: seconds(7 * 86_400 + 1), ..none() }, "settings.outcome_retention"),
            (v1::QueueSettings { owner: Some("x".repeat(513)), ..none() }, "settings.owner"),
            (v1::QueueSettings { runbook_url: Some("x".repeat(513)), ..none() }, "settings.runbook_url"),
            (v1::QueueSettings { age_slo: seconds(366 * 86_400 + 1), ..none() }, "settings.age_slo"),
            (v1::QueueSettings { dedup_window: seconds(0), ..none() }, "settings.dedup_window"),
            (v1::QueueSettings { max_leased: Some(1_000_001), ..none() }, "settings.max_leased"),
            (v1::QueueSettings { dispatch_rate: Some(-1.0), ..none() }, "settings.dispatch_rate"),
            (v1::QueueSettings { dispatch_burst: Some(1_000_001), ..none() }, "settings.dispatch_burst"),
            (v1::QueueSettings { max_hold: seconds(366 * 86_400 + 1), ..none() }, "settings.max_hold"),
            (v1::QueueSettings { key_by: Some("seller".into()), ..none() }, "settings.key_by"),
            (v1::QueueSettings { key_max_leased: Some(1_000_001), ..none() }, "settings.key_max_leased"),
            (v1::QueueSettings { key_rate: Some(0.000_4), ..none() }, "settings.key_rate"),
            (v1::QueueSettings { key_burst: Some(1_000_001), ..none() }, "settings.key_burst"),
            (v1::QueueSettings { dependencies: names(&["a"; 5]), ..none() }, "settings.dependencies"),
            (v1::QueueSettings { dependencies: names(&["a", "a b"]), ..none() }, "settings.dependencies[1]"),
            (v1::QueueSettings { dependencies: names(&["a", "a"]), ..none() }, "settings.dependencies[1]"),
            (v1::QueueSettings { dedup_window: seconds(30 * 86_400 + 1), ..none() }, "settings.dedup_window"),
        ];
        for (wire, field) in rows {
            assert_eq!(settings(wire).unwrap_err().field, field);
        }
    }

    fn names(names: &[&str]) -> Option<v1::DependencyNames> {
        Some(v1::DependencyNames { names: names.iter().map(|name| (*name).to_owned()).collect() })
    }

    fn rules(rules: &[(u32, u32)]) -> Option<v1::Shed> {
        let rule = |(above_percent, below_priority): &(u32, u32)| v1::ShedRule {
            above_percent: *above_percent,
            below_priority: *below_priority,
        };
        Some(v1::Shed { rules: rules.iter().map(rule).collect() })
    }

    #[test]
    fn defaults_of_a_namespace_name_no_dead_letter_queue() {
        assert_eq!(defaults(None).unwrap(), QueueSettings::default());
        let named = v1::QueueSettings { dead_letter_queue: Some("morgue".into()), ..Default::default() };
        assert_eq!(defaults(Some(named)).unwrap_err().field, "defaults.dead_letter_queue");
        let short = v1::QueueSettings { lease: seconds(0), ..Default::default() };
        assert_eq!(defaults(Some(short)).unwrap_err().field, "defaults.lease");
    }

    #[test]
    fn an_update_changes_something() {
        assert_eq!(changed_settings(None).unwrap_err().field, "settings");
        let wire = v1::QueueSettings { max_depth: Some(0), ..Default::default() };
        assert_eq!(changed_settings(Some(wire)).unwrap().max_depth, Some(0));
        let wire = v1::QueueSettings { dead_letter_queue: Some(String::new()), ..Default::default() };
        assert_eq!(changed_settings(Some(wire)).unwrap().dead_letter_queue.as_deref(), Some(""));
    }

    #[test]
    fn a_pause_has_short_notes_and_a_sensible_end() {
        assert_eq!(pause(None).unwrap(), Pause::default());
        let note = |n: usize| "x".repeat(n);
        let wire = v1::Pause { reason: note(513), ..Default::default() };
        assert_eq!(pause(Some(wire)).unwrap_err().field, "pause.reason");
        let wire = v1::Pause { author: note(513), ..Default::default() };
        assert_eq!(pause(Some(wire)).unwrap_err().field, "pause.author");
        let until = |seconds| Some(prost_types::Timestamp { seconds, nanos: 0 });
        for odd in [-1, 0, i64::MAX] {
            let wire = v1::Pause { until: until(odd), ..Default::default() };
            assert_eq!(pause(Some(wire)).unwrap_err().field, "pause.until");
        }
        let wire = v1::Pause { reason: note(512), author: note(512), until: until(2) };
        assert_eq!(pause(Some(wire)).unwrap().until_ms, 2_000);
    }

    #[test]
    fn settings_come_back_as_they_went_in() {
        let wire = v1::QueueSettings {
            max_depth: Some(5),
            max_bytes: Some(6),
            lease: seconds(7),
            max_attempts: Some(8),
            failure_window: seconds(9),
            backoff_base: seconds(10),
            backoff_cap: seconds(11),
            dead_letter_queue: Some("dead".into()),
            max_wait: seconds(12),
            expected_rate: Some(2.125),
            on_group_failure: v1::OnGroupFailure::DeadLetterGroup.into(),
            shed: rules(&[(80, 5), (0, 9)]),
            ttl: seconds(13),
            outcome_retention: seconds(14),
            owner: Some("kitchen".into()),
            runbook_url: Some("https://example.com".into()),
            age_slo: seconds(15),
            dedup_window: seconds(16),
            on_expired: v1::OnExpired::DeadLetter.into(),
            on_exhausted: v1::OnExhausted::Drop.into(),
            dependencies: Some(v1::DependencyNames { names: vec!["payment-gateway".into()] }),
            max_leased: Some(17),
            dispatch_rate: Some(1.5),
            dispatch_burst: Some(18),
            max_hold: seconds(19),
            key_by: Some("header:seller".into()),
            key_max_leased: Some(20),
            key_rate: Some(0.001),
            key_burst: Some(21),
            key_max_depth: Some(22),
        };
        assert_eq!(table::to_wire(settings(wire.clone()).unwrap()), wire);
        let none = v1::QueueSettings::default();
        assert_eq!(table::to_wire(settings(none.clone()).unwrap()), none);
    }

    #[test]
    fn a_queue_shows_the_age_of_its_oldest_message_and_its_dead() {
        let mut info = QueueInfo {
            id: QueueId(3),
            name: QueueRef { namespace: "default".into(), name: "orders".into() },
            created_at: Timestamp(1_000),
            settings: QueueSettings::default(),
            paused: Some(Pause { reason: "r".into(), author: "a".into(), until_ms: 0 }),
            closed: true,
            limits: Vec::new(),
            feeds_saga: String::new(),
            stats: Stats {
                ready: 2,
                oldest_ready_at: Some(Timestamp(4_000)),
                oldest_delayed_head_at: Some(Timestamp(8_500)),
                rate_milli: Some(2_500),
                ..Default::default()
            },
        };
        assert_eq!(dead_letter_queue(&info), "orders.dlq");
        info.settings.dead_letter_queue = Some("dead".into());
        assert_eq!(dead_letter_queue(&info), "dead");
        let clock = Clock { cluster: Timestamp(9_500), ..Default::default() };
        let wire = queue_info(info, 7, &clock);
        assert_eq!((wire.dead_letters, wire.closed, wire.id), (7, true, 3));
        assert_eq!(wire.pause.unwrap().until, None);
        let stats = wire.stats.unwrap();
        assert_eq!(stats.oldest_ready_age, Some(prost_types::Duration { seconds: 5, nanos: 500_000_000 }));
        assert_eq!((stats.oldest_delayed_head_age, stats.rate), (seconds(1), Some(2.5)));
    }
}
