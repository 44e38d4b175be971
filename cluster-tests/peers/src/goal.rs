//! What the figures must be or should be, and whether they are.

use std::fmt;

use crate::table::median;

/// Whether a goal has to be met.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Must,
    Aim,
}

/// What the figures say of a goal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Met,
    /// The median of the pairs misses it, but one of them meets it. More pairs may tell.
    Unclear,
    Missed,
}

/// A goal, and what was measured for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Goal {
    kind: Kind,
    text: String,
    measured: String,
    verdict: Verdict,
}

impl Goal {
    /// A required goal, which one figure decides.
    pub(crate) fn must(text: String, measured: String, is_met: bool) -> Self {
        Self { kind: Kind::Must, text, measured, verdict: if is_met { Verdict::Met } else { Verdict::Missed } }
    }

    /// An aim, which one figure decides.
    pub(crate) fn aim(text: String, measured: String, is_met: bool) -> Self {
        Self { kind: Kind::Aim, ..Self::must(text, measured, is_met) }
    }

    /// The goal that one rate is at least `percent` of another. `pairs` has both rates for each round.
    pub(crate) fn share(kind: Kind, what: &str, percent: f64, pairs: impl Iterator<Item = (f64, f64)>) -> Self {
        let shares: Vec<f64> = pairs.map(|(rate, other)| 100.0 * rate / other).collect();
        let middle = median(shares.clone()).unwrap_or(f64::NAN);
        let verdict = if !shares.iter().all(|share| share.is_finite()) {
            Verdict::Missed
        } else if middle >= percent {
            Verdict::Met
        } else if shares.iter().any(|share| *share >= percent) {
            Verdict::Unclear
        } else {
            Verdict::Missed
        };
        let each: Vec<String> = shares.iter().map(|share| format!("{share:.0}")).collect();
        let measured = format!("{middle:.1} % (pairs: {})", each.join(", "));
        Self { kind, text: format!("{what}: at least {percent} %"), measured, verdict }
    }
}

/// The goals of a run. They print as a table in Markdown.
#[derive(Debug)]
pub(crate) struct Goals(pub(crate) Vec<Goal>);

impl Goals {
    pub(crate) fn missed_musts(&self) -> usize {
        self.0.iter().filter(|goal| (goal.kind, goal.verdict) == (Kind::Must, Verdict::Missed)).count()
    }
}

impl fmt::Display for Goals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = |column: fn(&Goal) -> &str| self.0.iter().map(|goal| column(goal).len()).max().unwrap_or(0);
        let (texts, figures) = (width(|goal| &goal.text), width(|goal| &goal.measured));
        writeln!(f, "|      | {:texts$} | {:figures$} |         |\n|---|---|---|---|", "Goal", "Measured")?;
        for Goal { kind, text, measured, verdict } in &self.0 {
            let kind = match kind {
                Kind::Must => "must",
                Kind::Aim => "aim",
            };
            let verdict = match verdict {
                Verdict::Met => "met",
                Verdict::Unclear => "unclear",
                Verdict::Missed => "MISSED",
            };
            writeln!(f, "| {kind:4} | {text:texts$} | {measured:figures$} | {verdict:7} |")?;
        }
        if self.0.iter().any(|goal| goal.verdict == Verdict::Unclear) {
            writeln!(
                f,
                "\nUnclear: the median of the pairs misses the goal, but one of them meets it. Raise --pairs."
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn share(kind: Kind, rates: &[f64]) -> Goal {
        Goal::share(kind, "keyed of plain", 60.0, rates.iter().map(|rate| (*rate, 1_000.0)))
    }

    #[test]
    fn a_share_is_met_by_its_median_and_missed_by_all_its_pairs() {
        for (rates, verdict) in [
            (&[500.0, 600.0, 700.0][..], Verdict::Met),
            (&[500.0, 590.0, 700.0], Verdict::Unclear),
            (&[500.0, 590.0, 599.0], Verdict::Missed),
            (&[f64::NAN, 700.0, 700.0], Verdict::Missed),
            (&[], Verdict::Missed),
        ] {
            assert_eq!(share(Kind::Aim, rates).verdict, verdict, "{rates:?}");
        }
    }

    #[test]
    fn only_a_missed_must_fails_the_run() {
        let memory = |is_met| Goal::must("memory".to_owned(), "9 MiB".to_owned(), is_met);
        let mut goals = Goals(vec![share(Kind::Aim, &[100.0, 300.0]), memory(true)]);
        assert_eq!(goals.missed_musts(), 0);
        let text = goals.to_string();
        assert!(text.contains("| aim  | keyed of plain: at least 60 % | 20.0 % (pairs: 10, 30) | MISSED  |"), "{text}");
        goals.0.extend([memory(false), share(Kind::Must, &[100.0])]);
        assert_eq!(goals.missed_musts(), 2);
    }
}
