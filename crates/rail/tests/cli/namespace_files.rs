//! `rail apply`, `diff` and `export` with sagas and schedules.

pub(crate) mod round_trip;

use serde_json::Value;

use crate::orders::{blocks, rail};
use crate::server::{Ran, Server};

/// Every key that a definition or a schedule can have.
const ALL: &str = r#"
topics: { prices: {} }
sagas:
  order.v2:
    deadline: 17m
    retention: 3d
    events: { queue: order.events, start: Placed, cancel: Cancelled }
    cancelled: { status: CANCELLED, publish: prices }
    review: { status: REVIEW, owner: shop, queue: review, after: 2h }
    steps:
      - name: lines
        each: input.lines
        steps: [{ name: reserve, queue: stock, undo: release, when: 'item.kind != "gift"', retry: { backoff_cap: 9s } }]
      - { name: fraud, queue: fraud, after: [], window: 1m, optional: true, retry: { max_attempts: 73, backoff_base: 5ms } }
      - { name: approve, signal: true, done_on: Approved, fail_on: Declined, after: [lines, fraud] }
      - { name: confirm, pivot: true, status: 007, publish: prices }
      - { name: rest, wait: 1500ms }
      - { name: pickup, wait_until: input.at }
schedules:
  message:
    { expression: " 30 2 * * mon-fri", time_zone: Europe/Berlin, overlap: allow, catch_up: 0, start: "2026-01-01T00:00:00+01:00",
      end: "2999-01-01T00:00:00Z", queue: reports, body_base64: /wA=, content_type: a/b, type: daily, tags: { a: 1 },
      headers: { X-Tenant: eu }, correlation_id: c, reply_to: r, group: g, priority: 4, ttl: 1h,
      retry: { max_attempts: 2 }, dead_letter_queue: morgue }
  event: { expression: "@every 300d", topic: prices, body: "two\nlines", aggregate: eur, type: look }
  saga: { expression: "@yearly", saga: order.v2, body_base64: e30=, search_keys: [k] }
"#;

fn with_file(server: &Server, line: &str, file: &str) -> Ran {
    server.rail_with(&line.split(' ').chain(["-f", "-"]).collect::<Vec<_>>(), file)
}

/// The changes of `rail diff --prune`, each as action, kind and name.
fn pruned(server: &Server, file: &str) -> Vec<String> {
    let changes = with_file(server, "diff --prune -o json", file).json();
    let words = |change: &Value| {
        let keys = ["action", "kind", "saga", "schedule", "queue"];
        keys.iter().filter_map(|key| change[key].as_str()).collect::<Vec<_>>().join(" ")
    };
    changes.as_array().expect("a list").iter().map(words).collect()
}

#[test]
fn an_export_rebuilds_its_namespace() {
    let (first, second) = (Server::start(&[]), Server::start(&[]));
    with_file(&first, "apply --dry-run", ALL).ends(0);
    rail(&first, "saga ls").says("no definitions yet");
    with_file(&first, "apply --yes", ALL).ends(0).says("5 changes made");
    with_file(&first, "diff", ALL).ends(0);
    let [toml, json] = ["export", "export -o json"].map(|line| rail(&first, line).ends(0).stdout);
    assert!(toml.contains("max_attempts = 73"), "{toml}");
    with_file(&second, "apply --yes", &toml).ends(0);
    for file in [&toml, &json, ALL] {
        with_file(&second, "diff --prune", file).ends(0);
    }
    assert_eq!(rail(&second, "export").ends(0).stdout, toml);
    // The server itself finds no difference between the file and its export.
    let exported: Value = serde_json::from_str(&json).expect("JSON");
    let mut definition = exported["namespaces"]["default"]["sagas"]["order.v2"].clone();
    definition["saga"] = "order.v2".into();
    first.rail_with(&["saga", "apply", "-"], &definition.to_string()).ends(0).says("has not changed");

    let changed = ALL.replace("window: 1m", "window: 2m").replace("kind != ", "kind == ").replace(" ttl: 1h,", "");
    let said = with_file(&first, "diff", &changed).ends(1).stdout;
    for says in ["step fraud (window 1m) -> fraud (window 2m)", "step reserve (when item.kind != ", "ttl 1h -> none"] {
        assert!(said.contains(says), "expected {says:?} in {said}");
    }
}

#[test]
fn only_a_file_with_their_section_prunes_sagas_and_schedules() {
    let server = Server::start(&[]);
    let page = blocks("queues-from-a-file.md", "yaml").into_iter().find(|block| block.starts_with("sagas:"));
    let page = page.expect("the example");
    with_file(&server, "apply --yes", &page).ends(0);
    rail(&server, "saga start count-stock s-1 x").ends(0);
    assert_eq!(pruned(&server, "queues: {other: {}}"), ["create queue other"]);
    with_file(&server, "apply --yes --prune", "queues: {other: {}}\nsagas:\nschedules:").ends(2).says("is empty");
    // A schedule that stays keeps its definition.
    assert_eq!(pruned(&server, "sagas: {}"), [""; 0]);
    assert_eq!(pruned(&server, "schedules: {}"), ["delete schedule nightly-report", "delete schedule stock"]);

    // The unfinished saga keeps the queue of its version, and its definition.
    let renamed = page.replace("stock.count", "stock.tally");
    with_file(&server, "apply --yes --prune", &renamed).ends(0).says("1 changes made");
    assert_eq!(pruned(&server, &renamed), [""; 0]);
    let nothing = "sagas: {}\nschedules: {}";
    with_file(&server, "apply --yes --prune", nothing)
        .ends(5)
        .says("nothing was changed")
        .says("saga default/count-stock");
    rail(&server, "schedule show stock").ends(0);
    rail(&server, "saga cancel count-stock s-1 --reason over").ends(0);
    with_file(&server, "apply --prune", nothing).ends(2).says("1 definitions with their finished sagas, 2 schedules");
    with_file(&server, "apply --yes --prune", nothing).ends(0);
    assert_eq!(rail(&server, "export").ends(0).stdout.trim(), "[namespaces.default]");
}

#[test]
fn a_mistake_in_a_saga_or_a_schedule_changes_nothing() {
    let server = Server::start(&[]);
    for (from, to, code, says) in [
        ("item.kind != ", "item.kind <> ", 2, "stdin:13: steps[0].steps[0].when: "),
        ("wait: 1500ms", "wiat: 1500ms", 2, "stdin:17: in a step: "),
        ("    deadline: 17m\n", "", 2, "stdin:4: expected deadline"),
        ("@yearly", "0 25 * * *", 2, "schedule default/saga: settings.expression"),
        ("saga: order.v2", "saga: order.v3", 4, "schedule default/saga: "),
        ("saga: order.v2", "saga: order.v2, queue: q", 2, "but got queue and saga"),
        ("aggregate: eur", "group: eur", 2, "expected group only beside queue"),
        ("e30=", "e30=, body: x", 2, "but got both"),
        ("/wA=", "'!'", 2, "expected base64"),
    ] {
        assert!(ALL.contains(from), "{from}");
        with_file(&server, "apply --yes", &ALL.replace(from, to)).ends(code).says(says);
    }
    assert_eq!(rail(&server, "export").ends(0).stdout.trim(), "[namespaces.default]");
}

#[test]
fn a_prune_keeps_the_dead_letter_queues_of_all_that_a_file_implies() {
    let server = Server::start(&[]);
    let long = "l".repeat(196);
    let file = format!("{}queues: {{ {long}: }}", ALL.replace("prices: {}", "prices: { subscriptions: { mail: {} } }"));
    with_file(&server, "apply --yes", &file).ends(0);
    rail(&server, "queue update mail --dead-letter-queue returns").ends(0);
    rail(&server, "queue create returns --dead-letter-queue mail").ends(0);
    // No message has made the queues of the steps yet, or they were deleted.
    let implied =
        "order.events.dlq review.dlq stock.dlq release.dlq.dlq fraud.dlq reports.dlq morgue morgue.dlq r r.dlq";
    for queue in implied.split(' ').chain(["old", "old.dlq"]) {
        rail(&server, &format!("queue create {queue}")).ends(0);
    }
    rail(&server, &format!("msg send {long} x")).ends(0);
    rail(&server, &format!("msg nack --permanent {}", crate::token(&server, &long))).ends(0);
    assert_eq!(pruned(&server, &file), ["delete queue old", "delete queue old.dlq"]);

    // The API would refuse to create the dead-letter queue with the long name.
    let export = rail(&server, "export").ends(0).stdout;
    with_file(&server, "diff --prune", &export).ends(0);
    with_file(&Server::start(&[]), "apply --yes", &export).ends(0);
}

#[test]
fn a_prune_names_the_queues_that_the_next_one_would_delete() {
    let server = Server::start(&[]);
    let file = "queues: {a: {dead_letter_queue: dead-1}}\nschedules: {s: {expression: '@yearly', queue: work-1}}";
    with_file(&server, "apply --yes", file).ends(0);
    rail(&server, "queue create dead-1").ends(0);
    let moved = file.replace("-1", "-2");
    with_file(&server, "apply --yes --prune", &moved)
        .ends(0)
        .says("default/dead-1 is kept")
        .says("default/work-1 is kept");
    assert_eq!(pruned(&server, &moved), ["delete queue dead-1", "delete queue work-1"]);
}

#[test]
fn a_value_is_stored_as_it_is_written_or_the_difference_is_named() {
    let server = Server::start(&[]);
    for (from, to, says) in [
        ("'item.kind != \"gift\"'", "! item.gift", "stdin:13: expected a value that is read as it is written"),
        ("owner: shop,", "owner: &co shop,", "for an anchor"),
        ("X-Tenant: eu", "X-Tenant: eu, us", "at a comma"),
        ("status: 007, publish: prices }", "status: level #2\n        }", "for a comment"),
        (
            "topics:",
            "queues: {a: {dispatch_rate: 0.0004}}\ntopics:",
            "stdin:2: queues.a.dispatch_rate: expected 0, or 0.001",
        ),
        ("topics:", "dependencies: {a: {rate: 1e-9}}\ntopics:", "stdin:2: dependencies.a.rate: expected 0, or 0.001"),
        ("topics:", "queues: {a: {max_depth: 10.000}}\ntopics:", "without a point"),
    ] {
        assert!(ALL.contains(from), "{from}");
        with_file(&server, "apply --yes", &ALL.replace(from, to)).ends(2).says(says);
    }
    let saga = "saga: s\ndeadline: 1h\nsteps:\n  - name: a\n    queue: a #the first\n    when: ! input.paid\n";
    server.rail_with(&["saga", "apply", "-"], saga).ends(2).says(":6: ").says("write `not`");
    let twice = r#"{"body": "x", "tags": {"a": "1", "a": "2"}}"#;
    server.rail_with(&["msg", "send", "q", "--jsonl", "-f", "-"], twice).ends(2).says("\"a\" once, but it comes twice");
    assert_eq!(rail(&server, "export").ends(0).stdout.trim(), "[namespaces.default]");

    let inexact = "queues:\n  a:\n    dispatch_rate: 0.0167\n    lease: 1s 1us\n    max_depth: 9007199254740993.0\n";
    with_file(&server, "apply --yes", inexact)
        .ends(0)
        .says("stdin:3: dispatch_rate is rounded to 0.017")
        .says("stdin:4: lease is rounded to 1s 1ms");
    let export = rail(&server, "export").ends(0).stdout;
    assert!(export.contains("max_depth = 9007199254740993\n"), "{export}");
    let misnamed = server.dir.path().join("export.yaml");
    std::fs::write(&misnamed, export).expect("written");
    server.rail(&["diff", "-f", misnamed.to_str().expect("UTF-8")]).ends(0);
}

#[test]
fn a_missing_topic_is_refused_with_the_command_that_creates_it() {
    let server = Server::start(&[]);
    let saga = "saga: s\ndeadline: 1h\nsteps: [{name: a, publish: -news}]";
    let apply = || server.rail_with(&["saga", "apply", "-n", "shop", "-"], saga);
    let said = apply().ends(4).says("would be lost").stderr;
    rail(&server, "saga ls -n shop").ends(0).says("no definitions yet");
    let command = said.split('`').find_map(|part| part.strip_prefix("rail ")).expect("a command");
    rail(&server, command).ends(0);
    apply().ends(0);
}

#[test]
fn a_file_for_another_namespace_than_the_given_one_is_refused() {
    let server = Server::start(&[]);
    let file = "[namespaces.production.queues.orders]";
    with_file(&server, "apply --yes -n staging", file).ends(2).says("namespace production, and not staging");
    rail(&server, "queue show orders -n production").ends(4);
    with_file(&server, "apply --yes -n production", file).ends(0);
}

#[test]
fn a_file_with_too_many_values_is_refused_with_the_limit() {
    let server = Server::start(&[]);
    let merges: String = (0..60).map(|n| format!("m{}: &m{0} {{<<: [*m{n}, *m{n}]}}\n", n + 1)).collect();
    for file in [format!("a = [{}]", "1,".repeat(600_000)), format!("m0: &m0 {{a: 1}}\n{merges}")] {
        with_file(&server, "diff", &file).ends(2).says("stdin: the file has more than 600000 keys and values");
    }
}
