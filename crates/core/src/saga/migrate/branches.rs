//! A migration may change a saga's [past](super::past) or its [future](super::future), but not both.
//!
//! A step that is decided is not asked again. If the target agrees with all such steps, the saga does what the target would have done. If
//! it changes none of the others, the saga does what its own version would have. Otherwise it could take both arms of an if/else, or
//! neither. Only an operator can tell whether two steps are such arms.

use super::foresight::{Reader, check_input};
use super::future::{Difference, FutureChange};
use super::past::{Decision, Disagreement, PastChange, Stage};
use super::progress::Progress;
use super::result::MigrationCause::{BranchChanged, Restored};
use super::result::Stop;
use super::{Versions, undos};
use crate::fault::Fault;
use crate::query::SagaPhase;
use crate::saga::at::At;
use crate::saga::definition::SagaStep;
use crate::saga::instance::Instance;
use crate::saga::steps::Steps;
use crate::state::Txn;

/// What the conditions of a saga mean for its migration. All numbers are those of the version that it leaves.
#[derive(Default)]
pub(super) struct Branches {
    /// The steps that are stuck on their condition or path.
    pub unreadable: Vec<At>,
    /// The steps that are being carried out.
    pub under_way: Vec<At>,
    /// The decided steps with which the target disagrees.
    pub changed_past: Steps,
    /// The refusal for a target that changes both the past and the future, which an operator can overrule.
    pub conflict: Option<Stop>,
}

impl Branches {
    pub(super) fn of(
        txn: &mut Txn<'_>,
        saga: &mut Instance,
        versions: &Versions,
        progress: &Progress,
    ) -> Result<Self, Stop> {
        check_input(txn, saga, &versions.target)?;
        if saga.phase()? != SagaPhase::Running {
            return Ok(Self::default());
        }
        let mut reader = Reader { txn, saga, versions };
        let unreadable = reader.stuck_on_expressions()?;
        let decisions = reader.decisions(progress, &unreadable)?;
        let outer = decisions.iter().filter(|step| step.at.item.is_none()).map(|step| step.at.step).collect();
        reader.check_outputs(outer, |at| decisions.iter().any(|known| known.at == at))?;
        let (past, future) = (reader.past_changes(&decisions)?, reader.future_changes(&decisions)?);
        if progress.is_restored && !reader.saga.can_still_prove() {
            check_restored(reader.saga, versions, progress, &future)?;
        }
        reader.check_deadline(progress.begun)?;
        let lasting = past.iter().filter(|change| change.how != Disagreement::Undecided);
        Ok(Self {
            unreadable,
            under_way: decisions.iter().filter(|step| step.stage == Stage::UnderWay).map(|step| step.at).collect(),
            changed_past: lasting.map(|change| change.at.step).collect(),
            conflict: reader.conflict(&past, &future, &decisions)?,
        })
    }
}

impl Reader<'_, '_> {
    /// The refusal that names the first pair of changes.
    fn conflict(
        &mut self,
        past: &[PastChange],
        future: &[FutureChange],
        decisions: &[Decision],
    ) -> Result<Option<Stop>, Fault> {
        for PastChange { at, how } in past {
            for change in future {
                if at.item.map_or(Ok(true), |item| self.affects(change, item, decisions))? {
                    return Ok(Some(refusal(&self.saga.step(at.step)?.name, *how, change)));
                }
            }
        }
        Ok(None)
    }
}

fn refusal(name: &str, how: Disagreement, FutureChange { name: other, how: difference, .. }: &FutureChange) -> Stop {
    let past = match how {
        Disagreement::Condition { was_wanted: true } => "has begun, but the target may not want it",
        Disagreement::Condition { was_wanted: false } => "was not carried out, but the target may want it",
        Disagreement::Work => "is done, but has another queue, topic or list in the target",
        Disagreement::Undecided => "has ended before its condition could be evaluated",
        Disagreement::Earlier => "had begun when an earlier migration changed it",
    };
    let verb = if *difference == Difference::Added { "adds" } else { "changes" };
    let text = format!(
        "step {name} {past}, and the target also {verb} step {other}; the saga could take both branches or neither, so let it end in \
         its version, or allow branch changes if the two are unrelated"
    );
    BranchChanged.at(name, text)
}

/// Looks at a saga that an earlier cluster may have run further, and that can no longer halt.
fn check_restored(
    saga: &Instance,
    versions: &Versions,
    progress: &Progress,
    future: &[FutureChange],
) -> Result<(), Stop> {
    let first = |steps: Steps| steps.iter().find_map(|step| saga.definition.step(step)).map(|step| &step.name);
    if let Some(name) = first(undos::changed_checks(saga, versions, progress)).filter(|_| saga.record.proof.is_some()) {
        let text = format!(
            "the saga has reached its pivot since the restore, but the target's undo of step {name} may have run before; ask that \
             undo's worker before the saga goes on in its version"
        );
        return Err(Restored.at(name, text));
    }
    // The worker of another queue would do the work again. After the pivot, an operator may allow that.
    let is_early = |step| !saga.graph.is_after_pivot(step);
    let moves =
        |old: &SagaStep, new: &SagaStep| old.queue != new.queue || (!old.undo.is_empty() && old.undo != new.undo);
    // An added step replaces nothing that may have run.
    let decided = future.iter().find(|change| change.how == Difference::Switched);
    let (name, change) = match (first(versions.changed(moves) & progress.unsettled(saga).filter(is_early)), decided) {
        (Some(name), _) => (name, "sends it to another queue"),
        (None, Some(switched)) => (&switched.name, "may decide it otherwise"),
        (None, None) => return Ok(()),
    };
    let text = format!(
        "the saga may have gone past step {name} before the restore, and the target {change}; if the lost cluster had moved the \
         saga, ask the target's workers and complete by hand what they have done; then let it end in its version"
    );
    Err(Restored.at(name, text))
}
