//! The fields of a cron expression, and the items of their lists.

use std::collections::BTreeSet;

/// A field of a cron expression.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Field {
    pub(crate) name: &'static str,
    /// What it may be.
    pub(crate) expected: &'static str,
    pub(crate) first: u16,
    pub(crate) last: u16,
    /// The names of its values, from the first on.
    names: &'static [&'static str],
}

pub(crate) const HOUR: usize = 2;
pub(crate) const DAY: usize = 3;
pub(crate) const MONTH: usize = 4;
pub(crate) const WEEKDAY: usize = 5;

/// The fields of an expression with seconds.
pub(crate) const FIELDS: [Field; 6] = [
    Field { name: "second", expected: "0 to 59, such as 0, 0,30 or */15", first: 0, last: 59, names: &[] },
    Field { name: "minute", expected: "0 to 59, such as 0, 0,30 or */15", first: 0, last: 59, names: &[] },
    Field { name: "hour", expected: "0 to 23, such as 2, 8-18 or */6", first: 0, last: 23, names: &[] },
    Field { name: "day of month", expected: "1 to 31, or L for the last one", first: 1, last: 31, names: &[] },
    Field {
        name: "month",
        expected: "1 to 12, or JAN to DEC",
        first: 1,
        last: 12,
        names: &["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"],
    },
    Field {
        name: "day of week",
        expected: "0 to 7 with 0 and 7 for Sunday, or SUN to SAT",
        first: 0,
        last: 6,
        names: &["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"],
    },
];

/// The rules by which numbers, names and ranges are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rules {
    /// Sunday is 0 or 7.
    Crontab,
    /// Sunday is 1, and a step after a name has no effect.
    Quartz,
}

/// What a field stands for.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Values {
    /// Each value, after the `L`, `W` or `#3` that it has, if any.
    values: BTreeSet<(String, u16)>,
    /// The items that name no value: `L` and `LW`.
    last_days: BTreeSet<String>,
    /// Whether a range goes past the last value and on from the first, as `22-2` does.
    pub(crate) wraps: bool,
}

/// One end of a range.
#[derive(Debug, Clone, Copy)]
struct End {
    value: u16,
    is_name: bool,
}

impl Field {
    /// How many values it has. No step may be longer: `*/100` as the minute would run each hour.
    pub(crate) fn count(&self) -> u16 {
        self.last - self.first + 1
    }

    fn is_weekday(&self) -> bool {
        *self == FIELDS[WEEKDAY]
    }

    /// The text with a range before each step: `5/15` is `5-59/15`, and `/15` is `0-59/15`.
    pub(crate) fn with_ranges(&self, text: &str) -> String {
        let item = |item: &str| match item.split_once('/') {
            Some(("", step)) => format!("{}-{}/{step}", self.first, self.last),
            Some((from, step)) if !from.contains(['-', '*', '?']) => format!("{from}-{}/{step}", self.last),
            Some(_) | None => item.to_owned(),
        };
        text.split(',').map(item).collect::<Vec<_>>().join(",")
    }

    /// What the text stands for. `None`: it is wrong by these rules.
    pub(crate) fn values(&self, text: &str, rules: Rules) -> Option<Values> {
        let mut all = Values::default();
        for item in text.to_ascii_uppercase().split(',') {
            match item {
                "L" | "LW" if *self == FIELDS[DAY] => drop(all.last_days.insert(item.to_owned())),
                "L" if self.is_weekday() && rules == Rules::Quartz => self.add(&mut all, "SAT", rules)?,
                _ => self.add(&mut all, item, rules)?,
            }
        }
        Some(all)
    }

    fn add(&self, all: &mut Values, item: &str, rules: Rules) -> Option<()> {
        let has_mark = (self.is_weekday() && item.ends_with('L')) || (*self == FIELDS[DAY] && item.ends_with('W'));
        let (item, mark) = item.split_at(item.find('#').unwrap_or(item.len() - usize::from(has_mark)));
        let (range, step) = match item.split_once('/') {
            Some((range, step)) => (range, Some(number(step).filter(|step| (1..=self.count()).contains(step))?)),
            None => (item, None),
        };
        let (from, to, step) = if matches!((range, step), ("*" | "?", _) | ("", Some(_))) {
            (self.first, self.last, step)
        } else {
            let (from, to) = range.split_once('-').map_or((range, None), |(from, to)| (from, Some(to)));
            let from = self.end(from, rules)?;
            let step = step.filter(|_| !(from.is_name && rules == Rules::Quartz));
            let to = match to {
                Some(to) => match self.end(to, rules)? {
                    // `SAT-SUN` ends with the week.
                    End { value: 0, is_name: true } if from.value > 0 => self.count(),
                    to => to.value,
                },
                None if step.is_some() => Some(self.last).filter(|last| *last >= from.value)?,
                None => from.value,
            };
            (from.value, to, step)
        };
        all.wraps |= to < from;
        let to = if to < from { to + self.count() } else { to };
        let values = (from..=to).step_by(step.unwrap_or(1).into());
        all.values.extend(values.map(|value| (mark.to_owned(), (value - self.first) % self.count() + self.first)));
        Some(())
    }

    fn end(&self, text: &str, rules: Rules) -> Option<End> {
        if let Some((_, value)) = self.names.iter().zip(self.first..).find(|(name, _)| **name == text) {
            return Some(End { value, is_name: true });
        }
        let (value, last) = match (self.is_weekday(), rules) {
            (true, Rules::Crontab) => (number(text)?, 7),
            (true, Rules::Quartz) => (number(text)?.checked_sub(1)?, self.last),
            (false, Rules::Crontab | Rules::Quartz) => (number(text)?, self.last),
        };
        (self.first..=last).contains(&value).then_some(End { value, is_name: false })
    }

    /// Whether these are all its values.
    pub(crate) fn is_full(&self, values: &Values) -> bool {
        (self.first..=self.last).all(|value| values.values.contains(&(String::new(), value)))
    }

    /// The values as a list that all rules read alike: with names, and without steps.
    pub(crate) fn spell(&self, values: &Values) -> String {
        let mut runs: Vec<(&str, u16, u16)> = Vec::new();
        for (mark, value) in &values.values {
            match runs.last_mut() {
                Some(("", _, to)) if mark.is_empty() && *to + 1 == *value => *to = *value,
                Some(_) | None => runs.push((mark, *value, *value)),
            }
        }
        let name = |value: u16| {
            let name = self.names.get(usize::from(value - self.first));
            name.map_or_else(|| value.to_string(), |name| (*name).to_owned())
        };
        let items = runs.into_iter().map(|(mark, from, to)| {
            if from == to { format!("{}{mark}", name(from)) } else { format!("{}-{}", name(from), name(to)) }
        });
        items.chain(values.last_days.iter().cloned()).collect::<Vec<_>>().join(",")
    }
}

fn number(text: &str) -> Option<u16> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}
