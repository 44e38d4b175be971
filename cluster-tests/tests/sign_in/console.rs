//! The console behind nginx, as the manual sets it up.

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use ticketrail_browser::Browser;
use ticketrail_client::Client;
use ticketrail_client::saga::{Definition, Step};
use ticketrail_demo::ports;
use ticketrail_poll::{DEADLINE, poll};

use crate::scene::{FIXED, Running, Scene, sign_in_as};

const PAGE: &str = include_str!("../../../docs/how-to/sign-in.md");

/// Starts nginx with the manual's `location`, in front of all nodes in turn.
pub(crate) fn nginx(scene: &Scene, port: u16) -> anyhow::Result<Running> {
    let block = PAGE.split("```nginx\n").nth(1).and_then(|rest| rest.split("```").next());
    let location = block.and_then(|block| Some(&block[block.find("location ")?..])).context("expected a location")?;
    let servers: String = scene.cluster.nodes.iter().map(|node| format!("server {};", node.http_address())).collect();
    let folders: String =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|it| format!("{it}_temp_path .;")).concat();
    let settings = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}}
         http {{ access_log off; {folders} upstream ticketrail {{ {servers} }} server {{ listen 127.0.0.1:{port}; {location} }}"
    );
    fs::create_dir(scene.path("nginx"))?;
    fs::write(scene.path("nginx/nginx.conf"), settings)?;
    let mut command = Command::new("nginx");
    command.arg("-p").arg(scene.path("nginx")).args(["-c", "nginx.conf", "-e", "stderr"]).stdin(Stdio::null());
    let mut nginx = Running(command.spawn().context("expected `nginx`: install the package nginx-light")?);
    poll(DEADLINE, || {
        ensure!(nginx.0.try_wait()?.is_none(), "expected nginx to run, but it has ended");
        Ok(std::net::TcpStream::connect(("127.0.0.1", port)).ok())
    })?;
    Ok(nginx)
}

/// Leaves 24 orders stuck for one cause, and one for another.
async fn strand_orders(client: &Client) -> anyhow::Result<()> {
    let order = Definition::new("order").deadline(Duration::from_secs(900)).step(Step::instant("confirm").pivot());
    client.admin().put_saga_definition(order.step(Step::queue("ship", "parcels"))).await?;
    for number in 0..25 {
        client.saga("order").start(format!("o-{number}"), "soup").await?;
        let delivery = client.queue("parcels").receive().wait(DEADLINE).await?.deliveries.remove(0);
        delivery.reject(if number < 24 { "COURIER_DOWN" } else { "NO_ADDRESS" }, "").await?;
    }
    Ok(())
}

pub(crate) fn click(browser: &mut Browser, text: &str) {
    let control = format!("[...document.querySelectorAll('a, button')].find(it => it.textContent.trim() === {text:?})");
    browser.until(&format!("document.readyState === 'complete' && {control} !== undefined"));
    browser.value(&format!("{control}.click()"));
}

pub(crate) fn shows(browser: &mut Browser, text: &str) {
    browser.until(&format!("document.readyState === 'complete' && document.body.innerText.includes({text:?})"));
}

#[test]
#[ignore = "needs Node.js and a browser"]
fn a_person_signs_in_retries_24_sagas_and_is_named_in_the_audit_log() -> anyhow::Result<()> {
    let port = ports::free()?;
    let url = format!("http://127.0.0.1:{port}/ticketrail");
    let scene = Scene::start_with(3, &url, 3_600)?;
    let _nginx = nginx(&scene, port)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let client =
        runtime.block_on(async { Client::builder().addresses(scene.cluster.addresses()).token(FIXED).connect() })?;
    runtime.block_on(strand_orders(&client))?;

    let mut browser = Browser::start();
    browser.open(&format!("{url}/sagas?stuck=1"));
    click(&mut browser, "Sign in with company");
    sign_in_as(&mut browser, "ann");
    shows(&mut browser, "company:ann@shop.example");
    assert_eq!(browser.value("location.href"), format!("{url}/sagas?stuck=1"));
    assert_eq!(browser.value("document.cookie"), "", "no script can read the token");
    browser.complaints();
    click(&mut browser, "Group them by cause");
    click(&mut browser, "Retry");
    shows(&mut browser, "24 stuck steps of order, at ship: COURIER_DOWN");
    browser.tab_to("Reason");
    browser.keys("the courier is back");
    browser.press("Enter");
    shows(&mut browser, "Done for 24 of 24 steps");
    assert_eq!(browser.complaints(), Vec::<String>::new());
    let stuck = runtime.block_on(async { client.sagas().stuck().await })?.sagas;
    assert_eq!(stuck.iter().map(|saga| saga.key.id.as_str()).collect::<Vec<_>>(), ["o-24"]);
    let audit = scene.rail(FIXED, "audit ls -o jsonl")?;
    let named =
        audit.lines().filter(|line| line.contains("company:ann@shop.example") && line.contains("the courier is back"));
    assert_eq!(named.count(), 24, "{audit}");

    scene.control("down", &json!({}))?;
    click(&mut browser, "Audit log");
    shows(&mut browser, "the courier is back");
    // This page has no stream, so only the other tab can tell it of the sign-out.
    browser.open(&format!("{url}/sagas/stuck"));
    shows(&mut browser, "NO_ADDRESS");
    browser.in_another_tab(|tab| {
        tab.open(&format!("{url}/queues"));
        click(tab, "Sign out");
        shows(tab, "Signed out");
    });
    click(&mut browser, "Sign in with company");
    shows(&mut browser, "503 Service Unavailable");
    // A fixed token needs no provider.
    let (mut curl, with_token) = (Command::new("curl"), format!("{url}/sign-in-with-token?next=/audit"));
    let page = curl
        .args(["--silent", "--noproxy", "*", "--user", &format!("x:{FIXED}"), "--location", &with_token])
        .output()?;
    ensure!(String::from_utf8(page.stdout)?.contains("the courier is back"));
    Ok(())
}

#[test]
#[ignore = "needs Node.js and a browser"]
fn an_open_page_outlives_its_token_and_a_stranger_gets_no_session() -> anyhow::Result<()> {
    let port = ports::free()?;
    let url = format!("http://127.0.0.1:{port}/ticketrail");
    let scene = Scene::start_with(1, &url, 8)?;
    let _nginx = nginx(&scene, port)?;
    let sign_in = |login: &str| {
        let mut browser = Browser::start();
        browser.open(&format!("{url}/queues"));
        click(&mut browser, "Sign in with company");
        sign_in_as(&mut browser, login);
        browser
    };
    let mut stranger = sign_in("bob");
    for text in ["has none of them", "knows you as bob@shop.example", "groups", "sign out of the provider"] {
        shows(&mut stranger, text);
    }
    stranger.open(&format!("{url}/sign-in/callback?code=stolen&state=forged"));
    shows(&mut stranger, "it has no cookie of one");
    drop(stranger);

    let mut browser = sign_in("ann");
    shows(&mut browser, "Live.");
    browser.value("window.isFirstLoad = true");
    let as_old = scene.token(9)?;
    poll(DEADLINE, || Ok(scene.rail(&as_old, "queue ls").is_err().then_some(())))?;
    scene.rail(FIXED, "msg send came-later espresso")?;
    shows(&mut browser, "came-later");
    scene.control("down", &json!({}))?;
    shows(&mut browser, "No connection to the identity provider");
    scene.control("up", &json!({}))?;
    shows(&mut browser, "Live.");
    assert_eq!(browser.value("window.isFirstLoad"), true);
    scene.control("down", &json!({}))?;
    shows(&mut browser, "No connection");
    browser.open(&format!("{url}/queues"));
    shows(&mut browser, "cannot renew your sign-in now");
    scene.control("up", &json!({}))?;
    shows(&mut browser, "Live.");
    scene.control("dismiss", &json!("ann"))?;
    shows(&mut browser, "You are not signed in");
    Ok(())
}

#[test]
#[ignore = "needs Node.js and a browser"]
fn a_token_of_another_client_neither_renews_nor_begins_a_session() -> anyhow::Result<()> {
    let port = ports::free()?;
    let url = format!("http://127.0.0.1:{port}/ticketrail");
    // Each token is due for renewal as soon as it is issued.
    let scene = Scene::start_with(1, &url, 8)?;
    let _nginx = nginx(&scene, port)?;
    let sign_in = || {
        let mut browser = Browser::start();
        browser.open(&format!("{url}/queues"));
        click(&mut browser, "Sign in with company");
        sign_in_as(&mut browser, "ann");
        browser
    };
    scene.control("azp", &json!("ticketrail-console"))?;
    let mut browser = sign_in();
    shows(&mut browser, "Live.");
    scene.control("azp", &json!("crm"))?;
    shows(&mut browser, "names another client");
    drop(browser);

    let mut browser = sign_in();
    for text in ["names another client", "knows you as ann@shop.example"] {
        shows(&mut browser, text);
    }
    Ok(())
}
