//! Dependencies: their settings, their breakers, and the limits that hold back a queue.

use ticketrail_core::command::{ByHand, DependencySettings};
use ticketrail_core::limits;
use ticketrail_core::query::{BreakerInfo, BreakerState, DeliveryLimit, DependencyInfo, LimitKind};
use ticketrail_proto::v1;

use super::field::{self, at_most, duration_of_ms, timestamp_of_ms};
use super::settings::{rate, rate_milli};
use crate::status::FieldError;

/// The settings of a dependency.
pub(crate) fn settings(wire: v1::DependencySettings) -> Result<DependencySettings, FieldError> {
    let v1::DependencySettings {
        max_leased,
        rate,
        burst,
        breaker_signals,
        breaker_window,
        breaker_pause,
        breaker_pause_cap,
        breaker_probes,
    } = wire;
    let duration = |name: &str, wire: Option<prost_types::Duration>, min_ms, max_ms| {
        wire.map(|wire| field::duration_ms(&format!("settings.{name}"), &wire, min_ms, max_ms)).transpose()
    };
    let (window_min, window_max) = (limits::BREAKER_WINDOW_MIN_MS, limits::BREAKER_WINDOW_MAX_MS);
    let (pause_min, pause_max) = (limits::BREAKER_PAUSE_MIN_MS, limits::BREAKER_PAUSE_MAX_MS);
    at_most("settings.max_leased", "leases", max_leased.unwrap_or_default(), limits::LEASED_MAX)?;
    at_most("settings.burst", "messages", burst.unwrap_or_default(), limits::BURST_MAX)?;
    at_most("settings.breaker_signals", "signals", breaker_signals.unwrap_or_default(), limits::BREAKER_SIGNALS_MAX)?;
    if let Some(probes) = breaker_probes.filter(|probes| !(1..=limits::BREAKER_PROBES_MAX).contains(probes)) {
        let reason = format!("expected 1 to {} probes, but got {probes}", limits::BREAKER_PROBES_MAX);
        return Err(FieldError::new("settings.breaker_probes", reason));
    }
    Ok(DependencySettings {
        max_leased,
        rate_milli: rate.map(|rate| rate_milli("settings.rate", rate)).transpose()?,
        burst,
        breaker_signals,
        breaker_window_ms: duration("breaker_window", breaker_window, window_min, window_max)?,
        breaker_pause_ms: duration("breaker_pause", breaker_pause, pause_min, pause_max)?,
        breaker_pause_cap_ms: duration("breaker_pause_cap", breaker_pause_cap, pause_min, pause_max)?,
        breaker_probes,
    })
}

/// Who changes a breaker, and why.
pub(crate) fn by_hand(reason: String, author: String) -> Result<ByHand, FieldError> {
    Ok(ByHand {
        reason: field::text("reason", reason, limits::NOTE_BYTES)?,
        author: field::text("author", author, limits::NOTE_BYTES)?,
    })
}

/// A dependency in protobuf.
pub(crate) fn dependency_info(info: DependencyInfo) -> v1::DependencyInfo {
    let DependencyInfo { name, settings, created_at, queues, queue_names, leased, breaker } = info;
    v1::DependencyInfo {
        namespace: name.namespace,
        name: name.name,
        settings: Some(settings_to_wire(settings)),
        created_at: Some(timestamp_of_ms(created_at.0)),
        queues,
        queue_names,
        leased,
        breaker: Some(breaker_to_wire(breaker)),
    }
}

fn settings_to_wire(settings: DependencySettings) -> v1::DependencySettings {
    let DependencySettings {
        max_leased,
        rate_milli,
        burst,
        breaker_signals,
        breaker_window_ms,
        breaker_pause_ms,
        breaker_pause_cap_ms,
        breaker_probes,
    } = settings;
    v1::DependencySettings {
        max_leased,
        rate: rate_milli.map(rate),
        burst,
        breaker_signals,
        breaker_window: breaker_window_ms.map(duration_of_ms),
        breaker_pause: breaker_pause_ms.map(duration_of_ms),
        breaker_pause_cap: breaker_pause_cap_ms.map(duration_of_ms),
        breaker_probes,
    }
}

fn state_to_wire(state: BreakerState) -> v1::BreakerState {
    match state {
        BreakerState::Closed => v1::BreakerState::Closed,
        BreakerState::Open => v1::BreakerState::Open,
        BreakerState::HalfOpen => v1::BreakerState::HalfOpen,
    }
}

fn breaker_to_wire(breaker: BreakerInfo) -> v1::Breaker {
    let BreakerInfo { state, since, probe_at, cause, by_hand, opened } = breaker;
    let (cause, by) = (cause.unwrap_or_default(), by_hand.clone().unwrap_or_default());
    v1::Breaker {
        state: state_to_wire(state).into(),
        since: since.map(|at| timestamp_of_ms(at.0)),
        next_probe_at: probe_at.map(|at| timestamp_of_ms(at.0)),
        code: cause.code,
        text: cause.text,
        by_hand: by_hand.is_some(),
        reason: by.reason,
        author: by.author,
        opened,
    }
}

/// What may hold back a queue, in protobuf.
pub(crate) fn limit(limit: DeliveryLimit) -> v1::DeliveryLimit {
    let DeliveryLimit { kind, dependency, dependency_id: _, free, breaker, since, more_at } = limit;
    let kind = match kind {
        LimitKind::Leases => v1::LimitKind::Leases,
        LimitKind::Rate => v1::LimitKind::Rate,
        LimitKind::Breaker => v1::LimitKind::Breaker,
        LimitKind::Keys => v1::LimitKind::Keys,
    };
    let time = |at: ticketrail_core::Timestamp| timestamp_of_ms(at.0);
    v1::DeliveryLimit {
        kind: kind.into(),
        dependency,
        free,
        since: since.map(time),
        more_at: more_at.map(time),
        breaker_state: breaker.map_or(v1::BreakerState::Unspecified, state_to_wire).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_of_the_settings_is_refused_by_field() {
        let none = v1::DependencySettings::default;
        let ms = |ms: i32| Some(prost_types::Duration { seconds: 0, nanos: ms * 1_000_000 });
        for (wire, field) in [
            (v1::DependencySettings { max_leased: Some(1_000_001), ..none() }, "max_leased"),
            (v1::DependencySettings { rate: Some(-1.0), ..none() }, "rate"),
            (v1::DependencySettings { burst: Some(1_000_001), ..none() }, "burst"),
            (v1::DependencySettings { breaker_signals: Some(10_001), ..none() }, "breaker_signals"),
            (v1::DependencySettings { breaker_window: ms(999), ..none() }, "breaker_window"),
            (v1::DependencySettings { breaker_pause: ms(99), ..none() }, "breaker_pause"),
            (v1::DependencySettings { breaker_pause_cap: ms(99), ..none() }, "breaker_pause_cap"),
            (v1::DependencySettings { breaker_probes: Some(0), ..none() }, "breaker_probes"),
        ] {
            assert_eq!(settings(wire).unwrap_err().field, format!("settings.{field}"));
        }
        assert_eq!(by_hand("x".repeat(513), String::new()).unwrap_err().field, "reason");
    }

    #[test]
    fn a_breaker_has_the_same_state_in_a_limit() {
        let held = DeliveryLimit {
            kind: LimitKind::Breaker,
            dependency: "payment-gateway".into(),
            dependency_id: 1,
            free: 0,
            breaker: Some(BreakerState::HalfOpen),
            since: None,
            more_at: None,
        };
        assert_eq!(limit(held.clone()).breaker_state(), v1::BreakerState::HalfOpen);
        let leases = DeliveryLimit { kind: LimitKind::Leases, breaker: None, ..held };
        assert_eq!(limit(leases).breaker_state(), v1::BreakerState::Unspecified);
    }

    #[test]
    fn settings_come_back_as_they_went() {
        let sent = DependencySettings {
            max_leased: Some(50),
            rate_milli: Some(2_500),
            burst: Some(10),
            breaker_signals: Some(3),
            breaker_window_ms: Some(60_000),
            breaker_pause_ms: Some(1_500),
            breaker_pause_cap_ms: Some(30_000),
            breaker_probes: Some(2),
        };
        assert_eq!(settings(settings_to_wire(sent)).unwrap(), sent);
    }
}
