//! `QueuesDownstream`: polls and settlements on one stream.
//!
//! The SDKs disagree about answers to settlements. Those for Rust and C++ take the next answer on the stream for that of their next poll,
//! whatever it is, so they must get none. The one for Ruby waits for one. All others ignore them, or want only errors.
//!
//! Polls run beside each other. Settlements run one after the other, and a poll that comes after one waits for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{BoxFuture, OptionFuture};
use futures::stream::FuturesUnordered;
use prost::Message as _;
use ticketrail_core::limits;
use ticketrail_proto::kubemq::{
    QueuesDownstreamRequest, QueuesDownstreamRequestType as Type, QueuesDownstreamResponse,
};
use tokio::sync::mpsc::Sender;
use tonic::{Request, Status};

use super::transaction::{Transactions, Which};
use super::work::{How, Lease, Take, Taken, Work, lease_ms, queue};
use crate::status::Refusal;
use crate::transport::{Outbox, Requests, Share};

/// The metadata of a poll that has the lease, in seconds.
const VISIBILITY: &str = "visibility_seconds";

/// Which settlements a client wants to have answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wants {
    Nothing,
    Errors,
    All,
}

impl Wants {
    fn of(user_agent: &str) -> Self {
        match user_agent {
            ruby if ruby.starts_with("grpc-ruby") => Self::All,
            blind if blind.starts_with("tonic/") || blind.contains("grpc-c++") => Self::Nothing,
            _ => Self::Errors,
        }
    }
}

/// A stream, and its client.
pub(super) struct Downstream {
    work: Work,
    transactions: Arc<Transactions>,
    wants: Wants,
    /// The transactions that this stream has opened.
    own: Vec<String>,
    answers: Sender<Result<QueuesDownstreamResponse, Status>>,
    share: Share,
    outbox: Outbox,
}

/// A poll that has ended.
struct Polled {
    request: QueuesDownstreamRequest,
    taken: Result<Vec<Taken>, String>,
}

impl Downstream {
    pub(super) fn new<T>(
        work: Work,
        transactions: Arc<Transactions>,
        request: &Request<T>,
        answers: Sender<Result<QueuesDownstreamResponse, Status>>,
    ) -> Self {
        let user_agent = request.metadata().get("user-agent").and_then(|value| value.to_str().ok());
        let (share, outbox) = (Share::of(request), Outbox::default());
        let wants = Wants::of(user_agent.unwrap_or_default());
        Self { work, transactions, wants, own: Vec::new(), answers, share, outbox }
    }

    /// The unsent answers, for the response.
    pub(super) fn outbox(&self) -> Outbox {
        self.outbox.clone()
    }

    /// Serves the stream until the client has ended it and everything is answered. Then all that is not settled goes back.
    pub(super) async fn serve(mut self, mut incoming: Requests<QueuesDownstreamRequest>) {
        let mut closing = self.work.queue.closing();
        let mut polls: FuturesUnordered<BoxFuture<'static, Polled>> = FuturesUnordered::new();
        let mut settling: Option<BoxFuture<'static, Option<QueuesDownstreamResponse>>> = None;
        let (mut reads, mut is_orderly) = (true, false);
        while reads || !polls.is_empty() || settling.is_some() {
            tokio::select! {
                biased;
                () = self.answers.closed() => break,
                Some(answer) = OptionFuture::from(settling.as_mut()), if settling.is_some() => {
                    settling = None;
                    if let Some(answer) = answer {
                        self.answer(answer).await;
                    }
                }
                Some(polled) = polls.next(), if !polls.is_empty() => self.polled(polled).await,
                request = incoming.next(), if reads && settling.is_none() && polls.len() < limits::STREAM_REQUESTS => {
                    match request {
                        Ok(Some((request, in_progress))) if request.request_type_data() == Type::Get => {
                            let poll = poll(self.work.clone(), self.share.clone(), request);
                            polls.push(Box::pin(in_progress.during(poll)));
                        }
                        Ok(Some((request, in_progress))) => {
                            settling = Some(Box::pin(in_progress.during(self.settle(request))));
                        }
                        Ok(None) => (reads, is_orderly) = (false, true),
                        Err(status) => {
                            // If the client does not read, the end of the stream tells it enough.
                            let _ = self.answers.try_send(Err(status));
                            break;
                        }
                    }
                }
                () = closing.closed() => {
                    // The client may still work on its messages. They stay leased, so that no other client works on them meanwhile.
                    // After an orderly end, or `CloseByServer`, SDKs would open the next stream on this connection at once, again
                    // and again. After an error they connect anew.
                    let _ = self.answers.send(Err(Refusal::draining().into())).await;
                    return;
                }
            }
        }
        drop(polls);
        let how = if is_orderly { How::Release } else { How::Vanished };
        for transaction in std::mem::take(&mut self.own) {
            self.work.settle_for_client(&self.transactions.close(&transaction), &how).await;
        }
    }

    async fn answer(&self, answer: QueuesDownstreamResponse) {
        // If the client is gone, the stream ends next.
        let _ = self.answers.send(Ok(answer)).await;
    }

    /// Answers a poll, and opens its transaction.
    async fn polled(&mut self, Polled { request, taken }: Polled) {
        let QueuesDownstreamRequest { request_id, auto_ack, .. } = request;
        let mut answer = reply(&request_id, Type::Get);
        let taken = match taken {
            Ok(taken) => taken,
            Err(error) => return self.answer(refused(answer, error)).await,
        };
        if self.answers.is_closed() {
            return self.work.give_back(&taken);
        }
        let now = self.work.queue.handle.now();
        self.own.retain(|transaction| !self.transactions.forget_if_over(transaction, now));
        // An empty transaction has an id, too, but no message to settle.
        answer.transaction_id = request_id;
        if let Some(transaction) = self.transactions.open(&taken, now) {
            answer.transaction_id.clone_from(&transaction);
            self.own.push(transaction);
        }
        answer.transaction_complete = auto_ack;
        answer.messages = taken.into_iter().map(|taken| taken.message).collect();
        self.outbox.put(self.share.hold_anyway(answer.encoded_len()));
        self.answer(answer).await;
    }

    /// Carries out any request but a poll.
    fn settle(&self, request: QueuesDownstreamRequest) -> BoxFuture<'static, Option<QueuesDownstreamResponse>> {
        let (work, open, wants) = (self.work.clone(), self.transactions.clone(), self.wants);
        let own = self.own.clone();
        Box::pin(async move {
            let kind = request.request_type_data();
            let id = request.ref_transaction_id.clone();
            let answer = QueuesDownstreamResponse { transaction_id: id.clone(), ..reply(&request.request_id, kind) };
            let how = match kind {
                Type::AckAll | Type::AckRange => Ok(How::Ack),
                Type::NAckAll | Type::NAckRange => Ok(How::Nack),
                Type::ReQueueAll | Type::ReQueueRange => queue(&request.re_queue_channel).map(How::Move),
                Type::ActiveOffsets => {
                    return Some(match open.leases(&id, &Which::All) {
                        Ok((leases, _)) => QueuesDownstreamResponse { active_offsets: offsets(&leases), ..answer },
                        Err(error) => refused(answer, error),
                    });
                }
                Type::TransactionStatus => {
                    let transaction_complete = open.leases(&id, &Which::All).is_err();
                    return Some(QueuesDownstreamResponse { transaction_complete, ..answer });
                }
                Type::CloseByClient => {
                    let closed = if id.is_empty() { own } else { vec![id] };
                    for transaction in closed {
                        work.settle_for_client(&open.close(&transaction), &How::Release).await;
                    }
                    return None;
                }
                Type::PollRequestTypeUnknown | Type::Get | Type::CloseByServer => Err("request unknown".to_owned()),
            };
            let is_range = matches!(kind, Type::AckRange | Type::NAckRange | Type::ReQueueRange);
            let which = if is_range { Which::Some(request.sequence_range) } else { Which::All };
            let done = match how {
                Ok(how) => carry_out(&work, &open, &id, &which, &how).await,
                Err(error) => Err(error),
            };
            match done {
                Ok(transaction_complete) if wants == Wants::All => {
                    Some(QueuesDownstreamResponse { transaction_complete, ..answer })
                }
                Err(error) if wants != Wants::Nothing => Some(refused(answer, error)),
                Ok(_) | Err(_) => None,
            }
        })
    }
}

/// Settles messages of a transaction. Returns whether it is complete.
async fn carry_out(work: &Work, open: &Transactions, id: &str, which: &Which, how: &How) -> Result<bool, String> {
    let (leases, unknown) = open.leases(id, which)?;
    let mut is_complete = false;
    if !leases.is_empty() {
        let tokens: Vec<Lease> = leases.values().cloned().collect();
        work.settle(&tokens, how).await?;
        is_complete = open.settled(id, leases.into_keys());
    } else if unknown.is_none() {
        return Err("cannot settle an empty list of offsets".to_owned());
    }
    match unknown {
        Some(sequence) => Err(format!("invalid sequence id {sequence}: it is none of this transaction, or is settled")),
        None => Ok(is_complete),
    }
}

async fn poll(work: Work, share: Share, request: QueuesDownstreamRequest) -> Polled {
    let wait = match u64::try_from(request.wait_timeout).unwrap_or(0) {
        // The SDK for C++ sends seconds where milliseconds belong.
        1..1_000 => Duration::from_secs(1),
        wait => Duration::from_millis(wait),
    };
    let lease_ms =
        match request.metadata.get(VISIBILITY) {
            None => Ok(0),
            Some(text) => text.parse().ok().and_then(lease_ms).ok_or_else(|| {
                format!("Error 127: invalid visibility time: expected 1 to 43200 seconds in {VISIBILITY}")
            }),
        };
    let take = |lease_ms| Take {
        channel: request.channel.clone(),
        max: request.max_items,
        wait,
        max_bytes: share.max_bytes(0),
        auto_ack: request.auto_ack,
        lease_ms,
        worker: request.client_id.clone(),
    };
    let taken = match (lease_ms, share.receive()) {
        (Err(error), _) => Err(error),
        (Ok(_), None) => Err("expected fewer polls of this address at one time; end some of them".to_owned()),
        (Ok(lease_ms), Some(_receiving)) => {
            // While the client does not read its answers, more messages would only wait here, with their leases running.
            share.room().await;
            work.take(take(lease_ms)).await
        }
    };
    Polled { request, taken }
}

fn reply(request_id: &str, kind: Type) -> QueuesDownstreamResponse {
    let ref_request_id = request_id.to_owned();
    QueuesDownstreamResponse { ref_request_id, request_type_data: kind.into(), ..Default::default() }
}

fn refused(answer: QueuesDownstreamResponse, error: String) -> QueuesDownstreamResponse {
    QueuesDownstreamResponse { is_error: true, error, ..answer }
}

fn offsets(leases: &BTreeMap<u64, Lease>) -> Vec<i64> {
    leases.keys().filter_map(|sequence| i64::try_from(*sequence).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sdk_gets_the_answers_that_it_can_bear() {
        assert_eq!(Wants::of("tonic/0.12.3"), Wants::Nothing);
        assert_eq!(Wants::of("grpc-c++/1.60.0 grpc-c/38.0.0 (linux; chttp2)"), Wants::Nothing);
        assert_eq!(Wants::of("grpc-ruby/1.66.0 grpc-c/43.0.0 (linux; chttp2)"), Wants::All);
        assert_eq!(Wants::of("grpc-python/1.85.3 grpc-c/58.0.0 (linux; chttp2)"), Wants::Errors);
        assert_eq!(Wants::of(""), Wants::Errors);
    }
}
