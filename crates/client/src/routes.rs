//! Where calls go: to the leader, as replies name it, or else to the configured addresses in turn.
//!
//! A stopped node, or one that no packet reaches, gives no answer, but its connection stays open. So if a call has
//! waited for a while, the client asks the other nodes for the leader. If the leader has changed, calls stop waiting
//! for the old node.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use ticketrail_proto::v1::admin_service_client::AdminServiceClient;
use ticketrail_proto::{metadata, v1};
use tokio::sync::watch;
use tonic::metadata::MetadataMap;
use tonic::transport::{self, Endpoint};
use tonic::{Request, Response, Status};

use crate::channel::{Channel, Security};
use crate::error::{Error, Reason};
use crate::retry::{self, Ended};
use crate::stream::until;

/// How long the client avoids a leader that it could not reach. Meanwhile, another node forwards its calls.
const AVOID: Duration = Duration::from_secs(10);
/// If an answer takes longer than this, the client asks the other nodes for the leader. A quorum and its disks are
/// mostly faster.
const PATIENCE: Duration = Duration::from_secs(1);
/// How often the client asks, one node at a time.
const ASK_EVERY: Duration = Duration::from_millis(300);
/// The timeout for that question.
const ASK_TIMEOUT: Duration = Duration::from_millis(700);
/// The most connections beside those to the configured addresses.
const LEARNED: usize = 8;
/// The timeout for connecting to a configured address; then the client tries again.
const CONNECT: Duration = Duration::from_secs(3);
/// The same for a leader's own address. DNS may still have the old one of a leader that has moved, and any node forwards calls.
const CONNECT_TO_LEADER: Duration = Duration::from_secs(1);

/// The server for one call.
#[derive(Debug, Clone)]
pub(crate) struct Route {
    pub(crate) channel: Channel,
    address: Arc<str>,
    since: Instant,
}

/// The connections to the servers of one cluster.
#[derive(Debug)]
pub(crate) struct Routes {
    /// In the given order. Empty if the user brought the channel.
    configured: Vec<Arc<str>>,
    security: Security,
    state: Mutex<State>,
    /// Changes when another node turns out to be the leader.
    deserted: watch::Sender<()>,
}

#[derive(Debug)]
struct State {
    current: Route,
    /// The index of the configured address that is tried next.
    next: usize,
    channels: BTreeMap<Arc<str>, Channel>,
    avoided: Vec<(Arc<str>, Instant)>,
    /// For each address: when another node turned out to be the leader in its place.
    deserted: BTreeMap<Arc<str>, Instant>,
    /// Which node was last asked for the leader, and when.
    asked: Option<(Arc<str>, Instant)>,
    /// Whether that question is still unanswered.
    asks: bool,
}

impl State {
    fn new(current: Route, channels: BTreeMap<Arc<str>, Channel>) -> Self {
        Self { current, next: 1, channels, avoided: Vec::new(), deserted: BTreeMap::new(), asked: None, asks: false }
    }

    fn avoids(&mut self, address: &str, now: Instant) -> bool {
        self.avoided.retain(|(_, until)| *until > now);
        self.avoided.iter().any(|(avoided, _)| **avoided == *address)
    }

    /// The next address after the one that was asked last, in a ring without `route`.
    fn to_ask(&self, route: &Route) -> Option<(Arc<str>, Channel)> {
        let last = self.asked.as_ref().map_or(Bound::Unbounded, |(last, _)| Bound::Excluded(Arc::clone(last)));
        let ring = self.channels.range((last, Bound::Unbounded)).chain(&self.channels);
        let mut others = ring.filter(|(address, _)| **address != route.address);
        others.next().map(|(address, channel)| (Arc::clone(address), channel.clone()))
    }
}

impl Routes {
    /// Connects to the servers at `addresses`, at least one. Must be called within a Tokio runtime.
    pub(crate) fn to(addresses: &[String], security: Security) -> Result<Self, Error> {
        let mut channels = BTreeMap::new();
        let mut configured = Vec::new();
        for address in addresses {
            let endpoint = security.endpoint(address)?;
            let address = name(&endpoint);
            channels.entry(Arc::clone(&address)).or_insert_with(|| security.connect(&endpoint, CONNECT));
            configured.push(address);
        }
        let first = configured.first().and_then(|address| {
            let channel = channels.get(address)?.clone();
            Some(Route { channel, address: Arc::clone(address), since: retry::now() })
        });
        let Some(current) = first else {
            return Err(Error::Config { expected: "at least one address of a server", got: "none".to_owned() });
        };
        let state = Mutex::new(State::new(current, channels));
        Ok(Self { configured, security, state, deserted: watch::Sender::default() })
    }

    /// The only route, over the user's own channel.
    pub(crate) fn over(channel: transport::Channel, security: Security) -> Self {
        let channel = security.over(channel);
        let current = Route { channel, address: "".into(), since: retry::now() };
        let state = State::new(current, BTreeMap::new());
        Self { configured: Vec::new(), security, state: Mutex::new(state), deserted: watch::Sender::default() }
    }

    /// The configured addresses as errors show them, if there are several.
    pub(crate) fn listed(&self) -> Option<Arc<str>> {
        let all: Vec<&str> = self.configured.iter().map(|address| shown(address)).collect();
        (all.len() > 1).then(|| all.join(", ").into())
    }

    /// Whether the user brought the channel.
    pub(crate) fn is_users_channel(&self) -> bool {
        self.configured.is_empty()
    }

    /// New connections to the same addresses, which the current runtime drives.
    pub(crate) fn anew(&self) -> Result<Self, Error> {
        let addresses: Vec<_> = self.configured.iter().map(ToString::to_string).collect();
        Self::to(&addresses, self.security.clone())
    }

    /// The route for the next call.
    pub(crate) fn route(&self) -> Route {
        Route { since: retry::now(), ..self.lock().current.clone() }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the leader from a reply's metadata. Returns whether the next call goes to another node.
    pub(crate) fn answered(&self, metadata: &MetadataMap) -> bool {
        self.follow(metadata, retry::now())
    }

    /// Handles a failed attempt on `route`, and says why it failed. If the connection failed, the text has the address.
    pub(crate) fn ended(&self, route: &Route, status: &Status) -> Ended {
        let at = |text: String| match &*route.address {
            "" => text,
            address => format!("{}: {text}", shown(address)),
        };
        let ended = match Ended::from_status(status) {
            Ended::NotSent(text) => Ended::NotSent(at(text)),
            Ended::Unknown(text) => Ended::Unknown(at(text)),
            refused @ Ended::Refused(_) => refused,
        };
        self.failed(route, &ended, status.metadata());
        ended
    }

    /// After a failed attempt, the next one may go to another node.
    fn failed(&self, route: &Route, ended: &Ended, metadata: &MetadataMap) {
        let now = retry::now();
        let unreachable = matches!(ended, Ended::NotSent(_));
        if let Ended::Refused(refusal) = ended {
            let elsewhere = matches!(refusal.reason, Reason::NotLeader | Reason::NoQuorum | Reason::Draining);
            if !elsewhere || self.follow(metadata, now) {
                return;
            }
        }
        let mut state = self.lock();
        if unreachable {
            state.avoided.retain(|(address, until)| *until > now && *address != route.address);
            state.avoided.push((Arc::clone(&route.address), now + AVOID));
        }
        if state.current.address != route.address || self.configured.is_empty() {
            return;
        }
        for _ in 0..self.configured.len() {
            let address = &self.configured[state.next % self.configured.len()];
            state.next = state.next.wrapping_add(1);
            if let Some(channel) = state.channels.get(address).filter(|_| *address != route.address) {
                state.current = Route { channel: channel.clone(), address: Arc::clone(address), since: now };
                return;
            }
        }
    }

    /// The leader that a reply's metadata names.
    fn leader_named(&self, metadata: &MetadataMap) -> Option<Endpoint> {
        let leader = metadata.get(metadata::LEADER)?.to_str().ok()?;
        // Replies name no scheme. A client of `https://` must not go on in plaintext, with its token.
        let is_encrypted = self.configured.iter().any(|address| address.starts_with("https://"));
        let scheme = if is_encrypted && !leader.contains("://") { "https://" } else { "" };
        let endpoint = self.security.endpoint(&format!("{scheme}{leader}"));
        if endpoint.is_err() {
            tracing::debug!(leader, "expected a leader's address, but it is none");
        }
        endpoint.ok()
    }

    /// Follows the leader that a reply names. Returns whether that is another node.
    fn follow(&self, metadata: &MetadataMap, now: Instant) -> bool {
        let Some(leader) = self.leader_named(metadata) else { return false };
        let mut state = self.lock();
        if state.current.address == name(&leader) {
            return false;
        }
        self.go_to(&mut state, &leader, now)
    }

    /// Sends the next calls to `leader`, unless it could not be reached a moment ago.
    fn go_to(&self, state: &mut State, leader: &Endpoint, now: Instant) -> bool {
        let address = name(leader);
        // The user brought the channel, and the client does not know how to reach another server over it.
        if self.configured.is_empty() || state.avoids(&address, now) {
            return false;
        }
        if !state.channels.contains_key(&address) && state.channels.len() >= self.configured.len() + LEARNED {
            state.channels.retain(|known, _| self.configured.contains(known));
        }
        let connect = || self.security.connect(leader, CONNECT_TO_LEADER);
        let channel = state.channels.entry(Arc::clone(&address)).or_insert_with(connect).clone();
        tracing::debug!(%address, "follows the leader");
        state.current = Route { channel, address, since: now };
        true
    }

    /// Waits for `attempt`, or until another node turns out to be the leader. An answer may take `wait`.
    pub(crate) async fn attend<T>(
        self: &Arc<Self>,
        route: &Route,
        wait: Duration,
        attempt: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        tokio::select! {
            biased;
            ended = attempt => ended,
            () = self.left(route, Some(route.since + wait)) => Err(elsewhere()),
        }
    }

    /// Waits until a node other than that of `route` turns out to be the leader. It starts to ask the other nodes if no
    /// answer has come for a while since `heard`. `None`: no answer is expected.
    pub(crate) async fn left(self: &Arc<Self>, route: &Route, heard: Option<Instant>) {
        let mut told = self.deserted.subscribe();
        let mut next = heard.map(|heard| heard + PATIENCE);
        loop {
            if self.lock().deserted.get(&route.address).is_some_and(|at| *at >= route.since) {
                return;
            }
            tokio::select! {
                // This cannot fail: `self` has the sender.
                _ = told.changed() => {}
                () = until(next) => {
                    self.ask(route);
                    next = Some(retry::now() + ASK_EVERY);
                }
            }
        }
    }

    /// Asks another node for the leader, unless such a question is unanswered.
    fn ask(self: &Arc<Self>, route: &Route) {
        let now = retry::now();
        let mut state = self.lock();
        if state.asks || state.asked.as_ref().is_some_and(|(_, at)| now < *at + ASK_EVERY) {
            return;
        }
        let Some((address, channel)) = state.to_ask(route) else { return };
        state.asked = Some((Arc::clone(&address), now));
        state.asks = true;
        drop(state);
        let (routes, route) = (Arc::clone(self), route.clone());
        tokio::spawn(async move {
            let answer = tokio::time::timeout(ASK_TIMEOUT, status(channel)).await;
            routes.lock().asks = false;
            let leader = match answer {
                Ok(Ok(answer)) if leads(answer.get_ref()) => routes.security.endpoint(&address).ok(),
                Ok(Ok(answer)) => routes.leader_named(answer.metadata()),
                Ok(Err(_)) | Err(_) => None,
            };
            if let Some(leader) = leader {
                routes.found(&route, &leader, retry::now());
            }
        });
    }

    /// Another node has answered that `leader` leads, while a call over `route` waits.
    fn found(&self, route: &Route, leader: &Endpoint, now: Instant) {
        if name(leader) == route.address {
            return;
        }
        let mut state = self.lock();
        if self.go_to(&mut state, leader, now) {
            let State { deserted, channels, .. } = &mut *state;
            deserted.retain(|address, _| channels.contains_key(address));
            deserted.insert(Arc::clone(&route.address), now);
            drop(state);
            self.deserted.send_replace(());
        }
    }
}

/// The error for a call that waited at a node while another one became the leader.
pub(crate) fn elsewhere() -> Status {
    Status::unavailable("the server did not answer, and another one leads")
}

async fn status(channel: Channel) -> Result<Response<v1::GetStatusResponse>, Status> {
    let mut request = Request::new(v1::GetStatusRequest {});
    request.set_timeout(ASK_TIMEOUT);
    AdminServiceClient::new(channel).get_status(request).await
}

/// Whether the node with this status is a serving leader.
fn leads(status: &v1::GetStatusResponse) -> bool {
    status.role() == v1::NodeRole::Leader && status.serving
}

/// An address as errors show it.
fn shown(address: &str) -> &str {
    address.trim_start_matches("http://")
}

/// An endpoint's name: its address without a trailing slash.
fn name(endpoint: &Endpoint) -> Arc<str> {
    endpoint.uri().to_string().trim_end_matches('/').into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Refusal;

    fn routes(addresses: &[&str]) -> Routes {
        Routes::to(&addresses.iter().map(|address| (*address).to_owned()).collect::<Vec<_>>(), Security::default())
            .expect("addresses")
    }

    fn leader(address: &str) -> MetadataMap {
        let mut metadata = MetadataMap::new();
        metadata.insert(metadata::LEADER, address.parse().expect("a value"));
        metadata
    }

    fn not_leader() -> Ended {
        Ended::Refused(Refusal {
            code: tonic::Code::Unavailable,
            reason: Reason::NotLeader,
            text: String::new(),
            metadata: BTreeMap::new(),
            retry_after: None,
        })
    }

    fn current(routes: &Routes) -> String {
        routes.route().address.to_string()
    }

    #[tokio::test]
    async fn a_failed_address_gives_way_to_the_next_in_turn() {
        let routes = routes(&["a:1", "http://b:2/", "c:3"]);
        let mut seen = vec![current(&routes)];
        for _ in 0..3 {
            routes.failed(&routes.route(), &Ended::NotSent("refused".to_owned()), &MetadataMap::new());
            seen.push(current(&routes));
        }
        assert_eq!(seen, ["http://a:1", "http://b:2", "http://c:3", "http://a:1"]);
        // A failure on an old route changes nothing, because another call has already moved on.
        let before = routes.route();
        routes.failed(&before, &Ended::Unknown("reset".to_owned()), &MetadataMap::new());
        let moved = current(&routes);
        routes.failed(&before, &Ended::Unknown("reset".to_owned()), &MetadataMap::new());
        assert_eq!(current(&routes), moved);
    }

    #[tokio::test]
    async fn the_leader_is_followed_unless_it_cannot_be_reached() {
        let routes = routes(&["a:1", "b:2"]);
        assert!(!routes.answered(&MetadataMap::new()));
        assert!(routes.answered(&leader("d:4")));
        assert_eq!(current(&routes), "http://d:4");
        assert!(!routes.answered(&leader("d:4")), "it is there already");
        routes.failed(&routes.route(), &Ended::NotSent("refused".to_owned()), &MetadataMap::new());
        let other = current(&routes);
        assert_ne!(other, "http://d:4");
        assert!(!routes.answered(&leader("d:4")), "it was not reached a moment ago");
        assert_eq!(current(&routes), other);
        routes.failed(&routes.route(), &not_leader(), &leader("e:5"));
        assert_eq!(current(&routes), "http://e:5");
        routes.failed(&routes.route(), &not_leader(), &MetadataMap::new());
        assert_eq!(current(&routes), "http://a:1", "without a hint the next one is asked");
        assert!(!routes.answered(&leader("not an address")));
    }

    #[tokio::test]
    async fn a_client_that_trusts_the_authorities_of_the_system_follows_the_leader_with_tls() {
        let routes = routes(&["https://a:1"]);
        assert!(routes.answered(&leader("d:4")));
        assert_eq!(current(&routes), "https://d:4");
    }

    #[tokio::test]
    async fn one_address_is_kept_and_learned_ones_are_bounded() {
        let routes = routes(&["a:1"]);
        routes.failed(&routes.route(), &Ended::NotSent("refused".to_owned()), &MetadataMap::new());
        assert_eq!(current(&routes), "http://a:1");
        for port in 10..100 {
            assert!(routes.answered(&leader(&format!("d:{port}"))));
            assert!(routes.lock().channels.len() <= 1 + LEARNED);
        }
        routes.failed(&routes.route(), &Ended::NotSent("refused".to_owned()), &MetadataMap::new());
        assert_eq!(current(&routes), "http://a:1");
    }
}
