//! `--fence` on the changes of an operator.

use ticketrail_client::Client;
use ticketrail_poll::{DEADLINE, until_async};

use crate::orders::rail;
use crate::server::Server;

/// In an order in which each can succeed.
const CHANGES: [&str; 8] = [
    "dlq redrive orders --max 1 --yes",
    "dlq discard orders --yes",
    "topic replay news orders --from earliest --yes",
    "schedule trigger report",
    "queue purge orders --yes",
    "topic delete news --yes",
    "saga delete order --yes",
    "queue delete orders --yes",
];

#[tokio::test]
async fn an_operator_whose_fence_is_lost_changes_no_message() {
    let server = Server::start(&[]);
    let client = Client::builder().address(&server.address).connect().expect("a client");
    until_async("format 12", async || client.admin().has_format(12).await.expect("an answer")).await;
    for body in ["a", "b"] {
        rail(&server, &format!("msg send orders {body}")).ends(0);
        crate::orders::settle(&server, "orders", "nack --permanent");
    }
    for line in [
        "topic create news --retention-age 1h --retention-bytes 1MiB",
        "topic subscribe news orders",
        "topic publish news c",
    ] {
        rail(&server, line).ends(0);
    }
    rail(&server, "schedule put report @yearly reports d").ends(0);
    server.rail_with(&["saga", "apply", "-"], "{saga: order, deadline: 1h, steps: [{name: pay, queue: pay}]}").ends(0);

    let nightly = client.singleton("nightly");
    let first = nightly.acquire().ttl(DEADLINE).await.expect("the singleton");
    let lost = first.epoch();
    first.release().await.expect("released");
    let held = nightly.acquire().ttl(DEADLINE).await.expect("the singleton");
    for change in CHANGES {
        let refused = rail(&server, &format!("{change} --fence nightly:{lost}")).ends(5);
        assert!(refused.stderr.contains("nightly"), "{change}: {}", refused.stderr);
        rail(&server, &format!("{change} --fence nightly:{}", held.epoch())).ends(0);
    }

    // The singleton's command may tidy up another namespace.
    rail(&server, "msg send -n shop orders e").ends(0);
    rail(&server, &format!("queue purge -n shop orders --yes --fence nightly:{}", held.epoch())).ends(0);
    assert_eq!(held.client().in_namespace("shop").admin().delete_queue("orders").await.expect("deleted"), 0);
    client.close().await;
}
