//! Steps and undos whose messages would not get the key that is meant.

use std::collections::BTreeMap;

use ticketrail_client::command_line::command_in;
use ticketrail_client::{Client, Error, QueueConfig, Reason};

use crate::output;
use crate::saga_file::SagaFile;
use crate::saga_file::table::{SagaTable, StepTable};

/// Where the queues of a namespace find their keys.
pub(in crate::commands) struct KeySources {
    namespace: String,
    /// The `key_by` of each queue; empty: it has none. `None`: the caller may not see it.
    queues: BTreeMap<String, Option<String>>,
    /// The same for a queue that a saga creates.
    inherited: Option<String>,
}

/// Warns of a definition that is stored by itself.
pub(super) async fn advise_of_keys(client: &Client, file: &SagaFile) -> Result<(), Error> {
    let (admin, table) = (client.admin(), SagaTable::of(&file.definition));
    let defaults = visible(admin.namespace(client.namespace()).await)?.map(|namespace| namespace.defaults);
    let mut sources = KeySources::new(client, defaults.as_ref());
    for queue in table.step_queues() {
        match admin.queue(queue).await {
            Err(error) if error.reason() == Some(&Reason::QueueNotFound) => {}
            found => sources.add(queue, visible(found)?.as_ref().map(|queue| &queue.settings)),
        }
    }
    sources.warn(&file.origin, &table);
    Ok(())
}

/// `None`: the caller's token is for other names.
fn visible<T>(read: Result<T, Error>) -> Result<Option<T>, Error> {
    match read {
        Err(error) if error.reason() == Some(&Reason::PermissionDenied) => Ok(None),
        read => read.map(Some),
    }
}

/// Whether a path reads the output of this step.
fn reads(path: &str, step: &str) -> bool {
    [format!("steps.{step}."), format!("steps.{step}["), format!("steps[{step:?}]")]
        .iter()
        .any(|start| path.trim().starts_with(start.as_str()))
}

fn key_by(settings: &QueueConfig) -> String {
    settings.key_by.clone().unwrap_or_default()
}

impl KeySources {
    /// Those of the client's namespace with these defaults, and no queues yet.
    pub(in crate::commands) fn new(client: &Client, defaults: Option<&QueueConfig>) -> Self {
        Self { namespace: client.namespace().to_owned(), queues: BTreeMap::new(), inherited: defaults.map(key_by) }
    }

    pub(in crate::commands) fn add(&mut self, queue: &str, settings: Option<&QueueConfig>) {
        self.queues.insert(queue.to_owned(), settings.map(key_by));
    }

    /// The `key_by` that the message of a step finds in this queue.
    pub(in crate::commands) fn of(&self, queue: &str) -> Option<&str> {
        self.queues.get(queue).unwrap_or(&self.inherited).as_deref()
    }

    /// Warns of each step and undo of a definition, which is called `origin`.
    pub(in crate::commands) fn warn(&self, origin: &str, saga: &SagaTable) {
        for step in saga.all_steps() {
            for inner in step.steps.iter().filter(|inner| step.steps.iter().any(|other| reads(&inner.key, &other.name)))
            {
                output::say(format!(
                    "{origin}: warning: the key of step {} reads an inner step's output, so in a list of more than 32 items, those \
                     of a held key can take all places; keys that read `item` share them",
                    inner.name
                ));
            }
            for (work, queue) in [("step", &step.queue), ("the undo of step", &step.undo)] {
                if let Some(problem) = self.problem(step, &format!("{work} {}", step.name), queue) {
                    output::say(format!("{origin}: warning: {problem}"));
                }
            }
        }
    }

    /// What is wrong with the key of `work`, which is the step or its undo, in its queue.
    fn problem(&self, step: &StepTable, work: &str, queue: &str) -> Option<String> {
        let source = self.of(queue).filter(|_| !queue.is_empty())?;
        if !source.is_empty() {
            return (step.key.is_empty() && !source.starts_with("header:")).then(|| {
                format!(
                    "all messages of {work} share the empty key, because queue {queue} has key_by {source}, and a saga's messages \
                     have no tags and no group; give the step a `key`"
                )
            });
        }
        let exists = self.queues.contains_key(queue);
        let has_key = !step.key.is_empty()
            || !step.queue.is_empty() && self.of(&step.queue).is_some_and(|source| !source.is_empty());
        let why = if has_key {
            ""
        } else if self.inherited.as_ref().is_some_and(|source| !source.is_empty()) {
            ", although its namespace has one"
        } else {
            return None;
        };
        let set = command_in(
            &self.namespace,
            if exists { "queue update" } else { "queue create" },
            &[queue],
            "--key-by header:NAME",
        );
        Some(format!(
            "the key of {work} is ignored, because queue {queue} has no key_by{why}; set it in the queue's file, or with `{set}`"
        ))
    }
}
