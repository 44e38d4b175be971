//! The figures of the steps, as a table that is printed row by row.

use std::time::Duration;

use crate::ledger::Figures;

pub(crate) fn head() -> String {
    line("step", ["seconds", "acknowledged", "failed", "longest send", "lost", "doubled"].map(str::to_owned))
}

pub(crate) fn row(step: &str, took: Duration, figures: &Figures) -> String {
    let Figures { acknowledged, failed, longest, lost, doubled } = figures;
    let [failed, lost, doubled] = [failed, lost, doubled].map(|all| all.len().to_string());
    let longest = format!("{} ms", longest.0.as_millis());
    line(step, [took.as_secs().to_string(), acknowledged.to_string(), failed, longest, lost, doubled])
}

fn line(step: &str, [seconds, acknowledged, failed, longest, lost, doubled]: [String; 6]) -> String {
    format!("{step:<8}  {seconds:>7}  {acknowledged:>12}  {failed:>6}  {longest:>12}  {lost:>4}  {doubled:>7}")
}
