//! At which address each of the other members is reached.
//!
//! The newest membership has an address for each member. But if a whole cluster is stopped and started elsewhere, there
//! must be a leader before the membership can be changed. So this node uses the best address that it has. First comes an
//! address at which the member itself has answered a hello. Then comes the one that the list of peers gives for the
//! member's name, because that list is newer than the membership. The membership's own address comes last.
//!
//! A wrong address does no harm: each message names the node that it is for, and any other node refuses it.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::peer::members::{Member, Members};

/// A member that answered a hello.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Found {
    /// The address at which it answered.
    pub(crate) at: String,
    /// The name and addresses that it gave.
    pub(crate) says: Member,
}

/// What this node knows of the other members' addresses.
#[derive(Debug, Default)]
pub(crate) struct Addresses {
    /// Addresses by name, from the list of peers that this node was started with.
    given: BTreeMap<String, String>,
    known: Mutex<Known>,
    heard: Notify,
}

#[derive(Debug, Default)]
struct Known {
    found: BTreeMap<u64, Found>,
    /// The addresses that members gave when they sent a hello. This node looks for them there.
    said: BTreeMap<u64, String>,
}

impl Addresses {
    /// Starts with the list of peers that this node was given.
    pub(crate) fn new(given: &[(String, String)]) -> Self {
        Self { given: given.iter().cloned().collect(), ..Self::default() }
    }

    /// The member `node`, with the addresses to use now. `noted` is what the membership says of it.
    pub(crate) fn member(&self, node: u64, noted: &Member) -> Member {
        if let Some(Found { at, says }) = self.known.lock().found.get(&node) {
            return Member { name: noted.name.clone(), peer_address: at.clone(), ..says.clone() };
        }
        let peer_address = self.given.get(&noted.name).unwrap_or(&noted.peer_address).clone();
        Member { peer_address, ..noted.clone() }
    }

    /// Whether `node` last answered at `address`.
    pub(crate) fn is_found_at(&self, node: u64, address: &str) -> bool {
        self.known.lock().found.get(&node).is_some_and(|found| found.at == address)
    }

    /// Records the address that a member gave in its hello.
    pub(crate) fn said(&self, node: u64, address: &str, members: &Members) {
        if !members.nodes.contains_key(&node) {
            return;
        }
        let mut known = self.known.lock();
        known.said.retain(|node, _| members.nodes.contains_key(node));
        let is_news = known.said.insert(node, address.to_owned()).is_none_or(|before| before != address);
        if is_news && known.found.get(&node).is_none_or(|found| found.at != address) {
            self.heard.notify_one();
        }
    }

    /// The addresses that members gave in their hellos.
    pub(crate) fn to_ask(&self) -> Vec<String> {
        self.known.lock().said.values().cloned().collect()
    }

    /// Waits until a member gives an address at which it was not found yet.
    pub(crate) async fn news(&self) {
        self.heard.notified().await;
    }

    /// Records which members answered at which addresses, in one round. If a member answered at several, the address that
    /// it gives itself is best, then the one from the list of peers.
    pub(crate) fn found(&self, answered: Vec<(u64, Found)>) {
        let mut best: BTreeMap<u64, Found> = BTreeMap::new();
        let rank = |found: &Found| {
            let given = self.given.get(&found.says.name) == Some(&found.at);
            (found.at != found.says.peer_address, !given, found.at.clone())
        };
        for (node, found) in answered {
            if best.get(&node).is_none_or(|other| rank(&found) < rank(other)) {
                best.insert(node, found);
            }
        }
        let mut known = self.known.lock();
        // Another node now answers at these addresses.
        known.found.retain(|node, old| !best.iter().any(|(other, new)| other != node && new.at == old.at));
        for (node, found) in best {
            if known.found.get(&node).is_none_or(|old| old.at != found.at) {
                tracing::info!(node, name = found.says.name, address = found.at, "found a member");
                if found.at != found.says.peer_address {
                    tracing::warn!(
                        node,
                        name = found.says.name,
                        found_at = found.at,
                        says = found.says.peer_address,
                        "a member does not answer at its advertised address: check its peers and advertise_peer"
                    );
                }
            }
            known.found.insert(node, found);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, peer_address: &str) -> Member {
        Member { name: name.to_owned(), peer_address: peer_address.to_owned(), client_address: format!("{name}:50000") }
    }

    fn found(node: u64, at: &str, says: &str) -> (u64, Found) {
        (node, Found { at: at.to_owned(), says: member(&format!("rail-{node}"), says) })
    }

    /// The address used for node 1, which has `noted:1` in the membership.
    fn of_1(addresses: &Addresses) -> String {
        addresses.member(1, &member("rail-1", "noted:1")).peer_address
    }

    #[test]
    fn what_is_given_counts_more_than_what_is_noted_and_an_answer_more_than_both() {
        let addresses = Addresses::new(&[("rail-1".into(), "given:1".into())]);
        assert_eq!(of_1(&addresses), "given:1");
        assert_eq!(addresses.member(2, &member("rail-2", "noted:2")).peer_address, "noted:2");
        addresses.found(vec![found(1, "noted:1", "noted:1")]);
        assert_eq!(of_1(&addresses), "noted:1", "the list that this node was given is old");
        addresses.found(vec![]);
        assert_eq!(of_1(&addresses), "noted:1", "silence says nothing");
    }

    #[test]
    fn of_several_answers_that_counts_which_the_member_names() {
        let addresses = Addresses::new(&[("rail-1".into(), "given:1".into())]);
        addresses.found(vec![found(1, "a:1", "z:1"), found(1, "given:1", "z:1"), found(1, "z:1", "z:1")]);
        assert_eq!(of_1(&addresses), "z:1");
        addresses.found(vec![found(1, "a:1", "gone:1"), found(1, "given:1", "gone:1")]);
        assert_eq!(of_1(&addresses), "given:1");
    }

    #[test]
    fn a_member_is_not_where_another_one_answers() {
        let addresses = Addresses::default();
        addresses.found(vec![found(1, "x:1", "x:1"), found(2, "y:1", "y:1")]);
        addresses.found(vec![found(2, "x:1", "x:1")]);
        assert_eq!(of_1(&addresses), "noted:1");
        assert!(addresses.is_found_at(2, "x:1") && !addresses.is_found_at(1, "x:1"));
    }

    #[tokio::test]
    async fn a_member_is_looked_for_where_it_says_that_it_is() {
        let addresses = Addresses::default();
        let members = Members { nodes: BTreeMap::from([(1, member("rail-1", "noted:1"))]), ..Members::default() };
        addresses.said(9, "stranger:1", &members);
        assert_eq!(addresses.to_ask(), Vec::<String>::new());
        addresses.said(1, "new:1", &members);
        addresses.news().await;
        assert_eq!((addresses.to_ask(), of_1(&addresses)), (vec!["new:1".to_owned()], "noted:1".to_owned()));
    }
}
