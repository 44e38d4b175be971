//! Keeps the lease of one delivery.

use std::time::{Duration, Instant};

use bytes::Bytes;
use ticketrail_proto::v1;

use super::TaskContext;
use super::batcher::Batcher;
use crate::{Delivery, Error, Reason, retry, wire};

/// The pause after a failed extension, and the shortest time between two.
const EXTENSION_GAP_MIN: Duration = Duration::from_millis(100);
/// How long a new progress waits for its extension. Later ones replace it meanwhile.
const PROGRESS_DELAY: Duration = Duration::from_secs(1);
/// How long the lease of a step lasts at most once its saga is being undone. The server cuts it to that.
const LAST_MINUTE: Duration = Duration::from_secs(60);
/// The longest time between two extensions of a step's counted lease, because the server does not announce that cut.
const STEP_GAP_MAX: Duration = Duration::from_secs(20);

/// The lease is over, and another worker may have the message. The error is that of the last extension.
pub(super) struct Lost(pub(super) Error);

/// The lease of a delivery.
pub(super) struct Lease<'a> {
    extensions: &'a Batcher<v1::Extension>,
    token: Bytes,
    /// What an extension asks for. `None`: the queue's lease.
    length: Option<Duration>,
    /// When it ends at the earliest.
    ends: Instant,
    /// What was left after the last extension.
    granted: Duration,
    /// Whether it is the counted lease of a saga's step. Such a lease is kept even if the saga no longer waits for it.
    is_counted_step: bool,
    /// Whether its saga has refused an extension.
    is_withdrawn: bool,
    /// Whether the server has granted an extension with `overdue`.
    is_known_overdue: bool,
    /// Why the server extends it no more.
    refused: Option<Error>,
    /// Hears of each new end.
    context: TaskContext,
    /// The progress that the server has.
    progress: Bytes,
}

impl<'a> Lease<'a> {
    pub(super) fn new(
        delivery: &Delivery,
        length: Option<Duration>,
        extensions: &'a Batcher<v1::Extension>,
        context: TaskContext,
    ) -> Self {
        Self {
            extensions,
            token: delivery.token.clone(),
            length,
            ends: delivery.lease_ends(),
            granted: length.unwrap_or_else(|| delivery.lease_remaining()),
            is_counted_step: delivery.is_counted && delivery.saga.is_some(),
            is_withdrawn: false,
            is_known_overdue: false,
            refused: None,
            context,
            progress: Bytes::new(),
        }
    }

    /// Whether the lease may last although its saga takes no ack any more.
    pub(super) fn may_outlive_step(&self) -> bool {
        self.is_counted_step && self.context.is_overdue() && self.refused.is_none()
    }

    pub(super) fn ends(&self) -> Instant {
        self.ends
    }

    pub(super) fn remaining(&self) -> Duration {
        self.ends.saturating_duration_since(retry::now())
    }

    /// Asks the server if the lease seems to be over. It may not be: the cluster's lease clock stands still in an outage.
    pub(super) async fn confirm(&mut self) -> Result<(), Lost> {
        if self.remaining().is_zero() { self.extend().await } else { Ok(()) }
    }

    /// Extends the lease whenever a third of it is over, or there is news for the server, until it is lost.
    pub(super) async fn keep(&mut self) -> Lost {
        loop {
            if let Some(error) = &self.refused {
                tokio::time::sleep(self.remaining()).await;
                return Lost(error.clone());
            }
            // The lease has also run while the delivery was on its way.
            let due = self.remaining().saturating_sub(margin(self.granted, self.is_counted_step));
            let overdue = async {
                self.context.until_overdue().await;
                tokio::time::sleep(EXTENSION_GAP_MIN).await;
            };
            let reported = async {
                self.context.progress_differs_from(&self.progress).await;
                tokio::time::sleep(PROGRESS_DELAY).await;
            };
            tokio::select! {
                () = tokio::time::sleep(due.max(EXTENSION_GAP_MIN)) => {}
                () = overdue, if !self.is_known_overdue => {}
                () = reported => {}
            }
            if let Err(lost) = self.extend().await {
                return lost;
            }
        }
    }

    /// Keeps the lease until `work` ends. If it is lost, the work goes on.
    pub(super) async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let keeping = async {
            self.keep().await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            done = work => done,
            never = keeping => never,
        }
    }

    async fn extend(&mut self) -> Result<(), Lost> {
        let was_withdrawn = self.is_withdrawn;
        self.ask().await?;
        if self.is_withdrawn && !was_withdrawn { self.ask().await } else { Ok(()) }
    }

    /// Sends one extension.
    async fn ask(&mut self) -> Result<(), Lost> {
        // A repeat may return the outcome of an earlier attempt. So what is left counts from now.
        let (asked_at, latest) = (retry::now(), self.context.report().progress);
        let progress = if latest == self.progress { Bytes::new() } else { latest.clone() };
        let (lease, overdue) = (self.length.map(wire::to_duration), self.context.is_overdue());
        let extension = v1::Extension { lease_token: self.token.clone(), lease, progress, overdue };
        match self.extensions.send(extension, self.ends).await {
            Ok(left) => {
                (self.progress, self.granted, self.is_known_overdue) = (latest, left, overdue);
                if self.is_withdrawn {
                    // The handler gets no more time.
                    self.ends = asked_at + left;
                    self.context.withdraw();
                } else {
                    self.ends_at(asked_at + left);
                }
            }
            Err(error) if error.reason() == Some(&Reason::LeaseLost) => {
                self.ends_at(self.ends.min(retry::now()));
                self.refused = Some(error.clone());
                return Err(Lost(error));
            }
            Err(error) if is_from_saga(&error) && self.is_counted_step && !overdue => {
                self.cut(&error);
                self.is_withdrawn = true;
                self.context.set_overdue();
            }
            Err(error) if self.remaining().is_zero() => return Err(Lost(error)),
            Err(error) if is_from_saga(&error) => {
                self.cut(&error);
                self.refused = Some(error);
            }
            Err(error) => tracing::debug!(%error, "a lease is not extended yet"),
        }
        Ok(())
    }

    fn cut(&mut self, error: &Error) {
        tracing::info!(%error, "the handler has a minute left at most");
        self.ends_at(self.ends.min(retry::now() + LAST_MINUTE));
    }

    fn ends_at(&mut self, ends: Instant) {
        self.ends = ends;
        self.context.set_lease_ends(ends);
    }
}

fn is_from_saga(error: &Error) -> bool {
    matches!(error.reason(), Some(Reason::SagaCancelling | Reason::StepOverdue))
}

/// How much is left of a lease when its next extension is due.
fn margin(granted: Duration, is_counted_step: bool) -> Duration {
    let two_thirds = (granted / 3).max(EXTENSION_GAP_MIN) * 2;
    if is_counted_step { two_thirds.max(granted.saturating_sub(STEP_GAP_MAX)) } else { two_thirds }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counted_lease_of_a_step_is_extended_well_within_its_last_minute() {
        let gap = |lease, is_counted_step| lease - margin(Duration::from_secs(lease), is_counted_step).as_secs();
        assert_eq!([gap(600, false), gap(600, true), gap(30, true)], [200, 20, 10]);
    }
}
