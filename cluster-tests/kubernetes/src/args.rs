//! The command line, which `cargo xtask kubernetes` writes.

use std::path::PathBuf;

use anyhow::{Context as _, bail};

use crate::steps::{self, Step};

/// What this process does.
pub(crate) enum Mode {
    /// `check [STEP]...`: tells whether the steps exist and this machine permits a run.
    Check,
    /// `run CHECKOUT DIR CONDA DEBIAN IMAGE RAIL [STEP]...`
    Outside(Run),
    /// `inside`, with the same arguments.
    Inside(Run),
}

/// What a run is made of.
pub(crate) struct Run {
    pub(crate) checkout: PathBuf,
    /// The run's own directory, which is emptied first.
    pub(crate) dir: PathBuf,
    /// The programs of `.ci/environment.yml`.
    pub(crate) conda: PathBuf,
    /// The unpacked packages of `debian.txt`.
    pub(crate) debian: PathBuf,
    /// An OCI archive.
    pub(crate) image: PathBuf,
    pub(crate) rail: PathBuf,
    pub(crate) steps: Vec<&'static Step>,
}

impl Mode {
    pub(crate) fn parse(mut args: impl Iterator<Item = String>) -> anyhow::Result<Self> {
        match args.next().as_deref() {
            Some("check") => steps::named(args).map(|_| Self::Check),
            Some("run") => Run::parse(args).map(Self::Outside),
            Some("inside") => Run::parse(args).map(Self::Inside),
            Some(_) | None => bail!("expected to be started by `cargo xtask kubernetes`"),
        }
    }
}

impl Run {
    fn parse(mut args: impl Iterator<Item = String>) -> anyhow::Result<Self> {
        let mut path = || anyhow::Ok(std::path::absolute(args.next().context("expected six paths")?)?);
        let (checkout, dir, conda, debian, image, rail) = (path()?, path()?, path()?, path()?, path()?, path()?);
        Ok(Self { checkout, dir, conda, debian, image, rail, steps: steps::named(args)? })
    }
}
