//! Tells clients the leader's address, in every reply, stream and error of a node that is not the leader.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::TryStreamExt as _;
use ticketrail_node::Handle;
use ticketrail_proto::metadata;
use tonic::codegen::{Service, http};
use tonic::metadata::MetadataMap;
use tonic::server::NamedService;

use crate::cluster_id;
use crate::stream::Outgoing;

/// Where the leader is. A client follows it only if the address shows the same cluster id.
#[derive(Debug)]
pub struct Hint {
    /// The leader's address for clients, as `host:port`.
    address: String,
    cluster: http::HeaderValue,
}

impl Hint {
    fn add_to(self, headers: &mut http::HeaderMap) {
        if let Ok(address) = http::HeaderValue::try_from(self.address) {
            headers.insert(metadata::LEADER, address);
            headers.insert(metadata::CLUSTER, self.cluster);
        }
    }
}

/// Returns the hint for a reply. `None`: this node is the leader, no leader is known, or hints are turned off.
pub type Leader = Arc<dyn Fn() -> Option<Hint> + Send + Sync>;

/// The hints that `node` gives.
pub fn leader_of(node: Handle) -> Leader {
    let cluster = cluster_id::id_of(&node);
    Arc::new(move || {
        let address = node.other_leader()?.client_address;
        (!address.is_empty()).then(|| Hint { address, cluster: cluster.clone() })
    })
}

/// A service that adds the hint to its responses, as the metadata `ticketrail-leader` and `ticketrail-cluster`.
#[derive(Clone)]
pub struct NamesLeader<S> {
    service: S,
    leader: Leader,
}

impl<S> NamesLeader<S> {
    /// Wraps `service`. `leader` returns the hint.
    pub fn new(service: S, leader: Leader) -> Self {
        Self { service, leader }
    }
}

impl<S: NamedService> NamedService for NamesLeader<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, Req, Body> Service<Req> for NamesLeader<S>
where
    S: Service<Req, Response = http::Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Req) -> Self::Future {
        let (serving, leader) = (self.service.call(request), Arc::clone(&self.leader));
        Box::pin(async move {
            let mut response = serving.await?;
            // An error before the first message of a reply has only headers too, so this covers it.
            if let Some(hint) = leader() {
                hint.add_to(response.headers_mut());
            }
            Ok(response)
        })
    }
}

/// Adds the leader's address to an error.
fn name_in(status: &mut tonic::Status, leader: &Leader) {
    if let Some(hint) = leader() {
        let mut headers = std::mem::take(status.metadata_mut()).into_headers();
        hint.add_to(&mut headers);
        *status.metadata_mut() = MetadataMap::from_headers(headers);
    }
}

/// Adds the leader's address to the error that ends this stream.
pub(crate) fn name_in_stream<T: Send + 'static>(outgoing: Outgoing<T>, leader: Leader) -> Outgoing<T> {
    Box::pin(outgoing.map_err(move |mut status| {
        name_in(&mut status, &leader);
        status
    }))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;

    #[derive(Clone)]
    struct Fails;

    impl Service<()> for Fails {
        type Response = http::Response<()>;
        type Error = Infallible;
        type Future = std::future::Ready<Result<Self::Response, Self::Error>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, (): ()) -> Self::Future {
            std::future::ready(Ok(tonic::Status::unavailable("not the leader").into_http()))
        }
    }

    #[tokio::test]
    async fn an_error_names_the_leader_where_another_node_leads() {
        for (address, told) in [(Some("10.0.0.2:50000"), Some("10.0.0.2:50000")), (None, None), (Some("a\nb"), None)] {
            let mut service = NamesLeader::new(Fails, Arc::new(move || address.map(hint)));
            let response = service.call(()).await.expect("a response");
            let head = tonic::Status::from_header_map(response.headers()).expect("a status");
            let named = head.metadata().get(metadata::LEADER).and_then(|value| value.to_str().ok());
            assert_eq!(named, told);
            assert_eq!(head.metadata().get(metadata::CLUSTER).is_some_and(|id| id == "c1"), told.is_some());
        }
    }

    #[test]
    fn the_error_that_ends_a_stream_names_the_leader_and_the_cluster() {
        let mut status = tonic::Status::unavailable("draining");
        let leader: Leader = Arc::new(|| Some(hint("10.0.0.2:50000")));
        name_in(&mut status, &leader);
        let named = [metadata::LEADER, metadata::CLUSTER].map(|key| status.metadata().get(key)?.to_str().ok());
        assert_eq!(named, [Some("10.0.0.2:50000"), Some("c1")]);
    }

    fn hint(address: &str) -> Hint {
        Hint { address: address.to_owned(), cluster: http::HeaderValue::from_static("c1") }
    }
}
