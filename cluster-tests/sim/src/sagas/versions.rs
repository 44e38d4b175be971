//! Two versions of each definition: a draft with mistakes, and the mended one to which its sagas are moved.
//!
//! | | The draft | The mended version |
//! |---|---|---|
//! | `reserve`, `pay`, `insure` | have no undo | have one |
//! | `reserve` | is in another queue, where a worker may hold it | |
//! | `ship`, `ask` | are in a queue without workers | |
//! | `screen` | is just above the pivot, or last | is first, so the steps above it get other numbers |
//! | `thank`, `search` | are missing | |

use ticketrail_core::command::SagaDefinition;
use ticketrail_proto::v1;

use super::definitions::{QUEUES, after, saga, step};

/// The queue that has no workers.
pub(super) const TYPO: &str = "curier";
/// The last step of each mended version.
pub(super) const THANK: &str = "thank";
/// The definition whose draft lacks no undo, so that its sagas can move back.
pub(super) const REVERSIBLE: &str = "signal";

/// The steps whose undo a draft lacks.
const FORGOTTEN: [&str; 3] = ["reserve", "pay", "insure"];
/// An optional step that begins at once. Its undo keeps a cancelled saga of a draft from ending at once.
const SCREEN: &str = "screen";

/// The version with mistakes.
pub(super) fn draft(definition: v1::SagaDefinition) -> v1::SagaDefinition {
    let pivot = definition.steps.iter().position(|step| step.pivot).unwrap_or(definition.steps.len());
    let mut draft = with_screen(definition, pivot);
    draft.steps.iter_mut().for_each(spoil);
    draft
}

/// The version without them.
pub(super) fn mended(definition: v1::SagaDefinition) -> v1::SagaDefinition {
    let mut mended = with_screen(definition, 0);
    mended.steps.push(step(THANK, "notify", ""));
    mended.search = vec!["input.total".to_owned(), format!("steps.{SCREEN}.output.id")];
    mended
}

/// A definition that no saga uses. A history leaves out only the queues that a definition names, and the drafts lack some.
pub(super) fn with_all_queues() -> v1::SagaDefinition {
    saga("all-queues", 30, QUEUES.iter().map(|queue| step(&queue.replace('.', "-"), queue, "")).collect())
}

/// A mended version without the undos that its draft lacks. Its timelines follow the same rules as the draft's.
pub(super) fn forgetful(mended: &SagaDefinition) -> SagaDefinition {
    let mut forgetful = mended.clone();
    forgetful.steps.iter_mut().filter(|step| FORGOTTEN.contains(&&*step.name)).for_each(|step| step.undo.clear());
    forgetful
}

/// Whether workers can get this step, such as `reserve[3]`, from one queue and then from another.
pub(super) fn changes_workers(step: &str) -> bool {
    step.split('[').next() == Some("reserve")
}

fn spoil(step: &mut v1::SagaStep) {
    if FORGOTTEN.contains(&&*step.name) {
        step.undo.clear();
    }
    if changes_workers(&step.name) {
        "store".clone_into(&mut step.queue);
    } else if ["ship", "ask"].contains(&&*step.name) {
        TYPO.clone_into(&mut step.queue);
    }
    step.steps.iter_mut().for_each(spoil);
}

/// Inserts [`SCREEN`] at `place`, no lower than the pivot, which waits for it. The other steps keep their order.
fn with_screen(mut definition: v1::SagaDefinition, place: usize) -> v1::SagaDefinition {
    let mut above = None;
    for step in &mut definition.steps {
        let before = step.after.get_or_insert_with(|| v1::SagaAfter { steps: Vec::from_iter(above.clone()) });
        before.steps.extend(step.pivot.then(|| SCREEN.to_owned()));
        above = Some(step.name.clone());
    }
    definition
        .steps
        .insert(place, v1::SagaStep { after: after(&[]), optional: true, ..step(SCREEN, "fraud", "store.undo") });
    definition
}
