//! How tests wait: they look at a condition until it holds, and fail when a deadline is over. This is the one file of the
//! repository's tests that sleeps; `cargo xtask tidy` holds the others to it.
//!
//! | | a condition | a value | something that may fail |
//! |---|---|---|---|
//! | async | [`until`], [`until_async`] | [`until_some`] | [`poll_async`], [`until_ok`] |
//! | blocking | | | [`poll`] |
//!
//! The first two columns panic at the deadline, the third returns an error. Each failure names the line that waited.
//! [`pass`], [`pass_async`] and [`due`] are for tests in which time itself is the matter: how long a fault lasts, or when
//! a message is to be sent.

use std::future::{Future, pending};
use std::panic::Location;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use tokio::signal::unix::{SignalKind, signal};

/// How long a test waits where it has no reason for another time: far longer than anything takes on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(30);

/// The pause between two looks.
const PAUSE: Duration = Duration::from_millis(2);

/// Waits until `condition` holds; panics after [`DEADLINE`].
#[track_caller]
pub fn until(what: &str, mut condition: impl FnMut() -> bool) -> impl Future<Output = ()> {
    until_async(what, async move || condition())
}

/// Waits until a condition holds that has to be awaited; panics after [`DEADLINE`].
#[track_caller]
pub fn until_async(what: &str, mut condition: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    until_some(what, async move || condition().await.then_some(()))
}

/// Waits until `look` finds something; panics after [`DEADLINE`].
#[track_caller]
pub fn until_some<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> impl Future<Output = T> {
    let found = poll_async(DEADLINE, async move || Ok(look().await));
    async move { found.await.unwrap_or_else(|error| panic!("{what}: {error}")) }
}

/// Waits until `attempt` succeeds, at most for [`DEADLINE`]. The error is that of the last attempt.
#[track_caller]
pub fn until_ok<T>(
    what: &str,
    mut attempt: impl AsyncFnMut() -> anyhow::Result<T>,
) -> impl Future<Output = anyhow::Result<T>> {
    let late = too_late(DEADLINE);
    async move {
        let begun = Instant::now();
        loop {
            match attempt().await {
                Ok(value) => return Ok(value),
                Err(error) if begun.elapsed() > DEADLINE => return Err(error.context(format!("{what}: {late}"))),
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    }
}

/// Waits until `look` finds something, at most for `deadline`. An error of `look` ends the wait.
#[track_caller]
pub fn poll_async<T>(
    deadline: Duration,
    mut look: impl AsyncFnMut() -> anyhow::Result<Option<T>>,
) -> impl Future<Output = anyhow::Result<T>> {
    let late = too_late(deadline);
    async move {
        let begun = Instant::now();
        loop {
            if let Some(found) = look().await? {
                return Ok(found);
            }
            if begun.elapsed() > deadline {
                return Err(late);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// As [`poll_async`], on a thread that may block.
#[track_caller]
pub fn poll<T>(deadline: Duration, mut look: impl FnMut() -> anyhow::Result<Option<T>>) -> anyhow::Result<T> {
    let begun = Instant::now();
    loop {
        if let Some(found) = look()? {
            return Ok(found);
        }
        if begun.elapsed() > deadline {
            return Err(too_late(deadline));
        }
        std::thread::park_timeout(PAUSE);
    }
}

#[track_caller]
fn too_late(deadline: Duration) -> anyhow::Error {
    anyhow!("expected it within {deadline:?}, but it did not happen (the wait at {})", Location::caller())
}

/// Lets `time` pass on a thread that may block.
pub fn pass(time: Duration) {
    let begun = Instant::now();
    while let Some(left) = time.checked_sub(begun.elapsed()).filter(|left| !left.is_zero()) {
        std::thread::park_timeout(left);
    }
}

/// Lets `time` pass, on the runtime's clock: in a simulation, simulated time.
pub async fn pass_async(time: Duration) {
    tokio::time::sleep(time).await;
}

/// Waits until something is `due`, and says when that was; for ever where nothing is. What is due already costs nothing:
/// the runtime's timer would wait a whole millisecond for it.
pub async fn due(due: Option<tokio::time::Instant>) -> tokio::time::Instant {
    match due {
        Some(due) => {
            if due > tokio::time::Instant::now() {
                tokio::time::sleep_until(due).await;
            }
            due
        }
        None => pending().await,
    }
}

/// Listens for SIGHUP, and returns the wait for it. Under `nohup` that wait never ends: to listen would undo `nohup`.
pub fn hangup() -> anyhow::Result<impl Future<Output = ()>> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap_or_default();
    // SIGHUP is the lowest bit.
    let is_ignored = u128::from_str_radix(mask.trim(), 16)? & 1 == 1;
    let listener = (!is_ignored).then(|| signal(SignalKind::hangup())).transpose()?;
    Ok(async {
        match listener {
            Some(mut listener) => listener.recv().await.unwrap_or_default(),
            None => pending().await,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_that_ends_too_late_says_where_it_stood() {
        let mut looks = 0;
        let line = line!() + 1;
        let late = poll(Duration::from_millis(5), || {
            looks += 1;
            Ok(None::<()>)
        });
        let text = late.expect_err("an end").to_string();
        assert!(text.starts_with("expected it within 5ms, but it did not happen"), "{text}");
        assert!(text.contains(&format!("lib.rs:{line}:")), "{text}");
        assert!(looks > 1, "{looks}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_ends_with_what_was_found() -> anyhow::Result<()> {
        let mut looks = 0;
        let found = until_some("the third look", async || {
            looks += 1;
            (looks == 3).then_some(looks)
        });
        assert_eq!(found.await, 3);
        let mut attempts = 0;
        let made = until_ok("the second attempt", async || {
            attempts += 1;
            anyhow::ensure!(attempts == 2, "too soon");
            Ok(attempts)
        });
        assert_eq!(made.await?, 2);
        let error = poll_async(DEADLINE, async || anyhow::Result::<Option<()>>::Err(anyhow!("broken"))).await;
        assert_eq!(error.expect_err("the end of the wait").to_string(), "broken");
        Ok(())
    }
}
