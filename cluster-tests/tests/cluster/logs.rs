//! Secrets are planted wherever a cluster meets them. None may show in a log, not even at the level `trace`.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ticketrail_certificates::{authority, certificate};
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::server::PEER_SECRET;

use crate::turns;

const TOKEN: &str = "planted-token";
/// The hash is that of [`TOKEN`].
const ACCESS: &str = r#"
open_metrics = true

[identities.chief]
tokens = ["sha256:adf96522a46e4c258f2489bf7aa5161965ef284b501f3ab967de68b65ed473c8"]
allow = [{ verbs = ["view", "read", "send", "receive", "operate", "configure"], namespace = "*" }]
"#;
/// `chief:planted-token` in base64, as a browser sends it.
const LOGIN: &str = "Y2hpZWY6cGxhbnRlZC10b2tlbg==";

#[test]
#[ignore = "needs openssl"]
fn no_secret_is_in_a_log() -> anyhow::Result<()> {
    let _turn = turns::together();
    let dir = tempfile::tempdir()?;
    let file = |name: &str| dir.path().join(name).display().to_string();
    authority(dir.path(), "nodes");
    certificate(dir.path(), "nodes", "node", "DNS:node");
    let [access, own, key, authorities] = ["access.toml", "node.pem", "node.key", "nodes.pem"].map(file);
    fs::write(&access, ACCESS)?;
    let mut cluster = Cluster::start(
        [
            ["--log-level", "trace"],
            ["--console", "true"],
            ["--access-file", &access],
            ["--peer-tls-cert-file", &own],
            ["--peer-tls-key-file", &key],
            ["--peer-tls-ca-file", &authorities],
        ]
        .as_flattened(),
    )?;
    let follower = cluster.follower()?;
    let rail = |token: &str, line: &str| {
        let path = file("token");
        fs::write(&path, token)?;
        let output = cluster.rail(follower, &line.split(' ').chain(["--token-file", &path]).collect::<Vec<_>>())?;
        ensure!(output.status.success() == (token == TOKEN), "{line}: {output:?}");
        Ok(output.stdout)
    };
    rail(TOKEN, "msg send orders planted-body -H card=planted-header")?;
    rail("planted-wrong-token", "msg send orders planted-body")?;
    let received: Value = serde_json::from_slice(&rail(TOKEN, "msg receive orders --wait 10s -o json")?)?;
    let lease_token = received[0]["lease_token"].as_str().context("expected a lease token")?;
    rail(TOKEN, &format!("msg nack {lease_token} --permanent"))?;
    rail(TOKEN, "queue purge orders.dlq --yes")?;

    let http = cluster.node(follower)?.http_address();
    let enqueue = "ticketrail.v1.QueueService/Enqueue?text";
    for (authorization, path, body, status) in [
        (format!("Basic {LOGIN}"), "", None, "200"),
        (
            format!("Bearer {TOKEN}"),
            enqueue,
            Some(r#"{"queue": "orders", "messages": [{"body": "planted-json"}]}"#),
            "200",
        ),
        (format!("Bearer {TOKEN}"), enqueue, Some(r#"{"messages": "planted-mistake"}"#), "400"),
        ("Bearer planted-wrong-token".to_owned(), enqueue, Some("{}"), "401"),
    ] {
        let output = Command::new("curl")
            .args(["--silent", "--location", "--output", "/dev/null", "--write-out", "%{http_code}"])
            .args(["--header", &format!("authorization: {authorization}"), &format!("http://{http}/{path}")])
            .args(body.into_iter().flat_map(|body| ["--json", body]))
            .output()?;
        ensure!(output.stdout == status.as_bytes(), "expected {status} for /{path} with {body:?}, but {output:?}");
    }

    // An operator writes a token where its hash belongs, and then makes worse mistakes. The server says what is wrong.
    for tokens in [r#"["planted-token"]"#, r#""planted-token""#, r#"["planted-token]"#] {
        let warnings = |cluster: &Cluster| anyhow::Ok(cluster.node(0)?.server.log().matches("(access_file)").count());
        let before = warnings(&cluster)?;
        fs::write(file("new"), format!("[identities.chief]\ntokens = {tokens}\n"))?;
        fs::rename(file("new"), &access)?;
        cluster.until("a warning about the access file", |cluster| Ok((warnings(cluster)? > before).then_some(())))?;
    }
    cluster.stop_all()?;

    let logs: String = cluster.nodes.iter().map(|node| node.server.log()).collect();
    ensure!(logs.contains("purge queue") && logs.contains("\"DEBUG\""), "expected detailed logs, but got:\n{logs}");
    let key = fs::read_to_string(key)?;
    for secret in ["planted-", LOGIN, PEER_SECRET, lease_token, key.lines().nth(1).context("expected a key")?] {
        let line = logs.lines().find(|line| line.contains(secret));
        ensure!(line.is_none(), "expected no {secret:?} in a log, but found {line:?}");
    }
    Ok(())
}
