//! The program behind `cargo xtask baselines`, which builds and installs what this one is given.

use std::path::absolute;
use std::process::ExitCode;

use anyhow::{bail, ensure};
use ticketrail_baselines::Product;

const USAGE: &str = "baselines --tree DIR --rail PROGRAM --sdk RUSTDOC_JSON --buf PROGRAM [record RELEASE]";

/// The folder of this crate, from the root of the repository.
const HOME: &str = "cluster-tests/baselines";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match run(&args) {
        Ok(breaches) if breaches.is_empty() => ExitCode::SUCCESS,
        Ok(breaches) => {
            println!("{}", breaches.join("\n"));
            println!("expected all that was released to be there still; see docs/compatibility.md");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("baselines: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &[String]) -> anyhow::Result<Vec<String>> {
    let [_, tree, _, rail, _, sdk, _, buf, rest @ ..] = args else { bail!("expected {USAGE}") };
    ensure!(args.iter().step_by(2).take(4).eq(["--tree", "--rail", "--sdk", "--buf"]), "expected {USAGE}");
    let product = Product { tree: absolute(tree)?, rail: absolute(rail)?, sdk: absolute(sdk)?, buf: absolute(buf)? };
    let home = absolute(HOME)?;
    match rest {
        [] => ticketrail_baselines::check(&home, &product),
        [verb, release] if verb == "record" => ticketrail_baselines::record(&home, &product, release).map(|()| vec![]),
        _ => bail!("expected no argument or `record RELEASE`, but got `{}`", rest.join(" ")),
    }
}
