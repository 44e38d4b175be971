//! Search keys from the payloads of sagas.

use serde_json::{Value, json};

use crate::orders::{rail, settle, shows};
use crate::server::Server;

const ORDER: &str = "\
saga: order
deadline: 1h
steps:
  - { name: pay, queue: pay }
  - { name: ship, queue: ship }
";
const SEARCH: &str = "search: [input.customer, input.vip, steps.pay.output.payment_id]\n";

fn ids(server: &Server, line: &str) -> Vec<Value> {
    let found = rail(server, &format!("{line} -o json")).ends(0).json();
    found.as_array().expect("a list").iter().map(|saga| saga["id"].clone()).collect()
}

#[test]
fn a_saga_is_found_by_its_input_and_by_an_output_and_only_payloads_show_the_keys() {
    let server = Server::start(&[]);
    server.rail_with(&["saga", "apply", "-"], &format!("{ORDER}{SEARCH}")).ends(0);
    rail(&server, r#"saga start order o-1 {"customer":"c-9","vip":true}"#).ends(0);
    rail(&server, r#"saga start order o-2 {"customer":"c-10","vip":1}"#).ends(0);
    rail(&server, "find p-77").ends(4);
    settle(&server, "pay", r#"ack --result {"payment_id":"p-77"}"#);
    for line in ["find c-9", "find p-77", "saga ls --search c-9", "saga ls order --search p-77"] {
        assert_eq!(ids(&server, line), ["o-1"], "{line}");
    }

    shows(&server, "p-77 --payloads", &["payload keys", "search gap input.vip: it is a boolean"]);
    let shown = rail(&server, "saga show order o-1 --payloads -o json").ends(0).json();
    assert_eq!(shown["payload_search_keys"], json!(["c-9", "p-77"]));
    let plain = rail(&server, "saga show order o-1 -o json").ends(0);
    assert!(!plain.stdout.contains("c-9") && !plain.stdout.contains("p-77"), "{}", plain.stdout);
    assert_eq!(plain.json()["search_gaps"], json!([{"path": "input.vip", "reason": "it is a boolean"}]));
}

#[test]
fn a_new_search_is_a_difference_and_a_migration_gives_running_sagas_its_keys() {
    let server = Server::start(&[]);
    server.rail_with(&["saga", "apply", "-"], ORDER).ends(0);
    rail(&server, r#"saga start order o-1 {"customer":"c-9"}"#).ends(0);
    let file = format!("{ORDER}{SEARCH}");
    let differs = server.rail_with(&["diff", "-f", "-"], &file).ends(1).stdout;
    assert!(differs.contains("[input.customer, input.vip, steps.pay.output.payment_id]"), "{differs}");
    server.rail_with(&["apply", "--yes", "-f", "-"], &file).ends(0).says("1 unfinished saga keeps an older version");
    server.rail_with(&["diff", "-f", "-"], &rail(&server, "export").ends(0).stdout).ends(0);
    server.rail_with(&["diff", "-f", "-"], ORDER).ends(1);

    rail(&server, "find c-9").ends(4);
    rail(&server, "saga migrate order --to 2 --all --reason search").ends(0);
    assert_eq!(ids(&server, "find c-9"), ["o-1"]);
}

#[test]
fn a_wrong_search_is_refused_with_its_line() {
    let server = Server::start(&[]);
    for (search, says) in [
        ("search: input.customer", "-:6: expected search as a list of paths"),
        ("search:\n  - input.customer\n  - steps.payy.output.id", "-:8: search[1]"),
        ("search: ['']", "-:6: search: the value is empty"),
    ] {
        server.rail_with(&["saga", "apply", "-"], &format!("{ORDER}{search}\n")).ends(2).says(says);
    }
    rail(&server, "saga ls").ends(0).says("no definitions yet");
}
