//! `--fence` on the changes of an operator.

use ticketrail_client::Client;
use ticketrail_poll::DEADLINE;

use crate::orders::rail;
use crate::server::Server;

/// In an order in which each can succeed.
const CHANGES: [&str; 10] = [
    "dlq redrive orders --max 1 --yes",
    "dlq discard orders --yes",
    "topic replay news orders --from earliest --yes",
    "schedule trigger report",
    "topic subscribe news reports --from earliest",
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
    for schedule in ["report", "spare"] {
        rail(&server, &format!("schedule put {schedule} @yearly reports d")).ends(0);
    }
    rail(&server, "queue create extra").ends(0);
    server.rail_with(&["saga", "apply", "-"], "{saga: order, deadline: 1h, steps: [{name: pay, queue: pay}]}").ends(0);

    let nightly = client.singleton("nightly");
    let first = nightly.acquire().ttl(DEADLINE).await.expect("the singleton");
    let lost = first.epoch();
    first.release().await.expect("released");
    let held = nightly.acquire().ttl(DEADLINE).await.expect("the singleton");
    let file = "{queues: {orders: {}, reports: {}, added: {}}}";
    let fence = format!("nightly:{lost}");
    server.rail_with(&["apply", "-f", "-", "--prune", "--dry-run", "--fence", &fence], file).ends(0);
    let refused = server.rail_with(&["apply", "-f", "-", "--prune", "--yes", "--fence", &fence], file);
    assert!(refused.ends(5).stderr.contains("nothing was changed"));
    for tidying in ["topic subscribe news extra", "topic unsubscribe news extra", "schedule delete spare --yes"] {
        rail(&server, &format!("{tidying} --fence {fence}")).ends(0);
    }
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

#[test]
fn a_fence_holds_at_its_own_address_in_any_spelling_and_everywhere_without_a_cluster_id() {
    let server = Server::start(&[]);
    rail(&server, "msg send orders a").ends(0);
    let former = "c1".repeat(16);
    let homes = [
        (format!("{former} 192.0.2.1:1,{}/", server.address.replace("127.0.0.1", "localhost")), 5),
        ("- 192.0.2.1:1".to_owned(), 5),
        (format!("{former} 192.0.2.1:1"), 0),
    ];
    for (home, code) in homes {
        let mut purge = std::process::Command::new(env!("CARGO_BIN_EXE_rail"));
        purge.args(["queue", "purge", "orders", "--yes", "--fence", "nightly:1", "--address", &server.address]);
        let ran = purge.env("TICKETRAIL_FENCE_HOME", format!("nightly:1 default {home}")).output().expect("it runs");
        assert_eq!(ran.status.code(), Some(code), "{home}: {ran:?}");
    }
}
