//! As much JSON as the histories use: no escapes, and whole numbers only. The engine's scanner has tests of its own.

/// A value, and its text.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Json {
    pub(crate) text: String,
    pub(crate) value: Value,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Number(i64),
    Text(String),
    List(Vec<Json>),
    Object(Vec<(String, Json)>),
}

impl Json {
    /// `None`: it is not JSON, or it has a key twice.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Json> {
        let (json, rest) = first(std::str::from_utf8(bytes).ok()?)?;
        rest.trim().is_empty().then_some(json)
    }

    /// The value under a key or an index.
    pub(crate) fn get(self, key: &str) -> Option<Json> {
        match self.value {
            Value::Object(members) => members.into_iter().find(|(name, _)| name == key).map(|(_, json)| json),
            Value::List(items) => items.into_iter().nth(key.parse().ok()?),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::Text(_) => None,
        }
    }
}

/// The first value of a text, and what follows it.
fn first(text: &str) -> Option<(Json, &str)> {
    let text = text.trim_start();
    let (value, rest) = if let Some(rest) = text.strip_prefix('"') {
        let (string, rest) = rest.split_once('"')?;
        (Value::Text(string.into()), rest)
    } else if let Some(rest) = text.strip_prefix('[') {
        let (items, rest) = several(rest, ']', first)?;
        (Value::List(items), rest)
    } else if let Some(rest) = text.strip_prefix('{') {
        let (members, rest) = several(rest, '}', member)?;
        if members.iter().any(|(key, _)| members.iter().filter(|(other, _)| other == key).count() > 1) {
            return None;
        }
        (Value::Object(members), rest)
    } else {
        let (word, rest) = text.split_at(text.find([',', ']', '}', ' ']).unwrap_or(text.len()));
        let value = match word {
            "null" => Value::Null,
            "true" | "false" => Value::Bool(word == "true"),
            number => Value::Number(number.parse().ok()?),
        };
        (value, rest)
    };
    Some((Json { text: text[..text.len() - rest.len()].into(), value }, rest))
}

fn member(text: &str) -> Option<((String, Json), &str)> {
    let (key, rest) = text.trim_start().strip_prefix('"')?.split_once('"')?;
    let (json, rest) = first(rest.trim_start().strip_prefix(':')?)?;
    Some(((key.into(), json), rest))
}

/// Parts with commas in between, up to the closing bracket.
fn several<T>(mut text: &str, close: char, part: fn(&str) -> Option<(T, &str)>) -> Option<(Vec<T>, &str)> {
    let mut parts = Vec::new();
    loop {
        if let Some(rest) = text.trim_start().strip_prefix(close) {
            return Some((parts, rest));
        }
        let (next, rest) = part(if parts.is_empty() { text } else { text.trim_start().strip_prefix(',')? })?;
        parts.push(next);
        text = rest;
    }
}
