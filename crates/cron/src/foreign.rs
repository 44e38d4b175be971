//! What other schedulers take as a part of an expression, and a schedule has elsewhere or not at all.

use crate::dialect::readings;
use crate::field::{DAY, FIELDS, Rules, WEEKDAY};
use crate::pattern::{self, Fields};
use crate::timing::rule;
use crate::{TimingError, every};

/// A better error for an expression that is refused, if it is right somewhere else.
pub(crate) fn explain(expression: &str) -> Option<TimingError> {
    let words: Vec<&str> = expression.split_whitespace().collect();
    let (first, rest) = words.split_first()?;
    if let Some(("CRON_TZ" | "TZ", zone)) = first.split_once('=') {
        return Some(TimingError::ZoneInside(zone.trim_matches(['"', '\'']).to_owned()));
    }
    if first.eq_ignore_ascii_case("@reboot") {
        return Some(TimingError::Reboot);
    }
    if pattern::named(first).is_some() && !rest.is_empty() {
        return Some(TimingError::Command((*first).to_owned()));
    }
    if every::duration_of(expression).is_some() {
        return None;
    }
    command(&words).or_else(|| year(&words)).or_else(|| year_last(expression)).or_else(|| before_last(expression))
}

/// A line of a crontab: five fields, and a command.
fn command(words: &[&str]) -> Option<TimingError> {
    let (time, [sixth, more @ ..]) = words.split_at_checked(5)? else { return None };
    // It may be a day of week with a slip in it.
    let is_weekday = |word: &str| {
        let is_name = word.get(..3).is_some_and(|name| FIELDS[WEEKDAY].values(name, Rules::Crontab).is_some());
        let is_short = word.len() <= 3 && word.bytes().all(|byte| byte.is_ascii_uppercase());
        let has_no_other_sign = word.chars().all(|sign| sign.is_ascii_alphanumeric() || "*?,-/#+".contains(sign));
        let is_number = word.trim_start_matches(['/', '+']).starts_with(|sign: char| "0123456789*?".contains(sign));
        has_no_other_sign && (is_name || is_short || is_number || word.starts_with('+'))
    };
    let is_command = !is_weekday(sixth) || more.iter().any(|word| !is_year(word) && *word != "*");
    // With the second first, the command is the seventh word.
    let time = if is_weekday(sixth) && !more.is_empty() { words.get(..6)? } else { time }.join(" ");
    (is_command && (rule(&time).is_ok() || !readings(&time).is_empty())).then_some(TimingError::Command(time))
}

fn is_year(word: &str) -> bool {
    word.starts_with("*/") || word.get(..4).is_some_and(|year| year.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Some years only, as the last of six or seven fields.
fn year(words: &[&str]) -> Option<TimingError> {
    let year = match words {
        [_, _, _, _, _, year] if !year.starts_with('*') => year,
        [_, _, _, _, _, _, year] => year,
        _ => return None,
    };
    is_year(year).then(|| TimingError::Year((*year).to_owned()))
}

/// Six fields from the minute to the year. They count weekdays as Quartz does.
fn year_last(expression: &str) -> Option<TimingError> {
    let fields = Fields::cut(expression).ok().filter(Fields::ends_with_year)?;
    let (_, time) = fields.texts.split_last().filter(|(year, _)| *year == "*")?;
    let quartz = format!("0 {}", time.join(" "));
    let spelling = readings(&quartz).into_iter().next().map_or(quartz, |reading| reading.spelling);
    rule(&spelling).is_ok().then_some(TimingError::YearLast(spelling))
}

/// Days that are counted back from the end of the month, such as `L-3`.
fn before_last(expression: &str) -> Option<TimingError> {
    let fields = Fields::cut(expression).ok()?;
    let day = &fields.texts[DAY];
    day.to_ascii_uppercase().contains("L-").then(|| TimingError::BeforeLast(day.clone()))
}
