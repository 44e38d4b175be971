//! Dependencies in a file, and how they differ from those of the server.

use std::collections::BTreeMap;

use ticketrail_client::{DependencyInfo, DependencySettings, QueueConfig};

use super::{Action, Change, Difference};
use crate::settings::dependency::{DependencyTable, SettingText};

/// The dependencies of a file, by name.
pub(super) type Dependencies = BTreeMap<String, DependencyTable>;

/// The dependencies of the server, as a file has them.
pub(super) fn tables(found: &[DependencyInfo]) -> Dependencies {
    found.iter().map(|info| (info.name.clone(), info.settings.clone().into())).collect()
}

/// The change that turns the dependency that was found into the wanted one.
pub(super) fn change(
    namespace: &str,
    name: &str,
    found: Option<&DependencyInfo>,
    wanted: &DependencyTable,
) -> Option<Change> {
    let before = found.map(|info| DependencyTable::from(info.settings.clone()).texts()).unwrap_or_default();
    let difference = |wanted: SettingText| {
        let from = before.iter().find(|setting| setting.name == wanted.name).map(|setting| setting.text.clone());
        let differs = from.as_ref() != Some(&wanted.text);
        differs.then_some(Difference { setting: wanted.name, from, to: Some(wanted.text) })
    };
    let differences: Vec<Difference> = wanted.texts().into_iter().filter_map(difference).collect();
    let settings = DependencySettings::from(wanted.clone());
    (found.is_none() || !differences.is_empty()).then(|| Change {
        action: Action::PutDependency { dependency: name.to_owned(), settings, is_new: found.is_none() },
        namespace: namespace.to_owned(),
        differences,
    })
}

/// The settings by which the server can check a queue before the `changes` make the dependencies that it names.
pub(crate) fn without_new_ones(settings: &QueueConfig, namespace: &str, changes: &[Change]) -> QueueConfig {
    let is_new = |name: &String| {
        let makes = |action: &Action| matches!(action, Action::PutDependency { dependency, is_new: true, .. } if dependency == name);
        changes.iter().any(|change| change.namespace == namespace && makes(&change.action))
    };
    let mut settings = settings.clone();
    if let Some(names) = &mut settings.dependencies {
        names.retain(|name| !is_new(name));
    }
    settings
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use ticketrail_client::{Breaker, BreakerState};

    use super::super::{ChangeLine, File, Syntax, There, Topology};
    use super::*;
    use crate::output::Row as _;

    const FILE: &str = r#"
        [dependencies.payment-gateway]
        max_leased = 50
        breaker_pause = "10s"

        [queues.payments]
        dependencies = ["bank", "payment-gateway"]
    "#;

    fn changes(there: &There) -> Vec<Change> {
        let mut topology = Topology::default();
        topology.add(File::parse(FILE, Syntax::Toml).expect("TOML"), "shop").expect("a topology");
        assert_eq!(topology.namespaces().collect::<Vec<_>>(), ["shop"]);
        topology.changes(std::slice::from_ref(there), true)
    }

    fn said(changes: &[Change]) -> Vec<String> {
        changes.iter().map(|change| ChangeLine::new(change).cells().join(" ")).collect()
    }

    #[test]
    fn dependencies_are_made_before_the_queues_that_name_them() {
        let mut there = super::super::tests::there("shop", vec![]);
        let made = changes(&there);
        let expected = [
            "create dependency shop/payment-gateway max_leased 50, breaker_pause 10s",
            "create queue shop/payments dependencies bank, payment-gateway",
        ];
        assert_eq!(said(&made), expected);
        let Some(Action::CreateQueue { settings, .. }) = made.last().map(|change| &change.action) else {
            panic!("expected a new queue, but got {made:?}");
        };
        assert_eq!(without_new_ones(settings, "shop", &made).dependencies, Some(vec!["bank".to_owned()]));
        assert_eq!(without_new_ones(settings, "else", &made), *settings);

        let settings = DependencySettings { max_leased: Some(40), burst: Some(5), ..Default::default() };
        there.dependencies.push(DependencyInfo {
            name: "payment-gateway".to_owned(),
            settings,
            created_at: SystemTime::UNIX_EPOCH,
            queues: 0,
            queue_names: Vec::new(),
            leased: 0,
            breaker: Breaker {
                state: BreakerState::Closed,
                since: None,
                next_probe_at: None,
                code: String::new(),
                text: String::new(),
                by_hand: false,
                reason: String::new(),
                author: String::new(),
                opened: 0,
            },
        });
        let changed = said(&changes(&there));
        assert_eq!(
            changed[0],
            "change dependency shop/payment-gateway max_leased 40 -> 50, breaker_pause built in -> 10s"
        );
        let exported = toml::to_string(&File::of(&[there])).expect("TOML");
        assert!(exported.contains("[namespaces.shop.dependencies.payment-gateway]\nmax_leased = 40\n"), "{exported}");
    }
}
