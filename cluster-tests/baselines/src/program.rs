//! Runs `rail` and its server, apart from the environment of the caller.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, bail};
use tempfile::TempDir;
use ticketrail_poll::{DEADLINE, poll};

/// The program, and a folder in which it runs.
#[derive(Debug)]
pub(crate) struct Rail {
    pub(crate) program: PathBuf,
    folder: TempDir,
}

impl Rail {
    pub(crate) fn new(program: &Path) -> anyhow::Result<Self> {
        Ok(Self { program: program.to_owned(), folder: tempfile::tempdir()? })
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// A call of `program` in the folder, with no variable but PATH.
    pub(crate) fn beside(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.current_dir(self.folder()).stdin(Stdio::null());
        command
    }

    pub(crate) fn command(&self) -> Command {
        self.beside(&self.program)
    }
}

/// How a program has ended.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Ran {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Ran {
    pub(crate) fn of(command: &mut Command) -> anyhow::Result<Self> {
        let output = command.output().with_context(|| format!("run {}", command.get_program().display()))?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ok(Self { code: output.status.code(), stdout: text(&output.stdout), stderr: text(&output.stderr) })
    }

    pub(crate) fn is_ok(&self) -> bool {
        self.code == Some(0)
    }

    /// What it has printed, if it has succeeded.
    pub(crate) fn ok(self) -> anyhow::Result<String> {
        match self.code {
            Some(0) => Ok(self.stdout),
            code => bail!("expected exit code 0, but got {code:?}: {}", self.stderr.trim()),
        }
    }

    /// The first line on stderr.
    pub(crate) fn complaint(&self) -> &str {
        self.stderr.lines().next().unwrap_or_default()
    }
}

/// A server on free ports of the loopback interface. Dropping it stops it.
#[derive(Debug)]
pub(crate) struct Server<'a> {
    rail: &'a Rail,
    process: Child,
    /// The URL for clients.
    pub(crate) address: String,
    http: String,
}

impl<'a> Server<'a> {
    /// Starts a server whose data is in `name`, below the folder of `rail`.
    pub(crate) fn start(rail: &'a Rail, name: &str, flags: &[&str]) -> anyhow::Result<Self> {
        let [grpc, http, log] = ["grpc", "http", "log"].map(|end| rail.folder().join(format!("{name}.{end}")));
        let mut command = rail.command();
        command.args(["serve", "--stop-with-stdin", "--listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0"]);
        command.args(["--name", "node", "--ballast-bytes", "0 B", "--data-dir", name]).args(flags);
        command.arg("--ready-file").arg(&grpc).arg("--http-ready-file").arg(&http);
        let process = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(File::create(&log)?).spawn()?;
        let mut server = Self { rail, process, address: String::new(), http: String::new() };
        let address = |file: &Path| {
            let text = fs::read_to_string(file).ok()?;
            Some(text.trim().trim_start_matches("http://").to_owned()).filter(|address| !address.is_empty())
        };
        let (grpc, http) = poll(DEADLINE, || match server.process.try_wait()? {
            Some(status) => bail!("expected a server, but it ended with {status}: {}", fs::read_to_string(&log)?),
            None => Ok(address(&grpc).zip(address(&http))),
        })?;
        (server.address, server.http) = (format!("http://{grpc}"), http);
        poll(DEADLINE, || Ok((server.ask("GET", "/readyz")?.0 == 200).then_some(()))).context("wait for /readyz")?;
        Ok(server)
    }

    /// A call of `rail` that goes to this server.
    pub(crate) fn command(&self) -> Command {
        let mut command = self.rail.command();
        command.env("TICKETRAIL_ADDR", &self.address);
        command
    }

    /// The status and the body of the answer to a request over HTTP. A POST has an empty object as its body.
    pub(crate) fn ask(&self, method: &str, path: &str) -> anyhow::Result<(u16, String)> {
        let mut stream = TcpStream::connect(&self.http)?;
        stream.set_read_timeout(Some(DEADLINE))?;
        let rest =
            if method == "POST" { "content-type: application/json\r\ncontent-length: 2\r\n\r\n{}" } else { "\r\n" };
        // In HTTP/1.0 the body has no chunks, and ends with the connection.
        stream.write_all(format!("{method} {path} HTTP/1.0\r\nhost: {}\r\n{rest}", self.http).as_bytes())?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).with_context(|| format!("read the answer to {method} {path}"))?;
        let answer = String::from_utf8_lossy(&answer);
        let (head, body) = answer.split_once("\r\n\r\n").context("expected an answer in HTTP")?;
        Ok((head.split(' ').nth(1).unwrap_or_default().parse()?, body.to_owned()))
    }
}

impl Drop for Server<'_> {
    fn drop(&mut self) {
        // This closes its stdin first, which stops it.
        let _ = self.process.wait();
    }
}
