//! The content of an event. It is stored once, however many copies there are, and deleted with the last of them. An event
//! that its topic keeps counts as one more copy.

use prost::Message;

use crate::fault::{Fault, broken};
use crate::keys::{self, Builder, Key, Tag};
use crate::queue::message::Content;
use crate::state::Txn;

/// Where the content of an event's copy is.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct SharedContent {
    /// Its id, among those of large bodies.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The length of the encoded [`Content`].
    #[prost(uint64, tag = "2")]
    pub encoded_bytes: u64,
    /// Whether the copy was made by a cursor, of an event that is older than that cursor.
    #[prost(bool, tag = "3")]
    pub replayed: bool,
}

/// How many copies refer to a content. It has a key of its own, so that the end of a copy rewrites only this number.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ContentUsersRecord {
    /// The number.
    #[prost(uint64, tag = "1")]
    pub count: u64,
}

pub(crate) fn content_users_key(id: u64) -> Key {
    Builder::new(Tag::ContentUsers).number(id).0
}

/// Stores the content of an event that has so many copies.
pub(crate) fn store(txn: &mut Txn<'_>, content: &Content, copies: u64) -> SharedContent {
    txn.header.last_body = txn.header.last_body.saturating_add(1);
    let id = txn.header.last_body;
    let encoded = content.encode_to_vec();
    let encoded_bytes = u64::try_from(encoded.len()).unwrap_or(u64::MAX);
    txn.overlay.put(keys::body(id), encoded);
    txn.put(keys::content_users(id), &ContentUsersRecord { count: copies });
    SharedContent { id, encoded_bytes, replayed: false }
}

/// Counts one more copy of a content.
pub(crate) fn share(txn: &mut Txn<'_>, shared: SharedContent) -> Result<(), Fault> {
    let key = keys::content_users(shared.id);
    let users: ContentUsersRecord = txn.existing("the number of an event's copies", &key)?;
    txn.put(key, &ContentUsersRecord { count: users.count.saturating_add(1) });
    Ok(())
}

/// Reads a content.
pub(crate) fn read(txn: &Txn<'_>, shared: SharedContent) -> Result<Content, Fault> {
    let mut content: Content = txn.existing("the content of an event", &keys::body(shared.id))?;
    if let Some(event) = &mut content.event {
        event.replayed = shared.replayed;
    }
    Ok(content)
}

/// A copy has ended. The last one takes the content along.
pub(crate) fn release(txn: &mut Txn<'_>, shared: SharedContent) -> Result<(), Fault> {
    let key = keys::content_users(shared.id);
    let users: ContentUsersRecord = txn.existing("the number of an event's copies", &key)?;
    match users.count.checked_sub(1) {
        Some(0) => {
            txn.overlay.delete(key);
            txn.overlay.delete(keys::body(shared.id));
        }
        Some(count) => txn.put(key, &ContentUsersRecord { count }),
        None => return Err(broken("the number of an event's copies", &key, "it is 0")),
    }
    Ok(())
}
