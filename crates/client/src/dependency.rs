//! Dependencies: what the work on messages needs, with its limits and its breaker.

use std::time::{Duration, SystemTime};

use ticketrail_proto::methods::dependency_service;
use ticketrail_proto::v1;

use crate::call::Attempt;
use crate::{Client, Error, wire};

/// One dependency of one namespace, such as `payment-gateway`. It is cheap to clone.
///
/// Queues name it in [`QueueConfig::dependencies`](field@crate::QueueConfig::dependencies), and share its limits. Workers say that
/// it does not answer, with [`TaskError::Unavailable`](crate::TaskError::Unavailable).
///
/// ```no_run
/// # use ticketrail_client::{DependencySettings, QueueConfig};
/// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
/// let limits = DependencySettings { max_leased: Some(50), rate: Some(20.0), ..Default::default() };
/// client.dependency("payment-gateway").put(limits).await?;
/// let bound = QueueConfig::default().dependencies(vec!["payment-gateway".into()]);
/// client.admin().update_queue("payments", bound).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Dependency {
    client: Client,
    name: String,
}

/// A change of one dependency. All these changes have the same form.
macro_rules! change {
    ($self:ident, $request:ident { $($field:ident: $value:expr),* }, $method:ident, $read:expr) => {{
        let make = |attempt: Attempt| v1::$request {
            request_id: Some(attempt.id),
            namespace: $self.client.namespace().to_owned(),
            dependency: $self.name.clone(),
            $($field: $value,)*
        };
        $self.client.changing().change(Duration::ZERO, make, dependency_service::$method, |answer| Ok(Ok($read(answer)))).await
    }};
}

impl Dependency {
    /// The dependency's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Creates the dependency, or changes its settings. Absent settings have their defaults, or stay as they are. Returns
    /// whether it was created.
    ///
    /// # Errors
    /// As for every change.
    pub async fn put(&self, settings: DependencySettings) -> Result<bool, Error> {
        let settings = settings.into_wire();
        let created = |put: v1::PutDependencyResponse| put.created;
        change!(self, PutDependencyRequest { settings: Some(settings) }, PUT_DEPENDENCY, created)
    }

    /// Shows the dependency, with the names of its first 100 queues.
    ///
    /// # Errors
    /// [`Reason::DependencyNotFound`](crate::Reason::DependencyNotFound); otherwise as for every read.
    pub async fn get(&self) -> Result<DependencyInfo, Error> {
        let make = || v1::GetDependencyRequest {
            namespace: self.client.namespace().to_owned(),
            dependency: self.name.clone(),
            stale_ok: false,
        };
        match self.client.reading().read(make, dependency_service::GET_DEPENDENCY).await?.dependency {
            Some(info) => Ok(DependencyInfo::from_wire(info)),
            None => Err(Error::Protocol { expected: "a dependency", found: "none".to_owned() }),
        }
    }

    /// Opens the breaker by hand: the queues deliver nothing, not even probes, until it is closed by hand.
    ///
    /// # Errors
    /// [`Reason::DependencyNotFound`](crate::Reason::DependencyNotFound); otherwise as for every change.
    pub async fn open(&self, reason: &str, author: &str) -> Result<(), Error> {
        let (reason, author) = (reason.to_owned(), author.to_owned());
        change!(self, OpenBreakerRequest { reason: reason.clone(), author: author.clone() }, OPEN_BREAKER, |_| ())
    }

    /// Closes the breaker by hand. Earlier signals are forgotten, and new ones can open it again.
    ///
    /// # Errors
    /// As for [`Dependency::open`].
    pub async fn close(&self, reason: &str, author: &str) -> Result<(), Error> {
        let (reason, author) = (reason.to_owned(), author.to_owned());
        change!(self, CloseBreakerRequest { reason: reason.clone(), author: author.clone() }, CLOSE_BREAKER, |_| ())
    }

    /// Deletes the dependency.
    ///
    /// # Errors
    /// [`Reason::DependencyInUse`](crate::Reason::DependencyInUse) while queues name it; otherwise as for [`Dependency::open`].
    pub async fn delete(&self) -> Result<(), Error> {
        change!(self, DeleteDependencyRequest {}, DELETE_DEPENDENCY, |_| ())
    }
}

impl Client {
    /// Returns a dependency of the client's namespace. Names are as those of queues. This sends nothing.
    pub fn dependency(&self, name: impl Into<String>) -> Dependency {
        Dependency { client: self.clone(), name: name.into() }
    }

    /// Lists all dependencies of the namespace, by name, without the names of their queues. It reads page by page.
    ///
    /// # Errors
    /// As for every read.
    pub async fn dependencies(&self) -> Result<Vec<DependencyInfo>, Error> {
        let mut dependencies = Vec::new();
        let mut page_token = String::new();
        loop {
            let make = || v1::ListDependenciesRequest {
                namespace: self.namespace().to_owned(),
                page_size: 1_000,
                page_token: page_token.clone(),
                stale_ok: false,
            };
            let page = self.reading().read(make, dependency_service::LIST_DEPENDENCIES).await?;
            dependencies.extend(page.dependencies.into_iter().map(DependencyInfo::from_wire));
            if page.next_page_token.is_empty() {
                return Ok(dependencies);
            }
            page_token = page.next_page_token;
        }
    }
}

/// The settings of a dependency. An absent setting has its default when the dependency is created, and stays as it is in a
/// change. Replies have all settings.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DependencySettings {
    /// The maximum number of leases at one time, over all its queues, up to 1,000,000; 0: no limit. Default 0.
    pub max_leased: Option<u64>,
    /// How many messages a second may be leased, over all its queues: up to 1,000,000, with three decimals; 0: no limit.
    /// Default 0.
    pub rate: Option<f64>,
    /// How many messages may be leased at once after a quiet time, up to 1,000,000; 0: as many as `rate` gives in a second.
    /// Default 0.
    pub burst: Option<u64>,
    /// How many signals open the breaker, up to 10,000, if they are at least half of the outcomes; 0: only a person opens it.
    /// Default 5.
    pub breaker_signals: Option<u32>,
    /// How far the breaker looks back, 1 s to 1 h. Default 5 min.
    pub breaker_window: Option<Duration>,
    /// For how long the breaker stays open before its first probe, 100 ms to 1 day. Default 5 s.
    pub breaker_pause: Option<Duration>,
    /// Each failed probe doubles the pause, up to this one: from `breaker_pause` to 1 day. Default 1 min.
    pub breaker_pause_cap: Option<Duration>,
    /// The maximum number of probes at one time, 1 to 100. Default 1.
    pub breaker_probes: Option<u32>,
}

impl DependencySettings {
    pub(crate) fn into_wire(self) -> v1::DependencySettings {
        v1::DependencySettings {
            max_leased: self.max_leased,
            rate: self.rate,
            burst: self.burst,
            breaker_signals: self.breaker_signals,
            breaker_window: self.breaker_window.map(wire::to_duration),
            breaker_pause: self.breaker_pause.map(wire::to_duration),
            breaker_pause_cap: self.breaker_pause_cap.map(wire::to_duration),
            breaker_probes: self.breaker_probes,
        }
    }

    fn from_wire(settings: v1::DependencySettings) -> Self {
        Self {
            max_leased: settings.max_leased,
            rate: settings.rate,
            burst: settings.burst,
            breaker_signals: settings.breaker_signals,
            breaker_window: settings.breaker_window.and_then(wire::duration),
            breaker_pause: settings.breaker_pause.and_then(wire::duration),
            breaker_pause_cap: settings.breaker_pause_cap.and_then(wire::duration),
            breaker_probes: settings.breaker_probes,
        }
    }
}

/// A dependency, as the server shows it.
#[derive(Debug, Clone, PartialEq)]
pub struct DependencyInfo {
    /// Its name.
    pub name: String,
    /// All its settings.
    pub settings: DependencySettings,
    /// When it was created.
    pub created_at: SystemTime,
    /// How many queues name it.
    pub queues: u64,
    /// The names of the first 100 of them. [`Client::dependencies`] leaves them out.
    pub queue_names: Vec<String>,
    /// Leases of these queues now.
    pub leased: u64,
    /// Its breaker.
    pub breaker: Breaker,
}

/// The breaker of a dependency.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Breaker {
    /// Its state.
    pub state: BreakerState,
    /// Since when it is closed, or since when it is not. `None`: it was always closed.
    pub since: Option<SystemTime>,
    /// When the next probe may be delivered. `None`: it is closed, sends probes already, or was opened by hand.
    pub next_probe_at: Option<SystemTime>,
    /// The code of the last signal, if it has opened by itself.
    pub code: String,
    /// The text of the last signal, if it has opened by itself.
    pub text: String,
    /// Whether a person has changed it last.
    pub by_hand: bool,
    /// The reason that this person gave.
    pub reason: String,
    /// The person or program that changed it.
    pub author: String,
    /// How often it has opened by itself. Failed probes do not count.
    pub opened: u64,
}

/// The state of a breaker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum BreakerState {
    /// The queues deliver.
    Closed,
    /// The queues do not deliver.
    Open,
    /// The queues deliver probes, to find out whether the dependency is back.
    HalfOpen,
    /// A state that this version does not know.
    Other,
}

impl BreakerState {
    fn from_wire(state: i32) -> Self {
        match v1::BreakerState::try_from(state) {
            Ok(v1::BreakerState::Closed) => BreakerState::Closed,
            Ok(v1::BreakerState::Open) => BreakerState::Open,
            Ok(v1::BreakerState::HalfOpen) => BreakerState::HalfOpen,
            Ok(v1::BreakerState::Unspecified) | Err(_) => BreakerState::Other,
        }
    }

    /// The state's name.
    pub fn as_str(self) -> &'static str {
        match self {
            BreakerState::Closed => "closed",
            BreakerState::Open => "open",
            BreakerState::HalfOpen => "half-open",
            BreakerState::Other => "other",
        }
    }
}

impl DependencyInfo {
    fn from_wire(info: v1::DependencyInfo) -> Self {
        Self {
            name: info.name,
            settings: DependencySettings::from_wire(info.settings.unwrap_or_default()),
            created_at: wire::some_time(info.created_at),
            queues: info.queues,
            queue_names: info.queue_names,
            leased: info.leased,
            breaker: Breaker::from_wire(info.breaker.unwrap_or_default()),
        }
    }
}

impl Breaker {
    fn from_wire(breaker: v1::Breaker) -> Self {
        Self {
            state: BreakerState::from_wire(breaker.state),
            since: wire::maybe_time(breaker.since),
            next_probe_at: wire::maybe_time(breaker.next_probe_at),
            code: breaker.code,
            text: breaker.text,
            by_hand: breaker.by_hand,
            reason: breaker.reason,
            author: breaker.author,
            opened: breaker.opened,
        }
    }
}

/// What may hold back the ready messages of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveryLimit {
    /// What it counts.
    pub kind: LimitKind,
    /// The name of the dependency that sets it. Empty: the queue itself does.
    pub dependency: String,
    /// How many more messages may be leased now.
    pub free: u64,
    /// The state of the breaker, open or half-open. `None` for other limits.
    pub breaker: Option<BreakerState>,
    /// Since when the breaker is not closed. `None` for other limits.
    pub since: Option<SystemTime>,
    /// When there will be more. `None`: when a lease ends, or when the breaker is closed by hand.
    pub more_at: Option<SystemTime>,
}

/// What a limit on delivery counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum LimitKind {
    /// Leases at one time.
    Leases,
    /// Leases by time.
    Rate,
    /// Probes: the breaker of a dependency is not closed.
    Breaker,
    /// A limit that this version does not know.
    Other,
}

impl LimitKind {
    /// The limit's name.
    pub fn as_str(self) -> &'static str {
        match self {
            LimitKind::Leases => "leases",
            LimitKind::Rate => "rate",
            LimitKind::Breaker => "breaker",
            LimitKind::Other => "other",
        }
    }
}

impl DeliveryLimit {
    pub(crate) fn from_wire(limit: v1::DeliveryLimit) -> Self {
        let kind = match v1::LimitKind::try_from(limit.kind) {
            Ok(v1::LimitKind::Leases) => LimitKind::Leases,
            Ok(v1::LimitKind::Rate) => LimitKind::Rate,
            Ok(v1::LimitKind::Breaker) => LimitKind::Breaker,
            Ok(v1::LimitKind::Keys | v1::LimitKind::Unspecified) | Err(_) => LimitKind::Other,
        };
        Self {
            kind,
            dependency: limit.dependency,
            free: limit.free,
            breaker: (kind == LimitKind::Breaker).then(|| BreakerState::from_wire(limit.breaker_state)),
            since: wire::maybe_time(limit.since),
            more_at: wire::maybe_time(limit.more_at),
        }
    }
}
