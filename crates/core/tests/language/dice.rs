//! Random numbers from a seed.

use siphasher::sip::SipHasher13;

/// The hash of a counter, with the seed as its key.
pub(crate) struct Dice {
    hasher: SipHasher13,
    thrown: u64,
}

impl Dice {
    pub(crate) fn new(seed: u64) -> Dice {
        Dice { hasher: SipHasher13::new_with_keys(seed, 0), thrown: 0 }
    }

    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.thrown += 1;
        (self.hasher.hash(&self.thrown.to_le_bytes()) % bound as u64) as usize
    }

    pub(crate) fn one_in(&mut self, cases: usize) -> bool {
        self.below(cases) == 0
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }
}
