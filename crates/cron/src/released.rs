//! Which expressions the release 0.1.0 can read. A cluster that may be rolled back to it must store no others.

use crate::every;
use crate::field::{FIELDS, WEEKDAY};
use crate::pattern::{self, Fields};

/// Whether 0.1.0 reads an expression that [`Timing`](crate::Timing) reads.
pub fn is_read_by_0_1_0(expression: &str) -> bool {
    let expression = expression.trim();
    if let Some(duration) = every::duration_of(expression) {
        return humantime::parse_duration(&duration.to_ascii_lowercase()).is_ok();
    }
    let Ok(Fields { texts, written: 5 | 6 }) = Fields::cut(expression) else { return false };
    // That release compares a step with the highest number of its field, which is 7 for the day of week.
    let highest = FIELDS.iter().enumerate().map(|(at, field)| field.last + u16::from(at == WEEKDAY));
    let steps_fit = highest.zip(&texts).all(|(highest, text)| pattern::steps(text).all(|step| step <= highest.into()));
    steps_fit && pattern::parse(&texts.join(" ")).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Timing;

    #[test]
    fn only_the_forms_added_since_are_unknown_to_that_release() {
        let old =
            ["@daily", "@EVERY 90s", "@every 1h 30m", "*/15 * * * *", "0 0 L * *", "0 30 2 * * MON-FRI", "0 0 * * */7"];
        let new = ["0/15 * * * *", "/15 * * * *", "*/60 * * * *", "0 */24 * * *", "0 0 12 * * ? *"];
        for (expression, is_read) in old.map(|it| (it, true)).into_iter().chain(new.map(|it| (it, false))) {
            assert!(Timing::new(expression, "UTC", 0).is_ok(), "{expression}");
            assert_eq!(is_read_by_0_1_0(expression), is_read, "{expression}");
        }
    }
}
