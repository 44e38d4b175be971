//! What an archiver finishes when it is asked to stop.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::{Archiver, LOOK};
use crate::chunk::index_after;
use crate::source::Source;
use crate::{Error, text};

/// How long a stop may take. Kubernetes kills a pod after 30 s.
const STOP: Duration = Duration::from_secs(20);
/// How long the cluster has to say where a log ends. It may have been stopped first.
const ANSWER: Duration = Duration::from_secs(5);

impl<S: Source> Archiver<'_, S> {
    /// Hurries the other tasks, and waits until all that the cluster has acknowledged by now can be restored.
    pub(super) async fn finish(&self) -> Result<(), Error> {
        self.monitor.log("archives the last entries, and stops");
        self.is_stopping.send_replace(true);
        let all = async {
            // The first group's answer shows all others.
            self.finish_chain(1).await;
            let added: Vec<u32> = self.catalog.lock().tips.keys().copied().filter(|group| *group > 1).collect();
            join_all(added.into_iter().map(|group| self.finish_chain(group))).await;
        };
        timeout(STOP, all).await.map_err(|_| {
            let until = self.catalog.lock().until_ms().map(|ms| format!(" after {}", text::time(ms)));
            Error::Store(format!(
                "expected to complete {} within {STOP:?} of the stop, but nothing{} can be restored until an archiver runs again",
                self.archive,
                until.unwrap_or_default()
            ))
        })
    }

    async fn finish_chain(&self, group: u32) {
        let end = timeout(ANSWER, self.read(group, u64::MAX)).await.ok().and_then(Result::ok);
        if end.is_none() {
            self.monitor
                .log(&format!("warning: Raft group {group} does not answer, so the archive may lack its last entries"));
        }
        let is_finished = || {
            let Some(end) = &end else { return !self.uploading.lock().contains(&group) };
            let catalog = self.catalog.lock();
            index_after(catalog.tips.get(&group).and_then(|tip| tip.header.last)) >= index_after(end.applied)
                && catalog.bases().iter().any(|base| catalog.reach(base).1)
        };
        while !is_finished() {
            sleep(LOOK).await;
        }
    }

    /// Ends after a short pause if the archiver is stopping, and otherwise never.
    pub(super) async fn hurry(&self) {
        // The sender lives as long as `self`.
        let _ = self.is_stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
        sleep(LOOK).await;
    }
}
