//! Writes docs/reference/metrics.md: all metrics of a server.

use std::collections::BTreeSet;
use std::path::Path;

use ticketrail_api::{Quota, QuotaRefusals};
use ticketrail_core::command::QueueRef;
use ticketrail_node::{ClusterView, Member, MemberView, NodeStatus, Refused, Secret};
use ticketrail_pages::{check, wrapped};
use ticketrail_storage::segment::Syncs;

use super::certificates::Certificates;
use super::page::Family;
use super::{connections, log_sync, machine, members, queues, quotas, raft, traces};
use crate::config::Config;
use crate::connections::Ports;
use crate::reload::Files;
use crate::traces::Counts;

/// Every family, with at least one sample, which says what labels there are.
fn families() -> Vec<Family> {
    let member = MemberView {
        node: 1,
        member: Member::default(),
        voter: true,
        alive: true,
        matched_index: None,
        applied_index: None,
        disk_low: false,
        program: None,
    };
    let cluster = ClusterView { members: vec![member], ..ClusterView::default() };
    let queue = QueueRef { namespace: String::new(), name: String::new() };
    let calls = crate::grpc::calls(None).expect("the services");
    calls.end_one();
    let ports = Ports::open(&Config::defaults()).expect("ports");
    let mut families = vec![super::build()];
    families.extend(queues::of_one_queue());
    families.extend(members::families(&cluster));
    families.extend(super::durations::of_one_each());
    families.push(queues::refusals(vec![Refused { queue: Some(queue), reason: "", count: 1 }]));
    families.extend(raft::families(&NodeStatus::default(), &[NodeStatus::default()]));
    families.extend(log_sync::families(&Syncs::default()));
    families.extend(calls.families());
    let refused = QuotaRefusals { identity: String::new(), quota: Quota::Requests, count: 1 };
    families.push(quotas::refusals(vec![refused]));
    families.extend(super::issuers::families(&[ticketrail_oidc::KeyFetches::default()]));
    families.push(traces::family(&Counts::default()));
    families.extend(connections::families(&ports));
    families.push(Certificates { clients: None, peers: Secret::default().into() }.family());
    let files = Files::default();
    files.set("", true);
    families.push(super::files::family(&files));
    families.extend(machine::families(Path::new("."), 0));
    families
}

/// The names in the source, such as `"ticketrail_queues"`, so that no family is forgotten above.
fn names_in_the_source() -> BTreeSet<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/metrics");
    let mut names = BTreeSet::new();
    for file in std::fs::read_dir(folder).expect("the folder") {
        let text = std::fs::read_to_string(file.expect("a file").path()).expect("text");
        let words =
            text.split('"').filter(|word| ["ticketrail_", "process_"].iter().any(|ours| word.starts_with(ours)));
        names.extend(words.filter(|word| !word.ends_with('_')).map(str::to_owned));
    }
    names
}

#[test]
fn the_reference_lists_the_metrics() {
    let mut missing = names_in_the_source();
    assert!(missing.len() > 50, "{missing:?}");
    let mut text = String::new();
    for family in families() {
        missing.remove(family.name());
        let Some(described) = family.described() else {
            panic!("expected a sample of {}, to know its labels", family.name());
        };
        text += &(wrapped(&format!("- {described}"), "  ") + "\n");
    }
    assert!(missing.is_empty(), "expected {missing:?} among the families of this test");
    check("metrics.md", "metrics of a server", &text);
}
