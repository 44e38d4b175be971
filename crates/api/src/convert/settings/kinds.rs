//! The kinds of value that a setting can have.

use std::fmt::{Debug, Display};

use ticketrail_core::admission::check_key_by;
use ticketrail_core::command::{DependencyNames, Shed, ShedRule};
use ticketrail_core::{DependencyName, Rejection, limits};
use ticketrail_proto::v1;

use super::{rate, rate_milli};
use crate::convert::field::{self, at_most, duration_of_ms};
use crate::status::FieldError;

type Read<T> = Result<Option<T>, FieldError>;

/// How a value is checked, converted and described.
pub(crate) trait Kind {
    /// Its field in protobuf.
    type Wire;
    /// Its value in `core`.
    type Stored;

    /// Checks and converts the value of `field`; `None`: it is absent.
    fn read(&self, field: &str, wire: Self::Wire) -> Read<Self::Stored>;
    /// The reverse.
    fn write(&self, stored: Option<Self::Stored>) -> Self::Wire;
    /// The value as the audit log has it.
    fn describe(&self, stored: &Self::Stored) -> String;
}

/// A number up to a maximum, and what it counts.
pub(crate) struct Count<N>(pub N, pub &'static str);

impl<N: Copy + PartialOrd + Display + TryInto<u64>> Kind for Count<N> {
    type Wire = Option<N>;
    type Stored = N;

    fn read(&self, field: &str, wire: Option<N>) -> Read<N> {
        wire.map(|number| at_most(field, self.1, number, self.0).map(|()| number)).transpose()
    }

    fn write(&self, stored: Option<N>) -> Option<N> {
        stored
    }

    fn describe(&self, stored: &N) -> String {
        stored.to_string()
    }
}

/// A duration from a minimum to a maximum, in milliseconds.
pub(super) struct Duration(pub u64, pub u64);

impl Kind for Duration {
    type Wire = Option<prost_types::Duration>;
    type Stored = u64;

    fn read(&self, field: &str, wire: Self::Wire) -> Read<u64> {
        wire.map(|wire| field::duration_ms(field, &wire, self.0, self.1)).transpose()
    }

    fn write(&self, stored: Option<u64>) -> Self::Wire {
        stored.map(duration_of_ms)
    }

    fn describe(&self, stored: &u64) -> String {
        format!("{}s", *stored as f64 / 1_000.0)
    }
}

/// Messages per second.
pub(super) struct Rate;

impl Kind for Rate {
    type Wire = Option<f64>;
    type Stored = u64;

    fn read(&self, field: &str, wire: Option<f64>) -> Read<u64> {
        wire.map(|rate| rate_milli(field, rate)).transpose()
    }

    fn write(&self, stored: Option<u64>) -> Option<f64> {
        stored.map(rate)
    }

    fn describe(&self, stored: &u64) -> String {
        rate(*stored).to_string()
    }
}

/// Messages per second, where 0 is no limit. So a rate that would be rounded to 0 is refused.
pub(crate) struct RateLimit;

impl Kind for RateLimit {
    type Wire = Option<f64>;
    type Stored = u64;

    fn read(&self, field: &str, wire: Option<f64>) -> Read<u64> {
        match (wire, Rate.read(field, wire)?) {
            (Some(rate), Some(0)) if rate > 0.0 => Err(FieldError::new(
                field,
                format!("expected at least 0.001 per second, or 0 for no limit, but got {rate}"),
            )),
            (_, milli) => Ok(milli),
        }
    }

    fn write(&self, stored: Option<u64>) -> Option<f64> {
        Rate.write(stored)
    }

    fn describe(&self, stored: &u64) -> String {
        Rate.describe(stored)
    }
}

/// Where a message has its key.
pub(super) struct KeyBy;

impl Kind for KeyBy {
    type Wire = Option<String>;
    type Stored = String;

    fn read(&self, field: &str, wire: Option<String>) -> Read<String> {
        match check_key_by(wire.as_deref().unwrap_or_default()) {
            Err(Rejection::Invalid(wrong)) => Err(FieldError::new(field, wrong.reason)),
            Ok(()) | Err(_) => Ok(wire),
        }
    }

    fn write(&self, stored: Option<String>) -> Option<String> {
        stored
    }

    fn describe(&self, stored: &String) -> String {
        format!("{stored:?}")
    }
}

/// A short text for people.
pub(super) struct Note;

impl Kind for Note {
    type Wire = Option<String>;
    type Stored = String;

    fn read(&self, field: &str, wire: Option<String>) -> Read<String> {
        wire.map(|text| field::text(field, text, limits::NOTE_BYTES)).transpose()
    }

    fn write(&self, stored: Option<String>) -> Option<String> {
        stored
    }

    fn describe(&self, stored: &String) -> String {
        format!("{stored:?}")
    }
}

/// The name of a queue, or an empty text.
pub(super) struct QueueName;

impl Kind for QueueName {
    type Wire = Option<String>;
    type Stored = String;

    fn read(&self, field: &str, wire: Option<String>) -> Read<String> {
        wire.map(|name| if name.is_empty() { Ok(name) } else { field::queue_name(field, name) }).transpose()
    }

    fn write(&self, stored: Option<String>) -> Option<String> {
        stored
    }

    fn describe(&self, stored: &String) -> String {
        format!("{stored:?}")
    }
}

/// The names of dependencies.
pub(super) struct Dependencies;

impl Kind for Dependencies {
    type Wire = Option<v1::DependencyNames>;
    type Stored = DependencyNames;

    fn read(&self, field: &str, wire: Self::Wire) -> Read<DependencyNames> {
        let Some(v1::DependencyNames { names }) = wire else { return Ok(None) };
        at_most(field, "names", names.len(), limits::QUEUE_DEPENDENCIES)?;
        for (number, name) in names.iter().enumerate() {
            let field = format!("{field}[{number}]");
            DependencyName::parse(name.as_str()).map_err(|e| FieldError::new(&field, e.to_string()))?;
            if names[..number].contains(name) {
                return Err(FieldError::new(field, format!("expected each name once, but {name:?} is there twice")));
            }
        }
        Ok(Some(DependencyNames { names }))
    }

    fn write(&self, stored: Option<DependencyNames>) -> Self::Wire {
        stored.map(|DependencyNames { names }| v1::DependencyNames { names })
    }

    fn describe(&self, stored: &DependencyNames) -> String {
        format!("{:?}", stored.names.join(", "))
    }
}

/// The rules by which a queue that fills up refuses messages.
pub(super) struct ShedRules;

impl Kind for ShedRules {
    type Wire = Option<v1::Shed>;
    type Stored = Shed;

    fn read(&self, field: &str, wire: Self::Wire) -> Read<Shed> {
        let Some(v1::Shed { rules }) = wire else { return Ok(None) };
        at_most(format_args!("{field}.rules"), "rules", rules.len(), limits::SHED_RULES)?;
        let rule = |(number, v1::ShedRule { above_percent, below_priority }): (usize, v1::ShedRule)| {
            let at = format!("{field}.rules[{number}]");
            at_most(format_args!("{at}.above_percent"), "percent", above_percent, 99)?;
            if !(1..=u32::from(limits::PRIORITY_MAX)).contains(&below_priority) {
                let reason = format!("expected 1 to {}, but got {below_priority}", limits::PRIORITY_MAX);
                return Err(FieldError::new(format!("{at}.below_priority"), reason));
            }
            Ok(ShedRule { above_percent, below_priority })
        };
        Ok(Some(Shed { rules: rules.into_iter().enumerate().map(rule).collect::<Result<_, _>>()? }))
    }

    fn write(&self, stored: Option<Shed>) -> Self::Wire {
        let rule = |ShedRule { above_percent, below_priority }| v1::ShedRule { above_percent, below_priority };
        stored.map(|shed| v1::Shed { rules: shed.rules.into_iter().map(rule).collect() })
    }

    fn describe(&self, stored: &Shed) -> String {
        let rule = |rule: &ShedRule| format!("above {}%: below {}", rule.above_percent, rule.below_priority);
        format!("{:?}", stored.rules.iter().map(rule).collect::<Vec<_>>().join(", "))
    }
}

/// An enum: each value in protobuf, with its value in `core`. In protobuf, 0 stands for an absent value.
pub(super) struct Choice<'a, W, S>(pub &'a [(W, S)]);

impl<W: Copy + Into<i32>, S: Copy + Into<i32> + Debug> Choice<'_, W, S> {
    /// `None`: the value is from a newer version.
    fn of(&self, stored: i32) -> Option<(W, S)> {
        self.0.iter().copied().find(|(_, known)| (*known).into() == stored)
    }
}

impl<W: Copy + Into<i32>, S: Copy + Into<i32> + Debug> Kind for Choice<'_, W, S> {
    type Wire = i32;
    type Stored = i32;

    fn read(&self, field: &str, wire: i32) -> Read<i32> {
        match self.0.iter().find(|(known, _)| (*known).into() == wire) {
            Some((_, stored)) => Ok(Some((*stored).into())),
            None if wire == 0 => Ok(None),
            None => {
                Err(FieldError::new(field, format!("expected a choice from 0 to {}, but got {wire}", self.0.len())))
            }
        }
    }

    fn write(&self, stored: Option<i32>) -> i32 {
        stored.and_then(|stored| self.of(stored)).map_or(0, |(wire, _)| wire.into())
    }

    fn describe(&self, stored: &i32) -> String {
        self.of(*stored).map_or_else(|| stored.to_string(), |(_, choice)| choice_name(choice))
    }
}

/// The name of a choice as the command line has it: `DeadLetter` is `dead-letter`.
pub(crate) fn choice_name(choice: impl Debug) -> String {
    let mut name = String::new();
    for letter in format!("{choice:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('-');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}
