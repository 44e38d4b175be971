//! `rail outbox run`, for the database and the namespace of one case.

use std::fs::File;
use std::process::{Child, Command, Stdio};

use crate::stage::Stage;
use crate::world::SDK_TOKEN;

/// A running relay. Dropping this kills it.
pub(crate) struct Relay(Child);

impl Relay {
    /// Starts the relay of the database that is named like the case's namespace.
    pub(crate) fn start(stage: &Stage<'_>) -> anyhow::Result<Self> {
        let (world, name) = (stage.world, &stage.judge.namespace);
        let nodes: Vec<_> = world.nodes.iter().map(|node| format!("https://{node}")).collect();
        let mut command = Command::new(ticketrail_cluster_tests::server::rail()?);
        command.args(["outbox", "run", "--ttl", "5s", "--namespace", name, "--address", &nodes.join(",")]);
        command.args(["--database-url", &format!("{} dbname={name}", world.postgres.config())]);
        command.env("TICKETRAIL_TOKEN", SDK_TOKEN).env("TICKETRAIL_TLS_CA", world.ca_file());
        let log = File::options().create(true).append(true).open(stage.file("stderr"))?;
        Ok(Self(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn()?))
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
