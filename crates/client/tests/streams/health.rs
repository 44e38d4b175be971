//! The health service, as far as the SDK uses it: the answer to a check has the cluster's id.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::task::{Context, Poll};

use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;

use crate::server::Server;

#[derive(Clone)]
pub(crate) struct ShowsCluster(pub(crate) Server);

impl NamedService for ShowsCluster {
    const NAME: &'static str = "grpc.health.v1.Health";
}

impl Service<http::Request<Body>> for ShowsCluster {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let mut inner = self.0.lock();
        inner.probes.push(request.headers().clone());
        let mut response = Status::ok("").into_http();
        response.headers_mut().insert("ticketrail-cluster", inner.cluster.into());
        ready(Ok(response))
    }
}
