//! Durations: `90s`, `1h 30m`, `1.5 days`.

use std::time::Duration;

use crate::quoted;

/// The longest duration: 10,000 years, as in protobuf. Added to any clock, it does not overflow.
const LONGEST: Duration = Duration::from_secs(315_576_000_000);

/// Parses a duration: numbers, each with a unit in any case. `M` alone is refused, since it means minutes to some programs and months
/// to others.
pub fn duration(text: &str) -> Result<Duration, String> {
    let wrong = |why: &str| format!("expected a duration such as 30s, 5m or 1h 30m, but got {}{why}", quoted(text));
    let mut rest = text.trim();
    match rest {
        "" => return Err(wrong("")),
        "0" => return Ok(Duration::ZERO),
        _ => {}
    }
    let mut sum = Duration::ZERO;
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(char::is_alphabetic).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        sum = sum.saturating_add(part(number.trim(), unit).map_err(wrong)?);
        rest = after;
    }
    if sum > LONGEST { Err(wrong(TOO_LONG)) } else { Ok(sum) }
}

/// Parses a duration that says when something happens. Months and years are refused: people mean the calendar's, but as durations
/// they have 30.44 and 365.25 days.
pub fn delay(text: &str) -> Result<Duration, String> {
    let delay = duration(text)?;
    if has_months_or_years(text) {
        return Err(format!("{} has no fixed length; write it in days, such as 30d", quoted(text)));
    }
    Ok(delay)
}

/// Whether a duration has a unit that is longer than a week.
pub fn has_months_or_years(text: &str) -> bool {
    let is_long = |unit: &str| part("1", unit).is_ok_and(|length| length.as_secs() > 7 * DAY_SECONDS);
    text.split(|c: char| !c.is_alphabetic()).any(is_long)
}

/// A duration as text, exactly, and in no unit above days: `90days 12h`.
pub fn duration_text(duration: Duration) -> String {
    let days = duration.as_secs() / DAY_SECONDS;
    let rest = duration - Duration::from_secs(days * DAY_SECONDS);
    let (unit, rest_text) = (if days == 1 { "day" } else { "days" }, humantime::format_duration(rest));
    match (days, rest.is_zero()) {
        (0, _) => rest_text.to_string(),
        (_, true) => format!("{days}{unit}"),
        (_, false) => format!("{days}{unit} {rest_text}"),
    }
}

const DAY_SECONDS: u64 = 24 * 3_600;
const TOO_LONG: &str = ", which is more than 10,000 years";

/// One number with its unit. The error continues a sentence.
fn part(number: &str, unit: &str) -> Result<Duration, &'static str> {
    if number.contains(',') {
        return Err("; write a number without commas, and a fraction with a point");
    }
    // `1 000` is a thousand, but `1 30` is not 130.
    let is_one_number = number.split_whitespace().skip(1).all(|group| group.len() == 3);
    if !number.starts_with(|c: char| c.is_ascii_digit()) {
        return Err("");
    }
    if unit.is_empty() || !is_one_number {
        return Err("; each number needs a unit: ms, s, m, h or d");
    }
    if unit == "M" {
        return Err("; M may mean minutes or months, so write m or months");
    }
    humantime::parse_duration(&format!("{number}{}", unit.to_lowercase())).map_err(|error| match error {
        humantime::DurationError::UnknownUnit { .. } => "; the units are ms, s, m, h, d, w, months and y",
        humantime::DurationError::NumberOverflow if number.contains('.') => "; use a smaller unit for the fraction",
        humantime::DurationError::NumberOverflow => TOO_LONG,
        humantime::DurationError::InvalidCharacter(_)
        | humantime::DurationError::NumberExpected(_)
        | humantime::DurationError::Empty => "",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_may_be_typed_in_many_ways() {
        for (text, seconds) in [
            ("0", 0),
            ("90s", 90),
            (" 90 S\r\n", 90),
            ("1h 30m", 5_400),
            ("1h30m", 5_400),
            ("1.5H", 5_400),
            ("5 Minutes", 300),
            ("5\u{a0}min", 300),
            ("2 000ms", 2),
            ("1000000µs", 1),
            ("1month", 2_630_016),
            ("10000y", LONGEST.as_secs()),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
    }

    #[test]
    fn what_is_printed_reads_back() {
        for millis in [0, 1, 999, 61_000, 86_400_000, 400 * 86_400_000 + 7] {
            let length = Duration::from_millis(millis);
            assert_eq!(duration(&humantime::format_duration(length).to_string()), Ok(length));
            assert_eq!(delay(&duration_text(length)), Ok(length));
        }
        assert_eq!(duration_text(Duration::from_secs(90 * DAY_SECONDS + 60)), "90days 1m");
    }

    #[test]
    fn a_delay_has_no_months_or_years() {
        for text in ["1month", "2 Months", "1y", "1d 1year", "0.5years"] {
            assert!(delay(text).is_err_and(|error| error.contains("in days")), "{text}");
        }
        assert_eq!(delay("5w 1min"), Ok(Duration::from_secs(35 * DAY_SECONDS + 60)));
    }

    #[test]
    fn a_refusal_names_the_cause() {
        for (text, cause) in [
            ("", "but got \"\""),
            ("-1s", "but got \"-1s\""),
            ("PT5M", "such as 30s"),
            ("5", "needs a unit"),
            ("1h30", "needs a unit"),
            ("1 30m", "needs a unit"),
            ("5M", "minutes or months"),
            ("1H30M", "minutes or months"),
            ("1,5h", "with a point"),
            ("5 parsecs", "the units are"),
            ("0.001d", "smaller unit"),
            ("500000000000y", "10,000 years"),
            ("99999999999999999999s", "10,000 years"),
            ("18446744073709551615s 1000000000ns", "10,000 years"),
        ] {
            let error = duration(text).expect_err(text);
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
