//! What a command or a web service learns of a message beside its body.

use serde::Serialize;
use ticketrail_client::saga::SagaKey;
use ticketrail_client::{Task, TaskContext};

/// Where a value comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    /// A field of the message, or of its saga.
    Field,
    Header,
    Tag,
    /// The output of a saga's step.
    Output,
}

impl Kind {
    /// The word before the name of a value; `None` for a field.
    pub(super) fn word(self) -> Option<&'static str> {
        match self {
            Kind::Field => None,
            Kind::Header => Some("header"),
            Kind::Tag => Some("tag"),
            Kind::Output => Some("output"),
        }
    }
}

/// One value. Name and value are as the producer wrote them, so they may hold any character.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) kind: Kind,
    pub(super) name: String,
    pub(super) value: Vec<u8>,
}

impl Item {
    pub(super) fn new(kind: Kind, name: &str, value: impl AsRef<[u8]>) -> Self {
        Self { kind, name: name.to_owned(), value: value.as_ref().to_vec() }
    }
}

/// All values of a message.
pub(super) fn of(task: &Task, context: &TaskContext) -> Vec<Item> {
    let message = &task.message;
    let field = |name, value: &str| Item::new(Kind::Field, name, value);
    let mut items = vec![
        field("message-id", &message.id),
        field("queue", &message.queue),
        field("receive-count", &task.receive_count.to_string()),
        field("failures", &task.failures.to_string()),
        field("group", &message.group),
        field("priority", &message.priority.to_string()),
        field("type", &message.message_type),
        field("content-type", &message.content_type),
        field("correlation-id", &message.correlation_id),
        field("reply-to", &message.reply_to),
    ];
    items.extend(context.is_replayed().then(|| field("replayed", "true")));
    items.extend(message.headers.iter().map(|(name, value)| Item::new(Kind::Header, name, value)));
    items.extend(message.tags.iter().map(|(key, value)| Item::new(Kind::Tag, key, value)));
    if let Some(step) = &task.saga {
        let SagaKey { namespace: _, definition, id } = &step.saga;
        items.extend([
            field("saga", definition),
            field("saga-id", id),
            field("saga-step", &step.step),
            field("saga-undo", &step.undo.to_string()),
            field("idempotency-key", &step.idempotency_key),
            field("forward-key", &step.forward_key()),
        ]);
        items.extend(step.outputs.iter().map(|(step, output)| Item::new(Kind::Output, step, output)));
    }
    items
}
