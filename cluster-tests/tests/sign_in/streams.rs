//! Streams and workers whose tokens expire.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, stream};
use ticketrail_client::Client;
use ticketrail_poll::{DEADLINE, pass_async, until_async};
use ticketrail_proto::v1;
use ticketrail_proto::v1::queue_service_client::QueueServiceClient;
use ticketrail_proto::v1::singleton_service_client::SingletonServiceClient;
use tokio::time::timeout;
use tonic::{Code, Request, Streaming};

use crate::scene::{FIXED, Running, Scene};

/// How long the tokens of these tests last. A call must begin within it, also on a busy machine.
const SECONDS: i32 = 8;

pub(crate) fn with<T>(token: &str, message: T) -> anyhow::Result<Request<T>> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse()?);
    Ok(request)
}

/// Reads one answer, and expects the end of the token next.
async fn expires<T>(mut answers: Streaming<T>) -> anyhow::Result<()> {
    answers.message().await?.context("expected an answer")?;
    let end = timeout(DEADLINE, answers.message()).await?.err().context("expected an error")?;
    ensure!(end.code() == Code::Unauthenticated && end.message().contains("has expired"), "{end:?}");
    Ok(())
}

#[tokio::test]
#[ignore = "needs Node.js"]
async fn idle_streams_and_a_long_poll_end_when_their_token_does() -> anyhow::Result<()> {
    let scene = Scene::start()?;
    let mut queues = QueueServiceClient::connect(scene.address()).await?;
    let mut singletons = SingletonServiceClient::connect(scene.address()).await?;
    let token = scene.token(SECONDS)?;
    let send = v1::ProduceRequest {
        request_id: Some(v1::RequestId { seq: 1, ..Default::default() }),
        queue: "orders".to_owned(),
        messages: vec![v1::NewMessage { body: "espresso".into(), ..Default::default() }],
        ..Default::default()
    };
    let produced = queues.produce(with(&token, stream::iter([send]).chain(stream::pending()))?).await?;
    let watch = v1::WatchSingletonRequest { singleton: "relay".to_owned(), ..Default::default() };
    let watched = singletons.watch_singleton(with(&token, watch)?).await?;
    let wait = Some(prost_types::Duration { seconds: 60, nanos: 0 });
    let poll = with(&token, v1::ReceiveRequest { queue: "empty".to_owned(), wait, ..Default::default() })?;
    let polled = timeout(DEADLINE, queues.receive(poll)).await?;
    ensure!(
        polled.as_ref().is_err_and(|end| end.code() == Code::Unauthenticated && end.message().contains("has expired")),
        "{polled:?}"
    );
    expires(produced.into_inner()).await?;
    expires(watched.into_inner()).await
}

/// As with a projected token of Kubernetes, whose file is replaced before it expires.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Node.js"]
async fn a_producer_and_a_worker_outlive_their_tokens_and_lose_nothing() -> anyhow::Result<()> {
    let scene = Scene::start()?;
    let renew = || scene.replace("token", &scene.token(SECONDS)?);
    renew()?;
    let mut work = scene.command("work orders")?;
    let mut worker = Running(work.arg("--token-file").arg(scene.path("token")).args(["--exec", "true"]).spawn()?);
    let client = Client::builder().addresses([scene.address()]).token_file(scene.path("token")).connect()?;
    let (producer, first, mut sent) = (client.queue("orders").producer(), scene.token_of("idle", 2 * SECONDS)?, 0);
    while scene.rail(&first, "queue ls").is_ok() {
        renew()?;
        producer.send("espresso").await?.await?;
        sent += 1;
        pass_async(Duration::from_millis(200)).await;
    }
    producer.close().await?;
    let admin = Client::builder().addresses([scene.address()]).token(FIXED).connect()?.admin();
    until_async("all is done", async || {
        renew().expect("a token");
        admin.queue("orders").await.is_ok_and(|queue| (queue.stats.enqueued, queue.stats.acked) == (sent, sent))
    })
    .await;
    ensure!(worker.0.try_wait()?.is_none(), "expected the worker to go on");
    Ok(())
}
