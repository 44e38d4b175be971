//! Files against the state of a server.

use std::time::Duration;

use super::*;
use crate::output::Row as _;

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

fn queue(namespace: &str, name: &str, settings: QueueConfig) -> QueueInfo {
    let mut queue = QueueInfo::default();
    (queue.namespace, queue.name, queue.id) = (namespace.to_owned(), name.to_owned(), 1);
    queue.settings = settings;
    queue.stats.ready = 12;
    queue
}

pub(super) fn there(name: &str, queues: Vec<QueueInfo>) -> There {
    let mut namespace = NamespaceInfo::default();
    (namespace.name, namespace.auto_create) = (name.to_owned(), true);
    There {
        namespace,
        queues,
        rules: BTreeMap::new(),
        dependencies: Vec::new(),
        topics: Vec::new(),
        sagas: Vec::new(),
        schedules: Vec::new(),
        used: BTreeSet::new(),
    }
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
    let yaml =
        "queues:\n  007:\n  a: {dead_letter_queue: 007, dependencies: [1.10], on_expired: dead-letter, max_bytes: 1Ki}";
    let toml = r#"
            queues.007 = {}
            queues.a = { dead_letter_queue = "007", dependencies = ["1.10"], on_expired = "dead_letter", max_bytes = 1024 }
        "#;
    assert_eq!(topology(yaml, Syntax::Yaml).expect("YAML"), topology(toml, Syntax::Toml).expect("TOML"));
}

#[test]
fn what_is_wanted_and_not_there_is_made_and_the_rest_is_changed() {
    let topology = topology(TOML, Syntax::Toml).expect("TOML");
    let orders = QueueConfig::default().max_depth(2_400).lease(Duration::from_secs(60)).max_attempts(5);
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
    let old = QueueConfig::default().backoff_base(Duration::from_secs(2)).backoff_cap(Duration::from_secs(5));
    let checked = |text: &str| {
        let mut there = there("shop", vec![]);
        (there.namespace.defaults, there.namespace.configured) = (old.clone(), true);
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
                let namespace = &mut there.namespace;
                (namespace.defaults, namespace.auto_create, namespace.configured) = (defaults, auto_create, true);
            }
            Action::CreateQueue { queue: name, settings } => {
                there.queues.push(queue(&change.namespace, &name, settings));
            }
            other @ (Action::UpdateQueue { .. }
            | Action::DeleteQueue { .. }
            | Action::PutKeyRule { .. }
            | Action::PutDependency { .. }
            | Action::SetTopic { .. }
            | Action::SetRetention { .. }
            | Action::PutSaga { .. }
            | Action::DeleteSaga { .. }
            | Action::PutSchedule { .. }
            | Action::DeleteSchedule { .. }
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
    let plain = |name: &str| queue("default", name, QueueConfig::default());
    let morgue = QueueConfig::default().dead_letter_queue("morgue");
    let queues =
        vec![plain("orders"), plain("orders.dlq"), queue("default", "mail", morgue), plain("morgue"), plain("old")];
    let there = [there("default", queues), there("other", vec![queue("other", "theirs", Default::default())])];
    assert_eq!(topology.changes(&there, false), []);
    assert_eq!(said(&topology.changes(&there, true)), ["delete queue default/old with its 12 messages"]);
}

#[test]
fn the_dead_letter_queue_that_is_meant_anyway_is_no_difference() {
    let wanted = topology("[queues.orders]\ndead_letter_queue = \"orders.dlq\"\n", Syntax::Toml).expect("TOML");
    let unnamed = QueueConfig::default().dead_letter_queue(String::new());
    let there = [there("default", vec![queue("default", "orders", unnamed)])];
    assert_eq!(wanted.changes(&there, false), []);
}

#[test]
fn mistakes_in_a_file_say_where_they_are() {
    for (text, expected) in [
        (
            "[queue.orders]\n",
            "line 1: expected one of queues, dependencies, topics, sagas, schedules, namespaces, but got \"queue\"",
        ),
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
        ("[queues.a.keys.acme]\npaused = true", "line 2: queues.a.keys.acme: expected one of weight, max_leased,"),
        ("[queues.a.keys.acme.com]\nweight = 2", "queues.a.keys.\"acme.com\": expected a name with dots in quotes"),
        ("[namespaces.shop.defaults]\nkeys = 5", "line 2: namespaces.shop.defaults: expected"),
        ("queues = 5", "line 1: queues: expected a table"),
        ("[queues.stock.reserve]\nlease = \"30s\"", "queues.\"stock.reserve\": expected a name with dots in quotes"),
        ("[topics.t]\n\ndedup_window = \"1M\"", "line 3: topics.t.dedup_window: expected a duration"),
    ] {
        let error = topology(text, Syntax::Toml).expect_err(text);
        assert!(error.contains(expected), "{text}: {error}");
    }
    assert!(topology("queues: [", Syntax::Yaml).is_err());
}
