//! Gives the console the cluster's lockers, in which it keeps its sessions. They are not in the API.

use std::time::Duration;

use futures::future::BoxFuture;
use ticketrail_console::{Locker, Lockers};
use ticketrail_core::command::PutLocker;
use ticketrail_core::{Answer, Command, Query};
use ticketrail_node::Handle;
use ticketrail_node::call::{Call, CallError, Freshness};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::phase::Phase;

/// How long a read waits for a quorum. A cluster that has just lost its leader has a new one by then.
const READ: Duration = Duration::from_secs(3);
/// How long a change waits.
const CHANGE: Duration = Duration::from_secs(10);

/// The lockers of this server's node, while it has one.
pub(crate) struct NodeLockers {
    pub(crate) phase: watch::Receiver<Phase>,
    /// It has a receiver for each sign-in and each renewal of a session that is under way.
    pub(crate) renewals: watch::Sender<()>,
}

impl NodeLockers {
    fn node(&self) -> Result<Handle, String> {
        let node = self.phase.borrow().running().map(|running| running.node.clone());
        node.ok_or_else(|| "expected a running node, but this one is starting or has stopped".to_owned())
    }
}

impl Lockers for NodeLockers {
    fn cluster_id(&self) -> Result<[u8; 16], String> {
        Ok(self.node()?.status().cluster_id)
    }

    fn delay_stop(&self) -> Result<Box<dyn Send>, String> {
        // Before the check, so that a stop cannot miss it.
        let delay = self.renewals.subscribe();
        if !matches!(*self.phase.borrow(), Phase::Running(_)) {
            return Err("expected a running node, but this one is starting or stopping".to_owned());
        }
        Ok(Box::new(delay))
    }

    fn get(&self, id: [u8; 32], stale_ok: bool) -> BoxFuture<'_, Result<Option<Locker>, String>> {
        Box::pin(async move {
            let freshness = if stale_ok { Freshness::StaleOk } else { Freshness::Linearizable };
            match timeout(READ, self.node()?.query(Query::Locker(id), freshness)).await {
                Ok(Ok((Answer::Locker(found), _))) => Ok(found.map(|locker| (locker.version, locker.content.into()))),
                Ok(Ok(_)) => Err("expected a locker, but got another answer".to_owned()),
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => Err("expected an answer from the cluster's leader, but got none in time".to_owned()),
            }
        })
    }

    fn put(&self, id: [u8; 32], version: u64, content: Vec<u8>, keep: Duration) -> BoxFuture<'_, Result<bool, String>> {
        let keep_ms = u64::try_from(keep.as_millis()).unwrap_or(u64::MAX);
        let command =
            Command::PutLocker(PutLocker { id: id.to_vec().into(), version, content: content.into(), keep_ms });
        Box::pin(async move {
            match self
                .node()?
                .call(Call { command, id: None, repeat: false, timeout: CHANGE, audit: None, fences: Vec::new() })
                .await
            {
                Ok(_) => Ok(true),
                Err(CallError::Rejected(rejection)) if PutLocker::is_conflict(&rejection) => Ok(false),
                Err(error) => Err(error.to_string()),
            }
        })
    }
}
