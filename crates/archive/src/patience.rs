//! Waiting out the errors of a store.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::{Error, Monitor};

const FIRST_DELAY: Duration = Duration::from_millis(250);
const LONGEST_DELAY: Duration = Duration::from_secs(5);
pub(crate) const TASK: &str = "waiting for the store";

/// For how long a reader tries again while its store fails, and whom it tells.
#[derive(Clone)]
pub struct Patience {
    limit: Duration,
    pub(crate) monitor: Monitor,
}

impl Patience {
    /// The usual limit. S3 can throttle a prefix for minutes while it scales.
    pub const LIMIT: Duration = Duration::from_secs(300);

    /// Gives up on a step that has kept failing for `limit`.
    pub fn new(limit: Duration, monitor: &Monitor) -> Self {
        Self { limit, monitor: monitor.clone() }
    }

    /// Repeats `step` while it fails because of the store.
    pub async fn retry<T>(&self, mut step: impl AsyncFnMut() -> Result<T, Error>) -> Result<T, Error> {
        let (mut deadline, mut delay) = (None, FIRST_DELAY);
        loop {
            let error = match step().await {
                Err(error) if error.may_pass() => error,
                result => {
                    self.monitor.fine(TASK);
                    return result;
                }
            };
            let deadline = deadline.get_or_insert_with(|| Box::pin(sleep(self.limit)));
            if self.limit.is_zero() || deadline.is_elapsed() {
                return Err(error);
            }
            let limit = humantime::format_duration(self.limit);
            self.monitor.problem(TASK, "store", &format!("{error}; tries again for up to {limit}"));
            let _ = timeout(delay, deadline).await;
            delay = (2 * delay).min(LONGEST_DELAY);
        }
    }
}
