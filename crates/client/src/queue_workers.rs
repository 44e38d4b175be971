//! The workers of a queue.

use std::time::SystemTime;

use ticketrail_proto::v1;
use ticketrail_proto::v1::admin_service_client::AdminServiceClient;

use crate::call::service;
use crate::{Admin, Error, ListQueues, QueueInfo, wire};

/// A queue, and who works on it.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct QueueDetails {
    /// Its settings and counters.
    pub info: QueueInfo,
    /// The definition whose sagas its messages start, signal and cancel. Its only worker is then the cluster.
    pub feeds_saga: Option<String>,
    /// Its workers. `None`: unknown, because the leader did not answer in time or runs an older version.
    pub workers: Option<QueueWorkers>,
}

impl QueueDetails {
    /// Whether it is known to have no worker: see [`QueueWorkers::no_worker`].
    pub fn has_no_worker(&self) -> bool {
        self.workers.as_ref().is_some_and(|workers| workers.no_worker)
    }

    fn from_wire(mut info: v1::QueueInfo) -> Self {
        Self {
            feeds_saga: wire::maybe_text(std::mem::take(&mut info.feeds_saga)),
            workers: info.workers.take().map(QueueWorkers::from_wire),
            info: QueueInfo::from_wire(info),
        }
    }
}

/// What the leader knows of the workers of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueWorkers {
    /// Whether messages have been ready for 10 s, while no worker held a lease or asked for one. Never true of a queue that is
    /// paused, feeds a saga, or is for dead letters or for the review of sagas.
    pub no_worker: bool,
    /// With `no_worker`: up to 4 definitions of sagas that have a step or an undo in this queue.
    pub waiting_sagas: Vec<String>,
    /// When a worker last asked for messages or settled one. `None`: not since `known_since`.
    pub last_seen_at: Option<SystemTime>,
    /// Since when the leader has seen every receive: its election, or 10 minutes ago.
    pub known_since: SystemTime,
    /// Up to 100 workers, those with the most leases first. A list of queues leaves them out.
    pub workers: Vec<QueueWorker>,
}

impl QueueWorkers {
    fn from_wire(workers: v1::QueueWorkers) -> Self {
        let worker = |v1::QueueWorker { name, last_seen_at, waiting, leases }| QueueWorker {
            name,
            last_seen_at: wire::some_time(last_seen_at),
            waiting,
            leases,
        };
        Self {
            no_worker: workers.no_worker,
            waiting_sagas: workers.waiting_sagas,
            last_seen_at: wire::maybe_time(workers.last_seen_at),
            known_since: wire::some_time(workers.known_since),
            workers: workers.workers.into_iter().map(worker).collect(),
        }
    }
}

/// A worker that holds a lease of a queue, or has asked for one lately.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueWorker {
    /// What it calls itself. Workers with the same name count as one.
    pub name: String,
    /// When it last asked for messages.
    pub last_seen_at: SystemTime,
    /// Whether it is waiting for messages now.
    pub waiting: bool,
    /// How many leases of this queue it holds.
    pub leases: u64,
}

/// A page of queues with their workers.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct QueueDetailsPage {
    /// The queues.
    pub queues: Vec<QueueDetails>,
    /// Where the next page starts, for [`ListQueues::after`]. `None`: this is the last page.
    pub next: Option<String>,
}

impl Admin {
    /// Shows one queue with its workers.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let queue = client.admin().queue_details("payments").await?;
    /// for worker in queue.workers.into_iter().flat_map(|known| known.workers) {
    ///     println!("{} has {} leases", worker.name, worker.leases);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`Admin::queue`].
    pub async fn queue_details(&self, queue: &str) -> Result<QueueDetails, Error> {
        let make = || v1::GetQueueRequest {
            namespace: self.client().namespace().to_owned(),
            queue: queue.to_owned(),
            stale_ok: false,
            with_workers: true,
        };
        let send = async |channel, request| service!(AdminServiceClient, channel).get_queue(request).await;
        match self.client().reading().read(make, send).await?.queue {
            Some(info) => Ok(QueueDetails::from_wire(info)),
            None => Err(Error::Protocol { expected: "a queue", found: "none".to_owned() }),
        }
    }
}

impl ListQueues {
    /// Reads one page, and says of each queue whether it has a worker.
    ///
    /// # Errors
    /// As for every read.
    pub async fn details(self) -> Result<QueueDetailsPage, Error> {
        let make = || v1::ListQueuesRequest { with_workers: true, ..self.request.clone() };
        let send = async |channel, request| service!(AdminServiceClient, channel).list_queues(request).await;
        let page = self.client.reading().read(make, send).await?;
        let queues = page.queues.into_iter().map(QueueDetails::from_wire).collect();
        Ok(QueueDetailsPage { queues, next: wire::maybe_text(page.next_page_token) })
    }

    /// The same for all pages. Returns the queues by namespace and name.
    ///
    /// # Errors
    /// As for every read.
    pub async fn all_details(self) -> Result<Vec<QueueDetails>, Error> {
        let (mut queues, mut call) = (Vec::new(), self.page_size(1_000));
        loop {
            let page = call.clone().details().await?;
            queues.extend(page.queues);
            let Some(token) = page.next else { break };
            call = call.after(token);
        }
        queues.sort_by(|one, other| {
            (&one.info.namespace, &one.info.name).cmp(&(&other.info.namespace, &other.info.name))
        });
        Ok(queues)
    }
}
