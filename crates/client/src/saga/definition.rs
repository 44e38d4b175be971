//! Definitions of sagas.

use std::time::Duration;

use ticketrail_proto::v1;

use crate::wire;

/// The definition of a saga: its steps, and what happens if one fails. Store it with
/// [`Admin::put_saga_definition`](crate::Admin::put_saga_definition).
///
/// - It needs a [deadline](Definition::deadline).
/// - At most one step is the [pivot](Step::pivot), the point of no return. Each other step comes before it or after it.
/// - Only a step with a queue, before the pivot, can have an [undo](Step::undo).
///
/// ```
/// use std::time::Duration;
/// use ticketrail_client::saga::{Definition, Review, Step};
///
/// let minutes = |minutes: u64| Duration::from_secs(60 * minutes);
/// let order = Definition::new("order")
///     .deadline(minutes(15))
///     .step(Step::queue("reserve-stock", "stock.reserve").undo("stock.release").status("STOCK_RESERVED"))
///     .step(Step::queue("fraud-check", "fraud.check").after([])) // at once, beside reserve-stock
///     .step(
///         Step::queue("authorise-payment", "payment.authorise")
///             .undo("payment.void")
///             .after(["reserve-stock", "fraud-check"]),
///     )
///     .step(Step::signal("store-accepts").window(minutes(2)))
///     .step(Step::instant("confirm").pivot().status("CONFIRMED"))
///     .step(Step::queue("notify", "notify.confirmed").optional())
///     .cancelled("CANCELLED")
///     .review(Review::new("NEEDS_REVIEW").owner("orders-team").queue("orders.review"));
/// assert_eq!(order.name(), "order");
/// ```
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Definition {
    wire: v1::SagaDefinition,
}

impl Definition {
    /// A definition without steps. The name has 1-200 bytes of `A-Z a-z 0-9 . _ - / :`.
    pub fn new(name: impl Into<String>) -> Self {
        Self { wire: v1::SagaDefinition { name: name.into(), ..Default::default() } }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.wire.name
    }

    /// How long a saga may take until its pivot begins, or until its end if it has no pivot; 1 s to 366 days. Past that it is
    /// cancelled. Every definition needs a deadline.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.wire.deadline = Some(wire::to_duration(deadline));
        self
    }

    /// Adds a step, at most 32. It comes after the step added before it, unless [`Step::after`] says otherwise.
    pub fn step(mut self, step: Step) -> Self {
        self.wire.steps.push(step.wire);
        self
    }

    /// The status of a saga that was undone; at most 256 bytes.
    pub fn cancelled(mut self, status: impl Into<String>) -> Self {
        self.wire.cancelled.get_or_insert_default().status = status.into();
        self
    }

    /// The topic that gets an event when a saga was undone.
    pub fn cancelled_event(mut self, topic: impl Into<String>) -> Self {
        self.wire.cancelled.get_or_insert_default().publish = topic.into();
        self
    }

    /// What happens to a step that needs a person.
    pub fn review(mut self, review: Review) -> Self {
        self.wire.review = Some(review.wire);
        self
    }

    /// How long a finished saga can be looked at, and a repeated start is answered as one, 1 s to 366 days. Default 7 days.
    pub fn retention(mut self, retention: Duration) -> Self {
        self.wire.retention = Some(wire::to_duration(retention));
        self
    }

    /// For how long after a saga's end its id is refused, 1 s to 400 days. Default 400 days. A later saga with that id has the same
    /// idempotency keys, so make it longer than any partner remembers those.
    pub fn id_retention(mut self, retention: Duration) -> Self {
        self.wire.id_retention = Some(wire::to_duration(retention));
        self
    }

    /// Lets the messages of a queue start, signal and cancel its sagas.
    pub fn events(mut self, events: Events) -> Self {
        self.wire.events = Some(events.wire);
        self
    }

    /// Adds a path in the input or in the output of an outer step, at most 16. It gives a search key as soon as it can be read: a
    /// string or an integer, or each element of a list of those. Any other value gives a [`SearchGap`](super::SearchGap), and never
    /// fails the saga.
    ///
    /// ```
    /// # use ticketrail_client::saga::Definition;
    /// let order = Definition::new("order").search("input.customer").search("steps.pay.output.payment_id");
    /// ```
    pub fn search(mut self, path: impl Into<String>) -> Self {
        self.wire.search.push(path.into());
        self
    }

    /// The definition as protobuf, for tools that read or write definitions.
    pub fn into_proto(self) -> v1::SagaDefinition {
        self.wire
    }
}

impl From<v1::SagaDefinition> for Definition {
    fn from(wire: v1::SagaDefinition) -> Self {
        Self { wire }
    }
}

/// One step of a saga. Its name has 1-200 bytes of `A-Z a-z 0-9 . _ - / :`, and is unique in its definition.
#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    wire: v1::SagaStep,
}

impl Step {
    fn new(name: impl Into<String>) -> Self {
        Self { wire: v1::SagaStep { name: name.into(), ..Default::default() } }
    }

    /// A step that a worker of this queue carries out.
    pub fn queue(name: impl Into<String>, queue: impl Into<String>) -> Self {
        let mut step = Self::new(name);
        step.wire.queue = queue.into();
        step
    }

    /// A step that waits for [`Saga::complete`](super::Saga::complete), such as the answer of a store.
    pub fn signal(name: impl Into<String>) -> Self {
        let mut step = Self::new(name);
        step.wire.signal = true;
        step
    }

    /// A step that is done as soon as it is reached: it sets a status, publishes an event, or is the pivot.
    pub fn instant(name: impl Into<String>) -> Self {
        Self::new(name)
    }

    /// A step that is done after this time, 1 ms to 366 days: a pause between two other steps.
    pub fn pause(name: impl Into<String>, time: Duration) -> Self {
        let mut step = Self::new(name);
        step.wire.wait = Some(wire::to_duration(time));
        step
    }

    /// A step that is done at the RFC 3339 time that `path` leads to, in the input or an earlier output; at most 366 days ahead.
    /// A past time does not wait.
    ///
    /// ```
    /// # use ticketrail_client::saga::Step;
    /// let departure = Step::pause_until("departure", "steps.flight.output.departs_at");
    /// ```
    pub fn pause_until(name: impl Into<String>, path: impl Into<String>) -> Self {
        let mut step = Self::new(name);
        step.wire.wait_until = path.into();
        step
    }

    /// A step that runs its [inner steps](Step::step) for each item of the list that `path` leads to, in the input or an earlier
    /// output. The list has at most 1,000 items, of which 32 are open at a time. An empty list skips the step.
    ///
    /// The body of an inner step's message is the item. The step `reserve` of the item at index 3 is named `reserve[3]`.
    ///
    /// ```
    /// # use ticketrail_client::saga::Step;
    /// let lines = Step::each("lines", "input.lines")
    ///     .step(Step::queue("reserve", "stock.reserve-line").undo("stock.release-line"))
    ///     .step(Step::queue("wrap", "gift.wrap").when("has(item.gift) and item.gift"));
    /// ```
    pub fn each(name: impl Into<String>, path: impl Into<String>) -> Self {
        let mut step = Self::new(name);
        step.wire.each = path.into();
        step
    }

    /// Adds an inner step to a [`Step::each`], after the one added before it. It is a [`Step::queue`], and may have an undo, a
    /// condition, a window and retries, and be optional. It counts among the definition's 32 steps.
    pub fn step(mut self, inner: Step) -> Self {
        self.wire.steps.push(inner.wire);
        self
    }

    /// Runs the step only if this condition holds when the step is reached, and skips it otherwise; at most 256 bytes. It may
    /// read `input`, its `item`, and `steps.NAME` of an earlier step. Outside `has`, a missing path is never false: the step
    /// fails with the code `CONDITION`.
    ///
    /// ```
    /// # use ticketrail_client::saga::Step;
    /// let car = Step::queue("car", "car.book").undo("car.cancel").when("has(input.car)");
    /// let approve = Step::signal("approve").when(r#"steps.fraud.output.risk == "high""#);
    /// ```
    pub fn when(mut self, condition: impl Into<String>) -> Self {
        self.wire.when = condition.into();
        self
    }

    /// The path of a string or an integer in the input, the item or an earlier output. In a queue with
    /// [`key_by`](field@crate::QueueConfig::key_by), it is the key of the messages of this step and of its undo. Default: the headers
    /// of the saga's start give the key.
    ///
    /// ```
    /// # use ticketrail_client::saga::Step;
    /// let lines = Step::each("lines", "input.lines").step(Step::queue("print", "labels").key("item.seller"));
    /// ```
    pub fn key(mut self, path: impl Into<String>) -> Self {
        self.wire.key = path.into();
        self
    }

    /// The type of the [event](Events) that completes this signal. The event's body is the step's output.
    pub fn done_on(mut self, event_type: impl Into<String>) -> Self {
        self.wire.done_on = event_type.into();
        self
    }

    /// The type of the [event](Events) that fails this signal.
    pub fn fail_on(mut self, event_type: impl Into<String>) -> Self {
        self.wire.fail_on = event_type.into();
        self
    }

    /// The queue whose worker undoes the step. Without it there is nothing to undo. Only for steps with a queue, before the
    /// pivot.
    pub fn undo(mut self, queue: impl Into<String>) -> Self {
        self.wire.undo = queue.into();
        self
    }

    /// The steps that this one comes after; none: it starts with the saga. Default: the step added before it.
    pub fn after<'a>(mut self, steps: impl AsRef<[&'a str]>) -> Self {
        let steps = steps.as_ref().iter().map(|&step| step.to_owned()).collect();
        self.wire.after = Some(v1::SagaAfter { steps });
        self
    }

    /// Makes this step the point of no return. After it nothing is undone, and every later step is retried until it is
    /// done.
    pub fn pivot(mut self) -> Self {
        self.wire.pivot = true;
        self
    }

    /// The saga's status once this step is done; at most 256 bytes. If several steps are done, the last one in the definition
    /// counts.
    pub fn status(mut self, status: impl Into<String>) -> Self {
        self.wire.status = status.into();
        self
    }

    /// The topic that gets an event when this step is done.
    pub fn publish(mut self, topic: impl Into<String>) -> Self {
        self.wire.publish = topic.into();
        self
    }

    /// How long the step may take, 1 s to 366 days. Before the pivot, at most the deadline, which is also the default. Only for
    /// steps with a queue or a signal.
    pub fn window(mut self, window: Duration) -> Self {
        self.wire.window = Some(wire::to_duration(window));
        self
    }

    /// Lets the saga go on if this step fails. If its outcome is unknown and it has an undo, it is undone at once. Only for steps
    /// with a queue or a signal, and not for the pivot.
    pub fn optional(mut self) -> Self {
        self.wire.optional = true;
        self
    }

    /// How often the step's message is tried, 1 to 100; 0: no limit. This does not count for an undo, the pivot, and the steps
    /// after it. Default: the queue's.
    pub fn max_attempts(mut self, attempts: u32) -> Self {
        self.wire.retry.get_or_insert_default().max_attempts = Some(attempts);
        self
    }

    /// How the step's message is retried. Replaces [`Step::max_attempts`] and [`Step::backoff`].
    pub fn retry(mut self, retry: crate::MessageRetry) -> Self {
        let [backoff_base, backoff_cap] =
            [retry.backoff_base, retry.backoff_cap].map(|time| time.map(wire::to_duration));
        self.wire.retry = Some(v1::RetryPolicy { max_attempts: retry.max_attempts, backoff_base, backoff_cap });
        self
    }

    /// The backoff of the step's message, as [`NewMessage::backoff`](crate::NewMessage::backoff). Default: the queue's.
    pub fn backoff(mut self, base: Duration, cap: Duration) -> Self {
        let retry = self.wire.retry.get_or_insert_default();
        retry.backoff_base = Some(wire::to_duration(base));
        retry.backoff_cap = Some(wire::to_duration(cap));
        self
    }
}

/// A queue whose messages drive the sagas of a definition. Its only worker is the cluster.
///
/// A message's group is the saga's id. Its type says what it does: [start](Events::start) the saga, [cancel](Events::cancel) it,
/// or end a signal ([`Step::done_on`], [`Step::fail_on`]). A message that cannot be applied becomes a dead letter.
///
/// ```
/// # use std::time::Duration;
/// use ticketrail_client::saga::{Definition, Events, Step};
///
/// let order = Definition::new("order")
///     .deadline(Duration::from_secs(900))
///     .events(Events::new("order.events").start("OrderPlaced").cancel("OrderCancelled"))
///     .step(Step::signal("approve").done_on("Approved").fail_on("Declined"));
/// ```
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Events {
    wire: v1::SagaEvents,
}

impl Events {
    /// The events in this queue. It feeds only one definition, and naming it needs the permission `receive` on it.
    pub fn new(queue: impl Into<String>) -> Self {
        Self { wire: v1::SagaEvents { queue: queue.into(), ..Default::default() } }
    }

    /// The type of the event that starts a saga. The event's body is the input.
    pub fn start(mut self, event_type: impl Into<String>) -> Self {
        self.wire.start = event_type.into();
        self
    }

    /// The type of the event that cancels a saga.
    pub fn cancel(mut self, event_type: impl Into<String>) -> Self {
        self.wire.cancel = event_type.into();
        self
    }
}

/// What happens to a step that needs a person: an undo, the pivot, or a step after it, that has failed for too long.
#[derive(Debug, Clone, PartialEq)]
pub struct Review {
    wire: v1::SagaReview,
}

impl Review {
    /// The status of a saga while an undo or the pivot needs a person; at most 256 bytes.
    pub fn new(status: impl Into<String>) -> Self {
        Self { wire: v1::SagaReview { status: status.into(), ..Default::default() } }
    }

    /// Who looks after it; at most 256 bytes.
    pub fn owner(mut self, owner: impl Into<String>) -> Self {
        self.wire.owner = owner.into();
        self
    }

    /// The queue that gets a message for each such step.
    pub fn queue(mut self, queue: impl Into<String>) -> Self {
        self.wire.queue = queue.into();
        self
    }

    /// For how long the step is retried before, 1 s to 366 days. Default 24 hours.
    pub fn after(mut self, time: Duration) -> Self {
        self.wire.after = Some(wire::to_duration(time));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_definition_says_all_that_the_protocol_can_say() {
        let second = Duration::from_secs(1);
        let seconds = |seconds| Some(prost_types::Duration { seconds, nanos: 0 });
        let built = Definition::new("order")
            .deadline(second)
            .step(
                Step::queue("pay", "payment")
                    .undo("void")
                    .status("PAID")
                    .after([])
                    .window(second * 2)
                    .max_attempts(3)
                    .backoff(second, second * 9),
            )
            .step(Step::signal("accept").optional())
            .step(Step::instant("confirm").pivot().publish("events").after(["pay", "accept"]))
            .step(Step::pause("rest", second * 3))
            .cancelled("CANCELLED")
            .cancelled_event("events")
            .review(Review::new("REVIEW").owner("team").queue("review").after(second * 4))
            .search("input.customer")
            .search("steps.pay.output.id")
            .retention(second * 5)
            .id_retention(second * 6);
        let step = |name: &str| v1::SagaStep { name: name.to_owned(), ..Default::default() };
        let after = |steps: &[&str]| Some(v1::SagaAfter { steps: steps.iter().map(|&step| step.to_owned()).collect() });
        let expected = v1::SagaDefinition {
            name: "order".to_owned(),
            steps: vec![
                v1::SagaStep {
                    queue: "payment".to_owned(),
                    undo: "void".to_owned(),
                    status: "PAID".to_owned(),
                    after: after(&[]),
                    window: seconds(2),
                    retry: Some(v1::RetryPolicy {
                        max_attempts: Some(3),
                        backoff_base: seconds(1),
                        backoff_cap: seconds(9),
                    }),
                    ..step("pay")
                },
                v1::SagaStep { signal: true, optional: true, ..step("accept") },
                v1::SagaStep {
                    pivot: true,
                    publish: "events".to_owned(),
                    after: after(&["pay", "accept"]),
                    ..step("confirm")
                },
                v1::SagaStep { wait: seconds(3), ..step("rest") },
            ],
            deadline: seconds(1),
            cancelled: Some(v1::SagaEnd { status: "CANCELLED".to_owned(), publish: "events".to_owned() }),
            review: Some(v1::SagaReview {
                status: "REVIEW".to_owned(),
                owner: "team".to_owned(),
                queue: "review".to_owned(),
                after: seconds(4),
            }),
            retention: seconds(5),
            id_retention: seconds(6),
            events: None,
            search: vec!["input.customer".to_owned(), "steps.pay.output.id".to_owned()],
        };
        assert_eq!(built.clone().into_proto(), expected);
        assert_eq!(Definition::from(expected), built);
    }
}
