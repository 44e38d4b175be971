//! Ids of queues and messages, and the tokens of leases.

use std::fmt;
use std::str::FromStr;

use crate::limits;

/// A Raft group, from 1 to [`limits::RAFT_GROUPS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u32);

impl GroupId {
    /// The group that every cluster has. It also keeps the members and the list of the other groups.
    pub const FIRST: GroupId = GroupId(1);

    /// The groups that can be added, in their order.
    pub fn added() -> impl Iterator<Item = GroupId> {
        (2..=limits::RAFT_GROUPS).map(GroupId)
    }

    /// The group that serves a namespace: group 2 for `shop@2`, and the first for a name without such an ending.
    pub fn of_namespace(namespace: &str) -> GroupId {
        let named = namespace.split_once('@').and_then(|(_, group)| number(group));
        Self::added().find(|group| Some(u64::from(group.0)) == named).unwrap_or(Self::FIRST)
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The id of a queue. A queue that is deleted and created again has a new id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueueId(pub u64);

impl QueueId {
    /// Each Raft group has so many ids. All of them stay below 2^53, so JavaScript reads them exactly.
    const OF_A_GROUP: u64 = 1_000_000_000_000_000;

    /// The id of the queue that has this number in its Raft group.
    pub(crate) fn new(group: GroupId, number: u64) -> Self {
        Self(u64::from(group.0.saturating_sub(1)).saturating_mul(Self::OF_A_GROUP).saturating_add(number))
    }

    /// The Raft group of the queue; the first one for an id that no queue can have.
    pub fn group(self) -> GroupId {
        let group = u32::try_from(self.0 / Self::OF_A_GROUP).ok().filter(|before| *before < limits::RAFT_GROUPS);
        group.map_or(GroupId::FIRST, |before| GroupId(before.saturating_add(1)))
    }
}

/// The kind of key under which a message is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Space {
    /// The message was ready when it came: its key is also its place in the fresh lane of its priority.
    Fresh,
    /// The message was delayed or blocked when it came: no receive scans its key.
    Deferred,
}

/// The place of a message. One point read finds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place {
    /// The queue.
    pub queue: QueueId,
    /// Fresh or deferred.
    pub space: Space,
    /// 0 to 9, 9 first.
    pub priority: u8,
    /// The sequence within the queue, from 1.
    pub sequence: u64,
}

impl Place {
    /// Space and priority in one byte: priority 0-9, plus 16 for deferred.
    pub fn space_priority(&self) -> u8 {
        match self.space {
            Space::Fresh => self.priority,
            Space::Deferred => self.priority | 0x10,
        }
    }

    /// The place with this [`Place::space_priority`]; `None`: there is no such space or priority.
    pub fn from_parts(queue: QueueId, space_priority: impl Into<u32>, sequence: u64) -> Option<Place> {
        let space_priority = u8::try_from(space_priority.into()).ok()?;
        let priority = space_priority & 0x0f;
        let space = match space_priority & 0xf0 {
            0 => Space::Fresh,
            0x10 => Space::Deferred,
            _ => return None,
        };
        (priority <= 9).then_some(Place { queue, space, priority, sequence })
    }
}

/// A message's id. It names the first place of the message, also after the message has moved.
///
/// Written `group.queue.space+priority.sequence`: `1.17.m4.1043` (fresh), `1.17.h4.1044` (deferred).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId {
    /// The group.
    pub group: GroupId,
    /// The first place.
    pub origin: Place,
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Place { queue, space, priority, sequence } = self.origin;
        let space = match space {
            Space::Fresh => 'm',
            Space::Deferred => 'h',
        };
        let before = if queue.group() == self.group { QueueId::new(self.group, 0).0 } else { 0 };
        write!(f, "{}.{}.{space}{priority}.{sequence}", self.group, queue.0.saturating_sub(before))
    }
}

/// A place, as stored.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct PlaceRecord {
    /// The queue's id.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
    /// Space and priority: [`Place::space_priority`].
    #[prost(uint32, tag = "2")]
    pub space_priority: u32,
    /// The sequence.
    #[prost(uint64, tag = "3")]
    pub sequence: u64,
}

impl From<Place> for PlaceRecord {
    fn from(place: Place) -> Self {
        Self { queue: place.queue.0, space_priority: place.space_priority().into(), sequence: place.sequence }
    }
}

/// The first place of a message. For an id whose queue is not in its group, it is a place that no message ever has.
impl From<MessageId> for PlaceRecord {
    fn from(id: MessageId) -> Self {
        let place = Self::from(id.origin);
        // No queue has the id 0.
        if id.group == id.origin.queue.group() { place } else { Self { queue: 0, ..place } }
    }
}

impl PlaceRecord {
    /// The place; `None`: there is no such space or priority.
    pub fn place(&self) -> Option<Place> {
        Place::from_parts(QueueId(self.queue), self.space_priority, self.sequence)
    }

    /// The id of the message whose first place this is.
    pub fn message_id(&self) -> Option<MessageId> {
        self.place().map(|origin| MessageId { group: origin.queue.group(), origin })
    }
}

/// A text is not a message id, or not a lease token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected {expected}, but got {got}")]
pub struct IdError {
    /// What was expected.
    pub expected: &'static str,
    /// What was given: a text in quotes, cut to 64 characters, or the number of bytes.
    pub got: String,
}

impl FromStr for MessageId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let parse = || {
            let mut parts = text.split('.');
            let group = number(parts.next()?)?;
            let queue = number(parts.next()?)?;
            let lane = parts.next()?;
            let sequence = number(parts.next()?)?;
            if parts.next().is_some() {
                return None;
            }
            let (space, priority) = match lane.split_at_checked(1)? {
                ("m", priority) => (Space::Fresh, priority),
                ("h", priority) => (Space::Deferred, priority),
                _ => return None,
            };
            let priority = u8::try_from(number(priority)?).ok().filter(|p| *p <= 9)?;
            let group = GroupId(u32::try_from(group).ok()?);
            let queue = Some(QueueId::new(group, queue)).filter(|id| id.group() == group).unwrap_or(QueueId(queue));
            Some(MessageId { group, origin: Place { queue, space, priority, sequence } })
        };
        parse().ok_or_else(|| IdError {
            expected: "a message id such as 1.17.m4.1043",
            got: format!("{:?}", text.chars().take(64).collect::<String>()),
        })
    }
}

/// A canonical decimal number: digits only, no leading zero.
fn number(text: &str) -> Option<u64> {
    let canonical = text == "0" || (!text.starts_with('0') && text.bytes().all(|b| b.is_ascii_digit()));
    if canonical { text.parse().ok() } else { None }
}

/// Proof of one lease: the message, and a keyed hash that only the cluster can compute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseToken {
    /// The group.
    pub group: GroupId,
    /// The queue that the message was leased from.
    pub queue: QueueId,
    /// The message's sequence there.
    pub sequence: u64,
    /// SipHash-2-4-128 of (queue, sequence, receive count, log index of the grant) under the cluster's secret.
    pub hash: [u8; 16],
}

impl LeaseToken {
    /// The encoded length: version, group, queue, sequence, hash.
    pub const LEN: usize = 1 + 4 + 8 + 8 + 16;
    const VERSION: u8 = 1;

    /// The bytes handed to clients.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(Self::LEN);
        out.push(Self::VERSION);
        out.extend_from_slice(&self.group.0.to_be_bytes());
        out.extend_from_slice(&self.queue.0.to_be_bytes());
        out.extend_from_slice(&self.sequence.to_be_bytes());
        out.extend_from_slice(&self.hash);
        out
    }

    /// Reads what `to_bytes` wrote. Only `apply` can tell whether the token is valid.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, IdError> {
        let parse = || {
            let (version, rest) = bytes.split_first()?;
            let (group, rest) = rest.split_first_chunk::<4>()?;
            let (queue, rest) = rest.split_first_chunk::<8>()?;
            let (sequence, rest) = rest.split_first_chunk::<8>()?;
            let hash: [u8; 16] = rest.try_into().ok()?;
            let group = GroupId(u32::from_be_bytes(*group));
            let queue = QueueId(u64::from_be_bytes(*queue));
            // Earlier versions take any queue in the first group, and all replicas must agree.
            (*version == Self::VERSION && [GroupId::FIRST, queue.group()].contains(&group)).then_some(LeaseToken {
                group,
                queue,
                sequence: u64::from_be_bytes(*sequence),
                hash,
            })
        };
        parse().ok_or_else(|| IdError {
            expected: "a lease token as a delivery carried it (37 bytes)",
            got: match bytes.len() {
                Self::LEN => "as many that no server makes".to_owned(),
                len => format!("{len} bytes"),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_ids_read_back_as_written() {
        for text in [
            "1.17.m4.1043",
            "1.17.h9.1",
            "2.17.m4.1",
            "9.17.m4.1",
            "0.0.m0.0",
            "4294967295.18446744073709551615.h9.18446744073709551615",
        ] {
            assert_eq!(text.parse::<MessageId>().map(|id| id.to_string()), Ok(text.to_owned()));
        }
    }

    #[test]
    fn other_texts_are_no_message_ids() {
        for text in [
            "",
            "1",
            "1.2.m4",
            "1.2.m4.5.6",
            "1.2.x4.5",
            "1.2.m10.5",
            "1.2.m4.05",
            "1.2.m4.+5",
            "1.2.m4.-5",
            "ä.2.m4.5",
            "1.2.ä.5",
        ] {
            assert!(text.parse::<MessageId>().is_err(), "{text}");
        }
    }

    #[test]
    fn tokens_read_back_as_written_and_nothing_else_is_one() {
        let token = LeaseToken { group: GroupId(1), queue: QueueId(7), sequence: 9, hash: [3; 16] };
        let bytes = token.to_bytes();
        assert_eq!(bytes.len(), LeaseToken::LEN);
        assert_eq!(LeaseToken::from_bytes(&bytes), Ok(token));
        for cut in 0..bytes.len() {
            assert!(LeaseToken::from_bytes(&bytes[..cut]).is_err());
        }
        let mut newer = bytes.clone();
        newer[0] = 2;
        assert!(LeaseToken::from_bytes(&newer).is_err());
        let mut elsewhere = bytes.clone();
        elsewhere[4] = 2;
        assert!(LeaseToken::from_bytes(&elsewhere).is_err());
    }
}
