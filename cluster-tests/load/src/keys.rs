//! Keys in a load: which key a message gets, and the client that changes rules and limits while the others work.

use std::time::Duration;

use ticketrail_history::format::{BY_HEADER, KeyRule, RuleChange, Settings};
use ticketrail_poll::pass_async;
use tokio::sync::watch;

use crate::at_work::Shift;
use crate::caller::Caller;
use crate::load::Phase;
use crate::plan::Plan;
use crate::producer;

/// The key with most of the messages.
const FLOOD: &str = "flood";
/// The key whose rule keeps changing, and which is paused now and then.
const RULED: &str = "acme";
/// The key whose rule gives it a low rate. It often has no messages, and less than its full credit.
const SLOW: &str = "-café no. 1";
/// The messages that are enqueued right before the queue gets `key_by`, so that some are older.
const OLDER: usize = 24;

/// The keys of a load. The limits are those of its first queue, and of the one whose messages are acked as they are received.
#[derive(Debug, Clone)]
pub struct KeyPlan {
    /// `key_max_leased`.
    pub max_leased: u64,
    /// `key_rate`, in messages a second.
    pub rate: u64,
    /// `key_burst`.
    pub burst: u64,
    /// `key_max_depth`.
    pub max_depth: u64,
    /// The time between two changes of rules, limits or `key_by`.
    pub change: Duration,
}

impl KeyPlan {
    /// The settings that give a queue these keys.
    pub(crate) fn settings(&self, others: Settings) -> Settings {
        Settings {
            key_by: Some(BY_HEADER.to_owned()),
            key_max_leased: Some(self.max_leased),
            key_rate: Some(self.rate * 1_000),
            key_burst: Some(self.burst),
            key_max_depth: Some(self.max_depth),
            ..others
        }
    }
}

/// The key for a message. Some messages have none, and some have a key that is rarely used.
pub(crate) fn choose(rng: &mut fastrand::Rng) -> String {
    match rng.u8(0..100) {
        0..55 => FLOOD.to_owned(),
        55..72 => RULED.to_owned(),
        72..82 => SLOW.to_owned(),
        82..92 => format!("store-{}", rng.u8(0..50)),
        _ => String::new(),
    }
}

/// A change of the first queue.
#[derive(Debug, Clone, Copy)]
enum Change {
    TurnOn,
    SlowDown,
    Pause,
    Resume,
    OtherRule,
    OtherLimits,
    DeleteRule,
    TurnOff,
}

/// The changes, in the order in which they are made over and over.
const ROUND: [Change; 8] = [
    Change::TurnOn,
    Change::SlowDown,
    Change::Pause,
    Change::Resume,
    Change::OtherRule,
    Change::OtherLimits,
    Change::DeleteRule,
    Change::TurnOff,
];

/// Changes the first queue, which has no keys at first, until the load drains.
pub(crate) async fn run(mut caller: Caller, plan: Plan, keys: KeyPlan, phase: watch::Receiver<Phase>, shift: Shift) {
    for change in ROUND.into_iter().cycle() {
        pass_async(keys.change).await;
        if *phase.borrow() != Phase::Load {
            break;
        }
        make(&mut caller, &plan, &keys, change).await;
    }
    drop(shift);
    // A pause whose outcome is unknown may still take effect after any resume.
    while *phase.borrow() != Phase::Stop {
        make(&mut caller, &plan, &keys, Change::Resume).await;
        pass_async(keys.change).await;
    }
}

/// Makes a change. The history records what came of it.
async fn make(caller: &mut Caller, plan: &Plan, keys: &KeyPlan, change: Change) {
    let (queue, none) = (plan.queue.as_str(), KeyRule::default());
    let of = |key: &str, rule| RuleChange { k: key.to_owned(), rule, replace: false };
    let _ = match change {
        Change::TurnOn => {
            let older: Vec<_> = (0..OLDER).map(|_| producer::message(caller, plan, queue)).collect();
            let _ = caller.enqueue(queue, &older).await;
            caller.update(queue, keys.settings(Settings::default())).await
        }
        Change::SlowDown => {
            let (rate, max_depth) = (Some(keys.rate * 250), Some(keys.max_depth.div_ceil(4)));
            caller.put_key_rule(queue, of(SLOW, KeyRule { rate, burst: Some(1), max_depth, ..none })).await
        }
        Change::Pause => caller.put_key_rule(queue, of(RULED, KeyRule { paused: Some(true), ..none })).await,
        Change::Resume => caller.put_key_rule(queue, of(RULED, KeyRule { paused: Some(false), ..none })).await,
        Change::OtherRule => {
            let rng = caller.rng();
            let (weight, max_leased) = (Some(rng.u32(2..=4)), Some(rng.u64(1..=keys.max_leased * 2)));
            let rate = rng.bool().then(|| rng.u64(keys.rate * 500..=keys.rate * 2_000));
            caller.put_key_rule(queue, of(RULED, KeyRule { weight, max_leased, rate, ..none })).await
        }
        Change::OtherLimits => {
            let rng = caller.rng();
            let key_max_leased = Some(rng.u64(1..=keys.max_leased * 2));
            let key_rate = rng.bool().then(|| rng.u64(keys.rate * 700..=keys.rate * 2_000));
            caller.update(queue, Settings { key_max_leased, key_rate, ..Settings::default() }).await
        }
        Change::DeleteRule => caller.delete_key_rule(queue, RULED).await,
        Change::TurnOff => caller.update(queue, Settings { key_by: Some(String::new()), ..Settings::default() }).await,
    };
}
