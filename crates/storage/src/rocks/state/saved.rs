//! The files of a checkpoint that no store owns: those in a backup.

use std::path::Path;

use ticketrail_core::{GroupId, View};

use super::generation::Generation;
use super::options::StateOptions;
use super::view::RocksView;
use crate::error::OpenError;
use crate::state::Applied;

/// A state in a directory of its own, which is only read.
pub struct SavedState {
    generation: Generation,
    applied: Applied,
}

impl SavedState {
    /// Opens the files in `dir`. Changes nothing there.
    ///
    /// Refuses a state that is damaged, or of a newer format. This reads only metadata.
    pub fn open(dir: &Path) -> Result<SavedState, OpenError> {
        let options = StateOptions::new(dir.to_path_buf(), GroupId::FIRST);
        let (generation, applied) = Generation::open_read_only(&options, dir)?;
        Ok(SavedState { generation, applied })
    }

    /// How far the state is.
    pub fn applied(&self) -> &Applied {
        &self.applied
    }

    /// Runs `read` on it.
    pub fn read<R>(&self, read: impl FnOnce(&dyn View) -> R) -> R {
        read(&RocksView::new(&self.generation))
    }
}
