//! Empty values in files and flags. Most count as not set, so a variable that a template or a script lacks would lift a protection.
//! Correct files and scripts have them too, so they get a warning. Only the loss of an undo or of a rule's field is refused.

use std::collections::BTreeSet;
use std::ffi::OsStr;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use serde::Serialize;
use serde_json::json;
use ticketrail_client::command_line::key_text;
use ticketrail_client::saga::Definition;
use ticketrail_input::Mistake;
use ticketrail_input::document::{Node, Value};

use crate::exit::Failure;
use crate::saga_file::table::SagaTable;
use crate::view::saga_graph;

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
    line: u64,
    /// The keys that lead to it.
    path: Vec<String>,
    /// The name of the step that it is in.
    step: Option<String>,
    /// Whether it is a list or a table that matters only in place of a stored value. Exports have such.
    pub(crate) is_common: bool,
    /// What follows from it.
    effect: &'static str,
}

impl Empty {
    /// The namespace that the file names for it, and its keys in there.
    pub(crate) fn place(&self) -> (Option<&str>, Vec<&str>) {
        let path: Vec<&str> = self.path.iter().map(String::as_str).collect();
        match &path[..] {
            ["namespaces", name, inner @ ..] => (Some(*name), inner.to_vec()),
            all => (None, all.to_vec()),
        }
    }

    /// Whether a stored definition has a value in its place.
    pub(crate) fn is_set_in(&self, stored: &Definition) -> bool {
        let (table, (_, path)) = (SagaTable::of(stored), self.place());
        let is_own = |name: &String| self.step.as_ref() == Some(name);
        let step = table.all_steps().find(|step| is_own(&step.name));
        match &path[..] {
            // Without `after`, a step follows the one above it.
            [.., "steps", "after"] if step.is_some_and(|step| step.after.is_none()) => {
                saga_graph::steps(stored).iter().any(|step| is_own(&step.step) && !step.after.is_empty())
            }
            [.., "steps", field] => is_set(step, &[*field]),
            ["sagas", _, inner @ ..] => is_set(&table, inner),
            _ => false,
        }
    }

    /// Refuses it if it must not replace a stored value.
    pub(crate) fn check_replacing(&self, file: &str) -> Result<(), Failure> {
        let (what, next) = match (&self.place().1[..], &self.step) {
            (["queues", _, "keys", _, _], _) => (
                format!("{}, which the rule has now", self.path.join(".")),
                "to remove it from the rule, leave the field out",
            ),
            ([.., "steps", "undo"], Some(step)) => {
                (format!("undo, which step {step} has now"), "to remove the undo on purpose, leave `undo` out")
            }
            _ => return Ok(()),
        };
        let mistake = Mistake::new(self.line, format!("expected a value for {what}, but it is empty"));
        Err(Failure::usage(mistake.in_file(file), next))
    }

    pub(crate) fn warning(&self) -> Mistake {
        Mistake::new(self.line, warning(&key_text(self.path.last().map_or("", String::as_str)), self.effect))
    }
}

/// Whether `table` has a value under these keys that is not empty.
pub(crate) fn is_set(table: impl Serialize, path: &[&str]) -> bool {
    let table = serde_json::to_value(table).unwrap_or_default();
    let value = path.iter().fold(&table, |value, key| &value[*key]);
    ![json!(null), json!(""), json!([]), json!({})].contains(value)
}

fn warning(name: &str, effect: &str) -> String {
    format!("warning: {name} is empty{effect}; is a variable unset?")
}

/// The empty values that matter in a file of `rail apply` or `rail saga`.
pub(crate) fn in_file(root: &Node) -> Vec<Empty> {
    let mut found = Vec::new();
    let saga = root.entry("saga").and_then(|entry| entry.node.as_text());
    collect(root, &mut saga.map(|name| vec!["sagas", name]).unwrap_or_default(), None, &mut found);
    found
}

fn collect<'a>(node: &'a Node, path: &mut Vec<&'a str>, step: Option<&str>, found: &mut Vec<Empty>) {
    // An export has other empty lists, but no empty filter.
    let is_no_filter =
        matches!(path[..], [.., "subscriptions", _, "types" | "tags"]) && node.value == Value::List(Vec::new());
    let is_common = !is_no_filter && [Value::List(Vec::new()), Value::Table(Vec::new())].contains(&node.value);
    if is_common || node.value == Value::Nothing || node.as_text() == Some("") || is_no_filter {
        let empty = |effect| Empty {
            line: node.line,
            path: path.iter().map(ToString::to_string).collect(),
            step: step.map(str::to_owned),
            is_common,
            effect,
        };
        found.extend(effect(path).map(empty));
    } else if let Value::List(items) = &node.value {
        for item in items {
            collect(item, path, item.entry("name").and_then(|entry| entry.node.as_text()), found);
        }
    } else if let Value::Table(entries) = &node.value {
        for entry in entries {
            path.push(&entry.key);
            collect(&entry.node, path, step, found);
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
        [.., "steps", "after"] => ", so this step waits for no other",
        ["sagas", _, "search"] => ", so payloads give no search keys",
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
