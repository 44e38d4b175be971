//! Runs openraft's own storage tests on the stores in memory and on RocksDB.

use std::sync::Arc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use ticketrail_core::GroupId;
use ticketrail_storage::log::RaftLog;
use ticketrail_storage::mem::{MemLog, MemState};
use ticketrail_storage::state::{AnyState, StateStore};

use super::log::LogStorage;
use super::runtime::Production;
use super::state_machine::StateMachine;
use super::types::Types;
use crate::system::threads::BlockingWork;

type Config = Types<Production>;
type Stores = (LogStorage, StateMachine<Production>);

fn adapters(log: Arc<impl RaftLog>, state: Arc<impl StateStore>, work: BlockingWork) -> Stores {
    let log = LogStorage::new(log, GroupId::FIRST);
    let machine = StateMachine::new(AnyState::new(state), log.clone(), Arc::default(), Arc::default(), work);
    (log, machine.expect("a thread"))
}

struct InMemory(BlockingWork);

impl StoreBuilder<Config, LogStorage, StateMachine<Production>> for InMemory {
    async fn build(&self) -> Result<((), LogStorage, StateMachine<Production>), StorageError<Config>> {
        let (log, machine) = adapters(Arc::new(MemLog::new()), Arc::new(MemState::new()), self.0);
        Ok(((), log, machine))
    }
}

#[tokio::test]
async fn openrafts_suite_passes_in_memory() {
    for work in [BlockingWork::Inline, BlockingWork::Threads] {
        let passed = Suite::test_all(InMemory(work)).await;
        assert!(passed.is_ok(), "{passed:?}");
    }
}

#[cfg(feature = "rocksdb")]
mod rocksdb {
    use tempfile::TempDir;
    use ticketrail_storage::rocks::{RocksState, StateOptions};
    use ticketrail_storage::segment::{LogOptions, SegmentLog};

    use super::*;

    struct OnRocksDb;

    impl StoreBuilder<Config, LogStorage, StateMachine<Production>, TempDir> for OnRocksDb {
        async fn build(&self) -> Result<(TempDir, LogStorage, StateMachine<Production>), StorageError<Config>> {
            let dir = TempDir::new().expect("a temporary directory");
            let options = LogOptions::new(dir.path().join("raft"), dir.path().join("WATERMARK"));
            let log = SegmentLog::open(options).expect("a new log");
            let options = StateOptions::new(dir.path().join("sm"), GroupId::FIRST);
            let state = RocksState::open(options).expect("a new state");
            let (log, machine) = adapters(Arc::new(log), Arc::new(state), BlockingWork::Threads);
            Ok((dir, log, machine))
        }
    }

    #[tokio::test]
    async fn openrafts_suite_passes_on_rocksdb() {
        let passed = Suite::test_all(OnRocksDb).await;
        assert!(passed.is_ok(), "{passed:?}");
    }
}
