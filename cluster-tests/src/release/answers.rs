//! Compares an answer with the one that a release gave. All must be equal, except what `fixtures/may-differ.txt` names, and the
//! times and positions of what happened after the kill.

use std::fs;

use anyhow::bail;
use serde_json::Value;

const MAY_DIFFER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/may-differ.txt");

pub(super) struct Comparison {
    /// The ends of paths that are not compared.
    any: Vec<String>,
    /// The ends of paths that the old answer may lack.
    added: Vec<String>,
    /// The ends of paths with a count that may be higher than it was.
    more: Vec<String>,
    /// The cluster time at which the release was killed.
    killed_at: String,
}

impl Comparison {
    pub(super) fn new(killed_at: &str) -> anyhow::Result<Self> {
        let (mut any, mut added, mut more) = (Vec::new(), Vec::new(), Vec::new());
        for line in fs::read_to_string(MAY_DIFFER)?.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            match line.split_once(' ') {
                Some(("any", path)) => any.push(path.to_owned()),
                Some(("added", path)) => added.push(path.to_owned()),
                Some(("more", path)) => more.push(path.to_owned()),
                _ => bail!("expected `any`, `added` or `more` and a path in {MAY_DIFFER}, but got {line:?}"),
            }
        }
        Ok(Self { any, added, more, killed_at: killed_at.to_owned() })
    }

    /// The first difference between two values at `path`.
    pub(super) fn difference(&self, path: &str, old: &Value, new: &Value) -> Option<String> {
        let is_one_of = |ends: &[String]| ends.iter().any(|end| path.ends_with(end));
        if is_one_of(&self.any) || (old.is_null() && is_one_of(&self.added)) {
            return None;
        }
        let is_new_position =
            |value: &Value| path.ends_with(".position") && value.is_object() && value["replayed"].is_null();
        let count = |value: &Value| value.as_str().and_then(|count| count.parse::<u64>().ok());
        match (old, new) {
            _ if is_one_of(&self.more) && count(new) > count(old) => None,
            _ if is_new_position(old) && is_new_position(new) => None,
            (Value::Object(olds), Value::Object(news)) => {
                let mut fields = olds.keys().chain(news.keys().filter(|field| !olds.contains_key(*field)));
                fields.find_map(|field| self.difference(&format!("{path}.{field}"), &old[field], &new[field]))
            }
            (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
                old.iter().zip(new).find_map(|(old, new)| self.difference(path, old, new))
            }
            (Value::String(old), Value::String(new)) if self.is_soon_after(old) && self.is_soon_after(new) => None,
            _ if old == new => None,
            _ => Some(format!("expected {:.300} at {path}, but got {:.300}", old.to_string(), new.to_string())),
        }
    }

    /// Whether a text is a time in the hour of the kill, and in a later second.
    fn is_soon_after(&self, text: &str) -> bool {
        let (hour, second) = ("2100-01-01T00".len(), "2100-01-01T00:00:00".len());
        text.get(..hour) == self.killed_at.get(..hour) && text.get(..second) > self.killed_at.get(..second)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_moment_and_added_fields_may_differ() {
        let comparison = Comparison::new("2100-01-01T00:01:00.500Z").unwrap();
        let differs = |old: Value, new: Value| comparison.difference("Get", &old, &new).is_some();
        assert!(differs(json!({"stats": {}}), json!({"stats": {"ready": "1"}})));
        assert!(differs(json!({"stats": {"ready": "1"}}), json!({"stats": {}})));
        assert!(differs(json!({"stats": {"dedupIds": "12"}}), json!({"stats": {"dedupIds": "6"}})));
        assert!(differs(json!({"messages": [1]}), json!({"messages": [1, 2]})));
        assert!(differs(json!({"position": {"replayed": true}}), json!({"position": {"index": "9"}})));
        assert!(differs(json!({"heldBy": 1}), json!({"heldBy": 2})));
        assert!(differs(json!({"at": "2100-01-01T00:00:59Z"}), json!({"at": "2100-01-01T00:01:02Z"})));
        assert!(differs(json!({"at": "2100-01-02T00:01:01Z"}), json!({"at": "2100-01-02T00:01:02Z"})));
        assert!(!differs(json!({"at": "2100-01-01T00:01:01Z"}), json!({"at": "2100-01-01T00:01:02Z"})));
        assert!(!differs(json!({"position": {"index": "8"}}), json!({"position": {"index": "9"}, "heldBy": 1})));
    }
}
