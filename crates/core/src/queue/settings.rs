//! A queue's settings: their defaults and limits.

use crate::ids::QueueId;
use crate::keys::{Builder, Key, Tag};
use crate::limits;
use crate::names::{DependencyName, QueueName};
use crate::queue::credit::DispatchRate;
use crate::queue::pause_and_close::Pause;
use crate::refs::{DependencyRef, QueueRef};
use crate::rejection::{Rejection, invalid};

/// A queue's settings. An absent one has its default, or stays as it is in an update.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct QueueSettings {
    /// The most messages; 0: without limit.
    #[prost(uint64, optional, tag = "1")]
    pub max_depth: Option<u64>,
    /// The most bytes; 0: without limit.
    #[prost(uint64, optional, tag = "2")]
    pub max_bytes: Option<u64>,
    /// The lease in milliseconds, 1 s to 12 h.
    #[prost(uint64, optional, tag = "3")]
    pub lease_ms: Option<u64>,
    /// Failures until a message is dead-lettered, 1 to 100; 0: without limit.
    #[prost(uint32, optional, tag = "4")]
    pub max_attempts: Option<u32>,
    /// The window in which failures are counted, in milliseconds, 1 s to 366 days.
    #[prost(uint64, optional, tag = "5")]
    pub failure_window_ms: Option<u64>,
    /// The backoff's base in milliseconds, 1 to 1 day.
    #[prost(uint64, optional, tag = "6")]
    pub backoff_base_ms: Option<u64>,
    /// The backoff's cap in milliseconds, from the base to 1 day.
    #[prost(uint64, optional, tag = "7")]
    pub backoff_cap_ms: Option<u64>,
    /// The dead-letter queue; empty: `<queue>.dlq`.
    #[prost(string, optional, tag = "8")]
    pub dead_letter_queue: Option<String>,
    /// The longest time that a message may have to wait for a worker, in milliseconds, up to 366 days; 0: without
    /// limit.
    #[prost(uint64, optional, tag = "9")]
    pub max_wait_ms: Option<u64>,
    /// How fast the workers are, in thousandths of a message a second, until that has been measured; 0: unknown.
    #[prost(uint64, optional, tag = "10")]
    pub expected_rate_milli: Option<u64>,
    /// What happens to a group when its head is dead-lettered.
    #[prost(enumeration = "OnGroupFailure", optional, tag = "11")]
    pub on_group_failure: Option<i32>,
    /// Which messages are refused as the queue fills up.
    #[prost(message, optional, tag = "12")]
    pub shed: Option<Shed>,
    /// The time to live of messages that set none, in milliseconds, up to 366 days; 0: none.
    #[prost(uint64, optional, tag = "13")]
    pub ttl_ms: Option<u64>,
    /// How long the outcomes of acks are kept, in milliseconds, up to 7 days; 0: they are not kept.
    #[prost(uint64, optional, tag = "14")]
    pub outcome_retention_ms: Option<u64>,
    /// Who is responsible for the queue.
    #[prost(string, optional, tag = "15")]
    pub owner: Option<String>,
    /// The page that says what to do when the queue alarms.
    #[prost(string, optional, tag = "16")]
    pub runbook_url: Option<String>,
    /// The greatest age of the oldest ready message that is fine, in milliseconds; 0: not set.
    #[prost(uint64, optional, tag = "17")]
    pub age_slo_ms: Option<u64>,
    /// How long dedup ids are remembered, in milliseconds, 1 s to 30 days.
    #[prost(uint64, optional, tag = "18")]
    pub dedup_window_ms: Option<u64>,
    /// What happens to expired messages.
    #[prost(enumeration = "OnExpired", optional, tag = "19")]
    pub on_expired: Option<i32>,
    /// What happens to messages whose attempts are used up.
    #[prost(enumeration = "OnExhausted", optional, tag = "20")]
    pub on_exhausted: Option<i32>,
    /// What its messages need, such as `payment-gateway`: up to 4 dependencies of its namespace.
    #[prost(message, optional, tag = "53")]
    pub dependencies: Option<DependencyNames>,
    /// The most leases at one time, up to 1,000,000; 0: without limit.
    #[prost(uint64, optional, tag = "54")]
    pub max_leased: Option<u64>,
    /// How many messages may be leased, in thousandths of a message a second; 0: without limit.
    #[prost(uint64, optional, tag = "55")]
    pub dispatch_rate_milli: Option<u64>,
    /// How many messages may be leased at once after a quiet time, up to 1,000,000; 0: as many as the rate gives in a second.
    #[prost(uint64, optional, tag = "56")]
    pub dispatch_burst: Option<u64>,
    /// For how long a message may be held while a dependency is unavailable, in milliseconds, up to 366 days. Then it is ended as
    /// if its attempts were used up. 0: without limit.
    #[prost(uint64, optional, tag = "57")]
    pub max_hold_ms: Option<u64>,
}

/// The names of dependencies.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DependencyNames {
    /// The names, each once.
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
}

/// What happens to a group when its head is dead-lettered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum OnGroupFailure {
    /// The next message becomes the head.
    Continue = 0,
    /// The group waits until the dead letter is gone.
    Block = 1,
    /// The other messages of the group follow it to the dead-letter queue.
    DeadLetterGroup = 2,
}

/// What happens to expired messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum OnExpired {
    /// They are dropped and counted.
    Drop = 0,
    /// They are dead-lettered.
    DeadLetter = 1,
}

/// What happens to messages whose attempts are used up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum OnExhausted {
    /// They are dead-lettered.
    DeadLetter = 0,
    /// They are dropped and counted.
    Drop = 1,
}

/// Which messages are refused as a queue fills up: at most 10 rules.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Shed {
    /// The rules. Each one counts for itself.
    #[prost(message, repeated, tag = "1")]
    pub rules: Vec<ShedRule>,
}

/// Above a share of `max_depth`, messages below a priority are refused.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ShedRule {
    /// The share in percent, 0 to 99.
    #[prost(uint32, tag = "1")]
    pub above_percent: u32,
    /// 1 to 9.
    #[prost(uint32, tag = "2")]
    pub below_priority: u32,
}

/// A queue's name and settings.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ConfigRecord {
    /// Its name.
    #[prost(message, required, tag = "1")]
    pub name: QueueRef,
    /// When it was created, on cluster time.
    #[prost(uint64, tag = "2")]
    pub created_at_ms: u64,
    /// All settings, none absent.
    #[prost(message, required, tag = "3")]
    pub settings: QueueSettings,
    /// The pause, if delivery is paused.
    #[prost(message, optional, tag = "4")]
    pub pause: Option<Pause>,
    /// Whether enqueues are refused.
    #[prost(bool, tag = "5")]
    pub closed: bool,
    /// Whether a paused restore has [frozen](crate::queue::freeze) it.
    #[prost(bool, tag = "6")]
    pub frozen: bool,
    /// The names of the topics that it is subscribed to.
    #[prost(string, repeated, tag = "40")]
    pub topics: Vec<String>,
}

pub(crate) fn config_key(queue: QueueId) -> Key {
    Builder::new(Tag::QueueConfig).number(queue.0).0
}

/// The settings of a queue that sets nothing. Those about dependencies and limits stay absent: the queues of older logs have
/// none, and their replay must write the same bytes.
pub(crate) fn defaults() -> QueueSettings {
    QueueSettings {
        max_depth: Some(limits::DEPTH_DEFAULT),
        max_bytes: Some(0),
        lease_ms: Some(limits::LEASE_DEFAULT_MS),
        max_attempts: Some(limits::ATTEMPTS_DEFAULT),
        failure_window_ms: Some(limits::FAILURE_WINDOW_DEFAULT_MS),
        backoff_base_ms: Some(limits::BACKOFF_BASE_DEFAULT_MS),
        backoff_cap_ms: Some(limits::BACKOFF_CAP_DEFAULT_MS),
        dead_letter_queue: Some(String::new()),
        max_wait_ms: Some(0),
        expected_rate_milli: Some(0),
        on_group_failure: Some(OnGroupFailure::Continue.into()),
        shed: Some(Shed::default()),
        ttl_ms: Some(0),
        outcome_retention_ms: Some(0),
        owner: Some(String::new()),
        runbook_url: Some(String::new()),
        age_slo_ms: Some(0),
        dedup_window_ms: Some(limits::DEDUP_WINDOW_DEFAULT_MS),
        on_expired: Some(OnExpired::Drop.into()),
        on_exhausted: Some(OnExhausted::DeadLetter.into()),
        dependencies: None,
        max_leased: None,
        dispatch_rate_milli: None,
        dispatch_burst: None,
        max_hold_ms: None,
    }
}

/// `base` with the given changes.
pub(crate) fn merge(base: &QueueSettings, changes: &QueueSettings) -> QueueSettings {
    QueueSettings {
        max_depth: changes.max_depth.or(base.max_depth),
        max_bytes: changes.max_bytes.or(base.max_bytes),
        lease_ms: changes.lease_ms.or(base.lease_ms),
        max_attempts: changes.max_attempts.or(base.max_attempts),
        failure_window_ms: changes.failure_window_ms.or(base.failure_window_ms),
        backoff_base_ms: changes.backoff_base_ms.or(base.backoff_base_ms),
        backoff_cap_ms: changes.backoff_cap_ms.or(base.backoff_cap_ms),
        dead_letter_queue: changes.dead_letter_queue.clone().or_else(|| base.dead_letter_queue.clone()),
        max_wait_ms: changes.max_wait_ms.or(base.max_wait_ms),
        expected_rate_milli: changes.expected_rate_milli.or(base.expected_rate_milli),
        on_group_failure: changes.on_group_failure.or(base.on_group_failure),
        shed: changes.shed.clone().or_else(|| base.shed.clone()),
        ttl_ms: changes.ttl_ms.or(base.ttl_ms),
        outcome_retention_ms: changes.outcome_retention_ms.or(base.outcome_retention_ms),
        owner: changes.owner.clone().or_else(|| base.owner.clone()),
        runbook_url: changes.runbook_url.clone().or_else(|| base.runbook_url.clone()),
        age_slo_ms: changes.age_slo_ms.or(base.age_slo_ms),
        dedup_window_ms: changes.dedup_window_ms.or(base.dedup_window_ms),
        on_expired: changes.on_expired.or(base.on_expired),
        on_exhausted: changes.on_exhausted.or(base.on_exhausted),
        dependencies: changes.dependencies.clone().or_else(|| base.dependencies.clone()),
        max_leased: changes.max_leased.or(base.max_leased),
        dispatch_rate_milli: changes.dispatch_rate_milli.or(base.dispatch_rate_milli),
        dispatch_burst: changes.dispatch_burst.or(base.dispatch_burst),
        max_hold_ms: changes.max_hold_ms.or(base.max_hold_ms),
    }
}

/// Checks a number that may be absent.
pub(crate) fn check_range(field: &str, value: Option<u64>, low: u64, high: u64) -> Result<(), Rejection> {
    match value {
        Some(value) if !(low..=high).contains(&value) => {
            Err(invalid(field, format!("expected {low} to {high}, but got {value}")))
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks complete settings for the queue `name`.
pub(crate) fn check(name: &QueueRef, settings: &QueueSettings) -> Result<(), Rejection> {
    check_range("lease_ms", settings.lease_ms, limits::LEASE_MIN_MS, limits::LEASE_MAX_MS)?;
    check_range("max_attempts", settings.max_attempts.map(u64::from), 0, limits::ATTEMPTS_MAX.into())?;
    check_range("failure_window_ms", settings.failure_window_ms, 1_000, limits::FAILURE_WINDOW_MAX_MS)?;
    check_range("backoff_base_ms", settings.backoff_base_ms, 1, limits::BACKOFF_MAX_MS)?;
    let base = settings.backoff_base_ms.unwrap_or(1);
    check_range("backoff_cap_ms", settings.backoff_cap_ms, base, limits::BACKOFF_MAX_MS)?;
    check_range("max_wait_ms", settings.max_wait_ms, 0, limits::MAX_WAIT_MAX_MS)?;
    check_range("expected_rate_milli", settings.expected_rate_milli, 0, limits::EXPECTED_RATE_MAX_MILLI)?;
    check_range("ttl_ms", settings.ttl_ms, 0, limits::TTL_MAX_MS)?;
    check_range("outcome_retention_ms", settings.outcome_retention_ms, 0, limits::OUTCOME_RETENTION_MAX_MS)?;
    check_range("age_slo_ms", settings.age_slo_ms, 0, limits::MAX_WAIT_MAX_MS)?;
    check_range("dedup_window_ms", settings.dedup_window_ms, 1_000, limits::DEDUP_WINDOW_MAX_MS)?;
    let choices = [
        ("on_group_failure", settings.on_group_failure.is_none_or(OnGroupFailure::is_valid)),
        ("on_expired", settings.on_expired.is_none_or(OnExpired::is_valid)),
        ("on_exhausted", settings.on_exhausted.is_none_or(OnExhausted::is_valid)),
    ];
    if let Some((field, _)) = choices.into_iter().find(|(_, is_known)| !is_known) {
        return Err(invalid(field, "expected one that this version knows, but got another number"));
    }
    for (field, text) in [("owner", &settings.owner), ("runbook_url", &settings.runbook_url)] {
        let len = text.as_ref().map_or(0, String::len);
        if len > limits::NOTE_BYTES {
            return Err(invalid(field, format!("expected at most {} bytes, but got {len}", limits::NOTE_BYTES)));
        }
    }
    check_shed(settings.shed.as_ref())?;
    check_range("max_leased", settings.max_leased, 0, limits::LEASED_MAX)?;
    check_range("dispatch_rate", settings.dispatch_rate_milli, 0, limits::DISPATCH_RATE_MAX_MILLI)?;
    check_range("dispatch_burst", settings.dispatch_burst, 0, limits::BURST_MAX)?;
    check_range("max_hold_ms", settings.max_hold_ms, 0, limits::HOLD_MAX_MS)?;
    check_dependencies(settings.dependency_names())?;
    let named = settings.dead_letter_queue.as_deref().unwrap_or_default();
    if named == name.name {
        return Err(invalid("dead_letter_queue", "expected another queue, but it is the queue itself"));
    }
    if named.is_empty() {
        let (len, most) = (name.name.len(), NAME_WITH_DEAD_LETTERS);
        if len > most {
            let reason = format!(
                "expected a name of at most {most} bytes, which leaves room for {DEAD_LETTER_SUFFIX:?} in that of its \
                 dead-letter queue, but it has {len}; shorten it, or create the queue with a dead_letter_queue of its own"
            );
            return Err(invalid("queue", reason));
        }
        return Ok(());
    }
    QueueName::parse(named).map_err(|e| invalid("dead_letter_queue", e.to_string()))?;
    Ok(())
}

/// Checks complete settings for an existing queue. If its name is too long for the suffix, the settings must name a
/// dead-letter queue.
pub(crate) fn check_change(name: &QueueRef, settings: &QueueSettings) -> Result<(), Rejection> {
    match check(name, settings) {
        Err(Rejection::Invalid(wrong)) if wrong.field == "queue" => {
            let reason = format!(
                "expected a name, since this queue's own has {} bytes and leaves no room for {DEAD_LETTER_SUFFIX:?}, but got \
                 none",
                name.name.len()
            );
            Err(invalid("dead_letter_queue", reason))
        }
        checked => checked,
    }
}

fn check_dependencies(names: &[String]) -> Result<(), Rejection> {
    if names.len() > limits::QUEUE_DEPENDENCIES {
        let reason = format!("expected at most {} names, but got {}", limits::QUEUE_DEPENDENCIES, names.len());
        return Err(invalid("dependencies", reason));
    }
    for (nth, name) in names.iter().enumerate() {
        DependencyName::parse(name.as_str()).map_err(|e| invalid("dependencies", e.to_string()))?;
        if names.iter().take(nth).any(|earlier| earlier == name) {
            return Err(invalid("dependencies", format!("expected each name once, but {name:?} is there twice")));
        }
    }
    Ok(())
}

impl QueueSettings {
    /// The names of its dependencies.
    pub fn dependency_names(&self) -> &[String] {
        self.dependencies.as_ref().map_or(&[], |dependencies| &dependencies.names)
    }

    /// Whether something may hold back messages that are ready: a limit, or a dependency.
    pub fn is_limited(&self) -> bool {
        self.max_leased() > 0 || self.dispatch_rate_milli() > 0 || !self.dependency_names().is_empty()
    }

    /// Whether it has settings that only versions with dependencies know.
    pub(crate) fn is_about_protection(&self) -> bool {
        let numbers = [self.max_leased, self.dispatch_rate_milli, self.dispatch_burst, self.max_hold_ms];
        self.dependencies.is_some() || numbers.iter().any(Option::is_some)
    }

    /// The rate of delivery, if it has one.
    pub(crate) fn rate(&self) -> Option<DispatchRate> {
        DispatchRate::new(self.dispatch_rate_milli, self.dispatch_burst)
    }
}

fn check_shed(shed: Option<&Shed>) -> Result<(), Rejection> {
    let rules = shed.map_or(&[][..], |shed| &shed.rules);
    if rules.len() > limits::SHED_RULES {
        let reason = format!("expected at most {} rules, but got {}", limits::SHED_RULES, rules.len());
        return Err(invalid("shed", reason));
    }
    for rule in rules {
        if rule.above_percent > 99 {
            return Err(invalid("shed.above_percent", format!("expected 0 to 99, but got {}", rule.above_percent)));
        }
        if !(1..=u32::from(limits::PRIORITY_MAX)).contains(&rule.below_priority) {
            let reason = format!("expected 1 to {}, but got {}", limits::PRIORITY_MAX, rule.below_priority);
            return Err(invalid("shed.below_priority", reason));
        }
    }
    Ok(())
}

/// The dead-letter queue has the queue's own name and this suffix, unless the settings name another one.
const DEAD_LETTER_SUFFIX: &str = ".dlq";
/// The longest name of a queue that leaves room for this suffix.
pub(crate) const NAME_WITH_DEAD_LETTERS: usize = limits::NAME_BYTES.saturating_sub(DEAD_LETTER_SUFFIX.len());

impl ConfigRecord {
    /// The dependencies of the queue.
    pub(crate) fn dependencies(&self) -> impl Iterator<Item = DependencyRef> {
        let namespace = &self.name.namespace;
        let name_of = |name: &String| DependencyRef { namespace: namespace.clone(), name: name.clone() };
        self.settings.dependency_names().iter().map(name_of)
    }

    /// The queue for its dead letters; `None`: the derived name is too long.
    pub(crate) fn dead_letter_queue(&self) -> Option<QueueRef> {
        let named = self.settings.dead_letter_queue.as_deref().unwrap_or_default();
        let derived = || format!("{}{DEAD_LETTER_SUFFIX}", self.name.name);
        let name = if named.is_empty() { derived() } else { named.to_owned() };
        QueueName::parse(name.as_str()).ok()?;
        Some(QueueRef { namespace: self.name.namespace.clone(), name })
    }

    /// The queue for the dead letters of a queue whose name leaves no room for the suffix: a saga or a move has created it. Several
    /// may share it, but each dead letter knows where it comes from.
    pub(crate) fn shortened_dead_letter_queue(&self) -> QueueRef {
        let begin: String = self.name.name.chars().take(NAME_WITH_DEAD_LETTERS).collect();
        QueueRef { namespace: self.name.namespace.clone(), name: format!("{begin}{DEAD_LETTER_SUFFIX}") }
    }

    /// The lease of a receive that sets none, in milliseconds.
    pub(crate) fn lease_ms(&self) -> u64 {
        self.settings.lease_ms.unwrap_or(limits::LEASE_DEFAULT_MS)
    }

    /// How long dedup ids are remembered, in milliseconds.
    pub(crate) fn dedup_window_ms(&self) -> u64 {
        self.settings.dedup_window_ms.unwrap_or(limits::DEDUP_WINDOW_DEFAULT_MS)
    }

    /// The window in which failures are counted, in milliseconds.
    pub(crate) fn failure_window_ms(&self) -> u64 {
        self.settings.failure_window_ms.unwrap_or(limits::FAILURE_WINDOW_DEFAULT_MS)
    }

    /// The longest backoff, in milliseconds.
    pub(crate) fn backoff_cap_ms(&self) -> u64 {
        self.settings.backoff_cap_ms.unwrap_or(limits::BACKOFF_CAP_DEFAULT_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_has_its_limits() {
        let name = |n: &str| QueueRef { namespace: "default".into(), name: n.into() };
        let with = |changes: QueueSettings| check(&name("orders"), &merge(&defaults(), &changes));
        assert_eq!(with(QueueSettings::default()), Ok(()));
        for (field, changes) in [
            ("lease_ms", QueueSettings { lease_ms: Some(999), ..Default::default() }),
            ("lease_ms", QueueSettings { lease_ms: Some(12 * 3_600_000 + 1), ..Default::default() }),
            ("max_attempts", QueueSettings { max_attempts: Some(101), ..Default::default() }),
            ("failure_window_ms", QueueSettings { failure_window_ms: Some(999), ..Default::default() }),
            ("backoff_base_ms", QueueSettings { backoff_base_ms: Some(0), ..Default::default() }),
            ("backoff_cap_ms", QueueSettings { backoff_cap_ms: Some(999), ..Default::default() }),
            ("dead_letter_queue", QueueSettings { dead_letter_queue: Some("orders".into()), ..Default::default() }),
            ("dead_letter_queue", QueueSettings { dead_letter_queue: Some("a b".into()), ..Default::default() }),
        ] {
            let Err(Rejection::Invalid(invalid)) = with(changes) else { panic!("{field} was let through") };
            assert_eq!(invalid.field, field);
        }
        assert_eq!(check(&name(&"x".repeat(196)), &defaults()), Ok(()));
        let Err(Rejection::Invalid(long)) = check(&name(&"x".repeat(197)), &defaults()) else { panic!("197 bytes") };
        assert_eq!(long.field, "queue");
        assert!(long.reason.contains("at most 196 bytes") && long.reason.contains("has 197"), "{}", long.reason);
        let named = merge(&defaults(), &QueueSettings { dead_letter_queue: Some("dead".into()), ..Default::default() });
        assert_eq!(check(&name(&"x".repeat(200)), &named), Ok(()));
        let Err(Rejection::Invalid(cleared)) = check_change(&name(&"x".repeat(200)), &defaults()) else {
            panic!("a queue without a dead-letter queue");
        };
        assert_eq!(cleared.field, "dead_letter_queue");
    }
}
