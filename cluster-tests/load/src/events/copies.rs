//! What must hold of the copies that a subscription or a replay got: each matching event of its range came once and in order, or is
//! counted in its gap.

use std::ops::RangeInclusive;

use ticketrail_proto::v1;

/// A catch-up, a replay or a live subscription that has come to its end.
#[derive(Debug, Clone)]
pub(super) struct Copies {
    /// The events that it asked for.
    pub(super) range: RangeInclusive<u64>,
    /// Whether its filter passes only those with an even number.
    pub(super) only_even: bool,
    /// The events that it got, in the order of their places in the queue.
    pub(super) got: Vec<u64>,
    /// What the cluster says that it lacks.
    pub(super) gap: Option<v1::Gap>,
}

impl Copies {
    /// Says which rule does not hold.
    pub(super) fn judge(&self) -> Result<(), String> {
        let Self { range, only_even, got, gap } = self;
        let (due, unwanted): (Vec<u64>, Vec<u64>) =
            range.clone().partition(|number| !only_even || number.is_multiple_of(2));
        let (came, lost): (Vec<u64>, Vec<u64>) = due.iter().partition(|number| got.contains(number));
        if *got != came {
            return Err(format!("expected the matching events of {range:?} once and in order, but got {got:?}"));
        }
        let v1::Gap { min_events, max_events, .. } = gap.unwrap_or_default();
        // The topic cannot tell whether a removed event would have passed the filter.
        let (least, most) = (lost.len() as u64, (lost.len() + unwanted.len()) as u64);
        if least > max_events || most < min_events {
            return Err(format!(
                "expected a gap for the events {lost:?} of {range:?}, and for no others, but got {gap:?}"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holds(only_even: bool, got: &[u64], missed: u64) -> bool {
        let gap = (missed > 0).then(|| v1::Gap { min_events: missed, max_events: missed, ..Default::default() });
        Copies { range: 3..=6, only_even, got: got.to_vec(), gap }.judge().is_ok()
    }

    #[test]
    fn each_event_comes_once_and_in_order_or_is_counted() {
        assert!(holds(false, &[3, 4, 5, 6], 0) && holds(false, &[5, 6], 2) && holds(true, &[6], 3));
        for (got, missed) in
            [(&[3, 4, 4, 5, 6][..], 0), (&[4, 3, 5, 6], 0), (&[2, 3, 4, 5, 6], 0), (&[5, 6], 1), (&[5, 6], 3)]
        {
            assert!(!holds(false, got, missed), "{got:?} with {missed} missed");
        }
        assert!(!holds(true, &[4, 5, 6], 0));
    }
}
