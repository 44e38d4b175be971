//! The keys of a queue.

use axum::http::StatusCode;
use ticketrail_client::{KeyRule, QueueConfig};

use crate::site::{ORIGIN, Site};

#[tokio::test]
async fn keys_are_listed_paused_and_resumed_and_a_message_says_what_holds_it() {
    let site = Site::open().await;
    let (admin, labels) = (site.client.admin(), site.client.queue("labels"));
    let settings = QueueConfig::default().key_by("header:seller").key_max_leased(5);
    admin.create_queue("labels", settings).await.expect("created");
    let page = async || site.get("/queue?name=labels").await.1;
    let empty = page().await;
    assert!(empty.contains("No key has messages") && empty.contains("header:seller"), "{empty}");
    assert!(!empty.contains("Held back"), "{empty}");

    labels.send("no seller").await.expect("sent");
    labels.send("first").header("seller", "a&b").await.expect("sent");
    let id = labels.send("second").header("seller", "a&b").await.expect("sent").message_id;
    admin.put_key_rule("labels", "a&b", KeyRule::default().weight(4)).await.expect("a rule");
    let text = page().await;
    let at = |part: &str| text.find(part).unwrap_or_else(|| panic!("expected {part} in {text}"));
    assert!(at("weight 4, 5 leases") < at("(no value)"), "the largest comes first");
    at("/do/pause-key?name=labels&amp;key=a%26b");

    let paused = async |key| admin.key("labels", key).await.expect("a key").effective.paused;
    assert_eq!(
        site.post("/do/pause-key?name=labels&key=a%26b", "reason=INC-42", ORIGIN).await.0,
        StatusCode::SEE_OTHER
    );
    assert_eq!((paused("a&b").await, paused("").await), (Some(true), Some(false)));
    let message = site.get(&format!("/message?id={id}")).await.1;
    assert!(message.contains("Its key</a> is paused") && message.contains("&quot;a&amp;b&quot;"), "{message}");
    assert!(!page().await.contains("Held back"));

    assert_eq!(site.post("/do/pause-key?name=labels", "reason=INC-42", ORIGIN).await.0, StatusCode::SEE_OTHER);
    let text = page().await;
    assert!(text.contains("all ready messages are held") && text.contains("/do/resume-key?name=labels\""), "{text}");
    assert_eq!(site.post("/do/resume-key?name=labels&key=a%26b", "", ORIGIN).await.0, StatusCode::SEE_OTHER);
    assert_eq!((paused("a&b").await, paused("").await), (Some(false), Some(true)));
}

#[tokio::test]
async fn a_key_links_to_its_messages_and_a_pause_shows_its_end() {
    let site = Site::open().await;
    let (admin, labels) = (site.client.admin(), site.client.queue("labels"));
    admin.create_queue("labels", QueueConfig::default().key_by("header:seller")).await.expect("created");
    labels.send("of nobody").await.expect("sent");
    labels.send("of acme").header("seller", "acme").await.expect("sent");
    admin.pause_key_for("labels", "idle", std::time::Duration::from_secs(3_600)).await.expect("paused");
    let page = site.get("/queue?name=labels").await.1;
    assert!(page.contains("; more ") && page.contains("/do/resume-key?name=labels&amp;key=idle"), "{page}");
    for (link, shown) in
        [("/queue?name=labels&key=acme&by=key", [true, false]), ("/queue?name=labels&by=key", [false, true])]
    {
        assert!(page.contains(&link.replace('&', "&amp;")), "{page}");
        let messages = site.get(link).await.1;
        assert_eq!(["of acme", "of nobody"].map(|body| messages.contains(body)), shown, "{messages}");
    }
}
