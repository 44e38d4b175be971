//! The gRPC methods of the server.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use ticketrail_proto::v1;
use ticketrail_proto::v1::commit_service_server::CommitService;
use ticketrail_proto::v1::queue_service_server::QueueService;
use ticketrail_proto::v1::settlement::Verdict;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_types::{ErrorDetails, StatusExt as _};

use super::{Server, State};

type Answers<T> = ReceiverStream<Result<T, Status>>;

#[tonic::async_trait]
impl QueueService for Server {
    type ProduceStream = Answers<v1::ProduceResponse>;

    async fn produce(
        &self,
        request: Request<Streaming<v1::ProduceRequest>>,
    ) -> Result<Response<Self::ProduceStream>, Status> {
        let mut requests = request.into_inner();
        let (answers, answered) = mpsc::channel(64);
        let server = self.clone();
        server.lock().streams += 1;
        tokio::spawn(async move {
            while let Ok(Some(request)) = requests.message().await {
                if answers.send(Ok(server.produce_one(request))).await.is_err() {
                    return;
                }
            }
        });
        Ok(self.answer(ReceiverStream::new(answered)))
    }

    type ConsumeStream = Answers<v1::ConsumeResponse>;

    async fn consume(
        &self,
        request: Request<Streaming<v1::ConsumeRequest>>,
    ) -> Result<Response<Self::ConsumeStream>, Status> {
        let mut requests = request.into_inner();
        let (answers, answered) = mpsc::channel(64);
        let server = self.clone();
        server.lock().streams += 1;
        let serving = async move {
            use v1::consume_response::Part;
            let say = async |part| answers.send(Ok(v1::ConsumeResponse { part: Some(part) })).await.is_ok();
            let refuse = server.lock().refuse.clone();
            if let Some(status) = refuse {
                let _ = answers.send(Err(status)).await;
                return;
            }
            let (mut credits, mut stamp) = (0, 0);
            // Leases end by themselves.
            let mut tick = tokio::time::interval(Duration::from_millis(20));
            loop {
                let changed = server.changed.notified();
                if let Some(deliveries) = server.lease(credits, stamp) {
                    credits -= deliveries.deliveries.len();
                    if !say(Part::Deliveries(deliveries)).await {
                        return;
                    }
                }
                tokio::select! {
                    request = requests.message() => {
                        let Ok(Some(request)) = request else { return };
                        credits += request.add_credits as usize;
                        stamp = stamp.max(request.stamp);
                        if let Some(settle) = request.settle && !say(Part::Settled(server.settle(settle))).await {
                            return;
                        }
                        if let Some(extend) = request.extend && !say(Part::Extended(server.extend(extend))).await {
                            return;
                        }
                        if request.drain {
                            credits = 0;
                            if !say(Part::Drained(v1::Drained {})).await {
                                return;
                            }
                        }
                    }
                    () = changed => {}
                    _ = tick.tick() => {}
                    () = answers.closed() => return,
                }
            }
        };
        let server = self.clone();
        tokio::spawn(async move {
            serving.await;
            server.lock().closed += 1;
        });
        Ok(self.answer(ReceiverStream::new(answered)))
    }

    async fn close_session(
        &self,
        _: Request<v1::CloseSessionRequest>,
    ) -> Result<Response<v1::CloseSessionResponse>, Status> {
        Ok(self.answer(v1::CloseSessionResponse::default()))
    }

    async fn open_session(
        &self,
        _: Request<v1::OpenSessionRequest>,
    ) -> Result<Response<v1::OpenSessionResponse>, Status> {
        let session = {
            let mut inner = self.lock();
            inner.sessions += 1;
            inner.sessions
        };
        Ok(self.answer(v1::OpenSessionResponse { session_id: session, window: 1_024, ..Default::default() }))
    }

    async fn enqueue(&self, request: Request<v1::EnqueueRequest>) -> Result<Response<v1::EnqueueResponse>, Status> {
        use v1::enqueue_result::Outcome;
        let mut results = Vec::new();
        for message in request.into_inner().messages {
            let sequence = self.lock().put(message.body);
            let message_id = format!("1.1.m4.{sequence}");
            let outcome = Outcome::Enqueued(v1::Enqueued { message_id, sequence, ..Default::default() });
            results.push(v1::EnqueueResult { outcome: Some(outcome) });
        }
        Ok(self.answer(v1::EnqueueResponse { position: None, results }))
    }

    async fn receive(&self, request: Request<v1::ReceiveRequest>) -> Result<Response<v1::ReceiveResponse>, Status> {
        let request = request.into_inner();
        let (begun, wait) = (Instant::now(), request.wait.and_then(|wait| wait.try_into().ok()).expect("a wait"));
        // Leases end by themselves.
        let mut tick = tokio::time::interval(Duration::from_millis(20));
        loop {
            let (changed, waited) = (self.changed.notified(), begun.elapsed());
            self.lock().refuse.clone().map_or(Ok(()), Err)?;
            if let Some(deliveries) = self.look(&request) {
                let loss = self.lock().lose_deliveries.take();
                let response = v1::ReceiveResponse { deliveries, waited: waited.try_into().ok(), ..Default::default() };
                return self.answer_unless(loss, response).await;
            }
            if waited >= wait {
                return Ok(self.answer(v1::ReceiveResponse::default()));
            }
            tokio::select! {
                () = changed => {}
                _ = tick.tick() => {}
            }
        }
    }

    async fn settle(&self, request: Request<v1::SettleRequest>) -> Result<Response<v1::SettleResponse>, Status> {
        self.swallow(|inner| &mut inner.swallow_settles).await;
        let request = request.into_inner();
        self.lock().batches.push(request.settlements.len());
        let is_bad = |part: &v1::Settlement| match &part.verdict {
            Some(Verdict::Retry(retry)) => retry.text.len() > 512,
            other => matches!(other, Some(Verdict::Reject(reject)) if reject.code == "BAD"),
        };
        let has_output =
            |part: &v1::Settlement| matches!(&part.verdict, Some(Verdict::Ack(ack)) if !ack.output.is_empty());
        if self.lock().is_disk_low && request.settlements.iter().any(has_output) {
            let details = ErrorDetails::with_error_info("DISK_LOW", "ticketrail", HashMap::new());
            return Err(Status::with_error_details(Code::ResourceExhausted, "no room for outputs", details));
        }
        if request.settlements.iter().any(is_bad) {
            let details = ErrorDetails::with_error_info("INVALID", "ticketrail", HashMap::new());
            return Err(Status::with_error_details(Code::InvalidArgument, "a bad code or text", details));
        }
        let Some(v1::settled::Outcome::Response(response)) = self.settle(request).outcome else { panic!("results") };
        let loss = self.lock().lose_settled.take();
        self.answer_unless(loss, response).await
    }

    async fn extend(&self, request: Request<v1::ExtendRequest>) -> Result<Response<v1::ExtendResponse>, Status> {
        self.swallow(|inner| &mut inner.swallow_extends).await;
        let outcome = self.extend(request.into_inner()).outcome;
        let Some(v1::leases_extended::Outcome::Response(response)) = outcome else { panic!("results") };
        Ok(self.answer(response))
    }

    async fn peek(&self, _: Request<v1::PeekRequest>) -> Result<Response<v1::PeekResponse>, Status> {
        Err(Status::unimplemented("not in these tests"))
    }

    async fn get(&self, _: Request<v1::GetRequest>) -> Result<Response<v1::GetResponse>, Status> {
        Err(Status::unimplemented("not in these tests"))
    }

    async fn cancel(&self, _: Request<v1::CancelRequest>) -> Result<Response<v1::CancelResponse>, Status> {
        Err(Status::unimplemented("not in these tests"))
    }

    async fn reschedule(&self, _: Request<v1::RescheduleRequest>) -> Result<Response<v1::RescheduleResponse>, Status> {
        Err(Status::unimplemented("not in these tests"))
    }
}

#[tonic::async_trait]
impl CommitService for Server {
    /// Does the acks, and notes the rest.
    async fn commit(&self, request: Request<v1::CommitRequest>) -> Result<Response<v1::CommitResponse>, Status> {
        let mut request = request.into_inner();
        request.request_id = None;
        let response = {
            let mut inner = self.lock();
            if let Some(status) = inner.refuse_commits.clone() {
                return Err(status);
            }
            for part in &request.settle {
                let held = inner.leased(&part.lease_token).ok_or_else(|| Status::failed_precondition("no lease"))?;
                let Some(v1::settlement::Verdict::Ack(ack)) = &part.verdict else {
                    return Err(Status::unimplemented("not in these tests"));
                };
                held.state = State::Acked;
                held.output = ack.output.clone();
                inner.verdicts.push("ack".to_owned());
            }
            let acked = v1::SettleResult { outcome: Some(v1::settle_result::Outcome::Acked(v1::Acked {})) };
            let enqueued = v1::enqueue_result::Outcome::Enqueued(v1::Enqueued::default());
            let completed = v1::saga_part_result::Outcome::Completed(v1::CompleteStepResponse::default());
            let response = v1::CommitResponse {
                position: Some(v1::Position::default()),
                settled: request.settle.iter().map(|_| acked.clone()).collect(),
                enqueued: request
                    .enqueue
                    .iter()
                    .map(|_| v1::EnqueueResult { outcome: Some(enqueued.clone()) })
                    .collect(),
                saga: request.saga.iter().map(|_| v1::SagaPartResult { outcome: Some(completed.clone()) }).collect(),
                ..Default::default()
            };
            inner.commits.push(request);
            response
        };
        Ok(self.answer(response))
    }
}
