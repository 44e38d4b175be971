//! Sessions of the console, with requests that go to chosen nodes, and are dropped or repeated.

use std::fs;
use std::process::{Command, Stdio};

use anyhow::Context as _;
use nix::sys::signal::Signal;
use serde_json::json;
use ticketrail_cluster_tests::faults;
use ticketrail_poll::{DEADLINE, poll};

use crate::scene::{Running, Scene, printed};

/// Each request for this name is sent to one of the nodes.
const HOST: &str = "console.localhost";
const URL: &str = "http://console.localhost";
/// Only a page for a person who is signed in has this.
const NAME: &str = "company:ann@shop.example";

/// A request with the saved cookies. It saves none, so they serve as a copy.
fn curl(scene: &Scene, node: usize, to: &str) -> Command {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--show-error", "--include", "--no-buffer", "--noproxy", "*", "--cookie"])
        .arg(scene.path("jar"));
    curl.arg("--connect-to").arg(format!("{HOST}:80:{}", scene.cluster.nodes[node].http_address()));
    curl.arg(if to.starts_with('/') { format!("{URL}{to}") } else { to.to_owned() });
    curl
}

fn get(scene: &Scene, node: usize, to: &str, args: &[&str]) -> anyhow::Result<String> {
    printed(curl(scene, node, to).args(args).output()?)
}

/// Saves the cookies of a response, and returns where it leads.
fn follow(scene: &Scene, to: &str, args: &[&str]) -> anyhow::Result<String> {
    let mut curl = curl(scene, 0, to);
    curl.args(["--output", "/dev/null", "--write-out", "%{redirect_url}", "--cookie-jar"]).arg(scene.path("jar"));
    printed(curl.args(args).output()?)
}

/// Signs in at the provider with a new browser, and returns the address of the callback.
fn begin(scene: &Scene) -> anyhow::Result<String> {
    fs::write(scene.path("jar"), "")?;
    let form = follow(scene, &follow(scene, "/sign-in/start?issuer=company&next=/queues", &[])?, &[])?;
    follow(scene, &follow(scene, &form, &["--data", "login=ann"])?, &[])
}

fn sign_in(scene: &Scene) -> anyhow::Result<()> {
    assert_eq!(follow(scene, &begin(scene)?, &[])?, format!("{URL}/queues"));
    Ok(())
}

fn until_shown(scene: &Scene, node: usize, text: &str) -> anyhow::Result<()> {
    poll(DEADLINE, || Ok(get(scene, node, "/queues", &[])?.contains(text).then_some(())))
}

/// How many requests the provider has had at a path.
fn requests(scene: &Scene, path: &str) -> anyhow::Result<u32> {
    Ok(scene.control("requests", &json!(path))?.parse()?)
}

/// The lengths of the console's cookies.
fn cookie_sizes(scene: &Scene) -> anyhow::Result<Vec<usize>> {
    let jar = fs::read_to_string(scene.path("jar"))?;
    let ours = jar.lines().filter(|line| line.contains("\tticketrail-session"));
    Ok(ours.filter_map(|line| Some(line.rsplit_once('\t')?.1.len())).collect())
}

#[test]
#[ignore = "needs Node.js"]
fn a_session_is_opened_renewed_and_ended_once_for_all_nodes() -> anyhow::Result<()> {
    let scene = Scene::start_with(3, URL, 3_600)?;
    let callback = begin(&scene)?;
    for node in [1, 1, 2] {
        assert!(get(&scene, node, &callback, &[])?.contains("set-cookie: ticketrail-session="));
    }
    assert_eq!(follow(&scene, &callback, &[])?, format!("{URL}/queues"));
    assert!(follow(&scene, &callback, &[])?.starts_with(URL));
    assert_eq!((cookie_sizes(&scene)?, requests(&scene, "/token")?), (vec![43], 1));

    // All nodes learn that the key of the session's token is withdrawn.
    scene.control("rotate", &json!({}))?;
    let token = scene.token(3_600)?;
    for address in scene.cluster.addresses() {
        poll(DEADLINE, || Ok(scene.rail(&token, &format!("queue ls --address {address}")).ok()))?;
    }
    scene.control("hold", &json!({}))?;
    let click = |node| Ok(Running(curl(&scene, node, "/queues").stdout(Stdio::null()).spawn()?));
    let clicks = [0, 1, 2, 0].into_iter().map(click).collect::<anyhow::Result<Vec<_>>>()?;
    poll(DEADLINE, || Ok((requests(&scene, "/token")? > 1).then_some(())))?;
    drop(clicks);
    scene.control("release", &json!({}))?;
    (0..3).try_for_each(|node| until_shown(&scene, node, NAME))?;
    assert_eq!(requests(&scene, "/token")?, 2);

    let (mut live, events) = (curl(&scene, 1, "/queues"), scene.path("events"));
    let mut live =
        Running(live.args(["--header", "accept: text/event-stream"]).stdout(fs::File::create(&events)?).spawn()?);
    poll(DEADLINE, || Ok(fs::read_to_string(&events)?.contains("data:").then_some(())))?;
    let sign_out = |node| get(&scene, node, "/sign-out", &["--data", "", "--header", "sec-fetch-site: same-origin"]);
    assert!(sign_out(0)?.contains("id_token_hint="));
    poll(DEADLINE, || Ok(live.0.try_wait()?))?;
    (0..3).try_for_each(|node| until_shown(&scene, node, "this one has ended"))?;
    let again = sign_out(2)?;
    assert!(again.contains("sign out of the provider") && !again.contains("id_token_hint"), "{again}");
    assert_eq!(requests(&scene, "/token/revocation")?, 1);
    Ok(())
}

#[test]
#[ignore = "needs Node.js"]
fn cookies_with_an_expired_token_move_into_one_record() -> anyhow::Result<()> {
    let scene = Scene::start_with(1, URL, 3_600)?;
    fs::write(scene.path("jar"), "")?;
    let token = scene.token(-3_600)?;
    let moves = |token: &str, refresh_token: &str| {
        let cookie = format!("cookie: ticketrail-session-0=company~{token}~{refresh_token}");
        let page = get(&scene, 0, "/queues", &["--header", &cookie])?;
        assert!(!page.contains(NAME), "{page}");
        anyhow::Ok(page.contains("set-cookie: ticketrail-session="))
    };
    poll(DEADLINE, || Ok(moves(&token, "b25l")?.then_some(())))?;
    assert!(!moves(&token, "dHdv")?, "the token has a record already");
    assert!(!moves(&format!("{token}AAAA"), "b25l")?, "the signature is wrong");
    let stranger = scene.mint(&json!({ "alg": "RS256" }), &json!({ "seconds": -3_600, "groups": ["sales"] }))?;
    assert!(!moves(&stranger, "b25l")?, "the token matches no identity");
    Ok(())
}

#[test]
#[ignore = "needs Node.js"]
fn missing_keys_are_an_outage_and_a_refusal_forces_one_renewal() -> anyhow::Result<()> {
    let scene = Scene::start_with(1, URL, 3_600)?;
    scene.control("fail", &json!("/jwks"))?;
    scene.control("rotate", &json!({}))?;
    sign_in(&scene)?;
    until_shown(&scene, 0, "ticketrail-outage: provider")?;
    scene.control("fail", &json!(null))?;
    until_shown(&scene, 0, NAME)?;
    assert_eq!(requests(&scene, "/token")?, 1);

    let rules = fs::read_to_string(scene.path("access.toml"))?;
    scene.replace("access.toml", &rules.replace("groups = \"", "groups = \"other-"))?;
    (0..3).try_for_each(|_| until_shown(&scene, 0, "You are not signed in"))?;
    assert_eq!(requests(&scene, "/token")?, 2);
    Ok(())
}

#[test]
#[ignore = "needs Node.js"]
fn a_graceful_stop_finishes_a_renewal() -> anyhow::Result<()> {
    // So short a token is renewed by each request.
    let mut scene = Scene::start_with(3, URL, 15)?;
    sign_in(&scene)?;
    scene.control("hold", &json!({}))?;
    let _click = Running(curl(&scene, 1, "/queues").stdout(Stdio::null()).spawn()?);
    poll(DEADLINE, || Ok((requests(&scene, "/token")? > 1).then_some(())))?;
    faults::signal(scene.cluster.nodes[1].server.child()?, Signal::SIGTERM)?;
    poll(DEADLINE, || Ok((!scene.cluster.nodes[1].readiness().0).then_some(())))?;
    scene.control("release", &json!({}))?;
    scene.cluster.nodes[1].server.wait()?;
    poll(DEADLINE, || {
        Ok((get(&scene, 0, "/queues", &[])?.contains(NAME) && requests(&scene, "/token")? > 2).then_some(()))
    })
}

#[test]
#[ignore = "needs Node.js"]
fn without_a_quorum_a_session_goes_on_and_a_new_one_has_a_small_cookie() -> anyhow::Result<()> {
    let mut scene = Scene::start_with(3, URL, 3_600)?;
    sign_in(&scene)?;
    until_shown(&scene, 0, NAME)?;
    (1..3).try_for_each(|node| scene.cluster.nodes[node].server.kill_9())?;
    until_shown(&scene, 0, NAME)?;
    sign_in(&scene)?;
    assert_eq!(cookie_sizes(&scene)?, [43]);
    until_shown(&scene, 0, NAME)?;

    scene.cluster.restart(1)?;
    until_shown(&scene, 1, NAME).context("the tokens move into a record")?;
    get(&scene, 1, "/sign-out", &["--data", "", "--header", "sec-fetch-site: same-origin"])?;
    until_shown(&scene, 0, "this one has ended")
}

#[test]
#[ignore = "needs Node.js"]
fn without_a_quorum_the_cookie_carries_small_tokens_until_they_have_a_record() -> anyhow::Result<()> {
    let mut scene = Scene::start_with(3, URL, 3_600)?;
    scene.control("few-groups", &json!({}))?;
    sign_in(&scene)?;
    assert_eq!(cookie_sizes(&scene)?, [43]);
    (1..3).try_for_each(|node| scene.cluster.nodes[node].server.kill_9())?;
    sign_in(&scene)?;
    let sizes = cookie_sizes(&scene)?;
    assert!(matches!(sizes.as_slice(), [44..=3_000]), "{sizes:?}");
    until_shown(&scene, 0, NAME)?;

    // The session does not need the node that has opened it.
    scene.cluster.nodes[0].server.kill_9()?;
    scene.cluster.spawn(1)?;
    scene.cluster.restart(2)?;
    let has_moved = |page: &String| page.contains(NAME) && page.contains("set-cookie: ticketrail-session=");
    poll(DEADLINE, || Ok(get(&scene, 1, "/queues", &[]).ok().filter(has_moved)))?;
    // The saved cookie still has the tokens, as a copy would.
    get(&scene, 1, "/sign-out", &["--data", "", "--header", "sec-fetch-site: same-origin"])?;
    until_shown(&scene, 2, "this one has ended")
}

#[test]
#[ignore = "needs Node.js"]
fn a_starting_node_leaves_a_sign_in_to_the_others() -> anyhow::Result<()> {
    let mut scene = Scene::start_with(3, URL, 3_600)?;
    let callback = begin(&scene)?;
    (0..3).try_for_each(|node| scene.cluster.nodes[node].server.kill_9())?;
    // With an empty disk, it waits for its peers.
    scene.cluster.nodes[2].wipe()?;
    scene.cluster.spawn(2)?;
    let page = poll(DEADLINE, || Ok(get(&scene, 2, &callback, &[]).ok()))?;
    assert!(page.contains("ticketrail-outage: cluster") && !page.contains("set-cookie"), "{page}");
    assert_eq!(requests(&scene, "/token")?, 0);
    Ok(())
}

#[test]
#[ignore = "needs Node.js"]
fn the_end_of_an_unknown_session_is_not_confirmed() -> anyhow::Result<()> {
    let scene = Scene::start_with(1, URL, 3_600)?;
    fs::write(scene.path("jar"), "")?;
    let cookie = format!("cookie: ticketrail-session={}", "A".repeat(43));
    let args = ["--data", "", "--header", "sec-fetch-site: same-origin", "--header", &cookie];
    let page = get(&scene, 0, "/sign-out", &args)?;
    assert!(page.contains("has not confirmed the end"), "{page}");
    Ok(())
}

#[test]
#[ignore = "needs Node.js"]
fn a_session_outlasts_an_error_of_the_token_endpoint() -> anyhow::Result<()> {
    let scene = Scene::start_with(1, URL, 10)?;
    sign_in(&scene)?;
    scene.control("fail", &json!("/token"))?;
    until_shown(&scene, 0, "ticketrail-outage: provider")?;
    scene.control("fail", &json!(null))?;
    until_shown(&scene, 0, NAME)
}
