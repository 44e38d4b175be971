//! The signals that ask `rail` to stop. Any other that ends it leaves the commands to the guard.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::Stream;
use nix::sys::signal::Signal;
use tokio::signal::unix::{self, SignalKind};

/// SIGTERM, SIGINT, SIGQUIT and SIGHUP, as they come.
pub struct Signals(Vec<(unix::Signal, Signal)>);

impl Signals {
    /// Begins to catch them.
    pub fn new() -> io::Result<Self> {
        let hangup = may_hang_up().then_some(Signal::SIGHUP);
        let signals = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGQUIT].into_iter().chain(hangup);
        let listen = |signal| Ok((unix::signal(SignalKind::from_raw(signal as i32))?, signal));
        signals.map(listen).collect::<io::Result<_>>().map(Self)
    }

    /// Waits for the next one.
    pub async fn recv(&mut self) -> Signal {
        std::future::poll_fn(|context| self.poll_recv(context)).await
    }

    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Signal> {
        let came = self.0.iter_mut().find_map(|(from, signal)| from.poll_recv(context).is_ready().then_some(*signal));
        came.map_or(Poll::Pending, Poll::Ready)
    }
}

impl Stream for Signals {
    type Item = Signal;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Signal>> {
        self.poll_recv(context).map(Some)
    }
}

/// Whether it is certain that SIGHUP is not ignored. Under `nohup` it is, and to listen for it would undo that.
fn may_hang_up() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| u128::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    // Signal N is bit N - 1.
    ignored.is_some_and(|ignored| ignored & (1 << (Signal::SIGHUP as u32 - 1)) == 0)
}
