//! Consumers and singletons whose next token is late. The conformance suite shows the same of workers.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use ticketrail_client::Client;
use ticketrail_poll::{DEADLINE, pass, pass_async, poll, until_async};
use tokio::time::timeout;

use crate::scene::{Running, Scene, is_refused, printed};

#[test]
#[ignore = "needs Node.js"]
fn a_handlers_wait_for_a_replaced_key_outlasts_a_silent_node() -> anyhow::Result<()> {
    let mut scene = Scene::start()?;
    let (valid, other) = (scene.token(3_600)?, scene.token(7_200)?);
    scene.rail(&valid, "queue ls")?;
    let ((signed, _), (_, signature)) = valid.rsplit_once('.').zip(other.rsplit_once('.')).context("expected JWTs")?;
    scene.replace("token", &format!("{signed}.{signature}"))?;
    let mut send = scene.command("msg send orders espresso")?;
    send.env("TICKETRAIL_TOKEN_FILE", scene.path("token")).env("RAIL_MESSAGE_ID", "m");
    let mut child = Running(send.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?);
    let said = BufReader::new(child.0.stderr.as_mut().context("expected a pipe")?).lines().next();
    ensure!(said.context("expected a warning")??.contains("waiting for the identity provider's key"));
    scene.cluster.kill_all()?;
    pass(Duration::from_secs(5));
    scene.cluster.start_all()?;
    pass(Duration::from_secs(3));
    scene.replace("token", &valid)?;
    ensure!(poll(DEADLINE, || Ok(child.0.try_wait()?))?.success());
    Ok(())
}

#[test]
#[ignore = "needs Node.js"]
fn only_the_command_of_a_handler_waits_for_its_key() -> anyhow::Result<()> {
    let scene = Scene::start()?;
    scene.rail(&scene.token(3_600)?, "queue ls")?;
    let mut send = scene.command("msg send orders espresso")?;
    send.env("TICKETRAIL_TOKEN_FILE", scene.path("token"));
    scene.replace("token", &scene.mint(&json!({ "alg": "RS256", "kid": "planted" }), &json!({}))?)?;
    is_refused(printed(send.output()?), "has an unknown key");
    for provider in ["up", "down"] {
        scene.control(provider, &json!({}))?;
        scene.replace("token", &scene.mint(&json!({ "alg": "RS256", "kid": "planted" }), &json!({}))?)?;
        let mut child = Running(send.env("RAIL_MESSAGE_ID", "m").stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?);
        let said = BufReader::new(child.0.stderr.as_mut().context("expected a pipe")?).lines().next();
        let said = said.context("expected a warning")??;
        ensure!(said.contains("waiting for the identity provider's key"), "{said}");
        scene.replace("token", &scene.token(3_600)?)?;
        ensure!(poll(DEADLINE, || Ok(child.0.try_wait()?))?.success());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Node.js"]
async fn the_previous_token_serves_while_a_key_is_unpublished() -> anyhow::Result<()> {
    let scene = Scene::start()?;
    scene.replace("token", &scene.token(3_600)?)?;
    let client = Client::builder().addresses([scene.address()]).token_file(scene.path("token")).connect()?;
    client.queue("orders").send("espresso").await?;
    scene.replace("token", &scene.mint(&json!({ "alg": "RS256", "kid": "planted" }), &json!({}))?)?;
    for _ in 0..3 {
        pass_async(Duration::from_secs(6)).await;
        client.queue("orders").send("latte").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Node.js"]
async fn a_consumer_and_singletons_outlast_an_expired_token() -> anyhow::Result<()> {
    let scene = Scene::start()?;
    let valid = scene.token(3_600)?;
    scene.rail(&valid, "msg send orders espresso")?;
    scene.replace("token", &scene.token(10)?)?;
    let idle = scene.token_of("idle", 11)?;
    let client = Client::builder().addresses([scene.address()]).token_file(scene.path("token")).connect()?;
    let mut consumer = client.queue("orders").consumer();
    let delivery = timeout(DEADLINE, consumer.next()).await??.context("expected a delivery")?;
    let held = client.singleton("relay").acquire().ttl(Duration::from_secs(60)).await?;
    let standby = tokio::spawn(client.singleton("relay").acquire().into_future());

    until_async("both tokens have expired", async || scene.rail(&idle, "queue ls").is_err()).await;
    client.admin().queue("orders").await?;
    client.queue("payments").send("one").await?;
    delivery.ack().await?;
    let ends = held.lease_ends();
    until_async("the singleton is renewed", async || held.lease_ends() > ends).await;
    held.release().await?;
    ensure!(!standby.is_finished(), "expected the standby to wait for a token");

    scene.replace("token", &valid)?;
    timeout(DEADLINE, standby).await???.release().await?;
    scene.rail(&valid, "msg send orders latte")?;
    let delivery = timeout(DEADLINE, consumer.next()).await??.context("expected a delivery")?;
    ensure!(delivery.message.body == "latte", "{delivery:?}");
    Ok(())
}
