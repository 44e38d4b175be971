//! `CommitService`: several changes in one atomic step.

use ticketrail_core::command::Commit;
use ticketrail_core::reply::SagaOutcome;
use ticketrail_core::{Answered, Command};
use ticketrail_node::Handle;
use ticketrail_proto::v1::commit_service_server::CommitService;
use ticketrail_proto::{reason, v1};
use tonic::{Request, Response, Status};

use crate::Settings;
use crate::audit::{Caller, Deed};
use crate::call::{self, Changed};
use crate::convert::{cancel, commit, message, saga, settle, topic};
use crate::queue::each;
use crate::status::Refusal;

/// The service. It is cheap to clone.
#[derive(Clone)]
pub struct CommitApi {
    handle: Handle,
    settings: Settings,
}

impl CommitApi {
    /// The service for the node behind `handle`.
    pub fn new(handle: Handle, settings: Settings) -> Self {
        Self { handle, settings }
    }
}

#[tonic::async_trait]
impl CommitService for CommitApi {
    async fn commit(&self, request: Request<v1::CommitRequest>) -> Result<Response<v1::CommitResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let caller = Caller::of(&request);
        let mut wire = request.into_inner();
        let request_id = wire.request_id.take();
        let command = commit::commit(&self.settings, wire)?;
        let atomic = command.atomic;
        let Commit { settle, cancel, reschedule, saga, publish, enqueue, .. } = &command;
        let asked = [settle.len(), cancel.len(), reschedule.len(), saga.len(), publish.len(), enqueue.len()];
        let deeds: Vec<_> = saga.iter().map(Deed::of_saga).collect();
        let note = caller.note_of_sagas(&deeds);
        let changed = call::propose_noted(&self.handle, Command::Commit(command), request_id, timeout, note).await;
        log_sagas(deeds, &caller, changed.as_ref());
        let [settles, cancels, reschedules, sagas, events, enqueues] = asked;
        let Changed { position, answered } = match changed {
            Ok(changed) => changed,
            // The leader refuses a commit without a log entry only if it has nothing but enqueues, and this refusal
            // applies to each.
            Err(refusal) if refusal.reason == reason::QUEUE_FULL && !atomic => {
                let error = v1::enqueue_result::Outcome::Error(refusal.into_item());
                let enqueued = vec![v1::EnqueueResult { outcome: Some(error) }; enqueues];
                return Ok(Response::new(v1::CommitResponse { enqueued, ..Default::default() }));
            }
            Err(refusal) => return Err(refusal.into()),
        };
        let Answered::Committed(committed) = answered else {
            return Err(Refusal::mismatch("the results of a commit").into());
        };
        Ok(Response::new(v1::CommitResponse {
            position: Some(position),
            saga: each(sagas, &committed.sagas, saga::result)?,
            settled: each(settles, &committed.settled, settle::settle_result)?,
            cancelled: each(cancels, &committed.cancelled, cancel::cancel_result)?,
            rescheduled: each(reschedules, &committed.rescheduled, cancel::reschedule_result)?,
            published: each(events, &committed.published, topic::publish_result)?,
            enqueued: each(enqueues, &committed.enqueued, message::enqueue_result)?,
        }))
    }
}

/// Writes an audit line for each change of a saga that an operator makes, as if it had come alone.
fn log_sagas(deeds: Vec<Option<Deed>>, caller: &Caller, changed: Result<&Changed, &Refusal>) {
    for (number, deed) in deeds.into_iter().enumerate() {
        let Some(deed) = deed else { continue };
        let is_refused = changed.is_ok_and(|changed| {
            let Answered::Committed(committed) = &changed.answered else { return false };
            let outcome = committed.sagas.get(number).and_then(|result| result.outcome.as_ref());
            matches!(outcome, Some(SagaOutcome::Rejected(_)))
        });
        if !is_refused {
            deed.log(caller, changed.map(|_| None));
        }
    }
}
