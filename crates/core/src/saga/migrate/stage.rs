//! How far a step has come, and so whether an edit of it changes a saga's past or its future.

use crate::saga::definition::SagaStep;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// Its condition has yet to be evaluated.
    Pending,
    UnderWay,
    /// It has ended before its turn, so it is never skipped.
    Early,
    Done,
}

impl Stage {
    /// Whether the versions of a step differ in something that it has done by now.
    pub(super) fn past_differs(self, old: &SagaStep, new: &SagaStep) -> bool {
        edits(old, new).any(|fixed_at| fixed_at <= self)
    }

    /// Whether they differ in something that it has yet to do.
    pub(super) fn future_differs(self, old: &SagaStep, new: &SagaStep) -> bool {
        edits(old, new).any(|fixed_at| fixed_at > self) || (self < Self::Done && old.optional != new.optional)
    }
}

/// For each field that differs, the stage from which it is too late to change it. The step is taken apart without `..`, so a new field
/// does not compile until it has its place here.
fn edits(old: &SagaStep, new: &SagaStep) -> impl Iterator<Item = Stage> {
    let SagaStep {
        wait_ms,
        wait_until,
        window_ms,
        queue,
        each,
        signal,
        done_on,
        fail_on,
        publish,
        // These match the versions.
        name: _,
        parent: _,
        // These are compared by their results.
        when: _,
        after: _,
        pivot: _,
        // It counts only until the step is done.
        optional: _,
        // See `undos::of_other_work`.
        undo: _,
        // These change neither what is done, nor what the saga waits for.
        status: _,
        retry: _,
        key: _,
    } = old;
    // The window of a signal can serve as a pause. That of a worker only limits its time.
    let waits_otherwise =
        (wait_ms, wait_until) != (&new.wait_ms, &new.wait_until) || (*signal && *window_ms != new.window_ms);
    let works_otherwise =
        (queue, each, signal, done_on, fail_on) != (&new.queue, &new.each, &new.signal, &new.done_on, &new.fail_on);
    [(waits_otherwise, Stage::UnderWay), (works_otherwise, Stage::Early), (*publish != new.publish, Stage::Done)]
        .into_iter()
        .filter_map(|(differs, fixed_at)| differs.then_some(fixed_at))
}
