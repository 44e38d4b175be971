//! Which rows have the key that a refusal names.
//!
//! The relay does not ask for a queue's `key_by` or a step's `key`, which it may have no right to read. It looks where the refused row
//! has that value. A wrong guess costs a refusal or a delay, and never the order of an aggregate.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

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

    fn add(&mut self, place: u64, value: &str) {
        if !value.is_empty() {
            self.0.push(Field { place, value: hash(value), is_long: value.len() > KEY_BYTES });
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
            Self::AllOf(Fields(wanted)) => wanted.iter().all(|field| fields.contains(field)),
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
}
