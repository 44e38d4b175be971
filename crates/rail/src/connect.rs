//! The flags for the connection to the server. Each has an environment variable.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser};
use ticketrail_client::{Admin, Client, ClientBuilder, Error, Fence, ListQueues, QueueInfo, RetryPolicy};

use crate::parse;

/// The server, the namespace and the timeout.
#[derive(Debug, Clone, Args)]
pub(crate) struct Connection {
    /// The addresses of the servers, separated by commas or given many times; they are tried in turn
    #[arg(
        long = "address",
        env = "TICKETRAIL_ADDR",
        default_value = "http://127.0.0.1:50000",
        value_delimiter = ',',
        value_name = "URL",
        global = true,
        help_heading = "Connection"
    )]
    pub(crate) addresses: Vec<String>,
    /// A file with the token that proves who calls; TICKETRAIL_TOKEN may hold the token itself
    #[arg(
        long,
        env = "TICKETRAIL_TOKEN_FILE",
        value_parser = file(),
        value_name = "FILE",
        global = true,
        help_heading = "Connection"
    )]
    pub(crate) token_file: Option<PathBuf>,
    /// The authority whose certificates servers must have, in PEM; with https:// alone, those that the system trusts
    #[arg(
        long,
        env = "TICKETRAIL_TLS_CA",
        value_parser = file(),
        value_name = "FILE",
        global = true,
        help_heading = "Connection"
    )]
    pub(crate) tls_ca: Option<PathBuf>,
    /// A certificate that proves who calls, in PEM
    #[arg(
        long,
        env = "TICKETRAIL_TLS_CERT",
        value_parser = file(),
        value_name = "FILE",
        requires = "tls_key",
        global = true,
        help_heading = "Connection"
    )]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Its private key, in PEM
    #[arg(
        long,
        env = "TICKETRAIL_TLS_KEY",
        value_parser = file(),
        value_name = "FILE",
        requires = "tls_cert",
        global = true,
        help_heading = "Connection"
    )]
    pub(crate) tls_key: Option<PathBuf>,
    /// The namespace of the queues
    #[arg(
        long,
        short = 'n',
        env = "TICKETRAIL_NAMESPACE",
        default_value = "default",
        value_name = "NAME",
        global = true,
        help_heading = "Connection"
    )]
    pub(crate) namespace: String,
    /// The timeout of a call, over all its attempts
    #[arg(
        long,
        env = "TICKETRAIL_TIMEOUT",
        default_value = "5s",
        value_parser = parse::duration,
        value_name = "DURATION",
        global = true,
        help_heading = "Connection"
    )]
    pub(crate) timeout: Duration,
    /// Change messages and sagas only while this epoch holds the singleton; `rail singleton run` sets it for its command
    #[arg(
        long,
        env = "TICKETRAIL_FENCE",
        value_parser = fence,
        value_name = "SINGLETON:EPOCH",
        global = true,
        help_heading = "Connection"
    )]
    pub(crate) fence: Option<Fence>,
    /// Why you make a change, for `rail audit ls`
    #[arg(long, value_parser = parse::reason, value_name = "TEXT", global = true, help_heading = "Connection")]
    pub(crate) reason: Option<String>,
}

fn fence(text: &str) -> Result<Fence, String> {
    let parts = text.rsplit_once(':').filter(|(singleton, _)| !singleton.is_empty());
    let fence = parts.and_then(|(singleton, epoch)| Some(Fence::new(singleton, epoch.parse().ok()?)));
    fence.ok_or_else(|| format!("expected a singleton and an epoch, such as relay:7, but got {text:?}"))
}

/// Takes an empty name, too.
fn file() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

/// The file, if there is one: Compose files and scripts set variables that are empty.
fn given(file: &Option<PathBuf>) -> Option<&Path> {
    file.as_deref().filter(|path| !path.as_os_str().is_empty())
}

fn token_in(file: &[u8]) -> Result<String, Error> {
    let text = String::from_utf8_lossy(file).trim().to_owned();
    if text.contains(char::is_whitespace) {
        let expected = "a file with the token and nothing else: not its hash, and not the word `token`";
        return Err(Error::Config { expected, got: "several words".to_owned() });
    }
    Ok(text)
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(|error| Error::Config {
        expected: "a file that can be read",
        got: format!("{}: {error}", path.display()),
    })
}

/// Which queues to list.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Scope {
    /// The queues of all namespaces
    #[arg(long, short = 'A')]
    pub(crate) all_namespaces: bool,
}

impl Scope {
    /// Lists the queues.
    pub(crate) async fn queues(self, admin: &Admin) -> Result<Vec<QueueInfo>, Error> {
        self.list(admin).all_pages().await
    }

    /// The request for the queues.
    pub(crate) fn list(self, admin: &Admin) -> ListQueues {
        if self.all_namespaces { admin.list_queues().all_namespaces() } else { admin.list_queues() }
    }

    /// The name of a queue in a table. It includes the namespace if there may be several.
    pub(crate) fn name(self, namespace: &str, queue: &str) -> String {
        if self.all_namespaces { format!("{namespace}/{queue}") } else { queue.to_owned() }
    }
}

impl Connection {
    /// A client for people and scripts. It reports a full queue at once instead of waiting for room.
    pub(crate) fn client(&self) -> Result<Client, Error> {
        let policy = RetryPolicy { timeout: self.timeout, wait_for_room: false, ..RetryPolicy::default() };
        let client = self.builder()?.namespace(&self.namespace).retry(policy).connect()?;
        let client = client.because(self.reason.as_deref().unwrap_or_default());
        Ok(match &self.fence {
            Some(fence) => client.fenced(fence.clone()),
            None => client,
        })
    }

    /// A client for these servers, with the token.
    pub(crate) fn builder(&self) -> Result<ClientBuilder, Error> {
        let mut builder = Client::builder().addresses(&self.addresses);
        if let Some(path) = given(&self.token_file) {
            builder = builder.token(token_in(&read(path)?)?);
        } else if let Ok(token) = std::env::var("TICKETRAIL_TOKEN") {
            builder = builder.token(token);
        }
        if let Some(path) = given(&self.tls_ca) {
            builder = builder.tls_authority(read(path)?);
        }
        if let (Some(certificate), Some(key)) = (given(&self.tls_cert), given(&self.tls_key)) {
            builder = builder.tls_identity(read(certificate)?, read(key)?);
        }
        Ok(builder)
    }

    /// The servers' addresses, for messages to people.
    pub(crate) fn place(&self) -> String {
        self.addresses.join(", ")
    }
}
