//! Which steps an input would run.

use ticketrail_core::condition::TimeSyntax;
use ticketrail_core::query::{SagaStepPreview, SagaStepRuns};
use ticketrail_core::{Timestamp, limits};
use ticketrail_proto::v1;

use super::definition::definition;
use crate::convert::field::at_most;
use crate::status::Refusal;

/// The steps of a saga that would start at `now`, in a cluster that uses this format of entries.
pub(crate) fn steps(
    wire: v1::PreviewSagaRequest,
    now: Timestamp,
    format: u32,
) -> Result<Vec<v1::SagaStepPreview>, Refusal> {
    at_most("input", "bytes", wire.input.len(), limits::BODY_BYTES)?;
    let steps = definition(wire.definition)?.preview(wire.input, now, TimeSyntax::of_format(format));
    let steps = steps.map_err(|why| Refusal::from(&why))?;
    let step = |SagaStepPreview { name, runs, items }| {
        let runs = match runs {
            SagaStepRuns::Yes => Some(true),
            SagaStepRuns::No => Some(false),
            SagaStepRuns::Depends => None,
        };
        v1::SagaStepPreview { name, runs, items }
    };
    Ok(steps.into_iter().map(step).collect())
}
