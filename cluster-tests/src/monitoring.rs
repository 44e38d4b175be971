//! The alerts and dashboards in `deploy/`: what they ask Prometheus, and which metrics that needs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde_json::{Value, json};

/// An alert of `deploy/prometheus/rules.yaml`.
#[derive(Debug, Clone)]
pub struct Alert {
    /// Its name, such as `TicketrailNoLeader`.
    pub name: String,
    /// What it asks.
    pub query: String,
    /// `page` or `ticket`.
    pub severity: String,
    /// The team that gets the alert: `platform` or `application`.
    pub owner: String,
    /// What is said to the person on call, by name.
    pub annotations: BTreeMap<String, String>,
}

/// The file with the alerts.
pub fn rules(deploy: &Path) -> PathBuf {
    deploy.join("prometheus/rules.yaml")
}

/// Reads the alerts.
pub fn alerts(deploy: &Path) -> anyhow::Result<Vec<Alert>> {
    let read: Value = serde_saphyr::from_str(&fs::read_to_string(rules(deploy))?).context("read the alerts")?;
    let groups = read["groups"].as_array().context("groups")?;
    let rules = groups.iter().flat_map(|group| group["rules"].as_array().into_iter().flatten());
    let alert = |rule: &Value| {
        Ok(Alert {
            name: text(&rule["alert"]),
            query: text(&rule["expr"]),
            severity: text(&rule["labels"]["severity"]),
            owner: text(&rule["labels"]["owner"]),
            annotations: serde_json::from_value(rule["annotations"].clone()).context("annotations")?,
        })
    };
    rules.map(alert).collect()
}

/// The files with the dashboards, and what is in them.
pub fn dashboards(deploy: &Path) -> anyhow::Result<Vec<(PathBuf, Value)>> {
    let entries = fs::read_dir(deploy.join("grafana"))?.collect::<Result<Vec<_>, _>>()?;
    let mut files: Vec<PathBuf> = entries.into_iter().map(|entry| entry.path()).collect();
    files.sort();
    let read = |file: PathBuf| {
        let dashboard = serde_json::from_str(&fs::read_to_string(&file)?);
        Ok((file.clone(), dashboard.with_context(|| format!("read {}", file.display()))?))
    };
    files.into_iter().map(read).collect()
}

/// The panels of a dashboard.
pub fn panels(dashboard: &Value) -> impl Iterator<Item = &Value> {
    dashboard["panels"].as_array().into_iter().flatten()
}

/// What a panel asks Prometheus.
pub fn queries(panel: &Value) -> impl Iterator<Item = String> {
    panel["targets"].as_array().into_iter().flatten().map(|target| text(&target["expr"]))
}

/// `queries` as a file of rules, so that `promtool` can check them.
pub fn as_rules(queries: &[String]) -> String {
    let rule = |(number, query): (usize, &String)| {
        // Grafana fills this in. The other variables stand in texts.
        json!({ "record": format!("query_{number}"), "expr": query.replace("$__rate_interval", "5m") })
    };
    let rules: Vec<Value> = queries.iter().enumerate().map(rule).collect();
    // JSON is YAML, too.
    json!({ "groups": [{ "name": "queries", "rules": rules }] }).to_string()
}

/// The metrics of ours that a query names.
pub fn metrics(query: &str) -> BTreeSet<&str> {
    let words = query.split(|char: char| !char.is_ascii_alphanumeric() && char != '_');
    words.filter(|word| word.starts_with("ticketrail_") || word.starts_with("process_")).collect()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_found_in_queries() {
        let query =
            "sum by (queue) (rate(ticketrail_a_total{queue!=\"x\"}[5m])) / max(process_b) > on (job) ticketrail_c";
        assert_eq!(metrics(query), ["process_b", "ticketrail_a_total", "ticketrail_c"].into());
    }
}
