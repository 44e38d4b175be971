//! No empty value lifts a protection in silence.

use crate::keys::{json, run, with_file};
use crate::server::Server;

#[test]
fn an_empty_field_does_not_lift_the_limit_of_a_key() {
    let server = Server::start(&[]);
    let file =
        |limit| format!("queues: {{labels: {{key_by: group, keys: {{acme: {{weight: 2, max_leased: {limit}}}}}}}}}");
    with_file(&server, "apply --yes", &file("null")).ends(0).says("stdin:1: warning: max_leased is empty");
    with_file(&server, "apply --yes", &file("2")).ends(0);
    for file in [file(""), format!("namespaces: {{default: {{{}}}}}", file("~"))] {
        with_file(&server, "apply --yes", &file).ends(2).says("labels.keys.acme.max_leased, which the rule has now");
    }
    assert_eq!(json(&server, "queue keys labels --key acme")[0]["effective"]["max_leased"], 2);
}

#[test]
fn empty_values_in_files_and_flags_get_a_warning() {
    let server = Server::start(&[]);
    for (file, name) in [
        ("{saga: s, deadline: 1h, steps: [{name: a, queue: a, undo: ''}]}", "undo"),
        ("sagas: {s: {deadline: 1h, steps: [{name: a, queue: a}], review: {queue: ''}}}", "queue"),
        ("queues: {a: {dependencies: null}}", "dependencies"),
        ("queues: {a: {key_by: ''}}", "key_by"),
        ("queues: {a: {keys: {acme: null}}}", "acme"),
        ("dependencies: {bank: {rate: null}}", "rate"),
        ("namespaces: {shop: {auto_create: null, defaults: {}}}", "auto_create"),
        ("topics: {t: {subscriptions: {a: {types: []}}}}", "types"),
        ("schedules: {s: {expression: '@daily', queue: a, end: null}}", "end"),
    ] {
        with_file(&server, "diff", file).ends(1).says(&format!("stdin:1: warning: {name} is empty"));
    }
    assert_eq!(with_file(&server, "diff", "queues: {a: null, b: {owner: '', shed: []}}").ends(1).stderr, "");
    let sent = run(&server, "msg send a body --dedup '' --group '' -H seller=").ends(0);
    sent.says("--dedup is empty").says("--group is empty").says("--header seller is empty");
}

#[test]
fn an_empty_undo_does_not_replace_a_stored_one() {
    let server = Server::start(&[]);
    let body = |undo| format!("deadline: 1h, steps: [{{name: a, queue: a{undo}}}, {{name: b, queue: b, undo: ''}}]");
    let saga = |undo| format!("{{saga: s, {}}}", body(undo));
    let (empty, refusal) = (", undo: ''", "undo, which step a has now");
    with_file(&server, "apply --yes", &saga(", undo: refund")).ends(0);
    server.rail_with(&["saga", "apply", "-"], &saga(empty)).ends(2).says(refusal);
    server.rail_with(&["saga", "apply", "-", "--dry-run"], &saga(empty)).ends(2).says("leave `undo` out");
    with_file(&server, "apply --yes", &saga(empty)).ends(2).says(refusal);
    with_file(&server, "apply --dry-run", &format!("sagas: {{s: {{{}}}}}", body(empty))).ends(2).says(refusal);
    with_file(&server, "apply --yes", &saga("")).ends(0);
}

#[test]
fn an_empty_list_or_table_gets_a_warning_if_it_replaces_something() {
    let server = Server::start(&[]);
    let saga = "{saga: s, deadline: 1h, steps: [{name: a, queue: a}, {name: b, queue: b, after: [VALUE]}]}";
    for (file, value, name) in [
        (saga, "a", "after"),
        ("{dependencies: {bank: {max_leased: 1}}, queues: {q: {dependencies: [VALUE]}}}", "bank", "dependencies"),
        ("queues: {k: {key_by: group, keys: {acme: {VALUE}}}}", "max_leased: 1", "acme"),
    ] {
        let (empty, warning) = (file.replace("VALUE", ""), format!("warning: {name} is empty"));
        assert!(!with_file(&server, "apply --yes", &empty).ends(0).stderr.contains(&warning), "{name}");
        with_file(&server, "apply --yes", &file.replace("VALUE", value)).ends(0);
        with_file(&server, "apply --dry-run", &empty).ends(0).says(&warning);
    }
    server.rail_with(&["saga", "apply", "-"], &saga.replace("VALUE", "")).ends(0).says("warning: after is empty");
}
