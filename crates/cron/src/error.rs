//! Why an expression or a time zone is refused.

use crate::dialect::{Reading, either};

/// Why there is no [`Timing`](crate::Timing) for an expression and a time zone.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TimingError {
    /// It is neither a cron expression, nor `@every`, nor a known name.
    #[error(
        "expected 5 fields (minute, hour, day of month, month, day of week), or 6 with the second first, or @every, \
         @hourly, @daily, @weekly, @monthly or @yearly, but got {0:?}"
    )]
    Shape(String),
    /// One field is wrong.
    #[error("expected {expected} as the {field}, but got {got:?}")]
    Field {
        /// Which one.
        field: &'static str,
        /// What it may be.
        expected: &'static str,
        /// The field.
        got: String,
    },
    /// No month of the expression has its day.
    #[error("expected a day that one of its months has, but {0:?} never comes; L is the last day of any month")]
    Never(String),
    /// The time after `@every` is wrong.
    #[error("expected 1 second to 366 days after @every, such as 90s or 1h 30m, but got {0:?}")]
    Every(String),
    /// The time after `@every` counts months or years.
    #[error(
        "@every needs a fixed interval, which {0:?} is not; for months and years, use a cron expression such as @monthly, \
         @yearly or \"0 0 1 */3 *\""
    )]
    MonthsOrYears(String),
    /// Schedulers differ on what it means.
    #[error(
        "expected an expression that all schedulers read alike, but {got:?} is ambiguous; write {}",
        either(readings)
    )]
    Ambiguous {
        /// The expression.
        got: String,
        /// What it may mean.
        readings: Vec<Reading>,
    },
    /// It begins with `CRON_TZ=` or `TZ=` and this time zone.
    #[error(
        "expected no time zone in the expression, but it begins with one; leave that out, and give {0:?} as time_zone, \
         or with --time-zone"
    )]
    ZoneInside(String),
    /// It is `@reboot`.
    #[error(
        "expected planned times, but got @reboot, and a schedule belongs to no machine; let the program that starts send \
         the message"
    )]
    Reboot,
    /// A command follows these times. It is not repeated: it may hold a password.
    #[error(
        "expected only the times of a crontab's line, but more follows them; write {0:?}, and let a worker run the command"
    )]
    Command(String),
    /// It is for these years only.
    #[error("expected no year, or * as a seventh field, but got {0:?}; give the schedule a start and an end instead")]
    Year(String),
    /// It has the year but not the second. This is its spelling.
    #[error(
        "expected the second as the first of 6 fields, but these begin with the minute and end with the year; write {0:?}"
    )]
    YearLast(String),
    /// Its day of month is counted back from the last one.
    #[error(
        "expected 1 to 31, L, LW or a day with W as the day of month, but got {0:?}; days before the last are not supported"
    )]
    BeforeLast(String),
    /// The time zone is a distance from UTC.
    #[error(
        "expected a time zone such as Europe/Berlin, but got the offset {0:?}; name a city, so that summer time is followed, \
         or use UTC"
    )]
    Offset(String),
    /// There is no such time zone.
    #[error("expected a time zone such as Europe/Berlin, but got {got:?}{}", hint.as_ref().map(|name| format!("; did you mean {name}?")).unwrap_or_default())]
    Zone {
        /// What was given.
        got: String,
        /// The time zones with a similar name.
        hint: Option<String>,
    },
}

impl TimingError {
    /// The setting that is wrong.
    pub fn field(&self) -> &'static str {
        match self {
            TimingError::Shape(_)
            | TimingError::Field { .. }
            | TimingError::Never(_)
            | TimingError::Every(_)
            | TimingError::MonthsOrYears(_)
            | TimingError::Ambiguous { .. }
            | TimingError::ZoneInside(_)
            | TimingError::Reboot
            | TimingError::Command(_)
            | TimingError::Year(_)
            | TimingError::YearLast(_)
            | TimingError::BeforeLast(_) => "expression",
            TimingError::Offset(_) | TimingError::Zone { .. } => "time_zone",
        }
    }
}
