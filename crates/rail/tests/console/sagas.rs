//! The pages of sagas: lists, items, and the picture.

use std::time::Duration;

use axum::http::StatusCode;
use ticketrail_browser::Browser;
use ticketrail_client::saga::{Definition, Step};
use ticketrail_client::{Delivery, Settlement};
use ticketrail_poll::until_async;

use crate::site::{ORIGIN, Site};

pub(crate) async fn define(site: &Site, steps: impl IntoIterator<Item = Step>) {
    let order = steps.into_iter().fold(Definition::new("order").deadline(Duration::from_secs(900)), Definition::step);
    site.client.admin().put_saga_definition(order).await.expect("stored");
}

pub(crate) async fn next(site: &Site, queue: &str) -> Delivery {
    site.client.queue(queue).receive().await.expect("received").deliveries.remove(0)
}

pub(crate) async fn fail(site: &Site, queue: &str) {
    let failed = Settlement::retry(&next(site, queue).await, "BANK_500", "<b>down", Some(Duration::ZERO));
    assert_eq!(site.client.settle([failed]).await.expect("settled").refused(), 0);
}

#[track_caller]
pub(crate) fn says(page: &str, texts: &[&str]) {
    for text in texts {
        assert!(page.contains(text), "expected {text:?} in {page}");
    }
    assert!(!page.contains("<b>"), "{page}");
}

#[tokio::test]
async fn a_failing_undo_shows_on_the_first_page_and_in_the_list() {
    let site = Site::open().await;
    define(&site, [Step::queue("hold", "holds").undo("voids").status("HELD"), Step::signal("accept")]).await;
    let sagas = site.client.saga("order");
    sagas.start("first", "x").await.expect("started");
    next(&site, "holds").await.ack().await.expect("done");
    sagas.start("second", "x").await.expect("started");
    let ids = async |query: &str| {
        let (_, list) = site.get(&format!("/sagas?{query}")).await;
        let ids = list.split("data-key=\"order ").skip(1).filter_map(|rest| rest.split(' ').next());
        ids.map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(ids("").await, ["second", "first"]);
    assert_eq!(ids("status=HELD").await, ["first"]);
    assert_eq!(ids("failing=1").await, [""; 0]);

    sagas.cancel("first", "no").await.expect("cancelled");
    for _ in 0..5 {
        fail(&site, "voids").await;
    }
    assert_eq!(ids("failing=1").await, ["first"]);
    says(&site.get("/sagas").await.1, &["failing</span>", "undo hold", "5 attempts failed", "BANK_500"]);
    says(&site.get("/").await.1, &["1 saga is failing", "At the undo of hold: 5 attempts failed", "BANK_500"]);
    next(&site, "voids").await.ack().await.expect("undone");
    says(&site.get("/saga?definition=order&id=first").await.1, &["Undo: 5 attempts failed", "&lt;b&gt;down"]);
    says(&site.get("/").await.1, &["Nothing needs attention"]);
    sagas.cancel("second", "no").await.expect("cancelled");
    says(&site.get("/saga?definition=order&id=second").await.1, &["step skipped", "hold: cancelled"]);
}

#[tokio::test]
async fn items_are_paged_and_an_operator_completes_one() {
    let site = Site::open().await;
    let wrap = Step::queue("wrap", "gifts").when("has(input.gift)");
    define(&site, [wrap, Step::each("lines", "input.lines").step(Step::queue("reserve", "stock"))]).await;
    let input = serde_json::json!({ "lines": (0..40).collect::<Vec<_>>() });
    site.client.saga("order").start("o-1", &input).await.expect("started");
    let url = "/saga?definition=order&id=o-1";
    let action = "/do/complete-step?name=order&id=o-1&step=reserve%5B3%5D";
    let (_, first) = site.get(url).await;
    says(
        &first,
        &["wrap: skipped", "has(input.gift)", "0/40 items", "32 begun, 0 done", &action.replace('&', "&amp;")],
    );
    says(&first, &["items=lines&amp;from=25"]);
    let (_, second) = site.get(&format!("{url}&items=lines&from=25")).await;
    assert!(second.contains("<tr data-key=\"39\"") && !second.contains("<tr data-key=\"24\""), "{second}");

    let (status, text) = site.post(action, "reason=by+hand", ORIGIN).await;
    assert_eq!(status, StatusCode::SEE_OTHER, "{text}");
    says(&site.get(url).await.1, &["1/40 items", "33 begun, 1 done"]);
}

#[tokio::test]
async fn the_first_page_warns_of_schedules_as_the_check_does() {
    let site = Site::open().await;
    site.client.schedule("nightly").put("0 2 * * *").enqueue("reports", "x").await.expect("stored");
    site.client.queue("reports").send("x").await.expect("sent");
    until_async("all is well", async || site.get("/").await.1.contains("Nothing needs attention")).await;
    site.client.admin().delete_queue("reports").await.expect("deleted");
    until_async("a warning", async || site.get("/").await.1.contains("its queue reports does not exist")).await;
}

#[tokio::test]
#[ignore = "needs a browser"]
async fn eight_parallel_steps_fit_on_a_screen_of_1280_pixels_and_on_a_phone() {
    let site = Site::open().await;
    define(&site, (0..8).map(|number| Step::queue(format!("reserve-the-hotel-{number}"), "q").after([]))).await;
    site.client.saga("order").start("o-1", "x").await.expect("started");
    let address = site.serve().await;
    let looked = tokio::task::spawn_blocking(move || {
        let mut browser = Browser::start();
        browser.be_a_laptop();
        browser.open(&format!("http://{address}/saga?definition=order&id=o-1"));
        browser.until("document.readyState === 'complete' && document.querySelectorAll('svg .step').length === 8");
        assert_eq!(
            browser.value("(graph => graph.scrollWidth - graph.clientWidth)(document.querySelector('.graph'))"),
            0
        );
        let overflowing = "[...document.querySelectorAll('.step text')].filter(text => text.getBoundingClientRect().right \
                           > text.parentNode.querySelector('rect').getBoundingClientRect().right).length";
        assert_eq!(browser.value(overflowing), 0);
        browser.be_a_phone();
        let in_sight = "[...document.querySelectorAll('.step, .tile')].map(step => step.getBoundingClientRect())\
                        .filter(place => place.width > 0).map(place => place.right <= 390)";
        browser.until(&format!("{in_sight}.length === 8 && {in_sight}.every(Boolean)"));
    });
    looked.await.expect("the browser saw it");
}

#[tokio::test]
async fn a_list_that_cannot_be_read_is_only_given_up() {
    let site = Site::open().await;
    let parcels = Step::each("parcels", "steps.split.output").step(Step::queue("ship", "ship"));
    define(&site, [Step::signal("split").pivot(), parcels]).await;
    let orders = site.client.saga("order");
    orders.start("o-1", &"soup").await.expect("started");
    orders.complete("o-1", "split").output("null").await.expect("signalled");
    let (_, page) = site.get("/saga?definition=order&id=o-1").await;
    assert!(
        page.contains("/do/give-up-step") && !page.contains("/do/retry-step") && !page.contains("/do/complete-step"),
        "{page}"
    );

    let form = "reason=none&output=EMPTY";
    site.post("/do/fail-step?name=order&id=o-1&step=parcels", form, ORIGIN).await;
    let saga = orders.get("o-1").await.expect("shown");
    assert_eq!(saga.step("parcels").map(|step| step.state), Some(ticketrail_client::saga::StepState::Stuck));

    let (status, text) = site.post("/do/give-up-step?name=order&id=o-1&step=parcels", form, ORIGIN).await;
    assert_eq!(status, StatusCode::SEE_OTHER, "{text}");
    assert_eq!(orders.get("o-1").await.expect("shown").phase, ticketrail_client::saga::Phase::Completed);
}
