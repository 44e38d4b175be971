//! `cargo xtask interop`: clients of other projects against real servers. The tests are those of
//! `cluster-tests/tests/interop`, which `cargo xtask ignored` runs in their short form: once, on one node.

use std::process::{Command, ExitCode};

use crate::ignored::Suite;
use crate::report::Report;
use crate::workspace::Workspace;

/// The help text.
pub(crate) const USAGE: &str = "\
Runs the SDKs of KubeMQ for Python, Node and Rust, Connect's client and gRPC's own, with the tests that their packages
have and with ours: three times in a row, against a healthy cluster of three nodes. Installs the packages into the
target folder.

  --nodes N          how many nodes each server has: 1 or 3 (default 3)
  --times N          how often all of it runs (default 3; 0: not at all)
  --silence N        for how many seconds clients say nothing before they go on, in the first run (default 300)
  --kill-leader N    then each client sends and receives while the leader of three nodes is killed every N seconds.
                     Each message whose send was acknowledged must be delivered
  --seconds N        how long the clients send then (default 60)
";

/// The options of the command line.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Options {
    nodes: u64,
    times: u64,
    /// The seconds for which clients say nothing.
    silence: u64,
    seconds: u64,
    /// The seconds between two kills; 0: none.
    kill_leader: u64,
}

/// One call of the tests.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Part {
    name: String,
    /// Only the tests whose names begin with this.
    filter: Option<&'static str>,
    /// The variables that tell the tests their size.
    sizes: Vec<(&'static str, String)>,
}

impl Options {
    fn parse(args: &[String]) -> Result<Options, String> {
        let mut options = Options { nodes: 3, times: 3, silence: 300, seconds: 60, kill_leader: 0 };
        for pair in args.chunks(2) {
            let [option, value] = pair else {
                return Err(format!("expected a value after {pair:?}, but there is none"));
            };
            let (set, allowed) = match option.as_str() {
                "--nodes" => (&mut options.nodes, 1..=3),
                "--times" => (&mut options.times, 0..=1_000),
                "--silence" => (&mut options.silence, 1..=3_600),
                "--seconds" => (&mut options.seconds, 1..=86_400),
                "--kill-leader" => (&mut options.kill_leader, 1..=3_600),
                _ => return Err(format!("expected an option from `cargo xtask help interop`, but got {option}")),
            };
            let number = value.trim_end_matches('s').parse().ok().filter(|number| allowed.contains(number));
            let (first, last) = allowed.into_inner();
            *set = number
                .ok_or_else(|| format!("expected a number from {first} to {last} after {option}, but got {value:?}"))?;
        }
        if options.nodes == 2 {
            return Err(
                "expected 1 or 3 after --nodes, but got 2: without one of them, no leader can be elected".to_owned()
            );
        }
        if options.kill_leader >= options.seconds {
            return Err(format!(
                "expected more --seconds than the {} after --kill-leader, but got {}: no leader would be killed",
                options.kill_leader, options.seconds
            ));
        }
        Ok(options)
    }

    fn parts(&self) -> Vec<Part> {
        let healthy = (1..=self.times).map(|time| {
            let silence = if time == 1 { self.silence } else { 1 };
            let sizes = [
                ("TICKETRAIL_TEST_INTEROP_NODES", self.nodes),
                ("TICKETRAIL_TEST_INTEROP_SILENCE", silence),
                ("TICKETRAIL_TEST_INTEROP_KILL_EVERY", 0),
            ];
            let sizes = sizes.map(|(variable, size)| (variable, size.to_string())).to_vec();
            Part { name: format!("run {time} of {}", self.times), filter: None, sizes }
        });
        let killing = (self.kill_leader > 0).then(|| Part {
            name: format!("a leader is killed every {} s", self.kill_leader),
            filter: Some("load::"),
            sizes: vec![
                ("TICKETRAIL_TEST_INTEROP_SECONDS", self.seconds.to_string()),
                ("TICKETRAIL_TEST_INTEROP_KILL_EVERY", self.kill_leader.to_string()),
            ],
        });
        healthy.chain(killing).collect()
    }
}

/// Runs the tests, and ends with the line `N passed, N failed`.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    if args.iter().any(|arg| arg == "--help" || arg == "-h") {
        print!("{USAGE}");
        return Ok(ExitCode::SUCCESS);
    }
    let mut report = Report::default();
    add_runs(workspace, args, &mut report)?;
    Ok(report.finish())
}

/// Adds the runs that `args` ask for to `report`.
pub(crate) fn add_runs(workspace: &Workspace, args: &[String], report: &mut Report) -> Result<(), String> {
    let options = Options::parse(args)?;
    if let Some(suite) = Suite::with_all_tools(workspace, report) {
        for Part { name, filter, sizes } in options.parts() {
            let adjust = |command: &mut Command| {
                command.arg("--filterset=binary(interop)").args(filter).envs(sizes.iter().cloned());
            };
            suite.run(&format!("interop, {name}"), "long", adjust, report);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, String> {
        Options::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    fn size<'a>(part: &'a Part, name: &str) -> Option<&'a str> {
        let variable = format!("TICKETRAIL_TEST_INTEROP_{name}");
        part.sizes.iter().find(|(known, _)| *known == variable).map(|(_, size)| size.as_str())
    }

    #[test]
    fn all_runs_on_a_healthy_cluster_come_before_leaders_are_killed() {
        let healthy = parse("").expect("no options").parts();
        assert_eq!(healthy.len(), 3);
        assert!(
            healthy.iter().all(|part| part.filter.is_none() && size(part, "KILL_EVERY") == Some("0")),
            "{healthy:?}"
        );
        assert!(healthy.iter().all(|part| size(part, "NODES") == Some("3")), "{healthy:?}");
        let silent: Vec<_> = healthy.iter().map(|part| size(part, "SILENCE")).collect();
        assert_eq!(silent, [Some("300"), Some("1"), Some("1")], "long once");

        let all = parse("--kill-leader 10s --nodes 1 --times 1").expect("options").parts();
        let [run, killing] = all.as_slice() else { panic!("{all:?}") };
        assert_eq!((size(run, "NODES"), size(killing, "KILL_EVERY")), (Some("1"), Some("10")));
        assert_eq!((killing.filter, size(killing, "SECONDS")), (Some("load::"), Some("60")));
        assert_eq!(parse("--kill-leader 10 --times 0").expect("options").parts(), std::slice::from_ref(killing));
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        for (line, part) in [
            ("--nodes", "--nodes"),
            ("--nodes 4", "\"4\""),
            ("--nodes 2", "1 or 3"),
            ("--times x", "\"x\""),
            ("--jump 1", "--jump"),
            ("--kill-leader 10 --seconds 10", "--seconds"),
        ] {
            let problem = parse(line).expect_err(line);
            assert!(problem.starts_with("expected ") && problem.contains(part), "{problem}");
        }
    }
}
