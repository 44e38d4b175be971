//! `{ literal = "" }` and `{ literal = "none" }`: a text that a file could not otherwise have. The API allows an empty header, and a
//! queue with the name `none`, so an export must be able to say them.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};
use ticketrail_input::NONE;
use ticketrail_input::document::{Node, Value};

/// The only key of such a table.
pub(crate) const KEY: &str = "literal";

/// The text, if the node is such a table.
pub(super) fn read(node: &Node) -> Option<String> {
    let Value::Table(entries) = &node.value else { return None };
    let [entry] = &entries[..] else { return None };
    entry.node.as_text().filter(|_| entry.key == KEY).map(str::to_owned)
}

/// A text as a file has it in a place where `special` needs the table.
fn written(text: &str, special: &str) -> serde_json::Value {
    if text == special { serde_json::json!({ KEY: text }) } else { text.into() }
}

/// Writes a name in a place where `none` means that there is no name.
pub(crate) fn name<S: Serializer>(name: &str, serializer: S) -> Result<S::Ok, S::Error> {
    written(name, NONE).serialize(serializer)
}

/// Writes texts that may be empty.
pub(crate) fn list<S: Serializer>(texts: &[String], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(texts.iter().map(|text| written(text, "")))
}

/// Writes tags or headers, whose values may be empty.
pub(crate) fn table<S: Serializer>(pairs: &BTreeMap<String, String>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(pairs.iter().map(|(key, text)| (key, written(text, ""))))
}

/// The value of a queue's setting as a file has it.
pub(crate) fn setting(name: &str, value: serde_json::Value) -> serde_json::Value {
    match (name, value.as_str() == Some("")) {
        ("key_by", true) => NONE.into(),
        // This is not "off": it is the dead-letter queue with the default name.
        ("dead_letter_queue", true) => written("", ""),
        _ => value,
    }
}
