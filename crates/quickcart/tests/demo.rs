//! `quickcart demo`, small: its faults take effect, its audit is clean, and it cleans up.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

#[test]
fn a_small_demo_breaks_no_rule_and_leaves_nothing() {
    let rail = std::env::var_os("TICKETRAIL_TEST_RAIL_BIN")
        .expect("expected the path of a built `rail` in TICKETRAIL_TEST_RAIL_BIN; run `cargo xtask test`");
    let temp = tempfile::tempdir().expect("a directory");
    let output = Command::new(env!("CARGO_BIN_EXE_quickcart"))
        .args([
            "demo",
            "--orders",
            "500",
            "--rate",
            "15",
            "--gateway-pause",
            "3s",
            "--courier-shortage",
            "9s",
            "--json",
            "--rail",
        ])
        .arg(rail)
        .env("TMPDIR", temp.path())
        .output()
        .expect("ran");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{said}\n{}", String::from_utf8_lossy(&output.stdout));
    let report: Value = serde_json::from_slice(&output.stdout).expect("json");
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

    let left: Vec<_> = temp.path().read_dir().expect("read").collect();
    assert!(left.is_empty(), "{left:?}");
}
