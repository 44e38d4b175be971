//! What must hold of each step in the end, also of those of items: its state agrees with its order, and with the ledger.

use ticketrail_core::command::SagaStep;
use ticketrail_core::query::{SagaPhase, SagaStepState};

use super::ledger::Page;

/// A step of a saga, or of one of its items.
pub(super) struct Ended<'a> {
    pub definition: &'a SagaStep,
    pub state: SagaStepState,
    /// The phase of its saga.
    pub phase: SagaPhase,
    /// Whether it is the pivot, or comes after it.
    pub is_late: bool,
    /// Whether its undo never succeeds.
    pub is_lost: bool,
    /// Whether it must run once it is reached. `None`: that is not known.
    pub is_wanted: Option<bool>,
    pub page: &'a Page,
}

impl Ended<'_> {
    /// The first rule that it breaks.
    pub(super) fn breach(&self) -> Option<&'static str> {
        use SagaStepState::{Cancelled, Done, Failed, Pending, Skipped, Stuck, Undone, Unknown};
        let Self { definition, state, page, .. } = *self;
        let (has_worker, has_undo) = (!definition.queue.is_empty(), !definition.undo.is_empty());
        let is_completed = self.phase == SagaPhase::Completed;
        let is_undone = matches!(self.phase, SagaPhase::Compensated | SagaPhase::Compensating);
        let is_required = has_worker && !definition.optional && state != Skipped;
        let rules = [
            (state == Skipped && self.is_wanted == Some(true), "is skipped, but its condition holds"),
            (
                !matches!(state, Skipped | Pending) && self.is_wanted == Some(false),
                "ran, but its condition does not hold",
            ),
            (matches!(state, Skipped | Pending | Cancelled) && (page.received || page.barred), "came to a worker"),
            (is_completed && is_required && !page.in_force, "has no effect, but the saga is completed"),
            (is_completed && page.times > 1, "took effect twice"),
            (is_completed && state == Done && page.barred, "was undone, but the saga is completed"),
            (is_completed && has_undo && state != Done && page.in_force, "is not done, and was not undone"),
            (is_undone && self.is_late && page.times > 0, "took effect, but the saga is undone"),
            (is_undone && has_undo && page.in_force && !self.is_lost, "is still in force, but the saga is undone"),
            (has_undo && state == Unknown, "is in doubt, and was not undone"),
            (state == Failed && page.times > 0, "took effect, but its saga takes it for not done"),
            (page.vouched && state != Failed, "had no effect, as its worker vouched, but its saga does not know"),
            (has_worker && state == Done && page.times == 0, "is done, but no worker did it"),
            (page.acked && !matches!(state, Done | Undone | Stuck), "was acked, but its saga does not know"),
            (has_worker && state == Undone && !page.barred, "is undone, but no worker undid it"),
            (page.barred && !matches!(state, Undone | Stuck), "had an undo, but its saga does not know"),
        ];
        rules.into_iter().find_map(|(is_broken, rule)| is_broken.then_some(rule))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::sagas::ledger::Ledger;

    /// Of an optional step with an undo, whose worker did these things.
    fn breach(phase: SagaPhase, state: SagaStepState, is_wanted: bool, deeds: &str) -> Option<&'static str> {
        let (ledger, of) = (Ledger::default(), ("o-1".to_owned(), "own".to_owned()));
        for deed in deeds.split_whitespace() {
            if deed == "undo" {
                ledger.begin_undo(&of, Duration::ZERO);
                ledger.undo(&of);
                continue;
            }
            ledger.begin(&of, Duration::ZERO);
            if deed == "do" {
                ledger.take_effect(&of);
            } else {
                ledger.decline(&of);
                ledger.vouched(&of);
            }
        }
        let definition = &SagaStep { queue: "own".into(), undo: "undo".into(), optional: true, ..SagaStep::default() };
        let page = &ledger.page(&of);
        Ended { definition, state, phase, is_late: false, is_lost: false, is_wanted: Some(is_wanted), page }.breach()
    }

    #[test]
    fn each_breach_is_named_and_what_is_right_passes() {
        use SagaPhase::{Compensated, Completed};
        use SagaStepState::{Cancelled, Done, Failed, Skipped, Undone, Unknown};
        let cases = [
            (Completed, Done, true, "do", ""),
            (Completed, Undone, true, "do undo", ""),
            (Completed, Failed, true, "vouch", ""),
            (Compensated, Skipped, false, "", ""),
            (Completed, Skipped, true, "", "its condition holds"),
            (Completed, Done, false, "do", "its condition does not hold"),
            (Compensated, Skipped, false, "undo", "came to a worker"),
            (Compensated, Cancelled, true, "do", "came to a worker"),
            (Completed, Unknown, true, "do", "was not undone"),
            (Completed, Done, true, "do undo", "was undone"),
            (Compensated, Done, true, "do", "still in force"),
            (Completed, Undone, true, "vouch undo", "vouched"),
        ];
        for (phase, state, is_wanted, deeds, part) in cases {
            let found = breach(phase, state, is_wanted, deeds).unwrap_or_default();
            assert!(
                found.contains(part) && found.is_empty() == part.is_empty(),
                "{phase:?} {state:?} {deeds}: {found}"
            );
        }
    }
}
