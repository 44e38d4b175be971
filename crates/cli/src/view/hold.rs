//! How it is printed that something holds messages back.

use serde::Serialize;
use ticketrail_client::command_line::key_text;
use ticketrail_client::{
    BreakerState, DeliveryLimit, HeldBy, KeyHold, KeyHoldReason, LimitKind, QueueCounters, QueueInfo,
};

use crate::output::timestamp;

/// What may hold back the ready messages of a queue.
#[derive(Debug, Serialize)]
pub struct LimitView {
    kind: &'static str,
    dependency: Option<String>,
    free: u64,
    /// The state of a breaker.
    breaker: Option<&'static str>,
    since: Option<String>,
    more_at: Option<String>,
    #[serde(skip)]
    text: String,
}

impl LimitView {
    fn new(limit: DeliveryLimit) -> Self {
        Self {
            text: limit_text(&limit),
            kind: limit.kind.as_str(),
            dependency: Some(limit.dependency).filter(|dependency| !dependency.is_empty()),
            free: limit.free,
            breaker: limit.breaker.map(BreakerState::as_str),
            since: limit.since.map(timestamp),
            more_at: limit.more_at.map(timestamp),
        }
    }
}

/// The limits of a queue, with that of its keys while they hold a message.
pub fn limits(queue: &QueueInfo) -> Vec<LimitView> {
    let keys = keys_text(&queue.stats).map(|text| LimitView {
        kind: "keys",
        dependency: None,
        free: queue.stats.offered(),
        breaker: None,
        since: None,
        more_at: None,
        text,
    });
    queue.limits.iter().cloned().map(LimitView::new).chain(keys).collect()
}

/// How many ready messages are held by their keys. `None`: none is.
pub fn keys_text(stats: &QueueCounters) -> Option<String> {
    let held = stats.keys.map(|keys| keys.held_messages).filter(|held| *held > 0)?;
    let how_many = if stats.is_held_by_keys() { "all".to_owned() } else { held.to_string() };
    Some(format!("{how_many} ready messages are held by their keys"))
}

/// What a limit without room waits for, such as `payment-gateway is open since …, next probe …`.
pub fn limit_text(limit: &DeliveryLimit) -> String {
    let DeliveryLimit { kind, dependency, free, breaker, since, more_at } = limit;
    let whose = if dependency.is_empty() { "the queue" } else { dependency };
    match (kind, more_at.map(timestamp)) {
        (LimitKind::Breaker, more_at) => {
            let since = since.map_or_else(String::new, |since| format!(" since {}", timestamp(since)));
            let state = breaker.unwrap_or(BreakerState::Open);
            let next = match (state, more_at) {
                (BreakerState::HalfOpen, _) if *free > 0 => "a probe can go".to_owned(),
                (BreakerState::HalfOpen, _) => "its probe is with a worker".to_owned(),
                (_, Some(at)) => format!("next probe {at}"),
                (_, None) => "closed by hand only".to_owned(),
            };
            format!("{whose} is {}{since}, {next}", state.as_str())
        }
        (LimitKind::Leases, _) => format!("{whose} has as many leases as max_leased allows"),
        (LimitKind::Rate, Some(at)) => format!("{whose} has used up its rate until {at}"),
        (LimitKind::Rate | LimitKind::Other, _) => format!("{whose} has reached a limit"),
    }
}

/// Why a queue delivers nothing now, whatever is ready. `None`: it delivers.
pub fn held_back(queue: &QueueInfo) -> Option<String> {
    if let Some(pause) = &queue.pause {
        return Some(format!("paused by {}: {}", pause.author, pause.reason));
    }
    held_by(&limits(queue))
}

/// Why no worker gets a message, as it is printed.
#[derive(Debug, Serialize)]
pub struct HeldByView {
    /// `pause`, `leases`, `rate`, `breaker`, `group`, `key` or `other`.
    reason: &'static str,
    /// The dependency that holds it; `None`: none does.
    dependency: Option<String>,
    /// The first message of its group.
    message: Option<String>,
    /// The same for people.
    pub text: String,
    /// What holds its key.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_hold: Option<HoldView>,
}

impl HeldByView {
    /// The view of what holds a message.
    pub fn new(held_by: &HeldBy) -> Self {
        let view = |reason, text| Self { reason, dependency: None, message: None, text, key_hold: None };
        match held_by {
            HeldBy::Pause(pause) => view("pause", format!("the queue is paused by {}: {}", pause.author, pause.reason)),
            HeldBy::Limit(limit) => {
                let dependency = Some(limit.dependency.clone()).filter(|dependency| !dependency.is_empty());
                Self { dependency, ..view(limit.kind.as_str(), limit_text(limit)) }
            }
            HeldBy::Earlier(first) => {
                Self { message: Some(first.clone()), ..view("group", format!("{first} of its group comes first")) }
            }
            HeldBy::DeadLetter => view("group", "its group waits for a dead letter".to_owned()),
            HeldBy::Key(hold) => {
                let text = format!("its key {} {}", key_text(&hold.key), hold_text(hold));
                Self { key_hold: Some(HoldView::new(hold)), ..view("key", text) }
            }
            HeldBy::Other => view("other", "a reason that this version does not know".to_owned()),
        }
    }
}

/// Says which limits have no room. `None`: all have some.
pub fn held_by(limits: &[LimitView]) -> Option<String> {
    let full: Vec<&str> = limits.iter().filter(|limit| limit.free == 0).map(|limit| limit.text.as_str()).collect();
    (!full.is_empty()).then(|| format!("held back: {}", full.join("; ")))
}

/// What is true of a held key, such as `is paused`.
pub fn hold_text(hold: &KeyHold) -> String {
    let until = hold.more_at.map(|at| format!(" until {}", timestamp(at))).unwrap_or_default();
    format!("{}{until}", hold.reason.text())
}

/// What holds a key.
#[derive(Debug, Serialize)]
pub struct HoldView {
    key: String,
    /// `paused`, `max_leased`, `rate`, `unavailable` or `other`.
    pub reason: &'static str,
    more_at: Option<String>,
}

impl HoldView {
    /// Its reason for a table, with the end of a pause or of a worker's hold.
    pub fn cell(&self) -> String {
        match &self.more_at {
            Some(at) if self.reason != KeyHoldReason::Rate.as_str() => format!("{} until {at}", self.reason),
            Some(_) | None => self.reason.to_owned(),
        }
    }

    /// The view of a hold.
    pub fn new(hold: &KeyHold) -> Self {
        Self { key: hold.key.clone(), reason: hold.reason.as_str(), more_at: hold.more_at.map(timestamp) }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;

    #[test]
    fn a_limit_says_what_it_waits_for() {
        let noon = SystemTime::UNIX_EPOCH + Duration::from_secs(1_767_268_800);
        let limit = |kind, dependency: &str, since, more_at| {
            let (dependency, breaker) = (dependency.to_owned(), Some(BreakerState::Open));
            limit_text(&DeliveryLimit { kind, dependency, free: 0, breaker, since, more_at })
        };
        let half_open = DeliveryLimit {
            kind: LimitKind::Breaker,
            dependency: "bank".to_owned(),
            free: 1,
            breaker: Some(BreakerState::HalfOpen),
            since: None,
            more_at: None,
        };
        assert_eq!(limit_text(&half_open), "bank is half-open, a probe can go");
        assert_eq!(
            limit_text(&DeliveryLimit { free: 0, ..half_open }),
            "bank is half-open, its probe is with a worker"
        );
        assert_eq!(
            limit(LimitKind::Breaker, "payment-gateway", Some(noon), Some(noon + Duration::from_secs(5))),
            "payment-gateway is open since 2026-01-01T12:00:00.000Z, next probe 2026-01-01T12:00:05.000Z"
        );
        assert_eq!(
            limit(LimitKind::Breaker, "bank", Some(noon), None),
            "bank is open since 2026-01-01T12:00:00.000Z, closed by hand only"
        );
        assert_eq!(limit(LimitKind::Leases, "", None, None), "the queue has as many leases as max_leased allows");
        let rate = limit(LimitKind::Rate, "bank", None, Some(noon));
        assert_eq!(rate, "bank has used up its rate until 2026-01-01T12:00:00.000Z");
    }
}
