//! Credentials that change while a program runs.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::ensure;
use serde_json::json;

use super::{body, send};
use crate::stage::Stage;
use crate::wait::until;
use crate::world::SDK_TOKEN;

const READ_AGAIN_WITHIN: Duration = Duration::from_secs(1);

pub(super) fn token(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, file) = (&stage.judge, stage.file("token"));
    judge.queues(&["orders", "other"])?;
    fs::write(&file, SDK_TOKEN)?;
    let driver = stage.driver_with_variables(&[("TICKETRAIL_TOKEN_FILE", file.clone())], json!({"token": null}))?;
    driver.ask(json!({"do": "work", "queue": "orders"}))?;
    driver.ask(send("orders", "before"))?;
    judge.acked_cleanly("orders", 1)?;

    // The SDK may use a token before the nodes know it. The second round also revokes that of the open receive.
    for round in 1..=2 {
        let token = format!("{}-token-{round}", judge.namespace);
        fs::write(&file, format!("{token}\n"))?;
        stage.world.set_token(&judge.namespace, &token)?;
        let replaced_at = Instant::now();
        until("a send that must have the new token", || {
            let is_new = replaced_at.elapsed() > READ_AGAIN_WITHIN;
            let sent = driver.ask(send("other", "during"));
            ensure!(is_new || sent.is_err(), "it may have had the old one");
            Ok(sent)
        })??;
        judge.send("orders", body("after", []))?;
        judge.acked_cleanly("orders", 1 + round)?;
    }
    Ok(())
}

/// As in an outage of an identity provider: the token ends while its source has no other.
pub(super) fn failing_source(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, file) = (&stage.judge, stage.file("token"));
    let [old, new] = ["old", "new"].map(|age| format!("{}-{age}", judge.namespace));
    judge.queues(&["orders", "other"])?;
    fs::write(&file, &old)?;
    stage.world.set_token(&judge.namespace, &old)?;
    let variables = [("TICKETRAIL_TOKEN_FILE", file.clone())];
    // Each node reads the access file for itself. A refusal names the leader, which may know the token sooner.
    let without_hints = [variables[0].clone(), ("TICKETRAIL_FOLLOW_HINTS", "false".into())];
    for node in &stage.world.nodes {
        let alone = json!({"addresses": [format!("https://{node}")], "token": null, "ca_file": stage.world.ca_file()});
        let probe = stage.driver_with_variables(&without_hints, alone)?;
        until("a node that knows the token", || probe.ask(send("other", "before")))?;
    }
    let driver = stage.driver_with_variables(&variables, json!({"token": null, "timeout_ms": 1_500}))?;
    driver.ask(json!({"do": "work", "queue": "orders"}))?;
    judge.send("orders", body("before", []))?;
    judge.acked_cleanly("orders", 1)?;

    fs::write(&file, "")?;
    stage.world.set_token(&judge.namespace, &new)?;
    let [kind, _] = until("a send that fails", || driver.fails(send("other", "during")))?;
    ensure!(kind != "refused", "expected the call to be retried until its deadline, but it was refused");
    fs::write(&file, &new)?;
    judge.send("orders", body("after", []))?;
    judge.acked_cleanly("orders", 2).map(drop)
}

pub(super) fn certificates(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queues(&["orders"])?;
    let [ca, certificate, key] = ["ca.pem", "client.pem", "client.key"].map(|name| stage.file(name));
    let install = |names: [&str; 3]| {
        let mut copies = names.into_iter().zip([&certificate, &key, &ca]);
        copies.try_for_each(|(name, file)| fs::copy(stage.world.dir.path().join(name), file).map(drop))
    };
    install(["stranger.pem", "stranger.key", "other-ca.pem"])?;
    let variables = [("TICKETRAIL_TLS_CERT", certificate.clone()), ("TICKETRAIL_TLS_KEY", key.clone())];
    let nodes: Vec<_> = stage.world.nodes.iter().map(|node| format!("https://{node}")).collect();
    let connect = json!({"addresses": nodes, "token": null, "ca_file": ca, "timeout_ms": 1_500});
    let driver = stage.driver_with_variables(&variables, connect)?;
    driver.ask(json!({"do": "work", "queue": "orders"}))?;
    driver.fails(send("orders", "before"))?;

    install(["client.pem", "client.key", "ca.pem"])?;
    until("a send with the new files", || driver.ask(send("orders", "after")))?;
    driver.event("began", "after").map(drop)
}
