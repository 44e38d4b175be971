//! The leader's task that keeps the membership in order. It adds new nodes, gives them votes once they have caught up, and
//! finishes changes that an earlier leader began. It hands leadership over when this node should not lead.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ticketrail_storage::metadata::Recovery;
use tokio::time::timeout;

use super::change::transfer_to;
use super::requests::MembershipRequest;
use super::{Peering, RunningNode};
use crate::peer::failure_detector::SILENCE;
use crate::peer::members::{ClusterView, Member, MemberView, Members};
use crate::raft::consensus::{MembershipChange, MembershipChangeError};
use crate::system::clock::Instant;

/// How often it checks.
pub(super) const EVERY: Duration = Duration::from_millis(200);
/// A member counts as caught up if it is at most this many entries behind.
pub(super) const CAUGHT_UP: u64 = 64;
/// A member that has applied all but so many entries can take over. It applies them in less than a second, and its last report may be
/// as old as a heartbeat.
const UNAPPLIED: u64 = 4_096;

/// A leader hands over if an entry takes this long to be committed although the others are alive: its network link may be
/// slow. With the election after that, writes work again within 10 s.
const STALLED: Duration = Duration::from_secs(4);
/// It does so no more often than this. If every link and disk is slow, another leader is no better.
const STALLED_AGAIN: Duration = Duration::from_secs(60);
/// If a check is this late, the process itself was paused, and what it sees is outdated.
const LATE: Duration = Duration::from_secs(1);

/// How long a node with a wrong wall clock stays out of elections. After that it campaigns all the same, and hands over to
/// any node that can lead: it may be the only one that can be elected.
const YIELDS: Duration = Duration::from_secs(3);

/// Runs until it is dropped.
pub(crate) async fn run(peering: Peering) {
    let Ok(node) = peering.node() else { return };
    let (started, mut may_campaign) = (node.clock_now(), true);
    let mut stall = Stall::new(started);
    loop {
        let off = node.peers.wall_is_off();
        let yields = yields(node, started);
        if *node.cleared.borrow() && may_campaign == yields {
            may_campaign = !yields;
            node.membership.allow_elections(may_campaign);
            if yields {
                tracing::warn!(off_ms = node.peers.wall_ahead_ms(), "the wall clock is off: this node should not lead");
            }
        }
        let log = node.leads().then(|| (node.membership.committed_index(), node.membership.last_log_index()));
        let stalled = stall.look(node.clock_now(), log);
        if node.leads() {
            let mine = node.raft_status.borrow().leader.unwrap_or(0);
            if off || node.peers.disk_low(mine) {
                hand_over(node).await;
            } else if stalled && let Some(to) = without_me(node) {
                tracing::warn!(to, "entries take too long to be committed: stepping down as leader");
                stall.yielded(node.clock_now());
                transfer_to(node, to).await;
            }
            if let Some(change) = next_change(node, (mine, peering.member())) {
                apply(node, change).await;
                continue;
            }
        } else {
            node.requests.clear();
        }
        // The pause ends early when a node asks to join.
        let _ = timeout(EVERY, node.requests.come()).await;
    }
}

/// Notices that entries take too long to be committed.
#[derive(Debug)]
struct Stall {
    /// The entry that it waits for. It was the last one in the log at `since`.
    entry: Option<u64>,
    since: Instant,
    looked: Instant,
    yielded: Option<Instant>,
}

impl Stall {
    fn new(now: Instant) -> Self {
        Self { entry: None, since: now, looked: now, yielded: None }
    }

    /// Whether this leader should hand over. `log` has the committed index and the last index. `None`: this node does not
    /// lead.
    fn look(&mut self, now: Instant, log: Option<(Option<u64>, Option<u64>)>) -> bool {
        let late = now.saturating_duration_since(self.looked) > LATE;
        self.looked = now;
        let (committed, last) = log.unwrap_or_default();
        if late || log.is_none() || committed >= self.entry {
            self.since = now;
            self.entry = last;
        }
        let again = self.yielded.is_none_or(|at| now.saturating_duration_since(at) > STALLED_AGAIN);
        again && now.saturating_duration_since(self.since) > STALLED
    }

    fn yielded(&mut self, now: Instant) {
        self.yielded = Some(now);
    }
}

/// Whether this node stays out of elections now, because its wall clock is wrong.
pub(super) fn yields(node: &RunningNode, started: Instant) -> bool {
    let led_at = if node.leads() { node.clock_now() } else { node.peers.led_at().unwrap_or(started) };
    node.peers.wall_is_off() && is_yielding(led_at, node.clock_now())
}

/// Whether a node with a wrong wall clock stays out of elections, if there was last a leader at `led_at`.
fn is_yielding(led_at: Instant, now: Instant) -> bool {
    now.saturating_duration_since(led_at) <= YIELDS
}

pub(super) async fn apply(node: &RunningNode, change: MembershipChange) {
    tracing::info!(?change, "changing the membership");
    match node.membership.change(change.clone()).await {
        Ok(()) => {}
        Err(error @ (MembershipChangeError::NotLeader | MembershipChangeError::Unknown)) => {
            tracing::warn!(?change, %error, "the membership was not changed");
            pause(node).await;
        }
        Err(MembershipChangeError::Refused(error)) => {
            tracing::warn!(?change, error, "the membership was not changed");
            pause(node).await;
        }
    }
}

/// Waits before the next attempt. A leader that is handing over is refused every change, and this task would keep a
/// processor busy.
async fn pause(node: &RunningNode) {
    let _ = timeout(EVERY, node.requests.come()).await;
}

/// Hands leadership to the voter that is best suited, if there is one.
async fn hand_over(node: &RunningNode) {
    if let Some(to) = successor(node) {
        tracing::info!(to, "handing over leadership");
        transfer_to(node, to).await;
    }
}

/// The next change to make.
fn next_change(node: &RunningNode, (mine, me): (u64, &Member)) -> Option<MembershipChange> {
    let members = node.members.borrow().clone();
    if !node.membership.membership_is_committed() {
        return None;
    }
    if let [_, wanted] = members.voters.as_slice() {
        // An earlier leader began this change of voters.
        return Some(MembershipChange::Voters(wanted.clone()));
    }
    if members.nodes.get(&mine).is_some_and(|known| known != me) {
        // The leader itself has a new address, or has got its name.
        return Some(MembershipChange::Set(mine, me.clone()));
    }
    let requests = node.requests.open(&members, node.clock_now());
    requests
        .iter()
        .find_map(|(id, request)| step_towards(node, &members, *id, request))
        .or_else(|| leftover(node, &members))
}

/// The next change for one node: add it, record its new address, or give it a vote.
fn step_towards(
    node: &RunningNode,
    members: &Arc<Members>,
    id: u64,
    request: &MembershipRequest,
) -> Option<MembershipChange> {
    if let Some(known) = members.nodes.get(&id)
        && known.peer_address != request.member.peer_address
        && !node.peers.addresses.is_found_at(id, &request.member.peer_address)
    {
        // The member says that it has moved, but does not answer at the new address yet.
        return None;
    }
    if members.nodes.get(&id) != Some(&request.member) {
        return Some(MembershipChange::Set(id, request.member.clone()));
    }
    if members.is_voter(id) || !request.wants_vote || !is_caught_up(node, id) {
        return None;
    }
    let voters = members.voters.last()?;
    let namesakes: BTreeSet<u64> = voters
        .iter()
        .copied()
        .filter(|voter| *voter != id && has_name(members, *voter, &request.member.name))
        .collect();
    if namesakes.iter().any(|voter| is_alive(node, *voter)) {
        tracing::warn!(
            node = id,
            name = request.member.name,
            "another node of this name is alive: no vote for this one"
        );
        return None;
    }
    Some(MembershipChange::Voters(
        voters.iter().copied().filter(|voter| !namesakes.contains(voter)).chain([id]).collect(),
    ))
}

fn has_name(members: &Members, id: u64, name: &str) -> bool {
    members.nodes.get(&id).is_some_and(|member| member.name == name)
}

/// Members to remove because a newer member of the same name has replaced them. They have no vote and are not alive. A
/// member that has the same name as an older one stays: it is about to replace that one. A member that still sends requests
/// stays too, because it would be added again.
fn leftover(node: &RunningNode, members: &Members) -> Option<MembershipChange> {
    let replaced = |id: &u64| {
        let name = members.nodes.get(id).map(|member| &member.name);
        !members.is_voter(*id)
            && !is_alive(node, *id)
            && !node.requests.is_said_by(*id, node.clock_now())
            && members
                .nodes
                .iter()
                .any(|(other, member)| other > id && members.is_voter(*other) && Some(&member.name) == name)
    };
    let gone: BTreeSet<u64> = members.nodes.keys().copied().filter(replaced).collect();
    (!gone.is_empty()).then_some(MembershipChange::Remove(gone))
}

/// Whether a member was heard recently. This node itself always is.
pub(super) fn is_alive(node: &RunningNode, id: u64) -> bool {
    let now = node.clock_now();
    node.peers.heard_at(id).is_some_and(|heard| now.saturating_duration_since(heard) <= SILENCE)
}

/// Whether a member has nearly all of the leader's log on its disk.
pub(super) fn is_caught_up(node: &RunningNode, id: u64) -> bool {
    let last = node.membership.last_log_index().unwrap_or(0);
    let replicated = node.membership.replicated();
    replicated.get(&id).copied().flatten().is_some_and(|matched| matched + CAUGHT_UP >= last)
}

/// Whether a member has applied nearly all that this node has. A leader can serve no client before it has applied its log.
pub(super) fn has_applied(node: &RunningNode, id: u64) -> bool {
    let mine = node.peers.applied_index(node.peers.me()).unwrap_or(0);
    node.peers.applied_index(id).is_none_or(|applied| applied + UNAPPLIED >= mine)
}

/// The voter that should take over. It is alive, caught up, and has free disk space.
pub(super) fn successor(node: &RunningNode) -> Option<u64> {
    candidates(node).into_iter().rfind(|id| is_caught_up(node, *id))
}

/// The voter that should take over, if the others can elect it without this node's vote.
fn without_me(node: &RunningNode) -> Option<u64> {
    let candidates = candidates(node);
    let members = node.members.borrow();
    let [voters] = members.voters.as_slice() else { return None };
    candidates.last().copied().filter(|_| candidates.len() > voters.len() / 2)
}

/// The other voters that are alive and have free disk space. Those with more of the log come later, and last those that have also
/// applied it.
fn candidates(node: &RunningNode) -> Vec<u64> {
    let members = node.members.borrow().clone();
    let mine = node.raft_status.borrow().leader;
    let replicated = node.membership.replicated();
    let fit = |id: &u64| Some(*id) != mine && members.is_voter(*id) && is_alive(node, *id) && !node.peers.disk_low(*id);
    let mut fit: Vec<u64> = members.nodes.keys().copied().filter(fit).collect();
    fit.sort_by_key(|id| (has_applied(node, *id), replicated.get(id).copied().flatten(), *id));
    fit
}

impl RunningNode {
    /// The cluster as this node sees it. `mine` is its id, and `leader` the node that it believes to lead.
    pub(crate) fn view(&self, mine: u64, leader: Option<u64>, recovery: Option<Recovery>) -> ClusterView {
        let members = self.members.borrow().clone();
        let replicated = self.membership.replicated();
        // A follower hears only the leader, and believes what that says of the others. A new leader gives the others time to speak.
        let alive = |node: u64| match leader {
            Some(leader) => !self.peers.is_lost_for(leader, node),
            None => is_alive(self, node),
        };
        let seen = members.nodes.iter().map(|(node, member)| MemberView {
            node: *node,
            member: member.clone(),
            voter: members.is_voter(*node),
            alive: *node == mine || Some(*node) == leader || alive(*node),
            matched_index: replicated.get(node).copied().flatten(),
            applied_index: self.peers.applied_index(*node),
            disk_low: self.peers.disk_low(*node),
            program: self.peers.program(*node).map(|(program, _)| program),
        });
        ClusterView {
            leader,
            term: self.raft_status.borrow().term,
            members: seen.collect(),
            changing: members.voters.len() > 1 || !self.membership.membership_is_committed(),
            recovery,
            raft_groups: Vec::new(),
        }
    }

    pub(super) fn clock_now(&self) -> Instant {
        self.peers.now()
    }

    /// Before a shutdown: hands leadership over if this node leads and another voter can take over. Waits until that voter
    /// leads.
    pub(crate) async fn step_aside(&self) {
        if self.leads()
            && let Some(to) = successor(self)
        {
            tracing::info!(to, "handing over leadership");
            if !transfer_to(self, to).await {
                tracing::warn!(to, "leadership was not taken over in time");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_a_bad_clock_campaigns_where_nobody_leads_for_long() {
        let led_at = crate::system::clock::monotonic();
        assert!(is_yielding(led_at, led_at) && is_yielding(led_at, led_at + YIELDS));
        // The founder's clock may be wrong while no other node has a log yet. Simulated seed 217 has such a founder.
        assert!(!is_yielding(led_at, led_at + YIELDS + Duration::from_millis(1)));
    }

    const LOOKS: u64 = 20;

    /// Checks every 200 ms for 4 s. `log` gives the committed index and the last index. Returns how many checks said that
    /// the leader should hand over.
    fn looks(stall: &mut Stall, now: &mut Instant, log: impl Fn(u64) -> Option<(Option<u64>, Option<u64>)>) -> usize {
        let mut look = |n: &u64| {
            *now += EVERY;
            stall.look(*now, log(*n))
        };
        (0..LOOKS).filter(|n| look(n)).count()
    }

    #[test]
    fn a_leader_whose_entries_wait_lets_another_one_try_once_a_minute() {
        let mut now = crate::system::clock::monotonic();
        let mut stall = Stall::new(now);
        // Entries are committed, but more and more slowly.
        let slow = |n| Some((Some(7 + n / 7), Some(8 + n)));
        assert_eq!(looks(&mut stall, &mut now, slow), 0, "not for longer than 4 s");
        assert!(looks(&mut stall, &mut now, slow) > 0);
        stall.yielded(now);
        for _ in 0..15 {
            assert_eq!(looks(&mut stall, &mut now, |_| Some((None, Some(100)))), 0, "within a minute");
        }
        assert_eq!(looks(&mut stall, &mut now, |_| Some((None, Some(100)))), 20);
    }

    #[test]
    fn a_leader_with_nothing_to_do_or_that_gets_it_done_goes_on() {
        let mut now = crate::system::clock::monotonic();
        let mut stall = Stall::new(now);
        for round in 0..5 {
            assert_eq!(looks(&mut stall, &mut now, |_| None), 0, "it does not lead");
            assert_eq!(looks(&mut stall, &mut now, |_| Some((Some(round), Some(round)))), 0, "nothing waits");
            let slow = |n| Some((Some(100 * round + n), Some(100 * round + n + 15)));
            assert_eq!(looks(&mut stall, &mut now, slow), 0, "each entry waits for 3 s");
        }
    }

    #[test]
    fn a_process_that_was_stopped_is_not_stalled() {
        let mut now = crate::system::clock::monotonic();
        let mut stall = Stall::new(now);
        let waits = |_| Some((Some(1), Some(2)));
        looks(&mut stall, &mut now, waits);
        now += Duration::from_secs(20);
        assert!(!stall.look(now, waits(0)));
        assert_eq!(looks(&mut stall, &mut now, waits), 0);
        assert!(looks(&mut stall, &mut now, waits) > 0);
    }
}
