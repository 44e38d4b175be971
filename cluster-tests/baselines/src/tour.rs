//! Runs the lines of `tour.txt` against a real server, and collects what they print. That file explains its form.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use serde_json::{Deserializer, Value};
use ticketrail_poll::{DEADLINE, poll};
use ticketrail_postgres::Database;

use crate::facts::{Facts, content_lines};
use crate::program::{Rail, Ran, Server};
use crate::{output, regex};

/// The file in which the tour leaves what `rail export` has printed.
pub(crate) const EXPORT: &str = "export.toml";

/// How long one line may take.
const LINE_LIMIT: &str = "120s";

/// The variables that take their values from what was printed last, and the keys that have the values.
const VARIABLES: [(&str, &str); 3] = [("TOKEN", "lease_token"), ("ID", "id"), ("CLUSTER", "cluster_id")];

/// The commands without subcommands, from the headings of their generated reference `page`.
pub(crate) fn commands(page: &str) -> Vec<String> {
    let heading = regex(r"(?m)^#+ `rail((?: [a-z][a-z-]*)+)");
    let all: Vec<&str> = heading.captures_iter(page).map(|found| found.extract::<1>().1[0].trim()).collect();
    let is_leaf = |path: &&&str| !all.iter().any(|other| other.starts_with(&format!("{path} ")));
    all.iter().filter(is_leaf).map(|path| (*path).to_owned()).collect()
}

/// Runs `script`, which must run or skip each of the `commands`. Returns the keys of all JSON output.
pub(crate) fn run(script: &str, rail: &Rail, commands: &[String]) -> anyhow::Result<Facts> {
    let missing = left_out(script, commands);
    ensure!(missing.is_empty(), "tour.txt has no line for these commands: {}", missing.join(", "));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let database = runtime.block_on(Database::start());
    let variables = BTreeMap::from([("DATABASE_URL", database.config())]);
    let (mut tour, mut server) = (Tour { rail, commands, variables, output: Facts::default() }, None);
    for line in content_lines(script).filter(|line| !line.starts_with("skip ")) {
        match (line, &server) {
            ("start", None) => {
                let started = server.insert(Server::start(rail)?);
                tour.variables.insert("TICKETRAIL_ADDR", started.address.clone());
            }
            ("stop", Some(_)) => server = None,
            _ => tour.step(line).with_context(|| format!("run `{line}` of tour.txt"))?,
        }
    }
    Ok(tour.output)
}

struct Tour<'a> {
    rail: &'a Rail,
    commands: &'a [String],
    variables: BTreeMap<&'static str, String>,
    output: Facts,
}

impl Tour<'_> {
    fn step(&mut self, line: &str) -> anyhow::Result<()> {
        let (call, note) = line.split_once(" # ").unwrap_or((line, ""));
        let command = command_of(call, self.commands);
        ensure!(command.is_some() || !call.contains("rail "), "the reference has no such command");
        let mut shell = self.rail.beside("timeout");
        shell.args([LINE_LIMIT, "bash", "-c", &format!("rail() {{ \"$RAIL\" -o json \"$@\"; }}; {call}")]);
        shell.env("RAIL", &self.rail.program).envs(&self.variables);
        let mut ran = Ran::of(&mut shell)?;
        if let Some(wanted) = note.strip_prefix("until ").filter(|_| ran.code != Some(2)) {
            let has_it = |ran: &Ran| ran.stdout.contains(wanted);
            if !has_it(&ran) {
                let found = poll(DEADLINE, || Ok(Some(Ran::of(&mut shell)?).filter(has_it)));
                ran = found.with_context(|| format!("at first it printed: {}{}", ran.stdout, ran.stderr))?;
            }
        } else {
            let code = note.strip_prefix("exit ").map_or(Ok(0), str::parse)?;
            ensure!(ran.code == Some(code), "it ended with {:?}: {}", ran.code, ran.stderr);
        }
        let Some(command) = command else { return Ok(()) };
        for document in Deserializer::from_str(&ran.stdout).into_iter::<Value>() {
            let document = document.with_context(|| format!("its output is not JSON: {}", ran.stdout))?;
            output::add(&mut self.output, command, &document);
            for (variable, key) in VARIABLES {
                if let Some(value) = document.get(0).unwrap_or(&document)[key].as_str() {
                    self.variables.insert(variable, value.to_owned());
                }
            }
        }
        if let Some(error) = ran.stderr.lines().last().and_then(|line| serde_json::from_str(line).ok()) {
            output::add(&mut self.output, "(error)", &error);
        }
        Ok(())
    }
}

/// The command that a line calls.
fn command_of<'a>(line: &str, commands: &'a [String]) -> Option<&'a str> {
    let call = format!("{} ", line.split_once("rail ")?.1);
    commands.iter().map(String::as_str).find(|command| call.starts_with(&format!("{command} ")))
}

/// The commands that `script` neither runs nor skips.
fn left_out<'a>(script: &str, commands: &'a [String]) -> Vec<&'a str> {
    let named: Vec<&str> = content_lines(script).filter_map(|line| command_of(line, commands)).collect();
    commands.iter().map(String::as_str).filter(|command| !named.contains(command)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_the_tour_leaves_out_is_named() {
        let page = "## `rail cluster`\n### `rail cluster add HOST:PORT`\n### `rail cluster add-raft-group NUMBER`\n\
                    ## `rail msg`\n### `rail msg send QUEUE [BODY]`\nSee `rail top`.\n## `rail serve`\n";
        let commands = commands(page);
        assert_eq!(commands, ["cluster add", "cluster add-raft-group", "msg send", "serve"]);
        let script = "# rail cluster add\necho a | rail msg send q\nrail cluster add-raft-group 2\nskip rail serve\n";
        assert_eq!(left_out(script, &commands), ["cluster add"]);
    }
}
