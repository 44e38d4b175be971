//! The secret that peers share.

use anyhow::ensure;
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::load;
use ticketrail_cluster_tests::server::PEER_SECRET;

use crate::turns;

/// What both ends log, and how to mend it.
const REFUSAL: &str = "expected the other end to know the secret that this node has";

#[test]
#[ignore = "needs a minute or more"]
fn a_node_with_another_secret_is_kept_out_until_it_has_the_right_one() -> anyhow::Result<()> {
    let _turn = turns::together();
    let mut cluster = Cluster::start(&[])?;
    let at = cluster.follower()?;
    cluster.node_mut(at)?.server.stop()?;
    cluster.node_mut(at)?.server.set_peer_secret("another secret that is in the source code");
    cluster.spawn(at)?;
    let told = |cluster: &Cluster, at: usize| -> anyhow::Result<usize> {
        Ok(cluster.node(at)?.server.log_of_this_life().matches(REFUSAL).count())
    };
    for end in 0..3 {
        cluster.until("both ends to say why", |cluster| Ok((told(cluster, end)? > 0).then_some(())))?;
    }
    load::one_message(&[cluster.addresses()[(at + 1) % 3].clone()], "orders")?;
    ensure!(!cluster.node_mut(at)?.server.is_ready()?, "expected it not to serve");
    // It has tried many times by now: twenty a second.
    for end in 0..3 {
        let log = cluster.node(end)?.server.log_of_this_life();
        let (dialed, refused) =
            (log.matches("cannot communicate with a peer").count(), log.matches("refused a connection").count());
        ensure!(dialed <= 2 && refused <= 1, "expected a line for each other end, but node {end} logged:\n{log}");
    }
    cluster.node_mut(at)?.server.stop()?;
    cluster.node_mut(at)?.server.set_peer_secret(PEER_SECRET);
    cluster.restart(at)?;
    cluster.until_level()?;
    Ok(())
}
