//! Histograms of how long messages and sagas take. A node records only what it applies as the leader, so a sum over all nodes counts
//! nothing twice. They are not replicated, and start from zero with the process.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use ticketrail_core::command::{QueueRef, SagaName};
use ticketrail_core::query::{SagaSpan, SagaSpanKind};
use ticketrail_core::{Effect, QueueId};
use ticketrail_storage::histogram::{Histogram, Reading};

/// The upper bounds of the buckets, in milliseconds: from an ack that takes one round trip to an order that takes a day.
const BOUNDS_MS: &[u64] =
    &[10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000, 60_000, 300_000, 900_000, 3_600_000, 86_400_000];
/// The most queues, and the most spans of sagas, with a histogram of their own in one Raft group.
const SERIES: usize = 500;
/// Stands for the names of all others. Nothing can have this name.
const OTHER: &str = "_other";

/// The times that a node has measured, in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Durations {
    /// From the arrival of a message in its queue to its ack.
    pub acks: BTreeMap<QueueRef, Reading>,
    /// The spans of sagas.
    pub sagas: BTreeMap<SagaSpan, Reading>,
}

/// The histograms of one Raft group.
#[derive(Debug, Default)]
pub(crate) struct Stopwatch(Mutex<Histograms>);

#[derive(Debug, Default)]
struct Histograms {
    /// `None`: the queues without one of their own.
    acks: BTreeMap<Option<QueueId>, Histogram>,
    sagas: BTreeMap<SagaSpan, Histogram>,
}

impl Stopwatch {
    /// Records the times among the effects of an entry.
    pub(crate) fn record(&self, effects: &[Effect]) {
        let Histograms { acks, sagas } = &mut *self.0.lock();
        for effect in effects {
            if let Effect::Acked(queue, ms) = effect {
                record(acks, &Some(*queue), || None, *ms);
            } else if let Effect::SagaTook(span, ms) = effect {
                record(sagas, &**span, || other(span), *ms);
            }
        }
    }

    /// Adds its histograms to `all`. It forgets those of queues that have no `name`, because they were deleted.
    pub(crate) fn read(&self, all: &mut Durations, name: impl Fn(QueueId) -> Option<QueueRef>) {
        let acks: Vec<_> = {
            let histograms = self.0.lock();
            histograms.sagas.iter().for_each(|(span, times)| add(&mut all.sagas, span.clone(), times.read()));
            histograms.acks.iter().map(|(queue, times)| (*queue, times.read())).collect()
        };
        // `apply` must not wait for the lock while the names are read.
        for (queue, times) in acks {
            let other = || Some(QueueRef { namespace: OTHER.into(), name: OTHER.into() });
            match queue.map_or_else(other, &name) {
                Some(name) => add(&mut all.acks, name, times),
                None => drop(self.0.lock().acks.remove(&queue)),
            }
        }
    }
}

fn record<K: Ord + Clone>(histograms: &mut BTreeMap<K, Histogram>, key: &K, other: impl FnOnce() -> K, ms: u64) {
    if let Some(histogram) = histograms.get(key) {
        return histogram.record(ms);
    }
    let key = if histograms.len() < SERIES { key.clone() } else { other() };
    histograms.entry(key).or_insert_with(|| Histogram::new(BOUNDS_MS)).record(ms);
}

/// Where a span is counted that has no histogram of its own.
fn other(span: &SagaSpan) -> SagaSpan {
    let kind = match &span.kind {
        SagaSpanKind::Step(_) => SagaSpanKind::Step(OTHER.into()),
        SagaSpanKind::Pivot | SagaSpanKind::Completed | SagaSpanKind::Compensated => span.kind.clone(),
    };
    SagaSpan { saga: SagaName { namespace: OTHER.into(), name: OTHER.into() }, kind }
}

/// Several Raft groups may have a histogram for all others.
fn add<K: Ord>(readings: &mut BTreeMap<K, Reading>, key: K, more: Reading) {
    let Some(known) = readings.get_mut(&key) else { return drop(readings.insert(key, more)) };
    known.counts.iter_mut().zip(more.counts).for_each(|(count, more)| *count += more);
    known.sum += more.sum;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(queue: QueueId) -> QueueRef {
        QueueRef { namespace: "shop".into(), name: format!("q{}", queue.0) }
    }

    #[test]
    fn too_many_queues_share_a_histogram_until_one_is_deleted() {
        let stopwatch = Stopwatch::default();
        stopwatch.record(&(0..SERIES as u64 + 2).map(|queue| Effect::Acked(QueueId(queue), 30)).collect::<Vec<_>>());
        let mut all = Durations::default();
        stopwatch.read(&mut all, |queue| (queue.0 > 1).then(|| named(queue)));
        let other = &all.acks[&QueueRef { namespace: OTHER.into(), name: OTHER.into() }];
        assert_eq!((all.acks.len(), other.count(), other.sum), (SERIES - 1, 2, 60));
        stopwatch.record(&[Effect::Acked(QueueId(9_000), 7)]);
        stopwatch.read(&mut all, |queue| Some(named(queue)));
        assert_eq!(all.acks[&named(QueueId(9_000))].sum, 7);
    }

    #[test]
    fn too_many_steps_share_a_histogram() {
        let (stopwatch, saga) = (Stopwatch::default(), SagaName { namespace: "shop".into(), name: "order".into() });
        let span = |step| SagaSpan { saga: saga.clone(), kind: SagaSpanKind::Step(format!("s{step}")) };
        stopwatch.record(&(0..SERIES + 3).map(|step| Effect::SagaTook(Box::new(span(step)), 5)).collect::<Vec<_>>());
        let mut all = Durations::default();
        stopwatch.read(&mut all, |_| None);
        assert_eq!((all.sagas.len(), all.sagas[&other(&span(0))].count()), (SERIES + 1, 3));
    }
}
