//! The pages beside those of the six faults and of the archive, one after the other on one cluster. The rules' own tests check their alerts.

use std::fs;

use anyhow::ensure;
use ticketrail_certificates::{authority, certificate};
use ticketrail_cluster_tests::cluster::Cluster;

use crate::outbox::Outbox;
use crate::runbook::{Shell, pages};
use crate::{CALM, archive, six_faults};

/// The place of node c, to which the faults of one node happen.
const C: usize = 2;

/// Writes the tokens, the access file and the settings of the nodes.
const FILES: &str = r#"
token() { rail token | awk -v file="$1.token" '$1 == "token" { print $2 > file } $1 == "hash" { print $2 }'; }
token old
cat > access.toml <<END
open_metrics = true
[identities.on-call]
tokens = ["$(token on-call)"]
allow = [{ verbs = ["view", "read", "send", "receive", "operate", "configure", "admin"], namespace = "*" }]
[identities.reports]
tokens = ["$(token reports)"]
allow = [{ verbs = ["send"], names = "exports" }]
quotas = { requests_per_second = 2 }
END
cat > ticketrail.toml <<END
access_file = "$PWD/access.toml"
peer_tls_cert_file = "$PWD/peer.pem"
peer_tls_key_file = "$PWD/peer.key"
peer_tls_ca_file = "$PWD/nodes.pem"
END"#;

const SAGA: &str = "
saga: order
deadline: 15m
steps:
  - { name: hold-money, queue: payment.hold, undo: payment.void }
  - { name: assign-courier, queue: courier.assign, pivot: true }
";

#[test]
#[ignore = "needs PostgreSQL"]
fn each_other_runbook_leads_to_the_cause() -> anyhow::Result<()> {
    let mut cluster = Cluster::of(3, &[])?;
    let mut shell = Shell::new(&cluster)?;
    authority(&shell.dir, "nodes");
    certificate(&shell.dir, "nodes", "peer", "DNS:node");
    shell.stage(FILES)?;
    shell.export("TICKETRAIL_TOKEN_FILE", "on-call.token");
    let settings = shell.dir.join("ticketrail.toml").display().to_string();
    cluster.set_extra(&[CALM.as_slice(), &["--config", &settings]].concat());
    cluster.start_all()?;
    shell.until("rail cluster status", &["3 of 3 alive", "stable"])?;
    shell.read_log_of(cluster.node(0)?)?;

    queues(&mut shell)?;
    without_a_fault(&mut shell, &cluster)?;
    callers(&mut shell)?;
    files(&mut shell)?;
    mistakes(&mut shell)?;
    saga(&mut shell)?;
    topic(&mut shell)?;
    outbox(&mut shell)?;
    elections(&mut shell, &cluster)?;
    one_node(&mut shell, &mut cluster)?;
    all_nodes(&mut shell, &mut cluster)?;

    let (mut left, elsewhere) = (pages()?, [six_faults::PAGES.as_slice(), &archive::PAGES].concat());
    left.retain(|page| !shell.drilled.contains(page) && !elsewhere.contains(&page.as_str()));
    ensure!(left.is_empty(), "expected a drill for each runbook, but there is none for {left:?}");
    Ok(())
}

fn queues(shell: &mut Shell) -> anyhow::Result<()> {
    shell.stage("rail queue create orders --age-slo 1s; seq 4 | rail msg send orders --lines")?;
    shell.look("nobody-receives.md", &["READY LEASED", "orders 4 0"])?;

    shell.stage("rail queue create emails --max-depth 3; seq 3 | rail msg send emails --lines")?;
    shell.look("queue-full.md", &["max_depth is 3 and it holds 3", "emails 3 0"])?;
    shell.look("messages-late.md", &["orders 4 0", "QUEUE CRITICAL - orders: oldest ready"])?;

    shell.stage(
        "rail queue create payments --on-group-failure block
         seq 3 | rail msg send payments --lines --group customer-7
         take payments | rail msg nack - --permanent --code NO_IBAN --text 'order 1 has no IBAN'",
    )?;
    shell.look("groups-blocked.md", &["payments (stuck group) 0 0 0 2", "NO_IBAN order 1 has no IBAN"])?;

    shell.stage(
        "rail queue create charges --outcome-retention 24h
         rail msg send charges '12 euros' --dedup order-17
         take charges --worker cashier-1 --lease 1s
         take charges --worker cashier-2 | rail msg ack -",
    )?;
    shell.look("done-twice.md", &["state done", "received 2", "leases_expired_total…charges…} 1"])?;
    Ok(())
}

/// These faults are not staged: they take a bug, a second version, or a long overload. The commands must work, and show their fields.
fn without_a_fault(shell: &mut Shell, cluster: &Cluster) -> anyhow::Result<()> {
    shell.look("node-lags.md", &[" c … alive 0"])?;
    shell.look("versions-differ.md", &["ticketrail_build_info{version="])?;
    shell.look("sagas-stalled.md", &["no saga needs attention"])?;
    let copies = shell.look("states-differ.md", &["digest{…digest_index{", "last entry term", "messages 10"])?;
    for (id, _) in cluster.disks()? {
        ensure!(copies.contains(&format!("node {id},")), "expected a copy from node {id}, but got:\n{copies}");
    }

    shell.look("report-a-bug.md", &["report/a.log"])?;
    shell.until(
        "cat report/*",
        &["voters_alive", "payments.dlq", "ticketrail_raft_term", "access_file = …access.toml"],
    )?;
    shell.stage("! grep -rFf on-call.token report")?;
    Ok(())
}

fn callers(shell: &mut Shell) -> anyhow::Result<()> {
    shell
        .look("access-refused.md", &["error: …token…unknown", "error: …may view…reports…may not", "access_file…} 1"])?;

    // The flood is one process, which ends by itself if the test is killed.
    let flood = r#"exec curl -s --fail-early --rate 20/s -H "Authorization: Bearer $(cat reports.token)" \
        --json '{"queue": "exports", "messages": [{"body": "all"}]}' \
        '127.0.0.1:8411/ticketrail.v1.QueueService/Enqueue?text#[1-2000]' > /dev/null"#;
    let mut flood = shell.command(flood).spawn()?;
    let seen = shell.look("noisy-caller.md", &["exports", "quota_refusals_total…reports…requests_per_second"]);
    flood.kill()?;
    flood.wait()?;
    seen.map(drop)
}

fn files(shell: &mut Shell) -> anyhow::Result<()> {
    // The certificates of tests are valid for two days.
    shell.look("certificate-expires.md", &["notAfter=", "Certificate will expire"])?;

    shell.stage("sed -i s/^quotas/qoutas/ access.toml")?;
    shell.look("file-invalid.md", &["has changed, but is not valid…qoutas"])?;
    shell.stage("sed -i s/^qoutas/quotas/ access.toml")?;

    // A node's own port stands for a provider that has no keys.
    shell.stage(
        r#"sed -i '1a issuers.company = { url = "http://127.0.0.1:8411", audiences = ["rail"] }' access.toml"#,
    )?;
    shell.look("issuer-keys.md", &["key_fetch_failing…company…} 1", "cannot fetch the keys…openid-configuration"])?;
    shell.stage("sed -i /^issuers/d access.toml")?;
    Ok(())
}

/// A person closes a queue that a schedule needs, and deletes one that has messages.
fn mistakes(shell: &mut Shell) -> anyhow::Result<()> {
    shell.stage(
        "rail queue create reports; rail queue close reports; rail schedule put report '@every 1s' reports all",
    )?;
    shell.look("schedule-missed.md", &["SCHEDULES WARNING - report", "last run … queue closed"])?;
    shell.stage("rail schedule delete report --yes")?;

    shell.stage(
        "seq 3 | rail msg send invoices --lines
         rail backup create --to backup-1
         rail queue delete invoices --yes --reason 'looks unused'",
    )?;
    shell.look(
        "restore.md",
        &["on-call…delete queue invoices looks unused", "cluster time", "complete and undamaged"],
    )?;
    Ok(())
}

fn saga(shell: &mut Shell) -> anyhow::Result<()> {
    fs::write(shell.dir.join("order.yaml"), SAGA)?;
    shell.stage(
        "rail saga apply order.yaml
         rail saga start order o-7002 soup
         take payment.hold | rail msg ack -
         take courier.assign | rail msg nack - --permanent --code NO_COURIER
         take payment.void | rail msg nack - --permanent --code CARD_EXPIRED --text 'the card has expired'",
    )?;
    shell.look("sagas-stuck.md", &["order o-7002 undo hold-money … CARD_EXPIRED: the card has expired"])?;

    shell.stage(
        "rail saga start order o-7003 soup
         for attempt in 1 2 3 4 5; do
             take payment.hold | rail msg nack - --code BANK_500 --text 'the bank is down' --delay 0s
         done",
    )?;
    shell.look("sagas-failing.md", &["o-7003 running … hold-money (failing) BANK_500: the bank is down"])?;
    Ok(())
}

/// A subscription asks for two events that the topic does not have.
fn topic(shell: &mut Shell) -> anyhow::Result<()> {
    shell.stage(
        "rail topic create order-events
         rail topic publish order-events one
         rail topic publish order-events two
         rail topic create order-events --retention-age 7d --retention-bytes 1GiB
         rail topic publish order-events three
         rail queue create search
         rail topic subscribe order-events search --from 1",
    )?;
    shell.look("events-missed.md", &["missed ever 2", "search: … 1 copied, 2 MISSED"])?;
    Ok(())
}

fn outbox(shell: &mut Shell) -> anyhow::Result<()> {
    let _outbox = Outbox::start(shell)?;
    shell.stage(
        r#"rail queue create kitchen; rail queue close kitchen
           psql "$DATABASE_URL" -c "INSERT INTO ticketrail_outbox (queue, aggregate, body, tags) VALUES
               ('orders', 'o-1', 'tea', jsonb_build_object('note', repeat('x', 300))), ('kitchen', 'o-2', 'soup', '{}')""#,
    )?;
    shell.look("outbox-late.md", &["waiting 1", "waits 2 to queue kitchen…closed"])?;
    shell.look("outbox-refused.md", &["permanently refused 1", "row 1 to queue orders…256 bytes, but got 300"])?;
    Ok(())
}

fn elections(shell: &mut Shell, cluster: &Cluster) -> anyhow::Result<()> {
    let before = cluster.leader()?.term;
    shell.until("rail cluster transfer-leader", &["leads"])?;
    shell.until("rail cluster transfer-leader", &["leads"])?;
    let text = shell.look("leader-changes.md", &["leader … (", "term"])?;
    let term = text.lines().find_map(|line| line.strip_prefix("term")?.trim().parse::<u64>().ok());
    ensure!(term > Some(before), "expected a term after {before}, but got:\n{text}");
    Ok(())
}

/// Node c dies, gets a wrong setting, and loses its log. The machine that replaces it has a wrong clock.
fn one_node(shell: &mut Shell, cluster: &mut Cluster) -> anyhow::Result<()> {
    shell.read_log_of(cluster.node(C)?)?;
    cluster.node_mut(C)?.server.kill_9()?;
    shell.look("node-down.md", &["leader alive", "c voter silent"])?;

    shell.stage("echo 'max_conections = 500' >> ticketrail.toml")?;
    cluster.refused(C)?;
    shell.look("upgrade-failed.md", &["c voter silent", "max_conections", "ticketrail_build_info{version="])?;
    shell.stage("sed -i /max_conections/d ticketrail.toml")?;

    fs::remove_dir_all(cluster.node(C)?.server.data_dir().join("raft"))?;
    cluster.refused(C)?;
    shell.look("replace-node.md", &["leader alive", "c voter silent", "disk…lost"])?;

    // The loader puts the directory of this machine's libraries in place of `$LIB`.
    let ahead = "env LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1 FAKETIME=+60 FAKETIME_DONT_FAKE_MONOTONIC=1";
    cluster.node_mut(C)?.server.through(ahead.split(' ').map(str::to_owned).collect());
    cluster.node(C)?.wipe()?;
    cluster.restart(C)?;
    shell.until("rail cluster members; rail cluster status", &["c voter alive", "3 of 3 alive", "stable"])?;
    shell.look("clock-wrong.md", &["the wall clock is off…off_ms"])?;
    cluster.node_mut(C)?.server.through(Vec::new());
    Ok(())
}

/// All nodes die. They come back with a low mark that is above the free space of any disk.
fn all_nodes(shell: &mut Shell, cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.kill_all()?;
    shell.look("no-metrics.md", &["no server was reached"])?;

    shell.stage(r#"echo 'disk_low_bytes = "1000000 GiB"' >> ticketrail.toml"#)?;
    cluster.start_all()?;
    shell.look("disk-full.md", &["leader disk low", "voter disk low", "the disk is nearly full"])?;
    Ok(())
}
