//! `rail check`: a plugin for Nagios and similar systems. Prints one line; exit code 0 ok, 1 warning, 2 critical, 3 unknown.

mod dependencies;
mod sagas;
mod schedules;

use std::fmt::Write as _;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use ticketrail_client::{Error, LimitKind, QueueInfo, QueueWorkers, Reason};

use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format, millis, short};
use crate::parse;
use crate::view::hold::{keys_text, limit_text};
use crate::view::queue::{dead_letter_queue, rate_text};
use crate::view::queue_workers::no_worker_text;

#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Check a queue against thresholds; by default, its age_slo is critical for the age, and 80 % of it a warning
    Queue(Queue),
    /// Check for dependencies whose circuit breaker is not closed
    Dependencies(dependencies::Dependencies),
    /// Check for sagas that need attention, are failing, have no worker, or have been running for too long
    Sagas(sagas::Sagas),
    /// Check for schedules that are paused, overdue, ended or ambiguous, whose last run failed, or whose target is missing
    Schedules(schedules::Schedules),
}

#[derive(Debug, Args)]
struct Queue {
    /// The queue
    queue: String,
    #[command(flatten)]
    thresholds: Thresholds,
}

#[derive(Debug, Clone, Copy, Default, Args)]
#[command(next_help_heading = "Thresholds")]
struct Thresholds {
    /// Warn at this many messages, in all states together
    #[arg(long, value_name = "N")]
    depth_warn: Option<u64>,
    /// Critical at this many messages
    #[arg(long, value_name = "N")]
    depth_crit: Option<u64>,
    /// Warn if the oldest ready message is this old, or if a group has waited this long for its first message
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    age_warn: Option<Duration>,
    /// Critical if the oldest ready message is this old, or if a group has waited this long for its first message
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    age_crit: Option<Duration>,
    /// Warn at this many groups that wait for a dead letter; 0: never
    #[arg(long, value_name = "N", default_value_t = 1)]
    stuck_warn: u64,
    /// Critical at this many groups that wait for a dead letter
    #[arg(long, value_name = "N")]
    stuck_crit: Option<u64>,
    /// Warn at this many dead letters
    #[arg(long, value_name = "N")]
    dead_warn: Option<u64>,
    /// Critical at this many dead letters
    #[arg(long, value_name = "N")]
    dead_crit: Option<u64>,
    /// Warn if workers finish fewer messages per second than this while messages are ready
    #[arg(long, value_name = "RATE")]
    rate_warn: Option<f64>,
    /// Critical if workers finish fewer messages per second than this while messages are ready
    #[arg(long, value_name = "RATE")]
    rate_crit: Option<f64>,
    /// The result if messages are ready and no worker asks for them [default: warning for the steps of sagas, otherwise ok]
    #[arg(long, value_enum, value_name = "RESULT")]
    no_worker: Option<Level>,
}

/// A result that the caller chooses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Level {
    Ok,
    Warning,
    Critical,
}

/// The result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Health {
    Ok,
    Warning,
    Critical,
    Unknown,
}

impl Health {
    fn as_str(self) -> &'static str {
        match self {
            Health::Ok => "OK",
            Health::Warning => "WARNING",
            Health::Critical => "CRITICAL",
            Health::Unknown => "UNKNOWN",
        }
    }

    fn exit(self) -> Exit {
        match self {
            Health::Ok => Exit::Ok,
            Health::Warning => Exit::Warning,
            Health::Critical => Exit::Critical,
            Health::Unknown => Exit::NotKnown,
        }
    }
}

/// One value with its thresholds.
#[derive(Debug, PartialEq, Serialize)]
struct Figure {
    name: &'static str,
    health: Health,
    /// The value as text for people.
    text: String,
    value: Option<f64>,
    warn: Option<f64>,
    crit: Option<f64>,
    #[serde(skip)]
    unit: &'static str,
}

impl Figure {
    /// The value as performance data of a monitoring plugin: `'name'=value[unit];warn;crit`.
    fn performance(&self) -> Option<String> {
        let value = self.value?;
        let bound = |bound: Option<f64>| bound.map_or_else(String::new, |bound| self.range(bound));
        Some(format!("{}={value}{};{};{};0", self.name, self.unit, bound(self.warn), bound(self.crit)))
    }

    /// A rate alarms below its threshold, every other value above it.
    fn range(&self, bound: f64) -> String {
        if self.name == "rate" { format!("{bound}:") } else { bound.to_string() }
    }
}

/// The output of a check.
#[derive(Debug, Serialize)]
struct Report {
    check: &'static str,
    queue: String,
    health: Health,
    text: String,
    figures: Vec<Figure>,
    owner: String,
    runbook_url: String,
}

impl Report {
    fn unknown(queue: &str, text: String) -> Self {
        Self {
            check: "queue",
            queue: queue.to_owned(),
            health: Health::Unknown,
            text,
            figures: Vec::new(),
            owner: String::new(),
            runbook_url: String::new(),
        }
    }

    /// One line. If the queue alarms, more lines name its owner and its runbook.
    fn lines(&self) -> String {
        let mut text = line("QUEUE", self.health, &format!("{}: {}", self.queue, self.text), &self.figures);
        if self.health != Health::Ok {
            for (name, value) in [("owner", &self.owner), ("runbook", &self.runbook_url)] {
                if !value.is_empty() {
                    let _ = writeln!(text, "{name}: {}", output::one_line(value));
                }
            }
        }
        text
    }
}

/// The one line that monitoring systems read: the result, a text, and the figures.
fn line(what: &str, health: Health, text: &str, figures: &[Figure]) -> String {
    let mut line = format!("{what} {} - {}", health.as_str(), output::one_line(&text.replace('|', "/")));
    let performance: Vec<String> = figures.iter().filter_map(Figure::performance).collect();
    if !performance.is_empty() {
        // Writing to a `String` cannot fail.
        let _ = write!(line, " | {}", performance.join(" "));
    }
    line.push('\n');
    line
}

/// The state of a value that should stay below its thresholds.
fn above<T: PartialOrd>(value: T, warn: Option<T>, crit: Option<T>) -> Health {
    match () {
        () if crit.is_some_and(|crit| value >= crit) => Health::Critical,
        () if warn.is_some_and(|warn| value >= warn) => Health::Warning,
        () => Health::Ok,
    }
}

fn count(name: &'static str, what: &str, value: u64, warn: Option<u64>, crit: Option<u64>) -> Figure {
    let float = |count: u64| count as f64;
    Figure {
        name,
        health: above(value, warn, crit),
        text: format!("{value} {what}"),
        value: Some(float(value)),
        warn: warn.map(float),
        crit: crit.map(float),
        unit: "",
    }
}

fn age(queue: &QueueInfo, warn: Option<Duration>, crit: Option<Duration>) -> Figure {
    let oldest = queue.stats.oldest_ready_age;
    Figure {
        name: "oldest",
        health: above(oldest.unwrap_or_default(), warn.filter(|_| oldest.is_some()), crit.filter(|_| oldest.is_some())),
        text: oldest.map_or_else(|| "nothing ready".to_owned(), |oldest| format!("oldest ready {}", short(oldest))),
        value: Some(seconds(oldest.unwrap_or_default())),
        warn: warn.map(seconds),
        crit: crit.map(seconds),
        unit: "s",
    }
}

/// How long a group has waited for its first message, which waits for its next attempt. The group makes no progress,
/// although no message is ready.
fn delayed_head(queue: &QueueInfo, warn: Option<Duration>, crit: Option<Duration>) -> Option<Figure> {
    let waited = queue.stats.oldest_delayed_head_age?;
    Some(Figure {
        name: "delayed_head",
        health: above(waited, warn, crit),
        text: format!("oldest delayed head {}", short(waited)),
        value: Some(seconds(waited)),
        warn: warn.map(seconds),
        crit: crit.map(seconds),
        unit: "s",
    })
}

/// The groups that wait for a dead letter. They make no progress until a person has handled it.
fn stuck(queue: &QueueInfo, warn: u64, crit: Option<u64>) -> Option<Figure> {
    let groups = queue.stats.groups_blocked;
    let warn = (warn > 0).then_some(warn);
    (groups > 0).then(|| count("stuck", "groups wait for a dead letter to go", groups, warn, crit))
}

/// Whether the queue has no worker. By default that alarms only for the steps of sagas: other queues may be read once a night.
fn no_worker(workers: &QueueWorkers, level: Option<Level>) -> Option<Figure> {
    let by_default = if workers.waiting_sagas.is_empty() { Level::Ok } else { Level::Warning };
    let from = |alarm| (level.unwrap_or(by_default) == alarm).then_some(1);
    let figure = count("no_worker", "", workers.no_worker.into(), from(Level::Warning), from(Level::Critical));
    match (workers.no_worker, level) {
        (true, _) => Some(Figure { text: no_worker_text(workers), ..figure }),
        (false, Some(_)) => Some(Figure { text: "no lack of workers".to_owned(), ..figure }),
        (false, None) => None,
    }
}

/// The workers with a handler that has reported no progress for 15 minutes.
fn silent(workers: &QueueWorkers) -> Option<Figure> {
    let silent = workers.workers.iter().filter(|worker| worker.silent_since.is_some()).count() as u64;
    (silent > 0).then(|| count("silent", "workers have a handler that may be hung", silent, Some(1), None))
}

/// Seconds, rounded to milliseconds.
fn seconds(duration: Duration) -> f64 {
    millis(duration) as f64 / 1_000.0
}

/// The rate of the workers. It counts only while there is work that no key holds, and only if it has been measured or is expected.
fn rate(queue: &QueueInfo, warn: Option<f64>, crit: Option<f64>) -> Figure {
    let rate = queue.stats.rate;
    let below = |bound: Option<f64>| rate.zip(bound).is_some_and(|(rate, bound)| rate < bound);
    let health = match (queue.stats.offered() > 0, below(crit), below(warn)) {
        (true, true, _) => Health::Critical,
        (true, false, true) => Health::Warning,
        (true, false, false) | (false, _, _) => Health::Ok,
    };
    let text =
        rate.map_or_else(|| "rate unknown".to_owned(), |rate| format!("{} finished per second", rate_text(rate)));
    Figure { name: "rate", health, text, value: rate, warn, crit, unit: "" }
}

/// Checks a queue.
fn judge_with_workers(queue: &QueueInfo, workers: Option<&QueueWorkers>, thresholds: &Thresholds) -> Report {
    let slo = queue.settings.age_slo.filter(|slo| !slo.is_zero());
    let (age_warn, age_crit) = match (thresholds.age_warn, thresholds.age_crit) {
        (None, None) => (slo.map(|slo| slo * 4 / 5), slo),
        given => given,
    };
    let mut figures = vec![
        count("depth", "messages", queue.stats.depth(), thresholds.depth_warn, thresholds.depth_crit),
        age(queue, age_warn, age_crit),
        count("dead", "dead letters", queue.dead_letters, thresholds.dead_warn, thresholds.dead_crit),
    ];
    figures.extend(delayed_head(queue, age_warn, age_crit));
    figures.extend(stuck(queue, thresholds.stuck_warn, thresholds.stuck_crit));
    if queue.stats.rate.is_some() || thresholds.rate_warn.is_some() || thresholds.rate_crit.is_some() {
        figures.push(rate(queue, thresholds.rate_warn, thresholds.rate_crit));
    }
    figures.extend(workers.and_then(|workers| no_worker(workers, thresholds.no_worker)));
    figures.extend(workers.and_then(silent));
    let bounded = figures.iter().any(|figure| figure.warn.is_some() || figure.crit.is_some());
    let health = figures.iter().map(|figure| figure.health).max().unwrap_or(Health::Ok);
    let health = if bounded { health } else { Health::Unknown };
    // Alarms come first.
    let mut said: Vec<&Figure> = figures.iter().collect();
    said.sort_by_key(|figure| std::cmp::Reverse(figure.health));
    let mut text = said.iter().map(|figure| figure.text.as_str()).collect::<Vec<_>>().join(", ");
    if !bounded {
        text = format!("expected a threshold, but there is none: give one, or the queue an age_slo; {text}");
    }
    match (&queue.pause, queue.closed) {
        (Some(pause), _) => {
            let _ = write!(text, ", paused by {}: {}", pause.author, pause.reason);
        }
        (None, true) => text.push_str(", closed"),
        (None, false) => {}
    }
    for breaker in queue.limits.iter().filter(|limit| limit.kind == LimitKind::Breaker) {
        let _ = write!(text, ", {}", limit_text(breaker));
    }
    if let Some(held) = keys_text(&queue.stats) {
        let _ = write!(text, ", {held}");
    }
    Report {
        check: "queue",
        queue: queue.name.clone(),
        health,
        // For a monitoring system, a vertical bar ends the text.
        text: text.replace('|', "/").replace('\n', " "),
        figures,
        owner: queue.settings.owner.clone().unwrap_or_default(),
        runbook_url: queue.settings.runbook_url.clone().unwrap_or_default(),
    }
}

pub(crate) async fn run(args: CheckArgs, format: Format) -> Result<Exit, Failure> {
    match args.verb {
        Verb::Queue(queue) => check_queue(&args.connection, &queue, format).await,
        Verb::Dependencies(dependencies) => dependencies::run(&args.connection, &dependencies, format).await,
        Verb::Sagas(sagas) => sagas::run(&args.connection, &sagas, format).await,
        Verb::Schedules(schedules) => schedules::run(&args.connection, &schedules, format).await,
    }
}

async fn look(connection: &Connection, args: &Queue) -> Result<QueueInfo, Error> {
    let admin = connection.client()?.admin();
    let found = admin.queue_with_workers(&args.queue).await?;
    // A queue also shows no dead letters if the caller may not view them.
    if found.dead_letters == 0
        && args.thresholds.dead_warn.or(args.thresholds.dead_crit).is_some()
        && let Err(error) = admin.queue(&dead_letter_queue(&args.queue, &found.settings)).await
        && error.reason() == Some(&Reason::PermissionDenied)
    {
        return Err(error);
    }
    Ok(found)
}

async fn check_queue(connection: &Connection, args: &Queue, format: Format) -> Result<Exit, Failure> {
    let Queue { queue, thresholds } = args;
    let report = match look(connection, args).await {
        Ok(found) => judge_with_workers(&found, found.workers.as_ref(), thresholds),
        Err(error) => Report::unknown(queue, Failure::from(error).what),
    };
    print(format, &report, &report.lines())?;
    Ok(report.health.exit())
}

/// Prints a report, or `lines` for people and monitoring systems.
fn print(format: Format, report: &impl Serialize, lines: &str) -> Result<(), Failure> {
    let text = match format {
        Format::Table => output::harmless(lines),
        Format::Json | Format::Jsonl => output::json(format, report)?,
    };
    Ok(output::print(&text)?)
}

#[cfg(test)]
mod tests {
    use ticketrail_client::{Pause, QueueConfig};

    use super::*;

    fn queue(ready: u64, oldest: Option<u64>) -> QueueInfo {
        let mut queue = QueueInfo::default();
        (queue.namespace, queue.name, queue.id) = ("default".to_owned(), "orders".to_owned(), 1);
        (queue.stats.ready, queue.stats.oldest_ready_age) = (ready, oldest.map(Duration::from_secs));
        queue
    }

    fn changed(mut queue: QueueInfo, change: impl FnOnce(&mut QueueInfo)) -> QueueInfo {
        change(&mut queue);
        queue
    }

    fn judge(queue: &QueueInfo, thresholds: &Thresholds) -> Report {
        judge_with_workers(queue, None, thresholds)
    }

    fn secs(seconds: u64) -> Option<Duration> {
        Some(Duration::from_secs(seconds))
    }

    #[test]
    fn each_threshold_counts_from_its_value_on() {
        let ages = Thresholds { age_warn: secs(30), age_crit: secs(120), ..Default::default() };
        for (age, health) in [(29, Health::Ok), (30, Health::Warning), (119, Health::Warning), (120, Health::Critical)]
        {
            assert_eq!(judge(&queue(1, Some(age)), &ages).health, health, "{age} s");
        }
        let depths = Thresholds { depth_warn: Some(5), depth_crit: Some(9), ..Default::default() };
        for (depth, health) in [(4, Health::Ok), (5, Health::Warning), (9, Health::Critical)] {
            assert_eq!(judge(&queue(depth, Some(1)), &depths).health, health, "{depth} messages");
        }
        let dead = Thresholds { dead_crit: Some(1), ..Default::default() };
        assert_eq!(judge(&queue(0, None), &dead).health, Health::Ok);
        assert_eq!(judge(&changed(queue(0, None), |it| it.dead_letters = 1), &dead).health, Health::Critical);
    }

    #[test]
    fn a_rate_alarms_only_while_there_is_work() {
        let thresholds = Thresholds { rate_warn: Some(5.0), rate_crit: Some(1.0), ..Default::default() };
        let with = |ready: u64, rate: Option<f64>| {
            judge(&changed(queue(ready, None), |it| it.stats.rate = rate), &thresholds).health
        };
        assert_eq!(with(3, Some(5.0)), Health::Ok);
        assert_eq!(with(3, Some(4.9)), Health::Warning);
        assert_eq!(with(3, Some(0.5)), Health::Critical);
        assert_eq!(with(0, Some(0.5)), Health::Ok);
        assert_eq!(with(3, None), Health::Ok);
    }

    #[test]
    fn messages_that_their_keys_hold_have_an_age_but_need_no_rate() {
        let held = |messages| {
            changed(queue(3, Some(60)), |it| {
                it.stats.rate = Some(0.5);
                it.stats.keys.get_or_insert_default().held_messages = messages;
            })
        };
        let by_rate = Thresholds { rate_crit: Some(1.0), ..Default::default() };
        assert_eq!([2, 3].map(|messages| judge(&held(messages), &by_rate).health), [Health::Critical, Health::Ok]);
        let report = judge(&held(3), &Thresholds { age_crit: secs(60), ..Default::default() });
        assert_eq!(report.health, Health::Critical);
        assert!(report.text.ends_with(", all ready messages are held by their keys"), "{}", report.text);
    }

    #[test]
    fn the_goal_of_the_queue_counts_where_no_age_is_given() {
        let settings = QueueConfig::default()
            .age_slo(Duration::from_secs(100))
            .owner("kitchen")
            .runbook_url("https://example.com/orders");
        let at =
            |age| judge(&changed(queue(1, Some(age)), |it| it.settings = settings.clone()), &Thresholds::default());
        assert_eq!((at(79).health, at(80).health, at(100).health), (Health::Ok, Health::Warning, Health::Critical));
        assert_eq!(
            at(100).lines(),
            "QUEUE CRITICAL - orders: oldest ready 1m 40s, 1 messages, 0 dead letters | depth=1;;;0 oldest=100s;80;100;0 \
             dead=0;;;0\nowner: kitchen\nrunbook: https://example.com/orders\n"
        );
        let own = Thresholds { age_crit: secs(1_000), ..Default::default() };
        let info = changed(queue(1, Some(100)), |it| it.settings = settings);
        assert_eq!(judge(&info, &own).health, Health::Ok, "what is given takes its place");
    }

    #[test]
    fn a_stuck_group_is_seen_though_nothing_is_ready() {
        let with = |waited: Option<u64>, groups_blocked| {
            let mut info = queue(0, None);
            (info.stats.oldest_delayed_head_age, info.stats.groups_blocked) =
                (waited.map(Duration::from_secs), groups_blocked);
            info
        };
        let ages = Thresholds { age_warn: secs(30), age_crit: secs(120), ..Default::default() };
        assert_eq!(judge(&with(Some(29), 0), &ages).health, Health::Ok);
        assert_eq!(judge(&with(Some(120), 0), &ages).health, Health::Critical);
        let by_default = Thresholds { stuck_warn: 1, ..Default::default() };
        let report = judge(&with(None, 2), &by_default);
        assert_eq!(report.health, Health::Warning);
        assert!(report.text.starts_with("2 groups wait for a dead letter to go"), "{}", report.text);
        assert_eq!(judge(&with(None, 2), &Thresholds { stuck_crit: Some(2), ..by_default }).health, Health::Critical);
        assert_eq!(judge(&with(None, 0), &by_default).health, Health::Unknown);
    }

    #[test]
    fn without_a_threshold_nobody_knows() {
        let report = judge(&queue(1, Some(5)), &Thresholds::default());
        assert_eq!(report.health, Health::Unknown);
        assert!(report.text.contains("age_slo"), "{}", report.text);
    }

    #[test]
    fn a_pause_is_said_and_a_bar_does_not_end_the_text() {
        let pause = Pause { reason: "a | b".to_owned(), author: "alice".to_owned(), until: None };
        let dead = Thresholds { dead_crit: Some(1), ..Default::default() };
        let report = judge(&changed(queue(0, None), |it| it.pause = Some(pause)), &dead);
        assert!(report.lines().contains("paused by alice: a / b |"), "{}", report.lines());
    }

    #[test]
    fn the_exit_codes_are_those_of_monitoring_plugins() {
        let codes = [Health::Ok, Health::Warning, Health::Critical, Health::Unknown].map(|h| h.exit().code());
        assert_eq!(codes, [0, 1, 2, 3]);
    }
}
