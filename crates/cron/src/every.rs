//! `@every` and its duration.

use std::time::Duration;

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
    let read = ticketrail_input::duration(&spell(duration)).ok();
    let ms = read.and_then(|read| u64::try_from(read.as_millis()).ok());
    ms.filter(|ms| (MIN_MS..=MAX_MS).contains(ms)).ok_or_else(|| TimingError::Every(duration.to_owned()))
}

/// Whether a duration counts months or years. A stored schedule takes them for 30.44 and 365.25 days.
pub(crate) fn has_months_or_years(duration: &str) -> bool {
    ticketrail_input::has_months_or_years(&spell(duration))
}

/// For a duration that a new schedule cannot have, the expression that does what a stored one does.
pub(crate) fn reading(duration: &str) -> Option<Reading> {
    if has_months_or_years(duration) {
        let period = ticketrail_input::duration_text(Duration::from_millis(period_ms(duration).ok()?));
        return Some(Reading::new(format!("{EVERY} {period}"), "a fixed interval"));
    }
    let sense = if duration.contains('M') { "minutes" } else { "without the blanks" };
    ticketrail_input::duration(duration).is_err().then(|| Reading::new(format!("{EVERY} {}", spell(duration)), sense))
}

/// The duration without blanks and in lower case, which turns `M` into minutes.
fn spell(duration: &str) -> String {
    duration.split_whitespace().collect::<String>().to_ascii_lowercase()
}
