//! Finds the ends of length-prefixed records in bytes that pass in pieces: gRPC messages, and HTTP/2 frames.

/// The position in a sequence of records, each with a header of `N` bytes.
pub(super) struct Framing<const N: usize> {
    header: [u8; N],
    /// How many bytes of the current record have passed.
    passed: usize,
    /// The length of the payload behind a header.
    length: fn([u8; N]) -> u32,
}

impl Framing<5> {
    pub(super) fn messages() -> Self {
        Self { header: [0; 5], passed: 0, length: |[_, length @ ..]| u32::from_be_bytes(length) }
    }
}

impl Framing<9> {
    /// RFC 9113, section 4.1.
    pub(super) fn frames() -> Self {
        Self { header: [0; 9], passed: 0, length: |[high, middle, low, ..]| u32::from_be_bytes([0, high, middle, low]) }
    }
}

impl<const N: usize> Framing<N> {
    pub(super) fn is_between_records(&self) -> bool {
        self.passed == 0
    }

    /// Calls `ended` for each record that ends in `bytes`, with its header and the number of bytes behind it.
    pub(super) fn pass(&mut self, mut bytes: &[u8], mut ended: impl FnMut([u8; N], usize)) {
        while !bytes.is_empty() {
            let (piece, rest) = bytes.split_at(self.missing().min(bytes.len()));
            if self.passed < N {
                self.header[self.passed..][..piece.len()].copy_from_slice(piece);
            }
            (self.passed, bytes) = (self.passed + piece.len(), rest);
            if self.missing() == 0 {
                self.passed = 0;
                ended(self.header, bytes.len());
            }
        }
    }

    /// The bytes that the header lacks, or else the payload.
    fn missing(&self) -> usize {
        let payload = if self.passed < N { 0 } else { (self.length)(self.header) as usize };
        N + payload - self.passed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ends_are_the_same_for_pieces_of_any_size() {
        let bytes = [&[0, 0, 0, 0, 2, 7, 7][..], &[0; 5], &[1, 0, 0, 1, 0], &[9; 256], &[0, 0]].concat();
        for size in 1..=bytes.len() {
            let (mut framing, mut passed, mut ends) = (Framing::messages(), 0, Vec::new());
            for piece in bytes.chunks(size) {
                passed += piece.len();
                framing.pass(piece, |header, behind| ends.push((header[0], passed - behind)));
                assert_eq!(framing.is_between_records(), [7, 12, 273].contains(&passed));
            }
            assert_eq!(ends, [(0, 7), (0, 12), (1, 273)]);
        }
    }
}
