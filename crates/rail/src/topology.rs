//! Queues, dependencies, topics and namespaces in a file, and how they differ from those of the server.

pub(crate) mod dependencies;
pub(crate) mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use ticketrail_client::{
    DependencyInfo, DependencySettings, EventFilter, NamespaceInfo, OnFull, QueueInfo, QueueSettings,
};
use ticketrail_input::Mistake;
use ticketrail_input::document::Node;

use self::dependencies::Dependencies;
use self::topics::{FoundTopic, Topics};
use crate::output::Row;
use crate::settings::SETTINGS;
use crate::settings::table::Table;
use crate::view::queue::dead_letter_queue;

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
    queues: BTreeMap<String, Table>,
    /// The dependencies of that namespace.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    dependencies: Dependencies,
    /// The topics of that namespace.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    topics: Topics,
    /// The namespaces, with their defaults, queues and topics.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    namespaces: BTreeMap<String, NamespaceTable>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NamespaceTable {
    #[serde(skip_serializing_if = "Option::is_none")]
    auto_create: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    defaults: Option<Table>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    queues: BTreeMap<String, Table>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    dependencies: Dependencies,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    topics: Topics,
}

impl File {
    /// Describes the server's queues and namespaces as a file.
    pub(crate) fn of(there: &[There]) -> Self {
        let table = |there: &There| {
            let info = &there.namespace;
            let queues = there.queues.iter().map(|queue| (queue.name.clone(), Table::of(&queue.settings)));
            let table = NamespaceTable {
                auto_create: info.configured.then_some(info.auto_create),
                defaults: info.configured.then(|| Table::of(&info.defaults)),
                queues: queues.collect(),
                dependencies: dependencies::tables(&there.dependencies),
                topics: topics::tables(&there.topics),
            };
            (info.name.clone(), table)
        };
        Self { namespaces: there.iter().map(table).collect(), ..Self::default() }
    }

    /// Reads a file.
    pub(crate) fn parse(text: &str, syntax: Syntax) -> Result<Self, Mistake> {
        match syntax {
            Syntax::Toml => Node::from_toml(text)?.read(),
            Syntax::Yaml => Node::from_yaml(text)?.read(),
        }
    }
}

/// The wanted state of one namespace.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Wanted {
    /// Its defaults, and whether an enqueue creates a queue. `None`: the file does not say.
    defaults: Option<(QueueSettings, bool)>,
    queues: BTreeMap<String, QueueSettings>,
    dependencies: Dependencies,
    topics: BTreeMap<String, topics::Wanted>,
}

/// The wanted state, by namespace.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Topology {
    namespaces: BTreeMap<String, Wanted>,
}

impl Topology {
    /// Adds the content of a file. Queues without a namespace belong to `own`.
    pub(crate) fn add(&mut self, file: File, own: &str) -> Result<(), String> {
        let File { queues, dependencies, topics, namespaces } = file;
        self.add_queues(own, queues)?;
        self.add_dependencies(own, dependencies)?;
        self.add_topics(own, topics)?;
        for (namespace, NamespaceTable { auto_create, defaults, queues, dependencies, topics }) in namespaces {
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

    fn add_queues(&mut self, namespace: &str, queues: BTreeMap<String, Table>) -> Result<(), String> {
        let wanted = self.namespaces.entry(namespace.to_owned()).or_default();
        for (name, table) in queues {
            let settings = table.settings().map_err(|wrong| format!("queue {namespace}/{name}: {wrong}"))?;
            if wanted.queues.insert(name.clone(), settings).is_some() {
                return Err(format!("expected queue {namespace}/{name} once, but it is given twice"));
            }
        }
        Ok(())
    }

    /// The namespaces that the files mention.
    pub(crate) fn namespaces(&self) -> impl Iterator<Item = &str> {
        let said = |(_, wanted): &(&String, &Wanted)| {
            let Wanted { defaults, queues, dependencies, topics } = wanted;
            defaults.is_some() || !queues.is_empty() || !dependencies.is_empty() || !topics.is_empty()
        };
        self.namespaces.iter().filter(said).map(|(name, _)| name.as_str())
    }

    /// The changes that turn the current state `there` into the wanted one. Namespaces come first, then dependencies, queues and
    /// topics, and deletions of queues last. Settings that the files do not mention stay as they are. With `prune`, queues of these
    /// namespaces that the files do not mention are deleted, except the dead-letter queues of wanted queues, and the
    /// subscriptions of wanted topics that the files do not mention end.
    pub(crate) fn changes(&self, there: &[There], prune: bool) -> Vec<Change> {
        let mut changes = Vec::new();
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
            for (name, wanted) in &wanted.queues {
                let found = there.queues.iter().find(|queue| queue.name == *name);
                changes.extend(queue_change(&there.namespace.name, name, found, wanted));
            }
        }
        for (there, wanted) in both() {
            for (name, wanted) in &wanted.topics {
                let found = there.topics.iter().find(|(info, _)| info.name == *name);
                changes.extend(wanted.changes(&there.namespace.name, name, found, prune));
            }
        }
        if prune {
            for (there, wanted) in both() {
                changes.extend(unwanted(there, wanted));
            }
        }
        changes
    }
}

/// The current state of one namespace.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct There {
    pub(crate) namespace: NamespaceInfo,
    pub(crate) queues: Vec<QueueInfo>,
    pub(crate) dependencies: Vec<DependencyInfo>,
    pub(crate) topics: Vec<FoundTopic>,
    /// Queues that sagas and schedules use.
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
            Action::PutDependency { dependency, .. } => format!("dependency {}/{dependency}", self.namespace),
            Action::SetTopic { topic, .. } => format!("topic {}/{topic}", self.namespace),
            Action::Subscribe { topic, queue, .. } | Action::Unsubscribe { topic, queue } => {
                format!("subscription {}/{topic} -> {queue}", self.namespace)
            }
        }
    }
}

/// The settings by which the server can check a new queue before the `changes` give its namespace new defaults. Only the
/// two settings of the backoff are checked against each other, so only their defaults matter. `None`: one of them goes
/// back to its built-in default, which the server applies only once the namespace has its new defaults.
pub(crate) fn with_new_defaults(
    settings: &QueueSettings,
    namespace: &str,
    changes: &[Change],
) -> Option<QueueSettings> {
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
    SetNamespace { defaults: QueueSettings, auto_create: bool },
    CreateQueue { queue: String, settings: QueueSettings },
    UpdateQueue { queue: String, settings: QueueSettings },
    DeleteQueue { queue: String, messages: u64 },
    PutDependency { dependency: String, settings: DependencySettings, is_new: bool },
    SetTopic { topic: String, dedup_window: Option<Duration>, is_new: bool },
    Subscribe { topic: String, queue: String, filter: EventFilter, on_full: OnFull, is_new: bool },
    Unsubscribe { topic: String, queue: String },
}

/// A setting whose value changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct Difference {
    setting: &'static str,
    from: Option<String>,
    to: Option<String>,
}

/// The settings that differ. Settings that are absent from `wanted` count only with `all`.
fn differences(found: &QueueSettings, wanted: &QueueSettings, all: bool) -> Vec<Difference> {
    SETTINGS
        .iter()
        .filter(|setting| setting.value(found) != setting.value(wanted) && (all || setting.value(wanted).is_some()))
        .map(|setting| Difference { setting: setting.name, from: setting.text(found), to: setting.text(wanted) })
        .collect()
}

fn defaults_change(found: &NamespaceInfo, (defaults, auto_create): &(QueueSettings, bool)) -> Option<Change> {
    let mut differences = differences(&found.defaults, defaults, true);
    if found.auto_create != *auto_create {
        let (from, to) = (Some(found.auto_create.to_string()), Some(auto_create.to_string()));
        differences.insert(0, Difference { setting: "auto_create", from, to });
    }
    (!differences.is_empty()).then(|| Change {
        action: Action::SetNamespace { defaults: defaults.clone(), auto_create: *auto_create },
        namespace: found.name.clone(),
        differences,
    })
}

fn queue_change(namespace: &str, name: &str, found: Option<&QueueInfo>, wanted: &QueueSettings) -> Option<Change> {
    let Some(found) = found else {
        return Some(Change {
            action: Action::CreateQueue { queue: name.to_owned(), settings: wanted.clone() },
            namespace: namespace.to_owned(),
            differences: differences(&QueueSettings::default(), wanted, false),
        });
    };
    // An absent dead-letter queue means the one with the default name.
    let named = |settings: &QueueSettings| {
        let queue = settings.dead_letter_queue.is_some().then(|| dead_letter_queue(name, settings));
        QueueSettings { dead_letter_queue: queue, ..settings.clone() }
    };
    let differences = differences(&named(&found.settings), &named(wanted), false);
    (!differences.is_empty()).then(|| Change {
        action: Action::UpdateQueue { queue: name.to_owned(), settings: wanted.clone() },
        namespace: namespace.to_owned(),
        differences,
    })
}

/// Deletions for the queues that exist and are not wanted.
fn unwanted(there: &There, wanted: &Wanted) -> Vec<Change> {
    let subscribed = wanted.topics.values().flat_map(topics::Wanted::queues);
    let mut kept: BTreeSet<String> = wanted.queues.keys().chain(subscribed).chain(&there.used).cloned().collect();
    for (name, settings) in &wanted.queues {
        kept.insert(dead_letter_queue(name, settings));
    }
    for queue in
        there.queues.iter().filter(|queue| wanted.queues.contains_key(&queue.name) || there.used.contains(&queue.name))
    {
        kept.insert(dead_letter_queue(&queue.name, &queue.settings));
    }
    let change = |queue: &QueueInfo| Change {
        action: Action::DeleteQueue { queue: queue.name.clone(), messages: queue.stats.depth() },
        namespace: there.namespace.name.clone(),
        differences: Vec::new(),
    };
    there.queues.iter().filter(|queue| !kept.contains(&queue.name)).map(change).collect()
}

/// A change, as it is printed.
#[derive(Debug, Serialize)]
pub(crate) struct ChangeLine {
    action: &'static str,
    kind: &'static str,
    namespace: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    queue: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dependency: Option<String>,
    differences: Vec<Difference>,
    /// How many messages are deleted with the queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    messages: Option<u64>,
}

impl ChangeLine {
    pub(crate) fn new(change: &Change) -> Self {
        let new_or = |is_new: bool| if is_new { "create" } else { "change" };
        let (action, topic, queue) = match &change.action {
            Action::SetNamespace { .. } => ("change", None, None),
            Action::CreateQueue { queue, .. } => ("create", None, Some(queue)),
            Action::UpdateQueue { queue, .. } => ("change", None, Some(queue)),
            Action::DeleteQueue { queue, .. } => ("delete", None, Some(queue)),
            Action::PutDependency { is_new, .. } => (new_or(*is_new), None, None),
            Action::SetTopic { topic, is_new, .. } => (new_or(*is_new), Some(topic), None),
            Action::Subscribe { topic, queue, is_new, .. } => (new_or(*is_new), Some(topic), Some(queue)),
            Action::Unsubscribe { topic, queue } => ("delete", Some(topic), Some(queue)),
        };
        let dependency =
            if let Action::PutDependency { dependency, .. } = &change.action { Some(dependency) } else { None };
        let kind = match (topic, queue) {
            (None, None) if dependency.is_some() => "dependency",
            (None, None) => "namespace",
            (None, Some(_)) => "queue",
            (Some(_), None) => "topic",
            (Some(_), Some(_)) => "subscription",
        };
        let messages = if let Action::DeleteQueue { messages, .. } = change.action { Some(messages) } else { None };
        Self {
            action,
            kind,
            namespace: change.namespace.clone(),
            topic: topic.cloned(),
            queue: queue.cloned(),
            dependency: dependency.cloned(),
            differences: change.differences.clone(),
            messages,
        }
    }

    fn says(&self) -> String {
        if let Some(messages) = self.messages {
            return format!("with its {messages} messages");
        }
        if self.action == "delete" {
            return "it gets no more events".to_owned();
        }
        let difference = |difference: &Difference| {
            let to = difference.to.as_deref().unwrap_or("built in");
            match (&difference.from, self.action) {
                (None, "create") => format!("{} {to}", difference.setting),
                (from, _) => format!("{} {} -> {to}", difference.setting, from.as_deref().unwrap_or("built in")),
            }
        };
        let said: Vec<String> = self.differences.iter().map(difference).collect();
        if said.is_empty() { "with the defaults".to_owned() } else { said.join(", ") }
    }
}

impl Row for ChangeLine {
    const COLUMNS: &'static [&'static str] = &["ACTION", "KIND", "NAME", "CHANGES"];

    fn cells(&self) -> Vec<String> {
        let namespace = &self.namespace;
        let name = match (&self.topic, self.queue.as_ref().or(self.dependency.as_ref())) {
            (None, None) => namespace.clone(),
            (Some(name), None) | (None, Some(name)) => format!("{namespace}/{name}"),
            (Some(topic), Some(queue)) => format!("{namespace}/{topic} -> {queue}"),
        };
        vec![self.action.to_owned(), self.kind.to_owned(), name, self.says()]
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use ticketrail_client::QueueStats;

    use super::*;

    const TOML: &str = r#"
        [queues.orders]
        max_depth = 2400
        lease = "30s"

        [namespaces.shop]
        auto_create = false
        defaults = { owner = "shop" }

        [namespaces.shop.queues.mail]
        shed = [{ above_percent = 80, below_priority = 5 }]
        expected_rate = 2.5
    "#;
    const YAML: &str = r#"
queues:
  orders: {max_depth: 2400, lease: 30s}
namespaces:
  shop:
    auto_create: false
    defaults: {owner: shop}
    queues:
      mail:
        shed: [{above_percent: 80, below_priority: 5}]
        expected_rate: 2.5
"#;

    fn topology(text: &str, syntax: Syntax) -> Result<Topology, String> {
        let mut topology = Topology::default();
        topology.add(File::parse(text, syntax).map_err(|mistake| mistake.to_string())?, "default")?;
        Ok(topology)
    }

    fn queue(namespace: &str, name: &str, settings: QueueSettings) -> QueueInfo {
        QueueInfo {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            id: 1,
            created_at: SystemTime::UNIX_EPOCH,
            settings,
            pause: None,
            closed: false,
            stats: QueueStats { ready: 12, ..QueueStats::default() },
            dead_letters: 0,
            limits: vec![],
        }
    }

    pub(super) fn there(name: &str, queues: Vec<QueueInfo>) -> There {
        let namespace = NamespaceInfo {
            name: name.to_owned(),
            defaults: QueueSettings::default(),
            auto_create: true,
            configured: false,
        };
        There { namespace, queues, dependencies: Vec::new(), topics: Vec::new(), used: BTreeSet::new() }
    }

    fn said(changes: &[Change]) -> Vec<String> {
        changes.iter().map(|change| ChangeLine::new(change).cells().join(" ")).collect()
    }

    #[test]
    fn toml_yaml_and_json_say_the_same() {
        let toml = topology(TOML, Syntax::Toml).expect("TOML");
        assert_eq!(topology(YAML, Syntax::Yaml).expect("YAML"), toml);
        let json = serde_json::to_string(&File::parse(TOML, Syntax::Toml).expect("TOML")).expect("JSON");
        assert_eq!(topology(&json, Syntax::Yaml).expect("JSON"), toml);
        assert_eq!(toml.namespaces().collect::<Vec<_>>(), ["default", "shop"]);
        assert_eq!(topology("", Syntax::Yaml).expect("nothing"), topology("", Syntax::Toml).expect("nothing"));
    }

    #[test]
    fn names_stay_as_they_are_written_and_choices_are_spelt_as_flags_are() {
        let yaml = "queues:\n  007:\n  a: {dead_letter_queue: 007, dependencies: [1.10], on_expired: dead-letter, max_bytes: 1Ki}";
        let toml = r#"
            queues.007 = {}
            queues.a = { dead_letter_queue = "007", dependencies = ["1.10"], on_expired = "dead_letter", max_bytes = 1024 }
        "#;
        assert_eq!(topology(yaml, Syntax::Yaml).expect("YAML"), topology(toml, Syntax::Toml).expect("TOML"));
    }

    #[test]
    fn what_is_wanted_and_not_there_is_made_and_the_rest_is_changed() {
        let topology = topology(TOML, Syntax::Toml).expect("TOML");
        let lease = Some(Duration::from_secs(60));
        let orders = QueueSettings { max_depth: Some(2_400), lease, max_attempts: Some(5), ..Default::default() };
        let there = [there("default", vec![queue("default", "orders", orders)]), there("shop", vec![])];
        assert_eq!(
            said(&topology.changes(&there, false)),
            [
                "change namespace shop auto_create true -> false, owner built in -> shop",
                "change queue default/orders lease 1m -> 30s",
                "create queue shop/mail expected_rate 2.5, shed above 80 % below 5",
            ]
        );
    }

    #[test]
    fn a_new_queue_is_checked_with_the_defaults_that_its_namespace_gets() {
        let seconds = |seconds| Some(Duration::from_secs(seconds));
        let old = QueueSettings { backoff_base: seconds(2), backoff_cap: seconds(5), ..Default::default() };
        let checked = |text: &str| {
            let mut there = there("shop", vec![]);
            there.namespace = NamespaceInfo { defaults: old.clone(), configured: true, ..there.namespace };
            let changes = topology(text, Syntax::Toml).expect("TOML").changes(&[there], false);
            let Some(Action::CreateQueue { settings, .. }) = changes.last().map(|change| &change.action) else {
                panic!("expected a new queue, but got {changes:?}");
            };
            with_new_defaults(settings, "shop", &changes).map(|settings| (settings.backoff_base, settings.backoff_cap))
        };
        let queue = "[namespaces.shop.queues.mail]\nbackoff_base = \"10s\"\n";
        assert_eq!(checked(queue), Some((seconds(10), None)));
        let defaults = "[namespaces.shop]\ndefaults = { backoff_cap = \"20s\" }\n";
        assert_eq!(checked(&format!("{defaults}{queue}")), Some((seconds(10), seconds(20))));
        let none = "[namespaces.shop]\ndefaults = {}\n";
        assert_eq!(checked(&format!("{none}{queue}")), None);
    }

    #[test]
    fn applied_twice_nothing_is_left_to_do() {
        let topology = topology(TOML, Syntax::Toml).expect("TOML");
        let mut now = [there("default", vec![]), there("shop", vec![])];
        for change in topology.changes(&now, true) {
            let there = now.iter_mut().find(|there| there.namespace.name == change.namespace).expect("there");
            match change.action {
                Action::SetNamespace { defaults, auto_create } => {
                    there.namespace =
                        NamespaceInfo { defaults, auto_create, configured: true, ..there.namespace.clone() };
                }
                Action::CreateQueue { queue: name, settings } => {
                    there.queues.push(queue(&change.namespace, &name, settings));
                }
                other @ (Action::UpdateQueue { .. }
                | Action::DeleteQueue { .. }
                | Action::PutDependency { .. }
                | Action::SetTopic { .. }
                | Action::Subscribe { .. }
                | Action::Unsubscribe { .. }) => panic!("expected that nothing was there, but got {other:?}"),
            }
        }
        assert_eq!(topology.changes(&now, true), []);
        // The exported current state must equal the wanted state.
        let exported = toml::to_string(&File::of(&now)).expect("TOML");
        assert_eq!(super::tests::topology(&exported, Syntax::Toml).expect("TOML").changes(&now, true), []);
    }

    #[test]
    fn nothing_is_removed_unless_asked_and_dead_letters_of_wanted_queues_never() {
        let topology = topology("[queues.orders]\n[queues.mail]\ndead_letter_queue = \"morgue\"\n", Syntax::Toml);
        let topology = topology.expect("TOML");
        let plain = |name: &str| queue("default", name, QueueSettings::default());
        let morgue = QueueSettings { dead_letter_queue: Some("morgue".to_owned()), ..Default::default() };
        let queues =
            vec![plain("orders"), plain("orders.dlq"), queue("default", "mail", morgue), plain("morgue"), plain("old")];
        let there = [there("default", queues), there("other", vec![queue("other", "theirs", Default::default())])];
        assert_eq!(topology.changes(&there, false), []);
        assert_eq!(said(&topology.changes(&there, true)), ["delete queue default/old with its 12 messages"]);
    }

    #[test]
    fn the_dead_letter_queue_that_is_meant_anyway_is_no_difference() {
        let wanted = topology("[queues.orders]\ndead_letter_queue = \"orders.dlq\"\n", Syntax::Toml).expect("TOML");
        let unnamed = QueueSettings { dead_letter_queue: Some(String::new()), ..Default::default() };
        let there = [there("default", vec![queue("default", "orders", unnamed)])];
        assert_eq!(wanted.changes(&there, false), []);
    }

    #[test]
    fn mistakes_in_a_file_say_where_they_are() {
        for (text, expected) in [
            ("[queue.orders]\n", "line 1: expected one of queues, dependencies, topics, namespaces, but got \"queue\""),
            (
                "[queues.orders]\nmax_dept = 5\n",
                "line 2: queues.orders: expected a known key, but got \"max_dept\"; did you mean max_depth?",
            ),
            (
                "[namespaces.shop]\ndefaults = { lease = 5 }\n",
                "line 2: namespaces.shop.defaults.lease: expected a duration",
            ),
            ("[namespaces.shop]\nauto_make = true\n", "line 2: namespaces.shop: expected one of auto_create,"),
            ("[queues.a]\n[namespaces.default.queues.a]\n", "expected queue default/a once"),
            ("queues = 5", "line 1: queues: expected a table"),
            (
                "[queues.stock.reserve]\nlease = \"30s\"",
                "queues.\"stock.reserve\": expected a name with dots in quotes",
            ),
            ("[topics.t]\n\ndedup_window = \"1M\"", "line 3: topics.t.dedup_window: expected a duration"),
        ] {
            let error = topology(text, Syntax::Toml).expect_err(text);
            assert!(error.contains(expected), "{text}: {error}");
        }
        assert!(topology("queues: [", Syntax::Yaml).is_err());
    }
}
