//! `quickcart demo`, small, and `quickcart mend`: their faults take effect, their audits are clean, and they clean up.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

/// Runs `quickcart`, which must succeed and leave no files. Returns its report, and what it said meanwhile.
fn run(line: &str) -> (Value, String) {
    let rail = std::env::var_os("TICKETRAIL_TEST_RAIL_BIN")
        .expect("TICKETRAIL_TEST_RAIL_BIN names a built `rail`, as under `cargo xtask ignored`");
    let temp = tempfile::tempdir().expect("a directory");
    let output = Command::new(env!("CARGO_BIN_EXE_quickcart"))
        .args(line.split(' '))
        .args(["--json", "--rail"])
        .arg(rail)
        .env("TMPDIR", temp.path())
        .output()
        .expect("ran");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(0), "{said}\n{}", String::from_utf8_lossy(&output.stdout));
    let left: Vec<_> = temp.path().read_dir().expect("read").collect();
    assert!(left.is_empty(), "{left:?}");
    (serde_json::from_slice(&output.stdout).expect("json"), said)
}

#[test]
#[ignore = "needs the program rail"]
fn a_small_demo_breaks_no_rule_and_leaves_nothing() {
    let (report, said) = run("demo --orders 500 --rate 15 --gateway-pause 3s --courier-shortage 9s");
    assert_eq!(report["accepted"], 500, "{report}");
    assert_eq!(report["outbox"], Path::new("/usr/lib/postgresql").is_dir(), "{said}");
    assert!(report["with_lines"].as_u64() > Some(50) && report["picked_up"].as_u64() > Some(10), "{report}");
    assert_eq!(report["breaches"].as_object().map(serde_json::Map::len), Some(0), "{report}");
    let ended = ["confirmed", "cancelled", "needs_review"].map(|end| report[end].as_u64().expect("a count"));
    assert_eq!(ended.iter().sum::<u64>(), 500, "{report}");
    assert!(ended[0] > 250 && ended[1] > 10, "{report}");
    let stores = ["flood", "limit", "most_at_once", "served_meanwhile", "confirmed_meanwhile"];
    let [flood, limit, at_once, served, confirmed] = stores.map(|key| report["stores"][key].as_u64().expect("a count"));
    assert!(flood >= 45 && limit == 3 && (2..=limit).contains(&at_once), "{report}");
    assert!((1..=served).contains(&confirmed), "{report}");
    for kill in report["leader_kills"].as_array().expect("kills") {
        assert_ne!(kill["node"], kill["next"], "{report}");
        assert!(kill["outage_ms"].as_u64() <= report["longest_write_outage_ms"].as_u64(), "{report}");
    }
    assert_eq!(report["found"]["by_customer"], ended[0], "{report}");
    assert!(report["found"]["by_payment"].as_u64() > Some(200), "{report}");
}

#[test]
#[ignore = "needs the program rail"]
fn a_thousand_running_orders_are_mended_while_leaders_die() {
    let (report, _) = run("mend");
    let count = |key: &str| report[key].as_u64().expect("a count");
    assert_eq!((count("orders"), count("migrated")), (1_000, 1_000), "{report}");
    assert_eq!(report["leader_kills"].as_array().map(Vec::len), Some(3), "{report}");
    assert_eq!(report["breaches"].as_object().map(serde_json::Map::len), Some(0), "{report}");
    assert!(count("moved_to_the_right_queue") > 400 && count("confirmed") > 500, "{report}");
    assert!(count("refunded_by_the_migration") > 10 && count("refunded_later") > 10, "{report}");
    assert_eq!(report["found"]["by_customer"], count("confirmed"), "{report}");
    assert!(report["found"]["by_payment"].as_u64() > Some(500), "{report}");
}
