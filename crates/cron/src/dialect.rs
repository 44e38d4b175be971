//! Where Vixie cron, Kubernetes and Quartz read the same expression differently.
//!
//! A scheduler that refuses an expression has no reading of it, so what only one of them takes is not ambiguous. They differ
//! in three things:
//!
//! - **Values.** Quartz counts weekdays from 1 for Sunday, and passes over a step after a name.
//! - **Ranges that go backwards.** Quartz goes on from the first value, and Vixie cron matches nothing.
//! - **The two days.** Both must match if one of them is a star, and otherwise one is enough. For Vixie cron, a star is a
//!   field that begins with `*`; for Kubernetes, one that has `*` or `*/1` in its list.

use std::fmt;

use crate::field::{DAY, FIELDS, Rules, WEEKDAY};
use crate::pattern::Fields;
use crate::timing::rule;
use crate::{TimingError, every, foreign};

/// One of the things that an expression may mean.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reading {
    /// An expression that means only this.
    pub spelling: String,
    /// Who reads it so, such as "as in Quartz".
    pub sense: String,
}

impl Reading {
    pub(crate) fn new(spelling: impl fmt::Display, sense: &str) -> Self {
        Self { spelling: spelling.to_string(), sense: sense.to_owned() }
    }
}

impl fmt::Display for Reading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} ({})", self.spelling, self.sense)
    }
}

/// Readings in a sentence.
pub(crate) fn either(readings: &[Reading]) -> String {
    readings.iter().map(Reading::to_string).collect::<Vec<_>>().join(" or ")
}

/// The expression of a stored schedule that may not mean what its author meant.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ambiguity {
    /// An expression with the times that the schedule has, and no other meaning.
    pub runs_as: String,
    /// What else it may mean.
    pub others: Vec<Reading>,
}

impl Ambiguity {
    /// `None`: a new schedule with this expression would have the same times, or no schedule can have it.
    pub fn of(expression: &str) -> Option<Self> {
        let expression = expression.trim();
        let mut others = readings(expression);
        if others.is_empty() || rule(expression).is_err() {
            return None;
        }
        let runs_as = match every::duration_of(expression) {
            Some(_) => others.first()?.spelling.clone(),
            None => as_stored(&Fields::cut(expression).ok()?)?.to_string(),
        };
        others.retain(|reading| reading.spelling != runs_as);
        Some(Self { runs_as, others })
    }
}

impl fmt::Display for Ambiguity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "it runs as {:?}", self.runs_as)?;
        if self.others.is_empty() { Ok(()) } else { write!(f, ", but may mean {}", either(&self.others)) }
    }
}

/// What to store for an expression that a schedule does not have yet. This is the expression itself, unless all schedulers
/// agree on it and stored schedules read it otherwise: `0 0 */1 * MON` becomes `0 0 * * MON`.
///
/// # Errors
/// It is wrong, or it is ambiguous.
pub fn admit(expression: &str) -> Result<String, TimingError> {
    let expression = expression.trim();
    if let Some(duration) = every::duration_of(expression).filter(|duration| every::has_months_or_years(duration)) {
        return Err(TimingError::MonthsOrYears(duration.to_owned()));
    }
    if let Some(agreed) = Fields::cut(expression).ok().and_then(|fields| agreed(&fields)) {
        return agreed.pattern().map(|_| agreed.to_string());
    }
    let readings = readings(expression);
    if !readings.is_empty() {
        return Err(TimingError::Ambiguous { got: expression.to_owned(), readings });
    }
    match rule(expression) {
        Ok(_) => Ok(expression.to_owned()),
        Err(error) => Err(foreign::explain(expression).unwrap_or(error)),
    }
}

/// The spellings that can stand for an expression. Empty: it needs none, or it is wrong.
pub(crate) fn readings(expression: &str) -> Vec<Reading> {
    let mut readings = match every::duration_of(expression) {
        Some(duration) => Vec::from_iter(every::reading(duration)),
        None => Fields::cut(expression).ok().and_then(|fields| of_cron(&fields)).unwrap_or_default(),
    };
    readings.retain(|reading| rule(&reading.spelling).is_ok());
    readings
}

fn of_cron(fields: &Fields) -> Option<Vec<Reading>> {
    let Some(by_values) = of_values(fields) else { return of_days(fields) };
    let mut readings = Vec::new();
    for (fields, sense) in by_values {
        match of_days(&fields) {
            Some(by_days) => readings
                .extend(by_days.into_iter().map(|day| Reading::new(day.spelling, &format!("{sense}; {}", day.sense)))),
            None => readings.push(Reading::new(fields, sense)),
        }
    }
    Some(readings)
}

/// The readings of an expression whose fields have other values by other rules, or a range that wraps.
fn of_values(fields: &Fields) -> Option<Vec<(Fields, &'static str)>> {
    let mut readings: Vec<(Fields, &str)> = Vec::new();
    for rules in fields.rules() {
        let Some(spelled) = spelled(fields, *rules) else { continue };
        let sense = match (rules, fields.rules().len()) {
            (Rules::Quartz, _) => "as in Quartz",
            (Rules::Crontab, 1) => "a range that wraps around, as in Quartz",
            (Rules::Crontab, _) => "as in a crontab",
        };
        if readings.iter().all(|(known, _)| *known != spelled) {
            readings.push((spelled, sense));
        }
    }
    readings.iter().any(|(spelled, _)| spelled != fields).then_some(readings)
}

/// The expression by these rules, with those fields spelled out that need it. `None`: the rules do not take it.
fn spelled(fields: &Fields, rules: Rules) -> Option<Fields> {
    let mut spelled = fields.clone();
    for (field, text) in FIELDS.iter().zip(&mut spelled.texts) {
        let values = |rules| field.values(text.trim_start_matches('+'), rules);
        let own = values(rules)?;
        let is_disputed = fields.rules().iter().filter_map(|other| values(*other)).any(|other| other != own);
        if own.wraps || is_disputed || values(Rules::Crontab).is_none() {
            *text = format!("{}{}", if text.starts_with('+') { "+" } else { "" }, field.spell(&own));
        }
    }
    Some(spelled)
}

/// Whether a day must match both of its fields, by each way to tell.
#[derive(Debug, Clone, Copy)]
struct Both {
    vixie: bool,
    kubernetes: bool,
    stored: bool,
}

impl Both {
    /// `None`: it is told in the same way by all, or makes no difference.
    fn of(fields: &Fields) -> Option<Self> {
        let days = [&fields.texts[DAY], &fields.texts[WEEKDAY]].map(|text| text.replace('?', "*"));
        let is_star = |item: &str| item == "*" || item.strip_prefix("*/").is_some_and(|step| step.parse() == Ok(1u8));
        let both = Self {
            vixie: days.iter().any(|text| text.starts_with('*')),
            kubernetes: days.iter().any(|text| text.split(',').any(is_star)),
            stored: days.iter().any(|text| text.split(',').next() == Some("*")),
        };
        let is_told = fields.texts[WEEKDAY].starts_with('+');
        let is_alike = both.vixie == both.stored && both.kubernetes == both.stored;
        (!is_told && !is_alike && with_days(fields, true)? != with_days(fields, false)?).then_some(both)
    }
}

/// The readings of an expression whose two days may be joined in two ways.
fn of_days(fields: &Fields) -> Option<Vec<Reading>> {
    let Both { vixie, kubernetes, stored: _ } = Both::of(fields)?;
    if vixie == kubernetes {
        return Some(vec![Reading::new(with_days(fields, vixie)?, "as in Vixie cron and Kubernetes")]);
    }
    Some(vec![
        Reading::new(with_days(fields, vixie)?, "as in Vixie cron"),
        Reading::new(with_days(fields, kubernetes)?, "as in Kubernetes"),
    ])
}

/// The spelling of an expression that only stored schedules read differently.
fn agreed(fields: &Fields) -> Option<Fields> {
    let both = Both::of(fields).filter(|both| both.vixie == both.kubernetes && of_values(fields).is_none())?;
    with_days(fields, both.vixie)
}

/// The spelling of what a stored schedule does.
fn as_stored(fields: &Fields) -> Option<Fields> {
    let fields = spelled(fields, Rules::Crontab)?;
    Both::of(&fields).map_or_else(|| Some(fields.clone()), |both| with_days(&fields, both.stored))
}

/// The expression spelled so that a day must match `both` of its fields, or else one of them.
fn with_days(fields: &Fields, both: bool) -> Option<Fields> {
    // `None`: every day.
    let starless = |place: usize| {
        let (field, text) = FIELDS.get(place).zip(fields.texts.get(place))?;
        let values = field.values(text, Rules::Crontab)?;
        Some((!field.is_full(&values)).then(|| match (place, text.contains(['*', '?'])) {
            (_, false) => text.clone(),
            (DAY, true) => text.replace(['*', '?'], "1-31"),
            (_, true) => field.spell(&values),
        }))
    };
    let star = || "*".to_owned();
    let (day, weekday) = match (starless(DAY)?, starless(WEEKDAY)?) {
        (Some(day), Some(weekday)) => (day, if both { format!("+{weekday}") } else { weekday }),
        (day, weekday) if both => (day.unwrap_or_else(star), weekday.unwrap_or_else(star)),
        (_, _) => (star(), star()),
    };
    let mut fields = fields.clone();
    (fields.texts[DAY], fields.texts[WEEKDAY]) = (day, weekday);
    Some(fields)
}

#[cfg(test)]
mod tests;
