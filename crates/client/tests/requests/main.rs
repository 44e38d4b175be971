//! What the SDK asks for, as a server sees it, and what it makes of the answers.

mod server;

use std::time::{Duration, SystemTime};

use ticketrail_client::{
    Cancelled, Effect, EventFilter, Fence, First, Found, MessageState, NewEvent, NewMessage, OnExpired, OnFull,
    Overlap, Part, Pause, QueueConfig, Reason, Rescheduled, RunOutcome, ScheduleTarget, ScheduledSaga, Settlement,
    When,
};
use ticketrail_proto::v1;

use server::shop;

fn seconds(seconds: i64) -> Option<prost_types::Duration> {
    Some(prost_types::Duration { seconds, nanos: 0 })
}

#[tokio::test]
async fn all_that_is_said_of_a_message_goes_out() {
    let (client, server) = shop().await;
    let at = SystemTime::UNIX_EPOCH + Duration::from_secs(9);
    let sent = client
        .queue("orders")
        .send("x")
        .group("g")
        .priority(9)
        .dedup("d")
        .ttl(Duration::from_secs(60))
        .expires_at(at)
        .max_attempts(2)
        .backoff(Duration::from_secs(1), Duration::from_secs(5))
        .dead_letter_queue("morgue")
        .await
        .expect("sent");
    assert!(sent.duplicate);
    let request = server.last(|came| &came.enqueues);
    assert_eq!((request.namespace.as_str(), request.queue.as_str(), request.all_or_nothing), ("shop", "orders", false));
    let retry = v1::RetryPolicy { max_attempts: Some(2), backoff_base: seconds(1), backoff_cap: seconds(5) };
    let expected = v1::NewMessage {
        body: "x".into(),
        group: "g".into(),
        priority: Some(9),
        dedup_id: "d".into(),
        ttl: seconds(60),
        expires_at: Some(at.into()),
        retry: Some(retry),
        dead_letter_queue: "morgue".into(),
        ..Default::default()
    };
    assert_eq!(request.messages, [expected]);
}

#[tokio::test]
async fn a_request_that_no_server_takes_is_refused_before_it_is_sent() {
    let (client, server) = shop().await;
    let largest = 16 << 20;
    let error = client.queue("orders").send(vec![0; largest]).await.expect_err("too large");
    assert_eq!((error.reason(), error.effect()), (Some(&Reason::Invalid), Effect::Nothing));
    assert!(error.to_string().contains("at most 16777216 bytes"), "{error}");
    let error = client.commit().enqueue("orders", vec![0; largest]).send().await.expect_err("too large");
    assert_eq!((error.reason(), error.effect()), (Some(&Reason::Invalid), Effect::Nothing));
    assert!(server.note(|came| came.enqueues.is_empty() && came.commits.is_empty()));
    // A little less goes out.
    client.queue("orders").send(vec![0; largest - 200]).await.expect("sent");
}

#[tokio::test]
async fn all_or_nothing_names_the_message_for_whose_sake_nothing_was_sent() {
    let (client, server) = shop().await;
    let error = client.queue("orders").send_all_or_nothing(["a", "b"]).await.expect_err("refused");
    assert_eq!(error.reason(), Some(&Reason::QueueClosed));
    assert_eq!(error.refusal().and_then(|refusal| refusal.part()), Some(Part::Enqueue(1)));
    assert!(server.last(|came| &came.enqueues).all_or_nothing);
}

#[tokio::test]
async fn receives_name_all_queues_and_may_ack_at_once() {
    let (client, server) = shop().await;
    let received = client.queue("urgent").receive().also("orders").also("reports").await.expect("received");
    let message = &received.deliveries[0].message;
    assert_eq!((message.group.as_str(), message.priority), ("g", 9));
    let request = server.last(|came| &came.receives);
    assert_eq!(
        (request.queue.as_str(), request.more_queues.as_slice()),
        ("urgent", &["orders".into(), "reports".into()][..])
    );
    assert!(!request.auto_ack);

    let taken = client.queue("urgent").receive().max(5).auto_ack().await.expect("taken");
    assert!(server.last(|came| &came.receives).auto_ack);
    let first = &taken.messages[0];
    assert_eq!((first.message.id.as_str(), first.receive_count, first.failures), ("1.1.m4.1", 3, 1));
    assert_eq!(taken.position.map(|position| position.index), Some(5));
}

#[tokio::test]
async fn acks_carry_an_output_and_settlements_tell_all_outcomes() {
    let (client, server) = shop().await;
    let token = bytes::Bytes::from_static(b"t");
    let settlements = [
        Settlement::ack_token_with(token.clone(), "42"),
        Settlement::release_token(token.clone()),
        Settlement::retry_token(token, "E", "again", None),
    ];
    let done = client.settle(settlements).await.expect("settled");
    let names: Vec<_> = done.results.iter().map(|result| result.as_ref().map(|settled| settled.as_str())).collect();
    assert_eq!(names, [Ok("acked"), Ok("expired"), Ok("dropped")]);
    let first = server.last(|came| &came.settles).settlements.remove(0).verdict;
    assert_eq!(first, Some(v1::settlement::Verdict::Ack(v1::Ack { output: "42".into() })));
}

#[tokio::test]
async fn a_peek_has_filters_and_shows_all_there_is() {
    let (client, server) = shop().await;
    let at = SystemTime::UNIX_EPOCH + Duration::from_secs(9);
    let queue = client.queue("orders");
    let look = queue.peek().state(MessageState::Blocked).group("g").message_type("t").tag("a", "b").priority(3);
    let page = look.enqueued_until(at).min_failures(2).await.expect("a page");
    let filter = server.last(|came| &came.peeks).filter.expect("a filter");
    let expected = v1::PeekFilter {
        group: "g".into(),
        r#type: "t".into(),
        tags: [("a".to_owned(), "b".to_owned())].into(),
        priority: Some(3),
        enqueued_until: Some(at.into()),
        min_failures: 2,
        key: None,
    };
    assert_eq!(filter, expected);
    let info = &page.messages[0];
    assert_eq!((info.group_position, info.dedup_id.as_str(), info.expires_at), (Some(4), "d", Some(at)));
    assert_eq!(info.retry.and_then(|retry| retry.max_attempts), Some(2));
    assert_eq!(info.dead_letter_queue, "morgue");
    queue.peek().await.expect("a page");
    assert_eq!(server.last(|came| &came.peeks).filter, None);
}

#[tokio::test]
async fn a_message_is_found_by_either_of_its_ids_or_what_came_of_it() {
    let (client, server) = shop().await;
    let Found::Done(outcome) = client.get("1.1.m4.1").await.expect("known") else { panic!("it has been acked") };
    assert_eq!(outcome.output, "42");
    let request = server.last(|came| &came.gets);
    assert_eq!((request.message_id.as_str(), request.namespace.as_str()), ("1.1.m4.1", "shop"));
    let found = client.get(client.queue("orders").dedup("o-1")).await.expect("known");
    assert!(found.outcome().is_some() && found.message().is_none());
    let request = server.last(|came| &came.gets);
    assert_eq!((request.queue.as_str(), request.dedup_id.as_str(), request.message_id.as_str()), ("orders", "o-1", ""));
}

#[tokio::test]
async fn messages_are_cancelled_and_rescheduled_by_either_id() {
    use v1::message_ref::Which;
    let (client, server) = shop().await;
    let orders = client.queue("orders");
    assert_eq!(client.cancel("1.1.m4.1").await.expect("an outcome"), Cancelled::NotFound);
    let messages = ["a", "b", "c"].map(|dedup_id| orders.dedup(dedup_id));
    let batch = client.cancel_batch(messages).await.expect("outcomes");
    assert_eq!(batch.refused(), 1);
    let late = batch.results[1].as_ref().expect_err("too late");
    assert_eq!((&late.reason, late.receive_count()), (&Reason::TooLate, Some(2)));
    assert_eq!(batch.results[2], Ok(Cancelled::Cancelled { message_id: "1.1.m4.1".into() }));
    let request = server.last(|came| &came.cancels);
    let key = v1::DedupRef { queue: "orders".into(), dedup_id: "c".into() };
    assert_eq!((request.namespace.as_str(), request.messages[2].which.clone()), ("shop", Some(Which::Dedup(key))));

    let moved = client.reschedule(orders.dedup("a"), When::After(Duration::from_secs(60))).await.expect("moved");
    let available_at = SystemTime::UNIX_EPOCH + Duration::from_secs(9);
    assert_eq!(moved, Rescheduled { message_id: "1.1.m4.1".into(), available_at });
    let wire = server.last(|came| &came.reschedules).reschedules.remove(0);
    assert_eq!(wire.available, seconds(60).map(v1::reschedule::Available::Delay));
    let both = [(orders.dedup("a"), When::Now), ("1.1.m4.1".into(), When::At(available_at))];
    assert_eq!(client.reschedule_batch(both).await.expect("moved").results.len(), 2);
    assert_eq!(server.last(|came| &came.reschedules).reschedules[0].available, None);
}

#[tokio::test]
async fn a_commit_has_five_kinds_of_parts_together_or_alone() {
    let (client, server) = shop().await;
    let orders = client.queue("orders");
    let commit = || {
        client
            .commit()
            .settle(Settlement::ack_token("t".into()))
            .cancel(orders.dedup("a"))
            .reschedule("1.1.m4.1", When::Now)
            .publish("order-events", "placed")
            .enqueue("mail", NewMessage::new("x"))
    };
    let done = commit().send().await.expect("done");
    assert_eq!((done.settled.len(), done.rescheduled.len()), (1, 1));
    assert_eq!(done.cancelled, [Cancelled::Cancelled { message_id: "1.1.m4.1".into() }]);
    assert_eq!((done.published[0].copies, done.enqueued[0].message_id.as_str()), (2, "1.2.m4.1"));
    assert_eq!(server.last(|came| &came.commits).all_or_nothing, Some(true));

    let done = commit().cancel(orders.dedup("b")).send_each().await.expect("done");
    assert_eq!(done.cancelled[0], Ok(Cancelled::NotFound));
    assert_eq!(done.cancelled[1].as_ref().expect_err("too late").reason, Reason::TooLate);
    assert_eq!(done.enqueued[0].as_ref().expect_err("full").reason, Reason::QueueFull);
    assert_eq!(done.refused(), 2);
    assert_eq!(server.last(|came| &came.commits).all_or_nothing, Some(false));
}

#[tokio::test]
async fn a_fenced_client_has_its_fence_on_each_change() {
    let (client, server) = shop().await;
    let client = client.fenced(Fence::new("relay", 7));
    let orders = client.queue("orders");
    orders.send("x").await.expect("sent");
    let delivery = orders.receive().await.expect("received").deliveries.remove(0);
    client.settle([Settlement::ack(&delivery)]).await.expect("settled");
    client.cancel("1.1.m4.1").await.expect("cancelled");
    client.reschedule("1.1.m4.1", When::Now).await.expect("rescheduled");
    client.topic("news").publish("x").await.expect("published");
    let fence = |note| v1::Fence { namespace: "shop".into(), singleton: "relay".into(), epoch: 7, note };
    let fences = [
        server.last(|came| &came.enqueues).fences,
        server.last(|came| &came.receives).fences,
        server.last(|came| &came.settles).fences,
        server.last(|came| &came.cancels).fences,
        server.last(|came| &came.reschedules).fences,
        server.last(|came| &came.publishes).fences,
    ];
    assert_eq!(fences, [(); 6].map(|()| vec![fence(None)]));
    // One with a note takes the place of the client's.
    let noted = Fence::new("relay", 7).note("row 9");
    client.commit().fence(noted).enqueue("orders", "x").send().await.expect("committed");
    assert_eq!(server.last(|came| &came.commits).fences, [fence(Some("row 9".into()))]);
}

#[tokio::test]
async fn all_that_is_said_of_an_event_goes_out() {
    let (client, server) = shop().await;
    let event = NewEvent::new("x")
        .event_type("order.placed")
        .tag("region", "eu")
        .header("traceparent", "00-1")
        .event_id("e-1")
        .aggregate("order-7", 3);
    let topic = client.topic("order-events");
    assert_eq!(topic.publish(event).await.expect("published").copies, 0);
    let request = server.last(|came| &came.publishes);
    assert_eq!((request.namespace.as_str(), request.topic.as_str()), ("shop", "order-events"));
    let expected = v1::NewEvent {
        body: "x".into(),
        r#type: "order.placed".into(),
        tags: [("region".to_owned(), "eu".to_owned())].into(),
        headers: [("traceparent".to_owned(), "00-1".to_owned())].into(),
        event_id: "e-1".into(),
        aggregate_id: "order-7".into(),
        version: 3,
        ..Default::default()
    };
    assert_eq!(request.events, [expected]);
    let batch = topic.publish_batch(["a", "b"]).await.expect("published");
    let copies: Vec<_> = batch.results.into_iter().map(|result| result.expect("published").copies).collect();
    assert_eq!(copies, [0, 1]);
}

#[tokio::test]
async fn topics_are_created_subscribed_to_shown_and_listed() {
    let (client, server) = shop().await;
    let admin = client.admin();
    assert!(!admin.create_topic("order-events", None).await.expect("known"));
    assert!(admin.create_topic("prices", Some(Duration::from_secs(60))).await.expect("created"));
    let filter = EventFilter::default().event_type("order.placed").tag_prefix("region", "eu-").tag("tier", "gold");
    assert!(admin.subscribe("order-events", "mail", filter, OnFull::Refuse).await.expect("subscribed"));
    let request = server.last(|came| &came.subscribes);
    assert_eq!((request.queue.as_str(), request.on_full()), ("mail", v1::OnFull::Refuse));
    let filter = request.filter.expect("a filter");
    assert_eq!((filter.types[0].as_str(), filter.tags[0].prefixes[0].as_str()), ("order.placed", "eu-"));
    assert_eq!((filter.tags[1].tag.as_str(), filter.tags[1].any_of[0].as_str()), ("tier", "gold"));

    let info = admin.topic("order-events").await.expect("shown");
    let subscriptions = &info.subscriptions;
    assert_eq!((info.name.as_str(), info.dedup_window), ("order-events", Duration::from_secs(60)));
    assert_eq!((subscriptions[0].queue.as_str(), subscriptions[0].on_full), ("mail", OnFull::Shed));
    assert_eq!(subscriptions[0].filter, EventFilter::default().tag("region", "eu"));
    let names: Vec<_> = admin.topics().await.expect("listed").into_iter().map(|info| info.name).collect();
    assert_eq!(names, ["a", "b"]);
    admin.unsubscribe("order-events", "mail").await.expect("ended");
    assert_eq!(admin.delete_topic("order-events").await.expect("deleted"), 1);
}

#[tokio::test]
async fn namespaces_are_set_shown_listed_and_deleted() {
    let (client, server) = shop().await;
    let admin = client.admin();
    let defaults =
        QueueConfig::default().ttl(Duration::from_secs(60)).on_expired(OnExpired::DeadLetter).expected_rate(2.5);
    admin.set_namespace("lab", defaults, false).await.expect("set");
    let request = server.last(|came| &came.namespaces);
    assert_eq!((request.namespace.as_str(), request.auto_create), ("lab", Some(false)));
    let wire = request.defaults.expect("defaults");
    assert_eq!((wire.ttl, wire.on_expired(), wire.expected_rate), (seconds(60), v1::OnExpired::DeadLetter, Some(2.5)));
    let info = admin.namespace("lab").await.expect("shown");
    assert_eq!((info.name.as_str(), info.configured, info.auto_create), ("lab", false, true));
    let names: Vec<_> = admin.namespaces().await.expect("listed").into_iter().map(|info| info.name).collect();
    assert_eq!(names, ["lab", "shop"]);
    let error = admin.delete_namespace("shop").await.expect_err("not there");
    assert_eq!(error.reason(), Some(&Reason::NamespaceNotFound));
}

#[tokio::test]
async fn a_search_goes_on_after_a_page() {
    let (client, server) = shop().await;
    let page = client.admin().find("9001").page_size(5).await.expect("found");
    let message = &page.messages[0];
    assert_eq!((message.queue.as_str(), message.state), ("orders.dlq", Some(MessageState::Ready)));
    assert_eq!(message.dead_letter.as_ref().map(|dead| dead.code.as_str()), Some("BAD"));
    assert_eq!((&page.finished[0].state, page.finished[0].finished_at), (&First::Expired, None));
    let next = page.next.expect("there is more");
    assert_eq!(client.admin().find("9001").after(next).await.expect("found").next, None);
    let asked = server.last(|came| &came.finds);
    assert_eq!((asked.namespace.as_str(), asked.text.as_str(), asked.page_token.as_str()), ("shop", "9001", "next"));
}

#[tokio::test]
async fn schedules_are_put_shown_listed_and_triggered() {
    let (client, server) = shop().await;
    let nightly = client.schedule("nightly");
    let minute = SystemTime::UNIX_EPOCH + Duration::from_secs(60);
    let put = nightly.put("30 2 * * *").time_zone("Europe/Berlin").overlap(Overlap::Allow).catch_up(3).end(minute);
    let put = put.enqueue("reports", "daily").await.expect("stored");
    assert_eq!((put.created, put.next_runs), (true, vec![minute]));
    let request = server.last(|came| &came.schedules);
    assert_eq!((request.namespace.as_str(), request.schedule.as_str()), ("shop", "nightly"));
    let settings = request.settings.expect("settings");
    assert_eq!((settings.overlap(), settings.catch_up, settings.start), (v1::Overlap::Allow, Some(3), None));

    let info = nightly.get(1).await.expect("shown");
    assert_eq!((info.expression.as_str(), info.time_zone.as_str()), ("30 2 * * *", "Europe/Berlin"));
    assert_eq!((info.overlap, info.catch_up, info.end), (Overlap::Allow, 3, Some(minute)));
    let message = NewMessage::new("daily");
    assert_eq!(info.target, Some(ScheduleTarget::Enqueue { queue: "reports".to_owned(), message }));
    assert_eq!((info.runs[0].outcome, info.runs[0].message_id.as_deref()), (RunOutcome::Unfinished, Some("1.1.m4.1")));
    let names: Vec<_> = client.schedules().await.expect("listed").into_iter().map(|info| info.name).collect();
    assert_eq!(names, ["a", "b"]);

    let event = NewEvent::new("look").aggregate("shop-9", 0);
    nightly.put("@hourly").publish("prices", event.clone()).await.expect("stored");
    let target = nightly.get(1).await.expect("shown").target;
    assert_eq!(target, Some(ScheduleTarget::Publish { topic: "prices".to_owned(), event }));
    let count = ScheduledSaga::json("count-stock", &["espresso"]).expect("JSON");
    nightly.put("@hourly").start_saga(count.clone()).await.expect("stored");
    assert_eq!(nightly.get(1).await.expect("shown").target, Some(ScheduleTarget::Saga(count)));

    let refused = nightly.trigger().await.expect_err("an unfinished run");
    assert_eq!(refused.reason(), Some(&Reason::RunUnfinished));
    nightly.pause(Pause { reason: "holidays".to_owned(), ..Pause::default() }).await.expect("paused");
    nightly.resume().await.expect("resumed");
    nightly.delete().await.expect("deleted");
    assert_eq!(client.preview_schedule("@daily", "UTC", 3).await.expect("times").len(), 3);
}
