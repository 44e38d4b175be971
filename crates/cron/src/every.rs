//! `@every` and its duration.

use crate::{Reading, TimingError};

/// The shortest time between two runs. Cron expressions know nothing shorter either.
const MIN_MS: u64 = 1_000;
/// The longest.
const MAX_MS: u64 = 366 * 24 * 3_600_000;

const EVERY: &str = "@every";

/// What follows `@every`. `None`: the expression is of another kind.
pub(crate) fn duration_of(expression: &str) -> Option<&str> {
    let (name, duration) = expression.split_at_checked(EVERY.len())?;
    name.eq_ignore_ascii_case(EVERY).then(|| duration.trim())
}

/// The milliseconds between two runs of a stored schedule. Its `M` is minutes, and a blank does not end a number.
pub(crate) fn period_ms(duration: &str) -> Result<u64, TimingError> {
    let read = ticketrail_input::duration(&spell(duration, "m")).ok();
    let ms = read.and_then(|read| u64::try_from(read.as_millis()).ok());
    ms.filter(|ms| (MIN_MS..=MAX_MS).contains(ms)).ok_or_else(|| TimingError::Every(duration.to_owned()))
}

/// The expressions that may stand for a duration that a new schedule cannot have. The first is what a stored one does.
pub(crate) fn readings(duration: &str) -> Vec<Reading> {
    if ticketrail_input::duration(duration).is_ok() {
        return Vec::new();
    }
    let [minutes, months] = ["m", "months"].map(|unit| format!("{EVERY} {}", spell(duration, unit)));
    if minutes == months {
        return vec![Reading::new(minutes, "without the blanks")];
    }
    vec![Reading::new(minutes, "minutes"), Reading::new(months, "months of 30.44 days")]
}

/// The duration without blanks, and with `unit` in place of each unit `M`.
fn spell(duration: &str, unit: &str) -> String {
    let signs: Vec<char> = duration.chars().filter(|sign| !sign.is_whitespace()).collect();
    let words = signs.chunk_by(|a, b| a.is_alphabetic() == b.is_alphabetic());
    words
        .map(|word| if word == ['M'] { unit.to_owned() } else { String::from_iter(word).to_ascii_lowercase() })
        .collect()
}
