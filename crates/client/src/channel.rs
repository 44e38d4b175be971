//! Connections to servers: how the client checks who the server is, and tells it who calls.

use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use ticketrail_proto::metadata;
use ticketrail_proto::methods::{queue_service, singleton_service};
use tonic::Code;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::transport::{self, Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::departure::Departure;
use crate::dial::Dialer;
use crate::error::{Error, HTTP_413};
use crate::renewable::Renewable;
use crate::token::Token;

/// The timeout for a TLS handshake. The kernel accepts connections for a server that is frozen.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// A silent connection is pinged this often. It is closed if the answer does not come in time. Behind one address for all nodes,
/// nothing else shows that a node has lost power.
const KEEP_ALIVE: Duration = Duration::from_secs(1);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The default port of a server.
const PORT: u16 = 50_000;
/// The flow-control window of one reply, in bytes. A receive of 4 MiB should not stop and wait.
const STREAM_WINDOW: u32 = 2 << 20;
/// The flow-control window of all replies of a connection, in bytes.
const CONNECTION_WINDOW: u32 = 8 << 20;

/// The byte order mark, which some editors put at the start of a file.
pub(crate) const MARK: &str = "\u{feff}";
/// Methods for which a token that has just expired is enough.
const KEEPING_LEASES: [&str; 3] =
    [queue_service::SETTLE.path, queue_service::EXTEND.path, singleton_service::RENEW_SINGLETON.path];

/// How the client and the server prove who they are. `Debug` shows no secret.
#[derive(Debug, Clone, Default)]
pub(crate) struct Security {
    pub(crate) token: Option<Token>,
    /// The authorities to trust, in PEM. With this or an identity, addresses without a scheme mean `https://`.
    pub(crate) authority: Option<Renewable<Vec<u8>>>,
    /// A certificate and its key, in PEM.
    pub(crate) identity: Option<Renewable<(Vec<u8>, Vec<u8>)>>,
}

impl Security {
    pub(crate) fn has_new_certificates_since(&self, time: Instant) -> bool {
        let authority = self.authority.as_ref().is_some_and(|authority| authority.has_changed_since(time));
        self.identity.as_ref().is_some_and(|identity| identity.has_changed_since(time)) || authority
    }

    /// `None`: neither an authority nor an identity is set.
    fn tls(&self) -> Result<Option<ClientTlsConfig>, Error> {
        let mut tls = match &self.authority {
            Some(authority) => {
                let pem = authority.get().map_err(unreadable("the certificate of an authority"))?;
                ClientTlsConfig::new().ca_certificate(Certificate::from_pem(unmarked(&pem)))
            }
            None if self.identity.is_some() => ClientTlsConfig::new().with_native_roots(),
            None => return Ok(None),
        };
        if let Some(identity) = &self.identity {
            let (certificate, key) = identity.get().map_err(unreadable("a client certificate and its key"))?;
            tls = tls.identity(Identity::from_pem(unmarked(&certificate), unmarked(&key)));
        }
        Ok(Some(tls))
    }

    /// The endpoint of an address, with the client's timeouts.
    pub(crate) fn endpoint(&self, address: &str) -> Result<Endpoint, Error> {
        let wrong = || Error::Config {
            expected: "a server's address such as http://127.0.0.1:50000",
            got: format!("{address:?}"),
        };
        let tls = self.tls()?;
        let uri = with_scheme(address, if tls.is_some() { "https" } else { "http" });
        let mut endpoint = Endpoint::from_shared(uri).map_err(|_| wrong())?;
        if endpoint.uri().host().is_none_or(str::is_empty) {
            return Err(wrong());
        }
        match (endpoint.uri().scheme_str(), tls) {
            (Some("http"), None) => {}
            (Some("http"), Some(_)) => {
                let got = format!("{address:?}, which is unencrypted");
                return Err(Error::Config { expected: "an address with https:// when a certificate is set", got });
            }
            (Some("https"), tls) => {
                // Without an authority of its own, the client trusts those of the system.
                let tls = tls.unwrap_or_else(|| ClientTlsConfig::new().with_native_roots());
                endpoint = endpoint.tls_config(tls.timeout(HANDSHAKE_TIMEOUT)).map_err(|error| Error::Config {
                    expected: "certificates and a key in PEM",
                    got: std::error::Error::source(&error).map_or_else(|| error.to_string(), ToString::to_string),
                })?;
            }
            _ => return Err(wrong()),
        }
        Ok(endpoint
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW))
    }

    /// A channel that connects when it is first used, and gives up after `patience`.
    pub(crate) fn connect(&self, endpoint: &Endpoint, patience: Duration) -> Channel {
        self.over(endpoint.connect_with_connector_lazy(Dialer::within(patience)))
    }

    /// The same over the user's own channel.
    pub(crate) fn over(&self, inner: transport::Channel) -> Channel {
        Channel { inner, token: self.token.clone(), cluster: None, departure: None }
    }
}

pub(crate) fn unreadable(expected: &'static str) -> impl Fn(std::io::Error) -> Error {
    move |error| Error::Config { expected, got: format!("an error: {error}") }
}

/// `address` as a URI, with `scheme` unless it has its own.
pub(crate) fn with_scheme(address: &str, scheme: &str) -> String {
    match address.contains("://") {
        true => address.to_owned(),
        // An address without a port gets the default port.
        false if is_without_port(address) => format!("{scheme}://{address}:{PORT}"),
        false => format!("{scheme}://{address}"),
    }
}

/// The content of a file without its byte order mark.
fn unmarked(file: &[u8]) -> &[u8] {
    file.strip_prefix(MARK.as_bytes()).unwrap_or(file)
}

/// Whether `address` is only a host. It has no scheme. An IPv6 address stands in brackets before its port.
fn is_without_port(address: &str) -> bool {
    let host = address.rsplit_once(']').map_or(address, |(_, port)| port);
    !address.is_empty() && !host.contains([':', '/'])
}

/// A channel that adds the client's token to each call.
#[derive(Debug, Clone)]
pub(crate) struct Channel {
    inner: transport::Channel,
    pub(crate) token: Option<Token>,
    cluster: Option<http::HeaderValue>,
    departure: Option<Departure>,
}

impl Channel {
    /// Adds the id of `cluster` to each call, so that any other cluster refuses it.
    pub(crate) fn meant_for(self, cluster: http::HeaderValue) -> Self {
        Self { cluster: Some(cluster), ..self }
    }

    /// The channel for one attempt, whose request `departure` can withdraw.
    pub(crate) fn for_attempt(&self, departure: &Departure) -> Self {
        Self { departure: Some(departure.clone()), ..self.clone() }
    }
}

impl Service<http::Request<Body>> for Channel {
    type Response = http::Response<Body>;
    type Error = transport::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), transport::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let carried = self.token.clone().and_then(|token| Some((token.current()?, token)));
        if let Some((value, _)) = &carried {
            request.headers_mut().insert(http::header::AUTHORIZATION, value.header.clone());
        }
        let keeps_leases = KEEPING_LEASES.contains(&request.uri().path());
        if let Some(id) = &self.cluster {
            request.headers_mut().insert(metadata::CLUSTER, id.clone());
        }
        if let Some(departure) = self.departure.clone() {
            request = request.map(|body| departure.guard(body));
        }
        let calling = self.inner.call(request);
        Box::pin(async move {
            let response = calling.await?;
            // tonic would try to decode the proxy's error page, and report an unknown outcome.
            if response.status() == http::StatusCode::PAYLOAD_TOO_LARGE {
                return Ok(tonic::Status::resource_exhausted(HTTP_413).into_http());
            }
            if let Some((value, token)) = carried.filter(|_| response.status() == http::StatusCode::OK) {
                // A refusal has its status in the headers, and a success in the trailers.
                match response.headers().get("grpc-status").map(|code| Code::from_bytes(code.as_bytes())) {
                    None => token.accept(value),
                    Some(Code::Unavailable) if response.headers().contains_key(metadata::OUTAGE) => {
                        token.fall_back_from(&value)
                    }
                    Some(Code::Unauthenticated)
                        if keeps_leases || response.headers().contains_key(metadata::OUTAGE) =>
                    {
                        token.switch_from(&value)
                    }
                    Some(_) => {}
                }
            }
            Ok(response)
        })
    }
}
