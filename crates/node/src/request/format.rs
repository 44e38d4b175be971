//! Requests and the format of the cluster: refuses those that need a newer one, and decides when it rises (ADR 0057).

use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::command::{RecordChange, UseFormat};
use ticketrail_core::{Command, Fault, GroupId, Query};
use tokio::time::{sleep, timeout_at};

use crate::call::{Call, CallError, Freshness, Unavailable};
use crate::membership::ChangeError;
use crate::peer::members::MemberView;
use crate::peer::program::Program;
use crate::request::raft_groups::RaftGroups;
use crate::request::shared::Shared;
use crate::system::clock::Instant;

/// The pause between two looks at whether the members, or the added Raft groups, have followed.
const AGAIN: Duration = Duration::from_millis(50);
/// The same for a request that waits for the first switch of a state. That takes one entry.
const FORMAT_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long the members have to show that they are running. Their reports travel with heartbeats.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(2);

/// The formats of a cluster before and after its upgrade was finalized. They are equal if there was nothing to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finalized {
    /// The format of log entries before.
    pub from: u32,
    /// The format of log entries from now on.
    pub to: u32,
}

impl Shared {
    /// Whether the state has a format in which this version serves. A new one has not, nor has one that an old release has left.
    pub(crate) fn has_served_format(&self) -> bool {
        self.entry_format().is_ok_and(|format| format >= UseFormat::OLDEST_SERVED)
    }

    /// Refuses a request that needs a newer format than the cluster uses: applying it would raise the format. Each node does so before
    /// it forwards a call, because an older leader would drop what it does not know, and carry out the rest.
    ///
    /// Every request first waits, up to the `deadline`, until the state has a format that is served. So no other code has to ask
    /// whether the cluster has a feature of that format.
    pub(crate) async fn check_format(self: &Arc<Self>, format: u32, deadline: Instant) -> Result<(), CallError> {
        if self.entry_format()? >= format.max(UseFormat::OLDEST_SERVED) {
            return Ok(());
        }
        // Boxed, because it is rare and would make the future of every call larger.
        Box::pin(self.wait_for_format(format, deadline)).await
    }

    async fn wait_for_format(self: &Arc<Self>, needs: u32, deadline: Instant) -> Result<(), CallError> {
        while !self.has_served_format() {
            self.ensure_serving()?;
            if self.is_cut_off() || self.config.clock.now() >= deadline {
                return Err(CallError::Unavailable(Unavailable::NoQuorum));
            }
            sleep(FORMAT_POLL_INTERVAL).await;
        }
        if self.entry_format()? >= needs {
            return Ok(());
        }
        match self.newest_entry_format().await? {
            uses if uses >= needs => Ok(()),
            uses => Err(CallError::Unavailable(Unavailable::NotFinalized { needs, uses })),
        }
    }

    /// The format of the cluster, as far as this node has applied the log.
    pub(crate) fn entry_format(&self) -> Result<u32, CallError> {
        self.state.clock().map(|clock| clock.entry_format).map_err(|fault| self.fault(&fault))
    }

    /// The format of the cluster, even if this node is behind.
    async fn newest_entry_format(self: &Arc<Self>) -> Result<u32, CallError> {
        self.query(Query::Clock, Freshness::Linearizable).await?;
        self.entry_format()
    }

    /// The format that the leader proposes by itself, if any, while the state has the format `current`.
    pub(crate) fn due_format(&self, current: u32) -> Result<Option<UseFormat>, Fault> {
        let format = if self.peers.group() != GroupId::FIRST {
            // The first group runs before any other starts.
            self.peering.node().map_or(Ok(current), |first| first.state.clock().map(|clock| clock.entry_format))?
        } else if self.config.auto_finalize_upgrade && self.upgrade_obstacle().is_none() {
            self.peers.common_format().unwrap_or(current)
        } else {
            current
        };
        Ok((format > current).then_some(UseFormat { format }))
    }

    /// Waits until each member has reported that it has applied the entry at `index`.
    async fn until_all_have_applied(&self, index: u64) -> Result<(), ChangeError> {
        let deadline = self.config.clock.now() + CONFIRMED_WITHIN;
        loop {
            let members = self.peers.members();
            let lacks = |node: u64| self.peers.program(node).is_none_or(|(_, applied)| applied < index);
            let Some((node, member)) = members.nodes.iter().find(|(node, _)| lacks(**node)) else { return Ok(()) };
            if self.config.clock.now() >= deadline {
                let name = &member.name;
                let why =
                    format!("expected every member to apply a new entry, but node {node} ({name}) is down or behind");
                return Err(ChangeError::Precondition(why));
            }
            sleep(AGAIN).await;
        }
    }

    /// Why the cluster must not switch to this node's newest format now. `None`: it may.
    fn upgrade_obstacle(&self) -> Option<String> {
        obstacle(&self.cluster().members)
    }
}

/// A member that is down may be in the middle of a rollback, so what it last reported proves nothing.
fn obstacle(members: &[MemberView]) -> Option<String> {
    let objection = |view: &MemberView| {
        let why = match view.program {
            _ if !view.alive => "is down".to_owned(),
            Some(program) if !program.is_older() => return None,
            Some(program) => format!("runs {program}"),
            None => "has not reported its version".to_owned(),
        };
        Some(format!("node {} ({}) {why}", view.node, view.member.name))
    };
    let objections: Vec<String> = members.iter().filter_map(objection).collect();
    (!objections.is_empty()).then(|| {
        format!("expected every member to be alive and to run {}, but {}", Program::THIS, objections.join(", and "))
    })
}

impl RaftGroups {
    /// Switches the first group to the newest format, and waits until the others have followed.
    pub(crate) async fn finalize_upgrade(&self, timeout: Duration) -> Result<Finalized, ChangeError> {
        let (first, newest) = (&self.first, UseFormat::newest());
        let deadline = first.config.clock.now() + timeout;
        let no_leader = |error: CallError| ChangeError::NoLeader(error.to_string());
        let from = first.newest_entry_format().await.map_err(no_leader)?;
        if from < newest.format {
            let propose = async |command| {
                let timeout = deadline.saturating_duration_since(first.config.clock.now());
                first.call(Call { command, id: None, repeat: false, timeout, audit: None, fences: Vec::new() }).await
            };
            let check = || first.upgrade_obstacle().map_or(Ok(()), |obstacle| Err(ChangeError::Precondition(obstacle)));
            check()?;
            // A member counts as alive for seconds after it has stopped. One that applies a new entry is running.
            let probe = propose(Command::RecordChange(RecordChange {})).await.map_err(no_leader)?;
            first.until_all_have_applied(probe.reply.index).await?;
            check()?;
            propose(Command::UseFormat(newest)).await.map_err(|error| ChangeError::Unknown(error.to_string()))?;
        }
        let followed = async {
            while self.statuses().iter().any(|status| status.entry_format < Some(newest.format)) {
                sleep(AGAIN).await;
            }
        };
        // The upgrade is final by now. A group without a leader follows once it has one.
        let _ = timeout_at(deadline, followed).await;
        Ok(Finalized { from, to: newest.format })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::members::Member;

    fn member(node: u64, alive: bool, program: Option<Program>) -> MemberView {
        let member = Member { name: format!("rail-{node}"), ..Member::default() };
        MemberView {
            node,
            member,
            voter: true,
            alive,
            matched_index: None,
            applied_index: None,
            disk_low: false,
            program,
        }
    }

    #[test]
    fn each_member_that_is_old_or_down_or_unheard_is_named() {
        let previous = ticketrail_proto::raft::Version { major: 0, minor: 4, patch: 0 };
        let (new, old) = (Some(Program::THIS), Some(Program::from_wire(Some(previous), UseFormat::OLDEST_SERVED)));
        assert_eq!(obstacle(&[member(1, true, new), member(2, true, new)]), None);
        let members = [member(1, true, new), member(2, true, old), member(3, false, new), member(4, true, None)];
        let why = obstacle(&members).expect("an obstacle");
        let named = "but node 2 (rail-2) runs 0.4.0, and node 3 (rail-3) is down, and node 4 (rail-4) has not reported its version";
        assert!(why.ends_with(named), "{why}");
    }
}
