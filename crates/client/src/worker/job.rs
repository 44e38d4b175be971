//! One delivery, from its arrival to its settlement.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Semaphore, SemaphorePermit, watch};

use super::{OUTPUT, Output, PAUSE, PAUSE_MAX, Task, TaskContext, TaskError};
use crate::error::{Error, Reason};
use crate::receive::Delivery;
use crate::settle::settle_one;
use crate::{Commit, Settled, Settlement, retry};

/// The phase of a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Handlers start and run.
    Working,
    /// No more handlers start.
    Draining,
    /// Running handlers are stopped.
    Cut,
}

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
/// The pause after a failed extension, and the shortest time between two.
const LEAST: Duration = Duration::from_millis(100);
/// How long the lease of a step lasts at most once its saga is being undone. The server cuts it to that.
const LAST_MINUTE: Duration = Duration::from_secs(60);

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
}

/// The lease is over, and another worker may have the message.
struct Lost;

/// Why a handler is asked to stop.
enum Interruption {
    /// It has taken too long, and its message is settled with this.
    Overdue(TaskError),
    /// The drain time is over.
    Cut,
    /// Its lease is lost.
    Lost,
}

/// The places of a worker's handlers.
pub(super) struct Slots {
    free: Semaphore,
    /// No handler starts before this time: a partner has asked for a pause.
    resume_at: watch::Sender<Instant>,
}

impl Slots {
    pub(super) fn new(count: usize) -> Self {
        Self { free: Semaphore::new(count), resume_at: watch::Sender::new(retry::now()) }
    }

    async fn acquire(&self) -> Option<SemaphorePermit<'_>> {
        let place = self.free.acquire().await.ok();
        loop {
            let resume_at = *self.resume_at.borrow();
            if resume_at <= retry::now() {
                return place;
            }
            tokio::time::sleep_until(resume_at.into()).await;
        }
    }

    fn pause(&self, pause: Duration) {
        self.resume_at.send_modify(|at| *at = (retry::now() + pause).max(*at));
    }
}

/// A delivery with the state that it shares with its worker.
pub(super) struct Job {
    delivery: Delivery,
    options: Options,
    slots: Arc<Slots>,
    phases: watch::Receiver<Phase>,
}

impl Job {
    pub(super) fn new(delivery: Delivery, options: Options, slots: Arc<Slots>, phases: watch::Receiver<Phase>) -> Self {
        Self { delivery, options, slots, phases }
    }

    /// Waits for a slot, runs the handler, and settles the message.
    pub(super) async fn run<F>(self, handle: impl FnOnce(Task, TaskContext) -> F) -> Ended
    where
        F: Future<Output = Result<Output, TaskError>>,
    {
        let Self { mut delivery, options, slots, mut phases } = self;
        let (lease, has_dependency) = (options.lease, delivery.has_dependency());
        let place = tokio::select! {
            biased;
            () = reached(&mut phases, Phase::Draining) => None,
            place = slots.acquire() => place,
            Lost = keep(&mut delivery, lease, |_| {}) => return Ended::Lost,
        };
        let Some(_place) = place else { return settled(Ended::Released, delivery.release().await) };
        let task = Task {
            message: delivery.message.clone(),
            receive_count: delivery.receive_count,
            failures: delivery.failures,
            saga: delivery.saga.clone(),
        };
        let context = TaskContext::new(delivery.lease_ends());
        context.set_replayed(delivery.replayed);
        let handle = |task| handle(task, context.clone());
        #[cfg(feature = "opentelemetry")]
        let handle = move |task| crate::trace::process(task, handle);
        let handled = match attend(handle(task), &mut delivery, options, &context, &mut phases).await {
            Ok(handled) => handled,
            Err(Interruption::Overdue(error)) => Err(error),
            Err(Interruption::Cut) => return settled(Ended::Released, delivery.release().await),
            Err(Interruption::Lost) => return Ended::Lost,
        };
        let no_effect = handled.as_ref().is_err_and(|error| context.vouches_for(error));
        match handled {
            Ok(output) => ack(delivery, lease, output).await,
            Err(TaskError::Retry { code, text, delay }) => {
                settled(Ended::Retried, delivery.retry(cut(code, CODE), cut(text, TEXT), delay).await)
            }
            Err(TaskError::Permanent { code, text }) if no_effect => {
                settled(Ended::Rejected, delivery.no_effect(cut(code, CODE), cut(text, TEXT)).await)
            }
            Err(TaskError::Permanent { code, text }) => {
                settled(Ended::Rejected, delivery.reject(cut(code, CODE), cut(text, TEXT)).await)
            }
            Err(TaskError::Unavailable { dependency, text, pause }) => {
                // A breaker slows its workers down by itself. The message that comes next may be its probe.
                let pause = pause.unwrap_or(if has_dependency { Duration::ZERO } else { PAUSE }).min(PAUSE_MAX);
                tracing::warn!(id = delivery.message.id, dependency, text, ?pause, "held: something is unavailable");
                let (text, delay) = (cut(text, TEXT), context.delay());
                let held = if delay.is_zero() {
                    delivery.unavailable(dependency, text).await
                } else {
                    slots.pause(delay.min(PAUSE_MAX));
                    let unavailable = Settlement::unavailable(&delivery, dependency, text);
                    hold(delivery, unavailable, delay).await
                };
                let ended = settled(Ended::Released, held);
                tokio::select! {
                    () = tokio::time::sleep(pause) => {}
                    () = reached(&mut phases, Phase::Draining) => {}
                }
                ended
            }
        }
    }
}

/// Keeps the lease until a handler has ended. One that is asked to stop has its grace period, and of its result only success
/// counts.
async fn attend(
    handler: impl Future<Output = Result<Output, TaskError>>,
    delivery: &mut Delivery,
    Options { lease, stop_when_lost, timeout, grace }: Options,
    context: &TaskContext,
    phases: &mut watch::Receiver<Phase>,
) -> Result<Result<Output, TaskError>, Interruption> {
    // The limits of a queue count leases, so no handler may go on without one.
    let stop_when_lost = stop_when_lost || delivery.limited;
    let has_dependency = delivery.has_dependency();
    let mut handler = pin!(handler);
    let mut lost = pin!(async {
        let Lost = keep(delivery, lease, |ends| context.set_lease_ends(ends)).await;
        context.set_lease_ends(retry::now());
        if !stop_when_lost {
            std::future::pending::<()>().await;
        }
    });
    let mut why = tokio::select! {
        biased;
        handled = &mut handler => return Ok(handled),
        error = overdue(timeout, has_dependency) => Interruption::Overdue(error),
        () = reached(phases, Phase::Cut) => Interruption::Cut,
        () = &mut lost => Interruption::Lost,
    };
    if grace.is_zero() {
        return Err(why);
    }
    context.request_stop();
    let mut ending = pin!(tokio::time::timeout(grace, handler));
    loop {
        let is_lost = matches!(why, Interruption::Lost);
        tokio::select! {
            biased;
            ended = &mut ending => return match ended {
                Ok(Ok(output)) if !is_lost => Ok(Ok(output)),
                Ok(_) | Err(_) => Err(why),
            },
            () = &mut lost, if !is_lost => why = Interruption::Lost,
        }
    }
}

/// Holds a message for at least `delay`. A cluster whose upgrade is not finalized refuses the delay, and with it the whole
/// request. So this has a request of its own, and is then sent without the delay.
async fn hold(delivery: Delivery, unavailable: Settlement, delay: Duration) -> Result<Settled, Error> {
    match settle_one(delivery.client(), unavailable.clone().held_for(delay)).await {
        Err(error) if error.reason() != Some(&Reason::LeaseLost) => settle_one(delivery.client(), unavailable).await,
        settled => settled,
    }
}

/// Acks a delivery with the output of its handler, and makes the changes that go with it.
async fn ack(mut delivery: Delivery, lease: Option<Duration>, output: Output) -> Ended {
    let Output { bytes, commit } = output;
    if bytes.len() > OUTPUT {
        let text = format!("expected an output of at most {OUTPUT} bytes, but the handler gave {}", bytes.len());
        // The work is done. A step of a saga that is rejected would count as one without an effect, and not be undone.
        return match delivery.saga {
            Some(_) => settled(Ended::Retried, delivery.retry("OUTPUT", text, None).await),
            None => settled(Ended::Rejected, delivery.reject("OUTPUT", text).await),
        };
    }
    let parts = match commit {
        None => return settled(Ended::Acked, delivery.ack_with(bytes).await),
        Some(Ok(parts)) => parts,
        Some(Err(wrong)) => return settled(Ended::Retried, delivery.retry("COMMIT", cut(wrong, TEXT), None).await),
    };
    let commit = Commit::of_parts(delivery.client().clone(), parts).settle(Settlement::ack_with(&delivery, bytes));
    let committed = loop {
        // A commit may wait for room on a full queue.
        let committed = tokio::select! {
            biased;
            committed = commit.clone().send() => committed,
            never = keep_or_go_on(&mut delivery, lease) => match never {},
        };
        match &committed {
            // The work is done, so this is sent for as long as the lease lasts, like a plain ack. It can't take effect twice:
            // after the first time the lease is over.
            Err(Error::Unavailable { .. } | Error::Unknown { .. }) if !delivery.lease_remaining().is_zero() => {
                tracing::debug!(id = delivery.message.id, "no answer to the commit with the ack: retrying");
            }
            Ok(_) | Err(_) => break committed,
        }
    };
    match committed {
        Ok(_) => Ended::Acked,
        Err(Error::Refused(refusal)) if refusal.reason != Reason::LeaseLost => {
            let code = cut(refusal.reason.as_str().to_owned(), CODE);
            settled(Ended::Retried, delivery.retry(code, cut(refusal.text, TEXT), None).await)
        }
        Err(error) => settled(Ended::Lost, Err(error)),
    }
}

/// Waits until a handler has taken too long.
async fn overdue(timeout: Option<Duration>, has_dependency: bool) -> TaskError {
    let Some(timeout) = timeout else { return std::future::pending().await };
    tokio::time::sleep(timeout).await;
    let text = format!("the handler gave no answer within {timeout:?}");
    // Without a breaker, nothing would ever end the holds of a message that always hangs.
    if has_dependency { TaskError::unavailable(text) } else { TaskError::retry("TIMEOUT", text) }
}

/// Waits until the worker has reached `phase`.
async fn reached(phases: &mut watch::Receiver<Phase>, phase: Phase) {
    // If this fails, the worker was dropped, and its jobs with it.
    let _ = phases.wait_for(|now| *now >= phase).await;
}

/// Extends the lease. If it is lost, what goes on beside this is not disturbed.
async fn keep_or_go_on(delivery: &mut Delivery, lease: Option<Duration>) -> std::convert::Infallible {
    let Lost = keep(delivery, lease, |_| {}).await;
    std::future::pending().await
}

/// Extends the lease whenever a third of it is over, until it is lost. `ends` hears of each new end.
async fn keep(delivery: &mut Delivery, lease: Option<Duration>, ends: impl Fn(Instant)) -> Lost {
    let mut third = (lease.unwrap_or_else(|| delivery.lease_remaining()) / 3).max(LEAST);
    loop {
        // The lease has also run while the delivery was on its way.
        let two_thirds = third * 2;
        tokio::time::sleep(delivery.lease_remaining().saturating_sub(two_thirds).max(LEAST)).await;
        match delivery.extend(lease).await {
            Ok(left) => {
                third = (left / 3).max(LEAST);
                ends(delivery.lease_ends());
            }
            Err(error) if error.reason() == Some(&Reason::LeaseLost) || delivery.lease_remaining().is_zero() => {
                tracing::warn!(id = delivery.message.id, %error, "the lease is lost: another worker may have the message");
                return Lost;
            }
            Err(error) if matches!(error.reason(), Some(Reason::SagaCancelling | Reason::StepOverdue)) => {
                tracing::info!(id = delivery.message.id, %error, "the handler has a minute left at most");
                let left = delivery.lease_remaining().min(LAST_MINUTE);
                ends(retry::now() + left);
                tokio::time::sleep(left).await;
                return Lost;
            }
            Err(error) => tracing::debug!(id = delivery.message.id, %error, "not extended yet"),
        }
    }
}

fn settled(ended: Ended, settled: Result<Settled, Error>) -> Ended {
    match settled {
        // Its attempts were used up, or its time was over.
        Ok(Settled::DeadLettered(_) | Settled::Dropped(_) | Settled::Expired(_)) if ended == Ended::Retried => {
            Ended::Rejected
        }
        Ok(_) => ended,
        Err(error) => {
            tracing::warn!(%error, ?ended, "not settled");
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
