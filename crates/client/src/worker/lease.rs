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
    /// A third of what was left after the last extension.
    third: Duration,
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
        let third = (length.unwrap_or_else(|| delivery.lease_remaining()) / 3).max(EXTENSION_GAP_MIN);
        let (token, ends) = (delivery.token.clone(), delivery.lease_ends());
        Self { extensions, token, length, ends, third, refused: None, context, progress: Bytes::new() }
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

    /// Extends the lease whenever a third of it is over, or there is a new progress, until it is lost.
    pub(super) async fn keep(&mut self) -> Lost {
        loop {
            if let Some(error) = &self.refused {
                tokio::time::sleep(self.remaining()).await;
                return Lost(error.clone());
            }
            // The lease has also run while the delivery was on its way.
            let due = tokio::time::sleep(self.remaining().saturating_sub(self.third * 2).max(EXTENSION_GAP_MIN));
            let reported = async {
                self.context.progress_differs_from(&self.progress).await;
                tokio::time::sleep(PROGRESS_DELAY).await;
            };
            tokio::select! {
                () = due => {}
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
        // A repeat may return the outcome of an earlier attempt. So what is left counts from now.
        let (asked_at, latest) = (retry::now(), self.context.report().progress);
        let progress = if latest == self.progress { Bytes::new() } else { latest.clone() };
        let extension =
            v1::Extension { lease_token: self.token.clone(), lease: self.length.map(wire::to_duration), progress };
        match self.extensions.send(extension, self.ends).await {
            Ok(left) => {
                self.progress = latest;
                self.third = (left / 3).max(EXTENSION_GAP_MIN);
                self.ends_at(asked_at + left);
            }
            Err(error) if error.reason() == Some(&Reason::LeaseLost) => {
                self.ends_at(self.ends.min(retry::now()));
                self.refused = Some(error.clone());
                return Err(Lost(error));
            }
            Err(error) if self.remaining().is_zero() => return Err(Lost(error)),
            Err(error) if matches!(error.reason(), Some(Reason::SagaCancelling | Reason::StepOverdue)) => {
                tracing::info!(%error, "the handler has a minute left at most");
                self.ends_at(self.ends.min(retry::now() + LAST_MINUTE));
                self.refused = Some(error);
            }
            Err(error) => tracing::debug!(%error, "a lease is not extended yet"),
        }
        Ok(())
    }

    fn ends_at(&mut self, ends: Instant) {
        self.ends = ends;
        self.context.set_lease_ends(ends);
    }
}
