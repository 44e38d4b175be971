//! Asks the leader which workers it has seen. The answer is only advice, so there is one attempt, and no error.

use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::command::QueueRef;
use ticketrail_core::{QueueId, limits};
use ticketrail_proto::raft as pb;

use crate::call::{CallError, SeenWorker, SeenWorkers, Unavailable};
use crate::request::attempt::{Attempt, Route, Target};
use crate::request::forwarding::follower::{ForwardLimits, millis};
use crate::request::shared::Shared;

/// How long a follower waits for the answer.
const WAIT: Duration = Duration::from_secs(1);

impl Shared {
    /// The workers of these queues, in their order. `None`: no leader has answered, or it runs a version that does not know.
    pub(crate) async fn seen_workers(
        self: &Arc<Self>,
        queues: &[(QueueId, QueueRef)],
        with_names: bool,
    ) -> Option<Vec<SeenWorkers>> {
        let mut route = Route::new(self);
        let leader = match route.target() {
            Target::Local => return self.commits().then(|| self.workers.of(queues, with_names)),
            Target::Remote(leader) => leader,
            Target::Stopped => return None,
        };
        let by = self.config.clock.now() + WAIT;
        let bound = ForwardLimits::until(by, leader, route.seen());
        let queue = |(id, QueueRef { namespace, name }): &(QueueId, QueueRef)| pb::WorkersQueue {
            id: id.0,
            namespace: namespace.clone(),
            name: name.clone(),
        };
        let asked = pb::AskWorkers { queues: queues.iter().map(queue).collect(), with_names };
        let Attempt::Done(pb::forward_reply::Outcome::Workers(answer)) = self.workers_at(bound, asked).await else {
            return None;
        };
        (answer.queues.len() == queues.len()).then(|| answer.queues.into_iter().map(from_wire).collect())
    }

    /// The leader's answer to a follower.
    pub(crate) fn workers_for(&self, asked: pb::AskWorkers) -> Attempt<pb::WorkersSeen> {
        if !self.commits() {
            return Attempt::Failed(CallError::Unavailable(Unavailable::NoQuorum));
        }
        // Names are asked for one queue at a time, so the answer is small.
        let queues = asked.queues.into_iter().take(if asked.with_names { 1 } else { limits::PAGE });
        let queues = queues.map(|pb::WorkersQueue { id, namespace, name }| (QueueId(id), QueueRef { namespace, name }));
        let seen = self.workers.of(&queues.collect::<Vec<_>>(), asked.with_names);
        Attempt::Done(pb::WorkersSeen { queues: seen.into_iter().map(to_wire).collect() })
    }
}

fn to_wire(SeenWorkers { known_for, last_ago, workers }: SeenWorkers) -> pb::QueueWorkersSeen {
    let worker =
        |SeenWorker { name, ago, is_waiting }| pb::WorkerSeen { name, ago_ms: millis(ago), waiting: is_waiting };
    let workers = workers.into_iter().map(worker).collect();
    pb::QueueWorkersSeen { known_for_ms: millis(known_for), last_ago_ms: last_ago.map(millis), workers }
}

fn from_wire(seen: pb::QueueWorkersSeen) -> SeenWorkers {
    let time = Duration::from_millis;
    let worker = |pb::WorkerSeen { name, ago_ms, waiting }| SeenWorker { name, ago: time(ago_ms), is_waiting: waiting };
    let workers = seen.workers.into_iter().map(worker).collect();
    SeenWorkers { known_for: time(seen.known_for_ms), last_ago: seen.last_ago_ms.map(time), workers }
}
