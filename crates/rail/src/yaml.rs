//! YAML and JSON, as `rail apply` and `rail saga` read them.

use ticketrail_input::Mistake;
use ticketrail_input::document::{Content, Node};

/// Parses a file.
pub(crate) fn parse(text: &str) -> Result<Node, Mistake> {
    Node::from_yaml(text, content)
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
