//! Steps in which pods go and come.

use anyhow::ensure;

use crate::ledger::Figures;
use crate::load;
use crate::operator::Operator;
use crate::shell::{sh, until};

pub(super) fn delete_leader(operator: &Operator) -> anyhow::Result<Figures> {
    load::during(operator, |_| {
        sh(&format!("kubectl --namespace ticketrail delete pod {} --wait=false", operator.leader()?))?;
        operator.until_whole(3).map(drop)
    })
}

/// `kubectl drain` would leave the pods no node to go to. This makes its calls: it asks for each eviction until it is granted.
pub(super) fn drain(operator: &Operator) -> anyhow::Result<Figures> {
    // The leader goes last, so that a pod which has just moved takes over.
    let (leader, mut pods) = (operator.leader()?, operator.of_each_pod("{.metadata.name}")?);
    pods.sort_by_key(|pod| *pod == leader);
    let mut was_held_back = false;
    let mut evict = |pod: &String| {
        let eviction = format!(r#"{{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {{"name": "{pod}"}}}}"#);
        let create = format!("kubectl create --raw /api/v1/namespaces/ticketrail/pods/{pod}/eviction --filename -");
        until("an eviction", || {
            let granted = sh(&format!("{create} <<< '{eviction}'"));
            was_held_back |= granted.as_ref().is_err_and(|error| error.to_string().contains("disruption budget"));
            granted
        })
    };
    let figures =
        load::during(operator, |_| operator.replacing_all_pods(|| pods.iter().map(&mut evict).collect()).map(drop))?;
    ensure!(was_held_back, "expected the disruption budget to hold back an eviction, but it never did");
    Ok(figures)
}

pub(super) fn restart(operator: &Operator) -> anyhow::Result<Figures> {
    load::during(operator, |_| operator.replacing_all_pods(|| operator.follow("restart")).map(drop))
}

pub(super) fn scale(operator: &Operator) -> anyhow::Result<Figures> {
    load::during(operator, |_| {
        operator.change_values("replicas: 3", "replicas: 5")?;
        operator.follow("upgrade")?;
        operator.until_whole(5)?;
        operator.follow("remove-members")?;
        operator.change_values("replicas: 5", "replicas: 3")?;
        operator.follow("upgrade")?;
        operator.follow("remove-volumes")?;
        operator.until_whole(3).map(drop)
    })
}

pub(super) fn delete_all(operator: &Operator) -> anyhow::Result<Figures> {
    load::during(operator, |_| operator.replacing_all_pods(|| operator.follow("delete-pods")).map(drop))
}
