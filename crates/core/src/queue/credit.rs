//! Rates of delivery: a credit grows on the lease clock up to a burst, and each lease costs one message of it. Integers only.

use crate::limits;

/// What a rate has saved.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct CreditRecord {
    /// The credit, in millionths of a message.
    #[prost(uint64, tag = "1")]
    pub saved: u64,
    /// When that was, on the lease clock.
    #[prost(uint64, tag = "2")]
    pub at_ms: u64,
}

/// How fast messages may be leased.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DispatchRate {
    /// In thousandths of a message a second, which is millionths of a message a millisecond. Not 0.
    milli: u64,
    /// The most messages that are saved, from 1.
    burst: u64,
}

/// A whole message, in millionths.
const MESSAGE: u64 = 1_000_000;

impl DispatchRate {
    /// A rate with its burst; 0 or absent: as many messages as a second gives. `None`: there is no rate.
    pub(crate) fn new(milli: Option<u64>, burst: Option<u64>) -> Option<Self> {
        let milli = milli.filter(|milli| *milli > 0)?;
        let burst = burst.filter(|burst| *burst > 0).unwrap_or_else(|| milli.div_ceil(1_000));
        Some(Self { milli, burst })
    }

    /// What is saved at `now_ms` on the lease clock. Without a record it is the whole burst.
    pub(crate) fn at(&self, credit: Option<CreditRecord>, now_ms: u64) -> CreditRecord {
        let most = self.burst.saturating_mul(MESSAGE);
        let saved = credit.map_or(most, |credit| {
            let grown = now_ms.saturating_sub(credit.at_ms).saturating_mul(self.milli);
            credit.saved.saturating_add(grown).min(most)
        });
        CreditRecord { saved, at_ms: now_ms }
    }

    /// When the next receive is worth while, in milliseconds from the time of `credit`: at the next message, or with a fast
    /// rate a little later.
    pub(crate) fn wait_ms(&self, credit: CreditRecord) -> u64 {
        let gathered = self.milli.saturating_mul(limits::CREDIT_GATHER_MS) / MESSAGE;
        let wanted = gathered.clamp(1, self.burst).saturating_mul(MESSAGE);
        wanted.saturating_sub(credit.saved).div_ceil(self.milli)
    }

    /// When the whole burst is saved again, in milliseconds from the time of `credit`.
    pub(crate) fn full_in_ms(&self, credit: CreditRecord) -> u64 {
        self.burst.saturating_mul(MESSAGE).saturating_sub(credit.saved).div_ceil(self.milli)
    }
}

impl CreditRecord {
    /// Whole messages that it pays for.
    pub(crate) fn messages(&self) -> u64 {
        self.saved / MESSAGE
    }

    /// What is left after so many messages.
    pub(crate) fn less(self, messages: u64) -> Self {
        Self { saved: self.saved.saturating_sub(messages.saturating_mul(MESSAGE)), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credit_grows_up_to_the_burst_and_no_part_of_a_message_is_lost() {
        let rate = DispatchRate::new(Some(300), Some(2)).unwrap();
        let mut credit = rate.at(None, 1_000).less(2);
        assert_eq!((credit.messages(), rate.wait_ms(credit)), (0, 3_334));
        // A message comes each 3,333 1/3 ms, however often the credit is read.
        let mut leased = Vec::new();
        for now in 1_000..=11_000 {
            credit = rate.at(Some(credit), now);
            if credit.messages() > 0 {
                credit = credit.less(1);
                leased.push(now);
            }
        }
        assert_eq!(leased, [4_334, 7_667, 11_000]);
        assert_eq!(rate.at(Some(credit), 1_000_000).messages(), 2);
    }

    #[test]
    fn a_fast_rate_gathers_some_credit_and_a_slow_one_does_not() {
        let wait = |milli, burst| {
            let rate = DispatchRate::new(Some(milli), Some(burst)).unwrap();
            rate.wait_ms(rate.at(None, 0).less(burst))
        };
        assert_eq!(wait(1_000_000, 50), 10);
        assert_eq!(wait(1_000_000, 1), 1, "no more than the burst is ever saved");
        assert_eq!(wait(2_000, 50), 500);
        assert_eq!(DispatchRate::new(Some(2_500), None), DispatchRate::new(Some(2_500), Some(3)));
        assert_eq!(DispatchRate::new(Some(0), Some(5)), None);
    }
}
