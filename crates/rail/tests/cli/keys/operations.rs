//! Looking at, purging, redriving and pausing one key, and files with many rules.

use serde_json::Value;

use super::{each, json, prints, run, send, with_file};
use crate::namespace_files::round_trip::call;
use crate::server::Server;

fn labels() -> Server {
    let server = Server::start(&[]);
    server.until_it_keeps_an_audit_log();
    run(&server, "queue create labels --key-by header:seller").ends(0);
    server
}

/// Leases the next message, and returns its token.
fn lease(server: &Server) -> String {
    json(server, "msg receive labels --lease 1h")[0]["lease_token"].as_str().expect("a token").to_owned()
}

#[test]
fn a_purge_takes_one_key_in_every_state_and_says_what_stays() {
    let server = labels();
    send(&server, "acme");
    lease(&server);
    with_file(&server, "apply --yes", "{saga: order, deadline: 1h, steps: [{name: print, queue: labels}]}").ends(0);
    run(&server, "saga start order o-1 {} -H seller=acme").ends(0);
    let others = [send(&server, "zenith"), send(&server, "")];
    server.rail_with(&["msg", "send", "labels", "--lines", "-H", "seller=acme"], &"label\n".repeat(1_001)).ends(0);
    for flags in ["--delay 1h", "--group g", "--group g"] {
        run(&server, &format!("msg send labels label -H seller=acme {flags}")).ends(0);
    }
    assert_eq!(each(&server, "msg peek labels --key zenith", "id"), json!([others[0]]));
    assert_eq!(each(&server, "msg peek --key ''", "id"), json!([others[1]]));

    run(&server, "queue purge labels --key acme").ends(2).says("remove 1004 messages with the key acme");
    run(&server, "queue purge labels --key Acme --yes").ends(0).says("case-sensitive");
    assert_eq!(json(&server, "queue purge labels --key '' --yes")["messages"], 1);
    let purged = run(&server, "queue purge labels --key acme --yes -o json").ends(3);
    let purged = purged.says("1 leased messages stay").says("1 messages of sagas stay").json();
    let left = json!({"leased": 1, "of_sagas": 1, "newer": 0});
    assert_eq!(purged, json!({"queue": "labels", "messages": 1004, "key": "acme", "left": left}));
    assert_eq!(each(&server, "queue keys labels --by-name", "depth"), json!([2, 1]));
}

#[test]
fn dead_letters_are_shown_redriven_and_discarded_by_key() {
    let server = labels();
    let [acme, zenith, _] = ["acme", "zenith", ""].map(|seller| {
        let id = send(&server, seller);
        run(&server, &format!("msg nack --permanent --code BAD -- {}", lease(&server))).ends(0);
        id
    });
    assert_eq!(each(&server, "dlq show labels --key acme", "id"), json!([acme]));
    run(&server, "dlq redrive labels --key other --yes").ends(4).says("with the key other");
    run(&server, "dlq discard labels --key '' --yes").ends(0);
    run(&server, "dlq redrive labels --key acme --yes").ends(0);
    assert_eq!(each(&server, "msg peek labels", "id"), json!([acme]));
    assert_eq!(each(&server, "dlq show labels", "id"), json!([zenith]));
}

#[test]
fn a_timed_pause_and_a_workers_hold_are_shown_and_ended() {
    let server = labels();
    run(&server, "queue key pause labels acme --for 0s").ends(2).says("above zero");
    let paused = json(&server, "queue key pause labels acme --for 1h");
    assert!(paused["rule"].is_null() && paused["hold"]["more_at"].is_string(), "{paused}");
    prints(&server, "queue keys labels", "paused until 2");
    run(&server, "queue key unset labels acme").ends(0).says("was paused, and is delivered again");

    send(&server, "acme");
    let unavailable = json!({"leaseToken": lease(&server), "unavailable": {"delay": "3600s"}});
    call(&server, "", "QueueService/Settle", json!({"settlements": [unavailable]}));
    prints(&server, "queue keys labels", "unavailable until 2");
    prints(
        &server,
        &format!("msg get {}", send(&server, "acme")),
        "its key acme is reported unavailable by a worker until",
    );
    assert_eq!(json(&server, "queue key resume labels acme")["hold"], Value::Null);
}

#[test]
fn a_file_has_up_to_ten_thousand_rules_which_go_in_batches() {
    let server = labels();
    let file = |keys: std::ops::Range<u32>| {
        let rules: String = keys.map(|key| format!("k{key} = {{ weight = 2 }}\n")).collect();
        format!("[queues.labels]\nkey_max_leased = 5\n[queues.labels.keys]\n{rules}")
    };
    let rules = || json(&server, "queue show labels")["stats"]["keys"]["rules"].clone();
    let records = || json(&server, "audit ls --limit 1000").as_array().expect("a list").len();
    run(&server, "queue key pause labels acme").ends(0);
    let before = records();
    for line in ["apply --dry-run", "apply --yes"] {
        with_file(&server, line, &file(0..10_001)).ends(2).says("but it would have 10001");
    }
    with_file(&server, "apply --yes", &format!("{}z = {{ weight = 0 }}", file(0..9_999))).ends(2).says("to key z of");
    assert_eq!(rules(), 1);
    with_file(&server, "apply --yes", &file(0..10_000)).ends(0).says("10001 changes made");
    assert_eq!(records() - before, 21);
    with_file(&server, "apply --yes", &file(2..10_002)).ends(2).says("but it would have 10002");
    with_file(&server, "apply --yes --prune", &file(2..10_002)).ends(0).says("4 changes made");
    assert_eq!(rules(), 10_001);
}
