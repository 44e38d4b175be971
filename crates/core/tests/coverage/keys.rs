//! What stories with keys meet.

use ticketrail_core::Space;
use ticketrail_core::query::KeyHoldReason;

use crate::harness::Machine;
use crate::model::{Message, Queue, State};

/// All that they should meet.
pub(crate) const ALL: [&str; 27] = [
    "blocked messages with keys",
    "copies of events with keys",
    "dead letters with keys",
    "delayed messages with keys",
    "expiries with keys",
    "full keys",
    "hashed keys",
    "inherited key_by",
    "keys by group",
    "keys by tag",
    "keys found held at their turn",
    "keys held by a worker",
    "keys held by their leases",
    "keys held by their rate",
    "keys paused for a time",
    "keys remembered for their credit",
    "keys that are probed",
    "keys that offer a part",
    "keys without key_by",
    "lost leases with keys",
    "messages that joined the empty key",
    "older messages beside keys",
    "paused keys",
    "plain queues again",
    "purged leases with keys",
    "redriven messages with keys",
    "weights",
];

/// What a queue shows now.
pub(super) fn met(machine: &Machine, queue: &Queue) -> Vec<&'static str> {
    let keys: Vec<_> = queue.key_names().iter().map(|name| queue.key_info(name, machine.model.clock.lease)).collect();
    let is_held =
        |reason| keys.iter().any(|key| key.ready > 0 && key.hold.as_ref().is_some_and(|h| h.reason == reason));
    let keyed = |is: fn(&Message) -> bool| queue.messages.iter().any(|message| message.key.is_some() && is(message));
    let has_older = queue.messages.iter().any(|message| message.is_ready() && message.key.is_none());
    let is_named = keys.iter().any(|key| key.depth > 0 && !key.key.is_empty());
    let offered = |name: &str| queue.keys.known.get(name).map_or(0, |key| key.offered);
    let (key_by, stats) = (queue.settings.key_by(), &queue.counters);
    let inherits = |defaults: &ticketrail_core::query::NamespaceInfo| defaults.defaults.key_by() == key_by;
    let names = [
        ("blocked messages with keys", keyed(|message| matches!(message.state, State::Blocked { .. }))),
        ("copies of events with keys", keyed(|message| message.content.event.is_some())),
        ("dead letters with keys", keyed(|message| message.dead_letter.is_some())),
        ("delayed messages with keys", keyed(|message| matches!(message.state, State::Delayed(_)))),
        ("expiries with keys", is_named && stats.expired_dropped > 0),
        ("hashed keys", keys.iter().any(|key| key.depth > 0 && key.key.starts_with("hash:"))),
        ("inherited key_by", is_named && queue.set == 0 && machine.model.namespaces.iter().any(inherits)),
        ("keys by group", is_named && key_by == "group"),
        ("keys by tag", is_named && key_by.starts_with("tag:")),
        ("keys found held at their turn", queue.keys.found_held > 0),
        ("keys held by a worker", is_held(KeyHoldReason::Unavailable)),
        ("keys paused for a time", queue.keys.known.values().any(|key| key.paused_until.is_some())),
        (
            "keys that are probed",
            queue.keys.known.values().any(|key| key.probing_until.is_some() && key.held_until.is_none()),
        ),
        ("keys held by their leases", is_held(KeyHoldReason::MaxLeased)),
        ("keys held by their rate", is_held(KeyHoldReason::Rate)),
        ("keys remembered for their credit", queue.keys.known.keys().any(|name| !queue.key_names().contains(name))),
        ("keys that offer a part", keys.iter().any(|key| (1..key.ready).contains(&offered(&key.key)))),
        ("keys without key_by", is_named && key_by.is_empty()),
        ("lost leases with keys", keyed(|message| message.expiries > 0)),
        ("messages that joined the empty key", keyed(|message| message.space == Space::Fresh)),
        ("older messages beside keys", has_older && keyed(Message::is_ready)),
        ("paused keys", is_held(KeyHoldReason::Paused)),
        ("plain queues again", !queue.has_keys() && queue.keys.reviews > 0 && !queue.messages.is_empty()),
        ("purged leases with keys", keyed(|message| message.lease().is_some_and(|lease| lease.purged))),
        ("redriven messages with keys", keyed(|message| message.redrives > 0)),
        ("weights", keys.len() > 1 && keys.iter().any(|key| key.limits.weight > 1 && key.leased > 1)),
    ];
    names.into_iter().filter(|(_, is)| *is).map(|(name, _)| name).collect()
}
