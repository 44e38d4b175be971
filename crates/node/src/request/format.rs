//! Requests and the format of the cluster: refuses those that need a newer one, and decides when it rises (ADR 0057).

use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::command::{Receive, RecordChange, UseFormat};
use ticketrail_core::{Command, Fault, Feature, GroupId, Query};
use tokio::time::{sleep, timeout_at};

use crate::call::{Call, CallError, Freshness, Unavailable};
use crate::membership::ChangeError;
use crate::peer::members::MemberView;
use crate::peer::program::Program;
use crate::request::raft_groups::RaftGroups;
use crate::request::shared::Shared;

/// The pause between two looks at whether the members, or the added Raft groups, have followed.
const AGAIN: Duration = Duration::from_millis(50);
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
    /// Refuses a request that needs a newer format than the cluster uses: applying it would raise the format. Each node does so before
    /// it forwards a call, because an older leader would drop what it does not know, and carry out the rest.
    pub(crate) async fn check_format(self: &Arc<Self>, format: u32) -> Result<(), CallError> {
        // A cluster takes the formats up to `FIRST_KEPT` by itself, and a request may be ahead of that.
        let is_due = || format <= UseFormat::FIRST_KEPT && self.peers.common_format() >= Some(format);
        if !Feature::FormatSwitch.is_in(format) || is_due() || self.entry_format()? >= format {
            return Ok(());
        }
        if format <= UseFormat::FIRST_KEPT {
            return Err(CallError::Unavailable(Unavailable::OlderVersion));
        }
        // Boxed, because it is rare and would make the future of every call larger.
        match Box::pin(self.newest_entry_format()).await? {
            uses if uses >= format => Ok(()),
            uses if uses < UseFormat::FIRST_KEPT => Err(CallError::Unavailable(Unavailable::OlderVersion)),
            uses => Err(CallError::Unavailable(Unavailable::NotFinalized { needs: format, uses })),
        }
    }

    /// Drops the progress, the stack traces and `overdue` from settlements until the cluster's format can hold them. SDKs add those by
    /// themselves, so a refusal would keep workers from settling in the middle of an upgrade.
    pub(crate) fn drop_unknown_reports(&self, command: &mut Command) -> Result<(), CallError> {
        let Command::Commit(commit) = command else { return Ok(()) };
        if commit.has_reports() && !Feature::Reports.is_in(self.entry_format()?) {
            commit.drop_reports();
        }
        if commit.says_overdue() && !Feature::OverdueWork.is_in(self.entry_format()?) {
            commit.drop_overdue();
        }
        Ok(())
    }

    /// Drops `later_steps_first` and `answers_checks` from a receive, for the same reason.
    pub(crate) fn drop_unknown_order(&self, receive: &mut Receive) -> Result<(), CallError> {
        receive.later_steps_first = receive.later_steps_first && Feature::LaterStepsFirst.is_in(self.entry_format()?);
        receive.answers_checks = receive.answers_checks && Feature::StepChecks.is_in(self.entry_format()?);
        Ok(())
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
        let Some(common) = self.peers.common_format() else { return Ok(None) };
        let wanted = if self.peers.group() != GroupId::FIRST {
            // The first group runs before any other starts.
            self.peering.node().map_or(Ok(current), |first| first.state.clock().map(|clock| clock.entry_format))?
        } else if current < UseFormat::FIRST_KEPT
            || (self.config.auto_finalize_upgrade && self.upgrade_obstacle().is_none())
        {
            common
        } else {
            current
        };
        let format = wanted.min(common);
        Ok((format > current && Feature::FormatSwitch.is_in(format)).then_some(UseFormat { format }))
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
            Some(program) if program.entry_format >= Program::THIS.entry_format => return None,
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
        let (new, old) = (Some(Program::THIS), Some(Program::from_wire(None, UseFormat::FIRST_KEPT)));
        assert_eq!(obstacle(&[member(1, true, new), member(2, true, new)]), None);
        let members = [member(1, true, new), member(2, true, old), member(3, false, new), member(4, true, None)];
        let why = obstacle(&members).expect("an obstacle");
        let named = "but node 2 (rail-2) runs 0.1.0, and node 3 (rail-3) is down, and node 4 (rail-4) has not reported its version";
        assert!(why.ends_with(named), "{why}");
    }
}
