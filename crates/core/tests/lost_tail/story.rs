//! The life of one order, through the loss of one cluster or of two.

use std::collections::BTreeSet;

use bytes::Bytes;
use ticketrail_core::RESENT_HEADER;
use ticketrail_core::command::{
    Ack, CancelSaga, Command, Commit, CompleteStep, Content, Enqueue, Failure, QueueRef, Retry, SagaDefinition,
    SagaVerb, Settle, StartSaga, StepResult, Verdict,
};
use ticketrail_core::planted::{Bug, is_planted};
use ticketrail_core::query::{HaltCause, SagaPhase, SagaStepState};
use ticketrail_core::reply::SagaOutcome;

use super::cluster::{Cluster, LEASE_MS, RECEIPTS, queue};
use super::judge::Rule;
use super::shapes::{self, ACCEPT, DEADLINE_MS, FICKLE, INPUT, INSURE, RATE, WINDOW_MS};
use super::shop::{Fate, Said, Shop};
use super::{Inboxes, Outcome};
use crate::dice::Dice;

/// The most moves with faults that one cluster sees.
const MOVES: usize = 40;
/// The rounds without faults in which an order must end.
const ROUNDS: usize = 40;
/// A third of the cuts lose at most this many entries.
const SHORT_TAIL: usize = 5;
const FAULTS: [Fate; 6] =
    [Fate::Fails, Fate::SoldOut, Fate::Declined, Fate::DiesBeforeCall, Fate::DiesBeforeRecord, Fate::DiesBeforeAnswer];

pub(super) struct Story {
    pub(super) dice: Dice,
    pub(super) definition: SagaDefinition,
    pub(super) cluster: Cluster,
    pub(super) shop: Shop,
    /// The queues of the workers without an inbox, and of those with one.
    queues: [Vec<QueueRef>; 2],
    /// Answers that are on their way to the cluster.
    answers: Vec<(String, Commit)>,
    pub(super) has_asked_to_cancel: bool,
    /// Whether a cluster has told the customer that the order is being undone.
    pub(super) is_cancelled: bool,
    /// Whether a cluster has completed it.
    pub(super) has_completed: bool,
    /// Whether a restored cluster has seen faults too.
    pub(super) has_later_faults: bool,
    /// Whether the cluster has taken a worker's answer since the last restore.
    pub(super) has_answer: bool,
    pub(super) is_marked: bool,
    /// Whether a lost cluster has refunded an optional step that the restored one has yet to end.
    pub(super) has_lost_refund: bool,
    /// The halts for which the runbook has sent a person to the ledgers.
    pub(super) lookups: BTreeSet<HaltCause>,
    /// Whether that person was asked for proof that a worker could have given.
    pub(super) has_needed_proof: bool,
    /// Whether that person had to correct a payment in the end.
    pub(super) is_corrected: bool,
    pub(super) broken: BTreeSet<Rule>,
}

impl Story {
    pub(super) fn new(seed: u64, inboxes: Inboxes) -> Outcome<Self> {
        let mut dice = Dice::new(seed);
        let mut definition = shapes::draw(&mut dice);
        if seed % 4 == 3 {
            shapes::announce(&mut definition);
        }
        let mut queues = [Vec::new(), Vec::new()];
        for step in &definition.steps {
            let has_inbox = inboxes == Inboxes::All || (inboxes == Inboxes::Some && dice.one_in(2));
            let undo_has_inbox = has_inbox && (inboxes == Inboxes::All || !dice.one_in(3));
            for (name, has_inbox) in [(&step.queue, has_inbox), (&step.undo, undo_has_inbox)] {
                queues[usize::from(has_inbox)].extend((!name.is_empty()).then(|| queue(name)));
            }
        }
        Ok(Self {
            cluster: Cluster::new(&definition)?,
            shop: Shop::new(dice.one_in(2)),
            dice,
            definition,
            queues,
            answers: Vec::new(),
            has_asked_to_cancel: false,
            is_cancelled: false,
            has_completed: false,
            has_later_faults: false,
            has_answer: false,
            is_marked: false,
            has_lost_refund: false,
            lookups: BTreeSet::new(),
            has_needed_proof: false,
            is_corrected: false,
            broken: BTreeSet::new(),
        })
    }

    pub(super) fn play(&mut self) -> Outcome<()> {
        self.start(false)?;
        self.run_with_faults()?;
        self.lose_region()?;
        self.has_later_faults = self.dice.one_in(2);
        if self.has_later_faults {
            self.run_with_faults()?;
            if self.dice.one_in(2) {
                self.lose_region()?;
            }
        }
        self.finish()?;
        self.correct_payments();
        Ok(())
    }

    /// Steps 1 to 4 of the runbook.
    fn lose_region(&mut self) -> Outcome<()> {
        if self.dice.one_in(10) {
            self.cancel()?;
        }
        self.has_ended()?;
        self.answers.clear();
        self.has_answer = false;
        let most = self.cluster.tail().min(self.dice.pick(&[SHORT_TAIL, usize::MAX, usize::MAX]));
        self.cluster.lose(self.dice.below(most + 1));
        let pivot = self.definition.steps.iter().find(|step| step.pivot).map(|step| &step.name);
        let saga = self.cluster.saga()?;
        let may_be_wrong = saga.as_ref().is_some_and(|saga| {
            let pivot = saga.steps.iter().find(|step| Some(&step.name) == pivot);
            saga.phase == SagaPhase::Running && pivot.is_none_or(|pivot| pivot.state != SagaStepState::Done)
        });
        let will_insure = saga
            .as_ref()
            .is_none_or(|saga| saga.steps.iter().any(|step| step.name == INSURE && step.state == SagaStepState::Live));
        self.has_lost_refund |= will_insure && self.shop.account(INSURE).is_refunded;
        let is_listed = self.cluster.restore(self.dice.pick(&[LEASE_MS, LEASE_MS, LEASE_MS, 2 * DEADLINE_MS]))?;
        if may_be_wrong && !is_listed {
            self.broken.insert(Rule::Listed);
        }
        self.is_marked |= is_listed || saga.is_none();
        // The cancel may come from another producer, and overtake the start.
        let is_cancel_first = self.dice.one_in(3);
        for is_cancel in [is_cancel_first, !is_cancel_first] {
            match is_cancel {
                true if self.has_asked_to_cancel => self.cancel()?,
                true => {}
                false => self.start(true)?,
            }
        }
        Ok(())
    }

    fn run_with_faults(&mut self) -> Outcome<()> {
        for _ in 0..self.dice.below(MOVES) {
            // A compensation is short, and the worst time to lose a cluster.
            let compensates = self.cluster.saga()?.is_some_and(|saga| saga.phase == SagaPhase::Compensating);
            if self.has_ended()? || (compensates && self.dice.one_in(5)) {
                break;
            }
            match self.dice.below(50) {
                0 => self.cancel()?,
                1 | 2 => self.cluster.wait(self.dice.pick(&[WINDOW_MS, WINDOW_MS, DEADLINE_MS]))?,
                3..9 => self.cluster.wait(self.dice.pick(&[1_000, LEASE_MS]))?,
                9..13 => self.signal()?,
                13..18 => self.operate()?,
                18..24 => self.answer()?,
                _ => {
                    let fate = if self.dice.one_in(4) { self.dice.pick(&FAULTS) } else { Fate::Works };
                    self.work(fate)?;
                    if !self.dice.one_in(4) {
                        self.answer()?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Steps 5 and 6 of the runbook.
    fn finish(&mut self) -> Outcome<()> {
        for _ in 0..ROUNDS {
            self.signal()?;
            for _ in 0..MOVES {
                if !self.work(Fate::Works)? && self.answers.is_empty() {
                    break;
                }
                self.answer()?;
            }
            if self.has_ended()? {
                break;
            }
            self.operate()?;
            self.cluster.wait(LEASE_MS)?;
        }
        Ok(())
    }

    pub(super) fn has_ended(&mut self) -> Outcome<bool> {
        let phase = self.cluster.saga()?.map(|saga| saga.phase);
        self.has_completed |= phase == Some(SagaPhase::Completed);
        Ok(matches!(phase, Some(SagaPhase::Completed | SagaPhase::Compensated)))
    }

    pub(super) fn lacks_inbox(&self, step: &str) -> bool {
        self.queues[0].contains(&queue(&format!("{step}.undo")))
    }

    fn start(&mut self, is_resent: bool) -> Outcome<()> {
        let headers = is_resent.then(|| (RESENT_HEADER.to_owned(), "true".to_owned())).into_iter().collect();
        let start =
            StartSaga { input: INPUT.into(), content_type: "application/json".into(), headers, ..StartSaga::default() };
        self.cluster.change("start", SagaVerb::Start(start))?.ok_or("expected the order to start")?;
        Ok(())
    }

    fn cancel(&mut self) -> Outcome<()> {
        self.has_asked_to_cancel = true;
        let outcome = self.cluster.change("cancel", SagaVerb::Cancel(CancelSaga::default()))?;
        if let Some(SagaOutcome::Cancelled(cancelled)) = outcome {
            self.is_cancelled |= cancelled.phase != i32::from(SagaPhase::Running) && !cancelled.never_started;
        }
        Ok(())
    }

    /// The store accepts the order, and keeps saying so.
    fn signal(&mut self) -> Outcome<()> {
        if self.definition.steps.iter().any(|step| step.signal) {
            let result = Some(StepResult::Done(Bytes::new()));
            let signal = CompleteStep { step: ACCEPT.into(), result, ..CompleteStep::default() };
            self.cluster.change("signal", SagaVerb::Complete(signal))?;
        }
        Ok(())
    }

    /// A worker takes a message, and works on it. Returns whether there was one.
    fn work(&mut self, fate: Fate) -> Outcome<bool> {
        let first = self.dice.one_in(2);
        for has_inbox in [first, !first] {
            let mut queues = self.queues[usize::from(has_inbox)].clone();
            if queues.is_empty() {
                continue;
            }
            let turn = self.dice.below(queues.len());
            queues.rotate_left(turn);
            let answers_checks = has_inbox && !is_planted(Bug::ChecksUnasked);
            let Some(delivery) = self.cluster.receive(queues, answers_checks)? else { continue };
            let saga = delivery.saga.ok_or("expected the message of a saga")?;
            let step = &saga.message.step;
            let fate = if FICKLE.contains(&step.as_str()) && self.dice.one_in(2) { Fate::Declined } else { fate };
            // Only an inbox is sure to repeat an output.
            let output = if step == RATE && !has_inbox && self.dice.one_in(2) { r#"{"risk":1}"# } else { "" };
            // A worker without an inbox cannot tell a check from an undo.
            let (verb, said) = match (saga.check && has_inbox, saga.message.undo) {
                (true, _) => ("check", self.shop.check(step, fate)),
                (false, true) => ("undo", self.shop.undo(step, has_inbox, fate)),
                (false, false) => ("do", self.shop.step(step, has_inbox, fate)),
            };
            let inbox = if has_inbox { "" } else { " without an inbox" };
            self.cluster.tell(&format!("{verb} {step}{inbox}: {fate:?}"));
            let commit = commit(delivery.token, said, output, saga.message.idempotency_key());
            self.answers.extend(commit.map(|commit| (format!("  {step}: {said:?}"), commit)));
            return Ok(true);
        }
        Ok(false)
    }

    /// One of the answers arrives. Its lease may be over.
    fn answer(&mut self) -> Outcome<()> {
        if !self.answers.is_empty() {
            let (what, commit) = self.answers.swap_remove(self.dice.below(self.answers.len()));
            let is_taken = self.cluster.play(Command::Commit(commit))?.is_ok();
            self.has_answer |= is_taken;
            self.cluster.tell(&format!("{what}{}", if is_taken { "" } else { ", refused" }));
        }
        Ok(())
    }
}

fn commit(token: Bytes, said: Said, output: &'static str, receipt: String) -> Option<Commit> {
    let failure = |code: &str| Failure { code: code.into(), text: String::new() };
    let verdict = match said {
        Said::Done | Said::Checked => Verdict::Ack(Ack { output: output.into() }),
        Said::Retry => Verdict::Retry(Retry { failure: Some(failure("BUSY")), delay_ms: Some(0) }),
        Said::Reject(code) => Verdict::Reject(failure(code)),
        Said::NoEffect => Verdict::NoEffect(failure("DECLINED")),
        Said::Nothing => return None,
    };
    let settle = vec![Settle { token, verdict: Some(verdict), report: None }];
    let mut commit = Commit { settle, atomic: true, ..Commit::default() };
    if said == Said::Done {
        let message = Some(Content { body: receipt.into(), ..Content::default() });
        commit.queues.push(queue(RECEIPTS));
        commit.enqueue.push(Enqueue { message, ..Enqueue::default() });
    }
    Some(commit)
}
