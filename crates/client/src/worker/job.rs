//! One delivery, from its arrival to its settlement.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ticketrail_proto::v1;
use tokio::sync::{Semaphore, watch};

use super::batcher::Batcher;
use super::dispatch::hung_after;
use super::failure::UNTIL_AN_OPERATOR;
use super::handler::{Handled, Running, Start};
use super::health::{Blockage, Health};
use super::lease::{Lease, Lost};
use super::phase::{Phase, reached};
use super::prefetch::Place;
use super::seat::Seat;
use super::slots::{Slot, Slots};
use super::thread::ended_early;
use super::{OUTPUT, Output, Task, TaskContext, TaskError, failure};
use crate::error::{Error, Reason};
use crate::outage::Report;
use crate::receive::Delivery;
use crate::settle::settle_one;
use crate::{Commit, Settled, Settlement};

/// How a delivery ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ended {
    Acked,
    Retried,
    Rejected,
    Released,
    Lost,
}

/// The maximum size of a failure's code and text, in bytes.
const CODE: usize = 256;
const TEXT: usize = 512;
/// How long a settlement waits for its handler to be dropped. A handler that blocks its thread cannot be.
const DROPPING: Duration = Duration::from_secs(1);
/// The pause before a settlement that got no answer is sent in a new call.
const SETTLE_AGAIN: Duration = Duration::from_millis(100);
/// How long the user's runtime may take to begin a handler.
pub(super) const BEGIN_TIMEOUT: Duration = Duration::from_secs(5);

/// What a worker sets for all its handlers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Options {
    /// `None`: the queue's.
    pub(super) lease: Option<Duration>,
    /// Whether a handler is dropped when its lease is lost.
    pub(super) stop_when_lost: bool,
    /// The longest time for a handler. `None`: no limit.
    pub(super) timeout: Option<Duration>,
    /// How long a handler may go on after it is asked to stop.
    pub(super) grace: Duration,
    /// See [`Worker::outlast_hangs`](super::Worker::outlast_hangs).
    pub(super) outlasts_hangs: bool,
}

/// Why a handler gave no result that counts.
enum Interruption {
    /// It has taken too long, and its message is settled with this.
    Overdue(TaskError),
    /// The worker stopped before it began, the drain time is over, or its saga has gone on without it.
    Cut,
    /// The runtime has not begun it in time.
    NotBegun,
    /// Its lease is lost.
    Lost,
}

type Attended = Result<Result<Output, TaskError>, Interruption>;

/// What the jobs of a worker share.
pub(super) struct Shared {
    pub(super) options: Options,
    pub(super) start: Start,
    pub(super) warnings: Report,
    pub(super) health: Arc<Health>,
    pub(super) slots: Arc<Slots>,
    /// The room for overdue handlers beside the slots.
    pub(super) overdue: Semaphore,
    pub(super) settlements: Batcher<v1::Settlement>,
    pub(super) extensions: Batcher<v1::Extension>,
    pub(super) phases: watch::Receiver<Phase>,
    /// Whether the worker may still send a receive.
    pub(super) receives: watch::Sender<bool>,
    /// How many jobs only keep the counted lease of work that cannot be stopped. A worker ends without them.
    pub(super) lingering: watch::Sender<usize>,
}

/// Waits for a slot, runs the handler, and settles the message.
pub(super) async fn run(shared: Arc<Shared>, delivery: Delivery, place: Place) -> Ended {
    let context = TaskContext::new(&delivery);
    let lease = Lease::new(&delivery, shared.options.lease, &shared.extensions, context.clone());
    Job { shared: &shared, delivery, lease, context, phases: shared.phases.clone(), rest: Duration::ZERO }
        .run(place)
        .await
}

/// A delivery that a worker has.
struct Job<'a> {
    shared: &'a Shared,
    delivery: Delivery,
    lease: Lease<'a>,
    context: TaskContext,
    phases: watch::Receiver<Phase>,
    /// How long its slot rests after the settlement.
    rest: Duration,
}

impl Drop for Job<'_> {
    fn drop(&mut self) {
        self.context.drop_work();
    }
}

impl<'a> Job<'a> {
    async fn run(mut self, place: Place) -> Ended {
        let mut slot = match self.slot().await {
            Ok(Some(slot)) => slot,
            Ok(None) => return self.release().await,
            Err(lost) => {
                warn(&self.delivery, &lost);
                return Ended::Lost;
            }
        };
        let Delivery { message, receive_count, failures, saga, .. } = &self.delivery;
        let task =
            Task { message: message.clone(), receive_count: *receive_count, failures: *failures, saga: saga.clone() };
        let mut handler = (self.shared.start)(task, self.context.clone());
        let began = crate::retry::now();
        let mut attended = self.attend(&mut handler).await;
        slot.free_connection();
        // A participant has a timeout of its own.
        if matches!(&attended, Ok(Err(TaskError::Retry { code, .. })) if code == "TIMEOUT") && self.context.has_work() {
            self.context.set_overdue();
        }
        let may_run = !matches!(attended, Err(Interruption::NotBegun | Interruption::Lost));
        let mut is_overdue = matches!(attended, Err(Interruption::Overdue(_)));
        let lingers = self.delivery.is_counted && may_run && (!handler.has_ended() || self.context.has_work());
        // The limit that counts such work also bounds it, so it need not keep other messages from this worker.
        let mut seat = Seat::Taken { _slot: slot, place };
        if lingers && self.shared.options.outlasts_hangs {
            seat = Seat::Left { _room: None };
        }
        if lingers
            // Few jobs need this large future.
            && let Err(lost) = Box::pin(self.linger(&mut handler, &mut seat)).await
        {
            warn(&self.delivery, &lost);
            (attended, is_overdue) = (Err(Interruption::Lost), true);
        } else if may_run && self.context.is_abandoned() {
            attended = Err(Interruption::Cut);
        }
        let shared = self.shared;
        let error = match &attended {
            Ok(Err(error)) | Err(Interruption::Overdue(error)) => Some(error),
            Ok(Ok(_)) | Err(Interruption::Cut | Interruption::NotBegun | Interruption::Lost) => None,
        };
        self.rest = shared.slots.after(&self.delivery, error, self.context.delay());
        // A commit may wait for room. The ack of a step brings the next step, which should come before new sagas.
        let receive_waits = self.delivery.saga.is_some() || matches!(attended, Ok(Ok(Output { commit: Some(_), .. })));
        if let Seat::Taken { place, .. } = &mut seat
            && handler.has_ended()
            && self.rest.is_zero()
            && (place.may_prefetch() || !receive_waits)
        {
            place.settles();
        }
        let _blocked = matches!(attended, Err(Interruption::NotBegun)).then(|| shared.health.block(Blockage::NotBegun));
        if let (Err(Interruption::Lost), Some(timeout), false) = (&attended, shared.options.timeout, is_overdue) {
            let left = timeout.saturating_sub(crate::retry::now().saturating_duration_since(began));
            is_overdue = tokio::time::timeout(left, self.rest(&mut handler)).await.is_err();
        }
        if is_overdue && !handler.has_ended() {
            return seat.while_overdue(shared, Box::pin(self.finish(attended, &mut handler))).await;
        }
        self.finish(attended, &mut handler).await
    }

    /// Settles the message, and waits until its slot may be used again.
    async fn finish(&mut self, attended: Attended, handler: &mut Running) -> Ended {
        let ended = match attended {
            Ok(Ok(output)) => self.ack(output).await,
            Ok(Err(error)) | Err(Interruption::Overdue(error)) => self.fail(error).await,
            Err(Interruption::Cut | Interruption::NotBegun) => self.release().await,
            Err(Interruption::Lost) => Ended::Lost,
        };
        self.rest(handler).await;
        ended
    }

    /// Waits for a handler that blocks, and while the slot rests.
    async fn rest(&mut self, handler: &mut Running) {
        if !handler.has_ended() || !self.rest.is_zero() {
            tokio::select! {
                _ = async { tokio::join!(handler.ended(), self.shared.slots.rest(self.rest)) } => {}
                () = reached(&mut self.phases, Phase::Draining) => {}
            }
        }
    }

    /// Keeps the lease until a slot is free. `None`: the worker stops, pauses or is stalled, or the saga has gone on.
    async fn slot(&mut self) -> Result<Option<Slot<'a>>, Lost> {
        let Self { shared, lease, context, phases, .. } = self;
        let waiting = async {
            let slot = tokio::select! {
                biased;
                slot = shared.slots.acquire() => slot,
                lost = lease.keep() => return Err(lost),
            };
            lease.confirm().await.map(|()| slot)
        };
        tokio::select! {
            biased;
            () = reached(phases, Phase::Draining) => Ok(None),
            slot = waiting => slot.map(|slot| slot.filter(|_| !context.is_abandoned())),
            () = context.until_abandoned() => Ok(None),
            () = shared.health.until_stalled(true) => Ok(None),
        }
    }

    /// Keeps the lease until the handler has ended. One that is asked to stop has its grace period. It succeeds after that only if
    /// its work was done before the request, and its inbox was still recording that.
    async fn attend(&mut self, handler: &mut Running) -> Attended {
        let Self { shared, delivery, lease, context, phases, .. } = self;
        let Options { stop_when_lost, timeout, grace, .. } = shared.options;
        // The limits of a queue count leases, so no handler may go on without one.
        let stop_when_lost = stop_when_lost || delivery.limited || delivery.is_counted;
        let mut lost = pin!(async {
            warn(delivery, &lease.keep().await);
            if !stop_when_lost {
                std::future::pending::<()>().await;
            }
        });
        let (overdue, withdrawn) = (handler.overdue(timeout), handler.withdrawn_after(BEGIN_TIMEOUT));
        let mut why = tokio::select! {
            biased;
            handled = handler.ended() => {
                return handled.filter(|result| result.is_ok() || !context.is_stop_requested()).ok_or(Interruption::Cut);
            }
            timeout = overdue => {
                context.set_overdue();
                Interruption::Overdue(too_slow(timeout, delivery.has_dependency()))
            }
            () = withdrawn => return Err(Interruption::NotBegun),
            () = reached(phases, Phase::Cut) => Interruption::Cut,
            () = &mut lost => Interruption::Lost,
            () = context.until_abandoned(), if delivery.is_counted => Interruption::Cut,
        };
        let mut ending = pin!(stop(handler, context, grace));
        loop {
            let is_lost = matches!(why, Interruption::Lost);
            tokio::select! {
                biased;
                handled = &mut ending => return match handled {
                    Some(Ok(output)) if !is_lost => Ok(Ok(output)),
                    Some(_) | None => Err(why),
                },
                () = &mut lost, if !is_lost => why = Interruption::Lost,
            }
        }
    }

    /// Keeps a counted lease until the work has really ended. To settle would let more work run than the limit allows.
    async fn linger(&mut self, handler: &mut Running, seat: &mut Seat<'a>) -> Result<(), Lost> {
        let Self { shared, delivery, lease, context, phases, .. } = self;
        let ends_with_drain = shared.options.outlasts_hangs;
        // A handler that blocks has had that time already.
        let patience = if handler.has_ended() { DROPPING } else { Duration::ZERO };
        let ending = async {
            handler.ended().await;
            if context.work_ended().await { Ok(()) } else { Err(Lost(ended_early())) }
        };
        let mut keeping = pin!(async {
            tokio::select! {
                biased;
                kept = ending => kept,
                () = reached(phases, Phase::Cut), if ends_with_drain => {
                    context.drop_work();
                    Ok(())
                }
                lost = lease.keep() => Err(lost),
            }
        });
        if let Ok(kept) = tokio::time::timeout(patience, &mut keeping).await {
            return kept;
        }
        let (id, text) = (&delivery.message.id, "its work still runs, so it keeps its lease, which a limit counts");
        tracing::warn!(queue = delivery.message.queue, message_id = id, "a handler was told to stop, but {text}");
        shared.warnings.say(&format!("{id}: {text}"));
        shared.lingering.send_modify(|jobs| *jobs += usize::from(!ends_with_drain));
        let limit = hung_after(shared.options.timeout.unwrap_or_default());
        let kept = seat.while_overdue(shared, shared.health.hung_after(limit, keeping)).await;
        shared.lingering.send_modify(|jobs| *jobs -= usize::from(!ends_with_drain));
        kept
    }

    /// Sends a settlement, and keeps the lease until it is answered.
    async fn settle(&mut self, settlement: Settlement) -> Result<Settled, Error> {
        let settlement = settlement.reporting(self.context.report());
        if settlement.is_long() {
            return self.settle_alone(settlement).await;
        }
        loop {
            let settling = self.shared.settlements.send(settlement.clone().into_wire(), self.lease.ends());
            let result = self.lease.during(settling).await;
            if !self.tries_again(result.as_ref().err()).await {
                return result;
            }
        }
    }

    /// The same in a request of its own, because the server may refuse the whole request for it.
    async fn settle_alone(&mut self, settlement: Settlement) -> Result<Settled, Error> {
        loop {
            // Few jobs need this large future.
            let result = self.lease.during(Box::pin(settle_one(self.delivery.client(), settlement.clone()))).await;
            if !self.tries_again(result.as_ref().err()).await {
                return result;
            }
        }
    }

    /// Whether to send a settlement again: it got no answer, and the worker is not stopping. Only the cluster can say that it is too
    /// late, because its lease clock stands still in an outage. It cannot take effect twice: the first time ends the lease.
    async fn tries_again(&mut self, error: Option<&Error>) -> bool {
        let Some(error @ (Error::Unavailable { .. } | Error::Unknown { .. })) = error else { return false };
        if Box::pin(tokio::time::timeout(SETTLE_AGAIN, reached(&mut self.phases, Phase::Draining))).await.is_ok() {
            return false;
        }
        let id = &self.delivery.message.id;
        tracing::warn!(message_id = id, %error, "the worker cannot settle, and keeps trying");
        self.shared.warnings.say(&format!("{id}: cannot settle, and keeps trying: {error}"));
        true
    }

    async fn release(&mut self) -> Ended {
        // The last receive of a worker that stops would lease the message again.
        if *self.phases.borrow() > Phase::Working {
            let mut receives = self.shared.receives.subscribe();
            self.lease.during(async { drop(receives.wait_for(|receives| !receives).await) }).await;
        }
        settled(Ended::Released, self.settle(Settlement::release(&self.delivery)).await, self)
    }

    async fn retry(&mut self, code: impl Into<String>, text: String, delay: Option<Duration>) -> Ended {
        let (code, text) = (cut(code.into(), CODE), cut(text, TEXT));
        failure::log(&self.delivery, &code, &text);
        let retry = Settlement::retry(&self.delivery, code, text, delay);
        settled(Ended::Retried, self.settle(retry).await, self)
    }

    async fn reject(&mut self, code: impl Into<String>, text: String, no_effect: bool) -> Ended {
        let (code, text) = (cut(code.into(), CODE), cut(text, TEXT));
        if matches!(&*code, "DECODE" | "OUTPUT" | "COMMIT" | "NO_SAGA" | "NO_HANDLER") {
            failure::log(&self.delivery, &code, &text);
        }
        let settlement = if no_effect {
            Settlement::no_effect(&self.delivery, code, text)
        } else {
            Settlement::reject(&self.delivery, code, text)
        };
        settled(Ended::Rejected, self.settle(settlement).await, self)
    }

    /// Settles the message with the error of its handler.
    async fn fail(&mut self, error: TaskError) -> Ended {
        let no_effect = self.context.vouches_for(&error);
        match error {
            TaskError::Retry { code, text, delay: Some(UNTIL_AN_OPERATOR) } if code == "OUTPUT" || code == "COMMIT" => {
                self.fail_after_work(&code, text).await
            }
            TaskError::Retry { code, text, delay } => self.retry(code, text, delay).await,
            TaskError::Permanent { code, text } => self.reject(code, text, no_effect).await,
            TaskError::Unavailable { dependency, text, pause: _ } => {
                tracing::warn!(
                    id = self.delivery.message.id,
                    message_id = self.delivery.message.id,
                    saga_id = self.delivery.saga.as_ref().map(|part| part.saga.id.as_str()),
                    trace_id = failure::trace_id(&self.delivery),
                    dependency,
                    text,
                    pause = ?self.rest,
                    "held: something is unavailable"
                );
                let unavailable = Settlement::unavailable(&self.delivery, dependency, cut(text, TEXT));
                settled(Ended::Released, self.settle(unavailable.held_for(self.context.delay())).await, self)
            }
        }
    }

    /// Acks the message with the output of its handler, and makes the changes that go with it.
    async fn ack(&mut self, output: Output) -> Ended {
        let Output { bytes, commit } = output;
        if bytes.len() > OUTPUT {
            let text = format!("expected an output of at most {OUTPUT} bytes, but the handler gave {}", bytes.len());
            return self.fail_after_work("OUTPUT", text).await;
        }
        let ack = Settlement::ack_with(&self.delivery, bytes);
        match commit {
            None => match self.settle(ack).await {
                Err(Error::Refused(refusal)) if refusal.is_too_large_for_proxy() => {
                    self.fail_after_work("OUTPUT", refusal.text).await
                }
                Err(error) => self.not_acked(error).await,
                Ok(_) => Ended::Acked,
            },
            Some(Ok(parts)) => {
                let commit = Commit::of_parts(self.delivery.client().clone(), parts).settle(ack);
                // Most jobs do without this large future.
                Box::pin(self.commit(commit)).await
            }
            Some(Err(wrong)) => self.fail_after_work("COMMIT", wrong).await,
        }
    }

    /// Reports a failed ack. If it came too late for its saga, the lease still counts against its limit until it is released.
    async fn not_acked(&mut self, error: Error) -> Ended {
        if error.reason() == Some(&Reason::LeaseLost) && self.lease.may_outlive_step() {
            let _ = self.settle(Settlement::release(&self.delivery)).await;
        }
        settled(Ended::Acked, Err(error), self)
    }

    /// Fails a message whose work is done, but whose result cannot be sent, so that the handler does not run again.
    async fn fail_after_work(&mut self, code: &str, text: String) -> Ended {
        match self.delivery.saga {
            // A step that is rejected would count as one without an effect, and not be undone.
            Some(_) => self.retry(code, text, Some(UNTIL_AN_OPERATOR)).await,
            None => self.reject(code, text, false).await,
        }
    }

    async fn commit(&mut self, commit: Commit) -> Ended {
        loop {
            // A commit may wait for room on a full queue.
            match self.lease.during(commit.clone().send_with_ack()).await {
                Ok(_) => return Ended::Acked,
                // The work is done, so this is sent for as long as the lease lasts even if the worker stops, like a plain ack.
                Err(Error::Unavailable { .. } | Error::Unknown { .. }) if !self.lease.remaining().is_zero() => {
                    tracing::debug!(id = self.delivery.message.id, "no answer to the commit with the ack: retrying");
                }
                Err(Error::Refused(refusal)) if refusal.reason == Reason::Invalid => {
                    return self.fail_after_work("COMMIT", refusal.text).await;
                }
                Err(Error::Refused(refusal)) if refusal.reason != Reason::LeaseLost => {
                    return self.retry(refusal.reason.as_str(), refusal.text, None).await;
                }
                Err(error) => {
                    if !self.tries_again(Some(&error)).await {
                        return self.not_acked(error).await;
                    }
                }
            }
        }
    }
}

/// Gives a handler its grace period, and then drops it.
async fn stop(handler: &mut Running, context: &TaskContext, grace: Duration) -> Handled {
    if !grace.is_zero() {
        context.request_stop();
        if let Ok(handled) = tokio::time::timeout(grace, handler.ended()).await {
            return handled;
        }
    }
    handler.abort();
    tokio::time::timeout(DROPPING, handler.ended()).await.ok().flatten()
}

/// The error for a handler that has taken too long.
fn too_slow(timeout: Duration, has_dependency: bool) -> TaskError {
    let text = format!("the handler gave no answer within {timeout:?}");
    // Without a breaker, nothing would ever end the holds of a message that always hangs.
    if has_dependency { TaskError::unavailable(text) } else { TaskError::retry("TIMEOUT", text) }
}

fn warn(delivery: &Delivery, Lost(error): &Lost) {
    tracing::warn!(id = delivery.message.id, %error, "the lease is lost: another worker may have the message");
}

fn settled(ended: Ended, settled: Result<Settled, Error>, job: &Job<'_>) -> Ended {
    match settled {
        // Its attempts were used up, or its time was over.
        Ok(Settled::DeadLettered(_) | Settled::Dropped(_) | Settled::Expired(_)) if ended == Ended::Retried => {
            Ended::Rejected
        }
        Ok(_) => ended,
        Err(error) => {
            let id = &job.delivery.message.id;
            tracing::warn!(message_id = id, %error, ?ended, "not settled");
            job.shared.warnings.say(&format!("{id}: not settled: {error}"));
            Ended::Lost
        }
    }
}

/// Cuts a text to at most `max` bytes.
fn cut(mut text: String, max: usize) -> String {
    text.truncate(text.floor_char_boundary(max));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_cut_between_characters() {
        assert_eq!(cut("short".to_owned(), 512), "short");
        assert_eq!(cut("ä".repeat(300), 512), "ä".repeat(256));
        assert_eq!(cut(format!("a{}", "ä".repeat(300)), 512).len(), 511);
    }
}
