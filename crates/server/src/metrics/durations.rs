//! How long messages and sagas take. Each node reports what it has measured while it was the leader.

use ticketrail_core::query::{SagaSpan, SagaSpanKind};
use ticketrail_node::Durations;

use super::page::{Family, Labels};

const MILLIS_PER_SECOND: f64 = 1e3;

pub(super) fn families(Durations { acks, sagas }: Durations) -> [Family; 4] {
    let (mut pivots, mut ends, mut steps) = (Vec::new(), Vec::new(), Vec::new());
    for (SagaSpan { saga, kind }, times) in sagas {
        let (samples, label) = match kind {
            SagaSpanKind::Pivot => (&mut pivots, None),
            SagaSpanKind::Completed => (&mut ends, Some(("phase", "completed".to_owned()))),
            SagaSpanKind::Compensated => (&mut ends, Some(("phase", "compensated".to_owned()))),
            SagaSpanKind::Step(step) => (&mut steps, Some(("step", step))),
        };
        let labels: Labels = [("namespace", saga.namespace), ("saga", saga.name)].into_iter().chain(label).collect();
        samples.push((labels, times));
    }
    let acks =
        acks.into_iter().map(|(queue, times)| (vec![("namespace", queue.namespace), ("queue", queue.name)], times));
    [
        Family::histograms(
            "ticketrail_message_send_to_ack_seconds",
            "Time from the arrival of a message in its queue to its ack, including delays and retries. Each node reports what it \
             measured as the leader; queues beyond 500 per Raft group are summed as _other.",
            MILLIS_PER_SECOND,
            acks,
        ),
        Family::histograms(
            "ticketrail_saga_start_to_pivot_seconds",
            "Time from the start of a saga until it passed its pivot. Each node reports what it measured as the leader. The three \
             histograms of sagas share 500 series per Raft group; the rest is summed as _other.",
            MILLIS_PER_SECOND,
            pivots,
        ),
        Family::histograms(
            "ticketrail_saga_start_to_end_seconds",
            "Time from the start of a saga until it was completed or compensated. Each node reports what it measured as the leader.",
            MILLIS_PER_SECOND,
            ends,
        ),
        Family::histograms(
            "ticketrail_saga_step_duration_seconds",
            "Time from the beginning of a step until it was done, including retries. A step with items counts once. Each node \
             reports what it measured as the leader.",
            MILLIS_PER_SECOND,
            steps,
        ),
    ]
}

/// One sample of each family, for the reference.
#[cfg(test)]
pub(super) fn of_one_each() -> [Family; 4] {
    let times = || ticketrail_storage::histogram::Histogram::new(&[]).read();
    let kinds = [SagaSpanKind::Pivot, SagaSpanKind::Completed, SagaSpanKind::Step(String::new())];
    let sagas = kinds.map(|kind| (SagaSpan { saga: Default::default(), kind }, times())).into();
    families(Durations { acks: [(Default::default(), times())].into(), sagas })
}
