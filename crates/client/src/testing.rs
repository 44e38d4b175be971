//! A real server for tests: a `rail` process with its own directory, on a free port.
//!
//! Needs the feature `testing`. The program is the file in `TICKETRAIL_TEST_RAIL_BIN`, or else `rail` on the PATH.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let server = ticketrail_client::testing::Server::start().await?;
//! let orders = server.client()?.queue("orders");
//! orders.send("one table for two").await?;
//! assert_eq!(orders.receive().await?.deliveries.len(), 1);
//! # Ok(())
//! # }
//! ```

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};

use tempfile::TempDir;

use crate::{Client, Error};

/// The most time that a server may take to start.
const START: Duration = Duration::from_secs(30);
/// How long time waits for a handler that makes no progress.
const PATIENCE: Duration = Duration::from_secs(3);
/// The pause between two checks whether the server is ready.
const PAUSE: Duration = Duration::from_millis(5);

/// Why a server did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The program or its directory is not available.
    #[error(
        "expected to run {program:?}, but {error}; put `rail` on the PATH, or its path into TICKETRAIL_TEST_RAIL_BIN"
    )]
    NotRun {
        /// The program.
        program: PathBuf,
        /// The operating system's error.
        #[source]
        error: io::Error,
    },
    /// The server ended, or was not ready in time.
    #[error("expected a server, but {why}; it logged:\n{log}")]
    NotServing {
        /// What happened.
        why: String,
        /// The server's log.
        log: String,
    },
}

/// A running server. Dropping this stops the server and removes its directory.
#[derive(Debug)]
pub struct Server {
    program: PathBuf,
    /// Its stdin is a pipe. If this process is killed, the pipe closes, and the server stops by itself.
    child: Child,
    address: String,
    dir: TempDir,
}

fn program() -> PathBuf {
    std::env::var_os("TICKETRAIL_TEST_RAIL_BIN").map_or_else(|| PathBuf::from("rail"), PathBuf::from)
}

impl Server {
    /// Starts one node with an empty directory, and waits until it is ready, at most 30 s.
    ///
    /// # Errors
    /// If there is no program, or if the server does not get ready; then the error has its log.
    pub async fn start() -> Result<Self, StartError> {
        Self::start_with(program(), &[]).await
    }

    /// As [`Server::start`], with the `rail` at this path.
    ///
    /// # Errors
    /// As for [`Server::start`].
    pub async fn start_program(program: impl Into<PathBuf>) -> Result<Self, StartError> {
        Self::start_with(program.into(), &[]).await
    }

    /// As [`Server::start`], and the node runs the [outbox](crate::outbox) relay for this PostgreSQL database. It creates the outbox if
    /// that is missing.
    ///
    /// # Errors
    /// Also if the database does not answer, or its outbox belongs to a node that is not for tests.
    pub async fn start_with_database(url: &str) -> Result<Self, StartError> {
        Self::start_with(program(), &["--database-url", url]).await
    }

    async fn start_with(program: PathBuf, arguments: &[&str]) -> Result<Self, StartError> {
        let not_run = |error| StartError::NotRun { program: program.clone(), error };
        let dir = tempfile::Builder::new().prefix("ticketrail-test-").tempdir().map_err(not_run)?;
        let log = File::create(dir.path().join("server.log")).map_err(not_run)?;
        let ready = dir.path().join("ready");
        let mut command = isolated(&program);
        command
            .args(["dev", "--for-tests"])
            .args(arguments)
            // Without an HTTP port: several servers can run at the same time.
            .args(["--stop-with-stdin", "--listen", "127.0.0.1:0", "--http-listen", "none"])
            // Tests use little disk space, so the limits are small.
            .args(["--disk-low-bytes", "64MiB", "--disk-critical-bytes", "0", "--ballast-bytes", "0"])
            .arg("--data-dir")
            .arg(dir.path().join("data"))
            .arg("--ready-file")
            .arg(&ready)
            .stdin(Stdio::piped())
            .stdout(Stdio::from(log.try_clone().map_err(not_run)?))
            .stderr(Stdio::from(log));
        let child = command.spawn().map_err(not_run)?;
        let mut server = Self { program: program.clone(), child, address: String::new(), dir };
        let serving = async {
            loop {
                match server.child.try_wait() {
                    Ok(Some(status)) => return Err(format!("it ended with {status}")),
                    Ok(None) => {}
                    Err(error) => return Err(format!("the system does not know it: {error}")),
                }
                match fs::read_to_string(&ready) {
                    Ok(address) if address.contains(':') => return Ok(address),
                    Ok(_) | Err(_) => tokio::time::sleep(PAUSE).await,
                }
            }
        };
        let late = |_| Err("it does not serve in time".to_owned());
        let address = tokio::time::timeout(START, serving).await.unwrap_or_else(late);
        server.address = address
            .map(|address| address.trim().to_owned())
            .map_err(|why| StartError::NotServing { why, log: server.log() })?;
        Ok(server)
    }

    /// The server's address, `127.0.0.1:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// A client for this server.
    ///
    /// # Errors
    /// As for [`ClientBuilder::connect`](crate::ClientBuilder::connect).
    pub fn client(&self) -> Result<Client, Error> {
        Client::builder().address(&self.address).connect()
    }

    /// Runs `rail apply` on a text in YAML or TOML: queues, topics, sagas and schedules, or the definition of one saga.
    ///
    /// # Errors
    /// With what `rail` has said.
    pub fn apply(&self, definitions: &str) -> io::Result<()> {
        let file = self.dir.path().join("definitions");
        fs::write(&file, definitions)?;
        let mut command = isolated(&self.program);
        let done = command.args(["apply", "--yes", "--address", &self.address, "-f"]).arg(file).output()?;
        if done.status.success() {
            Ok(())
        } else {
            Err(io::Error::other(String::from_utf8_lossy(&done.stderr).into_owned()))
        }
    }

    /// Skips time, and returns the node's time. What falls due happens in order, and the node waits for your workers in between: for
    /// up to 3 s if a handler makes no progress. [`Admin::advance_clock`](crate::Admin::advance_clock) takes another patience.
    ///
    /// # Errors
    /// If the node does not answer, or `by` is more than 366 days.
    pub async fn advance(&self, by: Duration) -> Result<SystemTime, Error> {
        self.client()?.admin().advance_clock(by, PATIENCE).await
    }

    /// The server's log so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("server.log")).unwrap_or_default()
    }
}

/// A command that takes no settings of Ticketrail from the environment.
fn isolated(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("TICKETRAIL_")) {
        command.env_remove(name);
    }
    command
}

impl Drop for Server {
    fn drop(&mut self) {
        // The process may have ended already. There is nothing to save, since its directory is removed too.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
