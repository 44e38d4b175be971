//! Credentials that change while a program runs.

use std::fs;

use serde_json::json;

use super::send;
use crate::stage::Stage;
use crate::wait::until;
use crate::world::{NEXT_SDK_TOKEN, SDK_TOKEN};

pub(super) fn token(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, file) = (&stage.judge, stage.file("token"));
    judge.queues(&["orders"])?;
    fs::write(&file, SDK_TOKEN)?;
    let driver = stage.driver_with_variables(&[("TICKETRAIL_TOKEN_FILE", file.clone())], json!({"token": null}))?;
    driver.ask(json!({"do": "work", "queue": "orders"}))?;
    driver.ask(send("orders", "before"))?;
    judge.acked_cleanly("orders", 1)?;

    // The old token ends at once, so the SDK may learn of the new one only from a refusal.
    fs::write(&file, format!("{NEXT_SDK_TOKEN}\n"))?;
    stage.proxy.revoke(SDK_TOKEN);
    driver.ask(send("orders", "after"))?;
    judge.acked_cleanly("orders", 2)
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
