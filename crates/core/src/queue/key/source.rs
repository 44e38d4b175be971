//! Which key a message has: `key_by`.

use std::hash::Hasher as _;

use prost::Message as _;
use siphasher::sip128::{Hasher128 as _, SipHasher13};

use crate::fault::{Fault, broken};
use crate::ids::QueueId;
use crate::limits;
use crate::names::control_character;
use crate::queue::message::{Content, MessageRecord};
use crate::rejection::{Rejection, invalid};
use crate::state::Txn;
use crate::topic::shared_content;

/// Where a message has its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source<'a> {
    /// In the header with this name.
    Header(&'a str),
    /// In the tag with this name.
    Tag(&'a str),
    /// It is its group.
    Group,
}

impl<'a> Source<'a> {
    /// `None`: the text is empty, or no source.
    pub(crate) fn parse(key_by: &'a str) -> Option<Self> {
        match key_by.split_once(':') {
            Some(("header", name)) => Some(Self::Header(name)),
            Some(("tag", name)) => Some(Self::Tag(name)),
            None if key_by == "group" => Some(Self::Group),
            Some(_) | None => None,
        }
    }

    /// The key of a message with this content and this group.
    pub(crate) fn key(self, content: &Content, group: &str) -> String {
        let value = match self {
            Self::Header(name) => content.headers.get(name).map(String::as_str),
            Self::Tag(name) => content.tags.get(name).map(String::as_str),
            Self::Group => Some(group),
        };
        key_of(value.unwrap_or_default())
    }
}

/// Checks a `key_by`.
pub fn check(key_by: &str) -> Result<(), Rejection> {
    let (len, most) = (key_by.len(), limits::KEY_BYTES);
    let reason = match Source::parse(key_by) {
        _ if len > most => format!("expected at most {most} bytes, but got {len}"),
        None if !key_by.is_empty() => format!("expected header:NAME, tag:NAME or group, but got {key_by:?}"),
        Some(Source::Header("") | Source::Tag("")) => format!("expected a name after {key_by:?}, but there is none"),
        Some(Source::Header(name) | Source::Tag(name)) if name.trim() != name || control_character(name).is_some() => {
            format!("expected a name without control characters or spaces around it, but got {name:?}")
        }
        Some(_) | None => return Ok(()),
    };
    Err(invalid("key_by", reason))
}

/// The key that a value stands for: the value itself, or its hash if it is too long.
pub(crate) fn key_of(value: &str) -> String {
    if value.len() <= limits::KEY_BYTES {
        return value.to_owned();
    }
    let mut hasher = SipHasher13::new();
    hasher.write(value.as_bytes());
    format!("hash:{:032x}", hasher.finish128().as_u128())
}

/// The key of a message that enters `queue`. `find` is called only if the queue has `key_by`; otherwise the key is empty.
pub(crate) fn in_queue(
    txn: &mut Txn<'_>,
    queue: QueueId,
    find: impl FnOnce(&Txn<'_>, Source<'_>) -> Result<String, Fault>,
) -> Result<String, Fault> {
    let config = txn.existing_queue(queue)?.config.clone();
    Source::parse(config.settings.key_by()).map_or(Ok(String::new()), |source| find(txn, source))
}

/// The same for a stored message that belongs to no saga.
pub(crate) fn of_stored(txn: &mut Txn<'_>, queue: QueueId, message: &MessageRecord) -> Result<String, Fault> {
    in_queue(txn, queue, |txn, source| {
        let content = match message.shared {
            _ if source == Source::Group => Content::default(),
            Some(shared) => shared_content::read(txn, shared)?,
            None => Content::decode(message.content.clone())
                .map_err(|e| broken("a message's content", b"content", e.to_string()))?,
        };
        Ok(source.key(&content, &message.group))
    })
}

/// The key that a dead letter would get in the queue that it came from. `None`: it is no dead letter, or that queue has no `key_by`.
pub(crate) fn of_dead_letter(txn: &mut Txn<'_>, message: &MessageRecord) -> Result<Option<String>, Fault> {
    let Some(dead) = &message.dead_letter else { return Ok(None) };
    let Some(queue) = txn.queue_id(&dead.source)? else { return Ok(None) };
    let has_key_by = !txn.existing_queue(queue)?.config.settings.key_by().is_empty();
    has_key_by.then(|| of_stored(txn, queue, message)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_source_is_refused_with_its_cause() {
        for fine in ["", "group", "header:seller", "tag:store id", "header:a:b"] {
            assert_eq!(check(fine), Ok(()), "{fine}");
        }
        let long = format!("header:{}", "x".repeat(250));
        for (bad, cause) in [
            ("seller", "header:NAME"),
            ("Header:seller", "header:NAME"),
            ("group:a", "header:NAME"),
            ("tag:", "there is none"),
            ("header: seller", "spaces"),
            ("header:a\nb", "control"),
            (long.as_str(), "at most 256 bytes"),
        ] {
            let Err(Rejection::Invalid(wrong)) = check(bad) else { panic!("expected {bad:?} to be refused") };
            assert!(wrong.reason.contains(cause), "{bad:?}: {}", wrong.reason);
        }
    }

    #[test]
    fn a_long_value_is_hashed_and_its_hash_stays() {
        let (longest, long) = ("x".repeat(256), "x".repeat(257));
        assert_eq!(key_of(&longest), longest);
        let hash = key_of(&long);
        assert_eq!((hash.len(), key_of(&hash)), (37, hash.clone()));
        assert_ne!(hash, key_of(&"x".repeat(258)));
    }
}
