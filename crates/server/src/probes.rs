//! The answers to liveness and readiness probes.
//!
//! Liveness never depends on other nodes, because restarting a server that waits for a quorum does not help. Readiness
//! is about this server: whether it serves calls, and whether a rolling restart may continue with the next server. For that it
//! must count toward the majority: it votes, a leader has reached this process, and it has caught up.

use std::fmt::Write as _;

use ticketrail_node::{Leadership, NodeStatus, Role};

use crate::phase::Phase;

/// The most entries that a ready node may have left to apply. At full load that is about a second.
const LAG_ENTRIES: u64 = 2_000;

/// The data for the probes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Facts {
    pub(crate) stage: Stage,
    /// The node in each Raft group. Empty: it does not run.
    pub(crate) groups: Vec<NodeFacts>,
}

/// The stage of the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Starting, and doing this now.
    Starting(&'static str),
    Running,
    Stopping,
}

/// The data of the node for the probes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeFacts {
    pub(crate) broken: Option<String>,
    pub(crate) draining: bool,
    pub(crate) role: Role,
    pub(crate) is_voter: bool,
    pub(crate) leadership: Leadership,
    /// Whether the node has a session, which calls without a request id need.
    pub(crate) has_session: bool,
    /// The entry that opened its first session.
    pub(crate) first_session: Option<u64>,
    /// The last entry that it knows to be committed, though it may not have it yet.
    pub(crate) committed: Option<u64>,
    pub(crate) applied: Option<u64>,
}

impl Facts {
    /// Collects the data of a server in `phase`.
    pub(crate) fn of(phase: &Phase) -> Self {
        let stage = match phase {
            Phase::Starting(what) => Stage::Starting(what),
            Phase::Running(_) => Stage::Running,
            Phase::Stopping(_) | Phase::Stopped => Stage::Stopping,
        };
        let statuses = phase.running().map(|running| running.node.statuses()).unwrap_or_default();
        Self { stage, groups: statuses.into_iter().map(NodeFacts::from).collect() }
    }
}

impl From<NodeStatus> for NodeFacts {
    fn from(status: NodeStatus) -> Self {
        Self {
            broken: status.broken,
            draining: status.draining,
            role: status.role,
            is_voter: status.is_voter,
            leadership: status.leadership,
            has_session: status.has_session,
            first_session: status.first_session_index,
            committed: status.committed_index.max(status.leader_applied_index),
            applied: status.applied_index,
        }
    }
}

/// One check. If it failed, with the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Check {
    pub(crate) name: &'static str,
    pub(crate) failure: Option<String>,
}

/// The result of a probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Verdict {
    checks: Vec<Check>,
}

/// Whether the process is alive. That it answers at all proves half of it.
pub(crate) fn live(facts: &Facts) -> Verdict {
    Verdict { checks: vec![healthy(facts)] }
}

/// Whether this server serves calls.
pub(crate) fn ready(facts: &Facts) -> Verdict {
    let mut checks = vec![started(facts), not_stopping(facts), healthy(facts)];
    for (group, node) in (1..).zip(&facts.groups) {
        let of_group = [member(node), leader(node), session(node), caught_up(node)];
        if group == 1 {
            checks.extend(of_group);
        } else {
            let failure = of_group.into_iter().find_map(|check| check.failure);
            checks.push(check("raft-group", failure.map(|failure| format!("in group {group}: {failure}"))));
        }
    }
    Verdict { checks }
}

fn check(name: &'static str, failure: Option<impl Into<String>>) -> Check {
    Check { name, failure: failure.map(Into::into) }
}

fn started(facts: &Facts) -> Check {
    let failure = match (facts.stage, facts.groups.first()) {
        (Stage::Starting(what), _) => Some(format!("expected a running node, but it is still {what}")),
        (Stage::Running | Stage::Stopping, None) => Some("expected a running node, but it has ended".to_owned()),
        (Stage::Running | Stage::Stopping, Some(_)) => None,
    };
    check("started", failure)
}

fn not_stopping(facts: &Facts) -> Check {
    let draining = facts.groups.first().is_some_and(|node| node.draining);
    let stops = facts.stage == Stage::Stopping || draining;
    check("not-stopping", stops.then_some("expected a running server, but this one is stopping"))
}

fn healthy(facts: &Facts) -> Check {
    let broken = facts.groups.first().and_then(|node| node.broken.as_ref());
    check("healthy", broken.map(|reason| format!("expected a healthy node, but {reason}")))
}

/// A learner serves clients, but has no vote. If a rolling restart continued now, the cluster could lose its quorum.
fn member(node: &NodeFacts) -> Check {
    let failure = match node.role {
        Role::Learner => Some("expected a voter, but this node is still a learner"),
        Role::Stopped => Some("expected a voter, but this node's Raft has stopped"),
        Role::Follower | Role::Candidate | Role::Leader if node.is_voter => None,
        Role::Follower | Role::Candidate | Role::Leader => {
            Some("expected a voter, but this node is joining or leaving the voters")
        }
    };
    check("voter", failure)
}

fn leader(node: &NodeFacts) -> Check {
    let failure = match node.leadership {
        Leadership::Here | Leadership::At(_) => None,
        Leadership::Begins => Some("expected a leader that serves, but this one is still applying what came before it"),
        Leadership::NoQuorum => Some("expected a leader with a quorum, but none has answered it for a while"),
        Leadership::Silent => Some("expected a leader, but none was heard for a while"),
        Leadership::Unknown => Some("expected a leader, but none is known"),
    };
    check("leader", failure)
}

/// Calls without a request id use the node's own session. Without one, they wait in vain.
fn session(node: &NodeFacts) -> Check {
    let failure =
        (!node.has_session).then_some("expected a session for calls without a request id, but there is none yet");
    check("session", failure)
}

/// Heartbeats and entries come over different connections. Only an entry from after the start shows that entries arrive.
fn caught_up(node: &NodeFacts) -> Check {
    let applied = node.applied.unwrap_or(0);
    let lag = node.committed.unwrap_or(0).saturating_sub(applied);
    let failure = match node.first_session {
        _ if lag > LAG_ENTRIES => {
            Some(format!("expected at most {LAG_ENTRIES} entries left to apply, but there are {lag}"))
        }
        Some(first) if applied < first => Some(format!(
            "expected entry {first}, which was committed after this node's start, but it has applied only up to {applied}"
        )),
        None if !node.has_session => {
            Some("expected an entry that was committed after this node's start, but it knows none".to_owned())
        }
        Some(_) | None => None,
    };
    check("caught-up", failure)
}

impl Verdict {
    /// Whether all checks passed.
    pub(crate) fn holds(&self) -> bool {
        self.checks.iter().all(|check| check.failure.is_none())
    }

    /// The result for people: `word` if all checks passed, or else one line for each failure. With `verbose`, one line
    /// for each check.
    pub(crate) fn text(&self, word: &str, verbose: bool) -> String {
        let mut text = String::new();
        for Check { name, failure } in &self.checks {
            // Writing to a string does not fail.
            let _ = match failure {
                Some(failure) => writeln!(text, "[-] {name}: {failure}"),
                None if verbose => writeln!(text, "[+] {name}"),
                None => Ok(()),
            };
        }
        let not = if self.holds() { "" } else { "not " };
        let _ = writeln!(text, "{not}{word}");
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn follower() -> NodeFacts {
        NodeFacts {
            broken: None,
            draining: false,
            role: Role::Follower,
            is_voter: true,
            leadership: Leadership::At(2),
            has_session: true,
            first_session: Some(4_990),
            committed: Some(5_000),
            applied: Some(4_990),
        }
    }

    fn running(node: NodeFacts) -> Facts {
        Facts { stage: Stage::Running, groups: vec![node] }
    }

    fn failed(facts: &Facts) -> Vec<&'static str> {
        ready(facts).checks.iter().filter(|check| check.failure.is_some()).map(|check| check.name).collect()
    }

    #[test]
    fn each_reason_makes_a_node_unready_and_is_named() {
        let leading = NodeFacts { role: Role::Leader, leadership: Leadership::Here, ..follower() };
        let led = |leadership| NodeFacts { leadership, ..follower() };
        let rows: [(NodeFacts, &[&str]); 15] = [
            (follower(), &[]),
            (leading.clone(), &[]),
            (led(Leadership::Begins), &["leader"]),
            (led(Leadership::NoQuorum), &["leader"]),
            (led(Leadership::Silent), &["leader"]),
            (led(Leadership::Unknown), &["leader"]),
            (NodeFacts { role: Role::Learner, ..follower() }, &["voter"]),
            (NodeFacts { role: Role::Stopped, ..led(Leadership::Unknown) }, &["voter", "leader"]),
            (NodeFacts { has_session: false, ..follower() }, &["session"]),
            (NodeFacts { committed: Some(7_000), ..follower() }, &["caught-up"]),
            (NodeFacts { first_session: Some(4_991), ..follower() }, &["caught-up"]),
            (NodeFacts { has_session: false, first_session: None, ..follower() }, &["session", "caught-up"]),
            (NodeFacts { is_voter: false, ..follower() }, &["voter"]),
            (NodeFacts { draining: true, ..leading }, &["not-stopping"]),
            (NodeFacts { broken: Some("its disk is gone".into()), ..follower() }, &["healthy"]),
        ];
        for (node, expected) in rows {
            assert_eq!(failed(&running(node.clone())), expected, "{node:?}");
        }
    }

    #[test]
    fn the_lag_counts_from_what_the_leader_has() {
        let (committed_index, applied_index, leader_applied_index) = (Some(10), Some(10), Some(5_000));
        let status = NodeStatus { committed_index, applied_index, leader_applied_index, ..NodeStatus::default() };
        assert!(caught_up(&status.into()).failure.is_some_and(|failure| failure.ends_with("there are 4990")));
    }

    #[test]
    fn a_server_without_a_node_is_not_ready() {
        assert_eq!(
            failed(&Facts { stage: Stage::Starting("opening its data directory"), groups: Vec::new() }),
            ["started"]
        );
        let learns_in_another = vec![follower(), NodeFacts { role: Role::Learner, ..follower() }];
        assert_eq!(failed(&Facts { stage: Stage::Running, groups: learns_in_another }), ["raft-group"]);
        assert_eq!(failed(&Facts { stage: Stage::Stopping, groups: Vec::new() }), ["started", "not-stopping"]);
        assert_eq!(failed(&Facts { stage: Stage::Stopping, groups: vec![follower()] }), ["not-stopping"]);
    }

    #[test]
    fn liveness_depends_on_nothing_but_this_process() {
        let alone = NodeFacts {
            leadership: Leadership::Unknown,
            role: Role::Candidate,
            committed: Some(1 << 40),
            ..follower()
        };
        let draining = NodeFacts { draining: true, ..alone.clone() };
        let starting = Facts { stage: Stage::Starting("opening its data directory"), groups: Vec::new() };
        for facts in [starting, running(alone.clone()), running(draining)] {
            assert!(live(&facts).holds(), "{facts:?}");
            assert!(!ready(&facts).holds(), "{facts:?}");
        }
        let broken = running(NodeFacts { broken: Some("its disk is gone".into()), ..alone });
        assert_eq!(
            live(&broken).text("live", false),
            "[-] healthy: expected a healthy node, but its disk is gone\nnot live\n"
        );
    }

    #[test]
    fn verbose_lists_what_passed_too() {
        let verdict = ready(&running(follower()));
        assert_eq!(verdict.text("ready", false), "ready\n");
        assert_eq!(
            verdict.text("ready", true),
            "[+] started\n[+] not-stopping\n[+] healthy\n[+] voter\n[+] leader\n[+] session\n[+] caught-up\nready\n"
        );
    }
}
