//! `sim`: runs one seed in this process, or many seeds in their own processes.

use std::process::ExitCode;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use ticketrail_sim::args::{Args, USAGE};
use ticketrail_sim::fleet::{self, STUCK, VIOLATED};
use ticketrail_sim::matrix;
use ticketrail_sim::options::Options;
use ticketrail_sim::planted;
use ticketrail_sim::report;
use ticketrail_sim::run::run;
use ticketrail_sim::trace::Trace;

/// The timeout for a run, in real time without its waits for a core. If it takes longer, a step never ends.
const LONGEST: Duration = Duration::from_secs(300);

fn main() -> ExitCode {
    if let Some(over) = planted::begin().or_else(matrix::begin) {
        return over;
    }
    let args = match Args::parse(std::env::args().skip(1)) {
        Ok(args) => args,
        Err(problem) => {
            eprintln!("{problem}");
            return ExitCode::from(2);
        }
    };
    if args.help {
        print!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    let result = match args.single() {
        Some(seed) => one(seed, &args),
        None => fleet::run(&args),
    };
    result.unwrap_or_else(|problem| {
        eprintln!("sim: {problem}");
        ExitCode::FAILURE
    })
}

/// Waits until a run is `over`, but for no more than [`LONGEST`]. Returns whether that time has passed.
fn is_overdue(over: &Receiver<()>) -> bool {
    let begun = Instant::now();
    while let Some(left) = (LONGEST + waited_for_core()).checked_sub(begun.elapsed()) {
        if over.recv_timeout(left) != Err(RecvTimeoutError::Timeout) {
            return false;
        }
    }
    true
}

/// How long the main thread has waited for a core, if the system tells. At the lowest priority, that can be nearly all the time.
fn waited_for_core() -> Duration {
    let counts = std::fs::read_to_string("/proc/self/schedstat").unwrap_or_default();
    Duration::from_nanos(counts.split(' ').nth(1).and_then(|nanos| nanos.parse().ok()).unwrap_or(0))
}

/// Runs one seed.
fn one(seed: u64, args: &Args) -> Result<ExitCode, String> {
    if let Some(filter) = &args.log {
        let filter = tracing_subscriber::EnvFilter::try_new(filter).map_err(|error| format!("--log: {error}"))?;
        tracing_subscriber::fmt().with_env_filter(filter).without_time().with_writer(std::io::stderr).init();
    }
    let options = Options { plain: args.plain, ..Options::of(seed) };
    if !args.quiet {
        print!("{options}");
    }
    let trace = Trace::new(args.trace.as_deref()).map_err(|error| format!("expected to write a trace, but {error}"))?;
    // A step that never ends is a bug too.
    let (over, watched) = sync_channel::<()>(1);
    std::thread::spawn(move || {
        if is_overdue(&watched) {
            eprintln!("expected seed {seed} to be over within {LONGEST:?}, but one of its steps does not end");
            std::process::exit(i32::from(STUCK));
        }
    });
    let scratch = std::env::temp_dir().join(format!("ticketrail-sim-run-{}", std::process::id()));
    let dir = args.keep.as_ref().unwrap_or(&scratch);
    std::fs::create_dir_all(dir).map_err(|error| format!("expected to make {}, but {error}", dir.display()))?;
    let verdict = run(&options, &trace, dir);
    if args.keep.is_none() {
        // If this fails, the rest stays in the folder for temporary files.
        let _ = std::fs::remove_dir_all(&scratch);
    }
    let verdict = verdict?;
    drop(over);
    if args.quiet {
        print!("{}", report::to_lines(&verdict));
    } else {
        print!("{}", report::in_words(seed, &verdict));
    }
    Ok(if verdict.breaches.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(VIOLATED) })
}
