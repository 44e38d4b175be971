//! `cargo xtask soak`: the long campaigns. The gate runs a short form of each.

use std::process::{Command, ExitCode};

use crate::report::Report;
use crate::workspace::{Profile, RAIL_BIN, Workspace, at_low_priority, built};
use crate::{chaos, demo, ignored, interop, kubernetes, packages, peers, planted, sdks, sim, upgrade};

/// The help text.
pub(crate) const USAGE: &str = "\
Runs these campaigns, or those that are named, and ends with the time of each and `N passed, N failed`. A campaign
counts as one, except for ignored, interop, sdks, last-release and shops, whose tests are counted. The drills need root.

  seeds       the seeds that once found something, and 200 more  (cargo xtask sim --seeds 200)
  matrix      a power cut at each point of each ack of a saga    (cargo xtask sim matrix)
  planted     each planted bug must be caught by a seed          (cargo xtask planted)
  lost-tail   300,000 orders in logs that lose their tails       (crates/core/tests/lost_tail)
  drills      every drill, with a few rounds of its fault        (cargo xtask chaos --short)
  ignored     the browser, deployment and interop tests          (cargo xtask ignored)
  interop     other projects' clients, also while leaders die    (cargo xtask interop --kill-leader 10s)
  sdks        kills, tutorials and QuickCart                     (cargo xtask sdks TASK)
  last-release the programs of the last release's manual         (cargo xtask sdks last-release)
  shops       the example shops: their tests, and under kills    (cluster-tests/shops/soak.py)
  keycloak    the manual's recipe against the real Keycloak      (cluster-tests/tests/sign_in)
  flash-sale  20 s of overload, with each order accounted for    (cargo xtask bench flash-sale)
  demo        the README's demo, which must confirm most orders  (cargo xtask demo)
  upgrade     from each release: forward, back, forward again    (cargo xtask upgrade)
  kubernetes  the chart on a real Kubernetes, under load         (cargo xtask kubernetes)

The first four are simulated, and run at low priority beside the others. The commands in brackets can run longer.
";

const CAMPAIGNS: [&str; 15] = [
    "seeds",
    "matrix",
    "planted",
    "lost-tail",
    "drills",
    "ignored",
    "interop",
    "sdks",
    "last-release",
    "shops",
    "keycloak",
    "flash-sale",
    "demo",
    "upgrade",
    "kubernetes",
];

/// Runs the campaigns that `args` name, or all, and prints the summary line.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    if args.iter().any(|arg| arg == "--help" || arg == "-h") {
        print!("{USAGE}");
        return Ok(ExitCode::SUCCESS);
    }
    let chosen = chosen(args)?;
    // All is built first, so that no compiler runs beside a drill.
    let upgrades = if chosen.contains(&"upgrade") { upgrade::drills(workspace, &[])? } else { Vec::new() };
    let drills = chosen.contains(&"drills").then(|| chaos::drills(workspace)).transpose()?;
    let kubernetes = chosen.contains(&"kubernetes").then(|| kubernetes::prepare(workspace, &[])).transpose()?;
    let keycloak = chosen.contains(&"keycloak").then(|| keycloak(workspace)).transpose()?;
    let flash_sale = chosen.contains(&"flash-sale").then(|| peers::short_flash_sale(workspace)).transpose()?;
    let demo = chosen.contains(&"demo").then(|| demo::as_in_the_readme(workspace)).transpose()?;
    let sim = |args: &[&str]| -> Result<Command, String> {
        let mut command = Command::new(sim::build(workspace, &[])?);
        command.args(args);
        Ok(command)
    };
    let seeds = chosen.contains(&"seeds").then(|| sim(&["--seeds", "200"])).transpose()?;
    let matrix = chosen.contains(&"matrix").then(|| sim(&["matrix"])).transpose()?;
    // Each build of `sim` replaces the one before, and the hunt needs the one with the bugs.
    let hunt = chosen.contains(&"planted").then(|| planted::hunt(workspace)).transpose()?;
    let lost_tail = chosen.contains(&"lost-tail").then(|| lost_tail(workspace)).transpose()?;
    let simulated = [("seeds", seeds), ("matrix", matrix), ("planted", hunt), ("lost-tail", lost_tail)];
    let mut report = Report::default();
    std::thread::scope(|scope| {
        let beside = scope.spawn(|| {
            let mut report = Report::default();
            for (name, command) in simulated.iter().filter_map(|(name, command)| Some((name, command.as_ref()?))) {
                report.campaign(name, &mut at_low_priority(command));
            }
            report
        });
        if let Some(mut drills) = drills {
            report.campaign("drills", drills.arg("--short"));
        }
        for (name, mut drill) in upgrades {
            report.campaign(&name, &mut drill);
        }
        if chosen.contains(&"ignored") {
            ignored::add_run(workspace, &[], &mut report);
        }
        if chosen.contains(&"interop") {
            interop::add_runs(workspace, &["--kill-leader", "10s"].map(str::to_owned), &mut report)?;
        }
        if chosen.contains(&"sdks") {
            sdks::add_campaign(workspace, &mut report);
        }
        if chosen.contains(&"last-release") {
            sdks::add_last_release(workspace, &mut report);
        }
        if chosen.contains(&"shops") {
            sdks::add_shops(workspace, &mut report);
        }
        if let Some(mut keycloak) = keycloak {
            report.campaign("keycloak", &mut keycloak);
        }
        if let Some(mut flash_sale) = flash_sale {
            report.campaign("flash-sale", &mut flash_sale);
        }
        if let Some(mut demo) = demo {
            report.tests("demo", || demo::test(&mut demo));
        }
        if let Some(kubernetes) = kubernetes {
            kubernetes.add_to(&mut report);
        }
        beside.join().map(|beside| report.add(beside)).map_err(|_| "expected the simulations to end".to_owned())
    })?;
    Ok(report.finish())
}

/// Builds the test program `name`.
fn tests(workspace: &Workspace, name: &str) -> Result<Command, String> {
    let mut build = workspace.cargo("test");
    build.args(["--workspace", "--no-run", "--test", name, "--message-format", "json-render-diagnostics"]);
    Ok(workspace.command(built(&mut build, name)?))
}

/// The test of Keycloak's recipe, with the real server in place of the mock.
fn keycloak(workspace: &Workspace) -> Result<Command, String> {
    let mut command = tests(workspace, "sign_in")?;
    command.env("TICKETRAIL_TEST_KEYCLOAK", packages::install(workspace, "keycloak")?);
    command.args(["recipes::keycloak", "--ignored", "--nocapture"]).env(RAIL_BIN, workspace.build_rail(Profile::Dev)?);
    Ok(command)
}

/// The tests of `core` that cut the log, with more seeds.
fn lost_tail(workspace: &Workspace) -> Result<Command, String> {
    let mut command = tests(workspace, "rules")?;
    command.args(["lost_tail::", "--nocapture"]).env("TICKETRAIL_CASES", "100000");
    Ok(command)
}

/// The campaigns that `args` name; all, if they name none.
fn chosen(args: &[String]) -> Result<Vec<&'static str>, String> {
    let named = |arg: &String| {
        let known = CAMPAIGNS.into_iter().find(|name| name == arg);
        known.ok_or_else(|| format!("expected one of {}, but got `{arg}`", CAMPAIGNS.join(", ")))
    };
    if args.is_empty() { Ok(CAMPAIGNS.to_vec()) } else { args.iter().map(named).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_campaigns_run_unless_some_are_named() {
        assert_eq!(chosen(&[]), Ok(CAMPAIGNS.to_vec()));
        assert_eq!(chosen(&["drills".to_owned()]), Ok(vec!["drills"]));
        assert!(
            chosen(&["drill".to_owned()])
                .is_err_and(|problem| problem.contains(&format!("{}, but got `drill`", CAMPAIGNS.join(", "))))
        );
        assert!(CAMPAIGNS.iter().all(|name| USAGE.contains(&format!("\n  {name} "))));
    }
}
