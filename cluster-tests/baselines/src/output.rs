//! The keys of `-o json`, and the types of their values: `queue ls [].ready = number`.

use anyhow::Context as _;
use serde_json::Value;

use crate::facts::{Breach, Facts};
use crate::program::{Rail, Ran};

/// The facts in one document that `command` has printed.
pub(crate) fn facts(command: &str, document: &Value) -> Facts {
    let mut facts = Facts::default();
    add(&mut facts, command, document);
    facts
}

/// Adds the facts in one document that `command` has printed.
pub(crate) fn add(facts: &mut Facts, command: &str, document: &Value) {
    add_at(facts, &format!("{command} "), document);
}

fn add_at(facts: &mut Facts, path: &str, value: &Value) {
    let kind = match value {
        Value::Null => "",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            items.iter().for_each(|item| add_at(facts, &format!("{path}[]"), item));
            "array"
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                // The keys of this object are data: the versions that the nodes run.
                let key = if path.ends_with(".versions") { "VERSION" } else { key };
                add_at(facts, &format!("{path}.{key}"), field);
            }
            "object"
        }
    };
    facts.add_words(path.trim_end(), kind);
}

/// The keys that are gone or have another type. `null` passes for any type: whether a figure is known depends on the moment.
pub(crate) fn breaches(old: &Facts, today: &Facts) -> Vec<Breach> {
    let mut breaches = old.words_missing_in(today);
    breaches.retain(|breach| today.get(&breach.name) != Some(""));
    breaches
}

/// The facts in the report of a small `rail demo`.
pub(crate) fn of_the_demo(rail: &Rail) -> anyhow::Result<Facts> {
    let demo = ["demo", "--orders", "500", "--rate", "25", "--retention", "3s", "-o", "json"];
    let report = Ran::of(rail.command().args(demo))?.ok().context("run the demo")?;
    Ok(facts("demo", &serde_json::from_str(&report)?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::facts::told;

    fn breaches_with(today: &Value) -> Vec<String> {
        let old = facts("ls", &json!([{"name": "a", "stats": {"ready": 1}, "pause": null}]));
        told(&breaches(&old, &facts("ls", today)))
    }

    #[test]
    fn new_keys_and_unknown_figures_pass() {
        let today = json!([{"name": "b", "stats": {"ready": null, "new": 2}, "pause": {"why": ""}}]);
        assert_eq!(breaches_with(&today), [""; 0]);
    }

    #[test]
    fn a_lost_key_and_another_type_are_named() {
        let expected = [
            "`ls [].name` was `string`, but is `number`",
            "`ls [].pause` is gone",
            "`ls [].stats.ready` is gone; it was `number`",
        ];
        assert_eq!(breaches_with(&json!([{"name": 1, "stats": {"waiting": 1}}])), expected);
        assert_eq!(breaches_with(&json!({}))[0], "`ls` was `array`, but is `object`");
    }
}
