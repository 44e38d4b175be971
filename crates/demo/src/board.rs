//! The display while a demo runs: how many orders are in which state. On a terminal there is a bar for each state, else
//! a line now and then. Everything goes to stderr.

use std::fmt::Display;
use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

/// How often a line is printed if there is no terminal.
const LINE_EVERY: Duration = Duration::from_secs(5);

/// The display.
#[derive(Debug)]
pub struct Board {
    kind: Kind,
    titles: Vec<&'static str>,
    started: Instant,
}

#[derive(Debug)]
enum Kind {
    Bars { all: MultiProgress, bars: Vec<ProgressBar> },
    Lines { last: Option<Instant> },
}

impl Board {
    /// A display for this many orders. Each state has a title, and a colour for its bar.
    pub fn new(orders: usize, states: &[(&'static str, &str)]) -> Self {
        let titles = states.iter().map(|(title, _)| *title).collect();
        let started = Instant::now();
        if !std::io::stderr().is_terminal() {
            return Self { kind: Kind::Lines { last: None }, titles, started };
        }
        let all = MultiProgress::new();
        let bar = |&(title, colour): &(&'static str, &str)| {
            let template = format!("{{prefix:>13}} {{bar:50.{colour}}} {{pos}}");
            // If the template could not be parsed, there would be a plain bar.
            let style = ProgressStyle::with_template(&template)
                .unwrap_or_else(|_| ProgressStyle::default_bar())
                .progress_chars("█▉▊▋▌▍▎▏ ");
            all.add(ProgressBar::new(orders as u64).with_style(style).with_prefix(title))
        };
        let bars = states.iter().map(bar).collect();
        Self { kind: Kind::Bars { all, bars }, titles, started }
    }

    /// Shows a count for each state, in the order of the states.
    pub fn show(&mut self, counts: &[usize]) {
        match &mut self.kind {
            Kind::Bars { bars, .. } => {
                for (bar, count) in bars.iter().zip(counts) {
                    bar.set_position(*count as u64);
                }
            }
            Kind::Lines { last } => {
                if last.is_some_and(|last| last.elapsed() < LINE_EVERY) {
                    return;
                }
                *last = Some(Instant::now());
                self.event(in_one_line(&self.titles, counts));
            }
        }
    }

    /// Prints an event.
    pub fn event(&self, text: impl Display) {
        let line = format!("{:5.1}s  {text}", self.started.elapsed().as_secs_f64());
        // It does not matter if stderr cannot be written to.
        match &self.kind {
            Kind::Bars { all, .. } => drop(all.println(line)),
            Kind::Lines { .. } => drop(writeln!(std::io::stderr().lock(), "{line}")),
        }
    }

    /// Leaves the bars as they are.
    pub fn finish(&self) {
        match &self.kind {
            Kind::Bars { bars, .. } => bars.iter().for_each(ProgressBar::abandon),
            Kind::Lines { .. } => {}
        }
    }
}

fn in_one_line(titles: &[&str], counts: &[usize]) -> String {
    let shown = titles.iter().zip(counts).filter(|(_, count)| **count > 0);
    shown.map(|(title, count)| format!("{count} {title}")).collect::<Vec<_>>().join(" · ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_the_states_that_orders_are_in() {
        assert_eq!(in_one_line(&["placed", "CONFIRMED", "CANCELLED"], &[12, 3_921, 0]), "12 placed · 3921 CONFIRMED");
    }
}
