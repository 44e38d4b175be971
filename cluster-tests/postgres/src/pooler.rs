//! PgBouncer in front of a server, as Debian's package `pgbouncer` installs it.

use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};

use ticketrail_poll::until_some;

use crate::{Database, program_at};

const PROGRAM: &str = "/usr/sbin/pgbouncer";

/// A running pooler, on a socket beside the server's. Dropping this stops it.
#[derive(Debug)]
pub struct Pooler {
    process: Child,
    /// How to connect, without the database.
    config: String,
}

impl Pooler {
    /// Starts it. Each of its databases leads to `postgres` of the server: `transaction` and `statement` are in that mode and
    /// have two connections, and `single` is in transaction mode and has one.
    ///
    /// # Panics
    /// If it is not installed, or does not start.
    pub async fn start(database: &Database) -> Self {
        assert!(Path::new(PROGRAM).exists(), "expected {PROGRAM}: install the package pgbouncer");
        let (folder, server) = (database.folder().display(), database.config());
        let settings = format!(
            "[databases]\n\
             transaction = {server} pool_size=2\nsingle = {server} pool_size=1\nstatement = {server} pool_mode=statement\n\
             [pgbouncer]\nunix_socket_dir = {folder}\nlisten_port = 1\nauth_type = any\npool_mode = transaction\n\
             server_round_robin = 1\n"
        );
        let file = database.folder().join("pgbouncer.ini");
        fs::write(&file, settings).expect("written");
        let process = program_at(Path::new(PROGRAM)).arg(file).stderr(Stdio::null()).spawn().expect("a pooler");
        let pooler = Self { process, config: format!("host={folder} port=1 user=postgres") };
        until_some("the pooler answers", async || Database::open(&pooler.config("single")).await.ok()).await;
        pooler
    }

    /// How to connect to one of its databases, as text.
    pub fn config(&self, name: &str) -> String {
        format!("{} dbname={name}", self.config)
    }
}

impl Drop for Pooler {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
