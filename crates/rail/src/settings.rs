//! The settings of a queue on the command line, in files and in output. One table has the names for all three.

pub(crate) mod dependency;
pub(crate) mod precision;
pub(crate) mod table;

use std::time::Duration;

use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use ticketrail_client::{OnExhausted, OnExpired, OnGroupFailure, QueueSettings, ShedRule};
use ticketrail_input::{nearest, quoted};

use crate::old_names;
use crate::parse;

/// The settings as flags. A flag that is not given is absent.
#[derive(Debug, Args)]
#[command(next_help_heading = "Settings")]
pub(crate) struct SettingsArgs {
    /// The maximum number of messages, in all states together; 0: no limit [default: 1000000]
    #[arg(long, value_name = "N")]
    max_depth: Option<u64>,
    /// The maximum size of all messages, such as 64MiB; 0: no limit [default: 0]
    #[arg(long, value_parser = parse::size, value_name = "SIZE")]
    max_bytes: Option<u64>,
    /// Refuse messages that would wait longer than this for a worker; 0s: no limit [default: 0s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    max_wait: Option<Duration>,
    /// The workers' throughput in messages per second, assumed until it has been measured; 0: unknown [default: 0]
    #[arg(long, value_name = "RATE")]
    expected_rate: Option<f64>,
    /// Above a percentage of max-depth, refuse messages below a priority, such as 80:5; repeatable; `none` removes all rules
    #[arg(long, value_parser = shed_rule, value_name = "PERCENT:PRIORITY")]
    shed: Vec<Shedding>,
    /// The lease, unless the receive sets one, 1s to 12h [default: 60s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    lease: Option<Duration>,
    /// Dead-letter a message after this many failures, 1 to 100; 0: no limit [default: 20]
    #[arg(long, value_name = "N")]
    max_attempts: Option<u32>,
    /// The period in which failures are counted [default: 24h]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    failure_window: Option<Duration>,
    /// The base of the exponential backoff; the n-th delay is 50 to 100 % of base * 2^n [default: 1s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    backoff_base: Option<Duration>,
    /// The longest backoff [default: 10m]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    backoff_cap: Option<Duration>,
    /// The dead-letter queue [default: QUEUE.dlq]
    #[arg(long, value_name = "QUEUE")]
    dead_letter_queue: Option<String>,
    /// What happens to messages that have exhausted their attempts [default: dead-letter]
    #[arg(long, value_enum)]
    on_exhausted: Option<Exhausted>,
    /// What happens to a group when its first message is dead-lettered [default: continue]
    #[arg(long, value_enum)]
    on_group_failure: Option<GroupFailure>,
    /// The time to live of messages that do not set one; 0s: they do not expire [default: 0s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    ttl: Option<Duration>,
    /// What happens to expired messages [default: drop]
    #[arg(long, value_enum)]
    on_expired: Option<Expired>,
    /// How long a dedup id is remembered, at least, 1s to 30d [default: 1h]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    dedup_window: Option<Duration>,
    /// How long the outcomes of acked messages are kept, up to 7d; 0s: not kept [default: 0s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    outcome_retention: Option<Duration>,
    /// An external service that its workers depend on, such as payment-gateway; repeatable, up to 4; `none` removes all
    #[arg(long = "dependency", value_name = "DEPENDENCY")]
    dependencies: Vec<String>,
    /// The maximum number of messages leased at once; 0: no limit [default: 0]
    #[arg(long, value_name = "N")]
    max_leased: Option<u64>,
    /// The delivery rate limit, in messages per second; 0: no limit [default: 0]
    #[arg(long, value_name = "RATE")]
    dispatch_rate: Option<f64>,
    /// The burst size of the rate limit; 0: one second's worth of messages [default: 0]
    #[arg(long, value_name = "N")]
    dispatch_burst: Option<u64>,
    /// Give up on a message if a dependency is unavailable for this long; 0s: never [default: 0s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    max_hold: Option<Duration>,
    /// `rail check queue` alerts if the oldest ready message is older than this; 0s: no SLO [default: 0s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    age_slo: Option<Duration>,
    /// The owner of the queue, shown with its alerts
    #[arg(long, value_name = "NAME")]
    owner: Option<String>,
    /// A link to the queue's runbook, shown with its alerts
    #[arg(long, value_name = "URL")]
    runbook_url: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Exhausted {
    #[value(alias = "dead_letter")]
    DeadLetter,
    Drop,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Expired {
    Drop,
    #[value(alias = "dead_letter")]
    DeadLetter,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum GroupFailure {
    /// The next message of the group can be received
    Continue,
    /// The group waits until the dead letter is acked, cancelled or purged
    Block,
    /// The waiting messages of the group are dead-lettered too
    #[value(alias = "dead_letter_group")]
    DeadLetterGroup,
}

/// The value of one `--shed` flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shedding {
    /// Remove all rules.
    None,
    /// One rule.
    Rule(ShedRule),
}

/// Parses `80:5` or `none`.
fn shed_rule(text: &str) -> Result<Shedding, String> {
    let wrong = || {
        format!(
            "expected PERCENT:PRIORITY such as 80:5 (above 80 % of max-depth, below priority 5), or none, but got {text:?}"
        )
    };
    if text == "none" {
        return Ok(Shedding::None);
    }
    let (percent, priority) = text.split_once(':').ok_or_else(wrong)?;
    let number = |text: &str| text.trim().trim_end_matches('%').parse::<u32>().map_err(|_| wrong());
    Ok(Shedding::Rule(ShedRule { above_percent: number(percent)?, below_priority: number(priority)? }))
}

impl From<SettingsArgs> for QueueSettings {
    fn from(args: SettingsArgs) -> Self {
        let rules = |shed: Vec<Shedding>| {
            shed.into_iter()
                .filter_map(|shedding| match shedding {
                    Shedding::None => None,
                    Shedding::Rule(rule) => Some(rule),
                })
                .collect()
        };
        QueueSettings {
            max_depth: args.max_depth,
            max_bytes: args.max_bytes,
            lease: args.lease,
            max_attempts: args.max_attempts,
            failure_window: args.failure_window,
            backoff_base: args.backoff_base,
            backoff_cap: args.backoff_cap,
            dead_letter_queue: args.dead_letter_queue,
            max_wait: args.max_wait,
            expected_rate: args.expected_rate,
            on_group_failure: args.on_group_failure.map(|choice| match choice {
                GroupFailure::Continue => OnGroupFailure::Continue,
                GroupFailure::Block => OnGroupFailure::Block,
                GroupFailure::DeadLetterGroup => OnGroupFailure::DeadLetterGroup,
            }),
            shed: (!args.shed.is_empty()).then(|| rules(args.shed)),
            ttl: args.ttl,
            outcome_retention: args.outcome_retention,
            owner: args.owner,
            runbook_url: args.runbook_url,
            age_slo: args.age_slo,
            dedup_window: args.dedup_window,
            on_expired: args.on_expired.map(|choice| match choice {
                Expired::Drop => OnExpired::Drop,
                Expired::DeadLetter => OnExpired::DeadLetter,
            }),
            on_exhausted: args.on_exhausted.map(|choice| match choice {
                Exhausted::DeadLetter => OnExhausted::DeadLetter,
                Exhausted::Drop => OnExhausted::Drop,
            }),
            dependencies: (!args.dependencies.is_empty())
                .then(|| args.dependencies.into_iter().filter(|name| name != "none").collect()),
            max_leased: args.max_leased,
            dispatch_rate: args.dispatch_rate,
            dispatch_burst: args.dispatch_burst,
            max_hold: args.max_hold,
        }
    }
}

/// One setting: its name, and how to read it from a file and write it to one.
pub(crate) struct Setting {
    /// Its name, such as `max_depth`.
    pub(crate) name: &'static str,
    get: fn(&QueueSettings) -> Option<Value>,
    set: fn(&mut QueueSettings, &Value) -> Result<(), String>,
}

impl Setting {
    /// Its value in a file: a number, a text such as `30s`, or a list of rules. `None`: it is absent.
    pub(crate) fn value(&self, settings: &QueueSettings) -> Option<Value> {
        (self.get)(settings)
    }

    /// Its value as text for people.
    pub(crate) fn text(&self, settings: &QueueSettings) -> Option<String> {
        self.value(settings).map(|value| value_text(&value))
    }

    /// Reads its value from a file.
    pub(crate) fn read(&self, settings: &mut QueueSettings, value: &Value) -> Result<(), String> {
        self.try_set(settings, value).map_err(|wrong| format!("{}: {wrong}", self.name))
    }

    /// The same with an error that does not name the setting.
    fn try_set(&self, settings: &mut QueueSettings, value: &Value) -> Result<(), String> {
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

/// A whole number. Templates put one in quotes, and programs write it as `2400.0`.
fn number(value: &Value) -> Result<u64, String> {
    let written = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    written
        .strip_suffix(".0")
        .unwrap_or(&written)
        .parse()
        .map_err(|_| "expected a whole number of at least 0".to_owned())
}

fn text(value: &Value) -> Result<&str, String> {
    value.as_str().ok_or_else(|| "expected a text".to_owned())
}

fn duration(value: &Value) -> Result<Duration, String> {
    let wrong = || "expected a duration such as \"30s\" or \"1h 30m\"".to_owned();
    parse::duration(value.as_str().ok_or_else(wrong)?).map(precision::whole_millis)
}

/// A size: a number of bytes, or a text such as `64MiB`.
fn size(value: &Value) -> Result<u64, String> {
    let wrong = || "expected bytes, such as 65536 or \"64MiB\"".to_owned();
    match value {
        Value::String(text) => parse::size(text),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            value.as_u64().ok_or_else(wrong)
        }
    }
}

fn duration_value(duration: Duration) -> Value {
    Value::String(humantime::format_duration(duration).to_string())
}

fn shed_rules(value: &Value) -> Result<Vec<ShedRule>, String> {
    let wrong = || "expected a list of { above_percent, below_priority }".to_owned();
    let rule = |rule: &Value| {
        let fields = rule.as_object().ok_or_else(wrong)?;
        if fields.len() != 2 {
            return Err(wrong());
        }
        let field = |name: &str| {
            let number = fields.get(name).and_then(Value::as_u64).ok_or_else(wrong)?;
            u32::try_from(number).map_err(|_| wrong())
        };
        Ok(ShedRule { above_percent: field("above_percent")?, below_priority: field("below_priority")? })
    };
    value.as_array().ok_or_else(wrong)?.iter().map(rule).collect()
}

fn names(value: &Value) -> Result<Vec<String>, String> {
    let names = value.as_array().and_then(|names| names.iter().map(|name| name.as_str().map(str::to_owned)).collect());
    names.ok_or_else(|| "expected a list of names".to_owned())
}

fn rate(value: &Value) -> Result<f64, String> {
    value
        .as_f64()
        .or_else(|| value.as_str()?.parse().ok().filter(|rate: &f64| rate.is_finite()))
        .ok_or_else(|| "expected messages per second".to_owned())
        .and_then(precision::rate)
}

/// Defines a setting whose value is one of several names.
macro_rules! choice {
    ($field:ident, $kind:ident { $($variant:ident),* }) => {
        Setting {
            name: stringify!($field),
            get: |settings| settings.$field.map(|choice| json!(choice.as_str())),
            set: |settings, value| {
                let all = [$($kind::$variant),*];
                let found = value.as_str().and_then(|text| all.into_iter().find(|choice| choice.as_str() == text.replace('-', "_")));
                let names = || format!("expected one of {}", all.map(|choice| choice.as_str()).join(", "));
                settings.$field = Some(found.ok_or_else(names)?);
                Ok(())
            },
        }
    };
}

/// Defines a setting with a simple value.
macro_rules! simple {
    ($field:ident, $read:expr, $write:expr) => {
        Setting {
            name: stringify!($field),
            get: |settings| settings.$field.as_ref().map($write),
            set: |settings, value| {
                settings.$field = Some($read(value)?);
                Ok(())
            },
        }
    };
}

/// All settings, in the order in which they are printed.
pub(crate) static SETTINGS: [Setting; 25] = [
    simple!(max_depth, number, |depth| json!(depth)),
    simple!(max_bytes, size, |bytes| json!(bytes)),
    simple!(max_wait, duration, |wait| duration_value(*wait)),
    simple!(expected_rate, rate, |rate| json!(rate)),
    simple!(shed, shed_rules, |rules: &Vec<ShedRule>| {
        rules
            .iter()
            .map(|rule| json!({"above_percent": rule.above_percent, "below_priority": rule.below_priority}))
            .collect()
    }),
    simple!(lease, duration, |lease| duration_value(*lease)),
    simple!(
        max_attempts,
        |value: &Value| u32::try_from(number(value)?).map_err(|_| "expected 0 to 100".to_owned()),
        |attempts| json!(attempts)
    ),
    simple!(failure_window, duration, |window| duration_value(*window)),
    simple!(backoff_base, duration, |base| duration_value(*base)),
    simple!(backoff_cap, duration, |cap| duration_value(*cap)),
    simple!(dead_letter_queue, |value| text(value).map(str::to_owned), |queue| json!(queue)),
    choice!(on_exhausted, OnExhausted { DeadLetter, Drop }),
    choice!(on_group_failure, OnGroupFailure { Continue, Block, DeadLetterGroup }),
    simple!(ttl, duration, |ttl| duration_value(*ttl)),
    choice!(on_expired, OnExpired { Drop, DeadLetter }),
    simple!(dedup_window, duration, |window| duration_value(*window)),
    simple!(outcome_retention, duration, |kept| duration_value(*kept)),
    simple!(dependencies, names, |names| json!(names)),
    simple!(max_leased, number, |leased| json!(leased)),
    simple!(dispatch_rate, rate, |rate| json!(rate)),
    simple!(dispatch_burst, number, |burst| json!(burst)),
    simple!(max_hold, duration, |hold| duration_value(*hold)),
    simple!(age_slo, duration, |age| duration_value(*age)),
    simple!(owner, |value| text(value).map(str::to_owned), |owner| json!(owner)),
    simple!(runbook_url, |value| text(value).map(str::to_owned), |url| json!(url)),
];

/// A setting's name as words, such as `max depth`.
pub(crate) fn words(name: &'static str) -> &'static str {
    match name {
        "max_depth" => "max depth",
        "max_bytes" => "max bytes",
        "max_wait" => "max wait",
        "expected_rate" => "expected rate",
        "max_attempts" => "max attempts",
        "failure_window" => "failure window",
        "backoff_base" => "backoff base",
        "backoff_cap" => "backoff cap",
        "dead_letter_queue" => "dead letters to",
        "on_exhausted" => "when attempts are used up",
        "on_group_failure" => "when a group's head dies",
        "ttl" => "time to live",
        "on_expired" => "when it is over",
        "dedup_window" => "dedup window",
        "outcome_retention" => "outcomes kept for",
        "max_leased" => "max leased",
        "dispatch_rate" => "dispatch rate",
        "dispatch_burst" => "dispatch burst",
        "max_hold" => "held at most",
        "age_slo" => "oldest at most",
        "runbook_url" => "runbook",
        other => other,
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
pub(crate) fn read(table: &serde_json::Map<String, Value>) -> Result<QueueSettings, String> {
    let mut settings = QueueSettings::default();
    for (name, value) in table {
        match old_names::FILE_KEYS.iter().find(|(old, _)| old == name) {
            Some((old, new)) => read_renamed(&mut settings, table, old, named(new)?)?,
            None => named(name)?.read(&mut settings, value)?,
        }
    }
    Ok(settings)
}

/// Reads `setting` under its deprecated name `old`. If the table has the new name too, both must mean the same.
fn read_renamed(
    settings: &mut QueueSettings,
    table: &serde_json::Map<String, Value>,
    old: &str,
    setting: &Setting,
) -> Result<(), String> {
    let mut read = |name: &str| -> Result<Option<Value>, String> {
        let Some(value) = table.get(name) else { return Ok(None) };
        setting.try_set(settings, value).map_err(|wrong| format!("{name}: {wrong}"))?;
        Ok(setting.value(settings))
    };
    match (read(old)?, read(setting.name)?) {
        (Some(first), Some(second)) if first != second => {
            Err(format!("{old}: expected one value, but its new name {} has another; remove {old}", setting.name))
        }
        _ => Ok(()),
    }
}

/// Writes the settings to a table for a file. Absent settings and empty texts are left out.
pub(crate) fn write(settings: &QueueSettings) -> serde_json::Map<String, Value> {
    let said = |value: &Value| value.as_str() != Some("");
    let pair = |setting: &Setting| {
        let value = setting.value(settings).filter(said)?;
        Some((setting.name.to_owned(), value))
    };
    SETTINGS.iter().filter_map(pair).collect()
}

/// The settings of an existing queue, with a value for those that the server leaves absent until they are set.
pub(crate) fn complete(settings: &QueueSettings) -> QueueSettings {
    QueueSettings {
        dependencies: Some(settings.dependencies.clone().unwrap_or_default()),
        max_leased: settings.max_leased.or(Some(0)),
        dispatch_rate: settings.dispatch_rate.or(Some(0.0)),
        dispatch_burst: settings.dispatch_burst.or(Some(0)),
        max_hold: settings.max_hold.or(Some(Duration::ZERO)),
        ..settings.clone()
    }
}

/// Fills in the settings that are absent from `settings`, with the values of `other`.
pub(crate) fn fill(settings: &mut QueueSettings, other: &QueueSettings) {
    for setting in &SETTINGS {
        if setting.value(settings).is_none()
            && let Some(value) = setting.value(other)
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

    fn flags(line: &str) -> Result<QueueSettings, clap::Error> {
        Line::try_parse_from(["rail"].into_iter().chain(line.split_whitespace())).map(|line| line.settings.into())
    }

    const FLAGS: &str = "--max-depth 10 --max-bytes 64KiB --max-wait 30s --expected-rate 2.5 --shed 80:5 --shed 90%:8 \
        --lease 30s --max-attempts 3 --failure-window 1h --backoff-base 10ms --backoff-cap 5s --dead-letter-queue morgue \
        --on-exhausted drop --on-group-failure block --ttl 1d --on-expired dead-letter --dedup-window 2h \
        --outcome-retention 1d --dependency payment-gateway --dependency bank --max-leased 50 --dispatch-rate 2.5 \
        --dispatch-burst 7 --max-hold 1d --age-slo 45s --owner kitchen --runbook-url https://example.com/orders";

    #[test]
    fn each_setting_has_a_flag_a_name_and_a_value() {
        let settings = flags(FLAGS).expect("flags");
        assert_eq!(settings.shed.as_ref().map(Vec::len), Some(2));
        assert_eq!(settings.max_bytes, Some(65_536));
        for setting in &SETTINGS {
            assert!(setting.value(&settings).is_some(), "{} has no flag", setting.name);
        }
        assert_eq!(read(&write(&settings)), Ok(settings), "what is written reads back");
    }

    #[test]
    fn what_is_not_given_is_absent() {
        assert_eq!(flags("").expect("flags"), QueueSettings::default());
        assert_eq!(write(&QueueSettings::default()).len(), 0);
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
