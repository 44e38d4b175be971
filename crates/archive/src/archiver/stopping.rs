//! What an archiver finishes when it is asked to stop.

use std::time::Duration;

use futures::future::{ok, try_join, try_join_all};
use tokio::time::{sleep, timeout};

use super::{AGAIN, Archiver, LOOK};
use crate::chunk::index_after;
use crate::source::{Page, Source};
use crate::{Error, Monitor, Store, text};

/// How long a stop may take. Kubernetes kills a pod after 30 s.
const STOP: Duration = Duration::from_secs(20);
/// How long the cluster has to say where a log ends. It may have been stopped first.
const ANSWER: Duration = Duration::from_secs(5);

/// Waits for as long as a stop may take, and says what is left behind.
pub(super) async fn time_out(store: &Store, monitor: &Monitor) -> Error {
    monitor.log("archives the last entries, and stops");
    sleep(STOP).await;
    let left = match monitor.health().until_ms {
        Some(ms) => format!("nothing after {} can be restored", text::time(ms)),
        None => "the newest work cannot be restored".to_owned(),
    };
    Error::Store(format!(
        "expected to complete {store} within {STOP:?} of the stop, but {left} until an archiver runs again"
    ))
}

/// The result of `read`, or a warning.
pub(super) async fn end_of_log(
    group: u32,
    read: impl Future<Output = Result<Page, Error>>,
    monitor: &Monitor,
) -> Option<Page> {
    let end = timeout(ANSWER, read).await.ok().and_then(Result::ok);
    if end.is_none() {
        monitor.log(&format!("warning: Raft group {group} does not answer, so the archive may lack its last entries"));
    }
    end
}

async fn wait_until(is_done: impl Fn() -> bool) {
    while !is_done() {
        sleep(LOOK).await;
    }
}

impl<S: Source> Archiver<'_, S> {
    /// Hurries the other tasks, and waits until all that the cluster has acknowledged by now can be restored. Fails after a rollback.
    pub(crate) async fn finish(&self) -> Result<(), Error> {
        self.is_stopping.send_replace(true);
        // The first group's entries open the chains of all others.
        let added = async {
            let added: Vec<u32> = self.catalog.lock().tips.keys().copied().filter(|group| *group > 1).collect();
            try_join_all(added.into_iter().map(|group| self.finish_chain(group, ok(())))).await.map(drop)
        };
        self.finish_chain(1, added).await
    }

    /// Waits until the chain has reached the end of its log. Then it compares their histories, while `next` runs.
    async fn finish_chain(&self, group: u32, next: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
        let Some(end) = self.end_of_own_log(group).await else {
            wait_until(|| !self.uploading.lock().contains(&group)).await;
            return next.await;
        };
        // Another archiver may have written the entry that adds a Raft group, so that this one never reads it.
        while self.open_chains(group, &end).await.is_err() {
            sleep(LOOK).await;
        }
        wait_until(|| self.has_archived(group, &end)).await;
        try_join(self.check_chain(group), next).await.map(drop)
    }

    /// If another cluster keeps answering, the copying task ends this archiver, and that cluster's archiver is stopped in turn.
    async fn end_of_own_log(&self, group: u32) -> Option<Page> {
        loop {
            let end = end_of_log(group, self.source.read(group, u64::MAX), self.monitor).await?;
            if end.cluster_id == self.archive.cluster_id() {
                return Some(end);
            }
            sleep(AGAIN).await;
        }
    }

    fn has_archived(&self, group: u32, end: &Page) -> bool {
        let catalog = self.catalog.lock();
        index_after(catalog.tips.get(&group).and_then(|tip| tip.header.last)) >= index_after(end.applied)
            && catalog.bases().iter().any(|base| catalog.reach(base).1)
    }

    /// A log that was rolled back may end before its chain, and so look archived.
    async fn check_chain(&self, group: u32) -> Result<(), Error> {
        if !self.check_ends(&self.tip(group).map(|tip| (group, tip)).into_iter().collect()).await? {
            self.monitor
                .log(&format!("warning: Raft group {group} no longer answers, so a rollback would go unnoticed"));
        }
        Ok(())
    }

    /// Ends after a short pause if the archiver is stopping, and otherwise never.
    pub(super) async fn hurry(&self) {
        // The sender lives as long as `self`.
        let _ = self.is_stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
        sleep(LOOK).await;
    }
}
