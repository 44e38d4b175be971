//! `QueuesUpstream`: many requests to send, answered as they are done.

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use ticketrail_core::limits;
use ticketrail_proto::kubemq::{QueuesUpstreamRequest, QueuesUpstreamResponse};
use tokio::sync::mpsc::Sender;
use tonic::Status;

use super::work::{TIMEOUT, Work};
use crate::status::Refusal;
use crate::transport::Requests;

/// Serves a stream until the client has ended it and everything is answered.
pub(super) async fn serve(
    work: Work,
    mut incoming: Requests<QueuesUpstreamRequest>,
    answers: Sender<Result<QueuesUpstreamResponse, Status>>,
) {
    let mut closing = work.queue.closing();
    let mut sending: FuturesUnordered<BoxFuture<'static, QueuesUpstreamResponse>> = FuturesUnordered::new();
    let (mut reads, mut error) = (true, None);
    while reads || !sending.is_empty() {
        tokio::select! {
            biased;
            Some(answer) = sending.next(), if !sending.is_empty() => {
                // A client that has gone wanted its messages to be sent all the same.
                let _ = answers.send(Ok(answer)).await;
            }
            request = incoming.next(), if reads && sending.len() < limits::STREAM_REQUESTS => match request {
                Ok(Some((request, in_progress))) => {
                    sending.push(Box::pin(in_progress.during(send(work.clone(), request))));
                }
                Ok(None) => reads = false,
                Err(status) => (reads, error) = (false, Some(status)),
            },
            // The requests that were read are still answered.
            () = closing.closed(), if reads => (reads, error) = (false, Some(Refusal::draining().into())),
        }
    }
    if let Some(error) = error {
        // After an orderly end, SDKs would open the next stream on this connection at once, and lose a request with each.
        let _ = answers.send(Err(error)).await;
    }
}

async fn send(work: Work, request: QueuesUpstreamRequest) -> QueuesUpstreamResponse {
    let QueuesUpstreamRequest { request_id: ref_request_id, messages } = request;
    if messages.is_empty() {
        let error = "no messages to send".to_owned();
        return QueuesUpstreamResponse { ref_request_id, results: Vec::new(), is_error: true, error };
    }
    let results = work.send(messages, TIMEOUT).await;
    QueuesUpstreamResponse { ref_request_id, results, is_error: false, error: String::new() }
}
