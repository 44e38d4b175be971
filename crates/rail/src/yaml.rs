//! YAML and JSON, as `rail apply` and `rail saga` read them.

use serde::de::IgnoredAny;
use ticketrail_input::Mistake;
use ticketrail_input::document::{Content, Node};

/// Parses a file.
pub(crate) fn parse(text: &str) -> Result<Node, Mistake> {
    if !text.contains(needs_escape) || serde_json::from_str::<IgnoredAny>(text).is_err() {
        return Node::from_yaml(text, content);
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match needs_escape(character) {
            true => escaped.push_str(&format!("\\u{:04x}", u32::from(character))),
            false => escaped.push(character),
        }
    }
    Node::from_yaml(&escaped, content)
}

/// Whether a string in JSON may contain this character as it is, but one in YAML may not.
fn needs_escape(character: char) -> bool {
    matches!(character, '\u{7f}'..='\u{9f}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// What the value under these keys may contain.
pub(crate) fn content(keys: &[&str]) -> Content {
    match keys {
        [.., "schedules", _, "tags" | "headers", _]
        | [.., "events", "start" | "cancel"]
        | [.., "steps", "done_on" | "fail_on"]
        | [
            ..,
            "key_by" | "owner" | "runbook_url" | "status" | "types" | "tag" | "any_of" | "prefixes" | "search_keys",
        ]
        | [.., "body" | "content_type" | "type" | "correlation_id" | "reply_to" | "group" | "aggregate"] => {
            Content::Text
        }
        [.., "steps", "when" | "each" | "wait_until" | "key"] => Content::Condition,
        _ => Content::Word,
    }
}
