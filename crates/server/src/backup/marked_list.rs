//! The list of the sagas that a restore has marked, for the operator who reconciles them.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use ticketrail_core::MarkedSaga;
use ticketrail_core::command::SagaKey;

use super::MARKED_SAGAS;

/// The list while it is being written.
pub(super) struct MarkedList {
    path: PathBuf,
    file: BufWriter<File>,
    sagas: u64,
}

impl MarkedList {
    /// Begins an empty list in `dir`.
    pub(super) fn create(dir: &Path) -> io::Result<Self> {
        let path = dir.join(MARKED_SAGAS);
        Ok(Self { file: BufWriter::new(File::create(&path)?), path, sagas: 0 })
    }

    pub(super) fn add(&mut self, MarkedSaga { key, status, overdue }: &MarkedSaga) -> io::Result<()> {
        let SagaKey { namespace, definition, id, shadow } = key;
        let line = serde_json::json!({
            "namespace": namespace, "definition": definition, "id": id, "shadow": shadow, "status": status, "overdue": overdue,
        });
        self.sagas += 1;
        writeln!(self.file, "{line}")
    }

    /// Syncs the list and moves it into `dir`. Returns how many sagas it has.
    pub(super) fn move_to(self, dir: &Path) -> io::Result<u64> {
        self.file.into_inner()?.sync_all()?;
        std::fs::rename(&self.path, dir.join(MARKED_SAGAS))?;
        File::open(dir)?.sync_all()?;
        Ok(self.sagas)
    }
}
