//! `cargo xtask kubernetes`: gets Kubernetes, builds the image, and runs `cluster-tests/kubernetes`.

use std::fs;
use std::process::{Command, ExitCode};

use crate::dist::image;
use crate::dist::notices::Notices;
use crate::packages;
use crate::report::Report;
use crate::tally::Tally;
use crate::workspace::{Profile, Workspace, become_program, split_rail};

/// The help text of the program, so that showing it needs no build.
pub(crate) const USAGE: &str = include_str!("../../../cluster-tests/kubernetes/src/usage.txt");

/// The exit code of `kubernetes check` if this machine does not permit a run.
const SKIPPED: i32 = 77;

/// A run for which all is built. `None`: it is skipped, and the reason has been printed.
pub(crate) struct Prepared(Option<Command>);

/// Replaces this process with the run, so that Ctrl-C reaches the process that cleans up.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    if args.iter().any(|arg| arg == "--help" || arg == "-h") {
        print!("{USAGE}");
        return Ok(ExitCode::SUCCESS);
    }
    match prepare(workspace, args)?.0 {
        Some(mut command) => become_program(&mut command),
        None => Ok(ExitCode::SUCCESS),
    }
}

/// Asks first whether the machine permits a run, so that nothing is downloaded in vain.
pub(crate) fn prepare(workspace: &Workspace, args: &[String]) -> Result<Prepared, String> {
    let (rail, steps) = split_rail(args)?;
    let program = workspace.build_as_for_tests("kubernetes", &[])?;
    let checked = Command::new(&program).arg("check").args(&steps).status();
    match checked.map_err(|error| format!("expected to start {}, but {error}", program.display()))?.code() {
        Some(0) => {}
        Some(SKIPPED) => return Ok(Prepared(None)),
        Some(_) | None => return Err("see `cargo xtask help kubernetes`".to_owned()),
    }
    let rail = rail.map_or_else(|| workspace.build_rail(Profile::Dev), Ok)?;
    let folder = workspace.target().join("kubernetes");
    fs::create_dir_all(&folder).map_err(|error| format!("expected to make {}, but {error}", folder.display()))?;
    let (programs, archive) =
        ([packages::conda(workspace)?, packages::install(workspace, "kubernetes")?], folder.join("image.tar"));
    let notices = Notices::write(workspace, &folder.join("notices"))?;
    image::build(workspace, &rail, &notices, &archive, &folder.join("image.cdx.json"))?;
    let mut command = Command::new(program);
    command.arg("run").arg(workspace.root()).arg(folder.join("run")).args(programs).args([archive, rail]).args(steps);
    Ok(Prepared(Some(command)))
}

impl Prepared {
    /// Runs it as a campaign of `soak`.
    pub(crate) fn add_to(self, report: &mut Report) {
        match self.0 {
            Some(mut command) => report.campaign("kubernetes", &mut command),
            None => report.tests("kubernetes", || Ok(Tally { skipped: 1, ..Tally::default() })),
        }
    }
}
