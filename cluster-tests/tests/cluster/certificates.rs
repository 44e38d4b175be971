//! Peers that show certificates to each other.

use std::path::Path;

use anyhow::ensure;
use ticketrail_certificates::{authority, certificate};
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::load::{Load, Plan};
use ticketrail_cluster_tests::server::PEER_SECRET;

use crate::turns;

/// Without a secret.
const NONE: &str = "";

/// The settings of a node with the certificate `name` of an authority. They share a key: no name counts.
fn settings(dir: &Path, name: &str, authority: &str) -> Vec<String> {
    let files = [("cert", name, "pem"), ("key", name, "key"), ("ca", authority, "pem")];
    let flags = files.map(|(flag, name, kind)| {
        [format!("--peer-tls-{flag}-file"), dir.join(format!("{name}.{kind}")).display().to_string()]
    });
    flags.concat()
}

/// Restarts a node in order, with another secret and other settings.
fn restart(cluster: &mut Cluster, at: usize, secret: &str, settings: &[String]) -> anyhow::Result<()> {
    cluster.node_mut(at)?.server.stop()?;
    cluster.node_mut(at)?.server.set_peer_secret(secret);
    cluster.set_extra(&settings.iter().map(String::as_str).collect::<Vec<_>>());
    cluster.spawn(at)
}

fn logs(cluster: &Cluster, at: usize, text: &str) -> anyhow::Result<Option<()>> {
    Ok(cluster.node(at)?.server.log_of_this_life().contains(text).then_some(()))
}

#[test]
#[ignore = "needs openssl"]
fn a_cluster_changes_from_the_secret_to_certificates_while_it_serves() -> anyhow::Result<()> {
    let _turn = turns::together();
    let dir = tempfile::tempdir()?;
    for (authority_name, name) in [("ours", "node"), ("theirs", "thief")] {
        authority(dir.path(), authority_name);
        certificate(dir.path(), authority_name, name, &format!("DNS:{name}"));
    }
    let ours = settings(dir.path(), "node", "ours");
    let mut cluster = Cluster::start(&[])?;
    let addresses = cluster.addresses();
    let plan =
        Plan { callers: 4, streamers: 2, per_second: Some(200), consumers: 1, receivers: 1, ..Plan::of("orders") };
    let load = Load::start(&addresses, plan)?;
    load.until_more(100)?;
    for secret in [PEER_SECRET, NONE] {
        for at in (0..3).rev() {
            restart(&mut cluster, at, secret, &ours)?;
            cluster.until("the node to be ready", |cluster| Ok(cluster.node(at)?.readiness().0.then_some(())))?;
            load.until_more(50)?;
        }
        // The last one that was restarted: by then, all have certificates.
        ensure!(logs(&cluster, 0, "uses the secret")?.is_none(), "expected certificates, but it used the secret");
    }
    load.finish()?;

    // Now nothing but a certificate of this authority makes a node.
    let at = cluster.follower()?;
    let (thief, nothing) = (settings(dir.path(), "thief", "theirs"), Vec::new());
    for (secret, settings, expected) in [
        (NONE, &thief, "no authority in peer_tls_ca_file has signed it"),
        (PEER_SECRET, &nothing, "give this node one, too, with --peer-tls-cert-file"),
    ] {
        restart(&mut cluster, at, secret, settings)?;
        cluster.until("the node to say why it is kept out", |cluster| logs(cluster, at, expected))?;
        ensure!(!cluster.node_mut(at)?.server.is_ready()?, "expected it not to serve");
    }
    restart(&mut cluster, at, NONE, &ours)?;
    cluster.node_mut(at)?.server.until_ready()?;
    cluster.until_level()?;
    Ok(())
}
