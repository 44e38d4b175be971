//! Topics that keep their events: who may read them, and how they reach native and KubeMQ subscribers.

use std::time::Duration;

use ticketrail_client::{Client, CursorState, EventFilter, EventPosition, NewEvent, OnFull, Retention};
use ticketrail_proto::kubemq::Subscribe;
use ticketrail_proto::kubemq::kubemq_client::KubemqClient;
use ticketrail_proto::kubemq::subscribe::{EventsStoreType as Start, SubscribeType};

use crate::access::{self, denied};
use crate::harness::*;

const TOPIC: &str = "orders";

/// Makes the topic, with the events 1 to `count`. The even ones have the type `paid`.
async fn fill(client: &Client, count: u64) {
    let retention = Retention::new(Duration::from_secs(3_600), 1 << 30);
    assert!(client.admin().set_retention(TOPIC, Some(retention)).await.expect("a topic"));
    let event = |number: u64| {
        let event = NewEvent::new(number.to_string()).aggregate(format!("o-{}", number % 3), number);
        event.event_type(if number.is_multiple_of(2) { "paid" } else { "placed" })
    };
    client.topic(TOPIC).publish_batch((1..=count).map(event)).await.expect("published");
}

/// Receives and acks so many copies. Returns their sequence numbers and marks, sorted.
async fn copies(client: &Client, queue: &str, count: usize) -> Vec<(u64, bool)> {
    let mut copies = Vec::new();
    while copies.len() < count {
        let received = client.queue(queue).receive().max(10).wait(Duration::from_secs(8)).await.expect("an answer");
        assert!(!received.deliveries.is_empty(), "only {copies:?} came");
        for delivery in received.deliveries {
            copies.push((delivery.event_sequence.expect("a number"), delivery.replayed));
            delivery.ack().await.expect("acked");
        }
    }
    copies.sort_unstable();
    copies
}

#[tokio::test]
async fn kept_events_are_read_and_replayed_by_those_who_may() {
    const CLERK: &str = "[identities.clerk]\ntokens = [\"sha256:c40dc72b0228e5850d8b173ff861a48acfb4a15b37b2849cbb6584bbadbc7907\"]\n\
                         allow = [{ verbs = [\"view\", \"configure\", \"operate\"] }]\n";
    let server = access::start_with(CLERK).await;
    let (chief, clerk) = (access::client(&server, "chief"), access::client(&server, "clerk"));
    fill(&chief, 6).await;
    let (paid, earliest) = (|| EventFilter::default().event_type("paid"), EventPosition::Earliest);

    assert!(denied(clerk.topic(TOPIC).read().next_page().await));
    assert!(denied(clerk.admin().subscribe_from(TOPIC, "books", paid(), OnFull::Grow, earliest).await));
    assert!(chief.admin().subscribe_from(TOPIC, "books", paid(), OnFull::Grow, earliest).await.expect("subscribed"));
    assert!(!clerk.admin().subscribe(TOPIC, "books", paid(), OnFull::Grow).await.expect("without `from`, it may"));
    assert!(denied(clerk.topic(TOPIC).replay("books", earliest).count().await));
    assert!(denied(clerk.topic(TOPIC).replay("books", earliest).start().await));
    assert!(denied(access::client(&server, "kitchen").topic(TOPIC).replay("books", earliest).start().await));
    chief.topic(TOPIC).publish(NewEvent::new("7").event_type("paid")).await.expect("published");
    assert_eq!(copies(&chief, "books", 4).await, [(2, true), (4, true), (6, true), (7, false)]);

    let mut read = access::client(&server, "kitchen").topic(TOPIC).read().aggregate("o-1").page_size(1);
    let mut bodies = Vec::new();
    while let Some(events) = read.next_page().await.expect("a page") {
        bodies.extend(events.into_iter().map(|event| (event.sequence, event.version, event.body)));
    }
    assert_eq!(bodies, [(1, 1, "1".into()), (4, 4, "4".into())]);

    let replay = chief.topic(TOPIC).replay("books", EventPosition::Sequence(3)).until(EventPosition::Sequence(6));
    assert_eq!(replay.count().await.expect("counted").events, 2);
    assert_eq!(replay.start().await.expect("started"), 3..=6);
    assert_eq!(copies(&chief, "books", 2).await, [(4, true), (6, true)]);
    let topic = clerk.admin().topic(TOPIC).await.expect("shown");
    let cursor = topic.cursor("books").expect("a cursor");
    assert_eq!((cursor.replay, cursor.state, cursor.copied), (true, CursorState::Completed, 2));
    assert_eq!(topic.kept.map(|kept| (kept.first_sequence, kept.events)), Some((1, 7)));

    chief.admin().set_retention(TOPIC, Some(Retention::new(Duration::from_secs(3_600), 1))).await.expect("changed");
    let kept = async || chief.admin().topic(TOPIC).await.expect("shown").kept.map(|kept| kept.events);
    until_async("the events are removed", async || kept().await == Some(0)).await;
    server.stop().await;
}

#[tokio::test]
async fn kubemq_subscribers_start_among_the_kept_events() {
    let server = Server::start().await;
    fill(&Client::builder().address(&server.address).connect().expect("an address"), 3).await;
    let mut kubemq = KubemqClient::new(server.channel().await);
    for (start, value, first) in [
        (Start::StartFromFirst, 0, 1),
        (Start::StartFromLast, 0, 3),
        (Start::StartAtSequence, 2, 2),
        (Start::StartAtTime, 1_000_000_000, 1),
        (Start::StartAtTimeDelta, 3_600, 1),
    ] {
        let request = Subscribe {
            subscribe_type_data: SubscribeType::EventsStore.into(),
            events_store_type_data: start.into(),
            events_store_type_value: value,
            client_id: start.as_str_name().into(),
            channel: TOPIC.into(),
            ..Default::default()
        };
        let mut events = kubemq.subscribe_to_events(request).await.expect("a stream").into_inner();
        for sequence in first..=3 {
            let event = tokio::time::timeout(DEADLINE, events.message()).await.expect("in time");
            let event = event.expect("no error").expect("an event");
            assert_eq!((event.sequence, &event.body[..]), (sequence, sequence.to_string().as_bytes()), "{start:?}");
        }
    }
    server.stop().await;
}
