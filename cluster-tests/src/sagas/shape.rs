//! The sagas of the load: their steps, the order of these, and which of them can be undone.

use std::time::Duration;

use ticketrail_client::saga::{Definition, Step};

/// Longer than any test. So a saga is undone because a partner refuses or a client cancels it, never because its time is over.
pub(super) const DEADLINE: Duration = Duration::from_secs(24 * 3_600);
/// The backoff of a step: a partner that is busy is asked again soon.
pub(super) const BACKOFF: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];
/// The status of a saga whose steps are all done.
pub(super) const DONE: &str = "DONE";
/// The status of a saga that was undone.
pub(super) const UNDONE: &str = "UNDONE";

/// A saga of one definition.
#[derive(Debug)]
pub(super) struct Shape {
    /// The name of the definition.
    pub(super) name: &'static str,
    pub(super) stages: &'static [Stage],
    /// The steps that partners refuse, one in each of some sagas. They come before the pivot, and each undo is reached by one of
    /// them.
    pub(super) refused: [&'static str; 2],
}

/// A step of a shape.
#[derive(Debug)]
pub(super) struct Stage {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    /// The steps right before it.
    pub(super) after: &'static [&'static str],
}

/// What a step is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A worker does it, and another one can undo it.
    Undoable,
    /// A worker does it, and nothing undoes it.
    Lasting,
    /// As `Lasting`, and the point of no return.
    Pivot,
    /// The point of no return, without a worker.
    Confirm,
}

const fn stage(name: &'static str, kind: Kind, after: &'static [&'static str]) -> Stage {
    Stage { name, kind, after }
}

/// With a pivot, without one, and with steps beside each other.
pub(super) static SHAPES: [Shape; 3] = [
    Shape {
        name: "order",
        stages: &[
            stage("reserve", Kind::Undoable, &[]),
            stage("pay", Kind::Undoable, &["reserve"]),
            stage("courier", Kind::Undoable, &["pay"]),
            stage("accept", Kind::Lasting, &["courier"]),
            stage("confirm", Kind::Confirm, &["accept"]),
            stage("notify", Kind::Lasting, &["confirm"]),
        ],
        refused: ["courier", "accept"],
    },
    Shape {
        name: "trip",
        stages: &[
            stage("flight", Kind::Undoable, &[]),
            stage("hotel", Kind::Undoable, &["flight"]),
            stage("car", Kind::Lasting, &["hotel"]),
        ],
        refused: ["car", "hotel"],
    },
    Shape {
        name: "parcel",
        stages: &[
            stage("pick", Kind::Undoable, &[]),
            stage("pack", Kind::Undoable, &["pick"]),
            stage("label", Kind::Undoable, &["pick"]),
            stage("hand-over", Kind::Pivot, &["pack", "label"]),
            stage("tell", Kind::Lasting, &["hand-over"]),
        ],
        refused: ["label", "pack"],
    },
];

impl Shape {
    /// The shape of the nth saga.
    pub(super) fn of(number: u64) -> &'static Shape {
        // The remainder is below the number of shapes.
        &SHAPES[usize::try_from(number % SHAPES.len() as u64).unwrap_or(0)]
    }

    pub(super) fn definition(&self) -> Definition {
        let empty = Definition::new(self.name).deadline(DEADLINE).cancelled(UNDONE);
        let last = self.stages.last().map_or("", |stage| stage.name);
        self.stages.iter().fold(empty, |definition, stage| {
            let step = stage.step(self);
            definition.step(if stage.name == last { step.status(DONE) } else { step })
        })
    }

    /// The queue of a step.
    pub(super) fn queue(&self, stage: &Stage) -> String {
        format!("{}.{}", self.name, stage.name)
    }

    /// The queue of the undo of a step.
    pub(super) fn undo_queue(&self, stage: &Stage) -> String {
        format!("{}.{}.undo", self.name, stage.name)
    }

    pub(super) fn stage(&self, name: &str) -> Option<&Stage> {
        self.stages.iter().find(|stage| stage.name == name)
    }

    /// Whether a step comes after the pivot, or is it.
    pub(super) fn is_final(&self, stage: &Stage) -> bool {
        match stage.kind {
            Kind::Pivot | Kind::Confirm => true,
            Kind::Undoable | Kind::Lasting => {
                stage.after.iter().filter_map(|name| self.stage(name)).any(|before| self.is_final(before))
            }
        }
    }
}

impl Stage {
    fn step(&self, shape: &Shape) -> Step {
        let step = match self.kind {
            Kind::Undoable => Step::queue(self.name, shape.queue(self)).undo(shape.undo_queue(self)),
            Kind::Lasting => Step::queue(self.name, shape.queue(self)),
            Kind::Pivot => Step::queue(self.name, shape.queue(self)).pivot(),
            Kind::Confirm => return Step::instant(self.name).pivot().after(self.after),
        };
        // Faults cost attempts. They must not end a step.
        step.after(self.after).max_attempts(0).backoff(BACKOFF[0], BACKOFF[1])
    }

    /// Whether a worker does it.
    pub(super) fn has_worker(&self) -> bool {
        self.kind != Kind::Confirm
    }
}
