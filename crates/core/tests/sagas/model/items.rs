//! "A step for each item." The step of an item is a step like any other, called `reserve[3]`. This says when its turn comes.

use std::collections::BTreeSet;

use bytes::Bytes;
use ticketrail_core::command::{SagaStep, StepResult};
use ticketrail_core::query::SagaPhase;

use super::json::Json;
use super::{Now, Refusal, Saga, Told};

/// "At most 32 items of a step are open, in either direction."
pub(crate) const OPEN_ITEMS: usize = 32;

/// An `each` that has begun.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Items {
    pub(crate) list: Vec<Json>,
    /// So many lists had begun before it.
    pub(crate) nth: usize,
    /// Those that have begun.
    pub(crate) begun: BTreeSet<usize>,
    /// The key of each; empty: they count as one key.
    pub(crate) keys: Vec<Option<Json>>,
    /// Those that have a place.
    pub(crate) open: BTreeSet<usize>,
    pub(crate) is_undoing: bool,
    /// The steps that were open when the `each` was given up. They count as one with it.
    pub(crate) abandoned: usize,
}

impl Items {
    /// "A free place goes to the key that has the fewest."
    fn next(&self, waiting: impl Iterator<Item = usize>) -> Option<usize> {
        waiting.min_by_key(|at| self.open.iter().filter(|open| self.keys.get(**open) == self.keys.get(*at)).count())
    }
}

/// The plain name of a step, and the index of its item.
pub(crate) fn split(name: &str) -> (&str, Option<usize>) {
    match name.strip_suffix(']').and_then(|name| name.split_once('[')) {
        Some((plain, index)) => (plain, index.parse().ok()),
        None => (name, None),
    }
}

impl Saga {
    /// The key of each item. In a story, all steps whose `key` reads the item have the same one.
    pub(super) fn item_keys(&self, each: &str, list: &[Json], now: Now) -> Vec<Option<Json>> {
        let field = self.inner(each).find_map(|step| step.key.strip_prefix("item."));
        let field = field.filter(|_| now.limits_running_work && list.len() > OPEN_ITEMS);
        field.into_iter().flat_map(|field| list.iter().map(|item| item.clone().get(field))).collect()
    }

    pub(crate) fn inner(&self, each: &str) -> impl Iterator<Item = &SagaStep> {
        self.definition.steps.iter().filter(move |step| step.parent == each)
    }

    /// The steps of one item, in their order.
    pub(crate) fn chain(&self, each: &str, index: usize) -> Vec<String> {
        self.inner(each).map(|step| format!("{}[{index}]", step.name)).collect()
    }

    /// The steps of all items that have begun.
    pub(crate) fn item_steps(&self, each: &str) -> Vec<String> {
        let begun = self.items.get(each).into_iter().flat_map(|items| &items.begun);
        begun.flat_map(|index| self.chain(each, *index)).collect()
    }

    /// The outer steps, and then those of all items that have begun.
    pub(crate) fn all_steps(&self) -> Vec<String> {
        let outer = self.steps();
        outer.iter().cloned().chain(outer.iter().flat_map(|each| self.item_steps(each))).collect()
    }

    /// The step of the outer graph that a step is, or belongs to.
    pub(crate) fn outer(&self, name: &str) -> String {
        Some(&self.step(name).parent).filter(|parent| !parent.is_empty()).map_or(name, String::as_str).to_owned()
    }

    /// The item of an inner step, with its index.
    pub(crate) fn item(&self, name: &str) -> Option<(usize, &Json)> {
        let index = split(name).1?;
        Some((index, self.items.get(&self.step(name).parent)?.list.get(index)?))
    }

    /// "The body is the item, byte for byte. The input does not travel."
    pub(crate) fn body(&self, name: &str) -> Bytes {
        self.item(name).map_or(self.input.clone(), |(_, item)| item.text.clone().into())
    }

    pub(crate) fn is_open(&self, name: &str) -> bool {
        self.live.contains_key(name) || self.stuck.contains(name)
    }

    pub(crate) fn has_passed(&self, each: &str, index: usize) -> bool {
        self.chain(each, index).iter().all(|step| self.counts_as_done(step))
    }

    /// Whether a worker still has a step of an item, as far as the saga knows.
    pub(crate) fn has_item_at_work(&self, each: &str) -> bool {
        self.live.iter().any(|(step, live)| !live.undo && self.step(step).parent == each)
    }

    pub(crate) fn has_stuck_item(&self, each: &str) -> bool {
        self.stuck.iter().any(|step| self.step(step).parent == each)
    }

    /// "Once one of these undos is stuck, the `each` holds up no other undo."
    pub(super) fn items_hold_up(&self, each: &str) -> bool {
        self.has_item_at_work(each)
            || (!self.has_stuck_item(each) && self.item_steps(each).iter().any(|step| self.needs_undo(step)))
    }

    fn items_mut(&mut self, each: &str) -> &mut Items {
        self.items.entry(each.to_owned()).or_default()
    }

    /// Moves all items forwards: first those that have a place.
    pub(super) fn do_items(&mut self, now: Now) {
        let in_text: Vec<String> = self.steps().into_iter().filter(|step| self.items.contains_key(step)).collect();
        let mut oldest_first = in_text.clone();
        oldest_first.sort_by_key(|each| self.items[each].nth);
        while self.phase == SagaPhase::Running
            && (in_text.iter().any(|each| self.move_open_item(each, now))
                || oldest_first.iter().any(|each| self.move_list(each, now)))
        {}
    }

    /// Starts a step of an item, or frees its place. Returns whether there was such a move.
    fn move_open_item(&mut self, each: &str, now: Now) -> bool {
        for index in self.items[each].open.clone() {
            let chain = self.chain(each, index);
            match chain.iter().find(|step| !self.counts_as_done(step)) {
                Some(next) if !self.reached.contains(next) && self.start(next, now) => return true,
                // With an undo in doubt, "the item keeps its place until then".
                None if !chain.iter().any(|step| self.is_open(step)) => {
                    return self.items_mut(each).open.remove(&index);
                }
                Some(_) | None => {}
            }
        }
        false
    }

    /// Begins the next item, or ends the `each`. Returns whether there was such a move.
    fn move_list(&mut self, each: &str, now: Now) -> bool {
        let items = &self.items[each];
        let (open, begun, count) = (items.open.clone(), items.begun.len(), items.list.len());
        if open.len() < OPEN_ITEMS
            && let Some(next) = items.next((0..count).filter(|at| !items.begun.contains(at)))
        {
            self.items_mut(each).begun.insert(next);
            return self.items_mut(each).open.insert(next);
        }
        // "The step is done when all items are."
        let is_done = !self.done.contains(each) && begun == count && open.iter().all(|at| self.has_passed(each, *at));
        if is_done {
            self.is_done(each, Bytes::new(), now);
        }
        is_done
    }

    /// Makes one move backwards. Returns whether there was one.
    pub(super) fn undo_items(&mut self, each: &str, now: Now) -> bool {
        let Some(items) = self.items.get(each) else { return false };
        let (open, is_undoing) = (items.open.clone(), items.is_undoing);
        for index in open.iter().copied() {
            let chain = self.chain(each, index);
            // "Each item's done or unknown steps are undone in reverse."
            match chain.iter().rfind(|step| self.holds_up(step)) {
                Some(last) if is_undoing && !self.is_open(last) => self.start_undo(last, now),
                // "A stuck item keeps its place."
                _ if chain.iter().any(|step| self.is_open(step)) => continue,
                _ => drop(self.items_mut(each).open.remove(&index)),
            }
            return true;
        }
        // "The undo of the `each` starts, by the one rule, when no worker holds a forward message of it."
        if !is_undoing {
            let may_start = !self.has_item_at_work(each) && !self.behind(each).iter().any(|step| self.holds_up(step));
            self.items_mut(each).is_undoing = may_start;
            return may_start;
        }
        if open.len() >= OPEN_ITEMS {
            return false;
        }
        let waits = |at: &usize| !open.contains(at) && self.chain(each, *at).iter().any(|step| self.needs_undo(step));
        let items = &self.items[each];
        items
            .next(items.begun.iter().rev().copied().filter(waits))
            .is_some_and(|index| self.items_mut(each).open.insert(index))
    }

    /// "The `each` itself can only be given up, if it is stuck."
    pub(super) fn complete_each(&mut self, each: &str, undo: bool, result: &StepResult) -> Told {
        let is_stuck = match self.phase {
            SagaPhase::Compensating => undo && self.has_stuck_item(each) && self.items[each].is_undoing,
            SagaPhase::Running | SagaPhase::Completed | SagaPhase::Compensated => !undo && self.stuck.contains(each),
        };
        if !is_stuck || matches!(result, StepResult::Done(_)) {
            return Told::Unchanged;
        }
        let steps = self.item_steps(each);
        if steps.iter().any(|step| self.is_leased_now(step)) {
            return Told::Refused(Refusal::Leased);
        }
        for step in steps {
            if self.is_open(&step) {
                self.given_up.insert(step.clone());
                self.items_mut(each).abandoned += 1;
            }
            self.live.remove(&step);
            self.stuck.remove(&step);
        }
        self.stuck.remove(each);
        self.given_up.insert(each.to_owned());
        Told::Completed { duplicate: false }
    }

    /// "Only an open inner step can be completed or retried." This is about one that is not open.
    pub(super) fn repeat_inner(&self, name: &str, undo: bool, result: &StepResult) -> Told {
        let (has_succeeded, has_failed) = match undo {
            true => (self.undone.contains(name), self.given_up.contains(name)),
            false => {
                let failed = [&self.not_done, &self.unknown, &self.withdrawn];
                (self.done.contains(name), failed.iter().any(|steps| steps.contains(name)))
            }
        };
        let is_repeat = match result {
            StepResult::Done(output) => has_succeeded && (undo || self.output(name) == *output),
            StepResult::Failed(_) => has_failed,
        };
        match (is_repeat, has_succeeded || has_failed) {
            (true, _) => Told::Completed { duplicate: true },
            (false, true) => Told::Refused(Refusal::TooLate),
            // Its turn will never come, or the saga only waits to hear that its lease is void.
            (false, false) if self.phase == SagaPhase::Compensating && (!undo || self.is_open(name)) => {
                Told::Refused(Refusal::TooLate)
            }
            (false, false) => Told::Refused(Refusal::NotWaiting),
        }
    }
}
