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

/// The known word that is most like `word`, and its [`distance`].
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<(&'a str, usize)> {
    known.into_iter().map(|known| (known, distance(known, word))).min_by_key(|(_, distance)| *distance)
}

/// How many letters must be changed, added or removed to turn one word into the other.
pub fn distance(one: &str, other: &str) -> usize {
    let mut row: Vec<usize> = (0..=other.len()).collect();
    for (i, a) in one.bytes().enumerate() {
        let mut corner = std::mem::replace(&mut row[0], i + 1);
        for (j, b) in other.bytes().enumerate() {
            let next = (corner + usize::from(a != b)).min(row[j] + 1).min(row[j + 1] + 1);
            corner = std::mem::replace(&mut row[j + 1], next);
        }
    }
    row[other.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_near_or_far() {
        assert_eq!(distance("max_depth", "max_depth"), 0);
        assert_eq!(distance("max_depth", "max_dept"), 1);
        assert_eq!(distance("lease", "please"), 1);
        assert_eq!(distance("kitten", "sitting"), 3);
        assert_eq!(distance("", "abc"), 3);
        assert_eq!(nearest("que", ["undo", "queue"]), Some(("queue", 2)));
    }

    #[test]
    fn a_quote_has_one_line_and_is_too_short_for_a_secret() {
        assert_eq!(quoted("a\nerror: b"), r#""a\nerror: b""#);
        assert_eq!(quoted(&"f".repeat(32)), "a text of 32 characters");
    }
}
