//! The secret that the members of a cluster share.

use std::fmt;

use sha2::{Digest as _, Sha256};

/// The shortest secret, in bytes: 16 random bytes in hexadecimal. A server that a node dials by mistake can try to guess
/// the secret for as long as it likes.
const SHORTEST: usize = 32;
/// The longest secret, in bytes. More adds no security, and suggests that the file is something else.
const LONGEST: usize = 1_024;
/// A cluster's secret. With it, the members prove to each other that they belong together. The default is no secret: it
/// proves nothing, and is only for nodes that no other machine can reach. The secret is never printed.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(Option<Keys>);

/// The byte order mark, which some editors put at the start of a file.
const MARK: &[u8] = b"\xef\xbb\xbf";

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Keys {
    /// Of the secret as it was saved. A node dials with it.
    saved: [u8; 32],
    /// Of the same with a byte order mark if it has none, and without if it has one.
    otherwise: [u8; 32],
}

/// This text cannot be a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected a secret of {SHORTEST} to {LONGEST} bytes, but it has {0}; `openssl rand -hex 32` makes one")]
pub struct SecretError(usize);

impl Secret {
    /// Reads a secret from `text`, without the spaces and line ends around it.
    ///
    /// Fails if it is too short or too long.
    pub fn new(text: &[u8]) -> Result<Self, SecretError> {
        let text = text.trim_ascii();
        if !(SHORTEST..=LONGEST).contains(&text.len()) {
            return Err(SecretError(text.len()));
        }
        let otherwise = text.strip_prefix(MARK).map_or_else(|| [MARK, text].concat(), <[u8]>::to_vec);
        Ok(Self(Some(Keys { saved: Sha256::digest(text).into(), otherwise: Sha256::digest(otherwise).into() })))
    }

    /// Whether there is no secret.
    pub fn is_none(&self) -> bool {
        self.0.is_none()
    }

    /// The key with which this node dials.
    pub(crate) fn key(&self) -> [u8; 32] {
        self.0.unwrap_or_default().saved
    }

    /// The keys with which a peer may dial.
    pub(crate) fn accepted_keys(&self) -> [[u8; 32]; 2] {
        let Keys { saved, otherwise } = self.0.unwrap_or_default();
        [saved, otherwise]
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_none() { "Secret(none)" } else { "Secret(hidden)" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "c7a1a0f4f3b7d4c9a2e6b8d1f0e3c5a7";

    #[test]
    fn a_file_may_end_with_a_line_end() {
        assert_eq!(Secret::new(format!(" {TEXT}\r\n").as_bytes()), Secret::new(TEXT.as_bytes()));
    }

    #[test]
    fn what_can_be_guessed_is_refused_and_no_secret_is_shown() {
        assert_eq!(Secret::new(b""), Err(SecretError(0)));
        assert_eq!(Secret::new(&TEXT.as_bytes()[1..]), Err(SecretError(31)));
        assert_eq!(Secret::new(&[b'a'; 1_025]), Err(SecretError(1_025)));
        let secret = Secret::new(TEXT.as_bytes()).expect("a secret");
        assert_eq!(format!("{secret:?} {:?}", Secret::default()), "Secret(hidden) Secret(none)");
    }
}
