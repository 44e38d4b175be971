//! Rust programs that were written against the SDK of commit f353e50a compile, and work.

#![expect(deprecated, reason = "the old names are what is tested")]

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use ticketrail_client::{
    Cancelled, Client, DeadReason, Found, NewMessage, Output, QueueSettings, Reason, RetryPolicy, Settled, SettledPart,
    Settlement, Target,
};
use ticketrail_proto::{reason, v1};

use crate::server::Server;

const WAIT: Duration = Duration::from_secs(10);

fn client(server: &Server) -> Client {
    let policy = RetryPolicy { wait_for_room: false, ..RetryPolicy::default() };
    Client::builder().address(&server.address).retry(policy).connect().expect("a client")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_delays_cancels_and_meets_a_full_queue() -> anyhow::Result<()> {
    let server = Server::start(&[]);
    let client = client(&server);
    client.admin().create_queue("orders", QueueSettings { max_depth: Some(2), ..QueueSettings::default() }).await?;
    let orders = client.queue("orders");
    #[expect(clippy::disallowed_methods, reason = "a user's program reads the clock")]
    let later = SystemTime::now() + Duration::from_secs(3_600);
    let first = orders.send("first").deliver_at(later).await?;
    let second = orders.send(NewMessage::new("second").dedup("second").deliver_at(later)).await?;
    assert!(first.available_at >= later && second.available_at >= later);

    let refused = orders.send("third").await.expect_err("a full queue");
    assert_eq!(refused.reason(), Some(&Reason::Full));
    assert!(matches!(refused.reason(), Some(&Reason::Full)));
    assert_eq!(refused.reason().map(Reason::as_str), Some(reason::FULL));

    let by_dedup: Target = orders.dedup("second");
    assert!(matches!(&by_dedup, Target::Dedup { dedup_id, .. } if dedup_id == "second"));
    for expected in [true, false] {
        // The match is complete with the old names alone.
        let was_there = match client.cancel(Target::Id(first.message_id.clone())).await? {
            Cancelled::Cancelled { .. } => true,
            Cancelled::Gone => false,
        };
        assert_eq!(was_there, expected);
    }
    client.close().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_releases_and_rejects() -> anyhow::Result<()> {
    let server = Server::start(&[]);
    let client = client(&server);
    let orders = client.queue("orders");
    let sent = orders.send("soup").await?;
    let receive = async || anyhow::Ok(orders.receive().wait(WAIT).await?.deliveries.remove(0));

    let delivery = receive().await?;
    assert!(delivery.lease_left() > Duration::ZERO);
    let committed = client.commit().settle(Settlement::release(&delivery)).send().await?;
    assert!(matches!(committed.settled[..], [SettledPart::Readied]));

    let released = receive().await?.release().await?;
    assert_eq!(released, Settled::Readied(*released.position()));

    receive().await?.reject("COLD", "the soup is cold").await?;
    let Found::Message(info) = client.get(&sent.message_id).await? else { panic!("expected a dead letter") };
    assert_eq!(info.message.dead_letter.map(|dead| dead.reason), Some(DeadReason::Rejected));
    client.close().await;
    Ok(())
}

#[test]
fn an_output_is_made_of_bytes_and_can_be_compared() {
    fn same<T: Eq>(one: &T, other: &T) -> bool {
        one == other
    }
    assert!(same(&Output(Bytes::from("cooked")), &Output::from("cooked")));
}

#[test]
fn the_old_reasons_match_what_the_server_says() {
    for (variant, constant, said) in [
        (Reason::Full, reason::FULL, "QUEUE_FULL"),
        (Reason::SessionWindow, reason::SESSION_WINDOW, "SESSION_WINDOW_FULL"),
        (Reason::SessionsFull, reason::SESSIONS_FULL, "TOO_MANY_SESSIONS"),
        (Reason::RequestIdsFull, reason::REQUEST_IDS_FULL, "TOO_MANY_REQUEST_IDS"),
        (Reason::QueuesFull, reason::QUEUES_FULL, "TOO_MANY_QUEUES"),
        (Reason::NamespacesFull, reason::NAMESPACES_FULL, "TOO_MANY_NAMESPACES"),
    ] {
        assert_eq!((variant, constant), (Reason::parse(said), said));
    }
}

#[test]
fn requests_are_built_of_the_old_types() {
    let dedup = v1::DedupKey { queue: "orders".into(), dedup_id: "9001".into() };
    let extend = v1::settle_part::Verdict::Extend(v1::ExtendLease { lease: None });
    let request = v1::CommitRequest {
        settle: vec![v1::SettlePart { lease_token: Bytes::new(), verdict: Some(extend) }],
        enqueue: vec![v1::EnqueuePart { queue: "payment".into(), message: None }],
        cancel: vec![v1::Target { which: Some(v1::target::Which::Dedup(dedup)) }],
        reschedule: vec![v1::NewTime::default()],
        ..Default::default()
    };
    assert!(matches!(request.cancel[0].which, Some(v1::message_ref::Which::Dedup(_))));
}
