//! How far a step has come, and so whether an edit of it changes a saga's past or its future.

use std::ops::BitOr;

use super::foresight::Reader;
use super::{Versions, check};
use crate::saga::definition::{SagaDefinition, SagaStep};
use crate::saga::graph::Graph;
use crate::saga::steps::Steps;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Its condition has yet to be evaluated.
    Pending,
    UnderWay {
        was_attempted: bool,
    },
    /// It has failed, and waits for an operator.
    Stuck,
    /// It has ended before its turn, so it is never skipped.
    Early {
        has_failed: bool,
    },
    Ended,
    Skipped,
}

/// A set of the parts of a saga's life.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Times(u8);

pub(super) const NEVER: Times = Times(0);
pub(super) const PAST: Times = Times(1);
/// Of an edit that applies to the rest of a step that is under way. The step then goes as in one version or the other.
pub(super) const PRESENT: Times = Times(2);
pub(super) const FUTURE: Times = Times(4);

impl Times {
    pub(super) fn has(self, time: Self) -> bool {
        self.0 & time.0 != 0
    }

    fn only_if(self, holds: bool) -> Self {
        if holds { self } else { NEVER }
    }
}

impl BitOr for Times {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl Reader<'_, '_> {
    /// When the versions of a step differ, apart from their conditions. `undo_time` is when its undo matters.
    ///
    /// The step is taken apart without `..`, so a new field does not compile until it has its time.
    pub(super) fn edit_times(&self, step: u32, stage: Stage, undo_time: Times) -> Times {
        let Versions { source, target, .. } = self.versions;
        let steps = source.definition.step(step).zip(self.versions.in_target(step));
        // A signal that comes early is not skipped.
        let Some((old, (number, new))) = steps.filter(|(old, _)| stage != Stage::Skipped || old.signal) else {
            return NEVER;
        };
        let SagaStep {
            queue,
            each,
            signal,
            done_on,
            fail_on,
            key,
            publish,
            status,
            wait_ms,
            wait_until,
            window_ms,
            retry,
            optional,
            undo,
            // These match the versions.
            name: _,
            parent: _,
            // These are compared by their results.
            when: _,
            after: _,
            pivot: _,
        } = old;
        let work = (queue, each, signal, done_on, fail_on, key)
            != (&new.queue, &new.each, &new.signal, &new.done_on, &new.fail_on, &new.key);
        let is_inherited = inherits_status(&source.definition) || inherits_status(&target.definition);
        let inherited =
            is_inherited && (*status != new.status || (!status.is_empty() && self.versions.changes_line(step, number)));
        let event = *publish != new.publish || inherited || (*status != new.status && !publish.is_empty());
        let pause = (wait_ms, wait_until) != (&new.wait_ms, &new.wait_until);
        let (window, retries) = (*window_ms != new.window_ms, *retry != new.retry);
        let (optionality, place) = (*optional != new.optional, self.versions.changes_place(step, number));

        let (past, present, future) = match stage {
            Stage::Pending => (false, false, work || event || pause || window || retries || optionality || place),
            // The place of an open step also decides which outputs its message carries.
            Stage::UnderWay { was_attempted } => {
                // It keeps a clock that is running, until a retry starts the target's. From the pivot on, it always has one.
                let has_clock = *window_ms > 0 || self.saga.has_begun_pivot();
                let keeps_clock = pause || (window && has_clock);
                let of_failures = retries || optionality;
                // From the pivot on, it may also have been stuck and retried.
                let may_have_failed = was_attempted || self.saga.has_begun_pivot();
                let present = pause || window || (of_failures && may_have_failed);
                (
                    place || (keeps_clock && of_failures) || (was_attempted && *key != new.key),
                    present,
                    work || event || place || (of_failures && !may_have_failed),
                )
            }
            Stage::Stuck => {
                // A retry follows the target. But if the step becomes optional, its failure stands, in whichever version it has failed.
                let is_mended = work || window || retries;
                let stands = optionality && (is_mended || self.saga.record.migration.is_some());
                (pause || place || stands, false, is_mended || event || optionality || place)
            }
            // One that has failed may get stuck at its turn, and be retried.
            Stage::Early { has_failed } => {
                let is_retried_otherwise = has_failed && (work || window || retries);
                (work || pause || is_retried_otherwise, false, event || optionality || place || is_retried_otherwise)
            }
            Stage::Ended | Stage::Skipped => {
                // Later events may inherit its status, and its undo follows its place and its key.
                let has_undo = !undo.is_empty() || source.graph.undoable.has(step);
                let lasts = inherited || ((place || *key != new.key) && undo_time == FUTURE && has_undo);
                (work || event || pause || window || retries || optionality || place, false, lasts)
            }
        };
        PAST.only_if(past) | PRESENT.only_if(present) | FUTURE.only_if(future) | undo_time.only_if(*undo != new.undo)
    }
}

/// Whether any event has no status of its own, and so carries the saga's.
fn inherits_status(definition: &SagaDefinition) -> bool {
    let events = definition.steps.iter().map(|step| (&step.publish, &step.status));
    let mut events = events.chain(definition.cancelled.iter().map(|end| (&end.publish, &end.status)));
    events.any(|(topic, status)| !topic.is_empty() && status.is_empty())
}

impl Versions {
    /// Whether the target writes a step below other steps that both have. A saga has the status of the last done step in its text.
    pub(super) fn changes_line(&self, step: u32, number: u32) -> bool {
        let all = Steps::first(self.source.definition.steps.len());
        self.numbers.steps(all.filter(|other| other < step)) != self.numbers.steps(all).filter(|other| other < number)
    }

    /// Whether the target puts a step after other steps that both have, or on another side of the pivot. `number` is its number there.
    pub(super) fn changes_place(&self, step: u32, number: u32) -> bool {
        let ((before, side), (new_before, new_side)) =
            (place(&self.source.graph, step), place(&self.target.graph, number));
        let shared = self.numbers.steps(Steps::first(self.source.definition.steps.len()));
        (self.numbers.steps(before), side) != (new_before & shared, new_side)
    }

    /// Whether a step follows another only in the source.
    pub(super) fn waits_for_less(&self, step: u32) -> bool {
        self.numbers.step(step).is_some_and(|number| {
            let (before, new_before) = (place(&self.source.graph, step).0, place(&self.target.graph, number).0);
            before.iter().any(|other| self.numbers.step(other).is_none_or(|other| !new_before.has(other)))
        })
    }
}

/// The steps that a step follows, and its side of the pivot. An inner step has a place only within its list.
fn place(graph: &Graph, step: u32) -> (Steps, (bool, bool)) {
    match graph.each_of(step).and_then(|each| graph.chain(each)) {
        Some(chain) => (chain.before(step), (false, false)),
        None => (graph.before(step), check::side(graph, step)),
    }
}
