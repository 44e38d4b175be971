//! Empty strings and nulls in flags, variables and files. An unset variable in a script or a template leaves one, and the API would
//! take it for "not set" or "off". So all are refused, except where they are content like any other, and "off" is spelt `none`.
//!
//! [`literal`] is how a file says the empty string, or the word `none`, where it really means that.

pub(crate) mod literal;

use std::ffi::OsStr;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use ticketrail_input::document::{Node, Value};
use ticketrail_input::{FILL_OR_NONE, FILL_OR_OMIT, Mistake, NONE};

/// The fields and flags that may be empty: payloads, and descriptions that nothing depends on.
const CONTENT: [&str; 10] = [
    "body",
    "body_base64",
    "input",
    "result",
    "text",
    "content_type",
    "correlation_id",
    "owner",
    "runbook_url",
    "status",
];

/// Refuses an empty value on the command line, or in the variable of a flag.
pub(crate) fn check_arguments(command: &Command, matches: &ArgMatches) -> Result<(), String> {
    for arg in command.get_arguments() {
        let id = arg.get_id().as_str();
        // The empty key is a key, and a command to run gets its arguments as they are. `--status` is a filter.
        if matches!(id, "key" | "command") || CONTENT.contains(&id) && id != "status" {
            continue;
        }
        let Ok(Some(mut values)) = matches.try_get_raw(id) else { continue };
        let source = matches.value_source(id);
        if source == Some(ValueSource::DefaultValue) || !values.any(OsStr::is_empty) {
            continue;
        }
        let name = match (arg.get_env().filter(|_| source == Some(ValueSource::EnvVariable)), arg.get_long()) {
            (Some(variable), _) => variable.display().to_string(),
            (None, Some(flag)) => format!("--{flag}"),
            (None, None) => return Err(format!("the argument {arg} is empty; give it a value")),
        };
        // The help of a flag that accepts the word says so.
        let accepts_none = arg.get_help().is_some_and(|help| help.to_string().contains(NONE));
        return Err(format!("{name} is empty; {}", if accepts_none { FILL_OR_NONE } else { FILL_OR_OMIT }));
    }
    match matches.subcommand().and_then(|(name, inner)| Some((command.find_subcommand(name)?, inner))) {
        Some((command, matches)) => check_arguments(command, matches),
        None => Ok(()),
    }
}

/// Refuses the empty values in a file of `rail apply` or `rail saga`. Then replaces each `none` and each [`literal`] with what it stands
/// for.
pub(crate) fn resolve(mut root: Node) -> Result<Node, Mistake> {
    root.refuse_empty(remedy)?;
    replace(&mut root, &[]);
    Ok(root)
}

/// The keys that lead to a value from its namespace.
fn in_namespace<'a>(keys: &'a [&'a str]) -> &'a [&'a str] {
    if let ["namespaces", _, inner @ ..] = keys { inner } else { keys }
}

/// What to do about an empty string or a null under these keys. `None`: it is allowed there.
fn remedy(keys: &[&str], value: &Value) -> Option<&'static str> {
    let is_null = *value == Value::Nothing;
    match in_namespace(keys) {
        // A name without settings has the defaults, or stays as it is.
        [] | ["queues" | "topics" | "dependencies", _] if is_null => None,
        ["topics", _, "subscriptions", _] => Some("write {} for a subscription to all events"),
        ["queues", _, "keys", _] => Some("write {} for a key without a rule"),
        ["schedules", _, "tags" | "headers", _] | ["topics", .., "any_of" | "prefixes"] => {
            Some("give it a value, or write { literal = \"\" } in TOML, or { literal: \"\" } in YAML, if you mean that")
        }
        [.., field] if CONTENT.contains(field) || *field == literal::KEY => {
            is_null.then_some("put a text such as null, ~ or #1 in quotes")
        }
        keys if off(keys).is_some() => Some(FILL_OR_NONE),
        _ => Some(FILL_OR_OMIT),
    }
}

/// What `none` stands for under these keys of a namespace or a saga. `None`: it is a word like any other.
fn off(keys: &[&str]) -> Option<Value> {
    match keys {
        ["schedules", _, "start" | "end" | "ttl"] => Some(Value::Nothing),
        ["schedules", _, "group" | "aggregate" | "reply_to"] => Some(Value::Text(String::new())),
        ["schedules", ..] => None,
        ["queues", _, "dependencies" | "shed"] | ["defaults", "shed"] => Some(Value::List(Vec::new())),
        ["queues", _, "key_by"]
        | ["defaults", "key_by"]
        | [.., "steps", "undo" | "publish"]
        | [.., "cancelled", "publish"]
        | [.., "review", "queue"] => Some(Value::Text(String::new())),
        _ => None,
    }
}

fn replace(node: &mut Node, keys: &[&str]) {
    // In these, the user chooses the keys.
    let has_own_keys = matches!(in_namespace(keys), ["schedules", _, "tags" | "headers" | "body"]);
    if let Some(text) = literal::read(node).filter(|_| !has_own_keys) {
        node.value = Value::Text(text);
    } else if let Value::List(items) = &mut node.value {
        items.iter_mut().for_each(|item| replace(item, keys));
    } else if let Value::Table(entries) = &mut node.value {
        for entry in entries {
            let keys = [keys, &[entry.key.as_str()]].concat();
            match off(in_namespace(&keys)).filter(|_| entry.node.as_text() == Some(NONE)) {
                Some(value) => entry.node.value = value,
                None => replace(&mut entry.node, &keys),
            }
        }
    }
}
