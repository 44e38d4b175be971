//! The kinds of values that settings have, and how each is read from a file and written.

use std::time::Duration;

use serde_json::{Value, json};
use ticketrail_client::{OnExhausted, OnExpired, OnGroupFailure, ShedRule};

use super::precision;
use crate::output::millis;
use crate::parse;

/// What a value looks like in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Count,
    Size,
    Rate,
    Duration,
    Text,
    Names,
    Rules,
    Choice,
}

impl Form {
    /// Zero, or the empty value.
    pub(super) fn zero(self) -> Value {
        match self {
            Form::Count | Form::Size => json!(0),
            Form::Rate => json!(0.0),
            Form::Duration => duration_value(Duration::ZERO),
            Form::Text | Form::Choice => json!(""),
            Form::Names | Form::Rules => json!([]),
        }
    }
}

/// A kind of value, which the SDK has as a `T`.
pub(super) struct Kind<T> {
    pub(super) form: Form,
    pub(super) read: fn(&Value) -> Result<T, String>,
    /// The value in a file.
    pub(super) write: fn(&T) -> Value,
    /// The value in the JSON of a queue.
    pub(super) json: fn(&T) -> Value,
}

impl<T> Kind<T> {
    const fn new(form: Form, read: fn(&Value) -> Result<T, String>, write: fn(&T) -> Value) -> Self {
        Self { form, read, write, json: write }
    }
}

pub(super) const COUNT: Kind<u64> = Kind::new(Form::Count, number, |count| json!(count));
pub(super) const ATTEMPTS: Kind<u32> = Kind::new(
    Form::Count,
    |value| u32::try_from(number(value)?).map_err(|_| "expected 0 to 100".to_owned()),
    |attempts| json!(attempts),
);
pub(super) const SIZE: Kind<u64> = Kind::new(Form::Size, size, |bytes| json!(bytes));
pub(super) const RATE: Kind<f64> = Kind::new(Form::Rate, rate, |rate| json!(rate));
pub(super) const DURATION: Kind<Duration> = Kind {
    form: Form::Duration,
    read: duration,
    write: |duration| duration_value(*duration),
    json: |duration| millis(*duration).into(),
};
pub(super) const TEXT: Kind<String> = Kind::new(Form::Text, |value| text(value).map(str::to_owned), |text| json!(text));
pub(super) const NAMES: Kind<Vec<String>> = Kind::new(Form::Names, names, |names| json!(names));
pub(super) const SHED_RULES: Kind<Vec<ShedRule>> = Kind::new(Form::Rules, shed_rules, |rules| {
    let rule = |rule: &ShedRule| json!({"above_percent": rule.above_percent, "below_priority": rule.below_priority});
    rules.iter().map(rule).collect()
});

/// Defines a kind whose value is one of several names.
macro_rules! choice {
    ($name:ident: $type:ident { $($variant:ident),* }) => {
        pub(super) const $name: Kind<$type> = Kind::new(
            Form::Choice,
            |value| {
                let all = [$($type::$variant),*];
                let found = value.as_str().and_then(|text| all.into_iter().find(|choice| choice.as_str() == text.replace('-', "_")));
                found.ok_or_else(|| format!("expected one of {}", all.map(|choice| choice.as_str()).join(", ")))
            },
            |choice| json!(choice.as_str()),
        );
    };
}

choice!(ON_EXHAUSTED: OnExhausted { DeadLetter, Drop });
choice!(ON_GROUP_FAILURE: OnGroupFailure { Continue, Block, DeadLetterGroup });
choice!(ON_EXPIRED: OnExpired { Drop, DeadLetter });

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
    Value::String(ticketrail_input::duration_text(duration))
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
