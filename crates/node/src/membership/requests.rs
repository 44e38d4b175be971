//! What nodes ask of the leader: to join, to be reached at a new address, or to get a vote. The leader keeps a request for
//! as long as the node repeats it, but no longer than until it is fulfilled: a node may lose its disk and be replaced.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::peer::members::{Member, Members};
use crate::system::clock::Instant;

/// A request that was not repeated for this long has expired. A node with a request sends it twice a second.
const SAID: Duration = Duration::from_secs(3);

/// What a node asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MembershipRequest {
    pub(crate) member: Member,
    pub(crate) wants_vote: bool,
}

impl MembershipRequest {
    fn is_fulfilled(&self, id: u64, members: &Members) -> bool {
        members.nodes.get(&id) == Some(&self.member) && (members.is_voter(id) || !self.wants_vote)
    }
}

/// The open requests, by the Raft id of the node that sent them.
#[derive(Default)]
pub(crate) struct MembershipRequests {
    said: Mutex<BTreeMap<u64, (Instant, MembershipRequest)>>,
    came: Notify,
}

impl MembershipRequests {
    /// Records a request of the node `id`, or forgets it if it is fulfilled.
    pub(super) fn record(&self, id: u64, request: MembershipRequest, members: &Members, now: Instant) {
        let mut said = self.said.lock();
        if request.is_fulfilled(id, members) {
            said.remove(&id);
        } else {
            said.insert(id, (now, request));
            drop(said);
            self.came.notify_one();
        }
    }

    /// The requests that are still to be fulfilled, in the order of node ids. Forgets those that are fulfilled or expired,
    /// and those of members that were removed.
    pub(super) fn open(&self, members: &Members, now: Instant) -> Vec<(u64, MembershipRequest)> {
        let mut said = self.said.lock();
        said.retain(|id, (at, request)| {
            !members.was_removed(*id) && !request.is_fulfilled(*id, members) && counts(*at, now)
        });
        said.iter().map(|(id, (_, request))| (*id, request.clone())).collect()
    }

    /// Whether `id` has a request that has not expired.
    pub(super) fn is_said_by(&self, id: u64, now: Instant) -> bool {
        self.said.lock().get(&id).is_some_and(|(at, _)| counts(*at, now))
    }

    /// Forgets all requests.
    pub(super) fn clear(&self) {
        self.said.lock().clear();
    }

    /// Waits until a request arrives.
    pub(super) async fn come(&self) {
        self.came.notified().await;
    }
}

/// Whether a request that was last sent at `at` still counts.
fn counts(at: Instant, now: Instant) -> bool {
    now.saturating_duration_since(at) <= SAID
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn member(name: &str) -> Member {
        Member { name: name.to_owned(), peer_address: format!("{name}:50001"), client_address: String::new() }
    }

    fn request() -> MembershipRequest {
        MembershipRequest { member: member("rail-1"), wants_vote: true }
    }

    /// Nodes 1 and 3, and the given ones.
    fn members(voters: &[u64], learners: &[u64]) -> Members {
        let voters: BTreeSet<u64> = [1, 3].iter().chain(voters).copied().collect();
        let nodes = voters.iter().chain(learners).map(|id| match id {
            1 => (1, member("rail-0")),
            3 => (3, member("rail-2")),
            id => (*id, member("rail-1")),
        });
        Members { nodes: nodes.collect(), voters: vec![voters], committed: true, ..Members::default() }
    }

    #[test]
    fn a_newcomer_wants_something_until_it_has_its_vote() {
        let (requests, now) = (MembershipRequests::default(), crate::system::clock::monotonic());
        requests.record(187, request(), &members(&[], &[]), now);
        assert_eq!(requests.open(&members(&[], &[]), now), [(187, request())]);
        assert_eq!(requests.open(&members(&[], &[187]), now), [(187, request())], "it has no vote yet");
        assert_eq!(requests.open(&members(&[187], &[]), now), []);
        // Simulated seeds 416, 1400 and 1777: node 187 loses its disk before its next hello, and node 234 takes its place.
        // Without this rule, 187 would be added and removed in turns for ever.
        assert_eq!(requests.open(&members(&[234], &[]), now), []);
    }

    #[test]
    fn what_is_not_said_again_is_over() {
        let (requests, now) = (MembershipRequests::default(), crate::system::clock::monotonic());
        requests.record(187, request(), &members(&[], &[]), now);
        assert!(requests.is_said_by(187, now + SAID));
        let later = now + SAID + Duration::from_millis(1);
        assert!(!requests.is_said_by(187, later));
        assert_eq!(requests.open(&members(&[], &[]), later), []);
    }

    #[test]
    fn a_member_that_was_removed_is_not_let_in_again() {
        let (requests, now) = (MembershipRequests::default(), crate::system::clock::monotonic());
        requests.record(187, request(), &members(&[], &[]), now);
        let with_it = members(&[], &[187]).after(&Members::default());
        assert_eq!(requests.open(&with_it, now).len(), 1);
        let without_it = members(&[], &[]).after(&with_it);
        assert_eq!(requests.open(&without_it, now), []);
        // Its last hello was on the way while it was removed.
        requests.record(187, request(), &without_it, now);
        assert_eq!(requests.open(&without_it, now), []);
    }

    #[test]
    fn a_member_that_moves_says_so() {
        let (requests, now) = (MembershipRequests::default(), crate::system::clock::monotonic());
        let moved = MembershipRequest {
            member: Member { peer_address: "elsewhere:50001".into(), ..member("rail-1") },
            ..request()
        };
        requests.record(187, moved.clone(), &members(&[187], &[]), now);
        assert_eq!(requests.open(&members(&[187], &[]), now), [(187, moved)]);
        requests.record(187, request(), &members(&[187], &[]), now);
        assert_eq!(requests.open(&members(&[187], &[]), now), []);
    }
}
