//! Host names whose addresses change, as those of a StatefulSet's pods do.
//!
//! A node keeps its first address, which stands for the service that clients use. Its name leads to a second address.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use crate::program::run;
use crate::switch::{Host, address};

/// The last bytes of the addresses that names can get.
const ADDRESSES: std::ops::Range<u8> = 150..250;

/// The names of a drill's nodes.
#[derive(Debug)]
pub struct Names {
    file: PathBuf,
    addresses: BTreeMap<String, Ipv4Addr>,
    unused: std::ops::Range<u8>,
}

impl Names {
    /// Puts a file in `dir` in the place of `/etc/hosts`, for this process and its children alone.
    ///
    /// # Errors
    /// If this process has no namespaces of its own.
    pub fn make(dir: &Path) -> anyhow::Result<Self> {
        ensure!(std::process::id() == 1, "expected namespaces of its own, but this is not their first process");
        let file = dir.join("hosts");
        std::fs::write(&file, "")?;
        run(&["mount", "--bind", &file.display().to_string(), "/etc/hosts"])?;
        Ok(Self { file, addresses: BTreeMap::new(), unused: ADDRESSES })
    }

    /// Gives the name of a host a new address, and returns it. Packets to the old address get no answer.
    ///
    /// # Errors
    /// If all addresses were used.
    pub fn assign(&mut self, host: &Host) -> anyhow::Result<Ipv4Addr> {
        let new = address(self.unused.next().context("expected an unused address")?);
        let change =
            |verb, address| run(&["ip", "-n", &host.name, "addr", verb, &format!("{address}/24"), "dev", "eth0"]);
        if let Some(old) = self.addresses.insert(host.name.clone(), new) {
            change("del", old)?;
        }
        change("add", new)?;
        let lines: Vec<String> = self.addresses.iter().map(|(name, address)| format!("{address} {name}\n")).collect();
        std::fs::write(&self.file, lines.concat())?;
        Ok(new)
    }
}
