//! The files of TLS: authorities, revocations, and the client's own certificate.

use std::path::{Path, PathBuf};

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::CertifiedKey;

use super::Mode;
use super::certificate::Certificate;
use super::chain::{Revocations, Trust};
use crate::{Conninfo, Error, files};

/// The file of a parameter, or the default one in `~/.postgresql`. To libpq, one that does not exist is no error. Here it is if
/// it was named to check the server with: the connection would go on unchecked.
fn optional(conninfo: &Conninfo, name: &str, default: &str) -> Result<Option<(PathBuf, Vec<u8>)>, Error> {
    let Some(path) = conninfo.path(name, &format!(".postgresql/{default}")) else { return Ok(None) };
    let is_named = conninfo.text(name).is_some();
    // The home folder may be another user's, as after `setpriv`.
    if !is_named && !path.exists() {
        return Ok(None);
    }
    let bytes = files::read(name, &path)?;
    if bytes.is_none() {
        if is_named && name != "sslcert" {
            return Err(Error::invalid(
                "a file to check the server with",
                format!("none in {name}: {}", missing(&path)),
            ));
        }
        conninfo.warn(format!("{name} is not used: {}", missing(&path)));
    }
    Ok(bytes.map(|bytes| (path, bytes)))
}

/// A key that was pasted where its path belongs must not be shown.
fn missing(path: &Path) -> String {
    if path.to_string_lossy().contains("-----") {
        return "it has PEM instead of a path".to_owned();
    }
    format!("{path:?} does not exist")
}

/// All sections of one kind, of which there must be one. The parser's own error would quote the file.
fn sections<T: PemObject>(expected: &'static str, name: &str, path: &Path, bytes: &[u8]) -> Result<Vec<T>, Error> {
    let all = T::pem_slice_iter(bytes).collect::<Result<Vec<_>, _>>().ok().filter(|all| !all.is_empty());
    all.ok_or_else(|| Error::invalid(expected, format!("{name} {path:?}, which has none or is damaged")))
}

/// What the server's certificate is checked against. `None`: nothing.
pub(super) fn trust(conninfo: &Conninfo, mode: Mode) -> Result<Option<Trust>, Error> {
    let read = |all: Vec<CertificateDer<'_>>| all.iter().filter_map(|der| Certificate::read(der)).collect::<Vec<_>>();
    let (roots, links) = if conninfo.text("sslrootcert") == Some("system") {
        (read(rustls_native_certs::load_native_certs().certs), Vec::new())
    } else if let Some((path, bytes)) = optional(conninfo, "sslrootcert", "root.crt")? {
        let all = read(sections("certificates in PEM", "sslrootcert", &path, &bytes)?);
        all.into_iter().partition(Certificate::is_self_issued)
    } else if mode >= Mode::VerifyCa {
        let path = conninfo.path("sslrootcert", ".postgresql/root.crt");
        let why = path.map_or_else(|| "no file is named".to_owned(), |path| missing(&path));
        return Err(Error::invalid(
            "an authority to check the server's certificate against",
            format!("none: {why}; name its file in sslrootcert or PGSSLROOTCERT, or say sslrootcert=system"),
        ));
    } else {
        return Ok(None);
    };
    Ok(Some(Trust { roots, links, revocations: revocations(conninfo)? }))
}

fn revocations(conninfo: &Conninfo) -> Result<Option<Vec<Revocations>>, Error> {
    const LISTS: &str = "lists of revoked certificates in PEM";
    let folder = conninfo.text("sslcrldir");
    let mut found = Vec::new();
    if folder.is_none() || conninfo.text("sslcrl").is_some() {
        found.extend(optional(conninfo, "sslcrl", "root.crl")?);
    }
    if let Some(folder) = folder {
        let entries = Path::new(folder).read_dir().and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let entries = entries.map_err(|error| Error::invalid(LISTS, format!("sslcrldir {folder:?}: {error}")))?;
        // As `openssl rehash` names them: `1a2b3c4d.r0`.
        let is_list = |path: &PathBuf| {
            let number = path.extension().and_then(|end| end.to_str()?.strip_prefix('r'));
            number.is_some_and(|number| number.parse::<u32>().is_ok())
        };
        for path in entries.iter().map(std::fs::DirEntry::path).filter(is_list) {
            found.extend(files::read("sslcrldir", &path)?.map(|bytes| (path, bytes)));
        }
    } else if found.is_empty() {
        return Ok(None);
    }
    let mut all = Vec::new();
    for (path, bytes) in found {
        for der in sections::<CertificateRevocationListDer<'_>>(LISTS, "sslcrl", &path, &bytes)? {
            let damaged = || Error::invalid(LISTS, format!("sslcrl {path:?}, which is damaged"));
            all.push(Revocations::read(&der).ok_or_else(damaged)?);
        }
    }
    Ok(Some(all))
}

/// The client's certificate with its key. `None`: it has none.
pub(super) fn identity(conninfo: &Conninfo, provider: &CryptoProvider) -> Result<Option<CertifiedKey>, Error> {
    if conninfo.text("sslcertmode") == Some("disable") {
        return Ok(None);
    }
    let Some((path, bytes)) = optional(conninfo, "sslcert", "postgresql.crt")? else { return Ok(None) };
    let chain: Vec<CertificateDer<'static>> = sections("certificates in PEM", "sslcert", &path, &bytes)?;
    let key_path = conninfo.path("sslkey", ".postgresql/postgresql.key").unwrap_or_default();
    let no_key = || Error::invalid("the key of sslcert in sslkey", format!("none: {}", missing(&key_path)));
    let bytes = if key_path.exists() { files::read("sslkey", &key_path)? } else { None }.ok_or_else(no_key)?;
    let wrong = |expected, why: &str| Error::invalid(expected, format!("sslkey {key_path:?}, {why}"));
    if files::is_exposed(&key_path, true) {
        return Err(wrong("a key that only its owner can read", "to which others have access; chmod 600 it"));
    }
    if bytes.windows(9).any(|word| word == b"ENCRYPTED") {
        let why = "which is encrypted; sslpassword is not supported: decrypt it with `openssl pkey`";
        return Err(wrong("a key without a passphrase", why));
    }
    let key = PrivateKeyDer::from_pem_slice(&bytes).ok().or_else(|| PrivateKeyDer::try_from(bytes).ok());
    let key = key.and_then(|key| provider.key_provider.load_private_key(key).ok()).ok_or_else(|| {
        wrong("a key in PEM or DER: RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519", "which has none or is damaged")
    })?;
    let certified = chain.first().and_then(|der| Certificate::read(der)?.public_key());
    if key.public_key().is_some_and(|key| Some(&*key) != certified.as_deref()) {
        return Err(wrong("the key of sslcert", "which belongs to another certificate"));
    }
    Ok(Some(CertifiedKey::new(chain, key)))
}
