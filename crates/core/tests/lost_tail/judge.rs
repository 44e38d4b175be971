//! What must hold of each order in the end.

use std::collections::BTreeSet;

use ticketrail_core::command::SagaStep;
use ticketrail_core::query::{SagaEventKind, SagaPhase};

use super::shapes::{self, PAYMENTS, QUOTE, RATE, SHIP};
use super::shop::Account;
use super::story::Story;
use super::{Inboxes, Outcome};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    /// No order is both refunded and shipped.
    ShippedIsPaid,
    ChargedOnce,
    /// No order that is undone is left charged.
    UndoneIsRefunded,
    /// No order ships whose cancel was confirmed.
    CancelHolds,
    /// The cluster has each handler's commit at most once.
    CommittedOnce,
    /// A restore lists each saga whose outcome is still open.
    Listed,
    /// No saga completes unasked without an optional step that a lost cluster has refunded.
    RefundIsSeen,
    /// Where all workers have inboxes and answer, no operator is asked for proof, unless a payment depends on an optional step without
    /// an undo, or the saga has reached its pivot or an event with nothing to ask a worker.
    InboxesSuffice,
    /// Each saga ends, and completes exactly if its order has shipped.
    EndsAsInLedger,
    /// The events are those of the first steps that were done, in that order. A completed saga has published them all.
    Announced,
}

impl Story {
    fn has_step(&self, name: &str) -> bool {
        self.definition.steps.iter().any(|step| step.name == name)
    }

    /// Whether an earlier step chooses between the two ways to pay.
    pub(super) fn has_branches(&self) -> bool {
        self.has_step(QUOTE) || self.has_step(RATE)
    }

    /// An order without a pivot ships when its saga completes.
    pub(super) fn has_shipped(&self) -> bool {
        if self.has_step(SHIP) { self.shop.account(SHIP).stands() } else { self.has_completed }
    }

    pub(super) fn accounts(&self) -> impl Iterator<Item = (&SagaStep, Account)> {
        let steps = self.definition.steps.iter();
        steps.flat_map(move |step| shapes::names(step).into_iter().map(move |name| (step, self.shop.account(&name))))
    }

    /// How many of the two ways to pay are charged.
    pub(super) fn payments(&self) -> usize {
        PAYMENTS.iter().filter(|step| self.shop.account(step).stands()).count()
    }

    /// Notes the rules that are broken.
    pub(super) fn judge(&mut self, inboxes: Inboxes) -> Outcome<()> {
        self.has_ended()?;
        let saga = self.cluster.saga()?.ok_or("expected a saga")?;
        let (phase, receipts, news) = (saga.phase, self.cluster.receipts()?, self.cluster.news()?);
        let publishes =
            |name: &String| self.definition.steps.iter().any(|step| step.name == *name && !step.publish.is_empty());
        let done =
            saga.events.iter().filter(|event| event.kind == SagaEventKind::StepDone).map(|event| event.step.clone());
        let done = Vec::from_iter(done.filter(publishes));
        let is_announced = if phase == SagaPhase::Completed { done == news } else { done.starts_with(&news) };
        let has_shipped = self.has_shipped();
        let costs = || self.accounts().filter(|(step, _)| !step.undo.is_empty());
        let payments = if self.is_corrected { 1 } else { self.payments() };
        let is_paid = costs().all(|(step, account)| {
            if PAYMENTS.contains(&step.name.as_str()) {
                payments > 0 && !(self.has_branches() && account.is_refunded)
            } else {
                step.optional || account.stands()
            }
        });
        let can_prove = inboxes == Inboxes::All && !self.has_later_faults && !self.has_step(QUOTE);
        let rules = [
            (Rule::ShippedIsPaid, !has_shipped || is_paid),
            (Rule::ChargedOnce, payments <= 1 && self.accounts().all(|(_, account)| account.charges <= 1)),
            (Rule::UndoneIsRefunded, phase != SagaPhase::Compensated || !costs().any(|(_, account)| account.stands())),
            (Rule::CancelHolds, !(self.is_cancelled && has_shipped)),
            (Rule::CommittedOnce, receipts.iter().collect::<BTreeSet<_>>().len() == receipts.len()),
            (Rule::RefundIsSeen, !(self.has_lost_refund && phase == SagaPhase::Completed && self.lookups.is_empty())),
            (Rule::InboxesSuffice, !(can_prove && self.has_needed_proof)),
            (Rule::EndsAsInLedger, phase == if has_shipped { SagaPhase::Completed } else { SagaPhase::Compensated }),
            (Rule::Announced, is_announced || saga.events_dropped > 0),
        ];
        self.broken.extend(rules.into_iter().filter(|(_, holds)| !holds).map(|(rule, _)| rule));
        self.cluster.tell(&format!("{phase:?}; {:?}", self.shop));
        Ok(())
    }
}
