//! Which rows have the key that a refusal names.
//!
//! The relay does not ask for a queue's `key_by` or a step's `key`, which it may have no right to read. It looks where the refused row
//! has that value. A wrong guess costs a refusal or a delay, and never the order of an aggregate.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use serde_json::Value;
use ticketrail_client::outbox::Change;

/// The server names a longer value by its hash.
const KEY_BYTES: usize = 256;

pub(crate) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// A value that is not empty, and its place in a row, both as hashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Field {
    place: u64,
    value: u64,
    is_long: bool,
}

/// The values of a row that could be its key.
#[derive(Debug, Clone, Default, Hash)]
pub(crate) struct Fields(Vec<Field>);

impl Fields {
    pub(crate) fn new(aggregate: &str, tags: &BTreeMap<String, String>, headers: &BTreeMap<String, String>) -> Self {
        let mut fields = Self::default();
        fields.add(hash("aggregate"), aggregate);
        for (kind, values) in [("tag", tags), ("header", headers)] {
            for (name, value) in values {
                fields.add(hash((kind, name)), value);
            }
        }
        fields
    }

    /// Those of what an SDK has written. `None`: it is neither a send nor a start, so no key refuses it.
    pub(crate) fn of_change(aggregate: &str, change: &Change) -> Option<Self> {
        let mut fields = Self::new(aggregate, change.tags().unwrap_or(&BTreeMap::new()), change.headers()?);
        fields.add_json(hash("input"), &serde_json::from_slice(change.input()).unwrap_or_default());
        Some(fields)
    }

    fn add(&mut self, place: u64, value: &str) {
        if !value.is_empty() {
            self.0.push(Field { place, value: hash(value), is_long: value.len() > KEY_BYTES });
        }
    }

    /// The items of a list share one place, because each of them gives its step a key.
    fn add_json(&mut self, place: u64, json: &Value) {
        match json {
            Value::String(text) => self.add(place, text),
            Value::Number(number) => self.add(place, &number.to_string()),
            Value::Array(items) => items.iter().for_each(|item| self.add_json(place, item)),
            Value::Object(members) => members.iter().for_each(|(name, json)| self.add_json(hash((place, name)), json)),
            Value::Null | Value::Bool(_) => {}
        }
    }
}

/// How to recognize the rows of a key.
#[derive(Debug, Hash)]
pub(crate) enum Pattern {
    /// They have all of these fields. One of them is the key; the others may equal it by chance.
    AllOf(Fields),
    /// The empty key: they have values only in these places, none of which is that of the key.
    OnlyIn(Vec<u64>),
}

impl Pattern {
    /// The pattern of `key`, for which a row with these fields was refused.
    pub(crate) fn new(key: &str, Fields(mut fields): Fields) -> Self {
        fields.sort_unstable();
        if key.is_empty() {
            fields.dedup_by_key(|field| field.place);
            return Self::OnlyIn(fields.iter().map(|field| field.place).collect());
        }
        fields.retain(|field| field.value == hash(key) || (field.is_long && key.starts_with("hash:")));
        fields.dedup();
        fields.shrink_to_fit();
        Self::AllOf(Fields(fields))
    }

    pub(crate) fn matches(&self, Fields(fields): &Fields) -> bool {
        match self {
            Self::AllOf(Fields(wanted)) => !wanted.is_empty() && wanted.iter().all(|field| fields.contains(field)),
            Self::OnlyIn(places) => fields.iter().all(|field| places.contains(&field.place)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(seller: &str, version: &str) -> Fields {
        let headers = [("seller", seller), ("version", version)].map(|(name, value)| (name.into(), value.into()));
        Fields::new("", &BTreeMap::new(), &headers.into())
    }

    #[test]
    fn a_key_is_recognized_even_if_it_is_empty_or_long_or_equals_another_value() {
        let long = "x".repeat(KEY_BYTES + 1);
        for (key, seller) in [("big", "big"), ("1", "1"), ("", ""), ("hash:00", &long)] {
            let pattern = Pattern::new(key, message(seller, "1"));
            assert!(pattern.matches(&message(seller, "1")), "{key}");
            assert!(!pattern.matches(&message("small", "1")), "{key}");
            assert!(!pattern.matches(&message(&format!("{long}y"), seller)), "{key}");
        }
    }

    #[test]
    fn a_start_has_the_keys_of_all_its_items() {
        let start = |input: &str| {
            let mut fields = Fields::default();
            fields.add_json(0, &serde_json::from_str(input).expect("JSON"));
            fields
        };
        let pattern = Pattern::new("42", start(r#"{"lines": [{"seller": 42}]}"#));
        assert!(pattern.matches(&start(r#"{"lines": [{"seller": 7}, {"seller": "42"}]}"#)));
        assert!(!pattern.matches(&start(r#"{"lines": [{"seller": 7, "count": 42}]}"#)));
    }
}
