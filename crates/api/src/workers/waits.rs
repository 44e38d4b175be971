//! Why the message of a step is not delivered: its queue has no worker, or the queue or its key holds it back.

use std::collections::BTreeMap;

use ticketrail_core::command::QueueRef;
use ticketrail_core::query::{BreakerState, DeliveryLimit, LimitKind, QueueInfo};
use ticketrail_core::{GroupId, Query};
use ticketrail_node::Handle;
use ticketrail_proto::v1;

use super::Look;

/// Sets `no_worker` and `held_by` in the steps of sagas of one namespace, and in those of `items`.
pub(crate) async fn explain(handle: &Handle, sagas: &mut [v1::Saga], items: &mut [v1::SagaItem]) {
    let Some(namespace) = sagas.first().and_then(|saga| saga.key.as_ref()).map(|key| key.namespace.clone()) else {
        return;
    };
    let of_sagas = sagas.iter_mut().flat_map(|saga| saga.steps.iter_mut().chain(&mut saga.current));
    let mut waiting = Vec::new();
    for step in of_sagas.chain(items.iter_mut().flat_map(|item| &mut item.steps)) {
        // A step with items has no message of its own.
        if step.items.is_some() {
            waiting.extend(step.items.iter_mut().flat_map(|items| &mut items.open));
        } else {
            waiting.push(step);
        }
    }
    waiting.retain(|step| !step.queue.is_empty() && !step.message_id.is_empty() && step.lease.is_none());
    if waiting.is_empty() {
        return;
    }
    for step in &mut waiting {
        let queue = QueueRef { namespace: namespace.clone(), name: step.queue.clone() };
        step.held_by = step.key_hold.as_mut().map(|hold| held_by_key(handle, queue, hold)).unwrap_or_default();
    }
    let Some(look) = Look::new(handle, GroupId::of_namespace(&namespace)).await else { return };
    let mut queues = BTreeMap::new();
    for step in &waiting {
        if !queues.contains_key(&step.queue) {
            queues.insert(step.queue.clone(), look.queue(&namespace, &step.queue).await);
        }
    }
    let without_worker = look.without_worker(queues.values().flatten()).await;
    for step in waiting {
        let Some(Some(queue)) = queues.get(&step.queue) else { continue };
        let is_ready = step.next_attempt_at.is_none();
        step.no_worker = is_ready && step.key_hold.is_none() && without_worker.contains(&step.queue);
        // As for a message, only the pause of the queue says more than the key.
        if step.key_hold.is_none() || queue.paused.is_some() {
            step.held_by = held_by(handle, queue, is_ready).unwrap_or_default();
        }
    }
}

/// Says what holds a key. Its name is removed unless the caller may view the queue.
fn held_by_key(caller: &Handle, queue: QueueRef, hold: &mut v1::KeyHold) -> String {
    let key = if caller.may_read(&Query::Queue(queue)) {
        format!("its key {:?}", hold.key)
    } else {
        hold.key.clear();
        "its key".to_owned()
    };
    match hold.reason() {
        v1::KeyHoldReason::Paused => format!("{key} is paused"),
        v1::KeyHoldReason::Unavailable => format!("{key} is held, because a worker has found it unavailable"),
        v1::KeyHoldReason::MaxLeased => format!("{key} has as many leases as it may have"),
        v1::KeyHoldReason::Rate | v1::KeyHoldReason::Unspecified => format!("{key} has reached its rate limit"),
    }
}

/// What holds back a message of this queue. Limits of leases and rates matter only once it `is_ready`. Names and reasons are for
/// callers that may view the queue.
fn held_by(caller: &Handle, queue: &QueueInfo, is_ready: bool) -> Option<String> {
    let may_view = || caller.may_read(&Query::Queue(queue.name.clone()));
    if let Some(pause) = &queue.paused {
        // They are cut, because a list repeats them for every saga.
        let author = if pause.author.is_empty() { String::new() } else { format!(" by {:.40}", pause.author) };
        let reason = if pause.reason.is_empty() { String::new() } else { format!(": {:.120}", pause.reason) };
        return Some(if may_view() {
            format!("the queue is paused{author}{reason}")
        } else {
            "the queue is paused".to_owned()
        });
    }
    let reached = queue.limits.iter().filter(|limit| limit.free == 0 && limit.kind != LimitKind::Keys);
    let reached = reached.filter(|limit| is_ready || limit.kind == LimitKind::Breaker);
    // A breaker says more than a limit that it makes superfluous.
    let DeliveryLimit { kind, dependency, breaker, .. } =
        reached.min_by_key(|limit| limit.kind != LimitKind::Breaker)?;
    let whose = match dependency.as_str() {
        "" => "the queue",
        named if may_view() => named,
        _ => "a dependency",
    };
    Some(match kind {
        LimitKind::Breaker if *breaker == Some(BreakerState::HalfOpen) => {
            format!("the circuit breaker of {whose} is half-open, and its probe is with a worker")
        }
        LimitKind::Breaker => format!("the circuit breaker of {whose} is open"),
        LimitKind::Leases => format!("{whose} has as many leases as max_leased allows"),
        LimitKind::Rate => format!("{whose} has reached its rate limit"),
        LimitKind::Keys => return None,
    })
}
