//! What has become of the sagas of a migration, or would. It is small enough for a form, however many sagas there are.

use std::collections::BTreeMap;

use maud::{Markup, html};
use serde::{Deserialize, Serialize};
use ticketrail_client::saga::{MigrationCause, MigrationOutcome, SagaMigration};

use crate::text::{clip, count, cut, number};
use crate::ui::chip;

/// How many groups there are before further refusals are grouped by their cause alone.
const GROUPS: usize = 20;
/// How many sagas a group names.
const EXAMPLES: usize = 5;
/// How many characters of a refusal are kept.
const TEXT: usize = 600;
/// The details of a group whose sagas have different ones.
const VARIOUS: &str =
    "At various other steps, which an earlier migration may have changed. A dry run with rail names them.";

/// Why a saga keeps its version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Left {
    /// The cluster has refused it. `step` may be empty.
    Refused {
        cause: String,
        step: String,
        /// The text, unless it quotes the saga's data. It can name further steps, by which a person decides whether to overrule a refusal.
        details: Option<String>,
    },
    Ended,
    Gone,
    /// Its version is newer than the target.
    Newer,
    /// The dry run that the person has confirmed did not cover it.
    Unseen,
}

/// Sagas that keep their version for the same reason.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Group {
    left: Left,
    sagas: u64,
    /// The cluster's words about the first.
    text: String,
    /// Ids, and whether each is a shadow's.
    examples: Vec<(String, bool)>,
}

/// The results so far.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Tally {
    pub(super) moved: u64,
    /// Of those, how many are halted afterwards.
    halted: u64,
    /// Of those, how many have sent an undo to another queue than the target's, and the first of them.
    missed: u64,
    missed_examples: Vec<(String, bool)>,
    /// In how many of them each step or undo starts, or has its message moved.
    started_steps: BTreeMap<String, u64>,
    started_undos: BTreeMap<String, u64>,
    moved_steps: BTreeMap<String, u64>,
    groups: Vec<Group>,
}

impl Tally {
    /// Whether the cluster has refused a saga for this cause.
    pub(super) fn has_refused(&self, wanted: MigrationCause) -> bool {
        self.groups.iter().any(|group| matches!(&group.left, Left::Refused { cause, .. } if cause == wanted.as_str()))
    }

    /// How many sagas do not have the target version.
    pub(super) fn left(&self) -> u64 {
        self.groups.iter().map(|group| group.sagas).sum()
    }

    /// Counts an answer of the cluster.
    pub(super) fn add(&mut self, result: SagaMigration, is_shadow: bool) {
        let left = match result.outcome {
            MigrationOutcome::Migrated => return self.add_moved(result, is_shadow),
            MigrationOutcome::Duplicate => return,
            MigrationOutcome::Ended => Left::Ended,
            MigrationOutcome::NotFound => Left::Gone,
            // An outcome that is not known is no success.
            MigrationOutcome::Refused | MigrationOutcome::Other | _ => {
                let cause = result.cause.as_ref().map_or("unknown", |cause| cause.as_str());
                let details = (result.cause != Some(MigrationCause::Unreadable)).then(|| cut(&result.text, TEXT));
                Left::Refused { cause: cause.to_owned(), step: result.step, details }
            }
        };
        let has_details = matches!(left, Left::Refused { details: Some(_), .. });
        let group = self.leave(left, &result.id, is_shadow);
        if group.is_empty() && !has_details {
            *group = cut(&result.text, TEXT);
        }
    }

    fn add_moved(&mut self, result: SagaMigration, is_shadow: bool) {
        self.moved += 1;
        self.halted += u64::from(result.halted);
        if !result.missed_undos.is_empty() {
            self.missed += 1;
            if self.missed_examples.len() < EXAMPLES {
                self.missed_examples.push((result.id, is_shadow));
            }
        }
        for (counts, steps) in [
            (&mut self.started_steps, result.started_steps),
            (&mut self.started_undos, result.started_undos),
            (&mut self.moved_steps, result.moved_steps),
        ] {
            for step in steps {
                *counts.entry(step).or_default() += 1;
            }
        }
    }

    /// Counts a saga that keeps its version, and returns the text of its group.
    pub(super) fn leave(&mut self, mut left: Left, id: &str, is_shadow: bool) -> &mut String {
        let is_new = self.groups.iter().all(|group| group.left != left);
        if let Left::Refused { step, details, .. } = &mut left
            && is_new
            && self.groups.len() >= GROUPS
        {
            step.clear();
            details.iter_mut().for_each(|details| VARIOUS.clone_into(details));
        }
        let place = self.groups.iter().position(|group| group.left == left).unwrap_or_else(|| {
            self.groups.push(Group { left, sagas: 0, text: String::new(), examples: Vec::new() });
            self.groups.len() - 1
        });
        let group = &mut self.groups[place];
        group.sagas += 1;
        if group.examples.len() < EXAMPLES {
            group.examples.push((id.to_owned(), is_shadow));
        }
        &mut group.text
    }

    /// The results, with the largest group of refusals first. `url` gives the page of a saga.
    pub(super) fn shown(&self, is_dry: bool, to: u32, url: impl Fn(&str, bool) -> String) -> Markup {
        let mut groups: Vec<&Group> = self.groups.iter().collect();
        groups.sort_by_key(|group| std::cmp::Reverse(group.sagas));
        let tense = |would: &'static str, has: &'static str| if is_dry { would } else { has };
        let effects = [
            (&self.started_steps, "", tense(" would start", " has started")),
            (&self.started_undos, "The undo of ", tense(" would start", " has started")),
            (
                &self.moved_steps,
                "The message of ",
                tense(" would move to another queue", " has moved to another queue"),
            ),
        ];
        html! {
            p.counted {
                strong { (count(self.moved, "saga")) } (tense(" would move", " moved")) " to version " (to) "."
                @if !groups.is_empty() { " " strong { (number(self.left())) } (tense(" would not.", " did not.")) }
            }
            @if self.halted > 0 || effects.iter().any(|(steps, ..)| !steps.is_empty()) {
                ul {
                    @for (steps, before, after) in effects {
                        @for (step, sagas) in steps { li { (before) strong { (step) } (after) " in " (count(*sagas, "saga")) "." } }
                    }
                    @if self.halted > 0 {
                        li.late { "Halted after a restore, until you continue or undo them: " (count(self.halted, "saga")) "." }
                    }
                }
            }
            @if self.missed > 0 {
                div.notice.warn {
                    div {
                        strong { "An undo has already gone to the old queue in " (count(self.missed, "saga")) "." }
                        " It is not sent again, so check what that queue's worker has done: "
                        (links(&self.missed_examples, self.missed, &url))
                        ". A dry run with rail lists them all."
                    }
                }
            }
            @if !groups.is_empty() { ul.cards { @for group in groups { li { (group.shown(&url)) } } } }
        }
    }
}

impl Group {
    fn shown(&self, url: &impl Fn(&str, bool) -> String) -> Markup {
        let (word, advice) = match &self.left {
            Left::Refused { cause, details, .. } => (cause.as_str(), details.as_deref().unwrap_or(&self.text)),
            Left::Ended => (
                "ended",
                "A saga that has ended keeps its version. A dry run with rail lists the undos that it has missed.",
            ),
            Left::Gone => ("not found", "The cluster no longer has a saga with this id."),
            Left::Newer => ("newer", "Its version is newer than the target. The console moves no saga back."),
            Left::Unseen => {
                ("not previewed", "The dry run did not cover its version, or it got stuck later. Check again.")
            }
        };
        html! {
            div.cause {
                p.what {
                    (count(self.sagas, "saga")) " " (chip("bad", word))
                    @if let Left::Refused { step, .. } = &self.left { @if !step.is_empty() { " at " strong { (step) } } }
                }
                p.said { (advice) }
                p.text.said { (links(&self.examples, self.sagas, url)) }
            }
        }
    }
}

/// Links to the first few of `all` sagas.
fn links(examples: &[(String, bool)], all: u64, url: &impl Fn(&str, bool) -> String) -> Markup {
    html! {
        @for (place, (id, is_shadow)) in examples.iter().enumerate() {
            @if place > 0 { ", " }
            a href=(url(id, *is_shadow)) { (clip(id, 40)) }
        }
        @if all > examples.len() as u64 { ", …" }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_refusals_are_all_counted_and_still_fit_into_a_form() {
        let mut tally = Tally::default();
        for number in 0..10_000 {
            let left = Left::Refused {
                cause: format!("cause_{}", number % 13),
                step: format!("{:s<200}", number % 64),
                details: None,
            };
            *tally.leave(left, &format!("{number:x<256}"), false) = "t".repeat(TEXT);
        }
        assert_eq!((tally.left(), tally.groups.len()), (10_000, GROUPS + 13));
        assert!(crate::link::packed(&tally).len() < crate::FORM / 2);
    }
}
