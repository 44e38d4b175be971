//! What the handshake asks about the server's certificate.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme};

use super::certificate::{Certificate, stands_for};
use super::chain::{Distrust, Trust};

/// Whatever else it checks, the server must have the key of its certificate: channel binding relies on that.
#[derive(Debug)]
pub(super) struct Verifier {
    /// `None`: any certificate will do.
    pub(super) trust: Option<Trust>,
    /// `None`: it may be for any host.
    pub(super) host: Option<String>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

fn read(der: &CertificateDer<'_>) -> Result<Certificate, Error> {
    Certificate::read(der).ok_or(CertificateError::BadEncoding.into())
}

/// Returns whether only the common name stands for the host.
fn check_name(own: &Certificate, host: &str) -> Result<bool, Distrust> {
    let (names, common) = own.names(host);
    if names.iter().any(|name| stands_for(name, host)) {
        Ok(false)
    } else if common.as_ref().is_some_and(|name| stands_for(name, host)) {
        Ok(true)
    } else {
        Err(Distrust::Name(names.into_iter().chain(common).take(5).collect()))
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(trust) = &self.trust {
            let own = read(own)?;
            let named = self.host.as_ref().map_or(Ok(false), |host| check_name(&own, host));
            let trusted = trust.check(&own, sent, matches!(named, Ok(true)), now, self.algorithms.all);
            trusted.and(named).map_err(|why| CertificateError::Other(OtherError(Arc::new(why))))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        if read(own)?.has_signed(message, signed.signature(), algorithms.map_or(&[], |(_, all)| all)) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = read(own)?.public_key().ok_or(CertificateError::BadEncoding)?;
        verify_tls13_signature_with_raw_key(message, &key.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
