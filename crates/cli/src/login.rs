//! The sign-ins that `rail login` has saved, one file for each cluster.

mod renewal;

use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use ticketrail_input::{limits, read_file};
use ticketrail_oidc::{Error, Flow, Tokens};

pub use self::renewal::finish_renewal;
pub(crate) use self::renewal::token_source;

/// A sign-in.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Login {
    /// The servers that may get its token.
    pub addresses: Vec<String>,
    /// The identity provider's URL.
    pub issuer: String,
    /// The client id of `rail` at that provider.
    pub client_id: String,
    /// The secret of that client, if the provider demands one.
    #[serde(default)]
    pub client_secret: Option<String>,
    /// The scopes of the sign-in. A file of 0.3.0 has none.
    #[serde(default)]
    pub scopes: Vec<String>,
    /// The CA certificate for verifying the provider.
    pub issuer_ca: Option<PathBuf>,
    /// What the provider has issued.
    pub tokens: Tokens,
}

fn folder() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    Some(variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")))?.join("ticketrail/logins"))
}

fn load(path: &Path) -> io::Result<Login> {
    // The parser's text may quote a token.
    serde_json::from_slice(&read_file(path, limits::DOCUMENT).map_err(io::Error::other)?)
        .map_err(|_| io::Error::other(format!("expected a sign-in in {}, but it is damaged", path.display())))
}

fn saved() -> impl Iterator<Item = (PathBuf, Login)> {
    let paths =
        folder().and_then(|folder| fs::read_dir(folder).ok()).into_iter().flatten().flatten().map(|entry| entry.path());
    let paths = paths.filter(|path| path.extension().is_some_and(|extension| extension == "json"));
    paths.filter_map(|path| Some((path.clone(), load(&path).ok()?)))
}

/// Deletes the sign-ins for any of these servers, and returns them.
pub fn forget(addresses: &[String]) -> io::Result<Vec<Login>> {
    let found = || saved().filter(|(_, login)| addresses.iter().any(|address| login.is_for(address)));
    // A renewal would bring its file back, with another refresh token.
    let _turn = found().next().map(|(path, _)| renewal::lock(&path)).transpose()?;
    found().map(|(path, login)| fs::remove_file(path).map(|()| login)).collect()
}

impl Login {
    fn is_for(&self, address: &str) -> bool {
        self.addresses.iter().any(|own| own.trim_end_matches('/').eq_ignore_ascii_case(address.trim_end_matches('/')))
    }

    /// Asks the provider for its endpoints.
    pub async fn flow(&self) -> Result<Flow, Error> {
        let Self { issuer, issuer_ca, client_id, client_secret, scopes, .. } = self;
        Flow::of_cli(issuer, issuer_ca.as_deref(), client_id, client_secret.as_deref(), scopes).await
    }

    /// Saves it in place of earlier sign-ins for its servers, and returns its file.
    pub fn save(&self) -> io::Result<PathBuf> {
        let folder =
            folder().ok_or_else(|| io::Error::other("expected HOME or XDG_CONFIG_HOME, but neither is set"))?;
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        forget(&self.addresses)?;
        let path = folder
            .join(format!("{}.json", base16ct::lower::encode_string(&Sha256::digest(self.addresses.join(","))[..8])));
        self.write(&path).map(|()| path)
    }

    /// Replaces the file at once. Only this user can read it.
    fn write(&self, path: &Path) -> io::Result<()> {
        let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?;
        file.write_all(&serde_json::to_vec_pretty(self)?)?;
        file.as_file().sync_all()?;
        file.persist(path).map(drop).map_err(|error| error.error)
    }
}
