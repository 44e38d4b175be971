//! Stories of queues with keys.

use proptest::prelude::*;
use ticketrail_core::command::{
    Ack, Command, Content, DeleteKeyRule, KeyRule, KeyRuleChange, PutKeyRule, QueueSettings, Unavailable, Verdict,
};

use super::chance::{clock_move, message, pick, receive, scene, verdict};
use super::dependencies::held_back;
use super::redrives::{Only, RedriveAct, redrive_act};
use super::topics::{TopicAct, event};
use super::{Act, Aim, ClockMove, NewMessage, NewTime, Scene, Settling, Which, queue};

/// What is done to the rule of a key.
#[derive(Debug, Clone)]
pub(crate) enum KeyAct {
    Put {
        queue: u8,
        key: u8,
        rule: KeyRule,
        replace: bool,
    },
    Delete(u8, u8),
    /// Two keys are paused, for so many milliseconds.
    PauseTwo(u8, [u8; 2], u64),
}

/// The values of headers, then one of them as its hash, then what only tags and groups have.
fn value(pick: u8) -> String {
    match pick {
        0 => String::new(),
        1 => "acme".into(),
        2 => "Acme".into(),
        3 => "acme\0 é".into(),
        4 => "x".repeat(257),
        5 => crate::model::keys::key_of(&value(4)),
        6 => "9".into(),
        group => format!("g{}", group - 6),
    }
}

/// Gives a message the header of this seller; 0: none.
pub(super) fn sold_by(seller: u8, mut content: Content) -> Content {
    content.headers.extend((seller > 0).then(|| ("seller".to_owned(), value(seller))));
    content
}

impl KeyAct {
    pub(crate) fn command(&self) -> Command {
        match *self {
            KeyAct::Put { queue: pick, key, rule, replace } => Command::PutKeyRule(PutKeyRule {
                queue: Some(queue(pick)),
                key: value(key),
                rule,
                replace,
                ..PutKeyRule::default()
            }),
            KeyAct::PauseTwo(pick, keys, pause_for_ms) => {
                let ([key, other], rule) = (keys.map(value), KeyRule { paused: Some(true), ..KeyRule::default() });
                let more = vec![KeyRuleChange { key: other, rule }];
                Command::PutKeyRule(PutKeyRule {
                    queue: Some(queue(pick)),
                    key,
                    rule,
                    replace: false,
                    pause_for_ms,
                    more,
                })
            }
            KeyAct::Delete(pick, key) => {
                Command::DeleteKeyRule(DeleteKeyRule { queue: Some(queue(pick)), key: value(key) })
            }
        }
    }
}

fn seller() -> impl Strategy<Value = u8> {
    prop_oneof![5 => Just(1u8), 3 => Just(2u8), 4 => 0u8..5]
}

fn rate() -> impl Strategy<Value = u64> {
    prop_oneof![2 => Just(0u64), 3 => Just(1_000u64), 4 => 100u64..3_000, 1 => Just(300_000u64)]
}

fn key_act() -> impl Strategy<Value = KeyAct> {
    use proptest::option::weighted;
    let key = || prop_oneof![3 => seller(), 1 => 0u8..10];
    let limits = (weighted(0.3, 0u64..4), weighted(0.3, rate()), weighted(0.3, 0u64..4), weighted(0.2, 0u64..6));
    let rule = (weighted(0.5, 1u32..5), limits, weighted(0.4, any::<bool>()), 0u8..60).prop_map(
        |(weight, (max_leased, rate_milli, burst, max_depth), paused, odd)| {
            let rule = KeyRule { weight, max_leased, rate_milli, burst, max_depth, paused };
            match odd {
                0 => KeyRule { weight: Some(0), ..rule },
                1 => KeyRule { weight: Some(1_001), ..rule },
                2 => KeyRule { rate_milli: Some(1_000_000_001), ..rule },
                _ => rule,
            }
        },
    );
    prop_oneof![
        6 => (pick(), key(), rule, proptest::bool::weighted(0.3))
            .prop_map(|(queue, key, rule, replace)| KeyAct::Put { queue, key, rule, replace }),
        1 => (pick(), [key(), key()], 0u64..2_000).prop_map(|(queue, keys, ms)| KeyAct::PauseTwo(queue, keys, ms)),
        2 => (pick(), key()).prop_map(|(queue, key)| KeyAct::Delete(queue, key)),
    ]
}

/// Settings of keys, with a `key_by` so often.
fn settings(has_key_by: f64) -> BoxedStrategy<QueueSettings> {
    use proptest::option::weighted;
    let key_by = prop_oneof![
        20 => Just("header:seller"),
        2 => Just("tag:shop"),
        4 => Just("group"),
        8 => Just(""),
        1 => Just("seller"),
    ];
    let limits = (weighted(0.4, 0u64..4), weighted(0.4, rate()), weighted(0.3, 0u64..4), weighted(0.15, 0u64..8));
    (weighted(has_key_by, key_by), limits)
        .prop_map(|(key_by, (key_max_leased, key_rate_milli, key_burst, key_max_depth))| QueueSettings {
            key_by: key_by.map(str::to_owned),
            key_max_leased,
            key_rate_milli,
            key_burst,
            key_max_depth,
            ..QueueSettings::default()
        })
        .boxed()
}

/// Many messages that are ready at once and of one priority, so that keys contend; and some of any kind.
fn sold() -> BoxedStrategy<NewMessage> {
    (message(), seller(), 0u8..4)
        .prop_map(|(message, seller, kind)| match kind {
            0 => NewMessage { seller, ..message },
            1 => NewMessage { seller, delay_ms: 0, deliver_in_ms: None, dedup: 0, ..message },
            _ => NewMessage { seller, delay_ms: 0, deliver_in_ms: None, dedup: 0, group: 0, priority: None, ..message },
        })
        .boxed()
}

fn commit() -> BoxedStrategy<Act> {
    use proptest::collection::vec;
    let verdict = prop_oneof![
        1 => Just(Verdict::Ack(Ack::default())),
        1 => Just(Verdict::Release(Default::default())),
        1 => prop_oneof![Just(0u64), 1u64..2_000]
            .prop_map(|delay_ms| Verdict::Unavailable(Unavailable { delay_ms, ..Unavailable::default() })),
        3 => verdict(),
    ];
    let settling = (any::<u8>(), verdict).prop_map(|(pick, verdict)| Settling { which: Which::Live(pick), verdict });
    let new_time = (any::<u8>(), prop_oneof![Just(0u64), 1u64..5_000]).prop_map(|(pick, delay_ms)| NewTime {
        aim: Aim::Here(pick),
        delay_ms,
        deliver_in_ms: None,
    });
    let event = (event(), seller()).prop_map(|(event, seller)| event.sold_by(seller));
    let parts = (
        prop_oneof![Just(Vec::new()), vec(sold(), 1..8)],
        prop_oneof![1 => Just(Vec::new()), 2 => vec(settling, 1..4)],
        prop_oneof![6 => Just(Vec::new()), 1 => vec(any::<u8>().prop_map(Aim::Here), 1..3)],
        prop_oneof![6 => Just(Vec::new()), 1 => vec(new_time, 1..3)],
        prop_oneof![6 => Just(Vec::new()), 1 => vec(event, 1..3)],
    );
    (parts, proptest::bool::weighted(0.15))
        .prop_map(|((messages, settlings, cancels, reschedules, events), atomic)| Act::Commit {
            messages,
            settlings,
            cancels,
            reschedules,
            events,
            auto_create: true,
            atomic,
        })
        .boxed()
}

fn redrive_of_key(key: &'static str) -> Act {
    let only = Only::Key(key);
    Act::Redrive(RedriveAct::Start {
        queue: 1,
        destination: "",
        discard: false,
        rate: 0,
        max: 0,
        max_redrives: 0,
        only,
    })
}

fn act() -> BoxedStrategy<Act> {
    prop_oneof![
        40 => commit(),
        30 => receive(),
        10 => key_act().prop_map(Act::Key),
        8 => (pick(), settings(0.5)).prop_map(|(queue, settings)| Act::Update(queue, settings)),
        1 => (pick(), settings(0.7)).prop_map(|(queue, settings)| Act::Create(queue, settings)),
        1 => (pick(), settings(0.5)).prop_map(|(queue, settings)| Act::SetNamespace(queue, Some(settings), None)),
        1 => (pick(), held_back()).prop_map(|(queue, settings)| Act::Update(queue, settings)),
        4 => redrive_act().prop_map(Act::Redrive),
        1 => prop_oneof![Just("acme"), Just("")].prop_map(redrive_of_key),
        2 => pick().prop_map(Act::Purge),
    ]
    .boxed()
}

/// What single acts seldom bring about: a lower default meets keys in line, or a queue loses its keys.
fn turn_of_events() -> BoxedStrategy<Scene> {
    let lower = QueueSettings { key_max_leased: Some(1), ..QueueSettings::default() };
    let off = QueueSettings { key_by: Some(String::new()), ..QueueSettings::default() };
    let acts = prop_oneof![
        (receive(), receive()).prop_map(move |(first, second)| vec![first, Act::Update(0, lower.clone()), second]),
        (pick(), commit()).prop_map(move |(pick, then)| vec![Act::Update(pick, off.clone()), Act::Purge(pick), then]),
    ];
    acts.prop_map(|acts| Scene { clock: ClockMove::By(0), acts }).boxed()
}

/// A story in which `orders` and its dead letters have keys most of the time.
pub(crate) fn story_with_keys(scenes: usize) -> impl Strategy<Value = Vec<Scene>> {
    let clock = prop_oneof![
        3 => Just(ClockMove::By(0)),
        3 => (0u64..700).prop_map(ClockMove::By),
        4 => clock_move(),
        1 => (1u64..5_000).prop_map(ClockMove::Outage),
    ];
    let of_keys = (clock, proptest::collection::vec(act(), 1..5)).prop_map(|(clock, acts)| Scene { clock, acts });
    let scenes = proptest::collection::vec(prop_oneof![30 => of_keys, 20 => scene(), 1 => turn_of_events()], 1..scenes);
    (commit(), settings(0.95), settings(0.5), 0i32..3, scenes).prop_map(|(older, orders, dead, on_full, mut scenes)| {
        let subscribe = TopicAct::Subscribe { topic: 0, queue: 0, filter: 5, on_full, auto_create: true };
        let acts = vec![
            Act::OpenSession(Some(0)),
            Act::Create(0, QueueSettings::default()),
            Act::Create(1, dead),
            Act::SetNamespace(5, Some(orders.clone()), None),
            Act::Topic(subscribe),
            older,
            Act::Update(0, orders),
        ];
        scenes.insert(0, Scene { clock: ClockMove::By(0), acts });
        scenes
    })
}
