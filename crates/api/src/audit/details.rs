//! What the audit log says of settings: only those that a change sets, in the names and units of `ticketrail.v1`, such as
//! `lease=30s on_expired=dead-letter`.

use std::fmt::Debug;

use ticketrail_core::command::{
    DependencyNames, DependencySettings, EventFilter, EventPosition, OnExhausted, OnExpired, OnGroupFailure,
    QueueSettings, Retention, Shed,
};

use crate::convert::field::timestamp_of_ms;
use crate::convert::settings::rate;

/// Settings that are numbers in thousandths a second end with this.
const RATE: &str = "_milli";
/// Settings that are milliseconds end with this.
const DURATION: &str = "_ms";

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

impl Value for String {
    fn say(&self, name: &str) -> String {
        format!("{name}={self:?}")
    }
}

impl Value for DependencyNames {
    fn say(&self, name: &str) -> String {
        list(name, &self.names)
    }
}

impl Value for Shed {
    fn say(&self, name: &str) -> String {
        let rules =
            self.rules.iter().map(|rule| format!("above {}%: below {}", rule.above_percent, rule.below_priority));
        list(name, &rules.collect::<Vec<_>>())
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

/// The same for a setting with a fixed set of choices, which is stored as a number.
fn choice<C: TryFrom<i32> + Debug>(name: &str, stored: Option<i32>) -> Option<String> {
    Some(format!("{name}={}", self::name(C::try_from(stored?).ok()?)))
}

/// The name of a choice as the command line has it: `DeadLetter` is `dead-letter`.
pub(super) fn name(choice: impl Debug) -> String {
    let mut name = String::new();
    for letter in format!("{choice:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('-');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

/// Writes several values as `name="one, two"`.
pub(super) fn list(name: &str, values: &[String]) -> String {
    format!("{name}={:?}", values.join(", "))
}

/// Writes the settings that are set. The pattern names all settings, so that the compiler complains when a new one is missing.
macro_rules! said {
    ($settings:ident { $($name:ident)* } $({ $($chosen:ident: $choice:ident)* })? = $value:expr) => {{
        let $settings { $($name,)* $($($chosen),*)? } = $value;
        let said = [
            $($name.as_ref().map(|value| value.say(stringify!($name))),)*
            $($(choice::<$choice>(stringify!($chosen), *$chosen)),*)?
        ];
        said.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }};
}

/// The settings of a queue.
pub(super) fn of_queue(settings: Option<&QueueSettings>) -> String {
    let Some(settings) = settings else { return String::new() };
    said!(QueueSettings {
        max_depth max_bytes lease_ms max_attempts failure_window_ms backoff_base_ms backoff_cap_ms dead_letter_queue max_wait_ms
        expected_rate_milli shed ttl_ms outcome_retention_ms owner runbook_url age_slo_ms dedup_window_ms dependencies max_leased
        dispatch_rate_milli dispatch_burst max_hold_ms
    } {
        on_group_failure: OnGroupFailure
        on_expired: OnExpired
        on_exhausted: OnExhausted
    } = settings)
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
