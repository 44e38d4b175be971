//! What is wrong in an input, and how a user's text is shown in an error.

use std::fmt;

/// The longest text that an error quotes, in characters. Names are shorter; tokens and the lines of keys are not.
const QUOTED_MOST: usize = 31;

/// What is wrong in an input.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mistake {
    /// The line, from 1; 0: it is not in one line.
    pub line: u64,
    /// What was expected, and what came.
    pub what: String,
}

impl Mistake {
    /// A mistake in this line.
    pub fn new(line: u64, what: impl Into<String>) -> Self {
        Self { line, what: what.into() }
    }

    /// The mistake as compilers name one: `order.yaml:7: expected …`.
    pub fn in_file(&self, file: impl fmt::Display) -> String {
        match self.line {
            0 => format!("{file}: {}", self.what),
            line => format!("{file}:{line}: {}", self.what),
        }
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => f.write_str(&self.what),
            line => write!(f, "line {line}: {}", self.what),
        }
    }
}

impl std::error::Error for Mistake {}

/// A user's text for an error: in quotes, on one line. Of a long one, which may be a misplaced secret, only the length is told.
pub fn quoted(text: &str) -> String {
    match text.chars().count() {
        0..=QUOTED_MOST => format!("{text:?}"),
        length => format!("a text of {length} characters"),
    }
}

/// The known word that is most like `word`, and its Levenshtein distance.
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<(&'a str, usize)> {
    known.into_iter().map(|known| (known, strsim::levenshtein(known, word))).min_by_key(|(_, distance)| *distance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_near_or_far() {
        assert_eq!(nearest("quéue", ["queue"]), Some(("queue", 1)), "letters count, not bytes");
        assert_eq!(nearest("que", ["undo", "queue"]), Some(("queue", 2)));
    }

    #[test]
    fn a_quote_has_one_line_and_is_too_short_for_a_secret() {
        assert_eq!(quoted("a\nerror: b"), r#""a\nerror: b""#);
        assert_eq!(quoted(&"f".repeat(32)), "a text of 32 characters");
    }
}
