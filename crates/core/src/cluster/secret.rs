//! Keyed hashes under the cluster's secret: lease tokens and jitter. SipHash-2-4, from the paper of Aumasson and
//! Bernstein (2012), because the standard library's hasher may change between releases.

use std::hash::Hasher;

use siphasher::sip::SipHasher24;
use siphasher::sip128::{Hasher128, SipHasher24 as SipHasher24_128};

use crate::fault::{Fault, broken};
use crate::ids::QueueId;
use crate::keys;
use crate::state::view::View;

/// 32 random bytes that the whole cluster shares. One half is the key for tokens, the other the key for jitter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Secret {
    tokens: [u8; 16],
    jitter: [u8; 16],
}

impl Secret {
    /// The length in bytes.
    pub(crate) const LEN: usize = 32;

    /// `None`: there are not 32 bytes.
    pub(crate) fn new(bytes: &[u8]) -> Option<Self> {
        let (tokens, rest) = bytes.split_first_chunk::<16>()?;
        let (jitter, rest) = rest.split_first_chunk::<16>()?;
        rest.is_empty().then_some(Self { tokens: *tokens, jitter: *jitter })
    }

    /// The secret in a state, if it has one.
    pub(crate) fn read(view: &dyn View) -> Result<Option<Self>, Fault> {
        let key = keys::secret();
        let Some(bytes) = view.get(&key)? else { return Ok(None) };
        let secret = Self::new(&bytes);
        secret.map(Some).ok_or_else(|| broken("a secret of 32 bytes", &key, format!("there are {}", bytes.len())))
    }

    /// The hash in a lease's token.
    pub(crate) fn token(&self, queue: QueueId, sequence: u64, receive_count: u32, granted_index: u64) -> [u8; 16] {
        let mut hasher = SipHasher24_128::new_with_key(&self.tokens);
        for number in [queue.0, sequence, u64::from(receive_count), granted_index] {
            hasher.write(&number.to_be_bytes());
        }
        hasher.finish128().as_bytes()
    }

    /// A backoff between half and the whole of `ceiling`. It depends only on the message and its number of failures.
    /// Without the fixed half, some messages would use up their attempts early; without the drawn half, messages that
    /// failed together would all be tried again together.
    pub(crate) fn backoff_ms(&self, queue: QueueId, sequence: u64, failures: u32, ceiling: u64) -> u64 {
        ceiling.saturating_sub(self.draw(queue, sequence, failures, ceiling / 2))
    }

    /// A number from 0 to `most` that depends only on the message and its number of failures.
    pub(crate) fn draw(&self, queue: QueueId, sequence: u64, failures: u32, most: u64) -> u64 {
        let mut hasher = SipHasher24::new_with_key(&self.jitter);
        for number in [queue.0, sequence, u64::from(failures)] {
            hasher.write(&number.to_be_bytes());
        }
        let drawn = u128::from(hasher.finish()).wrapping_mul(u128::from(most).wrapping_add(1)) >> 64;
        u64::try_from(drawn).unwrap_or(most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_differ_in_each_of_their_parts() {
        let secret = Secret::new(&[7; 32]).unwrap();
        let token = secret.token(QueueId(1), 2, 3, 4);
        assert_ne!(token, secret.token(QueueId(2), 2, 3, 4));
        assert_ne!(token, secret.token(QueueId(1), 3, 3, 4));
        assert_ne!(token, secret.token(QueueId(1), 2, 4, 4));
        assert_ne!(token, secret.token(QueueId(1), 2, 3, 5));
        assert_ne!(token, Secret::new(&[8; 32]).unwrap().token(QueueId(1), 2, 3, 4));
    }

    #[test]
    fn backoffs_fill_the_upper_half_of_their_range() {
        let secret = Secret::new(&[7; 32]).unwrap();
        let drawn: Vec<u64> = (0..10_000).map(|s| secret.backoff_ms(QueueId(1), s, 1, 19)).collect();
        for value in 10..=19 {
            let hits = drawn.iter().filter(|d| **d == value).count();
            assert!((800..1_200).contains(&hits), "{value}: {hits}");
        }
    }

    #[test]
    fn backoffs_lie_between_half_and_the_whole_whatever_the_ceiling() {
        let secret = Secret::new(&[7; 32]).unwrap();
        // All numbers of one byte, and those around each power of two.
        let around = (8..64).flat_map(|bits| [(1u64 << bits) - 1, 1 << bits, (1 << bits) + 1]);
        for ceiling in (0..256).chain(around).chain([u64::MAX]) {
            for sequence in 0..50 {
                let drawn = secret.backoff_ms(QueueId(1), sequence, 1, ceiling);
                assert!((ceiling.div_ceil(2)..=ceiling).contains(&drawn), "{drawn} of {ceiling}");
            }
        }
    }
}
