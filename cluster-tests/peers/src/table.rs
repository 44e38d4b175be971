//! The results of all runs side by side, and their ratios.

use std::fmt;

use crate::plot::Panel;

/// The figures of one cluster, with their names. All runs have the same names in the same order. NaN: this side has no such figure.
pub(crate) type Run = Vec<(&'static str, f64)>;

/// A measured system. `usage.txt` says what each is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Ticketrail,
    Before,
    NatsAlways,
    NatsDefault,
    RabbitMq,
    Restate,
}

impl Side {
    pub(crate) const ALL: [Side; 6] =
        [Side::Ticketrail, Side::Before, Side::NatsAlways, Side::NatsDefault, Side::RabbitMq, Side::Restate];
}

/// All runs. It prints as a table in Markdown.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) sides: Vec<Side>,
    /// Each round has one run for each side, in the same order.
    pub(crate) rounds: Vec<Vec<Run>>,
}

impl Table {
    /// For each figure, the median of each side.
    pub(crate) fn panels(&self) -> Vec<Panel> {
        let names = self.rounds.iter().flatten().take(1).flatten().map(|(name, _)| *name);
        let bars = |row: usize| {
            let bar = |(at, side): (usize, &Side)| (side.to_string(), self.median(|runs| runs[at][row].1));
            self.sides.iter().enumerate().map(bar).collect()
        };
        names.enumerate().map(|(row, title)| Panel { title, bars: bars(row) }).collect()
    }

    fn median(&self, of_round: impl Fn(&Vec<Run>) -> f64) -> f64 {
        median(self.rounds.iter().map(of_round).collect()).unwrap_or_default()
    }
}

/// A figure as people read it.
pub(crate) fn number(value: f64) -> String {
    if value.is_nan() {
        return "-".to_owned();
    }
    format!("{value:.places$}", places = if value < 20.0 { 2 } else { 0 })
}

/// The median. For an even number of values, the mean of the middle two.
pub(crate) fn median(mut values: Vec<f64>) -> Option<f64> {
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
            Side::RabbitMq => "rabbitmq",
            Side::Restate => "restate",
        })
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(first) = self.sides.first() else { return Ok(()) };
        write!(f, "| {:<33} |", "")?;
        self.sides.iter().try_for_each(|side| write!(f, " {side:>14} |"))?;
        writeln!(f, "\n|---|{}", "--:|".repeat(self.sides.len()))?;
        for (row, Panel { title, bars }) in self.panels().iter().enumerate() {
            write!(f, "| {title:<33} |")?;
            for (at, (_, own)) in bars.iter().enumerate() {
                // The machine changes its speed over time, so only runs of the same round are compared.
                let ratio = self.median(|runs| runs[0][row].1 / runs[at][row].1);
                let is_alone = at == 0 || ratio.is_nan();
                write!(f, " {:>14} |", if is_alone { number(*own) } else { format!("{} ({ratio:.2})", number(*own)) })?;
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
    fn ratios_are_of_rounds() {
        let rates = [[9_000.0, 6_000.0], [12_000.0, 12_000.0], [20_000.0, 10_000.0]];
        let rounds = rates.map(|round| round.map(|rate| vec![("both at once /s", rate)]).to_vec()).to_vec();
        let text = Table { sides: vec![Side::Ticketrail, Side::NatsAlways], rounds }.to_string();
        let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split('|').map(str::trim).collect()).collect();
        assert_eq!(rows[0][2..4], ["ticketrail", "nats-always"]);
        assert_eq!(rows[2][1..4], ["both at once /s", "12000", "10000 (1.50)"]);
    }
}
