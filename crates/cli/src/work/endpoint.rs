//! Where `rail work --url` sends its requests: the flags, the credentials and the connections.
//!
//! A URL or a header may hold a secret, so no error quotes one, and clap does not parse them.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use http_body_util::Full;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::{Request, Uri};
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use ticketrail_input::pem::Content;
use ticketrail_input::{limits, text};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use tower::ServiceExt as _;
use tower::util::BoxCloneSyncService;

use crate::exit::{Exit, Failure};
use crate::{connect, parse};

/// The variable with the value of the header `Authorization`.
const AUTHORIZATION: &str = "TICKETRAIL_URL_AUTHORIZATION";
/// The time to look up the host, connect, and agree on TLS.
const CONNECT: Duration = Duration::from_secs(10);
/// How long an idle connection is used again. Some servers close one after 2 s, and a request that meets that counts as failed.
const IDLE: Duration = Duration::from_secs(1);
/// A silent connection is probed after this time, to notice a host that has gone.
const KEEP_ALIVE: Duration = Duration::from_secs(30);
/// The time between probes, and how many may go unanswered. A counted lease is kept until then.
const PROBE_EVERY: Duration = Duration::from_secs(10);
const PROBES: u32 = 9;

#[derive(Debug, Args)]
#[command(next_help_heading = "Web service")]
pub(super) struct EndpointArgs {
    /// POST each message to this http:// or https:// URL, instead of running a command
    #[arg(long, conflicts_with = "exec", value_name = "URL")]
    pub(super) url: Option<String>,
    /// Treat this status like 503, such as the 502 of a gateway whose service is down; repeatable
    #[arg(long, conflicts_with = "exec", value_parser = clap::value_parser!(u16).range(300..=599), value_name = "STATUS")]
    pub(super) url_unavailable: Vec<u16>,
    /// A header for each request, as 'Name: value'; repeatable. `ps` shows it, so keep secrets out of it
    #[arg(long, conflicts_with = "exec", value_name = "HEADER")]
    url_header: Vec<String>,
    /// A file with such headers, one per line; TICKETRAIL_URL_AUTHORIZATION may hold the value of Authorization
    #[arg(long, conflicts_with = "exec", value_name = "FILE")]
    url_header_file: Option<PathBuf>,
    /// The CA certificate for verifying the service, in PEM [default: the system's trust store]
    #[arg(long, conflicts_with = "exec", value_name = "FILE")]
    url_ca: Option<PathBuf>,
}

/// A connection, with TLS or without.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Connection for Box<dyn Stream> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

type Connector = BoxCloneSyncService<Uri, TokioIo<Box<dyn Stream>>, Box<dyn Error + Send + Sync>>;

/// A URL, with the headers for each request to it.
pub(super) struct Endpoint {
    url: Uri,
    headers: HeaderMap,
    client: Client<Connector, Full<Bytes>>,
}

impl Endpoint {
    pub(super) fn new(args: &EndpointArgs) -> Result<Self, Failure> {
        let (url, login) = url(args.url.as_deref().unwrap_or_default())?;
        let tls = match (url.scheme_str(), &args.url_ca) {
            (Some("https"), authority) => Some(tls(authority.as_deref())?),
            (_, None) => None,
            (_, Some(_)) => return Err(wrong("expected an https:// URL with --url-ca, but it begins with http://")),
        };
        let connector = tower::service_fn(move |url| {
            let connecting = tokio::time::timeout(CONNECT, connect(url, tls.clone()));
            async { connecting.await.map_err(|_| format!("no connection within {CONNECT:?}"))? }
        });
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE)
            .http1_title_case_headers(true)
            .build(Connector::new(connector));
        Ok(Self { url, headers: headers(args, login)?, client })
    }

    /// The host and the port, for people.
    pub(super) fn place(&self) -> &str {
        self.url.authority().map_or("", |authority| authority.as_str())
    }

    /// Sends a request. The user's headers replace those that it has.
    pub(super) fn send(&self, mut request: Request<Full<Bytes>>) -> ResponseFuture {
        *request.uri_mut() = self.url.clone();
        request.headers_mut().extend(self.headers.clone());
        self.client.request(request)
    }
}

fn wrong(what: impl Into<String>) -> Failure {
    Failure::plain(Exit::Usage, what)
}

/// Reads a URL. A user and a password in it are taken out, and become the value of `Authorization`.
fn url(text: &str) -> Result<(Uri, Option<String>), Failure> {
    let bad = |why| wrong(format!("expected --url to be a URL such as https://shop.example/jobs, but {why}"));
    let unreadable = || bad("it cannot be read; spaces and other special characters must be percent-encoded");
    if !text.split_once("://").is_some_and(|(scheme, _)| matches!(&*scheme.to_lowercase(), "http" | "https")) {
        return Err(bad("it does not begin with http:// or https://"));
    }
    let mut parts = text.parse::<Uri>().map_err(|_| unreadable())?.into_parts();
    let authority = parts.authority.take().filter(|it| !it.host().is_empty()).ok_or_else(|| bad("it has no host"))?;
    let (login, place) = authority.as_str().rsplit_once('@').unwrap_or(("", authority.as_str()));
    // The default port would be used in its place.
    if place != authority.host() && authority.port_u16().is_none_or(|port| port == 0) {
        return Err(bad("its port is not a number from 1 to 65535"));
    }
    parts.authority = Some(place.parse().map_err(|_| unreadable())?);
    let basic = (!login.is_empty()).then(|| {
        let login = if login.contains(':') { login.to_owned() } else { format!("{login}:") };
        format!("Basic {}", parse::base64_text(&percent_encoding::percent_decode_str(&login).collect::<Vec<_>>()))
    });
    Ok((Uri::from_parts(parts).map_err(|_| unreadable())?, basic))
}

/// The headers that the user has given, wherever that was.
fn headers(args: &EndpointArgs, login: Option<String>) -> Result<HeaderMap, Failure> {
    let authorization = |value: &str| format!("Authorization: {value}");
    let mut lines: Vec<(String, String)> = Vec::new();
    lines.extend(login.map(|login| ("--url".to_owned(), authorization(&login))));
    if let Some(value) = connect::variable(AUTHORIZATION)? {
        lines.push((AUTHORIZATION.to_owned(), authorization(&value)));
    }
    if let Some(path) = &args.url_header_file {
        let text = connect::read(path, "a file with headers (--url-header-file)", limits::SECRET, text::decode)?;
        let numbered = text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty());
        lines.extend(numbered.map(|(line, number)| (format!("{}, line {number}", path.display()), line.to_owned())));
    }
    lines.extend(args.url_header.iter().map(|line| ("--url-header".to_owned(), line.clone())));

    let mut headers = HeaderMap::new();
    for (from, line) in lines {
        let bad = |why| wrong(format!("{from}: expected a header as 'Name: value', but {why}"));
        let (name, value) = line.split_once(':').ok_or_else(|| bad("there is no colon"))?;
        let name = HeaderName::try_from(name.trim()).map_err(|_| bad("no header can have that name"))?;
        let mut value = HeaderValue::try_from(value.trim()).map_err(|_| bad("the value has a control character"))?;
        value.set_sensitive(true);
        if name == header::CONTENT_LENGTH || name == header::TRANSFER_ENCODING {
            return Err(wrong(format!("{from}: expected no header {name}, since each message has its own length")));
        }
        if name == header::AUTHORIZATION && headers.contains_key(&name) {
            return Err(wrong(format!("{from}: expected one header Authorization, but this is a second one")));
        }
        headers.try_append(name, value).map_err(|_| bad("there are too many"))?;
    }
    let agent = HeaderValue::from_static(concat!("ticketrail/", env!("CARGO_PKG_VERSION")));
    headers.entry(header::USER_AGENT).or_insert(agent);
    // The body of the answer is kept as it comes.
    headers.entry(header::ACCEPT_ENCODING).or_insert(HeaderValue::from_static("identity"));
    Ok(headers)
}

fn tls(authority: Option<&Path>) -> Result<TlsConnector, Failure> {
    let certificates = match authority {
        Some(path) => {
            let pem = connect::read_pem(path, "certificates in PEM (--url-ca)", Content::Certificates)?;
            CertificateDer::pem_slice_iter(pem.as_bytes()).flatten().collect()
        }
        None => rustls_native_certs::load_native_certs().certs,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    if roots.is_empty() {
        return Err(wrong(match authority {
            Some(path) => format!("expected certificates in PEM, but {} has none", path.display()),
            None => "expected CA certificates in the system's trust store, but it has none; name one with --url-ca"
                .to_owned(),
        }));
    }
    let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| Failure::plain(Exit::Failed, format!("expected to set up TLS, but {error}")))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}

async fn connect(
    url: Uri,
    tls: Option<TlsConnector>,
) -> Result<TokioIo<Box<dyn Stream>>, Box<dyn Error + Send + Sync>> {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_keepalive(Some(KEEP_ALIVE));
    tcp.set_keepalive_interval(Some(PROBE_EVERY));
    tcp.set_keepalive_retries(Some(PROBES));
    let stream = tcp.oneshot(url).await?.into_inner();
    Ok(TokioIo::new(match tls {
        Some(tls) => Box::new(tls.connect(ServerName::try_from(host)?, stream).await?),
        None => Box::new(stream),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_leaves_the_url() {
        let (plain, login) = url("https://ann:p%40ss@[::1]:8443/jobs?key=1").expect("a URL");
        assert_eq!(plain, "https://[::1]:8443/jobs?key=1");
        assert_eq!(login.as_deref(), Some("Basic YW5uOnBAc3M="));
        assert_eq!(url("http://shop").expect("a URL"), (Uri::from_static("http://shop/"), None));
    }

    #[test]
    fn a_wrong_url_is_not_quoted() {
        for text in
            ["secret:80", "/secret", "ftp://secret", "http://secret:99999", "http://a/secret x", "http://u:secret@"]
        {
            let what = url(text).expect_err(text).what;
            assert!(what.starts_with("expected --url") && !what.contains("secret"), "{what}");
        }
    }
}
