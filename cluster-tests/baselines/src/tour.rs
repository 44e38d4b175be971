//! Runs the lines of `tour.txt` against a real server, and collects what they print. That file explains its form.

use std::collections::BTreeMap;

use anyhow::Context as _;
use serde_json::{Deserializer, Value};
use ticketrail_poll::{DEADLINE, poll};
use ticketrail_postgres::Database;

use crate::facts::{Facts, content_lines};
use crate::output;
use crate::program::{Rail, Ran, Server};

/// The data directory of the tour's server.
const DATA: &str = "data";

/// How long one line may take.
const LINE_LIMIT: &str = "120s";

/// The variables that take their values from what was printed last, and the keys that have the values.
const VARIABLES: [(&str, &str); 3] = [("TOKEN", "lease_token"), ("ID", "id"), ("CLUSTER", "cluster_id")];

/// What the tour has seen.
#[derive(Debug, Default)]
pub(crate) struct Tour {
    /// The keys of all JSON output.
    pub(crate) output: Facts,
    /// The pages of metrics that the server has served.
    pub(crate) metrics: String,
    /// What `rail export` has printed.
    pub(crate) export: String,
    /// The lines that did not end as they should, and the commands that the tour leaves out.
    pub(crate) problems: Vec<String>,
}

/// Runs `script`. `commands` are all commands of the program.
pub(crate) fn run(script: &str, rail: &Rail, commands: &[String]) -> anyhow::Result<Tour> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let database = runtime.block_on(Database::start());
    let mut variables = BTreeMap::from([("DATABASE_URL", database.config())]);
    let mut tour = Tour { problems: left_out(script, commands), ..Tour::default() };
    let mut server = None;
    for line in content_lines(script).filter(|line| !line.starts_with("skip ")) {
        match (line, &server) {
            ("start", None) => {
                let started = server.insert(Server::start(rail, DATA, &[])?);
                variables.insert("TICKETRAIL_ADDR", started.address.clone());
            }
            ("stop", Some(_)) => server = None,
            ("scrape", Some(server)) => tour.metrics += &server.ask("GET", "/metrics")?.1,
            ("export", Some(server)) => tour.export = Ran::of(server.command().args(["export", "--all"]))?.ok()?,
            _ => tour.step(line, rail, commands, &mut variables).with_context(|| format!("run `{line}`"))?,
        }
    }
    Ok(tour)
}

impl Tour {
    fn step(
        &mut self,
        line: &str,
        rail: &Rail,
        commands: &[String],
        variables: &mut BTreeMap<&str, String>,
    ) -> anyhow::Result<()> {
        let (call, note) = line.split_once(" # ").unwrap_or((line, ""));
        let command = command_of(call, commands);
        if command.is_none() && call.contains("rail ") {
            self.problems.push(format!("tour.txt: expected a command of the program in `{line}`"));
            return Ok(());
        }
        let mut shell = rail.beside("timeout");
        shell.args([LINE_LIMIT, "bash", "-c", &format!("rail() {{ \"$RAIL\" -o json \"$@\"; }}; {call}")]);
        shell.env("RAIL", &rail.program).envs(variables.iter());
        let mut ran = Ran::of(&mut shell)?;
        if let Some(wanted) = note.strip_prefix("until ").filter(|_| ran.code != Some(2)) {
            let has_it = |ran: &Ran| ran.stdout.contains(wanted);
            if !has_it(&ran) {
                let found = poll(DEADLINE, || Ok(Some(Ran::of(&mut shell)?).filter(has_it)));
                ran = found.with_context(|| format!("at first it printed: {}{}", ran.stdout, ran.stderr))?;
            }
        } else if ran.code != Some(note.strip_prefix("exit ").map_or(Ok(0), str::parse)?) {
            self.problems.push(format!("tour.txt: `{line}` ended with {:?}: {}", ran.code, ran.complaint()));
            return Ok(());
        }
        let Some(command) = command else { return Ok(()) };
        for document in Deserializer::from_str(&ran.stdout).into_iter::<Value>() {
            let document = document.with_context(|| format!("expected JSON, but got: {}", ran.stdout))?;
            output::add(&mut self.output, command, &document);
            for (variable, key) in VARIABLES {
                if let Some(value) = document.get(0).unwrap_or(&document)[key].as_str() {
                    variables.insert(variable, value.to_owned());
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

/// One line for each command that `script` neither runs nor skips.
fn left_out(script: &str, commands: &[String]) -> Vec<String> {
    let named: Vec<&str> = content_lines(script).filter_map(|line| command_of(line, commands)).collect();
    let missing = commands.iter().filter(|command| !named.contains(&command.as_str()));
    missing
        .map(|command| format!("tour.txt: expected a line for `rail {command}`, so that its output is held"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_the_tour_leaves_out_is_named() {
        let commands = ["cluster add", "cluster add-raft-group", "msg send", "serve"].map(str::to_owned);
        let script = "# rail cluster add\necho a | rail msg send q\nrail cluster add-raft-group 2\nskip rail serve\n";
        let expected = "tour.txt: expected a line for `rail cluster add`, so that its output is held";
        assert_eq!(left_out(script, &commands), [expected]);
    }
}
