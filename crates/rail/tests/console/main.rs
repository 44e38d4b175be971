//! The console before a real node, as HTTP requests and in a browser.

mod charts;
mod choice;
mod commands;
mod keys;
mod migrate;
mod namespaces;
mod sagas;
mod search;
mod site;
mod stuck;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use futures::StreamExt as _;
use ticketrail_browser::Browser;
use ticketrail_client::saga::{Definition, Step};
use ticketrail_client::{Client, DependencySettings, EventFilter, NewMessage, OnFull, QueueConfig, Settlement};
use ticketrail_poll::until_async;

use crate::site::Site;

/// Text that would run as a script if any page forgot to escape it.
const HOSTILE: &str = "<img src=x onerror=alert(1)>\"'&";

/// One of everything that pages show.
async fn fill(client: &Client) {
    let admin = client.admin();
    let orders = client.queue("eu/orders");
    orders.send("one table for two").tag("note", HOSTILE).await.expect("sent");
    client.queue("payments").send(HOSTILE).message_type(HOSTILE).group("a/b&c=d").await.expect("sent");
    let received = client.queue("payments").receive().await.expect("received");
    let rejected = received.deliveries.iter().map(|delivery| Settlement::reject(delivery, "GATEWAY&503", HOSTILE));
    assert_eq!(client.settle(rejected).await.expect("settled").refused(), 0);
    admin.create_queue("labels", QueueConfig::default().key_by("header:seller")).await.expect("created");
    client.queue("labels").send("a label").header("seller", HOSTILE).await.expect("sent");
    admin.pause_key("labels", "-<b>").await.expect("paused");
    let order = Definition::new("order")
        .deadline(Duration::from_secs(900))
        .step(Step::queue("reserve", "stock").undo("stock.release"))
        .step(Step::signal("accept"))
        .step(Step::instant("confirm").pivot());
    admin.put_saga_definition(order).await.expect("stored");
    client.saga("order").start("o 7001/<b>", &HOSTILE).search_key("shopper&9").await.expect("started");
    admin.subscribe("order-events", "audit", EventFilter::default(), OnFull::Grow).await.expect("subscribed");
    client.schedule("nightly").put("0 2 * * *").enqueue("reports", HOSTILE).await.expect("stored");
    client.dependency("gateway").put(DependencySettings::default()).await.expect("stored");
    client.dependency("gateway").open(HOSTILE, "kim").await.expect("open");
}

#[tokio::test]
async fn every_link_leads_to_a_page_and_nothing_of_a_user_becomes_markup() {
    let site = Site::open().await;
    fill(&site.client).await;
    // The console lists the queues once a second.
    until_async("all is listed", async || site.get("/dead-letters").await.1.contains("payments.dlq")).await;
    let seen = pages(&site, usize::MAX).await;
    for (url, text) in &seen {
        assert!(!text.contains("<img") && !text.contains("<b>"), "{url}:\n{text}");
    }
    for page in [
        "/queue?name=eu/orders",
        "/dead-letters/redrive?queue=payments.dlq&code=GATEWAY%26503",
        "/saga?definition=order&id=o%207001/%3Cb%3E",
    ] {
        assert!(seen.contains_key(page), "{page} is not among {:#?}", seen.keys());
    }
    commands_are_understood(&site, seen.values());
}

/// The pages to which links lead, by their addresses; of each kind at most so many.
async fn pages(site: &Site, most: usize) -> BTreeMap<String, String> {
    let (mut seen, mut kinds) = (BTreeMap::new(), BTreeMap::<String, usize>::new());
    let mut next = vec!["/".to_owned(), "/search?q=shopper%269".to_owned()];
    while let Some(url) = next.pop() {
        let kind = kinds.entry(url.split('?').next().unwrap_or_default().to_owned()).or_default();
        if seen.contains_key(&url) || *kind == most {
            continue;
        }
        *kind += 1;
        let (status, text) = site.get(&url).await;
        assert!(status.is_success() || status.is_redirection(), "{url}: {status}\n{text}");
        let links = text.split("href=\"").skip(1).filter_map(|rest| rest.split('"').next());
        next.extend(
            links
                // A download is no page, and has the body as it is.
                .filter(|link| {
                    link.starts_with('/') && !link.starts_with("/message/body") && !link.starts_with("/assets")
                })
                .map(|link| plain(link).split('#').next().unwrap_or_default().to_owned()),
        );
        seen.insert(url, text);
    }
    seen
}

/// What a text of HTML says.
fn plain(html: &str) -> String {
    html.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&amp;", "&")
}

/// Each command that a page shows is one that `rail` knows. Most of them change something, or ask first; any answer will do.
fn commands_are_understood<'a>(site: &Site, pages: impl Iterator<Item = &'a String>) {
    let shown = pages.flat_map(|text| text.split("Equivalent command</span>").skip(1));
    let shown = shown.filter_map(|rest| rest.split_once('>')?.1.split("</code>").next());
    let commands: BTreeSet<String> = shown.map(plain).collect();
    assert!(commands.len() > 20, "{commands:#?}");
    for command in commands {
        let answer = site.rail(&command);
        assert!(!answer.contains("Usage: "), "{command}\n{answer}");
    }
}

#[tokio::test]
async fn a_queue_is_paused_with_a_reason_and_only_from_our_own_page() {
    let site = Site::open().await;
    site.client.queue("orders").send("espresso").await.expect("sent");
    let paused = async || site.client.admin().queue("orders").await.expect("a queue").pause;
    let page = "/do/pause-queue?name=orders";
    for other in ["http://evil.example", "null"] {
        let (status, text) = site.post(page, "reason=x", other).await;
        assert_eq!(status, StatusCode::FORBIDDEN, "{text}");
    }
    let (status, text) = site.post(page, "reason=+", site::ORIGIN).await;
    assert_eq!((status, paused().await), (StatusCode::BAD_REQUEST, None));
    assert!(text.contains("expected a reason"), "{text}");

    let (status, _) = site.post(page, "reason=INC-42+%3Cb%3E&author=kim&minutes=60", site::ORIGIN).await;
    assert_eq!(status, StatusCode::SEE_OTHER);
    let pause = paused().await.expect("paused");
    assert_eq!((&*pause.reason, &*pause.author, pause.until.is_some()), ("INC-42 <b>", "kim", true));
    let (_, text) = site.get("/queue?name=orders&done=pause-queue").await;
    assert!(text.contains("The queue is paused.") && text.contains("INC-42 &lt;b&gt;"), "{text}");
}

#[tokio::test]
async fn dead_letters_are_counted_by_cause_and_go_back() {
    let site = Site::open().await;
    fill(&site.client).await;
    let (_, text) = site.get("/dead-letters/redrive?queue=payments.dlq&code=GATEWAY%26503").await;
    assert!(text.contains("<strong>1 message</strong> would be redriven"), "{text}");
    assert!(
        text.contains("rail dlq redrive payments.dlq --code &#39;GATEWAY&amp;503&#39;")
            || text.contains("--code 'GATEWAY&amp;503'"),
        "{text}"
    );
    let form = "queue=payments.dlq&code=GATEWAY%26503&reason=back&last=1";
    let (status, text) = site.post("/dead-letters/redrive", form, site::ORIGIN).await;
    assert_eq!(status, StatusCode::SEE_OTHER, "{text}");
    let ready = async || site.client.admin().queue("payments").await.expect("a queue").stats.ready == 1;
    until_async("the message is back", ready).await;
}

#[tokio::test]
async fn an_order_number_leads_to_its_message_or_to_all_that_has_it() {
    let site = Site::open().await;
    let order = NewMessage::new("espresso").dedup("9001");
    let id = site.client.queue("orders").send(order).await.expect("sent").message_id;
    let definition = Definition::new("order").deadline(Duration::from_secs(900)).step(Step::signal("accept"));
    site.client.admin().put_saga_definition(definition).await.expect("stored");
    // The console lists the queues once a second.
    until_async("the only thing is shown", async || site.get("/search?q=9001").await.0 == StatusCode::SEE_OTHER).await;
    site.client.saga("order").start("9001", "x").await.expect("started");
    let (_, text) = site.get("/search?q=9001").await;
    let saga = "/saga?definition=order&amp;id=9001";
    assert!(text.contains(&format!("/message?id={id}")) && text.contains(saga), "{text}");
    let (_, text) = site.get("/search?q=9002").await;
    assert!(text.contains("Nothing has this id"), "{text}");
}

#[tokio::test]
async fn search_finds_schedules_dependencies_and_topics_by_a_part_of_their_names() {
    let site = Site::open().await;
    fill(&site.client).await;
    let (_, text) = site.get("/search?q=T").await;
    for link in ["/schedule?name=nightly", "/dependency?name=gateway", "/topic?name=order-events"] {
        assert!(text.contains(link), "{link}: {text}");
    }
    assert_eq!(site.get("/search?q=night").await.0, StatusCode::SEE_OTHER);
}

#[tokio::test]
async fn below_a_path_every_link_and_form_stays_below_it() {
    let site = Site::open().await;
    fill(&site.client).await;
    until_async("all is listed", async || site.get("/dead-letters").await.1.contains("payments.dlq")).await;
    // The name of a page is a likely prefix.
    let below = site.router_at("https://ops.example.com/queues");
    for url in pages(&site, 2).await.keys() {
        let (status, text) = site::get(below.clone(), &format!("/queues{url}")).await;
        assert!(status.is_success() || status.is_redirection(), "{url}: {status}");
        for target in ["href=\"/", "src=\"/", "action=\"/"].into_iter().flat_map(|start| text.split(start).skip(1)) {
            assert!(target.starts_with("queues/"), "{url}: {}", target.split('"').next().unwrap_or_default());
        }
    }
    assert!(site::get(below.clone(), "/queues").await.1.contains("<h1>Overview"));
    assert!(site::get(below, "/").await.1.contains("pass the path on unchanged"));
}

#[tokio::test]
#[ignore = "needs a browser"]
async fn an_open_page_says_that_its_node_is_gone_and_recovers() {
    let site = Site::open().await;
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    let looked = tokio::task::spawn_blocking(move || {
        let (mut browser, serving) = (Browser::start(), site.serve_apart(&listener));
        browser.open(&format!("http://{address}/"));
        browser.until("document.getElementById('state').textContent.startsWith('Live')");
        let light = "getComputedStyle(document.querySelector('.dot')).backgroundColor";
        let green = browser.value(light);
        // The port stays open and silent, as that of a frozen node does.
        drop(serving);
        browser.until("document.getElementById('offline').checkVisibility()");
        assert_ne!(browser.value(light), green);
        assert_eq!(
            browser.value("document.getElementById('offline').getBoundingClientRect().bottom <= innerHeight"),
            true
        );
        let _serving = site.serve_apart(&listener);
        browser.until("!document.getElementById('offline').checkVisibility()");
        assert_eq!(browser.value(light), green);
    });
    looked.await.expect("the browser saw it");
}

#[tokio::test]
async fn a_stuck_saga_is_marked_in_its_list_and_the_first_page_says_why() {
    let site = Site::open().await;
    let order = Definition::new("order").deadline(Duration::from_secs(900));
    let order = order.step(Step::queue("hold", "holds").undo("voids")).step(Step::queue("ship", "parcels"));
    site.client.admin().put_saga_definition(order).await.expect("stored");
    site.client.saga("order").start("9001", "x").await.expect("started");
    let next = async |queue| site.client.queue(queue).receive().await.expect("received").deliveries.remove(0);
    next("holds").await.ack().await.expect("done");
    next("parcels").await.reject("NO_COURIER", "").await.expect("failed");
    next("voids").await.reject("CARD_EXPIRED", "").await.expect("stuck");
    let (_, first) = site.get("/").await;
    assert!(first.split_once(". At hold: ").is_some_and(|(_, why)| why.contains("CARD_EXPIRED")), "{first}");
    let (_, list) = site.get("/sagas").await;
    assert!(list.contains("needs attention</span>"), "{list}");
}

#[tokio::test]
async fn who_changed_what_and_why_is_on_a_page() {
    let site = Site::open().await;
    // The cluster keeps an audit log as soon as it knows that all its members can read it.
    until_async("an audit log", async || {
        site.client.queue("probe").send("x").await.expect("sent");
        site.client.admin().delete_queue("probe").await.expect("deleted");
        !site.client.admin().audit_log().await.expect("a page").records.is_empty()
    })
    .await;
    site.client.queue("orders").send("espresso").await.expect("sent");
    let (_, text) = site.get("/do/purge-queue?name=orders").await;
    assert!(text.contains("name=\"reason\"") && text.contains("rail queue purge orders --reason WHY"), "{text}");
    let (status, text) = site.post("/do/purge-queue?name=orders", "reason=%3Cb%3Eall+twice", site::ORIGIN).await;
    assert_eq!(status, StatusCode::SEE_OTHER, "{text}");
    for (asked, is_there) in [("", true), ("action=purge&target=orders&all=1", true), ("who=ann", false)] {
        let (_, text) = site.get(&format!("/audit?{asked}")).await;
        assert_eq!(text.contains("&lt;b&gt;all twice"), is_there, "{asked}:\n{text}");
        assert_eq!(text.contains("purge queue"), is_there, "{asked}:\n{text}");
    }
}

#[tokio::test]
async fn what_the_api_refuses_is_said_in_its_words() {
    let site = Site::open().await;
    let error = site.client.admin().queue("nowhere").await.expect_err("there is none").to_string();
    let (status, text) = site.get("/queue?name=nowhere").await;
    assert_eq!(status, StatusCode::NOT_FOUND);
    assert!(text.replace("&quot;", "\"").contains(&error), "{error}\n{text}");
}

#[tokio::test]
async fn without_a_node_the_page_says_so() {
    // A port that was free a moment ago.
    let port = std::net::TcpListener::bind("127.0.0.1:0").and_then(|l| l.local_addr()).expect("a port").port();
    let router = site::router(&format!("127.0.0.1:{port}"));
    let (status, text) = site::get(router, "/queues").await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    assert!(text.contains("The cluster is not responding") && text.contains("nothing happened"), "{text}");
}

#[tokio::test]
async fn it_stands_beside_the_other_pages_of_a_server() {
    let other = Router::new().route("/livez", get("live")).fallback((StatusCode::NOT_FOUND, "none of ours"));
    let both = other.merge(site::router("127.0.0.1:1"));
    assert_eq!(site::get(both.clone(), "/livez").await, (StatusCode::OK, "live".to_owned()));
    assert_eq!(site::get(both.clone(), "/elsewhere").await, (StatusCode::NOT_FOUND, "none of ours".to_owned()));
    assert!(site::get(both, "/assets/console.css").await.0.is_success());
}

#[tokio::test]
#[ignore = "needs a browser"]
async fn in_a_browser_numbers_are_live_and_the_keyboard_finds_an_order() {
    let site = Site::open().await;
    fill(&site.client).await;
    let address = site.serve().await;
    let client = site.client.clone();
    let runtime = tokio::runtime::Handle::current();
    let looked = tokio::task::spawn_blocking(move || {
        let mut browser = Browser::start();
        browser.open(&format!("http://{address}/"));
        browser.until("document.getElementById('state').textContent.startsWith('Live')");
        runtime.block_on(async { client.queue("came-later").send("x").await.expect("sent") });
        browser.until("document.getElementById('live').textContent.includes('came-later')");
        let twins =
            "{ const old = document.createElement('div'); old.innerHTML = '<p data-key=k>a</p><p data-key=k>b</p>';
            merge(old, old.cloneNode(true)); old.textContent }";
        assert_eq!(browser.value(twins), "ab", "rows with the same key survive an update");
        browser.keys("/shopper&9");
        browser.press("Enter");
        browser.until("document.title.startsWith('order o 7001/<b>') && document.readyState === 'complete'");
        browser.until("document.querySelectorAll('svg .step').length === 3");
        // Neither a rule of the page nor a script has failed.
        assert_eq!(browser.complaints(), Vec::<String>::new());
    });
    looked.await.expect("the browser saw it");
}

#[tokio::test]
#[ignore = "needs a browser"]
async fn with_the_keyboard_alone_an_order_is_found_and_dead_letters_go_back() {
    let site = Site::open().await;
    fill(&site.client).await;
    site.client.saga("order").start("9001", "one table for two").await.expect("started");
    until_async("all is listed", async || site.get("/dead-letters").await.1.contains("payments.dlq")).await;
    let address = site.serve().await;
    let looked = tokio::task::spawn_blocking(move || {
        let mut browser = Browser::start();
        browser.open(&format!("http://{address}/"));
        browser.until("document.getElementById('state').textContent.startsWith('Live')");
        // The first stop leads past the navigation.
        browser.tab_to("Skip to content");
        browser.press("Enter");
        browser.until("document.activeElement.id === 'main'");
        browser.keys("/9001");
        browser.press("Enter");
        browser.until("document.title.startsWith('order 9001') && document.readyState === 'complete'");
        browser.tab_to("Dead letters 1");
        browser.press("Enter");
        browser.until("document.title.startsWith('Dead letters') && document.readyState === 'complete'");
        browser.tab_to("Redrive");
        browser.press("Enter");
        browser.until("document.title.startsWith('Redrive dead letters') && document.readyState === 'complete'");
        browser.tab_to("Reason (optional)");
        browser.keys("it's up again");
        browser.until("document.querySelector('.command code').textContent.endsWith(`--reason 'it'\\\\''s up again'`)");
        browser.tab_to("Redrive them");
        browser.press("Enter");
        browser.until("document.querySelector('[role=status]')?.textContent.includes('being redriven')");
        assert_eq!(browser.complaints(), Vec::<String>::new());
    });
    looked.await.expect("the browser saw it");
    let redrives = site.client.redrives().await.expect("redrives");
    assert_eq!(redrives.first().map(|redrive| &*redrive.reason), Some("it's up again"));
    let ready = async || site.client.admin().queue("payments").await.expect("a queue").stats.ready == 1;
    until_async("the message is back", ready).await;
}

/// So many queues that no page may show, read or send them one by one.
const MANY: usize = 1_000;
/// Far more than a page takes, also on a busy machine.
const PATIENCE: Duration = Duration::from_secs(5);

#[tokio::test]
#[ignore = "needs a browser"]
async fn with_a_thousand_queues_every_page_is_quick_and_fits_on_a_phone() {
    let site = Site::open().await;
    fill(&site.client).await;
    let names = (0..MANY).map(|number| format!("shop.eu-central.nightly-reconciliation-of-accounts.{number}"));
    let sent = futures::stream::iter(names).for_each_concurrent(64, async |name| {
        site.client.queue(&name).send("x").await.expect("sent");
    });
    sent.await;
    until_async("all is listed", async || site.get("/queues").await.1.contains("Page 1 of 11")).await;
    let pages = pages(&site, 3).await;
    let address = site.serve().await;
    let looked = tokio::task::spawn_blocking(move || {
        let mut browser = Browser::start();
        browser.be_a_phone();
        for url in pages.keys() {
            let begun = Instant::now();
            browser.open(&format!("http://{address}{url}"));
            browser.until("document.readyState === 'complete' && document.querySelector('h1')?.textContent.length > 0");
            assert!(begun.elapsed() < PATIENCE, "{url} took {:?}", begun.elapsed());
            // A part of a page that is too wide scrolls by itself.
            assert_eq!(browser.value("document.documentElement.scrollWidth"), 390, "{url} is too wide for a phone");
            assert_eq!(browser.complaints(), Vec::<String>::new(), "{url}");
        }
    });
    looked.await.expect("the browser saw it");
}
