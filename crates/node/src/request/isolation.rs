//! Detects that this node is isolated. A leader is isolated when no quorum answers it, and any other node when it has
//! heard of no leader for a while. An isolated node refuses its callers, so that they can try another node.
//!
//! A leader on the wrong side of a partition never hears that another one was elected. Without this check its callers
//! would wait until their own deadlines, and long polls would wait while other clients get the messages.

use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::GroupId;
use tokio::sync::watch;
use tokio::time::{sleep, timeout_at};

use crate::call::caller::Source;
use crate::call::sessions::{Sessions, Slot};
use crate::peer::failure_detector::{self, FailureDetector, SILENCE};
use crate::peer::members::Member;
use crate::raft::consensus::Role;
use crate::request::attempt::until;
use crate::request::shared::Shared;
use crate::system::clock::Instant;

/// The last sign that this node can get anything done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Contact {
    /// Whether this node leads.
    leads: bool,
    /// For a leader: when a quorum last acknowledged it. Otherwise: when this node last heard from a leader.
    at: Option<Instant>,
}

/// Decides from a node's contacts whether it is isolated.
#[derive(Debug)]
struct IsolationDetector {
    election_max: Duration,
    every: Duration,
    /// The last contact. Without one, the time from which to count.
    since: Instant,
    led: bool,
    looked: Instant,
}

impl IsolationDetector {
    fn new(election_max: Duration, every: Duration, now: Instant) -> Self {
        Self { election_max, every, since: now, led: false, looked: now }
    }

    /// Whether the node is isolated.
    fn look(&mut self, now: Instant, contact: Contact) -> bool {
        // After a pause of the whole process, the first contact time is outdated by as long as the pause. That time
        // does not count.
        let late = now.saturating_duration_since(self.looked).saturating_sub(2 * self.every);
        self.looked = now;
        self.since += late;
        if contact.leads && !self.led {
            self.since = now;
        }
        self.led = contact.leads;
        self.since = contact.at.map_or(self.since, |at| self.since.max(at)).min(now);
        // A leader's lease ends after one `election_max`, and another node may lead after two. A node that waits for an
        // election allows for a second round, too.
        let patience = if contact.leads { 2 * self.election_max } else { 4 * self.election_max };
        now.saturating_duration_since(self.since) > patience
    }
}

impl Shared {
    /// Whether this node is isolated: see the top of this file.
    pub(crate) fn is_cut_off(&self) -> bool {
        *self.cut_off.borrow()
    }

    /// Runs `doing` for as long as this node is not isolated. Returns `None` if the node becomes isolated first.
    pub(crate) async fn in_reach<T>(&self, doing: impl Future<Output = T>) -> Option<T> {
        let mut cut_off = self.cut_off.clone();
        tokio::select! {
            biased;
            done = doing => Some(done),
            () = until(&mut cut_off, |cut_off| *cut_off) => None,
        }
    }

    /// Reserves a slot in one of this node's own sessions. Returns `None` if there is none by `deadline`, or if the
    /// node becomes isolated.
    pub(crate) async fn reserve(&self, sessions: &Arc<Sessions>, source: Source, deadline: Instant) -> Option<Slot> {
        self.in_reach(timeout_at(deadline, sessions.reserve())).await?.ok().map(|slot| slot.used_by(source))
    }

    /// Whether this node leads and can commit entries.
    pub(crate) fn commits(&self) -> bool {
        self.leads() && !self.is_cut_off()
    }

    /// Logs which peers were lost, and which are back.
    fn look_at_peers(&self, detector: &mut FailureDetector) {
        let (members, raft_status) = (self.peers.members(), *self.raft_status.borrow());
        let hears_all = matches!(raft_status.role, Role::Leader | Role::Candidate);
        let others = members.nodes.keys().copied().filter(|id| *id != self.config.node_id);
        let peers = others.map(|id| (id, hears_all || raft_status.leader == Some(id), self.peers.heard_at(id)));
        let changes = detector.look(self.config.clock.now(), peers);
        let leads = raft_status.role == Role::Leader;
        self.peers.report_lost(if leads { detector.lost().collect() } else { Vec::new() });
        self.peers.report_programs(leads);
        // One line for each peer is enough.
        for (node, change) in changes.into_iter().filter(|_| self.peers.group() == GroupId::FIRST) {
            let Some(Member { name, peer_address, .. }) = members.nodes.get(&node) else { continue };
            match change {
                failure_detector::PeerEvent::Lost => {
                    tracing::warn!(node, name, peer_address, "lost {name}: no response for {SILENCE:?}");
                }
                failure_detector::PeerEvent::Back(after) => {
                    let after = Duration::from_secs(after.as_secs());
                    tracing::info!(node, name, peer_address, "{name} is back after {after:?}");
                }
            }
        }
    }

    fn contact(&self) -> Contact {
        let leads = self.raft_status.borrow().leading.is_some();
        let ago = |ago: Duration| self.config.clock.now().checked_sub(ago);
        let at = if leads { self.consensus.acknowledged_ago().and_then(ago) } else { self.peers.led_at() };
        Contact { leads, at }
    }
}

/// Checks at every heartbeat interval, and publishes each change, until the node stops.
pub(crate) async fn run(shared: Arc<Shared>, tell: watch::Sender<bool>, mut stop: watch::Receiver<bool>) {
    let every = Duration::from_millis(shared.config.heartbeat_ms);
    let clock = shared.config.clock.clone();
    let mut reach = IsolationDetector::new(Duration::from_millis(shared.config.election_max_ms), every, clock.now());
    let mut detector = FailureDetector::default();
    loop {
        tokio::select! {
            () = sleep(every) => {}
            // The sender lives as long as the node.
            _ = stop.wait_for(|stop| *stop) => return,
        }
        let contact = shared.contact();
        let cut_off = reach.look(clock.now(), contact);
        if tell.send_if_modified(|known| std::mem::replace(known, cut_off) != cut_off) {
            match (cut_off, contact.leads) {
                (true, true) => tracing::warn!("this leader has lost its quorum: refusing calls"),
                (true, false) => tracing::warn!("no contact with a leader: refusing calls"),
                (false, _) => tracing::info!("there is a leader with a quorum again: serving calls"),
            }
        }
        if !shared.commits() {
            shared.workers.miss();
        }
        shared.look_at_peers(&mut detector);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: Duration = Duration::from_millis(800);
    const EVERY: Duration = Duration::from_millis(150);

    /// Checks every 150 ms, for `rounds` rounds. Returns how many of them found the node isolated.
    fn rounds(
        reach: &mut IsolationDetector,
        now: &mut Instant,
        rounds: u32,
        contact: impl Fn(Instant) -> Contact,
    ) -> usize {
        let mut look = || {
            *now += EVERY;
            reach.look(*now, contact(*now))
        };
        (0..rounds).filter(|_| look()).count()
    }

    fn leader(at: Option<Instant>) -> Contact {
        Contact { leads: true, at }
    }

    fn follower(at: Option<Instant>) -> Contact {
        Contact { leads: false, at }
    }

    #[test]
    fn a_leader_that_no_quorum_answers_is_cut_off() {
        let start = Instant::now();
        let (mut now, mut reach) = (start, IsolationDetector::new(MAX, EVERY, start));
        assert_eq!(rounds(&mut reach, &mut now, 100, |now| leader(Some(now))), 0);
        let last = now;
        // 10 x 150 ms are within 1.6 s; 11 are not.
        assert_eq!(rounds(&mut reach, &mut now, 10, |_| leader(Some(last))), 0);
        assert_eq!(rounds(&mut reach, &mut now, 10, |_| leader(Some(last))), 10);
        assert_eq!(rounds(&mut reach, &mut now, 10, |now| leader(Some(now))), 0, "a quorum is back");
    }

    #[test]
    fn a_new_leader_has_time_for_its_first_answer() {
        let start = Instant::now();
        let (mut now, mut reach) = (start, IsolationDetector::new(MAX, EVERY, start));
        rounds(&mut reach, &mut now, 20, |_| follower(None));
        assert_eq!(rounds(&mut reach, &mut now, 11, |_| leader(None)), 0, "1.5 s after it came to lead");
        assert_eq!(rounds(&mut reach, &mut now, 1, |_| leader(None)), 1);
    }

    #[test]
    fn a_node_waits_for_two_elections_and_is_cut_off_then() {
        let start = Instant::now();
        let (mut now, mut reach) = (start, IsolationDetector::new(MAX, EVERY, start));
        assert_eq!(rounds(&mut reach, &mut now, 21, |_| follower(None)), 0, "3150 ms");
        assert_eq!(rounds(&mut reach, &mut now, 1, |_| follower(None)), 1, "3300 ms");
        assert_eq!(rounds(&mut reach, &mut now, 100, |now| follower(Some(now))), 0);
        let last = now;
        assert_eq!(rounds(&mut reach, &mut now, 100, |_| follower(Some(last))), 100 - 21);
    }

    #[test]
    fn a_stopped_process_is_not_cut_off_when_it_goes_on() {
        let start = Instant::now();
        let (mut now, mut reach) = (start, IsolationDetector::new(MAX, EVERY, start));
        rounds(&mut reach, &mut now, 10, |now| leader(Some(now)));
        let last = now;
        now += Duration::from_secs(60);
        assert!(!reach.look(now, leader(Some(last))), "nobody could answer meanwhile");
        assert!(rounds(&mut reach, &mut now, 11, |_| leader(Some(last))) > 0, "but nobody does now");
    }
}
