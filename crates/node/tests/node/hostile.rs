//! Peers that send what no healthy node would send: a stranger without the secret, and a faulty node that knows it. No node
//! may end because of them, or fail to start again.

use std::time::Duration;

use bytes::Bytes;
use ticketrail_node::{Connector, Secret};
use ticketrail_proto::raft as pb;
use ticketrail_proto::raft::forward_service_client::ForwardServiceClient;
use ticketrail_proto::raft::member_service_client::MemberServiceClient;
use ticketrail_proto::raft::raft_service_client::RaftServiceClient;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

use crate::cluster::{Cluster, secret};
use crate::rig::SOON;
use ticketrail_poll::until;

/// The id of a node that is not a member.
const STRANGER: u64 = 77;
/// The version of the protocol between peers.
const PROTOCOL: u32 = 1;

/// A connection to a node, on which a test can send anything.
struct Line {
    channel: Channel,
    cluster: Bytes,
    /// The id of the node at the other end.
    to: u64,
}

impl Line {
    fn raft(&self) -> RaftServiceClient<Channel> {
        RaftServiceClient::new(self.channel.clone())
    }

    fn members(&self) -> MemberServiceClient<Channel> {
        MemberServiceClient::new(self.channel.clone())
    }

    fn header(&self, from: u64) -> Option<pb::Header> {
        let (cluster, to, protocol) = (self.cluster.clone(), self.to, PROTOCOL);
        let entry_format = ticketrail_core::command::UseFormat::newest().format;
        Some(pb::Header { cluster, group: 1, from, to, protocol, wall_ms: 1, entry_format, ..pb::Header::default() })
    }

    /// The last entry of the node's log. A node tells it to any node that asks for its vote.
    async fn last_log(&self) -> pb::LogId {
        let vote = vote(1, STRANGER, false);
        let asked = pb::VoteRequest { header: self.header(STRANGER), vote, ..pb::VoteRequest::default() };
        let answer = self.raft().pre_vote(asked).await.expect("an answer").into_inner();
        answer.last_log.expect("a log")
    }
}

fn leader(term: u64, node: u64) -> Option<pb::LeaderId> {
    Some(pb::LeaderId { term, node })
}

fn vote(term: u64, node: u64, committed: bool) -> Option<pb::Vote> {
    Some(pb::Vote { leader: leader(term, node), committed })
}

/// Connections to all nodes of a serving cluster, from a peer that knows its secret.
async fn lines(cluster: &Cluster) -> Vec<Line> {
    let line = |place: &crate::cluster::Place| {
        let identity = place.disk.identity();
        let channel = Connector::tcp(secret()).connect(&place.address).expect("an address");
        Line { channel, cluster: identity.cluster.0.to_vec().into(), to: identity.node }
    };
    cluster.places.iter().map(line).collect()
}

async fn three() -> Cluster {
    let mut cluster = Cluster::of(3).await;
    cluster.start_all().await;
    cluster.enqueue("orders", &["before"]).await;
    cluster.agree().await;
    cluster
}

/// Checks that all nodes still run, serve, and can start again.
async fn goes_on(cluster: &mut Cluster) {
    cluster.enqueue("orders", &["after"]).await;
    for status in cluster.running.values().map(|running| running.status()) {
        println!("term {}, leader {:?}, last index {:?}", status.term, status.leader, status.last_log_index);
    }
    cluster.agree().await;
    for (at, running) in &cluster.running {
        assert_eq!(running.status().broken, None, "node {at}");
    }
    for at in 0..3 {
        cluster.kill(at);
    }
    cluster.start_all().await;
    cluster.enqueue("orders", &["again"]).await;
    until("all to serve", || cluster.running.values().all(|running| running.status().serving)).await;
    cluster.agree().await;
}

fn said<T>(answer: Result<Response<T>, Status>) -> String {
    answer.err().expect("a refusal").message().to_owned()
}

#[tokio::test]
async fn an_entry_that_nobody_can_read_is_not_stored() {
    let mut cluster = three().await;
    for line in lines(&cluster).await {
        let previous = line.last_log().await;
        let id = pb::LogId { leader: leader(1_000, STRANGER), index: previous.index + 1 };
        let payload = Some(pb::log_entry::Payload::Normal(Bytes::from_static(b"\xff\xffgarbage")));
        let request = pb::AppendRequest {
            header: line.header(STRANGER),
            vote: vote(1_000, STRANGER, true),
            previous: Some(previous),
            entries: vec![pb::LogEntry { id: Some(id), payload }],
            committed: Some(id),
        };
        let refused = said(line.raft().append(request).await);
        assert!(refused.contains("was not stored"), "{refused}");
    }
    goes_on(&mut cluster).await;
}

#[tokio::test]
async fn nobody_follows_into_the_last_term() {
    let mut cluster = three().await;
    for line in lines(&cluster).await {
        let last = pb::LogId { leader: leader(u64::MAX, STRANGER), index: u64::MAX };
        let request = pb::VoteRequest {
            header: line.header(STRANGER),
            vote: vote(u64::MAX, STRANGER, false),
            last_log: Some(last),
            // With this, the leader's lease does not delay the request.
            leadership_transfer: true,
        };
        let refused = said(line.raft().vote(request).await);
        assert!(refused.contains("expected a term up to"), "{refused}");
    }
    goes_on(&mut cluster).await;
}

#[tokio::test]
async fn a_vote_in_the_leaders_name_does_not_shut_its_follower_out() {
    let mut cluster = three().await;
    let (leader, lines) = (cluster.leader().await, lines(&cluster).await);
    let (id, line) = (lines[leader].to, &lines[(leader + 1) % 3]);
    let last_log = Some(pb::LogId { leader: self::leader(100, id), index: 100 });
    let request =
        pb::VoteRequest { header: line.header(id), vote: vote(101, id, false), last_log, leadership_transfer: true };
    line.raft().vote(request).await.expect("an answer");
    until("the forged term", || cluster.running.values().any(|running| running.status().term >= 101)).await;
    until("that term everywhere", || cluster.running.values().all(|running| running.status().term >= 101)).await;
    goes_on(&mut cluster).await;
}

/// The hello that a node would send after `later` more starts than it has had.
fn hello(cluster: &Cluster, at: usize, later: u64) -> pb::HelloRequest {
    let place = &cluster.places[at];
    let identity = place.disk.identity();
    pb::HelloRequest {
        added_logs: Vec::new(),
        protocol: PROTOCOL,
        identity: Some(pb::Identity {
            cluster: identity.cluster.0.to_vec().into(),
            node: identity.node,
            incarnation: identity.incarnation + later,
            boot: 7,
            recoveries: Vec::new(),
        }),
        member: Some(pb::MemberInfo {
            name: place.name.clone(),
            peer_address: place.address.clone(),
            client_address: format!("clients.{}:50000", place.name),
        }),
        was_member: true,
        wants_vote: true,
        cleared: true,
        ..pb::HelloRequest::default()
    }
}

#[tokio::test]
async fn a_hello_in_anothers_name_does_not_turn_the_others_against_it() {
    let mut cluster = three().await;
    let victim = (cluster.leader().await + 1) % 3;
    let id = cluster.places[victim].disk.identity().node;
    for line in lines(&cluster).await.iter().filter(|line| line.to != id) {
        let refused = said(line.members().hello(hello(&cluster, victim, 1_000)).await);
        assert!(refused.contains("another node is at"), "{refused}");
    }
    goes_on(&mut cluster).await;
}

#[tokio::test]
async fn a_member_is_not_moved_by_a_hello_in_its_name() {
    let mut cluster = three().await;
    let victim = (cluster.leader().await + 1) % 3;
    let id = cluster.places[victim].disk.identity().node;
    let known = cluster.places[victim].address.clone();
    for line in lines(&cluster).await.iter().filter(|line| line.to != id) {
        // The number of a start is not secret: a node tells it to every peer.
        let of_victim = Connector::tcp(secret()).connect(&known).expect("an address");
        let question = pb::HelloRequest { protocol: PROTOCOL, ..pb::HelloRequest::default() };
        let told = MemberServiceClient::new(of_victim).hello(question).await.expect("an answer").into_inner();
        let mut request = hello(&cluster, victim, 0);
        request.identity = told.identity;
        request.member.as_mut().expect("a member").peer_address = "127.0.0.1:9".to_owned();
        let refused = said(line.members().hello(request).await);
        assert!(refused.contains("expected to reach the connecting node"), "{refused}");
    }
    // The leader handles one request of a node after the other. If it had accepted the new address, it would have recorded
    // it before the new node gets its vote.
    let fourth = cluster.add_place();
    cluster.start(fourth).await;
    let newcomer = cluster.places[fourth].disk.identity().node;
    let leader = cluster.running[&cluster.leader().await].node.handle();
    let member = |wanted: u64| leader.cluster().members.into_iter().find(|member| member.node == wanted);
    until("the newcomer's vote", || member(newcomer).is_some_and(|member| member.voter)).await;
    assert_eq!(member(id).map(|member| member.member.peer_address), Some(known));
}

#[tokio::test]
async fn strangers_become_no_members_and_are_told_nothing() {
    let mut cluster = three().await;
    let other = Secret::new(b"the secret of another cluster, or a guess").expect("a secret");
    let id = cluster.places[0].disk.identity().cluster.to_string();
    for place in &cluster.places {
        let plain = Endpoint::from_shared(format!("http://{}", place.address)).expect("an address").connect_lazy();
        let none = Connector::tcp(Secret::default()).connect(&place.address).expect("an address");
        let wrong = Connector::tcp(other.clone()).connect(&place.address).expect("an address");
        for channel in [plain, none, wrong] {
            let member = pb::MemberInfo {
                name: "stranger".to_owned(),
                peer_address: "127.0.0.1:9".to_owned(),
                client_address: String::new(),
            };
            let request = pb::JoinRequest { protocol: PROTOCOL, member: Some(member), passed_on: false };
            let mut client = MemberServiceClient::new(channel);
            let refused = timeout(SOON, client.join(request)).await.expect("an end").expect_err("a refusal");
            assert!(!format!("{refused:?}").contains(&id), "{refused:?}");
            let question = pb::HelloRequest { protocol: PROTOCOL, ..pb::HelloRequest::default() };
            assert!(timeout(SOON, client.hello(question)).await.expect("an end").is_err());
        }
    }
    let leader = cluster.running[&cluster.leader().await].node.handle();
    assert_eq!(leader.cluster().members.len(), 3);
    goes_on(&mut cluster).await;
}

/// Draws messages that are invalid or hardly make sense.
struct Garbage {
    rng: fastrand::Rng,
    /// The cluster's present term and last index. Some drawn numbers are near them.
    near: (u64, u64),
}

impl Garbage {
    fn number(&mut self) -> u64 {
        let (term, index) = self.near;
        let numbers =
            [0, 1, 2, 3, 4, 99, 100, 101, STRANGER, 1 << 31, 1 << 32, 1 << 48, 1 << 63, u64::MAX - 1, u64::MAX];
        match self.rng.u8(..4) {
            0 => term.saturating_add_signed(self.rng.i64(-2..3)),
            1 => index.saturating_add_signed(self.rng.i64(-2..3)),
            2 => self.rng.u64(..),
            _ => numbers[self.rng.usize(..numbers.len())],
        }
    }

    fn maybe<T>(&mut self, some: impl FnOnce(&mut Self) -> T) -> Option<T> {
        (self.rng.u8(..8) > 0).then(|| some(self))
    }

    fn bytes(&mut self) -> Bytes {
        let longest = [0, 3, 40, 2_000][self.rng.usize(..4)];
        (0..longest).map(|_| self.rng.u8(..)).collect()
    }

    fn text(&mut self) -> String {
        ["", "rail-0", "rail-1", "127.0.0.1:9", "127.0.0.1", "\u{0}", "x"][self.rng.usize(..7)].to_owned()
    }

    fn header(&mut self, line: &Line) -> Option<pb::Header> {
        let from = if self.rng.bool() { STRANGER } else { self.number() };
        let mut header = line.header(from)?;
        match self.rng.u8(..16) {
            0 => header.to = self.number(),
            1 => header.group = self.number(),
            2 => header.cluster = self.bytes(),
            3 => header.protocol = 9,
            4 => return None,
            _ => header.wall_ms = self.number(),
        }
        Some(header)
    }

    fn leader(&mut self) -> pb::LeaderId {
        pb::LeaderId { term: self.number(), node: self.number() }
    }

    fn log_id(&mut self) -> pb::LogId {
        pb::LogId { leader: self.maybe(Self::leader), index: self.number() }
    }

    /// Usually a vote for the sender.
    fn vote(&mut self, header: Option<&pb::Header>) -> pb::Vote {
        let mut leader = self.leader();
        if let (Some(header), true) = (header, self.rng.u8(..4) > 0) {
            leader.node = header.from;
        }
        pb::Vote { leader: Some(leader), committed: self.rng.bool() }
    }

    fn entry(&mut self) -> pb::LogEntry {
        let payload = match self.rng.u8(..3) {
            0 => None,
            1 => Some(pb::log_entry::Payload::Normal(self.bytes())),
            _ => Some(pb::log_entry::Payload::Membership(self.bytes())),
        };
        pb::LogEntry { id: self.maybe(Self::log_id), payload }
    }

    fn append(&mut self, line: &Line) -> pb::AppendRequest {
        let header = self.header(line);
        let mut vote = self.vote(header.as_ref());
        // A leader of a new term with matching entries would be a valid leader, so such a term is replaced.
        if let Some(leader) = &mut vote.leader
            && leader.term > self.near.0
            && leader.term < 1 << 40
        {
            leader.term = self.near.0;
        }
        let entries = (0..self.rng.usize(..4)).map(|_| self.entry()).collect();
        let (previous, committed) = (self.maybe(Self::log_id), self.maybe(Self::log_id));
        pb::AppendRequest { header, vote: Some(vote), previous, entries, committed }
    }

    fn vote_request(&mut self, line: &Line) -> pb::VoteRequest {
        let header = self.header(line);
        let vote = Some(self.vote(header.as_ref()));
        pb::VoteRequest { header, vote, last_log: self.maybe(Self::log_id), leadership_transfer: self.rng.bool() }
    }

    fn frame(&mut self, line: &Line) -> pb::SnapshotFrame {
        use pb::snapshot_frame::Piece;
        let header = self.header(line);
        let piece = match self.rng.u8(..4) {
            0 | 1 => Piece::Start(pb::SnapshotStart {
                vote: Some(self.vote(header.as_ref())),
                last_log: self.maybe(Self::log_id),
                membership: self.bytes(),
                files: vec![pb::SnapshotFile { name: self.text(), size: self.number() }],
            }),
            2 => {
                let (file, offset) = (self.rng.u32(..3), self.number());
                Piece::Chunk(pb::SnapshotChunk { file, offset, data: self.bytes(), crc32: 0 })
            }
            _ => Piece::End(pb::SnapshotEnd { crc32: vec![0] }),
        };
        pb::SnapshotFrame { header, piece: Some(piece) }
    }

    fn member(&mut self) -> pb::MemberInfo {
        pb::MemberInfo { name: self.text(), peer_address: self.text(), client_address: self.text() }
    }

    fn hello(&mut self, line: &Line) -> pb::HelloRequest {
        let cluster = if self.rng.u8(..8) > 0 { line.cluster.clone() } else { self.bytes() };
        let recovery = |any: &mut Self| pb::Recovery {
            from: any.bytes(),
            node: any.number(),
            at_ms: any.number(),
            last: any.maybe(Self::log_id),
        };
        let recoveries = (0..self.rng.u8(..3)).map(|_| recovery(self)).collect();
        let identity =
            pb::Identity { cluster, node: self.number(), incarnation: self.number(), boot: self.number(), recoveries };
        pb::HelloRequest {
            added_logs: Vec::new(),
            protocol: PROTOCOL,
            identity: Some(identity),
            member: self.maybe(Self::member),
            last_log: self.maybe(Self::log_id),
            was_member: self.rng.bool(),
            wants_vote: self.rng.bool(),
            cleared: self.rng.bool(),
        }
    }

    fn call(&mut self, line: &Line) -> pb::ForwardRequest {
        use pb::forward_request::What;
        let (request, repeat) = (self.bytes(), self.rng.bool());
        let what = match self.rng.u8(..6) {
            0 => Some(What::Propose(pb::Propose { request, repeat, timeout_ms: self.number() })),
            1 => {
                let (wait_ms, room_ms) = (self.number(), Some(self.number()));
                Some(What::Poll(pb::Poll {
                    request,
                    repeat,
                    wait_ms,
                    auto_create: true,
                    room_ms,
                    small_only: self.rng.bool(),
                }))
            }
            2 => Some(What::ReadIndex(pb::ReadIndex {})),
            3 => Some(What::Cancel(pb::Cancel {})),
            4 => Some(What::Pause(pb::Pause {
                calls: vec![self.number()],
                small_only: vec![self.number()],
                no_reserve: vec![self.number()],
            })),
            _ => None,
        };
        pb::ForwardRequest { header: self.header(line), call: self.number(), what }
    }

    /// Sends one random message and ignores the answer.
    async fn say(&mut self, line: &Line) {
        let (mut raft, mut members) = (line.raft(), line.members());
        let many = self.rng.usize(1..5);
        let answer = match self.rng.u8(..11) {
            0 => raft.append(self.append(line)).await.map(drop),
            1 => {
                let requests: Vec<_> = (0..many).map(|_| self.append(line)).collect();
                drain(raft.stream_append(futures::stream::iter(requests)).await).await
            }
            2 => raft.vote(self.vote_request(line)).await.map(drop),
            3 => raft.pre_vote(self.vote_request(line)).await.map(drop),
            4 => {
                let header = self.header(line);
                let from = Some(self.vote(header.as_ref()));
                let (to, last_log) = (line.to, self.maybe(Self::log_id));
                raft.transfer_leader(pb::TransferLeaderRequest { header, from, to, last_log }).await.map(drop)
            }
            5 => {
                let frames: Vec<_> = (0..many).map(|_| self.frame(line)).collect();
                raft.snapshot(futures::stream::iter(frames)).await.map(drop)
            }
            6 => members.hello(self.hello(line)).await.map(drop),
            7 => {
                let (cluster, node) = (self.bytes(), self.number());
                let (name, founder) = (self.text(), self.text());
                members.promise(pb::PromiseRequest { protocol: PROTOCOL, cluster, node, name, founder }).await.map(drop)
            }
            8 => {
                let (cluster, node) = (self.bytes(), self.number());
                members.invite(pb::InviteRequest { protocol: PROTOCOL, cluster, node }).await.map(drop)
            }
            9 => {
                let member = self.maybe(Self::member);
                members.join(pb::JoinRequest { protocol: PROTOCOL, member, passed_on: self.rng.bool() }).await.map(drop)
            }
            _ => {
                let calls: Vec<_> = (0..many).map(|_| self.call(line)).collect();
                let mut forward = ForwardServiceClient::new(line.channel.clone());
                drain(forward.forward(futures::stream::iter(calls)).await).await
            }
        };
        // The answer does not matter. The test checks the state of the nodes.
        drop(answer);
    }
}

async fn drain<T>(answers: Result<Response<tonic::Streaming<T>>, Status>) -> Result<(), Status> {
    let mut answers = answers?.into_inner();
    while answers.message().await?.is_some() {}
    Ok(())
}

#[tokio::test]
async fn garbage_of_a_peer_ends_no_node() {
    let mut cluster = three().await;
    let seed = std::env::var("TICKETRAIL_TEST_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(12);
    println!("seed {seed} (TICKETRAIL_TEST_SEED)");
    let messages = std::env::var("TICKETRAIL_TEST_MESSAGES").ok().and_then(|n| n.parse().ok()).unwrap_or(1_500);
    let lines = lines(&cluster).await;
    let mut garbage = Garbage { rng: fastrand::Rng::with_seed(seed), near: (1, 1) };
    for said in 0..messages {
        let place = garbage.rng.usize(..3);
        let status = cluster.running[&place].status();
        assert_eq!(status.broken, None, "after {said} messages");
        garbage.near = (status.term, status.last_log_index.unwrap_or(0));
        // Some messages are never answered, such as a poll that waits.
        let _ = timeout(Duration::from_millis(200), garbage.say(&lines[place])).await;
    }
    goes_on(&mut cluster).await;
}
