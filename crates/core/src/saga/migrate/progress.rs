//! How far a saga has come, as a migration sees it. All numbers are those of the version that it leaves.

use crate::cluster::recovery::may_be_resent;
use crate::fault::Fault;
use crate::query::SagaPhase;
use crate::saga::at::{At, Item};
use crate::saga::definition::{SagaStep, StepKind};
use crate::saga::graph::Graph;
use crate::saga::instance::Instance;
use crate::saga::marks::Marks;
use crate::saga::message;
use crate::saga::repeated_starts;
use crate::saga::steps::Steps;
use crate::state::Txn;

/// Reading the row of an item takes about as long as scanning this much JSON.
const ITEM_COST_BYTES: usize = 1 << 10;

pub(super) struct Progress {
    /// The outer steps that have begun. One that is deferred, or stuck only because its saga is halted, has not.
    pub begun: Steps,
    /// The other outer steps that an earlier cluster may have carried out.
    pub lost: Steps,
    /// Whether an earlier cluster may have run the saga further, in either direction.
    pub may_have_lost_work: bool,
    /// Whether that holds for a saga that is running.
    pub is_restored: bool,
    /// Whether only a recovery may have lost work of it. That marks no saga, so none can halt or ask for proof.
    pub is_recovered: bool,
    /// The steps, also of items, that this cluster has attempted without getting an answer.
    pub unanswered: Vec<At>,
    /// The outer and inner steps that may have had an effect.
    pub attempted: Steps,
    /// The items that have begun.
    pub items: Vec<(Item, Marks)>,
}

impl Progress {
    pub(super) fn of(txn: &mut Txn<'_>, saga: &Instance) -> Result<Self, Fault> {
        let (record, marks) = (&saga.record, saga.record.marks());
        let open = record.open.iter().filter(|open| open.item.is_none() && !record.is_halted_at(open.at()));
        let paused = saga.graph.all.filter(|step| record.kept_pause(step).is_some());
        let chosen = paused | record.wanted_steps(None) | open.map(|open| open.step).collect();
        let begun = marks.ended() | Steps(record.early) | chosen;
        let may_have_lost_work =
            !record.key.shadow && (record.restored.is_some() || repeated_starts::may_repeat_saga(txn, record));
        let is_restored = may_have_lost_work && saga.phase()? == SagaPhase::Running;
        // A schedule, an event or a worker may make a lost start again.
        let recovery = txn.header.recovered_ms().filter(|ms| may_be_resent(*ms, record.started_ms));
        let is_recovered = recovery.is_some() && !record.key.shadow && !may_have_lost_work;
        let matters = |step: &SagaStep| step.pivot || matches!(step.kind(), StepKind::Queue | StepKind::Each);
        let lost =
            saga.graph.all.without(begun).filter(|step| is_restored && saga.definition.step(step).is_some_and(matters));

        let items = items(txn, saga)?;
        // It will also undo the items of these lists that only an earlier cluster may have begun.
        let lists = record.eaches.iter().filter(|each| each.undoes_all && each.begun < each.count);
        let chains = lists.filter(|each| !marks.given_up.has(each.step)).filter_map(|each| saga.graph.chain(each.step));
        let lost_items = chains.fold(Steps::NONE, |all, chain| all | chain.all);
        let mut attempted = marks.effective() | Steps(record.early).without(marks.failed) | lost | lost_items;
        items.iter().for_each(|(_, marks)| attempted |= marks.effective());
        let in_doubt = |item, marks: Marks| {
            marks.unknown.without(marks.undone | marks.given_up).iter().map(move |step| At { step, item })
        };
        let of_items = items.iter().flat_map(|(item, marks)| in_doubt(Some(*item), *marks));
        let mut unanswered = Vec::from_iter(in_doubt(None, marks).chain(of_items));
        for open in record.open.iter().filter(|open| !open.undo) {
            let found = open.message.map(|place| message::look(txn, &place)).transpose()?;
            let was_leased = found.is_some_and(|found| found.was_seen());
            if was_leased {
                unanswered.push(open.at());
            }
            if was_leased || is_restored {
                attempted.insert(open.step);
            }
        }
        if is_restored {
            let unfinished = saga.graph.all.without(marks.done);
            unfinished.iter().filter_map(|each| saga.graph.chain(each)).for_each(|chain| attempted |= chain.all);
        }
        Ok(Self { begun, lost, may_have_lost_work, is_restored, is_recovered, unanswered, attempted, items })
    }

    /// The outer and inner steps of a restored saga that are not done here, and may have ended in any way in the earlier cluster.
    pub(super) fn unsettled(&self, saga: &Instance) -> Steps {
        let outer = saga.graph.all.without(saga.record.marks().done).filter(|_| self.is_restored);
        outer.iter().filter_map(|each| saga.graph.chain(each)).fold(outer, |all, chain| all | chain.all)
    }

    /// Where these outer and inner steps may have had an effect, as far as this cluster has begun their items.
    pub(super) fn attempts(&self, steps: Steps, graph: &Graph) -> impl Iterator<Item = At> {
        let outer = (self.attempted & steps & graph.all).iter().map(At::from);
        let effective = move |(item, marks): &(Item, Marks)| {
            let item = *item;
            (marks.effective() & steps).iter().map(move |step| At::inner(step, item))
        };
        let unanswered = self.unanswered.iter().copied().filter(move |at| at.item.is_some() && steps.has(at.step));
        outer.chain(self.items.iter().flat_map(effective)).chain(unanswered)
    }

    /// The inner steps that `select` finds in any item.
    pub(super) fn in_any_item(&self, select: impl Fn(Marks) -> Steps) -> Steps {
        self.items.iter().fold(Steps::NONE, |all, (_, marks)| all | select(*marks))
    }
}

/// The items of a saga that have begun, with their marks.
pub(super) fn items(txn: &mut Txn<'_>, saga: &Instance) -> Result<Vec<(Item, Marks)>, Fault> {
    let mut items = Vec::new();
    for each in &saga.record.eaches {
        for item in (0..each.count).filter(|index| each.has_begun(*index)).map(|index| Item { each: each.step, index })
        {
            let mut marks = saga.marks(txn, Some(item))?;
            if marks == Marks::default() && saga.is_all_skipped(txn, item)? {
                let all = saga.graph.chain(each.step).map_or(Steps::NONE, |chain| chain.all);
                (marks.done, marks.skipped) = (all, all);
            }
            items.push((item, marks));
        }
    }
    txn.count_scanned(items.len().saturating_mul(ITEM_COST_BYTES));
    Ok(items)
}
