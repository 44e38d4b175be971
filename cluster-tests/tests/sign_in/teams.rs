//! Two teams and an on-call engineer in the console of three nodes.

use std::fs;
use std::time::Duration;

use serde_json::json;
use ticketrail_browser::Browser;
use ticketrail_client::saga::{Definition, Step};
use ticketrail_client::{Client, DependencySettings, EventFilter, OnFull};
use ticketrail_demo::ports;
use ticketrail_poll::{DEADLINE, poll};

use crate::console::{click, nginx, shows};
use crate::scene::{FIXED, Scene, sign_in_as};

/// The kitchen has a namespace. The post shares `default` with others.
const TEAMS: &str = r#"
[identities.kitchen]
claims = [{ issuer = "company", groups = "kitchen" }]
allow = [{ verbs = ["view", "read", "operate"], namespace = "kitchen" }]

[identities.post]
claims = [{ issuer = "company", groups = "post" }]
allow = [{ verbs = ["view", "read", "operate"], names = "mail-*" }]
"#;

/// Pages, each with a text that it shows to a team. `@` stands for the beginning of the team's names.
const PAGES: [(&str, &str); 14] = [
    ("/", "1 dead letter in @jobs.dlq"),
    ("/", "1 saga is stuck"),
    ("/queues", "@jobs"),
    ("/dead-letters", "@jobs.dlq"),
    ("/sagas", "@saga"),
    ("/sagas/stuck", "@saga"),
    ("/schedules", "@nightly"),
    ("/topics", "@events"),
    ("/dependencies", "@gateway"),
    ("/singletons", "Singletons"),
    ("/cluster", "The responding node"),
    ("/audit?all=1&operators=1", "@gateway"),
    ("/search?q=jobs", "@jobs.dlq"),
    ("/search?q=o-1", "@saga"),
];

/// Adds the teams to the access file, and waits until each node has read it.
fn admit_teams(scene: &Scene) -> anyhow::Result<()> {
    scene.replace("access.toml", &(fs::read_to_string(scene.path("access.toml"))? + TEAMS))?;
    let token = scene.mint(&json!({ "alg": "RS256" }), &json!({ "groups": ["post"] }))?;
    for address in scene.cluster.addresses() {
        let mut list = scene.command("queue ls")?;
        list.env("TICKETRAIL_ADDR", address).env("TICKETRAIL_TOKEN", &token);
        poll(DEADLINE, || Ok(list.output()?.status.success().then_some(())))?;
    }
    Ok(())
}

/// Things of each kind whose names begin with `prefix`, among them a dead letter and a stuck saga.
async fn fill(client: &Client, prefix: &str) -> anyhow::Result<()> {
    let (admin, name) = (client.admin(), |end: &str| format!("{prefix}{end}"));
    let saga = Definition::new(name("saga")).deadline(Duration::from_secs(900)).step(Step::instant("confirm").pivot());
    admin.put_saga_definition(saga.step(Step::queue("finish", name("steps")))).await?;
    client.saga(name("saga")).start("o-1", "soup").await?;
    client.queue(name("jobs")).send("soup").await?;
    for queue in ["jobs", "steps"] {
        client.queue(name(queue)).receive().wait(DEADLINE).await?.deliveries.remove(0).reject("BROKEN", "").await?;
    }
    admin.subscribe(&name("events"), &name("jobs"), EventFilter::default(), OnFull::Grow).await?;
    client.schedule(name("nightly")).put("0 2 29 2 *").enqueue(name("jobs"), "soup").await?;
    client.dependency(name("gateway")).put(DependencySettings::default()).await?;
    Ok(())
}

fn signed_in(url: &str, login: &str) -> Browser {
    let mut browser = Browser::start();
    browser.open(&format!("{url}/"));
    click(&mut browser, "Sign in with company");
    sign_in_as(&mut browser, login);
    shows(&mut browser, &format!("company:{login}@shop.example"));
    browser
}

/// Opens a page, waits for `text` on it, and returns its HTML.
fn visit(browser: &mut Browser, url: &str, text: &str) -> String {
    browser.value("window.isLeft = true");
    browser.open(url);
    browser.until("window.isLeft === undefined");
    shows(browser, text);
    browser.value("document.documentElement.outerHTML").as_str().unwrap_or_default().to_owned()
}

fn sees_only_its_own(browser: &mut Browser, url: &str, prefix: &str, foreign: &[&str]) {
    for (page, text) in PAGES {
        let html = visit(browser, &format!("{url}{page}"), &text.replace('@', prefix));
        for text in foreign.iter().chain(&["That did not work", "could not be read"]) {
            assert!(!html.contains(text), "expected no {text:?} on {page} of {prefix}: {html}");
        }
        assert_eq!(browser.value("document.querySelector('#dead').textContent"), "1", "{page} of {prefix}");
    }
}

#[test]
#[ignore = "needs Node.js"]
fn each_team_sees_its_own_console_and_the_engineer_on_call_sees_all_trouble() -> anyhow::Result<()> {
    let port = ports::free()?;
    let url = format!("http://127.0.0.1:{port}/ticketrail");
    let scene = Scene::start_with(3, &url, 3_600)?;
    let _nginx = nginx(&scene, port)?;
    admit_teams(&scene)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let client =
        runtime.block_on(async { Client::builder().addresses(scene.cluster.addresses()).token(FIXED).connect() })?;

    let mut kim = signed_in(&url, "kim");
    assert_eq!(kim.value("location.href"), format!("{url}/?namespace=kitchen"), "although it is empty");
    let mut ann = signed_in(&url, "ann");
    shows(&mut ann, "Nothing needs attention");
    runtime.block_on(fill(&client.in_namespace("kitchen"), "oven-"))?;
    for text in ["In the namespace kitchen", "1 saga is stuck", "1 dead letter in oven-jobs.dlq"] {
        shows(&mut ann, text);
    }
    let mut pat = signed_in(&url, "pat");
    shows(&mut pat, "Nothing needs attention");

    runtime.block_on(fill(&client, "ledger-"))?;
    runtime.block_on(fill(&client, "mail-"))?;
    // Each node has its own reading for a person, and the proxy takes the nodes in turn.
    for node in &scene.cluster.nodes {
        let direct = format!("http://{}/ticketrail/dead-letters", node.http_address());
        visit(&mut kim, &direct, "oven-jobs.dlq");
        visit(&mut pat, &direct, "mail-jobs.dlq");
    }
    sees_only_its_own(&mut kim, &url, "oven-", &["mail-", "ledger-", "namespace=default"]);
    sees_only_its_own(&mut pat, &url, "mail-", &["oven-", "ledger-", "kitchen"]);
    for page in ["/", "/queues", "/dead-letters"] {
        assert!(!visit(&mut pat, &format!("{url}{page}?namespace=kitchen"), "That did not work").contains("oven-"));
    }
    visit(&mut kim, &format!("{url}/queue?name=oven-jobs"), "That did not work");
    visit(&mut pat, &format!("{url}/do/purge-queue?name=mail-jobs"), "Sagas that you may not view");
    shows(&mut ann, "2 sagas are stuck");

    // A queue that the team may not view is not missing.
    runtime.block_on(async {
        client.schedule("mail-report").put("0 2 29 2 *").enqueue("ledger-jobs", "soup").await?;
        client.schedule("mail-lost").put("0 2 29 2 *").enqueue("mail-gone", "soup").await?;
        client.queue("mail-gone").send("soup").await?;
        client.admin().delete_queue("mail-gone").await
    })?;
    let overview = visit(&mut pat, &format!("{url}/"), "its queue mail-gone does not exist");
    assert!(!overview.contains("mail-report"), "{overview}");

    click(&mut ann, "See its overview");
    shows(&mut ann, "oven-saga o-1");
    shows(&mut ann, "In the namespace default");
    Ok(())
}
