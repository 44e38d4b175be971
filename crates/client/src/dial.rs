//! Opens TCP connections.
//!
//! A DNS query that gets lost is repeated only after 5 s. And while a load balancer still lists a server that is gone, a connection
//! to it gets no answer at all, though the next one would go elsewhere. So an attempt that takes long gets company: the first to end
//! counts.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tonic::codegen::{Service, StdError};
use tonic::transport::Uri;

/// The time between the starts of two attempts.
const STAGGER: Duration = Duration::from_millis(300);

/// Resolves a name and connects, within a time for both.
#[derive(Debug, Clone)]
pub(crate) struct Dialer {
    tcp: HttpConnector,
    patience: Duration,
    /// Whether it has been used, if it may be used only once.
    is_used: Option<Arc<AtomicBool>>,
}

impl Dialer {
    pub(crate) fn within(patience: Duration) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        Self { tcp, patience, is_used: None }
    }

    /// Makes one connection only. tonic reconnects silently, to whatever listens at the address by then.
    pub(crate) fn once_within(patience: Duration) -> Self {
        Self { is_used: Some(Arc::default()), ..Self::within(patience) }
    }
}

impl Service<Uri> for Dialer {
    type Response = <HttpConnector as Service<Uri>>::Response;
    type Error = StdError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, StdError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        self.tcp.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let Self { mut tcp, patience, is_used } = self.clone();
        if is_used.is_some_and(|is_used| is_used.swap(true, Ordering::Relaxed)) {
            return Box::pin(async { Err("the connection has closed".into()) });
        }
        Box::pin(async move { Ok(first_of(patience, move || tcp.call(to.clone())).await??) })
    }
}

/// Starts attempts, one after each [`STAGGER`], until one of them ends. The others are dropped.
async fn first_of<F>(patience: Duration, mut attempt: impl FnMut() -> F) -> io::Result<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    let (mut attempts, mut due) = (JoinSet::new(), interval(STAGGER));
    due.set_missed_tick_behavior(MissedTickBehavior::Delay);
    attempts.spawn(attempt());
    due.reset();
    let first = async {
        loop {
            tokio::select! {
                biased;
                Some(ended) = attempts.join_next() => return ended.map_err(io::Error::other),
                _ = due.tick() => drop(attempts.spawn(attempt())),
            }
        }
    };
    timeout(patience, first).await.map_err(|late| io::Error::new(io::ErrorKind::TimedOut, late))?
}

#[cfg(test)]
mod tests {
    use ticketrail_poll::pass_async;
    use tokio::time::Instant;

    use super::*;

    /// Which attempt wins if they take these times, in milliseconds, and when.
    async fn race(times: &[u64]) -> (Option<usize>, u128) {
        let (begun, mut started) = (Instant::now(), 0);
        let attempt = || {
            let (number, time) = (started, times[started.min(times.len() - 1)]);
            started += 1;
            async move {
                pass_async(Duration::from_millis(time)).await;
                number
            }
        };
        (first_of(Duration::from_secs(3), attempt).await.ok(), begun.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_that_hangs_is_overtaken_and_a_slow_one_is_not_given_up() {
        assert_eq!(race(&[10]).await, (Some(0), 10));
        assert_eq!(race(&[5_000, 10]).await, (Some(1), 310));
        assert_eq!(race(&[2_000]).await, (Some(0), 2_000));
        assert_eq!(race(&[5_000]).await, (None, 3_000));
    }
}
