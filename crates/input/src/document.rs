//! Files in TOML, YAML or JSON, as one tree that knows the line of each value and how it was written.
//!
//! What a value means is decided by who asks for it: `007` is the number 7 where a number is wanted, and the text `007` where a text
//! is. An empty value in YAML is an empty table or list where one is wanted, unless [`Node::refuse_empty`] has refused it.

mod budget;
mod deserialize;
mod error;
mod from_toml;
mod from_yaml;
mod yaml_losses;

use serde::de::DeserializeOwned;

use self::error::Error;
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

/// What to do about an empty string or a null under these keys. `None`: it is allowed there.
pub type Remedy = fn(&[&str], &Value) -> Option<&'static str>;

impl Node {
    /// Parses TOML. A file with too many values is a mistake without a line.
    pub fn from_toml(text: &str) -> Result<Self, Mistake> {
        budget::check_toml(text)?;
        from_toml::parse(text)
    }

    /// Parses YAML with one document, or JSON. A value that would lose characters to YAML's syntax is refused. `content` tells
    /// what a value may contain, from the keys that lead to it.
    pub fn from_yaml(text: &str, content: fn(&[&str]) -> Content) -> Result<Self, Mistake> {
        let text = from_yaml::escape_json(text);
        budget::check_yaml(&text)?;
        yaml_losses::check(&text, content)?;
        from_yaml::parse(&text)
    }

    /// Refuses the first empty string or null, which an unset variable in a template may have left.
    pub fn refuse_empty(&self, remedy: Remedy) -> Result<(), Mistake> {
        self.refuse_empty_under(&[], remedy).map_err(|error| error.at(self.line).into())
    }

    fn refuse_empty_under(&self, keys: &[&str], remedy: Remedy) -> Result<(), Error> {
        match &self.value {
            Value::Table(entries) => entries.iter().try_for_each(|entry| {
                let keys = [keys, &[entry.key.as_str()]].concat();
                entry.node.refuse_empty_under(&keys, remedy).map_err(|error| error.within(entry, false))
            }),
            Value::List(items) => items
                .iter()
                .try_for_each(|item| item.refuse_empty_under(keys, remedy).map_err(|error| error.at(item.line))),
            Value::Plain(..) => Ok(()),
            Value::Text(text) if !text.is_empty() => Ok(()),
            Value::Text(_) | Value::Nothing => match remedy(keys, &self.value) {
                Some(remedy) => Err(Error::new(format!("the value is empty; {remedy}"))),
                None => Ok(()),
            },
        }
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
