//! The `rail` of one version against the nodes of another.

use std::process::Output;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::release::{Release, succeeded};
use crate::scene::Scene;

pub(super) fn new_rail_works(scene: &Scene) -> anyhow::Result<()> {
    tour("the new `rail`", |args| scene.world.cluster.rail(0, args))
}

pub(super) fn released_rail_works(scene: &Scene, release: &Release) -> anyhow::Result<()> {
    let address = scene.world.cluster.node(0)?.server.url();
    tour("the released `rail`", |args| release.rail(&address, args))
}

/// Takes a message through its life, and looks at the queue and the cluster.
fn tour(who: &str, rail: impl Fn(&[&str]) -> anyhow::Result<Output>) -> anyhow::Result<()> {
    let run = |args: &[&str]| succeeded(&format!("{who} with {args:?}"), &rail(args)?);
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

/// Stores a schedule whose expression no leader of 0.1.0 can read. It does not run while the drill lasts.
pub(super) fn use_new_feature(scene: &Scene) -> anyhow::Result<Output> {
    scene.world.cluster.rail(0, &["schedule", "put", "leap-day", "0/15 0 29 2 *", "tour", "x"])
}

/// Waits until the worker of the released SDK has acked this many messages.
pub(super) fn until_released_sdk_has_acked(scene: &Scene, least: u64) -> anyhow::Result<()> {
    scene.world.cluster.until("acks by the released SDK", |cluster| {
        // The queue does not exist before the first send.
        let shown = cluster.rail(0, &["queue", "show", "released-sdk", "-o", "json"])?;
        let queue: Value = serde_json::from_slice(&shown.stdout).unwrap_or_default();
        Ok((queue["stats"]["acked"].as_u64() >= Some(least)).then_some(()))
    })
}
