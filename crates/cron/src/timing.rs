//! An expression in a time zone, and the times that it stands for.

use croner::CronPattern;
use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{SignedDuration, Timestamp};

use crate::pattern::Fields;
use crate::{TimingError, every, search, zone};

/// More than any change of a clock.
const CHANGE_MAX: SignedDuration = SignedDuration::from_hours(72);
/// The resolution of cron.
const SECOND: SignedDuration = SignedDuration::from_secs(1);

/// When a schedule runs.
#[derive(Debug, Clone)]
pub struct Timing {
    rule: Rule,
    zone: TimeZone,
    start_ms: u64,
}

#[derive(Debug, Clone)]
pub(crate) enum Rule {
    /// Whenever the local clock shows a time that matches. `real_time`: also when it shows that for the second time.
    Cron { pattern: Box<CronPattern>, real_time: bool },
    /// At the start, and again after each of these times.
    Every { ms: u64 },
}

/// No calendar of ours goes further.
const YEAR_10_000_MS: u64 = 253_402_300_800_000;

impl Timing {
    /// Reads an expression, and the IANA name of its time zone. There is no run before `start_ms`, and `@every` counts
    /// from then on. It reads all that a schedule may have stored; a new expression passes [`admit`](crate::admit) first.
    pub fn new(expression: &str, time_zone: &str, start_ms: u64) -> Result<Self, TimingError> {
        Ok(Self { rule: rule(expression.trim())?, zone: zone::find(time_zone)?, start_ms })
    }

    /// Whether it is `@every`: then it needs a start to count from.
    pub fn counts_from_start(&self) -> bool {
        matches!(self.rule, Rule::Every { .. })
    }

    /// The first time after `after_ms`. `None`: there is none before the year 10,000.
    pub fn next(&self, after_ms: u64) -> Option<u64> {
        // The start itself may be such a time.
        let after_ms = after_ms.max(self.start_ms.saturating_sub(1));
        match &self.rule {
            Rule::Every { ms } => {
                let Some(passed) = after_ms.checked_sub(self.start_ms) else { return Some(self.start_ms) };
                let next = (passed / ms).checked_add(1)?.checked_mul(*ms)?.checked_add(self.start_ms);
                next.filter(|next| *next < YEAR_10_000_MS)
            }
            Rule::Cron { pattern, real_time } => {
                let after = Timestamp::from_millisecond(i64::try_from(after_ms).ok()?).ok()?;
                let next = if *real_time { self.next_real(pattern, after) } else { self.next_local(pattern, after) }?;
                u64::try_from(next.as_millisecond()).ok()
            }
        }
    }

    /// The times after `after_ms`, in order.
    pub fn after(&self, after_ms: u64) -> impl Iterator<Item = u64> + '_ {
        std::iter::successors(self.next(after_ms), |last| self.next(*last))
    }

    /// Each local time that matches runs once. Their order is that of their instants, but those in a gap share one.
    fn next_local(&self, pattern: &CronPattern, after: Timestamp) -> Option<Timestamp> {
        let mut local = self.zone.to_datetime(after);
        loop {
            local = search::next(pattern, local.checked_add(SECOND).ok()?)?;
            let at = self.instant(local)?;
            // While the local clock shows an hour for the second time, its times have had their run.
            if at > after {
                return Some(at);
            }
        }
    }

    /// When the local clock shows this time first, or is past it.
    fn instant(&self, local: DateTime) -> Option<Timestamp> {
        let ambiguous = self.zone.to_ambiguous_timestamp(local);
        match ambiguous.offset() {
            AmbiguousOffset::Unambiguous { .. } | AmbiguousOffset::Fold { .. } => ambiguous.earlier().ok(),
            // Reckoned with the offset after the change, a skipped time lies before it.
            AmbiguousOffset::Gap { .. } => {
                let before = ambiguous.earlier().ok()?;
                self.zone.following(before).next().map(|change| change.timestamp())
            }
        }
    }

    /// Each instant at which the local clock shows a time that matches.
    fn next_real(&self, pattern: &CronPattern, after: Timestamp) -> Option<Timestamp> {
        let mut from = after.checked_add(SECOND).ok()?;
        loop {
            // As if the clock were never changed; this holds up to the next change.
            let offset = self.zone.to_offset(from);
            let at = offset.to_timestamp(search::next(pattern, offset.to_datetime(from))?).ok()?;
            let Some(change) = self.zone.following(from).next().map(|change| change.timestamp()).filter(|c| *c <= at)
            else {
                return Some(at);
            };
            // A change may show earlier times again, or skip to one that matches. But between two that are far away nothing
            // matches, and a leap day may be forty years away.
            let is_far = change.duration_since(from) > CHANGE_MAX;
            from = if is_far { change.max(at.checked_sub(CHANGE_MAX).ok()?) } else { change };
        }
    }
}

/// Reads an expression as a stored schedule has it.
pub(crate) fn rule(expression: &str) -> Result<Rule, TimingError> {
    if let Some(duration) = every::duration_of(expression) {
        return Ok(Rule::Every { ms: every::period_ms(duration)? });
    }
    let fields = Fields::cut(expression)?;
    Ok(Rule::Cron { pattern: Box::new(fields.pattern()?), real_time: fields.is_in_real_time() })
}

#[cfg(test)]
mod tests;
