//! Releases leases through the leader. A follower needs this when another node granted messages to a receiver that has
//! disconnected.

use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::Rejection;
use tokio::sync::watch;

use crate::call::caller::Source;
use crate::call::{Call, CallError};
use crate::request::shared::Shared;

/// How long a follower tries to return leases.
const PATIENCE: Duration = Duration::from_secs(10);

/// Runs until the node stops.
pub(crate) async fn run(shared: Arc<Shared>, mut stop: watch::Receiver<bool>) {
    let returning = async {
        loop {
            let command = shared.releases.next().await;
            let call = Call { command, id: None, repeat: false, timeout: PATIENCE, audit: None, fences: Vec::new() };
            match shared.propose_with_retries(Source::default(), call).await {
                // The singleton was taken from its holder already.
                Ok(_) | Err(CallError::Rejected(Rejection::SingletonLost(_) | Rejection::SingletonNotFound(_))) => {}
                Err(error) => {
                    tracing::warn!(%error, "the leases of a disconnected receiver will expire, which counts as a failure");
                }
            }
        }
    };
    tokio::select! {
        () = returning => {}
        // The sender lives as long as the node.
        _ = stop.wait_for(|stop| *stop) => {}
    }
}
