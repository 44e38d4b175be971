//! Actions on chosen rows.

use axum::http::StatusCode;
use ticketrail_browser::Browser;
use ticketrail_client::saga::{Phase, Step};
use ticketrail_client::{QueueConfig, Settlement};

use crate::sagas::{define, next, says};
use crate::site::{ORIGIN, Site};
use crate::stuck::{shop, strand};

const LETTERS: &str = "/dead-letters/chosen?queue=orders.dlq";
const SAGAS: &str = "/sagas/chosen";

/// The fields of this type on a page, each as `name=value`.
pub(crate) fn fields(page: &str, kind: &str) -> Vec<String> {
    let field = |rest: &str| rest.split('"').step_by(2).take(2).collect::<Vec<_>>().join("=").replace(' ', "+");
    page.split(&format!("<input type=\"{kind}\" name=\"")).skip(1).map(field).collect()
}

/// The checkboxes of the rows of a page.
async fn rows(site: &Site, url: &str) -> Vec<String> {
    fields(&site.get(url).await.1, "checkbox").into_iter().filter(|field| field.starts_with("row=")).collect()
}

/// The question about some rows, and its form, filled in.
async fn ask(site: &Site, url: &str, verb: &str, rows: &[String]) -> (String, String) {
    let (status, page) = site.post(url, &format!("verb={verb}&{}", rows.join("&")), ORIGIN).await;
    assert_eq!(status, StatusCode::OK, "{page}");
    let form = fields(&page, "hidden").join("&") + "&reason=INC-42";
    (page, form)
}

async fn dead_letters(site: &Site, number: usize) -> Vec<String> {
    for _ in 0..number {
        site.client.queue("orders").send("espresso").await.expect("sent");
        next(site, "orders").await.reject("CLOSED", "").await.expect("rejected");
    }
    rows(site, "/dead-letters?queue=orders.dlq").await
}

#[tokio::test]
async fn exactly_the_chosen_dead_letters_go_and_only_once() {
    let site = Site::open().await;
    let all = dead_letters(&site, 4).await;
    for form in ["verb=discard".to_owned(), format!("verb=purge-queue&{}", all[0])] {
        assert_eq!(site.post(LETTERS, &form, ORIGIN).await.0, StatusCode::BAD_REQUEST);
    }
    let (question, redrive) = ask(&site, LETTERS, "redrive", &all[1..3]).await;
    says(&question, &["2 of 2 rows", "rail dlq redrive orders.dlq --id "]);
    assert_eq!(rows(&site, "/queue?name=orders.dlq").await, all, "a question changes nothing");

    let (_, discard) = ask(&site, LETTERS, "discard", &all[1..2]).await;
    says(&site.post(LETTERS, &discard, ORIGIN).await.1, &["Done for 1 of 1 row."]);
    says(&site.post(LETTERS, &redrive, ORIGIN).await.1, &["Done for 1 of 2 rows", "no longer in this queue"]);
    next(&site, "orders").await.reject("CLOSED", "").await.expect("it fails again");
    says(&site.post(LETTERS, &redrive, ORIGIN).await.1, &["Done for 0 of 2 rows", "changed since you were asked"]);
    assert_eq!(rows(&site, "/queue?name=orders.dlq").await, [0, 3, 2].map(|place| all[place].clone()));

    site.client.admin().close_queue("orders").await.expect("closed");
    says(&ask(&site, LETTERS, "redrive", &all[..1]).await.0, &["0 of 1 row", "its queue is closed"]);
}

#[tokio::test]
async fn a_dead_letter_that_waits_for_room_is_not_reported_as_done() {
    let site = Site::open().await;
    site.client.admin().create_queue("orders", QueueConfig::default().max_depth(1)).await.expect("created");
    let all = dead_letters(&site, 2).await;
    let (_, form) = ask(&site, LETTERS, "redrive", &all).await;
    says(&site.post(LETTERS, &form, ORIGIN).await.1, &["Done for 1 of 2 rows", "waits for room in orders"]);
    says(&site.post(LETTERS, &form, ORIGIN).await.1, &["Done for 0 of 2 rows", "expected no running redrive"]);
}

#[tokio::test]
async fn chosen_stuck_steps_are_changed_as_they_were_shown() {
    let (site, ids) = (shop().await, ["o-1 \u{202e}<b>", "o-2", "o-3", "o-4"]);
    for id in ids {
        strand(&site, id, "DECLINED").await;
    }
    let (orders, all) = (site.client.saga("order"), rows(&site, "/sagas/stuck").await);
    says(&ask(&site, SAGAS, "cancel-saga", &all).await.0, &["0 of 4 rows", "point of no return has begun"]);
    let (question, form) = ask(&site, SAGAS, "give-up-step", &all[..3]).await;
    says(&question, &["3 of 3 rows", "may have had an effect", "\nrail saga complete order o-2 pay --give-up"]);
    says(&site.post(SAGAS, &form.replace("INC-42", "+"), ORIGIN).await.1, &["expected a reason", "3 of 3 rows"]);

    orders.complete("o-2", "pay").await.expect("a colleague has settled it");
    orders.retry("o-3", "pay", "once more").await.expect("retried");
    next(&site, "charges").await.reject("STOLEN", "").await.expect("stuck again");
    says(&site.post(SAGAS, &form, ORIGIN).await.1, &["Done for 1 of 3 rows", "it is completed", "has changed since"]);
    for (id, phase) in ids.into_iter().zip([Phase::Compensated, Phase::Completed, Phase::Running, Phase::Running]) {
        assert_eq!(orders.get(id).await.expect("shown").phase, phase, "{id}");
    }
}

#[tokio::test]
async fn a_saga_that_has_gone_on_is_not_cancelled() {
    let site = Site::open().await;
    define(&site, [Step::queue("insure", "charges").undo("refunds").optional(), Step::signal("accept")]).await;
    for id in ["o-1", "o-2", "o-3"] {
        strand(&site, id, "DECLINED").await;
        next(&site, "refunds").await.reject("CLOSED", "").await.expect("rejected");
    }
    let (orders, all) = (site.client.saga("order"), rows(&site, "/sagas/stuck").await);
    let (_, form) = ask(&site, SAGAS, "cancel-saga", &all).await;
    orders.complete("o-1", "insure").undo().await.expect("a colleague has settled it");
    orders.retry("o-2", "insure", "once more").await.expect("retried");
    says(&ask(&site, "/sagas/chosen?stuck=1", "cancel-saga", &all).await.0, &["1 of 3 rows", "no longer stuck"]);
    says(&site.post(SAGAS, &form, ORIGIN).await.1, &["Done for 1 of 3 rows", "has changed since"]);
    for (id, phase) in [("o-1", Phase::Running), ("o-2", Phase::Running), ("o-3", Phase::Compensating)] {
        assert_eq!(orders.get(id).await.expect("shown").phase, phase, "{id}");
    }
}

#[tokio::test]
async fn a_chosen_saga_in_backoff_is_retried_but_not_marked_as_done() {
    let site = shop().await;
    site.client.saga("order").start("o-1", "x").await.expect("started");
    let delay = Some(std::time::Duration::from_secs(600));
    site.client
        .settle([Settlement::retry(&next(&site, "charges").await, "BANK_500", "", delay)])
        .await
        .expect("settled");
    let all = rows(&site, "/sagas").await;
    says(&ask(&site, SAGAS, "complete-step", &all).await.0, &["0 of 1 row"]);
    let (_, form) = ask(&site, SAGAS, "retry-step", &all).await;
    says(&site.post(SAGAS, &form, ORIGIN).await.1, &["Done for 1 of 1 row."]);
    assert_eq!(site.client.admin().queue("charges").await.expect("a queue").stats.ready, 1);
}

#[tokio::test]
#[ignore = "needs a browser"]
async fn a_choice_survives_live_updates_and_takes_in_no_later_row() {
    let site = Site::open().await;
    define(&site, [Step::signal("accept")]).await;
    let orders = site.client.saga("order");
    for id in ["o-1", "o-2", "o-3"] {
        orders.start(id, "x").await.expect("started");
    }
    let (address, runtime) = (site.serve().await, tokio::runtime::Handle::current());
    let looked = tokio::task::spawn_blocking(move || {
        let mut browser = Browser::start();
        browser.open(&format!("http://{address}/sagas?phase=running"));
        browser.until("document.getElementById('state').textContent.startsWith('Live')");
        for name in ["Choose all rows", "Choose order o-1"] {
            browser.tab_to(name);
            browser.press(" ");
        }
        runtime.block_on(async {
            orders.start("o-4", "x").await.expect("started");
            orders.complete("o-3", "accept").await.expect("completed");
        });
        browser.until("document.querySelector('.tally').textContent === '2 chosen, 1 no longer in this list'");
        assert_eq!(browser.value("document.querySelectorAll('[name=row]').length"), 4);
        assert_eq!(browser.value("document.activeElement.ariaLabel"), "Choose order o-1");
        browser.tab_to("Cancel…");
        browser.press("Enter");
        browser.until("document.title.startsWith('Cancel') && document.readyState === 'complete'");
        browser.tab_to("Reason");
        browser.keys("INC-42");
        browser.press("Enter");
        browser.until("document.querySelector('[role=status]')?.textContent === 'Done for 1 of 2 rows.'");
        assert_eq!(browser.complaints(), Vec::<String>::new());
    });
    looked.await.expect("the browser saw it");
    for (id, phase) in [("o-1", Phase::Running), ("o-2", Phase::Compensated), ("o-4", Phase::Running)] {
        assert_eq!(site.client.saga("order").get(id).await.expect("shown").phase, phase, "{id}");
    }
}
