//! Commits of several changes, in which one refused part refuses all, or not.

use ticketrail_core::command::{Commit, CompleteStep, Content, Enqueue, QueueRef, SagaChange, SagaVerb, StepResult};
use ticketrail_core::limits;
use ticketrail_core::reply::Part;
use ticketrail_proto::v1;

use super::field::{self, at_most};
use super::{cancel, message, saga, settle, singleton, topic};
use crate::Settings;
use crate::status::{FieldError, Refusal, part_field};

/// Converts a commit. It is atomic unless `all_or_nothing` is false. An invalid part is refused with its kind and index,
/// as `apply` would do. That always refuses the whole request.
pub(crate) fn commit(settings: &Settings, request: v1::CommitRequest) -> Result<Commit, Refusal> {
    let v1::CommitRequest {
        request_id: _,
        namespace,
        settle,
        enqueue,
        publish,
        cancel,
        all_or_nothing,
        reschedule,
        saga,
        fences,
    } = request;
    let namespace = field::namespace(namespace)?;
    let fences = singleton::fences("", Some(&namespace), fences)?;
    let others = settle.is_empty() && cancel.is_empty() && reschedule.is_empty();
    if others && saga.is_empty() && publish.is_empty() && enqueue.is_empty() {
        let reason = "expected parts in settle, cancel, reschedule, saga, publish or enqueue, but got none";
        return Err(FieldError::new("settle", reason).into());
    }
    at_most("saga", "items", saga.len(), limits::BATCH)?;
    at_most("settle", "items", settle.len(), limits::BATCH)?;
    at_most("cancel", "items", cancel.len(), limits::BATCH)?;
    at_most("reschedule", "items", reschedule.len(), limits::BATCH)?;
    at_most("enqueue", "items", enqueue.len(), limits::BATCH)?;
    topic::check_count("publish", publish.len(), enqueue.len())?;
    let (atomic, auto_create) = (all_or_nothing.unwrap_or(true), settings.auto_create);
    let mut commit = Commit { atomic, auto_create, fences, ..Commit::default() };
    for (number, wire) in (0u32..).zip(saga) {
        let part = Part::Saga(number);
        let change = saga::part(&namespace, &part_field(part), wire).map_err(|e| Refusal::from(e).of_part(part))?;
        commit.saga.push(change);
    }
    saga_bytes(&commit.saga)?;
    for (number, wire) in (0u32..).zip(settle) {
        let part = Part::Settle(number);
        commit.settle.push(settle::settlement(&part_field(part), wire).map_err(|e| Refusal::from(e).of_part(part))?);
    }
    settle::outputs("settle", &commit.settle)?;
    for (number, wire) in (0u32..).zip(cancel) {
        let part = Part::Cancel(number);
        let target = cancel::target(&namespace, &part_field(part), wire).map_err(|e| Refusal::from(e).of_part(part))?;
        commit.cancel.push(target);
    }
    for (number, wire) in (0u32..).zip(reschedule) {
        let part = Part::Reschedule(number);
        let reschedule = cancel::reschedule_part(&namespace, &part_field(part), wire);
        commit.reschedule.push(reschedule.map_err(|e| Refusal::from(e).of_part(part))?);
    }
    let single = enqueue.len() + publish.len() == 1;
    let mut bytes = 0;
    for (number, wire) in (0u32..).zip(publish) {
        let part = Part::Publish(number);
        let publish = topic::publish_part(settings, &namespace, &part_field(part), wire);
        let publish = publish.map_err(|e| Refusal::from(e).of_part(part))?;
        bytes += publish.message.as_ref().map_or(0, Content::size);
        commit.publish.push(publish);
    }
    for (number, wire) in (0u32..).zip(enqueue) {
        let part = Part::Enqueue(number);
        let (queue, mut enqueue) =
            enqueue_part(settings, &part_field(part), wire).map_err(|e| Refusal::from(e).of_part(part))?;
        bytes += enqueue.message.as_ref().map_or(0, Content::size);
        enqueue.queue = number_of(&mut commit.queues, QueueRef { namespace: namespace.clone(), name: queue });
        commit.enqueue.push(enqueue);
    }
    if !single {
        let field = if commit.enqueue.is_empty() { "publish" } else { "enqueue" };
        at_most(field, "bytes together", bytes, limits::BATCH_BYTES as u64)?;
    }
    Ok(commit)
}

/// Refuses inputs and outputs of sagas that are too large together.
fn saga_bytes(parts: &[SagaChange]) -> Result<(), FieldError> {
    let bytes = |part: &SagaChange| match &part.verb {
        Some(SagaVerb::Start(start)) => start.input.len(),
        Some(SagaVerb::Complete(CompleteStep { result: Some(StepResult::Done(output)), .. })) => output.len(),
        Some(SagaVerb::Complete(_) | SagaVerb::Retry(_) | SagaVerb::Cancel(_)) | None => 0,
    };
    at_most("saga", "bytes of inputs and outputs together", parts.iter().map(bytes).sum(), limits::BATCH_BYTES)
}

/// The queue's name, and the message to enqueue.
pub(crate) fn enqueue_part(settings: &Settings, at: &str, part: v1::Enqueue) -> Result<(String, Enqueue), FieldError> {
    let queue = field::queue_name(&format!("{at}.queue"), part.queue)?;
    let at = format!("{at}.message");
    let message = part.message.ok_or_else(|| FieldError::new(&at, "expected a message, but there is none"))?;
    Ok((queue, message::new_message(settings, &at, message)?))
}

/// The index of a queue in the commit's list. Each queue is in the list once.
fn number_of(queues: &mut Vec<QueueRef>, queue: QueueRef) -> u32 {
    let number = queues.iter().position(|known| *known == queue).unwrap_or_else(|| {
        queues.push(queue);
        queues.len() - 1
    });
    u32::try_from(number).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ticketrail_core::command::{Ack, Extend, Failure, Release, Retry, Verdict};
    use ticketrail_core::{GroupId, LeaseToken, QueueId};
    use v1::settlement::Verdict as Wire;

    use super::*;

    fn settle(verdict: Option<Wire>) -> v1::Settlement {
        let token = LeaseToken { group: GroupId::FIRST, queue: QueueId(1), sequence: 2, hash: [3; 16] };
        v1::Settlement { lease_token: token.to_bytes().into(), verdict }
    }

    fn ack() -> v1::Settlement {
        settle(Some(Wire::Ack(v1::Ack::default())))
    }

    fn enqueue(queue: &str, bytes: usize) -> v1::Enqueue {
        let message = v1::NewMessage { body: vec![0; bytes].into(), ..Default::default() };
        v1::Enqueue { queue: queue.into(), message: Some(message) }
    }

    fn parsed(settle: Vec<v1::Settlement>, enqueue: Vec<v1::Enqueue>) -> Result<Commit, Refusal> {
        commit(&Settings::default(), v1::CommitRequest { settle, enqueue, ..Default::default() })
    }

    fn target(dedup_id: &str) -> v1::MessageRef {
        let key = v1::DedupRef { queue: "orders".into(), dedup_id: dedup_id.into() };
        v1::MessageRef { which: Some(v1::message_ref::Which::Dedup(key)) }
    }

    #[test]
    fn cancels_and_reschedules_are_parts_too() {
        let reschedule = |dedup_id| v1::Reschedule { message: Some(target(dedup_id)), available: None };
        let request = v1::CommitRequest {
            namespace: "shop".into(),
            cancel: vec![target("a"), target("b")],
            reschedule: vec![reschedule("c")],
            all_or_nothing: Some(false),
            ..Default::default()
        };
        let parsed = commit(&Settings::default(), request).unwrap();
        assert!(!parsed.atomic);
        assert_eq!((parsed.cancel.len(), parsed.reschedule.len()), (2, 1));
        assert_eq!(parsed.cancel[0].queue.as_ref().map(|queue| queue.namespace.as_str()), Some("shop"));
        let wrong = v1::CommitRequest { cancel: vec![target("a"), target("")], ..Default::default() };
        let refusal = commit(&Settings::default(), wrong).unwrap_err();
        assert_eq!(named(&refusal), ["cancel[1].dedup.dedup_id", "cancel", "1"]);
        let wrong = v1::CommitRequest { reschedule: vec![reschedule("")], ..Default::default() };
        let refusal = commit(&Settings::default(), wrong).unwrap_err();
        assert_eq!(named(&refusal), ["reschedule[0].message.dedup.dedup_id", "reschedule", "0"]);
    }

    /// The field, the part and its index, as a refusal names them.
    fn named(refusal: &Refusal) -> [&str; 3] {
        let text = |name| refusal.metadata.get(name).map_or("", String::as_str);
        [text("field"), text("part"), text("index")]
    }

    #[test]
    fn parts_go_in_and_each_queue_stands_once() {
        let second = Some(prost_types::Duration { seconds: 1, nanos: 0 });
        let settles = vec![
            ack(),
            settle(Some(Wire::Retry(v1::Retry {
                code: "c".into(),
                text: "t".into(),
                delay: second,
                ..Default::default()
            }))),
            settle(Some(Wire::Reject(v1::Reject {
                code: "c".into(),
                text: "t".into(),
                no_effect: false,
                ..Default::default()
            }))),
            settle(Some(Wire::Release(v1::Release::default()))),
            settle(Some(Wire::Extend(v1::Extend { lease: second }))),
            settle(Some(Wire::Extend(v1::Extend { lease: None }))),
        ];
        let commit = parsed(settles, vec![enqueue("payment", 1), enqueue("mail", 2), enqueue("payment", 3)]).unwrap();
        assert!(commit.atomic && commit.auto_create);
        let failure = Failure { code: "c".into(), text: "t".into() };
        let verdicts: Vec<_> = commit.settle.iter().filter_map(|part| part.verdict.clone()).collect();
        let expected = [
            Verdict::Ack(Ack::default()),
            Verdict::Retry(Retry { failure: Some(failure.clone()), delay_ms: Some(1_000) }),
            Verdict::Reject(failure),
            Verdict::Release(Release::default()),
            Verdict::Extend(Extend { lease_ms: 1_000, overdue: false }),
            Verdict::Extend(Extend { lease_ms: 0, overdue: false }),
        ];
        assert_eq!(verdicts, expected);
        let names: Vec<_> = commit.queues.iter().map(|queue| (&*queue.namespace, &*queue.name)).collect();
        assert_eq!(names, [("default", "payment"), ("default", "mail")]);
        assert_eq!(commit.enqueue.iter().map(|part| part.queue).collect::<Vec<_>>(), [0, 1, 0]);
    }

    #[test]
    fn a_part_outside_its_limits_is_named() {
        let short = v1::Settlement { lease_token: Bytes::from_static(b"short"), ..ack() };
        let lease = Some(prost_types::Duration { seconds: 0, nanos: 1 });
        let extend = settle(Some(Wire::Extend(v1::Extend { lease })));
        let reject = settle(Some(Wire::Reject(v1::Reject {
            code: "c".repeat(257),
            text: String::new(),
            no_effect: false,
            ..Default::default()
        })));
        let rows = [
            (vec![ack(), short], vec![], ["settle[1].lease_token", "settle", "1"]),
            (vec![ack(), settle(None)], vec![], ["settle[1]", "settle", "1"]),
            (vec![extend], vec![], ["settle[0].extend.lease", "settle", "0"]),
            (vec![reject], vec![], ["settle[0].reject.code", "settle", "0"]),
            (vec![], vec![enqueue("a", 1), enqueue("a b", 1)], ["enqueue[1].queue", "enqueue", "1"]),
            (vec![ack()], vec![enqueue("a", (1 << 20) + 1)], ["enqueue[0].message.body", "enqueue", "0"]),
            (vec![], vec![v1::Enqueue { queue: "a".into(), message: None }], ["enqueue[0].message", "enqueue", "0"]),
        ];
        for (settle, enqueue, expected) in rows {
            let refusal = parsed(settle, enqueue).unwrap_err();
            assert_eq!(named(&refusal), expected);
            assert!(refusal.message.starts_with(expected[0]), "{}", refusal.message);
        }
    }

    #[test]
    fn the_whole_has_limits_too() {
        let rows = [
            parsed(vec![], vec![]),
            parsed(vec![ack(); 1_001], vec![]),
            parsed(vec![], vec![enqueue("a", 0); 1_001]),
            parsed(vec![], vec![enqueue("a", 1 << 20); 5]),
            commit(
                &Settings::default(),
                v1::CommitRequest { namespace: "no namespace".into(), settle: vec![ack()], ..Default::default() },
            ),
            commit(&Settings::default(), v1::CommitRequest { cancel: vec![target("a"); 1_001], ..Default::default() }),
        ];
        let fields = rows.map(|row| named(&row.unwrap_err()).map(str::to_owned));
        let of = |field: &str| [field.to_owned(), String::new(), String::new()];
        assert_eq!(fields, [of("settle"), of("settle"), of("enqueue"), of("enqueue"), of("namespace"), of("cancel")]);
        assert!(parsed(vec![ack(); 1_000], vec![enqueue("a", 0); 1_000]).is_ok());
    }
}
