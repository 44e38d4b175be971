//! Runs the first-saga tutorial as a reader would: the commands and files come from its pages.

use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use ticketrail_cluster_tests::server::{self, Server};

use crate::suite::Tally;
use crate::wait::{DEADLINE, same, within};

/// How long the café may take to handle its first order. Some languages compile it first.
const FIRST_ORDER: Duration = Duration::from_secs(900);

/// A fenced block of a page.
#[derive(Debug, PartialEq, Eq)]
enum Block {
    Commands(String),
    File { name: String, text: String },
}

/// The commands of a page, and the files that it says to save.
fn blocks(page: &str) -> Vec<Block> {
    let parts: Vec<&str> = page.split("\n```").collect();
    let block = |pair: &[&str]| {
        let (language, text) = pair.get(1)?.split_once('\n')?;
        let (before, text) = (pair[0].replace('\n', " "), format!("{text}\n"));
        match before.trim_end().strip_suffix("`:").and_then(|line| line.rsplit_once("Save this as `")) {
            Some((_, name)) => Some(Block::File { name: name.to_owned(), text }),
            None => (language == "sh").then_some(Block::Commands(text)),
        }
    };
    parts.chunks(2).filter_map(block).collect()
}

impl Block {
    fn script(&self) -> String {
        match self {
            Block::Commands(text) => text.clone(),
            Block::File { name, text } => {
                format!("mkdir -p \"$(dirname '{name}')\"\ncat > '{name}' <<'END OF FILE'\n{text}END OF FILE\n")
            }
        }
    }
}

pub(crate) fn run(languages: &[String]) -> Tally {
    let tally = Tally::default();
    for language in languages {
        tally.count(&format!("{language}: the first saga"), || follow(language));
    }
    tally
}

/// A reader's terminal.
struct Terminal {
    dir: PathBuf,
    address: String,
}

impl Terminal {
    fn bash(&self, script: &str) -> anyhow::Result<Command> {
        let path = format!("{}:{}", self.dir.join("bin").display(), std::env::var("PATH")?);
        let mut bash = Command::new("bash");
        bash.args(["-e", "-c", script]).current_dir(&self.dir).stdin(Stdio::null());
        bash.env("PATH", path).env("TICKETRAIL_ADDR", &self.address).env("TICKETRAIL", std::env::current_dir()?);
        Ok(bash)
    }

    /// Runs commands that must exit with `code`, and returns what they printed.
    fn run(&self, script: &str, code: i32) -> anyhow::Result<String> {
        let output = self.bash(script)?.output()?;
        let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(
            output.status.code() == Some(code),
            "expected the exit code {code}, but got {}:\n{printed}",
            output.status
        );
        Ok(printed)
    }

    /// Waits until the café has printed `line`, and returns all that it has printed.
    fn until_printed(&self, line: &str, deadline: Duration, cafe: &mut Cafe) -> anyhow::Result<String> {
        let printed = within(deadline, &format!("`{line}`"), || {
            let printed = fs::read_to_string(self.dir.join("cafe.log"))?;
            ensure!(printed.contains(line) || cafe.0.try_wait()?.is_some(), "the café has printed:\n{printed}");
            Ok(printed)
        })?;
        ensure!(printed.contains(line), "expected `{line}`, but the café has exited:\n{printed}");
        Ok(printed)
    }

    fn until_shown(&self, id: &str, state: &str) -> anyhow::Result<()> {
        within(DEADLINE, &format!("{id} to be {state}"), || {
            let shown = self.run(&format!("rail saga show cafe {id}"), 0)?;
            ensure!(shown.contains(state), "it is:\n{shown}");
            Ok(())
        })
    }
}

/// The running café. Dropping this kills it.
struct Cafe(Child);

impl Cafe {
    fn open(terminal: &Terminal, command: &Block) -> anyhow::Result<Self> {
        let log = File::options().create(true).append(true).open(terminal.dir.join("cafe.log"))?;
        let mut bash = terminal.bash(&format!(". ./shell-state\n{}", command.script()))?;
        Ok(Self(bash.process_group(0).stdout(log.try_clone()?).stderr(log).spawn()?))
    }
}

impl Drop for Cafe {
    fn drop(&mut self) {
        if let (Ok(None), Ok(id)) = (self.0.try_wait(), i32::try_from(self.0.id())) {
            let _ = killpg(Pid::from_raw(id), Signal::SIGKILL);
            let _ = self.0.wait();
        }
    }
}

fn page(name: &str) -> anyhow::Result<String> {
    let path = Path::new("docs/tutorial").join(name);
    fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))
}

fn follow(language: &str) -> anyhow::Result<()> {
    let (common, own) = (page("first-saga.md")?, blocks(&page(&format!("first-saga-{language}.md"))?));
    let section = |number: u8| {
        let text = common.split("\n## ").find(|section| section.starts_with(&format!("{number}. ")));
        blocks(text.unwrap_or_default()).iter().map(Block::script).collect::<String>()
    };
    let dir = tempfile::tempdir()?;
    let server = Server::start(&dir.path().join("node"), &["--ballast-bytes", "0B"])?;
    fs::create_dir(dir.path().join("bin"))?;
    std::os::unix::fs::symlink(fs::canonicalize(server::rail()?)?, dir.path().join("bin/rail"))?;
    let terminal = Terminal { dir: dir.path().to_owned(), address: server.url() };

    // The node runs already, on a free port, and the variable is set.
    let is_done = |line: &&str| *line == "rail dev" || line.starts_with("export TICKETRAIL=");
    let define: Vec<_> = section(1).lines().filter(|line| !is_done(line)).map(str::to_owned).collect();
    let (start, write) = own.split_last().context("expected commands")?;
    let write: String = write.iter().map(Block::script).collect();
    let keep = format!("{{ export -p; printf 'cd %q\\n' \"$PWD\"; }} > '{}/shell-state'", dir.path().display());
    terminal.run(&format!("{}\n{write}\n{keep}", define.join("\n")), 0).context("steps 1 and 2")?;
    let mut cafe = Cafe::open(&terminal, start)?;

    terminal.run(&section(3), 0)?;
    terminal.until_printed("o-1: reserved a cup for espresso", FIRST_ORDER, &mut cafe)?;
    terminal.run(&section(4), 0)?;
    terminal.until_shown("o-2", "compensated, CANCELLED")?;
    terminal.until_shown("o-2", "this is a coffee shop")?;
    terminal.until_shown("o-1", "completed, SERVED")?;

    terminal.run(&section(5), 0)?;
    terminal.until_printed("o-3: brewing filter, attempt 1", DEADLINE, &mut cafe)?;
    drop(cafe);
    let mut cafe = Cafe::open(&terminal, start)?;
    terminal.run(&section(6), 5)?;
    terminal.until_printed("o-3: brewing filter, attempt 2", FIRST_ORDER, &mut cafe)?;
    let printed = terminal.until_printed("o-3: served", DEADLINE, &mut cafe)?;
    terminal.until_shown("o-3", "completed, SERVED")?;

    let verbs = |id: &str| {
        let said = printed.lines().filter_map(|line| line.strip_prefix(id)?.split(' ').nth(1));
        said.collect::<Vec<_>>().join(" ")
    };
    let expected =
        ["reserved held brewing served", "reserved held gave released", "reserved held brewing brewing served", ""];
    same("what the café did", ["o-1:", "o-2:", "o-3:", "o-4:"].map(verbs), expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_commands_and_files_and_its_output_is_neither() {
        let page = "# Title\n\n```sh\nmkdir a\n```\n\nSome words. Save\nthis as `a/b.py`:\n\n```python\nprint()\n```\n\n```text\nok\n```\n";
        let file = Block::File { name: "a/b.py".to_owned(), text: "print()\n".to_owned() };
        assert_eq!(blocks(page), [Block::Commands("mkdir a\n".to_owned()), file]);
    }
}
