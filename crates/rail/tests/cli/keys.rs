//! `rail queue keys` and `rail queue key`, keys in files, and what other commands say of a held key.

mod operations;

use serde_json::{Value, json};

use crate::server::{Ran, Server};

/// Runs a line whose words have no spaces. `''` is an empty word.
pub(crate) fn run(server: &Server, line: &str) -> Ran {
    server.rail(&line.split(' ').map(|word| if word == "''" { "" } else { word }).collect::<Vec<_>>())
}

pub(crate) fn json(server: &Server, line: &str) -> Value {
    run(server, &format!("-o json {line}")).ends(0).json()
}

#[track_caller]
fn prints(server: &Server, line: &str, text: &str) {
    let printed = run(server, line).ends(0).stdout;
    let words = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains(text), "rail {line}: expected {text:?} in\n{printed}");
}

/// One field of each key that a line lists.
fn each(server: &Server, line: &str, field: &str) -> Value {
    json(server, line).as_array().expect("a list").iter().map(|key| key[field].clone()).collect()
}

/// Sends a message of a seller to `labels`, and returns its id.
fn send(server: &Server, seller: &str) -> String {
    let header = if seller.is_empty() { String::new() } else { format!(" -H seller={seller}") };
    let sent = json(server, &format!("msg send labels label{header}"));
    sent[0]["id"].as_str().expect("an id").to_owned()
}

#[test]
fn keys_are_listed_and_have_rules() {
    let server = Server::start(&[]);
    run(&server, "queue create labels").ends(0);
    assert!(!run(&server, "queue show labels").ends(0).stdout.contains("key"));
    run(&server, "queue keys labels").ends(0).says("has no keys");
    run(&server, "queue key pause labels acme").ends(2).says("has no key_by");
    run(&server, "queue update labels --key-by seller").ends(2).says("header:NAME");
    run(&server, "queue update labels --key-by header:seller --key-max-leased 1 --key-rate 2.5 --key-max-depth 3")
        .ends(0);
    prints(&server, "queue show labels", "key by header:seller key max leased 1 key rate 2.5 key max depth 3");
    run(&server, "queue keys labels").ends(0).says("no key of labels has messages or a rule");

    for seller in ["zenith", "zenith", "zenith", "acme", "acme", ""] {
        send(&server, seller);
    }
    run(&server, "msg send labels more -H seller=zenith").ends(9).says("rail queue key set labels zenith");
    assert_eq!(each(&server, "queue keys labels", "key"), json!(["zenith", "acme", ""]));
    assert_eq!(each(&server, "queue keys labels --by-name", "depth"), json!([1, 2, 3]));
    run(&server, "queue keys labels --limit 2").ends(0).says("the 2 largest");
    run(&server, "queue keys labels --by-name --limit 2").ends(0).says("the first 2");
    let all = run(&server, "queue keys labels --limit 3").ends(0).says("without a value for header:seller: 1.");
    assert!(!all.stderr.contains("largest"), "{}", all.stderr);
    run(&server, "queue keys labels --limit 1001").ends(2).says("--by-name");
    prints(&server, "queue keys labels --key ''", "RULE \"\" 1 1 0 ");
    run(&server, "msg receive labels").ends(0);
    prints(&server, "queue keys labels", "max_leased 1 max_leased 1, rate 2.5, max_depth 3 - acme");

    run(&server, "queue key set labels acme").ends(2).says("none is given");
    run(&server, "queue key set labels acme --weight 0").ends(2).says("pause it");
    run(&server, "queue key set labels acme --weight 4 --rate 0").ends(0);
    prints(&server, "queue key pause labels acme", "delivery held: the key is paused");
    let set = json(&server, "queue key set labels acme --burst 7");
    let rule = json!({"weight": 4, "max_leased": null, "rate": 0.0, "burst": 7, "max_depth": null, "paused": true});
    assert_eq!((&set["rule"], &set["effective"]["max_leased"]), (&rule, &json!(1)));
    prints(&server, "queue key set labels acme --replace --max-depth 9", "its rule sets max_depth, paused");
    assert_eq!(json(&server, "queue key resume labels acme")["hold"], Value::Null);
    run(&server, "queue key pause labels -- -dash").ends(0);
    assert_eq!(each(&server, "queue keys labels --rules", "key"), json!(["-dash", "acme"]));
    assert_eq!(run(&server, "queue key unset labels acme").ends(0).stderr, "");
    run(&server, "queue key unset labels acme").ends(0).says("had no rule");
    run(&server, "queue key unset labels -- -dash").ends(0).says("was paused, and is delivered again");
    assert_eq!(json(&server, "queue update labels --key-by none")["settings"]["key_by"], "");
}

#[test]
fn messages_that_are_older_than_the_keys_are_pointed_out() {
    let server = Server::start(&[]);
    run(&server, "queue create labels").ends(0);
    send(&server, "acme");
    for line in ["queue update labels --key-by header:seller", "queue keys labels"] {
        run(&server, line).ends(0).says("from before the keys were turned on: 1.");
    }
    run(&server, "msg receive labels --auto-ack").ends(0);
    send(&server, "acme");
    assert_eq!(run(&server, "queue keys labels").ends(0).stderr, "");
}

#[test]
fn whatever_waits_for_a_held_key_says_so() {
    let server = Server::start(&[]);
    run(&server, "namespace set default --key-by header:seller").ends(0);
    prints(&server, "namespace show default", "key by header:seller");
    assert_eq!(json(&server, "queue create labels")["limits"], json!([]));
    prints(&server, "queue show labels", "delivery on");
    run(&server, "queue key pause labels acme").ends(0);
    let id = send(&server, "acme");

    prints(&server, &format!("msg get {id}"), "held by its key acme is paused");
    let message = json(&server, &format!("msg get {id}"));
    assert_eq!((&message["key"], &message["held_by"]["key_hold"]["reason"]), (&json!("acme"), &json!("paused")));
    prints(&server, &format!("find {id}"), "ready: its key acme is paused");
    let held = "all ready messages are held by their keys";
    prints(&server, "queue show labels", &format!("delivery held back: {held}"));
    prints(&server, "check queue labels --depth-crit 9", held);
    prints(&server, "queue ls", "labels (keys held)");
    prints(&server, "top --once --interval 200ms", "labels (keys held)");
    run(&server, "msg receive labels --wait 0s").ends(0).says(held);

    let peeked = run(&server, "msg peek labels -o jsonl").ends(0).stdout;
    assert!(peeked.contains(r#""key":"acme""#), "{peeked}");
    server.rail_with(&["msg", "send", "labels", "--jsonl"], &peeked).ends(0);
    assert_eq!(each(&server, "queue keys labels", "depth"), json!([2]));
    send(&server, "zenith");
    prints(&server, "queue show labels", "delivery on");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sdk_shows_which_key_holds_a_message() -> anyhow::Result<()> {
    use ticketrail_client::{Client, HeldBy, KeyHoldReason};

    let server = Server::start(&[]);
    run(&server, "queue create labels --key-by header:seller").ends(0);
    let client = Client::builder().address(&server.address).connect()?;
    client.admin().pause_key("labels", "acme").await?;
    let id = send(&server, "acme");
    let queue = client.admin().queue("labels").await?;
    assert!(queue.limits.is_empty() && queue.stats.is_held_by_keys(), "{queue:?}");
    let found = client.get(&id).await?;
    let message = found.message().expect("a message");
    assert_eq!(message.key.as_deref(), Some("acme"));
    assert!(matches!(&message.held_by, Some(HeldBy::Key(hold)) if hold.reason == KeyHoldReason::Paused), "{message:?}");
    client.close().await;
    Ok(())
}

pub(crate) fn with_file(server: &Server, line: &str, file: &str) -> Ran {
    server.rail_with(&line.split(' ').chain(["-f", "-"]).collect::<Vec<_>>(), file)
}

#[test]
fn a_file_replaces_rules_and_never_changes_a_pause() {
    let server = Server::start(&[]);
    let apply = |file: &str| with_file(&server, "apply --yes --prune", file);
    let rules = || each(&server, "queue keys labels --rules", "key");
    apply("[queues.labels.keys.acme]\nweight = 4\n").ends(2).says("key acme of queue default/labels");
    run(&server, "queue show labels").ends(4);
    apply(&format!("[queues.labels.keys.{}]\nweight = 4\n", "k".repeat(257))).ends(2).says("by its hash");

    let queue = "[queues.labels]\nkey_by = \"header:seller\"\nkey_max_leased = 5\n";
    let file = format!("{queue}keys.acme = {{ weight = 4, rate = 1.0004 }}\nkeys.\"\" = {{ max_leased = 0 }}\n");
    apply(&file).ends(0).says("3 changes made");
    for key in ["acme", "zenith"] {
        run(&server, &format!("queue key pause labels {key}")).ends(0);
    }
    with_file(&server, "diff --prune", &file).ends(0);
    let exported = run(&server, "export").ends(0).stdout;
    assert!(
        exported.contains("labels.keys.acme]\nweight = 4\nrate = 1.0\n") && !exported.contains("zenith"),
        "{exported}"
    );

    let changed = format!("{queue}keys.acme = {{ weight = 2 }}\n");
    let diff = with_file(&server, "diff", &changed).ends(1).stdout;
    assert!(
        diff.contains("default/labels key acme  weight 4 -> 2, rate 1.0 -> not set") && !diff.contains("delete"),
        "{diff}"
    );
    apply(queue).ends(0).says("nothing to change");
    apply(&changed).ends(0).says("2 changes made");
    assert_eq!(rules(), json!(["acme", "zenith"]));
    apply(&format!("{queue}keys = {{}}\n")).ends(0).says("1 changes made");
    assert_eq!(each(&server, "queue keys labels --key acme", "rule")[0]["weight"], Value::Null);
    assert_eq!(each(&server, "queue keys labels", "hold")[0]["reason"], "paused");
}

#[test]
fn a_queue_that_has_lost_its_key_by_is_exported_and_made_plain() {
    let (server, other) = (Server::start(&[]), Server::start(&[]));
    run(&server, "queue create labels --key-by group --key-max-leased 5").ends(0);
    run(&server, "queue key set labels acme --weight 4").ends(0);
    run(&server, "queue update labels --key-by none").ends(0);
    let exported = run(&server, "export").ends(0).says("leaves out key_max_leased, the rules of its keys").stdout;
    with_file(&server, "diff --prune", &exported).ends(0);
    with_file(&other, "apply --yes", &exported).ends(0);

    // A queue can have max_wait only once its rules are gone.
    let plain = "[queues.labels]\nkey_by = \"none\"\nmax_wait = \"1m\"\nkeys = {}\n";
    with_file(&server, "apply --yes", plain).ends(2).says("still has rules");
    with_file(&server, "apply --yes --prune", plain).ends(0).says("2 changes made");
    assert_eq!(json(&server, "queue show labels")["stats"]["keys"], Value::Null);
}

#[test]
fn a_step_has_a_key_where_its_queue_has_key_by() {
    let server = Server::start(&[]);
    let saga = "deadline: 15m, steps: [{name: print, queue: labels, key: input.seller}]";
    let keyless = "{saga: order, deadline: 15m, steps: [{name: print, queue: labels}]}";
    run(&server, "queue create labels").ends(0);
    server.rail_with(&["saga", "apply", "-"], keyless).ends(0);
    run(&server, "queue update labels --key-by group").ends(2).says("without a `key`");
    let both = format!("{{sagas: {{order: {{{saga}}}}}, queues: {{labels: {{key_by: group}}}}}}");
    with_file(&server, "apply --yes", &both).ends(0);
    server.rail_with(&["saga", "apply", "-"], keyless).ends(2).says("give the step a `key`");
    prints(&server, "saga graph order", "queue labels, key input.seller");
    prints(&server, "export", "key = \"input.seller\"");

    run(&server, "queue key pause labels acme").ends(0);
    run(&server, r#"saga start order o-1 {"seller":"acme"}"#).ends(0);
    prints(&server, "saga show order o-1", "held back its key \"acme\" is paused");
    let hold = json!({"key": "acme", "reason": "paused", "more_at": null});
    assert_eq!(json(&server, "saga show order o-1")["steps"][0]["key_hold"], hold);
}
