//! A node on free loopback ports, to try a program with.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::files::{self, expect, failed, output};

/// The most time that a node may take to start.
const START: Duration = Duration::from_secs(60);

/// A running node. Dropping this kills it.
pub(crate) struct Node {
    child: Child,
    /// Its address for clients.
    pub(crate) address: String,
}

impl Node {
    /// Starts `serve`, which is `rail serve` or `rail dev` with `folder` as its working directory, and waits until it is ready.
    #[expect(clippy::disallowed_methods, reason = "nothing tells when the file appears")]
    pub(crate) fn start(serve: &mut Command, folder: &Path) -> Result<Node, String> {
        let log = folder.with_extension("log");
        serve.args(["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0"]);
        serve.args(["--disk-low-bytes", "64MiB", "--disk-critical-bytes", "0", "--ballast-bytes", "0"]);
        serve.args(["--ready-file", "ready"]);
        serve.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log).map_err(failed("create", &log))?);
        let child = serve.spawn().map_err(|error| format!("expected to start {serve:?}, but it failed: {error}"))?;
        let mut node = Node { child, address: String::new() };
        let deadline = Instant::now() + START;
        while matches!(node.child.try_wait(), Ok(None)) && Instant::now() < deadline {
            if let Some(address) = files::read(&folder.join("ready")).ok().filter(|address| address.contains(':')) {
                address.trim().clone_into(&mut node.address);
                return Ok(node);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Err(format!("expected {serve:?} to get ready within {START:?}, but it logged:\n{}", files::read(&log)?))
    }

    /// Sends a message with `rail`, and expects to receive it.
    pub(super) fn send_and_receive(&self, rail: impl Fn() -> Command) -> Result<(), String> {
        let call = |args: &[&str]| output(rail().args(args).args(["--address", &self.address, "--timeout", "30s"]));
        call(&["msg", "send", "orders", "espresso"])?;
        expect("what was received", &call(&["msg", "receive", "orders"])?, "espresso")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
