//! Workers.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ticketrail_client::{Task, TaskContext, TaskError, Worker};
use tokio::sync::{Semaphore, oneshot};

use crate::server::{Server, State};
use ticketrail_poll::until;

const LEASE: Duration = Duration::from_secs(30);

/// A shutdown that is asked for.
pub(crate) fn shutdown() -> (oneshot::Sender<()>, impl Future<Output = ()>) {
    let (stop, stopped) = oneshot::channel();
    (stop, async { drop(stopped.await) })
}

#[derive(Debug, serde::Deserialize)]
struct Order {
    table: u32,
}

#[tokio::test]
async fn each_outcome_of_a_handler_settles_its_message() {
    let server = Server::start(LEASE).await;
    let order = |table: u32| format!("{{\"table\": {table}}}");
    server.fill([order(1), order(2), order(3), "not json".to_owned(), order(4)]);
    let (stop, stopped) = shutdown();
    let handler = |order: Order, task: Task| async move {
        match (order.table, task.receive_count) {
            (1, _) => Ok(()),
            (2, 1) => Err(TaskError::retry("BUSY", "later")),
            (3, 1) => panic!("table {} is on fire", order.table),
            (4, _) => Err(TaskError::permanent("GONE", "no such table")),
            _ => Ok(()),
        }
    };
    let worker = server.client().queue("orders").worker().concurrency(2);
    let working = tokio::spawn(worker.run_json(handler, stopped));
    until("all settled", || server.count(|state| matches!(state, State::Ready | State::Leased(_))) == 0).await;
    stop.send(()).expect("a worker");
    let worked = working.await.expect("joined").expect("worked");
    assert_eq!((worked.acked, worked.retried, worked.rejected), (3, 2, 2));
    assert_eq!((worked.released, worked.lost), (0, 0));
    let mut verdicts = server.verdicts();
    verdicts.sort();
    assert_eq!(verdicts, ["ack", "ack", "ack", "reject DECODE", "reject GONE", "retry BUSY", "retry PANIC"]);
}

#[tokio::test]
async fn leases_are_extended_while_a_handler_runs_and_while_a_message_waits() {
    let lease = Duration::from_secs(1);
    let server = Server::start(lease).await;
    server.fill(["runs".to_owned(), "waits".to_owned()]);
    let (stop, stopped) = shutdown();
    let go = Arc::new(Semaphore::new(0));
    let handler = {
        let go = Arc::clone(&go);
        move |_: Task| {
            let go = Arc::clone(&go);
            async move {
                go.acquire().await.expect("open").forget();
                Ok(())
            }
        }
    };
    let worker = server.client().queue("orders").worker().concurrency(1).lease(lease);
    let working = tokio::spawn(worker.run(handler, stopped));
    // Longer than the lease of both, as the server's clock goes.
    until("extensions", || server.extensions() >= 8).await;
    go.add_permits(2);
    until("both done", || server.count(|state| *state == State::Acked) == 2).await;
    stop.send(()).expect("a worker");
    assert_eq!(working.await.expect("joined").expect("worked").acked, 2);
    assert!(server.lock().messages.values().all(|held| held.receive_count == 1), "no lease ran out");
}

#[tokio::test]
async fn a_worker_that_stops_finishes_what_runs_and_releases_what_waits() {
    let server = Server::start(LEASE).await;
    server.fill((0..20).map(|n| n.to_string()));
    let (stop, stopped) = shutdown();
    let (go, started) = (Arc::new(Semaphore::new(0)), Arc::new(AtomicUsize::new(0)));
    let handler = {
        let (go, started) = (Arc::clone(&go), Arc::clone(&started));
        move |_: Task| {
            let (go, started) = (Arc::clone(&go), Arc::clone(&started));
            async move {
                started.fetch_add(1, Ordering::SeqCst);
                go.acquire().await.expect("open").forget();
                Ok(())
            }
        }
    };
    let worker = server.client().queue("orders").worker().concurrency(3).prefetch(1_000);
    let working = tokio::spawn(worker.run(handler, stopped));
    until("three running", || started.load(Ordering::SeqCst) == 3).await;
    until("twice as many held", || server.count(|state| matches!(state, State::Leased(_))) == 6).await;
    stop.send(()).expect("a worker");
    until("the waiting ones released", || server.count(|state| *state == State::Ready) == 17).await;
    assert!(!working.is_finished());
    go.add_permits(3);
    let worked = working.await.expect("joined").expect("worked");
    assert_eq!((worked.acked, worked.lost, started.load(Ordering::SeqCst)), (3, 0, 3));
    assert_eq!((server.most_leased(), server.count(|state| *state == State::Acked)), (6, 3));
    assert_eq!(server.verdicts(), ["release", "release", "release", "ack", "ack", "ack"]);
}

#[tokio::test]
async fn a_handler_that_does_not_end_in_time_is_dropped_and_its_message_released() {
    let server = Server::start(LEASE).await;
    server.fill(["endless".to_owned()]);
    let (stop, stopped) = shutdown();
    let started = Arc::new(AtomicUsize::new(0));
    let handler = {
        let started = Arc::clone(&started);
        move |_: Task| {
            started.fetch_add(1, Ordering::SeqCst);
            std::future::pending::<Result<(), TaskError>>()
        }
    };
    let worker = server.client().queue("orders").worker().drain(Duration::from_millis(20));
    let working = tokio::spawn(worker.run(handler, stopped));
    until("a running handler", || started.load(Ordering::SeqCst) == 1).await;
    stop.send(()).expect("a worker");
    let worked = working.await.expect("joined").expect("worked");
    assert_eq!((worked.released, server.verdicts()), (1, vec!["release".to_owned()]));
}

#[tokio::test]
async fn what_is_unavailable_is_said_at_once_and_counts_no_failure() {
    let server = Server::start(LEASE).await;
    server.fill(["x".to_owned()]);
    let (stop, stopped) = shutdown();
    let calls = Arc::new(AtomicUsize::new(0));
    let handler = {
        let calls = Arc::clone(&calls);
        move |_: Task| {
            let first = calls.fetch_add(1, Ordering::SeqCst) == 0;
            async move {
                if first {
                    let (dependency, text) = ("oven".to_owned(), "the oven is cold".to_owned());
                    // Another handler can start in the meantime.
                    return Err(TaskError::Unavailable { dependency, text, pause: Some(LEASE) });
                }
                Ok(())
            }
        }
    };
    let working = tokio::spawn(server.client().queue("orders").worker().run(handler, stopped));
    until("an ack", || server.count(|state| *state == State::Acked) == 1).await;
    stop.send(()).expect("a worker");
    let worked = working.await.expect("joined").expect("worked");
    assert_eq!((worked.released, worked.acked, worked.retried), (1, 1, 0));
    assert_eq!(server.verdicts(), ["unavailable oven", "ack"]);
}

#[tokio::test]
async fn no_message_of_a_limited_queue_waits_in_a_worker() {
    let server = Server::start(LEASE).await;
    server.lock().limited = true;
    server.fill((0..40).map(|n| n.to_string()));
    let (stop, stopped) = shutdown();
    let handler = |_: Task| async {
        tokio::task::yield_now().await;
        Ok(())
    };
    let worker = server.client().queue("orders").worker().concurrency(4);
    let working = tokio::spawn(worker.run(handler, stopped));
    until("all done", || server.count(|state| *state == State::Acked) == 40).await;
    stop.send(()).expect("a worker");
    assert_eq!(working.await.expect("joined").expect("worked").acked, 40);
    assert_eq!(server.most_leased(), 4);
}

#[tokio::test]
async fn a_handler_that_takes_too_long_says_that_its_partner_hangs() {
    for (limited, own_limits_only, verdict) in
        [(false, false, "retry TIMEOUT"), (true, true, "retry TIMEOUT"), (true, false, "unavailable ")]
    {
        let server = Server::start(LEASE).await;
        server.lock().limited = limited;
        server.lock().own_limits_only = own_limits_only;
        server.fill(["x".to_owned()]);
        let (stop, stopped) = shutdown();
        let handler = |task: Task| async move {
            if task.receive_count == 1 { std::future::pending().await } else { Ok::<_, TaskError>(()) }
        };
        let worker = server.client().queue("orders").worker().timeout(Duration::from_millis(20));
        let working = tokio::spawn(worker.run(handler, stopped));
        until("an ack", || server.count(|state| *state == State::Acked) == 1).await;
        stop.send(()).expect("a worker");
        working.await.expect("joined").expect("worked");
        assert_eq!(server.verdicts(), [verdict, "ack"]);
    }
}

#[tokio::test]
async fn a_handler_that_is_asked_to_stop_keeps_its_message_until_it_has_ended() {
    let lease = Duration::from_secs(1);
    for result in [Err(TaskError::permanent("LATE", "")), Ok(())] {
        let server = Server::start(lease).await;
        server.fill(["x".to_owned()]);
        let (stop, stopped) = shutdown();
        let go = Arc::new(Semaphore::new(0));
        let handler = {
            let go = Arc::clone(&go);
            move |_: Task, context: TaskContext| {
                let (go, result) = (Arc::clone(&go), result.clone());
                async move {
                    context.stop_requested().await;
                    go.acquire().await.expect("open").forget();
                    result
                }
            }
        };
        let worker = server.client().queue("orders").worker().timeout(Duration::from_millis(20)).grace(LEASE);
        let working = tokio::spawn(worker.run_with_context(handler, stopped, std::future::pending()));
        until("an extension", || server.extensions() >= 1).await;
        assert!(server.verdicts().is_empty());
        stop.send(()).expect("a worker");
        go.add_permits(1);
        working.await.expect("joined").expect("worked");
        assert_eq!(server.verdicts()[0], "retry TIMEOUT");
    }
}

#[tokio::test]
async fn a_handler_whose_lease_is_lost_is_stopped_if_that_is_asked_for_or_its_queue_is_limited() {
    stopped_when_lost(false, Worker::stop_when_lost).await;
    stopped_when_lost(true, |worker| worker).await;
}

async fn stopped_when_lost(limited: bool, set: impl FnOnce(Worker) -> Worker) {
    let lease = Duration::from_secs(1);
    let server = Server::start(lease).await;
    server.lock().limited = limited;
    server.fill(["x".to_owned()]);
    let (stop, stopped) = shutdown();
    let (calls, running) = (Arc::new(AtomicUsize::new(0)), Arc::new(()));
    let handler = {
        let (calls, running) = (Arc::clone(&calls), Arc::clone(&running));
        move |_: Task| {
            let is_first = calls.fetch_add(1, Ordering::SeqCst) == 0;
            let running = Arc::clone(&running);
            async move {
                let _running = running;
                if is_first { std::future::pending().await } else { Ok::<_, TaskError>(()) }
            }
        }
    };
    let working = tokio::spawn(set(server.client().queue("orders").worker()).run(handler, stopped));
    until("a running handler", || calls.load(Ordering::SeqCst) == 1).await;
    for held in server.lock().messages.values_mut() {
        held.state = State::Ready;
    }
    until("an ack by another handler", || server.count(|state| *state == State::Acked) == 1).await;
    // This test and the worker's closure have it; the first handler does not any more.
    until("the first handler's end", || Arc::strong_count(&running) == 2).await;
    stop.send(()).expect("a worker");
    let worked = working.await.expect("joined").expect("worked");
    assert_eq!((worked.lost, worked.acked), (1, 1));
}
