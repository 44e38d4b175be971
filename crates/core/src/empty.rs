//! The payload of a reply or a rejection that has none.

/// Nothing more to say.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Empty {}
