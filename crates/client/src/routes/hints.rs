//! Leader hints: an address that a reply names, with the id of the cluster that names it.
//!
//! From where the client stands, that address may lead to another cluster: a tunnel beside a local server, or two Kubernetes
//! clusters with the same names. So it gets no request and no token until it has shown that id, and that holds for one connection.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ticketrail_proto::metadata;
use tonic::body::Body;
use tonic::codegen::{Body as _, Service as _, StdError, http};
use tonic::transport;

use crate::channel::{Channel, Security};
use crate::dial::Dialer;
use crate::error::Error;

/// The variable that turns hints off, unless the code says whether to follow them.
const FOLLOW_HINTS: &str = "TICKETRAIL_FOLLOW_HINTS";
/// The timeout for connecting to a hinted address. DNS may still have the old one of a leader that has moved, and any node
/// forwards calls.
const CONNECT: Duration = Duration::from_secs(1);
/// The timeout of a whole probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The call whose answer has the cluster's id. It needs no token.
const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
/// An empty gRPC message: a flag, and the length 0.
const EMPTY_MESSAGE: &str = "\0\0\0\0\0";

/// Receives the client's warnings.
pub(crate) type OnWarning = Arc<dyn Fn(&str) + Send + Sync>;

/// What the user has said about hints.
#[derive(Clone, Default)]
pub(crate) struct HintOptions {
    /// `None`: the environment decides.
    pub(crate) follow: Option<bool>,
    /// `None`: warnings go to `tracing`.
    pub(crate) on_warning: Option<OnWarning>,
}

impl std::fmt::Debug for HintOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HintOptions").field("follow", &self.follow).finish_non_exhaustive()
    }
}

impl HintOptions {
    /// Takes from the environment what the code has not said.
    pub(crate) fn or_environment(self) -> Result<Self, Error> {
        if self.follow.is_some() {
            return Ok(self);
        }
        let follow = std::env::var_os(FOLLOW_HINTS).map(|value| parse_follow(&value.to_string_lossy())).transpose()?;
        Ok(Self { follow, ..self })
    }

    pub(super) fn warn(&self, text: &str) {
        match &self.on_warning {
            Some(on_warning) => on_warning(text),
            None => tracing::warn!("{text}"),
        }
    }
}

fn parse_follow(value: &str) -> Result<bool, Error> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => {
            Err(Error::Config { expected: "true, false, 1 or 0 in TICKETRAIL_FOLLOW_HINTS", got: format!("{value:?}") })
        }
    }
}

/// What a probe has found at an address.
#[derive(Debug)]
pub(super) enum Probed {
    /// The expected cluster. The channel has the connection of the probe, and never makes another.
    Same(Channel),
    /// The cluster with this id.
    Other(String),
    /// No answer, or one without an id.
    Nothing,
}

/// Asks `address`, without the token, whether it belongs to `cluster`.
pub(super) async fn probe(security: &Security, address: &str, cluster: &str) -> Probed {
    let asking = async {
        let expected = http::HeaderValue::try_from(cluster)?;
        let mut connection = security.endpoint(address)?.connect_with_connector_lazy(Dialer::once_within(CONNECT));
        Ok::<_, StdError>(match cluster_id(&mut connection).await? {
            id if id == expected => Probed::Same(security.over(connection).meant_for(expected)),
            id => Probed::Other(id.to_str()?.to_owned()),
        })
    };
    let answer = tokio::time::timeout(PROBE_TIMEOUT, asking).await.unwrap_or_else(|late| Err(late.into()));
    answer.unwrap_or_else(|error| {
        tracing::debug!(address, %error, "a hinted address has shown no cluster id");
        Probed::Nothing
    })
}

async fn cluster_id(connection: &mut transport::Channel) -> Result<http::HeaderValue, StdError> {
    let request = http::Request::post(HEALTH_CHECK).header("content-type", "application/grpc").header("te", "trailers");
    let request = request.body(Body::new(EMPTY_MESSAGE.to_owned()))?;
    poll_fn(|context| connection.poll_ready(context)).await?;
    let (mut head, mut body) = connection.call(request).await?.into_parts();
    // The server would count a call whose answer is not read as cancelled.
    while poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await.transpose()?.is_some() {}
    Ok(head.headers.remove(metadata::CLUSTER).ok_or("expected a cluster id in the answer, but it has none")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_is_a_boolean() {
        for (value, follow) in [("true", true), ("1", true), ("FALSE", false), ("0", false)] {
            assert_eq!(parse_follow(value).expect(value), follow);
        }
        for value in ["", "no", "off", "2", "false,"] {
            let error = parse_follow(value).expect_err(value).to_string();
            assert!(error.contains(FOLLOW_HINTS) && error.contains(value), "{error}");
        }
    }
}
