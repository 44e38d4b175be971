//! `--fence` on the changes of an operator.

use ticketrail_client::Client;
use ticketrail_poll::{DEADLINE, until_async};

use crate::orders::rail;
use crate::server::Server;

/// In an order in which each can succeed.
const CHANGES: [&str; 12] = [
    "dlq redrive orders --max 1 --yes",
    "dlq discard orders --yes",
    "topic replay news orders --from earliest --yes",
    "schedule trigger report",
    "schedule delete report --yes",
    "topic unsubscribe news orders",
    "topic subscribe news orders --from earliest",
    "topic create news --no-retention --yes",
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
    drop(held);
    client.close().await;
}

#[test]
fn a_singletons_command_purges_elsewhere_until_the_singleton_is_forgotten() {
    let (server, other) = (Server::start(&[]), Server::start(&[]));
    for (at, namespace) in [(&server, "shop"), (&other, "default")] {
        // A namesake is another singleton.
        rail(at, &format!("singleton run nightly -n {namespace} -- true")).ends(0);
        rail(at, &format!("msg send -n {namespace} orders a")).ends(0);
    }
    let script = format!(
        r#"r={}; $r queue purge -n shop orders --yes && $r queue purge orders --yes --address {} && echo purged
        env -u TICKETRAIL_FENCE $r msg send -n shop orders b
        $r singleton release nightly --forget --reason test
        $r queue purge -n shop orders --yes; echo "late: $?""#,
        env!("CARGO_BIN_EXE_rail"),
        other.address
    );
    let ran = server.rail(&["singleton", "run", "nightly", "--ttl", "5m", "--", "sh", "-c", &script]);
    let lines: Vec<&str> = ran.stdout.lines().collect();
    assert!(lines.contains(&"purged") && lines.contains(&"late: 5"), "{}{}", ran.stdout, ran.stderr);
    assert_eq!(rail(&server, "msg peek -n shop orders -o json").ends(0).json().as_array().map(Vec::len), Some(1));
}
