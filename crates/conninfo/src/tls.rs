//! TLS to PostgreSQL: the mode, and the handshake that the driver asks for.

mod certificate;
mod chain;
mod material;
mod verifier;

use std::convert::Infallible;
use std::io;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Socket;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream as Encrypted;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::sign::SingleCertAndKey;
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{self, CertificateError, ClientConfig, SupportedProtocolVersion};

use self::certificate::Certificate;
use self::verifier::Verifier;
use crate::{Conninfo, Error};

/// The protocol's name in the handshake.
const ALPN: &[u8] = b"postgresql";

/// `sslmode`, from the weakest on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

impl Mode {
    /// The mode, if the other parameters of TLS agree with it.
    pub(crate) fn of(conninfo: &Conninfo) -> Result<Self, Error> {
        let is_system = conninfo.text("sslrootcert") == Some("system");
        let name = conninfo.text("sslmode").unwrap_or(if is_system { "verify-full" } else { "prefer" });
        let mode = match name {
            "disable" => Mode::Disable,
            "allow" => Mode::Allow,
            "prefer" => Mode::Prefer,
            "require" => Mode::Require,
            "verify-ca" => Mode::VerifyCa,
            _ => Mode::VerifyFull,
        };
        if is_system && mode != Mode::VerifyFull {
            return Err(Error::invalid("sslmode=verify-full with sslrootcert=system", format!("sslmode={name}")));
        }
        if conninfo.text("sslnegotiation") == Some("direct") && mode < Mode::Require {
            let expected = "sslmode=require or a stricter one with sslnegotiation=direct";
            return Err(Error::invalid(expected, format!("sslmode={name}")));
        }
        if versions(conninfo).is_empty() {
            return Err(Error::invalid("ssl_min_protocol_version up to ssl_max_protocol_version", "a higher one"));
        }
        Ok(mode)
    }
}

fn versions(conninfo: &Conninfo) -> Vec<&'static SupportedProtocolVersion> {
    let is = |name, version| conninfo.text(name).is_some_and(|text: &str| text.eq_ignore_ascii_case(version));
    let old = (!is("ssl_min_protocol_version", "TLSv1.3")).then_some(&TLS12);
    let new = (!is("ssl_max_protocol_version", "TLSv1.2")).then_some(&TLS13);
    new.into_iter().chain(old).collect()
}

/// How far the TLS of an attempt has come.
#[derive(Debug, Default)]
pub(crate) enum Handshake {
    /// It was not asked for, or the server has none.
    #[default]
    NotBegun,
    /// A file is wrong or missing.
    Unusable(Error),
    /// The server's certificate is not accepted, for this reason.
    Distrusted(String),
    Failed,
    Done,
}

/// The TLS of one attempt. Its files are read only once the server has agreed to TLS.
#[derive(Clone)]
pub(crate) struct Tls {
    conninfo: Conninfo,
    mode: Mode,
    /// The name in the certificate. Empty: only `hostaddr` was given.
    host: String,
    handshake: Arc<Mutex<Handshake>>,
}

impl Tls {
    pub(crate) fn new(conninfo: Conninfo, mode: Mode, host: String) -> Self {
        Self { conninfo, mode, host, handshake: Arc::default() }
    }

    pub(crate) fn outcome(&self) -> Handshake {
        std::mem::take(&mut self.handshake.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn note(&self, handshake: Handshake) {
        *self.handshake.lock().unwrap_or_else(PoisonError::into_inner) = handshake;
    }

    fn config(&self) -> Result<ClientConfig, Error> {
        let (conninfo, provider) = (&self.conninfo, Arc::new(aws_lc_rs::default_provider()));
        if self.mode == Mode::VerifyFull && self.host.is_empty() {
            return Err(Error::invalid("a name in host for sslmode=verify-full", "only hostaddr"));
        }
        let verifier = Verifier {
            trust: material::trust(conninfo, self.mode)?,
            host: (self.mode == Mode::VerifyFull).then(|| self.host.clone()),
            algorithms: provider.signature_verification_algorithms,
        };
        let identity = material::identity(conninfo, &provider)?;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions(conninfo))
            .map_err(|error| Error::invalid("a version of TLS that is supported", error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match identity {
            Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))),
            None => builder.with_no_client_auth(),
        };
        config.enable_sni = conninfo.text("sslsni") != Some("0");
        config.alpn_protocols = vec![ALPN.to_vec()];
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    async fn shake_hands(&self, socket: Socket) -> io::Result<Stream> {
        self.note(Handshake::Failed);
        let config = self.config().map_err(|error| {
            self.note(Handshake::Unusable(error));
            io::Error::from(io::ErrorKind::InvalidInput)
        })?;
        // Only SNI has this name, and it leaves out an address.
        let name = ServerName::try_from(self.host.clone())
            .unwrap_or(ServerName::from(std::net::IpAddr::from(Ipv4Addr::UNSPECIFIED)));
        let stream = TlsConnector::from(Arc::new(config)).connect(name, socket).await.inspect_err(|error| {
            if let Some(rustls::Error::InvalidCertificate(CertificateError::Other(why))) =
                error.get_ref().and_then(|error| error.downcast_ref())
                && let Some(why) = why.0.downcast_ref::<chain::Distrust>()
            {
                self.note(Handshake::Distrusted(why.to_string()));
            }
        })?;
        if self.conninfo.text("sslnegotiation") == Some("direct") && stream.get_ref().1.alpn_protocol() != Some(ALPN) {
            return Err(io::Error::other(
                "the server does not say that it is PostgreSQL, as sslnegotiation=direct needs",
            ));
        }
        self.note(Handshake::Done);
        Ok(Stream(Box::new(stream)))
    }
}

impl MakeTlsConnect<Socket> for Tls {
    type Stream = Stream;
    type TlsConnect = Self;
    type Error = Infallible;

    fn make_tls_connect(&mut self, _: &str) -> Result<Self, Infallible> {
        Ok(self.clone())
    }
}

impl TlsConnect<Socket> for Tls {
    type Stream = Stream;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send>>;

    fn connect(self, socket: Socket) -> Self::Future {
        Box::pin(async move { self.shake_hands(socket).await })
    }
}

/// An encrypted connection.
pub(crate) struct Stream(Box<Encrypted<Socket>>);

impl TlsStream for Stream {
    fn channel_binding(&self) -> ChannelBinding {
        let own = self.0.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let hash = own.and_then(|der| Certificate::read(der)?.end_point());
        hash.map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0).poll_read(context, into)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0).poll_shutdown(context)
    }
}
