//! Runs all calls of a connection in the connection's own task.
//!
//! tokio runs tasks in the order in which they wake. With a task for each call, a client with a thousand calls would get a thousand
//! times the share of a client with one. One task can also be measured, and moved to other threads as a whole.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use ticketrail_node::Clock;
use tokio::task::coop::has_budget_remaining;
use tokio::time::Instant;

use super::SLICE;

/// The calls of one connection. HTTP/2 starts each call through a clone of the set. A call can start further work in the same way.
#[derive(Clone)]
pub(crate) struct CallSet(Arc<Shared>);

struct Shared {
    /// Calls that were just started.
    started: Mutex<Vec<(Kind, BoxFuture<'static, ()>)>>,
    /// How many calls have never been polled.
    new: AtomicUsize,
    clock: Clock,
    slice_ends: Mutex<Instant>,
}

/// What becomes of a call when its connection is cut.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// The call is dropped, since its client can no longer get the answer.
    Answer,
    /// The work continues, for example to release the leases of a stream.
    Beside,
}

/// Wakes the task only while it sleeps. The connection and its calls wake each other all the time, and tokio would wake a second
/// thread for a task that wakes itself.
#[derive(Default)]
struct Woken {
    is_woken: AtomicBool,
    sleeping: AtomicWaker,
}

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        self.sleeping.wake();
    }
}

impl Shared {
    /// Moves the calls that were just started to `calls`. Returns whether there were any.
    fn add_started(self: &Arc<Self>, calls: &mut FuturesUnordered<Call>) -> bool {
        let started = std::mem::take(&mut *self.started.lock());
        let count = started.len();
        self.new.fetch_add(count, Ordering::Relaxed);
        calls.extend(started.into_iter().map(|(kind, work)| Call { work, kind, is_new: true, shared: self.clone() }));
        count > 0
    }

    fn must_yield(&self) -> bool {
        !has_budget_remaining() || self.clock.now() >= *self.slice_ends.lock()
    }
}

/// A call that lets other connections go first once the slice is over.
struct Call {
    work: BoxFuture<'static, ()>,
    kind: Kind,
    is_new: bool,
    shared: Arc<Shared>,
}

impl Future for Call {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.shared.must_yield() {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        if std::mem::take(&mut self.is_new) {
            self.shared.new.fetch_sub(1, Ordering::Relaxed);
        }
        self.work.as_mut().poll(context)
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for CallSet {
    fn execute(&self, call: F) {
        self.0.started.lock().push((Kind::Answer, Box::pin(call)));
    }
}

impl CallSet {
    /// Starts without calls.
    pub(crate) fn new() -> Self {
        let clock = Clock::system();
        let (started, new) = Default::default();
        Self(Arc::new(Shared { started, new, slice_ends: Mutex::new(clock.now()), clock }))
    }

    /// Starts work that outlives the connection.
    pub(crate) fn spawn(&self, work: BoxFuture<'static, ()>) {
        self.0.started.lock().push((Kind::Beside, work));
    }

    /// Runs `connection` and the calls that it starts, until all of them have ended.
    ///
    /// Once it `is_cut`, the connection and its calls are dropped in one step. One slice at a time, among hundreds of busy connections,
    /// their memory would take seconds to come back, and calls that have yet to begin would take more.
    pub(crate) async fn run(self, connection: impl Future<Output = ()>, is_cut: impl Fn() -> bool) {
        let (Self(shared), woken) = (self, Arc::<Woken>::default());
        let waker = Waker::from(woken.clone());
        let mut connection = pin!(Some(connection));
        let mut calls = FuturesUnordered::new();
        let mut has_read_long = false;
        poll_fn(|task| {
            let context = &mut Context::from_waker(&waker);
            *shared.slice_ends.lock() = shared.clock.now() + SLICE;
            woken.sleeping.take();
            loop {
                woken.is_woken.store(false, Ordering::SeqCst);
                if let Some(open) = connection.as_mut().as_pin_mut() {
                    // A client that never stops sending must not starve its calls, or start new ones faster than they run.
                    let has_ended = if std::mem::take(&mut has_read_long) || shared.new.load(Ordering::Relaxed) > 0 {
                        waker.wake_by_ref();
                        false
                    } else {
                        let polled = open.poll(context);
                        has_read_long = shared.must_yield();
                        polled.is_ready()
                    };
                    shared.add_started(&mut calls);
                    if is_cut() {
                        calls =
                            std::mem::take(&mut calls).into_iter().filter(|call| call.kind == Kind::Beside).collect();
                        connection.set(None);
                    } else if has_ended {
                        connection.set(None);
                    }
                }
                while calls.poll_next_unpin(context) == Poll::Ready(Some(())) {}
                if shared.add_started(&mut calls) {
                    waker.wake_by_ref();
                }
                if connection.is_none() && calls.is_empty() {
                    return Poll::Ready(());
                }
                if !woken.is_woken.load(Ordering::SeqCst) || shared.must_yield() {
                    break;
                }
            }
            woken.sleeping.register(task.waker());
            if woken.is_woken.load(Ordering::SeqCst) {
                task.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use hyper::rt::Executor as _;
    use tokio::sync::oneshot;

    use super::*;

    /// Computes for a whole slice.
    fn use_up_slice() {
        let clock = Clock::system();
        let until = clock.now() + SLICE;
        while clock.now() <= until {}
    }

    #[tokio::test]
    async fn the_work_that_a_call_starts_outlives_its_connection() {
        let (set, (tell, told), (answer, answered)) = (CallSet::new(), oneshot::channel(), oneshot::channel());
        let (connection, call) = (set.clone(), set.clone());
        let work = async { answer.send(told.await.expect("told")).expect("heard") };
        let running =
            tokio::spawn(set.run(async move { connection.execute(async move { call.spawn(work.boxed()) }) }, || false));
        tokio::task::yield_now().await;
        assert!(!running.is_finished());
        tell.send(7).expect("the call waits");
        assert_eq!((answered.await, running.await.is_ok()), (Ok(7), true));
    }

    #[tokio::test]
    async fn a_cut_drops_all_calls_in_one_poll_and_spares_the_work_beside_them() {
        let (set, begun, is_cut) = (CallSet::new(), Arc::new(AtomicUsize::new(0)), AtomicBool::new(false));
        for begun in vec![begun.clone(); 100] {
            set.execute(async move {
                begun.fetch_add(1, Ordering::Relaxed);
                use_up_slice();
                std::future::pending().await
            });
        }
        let (tell, told) = oneshot::channel();
        set.spawn(told.map(|told| told.expect("told")).boxed());
        let mut running = pin!(set.run(std::future::pending(), || is_cut.load(Ordering::Relaxed)));
        while begun.load(Ordering::Relaxed) == 0 {
            assert_eq!(running.as_mut().now_or_never(), None);
        }
        is_cut.store(true, Ordering::Relaxed);
        assert_eq!(running.as_mut().now_or_never(), None);
        assert_eq!((begun.load(Ordering::Relaxed), Arc::strong_count(&begun)), (1, 1));
        tell.send(()).expect("the work beside the calls waits");
        running.await;
    }

    #[tokio::test]
    async fn one_poll_runs_one_slice_of_calls_however_busy_the_connection_is() {
        let (set, done) = (CallSet::new(), Arc::new(AtomicUsize::new(0)));
        for done in vec![done.clone(); 3] {
            set.execute(async move {
                use_up_slice();
                done.fetch_add(1, Ordering::Relaxed);
            });
        }
        let connection = poll_fn(|context| {
            use_up_slice();
            context.waker().wake_by_ref();
            Poll::Pending
        });
        let mut running = pin!(set.run(connection, || false));
        let mut seen = vec![0];
        while seen.last() != Some(&3) {
            assert!(seen.len() < 100, "the calls starve: {seen:?}");
            assert_eq!(running.as_mut().now_or_never(), None);
            seen.push(done.load(Ordering::Relaxed));
        }
        seen.dedup();
        assert_eq!(seen, [0, 1, 2, 3]);
    }
}
