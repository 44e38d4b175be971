//! The last events of a saga.

use crate::limits;
use crate::query::SagaEventKind;
use crate::saga::at::{At, Item};
use crate::saga::instance::{Instance, SagaRecord};
use crate::state::Txn;

/// An event, as it is stored with its saga.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct EventRecord {
    /// When, on cluster time.
    #[prost(uint64, tag = "1")]
    pub at_ms: u64,
    /// What happened.
    #[prost(enumeration = "SagaEventKind", tag = "2")]
    pub kind: i32,
    /// The step; absent: it is about the whole saga.
    #[prost(uint32, optional, tag = "3")]
    pub step: Option<u32>,
    /// A code, if something failed.
    #[prost(string, tag = "4")]
    pub code: String,
    /// A text for people.
    #[prost(string, tag = "5")]
    pub text: String,
    /// The item, if it is about an inner step.
    #[prost(message, optional, tag = "6")]
    pub item: Option<Item>,
    /// In place of `step`: the name of a step that a migration has removed.
    #[prost(string, tag = "7")]
    pub removed_step: String,
}

impl EventRecord {
    /// The step that it is about.
    pub(crate) fn at(&self) -> Option<At> {
        self.step.map(|step| At { step, item: self.item })
    }
}

/// Why something happened, for people.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Why<'a> {
    /// A code.
    pub code: &'a str,
    /// A text.
    pub text: &'a str,
}

impl<'a> Why<'a> {
    /// A code without a text.
    pub(crate) fn code(code: &'a str) -> Self {
        Self { code, text: "" }
    }

    /// The reason that a person gives.
    pub(crate) fn reason(text: &'a str) -> Self {
        Self { code: "", text }
    }
}

impl Instance {
    /// The event that says why a step is stuck, unless it has been dropped.
    pub(crate) fn stuck_event(&self, at: At) -> Option<&EventRecord> {
        self.record.events.iter().rfind(|event| event.kind == i32::from(SagaEventKind::Stuck) && event.at() == Some(at))
    }

    /// Adds an event at the end of the timeline, unless it is the everyday life of an item: that would push all else out.
    pub(crate) fn note(&mut self, txn: &Txn<'_>, kind: SagaEventKind, at: Option<At>, why: Why<'_>) {
        use SagaEventKind::{StepDone, StepSkipped, StepStarted, UndoStarted, Undone};
        let is_inner = at.is_some_and(|at| at.item.is_some());
        if !(is_inner && [StepStarted, StepDone, StepSkipped, UndoStarted, Undone].contains(&kind)) {
            self.note_always(txn, kind, at, why);
        }
    }

    /// Adds an event at the end of the timeline.
    pub(crate) fn note_always(&mut self, txn: &Txn<'_>, kind: SagaEventKind, at: Option<At>, why: Why<'_>) {
        self.record.note(txn, kind, at, why);
    }
}

impl SagaRecord {
    /// Adds an event at the end of the timeline.
    pub(super) fn note(&mut self, txn: &Txn<'_>, kind: SagaEventKind, at: Option<At>, why: Why<'_>) {
        if self.events.len() >= limits::SAGA_EVENTS {
            self.events.remove(0);
            self.events_dropped = self.events_dropped.saturating_add(1);
        }
        self.events.push(EventRecord {
            at_ms: txn.header.cluster_ms,
            kind: kind.into(),
            step: at.map(|at| at.step),
            item: at.and_then(|at| at.item),
            code: why.code.to_owned(),
            text: why.text.to_owned(),
            removed_step: String::new(),
        });
    }
}
