//! Queues, dependencies, topics, sagas, schedules and namespaces in a file, and how they differ from those of the server.

mod compare;
pub(crate) mod dependencies;
mod keys;
mod line;
mod prune;
mod sagas;
mod schedules;
pub(crate) mod topics;
mod workflows;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use ticketrail_client::command_line::key_text;
use ticketrail_client::saga::Definition;
use ticketrail_client::{
    DependencyInfo, DependencySettings, EventFilter, NamespaceInfo, OnFull, QueueConfig, QueueInfo, Retention,
    ScheduleInfo, TopicInfo,
};
use ticketrail_input::Mistake;
use ticketrail_input::document::Node;

use self::dependencies::Dependencies;
pub(crate) use self::line::ChangeLine;
use self::sagas::Sagas;
pub(crate) use self::schedules::ScheduleTable;
use self::schedules::Schedules;
use self::topics::Topics;
use self::workflows::Workflows;
use crate::saga_file::SagaFile;
use crate::settings::rule::{RuleTable, Rules};
use crate::settings::table::{QueueTable, Table};
use crate::settings::{self, SETTINGS, precision};
use crate::view::queue::dead_letter_queue;
use crate::{empty, yaml};

/// The format of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    Toml,
    /// This includes JSON, which is a subset of YAML.
    Yaml,
}

/// The content of a file: names, and tables of settings.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct File {
    /// The queues of the namespace that the command line names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    queues: BTreeMap<String, QueueTable>,
    /// The dependencies of that namespace.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    dependencies: Dependencies,
    /// The topics of that namespace.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    topics: Topics,
    /// The definitions of sagas of that namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    sagas: Option<Sagas>,
    /// The schedules of that namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    schedules: Option<Schedules>,
    /// The namespaces, with their defaults and all that is in them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    namespaces: BTreeMap<String, NamespaceTable>,
    /// A note on each value that is rounded.
    #[serde(skip)]
    pub(crate) rounded: Vec<Mistake>,
    /// Whether it is the definition of one saga, and so says nothing of what else should exist.
    #[serde(skip)]
    pub(crate) is_one_saga: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NamespaceTable {
    #[serde(skip_serializing_if = "Option::is_none")]
    auto_create: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    defaults: Option<Table>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    queues: BTreeMap<String, QueueTable>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    dependencies: Dependencies,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    topics: Topics,
    #[serde(skip_serializing_if = "Option::is_none")]
    sagas: Option<Sagas>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schedules: Option<Schedules>,
}

impl File {
    /// Describes the server's queues and namespaces as a file.
    pub(crate) fn of(there: &[There]) -> Self {
        let table = |there: &There| {
            let info = &there.namespace;
            let queues = there.queues.iter().filter(|queue| !prune::is_only_implied(queue, &there.queues));
            let queues = queues.map(|queue| (queue.name.clone(), keys::table(queue, there).0));
            let table = NamespaceTable {
                auto_create: info.configured.then_some(info.auto_create),
                defaults: info.configured.then(|| Table::of_defaults(&info.defaults)),
                queues: queues.collect(),
                dependencies: dependencies::tables(&there.dependencies),
                topics: topics::tables(&there.topics),
                sagas: Sagas::of(&there.sagas),
                schedules: Some(schedules::tables(&there.schedules)).filter(|tables| !tables.is_empty()),
            };
            (info.name.clone(), table)
        };
        Self { namespaces: there.iter().map(table).collect(), ..Self::default() }
    }

    /// A note on each queue of which [`File::of`] leaves something out.
    pub(crate) fn left_out(there: &There) -> Vec<String> {
        let note = |queue: &QueueInfo| {
            let what = keys::table(queue, there).1.join(", ");
            (!what.is_empty())
                .then(|| format!("queue {}/{} has no key_by, so this leaves out {what}", queue.namespace, queue.name))
        };
        there.queues.iter().filter_map(note).collect()
    }

    /// Reads a file.
    pub(crate) fn parse(text: &str, syntax: Syntax) -> Result<Self, Mistake> {
        let root = match syntax {
            Syntax::Toml => Node::from_toml(text)?,
            Syntax::Yaml => yaml::parse(text)?,
        };
        // A file for `rail saga apply`.
        if syntax == Syntax::Yaml && root.entry("saga").is_some() && root.entry("steps").is_some() {
            let saga = SagaFile::parse(text)?;
            let (rounded, name) = (saga.rounded(), saga.definition.name().to_owned());
            return Ok(Self {
                sagas: Some(Sagas(BTreeMap::from([(name, saga)]))),
                rounded,
                is_one_saga: true,
                ..Self::default()
            });
        }
        let root = empty::resolve(root)?;
        let mut file: Self = root.read()?;
        file.rounded = precision::notes(&root);
        file.sagas = Sagas::read(&root)?;
        for (name, table) in &mut file.namespaces {
            if let Some(entry) = root.entry("namespaces").and_then(|all| all.node.entry(name)) {
                table.sagas = Sagas::read(&entry.node)?;
            }
        }
        Ok(file)
    }

    /// Sets what errors in its definitions call the file.
    pub(crate) fn with_origin(mut self, origin: &str) -> Self {
        let sections = self.namespaces.values_mut().map(|table| &mut table.sagas).chain([&mut self.sagas]);
        for saga in sections.flatten().flat_map(|Sagas(sagas)| sagas.values_mut()) {
            origin.clone_into(&mut saga.origin);
        }
        self
    }
}

/// The wanted state of one namespace.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Wanted {
    /// Its defaults, and whether an enqueue creates a queue. `None`: the file does not say.
    defaults: Option<(QueueConfig, bool)>,
    queues: BTreeMap<String, QueueConfig>,
    /// The rules of the queues that have a section `keys`. A prune leaves those of other queues alone.
    rules: BTreeMap<String, Rules>,
    dependencies: Dependencies,
    topics: BTreeMap<String, topics::Wanted>,
    workflows: Workflows,
}

/// The wanted state, by namespace.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Topology {
    namespaces: BTreeMap<String, Wanted>,
}

impl Topology {
    /// Adds the content of a file. Queues without a namespace belong to `own`.
    pub(crate) fn add(&mut self, file: File, own: &str) -> Result<(), String> {
        let File { queues, dependencies, topics, sagas, schedules, namespaces, rounded: _, is_one_saga: _ } = file;
        self.add_queues(own, queues)?;
        self.add_dependencies(own, dependencies)?;
        self.add_topics(own, topics)?;
        self.namespaces.entry(own.to_owned()).or_default().workflows.add(own, sagas, schedules)?;
        for (namespace, table) in namespaces {
            let NamespaceTable { auto_create, defaults, queues, dependencies, topics, sagas, schedules } = table;
            self.namespaces.entry(namespace.clone()).or_default().workflows.add(&namespace, sagas, schedules)?;
            if auto_create.is_some() || defaults.is_some() {
                let at = |wrong| format!("namespace {namespace}: {wrong}");
                let defaults = defaults.unwrap_or_default().settings().map_err(at)?;
                let wanted = self.namespaces.entry(namespace.clone()).or_default();
                if wanted.defaults.replace((defaults, auto_create.unwrap_or(true))).is_some() {
                    return Err(format!("expected namespace {namespace} once, but its defaults are given twice"));
                }
            }
            self.add_queues(&namespace, queues)?;
            self.add_dependencies(&namespace, dependencies)?;
            self.add_topics(&namespace, topics)?;
        }
        Ok(())
    }

    fn add_topics(&mut self, namespace: &str, topics: Topics) -> Result<(), String> {
        let wanted = self.namespaces.entry(namespace.to_owned()).or_default();
        for (name, table) in topics {
            if wanted.topics.insert(name.clone(), topics::Wanted::read(table)).is_some() {
                return Err(format!("expected topic {namespace}/{name} once, but it is given twice"));
            }
        }
        Ok(())
    }

    fn add_dependencies(&mut self, namespace: &str, dependencies: Dependencies) -> Result<(), String> {
        let wanted = self.namespaces.entry(namespace.to_owned()).or_default();
        for (name, table) in dependencies {
            if wanted.dependencies.insert(name.clone(), table).is_some() {
                return Err(format!("expected dependency {namespace}/{name} once, but it is given twice"));
            }
        }
        Ok(())
    }

    fn add_queues(&mut self, namespace: &str, queues: BTreeMap<String, QueueTable>) -> Result<(), String> {
        let wanted = self.namespaces.entry(namespace.to_owned()).or_default();
        for (name, table) in queues {
            let at = |wrong| format!("queue {namespace}/{name}: {wrong}");
            let settings = table.settings.settings().map_err(at)?;
            if let Some(rules) = table.keys {
                keys::check(&rules).map_err(at)?;
                wanted.rules.insert(name.clone(), rules);
            }
            if wanted.queues.insert(name.clone(), settings).is_some() {
                return Err(format!("expected queue {namespace}/{name} once, but it is given twice"));
            }
        }
        Ok(())
    }

    /// The namespaces that the files mention.
    pub(crate) fn namespaces(&self) -> impl Iterator<Item = &str> {
        let said = |(_, wanted): &(&String, &Wanted)| {
            let Wanted { defaults, queues, rules: _, dependencies, topics, workflows } = wanted;
            defaults.is_some()
                || !queues.is_empty()
                || !dependencies.is_empty()
                || !topics.is_empty()
                || workflows.is_mentioned()
        };
        self.namespaces.iter().filter(said).map(|(name, _)| name.as_str())
    }

    /// The changes that turn the current state `there` into the wanted one. Namespaces come first, then dependencies, queues
    /// with their rules, topics, sagas and schedules, and deletions last.
    ///
    /// Settings that the files do not mention stay as they are. With `prune`,
    /// queues of these namespaces that the files do not mention are deleted, except those that they imply, and
    /// the subscriptions of wanted topics that the files do not mention end. [`Workflows`] says which sagas and schedules go.
    pub(crate) fn changes(&self, there: &[There], prune: bool) -> Vec<Change> {
        let (mut changes, mut after_sagas) = (Vec::new(), Vec::new());
        let both = || there.iter().filter_map(|there| Some((there, self.namespaces.get(&there.namespace.name)?)));
        for (there, wanted) in both() {
            changes.extend(wanted.defaults.as_ref().and_then(|wanted| defaults_change(&there.namespace, wanted)));
        }
        for (there, wanted) in both() {
            for (name, wanted) in &wanted.dependencies {
                let found = there.dependencies.iter().find(|info| info.name == *name);
                changes.extend(dependencies::change(&there.namespace.name, name, found, wanted));
            }
        }
        for (there, wanted) in both() {
            for (name, settings) in &wanted.queues {
                let found = there.queues.iter().find(|queue| queue.name == *name);
                let rules = wanted.rules.get(name).map(|rules| keys::changes(there, name, rules, prune));
                let (before, after) = rules.unwrap_or_default();
                let is_late = wanted.workflows.sagas.is_some()
                    && found.is_some_and(|found| keys::needs_step_keys(found, settings));
                (if is_late { &mut after_sagas } else { &mut changes }).extend(
                    before.into_iter().chain(queue_change(&there.namespace.name, name, found, settings)).chain(after),
                );
            }
        }
        for (there, wanted) in both() {
            for (name, wanted) in &wanted.topics {
                let found = there.topics.iter().find(|info| info.name == *name);
                changes.extend(wanted.changes(&there.namespace.name, name, found, prune));
            }
        }
        changes.extend(both().flat_map(|(there, wanted)| wanted.workflows.changes(there)));
        changes.extend(after_sagas);
        if prune {
            for (there, wanted) in both() {
                changes.extend(prune::deletions(there, wanted));
            }
        }
        changes
    }

    /// The queues that this prune keeps and the next one may delete, such as `shop/mail`.
    pub(crate) fn kept_for_now(&self, there: &[There]) -> Vec<String> {
        let of = |there: &There| Some(prune::kept_for_now(there, self.namespaces.get(&there.namespace.name)?));
        there.iter().filter_map(of).flatten().collect()
    }
}

/// The current state of one namespace.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct There {
    pub(crate) namespace: NamespaceInfo,
    pub(crate) queues: Vec<QueueInfo>,
    /// The rules that override something, by queue.
    pub(crate) rules: BTreeMap<String, Rules>,
    pub(crate) dependencies: Vec<DependencyInfo>,
    pub(crate) topics: Vec<TopicInfo>,
    /// The newest version of each definition.
    pub(crate) sagas: Vec<Definition>,
    pub(crate) schedules: Vec<ScheduleInfo>,
    /// Queues of older versions that may have unfinished sagas. They are read only for a prune.
    pub(crate) used: BTreeSet<String>,
}

/// One change.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Change {
    pub(crate) action: Action,
    pub(crate) namespace: String,
    /// The settings that will change.
    differences: Vec<Difference>,
}

impl Change {
    /// What it changes, such as `queue shop/mail`.
    pub(crate) fn target(&self) -> String {
        match &self.action {
            Action::SetNamespace { .. } => format!("namespace {}", self.namespace),
            Action::CreateQueue { queue, .. }
            | Action::UpdateQueue { queue, .. }
            | Action::DeleteQueue { queue, .. } => format!("queue {}/{queue}", self.namespace),
            Action::PutKeyRule { queue, key, .. } => {
                format!("key {} of queue {}/{queue}", key_text(key), self.namespace)
            }
            Action::PutDependency { dependency, .. } => format!("dependency {}/{dependency}", self.namespace),
            Action::PutSaga { file, .. } => format!("saga {}/{}", self.namespace, file.definition.name()),
            Action::DeleteSaga { saga } => format!("saga {}/{saga}", self.namespace),
            Action::PutSchedule { schedule, .. } | Action::DeleteSchedule { schedule } => {
                format!("schedule {}/{schedule}", self.namespace)
            }
            Action::SetTopic { topic, .. } | Action::SetRetention { topic, .. } => {
                format!("topic {}/{topic}", self.namespace)
            }
            Action::Subscribe { topic, queue, .. } | Action::Unsubscribe { topic, queue } => {
                format!("subscription {}/{topic} -> {queue}", self.namespace)
            }
        }
    }
}

/// The settings by which the server can check a new queue before the `changes` give its namespace new defaults. Only the
/// two settings of the backoff are checked against each other, so only their defaults matter. `None`: one of them goes
/// back to its built-in default, which the server applies only once the namespace has its new defaults.
pub(crate) fn with_new_defaults(settings: &QueueConfig, namespace: &str, changes: &[Change]) -> Option<QueueConfig> {
    let mut settings = settings.clone();
    for change in changes.iter().filter(|change| change.namespace == namespace) {
        let Action::SetNamespace { defaults, .. } = &change.action else { continue };
        settings.backoff_base = settings.backoff_base.or(defaults.backoff_base);
        settings.backoff_cap = settings.backoff_cap.or(defaults.backoff_cap);
        let is_reset = |name| change.differences.iter().any(|it| it.setting == name && it.to.is_none());
        if settings.backoff_base.is_none() && is_reset("backoff_base")
            || settings.backoff_cap.is_none() && is_reset("backoff_cap")
        {
            return None;
        }
    }
    Some(settings)
}

/// The kind of a change.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Action {
    SetNamespace { defaults: QueueConfig, auto_create: bool },
    CreateQueue { queue: String, settings: QueueConfig },
    UpdateQueue { queue: String, settings: QueueConfig },
    DeleteQueue { queue: String, messages: u64 },
    // An empty rule removes all but the pause.
    PutKeyRule { queue: String, key: String, rule: RuleTable, is_new: bool },
    PutDependency { dependency: String, settings: DependencySettings, is_new: bool },
    SetTopic { topic: String, dedup_window: Option<Duration>, is_new: bool },
    SetRetention { topic: String, retention: Retention },
    Subscribe { topic: String, queue: String, filter: EventFilter, on_full: OnFull, is_new: bool },
    Unsubscribe { topic: String, queue: String },
    PutSaga { file: Box<SagaFile>, is_new: bool },
    DeleteSaga { saga: String },
    PutSchedule { schedule: String, table: Box<ScheduleTable>, is_new: bool },
    DeleteSchedule { schedule: String },
}

/// A setting whose value changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct Difference {
    setting: &'static str,
    from: Option<String>,
    to: Option<String>,
}

/// The settings that differ. Settings that are absent from `wanted` count only with `all`.
fn differences(found: &QueueConfig, wanted: &QueueConfig, all: bool) -> Vec<Difference> {
    SETTINGS
        .iter()
        .filter(|setting| setting.value(found) != setting.value(wanted) && (all || setting.value(wanted).is_some()))
        .map(|setting| Difference { setting: setting.name, from: setting.text(found), to: setting.text(wanted) })
        .collect()
}

fn defaults_change(found: &NamespaceInfo, (defaults, auto_create): &(QueueConfig, bool)) -> Option<Change> {
    let mut differences = differences(&found.defaults, defaults, true);
    if found.auto_create != *auto_create {
        let (from, to) = (Some(found.auto_create.to_string()), Some(auto_create.to_string()));
        differences.insert(0, Difference { setting: "auto_create", from, to });
    }
    (!found.configured || !differences.is_empty()).then(|| Change {
        action: Action::SetNamespace { defaults: defaults.clone(), auto_create: *auto_create },
        namespace: found.name.clone(),
        differences,
    })
}

fn queue_change(namespace: &str, name: &str, found: Option<&QueueInfo>, wanted: &QueueConfig) -> Option<Change> {
    let Some(found) = found else {
        return Some(Change {
            action: Action::CreateQueue { queue: name.to_owned(), settings: wanted.clone() },
            namespace: namespace.to_owned(),
            differences: differences(&QueueConfig::default(), wanted, false),
        });
    };
    // An absent dead-letter queue means the one with the default name.
    let named = |settings: &QueueConfig| {
        let mut named = settings.clone();
        named.dead_letter_queue = settings.dead_letter_queue.is_some().then(|| dead_letter_queue(name, settings));
        named
    };
    let mut differences = differences(&named(&found.settings), &named(wanted), false);
    // A limit of 0 is no change to a queue that never had one.
    let complete = self::differences(&named(&settings::complete(&found.settings)), &named(wanted), false);
    differences.retain(|difference| complete.iter().any(|it| it.setting == difference.setting));
    (!differences.is_empty()).then(|| Change {
        action: Action::UpdateQueue { queue: name.to_owned(), settings: wanted.clone() },
        namespace: namespace.to_owned(),
        differences,
    })
}

#[cfg(test)]
mod tests;
