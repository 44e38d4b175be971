//! Settling deliveries: ack, retry, reject, unavailable, release.

use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use ticketrail_proto::methods::queue_service;
use ticketrail_proto::v1;
use ticketrail_proto::v1::settlement::Verdict;

use crate::call::Attempt;
use crate::position::{Batch, Position};
use crate::{Client, Delivery, Error, Reason, Refusal, retry, wire};

/// What a handler has reported of a message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct HandlerReport {
    /// Its last progress; empty: none.
    pub(crate) progress: Bytes,
    /// The stack trace of its failure; empty: none.
    pub(crate) stack_trace: String,
}

/// A settlement with more data than this, in bytes, gets a request of its own. The server may refuse it, because this
/// is far above the limits for code and text. And large outputs should not pile up in one request.
const LONG: usize = 16 << 10;

/// The result of the work on one delivery, for [`Client::settle`].
#[derive(Debug, Clone, PartialEq)]
pub struct Settlement {
    wire: v1::Settlement,
}

impl Settlement {
    fn new(token: Bytes, verdict: Verdict) -> Self {
        Self { wire: v1::Settlement { lease_token: token, verdict: Some(verdict) } }
    }

    /// Whether the settlement needs a request of its own, because the server or the transport may refuse it.
    pub(crate) fn is_long(&self) -> bool {
        said(&self.wire) > LONG
    }

    /// Whether the message is given back unfinished.
    pub(crate) fn is_release(&self) -> bool {
        matches!(self.wire.verdict, Some(Verdict::Release(_)))
    }

    pub(crate) fn into_wire(self) -> v1::Settlement {
        self.wire
    }

    /// The work is done: the message is deleted for good.
    pub fn ack(delivery: &Delivery) -> Self {
        Self::ack_token(delivery.token.clone())
    }

    /// As [`Settlement::ack`], with only the token.
    pub fn ack_token(token: Bytes) -> Self {
        Self::ack_token_with(token, Bytes::new())
    }

    /// The work is done, with this result, at most 64 KiB. [`Client::get`] shows the result for a while if the queue
    /// retains outcomes.
    pub fn ack_with(delivery: &Delivery, output: impl Into<Bytes>) -> Self {
        Self::ack_token_with(delivery.token.clone(), output)
    }

    /// As [`Settlement::ack_with`], with only the token.
    pub fn ack_token_with(token: Bytes, output: impl Into<Bytes>) -> Self {
        Self::new(token, Verdict::Ack(v1::Ack { output: output.into() }))
    }

    /// The work failed, and another attempt may succeed. `delay` replaces the queue's backoff. Code at most 256 bytes,
    /// text 512.
    pub fn retry(
        delivery: &Delivery,
        code: impl Into<String>,
        text: impl Into<String>,
        delay: Option<Duration>,
    ) -> Self {
        Self::retry_token(delivery.token.clone(), code, text, delay)
    }

    /// As [`Settlement::retry`], with only the token.
    pub fn retry_token(
        token: Bytes,
        code: impl Into<String>,
        text: impl Into<String>,
        delay: Option<Duration>,
    ) -> Self {
        let delay = delay.map(wire::to_duration);
        Self::new(
            token,
            Verdict::Retry(v1::Retry { code: code.into(), text: text.into(), delay, ..Default::default() }),
        )
    }

    /// The work failed, and no attempt can succeed: the message is dead-lettered at once. Code at most 256 bytes, text 512.
    pub fn reject(delivery: &Delivery, code: impl Into<String>, text: impl Into<String>) -> Self {
        Self::reject_token(delivery.token.clone(), code, text)
    }

    /// As [`Settlement::reject`], with only the token.
    pub fn reject_token(token: Bytes, code: impl Into<String>, text: impl Into<String>) -> Self {
        Self::new(
            token,
            Verdict::Reject(v1::Reject {
                code: code.into(),
                text: text.into(),
                no_effect: false,
                ..Default::default()
            }),
        )
    }

    /// Rejects the step of a saga, and vouches that no attempt under its idempotency key had an effect or can have one: a gateway
    /// has answered "declined" for that key. The step counts as not done, even after a failed attempt or a lost lease. For any
    /// other message, this is [`Settlement::reject`].
    pub fn no_effect(delivery: &Delivery, code: impl Into<String>, text: impl Into<String>) -> Self {
        Self::no_effect_token(delivery.token.clone(), code, text)
    }

    /// As [`Settlement::no_effect`], with only the token.
    pub fn no_effect_token(token: Bytes, code: impl Into<String>, text: impl Into<String>) -> Self {
        Self::new(
            token,
            Verdict::Reject(v1::Reject { code: code.into(), text: text.into(), no_effect: true, ..Default::default() }),
        )
    }

    /// The work was not done, because a dependency of the queue is unavailable. The message is held for up to a minute, no
    /// failure is counted, and the breaker of the dependency hears of it. `dependency`: its name; empty: all dependencies of
    /// the queue. Text at most 512 bytes.
    pub fn unavailable(delivery: &Delivery, dependency: impl Into<String>, text: impl Into<String>) -> Self {
        Self::unavailable_token(delivery.token.clone(), dependency, "", text)
    }

    /// As [`Settlement::unavailable`], with only the token, and with a code of at most 256 bytes.
    pub fn unavailable_token(
        token: Bytes,
        dependency: impl Into<String>,
        code: impl Into<String>,
        text: impl Into<String>,
    ) -> Self {
        let unavailable = v1::Unavailable {
            dependency: dependency.into(),
            code: code.into(),
            text: text.into(),
            delay: None,
            ..Default::default()
        };
        Self::new(token, Verdict::Unavailable(unavailable))
    }

    /// Adds what the handler has reported. An ack has no use for it.
    pub(crate) fn reporting(mut self, report: HandlerReport) -> Self {
        match &mut self.wire.verdict {
            Some(
                Verdict::Retry(v1::Retry { progress, stack_trace, .. })
                | Verdict::Reject(v1::Reject { progress, stack_trace, .. }),
            ) => {
                (*progress, *stack_trace) = (report.progress, report.stack_trace);
            }
            Some(
                Verdict::Unavailable(v1::Unavailable { progress, .. }) | Verdict::Release(v1::Release { progress }),
            ) => {
                *progress = report.progress;
            }
            Some(Verdict::Ack(_) | Verdict::Extend(_)) | None => {}
        }
        self
    }

    /// Holds the message for at least this long, if the settlement says that a dependency is unavailable.
    pub fn held_for(mut self, delay: Duration) -> Self {
        if let Some(Verdict::Unavailable(unavailable)) = &mut self.wire.verdict {
            unavailable.delay = (!delay.is_zero()).then(|| wire::to_duration(delay));
        }
        self
    }

    /// The work was not done: the message is ready again at once, and no failure is counted.
    pub fn release(delivery: &Delivery) -> Self {
        Self::release_token(delivery.token.clone())
    }

    /// As [`Settlement::release`], with only the token.
    pub fn release_token(token: Bytes) -> Self {
        Self::new(token, Verdict::Release(v1::Release::default()))
    }
}

/// The size of a settlement's data without its token, in bytes.
fn said(settlement: &v1::Settlement) -> usize {
    match &settlement.verdict {
        Some(
            Verdict::Retry(v1::Retry { code, text, progress, stack_trace, .. })
            | Verdict::Reject(v1::Reject { code, text, progress, stack_trace, .. }),
        ) => code.len() + text.len() + progress.len() + stack_trace.len(),
        Some(Verdict::Unavailable(v1::Unavailable { dependency, code, text, progress, delay: _ })) => {
            dependency.len() + code.len() + text.len() + progress.len()
        }
        Some(Verdict::Ack(v1::Ack { output })) => output.len(),
        Some(Verdict::Release(v1::Release { progress })) => progress.len(),
        Some(Verdict::Extend(_)) | None => 0,
    }
}

/// The result of one settlement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Settled {
    /// Finished and deleted.
    Acked(Position),
    /// Moved to a dead-letter queue, under its old id.
    DeadLettered(Position),
    /// It waits for its next attempt.
    Delayed {
        /// When the next attempt can start, in cluster time.
        available_at: SystemTime,
        /// The log position of the settlement.
        position: Position,
    },
    /// It is ready again.
    Ready(Position),
    /// The queue was purged while the message was leased: the message is deleted.
    Purged(Position),
    /// The message had expired. It is deleted, or dead-lettered if the queue says so. An ack never has this result.
    Expired(Position),
    /// The attempts were used up, and the queue drops such messages: it is deleted.
    Dropped(Position),
}

impl Settled {
    /// The log position of the settlement.
    pub fn position(&self) -> &Position {
        match self {
            Settled::Acked(position)
            | Settled::DeadLettered(position)
            | Settled::Delayed { position, .. }
            | Settled::Ready(position)
            | Settled::Purged(position)
            | Settled::Expired(position)
            | Settled::Dropped(position) => position,
        }
    }

    /// The outcome's name.
    pub fn as_str(&self) -> &'static str {
        match self {
            Settled::Acked(_) => "acked",
            Settled::DeadLettered(_) => "dead_lettered",
            Settled::Delayed { .. } => "delayed",
            Settled::Ready(_) => "ready",
            Settled::Purged(_) => "purged",
            Settled::Expired(_) => "expired",
            Settled::Dropped(_) => "dropped",
        }
    }
}

/// Settles deliveries. One request may settle only some of them; the next one settles more.
pub(crate) async fn settle(client: &Client, settlements: Vec<Settlement>) -> Result<Batch<Settled>, Error> {
    let mut batch = settle_once(client, settlements.clone()).await?;
    loop {
        let (left, again): (Vec<_>, Vec<_>) = (batch.results.iter_mut().zip(&settlements))
            .filter(|(result, _)| is_left_over(result))
            .map(|(result, settlement)| (result, settlement.clone()))
            .unzip();
        if left.is_empty() {
            return Ok(batch);
        }
        let next = match settle_once(client, again).await {
            Ok(next) => next,
            // Nothing has happened to those that are left.
            Err(Error::Refused(_) | Error::Unavailable { .. }) => return Ok(batch),
            Err(error) => return Err(error),
        };
        for (result, settled) in left.into_iter().zip(next.results) {
            *result = settled;
        }
        batch.position = next.position;
    }
}

/// Whether a settlement was not begun, because the others of its request had filled the log entry.
pub(crate) fn is_left_over<T>(result: &Result<T, Refusal>) -> bool {
    matches!(result, Err(refusal) if refusal.reason == Reason::RateLimited)
}

async fn settle_once(client: &Client, settlements: Vec<Settlement>) -> Result<Batch<Settled>, Error> {
    let count = settlements.len();
    send(client, settlements, |response| {
        let position = Position::from_wire(response.position);
        if response.results.len() != count {
            let found = format!("{} for {count} settlements", response.results.len());
            return Err(Error::Protocol { expected: "a result for each settlement", found });
        }
        let results = response.results.into_iter().map(|result| item(result, position)).collect::<Result<_, _>>()?;
        Ok(Ok(Batch { results, position }))
    })
    .await
}

pub(crate) async fn settle_one(client: &Client, settlement: Settlement) -> Result<Settled, Error> {
    send(client, vec![settlement], |response| {
        let position = Position::from_wire(response.position);
        item(only(response.results)?, position)
    })
    .await
}

async fn send<T: Send + 'static>(
    client: &Client,
    settlements: Vec<Settlement>,
    read: impl Fn(v1::SettleResponse) -> Result<Result<T, Refusal>, Error> + Send + Sync,
) -> Result<T, Error> {
    let settlements: Vec<_> = settlements.into_iter().map(|settlement| settlement.wire).collect();
    let make = |attempt: Attempt| v1::SettleRequest {
        request_id: Some(attempt.id),
        settlements: settlements.clone(),
        fences: client.fences(),
    };
    client.changing().change(Duration::ZERO, make, queue_service::SETTLE, read).await
}

pub(crate) fn item(result: v1::SettleResult, position: Position) -> Result<Result<Settled, Refusal>, Error> {
    use v1::settle_result::Outcome;
    Ok(Ok(match result.outcome {
        Some(Outcome::Acked(v1::Acked {})) => Settled::Acked(position),
        Some(Outcome::DeadLettered(_)) => Settled::DeadLettered(position),
        Some(Outcome::Delayed(delayed)) => {
            Settled::Delayed { available_at: wire::some_time(delayed.available_at), position }
        }
        Some(Outcome::Ready(v1::Ready {})) => Settled::Ready(position),
        Some(Outcome::Purged(v1::Purged {})) => Settled::Purged(position),
        Some(Outcome::Expired(v1::Expired {})) => Settled::Expired(position),
        Some(Outcome::Dropped(v1::Dropped {})) => Settled::Dropped(position),
        Some(Outcome::Error(error)) => return Ok(Err(Refusal::from_item(error))),
        Some(Outcome::Extended(_)) => {
            return Err(Error::Protocol { expected: "a settled delivery", found: "an extended lease".to_owned() });
        }
        None => return Err(no_outcome()),
    }))
}

/// Extends one lease. Returns when the extension was sent, and what was left of the lease then.
pub(crate) async fn extend(
    client: &Client,
    token: Bytes,
    lease: Option<Duration>,
) -> Result<(Instant, Duration), Error> {
    let extension = v1::Extension { lease_token: token, lease: lease.map(wire::to_duration), ..Default::default() };
    let make = |attempt: Attempt| v1::ExtendRequest {
        request_id: Some(attempt.id),
        extensions: vec![extension.clone()],
        fences: client.fences(),
    };
    // A repeat may return the outcome of an earlier attempt. So what is left counts from the first attempt.
    let sent_at = retry::now();
    let read = |response: v1::ExtendResponse| extension_result(only(response.results)?);
    let remaining = client.changing().change(Duration::ZERO, make, queue_service::EXTEND, read).await?;
    Ok((sent_at, remaining))
}

/// What is left of an extended lease.
pub(crate) fn extension_result(result: v1::ExtendResult) -> Result<Result<Duration, Refusal>, Error> {
    use v1::extend_result::Outcome;
    match result.outcome {
        Some(Outcome::Extended(extended)) => {
            Ok(Ok(extended.lease_remaining.and_then(wire::duration).unwrap_or_default()))
        }
        Some(Outcome::Error(error)) => Ok(Err(Refusal::from_item(error))),
        None => Err(no_outcome()),
    }
}

impl Client {
    /// Extends the lease with this token, as [`Delivery::extend`]. Returns what is left of it.
    ///
    /// # Errors
    /// As for [`Delivery::ack`].
    pub async fn extend_token(&self, token: Bytes, lease: Option<Duration>) -> Result<Duration, Error> {
        let (_, remaining) = extend(self, token, lease).await?;
        Ok(remaining)
    }
}

pub(crate) fn only<T>(results: Vec<T>) -> Result<T, Error> {
    let count = results.len();
    let mut results = results.into_iter();
    match (results.next(), results.next()) {
        (Some(result), None) => Ok(result),
        (Some(_), Some(_)) | (None, _) => Err(Error::Protocol { expected: "one result", found: format!("{count}") }),
    }
}

pub(crate) fn no_outcome() -> Error {
    Error::Protocol { expected: "an outcome", found: "none, or one of a newer server".to_owned() }
}
