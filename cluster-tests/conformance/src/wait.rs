//! Waiting for other processes, slowly enough that a dozen cases can do it side by side.

use std::time::{Duration, Instant};

use ticketrail_poll::pass;

/// Far longer than anything takes, even with a frozen leader on a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(50);

const PAUSE: Duration = Duration::from_millis(25);

/// Waits until `look` succeeds. At the deadline, the error is its last one.
pub(crate) fn until<T>(what: &str, look: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    within(DEADLINE, what, look)
}

/// As [`until`], with another deadline.
pub(crate) fn within<T>(
    deadline: Duration,
    what: &str,
    mut look: impl FnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let begun = Instant::now();
    loop {
        match look() {
            Ok(found) => return Ok(found),
            Err(error) if begun.elapsed() > deadline => {
                return Err(error.context(format!("expected {what} within {deadline:?}")));
            }
            Err(_) => pass(PAUSE),
        }
    }
}

/// Fails unless `found` is `expected`.
pub(crate) fn same<T: PartialEq<U> + std::fmt::Debug, U: std::fmt::Debug>(
    what: &str,
    found: T,
    expected: U,
) -> anyhow::Result<()> {
    anyhow::ensure!(found == expected, "{what}: expected {expected:?}, but found {found:?}");
    Ok(())
}
