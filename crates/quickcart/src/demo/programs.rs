//! The processes of QuickCart: workers, companies and checkout. They can be killed, paused and started again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::ValueEnum as _;
use ticketrail_demo::child::{self, Process};

use super::polyglot::{self, Twins};
use crate::Worker;
use crate::desk::Attempt;
use crate::outside::Name;
use crate::outside::company::Flaws;
use crate::shop::HALT;

/// A program of QuickCart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Program {
    Checkout,
    Worker(Worker),
    Company(Name),
}

impl Program {
    /// The name of the program, for its log.
    pub(crate) fn title(self) -> String {
        match self {
            Program::Checkout => "checkout".to_owned(),
            Program::Worker(worker) => format!("{worker}-worker"),
            Program::Company(name) => name.to_string(),
        }
    }

    fn args(self) -> Vec<String> {
        match self {
            Program::Checkout => vec!["checkout".to_owned()],
            Program::Worker(worker) => vec!["worker".to_owned(), worker.to_string()],
            Program::Company(name) => vec!["company".to_owned(), name.to_string()],
        }
    }
}

/// The running processes.
#[derive(Debug)]
pub(crate) struct Programs {
    dir: PathBuf,
    addresses: Vec<String>,
    /// The workers that run in another language.
    pub(super) twins: Twins,
    /// The database with their inbox; empty: they need none.
    pub(super) inbox_url: String,
    running: BTreeMap<Program, Process>,
}

impl Programs {
    /// No process yet. All of them will work in `dir` and use the cluster at `addresses`.
    pub(super) fn new(dir: &Path, addresses: Vec<String>, twins: Twins) -> Self {
        Self { dir: dir.to_owned(), addresses, twins, inbox_url: String::new(), running: BTreeMap::new() }
    }

    /// Starts a program.
    pub(crate) fn start(&mut self, program: Program, flags: &[String]) -> anyhow::Result<()> {
        let dir = self.dir.to_str().context("expected a path in UTF-8")?;
        let addresses = self.addresses.join(",");
        let log = child::log(&self.dir.join(format!("{}.log", program.title())))?;
        let process = if let Program::Worker(worker) = program
            && let Some(twin) = self.twins.program(worker)
        {
            let variables = [
                ("TICKETRAIL_ADDR", addresses.as_str()),
                ("QUICKCART_DIR", dir),
                ("QUICKCART_DATABASE_URL", &self.inbox_url),
                ("QUICKCART_STEERED", "1"),
            ];
            let inherited = std::env::vars_os().map(|(name, _)| name);
            child::start(Path::new("env"), polyglot::env_args(twin, worker, &variables, inherited), log)?
        } else {
            let this = std::env::current_exe().context("finding this program's file")?;
            let shared = ["--steered", "--dir", dir, "--addresses", &addresses].map(str::to_owned);
            child::start(&this, program.args().into_iter().chain(flags.iter().cloned()).chain(shared), log)?
        };
        self.running.insert(program, process);
        Ok(())
    }

    /// Starts a company that fails in this way. If it runs already, it is killed first, and goes on from its ledger.
    pub(crate) async fn open(&mut self, name: Name, flaws: Flaws) -> anyhow::Result<()> {
        let program = Program::Company(name);
        if self.running.contains_key(&program) {
            self.process(program)?.kill_9().await?;
        }
        let flags = [("--busy", flaws.busy), ("--mute", flaws.mute)];
        let flags: Vec<String> =
            flags.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value.to_string()]).collect();
        self.start(program, &flags)
    }

    /// Starts all companies and workers. Of a thousand requests, the gateway never answers `gateway_mute`.
    pub(super) async fn open_shop(&mut self, gateway_mute: u64) -> anyhow::Result<()> {
        for name in Name::ALL {
            self.open(name, Flaws { busy: 0, mute: if name == Name::Gateway { gateway_mute } else { 0 } }).await?;
        }
        Worker::value_variants().iter().try_for_each(|worker| self.start(Program::Worker(*worker), &[]))
    }

    /// The process of a program.
    pub(crate) fn process(&mut self, program: Program) -> anyhow::Result<&mut Process> {
        self.running.get_mut(&program).with_context(|| format!("expected the {} to run", program.title()))
    }

    /// Returns an error if a program has ended that should run. Returns whether checkout has accepted all orders and ended.
    pub(crate) fn check(&mut self) -> anyhow::Result<bool> {
        let mut checked_out = false;
        for (program, process) in &mut self.running {
            match process.ended()? {
                Some(status) if *program == Program::Checkout && status.success() => checked_out = true,
                Some(status) => {
                    bail!("expected the {} to run, but it ended with {status}; see its log", program.title())
                }
                None => {}
            }
        }
        Ok(checked_out)
    }

    /// Makes a worker stop between the effect and the ack of its next call, and kills it there. Returns that call. `None`:
    /// the worker got no call in time; it is killed all the same.
    pub(crate) async fn kill_before_ack(&mut self, worker: Worker) -> anyhow::Result<Option<Attempt>> {
        let call = self.process(Program::Worker(worker))?.halt_and_kill(HALT).await?;
        self.start(Program::Worker(worker), &[])?;
        Ok(call)
    }

    /// Stops the workers gracefully. Returns what went wrong.
    pub(crate) async fn stop_workers(&mut self) -> Vec<String> {
        let workers = self.running.iter_mut().filter(|(program, _)| matches!(program, Program::Worker(_)));
        let stopped = workers.map(async |(program, process)| (program.title(), process.stop().await));
        let stopped = futures::future::join_all(stopped).await.into_iter();
        let wrong = stopped.filter_map(|(title, stopped)| match stopped {
            Ok(status) if status.success() => None,
            Ok(status) => Some(format!("the {title} did not stop in order: {status}")),
            Err(error) => Some(format!("the {title} did not stop in order: {error:#}")),
        });
        let wrong = wrong.collect();
        self.running.retain(|program, _| !matches!(program, Program::Worker(_)));
        wrong
    }

    /// Kills all remaining processes.
    pub(crate) async fn end(&mut self) {
        for process in self.running.values_mut() {
            // This fails only if the process has ended.
            let _ = process.kill_9().await;
        }
    }
}
