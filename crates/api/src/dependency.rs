//! `DependencyService`: what queues need, with its limits and its breaker.

use ticketrail_core::command::{ByHand, DeleteDependency, SetBreaker};
use ticketrail_core::{Answer, Answered, Command, Query, Rejection};
use ticketrail_node::Handle;
use ticketrail_proto::v1;
use ticketrail_proto::v1::dependency_service_server::DependencyService;
use tonic::{Request, Response, Status};

use crate::audit::{self, Asker};
use crate::call::{self, Changed};
use crate::convert::{change, dependency, field};
use crate::status::Refusal;

/// The service. It is cheap to clone.
#[derive(Clone)]
pub struct DependencyApi {
    handle: Handle,
}

impl DependencyApi {
    /// The service for the node behind `handle`.
    pub fn new(handle: Handle) -> Self {
        Self { handle }
    }

    async fn set_breaker(
        &self,
        (namespace, dependency): (String, String),
        request_id: Option<v1::RequestId>,
        (open, by): (bool, ByHand),
        asker: Asker,
    ) -> Result<v1::Position, Refusal> {
        let dependency = Some(field::dependency(namespace, dependency)?);
        let set = Command::SetBreaker(SetBreaker { dependency, open, by: Some(by) });
        Ok(audit::propose(&self.handle, set, request_id, asker).await?.position)
    }
}

#[tonic::async_trait]
impl DependencyService for DependencyApi {
    async fn put_dependency(
        &self,
        request: Request<v1::PutDependencyRequest>,
    ) -> Result<Response<v1::PutDependencyResponse>, Status> {
        let asker = Asker::of(&request);
        let mut request = request.into_inner();
        let request_id = request.request_id.take();
        let command = change::put_dependency(request)?;
        let Changed { position, answered } = audit::propose(&self.handle, command, request_id, asker).await?;
        let Answered::DependencyPut(put) = answered else { return Err(Refusal::mismatch("a dependency").into()) };
        Ok(Response::new(v1::PutDependencyResponse { position: Some(position), created: put.created }))
    }

    async fn get_dependency(
        &self,
        request: Request<v1::GetDependencyRequest>,
    ) -> Result<Response<v1::GetDependencyResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let v1::GetDependencyRequest { namespace, dependency, stale_ok } = request.into_inner();
        let name = field::dependency(namespace, dependency)?;
        let query = Query::Dependency(name.clone());
        let (answer, origin) = call::ask(&self.handle, query, call::freshness(stale_ok), timeout).await?;
        let Answer::Dependencies(found) = answer else { return Err(Refusal::mismatch("a dependency").into()) };
        let found = found.into_iter().next().ok_or_else(|| Refusal::from(&Rejection::DependencyNotFound(name)))?;
        let dependency = Some(dependency::dependency_info(found));
        Ok(Response::new(v1::GetDependencyResponse { dependency, origin: Some(call::origin(origin)) }))
    }

    async fn list_dependencies(
        &self,
        request: Request<v1::ListDependenciesRequest>,
    ) -> Result<Response<v1::ListDependenciesResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let v1::ListDependenciesRequest { namespace, page_size, page_token, stale_ok } = request.into_inner();
        let limit = call::page_size(page_size)?;
        let query = Query::Dependencies {
            namespace: field::namespace(namespace)?,
            after: field::name_cursor("dependencies", &page_token)?,
            limit,
        };
        let (answer, origin) = call::ask(&self.handle, query, call::freshness(stale_ok), timeout).await?;
        let Answer::Dependencies(found) = answer else {
            return Err(Refusal::mismatch("a page of dependencies").into());
        };
        let next = found.last().filter(|_| found.len() == limit).map(|last| last.name.name.clone()).unwrap_or_default();
        Ok(Response::new(v1::ListDependenciesResponse {
            dependencies: found.into_iter().map(dependency::dependency_info).collect(),
            next_page_token: field::page_token("dependencies", next.as_bytes()),
            origin: Some(call::origin(origin)),
        }))
    }

    async fn delete_dependency(
        &self,
        request: Request<v1::DeleteDependencyRequest>,
    ) -> Result<Response<v1::DeleteDependencyResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::DeleteDependencyRequest { namespace, dependency, request_id } = request.into_inner();
        let delete = DeleteDependency { dependency: Some(field::dependency(namespace, dependency)?) };
        let Changed { position, .. } =
            audit::propose(&self.handle, Command::DeleteDependency(delete), request_id, asker).await?;
        Ok(Response::new(v1::DeleteDependencyResponse { position: Some(position) }))
    }

    async fn open_breaker(
        &self,
        request: Request<v1::OpenBreakerRequest>,
    ) -> Result<Response<v1::OpenBreakerResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::OpenBreakerRequest { namespace, dependency, request_id, reason, author } = request.into_inner();
        let by = dependency::by_hand(reason, author)?;
        let position = self.set_breaker((namespace, dependency), request_id, (true, by), asker).await?;
        Ok(Response::new(v1::OpenBreakerResponse { position: Some(position) }))
    }

    async fn close_breaker(
        &self,
        request: Request<v1::CloseBreakerRequest>,
    ) -> Result<Response<v1::CloseBreakerResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::CloseBreakerRequest { namespace, dependency, request_id, reason, author } = request.into_inner();
        let by = dependency::by_hand(reason, author)?;
        let position = self.set_breaker((namespace, dependency), request_id, (false, by), asker).await?;
        Ok(Response::new(v1::CloseBreakerResponse { position: Some(position) }))
    }
}
