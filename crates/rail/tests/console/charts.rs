//! The values of a chart, in a browser.

use ticketrail_browser::Browser;
use ticketrail_poll::until_async;

use crate::site::Site;

const VALUES: &str = "document.querySelector('.plot .values')?.textContent";

#[tokio::test]
#[ignore = "needs a browser"]
async fn a_chart_shows_its_values_to_a_mouse_a_finger_and_the_keyboard_while_it_is_live() {
    let site = Site::open().await;
    site.client.queue("orders").send("espresso").await.expect("sent");
    until_async("a sample", async || site.get("/queue?name=orders").await.1.contains("data-points")).await;
    let address = site.serve().await;
    let looked = tokio::task::spawn_blocking(move || {
        let mut browser = Browser::start();
        browser.be_a_laptop();
        browser.open(&format!("http://{address}/queue?name=orders"));
        browser.until("document.getElementById('state').textContent.startsWith('Live')");
        browser.until("Math.abs(document.querySelector('.plot').dataset.end - Date.now() / 1000) < 60");
        browser.tab_to("Messages in the queue");
        browser.until(&format!(r"/^\d\d:\d\d:\d\d UTC: 1$/.test({VALUES})"));
        let (before, end) = (browser.value(VALUES), browser.value("document.activeElement.dataset.end"));
        browser.until(&format!("document.activeElement.dataset.end > {end}"));
        assert_eq!(browser.value(VALUES), before);
        browser.press("ArrowRight");
        assert_ne!(browser.value(VALUES), before);
        browser.press("ArrowLeft");
        assert_eq!(browser.value("document.activeElement.ariaValueText"), before);

        browser.point_at(".chart:nth-child(2) .plot");
        browser.until(&format!("{VALUES}.endsWith(' come, 0 leave')"));
        browser.point_at("h1");
        browser.until(&format!("{VALUES} === undefined"));
        browser.tap(".plot");
        browser.until(&format!("{VALUES}.endsWith('UTC: 1')"));
        assert_eq!(browser.complaints(), Vec::<String>::new());
    });
    looked.await.expect("the browser saw it");
}
