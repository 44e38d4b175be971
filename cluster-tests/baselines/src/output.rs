//! The keys of `-o json`, and the types of their values: `queue ls [].ready = number`. A key that was only ever `null` has no type.

use serde_json::Value;

use crate::facts::Facts;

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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_key_has_all_types_that_its_values_had() {
        let mut facts = Facts::default();
        add(&mut facts, "ls", &json!([{"id": "a", "age": null, "pause": null}, {"id": 1, "age": 2}]));
        let expected = "ls = array\nls [] = object\nls [].age = number\nls [].id = number string\nls [].pause\n";
        assert_eq!(facts.text(), expected);
    }
}
