//! The `rail` of the release against upgraded nodes.

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::release::{Release, succeeded};
use crate::scene::Scene;

/// Takes a message through its life, and looks at the queue and the cluster.
pub(super) fn released_rail_works(scene: &Scene, release: &Release) -> anyhow::Result<()> {
    let (who, address) = ("the released `rail`", scene.world.cluster.node(0)?.server.url());
    let run = |args: &[&str]| succeeded(&format!("{who} with {args:?}"), &release.rail(&address, args)?);
    let receive = || {
        let line = run(&["msg", "receive", "tour", "--wait", "10s", "-o", "jsonl"])?;
        let message: Value = serde_json::from_str(&line).with_context(|| format!("read {line:?}"))?;
        ensure!(line.contains("espresso"), "expected {who} to receive what it has sent, but got {line}");
        message["lease_token"].as_str().map(str::to_owned).with_context(|| format!("expected a lease token in {line}"))
    };
    run(&["msg", "send", "tour", "espresso"])?;
    run(&["msg", "release", &receive()?])?;
    let token = receive()?;
    run(&["msg", "extend", &token, "--lease", "1m"])?;
    run(&["msg", "ack", &token])?;
    let looks: [&[&str]; 4] =
        [&["queue", "ls"], &["queue", "show", "tour"], &["cluster", "status"], &["cluster", "members"]];
    looks.into_iter().try_for_each(|args| run(args).map(drop))
}
