//! A suggested command does what its page would do, whatever users have written.

use axum::http::StatusCode;
use ticketrail_browser::Browser;
use ticketrail_client::saga::Phase;

use crate::choice::fields;
use crate::sagas::{next, says};
use crate::site::{ORIGIN, Site};
use crate::stuck::{shop, strand};

#[tokio::test]
#[ignore = "needs a browser"]
async fn a_copied_command_keeps_its_flags_its_saga_and_the_typed_reason() {
    let (site, id, reason) = (shop().await, "it's  --give-up --reason WHY", "-50% \u{202e}'off'");
    strand(&site, id, "DECLINED").await;
    let address = site.serve().await;
    let copied = tokio::task::spawn_blocking(move || {
        let mut browser = Browser::start();
        browser.open(&format!("http://{address}/do/give-up-step?name=order&id={id}&step=pay"));
        browser.until("document.title.startsWith('Give up') && document.readyState === 'complete'");
        browser.tab_to("Reason");
        browser.keys(reason);
        browser.value("document.querySelector('.command code').innerText").as_str().expect("a text").to_owned()
    });
    let command = copied.await.expect("the browser saw it");
    assert!(command.is_ascii(), "{command:?}");
    let answer = site.rail(&command);
    let saga = site.client.saga("order").get(id).await.expect("shown");
    assert_eq!(saga.phase, Phase::Compensated, "{command}\n{answer}");
    assert!(saga.events.iter().any(|event| event.text.contains(reason)), "{command}\n{saga:?}");
}

#[tokio::test]
async fn a_code_with_control_characters_is_shown_as_text_and_comes_back_exactly() {
    let (site, code) = (Site::open().await, "A\u{1b}\n\u{202e}");
    site.client.queue("orders").send("espresso").await.expect("sent");
    next(&site, "orders").await.reject(code, "").await.expect("rejected");
    let (_, page) = site.get("/dead-letters/redrive?queue=orders.dlq&code=A%1B%0A%E2%80%AE").await;
    says(&page, &["<strong>1 message", r"--code &quot;$(printf 'A\033\012\342\200\256')&quot;"]);
    assert!(!page.contains(['\u{1b}', '\u{202e}']), "{page:?}");
    let form = fields(&page, "hidden").join("&");
    assert_eq!(site.post("/dead-letters/redrive", &form, ORIGIN).await.0, StatusCode::SEE_OTHER);
    assert_eq!(site.client.redrives().await.expect("redrives")[0].code, code);
}
