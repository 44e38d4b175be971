//! Which workers have had the attempts at a step. Only these can vouch for them, and only the undo of that time is sure to know them.
//!
//! A step has entries once a migration has changed its queue or its undo after an attempt. From then on, its leases add theirs.

use std::collections::BTreeSet;

use super::Versions;
use super::progress::Progress;
use super::renumber::Numbers;
use crate::saga::at::At;
use crate::saga::definition::SagaStep;
use crate::saga::instance::Instance;
use crate::saga::items::{has_bit, set_bit};
use crate::saga::steps::Steps;

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Workers {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<Worker>,
}

/// The queue and the undo that a step had at an attempt.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Worker {
    #[prost(uint32, tag = "1")]
    step: u32,
    #[prost(string, tag = "2")]
    pub queue: String,
    #[prost(string, tag = "3")]
    pub undo: String,
    /// A bit for each item. An outer step has the first.
    #[prost(bytes = "vec", tag = "4")]
    items: Vec<u8>,
}

impl Workers {
    pub(super) fn of(&self, at: At) -> impl Iterator<Item = &Worker> {
        self.entries.iter().filter(move |worker| worker.step == at.step && has_bit(&worker.items, at.bit()))
    }

    pub(super) fn has(&self, at: At) -> bool {
        self.of(at).next().is_some()
    }

    /// The steps that have entries.
    pub(super) fn steps(&self) -> Steps {
        self.entries.iter().map(|worker| worker.step).collect()
    }

    /// Notes an attempt at a step as it is defined now.
    pub(super) fn note(&mut self, at: At, step: &SagaStep) {
        self.insert(at, &step.queue, &step.undo);
    }

    fn insert(&mut self, at: At, queue: &str, undo: &str) {
        let is_same = |worker: &Worker| worker.step == at.step && worker.queue == queue && worker.undo == undo;
        if !self.entries.iter().any(is_same) {
            self.entries.push(Worker {
                step: at.step,
                queue: queue.to_owned(),
                undo: undo.to_owned(),
                items: Vec::new(),
            });
        }
        self.entries
            .iter_mut()
            .filter(|worker| is_same(worker))
            .for_each(|worker| set_bit(&mut worker.items, at.bit()));
    }

    /// What a saga must know once it has moved. It forgets the attempts that have had no effect. If the inbox `is_shared`, those in a
    /// queue that the target replaces count as the new queue's, and the new undo knows those without an answer if the old one did.
    pub(super) fn after_move(saga: &Instance, versions: &Versions, progress: &Progress, is_shared: bool) -> Self {
        let none = Self::default();
        let known = saga.record.workers().unwrap_or(&none);
        let changed = versions.changed(|old, new| old.queue != new.queue || old.undo != new.undo);
        let (mut kept, unanswered) =
            (Self::default(), BTreeSet::from_iter(progress.unanswered.iter().filter(|_| is_shared)));
        for at in progress.attempts(known.steps() | changed, &saga.graph) {
            let Some((old, (_, new))) = saga.definition.step(at.step).zip(versions.in_target(at.step)) else {
                continue;
            };
            let first = (!known.has(at)).then_some((&old.queue, &old.undo));
            for (queue, undo) in known.of(at).map(|worker| (&worker.queue, &worker.undo)).chain(first) {
                let queue = if is_shared && *queue == old.queue { &new.queue } else { queue };
                // The new undo of a done step runs with or without a record, so nothing is gained by trusting that.
                let is_renamed = unanswered.contains(&at) && *undo == old.undo && !undo.is_empty();
                kept.insert(at, queue, if is_renamed { &new.undo } else { undo });
            }
        }
        kept
    }

    /// The same in another version.
    pub(super) fn renumbered(self, numbers: &Numbers) -> Self {
        let renumbered = |worker: Worker| Some(Worker { step: numbers.step(worker.step)?, ..worker });
        Self { entries: self.entries.into_iter().filter_map(renumbered).collect() }
    }
}

impl At {
    /// Its bit in a set of the items of its step. An outer step has the first.
    pub(super) fn bit(self) -> u32 {
        self.item.map_or(0, |item| item.index)
    }
}
