//! The operator: tries the breaker by hand, pauses keys, and redrives dead letters until none is left.

use std::time::Duration;

use ticketrail_poll::pass_async;
use ticketrail_proto::v1;
use ticketrail_proto::v1::admin_service_client::AdminServiceClient;
use ticketrail_proto::v1::dead_letter_service_client::DeadLetterServiceClient;
use ticketrail_proto::v1::dependency_service_client::DependencyServiceClient;
use tokio::task::JoinHandle;
use tonic::Code;

use super::{CUSTOMERS, DEAD, DEPENDENCY, NAMESPACE, QUEUES, Shared};
use crate::nodes::request_id;
use crate::rng::Rng;
use crate::sagas::definitions::duration;

/// The pause between two looks.
const LOOK: Duration = Duration::from_millis(300);

/// Works until all charges were sent, and no queue has a message left.
pub(super) async fn run(shared: Shared, mut rng: Rng, sending: JoinHandle<()>) {
    while !shared.is_calm() {
        pass_async(rng.millis(300, 1_500)).await;
        match rng.below(10) {
            0 => set_breaker(&shared, &mut rng, true).await,
            1..=3 => set_breaker(&shared, &mut rng, false).await,
            4 => cancel_redrive(&shared, &mut rng).await,
            5 => pause_keys(&shared, &mut rng).await,
            _ => redrive(&shared, &mut rng).await,
        }
    }
    // A breaker that the operator has opened stays open until the operator closes it.
    set_breaker(&shared, &mut rng, false).await;
    while !sending.is_finished() || !is_all_done(&shared, &mut rng).await {
        pass_async(LOOK).await;
        redrive(&shared, &mut rng).await;
    }
}

async fn set_breaker(shared: &Shared, rng: &mut Rng, open: bool) {
    let (namespace, dependency) = (NAMESPACE.to_owned(), DEPENDENCY.to_owned());
    let (request_id, reason) = (request_id(rng), "to see what happens".to_owned());
    let set = |channel| {
        let (namespace, dependency, reason) = (namespace.clone(), dependency.clone(), reason.clone());
        let request_id = request_id.clone();
        async move {
            let mut client = DependencyServiceClient::new(channel);
            if open {
                let request =
                    v1::OpenBreakerRequest { request_id, namespace, dependency, reason, ..Default::default() };
                client.open_breaker(request).await.map(|answered| answered.map(drop))
            } else {
                let request =
                    v1::CloseBreakerRequest { request_id, namespace, dependency, reason, ..Default::default() };
                client.close_breaker(request).await.map(|answered| answered.map(drop))
            }
        }
    };
    shared.expect("set the breaker", shared.nodes.insist(rng, set).await, &[]);
}

fn customer(rng: &mut Rng) -> String {
    format!("customer-{}", rng.below(CUSTOMERS))
}

/// Pauses two keys for a time, so their messages are delivered only if the pause ends by itself.
async fn pause_keys(shared: &Shared, rng: &mut Rng) {
    let rule = Some(v1::KeyRule { paused: Some(true), ..Default::default() });
    let request = v1::PutKeyRuleRequest {
        request_id: request_id(rng),
        namespace: NAMESPACE.to_owned(),
        queue: QUEUES[0].to_owned(),
        key: customer(rng),
        rule,
        replace: false,
        pause_for: Some(duration(rng.millis(100, 2_000))),
        more: vec![v1::KeyRuleChange { key: customer(rng), rule }],
    };
    let pause = |channel| {
        let request = request.clone();
        async move { AdminServiceClient::new(channel).put_key_rule(request).await }
    };
    shared.expect("pause keys", shared.nodes.insist(rng, pause).await, &[]);
}

async fn redrive(shared: &Shared, rng: &mut Rng) {
    let key = (!shared.is_calm() && rng.chance(20)).then(|| customer(rng));
    let request = v1::StartRedriveRequest {
        filter: key.map(|key| v1::DeadLetterFilter { key: Some(key), ..Default::default() }),
        request_id: request_id(rng),
        namespace: NAMESPACE.to_owned(),
        queue: DEAD.to_owned(),
        rate: if shared.is_calm() || rng.chance(50) { 0 } else { 3 },
        max_redrives: 1_000,
        ..v1::StartRedriveRequest::default()
    };
    let start = |channel| {
        let request = request.clone();
        async move { DeadLetterServiceClient::new(channel).start_redrive(request).await }
    };
    // Another one runs.
    shared.expect("start a redrive", shared.nodes.insist(rng, start).await, &[Code::FailedPrecondition]);
}

async fn cancel_redrive(shared: &Shared, rng: &mut Rng) {
    let request = v1::CancelRedriveRequest {
        request_id: request_id(rng),
        namespace: NAMESPACE.to_owned(),
        queue: DEAD.to_owned(),
    };
    let cancel = |channel| {
        let request = request.clone();
        async move { DeadLetterServiceClient::new(channel).cancel_redrive(request).await }
    };
    // None runs.
    shared.expect("cancel a redrive", shared.nodes.insist(rng, cancel).await, &[Code::NotFound]);
}

/// Whether the queues and the dead letters are empty.
async fn is_all_done(shared: &Shared, rng: &mut Rng) -> bool {
    // A message that is redriven goes from the dead letters to a queue, and one that fails goes back.
    for queue in [DEAD, QUEUES[0], QUEUES[1], DEAD] {
        let get = |channel| {
            let request = v1::GetQueueRequest {
                namespace: NAMESPACE.to_owned(),
                queue: queue.to_owned(),
                ..v1::GetQueueRequest::default()
            };
            async move { AdminServiceClient::new(channel).get_queue(request).await }
        };
        let Ok(got) = shared.nodes.insist(rng, get).await else { return false };
        let stats = got.queue.and_then(|queue| queue.stats).unwrap_or_default();
        if stats.ready + stats.delayed + stats.blocked + stats.leased > 0 {
            return false;
        }
    }
    true
}
