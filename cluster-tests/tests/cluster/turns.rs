//! Tests that measure run one at a time; the others share the machine. The lock is for `cargo test`. Under nextest, which runs the
//! ignored tests, each test is a process, and the group `timed` in `.config/nextest.toml` does the same.

use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

static TURNS: RwLock<()> = RwLock::new(());

/// Waits for a turn in which no other test that measures runs.
pub(crate) fn alone() -> RwLockWriteGuard<'static, ()> {
    if let Ok(group) = std::env::var("NEXTEST_TEST_GROUP") {
        assert_eq!(group, "timed", "add this test to the group in .config/nextest.toml");
    }
    // A test that failed in its turn has left nothing behind here.
    TURNS.write().unwrap_or_else(PoisonError::into_inner)
}

/// Waits for a turn beside others.
pub(crate) fn together() -> RwLockReadGuard<'static, ()> {
    TURNS.read().unwrap_or_else(PoisonError::into_inner)
}
