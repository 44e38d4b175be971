//! Limits on waits. A broker may accept a connection and never answer, and not every client has a timeout of its own.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ticketrail_bench::{Consumer, Figures, Load, Producer};
use ticketrail_poll::{DEADLINE, pass_async};
use tokio::time::{Instant, timeout};

/// The limit for a start or a restart. RabbitMQ needs longer than the usual deadline.
pub(crate) const START: Duration = Duration::from_secs(300);
/// How much longer than planned a measurement may take.
pub(crate) const OVERRUN: Duration = Duration::from_secs(120);
/// The pause between two attempts.
const RETRY_DELAY: Duration = Duration::from_millis(2);
/// A load that carries fewer messages a second hangs.
const SLOWEST_RATE: u64 = 500;

/// Fails if `work` takes longer than `limit`.
pub(crate) async fn within<T>(
    limit: Duration,
    what: &str,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    timeout(limit, work).await.with_context(|| format!("expected {what} within {limit:?}, but it did not happen"))?
}

/// Repeats `attempt` until it succeeds, at most for [`START`]. An attempt that hangs is given up, and counts as failed.
pub(crate) async fn until_ok<T>(what: &str, mut attempt: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let begun = Instant::now();
    loop {
        match within(DEADLINE, "an answer", attempt()).await {
            Err(_) if begun.elapsed() < START => pass_async(RETRY_DELAY).await,
            ended => return ended.with_context(|| format!("waited {START:?} for {what}")),
        }
    }
}

/// Runs `load`. Fails if it takes far longer than its time, or than its messages need.
pub(crate) async fn run(
    load: Load,
    producers: Vec<impl Producer>,
    consumers: Vec<impl Consumer>,
) -> anyhow::Result<Figures> {
    let planned = load.warm_up + load.duration.min(Duration::from_secs(load.messages / SLOWEST_RATE));
    within(planned + OVERRUN, "the end of the load", load.run(producers, consumers)).await
}

/// Runs a program that must succeed, and returns its stdout. It is killed after `limit`.
pub(crate) async fn output(limit: Duration, command: Command) -> anyhow::Result<String> {
    let program = format!("{command:?}");
    let mut command = tokio::process::Command::from(command);
    let ended = async { command.stdin(Stdio::null()).kill_on_drop(true).output().await.context("start it") };
    let output = within(limit, "its end", ended).await.with_context(|| format!("run {program}"))?;
    ensure!(output.status.success(), "expected {program} to succeed, but got {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use bytes::Bytes;
    use futures::FutureExt as _;
    use ticketrail_bench::Answer;

    use super::*;

    /// A connection to a broker that never answers.
    struct Silent;

    impl Producer for Silent {
        fn window(&self) -> usize {
            1
        }

        async fn send(&mut self, _: Vec<Bytes>) -> anyhow::Result<Answer> {
            Ok(pending().boxed())
        }
    }

    impl Consumer for Silent {
        fn window(&self) -> usize {
            1
        }

        async fn receive(&mut self) -> anyhow::Result<(Vec<Duration>, Answer)> {
            pending().await
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_that_hangs_is_repeated_but_not_forever() {
        let mut attempts = 0;
        let second = until_ok("a node", async || {
            attempts += 1;
            if attempts == 1 { pending().await } else { Ok(attempts) }
        });
        assert_eq!(second.await.ok(), Some(2));
        let error = until_ok::<()>("a node", async || pending().await).await.expect_err("an end");
        assert!(format!("{error:#}").starts_with("waited 300s for a node: expected an answer within 30s"), "{error:#}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_load_on_a_silent_broker_ends() {
        for (producers, consumers) in [(vec![Silent], vec![]), (vec![], vec![Silent])] {
            let error = run(Load::of_messages(8, 5_000), producers, consumers).await.expect_err("an end");
            assert!(error.to_string().starts_with("expected the end of the load within 130s"), "{error}");
        }
    }

    #[tokio::test]
    async fn a_program_that_hangs_is_given_up() {
        let mut command = Command::new("tail");
        command.args(["-f", "/dev/null"]);
        let error = output(Duration::from_millis(50), command).await.expect_err("an end");
        assert!(format!("{error:#}").contains("expected its end within 50ms"), "{error:#}");
    }
}
