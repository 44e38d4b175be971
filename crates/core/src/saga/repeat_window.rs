//! Which lost sagas with its id a saga may repeat: those that the earlier cluster may still have known. An inbox gives it their results.
//!
//! All steps of a saga must use the same records of an inbox. So the window is fixed at the start, and no migration or restore moves it.

use crate::fault::Fault;
use crate::feature::Feature;
use crate::limits;
use crate::saga::instance::Instance;
use crate::saga::lifetime::{Lifetime, ShorterLifetime};
use crate::saga::marked::{FIRST_SENT_HEADER, RESENT_HEADER};
use crate::saga::message;
use crate::state::Txn;
use crate::time::Timestamp;

/// The earliest and the latest start of a lost saga that a saga may repeat. The default is empty.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct RepeatWindow {
    #[prost(uint64, tag = "1")]
    since_ms: u64,
    #[prost(uint64, tag = "2")]
    until_ms: u64,
}

impl Instance {
    /// The ends of its window. `None`: nothing can have been lost.
    pub(crate) fn repeats(&self, txn: &Txn<'_>) -> Result<Option<(Timestamp, Timestamp)>, Fault> {
        let RepeatWindow { since_ms, until_ms } =
            self.record.repeat_window.map_or_else(|| self.window(txn, None), Ok)?;
        Ok((until_ms != 0).then_some((Timestamp(since_ms), Timestamp(until_ms))))
    }

    /// Stores its window, unless it has one. A saga that has started below format 12 has none.
    pub(crate) fn fix_window(&mut self, txn: &Txn<'_>, shorter: Option<ShorterLifetime>) -> Result<(), Fault> {
        if self.record.repeat_window.is_none() && txn.header.has(Feature::RestoredMoments) {
            self.record.repeat_window = Some(self.window(txn, shorter)?);
        }
        Ok(())
    }

    fn window(&self, txn: &Txn<'_>, shorter: Option<ShorterLifetime>) -> Result<RepeatWindow, Fault> {
        let (own, shorter) = (Lifetime::of(&self.definition), shorter.unwrap_or_default());
        let short = shorter.lifetime.shortest(own);
        // A saga that was forgotten after a shorter lifetime is not lost.
        let reach = |since: &dyn Fn(Lifetime) -> u64| since(own).max(since(short).min(shorter.lost_since_ms));
        let lost_since = self.record.restored.map_or(txn.header.lost_since_ms, |restored| restored.lost_since_ms);
        // The earlier cluster would have taken a start at `sent` for a duplicate of a saga that started since then. A lost saga
        // may have run until its deadline.
        let known_at = |sent: u64| {
            reach(&|life| {
                let retained = sent.saturating_sub(life.retention_ms);
                if lost_since == 0 {
                    retained
                } else {
                    retained.min(lost_since.max(sent.saturating_sub(life.total_ms())))
                }
            })
        };
        let started = self.record.started_ms;
        // A saga from the backup does not repeat a later one that has had its id since.
        let until_ms = started.saturating_add(limits::RESTORE_CLOCK_SKEW_MS);
        let headers = self.record.restored.map(|_| message::headers(txn, self.number, &self.record)).transpose()?;
        let Some(headers) = headers.filter(|headers| headers.contains_key(RESENT_HEADER)) else {
            let (since_ms, lost_until) = (known_at(started), txn.header.restored_ms.max(txn.header.doubt_until_ms));
            // Nor is one that this cluster has started and forgotten.
            let since_loss = if shorter.before_ms > lost_until { short } else { own };
            let until_ms =
                if lost_until > started.saturating_sub(since_loss.retention_ms) { until_ms } else { lost_until };
            return Ok(if lost_until > since_ms {
                RepeatWindow { since_ms, until_ms }
            } else {
                RepeatWindow::default()
            });
        };
        // The outage may have lasted longer than the retention.
        let since = match headers.get(FIRST_SENT_HEADER).and_then(|ms| ms.parse::<u64>().ok()) {
            Some(sent) => known_at(sent).min(sent.saturating_sub(limits::RESTORE_CLOCK_SKEW_MS)),
            // Without that time, it repeats any saga that the restored state still knew, or has lost.
            None => reach(&|life| lost_since.saturating_sub(life.total_ms())),
        };
        // A client may take the epoch itself for no time.
        Ok(RepeatWindow { since_ms: since.min(known_at(started)).max(1), until_ms })
    }
}
