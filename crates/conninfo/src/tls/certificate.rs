//! What a certificate says, of any version.

use std::net::IpAddr;

use sha2::{Digest as _, Sha224, Sha256, Sha384, Sha512};
use tokio_rustls::rustls::pki_types::{SignatureVerificationAlgorithm, UnixTime};
use x509_cert::TbsCertificate;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::oid::db::rfc5912 as oid;
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::der::{Decode, Encode as _};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, SubjectAltName};

pub(super) type Algorithms<'a> = &'a [&'static dyn SignatureVerificationAlgorithm];

/// The parts of a DER sequence.
pub(super) fn parts(der: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    Vec::from_der(der).ok()
}

#[derive(Debug, Clone)]
pub(super) struct Certificate {
    pub(super) der: Vec<u8>,
    parsed: x509_cert::Certificate,
}

impl Certificate {
    pub(super) fn read(der: &[u8]) -> Option<Self> {
        Some(Self { der: der.to_vec(), parsed: x509_cert::Certificate::from_der(der).ok()? })
    }

    pub(super) fn fields(&self) -> &TbsCertificate {
        self.parsed.tbs_certificate()
    }

    /// `Err`: it is there, but damaged.
    pub(super) fn extension<T: for<'a> Decode<'a> + AssociatedOid>(&self) -> Result<Option<T>, ()> {
        Ok(self.fields().get_extension::<T>().map_err(drop)?.map(|(_, extension)| extension))
    }

    pub(super) fn is_authority(&self) -> bool {
        matches!(self.extension(), Ok(Some(BasicConstraints { ca: true, .. })))
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.fields().subject() == self.fields().issuer()
    }

    pub(super) fn is_valid_at(&self, now: UnixTime) -> bool {
        let validity = self.fields().validity();
        let [from, until] = [validity.not_before, validity.not_after].map(|time| time.to_unix_duration().as_secs());
        (from..=until).contains(&now.as_secs())
    }

    /// Its `SubjectPublicKeyInfo`.
    pub(super) fn public_key(&self) -> Option<Vec<u8>> {
        self.fields().subject_public_key_info().to_der().ok()
    }

    /// Whether its key has made the signature, with one of these algorithms.
    pub(super) fn has_signed(&self, message: &[u8], signature: &[u8], algorithms: Algorithms<'_>) -> bool {
        let info = self.public_key().unwrap_or_default();
        let Some([kind, key]) = parts(&info).and_then(|parts| <[_; 2]>::try_from(parts).ok()) else { return false };
        let Some(key) = key.value().strip_prefix(&[0]) else { return false };
        let mut fitting = algorithms.iter().filter(|algorithm| *algorithm.public_key_alg_id() == *kind.value());
        fitting.any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
    }

    /// Whether its key has signed a certificate or a list of revocations.
    pub(super) fn has_issued(&self, der: &[u8], algorithms: Algorithms<'_>) -> bool {
        let Some([body, kind, signature]) = parts(der).and_then(|parts| <[_; 3]>::try_from(parts).ok()) else {
            return false;
        };
        let (Ok(body), Some(signature)) = (body.to_der(), signature.value().strip_prefix(&[0])) else { return false };
        let named = algorithms.iter().filter(|algorithm| *algorithm.signature_alg_id() == *kind.value());
        self.has_signed(&body, signature, &named.copied().collect::<Vec<_>>())
    }

    /// The alternative names and addresses, and the common name if it counts for `host`: libpq takes it where there is no
    /// alternative name of the host's kind.
    pub(super) fn names(&self, host: &str) -> (Vec<String>, Option<String>) {
        let Ok(alternatives) = self.extension::<SubjectAltName>() else { return (Vec::new(), None) };
        let (mut names, mut addresses) = (Vec::new(), Vec::new());
        for name in alternatives.map(|names| names.0).unwrap_or_default() {
            if let GeneralName::DnsName(name) = &name {
                names.push(name.to_string());
            } else if let GeneralName::IpAddress(bytes) = &name {
                let bytes = bytes.as_bytes();
                let address =
                    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or(<[u8; 16]>::try_from(bytes).map(IpAddr::from));
                addresses.push(address.map(|address| address.to_string()).unwrap_or_default());
            }
        }
        let counts = if host.parse::<IpAddr>().is_ok() { addresses.is_empty() } else { names.is_empty() };
        let common = self.fields().subject().common_name().ok().flatten().filter(|_| counts).map(String::from);
        names.append(&mut addresses);
        (names, common)
    }

    /// The hash that binds a login to this certificate, `tls-server-end-point` of RFC 5929. `None`: its signature names no hash.
    pub(super) fn end_point(&self) -> Option<Vec<u8>> {
        let algorithm = self.parsed.signature_algorithm();
        let mut id = algorithm.oid;
        if id == oid::ID_RSASSA_PSS {
            // The hash is the first parameter, in an explicit tag.
            let parameters = algorithm.parameters.to_der().ok()?;
            id = parts(parts(&parameters)?.first()?.value())?.first()?.decode_as::<ObjectIdentifier>().ok()?;
        }
        Some(match id {
            oid::MD_5_WITH_RSA_ENCRYPTION
            | oid::SHA_1_WITH_RSA_ENCRYPTION
            | oid::SHA_256_WITH_RSA_ENCRYPTION
            | oid::ECDSA_WITH_SHA_256
            | oid::ID_SHA_256 => Sha256::digest(&self.der).to_vec(),
            oid::SHA_224_WITH_RSA_ENCRYPTION | oid::ECDSA_WITH_SHA_224 => Sha224::digest(&self.der).to_vec(),
            oid::SHA_384_WITH_RSA_ENCRYPTION | oid::ECDSA_WITH_SHA_384 | oid::ID_SHA_384 => {
                Sha384::digest(&self.der).to_vec()
            }
            oid::SHA_512_WITH_RSA_ENCRYPTION | oid::ECDSA_WITH_SHA_512 | oid::ID_SHA_512 => {
                Sha512::digest(&self.der).to_vec()
            }
            _ => return None,
        })
    }
}

/// Whether a name of a certificate stands for the host. `*.` in front stands for one label.
pub(super) fn stands_for(name: &str, host: &str) -> bool {
    if let Ok(address) = host.parse::<IpAddr>() {
        return name.parse() == Ok(address);
    }
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((label, rest))) => {
            !label.is_empty() && !domain.is_empty() && rest.eq_ignore_ascii_case(domain)
        }
        _ => name.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use super::stands_for;

    #[test]
    fn a_star_stands_for_one_label() {
        assert!(stands_for("*.db.example", "Eu-1.DB.example") && stands_for("0:0::1", "::1"));
        for host in ["db.example", "a.b.db.example", ".db.example", "a.db.example.org"] {
            assert!(!stands_for("*.db.example", host), "{host}");
        }
        assert!(!stands_for("*.0.0.1", "127.0.0.1"));
    }
}
