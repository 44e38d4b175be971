//! A real Prometheus with the alerts of `deploy/`, which scrapes what a test runs.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ticketrail_cluster_tests::deployment::folder;
use ticketrail_cluster_tests::monitoring::rules;
use ticketrail_cluster_tests::ports;

use crate::runbook::retry;

/// Prometheus takes seconds to find its targets, and an alert takes several scrapes in a row.
const PATIENT: Duration = Duration::from_secs(90);

/// How long an alert's cause must last before the alert fires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Patience {
    /// Two seconds. The rules' own tests check the real times.
    Short,
    /// As the rules say.
    Full,
}

/// A running Prometheus. Dropping it ends it.
#[derive(Debug)]
pub(crate) struct Prometheus {
    child: Child,
    port: u16,
    patience: Patience,
}

impl Prometheus {
    /// Starts one with its data in `dir`. Each job has a name and the addresses of its metrics.
    pub(crate) fn start(dir: &Path, patience: Patience, jobs: &[(&str, Vec<String>)]) -> anyhow::Result<Self> {
        fs::create_dir_all(dir)?;
        let text = fs::read_to_string(rules(&folder()))?;
        let text = match patience {
            Patience::Short => text.lines().map(|line| hasten(line) + "\n").collect(),
            Patience::Full => text,
        };
        fs::write(dir.join("rules.yaml"), text)?;
        let scrapes =
            jobs.iter().map(|(job, targets)| json!({ "job_name": job, "static_configs": [{ "targets": targets }] }));
        let config = json!({
            "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
            "rule_files": ["rules.yaml"],
            "scrape_configs": scrapes.collect::<Vec<_>>(),
        });
        // JSON is YAML, too.
        fs::write(dir.join("prometheus.yaml"), config.to_string())?;
        let port = ports::free()?;
        let child = Command::new("prometheus")
            .arg(format!("--config.file={}", dir.join("prometheus.yaml").display()))
            .arg(format!("--storage.tsdb.path={}", dir.join("data").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(fs::File::create(dir.join("log"))?)
            .spawn()
            .context("expected `prometheus`: install the package prometheus")?;
        let prometheus = Self { child, port, patience };
        retry(PATIENT, || prometheus.ask("alerts", &[]))
            .with_context(|| fs::read_to_string(dir.join("log")).unwrap_or_default())?;
        Ok(prometheus)
    }

    /// What it answers at a path of its API. `args` are for `curl`.
    fn ask(&self, path: &str, args: &[&str]) -> anyhow::Result<Value> {
        let output = Command::new("curl")
            .args(["--silent", "--show-error", "--fail", "--noproxy", "*", "--max-time", "10"])
            .args(args)
            .arg(format!("http://127.0.0.1:{}/api/v1/{path}", self.port))
            .output()
            .context("expected `curl`: install the package curl")?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let mut answer: Value = serde_json::from_slice(&output.stdout)?;
        Ok(answer["data"].take())
    }

    /// Waits until a query has a result.
    pub(crate) fn until_true(&self, query: &str) -> anyhow::Result<()> {
        retry(PATIENT, || {
            let data = self.ask("query", &["--data-urlencode", &format!("query={query}")])?;
            ensure!(data["result"][0].is_object(), "expected a result of {query}");
            Ok(())
        })
    }

    /// Waits until an alert fires that has this label. Returns the name of the page that it links to.
    pub(crate) fn until_fires(&self, alert: &str, label: &str, value: &str) -> anyhow::Result<String> {
        let deadline = match self.patience {
            Patience::Short => PATIENT,
            Patience::Full => Duration::from_secs(30 * 60),
        };
        retry(deadline, || {
            let data = self.ask("alerts", &[])?;
            let found = data["alerts"].as_array().into_iter().flatten().find(|found| {
                found["state"] == "firing" && found["labels"]["alertname"] == alert && found["labels"][label] == value
            });
            let found = found.with_context(|| format!("expected {alert} with {label}={value}, but got {data}"))?;
            println!("== {alert} fires: {}", found["annotations"]["summary"]);
            let link = found["annotations"]["runbook_url"].as_str().unwrap_or_default();
            Ok(link.rsplit_once('/').context("expected a link to a runbook")?.1.to_owned())
        })
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Shortens the time for which a cause must last. It begins anew with each scrape that a busy machine misses.
fn hasten(line: &str) -> String {
    match line.split_once("for: ") {
        Some((indent, _)) if indent.trim().is_empty() => format!("{indent}for: 2s"),
        _ => line.to_owned(),
    }
}
