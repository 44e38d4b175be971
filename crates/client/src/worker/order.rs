//! The order in which a participant names its queues: undos first, then later steps. So sagas finish before new ones begin.

use std::cmp::Reverse;

use ticketrail_proto::v1;

/// One receive in so many begins with the queue that was served longest ago, so that none starves.
const FAIR_EVERY: u64 = 16;

pub(super) struct Order {
    /// In reverse order of registration.
    queues: Vec<Ranked>,
    /// The number of the latest receive.
    receives: u64,
}

struct Ranked {
    name: String,
    /// The fewest steps that came before one of its steps. Until one is delivered, only queues of undos rank higher.
    rank: u32,
    /// The number of the last receive that brought a message of it.
    served: u64,
}

impl Order {
    /// The order for the queues of `request`. Those in `undo_queues` have no steps.
    pub(super) fn new(request: &v1::ReceiveRequest, undo_queues: &[String]) -> Self {
        let ranked = |name: &String| {
            let rank = if undo_queues.contains(name) { u32::MAX } else { u32::MAX - 1 };
            Ranked { name: name.clone(), rank, served: 0 }
        };
        Self { queues: request.more_queues.iter().rev().chain([&request.queue]).map(ranked).collect(), receives: 0 }
    }

    /// Names the queues of a new receive.
    pub(super) fn arrange(&mut self, request: &mut v1::ReceiveRequest) {
        self.receives += 1;
        let mut queues: Vec<_> = self.queues.iter().collect();
        if self.receives.is_multiple_of(FAIR_EVERY) {
            queues.sort_by_key(|queue| (queue.served, Reverse(queue.rank)));
        } else {
            queues.sort_by_key(|queue| (Reverse(queue.rank), queue.served));
        }
        let mut names = queues.into_iter().map(|queue| queue.name.clone());
        request.queue = names.next().unwrap_or_default();
        request.more_queues = names.collect();
    }

    /// Learns from a delivery of the latest receive.
    pub(super) fn note(&mut self, delivery: &v1::Delivery) {
        let name = delivery.message.as_ref().map(|message| &message.queue);
        let Some(queue) = self.queues.iter_mut().find(|queue| Some(&queue.name) == name) else { return };
        queue.served = self.receives;
        if let Some(step) = delivery.saga.as_ref().filter(|step| !step.undo) {
            queue.rank = queue.rank.min(step.steps_before);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undos_come_first_then_later_steps_and_none_starves() {
        let more_queues = vec!["refund".to_owned(), "charge".to_owned()];
        let mut request = v1::ReceiveRequest { queue: "ship".to_owned(), more_queues, ..Default::default() };
        let mut order = Order::new(&request, &["refund".to_owned()]);
        let mut receive = |queue: &str, steps_before| {
            order.arrange(&mut request);
            let message = Some(v1::Message { queue: queue.to_owned(), ..Default::default() });
            let saga = Some(v1::SagaDelivery { undo: queue == "refund", steps_before, ..Default::default() });
            order.note(&v1::Delivery { message, saga, ..Default::default() });
            format!("{} {}", request.queue, request.more_queues.join(" "))
        };
        assert_eq!(receive("charge", 0), "refund charge ship");
        assert_eq!(receive("ship", 1), "refund ship charge");
        for _ in 3..FAIR_EVERY {
            assert_eq!(receive("refund", 0), "refund ship charge");
        }
        assert_eq!(receive("charge", 0), "charge ship refund");
        assert_eq!(receive("refund", 0), "refund ship charge");
    }
}
