//! The audit log: who has changed what, and why.
//!
//! The node that takes such a change from its caller adds a note in words. `apply` keeps the note if the change had an effect. So
//! the log reads the same for ever, whatever later versions call a change, and other requests cost nothing.

pub(crate) mod list;
pub(crate) mod record;

use crate::feature::Feature;
use crate::limits;
use crate::rejection::{Rejection, invalid};

/// What the audit log is to know of a request: who asks, why, and for what.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuditNote {
    /// The name of the caller's identity. Empty: the server has no access file.
    #[prost(string, tag = "1")]
    pub identity: String,
    /// The IP address of the caller. `console`: it came from the console of a node.
    #[prost(string, tag = "2")]
    pub address: String,
    /// Why, in the words of the caller.
    #[prost(string, tag = "3")]
    pub reason: String,
    /// The changes. A commit has one for each change of a saga, any other request has one.
    #[prost(message, repeated, tag = "4")]
    pub changes: Vec<NotedChange>,
}

/// One change of an [`AuditNote`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NotedChange {
    /// What is done, such as `purge queue`.
    #[prost(string, tag = "1")]
    pub action: String,
    /// The namespace. Empty: the change is one of the cluster.
    #[prost(string, tag = "2")]
    pub namespace: String,
    /// The name of the queue, topic, schedule, dependency, singleton, member or definition of sagas. Empty: all of the
    /// namespace, or of the cluster.
    #[prost(string, tag = "3")]
    pub target: String,
    /// The saga's id. Empty: the change is not one of a saga.
    #[prost(string, tag = "4")]
    pub saga_id: String,
    /// The reason that the command itself has. Empty: that of the note.
    #[prost(string, tag = "5")]
    pub reason: String,
    /// Settings and the like, at most 1 KiB.
    #[prost(string, tag = "6")]
    pub details: String,
    /// For a change of a saga: its number in the commit, from 0.
    #[prost(uint32, optional, tag = "7")]
    pub part: Option<u32>,
    /// Among which records it is kept.
    #[prost(enumeration = "AuditClass", tag = "8")]
    pub class: i32,
}

/// The audit log keeps the newest records of each class, so that frequent changes do not evict rare ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum AuditClass {
    /// Changes by operators.
    Operator = 0,
    /// Routine cancels of sagas, and retries of their steps.
    Intervention = 1,
    /// Routine answers to steps from outside, such as signals.
    Answer = 2,
}

impl AuditClass {
    /// All classes.
    pub const ALL: [Self; 3] = [Self::Operator, Self::Intervention, Self::Answer];
}

impl NotedChange {
    fn feature(&self) -> Feature {
        if self.class() == AuditClass::Operator { Feature::AuditLog } else { Feature::RoutineAudit }
    }
}

/// Changes nothing itself. The note of its request describes a change that no command makes, such as adding a member.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RecordChange {}

impl AuditNote {
    /// The format of entries that it needs.
    pub(crate) fn format(&self) -> u32 {
        self.changes.iter().map(|change| change.feature().format()).fold(Feature::AuditLog.format(), u32::max)
    }

    /// Checks the length of each text. A node cuts or refuses what is too long before it proposes a request.
    fn check(&self) -> Result<(), Rejection> {
        let Self { identity, address, reason, changes } = self;
        let mut texts = vec![("identity", identity), ("address", address), ("reason", reason)];
        for change in changes {
            let NotedChange { action, namespace, target, saga_id, reason, details, part: _, class: _ } = change;
            texts.extend([("action", action), ("namespace", namespace), ("target", target)]);
            texts.extend([("saga_id", saga_id), ("reason", reason)]);
            at_most("details", details, limits::AUDIT_DETAILS_BYTES)?;
        }
        texts.into_iter().try_for_each(|(field, text)| at_most(field, text, limits::NOTE_BYTES))
    }
}

fn at_most(field: &str, text: &str, most: usize) -> Result<(), Rejection> {
    if text.len() <= most {
        return Ok(());
    }
    Err(invalid(&format!("audit.{field}"), format!("expected at most {most} bytes, but got {}", text.len())))
}
