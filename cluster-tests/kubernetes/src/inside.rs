//! The process in the namespaces: starts Kubernetes, installs the chart, and runs the steps.

use std::io;
use std::process::{Command, ExitCode};
use std::time::Instant;

use anyhow::{Context as _, ensure};

use crate::args::Run;
use crate::node::{self, Node};
use crate::operator::Operator;
use crate::shell::sh;
use crate::{steps, table};

pub(crate) fn run(run: &Run) -> anyhow::Result<ExitCode> {
    // The process outside answers this line when it has arranged the cgroups, and closes stdin to end the run.
    println!();
    io::stdin().read_line(&mut String::new())?;
    std::thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(1);
    });
    let begun = Instant::now();
    let mut sandbox = Command::new("bash");
    sandbox.arg(run.dir.join("node/sandbox.sh")).args([&run.dir, &run.conda, &run.debian, &run.image, &run.rail]);
    ensure!(sandbox.status()?.success(), "expected to furnish the namespaces");
    std::env::set_current_dir(node::path("operator"))?;
    let mut node = Node::start().context("start Kubernetes")?;
    println!("Kubernetes is up after {} s\n\n{}", begun.elapsed().as_secs(), table::head());

    let operator = Operator::new()?;
    let mut failures = 0;
    for step in [&steps::INSTALL].into_iter().chain(run.steps.iter().copied()) {
        let begun = Instant::now();
        let ended = node.cache_dns_for(step.dns_seconds).and_then(|()| (step.run)(&operator));
        node::keep_pod_logs();
        let figures = match ended {
            Ok(figures) => figures,
            Err(error) => {
                // The state of the release is unknown, so later steps would say nothing.
                let pods = sh("kubectl --namespace ticketrail get pods,pvc --output wide").unwrap_or_default();
                println!("{} FAILED: {error:#}\n{pods}", step.name);
                return Ok(ExitCode::FAILURE);
            }
        };
        println!("{}", table::row(step.name, begun.elapsed(), &figures));
        for breach in figures.breaches(step.is_seamless) {
            println!("  FAILED: {breach}");
            failures += 1;
        }
    }
    println!("\n{} s in all", begun.elapsed().as_secs());
    Ok(if failures == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
