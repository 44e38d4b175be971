//! The crash matrix: a node loses its power at each point on the way of each ack of a saga, once as the leader and once as a
//! follower. Each time the saga must end as if nothing had happened, and the replicas must agree.

use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ticketrail_core::query::SagaPhase;
use ticketrail_history::Recorder;

use crate::checks;
use crate::fleet::VIOLATED;
use crate::options::Options;
use crate::run::{FOUNDED, is_level, is_whole, positions};
use crate::sagas::{self, Aim, REFUSED, Sagas};
use crate::trace::Trace;
use crate::trap::Point;
use crate::world::World;

/// The first argument, to run the matrix.
const WORD: &str = "matrix";
/// The text of `sim matrix --help`.
const USAGE: &str = include_str!("matrix.txt");
/// The steps of a saga, and the undos of one that no courier takes.
const ACKS: [Ack; 6] = [
    Ack::of("chain", "", "reserve", false),
    Ack::of("chain", "", "pay", false),
    Ack::of("chain", "", "ship", false),
    Ack::of("chain", "", "tell", false),
    Ack::of("chain", REFUSED, "pay", true),
    Ack::of("chain", REFUSED, "reserve", true),
];
/// What decides a condition of an item, and one of the saga; ends the last item; vouches for the pivot; undoes an item; and ends a
/// doubt that a step waits for.
const CHOICES: [Ack; 6] = [
    Ack::of("lines", ".pg", "wrap[1]", false),
    Ack::of("lines", ".p.free", "score", false),
    Ack::of("lines", ".p", "tell[0]", false),
    Ack::of("lines", ".p.declined", "ship", false),
    Ack::of("lines", ".pp.declined", "reserve[0]", true),
    Ack::of("courier", "..silent", "own", true),
];
/// How long a node stays away.
const AWAY: Duration = Duration::from_millis(300);
/// How long one saga may take, with the crash.
const ENDED: Duration = Duration::from_secs(30);

/// A settlement that ends a step or an undo.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Ack {
    definition: &'static str,
    /// The end of the saga's id, which says what becomes of it.
    order: &'static str,
    step: &'static str,
    undo: bool,
}

impl Ack {
    const fn of(definition: &'static str, order: &'static str, step: &'static str, undo: bool) -> Self {
        Self { definition, order, step, undo }
    }

    /// How its saga must end.
    fn end(self) -> SagaPhase {
        let is_undone = self.order == REFUSED || self.order.ends_with(".declined");
        if is_undone { SagaPhase::Compensated } else { SagaPhase::Completed }
    }
}

/// One cell of the matrix, but for its point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Cell {
    ack: Ack,
    /// Whether the leader loses its power. Otherwise it is the follower that the worker asked.
    leads: bool,
}

impl Cell {
    /// The cells of a point. The short form has every third one of `ACKS` and every sixth of `CHOICES`, so that each ack in each
    /// role comes with some point.
    fn all(point: Point, short: bool) -> Vec<Self> {
        let first = Point::ALL.iter().position(|other| *other == point).unwrap_or(0);
        let some = |(acks, period): ([Ack; 6], usize)| {
            let cells = acks.into_iter().flat_map(|ack| [true, false].map(|leads| Cell { ack, leads }));
            cells.enumerate().filter(move |(number, _)| !short || (number + first).is_multiple_of(period))
        };
        [(ACKS, 3), (CHOICES, 6)].into_iter().flat_map(some).map(|(_, cell)| cell).collect()
    }

    fn name(self) -> String {
        let (what, who) = (if self.ack.undo { "undo" } else { "do" }, if self.leads { "leader" } else { "follower" });
        format!("{what} {} of {}, {who}", self.ack.step, self.ack.definition)
    }
}

/// The options of the command line.
#[derive(Debug, Default, PartialEq, Eq)]
struct Args {
    help: bool,
    short: bool,
    jobs: Option<usize>,
    point: Option<Point>,
}

impl Args {
    fn parse(mut words: impl Iterator<Item = String>) -> Result<Self, String> {
        let mut args = Self::default();
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("expected a value after {word}, but there is none"));
            match &*word {
                "--help" | "-h" => args.help = true,
                "--short" => args.short = true,
                "--jobs" => args.jobs = Some(value()?.parse().map_err(|error| format!("--jobs: {error}"))?),
                "--point" => args.point = Some(named(&value()?)?),
                _ => return Err(format!("expected one of the options below, but got {word}\n\n{USAGE}")),
            }
        }
        Ok(args)
    }
}

fn named(name: &str) -> Result<Point, String> {
    Point::ALL.into_iter().find(|point| point.name() == name).ok_or_else(|| {
        let names = Point::ALL.map(Point::name).join(", ");
        format!("expected one of {names}, but got {name:?}")
    })
}

/// Runs the matrix if the command line says so. `Some`: the program is done.
pub fn begin() -> Option<ExitCode> {
    let mut words = std::env::args().skip(1);
    if words.next().as_deref() != Some(WORD) {
        return None;
    }
    let result = Args::parse(words).and_then(|args| match args.point {
        _ if args.help => {
            print!("{USAGE}");
            Ok(ExitCode::SUCCESS)
        }
        Some(point) => one(point, args.short),
        None => all(&args),
    });
    Some(result.unwrap_or_else(|problem| {
        eprintln!("{problem}");
        ExitCode::from(2)
    }))
}

/// Runs each point in its own process, several at a time. See `fleet`: only a new process makes a run repeatable.
fn all(args: &Args) -> Result<ExitCode, String> {
    let program = std::env::current_exe().map_err(|error| format!("expected to know this program, but {error}"))?;
    let jobs = args.jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from));
    let (next, failed) = (AtomicUsize::new(0), Mutex::new(0));
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(|| {
                while let Some(point) = Point::ALL.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let mut command = Command::new(&program);
                    command.args([WORD, "--point", point.name()]).args(args.short.then_some("--short"));
                    let (told, passed) = match command.output() {
                        Ok(output) => {
                            let told =
                                [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
                            (told.concat(), output.status.success())
                        }
                        Err(error) => (format!("expected to start {}, but {error}\n", program.display()), false),
                    };
                    let mut failed = failed.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
                    print!("{told}");
                    *failed += usize::from(!passed);
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    let cells: usize = Point::ALL.iter().map(|point| Cell::all(*point, args.short).len()).sum();
    println!("{cells} cells at {} points", Point::ALL.len());
    println!("{} passed, {failed} failed", Point::ALL.len() - failed);
    Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::from(VIOLATED) })
}

/// Runs the cells of one point, one after the other, in one cluster.
fn one(point: Point, short: bool) -> Result<ExitCode, String> {
    let dir = std::env::temp_dir().join(format!("ticketrail-sim-matrix-{}", std::process::id()));
    std::fs::create_dir_all(&dir).map_err(|error| format!("expected to make {}, but {error}", dir.display()))?;
    let played = play(point, &Cell::all(point, short), &dir);
    // If this fails, the rest stays in the folder for temporary files.
    let _ = std::fs::remove_dir_all(&dir);
    let (hit, breaches) = played?;
    for breach in &breaches {
        println!("{} broke: {breach}", point.name());
    }
    println!("{}: the node lost its power there {hit} times, {} failures", point.name(), breaches.len());
    Ok(if breaches.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(VIOLATED) })
}

/// Returns how many cells reached their point, and what went wrong.
fn play(point: Point, cells: &[Cell], dir: &Path) -> Result<(usize, Vec<String>), String> {
    // The crashes are the only faults.
    let options = Options { skews_ms: [0; 3], latency_to_us: 2_000, choices: true, ..Options::of(1) };
    let trace = Trace::new(None).map_err(|error| error.to_string())?;
    let clock = trace.clone();
    let recorder = Recorder::create(dir, move || clock.now()).map_err(|error| error.to_string())?;
    let mut world = World::new(options, trace, recorder.clone());
    let is_quiet = |world: &mut World<'_>| world.leader().is_some() && is_whole(world) && is_level(world);
    if !world.until(FOUNDED, is_quiet)? {
        return Err(format!("expected three empty nodes to found a cluster within {FOUNDED:?}, but they have not"));
    }
    let mut sagas = Sagas::start(&mut world);
    sagas.calm();
    let (mut hit, mut breaches) = (0, Vec::new());
    for (number, cell) in cells.iter().enumerate() {
        if !world.until(ENDED, is_quiet)? {
            breaches.push(format!("{}: the nodes are not level before it: {}", cell.name(), positions(&world)));
            break;
        }
        let Some(leader) = world.leader() else { continue };
        let victim = if cell.leads { leader } else { (leader + 1) % world.places.len() };
        let Ack { definition, order, step, undo } = cell.ack;
        let id = format!("c-{number}{order}");
        sagas.aim(Aim { of: (id.clone(), step.to_owned()), undo, victim, point });
        sagas.order(definition, id.clone());
        let mut crashed = false;
        let ended = world.until(ENDED, |world| {
            if !crashed && world.trap.has_sprung() {
                crashed = true;
                crash(world, victim);
            }
            sagas.have_ended()
        })?;
        hit += usize::from(crashed);
        if !crashed {
            world.trap.disarm();
            breaches.push(format!("{}: expected the node to reach the point, but it has not", cell.name()));
        }
        if !ended {
            breaches.push(format!("{}: expected saga {id} to end within {ENDED:?}, but it has not", cell.name()));
            break;
        }
        let expected = cell.ack.end();
        let is_level = world.until(ENDED, is_quiet)?;
        let phase =
            sagas::phase(&checks::view_of(&world, victim), definition, &id).map_err(|fault| fault.to_string())?;
        if !is_level || phase != Some(expected) {
            breaches
                .push(format!("{}: expected saga {id} to be {expected:?} everywhere, but got {phase:?}", cell.name()));
        }
    }
    breaches.extend(checks::replicas(&world));
    let (wrong, _) = sagas.check(&checks::view_of(&world, 0)).map_err(|fault| fault.to_string())?;
    breaches.extend(wrong);
    recorder.finish().map_err(|error| error.to_string())?;
    Ok((hit, breaches))
}

/// The host of a node without power crashes, and its links work again.
fn crash(world: &mut World<'_>, victim: usize) {
    world.crash(victim, Some(AWAY));
    // It has power again when it is started.
    world.trap.disarm();
    let victim = world.places[victim].name.clone();
    let places = world.places.iter().map(|place| place.name.to_string());
    for other in places.chain(world.clients.clone()).filter(|other| **other != *victim) {
        world.network().repair_oneway(&*victim, &*other);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_ack_is_cut_at_each_point_in_both_roles() {
        let sizes: BTreeSet<usize> = Point::ALL.iter().map(|point| Cell::all(*point, false).len()).collect();
        assert_eq!(sizes, BTreeSet::from([(ACKS.len() + CHOICES.len()) * 2]));
    }

    #[test]
    fn the_short_form_has_each_ack_in_each_role_and_each_point() {
        let short: Vec<Vec<Cell>> = Point::ALL.iter().map(|point| Cell::all(*point, true)).collect();
        assert!(short.iter().all(|cells| cells.len() == ACKS.len() * 2 / 3 + CHOICES.len() * 2 / 6));
        let cells: BTreeSet<String> = short.into_iter().flatten().map(Cell::name).collect();
        assert_eq!(cells.len(), (ACKS.len() + CHOICES.len()) * 2);
    }

    #[test]
    fn points_are_known_by_their_names() {
        let parse = |line: &str| Args::parse(line.split_whitespace().map(str::to_owned));
        let expected = Args { short: true, point: Some(Point::Synced), ..Args::default() };
        assert_eq!(parse("--short --point after-fsync"), Ok(expected));
        assert!(parse("--point never").is_err_and(|text| text.contains("after-fsync")));
    }
}
