//! Names of queues, topics, schedules, singletons, dependencies and namespaces. A value of these types is always a legal
//! name.

use std::fmt;

use crate::ids::GroupId;
use crate::limits;

/// Why a text is not a name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// Too short or too long.
    #[error("expected a name of 1 to {max} bytes, but it has {len}")]
    Length {
        /// How long it is, in bytes.
        len: usize,
        /// How long it may be, in bytes.
        max: usize,
    },
    /// A character that is not allowed.
    #[error("expected only A-Z a-z 0-9 . _ - / : in a name, but it has {0:?}")]
    Character(char),
    /// A dot at the start or the end.
    #[error("expected no dot at either end of a name, but {0:?} has one")]
    Dot(String),
    /// An `@` in a namespace is not followed by the number of an added Raft group.
    #[error("expected a Raft group from 2 to {most} after the @, as in shop@2, but it has {0:?}", most = limits::RAFT_GROUPS)]
    RaftGroup(String),
}

fn check(text: &str) -> Result<(), NameError> {
    let (len, max) = (text.len(), limits::NAME_BYTES);
    if len == 0 || len > max {
        return Err(NameError::Length { len, max });
    }
    if let Some(odd) = text.chars().find(|c| !c.is_ascii_alphanumeric() && !"._-/:".contains(*c)) {
        return Err(NameError::Character(odd));
    }
    if text.starts_with('.') || text.ends_with('.') {
        return Err(NameError::Dot(text.to_owned()));
    }
    Ok(())
}

fn check_namespace(text: &str) -> Result<(), NameError> {
    match text.split_once('@').filter(|_| text.len() <= limits::NAME_BYTES) {
        None => check(text),
        Some((_, group)) if GroupId::of_namespace(text) == GroupId::FIRST => Err(NameError::RaftGroup(group.into())),
        Some((name, _)) => check(name),
    }
}

/// The first control character of an id that a client gives, such as a line end or a zero byte. Ids are not names: they may
/// have spaces and any letters. But people read them in logs, tables and commands.
pub fn control_character(id: &str) -> Option<char> {
    id.chars().find(|c| c.is_control())
}

macro_rules! name {
    ($(#[$doc:meta])* $name:ident) => {
        name! { $(#[$doc])* $name, check }
    };
    ($(#[$doc:meta])* $name:ident, $check:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(String);

        impl $name {
            /// Checks a text: 1-200 bytes of `A-Z a-z 0-9 . _ - / :`, no dot at either end.
            pub fn parse(text: impl Into<String>) -> Result<Self, NameError> {
                let text = text.into();
                $check(&text)?;
                Ok(Self(text))
            }

            /// The name.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

name! {
    /// The name of a queue within its namespace.
    QueueName
}
name! {
    /// The name of a topic within its namespace.
    TopicName
}
name! {
    /// The name of a schedule within its namespace.
    ScheduleName
}
name! {
    /// The name of a singleton within its namespace.
    SingletonName
}
name! {
    /// The name of a dependency within its namespace.
    DependencyName
}
name! {
    /// The unit of atomicity and of permissions; `default` unless the client names another one. It may end with `@` and the
    /// number of the Raft group that serves it.
    Namespace, check_namespace
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_checked_at_every_edge() {
        for good in ["a", "orders", "A-Z_a/z:0.9", &"x".repeat(200)] {
            assert!(QueueName::parse(good).is_ok(), "{good}");
        }
        assert_eq!(QueueName::parse(""), Err(NameError::Length { len: 0, max: 200 }));
        assert_eq!(QueueName::parse("x".repeat(201)), Err(NameError::Length { len: 201, max: 200 }));
        assert_eq!(QueueName::parse("a b"), Err(NameError::Character(' ')));
        assert_eq!(QueueName::parse("bestellung-ä"), Err(NameError::Character('ä')));
        for dotted in [".a", "a.", "."] {
            assert_eq!(QueueName::parse(dotted), Err(NameError::Dot(dotted.to_owned())));
        }
    }

    #[test]
    fn ids_may_have_all_that_people_can_read() {
        assert_eq!(control_character("Bestellung 7/ä|€"), None);
        for (id, odd) in [("o-7\n", '\n'), ("o\0-7", '\0'), ("\u{1b}[2J", '\u{1b}'), ("o\u{85}", '\u{85}')] {
            assert_eq!(control_character(id), Some(odd), "{id:?}");
        }
    }
}
