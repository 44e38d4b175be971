//! Files in TOML, YAML or JSON, as one tree that knows the line of each value and how it was written.
//!
//! What a value means is decided by who asks for it: `007` is the number 7 where a number is wanted, and the text `007` where a text
//! is. An empty value in YAML is an empty table or list where one is wanted.

mod deserialize;
mod error;
mod from_toml;
mod from_yaml;
mod yaml_losses;

use serde::de::DeserializeOwned;

use crate::{Mistake, quoted};

/// A value, and its line.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Node {
    /// The line, from 1.
    pub line: u64,
    /// The value.
    pub value: Value,
}

/// A value of a document.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Value {
    /// `null`, or no value at all.
    Nothing,
    /// A text.
    Text(String),
    /// A number or a flag, and how it was written.
    Plain(Plain, String),
    /// A list.
    List(Vec<Node>),
    /// A table. Its keys differ.
    Table(Vec<Entry>),
}

/// What a value without quotes means, unless a text is wanted.
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub enum Plain {
    /// `true` or `false`.
    Flag(bool),
    /// A whole number.
    Whole(i128),
    /// Any other number.
    Real(f64),
}

/// A key of a table, with its value.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The line of the key.
    pub line: u64,
    /// The value.
    pub node: Node,
}

/// What a value may contain. In YAML without quotes, this decides whether an `&` before it or a `#` after it can be a part of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Content {
    /// A name, a number, a duration or the like: neither character.
    Word,
    /// A condition or a path: a `#` only in its strings.
    Condition,
    /// Anything.
    Text,
}

impl Node {
    /// Parses TOML.
    pub fn from_toml(text: &str) -> Result<Self, Mistake> {
        from_toml::parse(text)
    }

    /// Parses YAML with one document, or JSON. A value that would lose characters to YAML's syntax is refused. `content` tells
    /// what a value may contain, from the keys that lead to it.
    pub fn from_yaml(text: &str, content: fn(&[&str]) -> Content) -> Result<Self, Mistake> {
        yaml_losses::check(text, content)?;
        from_yaml::parse(text)
    }

    /// Reads the value as a `T`. A mistake has the line, and the keys that lead there.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, Mistake> {
        T::deserialize(self).map_err(|error| error.at(self.line).into())
    }

    /// The entry of a table with this key.
    pub fn entry(&self, key: &str) -> Option<&Entry> {
        let Value::Table(entries) = &self.value else { return None };
        entries.iter().find(|entry| entry.key == key)
    }

    /// The text, or a number or flag as it was written.
    pub fn as_text(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) | Value::Plain(_, text) => Some(text),
            Value::Nothing | Value::List(_) | Value::Table(_) => None,
        }
    }

    /// How to write this value so that it is a text, for the end of an error.
    pub fn how_to_quote(&self) -> &'static str {
        match &self.value {
            Value::Nothing => "; put a text such as null, ~ or #1 in quotes",
            Value::List(_) | Value::Table(_) => "; put a text that begins with { or [ in quotes",
            Value::Text(_) | Value::Plain(..) => "",
        }
    }

    /// The value, for an error.
    pub fn show(&self) -> String {
        match &self.value {
            Value::Nothing => "nothing".to_owned(),
            Value::Text(text) => quoted(text),
            Value::Plain(_, written) => quoted(written).replace('"', ""),
            Value::List(_) => "a list".to_owned(),
            Value::Table(_) => "a table".to_owned(),
        }
    }
}

pub use error::unknown_key;

#[cfg(test)]
mod tests;
