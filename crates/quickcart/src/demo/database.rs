//! The demo's own PostgreSQL server, with checkout's outbox and the relay. It listens on a socket in the demo's directory.
//!
//! It also has the inbox of the workers in other languages. JDBC cannot use that socket, so for them it listens on loopback too.
//! There it admits only a role without privileges, and only to the inbox's database.

use std::ffi::{OsStr, OsString};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use ticketrail_demo::child::{self, Process};
use ticketrail_demo::clock::monotonic_ns;
use ticketrail_demo::ports;
use tokio::process::Command;
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;

use crate::outbox;

/// Where Debian and its kin put the programs of each version.
const VERSIONS: &str = "/usr/lib/postgresql";
/// PostgreSQL refuses to run as root.
const USER: &str = "postgres";
/// How long the server may take to start.
const READY_WITHIN: Duration = Duration::from_secs(30);

/// Who may connect if the server listens on loopback.
const ACCESS: &str = "local all all trust\nhost inbox quickcart 127.0.0.1/32 trust\n";

/// What the server is for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Uses {
    pub(super) outbox: bool,
    pub(super) inbox: bool,
}

/// The running server and its relay.
#[derive(Debug)]
pub(super) struct Database {
    /// How to connect.
    pub(super) url: String,
    /// How to connect to the inbox's database, in a form that the drivers of all languages understand.
    pub(super) inbox_url: Option<String>,
    client: Client,
    server: Process,
    relay: Option<Process>,
}

impl Database {
    /// Starts a server in `dir`. An outbox gets a relay to the cluster at `addresses`.
    pub(super) async fn start(dir: &Path, rail: &Path, addresses: &[String], uses: Uses) -> anyhow::Result<Self> {
        let programs = programs()?;
        let (home, data) = (dir.join("postgres"), dir.join("postgres/data"));
        std::fs::create_dir(&home)?;
        let is_root = std::fs::metadata(&home)?.uid() == 0;
        if is_root {
            run(Command::new("chown").arg(USER).arg(&home)).await?;
        }
        let initdb = guarded(&programs.join("initdb"), is_root);
        let flags = ["--auth=trust", "--username=postgres", "--no-sync", "--encoding=UTF8", "--locale=C", "--pgdata"];
        run(Command::new("setpriv").args(initdb).args(flags).arg(&data).current_dir(&home)).await?;

        let (host, port) = if uses.inbox { ("127.0.0.1", ports::free()?) } else { ("", 5432) };
        if uses.inbox {
            std::fs::write(data.join("pg_hba.conf"), ACCESS)?;
        }
        let mut serve = guarded(&programs.join("postgres"), is_root);
        for setting in [&format!("listen_addresses={host}"), &format!("port={port}"), "unix_socket_permissions=0700"] {
            serve.extend(["-c", setting].map(OsString::from));
        }
        serve.extend(["-k".into(), home.clone().into(), "-D".into(), data.into()]);
        let mut server = child::start(Path::new("setpriv"), serve, child::log(&dir.join("postgres.log"))?)?;
        let url = format!("host='{}' port={port} user=postgres dbname=postgres", home.display());
        let client = timeout(READY_WITHIN, answers(&mut server, &url)).await.context("waiting for PostgreSQL")??;

        if uses.inbox {
            client.batch_execute("CREATE ROLE quickcart LOGIN").await?;
            client.batch_execute("CREATE DATABASE inbox OWNER quickcart").await?;
        }
        let inbox_url = uses.inbox.then(|| format!("postgresql://{host}:{port}/inbox?user=quickcart"));
        let relay = if uses.outbox { Some(start_relay(dir, rail, addresses, &url).await?) } else { None };
        Ok(Self { url, inbox_url, client, server, relay })
    }

    /// Returns an error if the server or the relay has ended.
    pub(super) fn check(&mut self) -> anyhow::Result<()> {
        let relay = self.relay.as_mut().map(|relay| ("relay", relay));
        for (name, process) in [("postgres", &mut self.server)].into_iter().chain(relay) {
            if let Some(status) = process.ended()? {
                bail!("expected the {name} to run, but it ended with {status}; see {name}.log");
            }
        }
        Ok(())
    }

    /// How many rows of the outbox have not reached the cluster.
    pub(super) async fn waiting(&self) -> anyhow::Result<u64> {
        let row =
            self.client.query_one("SELECT count(*) FROM ticketrail_outbox WHERE published_at IS NULL", &[]).await?;
        Ok(row.try_get::<_, i64>(0)?.try_into()?)
    }

    /// When the cluster took each order's expiry job, which is never late, in nanoseconds of the machine's monotonic clock.
    pub(super) async fn relayed_ns(&self) -> anyhow::Result<Vec<u64>> {
        const AGES: &str = "SELECT (extract(epoch FROM now() - published_at) * 1e9)::int8 FROM ticketrail_outbox \
                            WHERE queue IS NOT NULL AND published_at IS NOT NULL";
        let now_ns = monotonic_ns();
        let rows = self.client.query(AGES, &[]).await?;
        rows.iter().map(|row| Ok(now_ns.saturating_add_signed(-row.try_get::<_, i64>(0)?))).collect()
    }

    /// Ends the relay and the server. The server stops in order, so that none of its own processes is left.
    pub(super) async fn end(self) {
        let Self { client, mut server, relay, .. } = self;
        drop(client);
        // These fail only if the process has ended, or had to be killed.
        if let Some(mut relay) = relay {
            let _ = relay.kill_9().await;
        }
        let _ = server.stop().await;
    }
}

/// Installs the outbox in the database at `url`, and starts its relay.
async fn start_relay(dir: &Path, rail: &Path, addresses: &[String], url: &str) -> anyhow::Result<Process> {
    run(Command::new(rail).args(["outbox", "install", "--database-url", url])).await?;
    let mut relay = guarded(rail, false);
    let addresses = addresses.join(",");
    relay.extend(
        ["outbox", "run", "--poll", "20ms", "--database-url", url, "--address", &addresses].map(OsString::from),
    );
    child::start(Path::new("setpriv"), relay, child::log(&dir.join("relay.log"))?)
}

/// The folder with the programs of the newest version.
pub(super) fn programs() -> anyhow::Result<PathBuf> {
    let versions = std::fs::read_dir(VERSIONS).into_iter().flatten().flatten().map(|entry| entry.path());
    let number = |path: &PathBuf| path.file_name().and_then(OsStr::to_str).and_then(|name| name.parse::<u32>().ok());
    let newest = versions.filter(|path| path.join("bin/initdb").is_file()).max_by_key(number);
    Ok(newest.with_context(|| format!("PostgreSQL is not installed in {VERSIONS}"))?.join("bin"))
}

/// The arguments of `setpriv` for a program that is to end with the demo, even if the demo is killed.
fn guarded(program: &Path, as_postgres: bool) -> Vec<OsString> {
    let user = ["--reuid", USER, "--regid", USER, "--clear-groups"].into_iter().filter(|_| as_postgres);
    let flags = ["--pdeathsig", "INT"].into_iter().chain(user).chain(["--"]);
    flags.map(OsString::from).chain([program.into()]).collect()
}

async fn answers(server: &mut Process, url: &str) -> anyhow::Result<Client> {
    loop {
        if let Ok(client) = outbox::connect(url).await {
            return Ok(client);
        }
        ensure!(server.ended()?.is_none(), "expected PostgreSQL to start, but it ended; see postgres.log");
        sleep(Duration::from_millis(20)).await;
    }
}

async fn run(command: &mut Command) -> anyhow::Result<()> {
    let name = command.as_std().get_program().display().to_string();
    let output = command.kill_on_drop(true).output().await.with_context(|| format!("starting {name}"))?;
    ensure!(output.status.success(), "{name} failed: {}", String::from_utf8_lossy(&output.stderr).trim_end());
    Ok(())
}
