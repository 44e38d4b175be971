//! Compares the tables of things that are replaced as a whole.

use serde::Serialize;
use serde_json::{Map, Value};

use super::Difference;
use crate::output::cut;

/// How many characters of a value a difference shows.
const WIDTH: usize = 300;

/// The keys of a table that have a value.
pub(super) fn keys(table: Option<impl Serialize>) -> Map<String, Value> {
    if let Ok(Value::Object(keys)) = serde_json::to_value(table) { keys } else { Map::new() }
}

/// A value as text for people.
pub(super) fn text(value: &Value) -> String {
    match value {
        Value::String(text) => cut(text, WIDTH),
        Value::Array(items) => format!("[{}]", items.iter().map(text).collect::<Vec<_>>().join(", ")),
        Value::Object(keys) => {
            let keys: Vec<String> = keys.iter().map(|(key, value)| format!("{key} {}", text(value))).collect();
            format!("({})", keys.join(", "))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

/// Those of the keys `names` whose values differ.
pub(super) fn differences(
    names: &[&'static str],
    found: Option<impl Serialize>,
    wanted: impl Serialize,
) -> Vec<Difference> {
    let (found, wanted) = (keys(found), keys(Some(wanted)));
    let difference = |&setting: &&'static str| {
        let (from, to) = (found.get(setting), wanted.get(setting));
        (from != to).then(|| Difference { setting, from: from.map(text), to: to.map(text) })
    };
    names.iter().filter_map(difference).collect()
}
