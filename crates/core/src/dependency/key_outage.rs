//! An outage of fewer keys than a breaker needs signals. It cannot be told from the trouble of those keys, so the breaker holds back
//! no message. But operators must hear of it, so it shows as half-open: the keys send only probes, and an ack ends it.

use crate::dependency::settings::DependencySettings;
use crate::failure::Failure;

/// The signals of keys since a closed breaker last heard an ack.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct KeyOutageRecord {
    /// When the first came, on cluster time.
    #[prost(uint64, tag = "1")]
    pub since_ms: u64,
    /// How many have come.
    #[prost(uint64, tag = "2")]
    pub signals: u64,
    /// What the last one said.
    #[prost(message, optional, tag = "3")]
    pub cause: Option<Failure>,
}

impl KeyOutageRecord {
    /// The outage after one more signal.
    pub(crate) fn after(before: Option<Self>, cause: &Failure, now_ms: u64) -> Self {
        let (since_ms, signals) = before.map_or((now_ms, 0), |outage| (outage.since_ms, outage.signals));
        Self { since_ms, signals: signals.saturating_add(1), cause: Some(cause.clone()) }
    }

    /// Whether it has enough signals, and has outlasted the breaker's first pause. A shorter one may be a lull of the other keys.
    pub(crate) fn shows(&self, settings: &DependencySettings, now_ms: u64) -> bool {
        (1..=self.signals).contains(&u64::from(settings.breaker_signals()))
            && self.since_ms.saturating_add(settings.breaker_pause_ms()) <= now_ms
    }
}
