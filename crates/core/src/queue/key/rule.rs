//! `PutKeyRule` and `DeleteKeyRule`: what one key has instead of its queue's settings.

use crate::fault::{Error, Fault};
use crate::feature::Feature;
use crate::ids::QueueId;
use crate::keys::{Builder, Key, Tag};
use crate::limits;
use crate::queue::credit::DispatchRate;
use crate::queue::key::record::KeyState;
use crate::queue::key::settings::needs_key_by;
use crate::queue::key::source::key_of;
use crate::queue::settings::{QueueSettings, check_range};
use crate::queue::{QueueChanged, Removed, find};
use crate::refs::QueueRef;
use crate::rejection::{Rejection, invalid};
use crate::reply::Answered;
use crate::state::Txn;

/// The overrides of one key. An absent field: as its queue says.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct KeyRule {
    /// Deliveries in one turn, 1 to 1,000.
    #[prost(uint32, optional, tag = "1")]
    pub weight: Option<u32>,
    /// The most leases at one time, up to 1,000,000; 0: without limit.
    #[prost(uint64, optional, tag = "2")]
    pub max_leased: Option<u64>,
    /// How many messages may be leased, in thousandths of a message a second; 0: without limit.
    #[prost(uint64, optional, tag = "3")]
    pub rate_milli: Option<u64>,
    /// How many messages may be leased at once after a quiet time, up to 1,000,000; 0: as many as the rate gives in a second.
    #[prost(uint64, optional, tag = "4")]
    pub burst: Option<u64>,
    /// The most messages; 0: without limit.
    #[prost(uint64, optional, tag = "5")]
    pub max_depth: Option<u64>,
    /// Whether it is paused. A stored rule has `true` or nothing.
    #[prost(bool, optional, tag = "6")]
    pub paused: Option<bool>,
}

/// Changes the rule of a key. A rule that is left without a field is deleted.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutKeyRule {
    /// The queue, which must have keys.
    #[prost(message, optional, tag = "1")]
    pub queue: Option<QueueRef>,
    /// The key, or the long value that it is the hash of.
    #[prost(string, tag = "2")]
    pub key: String,
    /// The fields to change.
    #[prost(message, required, tag = "3")]
    pub rule: KeyRule,
    /// Whether absent fields are no longer overridden. An absent `paused` always stays as it is.
    #[prost(bool, tag = "4")]
    pub replace: bool,
    /// The keys that it pauses go on after so many milliseconds; 0: when they are resumed.
    #[prost(uint64, tag = "5")]
    pub pause_for_ms: u64,
    /// Further keys, in order.
    #[prost(message, repeated, tag = "6")]
    pub more: Vec<KeyRuleChange>,
}

/// The change of one more rule in a [`PutKeyRule`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeyRuleChange {
    /// The key, or the long value that it is the hash of.
    #[prost(string, tag = "1")]
    pub key: String,
    /// The fields to change.
    #[prost(message, required, tag = "2")]
    pub rule: KeyRule,
}

impl PutKeyRule {
    /// All its keys, each with the fields to change.
    pub fn changes(&self) -> impl Iterator<Item = (&str, KeyRule)> {
        let more = self.more.iter().map(|change| (change.key.as_str(), change.rule));
        std::iter::once((self.key.as_str(), self.rule)).chain(more)
    }

    /// Whether it does anything other than pause or resume keys.
    pub fn changes_limits(&self) -> bool {
        self.replace
            || self.changes().any(|(_, rule)| rule.paused.is_none() || !KeyRule { paused: None, ..rule }.is_empty())
    }
}

/// Deletes the rule of a key, if it has one, and ends its pause and its hold.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteKeyRule {
    /// The queue.
    #[prost(message, optional, tag = "1")]
    pub queue: Option<QueueRef>,
    /// The key, or the long value that it is the hash of.
    #[prost(string, tag = "2")]
    pub key: String,
}

/// What applies to a key. A limit of 0 is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyLimits {
    /// Deliveries in one turn.
    pub weight: u32,
    /// The most leases at one time.
    pub max_leased: u64,
    /// Its rate, in thousandths of a message a second.
    pub rate_milli: u64,
    /// Its burst; 0: as many messages as the rate gives in a second.
    pub burst: u64,
    /// The most messages.
    pub max_depth: u64,
    /// Whether it is paused.
    pub paused: bool,
}

impl KeyLimits {
    /// Those of the key `name`. The queue's settings do not apply to the empty key.
    pub(crate) fn of(settings: &QueueSettings, name: &str, rule: &KeyRule) -> Self {
        let either = |own: Option<u64>, of_queue: u64| own.unwrap_or(if name.is_empty() { 0 } else { of_queue });
        Self {
            weight: rule.weight.unwrap_or(1),
            max_leased: either(rule.max_leased, settings.key_max_leased()),
            rate_milli: either(rule.rate_milli, settings.key_rate_milli()),
            burst: either(rule.burst, settings.key_burst()),
            max_depth: either(rule.max_depth, settings.key_max_depth()),
            paused: rule.paused(),
        }
    }

    /// Its rate, if it has one.
    pub(crate) fn rate(&self) -> Option<DispatchRate> {
        DispatchRate::new(Some(self.rate_milli), Some(self.burst))
    }
}

pub(crate) fn rule_key(queue: QueueId, name: &str) -> Key {
    Builder::new(Tag::KeyRule).number(queue.0).text(name).0
}

/// The rule of a key; one without fields if it has none.
pub(crate) fn read(txn: &mut Txn<'_>, queue: QueueId, name: &str) -> Result<KeyRule, Fault> {
    if txn.existing_queue(queue)?.record.key_rules() == 0 {
        return Ok(KeyRule::default());
    }
    Ok(txn.record("the rule of a key", &rule_key(queue, name))?.unwrap_or_default())
}

/// Carries out a `PutKeyRule`.
pub(crate) fn put(txn: &mut Txn<'_>, command: &PutKeyRule) -> Result<Answered, Error> {
    if command.more.len() >= limits::KEY_RULE_BATCH {
        let reason = format!("expected fewer than {} keys, but got {}", limits::KEY_RULE_BATCH, command.more.len());
        return Err(invalid("more", reason).into());
    }
    check_range("pause_for", Some(command.pause_for_ms), 0, limits::DELAY_MAX_MS)?;
    command.changes().try_for_each(|(_, rule)| check(&rule))?;
    let id = find(txn, command.queue.as_ref())?;
    let queue = txn.existing_queue(id)?;
    if !queue.is_keyed() {
        return Err(needs_key_by("queue", &queue.config.name).into());
    }
    for (value, new) in command.changes() {
        let key = KeyState::load(txn, id, &key_of(value))?;
        change(txn, key, new, command)?;
    }
    Ok(Answered::QueueChanged(QueueChanged { queue: id.0 }))
}

fn change(txn: &mut Txn<'_>, key: KeyState, new: KeyRule, command: &PutKeyRule) -> Result<(), Error> {
    let kept = if command.replace { KeyRule::default() } else { key.rule };
    let (paused, pause) = match (new.paused, command.pause_for_ms) {
        (None, _) => (key.rule.paused, Pause::Until(key.record.paused_until_ms)),
        (Some(false), _) => (None, Pause::Resumed),
        (Some(true), 0) => (Some(true), Pause::Until(0)),
        (Some(true), for_ms) => (None, Pause::Until(txn.header.cluster_ms.saturating_add(for_ms))),
    };
    let rule = KeyRule {
        weight: new.weight.or(kept.weight),
        max_leased: new.max_leased.or(kept.max_leased),
        rate_milli: new.rate_milli.or(kept.rate_milli),
        burst: new.burst.or(kept.burst),
        max_depth: new.max_depth.or(kept.max_depth),
        paused,
    };
    if key.rule.is_empty() && !rule.is_empty() && !has_room(txn, key.queue, &rule)? {
        let reason =
            format!("expected at most {} rules in a queue, but it has that many; delete some", limits::KEY_RULES);
        return Err(invalid("key", reason).into());
    }
    Ok(store(txn, key, rule, pause)?)
}

/// Whether a queue has room for one more rule. An operator can still pause a key when a file has used up the rules.
fn has_room(txn: &mut Txn<'_>, queue: QueueId, rule: &KeyRule) -> Result<bool, Fault> {
    let counters = txn.existing_queue(queue)?.record.keys.as_ref();
    let (rules, paused) = counters.map_or((0, 0), |counters| (counters.rules, counters.paused));
    let for_pauses = match (txn.header.has(Feature::KeyOperations), rule.paused()) {
        (false, _) => 0,
        (true, false) => paused.min(limits::KEY_RULES),
        (true, true) => limits::KEY_RULES,
    };
    Ok(rules < limits::KEY_RULES.saturating_add(for_pauses))
}

/// Carries out a `DeleteKeyRule`.
pub(crate) fn delete(txn: &mut Txn<'_>, command: &DeleteKeyRule) -> Result<Answered, Error> {
    let id = find(txn, command.queue.as_ref())?;
    let key = KeyState::load(txn, id, &key_of(&command.key))?;
    let count = (!key.rule.is_empty()).into();
    store(txn, key, KeyRule::default(), Pause::Resumed)?;
    Ok(Answered::KeyRuleDeleted(Removed { count }))
}

fn check(rule: &KeyRule) -> Result<(), Rejection> {
    check_range("weight", rule.weight.map(u64::from), 1, limits::KEY_WEIGHT_MAX.into())?;
    check_range("max_leased", rule.max_leased, 0, limits::LEASED_MAX)?;
    check_range("rate", rule.rate_milli, 0, limits::DISPATCH_RATE_MAX_MILLI)?;
    check_range("burst", rule.burst, 0, limits::BURST_MAX)
}

/// What a command does to the times in a key's record.
enum Pause {
    /// The key is paused until this cluster time; 0: only by its rule, if at all.
    Until(u64),
    /// Its pause and its hold end.
    Resumed,
}

fn store(txn: &mut Txn<'_>, mut key: KeyState, rule: KeyRule, pause: Pause) -> Result<(), Fault> {
    let (before, times_before) = (key.rule, (key.record.paused_until_ms, key.record.hold));
    let times = match pause {
        Pause::Until(until_ms) => (until_ms, key.record.hold),
        Pause::Resumed => (0, None),
    };
    (key.record.paused_until_ms, key.record.hold) = times;
    if rule == before {
        return if times == times_before { Ok(()) } else { key.review(txn) };
    }
    if rule.is_empty() {
        txn.overlay.delete(rule_key(key.queue, &key.name));
    } else {
        txn.put(rule_key(key.queue, &key.name), &rule);
    }
    // What the old rate has saved until now is not reckoned again with the new one.
    key.record.credit = key.credit(txn.header.lease_ms);
    let queue = txn.queue_mut(key.queue)?;
    key.limits = KeyLimits::of(&queue.config.settings, &key.name, &rule);
    let counters = queue.record.key_counters();
    counters.rules =
        counters.rules.saturating_add((!rule.is_empty()).into()).saturating_sub((!before.is_empty()).into());
    counters.paused = counters.paused.saturating_add(rule.paused().into()).saturating_sub(before.paused().into());
    key.review(txn)
}

impl KeyRule {
    /// Whether it has no field.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
