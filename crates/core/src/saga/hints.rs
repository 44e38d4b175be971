//! What a change of a saga tells the node: that callers who wait for it should look, and how long it took. None of it is state.

use crate::effect::{Effect, SagaSpan, SagaSpanKind};
use crate::fault::Fault;
use crate::query::{SagaEventKind, SagaPhase};
use crate::refs::SagaName;
use crate::saga::at::At;
use crate::saga::instance::{Instance, SagaRecord};
use crate::saga::marks::Marks;
use crate::saga::steps::Steps;
use crate::state::Txn;

/// All that the phase and the status of a saga follow from. Most changes of a saga with many items leave it as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Standing {
    version: u32,
    phase: i32,
    marks: Marks,
    stuck: Steps,
    has_stuck_undo: bool,
}

impl Standing {
    /// That of this record.
    pub(crate) fn of(record: &SagaRecord) -> Self {
        let mut stuck = record.open.iter().filter(|open| open.stuck);
        Self {
            version: record.version,
            phase: record.phase,
            marks: record.marks(),
            stuck: stuck.clone().fold(Steps::NONE, |all, open| all | Steps::of(open.step)),
            has_stuck_undo: stuck.any(|open| open.undo),
        }
    }
}

impl Instance {
    /// Wakes those who wait for the saga, unless it stands as it did `before`. Nobody waits for a new one.
    pub(crate) fn hint_change(&self, txn: &mut Txn<'_>, before: Option<Standing>) {
        if before.is_some_and(|before| before != Standing::of(&self.record)) {
            txn.effects.push(Effect::SagaChanged(self.record.key.fingerprint()));
        }
    }

    /// Tells how long a step took that is done now. Call it before the step is closed. Inner steps, and steps that never had to
    /// wait, are not timed.
    pub(crate) fn hint_step(&self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        if at.item.is_some() {
            return Ok(());
        }
        // A list is never open itself, and a step that was stuck has been opened anew. So the timeline is asked first.
        let started = i32::from(SagaEventKind::StepStarted);
        let event = self.record.events.iter().rfind(|event| event.kind == started && event.at() == Some(at));
        if let Some(since_ms) =
            event.map(|event| event.at_ms).or_else(|| self.record.open(at).map(|open| open.since_ms))
        {
            self.hint_span(txn, SagaSpanKind::Step(self.step(at.step)?.name.clone()), since_ms);
        }
        Ok(())
    }

    /// Tells how long the saga took to pass its pivot. A pivot that is told done after a cancel passes nothing.
    pub(crate) fn hint_pivot(&self, txn: &mut Txn<'_>) {
        if self.record.phase == i32::from(SagaPhase::Running) {
            self.hint_span(txn, SagaSpanKind::Pivot, self.record.started_ms);
        }
    }

    /// Tells how long the saga took to end in this phase, unless it was cancelled before it could start.
    pub(crate) fn hint_end(&self, txn: &mut Txn<'_>, phase: SagaPhase) {
        if self.record.input != 0 {
            let kind = if phase == SagaPhase::Completed { SagaSpanKind::Completed } else { SagaSpanKind::Compensated };
            self.hint_span(txn, kind, self.record.started_ms);
        }
    }

    /// A shadow does no work, so its times would only blur those of the others.
    fn hint_span(&self, txn: &mut Txn<'_>, kind: SagaSpanKind, since_ms: u64) {
        let key = &self.record.key;
        if !key.shadow {
            let saga = SagaName { namespace: key.namespace.clone(), name: key.definition.clone() };
            let took_ms = txn.header.cluster_ms.saturating_sub(since_ms);
            txn.effects.push(Effect::SagaTook(Box::new(SagaSpan { saga, kind }), took_ms));
        }
    }
}
