//! Counted leases whose work outlasts its timeout or its saga.

use std::future::pending;
use std::time::Duration;

use ticketrail_client::saga::{Call, MemoryInbox, Participant};
use ticketrail_client::{Task, TaskContext, Worker};
use ticketrail_poll::until;
use ticketrail_proto::v1;
use tokio::sync::watch;

use crate::participating::payment;
use crate::server::Server;

/// So long that no extension is due during a test.
const LEASE: Duration = Duration::from_secs(3_600);
const SHORT_LEASE: Duration = Duration::from_secs(4);
const TIMEOUT: Duration = Duration::from_millis(500);

async fn limited(lease: Duration) -> Server {
    let server = Server::start(lease).await;
    server.lock().limited = true;
    server.lock().own_limits_only = true;
    server
}

async fn with_cancelled_step(lease: Duration) -> Server {
    let server = limited(lease).await;
    server.lock().cancelling = true;
    server.put_saga("pay", "42", v1::SagaDelivery::default());
    server
}

/// Handlers that go on when they are told to stop, and succeed once they may end.
#[derive(Clone, Default)]
struct Stubborn {
    is_told: watch::Sender<bool>,
    may_end: watch::Sender<bool>,
}

impl Stubborn {
    /// The worker ends with the test's runtime.
    fn start(server: &Server, set: fn(Worker) -> Worker) -> Self {
        let ours = Self::default();
        let theirs = ours.clone();
        let handler = move |task: Task, context: TaskContext| {
            let (is_told, mut may_end) = (theirs.is_told.clone(), theirs.may_end.subscribe());
            async move {
                // This brings a step's first extension forward.
                if task.saga.is_some() {
                    context.report_progress(&1)?;
                }
                tokio::spawn(async move {
                    context.stop_requested().await;
                    is_told.send_replace(true);
                });
                let _ = may_end.wait_for(|may_end| *may_end).await;
                Ok(())
            }
        };
        let worker = set(server.client().queue("pay").worker().concurrency(1).grace(LEASE));
        tokio::spawn(worker.run_with_context(handler, pending(), pending()));
        ours
    }

    async fn told(&self) {
        until("the request to stop", || *self.is_told.borrow()).await;
    }

    /// Lets the handlers end, and returns the first verdict.
    async fn end(&self, server: &Server) -> String {
        self.may_end.send_replace(true);
        until("a verdict", || !server.verdicts().is_empty()).await;
        server.verdicts().remove(0)
    }
}

#[tokio::test]
async fn the_server_hears_of_a_timeout_before_an_extension_is_due() {
    let server = limited(LEASE).await;
    server.fill(["x".to_owned()]);
    let _handlers = Stubborn::start(&server, |worker| worker.timeout(TIMEOUT));
    until("an overdue extension", || server.lock().overdue > 0).await;
}

#[tokio::test]
async fn a_participant_reports_its_timeout_and_leaves_the_order_to_the_server() {
    let server = limited(SHORT_LEASE).await;
    server.put_saga("pay", "42", payment("o-1", false));
    let endless = |_: u64, call: Call| async move {
        call.context().run_to_end(pending::<()>()).await;
        Ok(())
    };
    let participant = Participant::new(&server.client(), MemoryInbox::new()).timeout(TIMEOUT);
    tokio::spawn(participant.step("pay", endless).undo("void", endless).run(pending()));
    until("an overdue extension", || server.lock().overdue > 0).await;
    assert!(server.lock().received.values().all(|(request, _)| request.queue == "pay"));
}

#[tokio::test]
async fn a_cancelled_step_keeps_its_lease_until_its_handler_returns() {
    let server = with_cancelled_step(SHORT_LEASE).await;
    let handlers = Stubborn::start(&server, |worker| worker);
    handlers.told().await;
    let before = server.lock().overdue;
    until("another extension", || server.lock().overdue > before).await;
    assert_eq!((server.verdicts().len(), server.message(1).receive_count), (0, 1));
    assert_eq!(handlers.end(&server).await, "release");
}

#[tokio::test]
async fn a_cancelled_step_that_ends_in_time_is_acked_or_else_released() {
    for (refuses_acks, verdict) in [(false, "ack"), (true, "release")] {
        let server = with_cancelled_step(LEASE).await;
        server.lock().refuses_acks = refuses_acks;
        let handlers = Stubborn::start(&server, |worker| worker);
        until("an overdue extension", || server.lock().overdue > 0).await;
        assert_eq!(handlers.end(&server).await, verdict);
    }
}
