//! The results of all runs side by side, and their ratios.

use std::fmt;

use crate::load::{Both, Paced};

/// The results of one cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Run {
    /// With producers and consumers at full speed.
    pub(crate) both: Both,
    /// Messages a second, with producers alone.
    pub(crate) enqueue: f64,
    /// Messages a second, with consumers alone.
    pub(crate) drain: f64,
    /// At a fixed rate.
    pub(crate) paced: Paced,
}

/// A measured system. `usage.txt` says what each is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Ticketrail,
    Before,
    NatsAlways,
    NatsDefault,
}

impl Side {
    pub(crate) const ALL: [Side; 4] = [Side::Ticketrail, Side::Before, Side::NatsAlways, Side::NatsDefault];
}

/// All runs. It prints as a table in Markdown.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) sides: Vec<Side>,
    /// Each round has one run for each side, in the same order.
    pub(crate) rounds: Vec<Vec<Run>>,
}

/// A row of the table: its name, its decimal places, and its value in a run.
type Row = (&'static str, usize, fn(&Run) -> f64);

const ROWS: [Row; 11] = [
    ("both at once /s", 0, |run| run.both.through()),
    ("confirmed meanwhile /s", 0, |run| run.both.confirmed),
    ("enqueue /s", 0, |run| run.enqueue),
    ("drain /s", 0, |run| run.drain),
    ("processor µs a message", 0, |run| run.both.cpu_us),
    ("write amplification", 1, |run| run.both.write_amplification),
    ("memory MiB", 0, |run| run.both.memory_mib),
    ("confirm p50 ms", 2, |run| run.paced.confirm_ms[0]),
    ("confirm p99 ms", 2, |run| run.paced.confirm_ms[1]),
    ("deliver p50 ms", 2, |run| run.paced.deliver_ms[0]),
    ("deliver p99 ms", 2, |run| run.paced.deliver_ms[1]),
];

/// The median. For an even number of values, the mean of the middle two.
fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    match values.len() {
        0 => None,
        count if count % 2 == 1 => values.get(middle).copied(),
        _ => Some((values.get(middle - 1)? + values.get(middle)?) / 2.0),
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Side::Ticketrail => "ticketrail",
            Side::Before => "before",
            Side::NatsAlways => "nats-always",
            Side::NatsDefault => "nats-default",
        })
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&ROWS.map(|(name, places, value)| format!("{name} {:.places$}", value(self))).join(", "))
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(first) = self.sides.first() else { return Ok(()) };
        write!(f, "| {:<22} |", "")?;
        self.sides.iter().try_for_each(|side| write!(f, " {side:>14} |"))?;
        writeln!(f, "\n|---|{}", "--:|".repeat(self.sides.len()))?;
        for (name, places, value) in ROWS {
            write!(f, "| {name:<22} |")?;
            for at in 0..self.sides.len() {
                let own = median(self.rounds.iter().map(|runs| value(&runs[at])).collect()).unwrap_or_default();
                // The machine changes its speed over time, so only runs of the same round are compared.
                let ratio = median(self.rounds.iter().map(|runs| value(&runs[0]) / value(&runs[at])).collect());
                let ratio = ratio.filter(|_| at > 0).map(|ratio| format!(" ({ratio:.2})")).unwrap_or_default();
                write!(f, " {:>14} |", format!("{own:.places$}{ratio}"))?;
            }
            writeln!(f)?;
        }
        writeln!(f, "\nMedians of {} rounds. In brackets: {first} divided by that side.", self.rounds.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_the_middle() {
        assert_eq!(median(vec![]), None);
        assert_eq!(median(vec![3.0]), Some(3.0));
        assert_eq!(median(vec![9.0, 1.0, 5.0]), Some(5.0));
        assert_eq!(median(vec![4.0, 1.0, 2.0, 9.0]), Some(3.0));
    }

    #[test]
    fn ratios_are_of_rounds_and_a_backlog_is_no_throughput() {
        let run = |confirmed, consumed| Run { both: Both { confirmed, consumed, ..Both::default() }, ..Run::default() };
        let rounds = vec![
            // 30,000 messages were confirmed, but only 9,000 reached a consumer.
            vec![run(30_000.0, 9_000.0), run(6_000.0, 6_000.0)],
            vec![run(12_000.0, 12_000.0), run(12_000.0, 12_000.0)],
            vec![run(20_000.0, 20_000.0), run(10_000.0, 10_000.0)],
        ];
        let text = Table { sides: vec![Side::Ticketrail, Side::NatsAlways], rounds }.to_string();
        let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split('|').map(str::trim).collect()).collect();
        assert_eq!(rows[0][2..4], ["ticketrail", "nats-always"]);
        assert_eq!(rows[2][1..4], ["both at once /s", "12000", "10000 (1.50)"]);
    }
}
