//! Events go to all who subscribed, and every answer says what happened.

use ticketrail_proto::v1;
use ticketrail_proto::v1::commit_service_client::CommitServiceClient;
use ticketrail_proto::v1::topic_service_client::TopicServiceClient;
use tonic::Code;
use tonic::transport::Channel;

use crate::harness::*;

const TOPIC: &str = "order-events";

async fn topics(server: &Server) -> TopicServiceClient<Channel> {
    TopicServiceClient::new(server.channel().await).max_decoding_message_size(16 << 20)
}

fn event(event_type: &str, body: &str) -> v1::NewEvent {
    v1::NewEvent { r#type: event_type.into(), body: body.to_owned().into(), ..Default::default() }
}

fn publish(events: Vec<v1::NewEvent>) -> v1::PublishRequest {
    v1::PublishRequest { topic: TOPIC.into(), events, ..Default::default() }
}

fn published(result: &v1::PublishResult) -> v1::Published {
    match &result.outcome {
        Some(v1::publish_result::Outcome::Published(published)) => *published,
        other => panic!("expected a published event, but {other:?}"),
    }
}

async fn subscribe(client: &mut TopicServiceClient<Channel>, queue: &str, types: &[&str], on_full: v1::OnFull) {
    let filter = v1::EventFilter { types: types.iter().map(|t| t.to_string()).collect(), tags: vec![] };
    let request = v1::SubscribeRequest {
        topic: TOPIC.into(),
        queue: queue.into(),
        filter: Some(filter),
        on_full: on_full.into(),
        ..Default::default()
    };
    assert!(client.subscribe(request).await.expect("a subscription").into_inner().created);
}

#[tokio::test]
async fn an_event_goes_to_each_subscription_that_wants_it_with_its_envelope() {
    let server = Server::start().await;
    let (mut queues, mut topics) = (server.queues().await, topics(&server).await);
    subscribe(&mut topics, "mail", &["order.placed"], v1::OnFull::Grow).await;
    subscribe(&mut topics, "audit", &[], v1::OnFull::Grow).await;
    let placed = v1::NewEvent {
        tags: [("region".to_owned(), "eu".to_owned())].into(),
        event_id: "e-1".into(),
        aggregate_id: "order-7".into(),
        version: 3,
        ..event("order.placed", "placed")
    };
    let done = topics.publish(publish(vec![placed.clone(), event("order.paid", "paid")])).await.unwrap().into_inner();
    assert!(done.position.is_some());
    assert_eq!(done.results.iter().map(|result| published(result).copies).collect::<Vec<_>>(), [2, 1]);
    let again = topics.publish(publish(vec![placed])).await.unwrap().into_inner();
    assert_eq!(published(&again.results[0]), v1::Published { copies: 2, duplicate: true });

    let mail = take(&mut queues, "mail", 10).await;
    assert_eq!(mail.iter().map(body).collect::<Vec<_>>(), [b"placed"]);
    let message = mail[0].message.as_ref().unwrap();
    assert_eq!((message.r#type.as_str(), message.group.as_str()), ("order.placed", "order-7"));
    assert_eq!(message.tags["region"], "eu");
    let header = v1::EventHeader { topic: TOPIC.into(), event_id: "e-1".into(), version: 3, ..Default::default() };
    assert_eq!(message.event, Some(header));
    let audit = take(&mut queues, "audit", 10).await;
    assert_eq!(audit.iter().map(body).collect::<Vec<_>>(), [&b"placed"[..], b"paid"]);
    assert_eq!(settle(&mut queues, mail.iter().map(ack).collect()).await.len(), 1);

    let found = topics.get_topic(v1::GetTopicRequest { topic: TOPIC.into(), ..Default::default() }).await;
    let v1::GetTopicResponse { topic, subscriptions, .. } = found.unwrap().into_inner();
    let topic = topic.unwrap();
    assert_eq!(subscriptions.iter().map(|s| s.queue.as_str()).collect::<Vec<_>>(), ["mail", "audit"]);
    assert_eq!(subscriptions[0].filter.as_ref().unwrap().types, ["order.placed"]);
    let stats = topic.stats.unwrap();
    assert_eq!((stats.published, stats.copies, stats.duplicates, stats.event_ids), (2, 3, 1, 1));
    server.stop().await;
}

#[tokio::test]
async fn an_ack_and_an_event_stand_or_fall_together() {
    let server = Server::start().await;
    let (mut queues, mut topics) = (server.queues().await, topics(&server).await);
    let mut commits = CommitServiceClient::new(server.channel().await);
    subscribe(&mut topics, "mail", &[], v1::OnFull::Grow).await;
    send(&mut queues, "orders", &["one"]).await;
    let order = take(&mut queues, "orders", 1).await.remove(0);
    let part = |topic: &str| v1::Publish { topic: topic.into(), event: Some(event("order.placed", "one")) };
    let with = |publish| v1::CommitRequest { settle: vec![ack(&order)], publish, ..Default::default() };
    let error = commits.commit(with(vec![part(TOPIC), part("no-topic")])).await.unwrap_err();
    let (code, reason, metadata) = why(&error);
    assert_eq!((code, reason.as_str()), (Code::NotFound, "TOPIC_NOT_FOUND"));
    let named = [("index", "1"), ("namespace", "default"), ("part", "publish"), ("topic", "no-topic")];
    assert_eq!(metadata, named.map(|(key, value)| (key.to_owned(), value.to_owned())));
    assert_eq!(glance(&mut queues, "mail", 1).await, [], "nothing happened");

    let done = commits.commit(with(vec![part(TOPIC)])).await.unwrap().into_inner();
    assert!(matches!(done.settled[0].outcome, Some(v1::settle_result::Outcome::Acked(_))));
    assert_eq!(published(&done.published[0]).copies, 1);
    assert_eq!(take(&mut queues, "mail", 10).await.len(), 1);
    let error = commits.commit(with(vec![part(TOPIC); 16])).await.unwrap_err();
    assert_eq!(code_and_reason(&error), (Code::InvalidArgument, "INVALID".into()));
    server.stop().await;
}

#[tokio::test]
async fn a_full_queue_refuses_an_event_or_does_not() {
    let server = Server::start().await;
    let (mut queues, mut topics) = (server.queues().await, topics(&server).await);
    for queue in ["grows", "sheds"] {
        let settings = Some(v1::QueueSettings { max_depth: Some(1), ..Default::default() });
        let create = v1::CreateQueueRequest { queue: queue.into(), settings, ..Default::default() };
        server.admin().await.create_queue(create).await.expect("a queue");
    }
    subscribe(&mut topics, "grows", &[], v1::OnFull::Grow).await;
    subscribe(&mut topics, "sheds", &[], v1::OnFull::Shed).await;
    for body in ["a", "b"] {
        let done = topics.publish(publish(vec![event("", body)])).await.unwrap().into_inner();
        assert_eq!(published(&done.results[0]).copies, 2);
    }
    assert_eq!(take(&mut queues, "grows", 10).await.len(), 2);
    assert_eq!(glance(&mut queues, "sheds", 10).await.iter().map(body).collect::<Vec<_>>(), [b"b"]);

    let refuse = v1::SubscribeRequest {
        topic: TOPIC.into(),
        queue: "grows".into(),
        on_full: v1::OnFull::Refuse.into(),
        ..Default::default()
    };
    assert!(!topics.subscribe(refuse).await.unwrap().into_inner().created, "it was changed");
    let done = topics.publish(publish(vec![event("", "c")])).await.unwrap().into_inner();
    let Some(v1::publish_result::Outcome::Error(error)) = &done.results[0].outcome else { panic!("{done:?}") };
    assert_eq!((error.reason.as_str(), error.metadata["queue"].as_str()), ("QUEUE_FULL", "grows"));
    assert!(error.retry_after.is_some());
    server.stop().await;
}

#[tokio::test]
async fn topics_are_listed_and_their_queues_outlive_them() {
    let server = Server::start().await;
    let (mut queues, mut topics) = (server.queues().await, topics(&server).await);
    for topic in ["a", "b", "c"] {
        let create = v1::CreateTopicRequest { topic: topic.into(), ..Default::default() };
        assert!(topics.create_topic(create.clone()).await.unwrap().into_inner().created);
        assert!(!topics.create_topic(create).await.unwrap().into_inner().created);
    }
    let mut names = Vec::new();
    let mut page = v1::ListTopicsRequest { page_size: 2, ..Default::default() };
    loop {
        let found = topics.list_topics(page.clone()).await.unwrap().into_inner();
        names.extend(found.topics.into_iter().map(|topic| topic.name));
        if found.next_page_token.is_empty() {
            break;
        }
        page.page_token = found.next_page_token;
    }
    assert_eq!(names, ["a", "b", "c"]);

    subscribe(&mut topics, "mail", &[], v1::OnFull::Grow).await;
    topics.publish(publish(vec![event("", "kept")])).await.unwrap();
    let delete = v1::DeleteTopicRequest { topic: TOPIC.into(), ..Default::default() };
    assert_eq!(topics.delete_topic(delete.clone()).await.unwrap().into_inner().subscriptions, 1);
    assert_eq!(take(&mut queues, "mail", 10).await.iter().map(body).collect::<Vec<_>>(), [b"kept"]);
    let gone = (Code::NotFound, "TOPIC_NOT_FOUND".to_owned());
    assert_eq!(code_and_reason(&topics.delete_topic(delete).await.unwrap_err()), gone);
    let get = v1::GetTopicRequest { topic: TOPIC.into(), ..Default::default() };
    assert_eq!(code_and_reason(&topics.get_topic(get).await.unwrap_err()), gone);
    let end = v1::UnsubscribeRequest { topic: "a".into(), queue: "mail".into(), ..Default::default() };
    let error = topics.unsubscribe(end).await.unwrap_err();
    assert_eq!(code_and_reason(&error), (Code::NotFound, "SUBSCRIPTION_NOT_FOUND".into()));
    server.stop().await;
}
