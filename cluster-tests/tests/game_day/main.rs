//! A game day: the trouble of each page in `docs/runbooks` is caused on three nodes, and the page's own commands must show the cause.
//!
//! With `--nocapture` the tests print each command and its output, from which the pages are written.

mod archive;
mod other_pages;
mod outbox;
mod prometheus;
mod runbook;
mod six_faults;

/// Arguments for the nodes, so that neither a busy machine nor a slow disk causes elections.
const CALM: [&str; 4] = ["--election-timeout-min", "1s", "--election-timeout-max", "2s"];
