//! The contract of participants. It keeps a late worker from charging after its undo.
//!
//! - A call whose step is undone, or is being undone, is refused.
//! - The undo of a step that was never called succeeds, and is recorded, so that a late call is refused.
//! - The undo of a call that did not end finds out what became of it, or waits until it cannot have an effect any more.
//! - An undo that a migration has added or moved believes its saga, unless the inbox knows of an effect or of an undo.

use std::ops::ControlFlow;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use prost::Message as _;
use ticketrail_proto::v1;
use ticketrail_proto::v1::settlement::Verdict;

use super::call::{Ask, Call, Handling};
use super::inbox::{self, Begun, Inbox, InboxError, State, ToUndo};
use super::owner;
use crate::worker::OUTPUT;
use crate::{Output, TaskError, retry};

/// The maximum size of an output and the changes that go with it, in bytes, as the inbox keeps them.
pub(super) const RESULT: usize = 1 << 20;
/// The same for an undo: as much as a request to the server.
const UNDO_RESULT: usize = 16 << 20;
/// The shortest time until an undo in doubt is tried again.
const LEAST: Duration = Duration::from_millis(100);

/// Carries out a step: at most one call takes effect, and none after the undo.
pub(super) async fn step(
    inbox: &impl Inbox,
    timeout: Duration,
    mut call: Call,
    handler: impl FnOnce(Call) -> Handling,
) -> Result<Output, TaskError> {
    let receive_count = call.task.receive_count;
    // The time-out counts from before the record: an undo takes it for over when this time has passed since.
    let until = retry::now() + timeout;
    let begun = owner::change_own(inbox, &mut call, move |record, now| inbox::begin(record, receive_count, now)).await;
    let key = call.forward_key.clone();
    let epoch = match begun? {
        Begun::Call { epoch } => epoch,
        Begun::Before { result } => return decode(&result),
        Begun::Undone => {
            let text = format!("expected a step to carry out, but {} is undone, or is being undone", call.step);
            return Err(TaskError::permanent("STEP_UNDONE", text));
        }
    };
    call.epoch = epoch;
    let output = match limited(until, call, handler).await {
        Ok(output) => output,
        Err(error) => {
            if let TaskError::Permanent { .. } = error {
                let failed = inbox.change(&key, move |record, now| inbox::fail(record, epoch, now)).await;
                // Without this record, an undo takes the call for one that did not end. That is safe.
                failed.unwrap_or_else(|error| tracing::warn!(key, %error, "a failure is not recorded"));
            }
            return Err(error);
        }
    };
    let result = encode(output, RESULT)?;
    match inbox.change(&key, move |record, now| inbox::succeed(record, result, now)).await.map_err(inbox_failed)? {
        Some(result) => decode(&result),
        None => {
            tracing::error!(
                key,
                "a call took effect while its step was undone: is the participant's time-out too short?"
            );
            Err(TaskError::retry("STEP_UNDONE", "expected to end before the undo, but the step is undone"))
        }
    }
}

/// Tells a restored saga whether a step is still done. The saga has the step's result already, so the ack carries nothing.
pub(super) async fn check(inbox: &impl Inbox, mut call: Call) -> Result<Output, TaskError> {
    let started_at = call.context.saga_times().started_at;
    let read = move |record, now| inbox::check(inbox::or_pruned(record, started_at, now), now);
    let (code, but) = match owner::change_own(inbox, &mut call, read).await? {
        State::Done { .. } => return Ok(Output::default()),
        State::Undoing { .. } | State::Undone => ("STEP_UNDONE", "it is undone, or is being undone"),
        State::Begun { .. } | State::Failed => ("NO_RECORD", "the inbox has no record of that"),
    };
    Err(TaskError::permanent(code, format!("expected {} to be done, but {but}", call.step)))
}

/// Bars all further calls of a step, and finds out whether there is something to undo. If there is nothing, it breaks with the
/// result for the ack. The error says that this cannot be known yet.
pub(super) async fn begin_undo(
    inbox: &impl Inbox,
    timeout: Duration,
    mut call: Call,
    ask: Option<Ask>,
    in_transaction: bool,
) -> Result<ControlFlow<Output, Call>, TaskError> {
    let (receive_count, times) = (call.task.receive_count, call.context.saga_times());
    let assumed = assumed_state(&call)?;
    let begin = move |record, now: SystemTime| {
        let record = inbox::or_pruned(inbox::or_assumed(record, assumed, now), times.started_at, now);
        inbox::begin_undo(record, receive_count, now + times.skipped)
    };
    let (epoch, refused_for) = match owner::change_own(inbox, &mut call, begin).await? {
        ToUndo::Nothing => return first_result(inbox, &call, Output::default()).await.map(ControlFlow::Break),
        ToUndo::Call { epoch, result } => {
            let own_output = Some(decode(&result)?.bytes);
            return Ok(ControlFlow::Continue(Call { epoch, own_output, ..call }));
        }
        ToUndo::InDoubt { epoch, refused_for } => (epoch, refused_for),
    };
    call = Call { epoch, in_doubt: true, ..call };
    // No call has begun for as long as calls have been refused, and each call ends within the time-out.
    let left = timeout.saturating_sub(refused_for);
    let effect = match ask {
        Some(ask) => Some(limited(retry::now() + timeout, call.clone(), |call| ask(call)).await?),
        None => None,
    };
    match effect {
        Some(true) => Ok(ControlFlow::Continue(Call { in_doubt: false, ..call })),
        Some(false) | None if !left.is_zero() => Err(TaskError::Retry {
            code: "CALL_OPEN".to_owned(),
            text: format!("expected the call to have ended, but it may still take effect for {left:?}"),
            delay: Some(left.max(LEAST)),
        }),
        Some(false) => end_undo(inbox, &call, Output::default()).await.map(ControlFlow::Break),
        // Such a handler counts on the inbox to know, and would undo what may never have happened.
        None if in_transaction && times.step_unknown => {
            let text = format!(
                "expected a record of how {} ended, but it gave no answer and its undo comes from a migration; \
                 check whether it took effect, undo that by hand, and complete the undo",
                call.step
            );
            Err(TaskError::permanent("NO_RECORD", text))
        }
        None => Ok(ControlFlow::Continue(call)),
    }
}

/// What the saga knows of a step whose undo a migration has added or moved. `None`: it is any other undo.
fn assumed_state(call: &Call) -> Result<Option<State>, TaskError> {
    let times = call.context.saga_times();
    if !times.new_undo {
        return Ok(None);
    }
    if times.step_unknown {
        return Ok(Some(State::Begun { repeated: true }));
    }
    let bytes = call.output_bytes(&call.step).cloned().unwrap_or_default();
    Ok(Some(State::Done { result: encode(Output { bytes, commit: None }, RESULT)? }))
}

/// Whether there is still something to undo.
#[cfg(feature = "postgres")]
pub(super) async fn is_undoing(inbox: &impl Inbox, key: &str) -> Result<bool, TaskError> {
    inbox.change(key, inbox::is_undoing).await.map_err(inbox_failed)
}

/// Records the result of an undo, and then that there is nothing more to undo. Returns the result for the ack.
pub(super) async fn end_undo(inbox: &impl Inbox, call: &Call, output: Output) -> Result<Output, TaskError> {
    let first = first_result(inbox, call, output).await?;
    inbox.change(&call.forward_key, inbox::end_undo).await.map_err(inbox_failed)?;
    Ok(first)
}

/// Stores the result of an undo under its own key, unless an earlier attempt has. Returns the one that is stored.
async fn first_result(inbox: &impl Inbox, call: &Call, output: Output) -> Result<Output, TaskError> {
    let result = encode(output, UNDO_RESULT)?;
    let stored = inbox.change(&call.idempotency_key, move |record, now| inbox::succeed(record, result, now)).await;
    decode(&stored.map_err(inbox_failed)?.unwrap_or_default())
}

/// Runs a handler, and drops it at `until`. If that is over already, because the process stood still, it does not begin.
pub(super) async fn limited<T>(
    until: Instant,
    call: Call,
    handler: impl FnOnce(Call) -> Handling<T>,
) -> Result<T, TaskError> {
    let late =
        || TaskError::retry("TIMEOUT", "expected the handler to end within the participant's time-out, but it did not");
    if retry::now() >= until {
        return Err(late());
    }
    let context = call.context.clone();
    let returned = tokio::time::timeout_at(until.into(), handler(call)).await.map_err(|_| late())??;
    context.unless_stopped(returned)
}

/// An error of the inbox counts no failure, unless the handler has caused it: nothing is wrong with the message.
pub(super) fn inbox_failed(error: InboxError) -> TaskError {
    match error {
        InboxError::RolledBack => TaskError::retry("ROLLED_BACK", error),
        #[cfg(feature = "postgres")]
        InboxError::Store(cause) if inbox::postgres::is_serialization_failure(&*cause) => {
            TaskError::retry_with_causes(inbox::postgres::SERIALIZATION_FAILURE, &*cause)
        }
        InboxError::File { .. }
        | InboxError::InUse { .. }
        | InboxError::Damaged { .. }
        | InboxError::Full { .. }
        | InboxError::Closed
        | InboxError::Store(_) => TaskError::unavailable(error),
    }
}

/// An output, and the changes that go with it, as the inbox keeps them: so a repeat tells the saga the same as the first
/// call. They are a commit with an ack in its first place.
pub(super) fn encode(output: Output, limit: usize) -> Result<Bytes, TaskError> {
    let Output { bytes, commit } = output;
    let len = bytes.len();
    // After an effect there is no permanent failure: the step must be undone.
    let commit = commit.unwrap_or_else(|| Ok(v1::CommitRequest::default()));
    let mut commit = commit.map_err(|text| TaskError::after_work("COMMIT", text))?;
    let ack = v1::Settlement { lease_token: Bytes::new(), verdict: Some(Verdict::Ack(v1::Ack { output: bytes })) };
    commit.settle.insert(0, ack);
    let result = Bytes::from(commit.encode_to_vec());
    if len > OUTPUT || result.len() > limit {
        let all = result.len();
        let text = format!(
            "expected an output of at most {OUTPUT} bytes, and {limit} with its commit, but they have {len} and {all}"
        );
        return Err(TaskError::after_work(if len > OUTPUT { "OUTPUT" } else { "COMMIT" }, text));
    }
    Ok(result)
}

pub(super) fn decode(result: &Bytes) -> Result<Output, TaskError> {
    let wrong =
        |why: String| TaskError::retry("INBOX", format!("expected a result that this version wrote, but {why}"));
    let mut commit = v1::CommitRequest::decode(result.clone()).map_err(|error| wrong(error.to_string()))?;
    let ack = if commit.settle.is_empty() { None } else { commit.settle.remove(0).verdict };
    let Some(Verdict::Ack(v1::Ack { output })) = ack else { return Err(wrong("it has no output".to_owned())) };
    // Every commit names its namespace.
    let commit = (!commit.namespace.is_empty()).then_some(Ok(commit));
    Ok(Output { bytes: output, commit })
}
