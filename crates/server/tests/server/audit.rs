//! The audit log: who has changed what, and why, as clients see it.

use std::time::Duration;

use ticketrail_client::saga::{Definition, Step};
use ticketrail_client::{AuditRecord, Client, Pause, QueueConfig, Reason};

use crate::access::{client, denied, start};
use crate::harness::*;
use crate::http;

/// What records say, without times and positions.
fn told(records: &[AuditRecord]) -> Vec<[&str; 5]> {
    fn tell(record: &AuditRecord) -> [&str; 5] {
        let AuditRecord { identity, address, action, target, reason, .. } = record;
        [identity, address, action, target, reason].map(String::as_str)
    }
    records.iter().map(tell).collect()
}

/// Waits until the cluster keeps an audit log, which it does as soon as all members are known to read it.
pub(crate) async fn ready(client: &Client) {
    let mut depth = 0;
    until_async("an audit log", async || {
        depth += 1;
        let defaults = QueueConfig::default().max_depth(depth);
        client.admin().set_namespace("probe", defaults, true).await.expect("set");
        !client.in_namespace("probe").admin().audit_log().await.expect("a page").records.is_empty()
    })
    .await;
}

async fn records(client: &Client) -> Vec<AuditRecord> {
    let page = client.admin().audit_log().await.expect("a page");
    assert_eq!(page.next, None);
    page.records
}

#[tokio::test]
async fn the_log_tells_who_has_changed_what_and_why() {
    let server = start().await;
    let chief = client(&server, "chief");
    ready(&chief).await;
    let because = chief.because("INC-42: Käse ist aus");
    because.admin().create_queue("orders", QueueConfig::default()).await.expect("created");
    because.queue("orders").send("espresso").await.expect("sent");
    let pause = Pause { reason: "the oven is cold".into(), author: "kim".into(), until: None };
    because.admin().pause_queue("orders", pause.clone()).await.expect("paused");
    chief.admin().pause_queue("orders", pause).await.expect("as it was");
    assert!(because.admin().create_queue("orders", QueueConfig::default()).await.is_err(), "it exists");
    assert_eq!(chief.admin().purge_queue("orders").await.expect("purged"), 1);
    // Another client says why in a header of its own.
    let head = "authorization: Bearer chief\r\ncontent-type: application/json\r\ncontent-length: 18\r\n\
                ticketrail-reason: 100% sure\r\n";
    let (path, body) = ("/ticketrail.v1.AdminService/ResumeQueue", r#"{"queue":"orders"}"#);
    assert_eq!(http::ask_with(&server.http(), "POST", path, head, body).await.status, 200);

    let all = records(&chief).await;
    assert_eq!(
        told(&all),
        [
            ["chief", "127.0.0.1", "resume queue", "orders", "100% sure"],
            ["chief", "127.0.0.1", "purge queue", "orders", ""],
            ["chief", "127.0.0.1", "pause queue", "orders", "the oven is cold"],
            ["chief", "127.0.0.1", "create queue", "orders", "INC-42: Käse ist aus"],
        ]
    );
    assert_eq!((all[1].messages, &*all[2].details, &*all[3].namespace), (Some(1), "author=\"kim\"", "default"));
    assert!(all[0].index > all[1].index && all[0].at >= all[3].at);

    // A part of it, page by page.
    let call = chief.admin().audit_log().who("chief").action("queue").target("orders").since(all[2].at).page_size(2);
    let first = call.clone().await.expect("a page");
    let rest = call.after(first.next.expect("a next page")).await.expect("a page");
    assert_eq!([first.records, rest.records].concat(), all[..3]);
    let whole_name = chief.admin().audit_log().all_namespaces().target("default/orders").await.expect("a page");
    assert_eq!(whole_name.records, all);
    let other = chief.in_namespace("other").admin().audit_log().await.expect("a page");
    assert_eq!(other.records, []);

    // A reason that stands in the header alone is that of the pause, too.
    let path = "/ticketrail.v1.AdminService/PauseQueue";
    assert_eq!(http::ask_with(&server.http(), "POST", path, head, body).await.status, 200);
    let paused = chief.admin().queue("orders").await.expect("a queue").pause.expect("a pause");
    assert_eq!(paused.reason, "100% sure");

    // It needs `view`.
    assert!(denied(client(&server, "kitchen").admin().audit_log().await));
    let long = chief.because(&"x".repeat(513)).admin().resume_queue("orders").await.expect_err("too long");
    assert_eq!(long.reason(), Some(&Reason::Invalid), "{long}");
    server.stop().await;
}

#[tokio::test]
async fn the_changes_of_people_can_be_listed_without_those_of_programs() {
    let server = Server::start().await;
    let client = Client::builder().address(&server.address).connect().expect("an address");
    ready(&client).await;
    let order = Definition::new("order").deadline(Duration::from_secs(900)).step(Step::signal("accept"));
    client.admin().put_saga_definition(order).await.expect("stored");
    let orders = client.saga("order");
    for id in ["o-1", "o-2"] {
        orders.start(id, "espresso").await.expect("started");
    }
    orders.complete("o-1", "accept").output("yes").await.expect("completed");
    orders.complete("o-2", "accept").output("yes").reason("asked by phone").await.expect("completed");
    let all = client.admin().audit_log().operators_only().await.expect("a page").records;
    assert_eq!(
        told(&all),
        [
            ["", "127.0.0.1", "complete step", "order", "asked by phone"],
            ["", "127.0.0.1", "put saga definition", "order", ""],
        ]
    );
    assert_eq!(all[0].saga_id, "o-2");
    server.stop().await;
}

#[tokio::test]
async fn each_change_to_a_saga_is_recorded_whoever_makes_it() {
    let server = start().await;
    let [chief, shop, kitchen] = ["chief", "shop", "kitchen"].map(|name| client(&server, name));
    ready(&chief).await;
    let orders = Definition::new("orders").deadline(Duration::from_secs(900)).step(Step::signal("accept"));
    chief.admin().put_saga_definition(orders).await.expect("stored");
    for id in ["o-1", "o-2", "o-3", "o-4"] {
        shop.saga("orders").start(id, "espresso").await.expect("started");
    }
    shop.saga("orders").cancel("o-1", "sold out").await.expect("cancelled");
    kitchen.saga("orders").complete("o-2", "accept").output("yes").await.expect("completed");
    chief.saga("orders").cancel("o-3", "fraud").await.expect("cancelled");
    let body = r#"{"saga": [{"cancel": {"saga": {"definition": "orders", "id": "o-4"}}}]}"#;
    let head =
        format!("authorization: Bearer shop\r\ncontent-type: application/json\r\ncontent-length: {}\r\n", body.len());
    let answer = http::ask_with(&server.http(), "POST", "/ticketrail.v1.CommitService/Commit", &head, body).await;
    assert_eq!(answer.status, 200, "{}", answer.body);

    let all = records(&chief).await;
    assert_eq!(
        told(&all),
        [
            ["shop", "127.0.0.1", "cancel saga", "orders", ""],
            ["chief", "127.0.0.1", "cancel saga", "orders", "fraud"],
            ["kitchen", "127.0.0.1", "complete step", "orders", ""],
            ["shop", "127.0.0.1", "cancel saga", "orders", "sold out"],
            ["chief", "127.0.0.1", "put saga definition", "orders", ""],
        ]
    );
    let (mut paged, mut next) = (Vec::new(), Some(String::new()));
    while let Some(token) = next {
        let call = chief.admin().audit_log().all_namespaces().target("orders").page_size(2);
        let page = call.after(token).await.expect("a page");
        paged.extend(page.records);
        next = page.next;
    }
    assert_eq!(paged, all);
    let of_operators = chief.admin().audit_log().operators_only().await.expect("a page").records;
    assert_eq!(of_operators, [all[1].clone(), all[4].clone()]);
    server.stop().await;
}
