//! The program behind `cargo xtask baselines`, and the tests that guard stored data. docs/compatibility.md has the rules.
//!
//! The public surface is observed as *facts*, one on each line. This program writes them, and xtask compares them with `current/`:
//!
//! - `output`, `access`, `routes`, `sdk`: one part of the surface each;
//! - `program`: runs `rail` and its server; `tour`: runs every command once.
//!
//! What is stored must stay readable, so tests compare its schema with `last-release/stored.txt`:
//!
//! - `stored`: reads the schema from the source; `schema`: compares two schemas; `last_release`: the record and its test;
//! - `new_fields`: the test that each addition to a request raises its format.

mod access;
mod facts;
mod last_release;
#[cfg(test)]
mod new_fields;
mod output;
mod program;
mod routes;
mod schema;
mod sdk;
mod source;
mod stored;
mod tour;

use std::path::{Path, absolute};

use anyhow::bail;

use crate::program::Rail;
use crate::source::{read, write};

/// The folder of this crate, from the root of the repository.
const HOME: &str = "cluster-tests/baselines";

fn main() -> anyhow::Result<()> {
    let (root, args) = (Path::new("."), Vec::from_iter(std::env::args().skip(1)));
    match &args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["surface", rail, rustdoc, out] => record_surface(root, &absolute(rail)?, rustdoc.as_ref(), out.as_ref()),
        ["release"] => last_release::replace(root),
        _ => bail!("usage, at the root of the repository: baselines surface RAIL RUSTDOC_JSON DIR | release"),
    }
}

/// Writes the public surface into `out`. The pages in docs/reference have the commands, settings, metrics, errors and calls.
fn record_surface(root: &Path, rail: &Path, rustdoc: &Path, out: &Path) -> anyhow::Result<()> {
    let rail = Rail::new(rail)?;
    let commands = tour::commands(&read(&root.join("docs/reference/command-line.md"))?);
    let output = tour::run(&read(&root.join(HOME).join("tour.txt"))?, &rail, &commands)?;
    [
        ("output.txt", output.text()),
        ("export.toml", read(&rail.folder().join(tour::EXPORT))?),
        ("access.txt", access::observe(&rail)?.text()),
        ("routes.txt", routes::observe(root)?.text()),
        ("rust.txt", sdk::items(&serde_json::from_str(&read(rustdoc)?)?)?.text()),
    ]
    .iter()
    .try_for_each(|(name, text)| write(&out.join(name), text))
}

fn regex(pattern: &str) -> regex::Regex {
    regex::Regex::new(pattern).expect("a valid pattern")
}

/// The root of the repository.
#[cfg(test)]
fn root() -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}
