//! Carries out what the [rule](crate::saga::rule) says: starts steps and undos, and ends the saga.

use crate::condition::Undecided;
use crate::fault::Fault;
use crate::feature::Feature;
use crate::query::{SagaEventKind, SagaPhase};
use crate::saga::at::At;
use crate::saga::definition::StepKind;
use crate::saga::events::{binding, draining};
use crate::saga::instance::{Instance, OpenStep};
use crate::saga::message::Work;
use crate::saga::rule::{self, Next};
use crate::saga::steps::Steps;
use crate::saga::timeline::Why;
use crate::saga::{announce, clock, definitions, message};
use crate::schedule::run;
use crate::state::Txn;

impl Instance {
    /// Starts all that can start now. A step that happens at once may let others start, so this goes on until the saga waits
    /// for something, or has ended.
    pub(crate) fn advance(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        // Each round begins a step or an undo that was not begun before, ends a list, turns round, or is the last one.
        loop {
            self.screen_events(txn)?;
            let held = self.record.held_events.len();
            self.advance_items(txn)?;
            if self.record.held_events.len() > held {
                continue;
            }
            let phase = self.phase()?;
            let position = self.record.position();
            let (next, end) = match phase {
                SagaPhase::Running => (rule::forwards(&self.graph, &position), SagaPhase::Completed),
                SagaPhase::Compensating => (rule::backwards(&self.graph, &position), SagaPhase::Compensated),
                SagaPhase::Completed | SagaPhase::Compensated => return Ok(()),
            };
            let steps = match next {
                Next::Begin(Steps::NONE) => return Ok(()),
                Next::Begin(steps) => steps,
                Next::End => {
                    self.screen_end(txn)?;
                    return match self.record.halt_cause().zip(self.graph.all.iter().last()) {
                        // It may have been undone before the restore, so it must not complete either.
                        Some((cause, last)) => self.stick_halted(txn, last.into(), cause),
                        None if !self.record.checks().is_empty() => Ok(()),
                        None => self.end(txn, end),
                    };
                }
            };
            for step in steps.iter() {
                if phase == SagaPhase::Compensating {
                    self.undo(txn, step.into())?;
                } else if self.phase()? == phase {
                    self.start(txn, step.into())?;
                    self.screen_events(txn)?;
                }
            }
        }
    }

    /// Starts a step whose turn has come.
    pub(crate) fn start(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        if self.record.awaits_checks() && self.record.halt_cause().is_none() {
            return self.mark(txn, at, |marks| marks.deferred.insert(at.step));
        }
        self.screen_pivot(txn, at)?;
        let is_halted_pivot = self.graph.pivot.has(at.step) && self.record.halt_cause().is_some();
        if Steps(self.record.early).has(at.step) && !is_halted_pivot {
            return self.start_early(txn, at.step);
        }
        self.screen_branch(txn, at)?;
        if let Some(cause) = self.record.halt_cause() {
            return self.stick_halted(txn, at, cause);
        }
        match self.is_wanted(txn, at)? {
            Ok(true) => self.carry_out(txn, at),
            Ok(false) => self.skip(txn, at),
            Err(undecided) => self.undecided(txn, at, undecided),
        }
    }

    fn carry_out(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        if let Some(until_ms) = self.record.kept_pause(at.step) {
            return self.pause_until(txn, at, until_ms);
        }
        match self.step(at.step)?.kind() {
            StepKind::Immediate => self.done(txn, at, Why::default()),
            StepKind::Queue | StepKind::Signal | StepKind::Pause => match self.own_key(txn, at)? {
                Ok(own_key) => {
                    self.note(txn, SagaEventKind::StepStarted, Some(at), Why::default());
                    self.open_with_key(txn, at, false, own_key.as_deref())
                }
                Err(undecided) => self.undecided(txn, at, undecided),
            },
            StepKind::PauseUntil => match self.time(txn, at.step)? {
                Ok(until_ms) => self.pause_until(txn, at, until_ms),
                Err(undecided) => self.undecided(txn, at, undecided),
            },
            StepKind::Each => match self.list(txn, at.step)? {
                Ok((_, items)) if items.is_empty() => self.skip(txn, at),
                Ok((source, items)) => self.begin_items(txn, at.step, source, &items),
                Err(undecided) => self.undecided(txn, at, undecided),
            },
        }
    }

    fn undecided(&mut self, txn: &mut Txn<'_>, at: At, undecided: Undecided) -> Result<(), Fault> {
        match undecided {
            Undecided::NotKnown => self.mark(txn, at, |marks| marks.deferred.insert(at.step)),
            Undecided::Error(text) => self.fail_condition(txn, at, &text),
        }
    }

    /// Carries out a step that was stuck, or its undo. Its condition is not asked again, and a time that cannot be read is over.
    pub(crate) fn start_again(&mut self, txn: &mut Txn<'_>, at: At, undo: bool) -> Result<(), Fault> {
        if !undo && self.record.awaits_checks() {
            return self.start(txn, at);
        }
        match self.step(at.step)?.kind() {
            StepKind::Immediate if !undo && txn.header.has(Feature::SagaExpressions) => {
                self.done(txn, at, Why::default())
            }
            StepKind::PauseUntil if !undo => {
                let until_ms = self.time(txn, at.step)?.unwrap_or_default();
                self.pause_until(txn, at, until_ms)
            }
            StepKind::Queue
            | StepKind::Signal
            | StepKind::Pause
            | StepKind::PauseUntil
            | StepKind::Each
            | StepKind::Immediate => self.open(txn, at, undo),
        }
    }

    fn pause_until(&mut self, txn: &mut Txn<'_>, at: At, until_ms: u64) -> Result<(), Fault> {
        if until_ms <= txn.header.cluster_ms {
            return self.done(txn, at, Why::default());
        }
        self.note(txn, SagaEventKind::StepStarted, Some(at), Why::default());
        let open = OpenStep { wait_until_ms: until_ms, ..OpenStep::new(txn, at, false) };
        clock::set_wait(txn, self.number, &open);
        self.record.open.push(open);
        Ok(())
    }

    /// Starts the undo of a step.
    pub(crate) fn undo(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        self.note(txn, SagaEventKind::UndoStarted, Some(at), Why::default());
        if self.step(at.step)?.kind() == StepKind::Each {
            self.undo_items(txn, at.step)
        } else if self.record.has_unconfirmed_undo(at.step) {
            self.hold_undo(txn, at)
        } else {
            self.open(txn, at, true)
        }
    }

    /// Opens an undo, or a step that is retried. If the step's `key` cannot be read, its message gets the key of its headers.
    fn open(&mut self, txn: &mut Txn<'_>, at: At, undo: bool) -> Result<(), Fault> {
        let own_key = self.own_key(txn, at)?.unwrap_or_default();
        self.open_with_key(txn, at, undo, own_key.as_deref())
    }

    /// Sends the message of a step or an undo, if it has one, and sets its clock.
    fn open_with_key(&mut self, txn: &mut Txn<'_>, at: At, undo: bool, own_key: Option<&str>) -> Result<(), Fault> {
        let definition = self.step(at.step)?;
        let sends = !self.record.key.shadow && (undo || definition.kind() == StepKind::Queue);
        let wait_ms = if undo { 0 } else { definition.wait_ms };
        let work = if undo { Work::Undo } else { Work::Step };
        let message = if sends { Some(message::send(txn, self, at, work, own_key)?.into()) } else { None };
        let mut open = OpenStep { message, ..OpenStep::new(txn, at, undo) };
        if wait_ms > 0 {
            open.wait_until_ms = open.since_ms.saturating_add(wait_ms);
            clock::set_wait(txn, self.number, &open);
        } else if let Some(time_ms) = self.time_for(at, undo)? {
            open.until_lease_ms = txn.header.lease_ms.saturating_add(time_ms);
            clock::set_limit(txn, self.number, &open);
        }
        self.record.open.push(open);
        Ok(())
    }

    /// Ends the saga. It is remembered for its retention.
    fn end(&mut self, txn: &mut Txn<'_>, phase: SagaPhase) -> Result<(), Fault> {
        let kind = match phase {
            SagaPhase::Completed => SagaEventKind::Completed,
            SagaPhase::Running | SagaPhase::Compensating | SagaPhase::Compensated => SagaEventKind::Compensated,
        };
        self.note(txn, kind, None, Why::default());
        self.hint_end(txn, phase);
        self.enter(txn, phase);
        self.end_deadline(txn);
        clock::set_retention(txn, self);
        if phase == SagaPhase::Compensated {
            announce::cancelled(txn, self)?;
        }
        let (key, has_started) = (&self.record.key, self.record.input != 0);
        run::saga_ended(txn, key, phase)?;
        let mut drained = Vec::new();
        definitions::change(txn, &key.namespace, &key.definition, self.record.definition, |counted| {
            counted.unfinished = counted.unfinished.saturating_sub(1);
            let ended = if phase == SagaPhase::Completed { &mut counted.completed } else { &mut counted.compensated };
            *ended = ended.saturating_add(has_started.into());
            drained = draining::count_end(counted, self.record.oldest_version());
        })?;
        drained.iter().for_each(|queue| binding::unbind(txn, &key.namespace, queue));
        Ok(())
    }

    /// Enters a phase.
    pub(crate) fn enter(&mut self, txn: &Txn<'_>, phase: SagaPhase) {
        self.record.phase = phase.into();
        self.record.phase_since_ms = txn.header.cluster_ms;
    }
}
