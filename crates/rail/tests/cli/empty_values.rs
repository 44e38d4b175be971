//! An empty value turns nothing off, and `none` does.

use serde_json::json;

use crate::keys::{json, run, with_file};
use crate::namespace_files::round_trip::call;
use crate::server::{Ran, Server};

#[test]
fn an_empty_flag_or_argument_is_refused() {
    let server = Server::start(&[]);
    for (line, says) in [
        ("msg send a x --dedup ''", "--dedup is empty; give it a value, or write none"),
        ("msg send a x --group ''", "--group is empty"),
        ("msg send a x -H seller=", "the value of \"seller\" is empty"),
        ("topic publish t x --event-id ''", "--event-id is empty"),
        ("topic subscribe t a --create --type ''", "--type is empty; give it a value, or leave it out"),
        ("queue create a --key-by ''", "--key-by is empty"),
        ("dlq discard a --yes --code ''", "--code is empty"),
        ("saga ls --status ''", "--status is empty"),
        ("saga ls ''", "DEFINITION"),
        ("queue ls -n ''", "--namespace is empty"),
        ("serve --print-config --trace-endpoint ''", "--trace-endpoint is empty"),
    ] {
        run(&server, line).ends(2).says(says);
    }
    run(&server, "check sagas ''").ends(3).says("is empty");
    assert_eq!(json(&server, "queue ls"), json!([]));
    assert_eq!(run(&server, "queue create a --owner ''").ends(0).stderr, "");
    run(&server, "msg send a '' --content-type ''").ends(0);
}

#[test]
fn an_empty_variable_or_token_file_is_refused() {
    let server = Server::start(&[]);
    let with = |name: &str, value: &str, args: &[&str]| {
        let mut command = server.command(env!("CARGO_BIN_EXE_rail"));
        Ran::new(args, command.args(args).env(name, value).output().expect("run"))
    };
    for name in ["ADDR", "NAMESPACE", "FENCE", "FOLLOW_HINTS", "TOKEN", "TOKEN_FILE", "TLS_CA"] {
        with(&format!("TICKETRAIL_{name}"), "", &["queue", "ls"]).ends(2);
    }
    for name in ["TICKETRAIL_TOKEN", "TICKETRAIL_TOKEN_FILE", "TICKETRAIL_TLS_CA"] {
        with(name, "", &["queue", "ls"]).says(name).says("none to turn it off");
        with(name, "none", &["queue", "ls"]).ends(0);
    }
    with("TICKETRAIL_ACCESS_FILE", "", &["serve", "--print-config"]).ends(2).says("TICKETRAIL_ACCESS_FILE");
    server.rail_with(&["queue", "ls", "--token-file", "/dev/stdin"], "\n").ends(2).says("the file is empty");
}

#[test]
fn an_empty_string_or_a_null_in_a_file_is_refused() {
    let server = Server::start(&[]);
    for (file, keys) in [
        ("{saga: s, deadline: 1h, steps: [{name: a, queue: a, undo: EMPTY}]}", "steps.undo"),
        ("sagas: {s: {deadline: 1h, steps: [{name: a}], review: {queue: EMPTY}}}", "sagas.s.review.queue"),
        ("queues: EMPTY", "queues"),
        ("queues: {a: {key_by: EMPTY}}", "queues.a.key_by"),
        ("queues: {a: {dependencies: EMPTY}}", "queues.a.dependencies"),
        ("queues: {a: {keys: {owner: EMPTY}}}", "queues.a.keys.owner"),
        ("queues: {a: {keys: {acme: {max_leased: EMPTY}}}}", "queues.a.keys.acme.max_leased"),
        ("namespaces: {shop: {auto_create: EMPTY}}", "namespaces.shop.auto_create"),
        ("topics: {t: {subscriptions: {a: EMPTY}}}", "topics.t.subscriptions.a"),
        (
            "topics: {t: {subscriptions: {a: {tags: [{tag: r, prefixes: [EMPTY]}]}}}}",
            "topics.t.subscriptions.a.tags.prefixes",
        ),
        ("schedules: {s: {expression: '@daily', queue: a, end: EMPTY}}", "schedules.s.end"),
        ("schedules: {s: {expression: '@daily', queue: a, headers: {owner: EMPTY}}}", "schedules.s.headers.owner"),
    ] {
        for empty in ["''", "null"] {
            let refusal = format!("stdin:1: {keys}: the value is empty");
            with_file(&server, "apply --yes", &file.replace("EMPTY", empty)).ends(2).says(&refusal);
        }
    }
    with_file(&server, "apply --yes", "[queues.a]\nkey_by = ''")
        .ends(2)
        .says("stdin:2: queues.a.key_by: the value is empty");
    let saga = "{saga: s, deadline: 1h, steps: [{name: a, queue: a, undo: ''}]}";
    server.rail_with(&["saga", "apply", "-"], saga).ends(2).says("write none to turn it off");
    let allowed = "{queues: {a: null, b: {owner: '', shed: [], key_by: group, keys: {'': {}}}}, sagas: {}, \
                   schedules: {s: {expression: '@daily', queue: a, body: ''}}}";
    assert_eq!(with_file(&server, "diff", allowed).ends(1).stderr, "");
}

#[test]
fn none_turns_off() {
    let server = Server::start(&[]);
    let file = |key_by: &str, undo: &str, end: &str| {
        format!(
            "queues: {{q: {{key_by: {key_by}}}}}\n\
             sagas: {{s: {{deadline: 1h, steps: [{{name: a, queue: a, undo: {undo}}}]}}}}\n\
             schedules: {{c: {{expression: '@yearly', queue: a, end: {end}}}}}"
        )
    };
    let export = || run(&server, "export").ends(0).stdout;
    let settings = ["key_by = ", "undo = ", "end = "];
    with_file(&server, "apply --yes", &file("group", "refund", "2999-01-01T00:00:00Z")).ends(0);
    assert_eq!(settings.map(|setting| export().contains(setting)), [true; 3]);
    with_file(&server, "apply --yes", &file("none", "none", "none")).ends(0);
    assert_eq!(settings.map(|setting| export().contains(setting)), [false; 3]);

    for _ in 0..2 {
        assert_eq!(json(&server, "msg send q x --dedup none --group none")[0]["duplicate"], false);
    }
    assert_eq!(json(&server, "msg peek q")[0]["group"], "");
}

#[test]
fn an_export_says_an_empty_text_and_the_name_none_literally() {
    let (first, second) = (Server::start(&[]), Server::start(&[]));
    let steps = json!([{"name": "a", "queue": "a", "undo": "none"}]);
    let definition = json!({"definition": {"name": "s", "deadline": "60s", "steps": steps}});
    call(&first, "default", "SagaService/PutSagaDefinition", definition);
    run(&first, "topic subscribe t a --create --tag region=*").ends(0);
    let export = run(&first, "export").ends(0).stdout;
    assert!(export.contains("literal = \"none\"") && export.contains("literal = \"\""), "{export}");
    with_file(&second, "apply --yes", &export).ends(0);
    with_file(&first, "diff", &export).ends(0);
    assert_eq!(json(&second, "export"), json(&first, "export"));
}
