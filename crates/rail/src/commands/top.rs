//! `rail top`: shows queues and their rates, again and again.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _, Read as _};
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use serde::Serialize;
use ticketrail_client::{Client, Error, QueueInfo, stop_signal};
use tokio::sync::oneshot;

use crate::clock::monotonic;
use crate::connect::{Connection, Scope};
use crate::exit::{Exit, Failure};
use crate::output::{self, Format, Row, millis, short};
use crate::parse;
use crate::view::queue::{marked, rate_text};

#[derive(Debug, Args)]
pub(crate) struct TopArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    scope: Scope,
    /// The refresh interval; rates are measured over it
    #[arg(long, value_parser = parse::duration, default_value = "2s", value_name = "DURATION")]
    interval: Duration,
    /// What to sort by
    #[arg(long, value_enum, default_value_t = Sort::Oldest)]
    sort: Sort,
    /// The maximum number of queues; a terminal shows as many as fit
    #[arg(long, default_value_t = 40, value_name = "N")]
    limit: usize,
    /// Print one update and exit, even on a terminal
    #[arg(long)]
    once: bool,
}

/// What to sort by: the highest value first, or names in alphabetical order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Sort {
    Oldest,
    Ready,
    In,
    Out,
    Dead,
    Name,
}

/// The shortest interval. Each update reads all queues of the namespace.
const INTERVAL_LEAST: Duration = Duration::from_millis(200);

/// Moves the cursor to the top left and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[J";
/// The character that Ctrl-C sends while the terminal is in raw mode.
const CTRL_C: u8 = 3;
const CTRL_D: u8 = 4;
/// How many characters of a queue's name the narrowest terminal shows.
const NAME_LEAST: usize = 8;

/// The state of the queues at one moment.
struct Look {
    at: Instant,
    queues: Vec<QueueInfo>,
}

impl Look {
    async fn take(client: &Client, scope: Scope) -> Result<Self, Error> {
        let queues = scope.list(&client.admin()).all_pages().await?;
        Ok(Self { at: monotonic(), queues })
    }
}

/// A queue with its rates.
#[derive(Debug, Serialize)]
struct TopLine {
    namespace: String,
    name: String,
    /// The name to show in a table.
    #[serde(skip)]
    shown: String,
    ready: u64,
    leased: u64,
    delayed: u64,
    blocked: u64,
    oldest_ready_age_ms: Option<u64>,
    /// How long the longest waiting group has waited for its first message.
    oldest_delayed_head_age_ms: Option<u64>,
    /// Groups that wait for a dead letter.
    groups_blocked: u64,
    dead_letters: u64,
    /// Messages that arrived per second: enqueued, or moved here.
    in_rate: f64,
    /// Messages that left per second: acked, dead-lettered, dropped or expired.
    out_rate: f64,
    paused: bool,
    closed: bool,
    no_worker: bool,
    /// Whether messages are ready, and their keys hold all of them.
    held_by_keys: bool,
}

impl TopLine {
    /// The rates of a queue between two updates, `seconds` apart. A new queue has no rates yet.
    fn new(queue: &QueueInfo, before: Option<&QueueInfo>, seconds: f64, scope: Scope) -> Self {
        let came = |queue: &QueueInfo| queue.stats.enqueued.saturating_add(queue.stats.moved_in);
        let rate = |count: fn(&QueueInfo) -> u64, now: u64| match before {
            Some(before) if seconds > 0.0 => now.saturating_sub(count(before)) as f64 / seconds,
            Some(_) | None => 0.0,
        };
        Self {
            shown: marked(queue, scope),
            namespace: queue.namespace.clone(),
            name: queue.name.clone(),
            ready: queue.stats.ready,
            leased: queue.stats.leased,
            delayed: queue.stats.delayed,
            blocked: queue.stats.blocked,
            oldest_ready_age_ms: queue.stats.oldest_ready_age.map(millis),
            oldest_delayed_head_age_ms: queue.stats.oldest_delayed_head_age.map(millis),
            groups_blocked: queue.stats.groups_blocked,
            dead_letters: queue.dead_letters,
            in_rate: rate(came, came(queue)),
            out_rate: rate(|queue| queue.stats.finished(), queue.stats.finished()),
            paused: queue.pause.is_some(),
            closed: queue.closed,
            no_worker: queue.has_no_worker(),
            held_by_keys: queue.stats.is_held_by_keys(),
        }
    }
}

impl TopLine {
    /// The longest wait in this queue: of a ready message, or of a group for its first message.
    fn waits_ms(&self) -> Option<u64> {
        self.oldest_ready_age_ms.max(self.oldest_delayed_head_age_ms)
    }
}

impl Row for TopLine {
    const COLUMNS: &'static [&'static str] =
        &["NAME", "READY", "LEASED", "DELAYED", "BLOCKED", "OLDEST", "IN/S", "OUT/S", "DEAD"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.shown.clone(),
            self.ready.to_string(),
            self.leased.to_string(),
            self.delayed.to_string(),
            self.blocked.to_string(),
            self.waits_ms().map(|ms| short(Duration::from_millis(ms))).unwrap_or_default(),
            rate_text(self.in_rate),
            rate_text(self.out_rate),
            self.dead_letters.to_string(),
        ]
    }
}

/// The lines for two updates, sorted, at most `limit`.
fn lines(before: &Look, now: &Look, &TopArgs { sort, limit, scope, .. }: &TopArgs) -> Vec<TopLine> {
    let known: BTreeMap<u64, &QueueInfo> = before.queues.iter().map(|queue| (queue.id, queue)).collect();
    let seconds = now.at.saturating_duration_since(before.at).as_secs_f64();
    let line = |queue: &QueueInfo| TopLine::new(queue, known.get(&queue.id).copied(), seconds, scope);
    let mut lines: Vec<TopLine> = now.queues.iter().map(line).collect();
    // The sort is stable, so equal queues stay in alphabetical order.
    match sort {
        Sort::Oldest => lines.sort_by_key(|line| std::cmp::Reverse(line.waits_ms())),
        Sort::Ready => lines.sort_by_key(|line| std::cmp::Reverse(line.ready)),
        Sort::In => lines.sort_by(|one, other| other.in_rate.total_cmp(&one.in_rate)),
        Sort::Out => lines.sort_by(|one, other| other.out_rate.total_cmp(&one.out_rate)),
        Sort::Dead => lines.sort_by_key(|line| std::cmp::Reverse(line.dead_letters)),
        Sort::Name => {}
    }
    lines.truncate(limit);
    lines
}

pub(crate) async fn run(args: TopArgs, format: Format) -> Result<Exit, Failure> {
    if args.interval < INTERVAL_LEAST {
        let what = format!("expected an --interval of at least {INTERVAL_LEAST:?}, but got {:?}", args.interval);
        return Err(Failure::usage(what, "leave it out for 2s"));
    }
    let client = args.connection.client()?;
    let before = Look::take(&client, args.scope).await?;
    if !args.once && format == Format::Table && io::stdout().is_terminal() {
        return watch(&args, &client, before).await;
    }
    tokio::time::sleep(args.interval).await;
    let now = Look::take(&client, args.scope).await?;
    output::list(format, &lines(&before, &now, &args))?;
    Ok(Exit::Ok)
}

/// Updates the screen until the person presses `q` or a signal comes.
async fn watch(args: &TopArgs, client: &Client, mut before: Look) -> Result<Exit, Failure> {
    let mut keys = Keys::listen();
    let mut stop = std::pin::pin!(stop_signal());
    let place = args.connection.place();
    show(&format!("connecting to {place}... q quits\n"))?;
    loop {
        tokio::select! {
            () = tokio::time::sleep(args.interval) => {}
            () = &mut stop => return Ok(Exit::Ok),
            () = keys.end() => return Ok(Exit::Ok),
        }
        let now = match Look::take(client, args.scope).await {
            Ok(now) => now,
            // A change of leader must not end the program.
            Err(error @ Error::Unavailable { .. }) => {
                show(&format!("{error}\n"))?;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let scope = if args.scope.all_namespaces { "all namespaces" } else { client.namespace() };
        let heading = format!("{} queues in {scope} at {place}, every {:?}; q quits", now.queues.len(), args.interval);
        let (width, height) = crossterm::terminal::size().map_or((80, 24), |(w, h)| (usize::from(w), usize::from(h)));
        show(&page(&heading, lines(&before, &now, args), width, height))?;
        before = now;
    }
}

/// Clears the screen and shows a page. In raw mode, a line end does not move the cursor to the beginning of the line.
fn show(page: &str) -> io::Result<()> {
    output::print(&format!("{CLEAR}{}", page.trim_end().replace('\n', "\r\n")))
}

/// The heading and as many lines as fit on the terminal, cut to its width.
fn page(heading: &str, mut lines: Vec<TopLine>, width: usize, height: usize) -> String {
    // Four lines are for the heading, an empty line, the column heads, and the note about omitted queues.
    let room = height.saturating_sub(4).max(1);
    let left_out = lines.len().saturating_sub(room);
    lines.truncate(room);
    let table = |lines: &[TopLine]| output::list_text(Format::Table, lines).unwrap_or_default();
    let longest = table(&lines).lines().map(|line| line.chars().count()).max().unwrap_or(0);
    let names = lines.iter().map(|line| line.shown.chars().count()).max().unwrap_or(0);
    let names = names.saturating_sub(longest.saturating_sub(width)).max(NAME_LEAST);
    for line in &mut lines {
        line.shown = shortened(&line.shown, names);
    }
    let more = if left_out > 0 { format!("{left_out} more\n") } else { String::new() };
    let all = format!("{heading}\n\n{}{more}", table(&lines));
    all.lines().map(|line| output::cut(line, width) + "\n").collect()
}

/// Shortens a name in the middle, because the names of many queues differ at the end.
fn shortened(name: &str, width: usize) -> String {
    let length = name.chars().count();
    if length <= width {
        return name.to_owned();
    }
    let (head, tail) = (width / 2, width.saturating_sub(width / 2 + 1));
    name.chars().take(head).chain(['…']).chain(name.chars().skip(length - tail)).collect()
}

/// Reads keys until `q`. The terminal is in raw mode; dropping this restores it.
struct Keys(Option<oneshot::Receiver<()>>);

impl Keys {
    fn listen() -> Self {
        if !io::stdin().is_terminal() || crossterm::terminal::enable_raw_mode().is_err() {
            return Self(None);
        }
        let (ends, end) = oneshot::channel();
        // The thread ends with the process. Nothing else can interrupt its read of the terminal.
        std::thread::spawn(move || {
            let end_keys = [b'q', b'Q', CTRL_C, CTRL_D];
            let mut keys = io::stdin().lock().bytes().map_while(Result::ok);
            if keys.any(|key| end_keys.contains(&key)) {
                // The receiver may be gone already.
                let _ = ends.send(());
            }
        });
        Self(Some(end))
    }

    /// Waits until the person wants to quit.
    async fn end(&mut self) {
        match &mut self.0 {
            Some(end) => {
                // If the terminal is gone, this is the end too.
                let _ = end.await;
            }
            None => std::future::pending().await,
        }
    }
}

impl Drop for Keys {
    fn drop(&mut self) {
        if self.0.is_some() {
            // If the terminal is gone, there is nothing to restore.
            let _ = crossterm::terminal::disable_raw_mode();
            let _ = output::print("\n");
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use ticketrail_client::QueueCounters;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        top: TopArgs,
    }

    fn queue(name: &str, id: u64, stats: QueueCounters) -> QueueInfo {
        let mut queue = QueueInfo::default();
        (queue.namespace, queue.name, queue.id) = ("default".to_owned(), name.to_owned(), id);
        queue.stats = stats;
        queue
    }

    fn stats(enqueued: u64, acked: u64, oldest: Option<u64>) -> QueueCounters {
        let mut stats = QueueCounters::default();
        (stats.enqueued, stats.acked, stats.ready) = (enqueued, acked, enqueued - acked);
        stats.oldest_ready_age = oldest.map(Duration::from_secs);
        stats
    }

    #[test]
    fn rates_are_what_happened_between_two_looks() {
        let before = Look {
            at: monotonic(),
            queues: vec![queue("a", 1, stats(100, 50, None)), queue("b", 2, stats(10, 10, None))],
        };
        let now = Look {
            at: before.at + Duration::from_secs(2),
            queues: vec![
                queue("a", 1, stats(140, 60, Some(5))),
                queue("b", 7, stats(3, 0, Some(9))),
                queue("c", 8, stats(9, 0, None)),
            ],
        };
        let args = |sort: &str, limit: &str| {
            Line::try_parse_from(["top", "--sort", sort, "--limit", limit]).expect("flags").top
        };
        let rates = |sort| -> Vec<(String, f64, f64)> {
            let lines = lines(&before, &now, &args(sort, "40"));
            lines.into_iter().map(|line| (line.name, line.in_rate, line.out_rate)).collect()
        };
        let a = || ("a".to_owned(), 20.0, 5.0);
        let (b, c) = (|| ("b".to_owned(), 0.0, 0.0), || ("c".to_owned(), 0.0, 0.0));
        assert_eq!(rates("oldest"), [b(), a(), c()]);
        assert_eq!(rates("in"), [a(), b(), c()]);
        assert_eq!(rates("name"), [a(), b(), c()]);
        assert_eq!(lines(&before, &now, &args("ready", "1")).len(), 1);
    }

    #[test]
    fn a_name_is_cut_in_its_middle() {
        assert_eq!(shortened("default/orders-12", 10), "defau…s-12");
        assert_eq!(shortened("orders", 6), "orders");
    }

    #[test]
    fn a_page_fits_its_terminal() {
        let long = "a-queue-with-a-name-that-is-as-long-as-names-of-queues-are-where-teams-have-many-of-them";
        let stats = stats(123_456, 456, Some(3_700));
        let now = Look {
            at: monotonic(),
            queues: (0..50).map(|n| queue(&format!("{n}-{long}"), n, stats.clone())).collect(),
        };
        let args = Line::try_parse_from(["top"]).expect("flags").top;
        for (width, height) in [(80, 24), (60, 10), (200, 60)] {
            let page = page("a heading", lines(&now, &now, &args), width, height);
            let widest = page.lines().map(|line| line.chars().count()).max();
            assert!(widest <= Some(width) && page.lines().count() <= height, "{width}x{height}:\n{page}");
            assert!(width < 80 || page.contains("DEAD"), "the figures stay:\n{page}");
            assert_eq!(page.lines().last().is_some_and(|line| line.ends_with(" more")), height < 44);
        }
    }
}
