//! Sagas: their changes, what has come of them, and what a worker gets of them.
//!
//! - [`definition`]: definitions; [`info`]: where a saga is.

pub(crate) mod definition;
pub(crate) mod info;
pub(crate) mod migration;
pub(crate) mod preview;

use std::time::Duration;

use ticketrail_core::command::{
    CancelSaga, CompleteStep, RetryStep, SagaChange, SagaKey, SagaVerb, StartSaga, StepResult,
};
use ticketrail_core::limits;
use ticketrail_core::query::{SagaDelivery, SagaMessage, SagaPhase};
use ticketrail_core::reply::{SagaCancelled, SagaOutcome, SagaResult, SagaStarted};
use ticketrail_proto::v1;

use super::field::{self, at_most};
use super::{message, settle};
use crate::status::{self, FieldError, Refusal};

/// The namespace of a commit whose saga parts are read. `None`: the request is not a part of a commit.
pub(crate) type InCommit<'a> = Option<&'a str>;

/// The saga that the field `{at}saga` names.
pub(crate) fn key(
    at: &str,
    commit: InCommit<'_>,
    wire: Option<v1::SagaKey>,
    shadow: bool,
) -> Result<SagaKey, FieldError> {
    let field = |name: &str| format!("{at}saga.{name}");
    let Some(v1::SagaKey { namespace, definition, id }) = wire else {
        return Err(FieldError::new(format!("{at}saga"), "expected a saga, but none is named"));
    };
    let namespace = match commit {
        Some(commit) if namespace.is_empty() => commit.to_owned(),
        Some(_) | None => {
            field::namespace(namespace).map_err(|error| FieldError { field: field("namespace"), ..error })?
        }
    };
    if let Some(commit) = commit.filter(|commit| *commit != namespace) {
        let reason = format!("expected the namespace of the commit, {commit:?}, or none, but got {namespace:?}");
        return Err(FieldError::new(field("namespace"), reason));
    }
    let definition = field::queue_name(&field("definition"), definition)?;
    if id.is_empty() {
        return Err(FieldError::new(field("id"), format!("expected 1 to {} bytes, but got none", limits::NAME_BYTES)));
    }
    Ok(SagaKey { namespace, definition, id: field::id(field("id"), id, limits::NAME_BYTES)?, shadow })
}

/// One change in a commit of this namespace, from the field `at`.
pub(crate) fn part(namespace: &str, at: &str, wire: v1::SagaPart) -> Result<SagaChange, FieldError> {
    use v1::saga_part::Change;
    let commit = Some(namespace);
    let (verb, own, change) = match wire.change {
        Some(Change::Start(wire)) => {
            ("start", own(&wire.request_id, &wire.fences), start(&format!("{at}.start."), commit, wire)?)
        }
        Some(Change::Complete(wire)) => {
            ("complete", own(&wire.request_id, &wire.fences), complete(&format!("{at}.complete."), commit, wire)?)
        }
        Some(Change::Retry(wire)) => {
            ("retry", own(&wire.request_id, &wire.fences), retry(&format!("{at}.retry."), commit, wire)?)
        }
        Some(Change::Cancel(wire)) => {
            ("cancel", own(&wire.request_id, &wire.fences), cancel(&format!("{at}.cancel."), commit, wire)?)
        }
        None => {
            let reason = "expected one of start, complete, retry, cancel, but got none that is known";
            return Err(FieldError::new(at, reason));
        }
    };
    if let Some(field) = own {
        let reason = "expected none, since that of the commit applies, but there is one; remove it";
        return Err(FieldError::new(format!("{at}.{verb}.{field}"), reason));
    }
    Ok(change)
}

/// The field that a part must not have, because its commit has it.
fn own(id: &Option<v1::RequestId>, fences: &[v1::Fence]) -> Option<&'static str> {
    if id.is_some() { Some("request_id") } else { (!fences.is_empty()).then_some("fences") }
}

fn change(saga: SagaKey, verb: SagaVerb) -> SagaChange {
    SagaChange { saga: Some(saga), verb: Some(verb) }
}

/// The start of a saga, from the fields after `at`.
pub(crate) fn start(at: &str, commit: InCommit<'_>, wire: v1::StartSagaRequest) -> Result<SagaChange, FieldError> {
    let v1::StartSagaRequest {
        request_id: _,
        fences: _,
        saga,
        input,
        content_type,
        search_keys,
        deadline,
        shadow,
        headers,
        priority,
    } = wire;
    let saga = key(at, commit, saga, shadow)?;
    at_most(format_args!("{at}input"), "bytes", input.len(), limits::BODY_BYTES)?;
    at_most(format_args!("{at}search_keys"), "keys", search_keys.len(), limits::SAGA_SEARCH_KEYS)?;
    for (number, key) in search_keys.iter().enumerate() {
        let field = format!("{at}search_keys[{number}]");
        if key.is_empty() {
            return Err(FieldError::new(field, format!("expected 1 to {} bytes, but got none", limits::ID_BYTES)));
        }
        field::id(&field, key.clone(), limits::ID_BYTES)?;
    }
    let deadline_at_ms = match deadline {
        // 0 means the deadline of the definition, so the first millisecond of 1970 becomes the second.
        Some(time) => field::timestamp_ms(&format!("{at}deadline"), &time)?.max(1),
        None => 0,
    };
    let content_type = field::text(format_args!("{at}content_type"), content_type, limits::FIELD_BYTES)?;
    message::check_headers(format_args!("{at}headers"), &headers)?;
    let priority =
        priority.map(|priority| field::priority(&format!("{at}priority"), priority)).transpose()?.map(u32::from);
    Ok(change(saga, SagaVerb::Start(StartSaga { input, content_type, search_keys, deadline_at_ms, headers, priority })))
}

/// The end of a step, from the fields after `at`.
pub(crate) fn complete(
    at: &str,
    commit: InCommit<'_>,
    wire: v1::CompleteStepRequest,
) -> Result<SagaChange, FieldError> {
    use v1::complete_step_request::Outcome;
    let v1::CompleteStepRequest { request_id: _, fences: _, saga, step, outcome, reason, shadow, undo, give_up } = wire;
    let saga = key(at, commit, saga, shadow)?;
    let step = self::step(at, step)?;
    let result = match outcome {
        Some(Outcome::Output(_)) | None if give_up => {
            return Err(FieldError::new(
                format!("{at}failure"),
                "expected a failure with `give_up`, but there is none",
            ));
        }
        Some(Outcome::Output(output)) => {
            at_most(format_args!("{at}output"), "bytes", output.len(), limits::OUTPUT_BYTES)?;
            StepResult::Done(output)
        }
        Some(Outcome::Failure(v1::StepFailure { code, text })) => {
            StepResult::Failed(settle::failure(&format!("{at}failure"), code, text)?)
        }
        None => {
            let reason = "expected an output, which may be empty, or a failure, but got neither";
            return Err(FieldError::new(format!("{at}output"), reason));
        }
    };
    let reason = self::reason(at, reason)?;
    Ok(change(saga, SagaVerb::Complete(CompleteStep { step, result: Some(result), reason, undo, give_up })))
}

/// Another try of a step, from the fields after `at`.
pub(crate) fn retry(at: &str, commit: InCommit<'_>, wire: v1::RetryStepRequest) -> Result<SagaChange, FieldError> {
    let v1::RetryStepRequest { request_id: _, fences: _, saga, step, reason, shadow } = wire;
    let saga = key(at, commit, saga, shadow)?;
    let retry = RetryStep { step: self::step(at, step)?, reason: self::reason(at, reason)? };
    Ok(change(saga, SagaVerb::Retry(retry)))
}

/// The cancel of a saga, from the fields after `at`.
pub(crate) fn cancel(at: &str, commit: InCommit<'_>, wire: v1::CancelSagaRequest) -> Result<SagaChange, FieldError> {
    let v1::CancelSagaRequest { request_id: _, fences: _, saga, reason, shadow, force } = wire;
    let saga = key(at, commit, saga, shadow)?;
    Ok(change(saga, SagaVerb::Cancel(CancelSaga { reason: self::reason(at, reason)?, force })))
}

/// The name of a step, or of an item's step, such as `reserve[3]`.
fn step(at: &str, name: String) -> Result<String, FieldError> {
    let field = format!("{at}step");
    let Some((step, index)) = name.strip_suffix(']').and_then(|name| name.split_once('[')) else {
        return field::queue_name(&field, name);
    };
    field::queue_name(&field, step.to_owned())?;
    if !index.parse::<usize>().is_ok_and(|number| number < limits::SAGA_ITEMS && number.to_string() == index) {
        let last = limits::SAGA_ITEMS - 1;
        let reason =
            format!("expected the index of an item, 0 to {last}, as in `{step}[3]`, but the brackets hold none");
        return Err(FieldError::new(field, reason));
    }
    Ok(name)
}

fn reason(at: &str, text: String) -> Result<String, FieldError> {
    field::text(format_args!("{at}reason"), text, limits::NOTE_BYTES)
}

/// What has come of one change. The position in the log is added by the caller.
pub(crate) fn result(result: &SagaResult) -> Result<v1::SagaPartResult, Refusal> {
    use v1::saga_part_result::Outcome;
    let outcome = match &result.outcome {
        Some(SagaOutcome::Started(started)) => Outcome::Started(self::started(started)),
        Some(SagaOutcome::Completed(completed)) => {
            Outcome::Completed(v1::CompleteStepResponse { position: None, duplicate: completed.duplicate })
        }
        Some(SagaOutcome::Retried(_)) => Outcome::Retried(v1::RetryStepResponse { position: None }),
        Some(SagaOutcome::Cancelled(cancelled)) => {
            let SagaCancelled { phase, never_started, duplicate } = *cancelled;
            let phase = stored_phase(phase).into();
            Outcome::Cancelled(v1::CancelSagaResponse { position: None, phase, never_started, duplicate })
        }
        Some(SagaOutcome::Rejected(record)) => Outcome::Error(status::item(record)),
        None => return Err(Refusal::mismatch("the result of a change of a saga")),
    };
    Ok(v1::SagaPartResult { outcome: Some(outcome) })
}

fn started(started: &SagaStarted) -> v1::StartSagaResponse {
    let SagaStarted { already_started, phase, version } = *started;
    v1::StartSagaResponse { position: None, already_started, phase: stored_phase(phase).into(), version }
}

/// A stored phase. Unspecified if it is from a newer version.
fn stored_phase(phase: i32) -> v1::SagaPhase {
    SagaPhase::try_from(phase).map_or(v1::SagaPhase::Unspecified, phase_to_wire)
}

/// A phase in protobuf.
pub(crate) fn phase_to_wire(phase: SagaPhase) -> v1::SagaPhase {
    match phase {
        SagaPhase::Running => v1::SagaPhase::Running,
        SagaPhase::Compensating => v1::SagaPhase::Compensating,
        SagaPhase::Completed => v1::SagaPhase::Completed,
        SagaPhase::Compensated => v1::SagaPhase::Compensated,
    }
}

/// What the worker of a saga's message gets beside the input. `skipped` is the time that a node for tests has skipped.
pub(crate) fn delivery(delivery: SagaDelivery, skipped: Duration) -> v1::SagaDelivery {
    let SagaDelivery {
        message,
        outputs,
        started_at,
        repeats_since,
        repeats_until,
        input_checksum,
        check,
        new_undo,
        step_unknown,
    } = delivery;
    v1::SagaDelivery {
        outputs: outputs.into_iter().map(|output| (output.step, output.output)).collect(),
        started_at: started_at.map(|at| field::timestamp_of_ms(at.0)),
        repeats_since: repeats_since.map(|at| field::timestamp_of_ms(at.0)),
        repeats_until: repeats_until.map(|at| field::timestamp_of_ms(at.0)),
        input_checksum,
        check,
        new_undo,
        step_unknown,
        skipped: (!skipped.is_zero()).then(|| field::duration(skipped)),
        ..step_of_message(message)
    }
}

/// Repeats `new_undo` in a header, which workers of any client and release can read. One of the saga's own must not pass for it.
pub(crate) fn flag_new_undo(delivery: &SagaDelivery, message: &mut v1::Message) {
    const HEADER: &str = "ticketrail-new-undo";
    if delivery.new_undo {
        message.headers.insert(HEADER.to_owned(), if delivery.step_unknown { "unknown" } else { "done" }.to_owned());
    } else if delivery.message.undo {
        message.headers.remove(HEADER);
    }
}

/// The step that a message belongs to.
pub(crate) fn step_of_message(message: SagaMessage) -> v1::SagaDelivery {
    let idempotency_key = message.idempotency_key();
    let SagaMessage { saga, step, undo } = message;
    v1::SagaDelivery { saga: Some(key_to_wire(saga)), step, undo, idempotency_key, ..Default::default() }
}

/// The identity of a saga in protobuf. Whether it is a shadow stands beside it.
pub(crate) fn key_to_wire(key: SagaKey) -> v1::SagaKey {
    let SagaKey { namespace, definition, id, shadow: _ } = key;
    v1::SagaKey { namespace, definition, id }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ticketrail_core::query::SagaOutput;
    use v1::complete_step_request::Outcome;

    use super::*;

    fn wire_key(id: &str) -> Option<v1::SagaKey> {
        Some(v1::SagaKey { namespace: String::new(), definition: "order".into(), id: id.into() })
    }

    fn domain_key() -> SagaKey {
        SagaKey { namespace: "default".into(), definition: "order".into(), id: "o-1".into(), shadow: false }
    }

    fn started(change: fn(&mut v1::StartSagaRequest)) -> Result<SagaChange, FieldError> {
        let mut wire = v1::StartSagaRequest { saga: wire_key("o-1"), input: "espresso".into(), ..Default::default() };
        change(&mut wire);
        start("", None, wire)
    }

    fn completed(change: fn(&mut v1::CompleteStepRequest)) -> Result<SagaChange, FieldError> {
        let output = Some(Outcome::Output(Bytes::new()));
        let mut wire = v1::CompleteStepRequest {
            saga: wire_key("o-1"),
            step: "pay".into(),
            outcome: output,
            ..Default::default()
        };
        change(&mut wire);
        complete("", None, wire)
    }

    #[test]
    fn each_change_goes_in() {
        let change = started(|wire| {
            wire.search_keys = vec!["shopper-9".into()];
            wire.deadline = Some(prost_types::Timestamp { seconds: 0, nanos: 0 });
            wire.shadow = true;
        });
        let verb = StartSaga {
            input: "espresso".into(),
            search_keys: vec!["shopper-9".into()],
            deadline_at_ms: 1,
            ..StartSaga::default()
        };
        let shadow = SagaKey { shadow: true, ..domain_key() };
        assert_eq!(change, Ok(self::change(shadow, SagaVerb::Start(verb))));
        let failed = completed(|wire| {
            wire.outcome = Some(Outcome::Failure(v1::StepFailure { code: "C".into(), text: "t".into() }));
        });
        let Some(SagaVerb::Complete(done)) = failed.unwrap().verb else { panic!("expected the end of a step") };
        let failure = ticketrail_core::command::Failure { code: "C".into(), text: "t".into() };
        assert_eq!(done.result, Some(StepResult::Failed(failure)));
    }

    #[test]
    fn each_limit_of_a_change_is_refused_by_field() {
        let rows = [
            (started(|wire| wire.saga = None), "saga", "none is named"),
            (started(|wire| wire.saga = wire_key("")), "saga.id", "1 to 200 bytes"),
            (started(|wire| wire.saga = wire_key(&"x".repeat(201))), "saga.id", "201"),
            (started(|wire| wire.saga = wire_key("o-1\n")), "saga.id", "'\\n'"),
            (started(|wire| wire.search_keys = vec!["a\0b".into()]), "search_keys[0]", "'\\0'"),
            (started(|wire| wire.saga.as_mut().unwrap().definition = "a b".into()), "saga.definition", "' '"),
            (started(|wire| wire.saga.as_mut().unwrap().namespace = "a b".into()), "saga.namespace", "' '"),
            (started(|wire| wire.input = vec![0; (1 << 20) + 1].into()), "input", "1048577"),
            (started(|wire| wire.search_keys = vec!["k".into(); 4]), "search_keys", "4"),
            (started(|wire| wire.search_keys = vec!["k".into(), String::new()]), "search_keys[1]", "none"),
            (started(|wire| wire.content_type = "x".repeat(257)), "content_type", "257"),
            (completed(|wire| wire.step = String::new()), "step", "1 to 200 bytes"),
            (completed(|wire| wire.step = "pay[1000]".into()), "step", "0 to 999"),
            (completed(|wire| wire.step = "pay[03]".into()), "step", "0 to 999"),
            (completed(|wire| wire.step = "p y[3]".into()), "step", "' '"),
            (started(|wire| wire.priority = Some(10)), "priority", "10"),
            (started(|wire| wire.headers = [("h".into(), "x".repeat(16 << 10))].into()), "headers", "16385"),
            (completed(|wire| wire.outcome = None), "output", "neither"),
            (completed(|wire| wire.reason = "r".repeat(513)), "reason", "513"),
            (completed(|wire| wire.outcome = Some(Outcome::Output(vec![0; (64 << 10) + 1].into()))), "output", "65537"),
        ];
        for (result, field, says) in rows {
            let error = result.unwrap_err();
            assert_eq!(error.field, field);
            assert!(error.reason.contains(says), "{field}: {}", error.reason);
        }
    }

    #[test]
    fn a_part_of_a_commit_is_in_its_namespace_and_has_no_id() {
        let cancel = |namespace: &str, request_id| {
            let saga = v1::SagaKey { namespace: namespace.into(), ..wire_key("o-1").unwrap() };
            let cancel = v1::CancelSagaRequest { saga: Some(saga), request_id, ..Default::default() };
            part("shop", "saga[2]", v1::SagaPart { change: Some(v1::saga_part::Change::Cancel(cancel)) })
        };
        for namespace in ["", "shop"] {
            assert_eq!(cancel(namespace, None).unwrap().saga.unwrap().namespace, "shop");
        }
        assert_eq!(cancel("mall", None).unwrap_err().field, "saga[2].cancel.saga.namespace");
        assert_eq!(cancel("", Some(Default::default())).unwrap_err().field, "saga[2].cancel.request_id");
        let fenced = v1::RetryStepRequest {
            saga: wire_key("o-1"),
            step: "pay".into(),
            fences: vec![Default::default()],
            ..Default::default()
        };
        let fenced = v1::SagaPart { change: Some(v1::saga_part::Change::Retry(fenced)) };
        assert_eq!(part("default", "saga[0]", fenced).unwrap_err().field, "saga[0].retry.fences");
        assert_eq!(part("shop", "saga[0]", v1::SagaPart { change: None }).unwrap_err().field, "saga[0]");
    }

    #[test]
    fn a_worker_gets_the_outputs_by_step_and_a_key_for_its_work() {
        let output = SagaOutput { step: "reserve".into(), output: "42".into() };
        let message = SagaMessage { saga: domain_key(), step: "pay".into(), undo: true };
        let step = SagaDelivery {
            message,
            outputs: vec![output],
            started_at: None,
            repeats_since: None,
            repeats_until: None,
            input_checksum: 7,
            check: true,
            new_undo: true,
            step_unknown: false,
        };
        let wire = delivery(step, Duration::ZERO);
        assert_eq!((wire.input_checksum, wire.check), (7, true));
        assert_eq!((wire.new_undo, wire.step_unknown), (true, false));
        assert_eq!(wire.idempotency_key, "default|order|pay|undo|o-1");
        assert_eq!(wire.outputs.get("reserve"), Some(&Bytes::from("42")));
        assert!(wire.undo);
    }
}
