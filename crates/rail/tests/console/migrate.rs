//! Moving sagas to a newer version.

use std::time::Duration;

use axum::http::StatusCode;
use futures::StreamExt as _;
use ticketrail_browser::Browser;
use ticketrail_client::saga::{Migration, Phase, Step};

use crate::choice::fields;
use crate::sagas::{define, next, says};
use crate::site::{ORIGIN, Site};
use crate::stuck::strand;

const ALL: &str = "/sagas/migrate?definition=order";
const FINISHED: &str = "The migration is finished";

/// Stores the next version: a payment, and then a signal of this name.
async fn store(site: &Site, pay: Step, signal: &str) {
    define(site, [pay, Step::signal(signal)]).await;
}

fn pay() -> Step {
    Step::queue("pay", "charges")
}

/// Sagas of version 1, which has forgotten the refund.
async fn forgetful(ids: impl IntoIterator<Item = impl Into<String>>) -> Site {
    let site = Site::open().await;
    store(&site, pay(), "accept").await;
    let start = async |id: String| {
        site.client.saga("order").start(id, "x").await.expect("started");
    };
    futures::stream::iter(ids).map(Into::into).for_each_concurrent(32, start).await;
    site
}

/// The last form of a page, filled in.
fn filled(page: &str) -> String {
    format!("{}&reason=INC-42", fields(page, "hidden").pop().expect(page))
}

async fn version(site: &Site, id: &str) -> u32 {
    site.client.saga("order").get(id).await.expect("shown").version
}

#[tokio::test]
async fn a_saga_gets_its_forgotten_undo_after_a_look_at_what_differs() {
    let site = forgetful(["o <b>", "o-2"]).await;
    let (page, url) = ("/saga?definition=order&id=o%20%3Cb%3E", &format!("{ALL}&id=o%20%3Cb%3E"));
    assert!(!site.get(page).await.1.contains("/sagas/migrate"), "its version is the newest");
    let orders = site.client.saga("order");
    orders.complete("o <b>", "pay").await.expect("paid");
    store(&site, pay().undo("refunds"), "accept").await;
    says(&site.get(page).await.1, &["It runs on version 1", &url.replace('&', "&amp;")]);

    let (_, question) = site.get(url).await;
    says(
        &question,
        &["From version 1 to version 2", "pay: changed: undo", "<code>refunds</code>", "accept: unchanged"],
    );
    says(&question, &["<strong>1 saga</strong> would move", "--to 2 --reason WHY"]);
    let form = filled(&question);
    assert_eq!(site.post(url, &form, "http://other.example").await.0, StatusCode::FORBIDDEN);
    let (status, silent) = site.post(url, &form.replace("INC-42", "+"), ORIGIN).await;
    assert!(status == StatusCode::BAD_REQUEST && silent.contains("expected a reason"), "{silent}");
    assert_eq!(site.post(url, "reason=INC-42", ORIGIN).await.0, StatusCode::BAD_REQUEST, "it names no version");
    assert_eq!(version(&site, "o <b>").await, 1);

    let (status, report) = site.post(url, &form, ORIGIN).await;
    says(&report, &[FINISHED, "<strong>1 saga</strong> moved"]);
    assert_eq!((status, version(&site, "o <b>").await, version(&site, "o-2").await), (StatusCode::OK, 2, 1));
    says(&site.post(url, &form, ORIGIN).await.1, &["No saga had to move"]);
    says(&site.get(page).await.1, &["The saga was migrated", "from version 1 to 2", "INC-42"]);
    says(&site.get("/audit?action=migrate").await.1, &["INC-42"]);
    orders.cancel("o <b>", "no").await.expect("cancelled");
    next(&site, "refunds").await.ack().await.expect("refunded");
    assert_eq!(orders.get("o <b>").await.expect("shown").phase, Phase::Compensated);
}

#[tokio::test]
async fn refusals_are_grouped_by_cause_and_are_no_success() {
    let site = forgetful(["o-1", "o-2", "o-3", "o-4"]).await;
    let orders = site.client.saga("order");
    for id in ["o-1", "o-2"] {
        orders.complete(id, "pay").await.expect("paid");
    }
    let held = next(&site, "charges").await;
    store(&site, Step::queue("pay", "cards"), "approve").await;
    let groups = ["2 sagas <span class=\"chip bad\">step_removed", "1 saga <span class=\"chip bad\">leased"];
    let (_, question) = site.get(ALL).await;
    says(&question, &groups);
    says(
        &question,
        &["accept: removed", "approve: added", "<strong>3</strong> would not", "would move to another queue"],
    );

    let (status, report) = site.post(ALL, &filled(&question), ORIGIN).await;
    says(&report, &groups);
    says(&report, &["3 sagas did not move", "<strong>1 saga</strong> moved"]);
    assert!(status == StatusCode::CONFLICT && !report.contains(FINISHED), "{report}");

    held.release().await.expect("released");
    let (_, question) = site.get(ALL).await;
    says(&question, &["1 saga <span class=\"chip bad\">may_repeat", "Allow repeats", "The inbox is shared"]);
    assert!(!question.contains("Migrate to version"), "none would move unasked");
    let (_, question) = site.post(ALL, &filled(&question), ORIGIN).await;
    says(&question, &["This includes work that", "<strong>1 saga</strong> would move", "--allow-repeats"]);
    says(&site.post(ALL, &filled(&question), ORIGIN).await.1, &["2 sagas did not move"]);
    assert!(!site.get(ALL).await.1.contains("Migrate to version"), "none of the rest would move");
}

#[tokio::test]
async fn a_person_can_allow_branch_changes() {
    let site = forgetful(["o-1"]).await;
    next(&site, "charges").await.ack().await.expect("paid");
    define(&site, [Step::queue("pay", "cards"), Step::signal("accept"), Step::queue("mail", "mails")]).await;
    let (_, question) = site.get(ALL).await;
    says(&question, &["1 saga <span class=\"chip bad\">branch_changed", "Allow branch changes"]);
    assert!(!question.contains("Migrate to version") && !question.contains("Allow repeats"), "{question}");
    let (_, question) = site.post(ALL, &filled(&question), ORIGIN).await;
    says(&question, &["follow neither version", "<strong>1 saga</strong> would move", "--allow-branch-changes"]);
    says(&site.post(ALL, &filled(&question), ORIGIN).await.1, &[FINISHED]);
    assert_eq!(version(&site, "o-1").await, 2);
}

#[tokio::test]
async fn the_target_is_the_version_of_the_question_and_no_saga_moves_back() {
    let site = forgetful(["o-1"]).await;
    let orders = site.client.saga("order");
    store(&site, pay().undo("refunds"), "accept").await;
    orders.start("o-2", "x").await.expect("started");
    let form = filled(&site.get(ALL).await.1);
    store(&site, pay().undo("voids"), "accept").await;
    orders.start("o-3", "x").await.expect("started");
    says(&site.post(ALL, &form, ORIGIN).await.1, &["1 saga did not move", "newer</span>"]);
    assert_eq!([version(&site, "o-1").await, version(&site, "o-3").await], [2, 3]);
}

#[tokio::test]
async fn a_saga_that_was_moved_back_after_the_dry_run_stays() {
    let site = forgetful(["o-1"]).await;
    store(&site, pay(), "confirm").await;
    site.client.saga("order").start("o-2", "x").await.expect("started");
    let form = filled(&site.get(ALL).await.1);
    site.client.admin().migrate_sagas(&Migration::new("order", 1), ["o-2"]).await.expect("moved back");
    says(&site.post(ALL, &form, ORIGIN).await.1, &["1 saga did not move", "moved_meanwhile</span>"]);
    assert_eq!([version(&site, "o-1").await, version(&site, "o-2").await], [2, 1]);
}

#[tokio::test]
async fn a_target_that_is_gone_or_a_saga_that_has_ended_is_no_success() {
    let site = forgetful(["o-1"]).await;
    let url = &format!("{ALL}&id=o-1");
    store(&site, pay().undo("refunds"), "accept").await;
    let form = filled(&site.get(url).await.1);
    // Version 2 has no saga, so it goes with the next.
    store(&site, pay().undo("voids"), "accept").await;
    says(&site.post(url, &form, ORIGIN).await.1, &["expected version 2 as you saw it"]);

    let form = filled(&site.get(url).await.1);
    site.client.saga("order").cancel("o-1", "no").await.expect("cancelled");
    let (status, report) = site.post(url, &form, ORIGIN).await;
    says(&report, &["1 saga did not move", "ended</span>"]);
    assert_eq!((status, version(&site, "o-1").await), (StatusCode::CONFLICT, 1));
}

#[tokio::test]
async fn a_form_of_a_lost_cluster_is_refused_by_its_successor() {
    let (lost, successor) = (forgetful(["o-1"]).await, forgetful(["o-1"]).await);
    for site in [&lost, &successor] {
        store(site, pay().undo("refunds"), "accept").await;
    }
    let form = filled(&lost.get(ALL).await.1);
    says(&successor.post(ALL, &form, ORIGIN).await.1, &["has been restored or recovered since; start again"]);
    assert_eq!(version(&successor, "o-1").await, 1);
}

#[tokio::test]
async fn many_sagas_move_in_parts_and_an_abandoned_migration_is_started_again() {
    let site = forgetful((0..250).map(|number| format!("o-{number}"))).await;
    let orders = site.client.saga("order");
    orders.shadow().start("o-0", "x").await.expect("started");
    store(&site, pay().undo("refunds"), "accept").await;
    says(&site.get("/sagas?definition=order").await.1, &[ALL]);
    let part = async |page: &str, stop: usize| site.post(ALL, &format!("{}&stop={stop}", filled(page)), ORIGIN).await.1;

    let first = part(&site.get(ALL).await.1, 10).await;
    says(&first, &["not finished", "<strong>10 sagas</strong> moved", "<progress max=\"251\" value=\"10\""]);
    let second = part(&first, 100).await;
    says(&second, &["not finished", "<strong>110 sagas</strong> moved"]);
    assert!(!second.contains(FINISHED), "{second}");

    let (_, again) = site.get(ALL).await;
    says(&again, &["<strong>141 sagas</strong> would move"]);
    says(
        &part(&again, 1_000).await,
        &[FINISHED, "<strong>141 sagas</strong> moved", "--all --dry-run</code> lists those that missed an undo"],
    );
    let all = site.client.saga("order").list().page_size(1_000).await.expect("listed").sagas;
    assert_eq!(all.iter().map(|saga| saga.version).collect::<Vec<_>>(), [2; 251]);
}

#[tokio::test]
async fn a_saga_that_compensates_is_reached_too() {
    let site = Site::open().await;
    let steps = |pay: Step| [Step::queue("hold", "holds").undo("voids"), pay, Step::signal("accept")];
    define(&site, steps(pay())).await;
    let orders = site.client.saga("order");
    orders.start("o-1", "x").await.expect("started");
    for step in ["hold", "pay"] {
        orders.complete("o-1", step).await.expect("done");
    }
    orders.cancel("o-1", "no").await.expect("cancelled");
    define(&site, steps(pay().undo("refunds"))).await;
    let (_, question) = site.get(ALL).await;
    says(&question, &["The undo of <strong>pay</strong> would start in 1 saga"]);
    says(&site.post(ALL, &filled(&question), ORIGIN).await.1, &[FINISHED]);
    next(&site, "refunds").await.ack().await.expect("refunded");
}

#[tokio::test]
async fn an_undo_that_has_gone_to_the_old_queue_is_reported() {
    let site = Site::open().await;
    let steps = |undo| [Step::queue("hold", "holds").undo("voids"), pay().undo(undo), Step::signal("accept")];
    define(&site, steps("mails")).await;
    let orders = site.client.saga("order");
    orders.start("o-1", "x").await.expect("started");
    for step in ["hold", "pay"] {
        orders.complete("o-1", step).await.expect("done");
    }
    orders.cancel("o-1", "no").await.expect("cancelled");
    next(&site, "mails").await.ack().await.expect("taken");
    define(&site, steps("refunds")).await;
    let warning = "An undo has already gone to the old queue in 1 saga";
    let (_, question) = site.get(ALL).await;
    says(&question, &[warning, ">o-1</a>"]);
    says(&site.post(ALL, &filled(&question), ORIGIN).await.1, &[FINISHED, warning, ">o-1</a>"]);
}

#[tokio::test]
async fn a_group_of_stuck_sagas_moves_without_any_other() {
    let site = Site::open().await;
    define(&site, [pay().pivot()]).await;
    for (id, code) in [("o-1", "DECLINED"), ("o-2", "DECLINED"), ("o-3", "STOLEN")] {
        strand(&site, id, code).await;
    }
    site.client.saga("order").start("late", "x").await.expect("started");
    assert!(!site.get("/sagas/stuck").await.1.contains("/sagas/migrate"), "their version is the newest");
    define(&site, [pay().pivot(), Step::queue("thank", "mails")]).await;
    let url = &format!("{ALL}&step=pay&code=DECLINED");
    says(&site.get("/sagas/stuck").await.1, &[&url.replace('&', "&amp;")]);
    let form = filled(&site.get(url).await.1);

    ticketrail_poll::pass_async(Duration::from_millis(2)).await;
    crate::sagas::fail(&site, "charges").await;
    next(&site, "charges").await.reject("DECLINED", "").await.expect("rejected");
    says(&site.post(url, &form, ORIGIN).await.1, &["<strong>2 sagas</strong> moved", "not previewed"]);
    for (id, expected) in [("o-1", 2), ("o-2", 2), ("o-3", 1), ("late", 1)] {
        assert_eq!(version(&site, id).await, expected, "{id}");
    }
}

#[tokio::test]
async fn only_an_operator_of_the_definition_gets_a_button() {
    let site = Site::open().await;
    define(&site, [pay().pivot()]).await;
    strand(&site, "o-1", "DECLINED").await;
    define(&site, [pay().pivot(), Step::queue("thank", "mails")]).await;
    for (name, may) in [("order", true), ("refund", false)] {
        for url in ["/saga?definition=order&id=o-1", "/sagas/stuck", "/sagas?definition=order"] {
            let page = site.get_as_operator_of(name, url).await;
            assert!(page.contains("o-1") && page.contains("/sagas/migrate") == may, "{name}, {url}: {page}");
        }
        let question = site.get_as_operator_of(name, ALL).await;
        says(&question, &["<strong>1 saga</strong> would move"]);
        assert_eq!([question.contains("Migrate to version 2"), question.contains("which you lack")], [may, !may]);
    }
}

#[tokio::test]
#[ignore = "needs a browser"]
async fn on_a_phone_the_question_fits_and_its_command_is_understood() {
    let site = forgetful(["o-1"]).await;
    store(&site, pay().undo("refunds.of-the-card-payments.eu-central"), "accept").await;
    let address = site.serve().await;
    let looked = tokio::task::spawn_blocking(move || {
        let mut browser = Browser::start();
        browser.be_a_phone();
        browser.open(&format!("http://{address}{ALL}"));
        browser.until("document.readyState === 'complete' && document.querySelectorAll('.step.changed').length === 2");
        assert_eq!(browser.value("document.documentElement.scrollWidth"), 390);
        browser.tab_to("Reason");
        browser.keys("INC-42");
        let command = browser.value("document.querySelector('.command code').innerText");
        browser.press("Enter");
        browser.until("document.querySelector('[role=status]')?.textContent.includes('is finished')");
        assert_eq!(browser.complaints(), Vec::<String>::new());
        command.as_str().expect("a text").to_owned()
    });
    let command = looked.await.expect("the browser saw it");
    assert_eq!(
        (command.as_str(), version(&site, "o-1").await),
        ("rail saga migrate order --to 2 --all --reason INC-42", 2)
    );
    let answer = site.rail(&command);
    assert!(!answer.contains("Usage: "), "{answer}");
}
