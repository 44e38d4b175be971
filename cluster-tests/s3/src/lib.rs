//! An S3 server for one test: SeaweedFS, which `cargo xtask` installs from conda-forge. Clients reach it through a proxy, which a test
//! can make slow, silent or refusing.

mod proxy;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use ticketrail_demo::ports;
use ticketrail_poll::{pass, poll};

pub use self::proxy::Behaviour;
use self::proxy::Proxy;

const BUCKET: &str = "archive";
const REGION: &str = "us-east-1";
/// Its parts start one after the other, which takes long on a busy machine.
const STARTS_WITHIN: Duration = Duration::from_secs(90);
const PARTS: [&str; 4] = ["master", "volume", "filer", "s3"];
/// The access key and the secret key of tests. They may use each bucket, but create none: SeaweedFS would create a missing one.
const USER: [&str; 2] = ["tests", "a-secret-that-is-in-the-source-code"];
/// Those that create the bucket.
const ADMIN: [&str; 2] = ["admin", "another-secret-that-is-in-the-source-code"];

/// A running server with an empty bucket. Dropping this ends it.
#[derive(Debug)]
pub struct S3 {
    server: Child,
    address: SocketAddr,
    /// Each part of the server, with its port for gRPC.
    parts: Vec<(&'static str, u16)>,
    proxy: Proxy,
    folder: TempDir,
}

impl S3 {
    /// Starts a server on 127.0.0.1. The program `weed` must be on PATH.
    ///
    /// # Errors
    /// If it does not start, or does not honour conditional writes.
    pub fn start() -> anyhow::Result<Self> {
        Self::start_on(Ipv4Addr::LOCALHOST)
    }

    /// The same for clients that reach it at `ip`, an address in a network namespace that the test has made.
    ///
    /// # Errors
    /// As for [`S3::start`].
    pub fn start_on(ip: Ipv4Addr) -> anyhow::Result<Self> {
        let (folder, address) = (tempfile::tempdir()?, SocketAddr::from((Ipv4Addr::LOCALHOST, ports::free()?)));
        let proxy = Proxy::start(ip, address)?;
        let parts = PARTS.into_iter().map(|part| Ok((part, ports::free()?))).collect::<anyhow::Result<Vec<_>>>()?;
        let server = serve(folder.path(), address.port(), &parts)?;
        let mut s3 = Self { server, address, parts, proxy, folder };
        let log = s3.folder.path().join("log");
        s3.prepare().with_context(|| format!("start SeaweedFS:\n{}", fs::read_to_string(log).unwrap_or_default()))?;
        Ok(s3)
    }

    /// Creates the bucket, and waits until it takes objects.
    fn prepare(&mut self) -> anyhow::Result<()> {
        let probe = format!("{BUCKET}/probe");
        for (keys, path, body) in [(ADMIN, BUCKET, ""), (USER, probe.as_str(), "first")] {
            poll(STARTS_WITHIN, || {
                ensure!(self.server.try_wait()?.is_none(), "expected it to run, but it has ended");
                if request(self.address, keys, path, &["-X", "PUT", "--data-binary", body])? == 200 {
                    return Ok(Some(()));
                }
                // Each attempt starts a program.
                pass(Duration::from_millis(100));
                Ok(None)
            })?;
        }
        let again = request(self.address, USER, &probe, &["-X", "PUT", "-H", "If-None-Match: *", "-d", "second"])?;
        ensure!(again == 412, "expected a conditional write of an existing object to get 412, but it got {again}");
        request(self.address, USER, &probe, &["-X", "DELETE"]).map(drop)
    }

    /// The URL of a prefix in the bucket.
    pub fn url(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}")
    }

    /// Creates a bucket with versioning, and returns its URL. With `is_locked`, Object Lock keeps each version for a day.
    ///
    /// # Errors
    /// If the server refuses, as it does a second bucket of the same kind.
    pub fn versioned_bucket(&self, is_locked: bool) -> anyhow::Result<String> {
        const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
                            <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
        let (name, setting, body) =
            if is_locked { ("locked", "object-lock", LOCK) } else { ("versioned", "versioning", VERSIONING) };
        let header = format!("x-amz-bucket-object-lock-enabled: {is_locked}");
        let made = request(self.address, ADMIN, name, &["-X", "PUT", "-H", &header])?;
        let set = request(self.address, ADMIN, &format!("{name}?{setting}="), &["-X", "PUT", "-d", body])?;
        ensure!([made, set] == [200; 2], "expected to create the bucket {name}, but got {made} and {set}");
        Ok(format!("s3://{name}"))
    }

    /// Replaces the content of the object at `url`. `None` deletes it.
    ///
    /// # Errors
    /// If the server refuses.
    pub fn replace(&self, url: &str, content: Option<&str>) -> anyhow::Result<()> {
        let args = content.map_or_else(|| vec!["-X", "DELETE"], |content| vec!["-X", "PUT", "-d", content]);
        let status = request(self.address, USER, url.trim_start_matches("s3://"), &args)?;
        ensure!([200, 204].contains(&status), "expected to replace {url}, but got {status}");
        Ok(())
    }

    /// The variables with which a client finds the server, and is admitted.
    pub fn env(&self) -> Vec<(String, String)> {
        let endpoint = format!("http://{}", self.proxy.address);
        let variables = [
            ("AWS_ENDPOINT_URL", endpoint.as_str()),
            ("AWS_REGION", REGION),
            ("AWS_ACCESS_KEY_ID", USER[0]),
            ("AWS_SECRET_ACCESS_KEY", USER[1]),
        ];
        variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }

    /// Changes what happens to requests from now on.
    ///
    /// # Errors
    /// If the proxy cannot listen again after it was down.
    pub fn set(&self, behaviour: Behaviour) -> anyhow::Result<()> {
        self.proxy.set(behaviour)
    }

    /// The first line of each request that clients have sent, such as `PUT /archive/name HTTP/1.1`.
    pub fn requests(&self) -> Vec<String> {
        self.proxy.requests()
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.server.kill();
        let _ = self.server.wait();
        for (part, port) in &self.parts {
            // No flag moves these.
            let _ = fs::remove_file(format!("/tmp/seaweedfs-{part}-grpc-{port}.sock"));
        }
    }
}

/// Starts all parts of SeaweedFS in one process, with S3 on `port`.
fn serve(folder: &Path, port: u16, parts: &[(&str, u16)]) -> anyhow::Result<Child> {
    let identity = |[name, secret]: [&str; 2], actions: &str| {
        let credentials = format!(r#"[{{"accessKey": "{name}", "secretKey": "{secret}"}}]"#);
        format!(r#"{{"name": "{name}", "credentials": {credentials}, "actions": [{actions}]}}"#)
    };
    let identities = [identity(ADMIN, r#""Admin""#), identity(USER, r#""Read", "Write", "List""#)].join(", ");
    fs::write(folder.join("s3.json"), format!(r#"{{"identities": [{identities}]}}"#))?;
    let mut command = Command::new("setpriv");
    // If the test is killed, so is the server.
    command.args(["--pdeathsig", "KILL", "--"]).arg("weed").args(["-logtostderr", "server", "-dir=."]);
    command.args(["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.ip.bind=127.0.0.1", "-master.telemetry=false"]);
    // Alone, the master needs no election.
    command.args(["-master.peers=none", "-master.volumeSizeLimitMB=256", "-volume.max=32", "-volume.minFreeSpace=0"]);
    command.args(["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"]);
    // By default, these two sockets are in /tmp, and stay there.
    command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
    for (part, grpc) in parts {
        let http = if *part == "s3" { port } else { ports::free()? };
        command.args([format!("-{part}.port={http}"), format!("-{part}.port.grpc={grpc}")]);
    }
    // Without the machine's variables, it finds no credentials, proxy or configuration but ours.
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default()).env("HOME", folder);
    command.env("TMPDIR", folder).current_dir(folder).stdin(Stdio::null()).stdout(Stdio::null());
    let server = command.stderr(fs::File::create(folder.join("log"))?).spawn();
    server.context("expected `setpriv`: install the package util-linux")
}

/// Sends a signed request with `curl`. Returns the HTTP status; 0: there was no answer.
fn request(address: SocketAddr, keys: [&str; 2], path: &str, args: &[&str]) -> anyhow::Result<u16> {
    let output = Command::new("curl")
        .args([
            "--silent",
            "--noproxy",
            "*",
            "--max-time",
            "20",
            "--output",
            "/dev/null",
            "--write-out",
            "%{http_code}",
        ])
        .args(["--aws-sigv4", &format!("aws:amz:{REGION}:s3"), "--user", &keys.join(":")])
        .args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-H", "Content-Type: application/octet-stream"])
        .args(args)
        .arg(format!("http://{address}/{path}"))
        .output()
        .context("expected `curl`: install the package curl")?;
    Ok(String::from_utf8(output.stdout)?.parse()?)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The local and the remote address of each socket of a process for TCP or UDP, as /proc writes them.
    fn addresses(pid: u32) -> anyhow::Result<Vec<String>> {
        let links = fs::read_dir(format!("/proc/{pid}/fd"))?.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
        let own: BTreeSet<String> = links.map(|link| link.display().to_string()).collect();
        let mut addresses = Vec::new();
        for table in ["tcp", "tcp6", "udp", "udp6"] {
            for line in fs::read_to_string(format!("/proc/{pid}/net/{table}")).unwrap_or_default().lines() {
                let fields: Vec<&str> = line.split_whitespace().collect();
                if own.contains(&format!("socket:[{}]", fields[9])) {
                    // A socket that listens has no remote address.
                    let ends = fields[1..3].iter().filter(|address| !address.ends_with(":0000"));
                    addresses.extend(ends.map(|address| (*address).to_owned()));
                }
            }
        }
        Ok(addresses)
    }

    #[test]
    #[ignore = "needs an S3 server"]
    fn it_stays_on_loopback_and_answers_as_it_is_told() -> anyhow::Result<()> {
        let s3 = S3::start()?;
        let path = format!("{BUCKET}/name");
        let create = |keys| request(s3.proxy.address, keys, &path, &["-X", "PUT", "-H", "If-None-Match: *", "-d", "a"]);
        let read = || request(s3.proxy.address, USER, &path, &[]);
        assert_eq!([create([USER[0], "wrong"])?, create(USER)?, create(USER)?], [403, 200, 412]);
        for (behaviour, expected) in [
            (Behaviour::Refuse(503, "SlowDown"), [503, 503]),
            (Behaviour::Down, [0, 0]),
            (Behaviour::RefuseWrites(507, "QuotaExceeded"), [507, 200]),
            (Behaviour::Delay(Duration::from_millis(20)), [412, 200]),
        ] {
            s3.set(behaviour)?;
            assert_eq!([create(USER)?, read()?], expected, "{behaviour:?}");
        }
        s3.set(Behaviour::Silent)?;
        assert_eq!(request(s3.proxy.address, USER, &path, &["--max-time", "0.2"])?, 0);

        let addresses = addresses(s3.server.id())?;
        assert!(addresses.len() >= 8 && addresses.iter().all(|at| at.starts_with("0100007F:")), "{addresses:?}");
        Ok(())
    }
}
