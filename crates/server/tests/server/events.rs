//! Events over KubeMQ's protocol: who gets them, and what is left of subscribers that are gone.

use ticketrail_proto::kubemq::kubemq_client::KubemqClient;
use ticketrail_proto::kubemq::subscribe::{EventsStoreType as Start, SubscribeType};
use ticketrail_proto::kubemq::{Event, EventReceive, Subscribe};
use ticketrail_proto::v1;
use ticketrail_proto::v1::singleton_service_client::SingletonServiceClient;
use ticketrail_proto::v1::topic_service_client::TopicServiceClient;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::access;
use crate::harness::*;

type Client = KubemqClient<Channel>;

fn subscription(channel: &str, client: &str, group: &str) -> Subscribe {
    Subscribe {
        subscribe_type_data: SubscribeType::Events.into(),
        client_id: client.into(),
        channel: channel.into(),
        group: group.into(),
        ..Default::default()
    }
}

pub(crate) fn stored(channel: &str, client: &str, start: Start) -> Subscribe {
    Subscribe {
        subscribe_type_data: SubscribeType::EventsStore.into(),
        events_store_type_data: start.into(),
        ..subscription(channel, client, "")
    }
}

async fn subscribe(client: &mut Client, request: Subscribe) -> Result<Streaming<EventReceive>, Status> {
    client.subscribe_to_events(request).await.map(tonic::Response::into_inner)
}

async fn publish(client: &mut Client, channel: &str, store: bool, bodies: &[&'static str]) {
    for body in bodies {
        let event = Event { channel: channel.into(), body: (*body).into(), store, ..Default::default() };
        let sent = client.send_event(event).await.expect("an answer").into_inner();
        assert!(sent.sent && sent.error.is_empty(), "{sent:?}");
    }
}

async fn next(events: &mut Streaming<EventReceive>) -> EventReceive {
    let event = tokio::time::timeout(DEADLINE, events.message()).await.expect("an event in time");
    event.expect("no error").expect("an event")
}

async fn bodies(events: &mut Streaming<EventReceive>, count: usize) -> Vec<String> {
    let mut bodies = Vec::new();
    while bodies.len() < count {
        bodies.push(String::from_utf8(next(events).await.body.to_vec()).expect("a text"));
    }
    bodies
}

/// The queues that are subscribed to a topic.
async fn subscribed(server: &Server, topic: &str) -> Vec<String> {
    let mut topics = TopicServiceClient::new(server.channel().await);
    let request = v1::GetTopicRequest { topic: topic.into(), ..Default::default() };
    let topic = topics.get_topic(request).await.expect("a topic").into_inner();
    topic.subscriptions.into_iter().map(|subscription| subscription.queue).collect()
}

async fn queues(server: &Server) -> Vec<String> {
    let page = server.admin().await.list_queues(v1::ListQueuesRequest::default()).await.expect("a page").into_inner();
    page.queues.into_iter().map(|queue| queue.name).collect()
}

/// How many subscribers have a singleton.
async fn listeners(server: &Server) -> usize {
    let request = v1::ListSingletonsRequest { namespace: "kubemq".into(), ..Default::default() };
    let mut singletons = SingletonServiceClient::new(server.channel().await);
    singletons.list_singletons(request).await.expect("a page").into_inner().singletons.len()
}

#[tokio::test]
async fn a_subscriber_has_a_queue_only_while_it_listens() {
    let server = Server::start().await;
    let mut client = KubemqClient::new(server.channel().await);
    // Nobody listens, so there is no topic to make.
    publish(&mut client, "news", false, &["unheard"]).await;
    let mut first = subscribe(&mut client, subscription("news", "one", "")).await.expect("a subscription");
    let mut second = subscribe(&mut client, subscription("news", "one", "")).await.expect("a subscription");
    publish(&mut client, "news", false, &["a", "b"]).await;
    for events in [&mut first, &mut second] {
        assert_eq!(bodies(events, 2).await, ["a", "b"]);
    }
    assert_eq!(subscribed(&server, "events:news").await.len(), 2);
    drop(first);
    until_async("one subscriber is left", async || subscribed(&server, "events:news").await.len() == 1).await;
    publish(&mut client, "news", false, &["c"]).await;
    assert_eq!(bodies(&mut second, 1).await, ["c"]);
    drop(second);
    until_async("nothing is left", async || queues(&server).await.is_empty()).await;
    server.stop().await;
}

#[tokio::test]
async fn a_group_is_there_until_its_last_member_leaves() {
    let server = Server::start().await;
    let mut client = KubemqClient::new(server.channel().await);
    let mut members = Vec::new();
    for _ in 0..2 {
        members.push(subscribe(&mut client, subscription("news", "", "press")).await.expect("a subscription"));
    }
    assert_eq!(subscribed(&server, "events:news").await, ["events:news:group:press"]);
    drop(members.pop());
    until_async("one member is left", async || listeners(&server).await == 1).await;
    let mut last = members.pop().expect("a member");
    publish(&mut client, "news", false, &["a", "b", "c"]).await;
    assert_eq!(bodies(&mut last, 3).await, ["a", "b", "c"]);
    drop(last);
    until_async("the group is gone", async || queues(&server).await.is_empty()).await;
    publish(&mut client, "news", false, &["for nobody"]).await;
    let mut next = subscribe(&mut client, subscription("news", "", "press")).await.expect("a subscription");
    publish(&mut client, "news", false, &["d"]).await;
    assert_eq!(bodies(&mut next, 1).await, ["d"]);
    server.stop().await;
}

#[tokio::test]
async fn a_group_whose_members_leave_at_once_is_gone() {
    let server = Server::start().await;
    let mut client = KubemqClient::new(server.channel().await);
    let mut members = Vec::new();
    for _ in 0..8 {
        members.push(subscribe(&mut client, subscription("news", "", "press")).await.expect("a subscription"));
    }
    assert_eq!(queues(&server).await, ["events:news:group:press"]);
    drop(members);
    until_async("nothing is left", async || queues(&server).await.is_empty() && listeners(&server).await == 0).await;
    server.stop().await;
}

#[tokio::test]
async fn the_next_subscriber_deletes_what_a_dead_server_has_left() {
    let server = Server::start().await;
    let mut client = KubemqClient::new(server.channel().await);
    let mut topics = TopicServiceClient::new(server.channel().await);
    // The singletons of two subscribers have run out. The third queue is a user's own.
    let mut singletons = SingletonServiceClient::new(server.channel().await);
    for (queue, member) in
        [("events:news:client:1-2-3", "1-2-3"), ("events:news:group:press", "1-2-4"), ("archive", "")]
    {
        let request = v1::SubscribeRequest { topic: "events:news".into(), queue: queue.into(), ..Default::default() };
        topics.subscribe(request).await.expect("a subscription");
        if !member.is_empty() {
            let (namespace, singleton) = ("kubemq".to_owned(), format!("{queue}:{member}"));
            let acquire = v1::AcquireSingletonRequest {
                namespace: namespace.clone(),
                singleton: singleton.clone(),
                ..Default::default()
            };
            singletons.acquire_singleton(acquire).await.expect("a lease");
            let reason = "its server has died".to_owned();
            let release = v1::ReleaseSingletonRequest { namespace, singleton, reason, ..Default::default() };
            singletons.release_singleton(release).await.expect("a release");
        }
    }
    publish(&mut client, "news", false, &["old"]).await;
    let mut events = subscribe(&mut client, subscription("news", "", "press")).await.expect("a subscription");
    assert_eq!(subscribed(&server, "events:news").await, ["archive", "events:news:group:press"]);
    assert_eq!(listeners(&server).await, 1, "those that were dead are forgotten");
    publish(&mut client, "news", false, &["new"]).await;
    assert_eq!(bodies(&mut events, 1).await, ["new"]);
    server.stop().await;
}

#[tokio::test]
async fn stored_events_wait_for_their_subscriber() {
    let server = Server::start().await;
    let mut client = KubemqClient::new(server.channel().await);
    // Nothing was published yet, so it can begin with the first event.
    let mut events = subscribe(&mut client, stored("orders", "mail", Start::StartFromFirst)).await.expect("a stream");
    publish(&mut client, "orders", true, &["a", "b"]).await;
    publish(&mut client, "orders", false, &["not stored"]).await;
    assert_eq!(bodies(&mut events, 2).await, ["a", "b"]);
    let acked = async || {
        let request = v1::GetQueueRequest { queue: "orders:client:mail".into(), ..Default::default() };
        let queue = server.admin().await.get_queue(request).await.expect("a queue").into_inner().queue;
        queue.and_then(|queue| queue.stats).expect("counters").acked
    };
    drop(events);
    until_async("they are acked", async || acked().await == 2).await;
    publish(&mut client, "orders", true, &["c", "d"]).await;
    // It goes on where it was, wherever it is asked to begin.
    let mut events = subscribe(&mut client, stored("orders", "mail", Start::StartAtSequence)).await.expect("a stream");
    assert_eq!(bodies(&mut events, 2).await, ["c", "d"]);

    let refused = subscribe(&mut client, stored("orders", "late", Start::StartFromFirst)).await.expect_err("a refusal");
    assert!(refused.code() == Code::InvalidArgument && refused.message().contains("StartNewOnly"), "{refused}");
    assert_eq!(subscribed(&server, "orders").await, ["orders:client:mail"]);
    server.stop().await;
}

#[tokio::test]
async fn a_wildcard_brings_the_events_of_all_channels_that_match() {
    let server = Server::start().await;
    let mut client = KubemqClient::new(server.channel().await);
    let mut subscribers = Vec::new();
    for (channel, group, expected) in [
        ("orders.*", "", &["orders.paid", "orders.last"][..]),
        ("orders.>", "audit", &["orders.paid", "orders.eu.paid", "orders.last"]),
        ("*.last", "", &["orders.last"]),
        ("orders.last", "", &["orders.last"]),
    ] {
        let events = subscribe(&mut client, subscription(channel, "one", group)).await.expect("a subscription");
        subscribers.push((events, expected));
    }
    publish(&mut client, "orders.stored", true, &["stored"]).await;
    for channel in ["orders", "orders.paid", "mail.paid", "orders.eu.paid", "orders.last"] {
        publish(&mut client, channel, false, &[channel]).await;
    }
    for (mut events, expected) in subscribers {
        for channel in expected {
            let event = next(&mut events).await;
            assert_eq!((event.channel.as_str(), &event.body[..]), (*channel, channel.as_bytes()));
        }
    }
    until_async("nothing is left", async || queues(&server).await.is_empty() && listeners(&server).await == 0).await;
    server.stop().await;
}

#[tokio::test]
async fn a_wildcard_needs_a_permission_of_its_subscriber_and_none_of_publishers() {
    // The token is `viewer`.
    let identity = r#"
        [identities.viewer]
        tokens = ["sha256:d35ca5051b82ffc326a3b0b6574a9a3161dee16b9478a199ee39cd803ce5b799"]
        allow = [
            { verbs = ["send"], names = "events:orders.paid" },
            { verbs = ["view", "receive", "configure"], names = "events::wildcard:orders.*" },
            { verbs = ["view", "receive"], namespace = "kubemq" },
        ]"#;
    let server = access::start_with(identity).await;
    let mut client = KubemqClient::new(server.channel().await);
    let refused = client.subscribe_to_events(access::with("viewer", subscription(">", "one", ""))).await;
    assert_eq!(refused.expect_err("a refusal").code(), Code::PermissionDenied);
    let events = client.subscribe_to_events(access::with("viewer", subscription("orders.*", "one", ""))).await;
    let mut events = events.expect("a subscription").into_inner();
    for (channel, is_allowed) in [("orders.forged", false), ("orders.paid", true)] {
        let event = Event { channel: channel.into(), body: "x".into(), ..Default::default() };
        let answer = client.send_event(access::with("viewer", event)).await.expect("an answer").into_inner();
        assert_eq!(answer.sent, is_allowed, "{answer:?}");
    }
    assert_eq!(next(&mut events).await.channel, "orders.paid");
    server.stop().await;
}

#[tokio::test]
async fn a_full_topic_drops_only_absent_subscribers_with_generated_ids() {
    let server = Server::start().await;
    let client = KubemqClient::new(server.channel().await);
    let start = async |id: &str| subscribe(&mut client.clone(), stored("orders", id, Start::StartNewOnly)).await;
    let generated = |number: u32| format!("{number:08x}-7425-40de-944b-e07fc1f90ae7");
    let mut listening = start(&generated(0)).await.expect("a subscription");
    for id in [generated(1), "kubemq-client-0a1b2c3d".to_owned()] {
        drop(start(&id).await.expect("a subscription"));
    }
    let names: Vec<String> = (3..64).map(|number| format!("mail-{number}")).collect();
    drop(futures::future::try_join_all(names.iter().map(|name| start(name))).await.expect("subscriptions"));
    until_async("two have left", async || listeners(&server).await == 1).await;
    publish(&mut client.clone(), "orders", true, &["a"]).await;

    let (second, third) = (generated(2), generated(3));
    let newcomers = tokio::try_join!(start(&second), start(&third)).expect("room for both");
    let refused = start(&generated(4)).await.expect_err("all others listen, or have names");
    assert!(refused.code() == Code::FailedPrecondition && refused.message().contains("64"), "{refused}");
    drop(newcomers);
    until_async("they have left", async || listeners(&server).await == 1).await;
    let mut named = start("ledger").await.expect("room for a client with a name");
    publish(&mut client.clone(), "orders", true, &["b"]).await;
    assert_eq!(bodies(&mut named, 1).await, ["b"]);
    assert_eq!(bodies(&mut listening, 2).await, ["a", "b"]);
    let left = subscribed(&server, "orders").await;
    assert!(names.iter().all(|name| left.contains(&format!("orders:client:{name}"))), "{left:?}");
    assert_eq!(queues(&server).await.len(), 64);
    server.stop().await;
}

#[tokio::test]
async fn a_subscriber_is_told_that_its_server_stops() {
    let server = Server::start().await;
    let mut client = KubemqClient::new(server.channel().await);
    let mut events = subscribe(&mut client, subscription("news", "one", "")).await.expect("a subscription");
    let stopping = server.begin_stop();
    let ended = tokio::time::timeout(DEADLINE, events.message()).await.expect("an end in time");
    assert_eq!(ended.expect_err("an error").code(), Code::Unavailable);
    stopping.wait().await;
}

#[tokio::test]
async fn what_is_no_channel_of_events_says_so() {
    let server = Server::start().await;
    let mut client = KubemqClient::new(server.channel().await);
    for request in [stored("news.*", "one", Start::StartNewOnly), subscription("news*", "one", "")] {
        let refused = subscribe(&mut client, request).await.expect_err("a refusal");
        assert!(refused.code() == Code::InvalidArgument && refused.message().contains("wildcard"), "{refused}");
    }
    let refused = client.subscribe_to_requests(subscription("news", "one", "")).await.expect_err("a refusal");
    assert!(refused.code() == Code::Unimplemented && refused.message().contains("queue"), "{refused}");
    let empty = client.send_event(Event { channel: "news".into(), ..Default::default() }).await.expect("an answer");
    assert!(!empty.get_ref().sent && empty.get_ref().error.contains("110"), "{empty:?}");
    server.stop().await;
}
