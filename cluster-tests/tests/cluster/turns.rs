//! Tests that measure run one at a time; the others share the machine. The lock is for `cargo test`. Under nextest, which runs the
//! ignored tests, each test is a process, and the group `timed` in `.config/nextest.toml` does the same.

use std::sync::{Condvar, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

static TURNS: RwLock<()> = RwLock::new(());

/// How many tests may share the machine. Each starts several nodes, which miss their own deadlines if too many start at once.
const MAX_SHARING: usize = 3;

/// How many tests share it now.
static SHARING: Mutex<usize> = Mutex::new(0);
static ONE_HAS_ENDED: Condvar = Condvar::new();

/// A turn beside others, which ends when this is dropped.
pub(crate) struct SharedTurn {
    _not_alone: RwLockReadGuard<'static, ()>,
}

impl Drop for SharedTurn {
    fn drop(&mut self) {
        *SHARING.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        ONE_HAS_ENDED.notify_one();
    }
}

/// Waits for a turn in which no other test that measures runs.
pub(crate) fn alone() -> RwLockWriteGuard<'static, ()> {
    if let Ok(group) = std::env::var("NEXTEST_TEST_GROUP") {
        assert_eq!(group, "timed", "add this test to the group in .config/nextest.toml");
    }
    // A test that failed in its turn has left nothing behind here.
    TURNS.write().unwrap_or_else(PoisonError::into_inner)
}

/// Waits for a turn beside others.
pub(crate) fn together() -> SharedTurn {
    let not_alone = TURNS.read().unwrap_or_else(PoisonError::into_inner);
    let sharing = SHARING.lock().unwrap_or_else(PoisonError::into_inner);
    *ONE_HAS_ENDED.wait_while(sharing, |tests| *tests == MAX_SHARING).unwrap_or_else(PoisonError::into_inner) += 1;
    SharedTurn { _not_alone: not_alone }
}
