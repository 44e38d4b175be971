//! Judges a drill: compares the disks of its nodes, writes down what the nodes applied, and compares that with the
//! answers that clients got.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use ticketrail_cluster_tests::charges::{BREAKER_OPENED, Seen};
use ticketrail_cluster_tests::replay::{agree, audit_dir, chain_dir, check_dir, judge_charges};
use ticketrail_history::format::{Expect, Meta};
use ticketrail_history::judge::{Verdict, judge};
use ticketrail_history::run::{META, RunDir};

use crate::verdict::Vacuous;

/// The data to judge.
#[derive(Debug)]
pub struct Evidence<'a> {
    /// The directory with the records of clients and faults.
    pub home: &'a Path,
    /// The stopped nodes: their Raft ids and data directories.
    pub disks: Vec<(u64, PathBuf)>,
    /// Whether their logs have all entries from the first one.
    pub keeps_log: bool,
    /// The seed of the drill.
    pub seed: u64,
    /// The drill's name.
    pub drill: &'static str,
    /// When the last fault ended, in nanoseconds since the start of the drill.
    pub healed_at: Option<u64>,
    /// What the run must have done to prove anything. `None`: it has no history, since the load was sagas. They are judged by
    /// their partners' ledger.
    pub expect: Option<Expect>,
    /// What the clients of the charges saw. `None`: there were none, since the load was sagas.
    pub charges: Option<&'a Seen>,
}

impl Evidence<'_> {
    /// Judges the drill. Returns a description of what was checked.
    ///
    /// # Errors
    /// If replicas differ, if a log does not lead to the state of its node, or if a client got a wrong answer.
    /// [`Vacuous`] if the run has not done enough to prove anything.
    pub fn judge(&self) -> anyhow::Result<String> {
        let dirs: Vec<PathBuf> = self.disks.iter().map(|(_, dir)| dir.clone()).collect();
        let agreed = agree(&dirs).context("compare the replicas")?;
        let mut replayed = "their logs are not whole".to_owned();
        if self.keeps_log {
            for (at, (node, dir)) in self.disks.iter().enumerate() {
                let replay = check_dir(dir).with_context(|| format!("replay {}", dir.display()))?;
                replayed = format!("{} entries replayed on each", replay.entries);
                if self.expect.is_none() {
                    continue;
                }
                let written = if at == 0 {
                    audit_dir(dir, *node, self.home).map(|_| ())
                } else {
                    chain_dir(dir, *node, self.home)
                };
                written.with_context(|| format!("audit {}", dir.display()))?;
            }
        }
        let charged = self.charges.map(|seen| self.judge_charges(seen)).transpose()?;
        let report = self.expect.as_ref().map(|expect| self.hold_history_against_it(expect)).transpose()?;
        Ok(format!(
            "{} records the same on all {}, to the hash {:016x}; {replayed}{}{}",
            agreed.records,
            self.disks.len(),
            agreed.clock.digest,
            charged.map(|charged| format!("; {charged}")).unwrap_or_default(),
            report.map(|report| format!("; {report}")).unwrap_or_default()
        ))
    }

    fn judge_charges(&self, seen: &Seen) -> anyhow::Result<String> {
        let (_, dir) = self.disks.first().context("expected a node")?;
        let counts = judge_charges(dir, self.keeps_log, seen).context("judge the charges")?;
        // The breaker opens only if a fault has lasted for long enough.
        if let Some((what, _)) = counts.iter().find(|(what, count)| *count == 0 && *what != BREAKER_OPENED) {
            bail!(Vacuous(format!("expected the charges to show more, but there were no {what}")));
        }
        let counts: Vec<String> = counts.iter().map(|(what, count)| format!("{what} {count}")).collect();
        Ok(format!("{} charges made ({})", seen.charges.len(), counts.join(", ")))
    }

    fn hold_history_against_it(&self, expect: &Expect) -> anyhow::Result<String> {
        let meta = Meta {
            seed: self.seed,
            options: BTreeMap::from([("drill".to_owned(), self.drill.to_owned())]),
            healed_at: self.healed_at,
            drained: true,
            expect: expect.clone(),
            ..Meta::default()
        };
        fs::write(self.home.join(META), serde_json::to_vec_pretty(&meta)?).context("write down what the run was")?;
        let report = judge(&RunDir::new(self.home)).context("read what clients and nodes wrote down")?;
        fs::write(self.home.join("report.txt"), report.to_string())?;
        match report.verdict() {
            Verdict::Green => Ok(format!(
                "{} checks of {} operations against {} applied requests{}",
                report.checks.len(),
                report.ops,
                report.audited,
                report.met().map(|(what, count)| format!(", {what} {count}")).collect::<String>()
            )),
            Verdict::Violated => bail!("expected no violation in the history, but:\n{report}"),
            Verdict::Invalid => bail!(Vacuous(format!("expected the run to show more:\n{report}"))),
        }
    }
}
