//! The rules for the base of `core`. Its verbs call each other, because an ack moves a saga and a saga sends messages. What they all
//! share stays out of that circle: a base module imports only lower base modules, and no module imports through a list of
//! re-exports.

use std::collections::BTreeSet;

use crate::tree::Tree;

const SOURCES: &str = "crates/core/src/";

/// The base modules, the lowest first.
const BASE: [&str; 12] = [
    "limits",
    "planted",
    "empty",
    "failure",
    "refs",
    "ids",
    "names",
    "json",
    "effect",
    "rejection",
    "fault",
    "records",
];

/// The modules that re-export what others define.
const HUBS: [&str; 3] = ["command", "records", "reply"];

/// Returns one line for each import that breaks a rule.
pub(super) fn breaches(tree: &Tree) -> Vec<String> {
    let files: Vec<_> =
        tree.files().filter_map(|(path, file)| Some((path, path.strip_prefix(SOURCES)?, file))).collect();
    let mut defined_in_hubs = BTreeSet::new();
    for (_, inside, file) in &files {
        let Some(hub) = inside.strip_suffix(".rs").filter(|name| HUBS.contains(name)) else { continue };
        defined_in_hubs.extend(file.code().filter_map(|(_, code, _)| Some((hub, defined(code)?))));
    }
    let mut found = Vec::new();
    for (path, inside, file) in files.iter().filter(|(_, inside, _)| *inside != "lib.rs") {
        let module = inside.split(['/', '.']).next().unwrap_or_default();
        let code: Vec<&str> = file.code().filter(|(_, _, test)| !test).map(|(_, code, _)| code).collect();
        for (target, items) in imports(&code.join(" ")) {
            if let Some(rank) = BASE.iter().position(|base| *base == module)
                && !BASE[..=rank].contains(&target)
            {
                found.push(format!(
                    "{path}: expected the base module `{module}` to import only lower base modules, but it imports `{target}`: move \
                     what it needs into the base"
                ));
            }
            let is_foreign = |item: &&str| HUBS.contains(&target) && !defined_in_hubs.contains(&(target, *item));
            for item in items.into_iter().filter(is_foreign) {
                found.push(format!(
                    "{path}: expected `{item}` from the module that defines it, but it comes through `{target}`"
                ));
            }
        }
    }
    found
}

fn first_word(text: &str) -> &str {
    text.trim_start().split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// The item that a line defines at the top of its file.
fn defined(code: &str) -> Option<&str> {
    let rest = code.strip_prefix("pub ").or_else(|| code.strip_prefix("pub(crate) "))?;
    ["struct ", "enum ", "fn "].iter().find_map(|keyword| rest.strip_prefix(keyword)).map(first_word)
}

/// The first names in `a::b` or in `{a, b::c}`.
fn names(text: &str) -> Vec<&str> {
    match text.strip_prefix('{') {
        Some(list) => list
            .split('}')
            .next()
            .unwrap_or_default()
            .split(',')
            .map(first_word)
            .filter(|name| !name.is_empty())
            .collect(),
        None => vec![first_word(text)],
    }
}

/// The modules that `code` names after `crate::`, each with the items that it takes from there.
fn imports(code: &str) -> Vec<(&str, Vec<&str>)> {
    let mut imports = Vec::new();
    for rest in code.split("crate::").skip(1) {
        for module in names(rest) {
            let items = rest.strip_prefix(module).and_then(|rest| rest.strip_prefix("::"));
            imports.push((module, items.map(names).unwrap_or_default()));
        }
    }
    imports
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(files: &[(&str, &str)]) -> Vec<String> {
        breaches(&Tree::of(files.iter().map(|(path, text)| (format!("{SOURCES}{path}"), (*text).to_owned()))))
    }

    #[test]
    fn a_base_module_imports_only_lower_ones() {
        assert_eq!(check(&[("effect.rs", "use crate::refs::QueueRef;"), ("queue.rs", "use crate::saga;")]), [""; 0]);
        let found = check(&[("effect.rs", "use crate::{limits, queue};"), ("refs.rs", "use crate::fault::Fault;")]);
        assert_eq!(found.len(), 2, "{found:#?}");
        assert!(found[0].contains("`effect`") && found[0].contains("imports `queue`"), "{found:#?}");
    }

    #[test]
    fn nothing_comes_through_a_hub() {
        let hub = ("reply.rs", "pub use crate::queue::Removed;\npub enum Answered {}");
        assert_eq!(check(&[hub, ("queue/purge.rs", "use crate::reply::Answered;")]), [""; 0]);
        let found = check(&[hub, ("queue/purge.rs", "use crate::reply::{\n    Answered, Removed,\n};")]);
        assert_eq!(found.len(), 1, "{found:#?}");
        assert!(found[0].contains("`Removed`") && found[0].contains("through `reply`"), "{found:#?}");
    }
}
