//! Stuck sagas: what is in doubt, and whole groups of them.

use std::time::Duration;

use axum::http::StatusCode;
use ticketrail_client::saga::{Phase, Step};

use crate::choice::fields;
use crate::sagas::{define, fail, next, says};
use crate::site::{ORIGIN, Site};

/// An order whose payment first ends without a clear answer, and is then refused.
pub(crate) async fn strand(site: &Site, id: &str, code: &str) {
    site.client.saga("order").start(id, "x").await.expect("started");
    fail(site, "charges").await;
    next(site, "charges").await.reject(code, "").await.expect("rejected");
}

pub(crate) async fn shop() -> Site {
    let site = Site::open().await;
    define(&site, [Step::queue("pay", "charges").pivot()]).await;
    site
}

/// The form of a preview, filled in.
async fn previewed(site: &Site, url: &str) -> String {
    let (_, page) = site.get(url).await;
    let field =
        |name: &str| page.split(&format!("name=\"{name}\" value=\"")).nth(1)?.split('"').next().map(str::to_owned);
    format!("reason=INC-42&until={}&digest={}", field("until").expect(&page), field("digest").expect(&page))
}

#[tokio::test]
async fn a_payment_that_may_have_been_taken_is_named_before_it_is_given_up() {
    let site = shop().await;
    strand(&site, "o-1", "DECLINED").await;
    says(&site.get("/sagas?stuck=1").await.1, &["2 attempts failed", "DECLINED"]);
    for url in [
        "/saga?definition=order&id=o-1",
        "/do/fail-step?name=order&id=o-1&step=pay",
        "/do/give-up-step?name=order&id=o-1&step=pay",
    ] {
        says(&site.get(url).await.1, &["pay may have had an effect", "BANK_500"]);
    }
    says(
        &site.get("/sagas/stuck/give-up-step?definition=order&step=pay&code=DECLINED").await.1,
        &["1 step may have had an effect"],
    );

    site.client.saga("order").start("o-2", "x").await.expect("started");
    assert!(
        !site.get("/do/fail-step?name=order&id=o-2&step=pay").await.1.contains("pay may have had"),
        "no worker has had it"
    );
    says(
        &site.get("/do/purge-queue?name=charges").await.1,
        &["1 message</strong> would be deleted", "2 unfinished sagas"],
    );
}

#[tokio::test]
async fn a_form_asks_again_if_its_saga_has_changed() {
    let site = Site::open().await;
    define(&site, [Step::signal("accept"), Step::queue("pay", "charges").pivot()]).await;
    let orders = site.client.saga("order");
    let filled = |page: &str| fields(page, "hidden").join("&") + "&reason=INC-42&output=CLOSED";
    orders.start("o-1", "x").await.expect("started");

    let url = "/do/cancel-saga?name=order&id=o-1";
    let form = filled(&site.get(url).await.1);
    orders.complete("o-1", "accept").await.expect("accepted");
    says(&site.post(url, &form, ORIGIN).await.1, &["it has changed"]);

    let url = "/do/fail-step?name=order&id=o-1&step=pay";
    let form = filled(&site.get(url).await.1);
    fail(&site, "charges").await;
    let (_, again) = site.post(url, &form, ORIGIN).await;
    says(&again, &["it has changed", "pay may have had an effect"]);
    assert_eq!(orders.get("o-1").await.expect("shown").phase, Phase::Running);

    // A step that keeps failing can still be ended.
    fail(&site, "charges").await;
    assert_eq!(site.post(url, &filled(&again), ORIGIN).await.0, StatusCode::SEE_OTHER);
    assert_eq!(orders.get("o-1").await.expect("shown").phase, Phase::Compensated);
}

#[tokio::test]
async fn an_attempt_that_was_released_may_have_had_an_effect() {
    let site = shop().await;
    site.client.saga("order").start("o-1", "x").await.expect("started");
    let url = "/do/fail-step?name=order&id=o-1&step=pay";
    let form = fields(&site.get(url).await.1, "hidden").join("&") + "&reason=INC-42&output=CLOSED";
    next(&site, "charges").await.release().await.expect("released");
    says(&site.post(url, &form, ORIGIN).await.1, &["it has changed", "pay may have had an effect"]);
}

#[tokio::test]
async fn giving_up_a_list_says_that_it_drops_every_undo() {
    let site = Site::open().await;
    let lines = Step::each("lines", "input.lines").step(Step::queue("pay", "charges").undo("refunds"));
    define(&site, [lines, Step::signal("accept")]).await;
    let orders = site.client.saga("order");
    orders.start("o-1", &serde_json::json!({ "lines": [1] })).await.expect("started");
    next(&site, "charges").await.ack().await.expect("done");
    orders.cancel("o-1", "no").await.expect("cancelled");
    next(&site, "refunds").await.reject("CLOSED", "").await.expect("rejected");
    says(
        &site.get("/do/give-up-step?name=order&id=o-1&step=lines&undo=1").await.1,
        &["all remaining items", "0 of 1 item"],
    );
}

#[tokio::test]
async fn an_early_signal_makes_a_cancel_ask_again() {
    let site = Site::open().await;
    define(&site, [Step::queue("pay", "charges"), Step::signal("accept")]).await;
    let (orders, url) = (site.client.saga("order"), "/do/cancel-saga?name=order&id=o-1");
    orders.start("o-1", "x").await.expect("started");
    let form = fields(&site.get(url).await.1, "hidden").join("&") + "&reason=INC-42";
    orders.complete("o-1", "accept").await.expect("accepted");
    says(&site.post(url, &form, ORIGIN).await.1, &["it has changed"]);
}

#[tokio::test]
async fn a_group_action_changes_just_the_steps_of_its_preview() {
    let site = shop().await;
    for (id, code) in [("o-1", "DECLINED"), ("o-2", "DECLINED"), ("o-3", "DECLINED"), ("o-4", "STOLEN")] {
        strand(&site, id, code).await;
    }
    says(&site.get("/sagas/stuck").await.1, &["3 steps of order", "1 step of order", "3 may have had an effect"]);
    let url = "/sagas/stuck/complete-step?definition=order&step=pay&code=DECLINED";
    let (orders, stale) = (site.client.saga("order"), previewed(&site, url).await);
    orders.complete("o-1", "pay").await.expect("a colleague has settled it");
    let (status, text) = site.post(url, &stale, ORIGIN).await;
    assert!(status == StatusCode::BAD_REQUEST && text.contains("nothing was done"), "{text}");

    let form = previewed(&site, url).await;
    ticketrail_poll::pass_async(Duration::from_millis(2)).await;
    strand(&site, "o-5", "DECLINED").await;
    assert_eq!(site.post(url, &form.replace("INC-42", "+"), ORIGIN).await.0, StatusCode::BAD_REQUEST);
    says(&site.post(url, &form, ORIGIN).await.1, &["Done for 2 of 2 steps"]);
    let url = "/sagas/stuck/give-up-step?definition=order&step=pay&code=STOLEN";
    says(&site.post(url, &previewed(&site, url).await, ORIGIN).await.1, &["Done for 1 of 1 step"]);
    for (id, phase) in
        [("o-2", Phase::Completed), ("o-3", Phase::Completed), ("o-4", Phase::Compensated), ("o-5", Phase::Running)]
    {
        assert_eq!(orders.get(id).await.expect("shown").phase, phase, "{id}");
    }
    says(&site.get("/saga?definition=order&id=o-4").await.1, &["STOLEN", "BANK_500"]);
}

#[tokio::test]
async fn a_group_can_be_cancelled_before_its_pivot() {
    let site = Site::open().await;
    define(&site, [Step::queue("insure", "charges").undo("refunds").optional(), Step::signal("accept")]).await;
    for id in ["o-1", "o-2"] {
        strand(&site, id, "DECLINED").await;
        next(&site, "refunds").await.reject("CLOSED", "").await.expect("rejected");
    }
    says(&site.get("/sagas/stuck").await.1, &["2 steps of order, at the undo of", "/sagas/stuck/cancel-saga"]);
    let url = "/sagas/stuck/cancel-saga?definition=order&step=insure&undo=1&code=CLOSED";
    says(&site.post(url, &previewed(&site, url).await, ORIGIN).await.1, &["Done for 2 of 2 steps"]);
    for id in ["o-1", "o-2"] {
        assert_eq!(site.client.saga("order").get(id).await.expect("shown").phase, Phase::Compensating, "{id}");
    }
}

#[tokio::test]
async fn a_step_in_backoff_waits_for_its_next_attempt() {
    let site = shop().await;
    site.client.saga("order").start("o-1", "x").await.expect("started");
    let later = ticketrail_client::Settlement::retry(
        &next(&site, "charges").await,
        "BANK_500",
        "",
        Some(Duration::from_secs(600)),
    );
    site.client.settle([later]).await.expect("settled");
    says(
        &site.get("/saga?definition=order&id=o-1").await.1,
        &["Waits for the next attempt to do", "pay: will retry", "will retry in "],
    );
}
