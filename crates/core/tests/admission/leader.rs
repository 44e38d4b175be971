//! The leader of one queue: what it refuses without a log entry, and the entries that it proposes.

use ticketrail_core::admission::{Demand, Room, demands, refusal};
use ticketrail_core::command::{
    Command, Commit, Content, CreateQueue, Enqueue, InitCluster, QueueRef, QueueSettings, UseFormat,
};
use ticketrail_core::query::{Delivery, QueueInfo};
use ticketrail_core::reply::Handle;
use ticketrail_core::{
    Answer, Entry, LogPosition, MemView, Query, Rejection, Reply, Request, Timestamp, answer, apply,
};

/// When the story of every test begins: 2026-01-01, in milliseconds since the epoch.
const MORNING_MS: u64 = 1_767_225_600_000;

pub(crate) fn orders() -> QueueRef {
    QueueRef { namespace: "default".into(), name: "orders".into() }
}

/// A message with a body of so many bytes.
pub(crate) fn message(bytes: usize) -> Enqueue {
    Enqueue { message: Some(Content { body: vec![b'x'; bytes].into(), ..Content::default() }), ..Enqueue::default() }
}

pub(crate) fn enqueue(messages: Vec<Enqueue>, atomic: bool) -> Commit {
    Commit { queues: vec![orders()], enqueue: messages, atomic, ..Commit::default() }
}

pub(crate) struct Leader {
    view: MemView,
    /// Entries in the log.
    pub(crate) entries: u64,
    /// Cluster time.
    pub(crate) now_ms: u64,
}

impl Leader {
    /// The leader of a cluster with the queue `orders`.
    pub(crate) fn new(settings: QueueSettings) -> Result<Self, String> {
        let mut leader = Self { view: MemView::new(), entries: 0, now_ms: MORNING_MS };
        let init = Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 });
        let create = Command::CreateQueue(CreateQueue { queue: Some(orders()), settings: Some(settings) });
        for reply in leader.propose(vec![init, Command::UseFormat(UseFormat::newest()), create])? {
            reply.map_err(|why| format!("expected a queue, but got {why:?}"))?;
        }
        Ok(leader)
    }

    /// Writes one entry, and applies it.
    pub(crate) fn propose(&mut self, commands: Vec<Command>) -> Result<Vec<Result<Reply, Rejection>>, String> {
        self.entries += 1;
        let requests = commands.into_iter().map(Request::anonymous).collect();
        let entry = Entry::new(Timestamp(self.now_ms), requests);
        let at = LogPosition { term: 1, index: self.entries };
        let outcome = apply(&self.view, at, &entry).map_err(|fault| fault.to_string())?;
        self.view.commit(&outcome.writes);
        Ok(outcome.replies)
    }

    pub(crate) fn queue(&self) -> Result<QueueInfo, String> {
        match answer(&self.view, &Query::Queue(orders())) {
            Ok(Answer::Queue(Some(info))) => Ok(info),
            other => Err(format!("expected a queue, but got {other:?}")),
        }
    }

    pub(crate) fn deliveries(&self, handles: Vec<Handle>) -> Result<Vec<Delivery>, String> {
        match answer(&self.view, &Query::Deliver(handles.into())) {
            Ok(Answer::Deliveries(deliveries)) => Ok(deliveries),
            other => Err(format!("expected deliveries, but got {other:?}")),
        }
    }
}

/// What admission decides about an enqueue, by the applied state and all that is on its way to the queue. `None`: it is
/// proposed, and on its way from now on.
pub(crate) fn refuse(info: &QueueInfo, on_its_way: &mut Demand, commit: &Commit) -> Option<Rejection> {
    let demand = demands(commit).first().map(|(_, demand)| *demand).unwrap_or_default();
    let has_room = Room::of(Some(info), on_its_way).admits(&demand);
    if !has_room && let Some(refused) = refusal(commit, vec![(Some(info.clone()), *on_its_way)]) {
        return Some(refused);
    }
    on_its_way.add(&demand);
    None
}
