//! A key for sorted maps. Most keys are short, and comparing them was a tenth of the work of `apply`.

use std::cmp::Ordering;
use std::sync::Arc;

/// The longest key that needs no allocation. The keys of messages, leases and outcomes have up to 18 bytes.
const INLINE: usize = 23;

/// A key that sorts as its bytes do. A short one is compared as two numbers, without following a pointer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InlineKey {
    /// The first bytes, filled up with zeros. Then the length, or `INLINE + 1` for any longer key.
    head: [u8; INLINE + 1],
    /// The whole key, if it is longer than `INLINE`.
    long: Option<Arc<[u8]>>,
}

impl InlineKey {
    /// Copies `key`.
    #[inline]
    pub fn new(key: &[u8]) -> Self {
        let mut head = [0; INLINE + 1];
        let [first @ .., length] = &mut head;
        first.iter_mut().zip(key).for_each(|(to, from)| *to = *from);
        *length = u8::try_from(key.len().min(INLINE + 1)).unwrap_or(u8::MAX);
        Self { head, long: (key.len() > INLINE).then(|| key.into()) }
    }

    /// Its bytes.
    #[inline]
    pub fn as_slice(&self) -> &[u8] {
        let [first @ .., length] = &self.head;
        self.long.as_deref().or_else(|| first.get(..usize::from(*length))).unwrap_or_default()
    }

    #[inline]
    fn numbers(&self) -> (Option<u128>, Option<u64>) {
        let (high, low) = (self.head.first_chunk().copied(), self.head.last_chunk().copied());
        (high.map(u128::from_be_bytes), low.map(u64::from_be_bytes))
    }
}

impl Ord for InlineKey {
    /// If the filled-up bytes of two keys are equal, the shorter key is a prefix of the longer one. So the length decides.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.numbers().cmp(&other.numbers()).then_with(|| self.long.cmp(&other.long))
    }
}

impl PartialOrd for InlineKey {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    proptest! {
        /// The keys share a prefix and end in few different bytes, so that they often differ only in zeros or in length.
        #[test]
        fn sorts_as_its_bytes_do(
            prefix in vec(any::<u8>(), 0..INLINE + 3),
            ends in vec(vec(select(vec![0u8, 1, 23, 24, 255]), 0..5), 8),
        ) {
            let keys: Vec<Vec<u8>> = ends.iter().map(|end| [&prefix[..], end].concat()).collect();
            for one in &keys {
                let inline = InlineKey::new(one);
                prop_assert_eq!(inline.as_slice(), one);
                for other in &keys {
                    prop_assert_eq!(inline.cmp(&InlineKey::new(other)), one.cmp(other));
                    prop_assert_eq!(inline == InlineKey::new(other), one == other);
                }
            }
        }
    }
}
