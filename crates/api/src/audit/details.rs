//! What the audit log says of settings: only those that a change sets, in the names and units of `ticketrail.v1`, such as
//! `lease=30s on_expired=dead-letter`.

use ticketrail_core::command::{
    DependencySettings, EventFilter, EventPosition, KeyRule, PutKeyRule, QueueSettings, Retention,
};

use crate::convert::field::{duration_of_ms, timestamp_of_ms};
use crate::convert::settings::{rate, table};

/// Settings that are numbers in thousandths a second end with this.
const RATE: &str = "_milli";
/// Settings that are milliseconds end with this.
const DURATION: &str = "_ms";

/// The most characters of a key that are shown.
const KEY_CHARS: usize = ticketrail_core::limits::KEY_BYTES;

/// The value of a setting.
trait Value {
    /// Writes it as `name=value`.
    fn say(&self, name: &str) -> String;
}

impl Value for u64 {
    fn say(&self, name: &str) -> String {
        if let Some(name) = name.strip_suffix(DURATION) {
            format!("{name}={}s", *self as f64 / 1_000.0)
        } else if let Some(name) = name.strip_suffix(RATE) {
            format!("{name}={}", rate(*self))
        } else {
            format!("{name}={self}")
        }
    }
}

impl Value for u32 {
    fn say(&self, name: &str) -> String {
        format!("{name}={self}")
    }
}

impl Value for bool {
    fn say(&self, name: &str) -> String {
        format!("{name}={self}")
    }
}

/// The retention of a topic.
pub(super) fn of_retention(retention: Retention) -> String {
    if retention == Retention::NONE {
        return "retention=none".to_owned();
    }
    format!("{} {}", retention.max_age_ms.say("retention.max_age_ms"), retention.max_bytes.say("retention.max_bytes"))
}

/// A position among kept events, after a space. Empty: there is none.
pub(super) fn of_position(name: &str, position: Option<EventPosition>) -> String {
    match position {
        None => String::new(),
        Some(EventPosition { sequence: 0, time_ms: 0 }) => format!(" {name}=earliest"),
        Some(EventPosition { sequence: 0, time_ms }) => format!(" {name}={}", timestamp_of_ms(time_ms)),
        Some(EventPosition { sequence, .. }) => format!(" {name}={sequence}"),
    }
}

/// Writes several values as `name="one, two"`.
pub(super) fn list(name: &str, values: &[String]) -> String {
    format!("{name}={:?}", values.join(", "))
}

/// Writes the settings that are set. The pattern names all settings, so that the compiler complains when a new one is missing.
macro_rules! said {
    ($settings:ident { $($name:ident)* } = $value:expr) => {{
        let $settings { $($name,)* } = $value;
        let said = [$($name.as_ref().map(|value| value.say(stringify!($name))),)*];
        said.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }};
}

/// The settings of a queue.
pub(super) fn of_queue(settings: Option<&QueueSettings>) -> String {
    settings.map(table::describe).unwrap_or_default().join(" ")
}

/// A key. A long value is cut, so that the rest of the details has room.
pub(super) fn of_key(key: &str) -> String {
    format!("key={:?}", key.chars().take(KEY_CHARS).collect::<String>())
}

/// How long the keys of a change are paused, after a space. Empty: it names no time.
pub(super) fn of_pause(put: &PutKeyRule) -> String {
    match put.pause_for_ms {
        0 => String::new(),
        ms => format!(" pause_for={}", duration_of_ms(ms)),
    }
}

/// A change of a key's rule. Of several, it has the first, their number and the last key.
pub(super) fn of_key_rule(put: &PutKeyRule) -> String {
    let rule = said!(KeyRule { weight max_leased rate_milli burst max_depth paused } = &put.rule);
    let replace = if put.replace { " replace=true" } else { "" };
    let first = format!("{}{replace} {rule}", of_key(&put.key));
    let more = put.more.last().map(|last| format!(" more={} last_{}", put.more.len(), of_key(&last.key)));
    format!("{}{}{}", first.trim_end(), of_pause(put), more.unwrap_or_default())
}

/// The settings of a dependency.
pub(super) fn of_dependency(settings: &DependencySettings) -> String {
    said!(DependencySettings {
        max_leased rate_milli burst breaker_signals breaker_window_ms breaker_pause_ms breaker_pause_cap_ms breaker_probes
    } = settings)
}

/// Which events a subscription takes. Empty: all.
pub(super) fn of_filter(filter: &EventFilter) -> String {
    let types = (!filter.types.is_empty()).then(|| list("types", &filter.types));
    let tags = filter.tags.iter().map(|condition| {
        let prefixes = condition.prefixes.iter().map(|prefix| format!("{prefix}*"));
        let values: Vec<_> = condition.any_of.iter().cloned().chain(prefixes).collect();
        list(&format!("tag {:?}", condition.tag), &values)
    });
    types.into_iter().chain(tags).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use ticketrail_core::command::{DependencyNames, OnGroupFailure};

    use super::*;

    #[test]
    fn settings_have_the_units_that_clients_know() {
        let settings = QueueSettings {
            lease_ms: Some(30_000),
            backoff_base_ms: Some(1_500),
            dispatch_rate_milli: Some(2_500),
            dependencies: Some(DependencyNames { names: vec!["bank".to_owned(), "mail".to_owned()] }),
            on_group_failure: Some(OnGroupFailure::DeadLetterGroup.into()),
            ..QueueSettings::default()
        };
        let expected = "lease=30s backoff_base=1.5s dependencies=\"bank, mail\" dispatch_rate=2.5 on_group_failure=dead-letter-group";
        assert_eq!(of_queue(Some(&settings)), expected);
        assert_eq!(of_queue(Some(&QueueSettings::default())), "");
        let settings = DependencySettings { rate_milli: Some(500), ..DependencySettings::default() };
        assert_eq!(of_dependency(&settings), "rate=0.5");
    }
}
