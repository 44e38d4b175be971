//! Which queue feeds which definition. The row goes by the queue's name, so it holds before the queue exists, and after it was
//! deleted and created again.

use std::collections::BTreeSet;

use crate::effect::Effect;
use crate::fault::{Error, Fault};
use crate::ids::QueueId;
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::records::decode;
use crate::refs::QueueRef;
use crate::rejection::invalid;
use crate::saga::instance::counted;
use crate::state::Txn;
use crate::state::view::View;

/// A queue that the newest version of a definition names in `events`, or one that [drains](super::draining).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct BindingRecord {
    /// The queue.
    #[prost(message, required, tag = "1")]
    pub queue: QueueRef,
    /// The name of the definition, which is in the queue's namespace.
    #[prost(string, tag = "2")]
    pub definition: String,
}

/// The key of a queue's binding.
pub(crate) fn binding_key(queue: &QueueRef) -> Key {
    counted(Builder::new(Tag::EventQueue), &queue.namespace).text(&queue.name).0
}

/// The name of the definition that a queue feeds.
pub(crate) fn definition_of(txn: &Txn<'_>, queue: &QueueRef) -> Result<Option<String>, Fault> {
    if txn.header.event_queues == 0 {
        return Ok(None);
    }
    let binding: Option<BindingRecord> = txn.record("the binding of a queue", &binding_key(queue))?;
    Ok(binding.map(|binding| binding.definition))
}

/// Whether a queue feeds a definition. The queue need not exist.
pub(crate) fn is_bound(txn: &Txn<'_>, queue: &QueueRef) -> Result<bool, Fault> {
    Ok(definition_of(txn, queue)?.is_some())
}

/// Whether the queue with this id exists and feeds a definition.
pub(crate) fn is_bound_by_id(txn: &mut Txn<'_>, queue: QueueId) -> Result<bool, Fault> {
    Ok(bound_name(txn, queue)?.is_some())
}

fn bound_name(txn: &mut Txn<'_>, queue: QueueId) -> Result<Option<QueueRef>, Fault> {
    if txn.header.event_queues == 0 {
        return Ok(None);
    }
    let Some(config) = txn.queue(queue)?.map(|queue| queue.config.clone()) else { return Ok(None) };
    Ok(is_bound(txn, &config.name)?.then(|| config.name.clone()))
}

/// Lets a queue feed a definition of its namespace.
pub(crate) fn bind(txn: &mut Txn<'_>, queue: QueueRef, definition: &str) -> Result<(), Error> {
    if let Some(other) = definition_of(txn, &queue)? {
        let reason = format!(
            "expected a queue that feeds no other saga, but {:?} feeds {other:?}; subscribe another queue to the same topic",
            queue.name
        );
        return Err(invalid("events.queue", reason).into());
    }
    txn.header.event_queues = txn.header.event_queues.saturating_add(1);
    // What waits in it is taken from now on.
    if let Some(id) = txn.queue_id(&queue)? {
        if txn.existing_queue(id)?.is_keyed() {
            let reason = format!(
                "expected a queue without keys, since a saga takes its events in order, but {:?} has keys; remove its key_by and the \
                 rules of its keys, and empty it, or name another queue",
                queue.name
            );
            return Err(invalid("events.queue", reason).into());
        }
        txn.wake(id);
    }
    txn.put(binding_key(&queue), &BindingRecord { queue, definition: definition.to_owned() });
    Ok(())
}

/// Makes an ordinary queue of one that has fed a definition.
pub(crate) fn unbind(txn: &mut Txn<'_>, namespace: &str, name: &str) {
    txn.header.event_queues = txn.header.event_queues.saturating_sub(1);
    txn.overlay.delete(binding_key(&QueueRef { namespace: namespace.to_owned(), name: name.to_owned() }));
}

/// Refuses a receive from a queue that feeds a definition.
pub(crate) fn refuse_receive(txn: &Txn<'_>, queue: &QueueRef) -> Result<(), Error> {
    let Some(definition) = definition_of(txn, queue)? else { return Ok(()) };
    let reason = format!(
        "expected a queue for workers, but the cluster takes the messages of {:?} for the saga {definition:?}; peek at them, or \
         subscribe a queue of your own",
        queue.name
    );
    Err(invalid("queue", reason).into())
}

/// At the end of an entry: tells the leader which of the queues with new messages feed a definition.
pub(crate) fn tell_leader(txn: &mut Txn<'_>) -> Result<(), Fault> {
    if txn.header.event_queues == 0 {
        return Ok(());
    }
    let woken = |effect: &Effect| if let Effect::Wake(queue) = effect { Some(*queue) } else { None };
    for queue in txn.effects.iter().filter_map(woken).collect::<BTreeSet<_>>() {
        if let Some(name) = bound_name(txn, queue)? {
            txn.effects.push(Effect::EventsReady(Box::new(name)));
        }
    }
    Ok(())
}

/// Whether a queue feeds a definition, for the leader: it lets no receive wait there.
pub fn feeds_saga(view: &dyn View, queue: &QueueRef) -> Result<bool, Fault> {
    Ok(view.get(&binding_key(queue))?.is_some())
}

/// All queues that feed a definition. A new leader looks at these once.
pub fn event_queues(view: &dyn View) -> Result<Vec<QueueRef>, Fault> {
    let (mut from, end) = keys::space(Tag::EventQueue);
    let mut queues = Vec::new();
    loop {
        let page = view.scan(&from, &end, limits::PAGE)?;
        let Some((last, _)) = page.last() else { return Ok(queues) };
        from = keys::after(last);
        for (key, value) in page {
            queues.push(decode::<BindingRecord>("the binding of a queue", &key, value)?.queue);
        }
    }
}
