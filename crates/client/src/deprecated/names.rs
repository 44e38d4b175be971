//! Deprecated names, so that programs written against commit f353e50a compile.
//! docs/how-to/upgrade-from-f353e50a.md lists them.
//!
//! A renamed variant is a constant here: a second variant would break every complete `match`. A constant also works as a
//! pattern, with `&` before it if it matches a reference. A variant with a field is a function, which does not.

#![allow(non_upper_case_globals, non_snake_case, reason = "these stand in for variants and constructors")]

use std::time::{Duration, SystemTime};

use bytes::Bytes;

use crate::{
    Cancelled, DeadLetterReason, Delivery, MessageRef, NewMessage, Position, Reason, SendCall, Settled, SettledPart,
};

/// The old name of [`MessageRef`].
#[deprecated(note = "use `MessageRef`")]
pub type Target = MessageRef;

/// The old name of [`DeadLetterReason`].
#[deprecated(note = "use `DeadLetterReason`")]
pub type DeadReason = DeadLetterReason;

/// The old way to make an [`Output`](struct@crate::Output) of bytes: use `Output::from`.
// Without `#[deprecated]`, which would warn at every import of the type of the same name.
#[doc(hidden)]
pub fn Output(bytes: Bytes) -> crate::worker::Output {
    bytes.into()
}

impl NewMessage {
    /// The old name of [`available_at`](Self::available_at).
    #[deprecated(note = "use `available_at`")]
    pub fn deliver_at(self, at: SystemTime) -> Self {
        self.available_at(at)
    }
}

impl SendCall {
    /// The old name of [`available_at`](Self::available_at).
    #[deprecated(note = "use `available_at`")]
    pub fn deliver_at(self, at: SystemTime) -> Self {
        self.available_at(at)
    }
}

impl Delivery {
    /// The old name of [`lease_remaining`](Self::lease_remaining).
    #[deprecated(note = "use `lease_remaining`")]
    pub fn lease_left(&self) -> Duration {
        self.lease_remaining()
    }
}

impl Cancelled {
    /// The old name of [`Cancelled::NotFound`].
    #[deprecated(note = "use `Cancelled::NotFound`")]
    pub const Gone: Self = Self::NotFound;
}

impl Settled {
    /// The old name of [`Settled::Ready`], in expressions.
    #[deprecated(note = "use `Settled::Ready`")]
    pub fn Readied(position: Position) -> Self {
        Self::Ready(position)
    }
}

impl SettledPart {
    /// The old name of [`SettledPart::Ready`].
    #[deprecated(note = "use `SettledPart::Ready`")]
    pub const Readied: Self = Self::Ready;
}

impl Reason {
    /// The old name of [`Reason::QueueFull`].
    #[deprecated(note = "use `Reason::QueueFull`")]
    pub const Full: Self = Self::QueueFull;
    /// The old name of [`Reason::SessionWindowFull`].
    #[deprecated(note = "use `Reason::SessionWindowFull`")]
    pub const SessionWindow: Self = Self::SessionWindowFull;
    /// The old name of [`Reason::TooManySessions`].
    #[deprecated(note = "use `Reason::TooManySessions`")]
    pub const SessionsFull: Self = Self::TooManySessions;
    /// The old name of [`Reason::TooManyRequestIds`].
    #[deprecated(note = "use `Reason::TooManyRequestIds`")]
    pub const RequestIdsFull: Self = Self::TooManyRequestIds;
    /// The old name of [`Reason::TooManyQueues`].
    #[deprecated(note = "use `Reason::TooManyQueues`")]
    pub const QueuesFull: Self = Self::TooManyQueues;
    /// The old name of [`Reason::TooManyNamespaces`].
    #[deprecated(note = "use `Reason::TooManyNamespaces`")]
    pub const NamespacesFull: Self = Self::TooManyNamespaces;
}
