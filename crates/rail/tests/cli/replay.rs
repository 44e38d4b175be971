//! Topics with a retention: `rail topic read`, `subscribe --from`, `replay`, and the retention in files.

use serde_json::Value;
use ticketrail_poll::{DEADLINE, poll};

use crate::server::Server;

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
