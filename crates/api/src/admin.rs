//! `AdminService`: the calls for operators.

mod namespaces;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use ticketrail_core::command::{
    CloseQueue, CreateQueue, DeleteKeyRule, DeleteNamespace, DeleteQueue, PauseQueue, PurgeQueue, QueueRef, UpdateQueue,
};
use ticketrail_core::query::QueueInfo;
use ticketrail_core::reply::Removed;
use ticketrail_core::{Answer, Answered, Command, Query, QueueId, limits};
use ticketrail_node::Handle;
use ticketrail_node::call::Freshness;
use ticketrail_proto::v1;
use ticketrail_proto::v1::admin_service_server::AdminService;
use tonic::{Request, Response, Status};

use crate::audit::{self, Asker};
use crate::call::{self, Changed};
use crate::convert::{audit_log, change, field, find, key, node, settings};
use crate::status::{FieldError, Refusal};
use crate::{About, Settings, validate, workers};

/// The service. It is cheap to clone.
#[derive(Clone)]
pub struct AdminApi {
    handle: Handle,
    about: About,
    settings: Settings,
}

/// The queue that a change is for, and its caller.
struct Target {
    queue: QueueRef,
    request_id: Option<v1::RequestId>,
    asker: Asker,
}

impl AdminApi {
    /// The service for the node behind `handle`. `about` describes the server.
    pub fn new(handle: Handle, about: About) -> Self {
        Self { handle, about, settings: Settings::default() }
    }

    /// The same for a server whose settings are not the defaults.
    pub fn with_settings(self, settings: Settings) -> Self {
        Self { settings, ..self }
    }

    async fn change(&self, target: Target, command: impl FnOnce(QueueRef) -> Command) -> Result<Changed, Refusal> {
        let Target { queue, request_id, asker } = target;
        audit::propose(&self.handle, command(queue), request_id, asker).await
    }

    /// A change whose answer has the queue's id.
    async fn alter(
        &self,
        target: Target,
        command: impl FnOnce(QueueRef) -> Command,
    ) -> Result<(v1::Position, u64), Refusal> {
        let Changed { position, answered } = self.change(target, command).await?;
        let Answered::QueueChanged(changed) = answered else {
            return Err(Refusal::mismatch("a queue made or changed"));
        };
        Ok((position, changed.queue))
    }

    /// A change whose answer has the number of deleted messages.
    async fn remove(
        &self,
        target: Target,
        command: impl FnOnce(QueueRef) -> Command,
    ) -> Result<(v1::Position, u64), Refusal> {
        let Changed { position, answered } = self.change(target, command).await?;
        let (Answered::QueueDeleted(Removed { count }) | Answered::QueuePurged(Removed { count })) = answered else {
            return Err(Refusal::mismatch("a number of messages removed"));
        };
        Ok((position, count))
    }

    /// Converts queues to protobuf, each with the depth of its dead-letter queue.
    async fn to_wire(&self, queues: Vec<QueueInfo>, timeout: Duration) -> Result<Vec<v1::QueueInfo>, Refusal> {
        let known: BTreeMap<QueueRef, u64> = queues.iter().map(|q| (q.name.clone(), q.stats.depth())).collect();
        let (mut wire, mut clocks) = (Vec::with_capacity(queues.len()), BTreeMap::new());
        for mut queue in queues {
            if !queue.feeds_saga.is_empty()
                && !workers::may_view_definition(&self.handle, &queue.name.namespace, &queue.feeds_saga)
            {
                workers::HIDDEN.clone_into(&mut queue.feeds_saga);
            }
            let name = settings::dead_letter_queue(&queue);
            let dead_letters = QueueRef { namespace: queue.name.namespace.clone(), name };
            let dead = match known.get(&dead_letters) {
                Some(depth) => *depth,
                None => self.depth(dead_letters, timeout).await?,
            };
            let clock = match clocks.entry(queue.id.group()) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(call::clock(&self.handle, &queue.name.namespace, timeout).await?),
            };
            wire.push(settings::queue_info(queue, dead, clock));
        }
        Ok(wire)
    }

    /// The number of messages in a queue; 0 if it does not exist, or if the caller may not view it.
    async fn depth(&self, queue: QueueRef, timeout: Duration) -> Result<u64, Refusal> {
        let query = Query::Queue(queue);
        if !self.handle.may_read(&query) {
            return Ok(0);
        }
        // It is part of a request that the caller's quota has already counted.
        let (answer, _) = call::ask(&self.handle.unguarded(), query, Freshness::StaleOk, timeout).await?;
        let Answer::Queue(queue) = answer else { return Err(Refusal::mismatch("a queue")) };
        Ok(queue.map_or(0, |queue| queue.stats.depth()))
    }
}

impl AdminApi {
    /// Changes the defaults of a namespace.
    async fn change_namespace(
        &self,
        command: Command,
        request_id: Option<v1::RequestId>,
        asker: Asker,
    ) -> Result<v1::Position, Refusal> {
        let Changed { position, answered } = audit::propose(&self.handle, command, request_id, asker).await?;
        let Answered::NamespaceChanged(_) = answered else { return Err(Refusal::mismatch("a namespace changed")) };
        Ok(position)
    }
}

fn target(
    asker: Asker,
    request_id: Option<v1::RequestId>,
    namespace: String,
    queue: String,
) -> Result<Target, FieldError> {
    Ok(Target { queue: field::queue(namespace, queue)?, request_id, asker })
}

#[tonic::async_trait]
impl AdminService for AdminApi {
    async fn create_queue(
        &self,
        request: Request<v1::CreateQueueRequest>,
    ) -> Result<Response<v1::CreateQueueResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::CreateQueueRequest { request_id, namespace, queue, settings, validate_only } = request.into_inner();
        let target = target(asker, request_id, namespace, queue)?;
        let settings = settings::settings(settings.unwrap_or_default())?;
        let command = |queue| Command::CreateQueue(CreateQueue { queue: Some(queue), settings: Some(settings) });
        if validate_only {
            call::validate(&self.handle, command(target.queue), target.asker.timeout).await?;
            return Ok(Response::new(Default::default()));
        }
        let (position, queue_id) = self.alter(target, command).await?;
        Ok(Response::new(v1::CreateQueueResponse { position: Some(position), queue_id }))
    }

    async fn update_queue(
        &self,
        request: Request<v1::UpdateQueueRequest>,
    ) -> Result<Response<v1::UpdateQueueResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::UpdateQueueRequest { request_id, namespace, queue, settings, validate_only } = request.into_inner();
        let target = target(asker, request_id, namespace, queue)?;
        let settings = settings::changed_settings(settings)?;
        let command = |queue| Command::UpdateQueue(UpdateQueue { queue: Some(queue), settings: Some(settings) });
        if validate_only {
            call::validate(&self.handle, command(target.queue), target.asker.timeout).await?;
            return Ok(Response::new(Default::default()));
        }
        let (position, queue_id) = self.alter(target, command).await?;
        Ok(Response::new(v1::UpdateQueueResponse { position: Some(position), queue_id }))
    }

    async fn delete_queue(
        &self,
        request: Request<v1::DeleteQueueRequest>,
    ) -> Result<Response<v1::DeleteQueueResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::DeleteQueueRequest { request_id, namespace, queue } = request.into_inner();
        let target = target(asker, request_id, namespace, queue)?;
        let command = |queue| Command::DeleteQueue(DeleteQueue { queue: Some(queue) });
        let (position, messages) = self.remove(target, command).await?;
        Ok(Response::new(v1::DeleteQueueResponse { position: Some(position), messages }))
    }

    async fn purge_queue(
        &self,
        request: Request<v1::PurgeQueueRequest>,
    ) -> Result<Response<v1::PurgeQueueResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::PurgeQueueRequest { request_id, namespace, queue } = request.into_inner();
        let target = target(asker, request_id, namespace, queue)?;
        let command = |queue| Command::PurgeQueue(PurgeQueue { queue: Some(queue) });
        let (position, messages) = self.remove(target, command).await?;
        Ok(Response::new(v1::PurgeQueueResponse { position: Some(position), messages }))
    }

    async fn pause_queue(
        &self,
        request: Request<v1::PauseQueueRequest>,
    ) -> Result<Response<v1::PauseQueueResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::PauseQueueRequest { request_id, namespace, queue, pause } = request.into_inner();
        let target = target(asker, request_id, namespace, queue)?;
        let pause = settings::pause(pause)?;
        let command = |queue| Command::PauseQueue(PauseQueue { queue: Some(queue), pause: Some(pause) });
        let (position, _) = self.alter(target, command).await?;
        Ok(Response::new(v1::PauseQueueResponse { position: Some(position) }))
    }

    async fn resume_queue(
        &self,
        request: Request<v1::ResumeQueueRequest>,
    ) -> Result<Response<v1::ResumeQueueResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::ResumeQueueRequest { request_id, namespace, queue } = request.into_inner();
        let target = target(asker, request_id, namespace, queue)?;
        let command = |queue| Command::PauseQueue(PauseQueue { queue: Some(queue), pause: None });
        let (position, _) = self.alter(target, command).await?;
        Ok(Response::new(v1::ResumeQueueResponse { position: Some(position) }))
    }

    async fn close_queue(
        &self,
        request: Request<v1::CloseQueueRequest>,
    ) -> Result<Response<v1::CloseQueueResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::CloseQueueRequest { request_id, namespace, queue } = request.into_inner();
        let target = target(asker, request_id, namespace, queue)?;
        let command = |queue| Command::CloseQueue(CloseQueue { queue: Some(queue), closed: true });
        let (position, _) = self.alter(target, command).await?;
        Ok(Response::new(v1::CloseQueueResponse { position: Some(position) }))
    }

    async fn reopen_queue(
        &self,
        request: Request<v1::ReopenQueueRequest>,
    ) -> Result<Response<v1::ReopenQueueResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::ReopenQueueRequest { request_id, namespace, queue } = request.into_inner();
        let target = target(asker, request_id, namespace, queue)?;
        let command = |queue| Command::CloseQueue(CloseQueue { queue: Some(queue), closed: false });
        let (position, _) = self.alter(target, command).await?;
        Ok(Response::new(v1::ReopenQueueResponse { position: Some(position) }))
    }

    async fn get_queue(&self, request: Request<v1::GetQueueRequest>) -> Result<Response<v1::GetQueueResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let v1::GetQueueRequest { namespace, queue, stale_ok, with_workers } = request.into_inner();
        let name = field::queue(namespace, queue)?;
        let query = Query::Queue(name.clone());
        let (answer, origin) = call::ask(&self.handle, query, call::freshness(stale_ok), timeout).await?;
        let Answer::Queue(info) = answer else { return Err(Refusal::mismatch("a queue").into()) };
        let Some(info) = info else { return Err(Refusal::queue_not_found(&name.namespace, &name.name).into()) };
        // Only the leader knows them, and a stale read does not ask it.
        let workers = match with_workers && !stale_ok {
            true => workers::of_queues(&self.handle, std::slice::from_ref(&info), true).await.pop().flatten(),
            false => None,
        };
        let queue = self.to_wire(vec![info], timeout).await?.pop().map(|queue| v1::QueueInfo { workers, ..queue });
        Ok(Response::new(v1::GetQueueResponse { queue, origin: Some(call::origin(origin)) }))
    }

    async fn list_queues(
        &self,
        request: Request<v1::ListQueuesRequest>,
    ) -> Result<Response<v1::ListQueuesResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let v1::ListQueuesRequest {
            namespace,
            page_size,
            page_token,
            stale_ok,
            all_namespaces,
            with_workers,
            require_all,
        } = request.into_inner();
        let limit = call::page_size(page_size)?.min(limits::PAGE_QUEUES);
        let list = if all_namespaces { "all queues" } else { "queues" };
        let query = if all_namespaces {
            if !namespace.is_empty() {
                let reason = format!("expected none together with all_namespaces, but got {namespace:?}");
                return Err(FieldError::new("namespace", reason).into());
            }
            Query::AllQueues { after: field::id_cursor(list, &page_token)?.map(QueueId), limit }
        } else {
            let after = field::name_cursor(list, &page_token)?;
            Query::Queues { namespace: field::namespace(namespace)?, after, limit }
        };
        let handle = if require_all == Some(true) { &self.handle.with_whole_lists() } else { &self.handle };
        let (answer, origin) = call::ask(handle, query, call::freshness(stale_ok), timeout).await?;
        let Answer::Queues(queues) = answer else { return Err(Refusal::mismatch("a page of queues").into()) };
        let next = queues.last().filter(|_| queues.len() >= limit).map(|last| match all_namespaces {
            true => last.id.0.to_be_bytes().to_vec(),
            false => last.name.name.clone().into_bytes(),
        });
        let workers =
            if with_workers && !stale_ok { workers::of_queues(&self.handle, &queues, false).await } else { Vec::new() };
        let mut queues = self.to_wire(queues, timeout).await?;
        queues.iter_mut().zip(workers).for_each(|(queue, workers)| queue.workers = workers);
        Ok(Response::new(v1::ListQueuesResponse {
            queues,
            next_page_token: field::page_token(list, &next.unwrap_or_default()),
            origin: Some(call::origin(origin)),
        }))
    }

    async fn put_key_rule(
        &self,
        request: Request<v1::PutKeyRuleRequest>,
    ) -> Result<Response<v1::PutKeyRuleResponse>, Status> {
        let asker = Asker::of(&request);
        let mut request = request.into_inner();
        let request_id = request.request_id.take();
        let Changed { position, .. } = audit::propose(&self.handle, key::put_rule(request)?, request_id, asker).await?;
        Ok(Response::new(v1::PutKeyRuleResponse { position: Some(position) }))
    }

    async fn delete_key_rule(
        &self,
        request: Request<v1::DeleteKeyRuleRequest>,
    ) -> Result<Response<v1::DeleteKeyRuleResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::DeleteKeyRuleRequest { request_id, namespace, queue, key } = request.into_inner();
        let (target, key) = (target(asker, request_id, namespace, queue)?, key::key(key)?);
        let command = |queue| Command::DeleteKeyRule(DeleteKeyRule { queue: Some(queue), key });
        let Changed { position, answered } = self.change(target, command).await?;
        let Answered::KeyRuleDeleted(Removed { count }) = answered else {
            return Err(Refusal::mismatch("a rule deleted").into());
        };
        Ok(Response::new(v1::DeleteKeyRuleResponse { position: Some(position), deleted: count > 0 }))
    }

    async fn list_keys(&self, request: Request<v1::ListKeysRequest>) -> Result<Response<v1::ListKeysResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let request = request.into_inner();
        let (which, list) = key::selection(&request)?;
        let queue = field::queue(request.namespace, request.queue)?;
        let query = Query::Keys { queue: queue.clone(), which, limit: call::page_size(request.page_size)? };
        let (answer, origin) = call::ask(&self.handle, query, call::freshness(request.stale_ok), timeout).await?;
        let Answer::Keys(page) = answer else { return Err(Refusal::mismatch("a page of keys").into()) };
        let page = page.ok_or_else(|| Refusal::queue_not_found(&queue.namespace, &queue.name))?;
        Ok(Response::new(key::page(page, list, call::origin(origin))))
    }

    async fn set_namespace(
        &self,
        request: Request<v1::SetNamespaceRequest>,
    ) -> Result<Response<v1::SetNamespaceResponse>, Status> {
        let asker = Asker::of(&request);
        let mut request = request.into_inner();
        let (request_id, validate_only) = (request.request_id.take(), request.validate_only);
        let command = change::set_namespace(request)?;
        if validate_only {
            call::validate(&self.handle, command, asker.timeout).await?;
            return Ok(Response::new(Default::default()));
        }
        let position = self.change_namespace(command, request_id, asker).await?;
        Ok(Response::new(v1::SetNamespaceResponse { position: Some(position) }))
    }

    async fn validate_changes(
        &self,
        request: Request<v1::ValidateChangesRequest>,
    ) -> Result<Response<v1::ValidateChangesResponse>, Status> {
        let asker = Asker::of(&request);
        let refused = validate::changes(&self.handle, self.settings, request.into_inner(), asker).await?;
        Ok(Response::new(v1::ValidateChangesResponse { refused }))
    }

    async fn delete_namespace(
        &self,
        request: Request<v1::DeleteNamespaceRequest>,
    ) -> Result<Response<v1::DeleteNamespaceResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::DeleteNamespaceRequest { request_id, namespace } = request.into_inner();
        let command = Command::DeleteNamespace(DeleteNamespace { namespace: field::namespace(namespace)? });
        let position = self.change_namespace(command, request_id, asker).await?;
        Ok(Response::new(v1::DeleteNamespaceResponse { position: Some(position) }))
    }

    async fn get_namespace(
        &self,
        request: Request<v1::GetNamespaceRequest>,
    ) -> Result<Response<v1::GetNamespaceResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let v1::GetNamespaceRequest { namespace, stale_ok } = request.into_inner();
        let name = field::namespace(namespace)?;
        let (namespace, origin) = namespaces::get(&self.handle, name, call::freshness(stale_ok), timeout).await?;
        let origin = Some(call::origin(origin));
        Ok(Response::new(v1::GetNamespaceResponse { namespace: Some(namespace), origin }))
    }

    async fn list_namespaces(
        &self,
        request: Request<v1::ListNamespacesRequest>,
    ) -> Result<Response<v1::ListNamespacesResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        Ok(Response::new(namespaces::list(&self.handle, request.into_inner(), timeout).await?))
    }

    async fn find(&self, request: Request<v1::FindRequest>) -> Result<Response<v1::FindResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let (query, stale_ok) = find::query(request.into_inner())?;
        let (answer, origin) = call::ask(&self.handle, query, call::freshness(stale_ok), timeout).await?;
        let Answer::Findings(found) = answer else { return Err(Refusal::mismatch("what a search finds").into()) };
        Ok(Response::new(v1::FindResponse { origin: Some(call::origin(origin)), ..find::findings(found) }))
    }

    async fn list_audit_records(
        &self,
        request: Request<v1::ListAuditRecordsRequest>,
    ) -> Result<Response<v1::ListAuditRecordsResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let (records, cursors, origin) = audit_log::listing(request.into_inner())?.read(&self.handle, timeout).await?;
        let page = audit_log::page(records, &cursors);
        Ok(Response::new(v1::ListAuditRecordsResponse { origin: Some(call::origin(origin)), ..page }))
    }

    async fn get_status(
        &self,
        request: Request<v1::GetStatusRequest>,
    ) -> Result<Response<v1::GetStatusResponse>, Status> {
        // A broken node still shows its status. It only has no clock then.
        let clock = call::clock(&self.handle, field::DEFAULT_NAMESPACE, call::timeout(request.metadata())).await.ok();
        let status = node::status(self.handle.status(), &self.about, clock.as_ref());
        Ok(Response::new(status))
    }
}
