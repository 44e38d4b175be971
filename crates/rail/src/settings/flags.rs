//! The values of flags that are not those of their settings.

use clap::ValueEnum;
use ticketrail_client::{OnExhausted, OnExpired, OnGroupFailure, ShedRule};

/// What a flag holds, for a setting of the type `T`.
pub(super) trait Flag<T> {
    /// The setting. `None`: the flag was not given.
    fn given(self) -> Option<T>;
}

impl<T, F: Into<T>> Flag<T> for Option<F> {
    fn given(self) -> Option<T> {
        self.map(Into::into)
    }
}

impl Flag<Vec<String>> for Vec<String> {
    fn given(self) -> Option<Vec<String>> {
        (!self.is_empty()).then(|| self.into_iter().filter(|name| name != "none").collect())
    }
}

impl Flag<Vec<ShedRule>> for Vec<Shedding> {
    fn given(self) -> Option<Vec<ShedRule>> {
        let rule = |shedding| match shedding {
            Shedding::None => None,
            Shedding::Rule(rule) => Some(rule),
        };
        (!self.is_empty()).then(|| self.into_iter().filter_map(rule).collect())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Exhausted {
    #[value(alias = "dead_letter")]
    DeadLetter,
    Drop,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Expired {
    Drop,
    #[value(alias = "dead_letter")]
    DeadLetter,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum GroupFailure {
    /// The next message of the group can be received
    Continue,
    /// The group waits until the dead letter is acked, cancelled or purged
    Block,
    /// The waiting messages of the group are dead-lettered too
    #[value(alias = "dead_letter_group")]
    DeadLetterGroup,
}

/// The value of one `--shed` flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shedding {
    /// Remove all rules.
    None,
    /// One rule.
    Rule(ShedRule),
}

/// Parses `80:5` or `none`.
pub(super) fn shed_rule(text: &str) -> Result<Shedding, String> {
    let wrong = || {
        format!(
            "expected PERCENT:PRIORITY such as 80:5 (above 80 % of max-depth, below priority 5), or none, but got {text:?}"
        )
    };
    if text == "none" {
        return Ok(Shedding::None);
    }
    let (percent, priority) = text.split_once(':').ok_or_else(wrong)?;
    let number = |text: &str| text.trim().trim_end_matches('%').parse::<u32>().map_err(|_| wrong());
    Ok(Shedding::Rule(ShedRule { above_percent: number(percent)?, below_priority: number(priority)? }))
}

impl From<Exhausted> for OnExhausted {
    fn from(choice: Exhausted) -> Self {
        match choice {
            Exhausted::DeadLetter => Self::DeadLetter,
            Exhausted::Drop => Self::Drop,
        }
    }
}

impl From<Expired> for OnExpired {
    fn from(choice: Expired) -> Self {
        match choice {
            Expired::Drop => Self::Drop,
            Expired::DeadLetter => Self::DeadLetter,
        }
    }
}

impl From<GroupFailure> for OnGroupFailure {
    fn from(choice: GroupFailure) -> Self {
        match choice {
            GroupFailure::Continue => Self::Continue,
            GroupFailure::Block => Self::Block,
            GroupFailure::DeadLetterGroup => Self::DeadLetterGroup,
        }
    }
}
