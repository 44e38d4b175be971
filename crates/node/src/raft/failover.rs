//! Replaces a leader whose process has ended, without waiting for the election timeout (ADR 0062).
//!
//! A follower takes its leader to be down if the leader's stream of entries has ended, its port refuses connections, and it has
//! been silent for half a heartbeat interval. Once a quorum of the voters say so, the one with the longest log starts an election
//! that overrides the leader's lease, as after a handover. In every other case the timeouts apply.
//!
//! An idle leader opens a stream only with its next entry. Until then, a missed heartbeat stands for the end of the stream.
//!
//! No lease is ended on one follower's word: openraft would not renew it for the rest of the term.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::TransferLeaderRequest;
use openraft::{AsyncRuntime, Raft, ServerState};
use parking_lot::Mutex;
use ticketrail_proto::raft as pb;
use ticketrail_proto::raft::raft_service_client::RaftServiceClient;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout, timeout_at};

use super::leader_id::LeaderId;
use super::log::LogStorage;
use super::state_machine::StateMachine;
use super::types::{LogId, Types, Vote};
use super::wire;
use crate::peer::connections::{PeerChannel, Peers, is_refused};
use crate::peer::members::is_quorum;
use crate::system::clock::Instant;

/// How often a follower asks again while it is not sure.
const PROBE_EVERY: Duration = Duration::from_millis(5);

type GroupRaft<R> = Raft<Types<R>, StateMachine<R>>;

/// What one Raft group on this node knows of its leader's connections.
pub(crate) struct Failover {
    peers: Arc<Peers>,
    log: LogStorage,
    heartbeat: Duration,
    /// After so long the election timeout takes over.
    longest: Duration,
    may_campaign: AtomicBool,
    /// Counts the entries and heartbeats that have arrived.
    heard: AtomicU64,
    /// Counts the streams of entries that were opened.
    streams: AtomicU64,
    /// The number of the newest stream that has ended.
    closed: AtomicU64,
    ended: watch::Sender<Option<Ended>>,
    /// The end of a stream whose leader is down.
    down: Mutex<Option<Ended>>,
    /// Notified when this node leads, and a stream to a follower has broken.
    broken: Notify,
}

/// The end of a leader's newest stream, or a heartbeat while there is none.
#[derive(Debug, Clone, Copy)]
struct Ended {
    vote: Vote,
    is_heartbeat: bool,
    /// When to ask about the leader, if nothing has arrived by then.
    probe_at: Instant,
    /// From when the leader counts as silent.
    silent_at: Instant,
    /// The count of arrivals then.
    heard: u64,
}

/// An open stream from a leader. Dropping it reports its end.
pub(crate) struct OpenStream {
    failover: Arc<Failover>,
    vote: Vote,
    number: u64,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        let Self { failover, vote, number } = self;
        failover.closed.fetch_max(*number, Ordering::SeqCst);
        if failover.streams.load(Ordering::SeqCst) == *number {
            let (probe_at, heard) = (failover.peers.now(), failover.heard.load(Ordering::SeqCst));
            let silent_at = probe_at + failover.heartbeat / 2;
            failover.ended.send_replace(Some(Ended { vote: *vote, is_heartbeat: false, probe_at, silent_at, heard }));
        }
    }
}

/// What a probe has found out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Probed {
    Answered(Report),
    /// Nothing listens at the node's address.
    Refused,
    /// No answer in time, a broken connection, or a version that does not know the question.
    Unknown,
}

/// What a node says of the leader, and of itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Report {
    down: bool,
    last: Option<LogId>,
    may_campaign: bool,
}

/// What a follower does after a round of probes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Campaign,
    AskAgain,
    GiveUp,
}

impl Failover {
    pub(crate) fn new(peers: Arc<Peers>, log: LogStorage, heartbeat: Duration, longest: Duration) -> Self {
        Self {
            peers,
            log,
            heartbeat,
            longest,
            may_campaign: AtomicBool::new(false),
            heard: AtomicU64::new(0),
            streams: AtomicU64::new(0),
            closed: AtomicU64::new(0),
            ended: watch::Sender::new(None),
            down: Mutex::new(None),
            broken: Notify::new(),
        }
    }

    /// Allows or forbids this node to start elections.
    pub(crate) fn allow_elections(&self, allowed: bool) {
        self.may_campaign.store(allowed, Ordering::SeqCst);
    }

    /// Records that entries or a heartbeat have arrived from the leader with `vote`.
    pub(crate) fn heard(&self, vote: Vote) {
        let heard = self.heard.fetch_add(1, Ordering::SeqCst) + 1;
        if self.closed.load(Ordering::SeqCst) == self.streams.load(Ordering::SeqCst) {
            // The probes begin before the next heartbeat is due, so that they meet any proxy that refuses it.
            let now = self.peers.now();
            let (probe_at, silent_at) = (now + self.heartbeat * 7 / 8, now + self.heartbeat * 3 / 2);
            self.ended.send_replace(Some(Ended { vote, is_heartbeat: true, probe_at, silent_at, heard }));
        }
    }

    /// Records that the leader with `vote` has opened a stream of entries.
    pub(crate) fn opened(self: &Arc<Self>, vote: Vote) -> OpenStream {
        OpenStream { failover: self.clone(), vote, number: self.streams.fetch_add(1, Ordering::SeqCst) + 1 }
    }

    /// Records that this leader's stream to a follower has broken.
    pub(crate) fn stream_broke(&self) {
        self.broken.notify_one();
    }

    /// Answers the probe of node `from`.
    pub(crate) fn answer<R: AsyncRuntime>(
        &self,
        raft: &GroupRaft<R>,
        from: u64,
        leader: LeaderId,
    ) -> pb::ProbeLeaderResponse {
        let Report { down, last, may_campaign } = self.report(raft, leader);
        pb::ProbeLeaderResponse {
            header: self.peers.header(from),
            down,
            last: last.as_ref().map(wire::log_id),
            may_campaign,
        }
    }

    fn report<R: AsyncRuntime>(&self, raft: &GroupRaft<R>, leader: LeaderId) -> Report {
        let down = if leader.node_id == self.peers.me() {
            let metrics = raft.server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.state != ServerState::Leader || metrics.vote.leader_id != leader
        } else {
            let down = *self.down.lock();
            down.is_some_and(|ended| ended.vote.leader_id == leader && self.is_last_word(raft, ended))
        };
        Report { down, last: self.log.last(), may_campaign: self.may_campaign.load(Ordering::SeqCst) }
    }

    /// Whether this node still follows that leader, and has heard nothing since the stream ended.
    fn is_last_word<R: AsyncRuntime>(&self, raft: &GroupRaft<R>, ended: Ended) -> bool {
        self.heard.load(Ordering::SeqCst) == ended.heard && raft.server_metrics().borrow_watched().vote == ended.vote
    }

    /// Runs until it is dropped.
    pub(crate) async fn run<R: AsyncRuntime>(&self, raft: &GroupRaft<R>) {
        let follow = async {
            let mut ends = self.ended.subscribe();
            while ends.changed().await.is_ok() {
                let ended = *ends.borrow_and_update();
                let Some(ended) = ended else { continue };
                if timeout_at(ended.probe_at, ends.changed()).await.is_ok() {
                    ends.mark_changed();
                } else {
                    let _ = timeout(self.longest, self.investigate(raft, ended)).await;
                    *self.down.lock() = None;
                }
            }
        };
        // An idle leader would be silent until its next heartbeat, which is longer than its followers wait.
        let lead = async {
            loop {
                self.broken.notified().await;
                // The connection for heartbeats may have broken too, and must notice that first.
                sleep(self.heartbeat / 16).await;
                // This fails only when openraft has stopped, and the watcher reports that.
                let _ = raft.trigger().heartbeat().await;
            }
        };
        futures::future::join(follow, lead).await;
    }

    /// Finds out whether the leader is down, and starts an election if that falls to this node.
    async fn investigate<R: AsyncRuntime>(&self, raft: &GroupRaft<R>, ended: Ended) {
        let (me, leader) = (self.peers.me(), ended.vote.leader_id);
        while self.is_last_word(raft, ended) && self.peers.members().is_voter(me) {
            // Only the newest probe counts: a proxy may be back.
            let is_gone = match self.probe(leader.node_id, leader).await {
                Probed::Answered(Report { down: false, .. }) if !ended.is_heartbeat => return,
                Probed::Answered(Report { down, .. }) => down,
                Probed::Refused => true,
                Probed::Unknown => false,
            };
            let is_silent = self.peers.now() >= ended.silent_at;
            *self.down.lock() = (is_gone && is_silent).then_some(ended);
            let members = self.peers.members();
            let others = members.nodes.keys().filter(|id| ![me, leader.node_id].contains(id) && members.is_voter(**id));
            let probed = join_all(others.map(async |id| (*id, self.probe(*id, leader).await))).await;
            match next_step(&members.voters, (me, self.report(raft, leader)), &probed.into_iter().collect()) {
                Step::AskAgain => sleep(PROBE_EVERY).await,
                Step::GiveUp => return,
                Step::Campaign => {
                    tracing::info!(
                        leader = leader.node_id,
                        term = leader.term,
                        "the leader is down: starting an election"
                    );
                    // openraft ignores this if its vote has changed meanwhile.
                    let _ = raft.handle_transfer_leader(TransferLeaderRequest::new(ended.vote, me, None)).await;
                    return;
                }
            }
        }
    }

    async fn probe(&self, node: u64, leader: LeaderId) -> Probed {
        let Some(channel) = self.peers.channel(node, PeerChannel::Control) else { return Probed::Unknown };
        let request = pb::ProbeLeaderRequest { header: self.peers.header(node), leader: Some(wire::leader(leader)) };
        match timeout(self.heartbeat, RaftServiceClient::new(channel).probe_leader(request)).await {
            Ok(Ok(response)) => {
                let pb::ProbeLeaderResponse { down, last, may_campaign, .. } = response.into_inner();
                wire::optional(last)
                    .map_or(Probed::Unknown, |last| Probed::Answered(Report { down, last, may_campaign }))
            }
            Ok(Err(status)) if is_refused(&status) => Probed::Refused,
            Ok(Err(_)) | Err(_) => Probed::Unknown,
        }
    }
}

/// Decides from this node's own report, and from the probes of the voters other than the leader.
fn next_step(voters: &[BTreeSet<u64>], (me, own): (u64, Report), others: &BTreeMap<u64, Probed>) -> Step {
    let is_quorum_with =
        |counts: &dyn Fn(&Probed) -> bool| is_quorum(voters, |id| id == me || others.get(&id).is_some_and(counts));
    // If the others refuse too, the fault may lie with proxies, which need not all be back at the same moment.
    if !is_quorum_with(&|probed| *probed != Probed::Refused) {
        return Step::GiveUp;
    }
    // All voters rank each other alike, so only one of them campaigns.
    let is_better = |(id, probed): (&u64, &Probed)| matches!(probed, Probed::Answered(other) if other.may_campaign && (other.last, *id) > (own.last, me));
    let would_vote =
        |probed: &Probed| matches!(probed, Probed::Answered(other) if other.down && other.last <= own.last);
    if own.down && own.may_campaign && !others.iter().any(is_better) && is_quorum_with(&would_vote) {
        Step::Campaign
    } else {
        Step::AskAgain
    }
}

#[cfg(test)]
mod tests {
    use super::super::leader_id::Elected;
    use super::*;

    /// The report of a voter that takes the leader, node 1, to be down.
    fn down(index: u64) -> Report {
        Report { down: true, last: Some(LogId::new(Elected { term: 1, node_id: 1 }, index)), may_campaign: true }
    }

    /// The nodes that campaign. Reports are those of node 2 and up.
    fn candidates(voters: &[&[u64]], reports: &[Report]) -> Vec<u64> {
        let voters: Vec<_> = voters.iter().map(|set| set.iter().copied().collect()).collect();
        let all = || (2..).zip(reports.iter().copied());
        let campaigns = |(me, own): &(u64, Report)| {
            let others = all().filter(|(id, _)| id != me).map(|(id, report)| (id, Probed::Answered(report)));
            next_step(&voters, (*me, *own), &others.collect()) == Step::Campaign
        };
        all().filter(campaigns).map(|(id, _)| id).collect()
    }

    const THREE: &[&[u64]] = &[&[1, 2, 3]];
    const NOBODY: [u64; 0] = [];

    #[test]
    fn only_the_voter_with_the_longest_log_campaigns() {
        assert_eq!(candidates(THREE, &[down(8), down(7)]), [2]);
        assert_eq!(candidates(THREE, &[down(7), down(7)]), [3]);
        assert_eq!(candidates(&[&[1, 2, 3, 4, 5]], &[down(7), down(9), down(9), down(8)]), [4]);
    }

    #[test]
    fn one_follower_deposes_nobody() {
        let hears = Report { down: false, ..down(7) };
        assert_eq!(candidates(THREE, &[down(9), hears]), NOBODY);
        assert_eq!(candidates(&[&[1, 2, 3, 4, 5]], &[down(9), down(9), hears, hears]), NOBODY);
        // While the voters change, it takes a majority of both sets.
        assert_eq!(candidates(&[&[1, 2, 3], &[1, 2, 4]], &[down(9), down(7), hears]), NOBODY);
        assert_eq!(candidates(&[&[1, 2, 3], &[1, 2, 4]], &[down(9), down(7), down(7)]), [2]);
    }

    #[test]
    fn a_voter_that_may_not_lead_still_votes_for_a_log_as_long_as_its_own() {
        let yields = |index| Report { may_campaign: false, ..down(index) };
        assert_eq!(candidates(THREE, &[down(7), yields(7)]), [2]);
        assert_eq!(candidates(THREE, &[down(7), yields(8)]), NOBODY);
    }

    #[test]
    fn a_follower_gives_up_if_the_others_refuse_too() {
        let step = |probed| next_step(&[[1, 2, 3].into()], (2, down(7)), &[(3, probed)].into());
        assert_eq!([step(Probed::Refused), step(Probed::Unknown)], [Step::GiveUp, Step::AskAgain]);
    }
}
