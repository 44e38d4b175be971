//! Gives an empty disk its identity: the cluster that it belongs to, and its node id.
//!
//! Only the first of the named peers may found a cluster. It asks all the others. Each empty one stores the new cluster's
//! id and its own node id, and promises to belong to that cluster. A peer that already has another identity vetoes. Once
//! all have promised, the first peer founds the cluster. After a crash it repeats this with the same ids. All other nodes,
//! and a founder that got a veto, ask to join.
//!
//! A majority of promises would not be enough: the peer that is silent may be the only one that still has the data of an
//! earlier cluster. So may a node that the list does not name, so all that [`Discovery`](crate::Discovery) finds must answer too,
//! and can veto.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use ticketrail_proto::raft as pb;
use ticketrail_storage::{ClusterId, Identity, OpenError};
use tokio::time::timeout;

use super::{Peering, cluster_from, from_wire};
use crate::peer::connections::PROTOCOL;
use crate::peer::members::Member;
use crate::raft::RaftStartError;
use crate::raft::consensus::Role;
use crate::system::random::RandomError;

/// The pause between two rounds of requests.
const AGAIN: Duration = Duration::from_millis(200);
/// While it waits, it logs a warning after this many rounds.
const TELL_EVERY: u32 = 50;

/// Why a node did not get an identity.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The files beside the stores cannot be read or written.
    #[error(transparent)]
    NodeMetadata(#[from] OpenError),
    /// There are no random bytes.
    #[error(transparent)]
    Random(#[from] RandomError),
}

/// The result of one round of requests.
enum Round {
    /// The disk has an identity.
    Settled,
    /// The disk has no identity yet, for this reason.
    NotYet(String),
}

/// The answers of the named peers to the founder.
pub(super) struct Promises {
    /// The nodes that promised to belong to the cluster, and the founder itself.
    pub(super) granted: BTreeMap<u64, Member>,
    /// Why the cluster must not be founded.
    pub(super) veto: Option<String>,
    /// For each peer that did not answer, the reason.
    pub(super) silent: Vec<String>,
}

/// What a founder remembers of the nodes that it has asked. One that has merely left may come back with its data.
#[derive(Default)]
struct Memory {
    /// `Some`: the founder has met a veto, while it discovered this many nodes. That includes silent ones, whose names it lacks.
    vetoed_among: Option<usize>,
    /// The names of those that had an identity when they last answered.
    with_data: BTreeSet<String>,
}

impl Memory {
    /// How an operator overrides a veto, and whose data that gives up.
    fn advice(&self) -> String {
        let names = Vec::from_iter(self.with_data.iter().map(String::as_str)).join(", ");
        let seen =
            if names.is_empty() { names } else { format!("The data of an earlier cluster was last seen on {names}. ") };
        format!(
            "{seen}If the earlier cluster is gone for good, empty or stop its nodes and restart this one, which then bootstraps a new cluster"
        )
    }
}

/// The veto of a node with this identity against founding `cluster`.
fn veto_of(name: &str, identity: Option<pb::Identity>, cluster: ClusterId) -> Option<String> {
    let theirs = identity.filter(|theirs| theirs.cluster != cluster.0.as_slice())?;
    Some(format!(
        "{name} is node {} of cluster {} already",
        theirs.node,
        base16ct::lower::encode_string(&theirs.cluster)
    ))
}

impl Peering {
    /// Waits until the disk has an identity, and counts a new start of it. Call this once, before the stores are opened,
    /// while [`Peering::routes`] are served.
    ///
    /// Fails if the identity cannot be stored.
    pub async fn bootstrap(&self) -> Result<Identity, BootstrapError> {
        let mut memory = Memory::default();
        let mut rounds = 0u32;
        loop {
            if let Some(identity) = self.identity() {
                return self.start_again(identity).await;
            }
            let identity_stored = self.0.identity_stored.notified();
            let round = if self.config().peers.is_empty() {
                self.found_alone().await?
            } else if !self.config().is_founder() {
                self.try_join().await?
            } else if let Some(nodes) = memory.vetoed_among {
                match self.try_join().await? {
                    Round::NotYet(why) if self.are_all_empty(nodes, &mut memory).await => {
                        memory.vetoed_among = None;
                        Round::NotYet(why)
                    }
                    Round::NotYet(why) => Round::NotYet(format!("{why}. {}", memory.advice())),
                    Round::Settled => Round::Settled,
                }
            } else {
                self.try_found(&mut memory).await?
            };
            match round {
                Round::Settled => {}
                Round::NotYet(why) => {
                    if rounds == 0 {
                        tracing::info!(name = self.member().name, why, "waiting for a cluster");
                    } else if rounds.is_multiple_of(TELL_EVERY) {
                        tracing::warn!(name = self.member().name, why, "waiting for a cluster");
                    }
                    rounds += 1;
                    // A promise or an invitation may arrive during the pause.
                    let _ = timeout(AGAIN, identity_stored).await;
                }
            }
        }
    }

    async fn start_again(&self, identity: Identity) -> Result<Identity, BootstrapError> {
        let identity = Identity { incarnation: identity.incarnation + 1, ..identity };
        self.keep(move |metadata| {
            metadata.set_identity(identity)?;
            metadata.set_founding(None)
        })
        .await?;
        Ok(identity)
    }

    async fn found_alone(&self) -> Result<Round, BootstrapError> {
        let identity =
            Identity { cluster: ClusterId(self.config().random.bytes()?), node: 1, incarnation: 0, was_member: false };
        self.keep(move |metadata| metadata.set_identity(identity)).await?;
        tracing::info!(%identity, "bootstrapped a single-node cluster");
        Ok(Round::Settled)
    }

    async fn try_found(&self, memory: &mut Memory) -> Result<Round, BootstrapError> {
        let drawn = ClusterId(self.config().random.bytes()?);
        let cluster = self
            .keep(move |metadata| match metadata.founding()? {
                Some(cluster) => Ok(cluster),
                None => metadata.set_founding(Some(drawn)).map(|()| drawn),
            })
            .await?;
        // A promise cannot be taken back. If the founder then gave up, an empty node that has promised would be shut out of
        // the cluster that really exists. So the founder first makes sure that all named peers are empty.
        let mut promises = self.ask_for_vetoes(cluster, memory).await;
        if promises.veto.is_none() {
            // A node with data may be gone by the time that all named peers are up.
            promises = match self.ask_unnamed(cluster, memory).await {
                Ok(veto @ Some(_)) => Promises { veto, ..promises },
                _ if !promises.silent.is_empty() => promises,
                Ok(None) => self.ask_promises(cluster).await,
                Err(why) => {
                    return Ok(Round::NotYet(format!(
                        "expected an answer from every node of peer_service_address, since any may have the data of an earlier \
                         cluster, but {why}"
                    )));
                }
            };
        }
        if let Some(veto) = promises.veto {
            tracing::info!(veto, "not bootstrapping a cluster; asking to join one");
            memory.vetoed_among = Some(self.greet_discovered(memory).await.map_or(usize::MAX, |answers| answers.len()));
            self.keep(|metadata| metadata.set_founding(None)).await?;
            return Ok(Round::NotYet(veto));
        }
        if promises.granted.len() < self.config().peers.len() {
            return Ok(Round::NotYet(format!(
                "expected all {} named peers to be up, so that a new cluster can be bootstrapped, but {} of them: {}. A peer that does \
                 not answer may have the data of an earlier cluster: start it. If it is permanently gone, remove it from the \
                 peer list on all nodes",
                self.config().peers.len(),
                match promises.silent.len() {
                    1 => "one is missing".to_owned(),
                    missing => format!("{missing} are missing"),
                },
                promises.silent.join("; ")
            )));
        }
        let identity = Identity { cluster, node: self.founding_id(), incarnation: 0, was_member: false };
        self.keep(move |metadata| metadata.set_identity(identity)).await?;
        tracing::info!(%identity, voters = promises.granted.len(), "bootstrapping a cluster");
        Ok(Round::Settled)
    }

    /// Whether at least this many nodes are discovered and answer, and each that has had data has since answered that it is empty.
    async fn are_all_empty(&self, nodes: usize, memory: &mut Memory) -> bool {
        self.greet_all(&self.named_addresses(), memory).await;
        let answers = self.greet_discovered(memory).await.unwrap_or_default();
        answers.len() >= nodes.max(1) && answers.iter().all(Result::is_ok) && memory.with_data.is_empty()
    }

    /// The addresses of the other named peers.
    fn named_addresses(&self) -> Vec<String> {
        self.config().others().map(|(_, address)| address.clone()).collect()
    }

    fn founding_id(&self) -> u64 {
        let place = self.config().peers.iter().position(|(name, _)| *name == self.member().name);
        place.map_or(1, |place| place as u64 + 1)
    }

    /// Asks the named peers whether any of them belongs to another cluster than `cluster`.
    async fn ask_for_vetoes(&self, cluster: ClusterId, memory: &mut Memory) -> Promises {
        let answers = self.greet_all(&self.named_addresses(), memory).await;
        let vetoes = self.config().others().zip(answers).map(|((name, _), answer)| {
            let answer = answer?;
            let names = self.config().names();
            if answer.identity.is_none() && answer.peers != names {
                let (theirs, mine) = (answer.peers.join(","), names.join(","));
                return Err(format!(
                    "{name} was started with the peers {theirs}, and this node with {mine}: give all nodes one list"
                ));
            }
            Ok(veto_of(name, answer.identity, cluster))
        });
        let mut promises = Promises { granted: BTreeMap::new(), veto: None, silent: Vec::new() };
        for veto in vetoes {
            match veto {
                Ok(None) => {}
                Ok(Some(veto)) => promises.veto = Some(veto),
                Err(why) => promises.silent.push(why),
            }
        }
        promises
    }

    /// Asks the same of all nodes that it discovers. Returns a veto, or fails with the reason why one is silent.
    async fn ask_unnamed(&self, cluster: ClusterId, memory: &mut Memory) -> Result<Option<String>, String> {
        let mut outcome = Ok(None);
        for answer in self.greet_discovered(memory).await? {
            match answer.map(|answer| veto_of(&answer.name, answer.identity, cluster)) {
                Ok(None) => {}
                Ok(veto) => return Ok(veto),
                Err(why) => outcome = Err(why),
            }
        }
        outcome
    }

    async fn greet_discovered(&self, memory: &mut Memory) -> Result<Vec<Result<pb::HelloResponse, String>>, String> {
        Ok(self.greet_all(&self.discovered().await?, memory).await)
    }

    /// Asks the nodes at these addresses who they are, and remembers which have data.
    async fn greet_all(&self, addresses: &[String], memory: &mut Memory) -> Vec<Result<pb::HelloResponse, String>> {
        let answers = join_all(addresses.iter().map(|address| self.greet(address))).await;
        let (with_data, empty): (Vec<_>, Vec<_>) = answers.iter().flatten().partition(|node| node.identity.is_some());
        memory.with_data.retain(|name| empty.iter().all(|node| node.name != *name));
        memory.with_data.extend(with_data.iter().map(|node| node.name.clone()));
        answers
    }

    /// Asks a node who it is.
    async fn greet(&self, address: &str) -> Result<pb::HelloResponse, String> {
        let request = pb::HelloRequest { protocol: PROTOCOL, ..pb::HelloRequest::default() };
        self.ask(address, async move |mut client| client.hello(request).await).await
    }

    /// Asks the named peers to promise that they belong to `cluster`.
    pub(super) async fn ask_promises(&self, cluster: ClusterId) -> Promises {
        let named = self.config().peers.iter().enumerate().filter(|(_, (name, _))| *name != self.member().name);
        let asked = named.map(|(place, (name, address))| async move {
            let request = pb::PromiseRequest {
                protocol: PROTOCOL,
                cluster: cluster.0.to_vec().into(),
                node: place as u64 + 1,
                name: name.clone(),
                founder: self.member().name.clone(),
            };
            let answer = self.ask(address, async move |mut client| client.promise(request).await).await;
            (place as u64 + 1, answer)
        });
        let granted = BTreeMap::from([(self.founding_id(), self.member().clone())]);
        let mut promises = Promises { granted, veto: None, silent: Vec::new() };
        for (node, answer) in join_all(asked).await {
            match answer {
                Ok(answer) if answer.granted.is_some() => match from_wire(answer.granted) {
                    Ok(member) => {
                        promises.granted.insert(node, member);
                    }
                    Err(status) => promises.silent.push(status.message().to_owned()),
                },
                Ok(answer) => promises.veto = Some(answer.veto),
                Err(why) => promises.silent.push(why),
            }
        }
        promises
    }

    async fn try_join(&self) -> Result<Round, BootstrapError> {
        let Round::NotYet(why) = self.join_through(&self.named_addresses()).await? else { return Ok(Round::Settled) };
        Ok(match self.join_through(&self.discovered().await.unwrap_or_default()).await? {
            Round::Settled => Round::Settled,
            Round::NotYet(more) if more.is_empty() => Round::NotYet(why),
            Round::NotYet(more) => Round::NotYet(format!("{why}; {more}")),
        })
    }

    async fn join_through(&self, addresses: &[String]) -> Result<Round, BootstrapError> {
        let mut reasons = Vec::new();
        for address in addresses {
            let member = Some(self.wire_member());
            let request = pb::JoinRequest { protocol: PROTOCOL, member, passed_on: false };
            match self.ask(address, async move |mut client| client.join(request).await).await {
                Ok(pb::JoinResponse { cluster, node, reason }) => match cluster_from(&cluster) {
                    Some(cluster) if node != 0 => {
                        let identity = Identity { cluster, node, incarnation: 0, was_member: false };
                        if self.give(identity).await? {
                            tracing::info!(%identity, "joining a cluster");
                        }
                        return Ok(Round::Settled);
                    }
                    Some(_) | None => reasons.push(format!("{address}: {reason}")),
                },
                Err(why) => reasons.push(why),
            }
        }
        Ok(Round::NotYet(reasons.join("; ")))
    }

    /// Gives the disk an identity, unless it has got one in the meantime. Returns whether it did.
    pub(super) async fn give(&self, identity: Identity) -> Result<bool, OpenError> {
        let given = self
            .keep(move |metadata| match metadata.identity() {
                Some(_) => Ok(false),
                None => metadata.set_identity(identity).map(|()| true),
            })
            .await?;
        self.0.identity_stored.notify_waiters();
        Ok(given)
    }

    /// Starts the node's part in its group, right after the node has started. The founder founds the group. A node without
    /// peers may lead at once.
    pub(crate) async fn begin(&self, initialized: bool) -> Result<(), RaftStartError> {
        let Ok(node) = self.node() else { return Ok(()) };
        let members = node.members.borrow().clone();
        // If there are named peers, they are asked first: this disk may be in the wrong place.
        let named_alone = self.config().others().next().is_none();
        let alone = named_alone
            && if initialized {
                members.nodes.len() == 1 && self.identity().is_some_and(|mine| members.is_voter(mine.node))
            } else {
                // A founder that has joined through a discovered node has a later id.
                self.config().is_founder() && self.identity().is_some_and(|mine| mine.node == self.founding_id())
            };
        if alone {
            // A voter without peers needs no confirmation. Raft elects it as soon as that is allowed. An explicit campaign on top of
            // that would begin another term, if it arrived while the vote was still being synced.
            node.cleared.send_replace(true);
            node.membership.allow_elections(true);
        }
        match (initialized, alone, self.identity()) {
            (false, true, Some(mine)) => {
                node.membership.found(BTreeMap::from([(mine.node, self.member().clone())])).await?;
            }
            (false, false, Some(mine)) if self.config().is_founder() && mine.node == self.founding_id() => {
                let (peering, cluster) = (self.clone(), mine.cluster);
                tokio::spawn(async move { peering.found_with_others(cluster).await });
            }
            (false, _, _) | (true, _, _) => {}
        }
        Ok(())
    }

    /// Founds the group once all named peers have promised. After a crash in between, this runs again.
    async fn found_with_others(&self, cluster: ClusterId) {
        let Ok(node) = self.node() else { return };
        let mut raft_status = node.raft_status.clone();
        loop {
            let promises = self.ask_promises(cluster).await;
            if let Some(veto) = promises.veto {
                return node.broken.report(format!(
                    "expected all named peers to belong to cluster {cluster}, which this node is bootstrapping, but {veto}; empty \
                     the data directory of this node, which holds nothing yet, and it joins the others"
                ));
            }
            if promises.granted.len() == self.config().peers.len() {
                match node.membership.found(promises.granted).await {
                    Ok(()) => return,
                    Err(error) => return node.broken.report(error.to_string()),
                }
            }
            // This ends when the node stops.
            if timeout(AGAIN, raft_status.wait_for(|raft_status| raft_status.role == Role::Stopped)).await.is_ok() {
                return;
            }
        }
    }
}
