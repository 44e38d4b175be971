//! `DeadLetterService`: why messages are dead letters, and how they go back.

use std::time::Duration;

use ticketrail_core::command::{CancelRedrive, StartRedrive};
use ticketrail_core::query::RedriveCount;
use ticketrail_core::reply::RedriveChanged;
use ticketrail_core::{Answer, Answered, Command, Query, Rejection};
use ticketrail_node::Handle;
use ticketrail_proto::v1;
use ticketrail_proto::v1::dead_letter_service_server::DeadLetterService;
use tonic::{Request, Response, Status};

use crate::audit::{self, Asker};
use crate::call::{self, Changed};
use crate::convert::{dead_letter, field};
use crate::status::Refusal;

/// The service. It is cheap to clone.
#[derive(Clone)]
pub struct DeadLetterApi {
    handle: Handle,
}

impl DeadLetterApi {
    /// The service for the node behind `handle`.
    pub fn new(handle: Handle) -> Self {
        Self { handle }
    }
}

#[tonic::async_trait]
impl DeadLetterService for DeadLetterApi {
    async fn list_causes(
        &self,
        request: Request<v1::ListCausesRequest>,
    ) -> Result<Response<v1::ListCausesResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let v1::ListCausesRequest { namespace, queue, stale_ok } = request.into_inner();
        let queue = field::queue(namespace, queue)?;
        let query = Query::Causes(queue.clone());
        let (answer, origin) = call::ask(&self.handle, query, call::freshness(stale_ok), timeout).await?;
        let Answer::Causes(causes) = answer else { return Err(Refusal::mismatch("causes").into()) };
        let causes = causes.ok_or_else(|| Refusal::from(&Rejection::QueueNotFound(queue)))?;
        let causes = causes.into_iter().map(dead_letter::cause).collect();
        Ok(Response::new(v1::ListCausesResponse { causes, origin: Some(call::origin(origin)) }))
    }

    async fn start_redrive(
        &self,
        request: Request<v1::StartRedriveRequest>,
    ) -> Result<Response<v1::StartRedriveResponse>, Status> {
        let asker = Asker::of(&request);
        let (request_id, start) = dead_letter::start(request.into_inner())?;
        let Changed { position, answered } =
            audit::propose(&self.handle, Command::StartRedrive(start), request_id, asker).await?;
        let Answered::RedriveStarted(RedriveChanged { number }) = answered else {
            return Err(Refusal::mismatch("the start of a redrive").into());
        };
        Ok(Response::new(v1::StartRedriveResponse { position: Some(position), redrive: number }))
    }

    async fn count_redrive(
        &self,
        request: Request<v1::StartRedriveRequest>,
    ) -> Result<Response<v1::CountRedriveResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let (_, start) = dead_letter::start(request.into_inner())?;
        let counting = self.count(start, timeout);
        // Each part is quick, but there may be millions of dead letters.
        match tokio::time::timeout(timeout, counting).await {
            Ok(counted) => Ok(Response::new(counted?)),
            Err(_) => Err(Refusal::read_timeout(timeout).into()),
        }
    }

    async fn cancel_redrive(
        &self,
        request: Request<v1::CancelRedriveRequest>,
    ) -> Result<Response<v1::CancelRedriveResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::CancelRedriveRequest { request_id, namespace, queue } = request.into_inner();
        let cancel = CancelRedrive { queue: Some(field::queue(namespace, queue)?) };
        let Changed { position, answered } =
            audit::propose(&self.handle, Command::CancelRedrive(cancel), request_id, asker).await?;
        let Answered::RedriveCancelled(RedriveChanged { number }) = answered else {
            return Err(Refusal::mismatch("the end of a redrive").into());
        };
        Ok(Response::new(v1::CancelRedriveResponse { position: Some(position), redrive: number }))
    }

    async fn list_redrives(
        &self,
        request: Request<v1::ListRedrivesRequest>,
    ) -> Result<Response<v1::ListRedrivesResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let v1::ListRedrivesRequest { namespace, queue, page_size, page_token, stale_ok } = request.into_inner();
        let query = Query::Redrives {
            namespace: field::namespace(namespace)?,
            queue: if queue.is_empty() { None } else { Some(field::queue_name("queue", queue)?) },
            after: field::cursor("redrives", &page_token)?,
            limit: call::page_size(page_size)?,
        };
        let (answer, origin) = call::ask(&self.handle, query, call::freshness(stale_ok), timeout).await?;
        let Answer::Redrives(page) = answer else { return Err(Refusal::mismatch("a page of redrives").into()) };
        Ok(Response::new(v1::ListRedrivesResponse {
            redrives: page.redrives.into_iter().map(dead_letter::redrive).collect(),
            next_page_token: field::page_token("redrives", &page.next),
            origin: Some(call::origin(origin)),
        }))
    }
}

impl DeadLetterApi {
    /// Counts part by part. A message that arrives meanwhile is not counted: the last sequence is that of the first part.
    async fn count(&self, mut start: StartRedrive, timeout: Duration) -> Result<v1::CountRedriveResponse, Refusal> {
        let mut total = RedriveCount::default();
        let mut from = 0;
        loop {
            let query = Query::CountRedrive { task: Box::new(start.clone()), from };
            let freshness = call::freshness(from != 0);
            let (answer, origin) = call::ask(&self.handle, query, freshness, timeout).await?;
            let Answer::RedriveCount(part) = answer else { return Err(Refusal::mismatch("the count of a redrive")) };
            let part = part.map_err(|rejection| Refusal::from(&rejection))?;
            total = total.plus(part);
            match part.next {
                Some(next) => (from, start.up_to) = (next, part.last),
                None => return Ok(dead_letter::count(total, call::origin(origin))),
            }
        }
    }
}
