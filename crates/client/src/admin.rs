//! For operators: queues, and the status of a node.

use std::future::IntoFuture;
use std::time::{Duration, SystemTime};

use ticketrail_proto::methods::admin_service;
use ticketrail_proto::v1;

use crate::call::Attempt;
use crate::queue::Calling;
use crate::settings::QueueConfig;
use crate::validate::Validate;
use crate::{Client, Error, QueueInfo, QueuePage, wire};

/// The operations for operators.
///
/// ```no_run
/// # use ticketrail_client::{Client, QueueConfig};
/// # async fn example(client: Client) -> Result<(), ticketrail_client::Error> {
/// let settings = QueueConfig::default().max_depth(2_400).max_attempts(3);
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
        $self.client.changing().change(Duration::ZERO, make, admin_service::$method, |answer| Ok(Ok($read(answer)))).await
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
    pub async fn create_queue(&self, queue: &str, settings: QueueConfig) -> Result<u64, Error> {
        let settings = settings.into_wire();
        change!(
            self,
            queue,
            CreateQueueRequest { settings: Some(settings.clone()), validate_only: false },
            CREATE_QUEUE,
            |answer: v1::CreateQueueResponse| answer.queue_id
        )
    }

    /// Changes a queue's settings. Settings that are absent stay as they are.
    ///
    /// # Errors
    /// [`Reason::QueueNotFound`](crate::Reason::QueueNotFound); otherwise as for every change.
    pub async fn update_queue(&self, queue: &str, settings: QueueConfig) -> Result<(), Error> {
        let settings = settings.into_wire();
        change!(
            self,
            queue,
            UpdateQueueRequest { settings: Some(settings.clone()), validate_only: false },
            UPDATE_QUEUE,
            |_| ()
        )
    }

    /// Deletes a queue and all its messages, and returns how many there were. Leases on them are void.
    ///
    /// # Errors
    /// As for [`Admin::update_queue`].
    pub async fn delete_queue(&self, queue: &str) -> Result<u64, Error> {
        change!(self, queue, DeleteQueueRequest {}, DELETE_QUEUE, |answer: v1::DeleteQueueResponse| answer.messages)
    }

    /// Deletes all messages that are not leased, and returns how many there were.
    ///
    /// # Errors
    /// As for [`Admin::update_queue`].
    pub async fn purge_queue(&self, queue: &str) -> Result<u64, Error> {
        change!(self, queue, PurgeQueueRequest {}, PURGE_QUEUE, |answer: v1::PurgeQueueResponse| answer.messages)
    }

    /// Stops delivery. Producers can still enqueue.
    ///
    /// # Errors
    /// As for [`Admin::update_queue`].
    pub async fn pause_queue(&self, queue: &str, pause: Pause) -> Result<(), Error> {
        let pause = v1::Pause { reason: pause.reason, author: pause.author, until: pause.until.map(Into::into) };
        change!(self, queue, PauseQueueRequest { pause: Some(pause.clone()) }, PAUSE_QUEUE, |_| ())
    }

    /// Resumes delivery.
    ///
    /// # Errors
    /// As for [`Admin::update_queue`].
    pub async fn resume_queue(&self, queue: &str) -> Result<(), Error> {
        change!(self, queue, ResumeQueueRequest {}, RESUME_QUEUE, |_| ())
    }

    /// Refuses enqueues. Delivery goes on.
    ///
    /// # Errors
    /// As for [`Admin::update_queue`].
    pub async fn close_queue(&self, queue: &str) -> Result<(), Error> {
        change!(self, queue, CloseQueueRequest {}, CLOSE_QUEUE, |_| ())
    }

    /// Accepts enqueues again.
    ///
    /// # Errors
    /// As for [`Admin::update_queue`].
    pub async fn reopen_queue(&self, queue: &str) -> Result<(), Error> {
        change!(self, queue, ReopenQueueRequest {}, REOPEN_QUEUE, |_| ())
    }

    /// Shows one queue, without asking the leader for its workers.
    ///
    /// # Errors
    /// [`Reason::QueueNotFound`](crate::Reason::QueueNotFound); otherwise as for every read.
    pub async fn queue(&self, queue: &str) -> Result<QueueInfo, Error> {
        self.get_queue(queue, false).await
    }

    /// Shows one queue with its workers.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let queue = client.admin().queue_with_workers("payments").await?;
    /// for worker in queue.workers.into_iter().flat_map(|known| known.workers) {
    ///     println!("{} has {} leases", worker.name, worker.leases);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`Admin::queue`].
    pub async fn queue_with_workers(&self, queue: &str) -> Result<QueueInfo, Error> {
        self.get_queue(queue, true).await
    }

    async fn get_queue(&self, queue: &str, with_workers: bool) -> Result<QueueInfo, Error> {
        let make = || v1::GetQueueRequest {
            namespace: self.client.namespace().to_owned(),
            queue: queue.to_owned(),
            stale_ok: false,
            with_workers,
        };
        match self.client.reading().read(make, admin_service::GET_QUEUE).await?.queue {
            Some(info) => Ok(QueueInfo::from_wire(info)),
            None => Err(Error::Protocol { expected: "a queue", found: "none".to_owned() }),
        }
    }

    /// Lists all queues of the namespace, by name, without their workers. It reads page by page, at most 100,000 queues.
    ///
    /// # Errors
    /// As for every read.
    pub async fn queues(&self) -> Result<Vec<QueueInfo>, Error> {
        self.list_queues().without_workers().all_pages().await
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
        let request =
            v1::ListQueuesRequest { namespace, with_workers: true, require_all: Some(false), ..Default::default() };
        ListQueues { client: self.client.clone(), request }
    }

    /// Shows the status of the node that answers: role, term, log, disk.
    ///
    /// # Errors
    /// As for every read.
    pub async fn status(&self) -> Result<NodeStatus, Error> {
        let make = || v1::GetStatusRequest {};
        self.client.reading().read(make, admin_service::GET_STATUS).await.map(NodeStatus::from_wire)
    }
}

/// A request for a page of queues; await it. The page also says of each queue whether it has a worker.
#[derive(Debug, Clone)]
#[must_use = "nothing is asked until it is awaited"]
pub struct ListQueues {
    client: Client,
    request: v1::ListQueuesRequest,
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

    /// Does not ask the leader for the workers, so [`QueueInfo::workers`] is `None`.
    pub fn without_workers(mut self) -> Self {
        self.request.with_workers = false;
        self
    }

    async fn page(&self) -> Result<QueuePage, Error> {
        let page = self.client.reading().read(|| self.request.clone(), admin_service::LIST_QUEUES).await?;
        let queues = page.queues.into_iter().map(QueueInfo::from_wire).collect();
        Ok(QueuePage { queues, next: wire::maybe_text(page.next_page_token) })
    }

    /// Reads all pages. Returns the queues by namespace and name.
    ///
    /// # Errors
    /// As for every read.
    pub async fn all_pages(self) -> Result<Vec<QueueInfo>, Error> {
        let (mut queues, mut call) = (Vec::new(), self.page_size(1_000));
        loop {
            let page = call.page().await?;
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
        Box::pin(async move { self.page().await })
    }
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
