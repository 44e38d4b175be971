//! `rail login`, by the device flow.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ticketrail_browser::Browser;
use ticketrail_poll::{DEADLINE, pass, poll};

use crate::scene::{FIXED, Running, Scene, is_refused, printed, sign_in_as};

/// Runs `rail login`, and confirms it in a browser.
fn log_in(scene: &Scene, login: &str) -> anyhow::Result<Value> {
    let mut command = Running(scene.command("login -o json")?.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?);
    let (mut said, mut line) = (BufReader::new(command.0.stderr.take().context("expected a pipe")?), String::new());
    said.read_line(&mut line)?;
    let mut browser = Browser::start();
    browser.open(line.strip_prefix("open ").and_then(|rest| rest.split(' ').next()).context(line.clone())?);
    browser.until("document.readyState === 'complete' && document.getElementById('op.deviceConfirmForm') !== null");
    browser.value("document.querySelector('button').click()");
    sign_in_as(&mut browser, login);
    let status = poll(DEADLINE, || Ok(command.0.try_wait()?))?;
    said.read_to_string(&mut line)?;
    ensure!(status.success(), "{status}: {line}");
    Ok(serde_json::from_reader(command.0.stdout.take().context("expected a pipe")?)?)
}

#[test]
#[ignore = "needs Node.js"]
fn a_person_signs_in_once_and_commands_renew_the_token_by_turns() -> anyhow::Result<()> {
    // Each token is due for renewal as soon as it is issued.
    let scene = Scene::start_with(1, "http://127.0.0.1/unused", 10)?;
    let rail = |line: &str| printed(scene.command(line)?.output()?);
    is_refused(rail("queue ls"), "sign in with `rail login`");
    is_refused(log_in(&scene, "bob").map(|card| card.to_string()), "has none of them");
    let card = log_in(&scene, "ann")?;
    ensure!(card["name"] == "company:ann@shop.example" && card["renewable"] == true, "{card}");
    ensure!(card["issuer"] == scene.issuer, "{card}");
    let file = card["file"].as_str().context("expected a file")?;
    let first = fs::read_to_string(file)?;

    std::thread::scope(|scope| {
        let commands: Vec<_> = (0..4).map(|_| scope.spawn(|| rail("msg send orders espresso"))).collect();
        commands.into_iter().try_for_each(|command| command.join().expect("no panic").map(drop))
    })?;
    let paused = scene.command("queue pause orders --reason INC-42")?.output()?;
    ensure!(paused.status.success() && !String::from_utf8_lossy(&paused.stderr).contains("warning"), "{paused:?}");
    ensure!(scene.rail(FIXED, "audit ls")?.contains("company:ann@shop.example"));
    ensure!(fs::read_to_string(file)? != first, "expected renewed tokens");
    ensure!(fs::metadata(file)?.permissions().mode() & 0o077 == 0, "expected a private file");

    is_refused(scene.rail(&scene.token(-1)?, "queue ls"), "leave out TICKETRAIL_TOKEN and");
    scene.replace("token", "opaque")?;
    for cause in ["must be a JWT", "leave out --token-file and"] {
        is_refused(rail(&format!("queue ls --token-file {}", scene.path("token").display())), cause);
    }

    // The token goes only to the addresses of the sign-in, as they were written.
    let elsewhere = scene.address().replace("http://", "");
    is_refused(rail(&format!("queue ls --address {elsewhere}")), "there is none");
    scene.control("down", &json!({}))?;
    let logout = scene.command("logout")?.output()?;
    ensure!(logout.status.success() && String::from_utf8_lossy(&logout.stderr).contains("not revoked"), "{logout:?}");
    is_refused(rail("queue ls"), "there is none");
    Ok(())
}

#[test]
#[ignore = "needs Node.js"]
fn a_refused_sign_in_is_renewed_once_by_all_commands_together() -> anyhow::Result<()> {
    let scene = Scene::start()?;
    let rail = |line: &str| printed(scene.command(line)?.output()?);
    let card = log_in(&scene, "ann")?;
    let file = card["file"].as_str().context("expected a file")?;
    let spoil = || {
        let mut saved: Value = serde_json::from_slice(&fs::read(file)?)?;
        saved["tokens"]["id_token"] = scene.mint(&json!({ "alg": "RS256" }), &json!({ "aud": "wiki" }))?.into();
        anyhow::Ok(fs::write(file, saved.to_string())?)
    };
    let requests = || anyhow::Ok(scene.control("requests", &json!("/token"))?.parse::<u32>()?);
    let before = requests()?;
    spoil()?;
    std::thread::scope(|scope| {
        let commands: Vec<_> = (0..4).map(|_| scope.spawn(|| rail("queue ls"))).collect();
        commands.into_iter().try_for_each(|command| command.join().expect("no panic").map(drop))
    })?;
    is_refused(rail("queue create orders"), "configure");
    ensure!(requests()? == before + 1, "expected one renewal, and none for a missing permission");

    // A command that gives up still saves what its refresh token was spent on.
    spoil()?;
    scene.control("hold", &json!({}))?;
    let mut hasty = Running(scene.command("queue ls --timeout 4s")?.spawn()?);
    poll(DEADLINE, || Ok((requests()? > before + 1).then_some(())))?;
    pass(Duration::from_secs(5));
    scene.control("release", &json!({}))?;
    poll(DEADLINE, || Ok(hasty.0.try_wait()?))?;
    rail("queue ls")?;
    ensure!(requests()? == before + 2, "expected the renewal to be saved");
    Ok(())
}

#[test]
#[ignore = "needs Node.js"]
fn a_token_of_another_client_neither_renews_nor_begins_a_sign_in() -> anyhow::Result<()> {
    // Each token is due for renewal as soon as it is issued.
    let scene = Scene::start_with(1, "http://127.0.0.1/unused", 10)?;
    let rail = |line: &str| printed(scene.command(line)?.output()?);
    scene.control("azp", &json!("ticketrail-cli"))?;
    log_in(&scene, "ann")?;
    scene.control("azp", &json!("crm"))?;
    is_refused(rail("queue ls"), "names another client");
    rail("logout")?;
    is_refused(log_in(&scene, "ann").map(|card| card.to_string()), "names another client");
    is_refused(rail("queue ls"), "there is none");
    Ok(())
}

#[test]
#[ignore = "needs Node.js"]
fn a_handlers_command_tries_the_saved_token_first() -> anyhow::Result<()> {
    let scene = Scene::start()?;
    let card = log_in(&scene, "ann")?;
    let file = card["file"].as_str().context("expected a file")?;
    let valid = scene.token(3_600)?;
    scene.rail(&valid, "msg send orders espresso")?;
    let receive = json!({ "queue": "orders", "lease": "600s" });
    crate::lapses::call(&scene, &valid, "QueueService/Receive", &receive, 200)?;
    let mut saved: Value = serde_json::from_slice(&fs::read(file)?)?;
    saved["tokens"]["id_token"] = scene.token(-60)?.into();
    scene.control("down", &json!({}))?;
    fs::write(file, saved.to_string())?;
    let mut command = scene.command("msg send orders --lines")?;
    command.env("RAIL_MESSAGE_ID", "m").stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut sender = command.spawn()?;
    // Any other command would begin a renewal after a second.
    for _ in 0..3 {
        sender.stdin.as_mut().context("expected a pipe")?.write_all(b"mocha\n")?;
        pass(Duration::from_secs(1));
    }
    let output = sender.wait_with_output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && !said.contains("cannot be renewed"), "{said}");
    Ok(())
}

#[test]
#[ignore = "needs Node.js"]
fn a_running_command_renews_long_before_the_expiry() -> anyhow::Result<()> {
    let scene = Scene::start()?;
    let card = log_in(&scene, "ann")?;
    let file = card["file"].as_str().context("expected a file")?;
    let mut saved: Value = serde_json::from_slice(&fs::read(file)?)?;
    saved["tokens"]["id_token"] = scene.mint(&json!({ "alg": "RS256" }), &json!({ "iat": 1, "seconds": 120 }))?.into();
    fs::write(file, saved.to_string())?;
    let (witness, before) = (scene.token(100)?, scene.control("requests", &json!("/token"))?);
    let _worker = Running(scene.command("work orders --exec true")?.spawn()?);
    poll(DEADLINE, || {
        scene.rail(&witness, "msg send orders espresso")?;
        Ok((scene.control("requests", &json!("/token"))? != before).then_some(()))
    })?;
    Ok(())
}
