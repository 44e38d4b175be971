//! Singletons over gRPC: their holders, those who wait and watch, and the fences of all other requests.

use std::time::Duration;

use bytes::Bytes;
use ticketrail_proto::v1;
use ticketrail_proto::v1::commit_service_client::CommitServiceClient;
use ticketrail_proto::v1::saga_service_client::SagaServiceClient;
use ticketrail_proto::v1::singleton_service_client::SingletonServiceClient;
use ticketrail_proto::v1::topic_service_client::TopicServiceClient;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::harness::*;

async fn singletons(server: &Server) -> SingletonServiceClient<Channel> {
    SingletonServiceClient::new(server.channel().await)
}

fn seconds(seconds: i64) -> Option<prost_types::Duration> {
    Some(prost_types::Duration { seconds, nanos: 0 })
}

fn relay(holder: &str, ttl: i64, wait: i64) -> v1::AcquireSingletonRequest {
    v1::AcquireSingletonRequest {
        singleton: "relay".into(),
        holder: holder.into(),
        ttl: seconds(ttl),
        wait: seconds(wait),
        ..Default::default()
    }
}

fn release(epoch: u64, reason: &str) -> v1::ReleaseSingletonRequest {
    v1::ReleaseSingletonRequest { singleton: "relay".into(), epoch, reason: reason.into(), ..Default::default() }
}

fn fence(epoch: u64) -> Vec<v1::Fence> {
    vec![v1::Fence { singleton: "relay".into(), epoch, ..Default::default() }]
}

async fn acquire(client: &mut SingletonServiceClient<Channel>, holder: &str) -> v1::AcquireSingletonResponse {
    client.acquire_singleton(relay(holder, 60, 15)).await.expect("a lease").into_inner()
}

fn id(seq: u64) -> Option<v1::RequestId> {
    Some(v1::RequestId { seq, seen_below: 1, ..Default::default() })
}

/// What each request that can be fenced is told under this epoch. `None`: its fence holds. `known` is a lease token in case the
/// receive gets none.
async fn told(server: &Server, epoch: u64, known: &Bytes) -> Vec<(&'static str, Option<String>)> {
    let channel = server.channel().await;
    let (mut queues, fences) = (server.queues().await, fence(epoch));
    let mut sagas = SagaServiceClient::new(channel.clone());
    let reason = |status: &Status| code_and_reason(status).1;
    let mut told = Vec::new();
    // Any other answer comes after the fences.
    let mut note = |name, answer: Option<Status>| {
        told.push((name, answer.map(|status| reason(&status)).filter(|reason| reason == "SINGLETON_LOST")));
    };
    let enqueue = v1::EnqueueRequest { fences: fences.clone(), ..enqueue("orders", vec![message("a")]) };
    note("enqueue", queues.enqueue(enqueue).await.err());
    let receive = v1::ReceiveRequest { fences: fences.clone(), ..receive("orders", 1, Duration::from_secs(60)) };
    let received = queues.receive(receive).await;
    let token = received.as_ref().map(|response| response.get_ref().deliveries[0].lease_token.clone());
    let lease_token = token.unwrap_or_else(|_| known.clone());
    note("receive", received.err());
    let extensions = vec![v1::Extension { lease_token: lease_token.clone(), lease: None, ..Default::default() }];
    let extend = v1::ExtendRequest { extensions, fences: fences.clone(), ..Default::default() };
    note("extend", queues.extend(extend.clone()).await.err());
    let verdict = Some(v1::settlement::Verdict::Ack(v1::Ack::default()));
    let settlements = vec![v1::Settlement { lease_token, verdict }];
    let settle = v1::SettleRequest { settlements, fences: fences.clone(), ..Default::default() };
    note("settle", queues.settle(settle.clone()).await.err());
    let dedup = v1::DedupRef { queue: "orders".into(), dedup_id: "a".into() };
    let target = v1::MessageRef { which: Some(v1::message_ref::Which::Dedup(dedup)) };
    let cancel = v1::CancelRequest { messages: vec![target.clone()], fences: fences.clone(), ..Default::default() };
    note("cancel", queues.cancel(cancel).await.err());
    let reschedules = vec![v1::Reschedule { message: Some(target.clone()), available: None }];
    let reschedule = v1::RescheduleRequest { reschedules, fences: fences.clone(), ..Default::default() };
    note("reschedule", queues.reschedule(reschedule).await.err());
    let commit = v1::CommitRequest { cancel: vec![target], fences: fences.clone(), ..Default::default() };
    note("commit", CommitServiceClient::new(channel.clone()).commit(commit).await.err());
    let events = vec![v1::NewEvent { body: "a".into(), ..Default::default() }];
    let publish = v1::PublishRequest { topic: "news".into(), events, fences: fences.clone(), ..Default::default() };
    note("publish", TopicServiceClient::new(channel).publish(publish).await.err());
    let saga = Some(v1::SagaKey { namespace: String::new(), definition: "order".into(), id: "o-1".into() });
    let start = v1::StartSagaRequest { saga: saga.clone(), fences: fences.clone(), ..Default::default() };
    note("start saga", sagas.start_saga(start).await.err());
    let (step, outcome) = ("pay".to_owned(), Some(v1::complete_step_request::Outcome::Output("".into())));
    let complete = v1::CompleteStepRequest {
        saga: saga.clone(),
        step: step.clone(),
        outcome,
        fences: fences.clone(),
        ..Default::default()
    };
    note("complete step", sagas.complete_step(complete).await.err());
    let retry = v1::RetryStepRequest { saga: saga.clone(), step, fences: fences.clone(), ..Default::default() };
    note("retry step", sagas.retry_step(retry).await.err());
    let cancel = v1::CancelSagaRequest { saga, fences: fences.clone(), ..Default::default() };
    note("cancel saga", sagas.cancel_saga(cancel).await.err());

    let lost =
        |error: Option<v1::ItemError>| error.map(|error| error.reason).filter(|reason| reason == "SINGLETON_LOST");
    let produce = v1::ProduceRequest {
        request_id: id(1),
        queue: "orders".into(),
        messages: vec![message("b")],
        fences: fences.clone(),
        ..Default::default()
    };
    let mut answers = queues.produce(tokio_stream::iter([produce])).await.expect("a stream").into_inner();
    let answer = answers.message().await.expect("no error").expect("an answer");
    let error = match answer.outcome {
        Some(v1::produce_response::Outcome::Error(error)) => Some(error),
        _ => None,
    };
    told.push(("produce", lost(error)));
    let start = v1::ConsumeStart { queue: "orders".into(), fences, ..Default::default() };
    let consume = [
        v1::ConsumeRequest { start: Some(start), ..Default::default() },
        v1::ConsumeRequest { settle: Some(v1::SettleRequest { request_id: id(2), ..settle }), ..Default::default() },
        v1::ConsumeRequest { extend: Some(v1::ExtendRequest { request_id: id(3), ..extend }), ..Default::default() },
    ];
    let mut answers = queues.consume(tokio_stream::iter(consume)).await.expect("a stream").into_inner();
    let mut parts = Vec::new();
    while let Some(response) = answers.message().await.expect("no error") {
        parts.push(match response.part {
            Some(v1::consume_response::Part::Settled(v1::Settled { outcome, .. })) => {
                let error = if let Some(v1::settled::Outcome::Error(error)) = outcome { Some(error) } else { None };
                ("settle on a stream", lost(error))
            }
            Some(v1::consume_response::Part::Extended(v1::LeasesExtended { outcome, .. })) => {
                let error =
                    if let Some(v1::leases_extended::Outcome::Error(error)) = outcome { Some(error) } else { None };
                ("extend on a stream", lost(error))
            }
            other => panic!("expected the results of a settle and an extend, but got {other:?}"),
        });
    }
    parts.sort();
    told.extend(parts);
    told
}

#[tokio::test]
async fn a_fence_covers_every_request_that_changes_data() {
    let server = Server::start().await;
    let mut client = singletons(&server).await;
    let first = acquire(&mut client, "ann").await.epoch;
    let under_first = told(&server, first, &Bytes::new()).await;
    assert_eq!(under_first.len(), 15);
    assert!(under_first.iter().all(|(_, lost)| lost.is_none()), "{under_first:?}");

    // Of the two messages of the first holder, one is acked.
    let mut queues = server.queues().await;
    let held = take(&mut queues, "orders", 10).await.remove(0);
    client.release_singleton(release(first, "")).await.expect("released");
    let second = acquire(&mut client, "bob").await.epoch;
    assert!(second > first);
    let late = told(&server, first, &held.lease_token).await;
    assert!(late.iter().all(|(_, lost)| lost.is_some()), "{late:?}");
    // Nothing was added, and the message is not settled.
    assert_eq!(glance(&mut queues, "orders", 10).await.len(), 0);
    let settled = settle(&mut queues, vec![ack(&held)]).await;
    assert!(matches!(settled[..], [v1::settle_result::Outcome::Acked(_)]), "{settled:?}");

    let start = v1::ConsumeStart { queue: "orders".into(), fences: fence(first), ..Default::default() };
    let consume = v1::ConsumeRequest { start: Some(start), add_credits: 1, ..Default::default() };
    let requests = tokio_stream::StreamExt::chain(tokio_stream::iter([consume]), tokio_stream::pending());
    let mut answers = server.queues().await.consume(requests).await.expect("a stream").into_inner();
    let (code, reason, data) = why(&answers.message().await.expect_err("a lost fence"));
    assert_eq!((code, reason.as_str()), (Code::FailedPrecondition, "SINGLETON_LOST"));
    assert!(data.contains(&("current_epoch".into(), second.to_string())), "{data:?}");
    drop(answers);
    server.stop().await;
}

#[tokio::test]
async fn the_next_holder_waits_and_gets_the_note() {
    let server = Server::start().await;
    let mut client = singletons(&server).await;
    let first = acquire(&mut client, "ann").await;
    assert_eq!((&first.note[..], first.lease_remaining), (&b""[..], seconds(60)));
    let refused = client.acquire_singleton(relay("ann", 60, 0)).await.expect_err("a holder");
    let (code, reason, data) = why(&refused);
    assert_eq!((code, reason.as_str()), (Code::FailedPrecondition, "SINGLETON_HELD"));
    assert!(data.contains(&("holder".into(), "ann".into())), "{data:?}");

    let mut next = client.clone();
    let next = tokio::spawn(async move { acquire(&mut next, "bob").await });
    let mut fences = fence(first.epoch);
    fences[0].note = Some("up to 7".into());
    let enqueue = v1::EnqueueRequest { fences, ..enqueue("orders", vec![message("a")]) };
    server.queues().await.enqueue(enqueue).await.expect("enqueued");
    client.release_singleton(release(first.epoch, "")).await.expect("released");
    let next = next.await.expect("no panic");
    assert_eq!((next.epoch, &next.note[..]), (first.epoch + 1, &b"up to 7"[..]));
    server.stop().await;
}

#[tokio::test]
async fn a_repeated_acquire_gets_its_epoch_again() {
    let server = Server::start().await;
    let mut client = singletons(&server).await;
    let named = |repeat| v1::AcquireSingletonRequest {
        request_id: Some(v1::RequestId { token: vec![7; 16].into(), repeat, ..Default::default() }),
        ..relay("ann", 60, 0)
    };
    let first = client.acquire_singleton(named(false)).await.expect("a lease").into_inner();
    let again = client.acquire_singleton(named(true)).await.expect("the same lease").into_inner();
    assert_eq!(again.epoch, first.epoch);
    assert!(again.position.expect("a position").replayed);
    server.stop().await;
}

#[tokio::test]
async fn a_client_that_hangs_up_before_its_answer_is_sent_is_no_holder() {
    let server = Server::start().await;
    let mut client = singletons(&server).await;
    // This client has no room for any answer.
    let endpoint = Channel::from_shared(format!("http://{}", server.address)).expect("an address");
    let full = endpoint.initial_stream_window_size(0).connect().await.expect("a connection");
    let mut ann = SingletonServiceClient::new(full);
    let ann = tokio::spawn(async move { acquire(&mut ann, "ann").await });
    let show = || v1::GetSingletonRequest { singleton: "relay".into(), ..Default::default() };
    until_some("ann has it", async || client.get_singleton(show()).await.ok()).await;
    ann.abort();
    // The lease would last for a minute, and this waits for 15 seconds.
    assert_eq!(acquire(&mut client, "bob").await.epoch, 2);
    server.stop().await;
}

#[tokio::test]
async fn an_operator_takes_a_singleton_from_its_holder() {
    let server = Server::start().await;
    let mut client = singletons(&server).await;
    let epoch = acquire(&mut client, "ann").await.epoch;
    let refused = client.release_singleton(release(0, "")).await.expect_err("no reason");
    assert_eq!(why(&refused).2, [("field".to_owned(), "reason".to_owned())]);
    client.release_singleton(release(0, "it hangs")).await.expect("released");
    let renew = v1::RenewSingletonRequest { singleton: "relay".into(), epoch, ..Default::default() };
    let lost = client.renew_singleton(renew).await.expect_err("a lost singleton");
    assert_eq!(code_and_reason(&lost), (Code::FailedPrecondition, "SINGLETON_LOST".into()));

    let page = client.list_singletons(v1::ListSingletonsRequest::default()).await.expect("a page").into_inner();
    let [info] = &page.singletons[..] else { panic!("expected one singleton, but got {page:?}") };
    assert_eq!((info.name.as_str(), info.epoch, info.lease_remaining), ("relay", epoch, None));
    let forget = v1::ReleaseSingletonRequest { forget: true, ..release(0, "gone for good") };
    client.release_singleton(forget).await.expect("forgotten");
    let show = v1::GetSingletonRequest { singleton: "relay".into(), ..Default::default() };
    let gone = client.get_singleton(show).await.expect_err("no singleton");
    assert_eq!(code_and_reason(&gone), (Code::NotFound, "SINGLETON_NOT_FOUND".into()));
    assert!(acquire(&mut client, "bob").await.epoch > epoch);
    server.stop().await;
}

/// The epoch, and whether anyone holds it.
async fn seen(changes: &mut Streaming<v1::WatchSingletonResponse>) -> (u64, bool) {
    let change = changes.message().await.expect("no error").expect("a change");
    let info = change.singleton.expect("a singleton");
    assert_eq!(info.name, "relay");
    (info.epoch, info.lease_remaining.is_some())
}

#[tokio::test]
async fn a_watcher_is_told_of_each_holder_and_of_the_end_of_a_lease() {
    let server = Server::start().await;
    let mut client = singletons(&server).await;
    let watch = v1::WatchSingletonRequest { singleton: "relay".into(), ..Default::default() };
    let mut changes = client.watch_singleton(watch).await.expect("a stream").into_inner();
    assert_eq!(seen(&mut changes).await, (0, false));
    let first = client.acquire_singleton(relay("ann", 1, 0)).await.expect("a lease").into_inner().epoch;
    assert_eq!(seen(&mut changes).await, (first, true));
    // This lease is not renewed.
    assert_eq!(seen(&mut changes).await, (first, false));
    let second = acquire(&mut client, "bob").await.epoch;
    assert_eq!(seen(&mut changes).await, (second, true));
    let stopping = server.begin_stop();
    let ended = changes.message().await.expect_err("the end");
    assert_eq!(code_and_reason(&ended), (Code::Unavailable, "DRAINING".into()));
    stopping.wait().await;
}
