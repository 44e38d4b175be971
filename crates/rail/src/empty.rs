//! Empty values in files and flags. Most count as not set, so a variable that a template or a script lacks would lift a protection.
//! Correct files and scripts have them too, so they get a warning and are not refused.

use std::collections::BTreeSet;
use std::ffi::OsStr;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use ticketrail_client::command_line::key_text;
use ticketrail_input::Mistake;
use ticketrail_input::document::{Node, Value};

/// The fields and flags that protect nothing, or whose empty value is a value like any other.
const HARMLESS: [&str; 11] = [
    "body",
    "body_base64",
    "content_type",
    "correlation_id",
    "key",
    "owner",
    "reason",
    "result",
    "runbook_url",
    "status",
    "text",
];

/// An empty value of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Empty {
    pub(crate) line: u64,
    /// The keys that lead to it.
    pub(crate) path: Vec<String>,
    /// What follows from it.
    effect: &'static str,
}

impl Empty {
    pub(crate) fn warning(&self) -> Mistake {
        Mistake::new(self.line, warning(&key_text(self.path.last().map_or("", String::as_str)), self.effect))
    }
}

fn warning(name: &str, effect: &str) -> String {
    format!("warning: {name} is empty{effect}; is a variable unset?")
}

/// The empty values that matter in a file of `rail apply` or `rail saga`.
pub(crate) fn in_file(root: &Node) -> Vec<Empty> {
    let mut found = Vec::new();
    collect(root, &mut Vec::new(), &mut found);
    found
}

fn collect<'a>(node: &'a Node, path: &mut Vec<&'a str>, found: &mut Vec<Empty>) {
    // An export has other empty lists, but no empty filter.
    let is_no_filter =
        matches!(path[..], [.., "subscriptions", _, "types" | "tags"]) && node.value == Value::List(Vec::new());
    if node.value == Value::Nothing || node.as_text() == Some("") || is_no_filter {
        let empty = |effect| Empty { line: node.line, path: path.iter().map(ToString::to_string).collect(), effect };
        found.extend(effect(path).map(empty));
    } else if let Value::List(items) = &node.value {
        items.iter().for_each(|item| collect(item, path, found));
    } else if let Value::Table(entries) = &node.value {
        for entry in entries {
            path.push(&entry.key);
            collect(&entry.node, path, found);
            path.pop();
        }
    }
}

/// What follows from an empty value under these keys. `None`: nothing to warn of.
fn effect(path: &[&str]) -> Option<&'static str> {
    Some(match path {
        ["namespaces", _, inner @ ..] => return effect(inner),
        // A name without settings.
        [] | ["queues" | "topics" | "dependencies", _] | ["topics", _, "subscriptions", _] => return None,
        ["queues", _, "keys", _] => ", so this key has no rule",
        ["queues", _, "keys", _, _] => ", so the rule does not set it",
        ["queues"] | ["queues", _, "keys"] | ["topics", _, "subscriptions"] => ", so --prune may delete all of them",
        ["topics", _, "subscriptions", _, "types" | "tags"] | ["topics", .., "prefixes"] => {
            ", so the filter may let every event pass"
        }
        ["schedules", _, "tags" | "headers", _] => "",
        ["schedules", _, "end"] => ", so the schedule never ends",
        ["schedules", _, "time_zone"] => ", so it is UTC",
        [.., "steps", "undo"] => ", so this step is never undone",
        [.., "publish"] => ", so no event is published",
        [.., "review", "queue"] => ", so no queue hears of stuck sagas",
        [.., "key_by"] => ", so keys are off, and their limits do not apply to new messages",
        [.., "dedup" | "event_id"] => ", so a repeat is not recognised",
        [.., name] if HARMLESS.contains(name) => return None,
        _ => "",
    })
}

/// A warning for each flag that was typed with an empty value that matters.
pub(crate) fn in_flags(command: &Command, matches: &ArgMatches) -> BTreeSet<String> {
    let inner = matches.subcommand().and_then(|(name, inner)| Some(in_flags(command.find_subcommand(name)?, inner)));
    let mut warnings = inner.unwrap_or_default();
    for arg in command.get_arguments() {
        let id = arg.get_id().as_str();
        let (Some(flag), Ok(Some(values))) = (arg.get_long(), matches.try_get_raw(id)) else { continue };
        if matches.value_source(id) != Some(ValueSource::CommandLine) {
            continue;
        }
        for value in values.filter_map(OsStr::to_str) {
            if value.is_empty() {
                warnings.extend(effect(&[&flag.replace('-', "_")]).map(|effect| warning(&format!("--{flag}"), effect)));
            } else if (flag == "header" || flag.starts_with("tag"))
                && let Some((name, "")) = value.split_once('=')
            {
                warnings.insert(warning(&format!("--{flag} {}", key_text(name)), ""));
            }
        }
    }
    warnings
}
