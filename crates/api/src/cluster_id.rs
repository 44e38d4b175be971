//! Lets a client check which cluster it has reached. The address that a node gives for its leader may lead to another cluster from
//! where the client stands.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use ticketrail_node::Handle;
use ticketrail_proto::metadata;
use tonic::body::Body;
use tonic::codegen::{Service, http};

use crate::status::Refusal;

/// The call with which clients ask for the id. It needs no token.
const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";

/// A service that adds the cluster's id to the answers of health checks, and refuses calls that are meant for another cluster.
#[derive(Debug, Clone)]
pub struct NamesCluster<S> {
    service: S,
    id: http::HeaderValue,
}

impl<S> NamesCluster<S> {
    /// Wraps `service`, which belongs to `node`.
    pub fn new(service: S, node: &Handle) -> Self {
        Self { service, id: id_of(node) }
    }
}

/// The id of the cluster of `node`, as metadata has it. It does not change while the node runs.
pub(crate) fn id_of(node: &Handle) -> http::HeaderValue {
    // Hexadecimal digits are always valid.
    http::HeaderValue::try_from(base16ct::lower::encode_string(&node.status().cluster_id))
        .unwrap_or(http::HeaderValue::from_static(""))
}

impl<S> Service<http::Request<Body>> for NamesCluster<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let is_other = |meant: &&http::HeaderValue| !meant.as_bytes().eq_ignore_ascii_case(self.id.as_bytes());
        let refusal = request.headers().get_all(metadata::CLUSTER).iter().find(is_other).map(|meant| {
            let [meant, id] = [meant, &self.id].map(|id| String::from_utf8_lossy(id.as_bytes()));
            tonic::Status::from(Refusal::wrong_cluster(&meant, &id))
        });
        let id = (request.uri().path() == HEALTH_CHECK).then(|| self.id.clone());
        let serving = refusal.map_or_else(|| Ok(self.service.call(request)), Err);
        Box::pin(async move {
            let mut response = match serving {
                Ok(serving) => serving.await?,
                Err(refusal) => refusal.into_http(),
            };
            if let Some(id) = id {
                response.headers_mut().insert(metadata::CLUSTER, id);
            }
            Ok(response)
        })
    }
}
