//! Gaps: the events of a range that a topic does not keep.

use std::fmt;

use ticketrail_proto::v1;

/// Why events are not kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum GapCause {
    /// The retention has removed them.
    Removed,
    /// They were published before the topic had its retention.
    BeforeRetention,
    /// For both reasons, or the topic does not know.
    Either,
}

impl GapCause {
    /// The cause's name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Removed => "removed",
            Self::BeforeRetention => "before_retention",
            Self::Either => "either",
        }
    }
}

/// The events of a range that a topic does not keep, whatever their type, tags or aggregate.
///
/// The two counts differ if the range begins or ends at a time among such events: the topic remembers their times only roughly. It
/// displays as in `7 events are no longer kept: removed by the retention`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Gap {
    /// At least so many. 0: the range may be whole.
    pub min_events: u64,
    /// At most so many; never 0.
    pub max_events: u64,
    /// Why.
    pub cause: GapCause,
}

impl Gap {
    /// How many events, as in `7`, `5 to 9` or `up to 9`.
    pub fn count_text(&self) -> String {
        match (self.min_events, self.max_events) {
            (min, max) if min == max => min.to_string(),
            (0, max) => format!("up to {max}"),
            (min, max) => format!("{min} to {max}"),
        }
    }

    pub(crate) fn from_wire(gap: Option<v1::Gap>) -> Option<Self> {
        let gap = gap?;
        let cause = match gap.cause() {
            v1::GapCause::Removed => GapCause::Removed,
            v1::GapCause::BeforeRetention => GapCause::BeforeRetention,
            v1::GapCause::Unspecified => GapCause::Either,
        };
        (gap.max_events > 0).then_some(Self { min_events: gap.min_events, max_events: gap.max_events, cause })
    }

    /// The gaps of two parts of a range, as one.
    pub(crate) fn sum(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        let (Some(one), Some(other)) = (one, other) else { return one.or(other) };
        Some(Self {
            min_events: one.min_events.saturating_add(other.min_events),
            max_events: one.max_events.saturating_add(other.max_events),
            cause: if one.cause == other.cause { one.cause } else { GapCause::Either },
        })
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (events, are) = if self.max_events == 1 { ("event", "is") } else { ("events", "are") };
        write!(f, "{} {events} {are} ", self.count_text())?;
        f.write_str(match self.cause {
            GapCause::Removed => "no longer kept: removed by the retention",
            GapCause::BeforeRetention => "not kept: published before the retention was set",
            GapCause::Either => "not kept: removed by the retention, or published before it was set",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_says_how_much_is_known() {
        let text = |min_events, max_events, cause| Gap { min_events, max_events, cause }.to_string();
        assert_eq!(text(1, 1, GapCause::Removed), "1 event is no longer kept: removed by the retention");
        assert!(text(5, 9, GapCause::BeforeRetention).starts_with("5 to 9 events are not kept: published before"));
        assert!(text(0, 9, GapCause::Either).starts_with("up to 9 events are not kept"));
    }
}
