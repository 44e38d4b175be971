//! Runs cases against SDKs, and counts the results.

use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{anyhow, bail, ensure};
use parking_lot::Mutex;

use crate::cases::{self, Case};
use crate::driver::Sdk;
use crate::stage::Stage;
use crate::world::World;

/// How many cases of one SDK run at the same time. They mostly wait, but a driver that gets no core misses their time limits.
fn lanes(sdks: usize) -> usize {
    if std::thread::available_parallelism().is_ok_and(|cores| cores.get() >= sdks) { 2 } else { 1 }
}

/// What a driver can do without, the case that must notice, and what it must say.
const BITES: [(&str, &str, &str); 3] = [
    ("request-ids", "lost-writes", "messages after a lost answer"),
    ("lease-extension", "blocked-handler", "expired leases"),
    ("contract", "undo-before-step", "handlers that ran"),
];

#[derive(Debug, Default)]
pub(crate) struct Tally {
    passed: AtomicU32,
    failed: AtomicU32,
}

impl Tally {
    /// Runs a test, and prints how it ended.
    pub(crate) fn count(&self, name: &str, test: impl FnOnce() -> anyhow::Result<()>) {
        let begun = Instant::now();
        let ended = test();
        let took = begun.elapsed().as_secs_f32();
        match &ended {
            Ok(()) => println!("ok      {name} ({took:.1} s)"),
            Err(error) => {
                println!("FAILED  {name} ({took:.1} s)\n    {}", format!("{error:#}").replace('\n', "\n    "))
            }
        }
        if ended.is_ok() { &self.passed } else { &self.failed }.fetch_add(1, Ordering::Relaxed);
    }

    /// Prints the summary line.
    pub(crate) fn finish(self) -> ExitCode {
        let (passed, failed) = (self.passed.into_inner(), self.failed.into_inner());
        println!("{passed} passed, {failed} failed");
        if failed == 0 && passed > 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}

/// Runs each case against each SDK, all SDKs side by side.
pub(crate) fn run(
    sdks: &[Sdk],
    cases: &[&Case],
    kill_leaders: bool,
    provider_outage: Duration,
) -> anyhow::Result<Tally> {
    let (mut world, tally) = (World::start(sdks.len(), kill_leaders)?, Tally::default());
    world.provider_outage = provider_outage;
    let rail_work = sdks.iter().find(|sdk| sdk.name == "rust").map(rail_work).transpose()?;
    for disturbs in [false, true] {
        let chosen = cases.iter().filter(|case| case.disturbs == disturbs);
        let queues: Vec<_> = sdks.iter().map(|_| Mutex::new(chosen.clone())).collect();
        let lane = |at: usize| {
            let (sdk, partner) = (&sdks[at], &sdks[(at + 1) % sdks.len()]);
            for case in std::iter::from_fn(|| queues[at].lock().next()) {
                tally.count(&format!("{}: {}", sdk.name, case.name), || play(&world, case, sdk, partner));
            }
        };
        std::thread::scope(|scope| {
            for at in (0..sdks.len()).cycle().take(lanes(sdks.len()) * sdks.len()) {
                scope.spawn(move || lane(at));
            }
            if let Some(sdk) = &rail_work {
                let (world, tally) = (&world, &tally);
                for case in chosen.clone().filter(|case| cases::OF_RAIL_WORK.contains(&case.name)) {
                    scope.spawn(move || {
                        tally.count(&format!("{}: {}", sdk.name, case.name), || play(world, case, sdk, sdk))
                    });
                }
            }
        });
    }
    println!("leaders killed or frozen: {}", world.nemesis.finish()?);
    Ok(tally)
}

/// The Rust driver with `rail work` as its worker.
fn rail_work(rust: &Sdk) -> anyhow::Result<Sdk> {
    let rail = ticketrail_cluster_tests::server::rail()?.display().to_string();
    Ok(Sdk { name: "rail-work".to_owned(), program: rust.program.clone(), args: vec!["--rail".to_owned(), rail] })
}

/// Each test passes if a driver that lacks something fails the case for it.
pub(crate) fn bites(driver: &Path) -> anyhow::Result<Tally> {
    let (world, tally) = (World::start(1, false)?, Tally::default());
    let bite = |without: &str, case: &str, says: &str| {
        let args = vec!["--without".to_owned(), without.to_owned()];
        let sdk = Sdk { name: "naive".to_owned(), program: driver.to_owned(), args };
        let Err(error) = play(&world, cases::find(case)?, &sdk, &sdk) else {
            bail!("expected a failure, but it passed")
        };
        ensure!(format!("{error:#}").contains(says), "expected a failure about {says}, but got: {error:#}");
        Ok(())
    };
    std::thread::scope(|scope| {
        for (without, case, says) in BITES {
            let tally = &tally;
            scope.spawn(move || tally.count(&format!("without {without}, {case} fails"), || bite(without, case, says)));
        }
    });
    Ok(tally)
}

fn play(world: &World, case: &Case, sdk: &Sdk, partner: &Sdk) -> anyhow::Result<()> {
    let stage = Stage::new(world, case.name, sdk, partner)?;
    (case.play)(&stage).map_err(|error| anyhow!("{error:#}\n{}", stage.log()))
}
