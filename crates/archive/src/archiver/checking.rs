//! Verifies again and again that the archive's end can be restored.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::sleep;

use super::{AGAIN, Archiver, REPORT};
use crate::Error;
use crate::inspection::{Inspection, Scope};
use crate::source::Source;

/// The shortest pause between two inspections of one scope.
const REST: Duration = Duration::from_secs(15);

impl<S: Source> Archiver<'_, S> {
    /// An inspection of the newest base that is not known to be spoiled.
    pub(super) fn inspection(&self, scopes: &[Scope]) -> Option<Inspection> {
        let catalog = self.catalog.lock();
        let base = catalog.good_bases().next_back()?;
        Some(Inspection::new(&self.archive, &catalog, base, scopes))
    }

    pub(super) fn newest_good_base(&self) -> Option<String> {
        self.catalog.lock().good_bases().next_back().map(|base| base.name.clone())
    }

    /// Completes an inspection. What it finds cuts the archived time back, raises the alert, and makes a base due.
    pub(super) async fn inspect(&self, inspection: &mut Inspection) -> Result<(), Error> {
        while let Some(damage) = inspection.next_damage().await? {
            let is_news = self.catalog.lock().open_damage().next().is_none();
            self.monitor.update(|health| health.damages += u64::from(is_news));
            self.catalog.lock().add_damage(damage.clone());
            self.publish();
            // The repair does not depend on the note.
            let _ = self.archive.note_damage(damage).await;
        }
        Ok(())
    }

    /// Each scope has its own pace, so that a large base does not delay the cheap checks. A new base is inspected at once.
    pub(super) async fn keep_checking(&self, scope: Scope) -> Infallible {
        let task = match scope {
            Scope::Names => "verifying that no object is missing",
            Scope::Chunks => "verifying the chunks",
            Scope::Files => "verifying the base",
        };
        loop {
            let base = self.newest_good_base();
            let replaced = async {
                while self.newest_good_base() == base {
                    sleep(AGAIN).await;
                }
            };
            tokio::select! {
                biased;
                () = self.check_and_rest(task, scope) => {}
                () = replaced => {}
            }
        }
    }

    async fn check_and_rest(&self, task: &str, scope: Scope) {
        let Some(mut inspection) = self.inspection(&[scope]) else { return sleep(REST).await };
        while let Err(error) = self.inspect(&mut inspection).await {
            self.monitor.problem(task, "store", &error);
            sleep(REPORT).await;
        }
        self.monitor.fine(task);
        sleep(inspection.rest().max(REST)).await;
    }
}
