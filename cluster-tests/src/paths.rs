//! Where tests find the repository's files, and the tools that `.ci/install` has installed.

use std::path::{Path, PathBuf};

use anyhow::Context as _;

/// A file or folder of this repository.
pub fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// A file or folder below the target folder's `tools`, such as `conda/bin/helm`.
pub fn installed(path: &str) -> anyhow::Result<PathBuf> {
    let tools = std::env::var_os("TICKETRAIL_TEST_TOOLS");
    Ok(Path::new(&tools.context("this test needs tools; run it with `cargo xtask ignored NAME`")?).join(path))
}
