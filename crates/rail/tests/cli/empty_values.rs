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
