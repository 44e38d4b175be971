//! Restate: one node, on the loopback address and without telemetry. It syncs its log by default.

use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::deadline::until_ok;
use crate::process::{Process, free_ports};

/// A node. Dropping it ends its process.
pub(crate) struct Restate {
    /// The URL for calls.
    pub(crate) ingress: String,
    /// The URL at which services are registered.
    pub(crate) admin: String,
    _node: Process,
    _dir: TempDir,
}

impl Restate {
    /// Starts `program` with its data in `dir`, and waits until it serves.
    pub(crate) async fn start(dir: TempDir, program: &Path) -> anyhow::Result<Self> {
        let ports = free_ports(3)?;
        let (fabric, ingress, admin) = (ports[0], ports[1], ports[2]);
        let file = dir.path().join("restate.toml");
        std::fs::write(&file, config(&dir.path().join("data"), fabric, ingress, admin))?;
        let mut command = Command::new(program);
        // Its variables would override the file.
        command.env_clear().arg("--config-file").arg(&file);
        let mut node = Process::start(command, &dir.path().join("log"))?;
        until_ok("Restate to serve", async || {
            node.check()?;
            get(admin, "/health").await?;
            get(ingress, "/restate/health").await
        })
        .await?;
        let [ingress, admin] = [ingress, admin].map(|port| format!("http://127.0.0.1:{port}"));
        Ok(Self { ingress, admin, _node: node, _dir: dir })
    }
}

fn config(data: &Path, fabric: u16, ingress: u16, admin: u16) -> String {
    format!(
        r#"base-dir = {data:?}
node-name = "bench"
disable-telemetry = true
listen-mode = "tcp"
bind-ip = "127.0.0.1"
bind-address = "127.0.0.1:{fabric}"
advertised-address = "http://127.0.0.1:{fabric}/"
advertised-host = "127.0.0.1"
ingress.bind-address = "127.0.0.1:{ingress}"
admin.bind-address = "127.0.0.1:{admin}"
"#
    )
}

/// Fails unless a local port answers 200 for `path`.
async fn get(port: u16, path: &str) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    ensure!(answer.starts_with("HTTP/1.1 200"), "expected 200 for {path}, but got {answer:?}");
    Ok(())
}
