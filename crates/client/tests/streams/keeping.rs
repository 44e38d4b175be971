//! A worker costs no message an attempt: not when answers are lost, and not when handlers block.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ticketrail_client::transport::Endpoint;
use ticketrail_client::{Client, Error, RetryPolicy, Task, TaskContext, TaskError, Worked, Worker, WorkerState};
use ticketrail_poll::{pass, until};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinHandle;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use crate::server::{Loss, Server, State, client};
use crate::working::shutdown;

const LEASE: Duration = Duration::from_secs(30);
/// Short enough to see it extended, and long enough for one repeat on a busy machine.
const SHORT_LEASE: Duration = Duration::from_secs(4);

async fn done(_: Task) -> Result<(), TaskError> {
    Ok(())
}

fn acked(server: &Server) -> usize {
    server.count(|state| *state == State::Acked)
}

fn receive_counts(server: &Server) -> Vec<u32> {
    server.lock().messages.values().map(|held| held.receive_count).collect()
}

/// A worker at work.
struct Working {
    stop: oneshot::Sender<()>,
    working: JoinHandle<Result<Worked, Error>>,
}

impl Working {
    fn start<F>(worker: Worker, handler: impl Fn(Task) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), TaskError>> + Send + 'static,
    {
        let (stop, stopped) = shutdown();
        Self { stop, working: tokio::spawn(worker.run(handler, stopped)) }
    }

    async fn end(self) -> Worked {
        self.stop.send(()).expect("a worker");
        self.working.await.expect("joined").expect("worked")
    }
}

/// Handlers that block their thread until they may end.
#[derive(Default)]
struct Blockers {
    begun: AtomicUsize,
    may_end: AtomicBool,
}

impl Blockers {
    /// Starts a worker in a runtime with so many threads, apart from that of the server. 0: a current-thread runtime.
    fn start(server: &Server, threads: usize, set: fn(Worker) -> Worker) -> (Arc<Self>, Working) {
        let (blockers, address, (stop, stopped)) = (Arc::<Self>::default(), server.address, shutdown());
        // If the test fails, the handlers end with it.
        let theirs = Arc::downgrade(&blockers);
        let handler = move |task| {
            if let Some(blockers) = theirs.upgrade() {
                blockers.begun.fetch_add(1, Ordering::SeqCst);
            }
            while theirs.upgrade().is_some_and(|blockers| !blockers.may_end.load(Ordering::SeqCst)) {
                pass(Duration::from_millis(5));
            }
            done(task)
        };
        let working = tokio::task::spawn_blocking(move || {
            let runtime = match threads {
                0 => tokio::runtime::Builder::new_current_thread().enable_all().build(),
                _ => tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build(),
            };
            let work = async { set(client(&[address]).queue("orders").worker()).run(handler, stopped).await };
            runtime.expect("a runtime").block_on(work)
        });
        (blockers, Working { stop, working })
    }

    fn begun(&self) -> usize {
        self.begun.load(Ordering::SeqCst)
    }

    fn end(&self) {
        self.may_end.store(true, Ordering::SeqCst);
    }
}

async fn blocked(threads: usize) {
    let server = Server::start(Duration::from_secs(2)).await;
    let (blockers, working) = Blockers::start(&server, threads, |worker| worker);
    let first = threads.max(1);
    for n in 1..=first {
        server.fill([n.to_string()]);
        until("a handler", || blockers.begun() == n).await;
    }
    server.fill(["comes while all threads are blocked".to_owned()]);
    until("extensions for longer than a lease", || server.extensions() >= 5 * (first + 1)).await;
    assert_eq!(blockers.begun(), first);
    blockers.end();
    until("all done", || acked(&server) == first + 1).await;
    assert_eq!((working.end().await.lost, receive_counts(&server)), (0, vec![1; first + 1]));
}

#[tokio::test]
async fn leases_are_kept_while_handlers_block_every_thread() {
    tokio::join!(blocked(0), blocked(2));
}

#[tokio::test]
async fn a_handler_that_blocks_past_its_timeout_fails_and_keeps_its_slot() {
    let server = Server::start(LEASE).await;
    server.fill(["x".to_owned()]);
    let (blockers, working) =
        Blockers::start(&server, 2, |worker| worker.concurrency(1).timeout(Duration::from_millis(500)));
    // The receive that was open gets the message again, and the worker has no slot for it.
    until("the message to be given back", || server.verdicts().len() == 2).await;
    ticketrail_poll::pass_async(Duration::from_millis(100)).await;
    assert_eq!(server.verdicts(), ["retry TIMEOUT", "release"]);
    assert_eq!((receive_counts(&server), blockers.begun()), (vec![2], 1));
    blockers.end();
    until("an ack", || acked(&server) == 1).await;
    let worked = working.end().await;
    assert_eq!((worked.retried, worked.released, worked.acked), (1, 1, 1));
}

#[tokio::test]
async fn a_counted_lease_is_kept_while_its_handler_blocks() {
    let server = Server::start(SHORT_LEASE).await;
    server.lock().limited = true;
    server.lock().own_limits_only = true;
    server.fill(["x".to_owned()]);
    let (blockers, working) = Blockers::start(&server, 2, |worker| worker.timeout(Duration::from_millis(500)));
    until("extensions after the timeout", || server.extensions() >= 3).await;
    assert_eq!((server.verdicts().len(), blockers.begun()), (0, 1));
    blockers.end();
    until("an ack", || acked(&server) == 1).await;
    working.end().await;
    assert_eq!(server.verdicts(), ["retry TIMEOUT", "ack"]);
}

#[tokio::test]
async fn up_to_max_overdue_handlers_leave_their_slots() {
    static IS_STALLED: AtomicBool = AtomicBool::new(false);
    for is_counted in [false, true] {
        let server = Server::start(LEASE).await;
        server.lock().limited = is_counted;
        server.lock().own_limits_only = is_counted;
        server.fill(["x", "y", "z"].map(str::to_owned));
        let (blockers, working) = Blockers::start(&server, 4, |worker| {
            let worker = worker.concurrency(1).max_overdue(1).timeout(Duration::from_secs(1));
            worker.on_state(|state| IS_STALLED.store(state == WorkerState::Stalled, Ordering::SeqCst))
        });
        until("a stall", || IS_STALLED.load(Ordering::SeqCst)).await;
        assert_eq!(blockers.begun(), 2);
        let timeouts = || server.verdicts().iter().filter(|verdict| *verdict == "retry TIMEOUT").count();
        until("the end of the leases that no limit counts", || timeouts() == if is_counted { 0 } else { 2 }).await;
        blockers.end();
        until("all done", || acked(&server) == 3).await;
        working.end().await;
    }
}

#[tokio::test]
async fn a_handler_that_has_lost_its_lease_becomes_overdue() {
    let server = Server::start(Duration::from_secs(2)).await;
    server.lock().limited = true;
    server.fill(["x".to_owned()]);
    let (blockers, working) =
        Blockers::start(&server, 3, |worker| worker.concurrency(1).max_overdue(1).timeout(Duration::from_secs(3)));
    until("a handler", || blockers.begun() == 1).await;
    server.end_lease(1);
    until("a second handler", || blockers.begun() == 2).await;
    blockers.end();
    working.end().await;
}

#[tokio::test]
async fn a_runtime_ends_only_after_the_message_of_a_blocking_handler_is_released() {
    static HAS_STOPPED: AtomicBool = AtomicBool::new(false);
    let server = Server::start(LEASE).await;
    server.lock().limited = true;
    // So the release takes longer than the shutdown would.
    server.lock().swallow_settles = 1;
    server.fill(["x".to_owned()]);
    let (blockers, Working { stop, working }) = Blockers::start(&server, 2, |worker| {
        worker
            .drain(Duration::ZERO)
            .on_state(|state| HAS_STOPPED.store(state == WorkerState::Stopped, Ordering::SeqCst))
    });
    until("a handler", || blockers.begun() == 1).await;
    stop.send(()).expect("a worker");
    until("the worker's end", || HAS_STOPPED.load(Ordering::SeqCst)).await;
    blockers.end();
    working.await.expect("joined").expect("worked");
    assert_eq!(server.verdicts(), ["release"]);
}

#[tokio::test]
async fn a_counted_lease_outlives_its_worker_until_the_work_has_ended() {
    let server = Server::start(SHORT_LEASE).await;
    server.lock().limited = true;
    server.fill(["x".to_owned()]);
    let [began, go] = [(); 2].map(|()| Arc::new(Semaphore::new(0)));
    let (begins, may_end) = (Arc::clone(&began), Arc::clone(&go));
    let handler = move |task: Task, context: TaskContext| {
        begins.add_permits(1);
        let work = Arc::clone(&may_end).acquire_owned();
        async move {
            context.run_to_end(work).await.expect("open").forget();
            done(task).await
        }
    };
    let worker = server.client().queue("orders").worker().drain(Duration::ZERO);
    let worked = worker.run_with_context(handler, async { drop(began.acquire().await) }, std::future::pending()).await;
    assert_eq!(worked.expect("worked"), Worked { lost: 1, ..Worked::default() });
    let before = server.extensions();
    until("another extension", || server.extensions() > before).await;
    assert!(server.verdicts().is_empty());
    go.add_permits(1);
    until("its release", || server.verdicts() == ["release"]).await;
}

#[tokio::test]
async fn no_message_is_leased_for_a_slot_that_rests_or_a_worker_that_pauses() {
    for (pause, delay) in [(Some(LEASE), Duration::ZERO), (None, LEASE)] {
        let server = Server::start(LEASE).await;
        server.fill(["x".to_owned()]);
        let handler = move |_: Task, context: TaskContext| async move {
            context.retry_after(delay);
            Err::<(), _>(TaskError::Unavailable { dependency: String::new(), text: "down".to_owned(), pause })
        };
        let stop = async {
            until("a verdict", || !server.verdicts().is_empty()).await;
            ticketrail_poll::pass_async(Duration::from_millis(100)).await;
        };
        let worker = server.client().queue("orders").worker().concurrency(1).prefetch(1);
        worker.run_with_context(handler, stop, std::future::pending()).await.expect("worked");
        assert_eq!(receive_counts(&server), [1], "{pause:?}");
    }
}

#[tokio::test]
async fn acks_that_wait_for_room_hold_up_no_other() {
    let server = Server::start(LEASE).await;
    server.lock().is_disk_low = true;
    server.fill((0..20).map(|n| "x".repeat(n % 2)));
    let stop = async {
        until("the acks without an output", || acked(&server) == 10).await;
        server.lock().is_disk_low = false;
        until("the others", || acked(&server) == 20).await;
    };
    let worker = server.client().queue("orders").worker().concurrency(20);
    let worked = worker.run(|task: Task| async { Ok(task.message.body) }, stop).await;
    assert_eq!(worked.expect("worked"), Worked { acked: 20, ..Worked::default() });
}

#[tokio::test]
async fn a_timeout_counts_from_when_its_handler_begins() {
    let server = Server::start(LEASE).await;
    let (blockers, working) = Blockers::start(&server, 0, |worker| worker.timeout(Duration::from_millis(500)));
    server.fill(["blocks".to_owned(), "waits for the thread".to_owned()]);
    until("the first to come again", || receive_counts(&server)[0] == 2).await;
    blockers.end();
    until("both done", || acked(&server) == 2).await;
    assert_eq!((working.end().await.retried, receive_counts(&server)), (1, vec![2, 1]));
}

#[tokio::test]
async fn deliveries_whose_answer_is_lost_come_with_the_repeat() {
    for loss in [Loss::Error, Loss::Silence] {
        let server = Server::start(SHORT_LEASE).await;
        server.lock().lose_deliveries = Some(loss);
        server.fill((0..3).map(|n| n.to_string()));
        let working = Working::start(server.client().queue("orders").worker().lease(SHORT_LEASE), done);
        until("all done", || acked(&server) == 3).await;
        assert_eq!((working.end().await.acked, receive_counts(&server)), (3, vec![1; 3]), "{loss:?}");
        let inner = server.lock();
        assert_eq!((inner.repeats, inner.unmarked), (1, 0), "{loss:?}");
    }
}

#[tokio::test]
async fn a_worker_that_stops_releases_what_was_on_its_way() {
    let server = Server::start(LEASE).await;
    server.lock().lose_deliveries = Some(Loss::Silence);
    server.fill(["x".to_owned()]);
    let working = Working::start(server.client().queue("orders").worker(), done);
    until("a lost answer", || server.lock().lose_deliveries.is_none()).await;
    assert_eq!(working.end().await, Worked { released: 1, ..Worked::default() });
    assert_eq!((server.verdicts(), server.message(1).state), (vec!["release".to_owned()], State::Ready));
    assert_eq!((receive_counts(&server), server.lock().unmarked), (vec![1], 0));
}

#[tokio::test]
async fn an_ack_whose_answer_is_lost_is_repeated() {
    let server = Server::start(LEASE).await;
    server.lock().lose_settled = Some(Loss::Error);
    server.fill(["x".to_owned()]);
    let working = Working::start(server.client().queue("orders").worker(), done);
    until("an ack", || acked(&server) == 1).await;
    assert_eq!(working.end().await, Worked { acked: 1, ..Worked::default() });
    let inner = server.lock();
    assert_eq!((inner.repeats, inner.unmarked), (1, 0));
}

#[tokio::test]
async fn a_lease_is_extended_until_its_ack_is_answered() {
    // An attempt of the client takes as long as this lease.
    let server = Server::start(Duration::from_secs(2)).await;
    server.lock().swallow_settles = 2;
    server.fill(["x".to_owned()]);
    let working = Working::start(server.client().queue("orders").worker(), done);
    until("an ack", || acked(&server) == 1).await;
    assert_eq!((working.end().await.lost, receive_counts(&server)), (0, vec![1]));
}

#[tokio::test]
async fn an_ack_outlasts_an_outage_that_is_longer_than_its_lease_unless_the_worker_stops() {
    for comes_back in [true, false] {
        let server = Server::start(SHORT_LEASE).await;
        server.fill(["x".to_owned()]);
        let theirs = server.clone();
        let begin_outage = move |task| {
            let mut inner = theirs.lock();
            (inner.swallow_settles, inner.swallow_extends) = (usize::MAX, usize::MAX);
            // The cluster's lease clock stands still.
            if let State::Leased(ends) = &mut inner.messages.get_mut(&1).expect("the message").state {
                *ends += Duration::from_secs(3_600);
            }
            done(task)
        };
        let keeps_trying = Arc::new(AtomicBool::new(false));
        let heard = Arc::clone(&keeps_trying);
        let warn = move |text: &str| heard.store(text.contains("keeps trying"), Ordering::SeqCst);
        let policy = RetryPolicy { timeout: Duration::from_secs(2), ..RetryPolicy::default() };
        let client = Client::builder().address(server.address.to_string()).retry(policy).connect().expect("an address");
        let working = Working::start(client.queue("orders").worker().on_warning(warn), begin_outage);
        until("a warning", || keeps_trying.load(Ordering::SeqCst)).await;
        if comes_back {
            server.lock().swallow_settles = 0;
            until("an ack", || acked(&server) == 1).await;
        }
        assert_eq!((working.end().await.lost == 0, receive_counts(&server)), (comes_back, vec![1]));
    }
}

#[tokio::test]
async fn an_extension_that_is_lost_is_repeated_in_time() {
    let server = Server::start(SHORT_LEASE).await;
    server.lock().swallow_extends = 1;
    server.fill(["x".to_owned()]);
    let go = Arc::new(Semaphore::new(0));
    let may_end = Arc::clone(&go);
    let handler = move |task| {
        let may_end = Arc::clone(&may_end);
        async move {
            may_end.acquire().await.expect("open").forget();
            done(task).await
        }
    };
    // Its attempts take longer than the lease.
    let client = Client::builder().address(server.address.to_string()).connect().expect("an address");
    let working = Working::start(client.queue("orders").worker(), handler);
    until("an extension", || server.extensions() >= 1).await;
    go.add_permits(2);
    until("an ack", || acked(&server) == 1).await;
    assert_eq!((working.end().await.lost, receive_counts(&server)), (0, vec![1]));
}

#[tokio::test]
async fn settlements_go_in_batches_and_a_bad_one_fails_alone() {
    let server = Server::start(LEASE).await;
    server.lock().fits = Some(50);
    server.fill((0..200).map(|n| n.to_string()));
    let handler = |task: Task| async move {
        if task.message.body == "77" { Err(TaskError::permanent("BAD", "")) } else { Ok(()) }
    };
    let working = Working::start(server.client().queue("orders").worker().concurrency(200), handler);
    until("all others done", || acked(&server) == 199).await;
    assert_eq!(working.end().await, Worked { acked: 199, lost: 1, ..Worked::default() });
    let batches = server.lock().batches.clone();
    assert!(batches.len() < 100, "{batches:?}");
}

#[tokio::test]
async fn a_worker_reports_an_outage_and_ends_on_a_refusal() {
    let server = Server::start(LEASE).await;
    server.lock().refuse = Some(Status::unavailable("out to lunch"));
    let reports = Arc::new(Mutex::new(Vec::<String>::new()));
    let heard = Arc::clone(&reports);
    let report = move |why: &str| heard.lock().expect("reports").push(why.to_owned());
    let working = Working::start(server.client().queue("orders").worker().report(report), done);
    until("a report", || reports.lock().expect("reports").iter().any(|why| why.contains("out to lunch"))).await;
    server.lock().refuse = None;
    server.fill(["x".to_owned()]);
    until("an ack", || acked(&server) == 1).await;
    // Without a reason, it would be a proxy's.
    let details = ErrorDetails::with_error_info("PERMISSION_DENIED", "ticketrail", HashMap::new());
    server.lock().refuse = Some(Status::with_error_details(Code::PermissionDenied, "not yours", details));
    until("its end", || working.working.is_finished()).await;
    let error = working.working.await.expect("joined").expect_err("refused");
    assert!(matches!(&error, Error::Refused(refusal) if refusal.text == "not yours"), "{error}");
}

#[tokio::test]
async fn a_worker_stops_while_the_cluster_is_away() {
    let server = Server::start(LEASE).await;
    server.lock().lose_deliveries = Some(Loss::Silence);
    server.fill(["x".to_owned()]);
    let Working { stop, working } = Working::start(server.client().queue("orders").worker(), done);
    until("a lost answer", || server.lock().lose_deliveries.is_none()).await;
    server.lock().refuse = Some(Status::unavailable("out to lunch"));
    stop.send(()).expect("a worker");
    until("its end", || working.is_finished()).await;
    assert_eq!(working.await.expect("joined").expect("worked"), Worked::default());
}

#[tokio::test]
async fn dropping_a_worker_drops_its_handlers() {
    let server = Server::start(LEASE).await;
    server.fill(["x".to_owned()]);
    let running = Arc::new(());
    let theirs = Arc::downgrade(&running);
    let handler = move |_| {
        let running = theirs.upgrade();
        async move {
            let _running = running;
            std::future::pending().await
        }
    };
    let working = Working::start(server.client().queue("orders").worker(), handler);
    until("a handler", || Arc::strong_count(&running) == 2).await;
    working.working.abort();
    until("its end", || Arc::strong_count(&running) == 1).await;
}

#[tokio::test]
async fn a_worker_works_over_the_users_own_channel() {
    let server = Server::start(LEASE).await;
    server.fill((0..20).map(|n| n.to_string()));
    let channel = Endpoint::from_shared(format!("http://{}", server.address)).expect("an address").connect_lazy();
    let client = Client::builder().channel(channel).connect().expect("a channel");
    let working = Working::start(client.queue("orders").worker(), done);
    until("all done", || acked(&server) == 20).await;
    assert_eq!(working.end().await.acked, 20);
}
