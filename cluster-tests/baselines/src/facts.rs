//! Facts, and their text: one on each line, sorted by name.

use std::collections::{BTreeMap, BTreeSet};

/// What stands between the name of a fact and its value.
const IS: &str = " = ";

/// Facts by their names. The value of a fact may be empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Facts(BTreeMap<String, String>);

impl Facts {
    /// Reads lines of the form `NAME = VALUE` or `NAME`.
    pub(crate) fn parse(text: &str) -> Self {
        let facts = content_lines(text).map(|line| line.split_once(IS).unwrap_or((line, "")));
        Self(facts.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    pub(crate) fn text(&self) -> String {
        let line = |(name, value): (&str, &str)| match value {
            "" => format!("{name}\n"),
            value => format!("{name}{IS}{value}\n"),
        };
        self.iter().map(line).collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub(crate) fn set(&mut self, name: impl Into<String>, value: impl Into<String>) {
        self.0.insert(name.into(), value.into());
    }

    /// Adds to a fact whose value is a set of words.
    pub(crate) fn add_words(&mut self, name: impl Into<String>, words: &str) {
        let value = self.0.entry(name.into()).or_default();
        let all: BTreeSet<&str> = value.split_whitespace().chain(words.split_whitespace()).collect();
        *value = all.into_iter().collect::<Vec<_>>().join(" ");
    }
}

/// The lines of a file that are neither empty nor comments.
pub(crate) fn content_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn facts_survive_as_text() {
        let text = "a\nb = c = d\n";
        assert_eq!(Facts::parse(&format!("# a comment\n\n{text}")).text(), text);
    }
}
