//! Whether a certificate comes from an authority that is trusted.
//!
//! webpki decides that wherever it can. It does not take what the recipes in PostgreSQL's manual make: a certificate of version
//! 1, or one that is an authority itself. For those, and for revocations, [`Trust::chain`] follows the issuers. It understands
//! fewer extensions, and refuses a chain with any other that restricts it.

use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{CertificateError, Error, RootCertStore};
use x509_cert::Version;
use x509_cert::crl::TbsCertList;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::oid::AssociatedOid as _;
use x509_cert::der::oid::db::rfc5280::ID_KP_SERVER_AUTH;
use x509_cert::der::{Decode as _, Encode as _, Tag, Tagged as _};
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints, SubjectAltName};

use super::certificate::{Algorithms, Certificate, parts};

/// The most certificates in a chain.
const LONGEST: usize = 8;

/// Why the server's certificate is not accepted.
#[derive(Debug, thiserror::Error)]
pub(super) enum Distrust {
    #[error("the server's certificate is not from an authority in sslrootcert")]
    Issuer,
    #[error("the server's certificate, or that of its authority, has expired or is not valid yet")]
    Time,
    #[error("the server's certificate, or that of its authority, has an extension that forbids this use")]
    Restricted,
    #[error("the server's certificate, or that of its authority, is revoked")]
    Revoked,
    #[error("sslcrl and sslcrldir have no current list from each authority of the server's certificate")]
    NoList,
    #[error("the server's certificate is for {0:?}, and sslmode=verify-full needs the host among them")]
    Name(Vec<String>),
    #[error("the server's certificate is not valid: {0}")]
    Other(Error),
}

/// A list of revoked certificates.
#[derive(Debug)]
pub(super) struct Revocations {
    der: Vec<u8>,
    list: TbsCertList,
}

impl Revocations {
    pub(super) fn read(der: &[u8]) -> Option<Self> {
        let body = parts(der)?.first()?.to_der().ok()?;
        let mut fields = parts(&body)?;
        // A list of version 1 does not say so, and the parser wants it to.
        if fields.first()?.tag() != Tag::Integer {
            fields.insert(0, AnyRef::new(Tag::Integer, &[0]).ok()?);
        }
        Some(Self { der: der.to_vec(), list: TbsCertList::from_der(&fields.to_der().ok()?).ok()? })
    }

    fn is_current(&self, now: UnixTime) -> bool {
        let seconds = |time: x509_cert::time::Time| time.to_unix_duration().as_secs();
        (seconds(self.list.this_update)..=self.list.next_update.map_or(u64::MAX, seconds)).contains(&now.as_secs())
    }
}

#[derive(Debug)]
pub(super) struct Trust {
    /// Where a chain may end.
    pub(super) roots: Vec<Certificate>,
    /// More links for a chain, beside those that the server sends.
    pub(super) links: Vec<Certificate>,
    /// `None`: revocations are not looked for.
    pub(super) revocations: Option<Vec<Revocations>>,
}

impl Trust {
    /// `by_common_name`: the host is only in the common name, to which webpki applies no constraints on names.
    pub(super) fn check(
        &self,
        own: &Certificate,
        sent: &[CertificateDer<'_>],
        by_common_name: bool,
        now: UnixTime,
        algorithms: Algorithms<'_>,
    ) -> Result<(), Distrust> {
        let sent = sent.iter().take(LONGEST).filter_map(|der| Certificate::read(der));
        let links: Vec<_> = sent.chain(self.links.iter().cloned()).collect();
        let is_root = self.roots.iter().any(|root| root.der == own.der);
        let is_usual = own.fields().version() == Version::V3 && !own.is_authority() && !is_root && !by_common_name;
        if is_usual {
            self.ask_webpki(own, &links, now, algorithms)?;
            if self.revocations.is_none() {
                return Ok(());
            }
        }
        let chain = self.chain(own, &links, now, algorithms)?;
        if !is_usual && !chain.iter().enumerate().all(|(depth, link)| is_unrestricted(link, depth)) {
            return Err(Distrust::Restricted);
        }
        let Some(all) = &self.revocations else { return Ok(()) };
        // As in libpq, each issuer must have a list. The root is its own issuer.
        for (link, issuer) in chain.iter().zip(chain.iter().skip(1).chain(chain.last())) {
            let is_its = |one: &&Revocations| {
                one.list.issuer == *issuer.fields().subject()
                    && one.is_current(now)
                    && issuer.has_issued(&one.der, algorithms)
            };
            let lists: Vec<_> = all.iter().filter(is_its).collect();
            if lists.is_empty() {
                return Err(Distrust::NoList);
            }
            let mut revoked = lists.iter().flat_map(|one| one.list.revoked_certificates.iter().flatten());
            if revoked.any(|revoked| revoked.serial_number == *link.fields().serial_number()) {
                return Err(Distrust::Revoked);
            }
        }
        Ok(())
    }

    fn ask_webpki(
        &self,
        own: &Certificate,
        links: &[Certificate],
        now: UnixTime,
        algorithms: Algorithms<'_>,
    ) -> Result<(), Distrust> {
        fn der(certificate: &Certificate) -> CertificateDer<'_> {
            CertificateDer::from(&certificate.der[..])
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.roots.iter().filter(|root| root.is_valid_at(now)).map(der));
        let (own, links) = (der(own), links.iter().map(der).collect::<Vec<_>>());
        let verified = ParsedCertificate::try_from(&own)
            .and_then(|own| verify_server_cert_signed_by_trust_anchor(&own, &roots, &links, now, algorithms));
        verified.map_err(|error| {
            use CertificateError::{BadSignature, ExpiredContext, NotValidYetContext, UnknownIssuer};
            if matches!(error, Error::InvalidCertificate(UnknownIssuer | BadSignature)) {
                Distrust::Issuer
            } else if matches!(error, Error::InvalidCertificate(ExpiredContext { .. } | NotValidYetContext { .. })) {
                Distrust::Time
            } else {
                Distrust::Other(error)
            }
        })
    }

    /// The certificate and its issuers up to a root. Each is valid now, and each issuer is an authority.
    fn chain<'a>(
        &'a self,
        own: &'a Certificate,
        links: &'a [Certificate],
        now: UnixTime,
        algorithms: Algorithms<'_>,
    ) -> Result<Vec<&'a Certificate>, Distrust> {
        if !own.is_valid_at(now) {
            return Err(Distrust::Time);
        }
        let (mut chain, mut last) = (vec![own], own);
        while !self.roots.iter().any(|root| root.der == last.der) {
            // A root of version 1 has no way to say that it is an authority.
            let roots = self.roots.iter().filter(|root| root.is_authority() || root.fields().version() == Version::V1);
            let mut authorities = roots.chain(links.iter().filter(|link| link.is_authority()));
            let issuer = authorities.find(|issuer| {
                issuer.fields().subject() == last.fields().issuer()
                    && issuer.is_valid_at(now)
                    && issuer.has_issued(&last.der, algorithms)
            });
            last = issuer.filter(|_| chain.len() < LONGEST).ok_or(Distrust::Issuer)?;
            chain.push(last);
        }
        Ok(chain)
    }
}

/// Whether its extensions allow a certificate this place in the chain of a server. `depth` 0 is the server's own.
fn is_unrestricted(link: &Certificate, depth: usize) -> bool {
    let known = [BasicConstraints::OID, KeyUsage::OID, ExtendedKeyUsage::OID, SubjectAltName::OID];
    let mut extensions = link.fields().extensions().into_iter().flatten();
    let is_understood =
        extensions.all(|one| one.extn_id != NameConstraints::OID && (!one.critical || known.contains(&one.extn_id)));
    let (Ok(basic), Ok(usage), Ok(purposes)) =
        (link.extension::<BasicConstraints>(), link.extension::<KeyUsage>(), link.extension::<ExtendedKeyUsage>())
    else {
        return false;
    };
    let most_below = basic.and_then(|basic| basic.path_len_constraint).map_or(LONGEST, usize::from);
    let may_issue = usage.is_none_or(|usage| usage.key_cert_sign()) && depth <= most_below + 1;
    is_understood
        && purposes.is_none_or(|purposes| purposes.0.contains(&ID_KP_SERVER_AUTH))
        && (depth == 0 || may_issue)
}
