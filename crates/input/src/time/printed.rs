//! Times as PostgreSQL and programming languages print them, with the offset as a word of its own:
//! `2026-12-24 18:00:00 +0100 CET`, `Thu Dec 24 2026 18:00:00 GMT+0100 (Central European Standard Time)`.

use jiff::Timestamp;
use jiff::civil::DateTime;

use crate::quoted;

/// What is left of such times without their offset.
const LAYOUTS: [&str; 8] = [
    // Go, and Rust's chrono and time.
    "%Y-%m-%d %H:%M:%S%.f",
    "%Y-%m-%d %H:%M",
    "%Y-%m-%dT%H:%M:%S%.f",
    // JavaScript's `toString`.
    "%a %b %d %Y %H:%M:%S",
    // JavaScript's `toUTCString`, HTTP and mail.
    "%a, %d %b %Y %H:%M:%S",
    // Java's `Date`, date(1), and PostgreSQL's style `Postgres` in both orders.
    "%a %b %d %H:%M:%S%.f %Y",
    "%a %d %b %H:%M:%S%.f %Y",
    // PostgreSQL's style `German`.
    "%d.%m.%Y %H:%M:%S%.f",
];

/// Parses such a time. An error has the cause, if one can be told.
pub(super) fn parse(text: &str) -> Result<Timestamp, Option<String>> {
    // JavaScript adds the zone's name, and Go a reading of its monotonic clock.
    let text = text.strip_suffix(')').and_then(|text| text.split_once(" (")).map_or(text, |(time, _)| time);
    // Java may add a zone that has no name, such as `[GMT+01:00]`.
    if let Some(at) = text.strip_suffix(']').and_then(|text| text.split_once('[')?.0.parse().ok()) {
        return Ok(at);
    }
    let words: Vec<&str> = text.split_whitespace().filter(|word| !word.starts_with("m=")).collect();
    let is_zone = |word: &&str| offset(word).is_some() || is_abbreviation(word);
    let (zone, rest): (Vec<&str>, Vec<&str>) = words.into_iter().partition(is_zone);
    let rest = rest.join(" ");
    let Some(civil) = LAYOUTS.iter().find_map(|layout| DateTime::strptime(layout, &rest).ok()) else {
        let is_ambiguous = rest.split(' ').next().is_some_and(|date| date.matches('/').count() == 2);
        return Err(is_ambiguous.then(|| "a date with slashes does not tell the day from the month".to_owned()));
    };
    let offset = match zone[..] {
        [] => return Err(Some("a time in this form needs an offset".to_owned())),
        // Go names the zone behind its offset.
        [word] | [word, _] => offset(word).ok_or_else(|| {
            format!("{} is an abbreviation, and several zones may share one; give the offset instead", quoted(word))
        })?,
        _ => return Err(None),
    };
    if zone.len() == 2 && !zone[0].starts_with(['+', '-']) {
        return Err(None);
    }
    format!("{civil}{offset}").parse().map_err(|_| Some(format!("{} is not an offset", quoted(zone[0]))))
}

/// The offset that a word such as `+0100`, `UTC` or `GMT-03:00` stands for.
fn offset(word: &str) -> Option<&str> {
    match ["UTC", "GMT", "Z"].iter().find_map(|name| word.strip_prefix(name)).unwrap_or(word) {
        "" => Some("Z"),
        signed => signed.starts_with(['+', '-']).then_some(signed),
    }
}

/// Whether a word looks like `CET`. Not so `PM` and `BC`, which must not be passed over.
fn is_abbreviation(word: &str) -> bool {
    word == "ChST" || ((3..=5).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_uppercase()))
}
