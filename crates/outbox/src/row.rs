//! A row of the outbox, as a message, an event or a change of a saga.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use ticketrail_client::outbox::{Change, add_row_header};
use ticketrail_client::{Commit, NewEvent, NewMessage};

use crate::Error;
use crate::encoding::shown;
use crate::key::Fields;

/// The header in which a receiver finds the event id.
const EVENT_ID: &str = "event-id";

/// The header of a row that a lost cluster may have had. A saga that it starts is marked.
pub(crate) const RESENT: &str = "ticketrail-resent";

/// The header of such a row that says when it was written. A saga that it starts repeats only one that has started since.
pub(crate) const FIRST_SENT: &str = "ticketrail-first-sent";

/// The most bytes of the header that names the row.
const ROW_HEADER_BYTES: usize = 256;

/// The largest body that is read, in bytes: a request to the server has no room for more.
const LARGEST: usize = 16 << 20;

/// Names a row. If PostgreSQL was set back to an older state, it gives the same ids to new rows, but never the same
/// event ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct RowKey {
    pub(crate) id: i64,
    pub(crate) event_id: [u8; 16],
}

/// Where a row goes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Destination {
    Queue(String),
    Topic(String),
    /// The sagas of a definition.
    Saga(String),
}

impl Destination {
    /// The destination of a row that an SDK has written, from its column `queue`, such as `@saga order`. No queue has such a name.
    fn of_change(column: &str) -> Option<Self> {
        let (kind, name) = column.strip_prefix('@')?.split_once(' ')?;
        match kind {
            "queue" => Some(Destination::Queue(name.to_owned())),
            "topic" => Some(Destination::Topic(name.to_owned())),
            "saga" => Some(Destination::Saga(name.to_owned())),
            _ => None,
        }
    }

    /// The column `queue` of such a row.
    pub(crate) fn as_change(&self) -> String {
        format!("@{} {}", self.kind(), self.name())
    }

    fn kind(&self) -> &'static str {
        match self {
            Destination::Queue(_) => "queue",
            Destination::Topic(_) => "topic",
            Destination::Saga(_) => "saga",
        }
    }

    pub(crate) fn name(&self) -> &str {
        match self {
            Destination::Queue(name) | Destination::Topic(name) | Destination::Saga(name) => name,
        }
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind(), shown(self.name().as_bytes()))
    }
}

/// A row that waits.
#[derive(Debug, Clone)]
pub(crate) struct Row {
    pub(crate) key: RowKey,
    pub(crate) to: Destination,
    pub(crate) aggregate: String,
    /// At least as many bytes as the server counts.
    pub(crate) bytes: usize,
    /// Why no server takes it. Then it was not read whole, and must not be sent.
    pub(crate) flaw: Option<String>,
    content: Content,
}

#[derive(Debug, Clone)]
enum Content {
    Message(NewMessage, Fields),
    Event(NewEvent),
    /// What an SDK has written.
    Change(Box<Change>),
}

impl Row {
    /// The columns from which [`Row::read`] makes a row. `as_bytes` gives the SQL that reads a text. A body that is too large
    /// for any server is not read.
    pub(crate) fn columns(as_bytes: impl Fn(&str) -> String) -> String {
        let object = |column| {
            format!(
                "CASE WHEN {column} <> '{{}}' THEN \
                 (SELECT jsonb_object_agg(key, value)::text FROM jsonb_each_text({column}) WHERE value IS NOT NULL) END"
            )
        };
        let texts = ["queue", "topic", "aggregate", "type", "content_type", &object("tags"), &object("headers")];
        format!(
            "id, uuid_send(event_id), {}, CASE WHEN bytes <= {LARGEST} THEN coalesce({}, body_bytes) END, \
             priority, available_at, bytes, (extract(epoch FROM clock_timestamp()) - extract(epoch FROM created_at))::float8",
            texts.map(&as_bytes).join(", "),
            as_bytes("body"),
        )
    }

    pub(crate) fn read(row: &tokio_postgres::Row) -> Result<Self, Error> {
        let event_id: &[u8] = row.try_get(1)?;
        let event_id = <[u8; 16]>::try_from(event_id)
            .map_err(|_| Error::Config { expected: "an event id of 16 bytes", got: event_id.len().to_string() })?;
        let mut flaw = None;
        let mut text = |index: usize, column: &str| -> Result<Option<String>, Error> {
            let Some(bytes) = row.try_get::<_, Option<&[u8]>>(index)? else { return Ok(None) };
            if let Some(byte) = bytes.utf8_chunks().find_map(|chunk| chunk.invalid().first()) {
                flaw.get_or_insert_with(|| format!("{column}: expected text in UTF-8, but got the byte {byte:#04x}"));
            }
            Ok(Some(String::from_utf8_lossy(bytes).into_owned()))
        };
        let (queue, topic) = (text(2, "queue")?, text(3, "topic")?);
        let [aggregate, kind, content_type] =
            [text(4, "aggregate")?, text(5, "type")?, text(6, "content_type")?].map(Option::unwrap_or_default);
        let [tags, headers] =
            [text(7, "tags")?, text(8, "headers")?].map(|json| json.unwrap_or_else(|| "{}".to_owned()));
        // A body is bytes, so it goes out as it is.
        let body = row.try_get::<_, Option<Vec<u8>>>(9)?.unwrap_or_default();
        let names = aggregate.len() + kind.len() + content_type.len() + EVENT_ID.len() + 36 + ROW_HEADER_BYTES;
        let body_bytes = usize::try_from(row.try_get::<_, i32>(12)?).unwrap_or_default();
        if body_bytes > LARGEST {
            flaw = Some(format!("body: expected at most {LARGEST} bytes, but got {body_bytes}"));
        }
        let bytes = body_bytes + tags.len() + headers.len() + names;
        let key = RowKey { id: row.try_get(0)?, event_id };
        // PostgreSQL has made numbers and all else to texts.
        let [tags, mut headers] = [("tags", tags), ("headers", headers)].map(|(column, json)| {
            serde_json::from_str(&json).unwrap_or_else(|_| {
                flaw.get_or_insert_with(|| format!("{column}: expected a JSON object of texts, but got another text"));
                BTreeMap::<String, String>::new()
            })
        });
        if let Some(to) = queue.as_deref().and_then(Destination::of_change) {
            let age = Duration::try_from_secs_f64(row.try_get(13)?).unwrap_or_default();
            let change = Change::decode(body.into()).and_then(|change| match change.destination() == to.as_change() {
                true => Ok(change.aged(age).with_default_id(&uuid(event_id))),
                false => Err(format!("expected a change for {to}, but it is for {}", change.destination())),
            });
            let resent = [RESENT, FIRST_SENT].into_iter().filter_map(|name| headers.get_key_value(name));
            let change =
                change.map(|change| resent.fold(change, |change, (name, value)| change.with_header(name, value)));
            let (content, wrong) = match change {
                Ok(change) => (Content::Change(Box::new(change.of_row(&uuid(event_id)))), None),
                Err(wrong) => {
                    (Content::Message(NewMessage::default(), Fields::default()), Some(format!("body_bytes: {wrong}")))
                }
            };
            return Ok(Self { key, to, aggregate, bytes, flaw: flaw.or(wrong), content });
        }
        // Sending so much in vain would delay the renewal of the relay's lease.
        let field_bytes: usize = tags.iter().chain(&headers).map(|(name, value)| name.len() + value.len()).sum();
        if field_bytes > LARGEST {
            flaw = Some(format!("tags and headers: expected at most {LARGEST} bytes, but got {field_bytes}"));
        }
        headers.insert(EVENT_ID.to_owned(), uuid(event_id));
        add_row_header(&mut headers, &uuid(event_id), topic.as_deref().or(queue.as_deref()).unwrap_or_default());
        let (priority, available_at): (Option<i16>, Option<SystemTime>) = (row.try_get(10)?, row.try_get(11)?);
        let (to, content) = match topic {
            Some(topic) => {
                let mut event =
                    NewEvent::new(body).event_type(kind).content_type(content_type).event_id(uuid(event_id));
                if !aggregate.is_empty() {
                    event = event.aggregate(&aggregate, 0);
                }
                event = tags.into_iter().fold(event, |event, (key, value)| event.tag(key, value));
                event = headers.into_iter().fold(event, |event, (name, value)| event.header(name, value));
                (Destination::Topic(topic), Content::Event(event))
            }
            None => {
                let fields = Fields::new(&aggregate, &tags, &headers);
                let mut message =
                    NewMessage::new(body).message_type(kind).content_type(content_type).dedup(uuid(event_id));
                if !aggregate.is_empty() {
                    message = message.group(&aggregate);
                }
                message = tags.into_iter().fold(message, |message, (key, value)| message.tag(key, value));
                message = headers.into_iter().fold(message, |message, (name, value)| message.header(name, value));
                if let Some(priority) = priority.and_then(|priority| u8::try_from(priority).ok()) {
                    message = message.priority(priority);
                }
                if let Some(at) = available_at {
                    message = message.available_at(at);
                }
                (Destination::Queue(queue.unwrap_or_default()), Content::Message(message, fields))
            }
        };
        Ok(Self { key, to, aggregate, bytes, flaw, content })
    }

    pub(crate) fn with_flaw(self, flaw: String) -> Self {
        Self { flaw: Some(flaw), ..self }
    }

    /// Gives the row a flaw if an SDK has written it for another namespace than the relay's.
    pub(crate) fn check_namespace(&mut self, relay: &str) {
        if let Content::Change(change) = &self.content
            && change.namespace() != relay
        {
            let found = shown(change.namespace().as_bytes());
            self.flaw =
                Some(format!("expected the relay's namespace {relay}, but the client that wrote it has {found}"));
        }
    }

    /// Adds the row to a commit.
    pub(crate) fn add_to(&self, commit: Commit) -> Commit {
        match &self.content {
            Content::Message(message, _) => commit.enqueue(self.to.name(), message.clone()),
            Content::Event(event) => commit.publish(self.to.name(), event.clone()),
            Content::Change(change) => change.add_to(commit),
        }
    }

    /// The values that could be its key. `None`: no key refuses such a row.
    pub(crate) fn fields(&self) -> Option<Fields> {
        match &self.content {
            Content::Message(_, fields) => Some(fields.clone()),
            Content::Event(_) => None,
            Content::Change(change) => Fields::of_change(&self.aggregate, change),
        }
    }

    #[cfg(test)]
    pub(crate) fn with_header(self, name: &str, value: &str) -> Self {
        let fields = Fields::new(&self.aggregate, &BTreeMap::new(), &[(name.to_owned(), value.to_owned())].into());
        Self { content: Content::Message(NewMessage::default(), fields), ..self }
    }

    #[cfg(test)]
    pub(crate) fn for_test(id: i64, to: Destination, aggregate: &str, bytes: usize) -> Self {
        let content = match &to {
            Destination::Queue(_) | Destination::Saga(_) => Content::Message(NewMessage::default(), Fields::default()),
            Destination::Topic(_) => Content::Event(NewEvent::default()),
        };
        Self { key: RowKey { id, event_id: [0; 16] }, to, aggregate: aggregate.to_owned(), bytes, flaw: None, content }
    }
}

/// A UUID as PostgreSQL writes it.
fn uuid(bytes: [u8; 16]) -> String {
    [&bytes[..4], &bytes[4..6], &bytes[6..8], &bytes[8..10], &bytes[10..]].map(base16ct::lower::encode_string).join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_id_is_written_as_postgres_does() {
        let bytes = std::array::from_fn(|n| n as u8 * 17);
        assert_eq!(uuid(bytes), "00112233-4455-6677-8899-aabbccddeeff");
    }
}
