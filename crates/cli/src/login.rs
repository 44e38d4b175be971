//! The sign-ins that `rail login` has saved, one file for each cluster.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use ticketrail_input::{limits, read_file};
use ticketrail_oidc::{Error, Expiry, Flow, Tokens};

use crate::output;

/// A token is renewed this long before it expires. An earlier renewal would make a command wait for a provider that may be down.
const MARGIN: Duration = Duration::from_secs(10);

/// A sign-in.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Login {
    /// The servers that may get its token.
    pub addresses: Vec<String>,
    /// The identity provider's URL.
    pub issuer: String,
    /// The client id of `rail` at that provider.
    pub client_id: String,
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

/// Deletes the sign-ins for any of these servers, and returns how many there were.
pub fn forget(addresses: &[String]) -> io::Result<usize> {
    let found: Vec<_> = saved().filter(|(_, login)| addresses.iter().any(|address| login.is_for(address))).collect();
    found.iter().try_for_each(|(path, _)| fs::remove_file(path)).map(|()| found.len())
}

/// The source of the token for these servers, if one sign-in is for all of them.
pub(crate) fn token_source(addresses: &[String]) -> Option<impl Fn() -> io::Result<String> + Send + Sync + use<>> {
    let (path, _) = saved().find(|(_, login)| addresses.iter().all(|address| login.is_for(address)))?;
    let (has_begun, has_warned) = (AtomicBool::new(false), AtomicBool::new(false));
    Some(move || {
        let (login, has_begun) = (load(&path)?, has_begun.swap(true, Ordering::Relaxed));
        if !login.is_due() {
            return Ok(login.tokens.id_token);
        }
        renew(&path).or_else(|error| {
            if !has_warned.swap(true, Ordering::Relaxed) {
                output::say(format!("warning: the sign-in cannot be renewed: {error}"));
            }
            // After an error, a client that has a token keeps trying. Otherwise the server says whether the old one has expired.
            let is_outage =
                matches!(error.get_ref().and_then(|cause| cause.downcast_ref()), Some(Error::Unavailable(_)));
            if is_outage && has_begun { Err(error) } else { Ok(login.tokens.id_token) }
        })
    })
}

/// Gets a new token, and saves it.
fn renew(path: &Path) -> io::Result<String> {
    // A provider may end a sign-in whose refresh token is used twice, so commands take turns.
    let lock = File::create(path.with_file_name("lock"))?;
    lock.lock()?;
    let mut login = load(path)?;
    if let Some(refresh_token) = login.tokens.refresh_token.as_ref().filter(|_| login.is_due()) {
        let refresh = async {
            Flow::public(&login.issuer, login.issuer_ca.as_deref(), &login.client_id)
                .await?
                .refresh(refresh_token)
                .await
        };
        // The caller is a thread of another runtime.
        let run = || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?
                .block_on(refresh)
                .map_err(io::Error::other)
        };
        login.tokens =
            std::thread::scope(|scope| scope.spawn(run).join()).map_err(|_| io::Error::other("it has panicked"))??;
        login.write(path)?;
    }
    Ok(login.tokens.id_token)
}

impl Login {
    fn is_for(&self, address: &str) -> bool {
        self.addresses.iter().any(|own| own.trim_end_matches('/').eq_ignore_ascii_case(address.trim_end_matches('/')))
    }

    fn is_due(&self) -> bool {
        self.tokens.refresh_token.is_some() && Expiry::claimed_by(&self.tokens.id_token).remaining() <= MARGIN
    }

    /// Saves it in place of earlier sign-ins for its servers, and returns its file.
    pub fn save(&self) -> io::Result<PathBuf> {
        let folder =
            folder().ok_or_else(|| io::Error::other("expected HOME or XDG_CONFIG_HOME, but neither is set"))?;
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        forget(&self.addresses)?;
        let path = folder.join(format!("{}.json", output::hex(&Sha256::digest(self.addresses.join(","))[..8])));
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
