//! For operators: queues, and the status of a node.

use std::future::IntoFuture;
use std::time::{Duration, SystemTime};

use ticketrail_proto::v1;
use ticketrail_proto::v1::admin_service_client::AdminServiceClient;

use crate::call::{Attempt, service};
use crate::queue::Calling;
use crate::settings::QueueSettings;
use crate::validate::Validate;
use crate::{Client, DeliveryLimit, Error, wire};

/// The operations for operators.
///
/// ```no_run
/// # use ticketrail_client::{Client, QueueSettings};
/// # async fn example(client: Client) -> Result<(), ticketrail_client::Error> {
/// let settings = QueueSettings { max_depth: Some(2_400), max_attempts: Some(3), ..QueueSettings::default() };
/// client.admin().create_queue("payments", settings).await?;
/// for queue in client.admin().queues().await? {
///     println!("{}: {} ready", queue.name, queue.stats.ready);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Admin {
    client: Client,
}

/// A change of one queue. All these changes have the same form.
macro_rules! change {
    ($self:ident, $queue:expr, $request:ident { $($field:ident: $value:expr),* }, $method:ident, $read:expr) => {{
        let make = |attempt: Attempt| v1::$request {
            request_id: Some(attempt.id),
            namespace: $self.client.namespace().to_owned(),
            queue: $queue.to_owned(),
            $($field: $value,)*
        };
        let send = async |channel, request| service!(AdminServiceClient, channel).$method(request).await;
        $self.client.changing().change(Duration::ZERO, make, send, |answer| Ok(Ok($read(answer)))).await
    }};
}

impl Admin {
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn new(client: Client) -> Self {
        Self { client }
    }

    /// Asks whether the server would refuse a change, without making it.
    pub fn validate(&self) -> Validate<'_> {
        Validate::new(&self.client)
    }

    /// Creates a queue and returns its id. Settings that are absent get their defaults.
    ///
    /// # Errors
    /// [`Reason::QueueExists`](crate::Reason::QueueExists) if the queue exists.
    pub async fn create_queue(&self, queue: &str, settings: QueueSettings) -> Result<u64, Error> {
        let settings = settings.into_wire();
        change!(
            self,
            queue,
            CreateQueueRequest { settings: Some(settings.clone()), validate_only: false },
            create_queue,
            |answer: v1::CreateQueueResponse| answer.queue_id
        )
    }

    /// Changes a queue's settings. Settings that are absent stay as they are.
    ///
    /// # Errors
    /// [`Reason::QueueNotFound`](crate::Reason::QueueNotFound); otherwise as for every change.
    pub async fn update_queue(&self, queue: &str, settings: QueueSettings) -> Result<(), Error> {
        let settings = settings.into_wire();
        change!(
            self,
            queue,
            UpdateQueueRequest { settings: Some(settings.clone()), validate_only: false },
            update_queue,
            |_| ()
        )
    }

    /// Deletes a queue and all its messages, and returns how many there were. Leases on them are void.
    ///
    /// # Errors
    /// As for [`Admin::update_queue`].
    pub async fn delete_queue(&self, queue: &str) -> Result<u64, Error> {
        change!(self, queue, DeleteQueueRequest {}, delete_queue, |answer: v1::DeleteQueueResponse| answer.messages)
    }

    /// Deletes all messages that are not leased, and returns how many there were.
    ///
    /// # Errors
    /// As for [`Admin::update_queue`].
    pub async fn purge_queue(&self, queue: &str) -> Result<u64, Error> {
        change!(self, queue, PurgeQueueRequest {}, purge_queue, |answer: v1::PurgeQueueResponse| answer.messages)
    }

    /// Stops delivery. Producers can still enqueue.
    ///
    /// # Errors
    /// As for [`Admin::update_queue`].
    pub async fn pause_queue(&self, queue: &str, pause: Pause) -> Result<(), Error> {
        let pause = v1::Pause { reason: pause.reason, author: pause.author, until: pause.until.map(Into::into) };
        change!(self, queue, PauseQueueRequest { pause: Some(pause.clone()) }, pause_queue, |_| ())
    }

    /// Resumes delivery.
    ///
    /// # Errors
    /// As for [`Admin::update_queue`].
    pub async fn resume_queue(&self, queue: &str) -> Result<(), Error> {
        change!(self, queue, ResumeQueueRequest {}, resume_queue, |_| ())
    }

    /// Refuses enqueues. Delivery goes on.
    ///
    /// # Errors
    /// As for [`Admin::update_queue`].
    pub async fn close_queue(&self, queue: &str) -> Result<(), Error> {
        change!(self, queue, CloseQueueRequest {}, close_queue, |_| ())
    }

    /// Accepts enqueues again.
    ///
    /// # Errors
    /// As for [`Admin::update_queue`].
    pub async fn reopen_queue(&self, queue: &str) -> Result<(), Error> {
        change!(self, queue, ReopenQueueRequest {}, reopen_queue, |_| ())
    }

    /// Shows one queue.
    ///
    /// # Errors
    /// [`Reason::QueueNotFound`](crate::Reason::QueueNotFound); otherwise as for every read.
    pub async fn queue(&self, queue: &str) -> Result<QueueInfo, Error> {
        let make = || v1::GetQueueRequest {
            namespace: self.client.namespace().to_owned(),
            queue: queue.to_owned(),
            stale_ok: false,
            with_workers: false,
        };
        let send = async |channel, request| service!(AdminServiceClient, channel).get_queue(request).await;
        match self.client.reading().read(make, send).await?.queue {
            Some(info) => Ok(QueueInfo::from_wire(info)),
            None => Err(Error::Protocol { expected: "a queue", found: "none".to_owned() }),
        }
    }

    /// Lists all queues of the namespace, by name. It reads page by page, at most 100,000 queues.
    ///
    /// # Errors
    /// As for every read.
    pub async fn queues(&self) -> Result<Vec<QueueInfo>, Error> {
        self.list_queues().all_pages().await
    }

    /// Lists the queues of all namespaces, by namespace and name.
    ///
    /// # Errors
    /// As for every read.
    pub async fn all_queues(&self) -> Result<Vec<QueueInfo>, Error> {
        self.list_queues().all_namespaces().all_pages().await
    }

    /// Lists queues page by page, for programs that must not hold all of them at once. By default, it shows the first 100 of
    /// the namespace, by name.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let page = client.admin().list_queues().page_size(20).await?;
    /// println!("{} queues; more: {}", page.queues.len(), page.next.is_some());
    /// # Ok(())
    /// # }
    /// ```
    pub fn list_queues(&self) -> ListQueues {
        let namespace = self.client.namespace().to_owned();
        ListQueues { client: self.client.clone(), request: v1::ListQueuesRequest { namespace, ..Default::default() } }
    }

    /// Shows the status of the node that answers: role, term, log, disk.
    ///
    /// # Errors
    /// As for every read.
    pub async fn status(&self) -> Result<NodeStatus, Error> {
        let make = || v1::GetStatusRequest {};
        let send = async |channel, request| service!(AdminServiceClient, channel).get_status(request).await;
        self.client.reading().read(make, send).await.map(NodeStatus::from_wire)
    }
}

/// A request for a page of queues; await it.
#[derive(Debug, Clone)]
#[must_use = "nothing is asked until it is awaited"]
pub struct ListQueues {
    pub(crate) client: Client,
    pub(crate) request: v1::ListQueuesRequest,
}

impl ListQueues {
    /// The queues of all namespaces, in the order in which they were created.
    pub fn all_namespaces(mut self) -> Self {
        self.request.namespace.clear();
        self.request.all_namespaces = true;
        self
    }

    /// The maximum number of queues in a page, 1 to 1,000. Default 100.
    pub fn page_size(mut self, size: u32) -> Self {
        self.request.page_size = size;
        self
    }

    /// Continues after a previous page: its [`QueuePage::next`].
    pub fn after(mut self, token: impl Into<String>) -> Self {
        self.request.page_token = token.into();
        self
    }

    /// Allows a stale answer: the node answers from what it has applied. That also works without a leader.
    pub fn stale_ok(mut self) -> Self {
        self.request.stale_ok = true;
        self
    }

    /// Reads all pages. Returns the queues by namespace and name.
    ///
    /// # Errors
    /// As for every read.
    pub async fn all_pages(self) -> Result<Vec<QueueInfo>, Error> {
        let (mut queues, mut call) = (Vec::new(), self.page_size(1_000));
        loop {
            let page = call.clone().await?;
            queues.extend(page.queues);
            let Some(token) = page.next else { break };
            call = call.after(token);
        }
        queues.sort_by(|one, other| (&one.namespace, &one.name).cmp(&(&other.namespace, &other.name)));
        Ok(queues)
    }
}

impl IntoFuture for ListQueues {
    type Output = Result<QueuePage, Error>;
    type IntoFuture = Calling<QueuePage>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let send = async |channel, request| service!(AdminServiceClient, channel).list_queues(request).await;
            let page = self.client.reading().read(|| self.request.clone(), send).await?;
            let queues = page.queues.into_iter().map(QueueInfo::from_wire).collect();
            Ok(QueuePage { queues, next: wire::maybe_text(page.next_page_token) })
        })
    }
}

/// A page of queues.
#[derive(Debug, Clone, PartialEq)]
pub struct QueuePage {
    /// The queues.
    pub queues: Vec<QueueInfo>,
    /// Where the next page starts, for [`ListQueues::after`]. `None`: this is the last page.
    pub next: Option<String>,
}

/// Why delivery is stopped, by whom, and until when.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pause {
    /// The reason; at most 512 bytes.
    pub reason: String,
    /// The person or program that paused it; at most 512 bytes.
    pub author: String,
    /// When the pause ends. `None`: when the queue is resumed.
    pub until: Option<SystemTime>,
}

impl Pause {
    pub(crate) fn from_wire(pause: v1::Pause) -> Self {
        Self { reason: pause.reason, author: pause.author, until: wire::maybe_time(pause.until) }
    }
}

/// A queue with its settings and counters.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueInfo {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Its id. A queue that is deleted and created again has a new id.
    pub id: u64,
    /// When it was created.
    pub created_at: SystemTime,
    /// All its settings; none is absent.
    pub settings: QueueSettings,
    /// The pause. `None`: the queue is not paused.
    pub pause: Option<Pause>,
    /// Whether enqueues are refused.
    pub closed: bool,
    /// Its counters.
    pub stats: QueueStats,
    /// Messages in its dead-letter queue now.
    pub dead_letters: u64,
    /// What may hold back its ready messages now. Empty: nothing does.
    pub limits: Vec<DeliveryLimit>,
}

impl QueueInfo {
    pub(crate) fn from_wire(info: v1::QueueInfo) -> Self {
        Self {
            namespace: info.namespace,
            name: info.name,
            id: info.id,
            created_at: wire::some_time(info.created_at),
            settings: QueueSettings::from_wire(info.settings.unwrap_or_default()),
            pause: info.pause.map(Pause::from_wire),
            closed: info.closed,
            stats: QueueStats::from_wire(info.stats.unwrap_or_default()),
            dead_letters: info.dead_letters,
            limits: info.limits.into_iter().map(DeliveryLimit::from_wire).collect(),
        }
    }
}

/// The counters of a queue. Counters without "now" count since the queue was created.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct QueueStats {
    /// Messages ready now.
    pub ready: u64,
    /// Messages delayed now.
    pub delayed: u64,
    /// Messages blocked now: they wait for an earlier message of their group.
    pub blocked: u64,
    /// Messages leased now.
    pub leased: u64,
    /// The size of all ready, delayed, blocked and leased messages, in bytes.
    pub bytes: u64,
    /// Messages enqueued.
    pub enqueued: u64,
    /// Messages moved here from another queue.
    pub moved_in: u64,
    /// Messages acked.
    pub acked: u64,
    /// Messages moved to another queue, such as the dead-letter queue.
    pub moved_out: u64,
    /// Messages deleted because they expired.
    pub expired_dropped: u64,
    /// Messages cancelled.
    pub cancelled: u64,
    /// Messages purged.
    pub purged: u64,
    /// Messages deleted because their attempts were used up.
    pub dropped: u64,
    /// Deliveries: leases granted, and messages acked as they were received.
    pub delivered: u64,
    /// Deliveries of messages that had been leased before.
    pub redelivered: u64,
    /// Failures counted.
    pub failed: u64,
    /// Leases that expired.
    pub leases_expired: u64,
    /// Messages ever taken over a bound: dead letters, and enqueues of commits that ack as many messages.
    pub over_bound: u64,
    /// Since when the oldest ready message has been ready. `None`: none is ready.
    pub oldest_ready_at: Option<SystemTime>,
    /// How long ago that was. `None`: none is ready.
    pub oldest_ready_age: Option<Duration>,
    /// Enqueues that added nothing, because the queue remembered their dedup id.
    pub duplicates: u64,
    /// Outcomes of acks that were not kept, because there were too many.
    pub outcomes_dropped: u64,
    /// Messages that came back from a dead-letter queue; `moved_in` counts them too.
    pub redriven: u64,
    /// Dedup ids remembered now.
    pub dedup_ids: u64,
    /// Outcomes of acks kept now.
    pub outcomes: u64,
    /// Groups that wait for a dead letter now.
    pub groups_blocked: u64,
    /// Leases that ended because a dependency was unavailable. No failure was counted.
    pub held: u64,
    /// How many messages a second the workers finish while there is work: the measured rate, or else the expected rate.
    /// `None`: both are unknown.
    pub rate: Option<f64>,
    /// While the head of a group, its first message, is delayed, the group waits for it. Since when the group that has
    /// waited longest has waited so. `None`: none waits so.
    pub oldest_delayed_head_at: Option<SystemTime>,
    /// How long that group has waited. `None`: none waits so.
    pub oldest_delayed_head_age: Option<Duration>,
}

impl QueueStats {
    /// Messages in the queue now: ready, delayed, blocked and leased.
    pub fn depth(&self) -> u64 {
        self.ready.saturating_add(self.delayed).saturating_add(self.blocked).saturating_add(self.leased)
    }

    /// Messages that have left the queue by themselves: acked, dropped, moved away or expired. Its rate is the queue's
    /// throughput.
    pub fn finished(&self) -> u64 {
        [self.acked, self.dropped, self.moved_out, self.expired_dropped].into_iter().fold(0, u64::saturating_add)
    }

    fn from_wire(stats: v1::QueueStats) -> Self {
        Self {
            ready: stats.ready,
            delayed: stats.delayed,
            blocked: stats.blocked,
            leased: stats.leased,
            bytes: stats.bytes,
            enqueued: stats.enqueued,
            moved_in: stats.moved_in,
            acked: stats.acked,
            moved_out: stats.moved_out,
            expired_dropped: stats.expired_dropped,
            cancelled: stats.cancelled,
            purged: stats.purged,
            dropped: stats.dropped,
            delivered: stats.delivered,
            redelivered: stats.redelivered,
            failed: stats.failed,
            leases_expired: stats.leases_expired,
            over_bound: stats.over_bound,
            oldest_ready_at: wire::maybe_time(stats.oldest_ready_at),
            oldest_ready_age: stats.oldest_ready_age.and_then(wire::duration),
            duplicates: stats.duplicates,
            outcomes_dropped: stats.outcomes_dropped,
            redriven: stats.redriven,
            dedup_ids: stats.dedup_ids,
            outcomes: stats.outcomes,
            groups_blocked: stats.groups_blocked,
            held: stats.held,
            rate: stats.rate,
            oldest_delayed_head_at: wire::maybe_time(stats.oldest_delayed_head_at),
            oldest_delayed_head_age: stats.oldest_delayed_head_age.and_then(wire::duration),
        }
    }
}

/// The Raft role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// The leader: all changes go through it.
    Leader,
    /// A follower of the leader.
    Follower,
    /// A candidate in an election.
    Candidate,
    /// A learner: it follows the leader, and has no vote.
    Learner,
    /// A role that this version does not know.
    Other,
}

impl Role {
    /// The role's name.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::Learner => "learner",
            Role::Other => "other",
        }
    }
}

/// The status of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeStatus {
    /// The server's version.
    pub version: String,
    /// The cluster's id.
    pub cluster_id: String,
    /// The node's Raft id.
    pub node_id: u64,
    /// Its role now.
    pub role: Role,
    /// Its term.
    pub term: u64,
    /// The leader's Raft id, as far as this node knows.
    pub leader_id: Option<u64>,
    /// The index of its last log entry.
    pub last_log_index: u64,
    /// The index of the last log entry that it has applied.
    pub applied_index: u64,
    /// The cluster time of that entry.
    pub cluster_time: SystemTime,
    /// The disk that has its data directory.
    pub disk: DiskStatus,
    /// Whether it is shutting down.
    pub draining: bool,
    /// How long ago it was started.
    pub uptime: Duration,
    /// The settings in force that weaken a guarantee.
    pub unsafe_settings: Vec<String>,
    /// The long polls that wait for messages now.
    pub waiting_receives: u64,
}

impl NodeStatus {
    fn from_wire(status: v1::GetStatusResponse) -> Self {
        let role = match status.role() {
            v1::NodeRole::Unspecified => Role::Other,
            v1::NodeRole::Leader => Role::Leader,
            v1::NodeRole::Follower => Role::Follower,
            v1::NodeRole::Candidate => Role::Candidate,
            v1::NodeRole::Learner => Role::Learner,
        };
        let disk = status.disk.unwrap_or_default();
        Self {
            waiting_receives: status.waiting_receives,
            version: status.version,
            cluster_id: status.cluster_id,
            node_id: status.node_id,
            role,
            term: status.term,
            leader_id: (status.leader_id != 0).then_some(status.leader_id),
            last_log_index: status.last_log_index,
            applied_index: status.applied_index,
            cluster_time: wire::some_time(status.cluster_time),
            disk: DiskStatus {
                free_bytes: disk.free_bytes,
                total_bytes: disk.total_bytes,
                low_watermark_bytes: disk.low_watermark_bytes,
                low: disk.low,
            },
            draining: status.draining,
            uptime: status.uptime.and_then(wire::duration).unwrap_or_default(),
            unsafe_settings: status.unsafe_settings,
        }
    }
}

/// A disk and its free space.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskStatus {
    /// Free space for the server, in bytes.
    pub free_bytes: u64,
    /// The size of the file system, in bytes.
    pub total_bytes: u64,
    /// While less than this is free, in bytes, the server refuses enqueues.
    pub low_watermark_bytes: u64,
    /// Whether free space is below that mark now.
    pub low: bool,
}
