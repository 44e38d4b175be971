//! What a hand-written client might do. Each of these lacks one safeguard of the SDK, so some cases must fail with it.

use std::time::Duration;

use anyhow::{Context as _, bail};
use serde_json::{Value, json};
use ticketrail_client::{Client, Error, Queue, Task, TaskError};
use ticketrail_proto::v1;
use ticketrail_proto::v1::queue_service_client::QueueServiceClient;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};

use crate::calls::new_message;
use crate::handler::{Body, Caller, handle};
use crate::protocol::{Connect, Participate, Send, Work};
use crate::workers::{follow_scripts, in_background, leased_for};

/// How often a send is tried, for how long each time, and the pause between.
const ATTEMPTS: usize = 30;
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);

/// The safeguard that the driver does without.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Without {
    RequestIds,
    LeaseExtension,
    Contract,
}

impl Without {
    pub(crate) fn from_arguments(arguments: impl Iterator<Item = String>) -> anyhow::Result<Option<Self>> {
        let arguments: Vec<_> = arguments.collect();
        Ok(match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            [] => None,
            ["--without", "request-ids"] => Some(Self::RequestIds),
            ["--without", "lease-extension"] => Some(Self::LeaseExtension),
            ["--without", "contract"] => Some(Self::Contract),
            _ => bail!("expected --without request-ids, lease-extension or contract, but got {}", arguments.join(" ")),
        })
    }
}

/// Sends through the generated stub, and retries without a request id.
pub(crate) async fn send(connect: &Connect, send: Send) -> anyhow::Result<Value> {
    let request = v1::EnqueueRequest {
        namespace: connect.namespace.clone(),
        queue: send.queue,
        messages: vec![new_message(send.message)?.into_proto()],
        ..Default::default()
    };
    let mut last = anyhow::anyhow!("expected an address, but there is none");
    for address in connect.addresses.iter().cycle().take(ATTEMPTS) {
        match enqueue(connect, address, request.clone()).await {
            Ok(enqueued) => return Ok(json!({ "id": enqueued.message_id, "duplicate": enqueued.duplicate })),
            Err(error) => last = error,
        }
        ticketrail_poll::pass_async(PAUSE).await;
    }
    Err(last)
}

async fn enqueue(connect: &Connect, address: &str, request: v1::EnqueueRequest) -> anyhow::Result<v1::Enqueued> {
    let mut endpoint = Endpoint::from_shared(address.to_owned())?.timeout(ATTEMPT_TIMEOUT);
    if let Some(file) = &connect.ca_file {
        let authority = Certificate::from_pem(std::fs::read(file)?);
        endpoint = endpoint.tls_config(ClientTlsConfig::new().ca_certificate(authority))?;
    }
    let mut request = tonic::Request::new(request);
    if let Some(token) = &connect.token {
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse()?);
    }
    let mut response = QueueServiceClient::new(endpoint.connect().await?).enqueue(request).await?.into_inner();
    match response.results.pop().and_then(|result| result.outcome) {
        Some(v1::enqueue_result::Outcome::Enqueued(enqueued)) => Ok(enqueued),
        other => bail!("expected the message to be enqueued, but got {other:?}"),
    }
}

/// Receives, handles and acks in a loop, and never extends a lease.
pub(crate) async fn work(client: &Client, work: Work) -> anyhow::Result<Value> {
    let (client, queue) = (client.clone(), client.queue(work.queue));
    let lease = work.lease_ms.map(Duration::from_millis);
    in_background(|stop| async move {
        tokio::select! {
            () = stop => Ok(()),
            failed = one_after_the_other(&client, &queue, lease) => failed,
        }
    })
    .await
}

async fn one_after_the_other(client: &Client, queue: &Queue, lease: Option<Duration>) -> Result<(), Error> {
    loop {
        let receive = lease.into_iter().fold(queue.receive(), |receive, lease| receive.lease(lease));
        for delivery in receive.await?.deliveries {
            let task = Task {
                message: delivery.message.clone(),
                receive_count: delivery.receive_count,
                failures: delivery.failures,
                saga: delivery.saga.clone(),
            };
            let handled: Result<_, TaskError> =
                async { handle(client, Body::of(&task)?, &task, Caller::Loop).await }.await;
            let settling = match handled {
                Ok(_) => delivery.ack(),
                Err(error) => delivery.retry("ERROR", error.to_string(), None),
            };
            if let Err(error) = settling.await {
                eprintln!("not settled: {error}");
            }
        }
    }
}

/// Works on steps and undos with a plain worker, which has no inbox.
pub(crate) async fn participate(client: &Client, part: Participate) -> anyhow::Result<Value> {
    let mut queues = part.steps.into_iter().chain(part.undos);
    let first = queues.next().context("expected a step or an undo, but there is none")?;
    let worker = queues.fold(client.queue(first).worker(), |worker, queue| worker.also(queue));
    follow_scripts(client, leased_for(worker, part.lease_ms)).await
}
