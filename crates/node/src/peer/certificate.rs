//! Connections on which both ends show a certificate: mutual TLS 1.3.
//!
//! ```text
//! dialer    hello ─────►
//!           ◄───── certificate    listener
//!           certificate ─────►
//!           ◄───── one byte
//! ```
//!
//! In TLS 1.3 a dialer is done before the listener has seen its certificate. Only the last byte tells it that the listener has
//! accepted it.
//!
//! An authority signs certificates for nodes alone, so each certificate of its own is a node's. The name in it is not compared
//! with the address: pods change addresses, and a header on each message says which node is meant.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::Timestamp;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use tokio_rustls::rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls13_signature};
use tokio_rustls::rustls::pki_types::{CertificateDer, DnsName, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{Acceptor, NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::time_provider::TimeProvider;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, ServerConfig,
    SignatureScheme,
};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector, TlsStream};

use crate::peer::handshake::Refusal;
use crate::system::clock::Clock;

/// The first bytes of a TLS connection: a handshake record of version 3.
const TLS: [u8; 2] = [22, 3];
/// What both ends agree to speak (ALPN). A port for clients refuses it, so a wrong address gets an error of its own.
const PROTOCOL: &[u8] = b"ticketrail-peer";
/// The listener has accepted the dialer's certificate.
const ACCEPTED: u8 = 1;

/// The certificate with which a node proves to its peers that it belongs to them, and the authorities that sign theirs.
pub struct Certificate {
    listener: Arc<ServerConfig>,
    dialer: TlsConnector,
    expires_at: Option<u64>,
}

/// What is wrong with a certificate.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum CertificateFlaw {
    /// Its time is over, or this node's clock is wrong.
    #[error("it expired at {}, and the clock of this node shows {}: renew it, or set the clock", .at.to_rfc3339(), .now.to_rfc3339())]
    Expired {
        /// When it expired.
        at: Timestamp,
        /// What the clock of this node shows.
        now: Timestamp,
    },
    /// Its time has not come, so a clock is wrong.
    #[error("it is valid from {} on, but the clock of this node shows {}: set the clock", .from.to_rfc3339(), .now.to_rfc3339())]
    NotYetValid {
        /// When its time begins.
        from: Timestamp,
        /// What the clock of this node shows.
        now: Timestamp,
    },
    /// Another authority has signed it.
    #[error("no authority in peer_tls_ca_file has signed it: give all nodes the same file")]
    Authority,
    /// It is only for clients, or only for servers, or for something else.
    #[error("it is not for nodes: its extended key usage must be both clientAuth and serverAuth")]
    Usage,
    /// Anything else.
    #[error("{0}")]
    Other(Error),
}

impl From<Error> for CertificateFlaw {
    fn from(error: Error) -> Self {
        let timestamp = |time: UnixTime| Timestamp(time.as_secs().saturating_mul(1_000));
        if let Error::InvalidCertificate(CertificateError::ExpiredContext { time, not_after }) = error {
            Self::Expired { at: timestamp(not_after), now: timestamp(time) }
        } else if let Error::InvalidCertificate(CertificateError::NotValidYetContext { time, not_before }) = error {
            Self::NotYetValid { from: timestamp(not_before), now: timestamp(time) }
        } else if matches!(
            error,
            // Two authorities with the same name differ in their keys.
            Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)
        ) {
            Self::Authority
        } else if matches!(
            error,
            Error::InvalidCertificate(
                CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. }
            )
        ) {
            Self::Usage
        } else {
            Self::Other(error)
        }
    }
}

impl Certificate {
    /// Takes a certificate with its intermediate ones, its private key, and the authorities that sign the certificates of
    /// all nodes.
    ///
    /// Fails if peers with the same authorities would refuse it.
    pub fn new(
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        authorities: Vec<CertificateDer<'static>>,
    ) -> Result<Self, CertificateFlaw> {
        Self::with_clock(chain, key, authorities, Clock::system())
    }

    fn with_clock(
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        authorities: Vec<CertificateDer<'static>>,
        clock: Clock,
    ) -> Result<Self, CertificateFlaw> {
        let (provider, clock) = (Arc::new(aws_lc_rs::default_provider()), Arc::new(WallClock(clock)));
        let mut roots = RootCertStore::empty();
        for authority in authorities {
            roots.add(authority)?;
        }
        let roots = Arc::new(roots);
        // A stranger is not told the names of the authorities.
        let dialers = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .clear_root_hint_subjects()
            .build()
            .map_err(|error| Error::General(error.to_string()))?;
        let listeners = Arc::new(AnyNode { roots, algorithms: provider.signature_verification_algorithms });
        let (own, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        let now = clock.read();
        dialers.verify_client_cert(own, intermediates, now)?;
        listeners.verify(own, intermediates, now)?;
        let expires_at = expires_at(&chain);

        let mut listener = ServerConfig::builder_with_details(provider.clone(), clock.clone())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(dialers)
            .with_single_cert(chain.clone(), key.clone_key())?;
        listener.alpn_protocols = vec![PROTOCOL.to_vec()];
        // A resumed session would skip the check of the certificate.
        listener.session_storage = Arc::new(NoServerSessionStorage {});
        listener.send_tls13_tickets = 0;

        let mut dialer = ClientConfig::builder_with_details(provider, clock)
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(listeners)
            .with_client_auth_cert(chain, key)?;
        dialer.alpn_protocols = vec![PROTOCOL.to_vec()];
        dialer.resumption = Resumption::disabled();
        dialer.enable_sni = false;
        Ok(Self { listener: Arc::new(listener), dialer: Arc::new(dialer).into(), expires_at })
    }

    /// When it expires, in seconds since the Unix epoch. See [`expires_at`].
    pub fn expires_at(&self) -> Option<u64> {
        self.expires_at
    }

    /// The dialer's part of the handshake.
    pub(crate) async fn dial<Io>(&self, io: Io) -> Result<TlsStream<Io>, Refusal>
    where
        Io: AsyncRead + AsyncWrite + Unpin,
    {
        // It is not sent, and `AnyNode` does not look at it.
        let name = ServerName::DnsName(DnsName::try_from_str("peer").map_err(io::Error::other)?);
        let mut io = self.dialer.connect(name, io).await.map_err(|error| {
            // A peer without a certificate ends the connection.
            let ends = [ErrorKind::UnexpectedEof, ErrorKind::ConnectionReset, ErrorKind::BrokenPipe];
            if ends.contains(&error.kind()) { Refusal::NotCertifiedThere } else { refusal(error) }
        })?;
        match io.read_u8().await.map_err(refusal)? {
            ACCEPTED => Ok(io.into()),
            _ => Err(Refusal::Stranger),
        }
    }

    /// The listener's part of the handshake. `opening` has been read from the connection.
    pub(crate) async fn answer<Io>(&self, mut opening: &[u8], io: Io) -> Result<TlsStream<Io>, Refusal>
    where
        Io: AsyncRead + AsyncWrite + Unpin,
    {
        let mut acceptor = Acceptor::default();
        acceptor.read_tls(&mut opening)?;
        let hello = LazyConfigAcceptor::new(acceptor, io).await.map_err(refusal)?;
        let mut io = hello.into_stream(self.listener.clone()).await.map_err(refusal)?;
        io.write_u8(ACCEPTED).await?;
        io.flush().await?;
        Ok(io.into())
    }
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate").field("expires_at", &self.expires_at).finish_non_exhaustive()
    }
}

/// Whether a connection with these first bytes begins with a TLS handshake.
pub(crate) fn is_tls(opening: &[u8]) -> bool {
    opening.starts_with(&TLS)
}

/// When the first of these certificates expires, in seconds since the Unix epoch. `None`: there is none that can be read.
pub fn expires_at(chain: &[CertificateDer<'_>]) -> Option<u64> {
    // The error of a check at the end of time says it. The library has no other way to ask.
    let end = UnixTime::since_unix_epoch(Duration::from_secs(u64::MAX));
    let expiry = |certificate| {
        let certificate = ParsedCertificate::try_from(certificate).ok()?;
        match verify_server_cert_signed_by_trust_anchor(&certificate, &RootCertStore::empty(), &[], end, &[]) {
            Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
                Some(not_after.as_secs())
            }
            Ok(()) | Err(_) => None,
        }
    };
    chain.iter().filter_map(expiry).min()
}

/// Why a handshake has failed.
fn refusal(error: io::Error) -> Refusal {
    let tls = error.get_ref().and_then(|error| error.downcast_ref::<Error>()).cloned();
    match tls {
        None => Refusal::Lost(error),
        // It does not speak TLS, or something else over TLS.
        Some(Error::InvalidMessage(_) | Error::AlertReceived(AlertDescription::NoApplicationProtocol)) => {
            Refusal::Stranger
        }
        Some(Error::AlertReceived(alert)) => Refusal::CertificateRefused(alert),
        Some(error) => Refusal::Certificate(error.into()),
    }
}

/// Accepts the certificate of a listener if an authority has signed it, whatever name is in it.
#[derive(Debug)]
struct AnyNode {
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl AnyNode {
    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let certificate = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(&certificate, &self.roots, intermediates, now, self.algorithms.all)
    }
}

impl ServerCertVerifier for AnyNode {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(certificate, intermediates, now).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("expected TLS 1.3 between peers, but the other end has TLS 1.2".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The clock that the times in certificates are compared with.
#[derive(Debug)]
struct WallClock(Clock);

impl WallClock {
    fn read(&self) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_millis(self.0.wall_ms()))
    }
}

impl TimeProvider for WallClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(self.read())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ticketrail_certificates::{authority, certificate, signed};
    use tokio::io::{DuplexStream, duplex};
    use tokio::sync::watch;
    use tokio_rustls::rustls::client::ResolvesClientCert;
    use tokio_rustls::rustls::pki_types::pem::PemObject as _;
    use tokio_rustls::rustls::sign::CertifiedKey;

    use super::*;
    use crate::peer::credentials::Credentials;
    use crate::peer::encrypted::Encrypted;
    use crate::peer::handshake::{answer, dial_with_certificate, dial_with_secret};
    use crate::peer::secret::Secret;

    const DAY: i64 = 86_400_000;
    /// Room for all bytes that one end sends: the other end may have refused it, and reads no more.
    const PIPE: usize = 1 << 16;

    fn read(path: &Path) -> Vec<CertificateDer<'static>> {
        CertificateDer::pem_file_iter(path).and_then(Iterator::collect).expect("certificates")
    }

    /// The certificate `name`, for a node that trusts `authorities`.
    fn load(dir: &Path, name: &str, authorities: &[&str], clock: Clock) -> Result<Certificate, CertificateFlaw> {
        let key = PrivateKeyDer::from_pem_file(dir.join(format!("{name}.key"))).expect("a key");
        let authorities = authorities.iter().flat_map(|name| read(&dir.join(format!("{name}.pem")))).collect();
        Certificate::with_clock(read(&dir.join(format!("{name}.pem"))), key, authorities, clock)
    }

    /// Two authorities, and certificates of nodes: `a` and `b` from `ours`, `c` from `theirs`.
    fn made() -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        for name in ["ours", "theirs"] {
            authority(dir.path(), name);
        }
        for (authority, name) in [("ours", "a"), ("ours", "b"), ("theirs", "c")] {
            certificate(dir.path(), authority, name, &format!("DNS:{name}"));
        }
        dir
    }

    fn only(certificate: Certificate) -> Credentials {
        Credentials::Certificate(watch::channel(Arc::new(certificate)).1)
    }

    type Met = Result<Encrypted<DuplexStream>, Refusal>;

    async fn meet(dialer: &Certificate, listener: &Credentials) -> (Met, Met) {
        let (near, far) = duplex(PIPE);
        tokio::join!(dial_with_certificate(near, dialer), answer(far, listener))
    }

    #[tokio::test]
    #[ignore = "needs openssl"]
    async fn nodes_of_one_authority_meet_and_strangers_are_refused() {
        let (dir, clock) = (made(), Clock::system());
        let own = |name| load(dir.path(), name, &["ours"], clock.clone()).expect("a certificate");
        let listener = only(own("b"));
        let (dialed, answered) = meet(&own("a"), &listener).await;
        let (mut near, mut far) = (dialed.expect("a peer"), answered.expect("a peer"));
        let (sent, mut read) = (vec![7; 100_000], Vec::new());
        let writing = async {
            near.write_all(&sent).await?;
            near.shutdown().await
        };
        let (written, ended) = tokio::join!(writing, far.read_to_end(&mut read));
        written.expect("written");
        assert!(ended.expect("an end") == sent.len() && read == sent);

        // Each end may be the one that objects.
        let theirs = load(dir.path(), "c", &["theirs"], clock.clone()).expect("a certificate");
        let (dialed, answered) = meet(&theirs, &listener).await;
        assert!(matches!(dialed.err(), Some(Refusal::Certificate(CertificateFlaw::Authority))));
        assert!(matches!(answered.err(), Some(Refusal::CertificateRefused(AlertDescription::UnknownCA))));
        let cunning = load(dir.path(), "c", &["theirs", "ours"], clock).expect("a certificate");
        let (dialed, answered) = meet(&cunning, &listener).await;
        assert!(matches!(dialed.err(), Some(Refusal::CertificateRefused(AlertDescription::UnknownCA))));
        assert!(matches!(answered.err(), Some(Refusal::Certificate(CertificateFlaw::Authority))));
    }

    #[tokio::test]
    #[ignore = "needs openssl"]
    async fn a_peer_without_a_certificate_is_refused() {
        let dir = made();
        let certificate = || load(dir.path(), "b", &["ours"], Clock::system()).expect("a certificate");
        let (secret, listener) = (Secret::new(&[b'x'; 32]).expect("a secret"), only(certificate()));

        // With TLS, but without a certificate.
        let (near, far) = duplex(PIPE);
        let mut nameless = ClientConfig::clone(certificate().dialer.config());
        nameless.client_auth_cert_resolver = Arc::new(Nobody);
        let certificateless = Certificate { dialer: Arc::new(nameless).into(), ..certificate() };
        let (dialed, answered) = tokio::join!(dial_with_certificate(near, &certificateless), answer(far, &listener));
        assert!(matches!(dialed.err(), Some(Refusal::CertificateRefused(AlertDescription::CertificateRequired))));
        let refusal = answered.err().expect("a refusal").to_string();
        assert!(refusal.contains("no certificates"), "{refusal}");

        // With the secret.
        let (near, far) = duplex(PIPE);
        let (dialed, answered) = tokio::join!(dial_with_secret(near, &secret), answer(far, &listener));
        assert!(matches!(dialed.err(), Some(Refusal::NotCertifiedHere)));
        assert!(matches!(answered.err(), Some(Refusal::NotCertifiedThere)));

        // A peer that has only the secret ends the connection.
        let (dialed, answered) = meet(&certificate(), &secret.clone().into()).await;
        assert!(matches!(dialed.err(), Some(Refusal::NotCertifiedThere)));
        assert!(matches!(answered.err(), Some(Refusal::NotCertifiedHere)));

        // One that has both takes either.
        let both = Credentials::Both(secret.clone(), watch::channel(Arc::new(certificate())).1);
        let (dialed, answered) = meet(&certificate(), &both).await;
        assert!(dialed.is_ok() && answered.is_ok());
        let (near, far) = duplex(PIPE);
        let (dialed, answered) = tokio::join!(dial_with_secret(near, &secret), answer(far, &both));
        assert!(dialed.is_ok() && answered.is_ok());
    }

    /// Has no certificate to show.
    #[derive(Debug)]
    struct Nobody;

    impl ResolvesClientCert for Nobody {
        fn resolve(&self, _hints: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
            None
        }

        fn has_certs(&self) -> bool {
            false
        }
    }

    #[tokio::test]
    #[ignore = "needs openssl"]
    async fn a_wrong_clock_and_an_old_certificate_are_told_with_both_times() {
        let dir = made();
        let right = load(dir.path(), "a", &["ours"], Clock::system()).expect("a certificate");
        for (days, expected) in [(3, "it expired at 20"), (-3, "it is valid from 20")] {
            let clock = Clock::system();
            let wrong = only(load(dir.path(), "b", &["ours"], clock.clone()).expect("a certificate"));
            clock.jump(days * DAY);
            let (dialed, answered) = meet(&right, &wrong).await;
            assert!(matches!(dialed.err(), Some(Refusal::CertificateRefused(AlertDescription::CertificateExpired))));
            let refusal = answered.err().expect("a refusal").to_string();
            assert!(refusal.contains(expected) && refusal.contains("the clock of this node shows 20"), "{refusal}");
            let own = load(dir.path(), "b", &["ours"], clock).expect_err("a flaw").to_string();
            assert!(own.contains(expected), "{own}");
        }
        let expires_at = right.expires_at().expect("a time");
        let ahead = expires_at * 1_000 - Clock::system().wall_ms();
        assert!(ahead > 86_400_000 && ahead <= 2 * 86_400_000, "{ahead}");
    }

    #[test]
    #[ignore = "needs openssl"]
    fn a_certificate_that_peers_would_refuse_is_not_taken() {
        let dir = made();
        let flaw = |name: &str, authority| load(dir.path(), name, &[authority], Clock::system()).expect_err("a flaw");
        assert_eq!(flaw("a", "theirs"), CertificateFlaw::Authority);
        for usage in ["clientAuth", "serverAuth"] {
            signed(dir.path(), "ours", "half", &format!("extendedKeyUsage={usage}"));
            assert_eq!(flaw("half", "ours"), CertificateFlaw::Usage);
        }
        signed(dir.path(), "ours", "whole", "extendedKeyUsage=clientAuth,serverAuth");
        assert!(load(dir.path(), "whole", &["ours"], Clock::system()).is_ok());
        std::fs::copy(dir.path().join("a.key"), dir.path().join("b.key")).expect("copied");
        assert!(matches!(flaw("b", "ours"), CertificateFlaw::Other(Error::InconsistentKeys(_))));
    }

    #[tokio::test]
    #[ignore = "needs openssl"]
    async fn a_new_certificate_counts_for_new_connections() {
        let dir = made();
        let load = |name, authority| load(dir.path(), name, &[authority], Clock::system()).expect("a certificate");
        let (newest, told) = watch::channel(Arc::new(load("b", "ours")));
        let listener = Credentials::Certificate(told);
        let (dialed, answered) = meet(&load("a", "ours"), &listener).await;
        let (mut near, mut far) = (dialed.expect("a peer"), answered.expect("a peer"));
        newest.send_replace(Arc::new(load("c", "theirs")));
        assert!(meet(&load("a", "ours"), &listener).await.0.is_err());
        assert!(meet(&load("c", "theirs"), &listener).await.0.is_ok());
        near.write_u8(7).await.expect("sent");
        near.flush().await.expect("sent");
        assert_eq!(far.read_u8().await.expect("an open connection goes on"), 7);
    }
}
