//! The pages about the archive, on one cluster with an archiver and a standby. Of two pages, the commands under "Fix" are run too.

use std::path::Path;
use std::process::{Child, Stdio};

use anyhow::{Context as _, ensure};
use ticketrail_cluster_tests::archive::{Archive, Daemon};
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::ports;
use ticketrail_s3::{Behaviour, S3};

use crate::CALM;
use crate::outbox::Outbox;
use crate::runbook::{Shell, fix};

pub(crate) const PAGES: [&str; 5] =
    ["archive-late.md", "purged-wrong-queue.md", "region-gone.md", "standby-late.md", "two-clusters.md"];

#[test]
#[ignore = "needs an S3 server"]
fn each_runbook_of_the_archive_leads_to_the_cause_and_the_two_procedures_work() -> anyhow::Result<()> {
    let s3 = S3::start()?;
    let (mut first, mut second) = (Cluster::start(&CALM)?, Cluster::of(3, &CALM)?);
    let (archive, mut shell) = (Archive { url: s3.url("ticketrail"), env: s3.env() }, Shell::new(&first)?);
    let data_dir = second.node(0)?.server.data_dir();
    let archiver = archive.archiver(&first.addresses(), shell.dir.join("archiver.log"))?;
    let standby = archive.standby(&data_dir, shell.dir.join("standby.log"))?;
    archive.env.iter().for_each(|(name, value)| shell.export(name, value));
    shell.export("ARCHIVE", &archive.url);
    shell.export("CLUSTER_ID", &first.node(0)?.cluster().context("expected a cluster")?);
    shell.map_port(9187, archiver.metrics.port());
    shell.map_port(9188, standby.metrics.port());
    catch_up(&shell, &archive)?;

    purged(&mut shell, &archive)?;

    s3.set(Behaviour::Refuse(403, "AccessDenied"))?;
    shell.stage("rail msg send ticks tick")?;
    shell.look("archive-late.md", &["problem{kind=\"store\"} 1", "s3://archive/ticketrail…AccessDenied"])?;
    shell.look("standby-late.md", &["problem{kind=\"store\"} 1", "s3://archive/ticketrail…AccessDenied"])?;
    s3.set(Behaviour::Pass)?;

    region_gone(&mut shell, &archive, [&mut first, &mut second], standby, &data_dir)?;

    // The first region was only cut off.
    first.start_all()?;
    shell.look("two-clusters.md", &["problem{kind=\"promoted\"} 1", "promoted…Z"])?;
    ensure!(shell.drilled.iter().eq(PAGES), "expected a drill of {PAGES:?}, but got {:?}", shell.drilled);
    Ok(())
}

fn catch_up(shell: &Shell, archive: &Archive) -> anyhow::Result<()> {
    archive.until_current_with(|| shell.stage("rail msg send ticks tick").map(drop)).map(drop)
}

/// A command that runs until this is dropped.
struct Running(Child);

impl Running {
    fn start(shell: &Shell, command: &str) -> anyhow::Result<Self> {
        Ok(Self(shell.command(&format!("exec {command}")).stdout(Stdio::null()).spawn()?))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The first word of the line that has `label`, after `prefix`.
fn word<'a>(text: &'a str, prefix: &str, label: &str) -> anyhow::Result<&'a str> {
    let line = text.lines().find(|line| line.contains(label)).and_then(|line| line.strip_prefix(prefix));
    line.and_then(|line| line.split_whitespace().next()).with_context(|| format!("expected {label} in:\n{text}"))
}

fn purged(shell: &mut Shell, archive: &Archive) -> anyhow::Result<()> {
    const PAGE: &str = "purged-wrong-queue.md";
    shell.stage(
        "printf 'invoice-%s\\n' 1 2 3 4 | rail msg send invoices --lines --group customer-7
         take invoices | rail msg ack -
         rail queue purge invoices --yes
         rail msg send invoices invoice-5",
    )?;
    catch_up(shell, archive)?;
    let seen = shell.look(PAGE, &["purge queue invoices", "restorable"])?;
    shell.export("PURGED_AT", word(&seen, "", "purge queue")?);
    shell.map_port(50010, ports::free()?);
    let [restore, start, peek, copy] = fix(PAGE)?;
    shell.run(&restore, &["paused"])?;
    let _copy = Running::start(shell, &start)?;
    shell.until(&peek, &["invoice-2", "invoice-4"])?;
    shell.run(&copy, &[])?;
    let bodies = shell.stage("rail msg peek invoices --state any -o jsonl | grep -o 'invoice-[0-9]' | xargs")?;
    let others = bodies.replace("invoice-5", "");
    ensure!(others != bodies && others.trim() == "invoice-2 invoice-3 invoice-4", "{bodies}");
    Ok(())
}

fn region_gone(
    shell: &mut Shell,
    archive: &Archive,
    [first, second]: [&mut Cluster; 2],
    standby: Daemon,
    data_dir: &Path,
) -> anyhow::Result<()> {
    const PAGE: &str = "region-gone.md";
    let mut outbox = Outbox::start(shell)?;
    let order = |body| {
        format!(
            "psql \"$DATABASE_URL\" -c \"INSERT INTO ticketrail_outbox (queue, body) VALUES ('kitchen', '{body}')\""
        )
    };
    shell.stage(
        "printf 'saga: order\\ndeadline: 15m\\nsteps: [{ name: hold-money, queue: hold, undo: void }]' > order.yaml
         rail saga apply order.yaml
         rail saga start order o-7002 soup",
    )?;
    shell.stage(&order("archived"))?;
    shell.until("rail queue ls", &["kitchen… 1 0 0 0 "])?;
    catch_up(shell, archive)?;
    first.kill_all()?;
    outbox.kill_relay();
    // As if the cluster had taken this row in its last moment.
    shell.stage(&format!(
        "{}; psql \"$DATABASE_URL\" -c 'UPDATE ticketrail_outbox SET published_at = now()'",
        order("lost")
    ))?;

    shell.look(PAGE, &["no server was reached", "archived until"])?;
    standby.stop()?;
    shell.export("DATA_DIR", &data_dir.display().to_string());
    let [promote, resend, retry_overdue, stuck, vouch] = fix(PAGE)?;
    let promoted =
        shell.run(&format!("{promote} --watch 3s"), &["marked sagas 1", "ends at the end of the archive"])?;
    second.restart(0)?;
    second.start_all()?;
    shell.export("TICKETRAIL_ADDR", &second.addresses().join(","));
    shell.export("RESEND_SINCE", word(&promoted, "resend since", "resend since")?);
    shell.run(&resend, &["rows to resend 2"])?;
    let _relay = Running::start(shell, "rail outbox run")?;
    shell.until("rail outbox status", &["waiting 0"])?;
    shell.until("rail queue ls", &["kitchen… 2 0 0 0 ", "invoices… 2 0 0 2 "])?;

    // A cancel that comes now cannot know what the first region has done.
    shell.stage("rail saga cancel order o-7002 --reason 'too late'")?;
    shell.run(&retry_overdue, &[])?;
    shell.run(&stuck, &["order o-7002…RESTORED…cancelled"])?;
    shell.stage("rail saga retry order o-7002 hold-money --reason 'it has shipped'")?;
    // This worker has no inbox.
    shell.stage("take hold | rail msg ack -")?;
    shell.run(&stuck, &["order o-7002…RESTORED…unproven"])?;
    shell.run(&vouch, &[])?;
    shell.until("rail saga show order o-7002; rail cluster status", &["completed", "3 of 3 alive"])
}
