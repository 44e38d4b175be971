//! How many bytes a message takes in an answer of `ticketrail.v1`. These are upper bounds, so that the messages of a
//! receive or of a page fit into what a client accepts.

use prost::Message;

use crate::limits;
use crate::query::MessageInfo;
use crate::queue::message::MessageRecord;
use crate::refs::QueueRef;

/// An answer without its messages.
pub(crate) const ENVELOPE: u64 = 128;
/// The message's id, times, counters and lease token, and the tags of the fields.
const MESSAGE: usize = 160;
/// Why it is a dead letter: two names, a time, counters.
const DEAD_LETTER: usize = 448;
/// What a query shows beside that: state, times, counters, lease, retry policy.
const INFO: usize = 256;
/// The longest progress, with its tag and its length.
pub(crate) const PROGRESS: u64 = (1 << 10) + 4;
const _: () = assert!(limits::PROGRESS_BYTES == 1 << 10);
/// When a message that has moved was first enqueued.
const FIRST_ENQUEUED: u64 = 16;
/// A failure without its texts.
const FAILURE: usize = 64;

/// The items of a page: as many as an answer has room for, but at least one.
pub(crate) struct Page<T> {
    pub items: Vec<T>,
    bytes: usize,
}

impl<T> Page<T> {
    /// An empty page.
    pub(crate) fn new() -> Self {
        Self { items: Vec::new(), bytes: 0 }
    }

    /// Adds an item that takes up to `bytes` in the answer. Returns false, and leaves it out, if there is no room for it.
    pub(crate) fn add(&mut self, item: T, bytes: usize) -> bool {
        self.bytes = self.bytes.saturating_add(bytes);
        let has_room = self.bytes <= limits::ANSWER_BYTES || self.items.is_empty();
        if has_room {
            self.items.push(item);
        }
        has_room
    }
}

/// A message that is delivered.
pub(crate) fn delivery(message: &MessageRecord, queue: &QueueRef) -> u64 {
    // A body that is stored apart is counted by the message's size. The texts are then counted twice, but need not be
    // decoded.
    let is_apart = message.body != 0 || message.saga.is_some();
    let body = match message.shared {
        Some(shared) => shared.encoded_bytes,
        None if is_apart => message.size,
        None => 0,
    };
    let code = message.dead_letter.as_ref().map(|dead| dead.code.len());
    let texts = in_answer(message.content.len(), queue, &message.group, code);
    let first_enqueued = if message.first_enqueued_at_ms == 0 { 0 } else { FIRST_ENQUEUED };
    count(texts).saturating_add(body).saturating_add(first_enqueued)
}

/// A message that a query shows.
pub(crate) fn info(info: &MessageInfo) -> u64 {
    let failures =
        info.history.iter().flat_map(|failure| [FAILURE, failure.worker.len(), failure.code.len(), failure.text.len()]);
    let worker = info.lease.as_ref().map_or(0, |lease| lease.worker.len());
    let texts =
        [INFO, worker, info.dedup_id.len(), info.dead_letter_queue.len(), info.key.as_ref().map_or(0, String::len)];
    let code = info.dead_letter.as_ref().map(|dead| dead.code.len());
    let message = in_answer(info.content.encoded_len(), &info.queue, &info.group, code);
    count(failures.chain(texts).fold(message, usize::saturating_add))
}

/// What both show. `content` is the length of an encoded [`Content`](crate::command::Content), which has the same
/// fields as the answer. `code`: the length of the code of a dead letter.
fn in_answer(content: usize, queue: &QueueRef, group: &str, code: Option<usize>) -> usize {
    let dead_letter = code.map_or(0, |code| DEAD_LETTER.saturating_add(code));
    let parts = [MESSAGE, dead_letter, queue.namespace.len(), queue.name.len(), group.len()];
    parts.into_iter().fold(content, usize::saturating_add)
}

fn count(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}
