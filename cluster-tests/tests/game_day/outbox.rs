//! A shop's database with an outbox, and its relay.

use std::process::{Child, Stdio};

use ticketrail_cluster_tests::ports;
use ticketrail_postgres::Database;

use crate::runbook::Shell;

/// Dropping it ends the relay and the database.
pub(crate) struct Outbox {
    /// Where the relay has its metrics.
    pub(crate) metrics: String,
    relay: Child,
    _database: Database,
}

impl Outbox {
    /// Starts both, and tells `shell` where the database is.
    pub(crate) fn start(shell: &mut Shell) -> anyhow::Result<Self> {
        let database = tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(Database::start());
        shell.export("DATABASE_URL", &database.config());
        shell.stage("rail outbox install")?;
        let metrics = format!("127.0.0.1:{}", ports::free()?);
        let mut relay = shell.command(&format!("exec rail outbox run --ttl 5s --metrics {metrics}"));
        let relay = relay.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Self { metrics, relay, _database: database })
    }

    pub(crate) fn kill_relay(&mut self) {
        // It may have ended already.
        let _ = self.relay.kill();
        let _ = self.relay.wait();
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.kill_relay();
    }
}
