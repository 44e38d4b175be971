//! Cluster time and the lease clock.

/// Cluster time that an entry of the same term may add, in milliseconds.
const STEP: u64 = 10_000;

/// Where the clocks stand, in milliseconds.
#[derive(Debug, Clone, Copy, Default)]
pub struct Clock {
    /// Cluster time: delays, times to live and windows run on it.
    pub cluster: u64,
    /// The lease clock, which stands still while nothing can commit.
    pub lease: u64,
    /// The term of the last entry.
    pub term: u64,
    /// The outages of that term, as far as its entries have told of them.
    pub outage: u64,
}

impl Clock {
    /// Moves on with an entry of `term` that its leader stamped `stamp`, after `outage` milliseconds of that term in which
    /// nothing could commit. The first entry of a term moves cluster time as far forward as it says, and the lease clock not at
    /// all: there was no leader. Any other first moves cluster time over a new outage, and then both clocks by the same step,
    /// which is bounded. Neither goes back.
    pub fn advance(&mut self, term: u64, stamp: u64, outage: u64) {
        let stamp = stamp.max(self.cluster);
        if term == self.term {
            self.cluster = stamp.min(self.cluster.saturating_add(outage.saturating_sub(self.outage)));
            let step = (stamp - self.cluster).min(STEP);
            self.cluster += step;
            self.lease += step;
        } else {
            self.cluster = stamp;
        }
        (self.term, self.outage) = (term, outage);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_term_or_an_outage_moves_cluster_time_freely() {
        let mut clock = Clock::default();
        for (term, stamp, cluster, lease) in [
            (1, 50_000, 50_000, 0),
            (1, 51_000, 51_000, 1_000),
            (1, 99_000, 61_000, 11_000),
            (2, 90_000, 90_000, 11_000),
        ] {
            clock.advance(term, stamp, 0);
            assert_eq!((clock.cluster, clock.lease), (cluster, lease), "term {term}, stamp {stamp}");
        }
        clock.advance(2, 80_000, 0);
        assert_eq!((clock.cluster, clock.lease), (90_000, 11_000), "neither goes back");
        clock.advance(2, 151_000, 60_000);
        clock.advance(2, 152_000, 60_000);
        assert_eq!((clock.cluster, clock.lease), (152_000, 13_000), "an outage counts once");
    }
}
