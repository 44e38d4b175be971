//! The traced messages that this node has delivered, by the tokens of their leases. So it is known to which trace an ack belongs,
//! although it comes in another call, and in a batch with those of other traces.

use std::collections::HashMap;

use bytes::Bytes;
use opentelemetry::trace::SpanContext;

/// A lease is remembered until at least this many others have begun, and at most twice as many.
const GENERATION: usize = 10_000;

/// A message that was delivered, and whose trace is recorded.
#[derive(Debug, Clone)]
pub(super) struct Traced {
    pub(super) sender: SpanContext,
    pub(super) id: String,
}

/// Leases that expire, or are settled at another node, are never removed. So the older generation is dropped as a whole.
#[derive(Debug, Default)]
pub(super) struct Leases {
    newer: HashMap<Bytes, Traced>,
    older: HashMap<Bytes, Traced>,
}

impl Leases {
    pub(super) fn insert(&mut self, token: Bytes, traced: Traced) {
        if self.newer.len() >= GENERATION {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(token, traced);
    }

    pub(super) fn contains(&self, token: &Bytes) -> bool {
        self.newer.contains_key(token) || self.older.contains_key(token)
    }

    pub(super) fn remove(&mut self, token: &Bytes) -> Option<Traced> {
        self.newer.remove(token).or_else(|| self.older.remove(token))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leases_that_are_never_settled_make_room_for_new_ones() {
        let (mut leases, token) = (Leases::default(), |number: usize| Bytes::from(number.to_string()));
        for number in 0..=2 * GENERATION {
            leases.insert(token(number), Traced { sender: SpanContext::NONE, id: number.to_string() });
        }
        assert_eq!([0, GENERATION, 2 * GENERATION].map(|number| leases.contains(&token(number))), [false, true, true]);
        assert_eq!(leases.remove(&token(GENERATION)).map(|traced| traced.id), Some(GENERATION.to_string()));
        assert!(!leases.contains(&token(GENERATION)));
    }
}
