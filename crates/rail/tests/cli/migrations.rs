//! `rail saga migrate`, and docs/how-to/migrate-sagas.md.

use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use ticketrail_client::Client;
use ticketrail_poll::{DEADLINE, poll};

use crate::background::{Background, path};
use crate::orders::{blocks, rail, settle, shows, states};
use crate::server::{Ran, Server};

/// Stores the next version of `order`.
fn apply(server: &Server, steps: &str) -> Ran {
    server.rail_with(&["saga", "apply", "-"], &format!("{{saga: order, deadline: 1h, steps: [{steps}]}}")).ends(0)
}

fn start(server: &Server, id: &str) {
    rail(server, &format!("saga start order {id} {{}}")).ends(0);
}

fn migrate(server: &Server, options: &str) -> Ran {
    rail(server, &format!("saga migrate order {options}"))
}

fn version(server: &Server, saga: &str) -> Value {
    rail(server, &format!("saga show order {saga} -o json")).ends(0).json()["version"].take()
}

/// The sagas that were migrated, were duplicates, were refused, had ended, and were not found.
fn counts(report: &Value) -> [u64; 5] {
    ["migrated", "duplicates", "refused", "ended", "not_found"].map(|key| report[key].as_u64().expect(key))
}

const PAY: &str = "{name: pay, queue: pay}";
const PAY_WITH_UNDO: &str = "{name: pay, queue: pay, undo: refund}";
const SHIP: &str = "{name: ship, queue: ship}";

#[test]
fn the_page_on_mending_a_saga_is_true() {
    let server = Server::start(&[]);
    let [files, texts] = ["yaml", "text"].map(|language| blocks("migrate-sagas.md", language));
    let wrong = files[0].replace(", undo: payment.refund", "").replace("parcel.pack", "parcel.pakc");
    server.rail_with(&["saga", "apply", "-"], &wrong).ends(0);
    for number in 1..=4 {
        start(&server, &format!("o-{number}"));
        if number < 4 {
            settle(&server, "payment.charge", &format!(r#"ack --result {{"payment_id":"p-{number}"}}"#));
        }
    }
    rail(&server, "saga cancel order o-1 --reason asked").ends(0);

    let applied = server.rail_with(&["saga", "apply", "-"], &files[0]).ends(0);
    applied.says(texts[0].trim_end());
    for text in &texts[1..] {
        let (command, expected) = text.split_once('\n').expect("a command");
        let ran = rail(&server, command.strip_prefix("$ rail ").expect("a prompt")).ends(0);
        similar_asserts::assert_eq!(ran.stdout + &ran.stderr, expected, "{command}");
    }
    rail(&server, "saga cancel order o-2 --reason asked").ends(0);
    assert_eq!(settle(&server, "payment.refund", "ack")["saga"]["id"], "o-2");
    assert_eq!(settle(&server, "parcel.pack", "ack")["saga"]["id"], "o-3");
    shows(&server, "order o-3", &["it now has version 2", "migrated - from version 1 to 2", "INC-42"]);

    let report = migrate(&server, "--to 2 --dry-run -o json").ends(0).json();
    let missed = json!({"id": "o-1", "shadow": false, "phase": "compensated", "step": "pay", "queue": "payment.refund",
        "unknown": false, "output": r#"{"payment_id":"p-1"}"#});
    assert_eq!(report["missed_undos"], json!([missed]));
    server.rail_with(&["saga", "apply", "-"], &files[1]).ends(0);
}

#[test]
#[ignore = "needs jq"]
fn the_script_of_that_page_repays_each_order_with_its_own_output_or_stops() {
    let server = Server::start(&[]);
    let write = |name: &str, content: &[u8]| std::fs::write(server.dir.path().join(name), content).expect("written");
    let outputs: [&[u8]; 4] = [br#"{"id": 12345678901234567891}"#, b"\xff\x00\n", b"-4711", b""];
    apply(&server, &format!("{PAY}, {SHIP}"));
    for (number, output) in outputs.iter().enumerate() {
        start(&server, &format!("o-{number}"));
        write("paid", output);
        settle(&server, "pay", &format!("ack --result-file {}", path(&server, "paid").display()));
        rail(&server, &format!("saga cancel order o-{number} --reason asked")).ends(0);
    }
    apply(&server, &format!("{PAY_WITH_UNDO}, {SHIP}"));
    let missed = migrate(&server, "--to 2 --all --dry-run -o json").ends(0).stdout;
    write("repay.yaml", blocks("migrate-sagas.md", "yaml")[1].as_bytes());
    let repay = |missed: &str, ids: &str| {
        write("missed.json", missed.as_bytes());
        write("repay.txt", ids.as_bytes());
        let script = format!("rail() {{ \"$RAIL\" \"$@\"; }}\n{}", blocks("migrate-sagas.md", "bash")[0]);
        let mut bash = server.command("bash");
        bash.args(["-c", &script]).env("RAIL", env!("CARGO_BIN_EXE_rail")).current_dir(server.dir.path());
        Ran::new(&["repay"], bash.output().expect("bash runs"))
    };
    repay(&missed.replace("\"with_outputs\": true", "\"with_outputs\": false"), "o-0\n")
        .ends(1)
        .says("permission read");
    repay(&missed, "o-9\no-0\n").ends(1).says("o-9 is not on the list");
    for _ in 0..2 {
        repay(&missed, "o-0\r\no-1\r\n\r\no-2\no-3").ends(0).says("o-3 has no output");
    }
    for (number, output) in outputs.iter().enumerate() {
        // Only the same input makes a second start a duplicate.
        write("paid", output);
        rail(&server, &format!("saga start repay o-{number} --file {}", path(&server, "paid").display())).ends(0);
        assert_eq!(settle(&server, "payment.repay", "ack")["saga"]["id"], format!("o-{number}"));
    }
    assert_eq!(rail(&server, "queue show payment.repay -o json").ends(0).json()["stats"]["ready"], 0);
    rail(&server, "saga start repay declined {}").ends(0);
    settle(&server, "payment.repay", "nack --permanent");
    assert!(rail(&server, "saga stuck repay").ends(0).stdout.contains("repay declined"));
}

#[test]
fn an_undo_that_the_old_worker_may_have_done_moves_only_if_repeats_are_allowed() {
    let server = Server::start(&[]);
    apply(&server, &format!("{PAY_WITH_UNDO}, {SHIP}"));
    start(&server, "o-1");
    settle(&server, "pay", "ack");
    rail(&server, "saga cancel order o-1 --reason asked").ends(0);
    settle(&server, "refund", "nack");
    apply(&server, &format!("{}, {SHIP}", PAY_WITH_UNDO.replace("refund", "repay")));
    let refused = migrate(&server, "--to 2 --all --reason fix").ends(5).says("with --allow-repeats");
    assert!(refused.stdout.contains("may_repeat"), "{}", refused.stdout);
    migrate(&server, "--to 2 --all --allow-repeats --reason checked").ends(0);
    assert_eq!(settle(&server, "repay", "ack")["saga"]["id"], "o-1");
}

#[test]
fn an_attempted_step_moves_if_the_inbox_is_shared() {
    let server = Server::start(&[]);
    apply(&server, &format!("{{name: pay, queue: pay}}, {SHIP}"));
    start(&server, "o-1");
    settle(&server, "pay", "nack");
    apply(&server, &format!("{{name: pay, queue: shop.pay}}, {SHIP}"));
    let refused = migrate(&server, "--to 2 --all --reason renamed").ends(5).says("--shared-inbox");
    assert!(refused.stdout.contains("may_repeat"), "{}", refused.stdout);
    migrate(&server, "--to 2 --all --shared-inbox --reason renamed").ends(0);
    assert_eq!(settle(&server, "shop.pay", "ack")["saga"]["id"], "o-1");
}

#[test]
fn a_saga_whose_past_and_future_both_change_moves_only_if_that_is_allowed() {
    let server = Server::start(&[]);
    apply(&server, &format!("{PAY}, {SHIP}"));
    start(&server, "o-1");
    settle(&server, "pay", "ack");
    apply(&server, "{name: pay, queue: shop.pay}, {name: ship, queue: shop.ship}");
    let refused = migrate(&server, "--to 2 --all --allow-repeats --reason fix").ends(5).says("--allow-branch-changes");
    assert!(refused.stdout.contains("branch_changed"), "{}", refused.stdout);
    migrate(&server, "--to 2 --all --allow-branch-changes --reason renamed").ends(0);
    assert_eq!(settle(&server, "shop.ship", "ack")["saga"]["id"], "o-1");
}

#[test]
fn refusals_that_name_other_steps_are_not_grouped() {
    let server = Server::start(&[]);
    let steps =
        |of: &str| ["pay", "pack", "ship"].map(|name| format!("{{name: {name}, queue: {of}{name}}}")).join(", ");
    apply(&server, &steps(""));
    for id in ["o-1", "o-2"] {
        start(&server, id);
        settle(&server, "pay", "ack");
    }
    settle(&server, "pack", "ack");
    apply(&server, &steps("shop."));
    let report = migrate(&server, "--to 2 --dry-run").ends(5).stdout;
    assert!(report.contains("target: pay, pack;") && report.contains("there: pack, ship;"), "{report}");
}

#[test]
fn a_dry_run_lists_missed_undos_whatever_version_their_sagas_have() {
    let server = Server::start(&[]);
    let steps = |undo| format!("{{name: hold, queue: hold, undo: release}}, {{name: pay, queue: pay{undo}}}, {SHIP}");
    let cancel_after_payment = |id| {
        start(&server, id);
        settle(&server, "hold", "ack");
        settle(&server, "pay", "ack");
        rail(&server, &format!("saga cancel order {id} --reason asked")).ends(0);
    };
    apply(&server, &steps(", undo: mail"));
    cancel_after_payment("moved");
    settle(&server, "mail", "ack");
    apply(&server, &steps(", undo: refund"));
    migrate(&server, "--to 2 --all --reason fix").ends(0);
    apply(&server, &steps(""));
    cancel_after_payment("newer");
    let missed = |expected_counts| {
        let report = migrate(&server, "--to 2 --all --dry-run -o json").json();
        assert_eq!(counts(&report), expected_counts);
        let undos = report["missed_undos"].as_array().expect("a list").iter();
        undos.map(|undo| json!([undo["id"], undo["sent_to"]])).collect::<Value>()
    };
    assert_eq!(missed([0, 1, 1, 0, 0]), json!([["moved", "mail"]]));
    for _ in 0..2 {
        settle(&server, "release", "ack");
    }
    assert_eq!(missed([0, 0, 0, 2, 0]), json!([["moved", "mail"], ["newer", null]]));
}

#[test]
fn a_dry_run_lists_the_missed_undos_of_a_saga_that_is_newer_than_the_target() {
    let server = Server::start(&[]);
    let steps =
        |undo| format!("{{name: hold, queue: hold, undo: release}}, {{name: pay, queue: pay, undo: {undo}}}, {SHIP}");
    apply(&server, &steps("refund"));
    rail(&server, "saga start order keeps-version-1 {} --shadow").ends(0);
    apply(&server, &steps("wrong"));
    start(&server, "o-1");
    settle(&server, "hold", "ack");
    settle(&server, "pay", "ack");
    rail(&server, "saga cancel order o-1 --reason asked").ends(0);
    settle(&server, "wrong", "ack");
    for selection in ["o-1", "--all"] {
        let report = migrate(&server, &format!("{selection} --to 1 --dry-run -o json")).json();
        assert_eq!(report["refusals"][0]["cause"], "newer_version");
        assert_eq!(report["missed_undos"][0]["sent_to"], "wrong");
    }
}

#[test]
fn refusals_are_grouped_and_the_rest_moves() {
    let server = Server::start(&[]);
    apply(&server, &format!("{PAY}, {SHIP}"));
    for number in 1..=5 {
        start(&server, &format!("o-{number}"));
    }
    for _ in 1..=4 {
        settle(&server, "pay", "ack");
    }
    let mail = "{name: mail, queue: mail, after: []}";
    apply(&server, &format!("{PAY}, {mail}")).says("5 unfinished sagas keep an older version");

    let table = migrate(&server, "--to 2 --all --dry-run").ends(3).says("nothing was changed").stdout;
    assert!(table.contains("mail, in 1 saga") && table.contains("o-1, o-2, o-3, …"), "{table}");
    assert_eq!(version(&server, "o-5"), 1);

    let report = migrate(&server, "--to 2 --all --reason mail -o json").ends(3).json();
    assert_eq!((counts(&report), &report["started_steps"]), ([1, 0, 4, 0, 0], &json!({"mail": 1})));
    let group = &report["refusals"][0];
    assert_eq!((&group["cause"], &group["step"], &group["count"]), (&json!("step_removed"), &json!("ship"), &json!(4)));
    assert_eq!(group["ids"], json!(["o-1", "o-2", "o-3", "o-4"]));
    assert_eq!(states(&server, "order o-5"), "running live live");

    assert_eq!(counts(&migrate(&server, "--to 2 --all --reason mail -o json").ends(5).json()), [0, 1, 4, 0, 0]);
    assert_eq!(counts(&migrate(&server, "o-5 o-5 o-9 --to 2 --reason mail -o json").ends(4).json()), [0, 1, 0, 0, 1]);
    apply(&server, &format!("{PAY}, {mail}")).says("has not changed").says("4 unfinished sagas keep");
}

#[test]
fn filters_select_and_a_compensating_saga_sends_its_new_undo() {
    let server = Server::start(&[]);
    let steps = |pay| format!("{pay}, {{name: hold, queue: hold, undo: release, status: HELD}}, {SHIP}");
    apply(&server, &steps(PAY));
    for id in ["o-1", "o-2"] {
        start(&server, id);
        settle(&server, "pay", "ack");
        settle(&server, "hold", "ack");
    }
    rail(&server, "saga cancel order o-1 --reason asked").ends(0);
    for line in ["o-3 {} --search-key c-3", "o-4 {}", "o-4 {} --shadow", "o-5 {} --shadow"] {
        rail(&server, &format!("saga start order {line}")).ends(0);
    }
    apply(&server, &steps(PAY_WITH_UNDO));
    for (selection, moved) in [
        ("--stuck", json!([])),
        ("--failing", json!([])),
        ("--older-than 1h", json!([])),
        ("--phase compensating", json!([["o-1", false]])),
        ("--status HELD", json!([["o-2", false]])),
        ("--all --search c-3", json!([["o-3", false]])),
        ("o-4 --shadow", json!([["o-4", true]])),
        ("--from 1", json!([["o-4", false], ["o-5", true]])),
        ("--from 1", json!([])),
    ] {
        let report = migrate(&server, &format!("{selection} --to 2 --reason refunds -o json")).ends(0).json();
        let sagas = report["sagas"].as_array().expect("sagas").iter().filter(|saga| saga["outcome"] == "migrated");
        assert_eq!(sagas.map(|saga| json!([saga["id"], saga["shadow"]])).collect::<Value>(), moved, "{selection}");
    }
    settle(&server, "release", "ack");
    assert_eq!(settle(&server, "refund", "ack")["saga"]["id"], "o-1");
    migrate(&server, "--to 1 --all --reason back").ends(2).says("deleted with its last saga");
}

#[test]
fn a_newer_saga_moves_back_only_if_it_is_asked_to() {
    let server = Server::start(&[]);
    for (id, steps) in [("o-1", PAY), ("o-2", PAY_WITH_UNDO), ("o-3", &format!("{PAY_WITH_UNDO}, {SHIP}"))] {
        apply(&server, steps);
        start(&server, id);
    }
    let report = migrate(&server, "--to 2 --all --reason fix -o json").ends(3).json();
    assert_eq!((counts(&report), &report["refusals"][0]["cause"]), ([1, 1, 1, 0, 0], &json!("newer_version")));
    assert_eq!(version(&server, "o-3"), 3);
    for (options, cause) in
        [("--wait 1s", "newer_version"), ("--dry-run", "newer_version"), ("--from 1", "other_version")]
    {
        let report = migrate(&server, &format!("o-3 --to 2 --reason back -o json {options}")).ends(5).json();
        assert_eq!((&report["refusals"][0]["cause"], &report["sagas"][0]["phase"]), (&json!(cause), &json!("running")));
    }
    start(&server, "o-4");
    migrate(&server, "o-4 --to 2 --from 3 --reason back").ends(0);
    assert_eq!([version(&server, "o-3"), version(&server, "o-4")], [3, 2]);
    migrate(&server, "--to 2 --from 3 --reason back").ends(0);
    assert_eq!(version(&server, "o-3"), 2);
}

#[test]
fn bad_input_is_refused_and_moves_nothing() {
    let server = Server::start(&[]);
    apply(&server, PAY);
    start(&server, "o-1");
    apply(&server, PAY_WITH_UNDO);
    let many: Vec<String> = (1..=100).map(|number| format!("o-{number}")).collect();
    let late_bad_id = format!("{} {} --to 2 --reason fix", many.join(" "), "z".repeat(300));
    for (options, says) in [
        ("--to 2 --reason fix", "none are selected"),
        ("--to 2 --all", "--reason"),
        ("--all --reason fix", "--to"),
        ("o-1 --to 2 --all --reason fix", "cannot be used with"),
        ("o-1 --to 2 --status PAID --reason fix", "cannot be used with"),
        ("--shadow --to 2 --all --reason fix", "cannot be used with"),
        ("--to 0 --all --reason fix", "expected a version from 1"),
        ("--to 3 --search nobody --reason fix", "up to 2, but got 3"),
        ("--to 2 --from 9 --reason fix", "up to 2, but got 9"),
        ("--to 2 --from 2 --reason fix", "are both 2"),
        ("--to 2 --search= --reason fix", "--search"),
        ("--to 2 --status= --reason fix", "--status"),
        ("--to 2 --phase completed --reason fix", "have ended"),
        (&format!("--to 2 --all --reason {}", "x".repeat(513)), "512"),
        (&late_bad_id, "expected"),
    ] {
        assert_eq!(migrate(&server, options).ends(2).says(says).stdout, "", "{options}");
    }
    rail(&server, "saga migrate oder --to 2 --all --reason fix").ends(4).says("oder");
    assert_eq!(version(&server, "o-1"), 1);
}

#[test]
fn a_leased_message_is_waited_for_but_not_for_ever() {
    let server = Server::start(&[]);
    apply(&server, PAY);
    start(&server, "o-1");
    let message = rail(&server, "msg receive pay --wait 20s --lease 10m -o jsonl").ends(0).json();
    apply(&server, "{name: pay, queue: charge}");
    let report =
        migrate(&server, "--to 2 --all --wait 200ms --reason fix -o json").ends(5).says("longer --wait").json();
    assert_eq!(report["refusals"][0]["cause"], "leased");

    // The move of this saga shows that the other one has had its first attempt.
    rail(&server, "saga start order o-2 {}").ends(0);
    apply(&server, "{name: pay, queue: bill}");
    let mut migration =
        Background::rail(&server, &["saga", "migrate", "order", "--to=3", "--all", "--allow-repeats", "--reason=fix"]);
    poll(DEADLINE, || Ok((version(&server, "o-2") == 3).then_some(()))).expect("the free saga moves");
    assert_eq!(version(&server, "o-1"), 1);
    rail(&server, &format!("msg release {}", message["lease_token"].as_str().expect("a token"))).ends(0);
    migration.ends(0);
    assert_eq!(version(&server, "o-1"), 3);
}

#[test]
fn more_sagas_than_a_page_holds_are_counted_and_moved() {
    const SAGAS: u64 = 1_050;
    let server = Server::start(&[]);
    apply(&server, PAY);
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = Client::builder().address(&server.address).connect().expect("a client");
        let starts =
            (0..SAGAS).map(|number| client.saga("order").start_bytes(format!("o-{number}"), "{}").into_future());
        let started = tokio::time::timeout(Duration::from_secs(120), futures::future::try_join_all(starts)).await;
        started.expect("in time").expect("started");
    });
    apply(&server, "{name: pay, queue: charge}").says("1050 unfinished sagas keep");
    let report = migrate(&server, "--to 2 --all --reason fix -o json").ends(0).json();
    assert_eq!((counts(&report), &report["moved_steps"]), ([SAGAS, 0, 0, 0, 0], &json!({"pay": SAGAS})));
    assert_eq!(rail(&server, "queue show charge -o json").ends(0).json()["stats"]["ready"], SAGAS);
}

/// The tokens are the names.
const ACCESS: &str = r#"
[identities.chief]
tokens = ["sha256:9285827b8031a1dbe7d1d04eb8a08c8891ee424a8002cfc7dd2df3d82cbff611"]
allow = [{ verbs = ["view", "read", "send", "receive", "operate", "configure"], namespace = "*" }]

[identities.porter]
tokens = ["sha256:f78b1bbdaafa735f1912927e79c9e160bcf40c8a86c9c1507bb4427fdfd9f452"]
allow = [{ verbs = ["view"] }]
"#;

#[test]
fn a_viewer_gets_a_dry_run_without_outputs_and_moves_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let files = [
        ("access.toml", ACCESS.to_owned()),
        ("1.yaml", format!("{{saga: order, deadline: 1h, steps: [{PAY}, {SHIP}]}}")),
        ("2.yaml", format!("{{saga: order, deadline: 1h, steps: [{PAY_WITH_UNDO}, {SHIP}]}}")),
    ];
    let [access, first, second] = files.map(|(name, text)| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).expect("written");
        path.display().to_string()
    });
    let server = Server::start_in(dir, &["--access-file", &access]);
    let rail = |token: &str, line: &str| {
        server.rail_with(&line.split(' ').chain(["--token-file", "/dev/stdin"]).collect::<Vec<_>>(), token)
    };
    for line in [
        &format!("saga apply {first}"),
        "saga start order o-1 x",
        "saga complete order o-1 pay --result p-1 --reason paid",
        "saga cancel order o-1 --reason asked",
        "saga start order o-2 x",
        &format!("saga apply {second}"),
    ] {
        rail("chief", line).ends(0);
    }
    let dry_run = "saga migrate order --to 2 --from 1 --dry-run -o json";
    let report = rail("porter", dry_run).ends(0).says("need the permission `read`").json();
    assert_eq!((&report["missed_undos"][0]["id"], &report["missed_undos"][0]["output"]), (&json!("o-1"), &Value::Null));
    rail("porter", "saga migrate order --to 2 --all --reason fix").ends(7);
    let report = rail("chief", dry_run).ends(0).json();
    assert_eq!((counts(&report), &report["missed_undos"][0]["output"]), ([1, 0, 0, 1, 0], &json!("p-1")));
}

#[tokio::test]
async fn a_lost_fence_moves_nothing() {
    let server = Server::start(&[]);
    apply(&server, &format!("{PAY}, {SHIP}"));
    start(&server, "o-1");
    apply(&server, &format!("{PAY_WITH_UNDO}, {SHIP}"));
    let client = Client::builder().address(&server.address).connect().expect("a client");
    let held = client.singleton("deploy").acquire().ttl(DEADLINE).await.expect("the singleton");
    let fenced = |epoch: u64| migrate(&server, &format!("--to 2 --all --reason fix --fence deploy:{epoch}"));
    assert!(fenced(held.epoch() + 1).stderr.contains("deploy"));
    assert_eq!(version(&server, "o-1"), 1);
    fenced(held.epoch()).ends(0);
    assert_eq!(version(&server, "o-1"), 2);
    client.close().await;
}

#[test]
fn a_migration_waits_for_its_quota() {
    let dir = tempfile::tempdir().expect("a directory");
    let access = dir.path().join("access.toml");
    let limited = format!("{ACCESS}quotas = {{ requests_per_second = 2 }}\n");
    std::fs::write(&access, limited).expect("written");
    let definitions = [PAY, PAY_WITH_UNDO].map(|pay| {
        let file = dir.path().join(format!("{}.yaml", pay.len()));
        std::fs::write(&file, format!("{{saga: order, deadline: 1h, steps: [{pay}, {SHIP}]}}")).expect("written");
        format!("saga apply {}", file.display())
    });
    let server = Server::start_in(dir, &["--access-file", &access.display().to_string()]);
    let rail = |token: &str, line: &str| {
        server.rail_with(&line.split(' ').chain(["--token-file", "/dev/stdin"]).collect::<Vec<_>>(), token)
    };
    for line in [&definitions[0], "saga start order o-1 x", &definitions[1]] {
        rail("chief", line).ends(0);
    }
    let report = rail("porter", "saga migrate order --to 2 --all --dry-run -o json").ends(0).json();
    assert_eq!(counts(&report), [1, 0, 0, 0, 0]);
}

#[test]
fn a_running_migration_does_not_take_back_another() {
    for selection in [&["--all"][..], &["--from=1"], &["o-1", "o-2"]] {
        let server = Server::start(&[]);
        apply(&server, PAY);
        start(&server, "o-1");
        let message = rail(&server, "msg receive pay --wait 20s --lease 10m -o jsonl").ends(0).json();
        start(&server, "o-2");
        apply(&server, "{name: pay, queue: charge}");
        let command =
            ["saga", "migrate", "order", "--to=2", "--allow-repeats", "--allow-branch-changes", "--reason=fix"];
        let mut first = Background::rail(&server, &[&command, selection].concat());
        poll(DEADLINE, || Ok((version(&server, "o-2") == 2).then_some(()))).expect("the free saga moves");

        apply(&server, &format!("{PAY}, {SHIP}"));
        migrate(&server, "o-1 --to 3 --reason ship").ends(0);
        rail(&server, &format!("msg release {}", message["lease_token"].as_str().expect("a token"))).ends(0);
        first.ends(3);
        assert_eq!(version(&server, "o-1"), 3, "{selection:?}");
    }
}

#[test]
fn a_second_look_leaves_a_saga_that_another_migration_has_brought_to_its_source() {
    let server = Server::start(&[]);
    let steps = |last| format!("{PAY}, {{name: {last}, queue: {last}}}");
    apply(&server, &steps("pack"));
    start(&server, "risky");
    apply(&server, &steps("wrap"));
    start(&server, "kept");
    apply(&server, &steps("check"));
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = Client::builder().address(&server.address).connect().expect("a client");
        let starts = (0..600).map(|number| client.saga("order").start_bytes(format!("o-{number}"), "{}").into_future());
        let started = tokio::time::timeout(Duration::from_secs(120), futures::future::try_join_all(starts)).await;
        started.expect("in time").expect("started");
    });
    let mut rollback = Background::rail(&server, &["saga", "migrate", "order", "--from=3", "--to=2", "--reason=back"]);
    poll(DEADLINE, || Ok((version(&server, "o-0") == 2).then_some(()))).expect("the rollback begins");
    rollback.signal(Signal::SIGSTOP);
    migrate(&server, "risky --to 3 --reason fraud").ends(0);
    // On a slow machine, it may have reached its last saga, and looked again, before it was stopped.
    let will_look_again = version(&server, "o-99") == 3;
    rollback.signal(Signal::SIGCONT);
    let status = poll(DEADLINE, || Ok(rollback.has_ended())).expect("the rollback ends");
    assert!(status.code() == Some(3) || !will_look_again, "{}", rollback.said());
    assert_eq!(version(&server, "risky"), 3);
}
