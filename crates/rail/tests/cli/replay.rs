//! Topics with a retention: `rail topic read`, `subscribe --from`, `replay`, and the retention in files.

use std::process::Stdio;

use serde_json::Value;
use ticketrail_poll::{DEADLINE, poll};

use crate::server::{Ran, Server};

const FILE: &str = "[topics.orders]\nretention = { max_age = \"7d\", max_bytes = \"1MiB\" }\n";

#[test]
fn events_are_kept_read_and_replayed() {
    let server = Server::start(&[]);
    let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
    let rail = |line| server.rail(&words(line));
    let json = |line| server.rail(&[words(line), words("-o json")].concat()).ends(0).json();
    let sequences = |events: Value| -> Vec<u64> {
        events.as_array().expect("a list").iter().filter_map(|event| event["sequence"].as_u64()).collect()
    };
    rail("topic create orders").ends(0);
    rail("topic subscribe orders books --from earliest").ends(2).says("expected a topic with a retention");
    server.rail_with(&words("apply -f - --yes"), FILE).ends(0);
    let exported = rail("export").ends(0).stdout;
    assert!(exported.contains("max_bytes = \"1 MiB\""), "{exported}");
    server.rail_with(&words("diff -f -"), &exported).ends(0);
    rail("topic create orders --retention-age 1d --retention-bytes 2MiB")
        .ends(0)
        .says("retention 7days or 1 MiB -> 1day or 2 MiB");
    for (body, order) in [("a", "o-1"), ("b", "o-2"), ("c", "o-1")] {
        server.rail(&["topic", "publish", "orders", body, "--aggregate", order]).ends(0);
    }
    assert_eq!(sequences(json("topic read orders --aggregate o-1")), [1, 3]);
    assert_eq!(sequences(json("topic read orders --from 1h --until 2")), [1, 2]);
    rail("topic read orders --limit 2").ends(0).says("--from 3");

    rail("queue create books --max-depth 1").ends(0);
    rail("topic subscribe orders books --from 2").ends(0);
    let shows =
        |text: &str| poll(DEADLINE, || Ok(rail("topic show orders").ends(0).stdout.contains(text).then_some(())));
    shows("behind; catch-up of 2 to 3 waits because its queue is full: 1 copied").expect("a cursor that waits");
    rail("topic subscribe orders books --from 1").ends(0).says("--from does nothing");
    rail("queue update books --max-depth 100").ends(0);
    shows("live; catch-up of 2 to 3 completed: 2 copied").expect("a live subscription");
    let event = json("msg receive books")[0]["event"].clone();
    assert_eq!((event["sequence"].as_u64(), event["replayed"].as_bool()), (Some(2), Some(true)));

    assert_eq!(json("topic replay orders books --from earliest --dry-run")["events"], 3);
    rail("topic replay orders books --from earliest").ends(2).says("copy 3 events");
    let replayed = json("topic replay orders books --from earliest --wait --yes");
    assert_eq!((replayed["state"].as_str(), replayed["copied"].as_u64()), (Some("completed"), Some(3)));
    rail("queue update books --max-depth 1").ends(0);
    rail("topic replay orders books --from 1 --yes").ends(0).says("the replay goes on");
    let cancelled = json("topic replay orders books --cancel");
    assert_eq!((cancelled["state"].as_str(), cancelled["remaining"].as_u64()), (Some("cancelled"), Some(3)));
    let audit = rail("audit ls -o jsonl").ends(0).stdout;
    assert!(
        audit.contains("replay events") && audit.contains("cancel replay") && audit.contains("from=earliest"),
        "{audit}"
    );

    rail("topic create orders --no-retention").ends(2).says("delete the 3 events");
    rail("topic create orders --no-retention --yes").ends(0);
    rail("topic read orders").ends(2).says("keeps no events");
}

fn rail(server: &Server, line: &str) -> Ran {
    server.rail(&line.split(' ').collect::<Vec<_>>())
}

/// A server with the topic `orders`, which has had five events and keeps the last two, and its subscription `mail`.
fn with_removed_events() -> Server {
    let server = Server::start(&[]);
    rail(&server, "topic create orders --retention-age 7d --retention-bytes 300B").ends(0);
    rail(&server, "topic subscribe orders mail").ends(0);
    for _ in 0..5 {
        rail(&server, "topic publish orders x").ends(0);
    }
    let first = || rail(&server, "topic show orders -o json").ends(0).json()["kept"]["first_sequence"].as_u64();
    poll(DEADLINE, || Ok((first() == Some(4)).then_some(()))).expect("a trim");
    server
}

#[test]
fn whatever_begins_in_the_past_says_what_is_not_kept() {
    const GAP: &str = "3 events are no longer kept";
    let server = with_removed_events();
    let rail = |line: &str| rail(&server, line);
    let count = rail("topic replay orders mail --from 1h --dry-run -o json").ends(0).says(GAP).json();
    assert_eq!((&count["missed"], &count["gap"]["cause"]), (&3.into(), &"removed".into()));
    rail("topic replay orders mail --from 1h").ends(2).says(GAP);
    let replayed = rail("topic replay orders mail --from 1h --wait --yes").ends(1).says(GAP).stdout;
    assert!(replayed.contains("replay of 1 to 5 completed with gaps: 2 copied, 3 MISSED"), "{replayed}");
    rail("topic read orders --from 1h").ends(0).says(GAP);
    rail("topic read orders --until 2").ends(0).says("2 events are no longer kept");
    rail("topic subscribe orders search --from 1h").ends(0).says(GAP);
    let shown = rail("topic show orders -o json").ends(0).json();
    assert_eq!(shown["subscriptions"][1]["cursor"]["gap"]["max_events"], 3);

    let oldest = rail("topic read orders -o json").ends(0).says("begin with number 4").json();
    let oldest = oldest[0]["published_at"].as_str().expect("a time").replace('T', " ").replace('Z', " +0000 UTC");
    for from in ["4", &oldest] {
        let whole = server.rail(&["topic", "replay", "orders", "mail", "--from", from, "--wait", "--yes"]).ends(0);
        assert!(whole.stdout.contains("completed: 2 copied\n") && !whole.stderr.contains("kept"), "{}", whole.stdout);
    }
    rail("topic replay orders mail --from earliest --wait --yes").ends(0).says("begin with number 4");

    rail("topic create late").ends(0);
    rail("topic publish late x").ends(0);
    rail("topic create late --retention-age 7d --retention-bytes 1MiB").ends(0);
    rail("topic read late --from 1h").ends(0).says("1 event is not kept: published before the retention was set");
}

#[test]
fn a_replay_that_is_waited_for_says_how_it_has_ended() {
    for (end, code, words) in [
        ("queue purge mail --yes", 0, "completed: 1 copied"),
        ("topic replay orders mail --cancel", 1, "cancelled: 0 copied, 1 not read"),
        ("queue delete mail --yes", 4, "its queue was deleted"),
        ("topic unsubscribe orders mail", 4, "its queue was unsubscribed from orders"),
        ("topic delete orders --yes", 4, "topic orders was deleted"),
    ] {
        let server = with_removed_events();
        rail(&server, "queue update mail --max-depth 1").ends(0);
        let args = ["topic", "replay", "orders", "mail", "--from", "5", "--wait", "--yes"];
        let mut command = server.command(env!("CARGO_BIN_EXE_rail"));
        let waiting = command.args(args).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("started");
        let waits = || rail(&server, "topic show orders").ends(0).stdout.contains("waits because its queue is full");
        poll(DEADLINE, || Ok(waits().then_some(()))).expect("a replay that waits");
        rail(&server, end).ends(0);
        let ran = Ran::new(&args, waiting.wait_with_output().expect("ended")).ends(code);
        assert!(ran.stdout.contains(words) || ran.stderr.contains(words), "{end}: {}{}", ran.stdout, ran.stderr);
    }
}

#[test]
fn suggested_commands_are_accepted_as_printed() {
    let server = Server::start(&[]);
    let in_shop = |line: &str| rail(&server, &format!("{line} -n shop"));
    let follow = |ran: Ran| {
        let commands: Vec<&str> = ran.stderr.split('`').filter_map(|part| part.strip_prefix("rail ")).collect();
        assert!(!commands.is_empty(), "expected a suggestion in {:?}", ran.stderr);
        commands.into_iter().for_each(|command| drop(rail(&server, command).ends(0)));
    };
    follow(in_shop("topic ls").ends(0));
    follow(in_shop("topic subscribe order-evnts mail").ends(4));
    follow(in_shop("topic publish orders x").ends(4));
    in_shop("topic show order-events").ends(0);
    follow(in_shop("topic publish orders x").ends(0));
    in_shop("topic create orders --retention-age 7d --retention-bytes 1MiB").ends(0);
    follow(in_shop("topic replay orders mail --from 1 --yes").ends(4));
    in_shop("queue create mail --max-depth 1").ends(0);
    in_shop("topic subscribe orders mail").ends(0);
    in_shop("topic publish orders x").ends(0);
    for from in ["earliest", "2", "1h"] {
        follow(in_shop(&format!("topic subscribe orders mail --from {from}")).ends(0));
    }
    follow(in_shop("topic replay orders mail --from 2 --yes").ends(0));
    let while_it_runs = in_shop("topic subscribe orders mail --from 2").ends(0).stderr;
    assert!(!while_it_runs.contains('`'), "{while_it_runs}");
}
