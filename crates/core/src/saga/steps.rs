//! Sets of steps.

use std::ops::{BitAnd, BitOr, BitOrAssign};

/// A set of steps of one saga. Bit n is the nth step of the text, from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Steps(pub(crate) u32);

impl Steps {
    /// No step.
    pub(crate) const NONE: Steps = Steps(0);

    /// One step.
    pub(crate) fn of(step: u32) -> Self {
        Self(1u32.checked_shl(step).unwrap_or_default())
    }

    /// The first steps of the text.
    pub(crate) fn first(count: usize) -> Self {
        (0u32..).take(count).fold(Self::NONE, |steps, step| steps | Self::of(step))
    }

    /// Whether a step is among them.
    pub(crate) fn has(self, step: u32) -> bool {
        !(self & Self::of(step)).is_empty()
    }

    /// Adds a step.
    pub(crate) fn insert(&mut self, step: u32) {
        *self |= Self::of(step);
    }

    /// Takes a step away.
    pub(crate) fn remove(&mut self, step: u32) {
        *self = self.without(Self::of(step));
    }

    /// These steps but the others.
    pub(crate) fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    /// Whether there is none.
    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// How many there are.
    pub(crate) fn len(self) -> u32 {
        self.0.count_ones()
    }

    /// The steps, in the order of the text.
    pub(crate) fn iter(self) -> impl Iterator<Item = u32> {
        (0..u32::BITS).filter(move |step| self.has(*step))
    }

    /// Those for which `holds` is true.
    pub(crate) fn filter(self, holds: impl Fn(u32) -> bool) -> Self {
        self.iter().filter(|step| holds(*step)).fold(Self::NONE, |steps, step| steps | Self::of(step))
    }
}

impl FromIterator<u32> for Steps {
    fn from_iter<I: IntoIterator<Item = u32>>(steps: I) -> Self {
        steps.into_iter().fold(Self::NONE, |all, step| all | Self::of(step))
    }
}

impl BitOr for Steps {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Steps {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl BitOrAssign for Steps {
    fn bitor_assign(&mut self, other: Self) {
        *self = *self | other;
    }
}
