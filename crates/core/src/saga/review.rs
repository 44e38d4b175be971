//! The messages that ask a person to look after a stuck step. To ack one resolves nothing: see
//! [`RetryStep`](crate::command::RetryStep) and [`CompleteStep`](crate::command::CompleteStep). When the step needs nobody any
//! more, its message is taken away.

use std::collections::BTreeMap;

use prost::Message;

use crate::fault::Fault;
use crate::ids::{PlaceRecord, QueueId};
use crate::keys;
use crate::query::MessageState;
use crate::queue::message::{Content, MessageRecord};
use crate::queue::transition::Cause;
use crate::queue::{finish, message as stored};
use crate::refs::QueueRef;
use crate::saga::at::At;
use crate::saga::instance::Instance;
use crate::saga::message;
use crate::saga::timeline::Why;
use crate::state::Txn;

/// The type of such a message.
const TYPE: &str = "saga.review";

/// Puts a message on the review queue, if the definition names one.
pub(crate) fn ask(
    txn: &mut Txn<'_>,
    saga: &Instance,
    at: At,
    undo: bool,
    why: Why<'_>,
) -> Result<Option<PlaceRecord>, Fault> {
    let review = saga.definition.review.as_ref().filter(|review| !review.queue.is_empty());
    let Some(review) = review.filter(|_| !saga.record.key.shadow) else { return Ok(None) };
    let key = &saga.record.key;
    let name = &saga.name(at)?;
    let what = if undo { "The undo of step" } else { "Step" };
    let reason = if why.code.is_empty() { String::new() } else { format!(" ({})", why.code) };
    let text = format!("{what} {name} of saga {} {} needs a person{reason}. {}", key.definition, key.id, why.text);
    let work = if undo { "undo" } else { "do" };
    let tags = [("saga", &*key.definition), ("id", &key.id), ("step", name), ("work", work), ("owner", &review.owner)];
    let content = Content {
        body: text.trim_end().to_owned().into(),
        content_type: "text/plain; charset=utf-8".into(),
        r#type: TYPE.into(),
        tags: tags.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect::<BTreeMap<_, _>>(),
        headers: message::headers(txn, saga.number, &saga.record)?,
        correlation_id: key.id.clone(),
        ..Content::default()
    };
    let queue = QueueRef { namespace: key.namespace.clone(), name: review.queue.clone() };
    let message =
        MessageRecord { size: content.size(), content: content.encode_to_vec().into(), ..MessageRecord::default() };
    Ok(Some(
        message::put(txn, &queue, saga.record.message_priority(true), None, message, |_, source| {
            Ok(source.key(&content, ""))
        })?
        .into(),
    ))
}

/// Takes such a message away, wherever it is now. One that a person has received stays: the person acks it.
pub(crate) fn take_back(txn: &mut Txn<'_>, asked: &PlaceRecord) -> Result<(), Fault> {
    let origin = stored::place(asked, &keys::queue(QueueId(asked.queue)))?;
    match stored::find_by_origin(txn, origin)? {
        Some(found) if found.status != MessageState::Leased => finish::run(txn, &found, Cause::Cancelled),
        Some(_) | None => Ok(()),
    }
}
