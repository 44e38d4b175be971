//! The commands of a runbook, run as the person on call runs them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use ticketrail_cluster_tests::cluster::{Cluster, Node};
use ticketrail_cluster_tests::deployment::folder;
use ticketrail_cluster_tests::server::rail;
use ticketrail_poll::{DEADLINE, pass, poll};

/// For scripts: `take QUEUE` receives, and prints only the lease tokens.
const TAKE: &str =
    r#"take() { rail msg receive "$@" --wait 30s -o jsonl | grep -o 'token":"[^"]*' | cut -d '"' -f 3; }"#;

/// The shell of a person on call: `rail` is on PATH, and finds the cluster.
#[derive(Debug)]
pub(crate) struct Shell {
    /// Where its commands run. It also stands for `/etc/ticketrail`.
    pub(crate) dir: PathBuf,
    /// The pages whose commands have shown what they should.
    pub(crate) drilled: BTreeSet<String>,
    variables: BTreeMap<String, String>,
    /// The real port for each port in the pages.
    ports: BTreeMap<String, String>,
}

impl Shell {
    pub(crate) fn new(cluster: &Cluster) -> anyhow::Result<Self> {
        let dir = cluster.beside("shell");
        fs::create_dir(&dir)?;
        symlink(fs::canonicalize(rail()?)?, dir.join("rail"))?;
        let path = format!("{}:{}", dir.display(), std::env::var("PATH")?);
        let variables = [("PATH", path), ("TICKETRAIL_ADDR", cluster.addresses().join(","))];
        let variables = variables.map(|(name, value)| (name.to_owned(), value)).into();
        let mut ports = BTreeMap::new();
        for (node, port) in cluster.nodes.iter().zip([8410, 8420, 8430]) {
            for (port, address) in [(port, node.server.url()), (port + 1, node.http_address())] {
                ports.insert(port.to_string(), address.rsplit_once(':').context("expected a port")?.1.to_owned());
            }
        }
        Ok(Self { dir, drilled: BTreeSet::new(), variables, ports })
    }

    pub(crate) fn export(&mut self, name: &str, value: &str) {
        self.variables.insert(name.to_owned(), value.to_owned());
    }

    /// Puts a real port in place of one that the pages have.
    pub(crate) fn map_port(&mut self, in_pages: u16, real: u16) {
        self.ports.insert(in_pages.to_string(), real.to_string());
    }

    /// Makes `ticketrail.log` the log of this node.
    pub(crate) fn read_log_of(&self, node: &Node) -> anyhow::Result<()> {
        let link = self.dir.join("link");
        symlink(node.server.data_dir().with_file_name("server.log"), &link)?;
        Ok(fs::rename(link, self.dir.join("ticketrail.log"))?)
    }

    /// A script, with real ports and paths in place of those in the pages. It ends at its first failure.
    pub(crate) fn command(&self, script: &str) -> Command {
        let is_end = |char: char| !char.is_ascii_digit();
        let real = |piece: &str| {
            let number = piece.trim_end_matches(is_end);
            self.ports.get(number).map_or_else(|| piece.to_owned(), |port| piece.replace(number, port))
        };
        let script: String = script.replace("/etc/ticketrail/", "").split_inclusive(is_end).map(real).collect();
        let mut command = Command::new("sh");
        command.args(["-ec", &format!("exec 2>&1\n{script}")]);
        command.current_dir(&self.dir).env_clear().envs(&self.variables).stdin(Stdio::null());
        command
    }

    /// Runs a script that must succeed. Returns what it prints.
    pub(crate) fn stage(&self, script: &str) -> anyhow::Result<String> {
        let output = self.command(&format!("{TAKE}\n{script}")).env("TICKETRAIL_TIMEOUT", "30s").output()?;
        let text = String::from_utf8(output.stdout)?;
        ensure!(output.status.success(), "expected this to succeed:\n{script}\nbut {}:\n{text}", output.status);
        Ok(text)
    }

    /// Runs a command of a page once. It must succeed, and [`shows`] each of `lines`. Returns its output.
    pub(crate) fn run(&self, command: &str, lines: &[&str]) -> anyhow::Result<String> {
        let text = self.stage(command)?;
        println!("$ {command}\n{text}");
        shows(&text, lines).map(|()| text)
    }

    /// Runs a script until it [`shows`] each of `lines`.
    pub(crate) fn until(&self, script: &str, lines: &[&str]) -> anyhow::Result<()> {
        retry(DEADLINE, || shows(&self.stage(script)?, lines))
    }

    /// Runs the commands that a page has under "Look", until their output [`shows`] each of `causes`. Returns that output.
    pub(crate) fn look(&mut self, page: &str, causes: &[&str]) -> anyhow::Result<String> {
        let steps = steps(&fs::read_to_string(runbooks().join(page))?, "Look\n");
        ensure!(!steps.is_empty(), "expected commands after `$` under \"Look\" in {page}");
        let seen = retry(DEADLINE, || {
            let (mut seen, mut transcript) = (String::new(), format!("== {page}\n"));
            for Step { command, may_fail } in &steps {
                let output = self.command(command).output()?;
                let text = String::from_utf8(output.stdout)?;
                ensure!(output.status.success() || *may_fail, "`{command}` ended with {}:\n{text}", output.status);
                transcript += &format!("$ {}\n{text}", command.replace('\n', "\n> "));
                seen += &text;
            }
            shows(&seen, causes)?;
            println!("{transcript}");
            Ok(seen)
        });
        let seen = seen.with_context(|| format!("follow {page}"))?;
        self.drilled.insert(page.to_owned());
        Ok(seen)
    }
}

/// A command of a page.
struct Step {
    command: String,
    /// Whether the page shows an error or an alarm as its output.
    may_fail: bool,
}

/// The commands that a page has under "Fix". The caller runs each of them, so a new one fails its test.
pub(crate) fn fix<const N: usize>(page: &str) -> anyhow::Result<[String; N]> {
    let steps = steps(&fs::read_to_string(runbooks().join(page))?, "Fix\n");
    let commands: Vec<String> = steps.into_iter().map(|step| step.command).collect();
    commands.try_into().map_err(|found| anyhow!("expected {N} commands under \"Fix\" in {page}, but got {found:?}"))
}

/// The commands under a heading. Each begins with `$`, and goes on in lines that begin with `>`.
fn steps(page: &str, heading: &str) -> Vec<Step> {
    let section = page.split("\n## ").find(|part| part.starts_with(heading)).unwrap_or_default();
    let blocks = section.split("```").skip(1).step_by(2);
    let step = |text: &str| {
        let end = text.match_indices('\n').map(|(at, _)| at).find(|at| !text[*at..].starts_with("\n> "));
        let (command, output) = text.split_at(end.unwrap_or(text.len()));
        let may_fail =
            ["\nerror: ", " WARNING - ", " CRITICAL - ", "will expire"].iter().any(|sign| output.contains(sign));
        Step { command: command.replace("\n> ", "\n"), may_fail }
    };
    blocks.flat_map(|block| block.split("\n$ ").skip(1)).map(step).collect()
}

/// Checks that each of `lines` is part of a line of `text`. Several spaces count as one, and `…` stands for any text.
fn shows(text: &str, lines: &[&str]) -> anyhow::Result<()> {
    for wanted in lines {
        let fits = |line: &str| {
            let line = line.split_whitespace().collect::<Vec<_>>().join(" ");
            wanted.split('…').try_fold(line.as_str(), |rest, part| Some(rest.split_once(part)?.1)).is_some()
        };
        ensure!(text.lines().any(fits), "expected a line with {wanted:?}, but got:\n{text}");
    }
    Ok(())
}

fn runbooks() -> PathBuf {
    folder().join("../docs/runbooks")
}

/// The names of all pages.
pub(crate) fn pages() -> anyhow::Result<Vec<String>> {
    let entries = fs::read_dir(runbooks())?.collect::<Result<Vec<_>, _>>()?;
    let names = entries.iter().map(|entry| entry.file_name().to_string_lossy().into_owned());
    Ok(names.filter(|name| name.ends_with(".md") && name != "README.md").collect())
}

/// Polls until `attempt` succeeds. The error has that of the last attempt.
pub(crate) fn retry<T>(deadline: Duration, mut attempt: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut last = String::new();
    let found = poll(deadline, || match attempt() {
        Ok(value) => Ok(Some(value)),
        Err(error) => {
            last = format!("{error:#}");
            // Each attempt starts programs. At the pace of `poll`, they would take a whole core from the nodes.
            pass(Duration::from_millis(200));
            Ok(None)
        }
    });
    found.context(last)
}
