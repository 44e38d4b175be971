//! Sagas as the nodes show them: waits at a follower, and the counts of the leader's scan.

use std::time::Duration;

use ticketrail_core::command::{
    CancelSaga, Commit, PutSaga, SagaChange, SagaDefinition, SagaKey, SagaName, SagaStep, SagaVerb, StartSaga,
};
use ticketrail_core::{Answer, Command, Query};
use ticketrail_node::call::Freshness;
use ticketrail_node::{CountBudget, Handle};
use ticketrail_poll::pass_async;
use tokio::time::{Instant, timeout};

use crate::cluster::Cluster;
use crate::rig::{Rig, call};

const MINUTE: Duration = Duration::from_secs(60);

fn order(id: usize) -> SagaKey {
    SagaKey { namespace: "default".into(), definition: "order".into(), id: id.to_string(), shadow: false }
}

fn change(ids: std::ops::Range<usize>, verb: &SagaVerb) -> Command {
    let saga = ids.map(|id| SagaChange { saga: Some(order(id)), verb: Some(verb.clone()) }).collect();
    Command::Commit(Commit { saga, atomic: true, ..Commit::default() })
}

/// Starts so many sagas, which are `PLACED` and wait for a signal.
async fn place(handle: &Handle, orders: usize) {
    let steps = vec![
        SagaStep { name: "place".into(), status: "PLACED".into(), ..SagaStep::default() },
        SagaStep { name: "accept".into(), signal: true, ..SagaStep::default() },
    ];
    let definition =
        Some(SagaDefinition { name: "order".into(), steps, deadline_ms: 900_000, ..SagaDefinition::default() });
    call(handle, Command::PutSaga(PutSaga { namespace: "default".into(), definition })).await.expect("a definition");
    for first in (0..orders).step_by(250) {
        call(handle, change(first..orders.min(first + 250), &SagaVerb::Start(StartSaga::default())))
            .await
            .expect("starts");
    }
}

#[tokio::test]
async fn a_follower_wakes_those_who_wait_for_a_saga_and_only_the_leader_times_it() {
    let mut cluster = Cluster::of(3).await;
    cluster.start_all().await;
    let at = cluster.leader().await;
    let [leader, follower] = [at, (at + 1) % 3].map(|at| cluster.running[&at].node.handle());
    place(&leader, 1).await;
    let saga = order(0);
    let mut waiting = Box::pin(follower.wait_for_saga(&saga, Some("PLACED"), MINUTE));
    assert!(timeout(Duration::from_millis(200), &mut waiting).await.is_err(), "expected it to wait");
    call(&leader, change(0..1, &SagaVerb::Cancel(CancelSaga::default()))).await.expect("a cancel");
    // Without a hint, it would look again only after 10 s.
    timeout(Duration::from_secs(8), waiting).await.expect("an answer at once").expect("no refusal");
    let timed = cluster.running.values().flat_map(|running| running.node.handle().durations().sagas.into_values());
    assert_eq!(timed.map(|times| times.count()).sum::<u64>(), 1);
}

#[tokio::test(start_paused = true)]
async fn too_many_sagas_to_count_at_once_are_counted_by_the_scan() {
    let rig = Rig::simulated().await;
    place(&rig.handle, 1_001).await;
    let placed = async || {
        let query =
            Query::SagaDefinition { saga: SagaName { namespace: "default".into(), name: "order".into() }, version: 0 };
        let (answer, _) = rig.handle.query(query, Freshness::Linearizable).await.expect("an answer");
        let Answer::SagaDefinitions(found) = answer else { panic!("expected a definition, but got {answer:?}") };
        let mut counted = rig.handle.saga_statuses(&found, &mut CountBudget::default()).await.expect("counts");
        counted.remove(0).map(|statuses| statuses.sagas["PLACED"])
    };
    assert_eq!(placed().await, None);
    // Nothing moves this saga, so the wait lasts as long as it may.
    let begun = Instant::now();
    rig.handle.wait_for_saga(&order(0), None, MINUTE * 5).await.expect("no refusal");
    assert_eq!(begun.elapsed().as_secs(), 60);
    pass_async(Duration::from_secs(5)).await;
    assert_eq!(placed().await, Some(1_001));
    rig.call(change(0..2, &SagaVerb::Cancel(CancelSaga::default()))).await.expect("cancels");
    assert_eq!(placed().await, Some(999));
    rig.stop().await;
}
