//! The environment of a command. What no variable can hold goes to a file, and the worker says so.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::process::Command;

use tempfile::NamedTempFile;
use ticketrail_client::TaskError;

use super::metadata::{Item, Kind};
use crate::{output, parse};

/// The variable that names the file.
const FILE: &str = "RAIL_OMITTED_FILE";
/// Variables that begin like this come from some messages only. A worker that was started by the command of another one must
/// not pass on its own.
const OF_SOME_MESSAGES: [&str; 8] = [
    "RAIL_HEADER_",
    "RAIL_TAG_",
    "RAIL_OUTPUT_",
    "RAIL_SAGA",
    "RAIL_IDEMPOTENCY_KEY",
    "RAIL_FORWARD_KEY",
    "RAIL_REPLAYED",
    FILE,
];
/// So many omitted values are named in a warning.
const NAMED: usize = 8;

/// The values of a message, as variables where that is possible.
pub(super) struct Environment {
    variables: BTreeMap<String, Item>,
    /// The variable with the output of the step that is being undone. It is never omitted.
    own_output: Option<String>,
    /// With the reason.
    omitted: Vec<(Item, &'static str)>,
}

impl Environment {
    /// `undone` names the step that the message undoes. Fails if no variable can hold its output: the undo would run without it.
    pub(super) fn new(items: Vec<Item>, undone: Option<&str>) -> Result<Self, TaskError> {
        let (mut variables, mut omitted) = (BTreeMap::new(), Vec::new());
        let own = items.iter().find(|item| item.kind == Kind::Output && Some(&*item.name) == undone);
        if let Some(item) = own {
            if item.value.contains(&0) {
                let text =
                    format!("the output of step {:?} has a zero byte, which {} cannot hold", item.name, variable(item));
                return Err(TaskError::retry("ENVIRONMENT", text));
            }
            variables.insert(variable(item), item.clone());
        }
        let own_output = own.map(variable);
        // Of names that give the same variable, the last one has it.
        for item in items.into_iter().rev() {
            if item.value.contains(&0) {
                omitted.push((item, "has a zero byte"));
                continue;
            }
            let has: &Item = variables.entry(variable(&item)).or_insert_with(|| item.clone());
            if has.value != item.value {
                omitted.push((item, "has the same variable as another"));
            }
        }
        Ok(Self { variables, own_output, omitted })
    }

    /// Omits the largest values until half of the size is left, so that the command has room to start others. False: there is
    /// nothing to omit.
    pub(super) fn shrink(&mut self) -> bool {
        let mut sizes: Vec<_> = (self.variables.iter())
            .filter(|(name, item)| item.kind.word().is_some() && Some(*name) != self.own_output.as_ref())
            .map(|(name, item)| (name.len() + item.value.len(), name.clone()))
            .collect();
        sizes.sort();
        let all: usize = sizes.iter().map(|(size, _)| size).sum();
        let mut left = all;
        while left > all / 2
            && let Some((size, name)) = sizes.pop()
        {
            left -= size;
            self.omitted.extend(self.variables.remove(&name).map(|item| (item, "does not fit")));
        }
        all > 0
    }

    /// Sets the variables. The file with the omitted values, if there are any, is deleted when it is dropped.
    pub(super) fn set(&self, command: &mut Command) -> io::Result<Option<NamedTempFile>> {
        if std::env::var_os("RAIL_MESSAGE_ID").is_some() {
            for (name, _) in std::env::vars_os() {
                if OF_SOME_MESSAGES.iter().any(|start| name.as_bytes().starts_with(start.as_bytes())) {
                    command.env_remove(name);
                }
            }
        }
        command.envs(self.variables.iter().map(|(name, item)| (name, OsStr::from_bytes(&item.value))));
        if self.omitted.is_empty() {
            return Ok(None);
        }
        let entry = |(item, _): &(Item, _)| {
            serde_json::json!({
                "kind": item.kind,
                "name": item.name,
                "variable": variable(item),
                "value_base64": parse::base64_text(&item.value),
            })
        };
        let mut file = NamedTempFile::with_prefix("rail-omitted-")?;
        file.write_all(&serde_json::to_vec(&self.omitted.iter().map(entry).collect::<Vec<_>>())?)?;
        command.env(FILE, file.path());
        Ok(Some(file))
    }

    /// Says what is omitted, and why; `None`: nothing is.
    pub(super) fn warning(&self) -> Option<String> {
        let named = self.omitted.iter().take(NAMED).map(|(item, why)| {
            let (kind, name) = (item.kind.word().unwrap_or("field"), output::cut(&item.name, 64));
            format!("{kind} {name:?} {why} ({})", output::cut(&variable(item), 80))
        });
        let more = self.omitted.len().checked_sub(NAMED).filter(|more| *more > 0).map(|more| format!("{more} more"));
        let all = named.chain(more).collect::<Vec<_>>().join(", ");
        (!all.is_empty()).then(|| format!("left out of the command's environment, and put in ${FILE}: {all}"))
    }
}

fn variable(item: &Item) -> String {
    let name = ["rail"].into_iter().chain(item.kind.word()).chain([&*item.name]).collect::<Vec<_>>().join("_");
    name.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_values_make_room_and_fields_stay() {
        let output = |name, size| Item::new(Kind::Output, name, vec![b'x'; size]);
        let items = vec![Item::new(Kind::Field, "saga-id", "o-1"), output("a", 9_000), output("b", 10)];
        let mut environment = Environment::new(items, None).unwrap();
        assert_eq!(environment.warning(), None);
        assert!(environment.shrink());
        assert_eq!(environment.variables.keys().collect::<Vec<_>>(), ["RAIL_OUTPUT_B", "RAIL_SAGA_ID"]);
        assert!(environment.warning().is_some_and(|text| text.ends_with("\"a\" does not fit (RAIL_OUTPUT_A)")));
        assert!(environment.shrink());
        assert!(!environment.shrink());
        assert_eq!(environment.variables.keys().collect::<Vec<_>>(), ["RAIL_SAGA_ID"]);
    }

    #[test]
    fn an_undo_gets_the_whole_output_of_its_step_or_fails() {
        let items = vec![Item::new(Kind::Output, "a-b", "the hold"), Item::new(Kind::Output, "a_b", "x")];
        let mut environment = Environment::new(items, Some("a-b")).unwrap();
        assert!(!environment.shrink());
        assert_eq!(environment.variables["RAIL_OUTPUT_A_B"].value, b"the hold");

        let binary = || vec![Item::new(Kind::Output, "hold", "a\0b")];
        assert!(
            matches!(Environment::new(binary(), Some("hold")), Err(TaskError::Retry { code, .. }) if code == "ENVIRONMENT")
        );
        assert!(Environment::new(binary(), Some("other")).is_ok());
    }
}
