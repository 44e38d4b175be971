//! Numbers that compare exactly, however many digits they have.

use std::cmp::Ordering;

/// The number ±0.`digits` × 10^`magnitude`. Each number has one such form, so `1`, `1.0` and `10e-1` are equal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Decimal<'a> {
    /// False for zero.
    pub(super) negative: bool,
    /// 0 for zero.
    pub(super) magnitude: i32,
    /// In ASCII. Neither the first nor the last is a 0, so zero has none.
    pub(super) digits: &'a [u8],
}

impl Decimal<'_> {
    /// Its decimal digits, with a sign if it is negative. `None`: it has a fraction, or more than `most` digits.
    pub fn integer(&self, most: usize) -> Option<String> {
        let width =
            usize::try_from(self.magnitude).ok().filter(|width| (self.digits.len()..=most).contains(width))?.max(1);
        let sign = if self.negative { "-" } else { "" };
        Some(format!("{sign}{:0<width$}", String::from_utf8_lossy(self.digits)))
    }

    /// What orders numbers of one sign by their distance from zero.
    fn size(&self) -> (bool, i32, &[u8]) {
        (!self.digits.is_empty(), self.magnitude, self.digits)
    }
}

impl Ord for Decimal<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.negative, other.negative) {
            (false, false) => self.size().cmp(&other.size()),
            (true, true) => other.size().cmp(&self.size()),
            (true, false) => Ordering::Less,
            (false, true) => Ordering::Greater,
        }
    }
}

impl PartialOrd for Decimal<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
