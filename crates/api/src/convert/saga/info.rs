//! Where a saga is, and the lists of sagas.

use ticketrail_core::query::{
    Clock, HaltCause, SagaEvent, SagaEventKind, SagaFailure, SagaFilter, SagaInfo, SagaItem, SagaItems,
    SagaPastAttempts, SagaPhase, SagaSearchGap, SagaStepAttempts, SagaStepInfo, SagaStepLease, SagaStepState,
};
use ticketrail_core::{Timestamp, limits};
use ticketrail_proto::v1;

use super::{key_to_wire, phase_to_wire};
use crate::convert::field::{self, duration_of_ms, timestamp_of_ms};
use crate::convert::message;
use crate::status::FieldError;

/// What a list shows. `clock` says until when a phase must have begun to be `older_than`.
pub(crate) fn filter(wire: v1::ListSagasRequest, clock: &Clock) -> Result<SagaFilter, FieldError> {
    let v1::ListSagasRequest {
        namespace,
        definition,
        phase,
        stuck,
        search_key,
        older_than,
        page_size: _,
        page_token: _,
        failing,
        status,
        newest_first,
    } = wire;
    let older_than = match older_than {
        Some(age) => Some(field::duration_ms("older_than", &age, 0, 2 * limits::SAGA_TIME_MAX_MS)?),
        None => None,
    };
    Ok(SagaFilter {
        namespace: field::namespace(namespace)?,
        definition: match definition {
            all if all.is_empty() => all,
            name => field::queue_name("definition", name)?,
        },
        phase: self::phase(phase)?,
        stuck,
        search_key: field::text("search_key", search_key, limits::ID_BYTES)?,
        phase_until: older_than.map(|age| Timestamp(clock.cluster.0.saturating_sub(age))),
        failing,
        status: field::text("status", status, limits::FIELD_BYTES)?,
        newest_first,
    })
}

/// A phase to look for; unspecified: any.
fn phase(wire: i32) -> Result<Option<SagaPhase>, FieldError> {
    match v1::SagaPhase::try_from(wire) {
        Ok(v1::SagaPhase::Unspecified) => Ok(None),
        Ok(v1::SagaPhase::Running) => Ok(Some(SagaPhase::Running)),
        Ok(v1::SagaPhase::Compensating) => Ok(Some(SagaPhase::Compensating)),
        Ok(v1::SagaPhase::Completed) => Ok(Some(SagaPhase::Completed)),
        Ok(v1::SagaPhase::Compensated) => Ok(Some(SagaPhase::Compensated)),
        Err(_) => Err(FieldError::new("phase", format!("expected a phase from 0 to 4, but got {wire}"))),
    }
}

/// A saga in protobuf.
pub(crate) fn saga(info: SagaInfo) -> v1::Saga {
    let SagaInfo {
        key,
        version,
        phase,
        status,
        started_at,
        phase_since,
        deadline,
        search_keys,
        payload_search_keys,
        search_gaps,
        // Each step says it.
        stuck: _,
        given_up,
        owner,
        steps,
        events,
        events_dropped,
        input,
        input_bytes,
        content_type,
        priority,
        headers,
        failing,
        current,
        failure,
        marked,
        halted_by,
    } = info;
    v1::Saga {
        shadow: key.shadow,
        key: Some(key_to_wire(key)),
        version,
        phase: phase_to_wire(phase).into(),
        status,
        started_at: Some(timestamp_of_ms(started_at.0)),
        phase_since: Some(timestamp_of_ms(phase_since.0)),
        deadline: deadline.map(|at| timestamp_of_ms(at.0)),
        search_keys,
        payload_search_keys,
        search_gaps: search_gaps
            .into_iter()
            .map(|SagaSearchGap { path, reason }| v1::SagaSearchGap { path, reason })
            .collect(),
        steps: steps.into_iter().map(step).collect(),
        events: events.into_iter().map(event).collect(),
        events_dropped,
        input: input.unwrap_or_default(),
        content_type,
        input_bytes,
        owner,
        given_up,
        priority: Some(priority.into()),
        headers,
        failing,
        current: current.into_iter().map(step).collect(),
        failure: failure.map(|SagaFailure { step, code, text }| v1::SagaFailure { step, code, text }),
        marked,
        halted_by: halted_by.map(cause_name).unwrap_or_default().to_owned(),
    }
}

/// The names of causes are for programs, so they never change.
fn cause_name(cause: HaltCause) -> &'static str {
    match cause {
        HaltCause::Deadline => "deadline",
        HaltCause::Cancelled => "cancelled",
        HaltCause::Failure => "failure",
        HaltCause::Unproven => "unproven",
        HaltCause::Undone => "undone",
        HaltCause::Migrated => "migrated",
    }
}

fn step(step: SagaStepInfo) -> v1::SagaStepStatus {
    let SagaStepInfo {
        name,
        state,
        since,
        queue,
        message,
        attempts,
        window_remaining_ms,
        wait_until,
        output,
        output_bytes,
        signal,
        waits_for_undo,
        past,
        items,
        restored,
        asks_again,
    } = step;
    let SagaStepAttempts { failures, last_failure, due, lease, progress, key_hold } = attempts;
    v1::SagaStepStatus {
        name,
        state: state_to_wire(state).into(),
        since: since.map(|at| timestamp_of_ms(at.0)),
        queue,
        message_id: message.map(|id| id.to_string()).unwrap_or_default(),
        window_remaining: window_remaining_ms.map(duration_of_ms),
        output: output.unwrap_or_default(),
        wait_until: wait_until.map(|at| timestamp_of_ms(at.0)),
        failures,
        last_failure: last_failure.map(message::failure),
        next_attempt_at: due.map(|at| timestamp_of_ms(at.0)),
        lease: lease.map(|SagaStepLease { worker, granted_at, remaining_ms }| v1::Lease {
            worker,
            granted_at: Some(timestamp_of_ms(granted_at.0)),
            remaining: Some(duration_of_ms(remaining_ms)),
        }),
        output_bytes,
        signal,
        waits_for_undo,
        past: past.into_iter().map(self::past).collect(),
        items: items.map(self::items),
        progress,
        key_hold: key_hold.map(crate::convert::key::hold),
        restored,
        asks_again,
        // The state does not know these two. The service adds them.
        no_worker: false,
        held_by: String::new(),
    }
}

fn past(past: SagaPastAttempts) -> v1::SagaPastAttempts {
    let SagaPastAttempts { undo, failures, last_failure, stack_trace, in_doubt } = past;
    let (last_failure, in_doubt) = (Some(message::failure(last_failure)), in_doubt.map(message::failure));
    v1::SagaPastAttempts { undo, failures, last_failure, stack_trace, in_doubt }
}

fn items(items: SagaItems) -> v1::SagaItems {
    let SagaItems { count, begun, done, undone, open } = items;
    v1::SagaItems { count, begun, done, undone, open: open.into_iter().map(step).collect() }
}

/// An item of a list in protobuf.
pub(crate) fn item(item: SagaItem) -> v1::SagaItem {
    v1::SagaItem { index: item.index, steps: item.steps.into_iter().map(step).collect() }
}

fn state_to_wire(state: SagaStepState) -> v1::SagaStepState {
    match state {
        SagaStepState::Pending => v1::SagaStepState::Pending,
        SagaStepState::Live => v1::SagaStepState::Live,
        SagaStepState::Done => v1::SagaStepState::Done,
        SagaStepState::Failed => v1::SagaStepState::Failed,
        SagaStepState::Unknown => v1::SagaStepState::Unknown,
        SagaStepState::Undoing => v1::SagaStepState::Undoing,
        SagaStepState::Undone => v1::SagaStepState::Undone,
        SagaStepState::Stuck => v1::SagaStepState::Stuck,
        SagaStepState::GivenUp => v1::SagaStepState::GivenUp,
        SagaStepState::Skipped => v1::SagaStepState::Skipped,
        SagaStepState::Cancelled => v1::SagaStepState::Cancelled,
    }
}

fn event(event: SagaEvent) -> v1::SagaEvent {
    let SagaEvent { at, kind, step, code, text } = event;
    let at = Some(timestamp_of_ms(at.0));
    v1::SagaEvent { at, r#type: event_type(kind).to_owned(), step, code, text }
}

/// The names of events are for programs, so they never change.
fn event_type(kind: SagaEventKind) -> &'static str {
    match kind {
        SagaEventKind::Started => "started",
        SagaEventKind::StepStarted => "step_started",
        SagaEventKind::StepDone => "step_done",
        SagaEventKind::StepFailed => "step_failed",
        SagaEventKind::StepUnknown => "step_unknown",
        SagaEventKind::StepEarly => "step_early",
        SagaEventKind::StepSkipped => "step_skipped",
        SagaEventKind::Migrated => "migrated",
        SagaEventKind::UndoStarted => "undo_started",
        SagaEventKind::Undone => "undone",
        SagaEventKind::Stuck => "stuck",
        SagaEventKind::Retried => "retried",
        SagaEventKind::GivenUp => "given_up",
        SagaEventKind::Cancelled => "cancelled",
        SagaEventKind::Deadline => "deadline",
        SagaEventKind::Completed => "completed",
        SagaEventKind::Compensated => "compensated",
        SagaEventKind::Overdue => "overdue",
        SagaEventKind::NotPublished => "not_published",
    }
}
