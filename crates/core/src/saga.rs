//! Sagas: business transactions of several steps. If a step fails, the steps before it are undone.
//!
//! [`rule`] says which step is next, forwards and backwards: it is the heart of it all.

pub(crate) mod advance;
pub(crate) mod announce;
pub(crate) mod at;
pub(crate) mod attempts;
pub(crate) mod cancel;
pub(crate) mod change;
pub(crate) mod check;
pub(crate) mod check_items;
pub(crate) mod clock;
pub(crate) mod complete;
pub(crate) mod definition;
pub(crate) mod definitions;
pub(crate) mod delete;
pub(crate) mod events;
pub(crate) mod excerpts;
pub(crate) mod expressions;
pub(crate) mod facts;
pub(crate) mod forget;
pub(crate) mod give_up;
pub(crate) mod graph;
pub(crate) mod hints;
pub(crate) mod info;
pub(crate) mod input;
pub(crate) mod instance;
pub(crate) mod items;
pub(crate) mod list;
pub(crate) mod listing;
pub(crate) mod marks;
pub(crate) mod message;
pub(crate) mod message_events;
pub(crate) mod newest;
pub(crate) mod outcome;
pub(crate) mod parts;
pub(crate) mod preview;
pub(crate) mod put;
pub(crate) mod retry;
pub(crate) mod review;
pub(crate) mod review_stalled;
pub(crate) mod rule;
pub(crate) mod show;
pub(crate) mod show_step;
pub(crate) mod stalled;
pub(crate) mod start;
pub(crate) mod steps;
pub(crate) mod timeline;

/// A saga's identity.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Message)]
pub struct SagaKey {
    /// The namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The name of its definition.
    #[prost(string, tag = "2")]
    pub definition: String,
    /// The id that the caller gave it, such as an order number: 1 to 200 bytes.
    #[prost(string, tag = "3")]
    pub id: String,
    /// Whether it is a shadow. A shadow has an identity of its own beside the saga with the same id.
    #[prost(bool, tag = "4")]
    pub shadow: bool,
}

/// A definition by name.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Message)]
pub struct SagaName {
    /// The namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The definition's name.
    #[prost(string, tag = "2")]
    pub name: String,
}
