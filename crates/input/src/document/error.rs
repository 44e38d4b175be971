//! Why a tree is not what was asked for. On its way up, the error collects the line and the keys.

use std::fmt;

use serde::de::{self, Expected, Unexpected};

use super::{Entry, Value};
use crate::{Mistake, nearest, quoted};

/// Up to this many known keys are listed in an error.
const LISTED: usize = 12;

/// An error of [`Node::read`](super::Node::read).
#[derive(Debug)]
pub struct Error {
    line: Option<u64>,
    /// The keys that lead to the mistake, the last one first.
    keys: Vec<String>,
    what: String,
    /// Set while the error is that of an unknown key: the keys that are known there.
    known: Option<&'static [&'static str]>,
    /// The rest of a name that the unknown key may be, if TOML has split the name at its dots.
    rest_of_name: Option<String>,
}

impl Error {
    pub(super) fn new(what: String) -> Self {
        Self { line: None, keys: Vec::new(), what, known: None, rest_of_name: None }
    }

    /// Sets the line, unless a more exact one is known.
    pub(super) fn at(mut self, line: u64) -> Self {
        self.line.get_or_insert(line);
        self
    }

    /// The mistake is the key of this entry.
    pub(super) fn of_key(mut self, entry: &Entry) -> Self {
        if let Some(known) = self.known.take() {
            let parts: Vec<&str> = std::iter::successors(Some(entry), |entry| match &entry.node.value {
                Value::Table(entries) => entries.first(),
                Value::Nothing | Value::Text(_) | Value::Plain(..) | Value::List(_) => None,
            })
            .take_while(|entry| matches!(entry.node.value, Value::Table(_)) && !known.contains(&entry.key.as_str()))
            .map(|entry| entry.key.as_str())
            .collect();
            let is_misspelt = nearest(&entry.key, known.iter().copied()).is_some_and(|(_, distance)| distance <= 1);
            self.rest_of_name = (!parts.is_empty() && !is_misspelt).then(|| parts.join("."));
        }
        self.at(entry.line)
    }

    /// The mistake is in the value of this entry. `is_name`: the user has chosen its key.
    pub(super) fn within(mut self, entry: &Entry, is_name: bool) -> Self {
        // A name that has a dot was not split.
        match self.rest_of_name.take().filter(|_| is_name && !entry.key.contains('.')) {
            Some(rest) => {
                let name = format!("{}.{rest}", entry.key);
                self.what = format!("expected a name with dots in quotes, but it has none; write it as here: {name:?}");
                self.keys = vec![name];
            }
            None => self.keys.push(entry.key.clone()),
        }
        self.at(entry.line)
    }
}

impl From<Error> for Mistake {
    fn from(error: Error) -> Self {
        let show = |key: &String| {
            let is_bare = !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
            if is_bare { key.clone() } else { format!("{key:?}") }
        };
        let keys: Vec<String> = error.keys.iter().rev().map(show).collect();
        let what = if keys.is_empty() { error.what } else { format!("{}: {}", keys.join("."), error.what) };
        Mistake::new(error.line.unwrap_or(0), what)
    }
}

/// What to say of a key that is none of `known`.
pub fn unknown_key(key: &str, known: &[&str]) -> String {
    let near = nearest(&key.to_lowercase(), known.iter().copied()).filter(|(_, distance)| *distance <= 2);
    let mend = near.map(|(near, _)| format!("; did you mean {near}?")).unwrap_or_default();
    if known.len() > LISTED && near.is_some() {
        return format!("expected a known key, but got {}{mend}", quoted(key));
    }
    format!("expected one of {}, but got {}{mend}", known.join(", "), quoted(key))
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}

impl std::error::Error for Error {}

impl de::Error for Error {
    fn custom<T: fmt::Display>(what: T) -> Self {
        Self::new(what.to_string())
    }

    fn invalid_type(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::new(format!("expected {expected}, but got something else"))
    }

    fn invalid_value(got: Unexpected<'_>, expected: &dyn Expected) -> Self {
        if expected.to_string().contains("nonzero") {
            return Self::new("expected a whole number of at least 1, but got 0".to_owned());
        }
        Self::invalid_type(got, expected)
    }

    fn unknown_variant(got: &str, known: &'static [&'static str]) -> Self {
        Self::new(unknown_key(got, known))
    }

    fn unknown_field(got: &str, known: &'static [&'static str]) -> Self {
        Self { known: Some(known), ..Self::new(unknown_key(got, known)) }
    }

    fn missing_field(key: &'static str) -> Self {
        Self::new(format!("expected the key {key}, but there is none"))
    }
}
