//! How far a step has come, and so whether an edit of it changes a saga's past or its future.

use super::Versions;
use crate::saga::definition::SagaStep;
use crate::saga::graph::Graph;
use crate::saga::steps::Steps;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Its condition has yet to be evaluated.
    Pending,
    UnderWay,
    /// It has ended before its turn, so it is never skipped.
    Early,
    Succeeded,
    /// It has ended in any other way.
    Failed,
    Skipped,
}

/// The part of a saga's life that something belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Time {
    Past,
    Future,
    /// It makes no difference to this saga.
    Never,
}

impl Versions {
    /// Whether the versions of a step differ at this time, apart from their conditions. `undo_time` is when its undo matters.
    ///
    /// The step is taken apart without `..`, so a new field does not compile until it has its time.
    pub(super) fn differ(&self, step: u32, stage: Stage, undo_time: Time, time: Time) -> bool {
        use Time::{Future, Never, Past};
        let Some((old, (number, new))) = self.source.definition.step(step).zip(self.in_target(step)) else {
            return false;
        };
        let SagaStep {
            queue,
            each,
            signal,
            done_on,
            fail_on,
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
            // It only decides when a message has its turn.
            key: _,
        } = old;
        // A step that is under way keeps the end of its window, but can gain one.
        let window = if *window_ms == 0 { Future } else { Past };
        // Its work, its event, its pause, its window, its retries, whether it is optional, and its place.
        let times = match stage {
            Stage::Pending => [Future; 7],
            Stage::UnderWay => [Future, Future, Past, window, Future, Future, Past],
            Stage::Early => [Past, Future, Past, Never, Never, Future, Future],
            Stage::Succeeded => [Past, Past, Past, Never, Never, Never, Past],
            Stage::Failed => [Past, Past, Past, Past, Past, Never, Past],
            Stage::Skipped => [Never; 7],
        };
        let edits = [
            (queue, each, signal, done_on, fail_on) != (&new.queue, &new.each, &new.signal, &new.done_on, &new.fail_on),
            *publish != new.publish || (!publish.is_empty() && *status != new.status),
            (wait_ms, wait_until) != (&new.wait_ms, &new.wait_until),
            *window_ms != new.window_ms,
            *retry != new.retry,
            *optional != new.optional,
            self.changes_place(step, number),
        ];
        edits.into_iter().zip(times).chain([(*undo != new.undo, undo_time)]).any(|(differs, at)| differs && at == time)
    }

    /// Whether the target puts a step after other steps that both have, or on another side of the pivot. `number` is its number there.
    fn changes_place(&self, step: u32, number: u32) -> bool {
        // An inner step has a place only within its list.
        let place = |graph: &Graph, step| match graph.each_of(step).and_then(|each| graph.chain(each)) {
            Some(chain) => (chain.before(step), (false, false)),
            None => (graph.before(step), (graph.pivot.has(step), graph.is_after_pivot(step))),
        };
        let ((before, side), (new_before, new_side)) =
            (place(&self.source.graph, step), place(&self.target.graph, number));
        let shared = self.numbers.steps(Steps::first(self.source.definition.steps.len()));
        (self.numbers.steps(before), side) != (new_before & shared, new_side)
    }
}
