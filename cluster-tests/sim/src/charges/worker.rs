//! Workers that bring charges to the gateway.

use std::time::Duration;

use ticketrail_poll::pass_async;
use ticketrail_proto::v1;
use ticketrail_proto::v1::queue_service_client::QueueServiceClient;
use ticketrail_proto::v1::settle_result::Outcome;
use ticketrail_proto::v1::settlement::Verdict;

use super::gateway::Attempt;
use super::{NAMESPACE, QUEUES, Shared};
use crate::nodes::request_id;
use crate::rng::Rng;
use crate::sagas::definitions::duration;

/// How long a receive waits.
const WAIT: Duration = Duration::from_millis(500);
/// The pause after a receive that failed.
const AGAIN: Duration = Duration::from_millis(100);

/// Works until the run ends.
pub(super) async fn run(shared: Shared, mut rng: Rng, lease: Duration) {
    loop {
        match receive(&shared, &mut rng, lease).await {
            Some(deliveries) => {
                for delivery in deliveries {
                    carry_out(&shared, &mut rng, delivery, lease).await;
                }
            }
            None => pass_async(AGAIN).await,
        }
    }
}

async fn receive(shared: &Shared, rng: &mut Rng, lease: Duration) -> Option<Vec<v1::Delivery>> {
    let [one, other] = QUEUES.map(str::to_owned);
    let (queue, more) = if rng.chance(50) { (one, other) } else { (other, one) };
    let request = v1::ReceiveRequest {
        request_id: request_id(rng),
        namespace: NAMESPACE.to_owned(),
        queue,
        more_queues: vec![more],
        max_messages: u32::try_from(rng.between(1, 3)).unwrap_or(1),
        wait: Some(duration(WAIT)),
        lease: Some(duration(lease)),
        ..v1::ReceiveRequest::default()
    };
    let receive = |channel| async move { QueueServiceClient::new(channel).receive(request).await };
    Some(shared.nodes.ask(rng, WAIT, receive).await.ok()?.deliveries)
}

async fn carry_out(shared: &Shared, rng: &mut Rng, delivery: v1::Delivery, lease: Duration) {
    let message = delivery.message.unwrap_or_default();
    let (id, time) = (String::from_utf8_lossy(&message.body).into_owned(), message.enqueued_at.unwrap_or_default());
    let attempt = Attempt { enqueued_at: (time.seconds, time.nanos), receive_count: delivery.receive_count };
    // A delivery that was long on its way, or waited in its batch, can come after the ack of a later one.
    if let Some(acked) = shared.gateway.of(&id).acked.filter(|acked| attempt > *acked) {
        shared.wrong(format!("expected {id} never again after the ack of {acked:?}, but got {attempt:?}"));
    }
    pass_async(rng.millis(0, 40)).await;
    let verdict = if shared.gateway.is_down() {
        if rng.chance(20) {
            // The gateway does not answer, so the worker waits for longer than its lease.
            pass_async(lease + AGAIN).await;
        }
        let delay = rng.chance(50).then(|| duration(rng.millis(1, 800)));
        Verdict::Unavailable(v1::Unavailable { code: "GATEWAY_503".to_owned(), delay, ..Default::default() })
    } else if !shared.is_calm() && rng.chance(25) {
        Verdict::Reject(v1::Reject { code: "CARD_DECLINED".to_owned(), ..Default::default() })
    } else if !shared.is_calm() && rng.chance(25) {
        Verdict::Retry(v1::Retry { code: "TIMEOUT".to_owned(), ..Default::default() })
    } else {
        shared.gateway.charge(&id);
        if !shared.is_calm() && rng.chance(10) {
            // The worker dies before its ack.
            return;
        }
        Verdict::Ack(v1::Ack::default())
    };
    shared.trace.tell("charges", format_args!("{id} as {}: {verdict:?}", delivery.receive_count));
    let is_ack = matches!(verdict, Verdict::Ack(_));
    let settlement = v1::Settlement { lease_token: delivery.lease_token, verdict: Some(verdict) };
    let request = v1::SettleRequest {
        request_id: request_id(rng),
        settlements: vec![settlement],
        ..v1::SettleRequest::default()
    };
    let settle = |channel| {
        let request = request.clone();
        async move { QueueServiceClient::new(channel).settle(request).await }
    };
    let settled = shared.nodes.insist(rng, settle).await;
    let results = settled.map(|settled| settled.results).unwrap_or_default();
    if is_ack
        && matches!(results.as_slice(), [v1::SettleResult { outcome: Some(Outcome::Acked(_)) }])
        && let Some(before) = shared.gateway.acked(&id, attempt)
    {
        shared.wrong(format!("expected one ack of {id}, but {before:?} and {attempt:?} have one"));
    }
}
