//! Encrypted connections of clients, and the names in their certificates.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Context as _;
use ticketrail_api::CertificateNames;
use ticketrail_input::pem::{self, Content};
use ticketrail_node::Clock;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::{CryptoProvider, aws_lc_rs};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, TrustAnchor};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

use crate::config::Config;
use crate::connections::{Connection, Ending, Whence};
use crate::reload::Files;

/// How long a handshake may take.
const HANDSHAKE: Duration = Duration::from_secs(10);

/// What is spoken on an encrypted connection. Client and server agree on it during the handshake (ALPN).
#[derive(Debug, Clone, Copy)]
pub(crate) enum Protocol {
    /// HTTP/2, on the port for gRPC.
    Http2,
    /// HTTP/1.1, on the HTTP port.
    Http1,
}

impl Protocol {
    fn name(self) -> &'static [u8] {
        match self {
            Protocol::Http2 => b"h2",
            Protocol::Http1 => b"http/1.1",
        }
    }
}

/// Encrypts connections with the newest certificate.
#[derive(Clone)]
pub(crate) struct Tls(watch::Receiver<Arc<Shown>>);

/// What clients are shown.
struct Shown {
    config: ServerConfig,
    expires_at: Option<u64>,
}

/// The certificate and the key of the configuration. `None`: clients are not encrypted.
pub(crate) async fn open(config: &Config, followed: &Files) -> anyhow::Result<Option<Tls>> {
    if config.tls_cert_file.as_os_str().is_empty() {
        return Ok(None);
    }
    let mut files = vec![config.tls_cert_file.clone(), config.tls_key_file.clone()];
    if !config.tls_client_ca_file.as_os_str().is_empty() {
        files.push(config.tls_client_ca_file.clone());
        if config.has_peer_certificate() {
            files.push(config.peer_tls_ca_file.clone());
        }
    }
    let what = "the certificate (tls_cert_file, tls_key_file, tls_client_ca_file)";
    let configs = followed.follow("tls_cert_file", what, files, |files| match files {
        [certificate, key] => shown(certificate, key, None),
        [certificate, key, clients] => shown(certificate, key, Some(clients)),
        [certificate, key, clients, peers] => {
            check_apart(clients, peers)?;
            shown(certificate, key, Some(clients))
        }
        _ => anyhow::bail!("expected a certificate and a key"),
    });
    Ok(Some(Tls(configs.await?)))
}

fn shown(certificate: &[u8], key: &[u8], clients: Option<&Vec<u8>>) -> anyhow::Result<Shown> {
    let provider: Arc<CryptoProvider> = Arc::new(aws_lc_rs::default_provider());
    let builder = ServerConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions()?;
    let builder = match clients {
        None => builder.with_no_client_auth(),
        Some(pem) => {
            let mut roots = RootCertStore::empty();
            for authority in certificates(pem).context("tls_client_ca_file")? {
                roots.add(authority).context("tls_client_ca_file")?;
            }
            // A client without a certificate may have a token.
            let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider);
            builder.with_client_cert_verifier(verifier.allow_unauthenticated().build().context("tls_client_ca_file")?)
        }
    };
    let chain = certificates(certificate).context("tls_cert_file")?;
    let expires_at = ticketrail_node::expires_at(&chain);
    if expires_at.is_some_and(|at| UNIX_EPOCH + Duration::from_secs(at) <= Clock::system().wall()) {
        // It counts all the same: a server that does not start would also be missing in its cluster.
        tracing::error!("the certificate in tls_cert_file has expired: clients refuse it until there is a new one");
    }
    let key = private_key(key).context("tls_key_file")?;
    let config = builder.with_single_cert(chain, key).context("expected the key of this certificate")?;
    Ok(Shown { config, expires_at })
}

/// Refuses an authority that signs the certificates of clients and those of nodes: each client could join the cluster. Both files are
/// in PEM.
pub(crate) fn check_apart(clients: &[u8], peers: &[u8]) -> anyhow::Result<()> {
    let (clients, peers) =
        (certificates(clients).context("tls_client_ca_file")?, certificates(peers).context("peer_tls_ca_file")?);
    let mut of_peers = Vec::new();
    for peer in &peers {
        of_peers.push(webpki::anchor_from_trusted_cert(peer).context("peer_tls_ca_file")?);
    }
    for client in &clients {
        let anchor = webpki::anchor_from_trusted_cert(client).context("tls_client_ca_file")?;
        let issuer = webpki::EndEntityCert::try_from(client).ok().map(|certificate| certificate.issuer().to_vec());
        let is_signed_by =
            |peer: &TrustAnchor<'_>| issuer.as_deref() == Some(peer.subject.as_ref()) && anchor.subject != peer.subject;
        let is_shared = of_peers
            .iter()
            .any(|peer| peer.subject_public_key_info == anchor.subject_public_key_info || is_signed_by(peer));
        anyhow::ensure!(
            !is_shared,
            "expected peer_tls_ca_file to have authorities for nodes alone, but one of them also signs the certificates of clients \
             (tls_client_ca_file), so that each client could join the cluster: make another authority for the nodes"
        );
    }
    Ok(())
}

/// Reads the certificates of a file in PEM.
pub(crate) fn certificates(pem: &[u8]) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let pem = pem::clean(pem, Content::Certificates)?;
    let found = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>();
    Ok(found.map_err(|_| Content::Certificates.damaged())?)
}

/// Reads the private key of a file in PEM.
pub(crate) fn private_key(pem: &[u8]) -> anyhow::Result<PrivateKeyDer<'static>> {
    let pem = pem::clean(pem, Content::PrivateKey)?;
    Ok(PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| Content::PrivateKey.damaged())?)
}

impl Tls {
    /// When the certificate expires, in seconds since the Unix epoch.
    pub(crate) fn expires_at(&self) -> Option<u64> {
        self.0.borrow().expires_at
    }

    /// Waits for the handshake of a client. `None`: it has failed, or `ending` came first.
    pub(crate) async fn accept(
        &self,
        connection: Connection,
        protocol: Protocol,
        ending: &mut Ending,
    ) -> Option<Encrypted> {
        let address = connection.address();
        let mut config = self.0.borrow().config.clone();
        config.alpn_protocols = vec![protocol.name().to_vec()];
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let handshake = tokio::select! {
            handshake = timeout(HANDSHAKE, acceptor.accept(connection)) => handshake,
            () = ending => return None,
        };
        match handshake {
            Ok(Ok(stream)) => Some(Encrypted::new(stream)),
            Ok(Err(error)) => {
                tracing::debug!(%address, %error, "expected a TLS handshake, but it has failed");
                None
            }
            Err(_) => {
                tracing::debug!(%address, "expected a TLS handshake, but it took too long");
                None
            }
        }
    }
}

/// An encrypted connection.
pub(crate) struct Encrypted {
    stream: TlsStream<Connection>,
    names: Option<CertificateNames>,
}

impl Encrypted {
    fn new(stream: TlsStream<Connection>) -> Self {
        let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        let names = certificate.and_then(|certificate| names(certificate));
        Self { stream, names }
    }
}

/// The DNS names and URIs of a certificate that the handshake has checked.
fn names(certificate: &CertificateDer<'_>) -> Option<CertificateNames> {
    let certificate = webpki::EndEntityCert::try_from(certificate).ok()?;
    Some(CertificateNames(
        certificate.valid_dns_names().chain(certificate.valid_uri_names()).map(str::to_owned).collect(),
    ))
}

impl Connected for Encrypted {
    type ConnectInfo = Whence;

    fn connect_info(&self) -> Whence {
        let mut whence = self.stream.get_ref().0.connect_info();
        whence.certificate = self.names.clone();
        whence
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
