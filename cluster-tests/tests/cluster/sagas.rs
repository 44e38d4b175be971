//! Sagas while the leader is killed with -9: each one ends as its client was told, and the partners' ledger says the same.
//!
//! `TICKETRAIL_TEST_SAGAS` says how many sagas at least, 150 by default; `TICKETRAIL_TEST_SAGA_KILLS` how often the leader is killed, 2 by
//! default. The drills have more faults: `cargo xtask chaos --list`.

use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::sagas::{Load, Plan, Workers};
use ticketrail_cluster_tests::size::size;

use crate::turns;

#[test]
fn each_saga_is_done_or_undone_although_leaders_die() -> anyhow::Result<()> {
    let _alone = turns::alone();
    let sagas: u64 = size("TICKETRAIL_TEST_SAGAS", 150)?;
    let kills: u64 = size("TICKETRAIL_TEST_SAGA_KILLS", 2)?;
    let mut cluster = Cluster::start(&[])?;
    let plan =
        Plan { starters: 4, per_second: Some(40), sagas: None, input: 128, workers: Workers::Own, baskets: true };
    let dir = tempfile::tempdir()?;
    let load = Load::start(&cluster.addresses(), &dir.path().join("ledger"), &plan)?;
    for _ in 0..kills {
        load.until_more(sagas / (kills + 1))?;
        cluster.fail_over()?;
    }
    load.until_more(sagas / (kills + 1))?;
    let sum = load.finish()?;
    let agreed = cluster.stop_and_compare()?;
    println!("leader killed {kills} times; {sum}; {} records the same on all three", agreed.records);
    Ok(())
}
