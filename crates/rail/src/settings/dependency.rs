//! The settings of a dependency, in files and in output.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use ticketrail_client::DependencySettings;

use super::{precision, value_text};
use crate::parse;

/// The settings as a file has them. Those that are left out stay as they are.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct DependencyTable {
    #[serde(skip_serializing_if = "Option::is_none")]
    max_leased: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "precision::optional_rate")]
    rate: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    burst: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    breaker_signals: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    breaker_window: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    breaker_pause: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    breaker_pause_cap: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    breaker_probes: Option<u32>,
}

/// A duration as text, such as `30s`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Span(pub(crate) Duration);

impl TryFrom<String> for Span {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        parse::duration(&text).map(precision::whole_millis).map(Self)
    }
}

impl From<Span> for String {
    fn from(Span(duration): Span) -> Self {
        ticketrail_input::duration_text(duration)
    }
}

impl From<DependencySettings> for DependencyTable {
    fn from(settings: DependencySettings) -> Self {
        Self {
            max_leased: settings.max_leased,
            rate: settings.rate,
            burst: settings.burst,
            breaker_signals: settings.breaker_signals,
            breaker_window: settings.breaker_window.map(Span),
            breaker_pause: settings.breaker_pause.map(Span),
            breaker_pause_cap: settings.breaker_pause_cap.map(Span),
            breaker_probes: settings.breaker_probes,
        }
    }
}

impl From<DependencyTable> for DependencySettings {
    fn from(table: DependencyTable) -> Self {
        let duration = |span: Option<Span>| span.map(|Span(duration)| duration);
        Self {
            max_leased: table.max_leased,
            rate: table.rate,
            burst: table.burst,
            breaker_signals: table.breaker_signals,
            breaker_window: duration(table.breaker_window),
            breaker_pause: duration(table.breaker_pause),
            breaker_pause_cap: duration(table.breaker_pause_cap),
            breaker_probes: table.breaker_probes,
        }
    }
}

/// The names of the settings, in files and as words.
const NAMES: [(&str, &str); 8] = [
    ("max_leased", "max leased"),
    ("rate", "rate"),
    ("burst", "burst"),
    ("breaker_signals", "breaker signals"),
    ("breaker_window", "breaker window"),
    ("breaker_pause", "breaker pause"),
    ("breaker_pause_cap", "breaker pause cap"),
    ("breaker_probes", "breaker probes"),
];

/// A setting that is not absent.
pub(crate) struct SettingText {
    pub(crate) name: &'static str,
    pub(crate) words: &'static str,
    pub(crate) text: String,
}

impl DependencyTable {
    /// The settings as texts for people.
    pub(crate) fn texts(&self) -> Vec<SettingText> {
        let value = serde_json::to_value(self).unwrap_or_default();
        let text = |(name, words): (&'static str, &'static str)| {
            let value = value.get(name).filter(|value| !matches!(value, Value::Null))?;
            Some(SettingText { name, words, text: value_text(value) })
        };
        NAMES.into_iter().filter_map(text).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = r#"{"max_leased": 50, "rate": 20, "burst": 40, "breaker_signals": 6, "breaker_window": "7m",
        "breaker_pause": "8s", "breaker_pause_cap": "1m 30s", "breaker_probes": 9}"#;

    #[test]
    fn each_setting_of_a_dependency_can_be_read_and_shown() {
        let table: DependencyTable = serde_json::from_str(TABLE).expect("a table");
        let settings = DependencySettings::from(table.clone());
        assert_eq!(settings.breaker_pause_cap, Some(Duration::from_secs(90)));
        assert_eq!(DependencyTable::from(settings), table);
        let texts: Vec<String> = table.texts().into_iter().map(|setting| setting.text).collect();
        assert_eq!(texts, ["50", "20.0", "40", "6", "7m", "8s", "1m 30s", "9"]);
        assert_eq!(DependencyTable::default().texts().len(), 0);
        let wrong = serde_json::from_str::<DependencyTable>(r#"{"breaker_pause": "soon"}"#).expect_err("no duration");
        assert!(wrong.to_string().contains("expected a duration such as 30s"), "{wrong}");
    }
}
