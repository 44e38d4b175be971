//! How the time stamp of an entry moves the two clocks (docs/semantics.md "Time").

use crate::feature::Feature;
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::state::header::Header;
use crate::time::{Stamp, Timestamp};

/// Moves the clocks by an entry of `term` with this stamp.
///
/// The time before the first entry of a term, and an outage that the stamp tells of, advance only cluster time, by any step. The
/// rest advances both clocks, by at most 10 s. No clock goes back. A seal stops the lease clock.
pub(crate) fn advance(header: &mut Header, term: u64, stamp: Stamp) {
    let step = stamp.at.since(Timestamp(header.cluster_ms));
    let stood = if term == header.term { stamp.outage_ms.saturating_sub(header.outage_ms).min(step) } else { step };
    let ran = step.saturating_sub(stood).min(limits::CLOCK_STEP_MS);
    header.cluster_ms = header.cluster_ms.saturating_add(stood).saturating_add(ran);
    if header.seal == 0 {
        header.lease_ms = header.lease_ms.saturating_add(ran);
    }
    if is_planted(Bug::LeaseClockJumps) && header.term > 0 && term != header.term {
        header.lease_ms = header.lease_ms.saturating_add(step);
    }
    (header.term, header.outage_ms) = (term, stamp.outage_ms);
    if stamp.outage_ms > 0 {
        header.use_format(Feature::Outages.format());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::Clock;
    use crate::time::LeaseTime;

    fn at(cluster_ms: u64, lease_ms: u64, term: u64) -> Header {
        Header { cluster_ms, lease_ms, term, ..Header::default() }
    }

    fn stamp(at_ms: u64, outage_ms: u64) -> Stamp {
        Stamp { at: Timestamp(at_ms), outage_ms }
    }

    #[test]
    fn an_outage_advances_cluster_time_alone_and_counts_once() {
        let mut header = at(1_000, 50, 1);
        for (term, stamp, expected) in [
            (1, stamp(61_300, 60_000), (61_300, 350)),
            (1, stamp(62_300, 60_000), (62_300, 1_350)),
            (1, stamp(62_400, 70_000), (62_400, 1_350)),
            (1, stamp(900_000, 71_000), (73_400, 11_350)),
            (2, stamp(80_000, 500), (80_000, 11_350)),
            (2, stamp(81_000, 600), (81_000, 12_250)),
        ] {
            advance(&mut header, term, stamp);
            assert_eq!((header.cluster_ms, header.lease_ms), expected, "{stamp:?}");
        }
    }

    #[test]
    fn the_lease_clock_is_reckoned_as_apply_would_move_it() {
        let (cluster, lease) = (Timestamp(1_000), LeaseTime(50));
        let state = Clock { cluster, lease, term: 3, outage_ms: 100, ..Clock::default() };
        assert_eq!(state.lease_after(3, stamp(1_700, 100)).0, 750);
        assert_eq!(state.lease_after(3, stamp(1_700, 500)).0, 350);
        assert_eq!(state.lease_after(3, stamp(900, 100)).0, 50);
        assert_eq!(state.lease_after(3, stamp(3_600_000, 100)).0, 10_050);
        assert_eq!(state.lease_after(4, stamp(1_700, 0)).0, 50, "the first entry of a term adds nothing");
    }

    #[test]
    fn only_an_outage_needs_its_format() {
        let mut header = at(1_000, 50, 1);
        advance(&mut header, 1, stamp(2_000, 0));
        assert_eq!(header, at(2_000, 1_050, 1));
        advance(&mut header, 1, stamp(3_000, 1));
        assert_eq!(header.entry_format(), Feature::Outages.format());
        let format = |outage_ms| crate::Entry::stamped(stamp(3_000, outage_ms), Vec::new()).format;
        assert_eq!((format(0), format(1)), (1, Feature::Outages.format()));
    }

    #[test]
    fn one_term_advances_both_clocks_by_at_most_ten_seconds() {
        let mut header = at(1_000, 50, 1);
        advance(&mut header, 1, stamp(3_000, 0));
        assert_eq!((header.cluster_ms, header.lease_ms), (3_000, 2_050));
        advance(&mut header, 1, stamp(1_000_000, 0));
        assert_eq!((header.cluster_ms, header.lease_ms), (13_000, 12_050));
        advance(&mut header, 1, stamp(5, 0));
        assert_eq!((header.cluster_ms, header.lease_ms), (13_000, 12_050));
    }

    #[test]
    fn a_new_term_advances_cluster_time_alone() {
        let mut header = at(1_000, 50, 1);
        advance(&mut header, 2, stamp(1_000_000, 0));
        assert_eq!((header.cluster_ms, header.lease_ms, header.term), (1_000_000, 50, 2));
        advance(&mut header, 3, stamp(7, 0));
        assert_eq!((header.cluster_ms, header.lease_ms, header.term), (1_000_000, 50, 3));
    }
}
