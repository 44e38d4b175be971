//! A cron expression, cut into its fields and read as a stored schedule has it.
//!
//! What a release has accepted here keeps its meaning for ever. Whether a new schedule may have it is for
//! [`dialect`](crate::dialect) to say.

use std::fmt;

use croner::CronPattern;
use croner::parser::{CronParser, Seconds, Year};

use crate::field::{DAY, FIELDS, Field, HOUR, MONTH, Rules, WEEKDAY};
use crate::{TimingError, search};

/// The fields of a cron expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fields {
    /// From the second to the day of week.
    pub(crate) texts: [String; 6],
    /// How many were written: 5, 6 with the second, or 7 with the year too.
    pub(crate) written: usize,
}

impl Fields {
    /// Cuts an expression into its fields, and does not look at them yet. A name such as `@daily` stands for five.
    pub(crate) fn cut(expression: &str) -> Result<Self, TimingError> {
        let words: Vec<&str> = named(expression).unwrap_or(expression).split_whitespace().collect();
        let texts = match words[..] {
            [minute, hour, day, month, weekday] => ["0", minute, hour, day, month, weekday],
            [second, minute, hour, day, month, weekday] | [second, minute, hour, day, month, weekday, "*"] => {
                [second, minute, hour, day, month, weekday]
            }
            _ => return Err(TimingError::Shape(expression.to_owned())),
        };
        Ok(Self { texts: texts.map(str::to_owned), written: words.len() })
    }

    /// Whether it has every hour, or every few: then it follows real time when the clocks are changed.
    pub(crate) fn is_in_real_time(&self) -> bool {
        let hour = &self.texts[HOUR];
        hour.starts_with(['*', '?']) || (hour.contains('/') && !hour.contains(['-', ',', '*']))
    }

    /// The times that it stands for.
    pub(crate) fn pattern(&self) -> Result<CronPattern, TimingError> {
        let mut texts = self.texts.clone();
        for (field, text) in FIELDS.iter().zip(&mut texts) {
            *text = field.with_ranges(text);
            // Kubernetes takes it in every field. With six, one out of place means that the year comes last.
            if self.written == 5 {
                *text = text.replace('?', "*");
            }
        }
        let is_too_far = FIELDS.iter().zip(&texts).any(|(field, text)| steps_too_far(field, text));
        let Some(pattern) = parse(&texts.join(" ")).filter(|_| !is_too_far) else { return Err(self.wrong(&texts)) };
        if search::ever_matches(&pattern) { Ok(pattern) } else { Err(TimingError::Never(self.to_string())) }
    }

    /// Names the first field that is wrong by itself. `texts`: as the parser got them.
    fn wrong(&self, texts: &[String; 6]) -> TimingError {
        for (number, (field, (text, written))) in FIELDS.iter().zip(texts.iter().zip(&self.texts)).enumerate() {
            let alone: [&str; 6] = std::array::from_fn(|place| if place == number { text } else { "*" });
            if parse(&alone.join(" ")).is_none() || steps_too_far(field, text) {
                return TimingError::Field { field: field.name, expected: field.expected, got: written.clone() };
            }
        }
        TimingError::Shape(self.to_string())
    }

    /// Whether a `?` stands where it would in an expression that begins with the minute and ends with the year.
    pub(crate) fn ends_with_year(&self) -> bool {
        self.written == 6 && (self.texts[HOUR] == "?" || self.texts[MONTH] == "?")
    }

    /// The rules of those who can read it. Quartz wants the second, and `?` as one of the days; the year is its alone.
    pub(crate) fn rules(&self) -> &'static [Rules] {
        let has_one_day = (self.texts[DAY] == "?") != (self.texts[WEEKDAY] == "?");
        if self.written == 7 || (self.written == 6 && has_one_day) {
            &[Rules::Quartz, Rules::Crontab]
        } else {
            &[Rules::Crontab]
        }
    }
}

impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts = self.texts.iter().map(String::as_str).chain(["*"]);
        f.write_str(&texts.skip(usize::from(self.written == 5)).take(self.written).collect::<Vec<_>>().join(" "))
    }
}

/// The expression that a name stands for.
pub(crate) fn named(name: &str) -> Option<&'static str> {
    match name.to_ascii_lowercase().as_str() {
        "@hourly" => Some("0 * * * *"),
        "@daily" | "@midnight" => Some("0 0 * * *"),
        "@weekly" => Some("0 0 * * 0"),
        "@monthly" => Some("0 0 1 * *"),
        "@yearly" | "@annually" => Some("0 0 1 1 *"),
        _ => None,
    }
}

pub(crate) fn parse(six_fields: &str) -> Option<CronPattern> {
    let parser = CronParser::builder().seconds(Seconds::Required).year(Year::Disallowed).build();
    parser.parse(six_fields).ok().map(|cron| cron.pattern)
}

fn steps_too_far(field: &Field, text: &str) -> bool {
    let mut steps = text.split(',').filter_map(|item| item.split_once('/')?.1.parse::<u64>().ok());
    steps.any(|step| step > field.count().into())
}
