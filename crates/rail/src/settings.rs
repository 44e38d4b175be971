//! The settings of a queue on the command line, in files and in output. [`all`] has a row for each.

mod all;
pub(crate) mod dependency;
mod flags;
mod kind;
pub(crate) mod precision;
pub(crate) mod rule;
pub(crate) mod table;

use serde_json::Value;
use ticketrail_client::QueueConfig;
use ticketrail_input::{nearest, quoted};

pub(crate) use self::all::{SETTINGS, SettingsArgs};
use self::kind::Form;

/// One setting: its names, and how to read it from a file and write it to one.
pub(crate) struct Setting {
    /// Its name, such as `max_depth`.
    pub(crate) name: &'static str,
    /// Its name as words, such as `max depth`.
    pub(crate) label: &'static str,
    form: Form,
    /// Whether 0 means that there is no limit, so that `rail queue show` says `none`.
    zero_is_none: bool,
    /// Whether the server leaves it out until it is set. It then counts as 0, or as empty.
    absent_until_set: bool,
    /// Whether `rail queue show` has no line for it until it is set.
    hidden_until_set: bool,
    get: fn(&QueueConfig) -> Option<Value>,
    get_json: fn(&QueueConfig) -> Option<Value>,
    set: fn(&mut QueueConfig, &Value) -> Result<(), String>,
}

impl Setting {
    /// Its value in a file: a number, a text such as `30s`, or a list of rules. `None`: it is absent.
    pub(crate) fn value(&self, settings: &QueueConfig) -> Option<Value> {
        (self.get)(settings)
    }

    /// Its value as text for people.
    pub(crate) fn text(&self, settings: &QueueConfig) -> Option<String> {
        self.value(settings).map(|value| value_text(&value))
    }

    /// Its value in the card of a queue. `None`: the card has no line for it.
    pub(crate) fn card_text(&self, settings: &QueueConfig) -> Option<String> {
        let value = self.value(settings);
        if value.is_none() && self.hidden_until_set {
            return None;
        }
        Some(match value.or_else(|| self.unset().filter(|_| self.zero_is_none)) {
            Some(value) if self.zero_is_none && value == self.form.zero() => "none".to_owned(),
            Some(value) => value_text(&value),
            None => "-".to_owned(),
        })
    }

    /// Its key and value in the JSON of a queue. A duration is in milliseconds, as `<name>_ms`.
    pub(crate) fn json(&self, settings: &QueueConfig) -> (String, Value) {
        let unit = if self.form == Form::Duration { "_ms" } else { "" };
        (format!("{}{unit}", self.name), (self.get_json)(settings).unwrap_or_default())
    }

    /// What it counts as in a queue from which it is absent.
    fn unset(&self) -> Option<Value> {
        self.absent_until_set.then(|| self.form.zero())
    }

    /// Reads its value from a file.
    pub(crate) fn read(&self, settings: &mut QueueConfig, value: &Value) -> Result<(), String> {
        self.try_set(settings, value).map_err(|wrong| format!("{}: {wrong}", self.name))
    }

    /// The same with an error that does not name the setting.
    fn try_set(&self, settings: &mut QueueConfig, value: &Value) -> Result<(), String> {
        (self.set)(settings, value).map_err(|wrong| {
            // The parsers of durations and sizes say themselves what they got.
            let got = value.as_str().map_or_else(|| value.to_string(), quoted);
            if wrong.contains(", but ") { wrong } else { format!("{wrong}, but got {got}") }
        })
    }
}

/// Formats the value of a setting for people.
fn value_text(value: &Value) -> String {
    match value {
        Value::String(text) if text.is_empty() => "none".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) if items.is_empty() => "none".to_owned(),
        Value::Array(items) => {
            let item = |item: &Value| {
                if let Value::String(name) = item {
                    return name.clone();
                }
                let number = |name: &str| item.get(name).map_or_else(String::new, Value::to_string);
                format!("above {} % below {}", number("above_percent"), number("below_priority"))
            };
            items.iter().map(item).collect::<Vec<_>>().join(", ")
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

/// The setting with this name. If there is none, the error suggests the most similar name.
pub(crate) fn named(name: &str) -> Result<&'static Setting, String> {
    if let Some(setting) = SETTINGS.iter().find(|setting| setting.name == name) {
        return Ok(setting);
    }
    let (nearest, _) = nearest(name, SETTINGS.iter().map(|setting| setting.name)).unwrap_or_default();
    Err(format!("expected a setting, but there is none called {name:?}; did you mean {nearest}?"))
}

/// Reads the settings from a table in a file.
pub(crate) fn read(table: &serde_json::Map<String, Value>) -> Result<QueueConfig, String> {
    let mut settings = QueueConfig::default();
    for (name, value) in table {
        named(name)?.read(&mut settings, value)?;
    }
    Ok(settings)
}

/// Writes the settings to a table for a file. Absent settings and empty texts are left out.
pub(crate) fn write(settings: &QueueConfig) -> serde_json::Map<String, Value> {
    let said = |value: &Value| value.as_str() != Some("");
    let pair = |setting: &Setting| {
        let value = setting.value(settings).filter(said)?;
        Some((setting.name.to_owned(), value))
    };
    SETTINGS.iter().filter_map(pair).collect()
}

/// The settings of an existing queue, with a value for those that the server leaves absent until they are set.
pub(crate) fn complete(settings: &QueueConfig) -> QueueConfig {
    let mut complete = settings.clone();
    fill_with(&mut complete, Setting::unset);
    complete
}

/// Whether new messages of a queue with these settings get a key.
pub(crate) fn has_key_by(settings: &QueueConfig) -> bool {
    settings.key_by.as_ref().is_some_and(|source| !source.is_empty())
}

/// Fills in the settings that are absent from `settings`, with the values of `other`.
pub(crate) fn fill(settings: &mut QueueConfig, other: &QueueConfig) {
    fill_with(settings, |setting| setting.value(other));
}

fn fill_with(settings: &mut QueueConfig, value_of: impl Fn(&Setting) -> Option<Value>) {
    for setting in SETTINGS {
        if setting.value(settings).is_none()
            && let Some(value) = value_of(setting)
        {
            // A written value can always be read, except a choice of a newer server. That one stays absent.
            let _ = setting.read(settings, &value);
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        settings: SettingsArgs,
    }

    fn flags(line: &str) -> Result<QueueConfig, clap::Error> {
        Line::try_parse_from(["rail"].into_iter().chain(line.split_whitespace())).map(|line| line.settings.into())
    }

    const FLAGS: &str = "--max-depth 10 --max-bytes 64KiB --max-wait 30s --expected-rate 2.5 --shed 80:5 --shed 90%:8 \
        --lease 30s --max-attempts 3 --failure-window 1h --backoff-base 10ms --backoff-cap 5s --dead-letter-queue morgue \
        --on-exhausted drop --on-group-failure block --ttl 1d --on-expired dead-letter --dedup-window 2h \
        --outcome-retention 1d --dependency payment-gateway --dependency bank --max-leased 50 --dispatch-rate 2.5 \
        --dispatch-burst 7 --max-hold 1d --key-by header:seller --key-max-leased 5 --key-rate 1.5 --key-burst 2 \
        --key-max-depth 9 --age-slo 45s --owner kitchen --runbook-url https://example.com/orders";

    #[test]
    fn each_setting_has_a_flag_a_name_and_a_value() {
        let settings = flags(FLAGS).expect("flags");
        assert_eq!(settings.shed.as_ref().map(Vec::len), Some(2));
        assert_eq!(settings.max_bytes, Some(65_536));
        for setting in SETTINGS {
            assert!(setting.value(&settings).is_some(), "{} has no flag", setting.name);
        }
        assert_eq!(read(&write(&settings)), Ok(settings), "what is written reads back");
    }

    #[test]
    fn what_is_not_given_is_absent() {
        assert_eq!(flags("").expect("flags"), QueueConfig::default());
        assert_eq!(write(&QueueConfig::default()).len(), 0);
        let settings = flags("--shed none").expect("flags");
        assert_eq!(settings.shed, Some(vec![]));
        assert_eq!(flags("--dependency none").expect("flags").dependencies, Some(vec![]));
        for bad in ["--shed 80", "--shed a:b", "--lease 5", "--on-expired keep", "--expected-rate many"] {
            assert!(flags(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_wrong_name_or_value_says_what_was_expected() {
        let table = |text: &str| serde_json::from_str(text).expect("JSON");
        for (wrong, expected) in [
            (r#"{"max_dept": 5}"#, "did you mean max_depth?"),
            (r#"{"lease": 30}"#, "lease: expected a duration such as \"30s\" or \"1h 30m\", but got 30"),
            (r#"{"max_depth": "many"}"#, "expected a whole number"),
            (r#"{"max_bytes": "64 parsecs"}"#, "64MiB"),
            (r#"{"dependencies": ["bank", 5]}"#, "expected a list of names"),
            (r#"{"on_expired": "keep"}"#, "expected one of drop, dead_letter, but got \"keep\""),
            (r#"{"shed": [{"above_percent": 80}]}"#, "below_priority"),
            (r#"{"shed": [{"above": 80, "below_priority": 5}]}"#, "above_percent"),
        ] {
            let error = read(&table(wrong)).expect_err(wrong);
            assert!(error.contains(expected), "{wrong}: {error}");
        }
        let quoted = read(&table(r#"{"max_depth": "5", "max_leased": 7.0, "expected_rate": "2.5"}"#));
        assert_eq!(quoted, Ok(flags("--max-depth 5 --max-leased 7 --expected-rate 2.5").expect("flags")));
        let sizes = read(&table(r#"{"max_bytes": "64MiB"}"#)).expect("a size");
        assert_eq!(sizes.max_bytes, Some(64 << 20));
    }

    #[test]
    fn settings_are_filled_from_others_where_absent() {
        let mut settings = flags("--max-depth 5 --ttl 1h").expect("flags");
        fill(&mut settings, &flags("--max-depth 9 --owner kitchen --shed 80:5").expect("flags"));
        assert_eq!((settings.max_depth, settings.owner.as_deref()), (Some(5), Some("kitchen")));
        assert_eq!(settings.shed.as_ref().map(Vec::len), Some(1));
    }

    #[test]
    fn values_read_well() {
        let settings = flags(FLAGS).expect("flags");
        let text = |name: &str| named(name).expect("a setting").text(&settings).expect("a value");
        assert_eq!(text("lease"), "30s");
        assert_eq!(text("shed"), "above 80 % below 5, above 90 % below 8");
        assert_eq!(text("expected_rate"), "2.5");
        assert_eq!(text("dependencies"), "payment-gateway, bank");
    }
}
