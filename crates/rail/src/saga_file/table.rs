//! A definition with the keys that a file has: for exports, comparisons and views.

use std::time::Duration;

use serde::Serialize;
use ticketrail_client::saga::Definition;

use crate::empty::literal;
use crate::settings::dependency::Span;

/// A definition without its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct SagaTable {
    #[serde(skip_serializing_if = "Option::is_none")]
    deadline: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retention: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id_retention: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) events: Option<EventsTable>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) cancelled: EndTable,
    #[serde(skip_serializing_if = "Option::is_none")]
    review: Option<ReviewTable>,
    pub(crate) steps: Vec<StepTable>,
    #[serde(skip_serializing_if = "is_default")]
    search: Vec<String>,
}

/// The queue whose messages drive the sagas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct EventsTable {
    pub(crate) queue: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) start: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) cancel: String,
}

/// The end of a saga that was undone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct EndTable {
    #[serde(skip_serializing_if = "is_default")]
    status: String,
    #[serde(skip_serializing_if = "is_default", serialize_with = "literal::name")]
    pub(crate) publish: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct ReviewTable {
    #[serde(skip_serializing_if = "is_default")]
    status: String,
    #[serde(skip_serializing_if = "is_default")]
    owner: String,
    #[serde(skip_serializing_if = "is_default", serialize_with = "literal::name")]
    queue: String,
    #[serde(skip_serializing_if = "is_default")]
    after: Option<Span>,
}

/// A step. An empty text means none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct StepTable {
    pub(crate) name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) after: Option<Vec<String>>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) when: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) queue: String,
    #[serde(skip_serializing_if = "is_default", serialize_with = "literal::name")]
    pub(crate) undo: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) key: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) signal: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) done_on: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) fail_on: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) wait: Option<Span>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) wait_until: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) each: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) pivot: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) status: String,
    #[serde(skip_serializing_if = "is_default", serialize_with = "literal::name")]
    pub(crate) publish: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) window: Option<Span>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) optional: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) retry: RetryTable,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) steps: Vec<StepTable>,
}

/// How a message is retried. `None`: as its queue says.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, serde::Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RetryTable {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) max_attempts: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) backoff_base: Option<Span>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) backoff_cap: Option<Span>,
}

impl RetryTable {
    /// The policy of the protocol with these fields.
    pub(crate) fn new<T>(max_attempts: Option<u32>, base: Option<T>, cap: Option<T>) -> Self
    where
        Duration: TryFrom<T>,
    {
        Self { max_attempts, backoff_base: span(base), backoff_cap: span(cap) }
    }
}

/// Whether a file leaves this value out.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A duration of the protocol.
pub(crate) fn span<T>(time: Option<T>) -> Option<Span>
where
    Duration: TryFrom<T>,
{
    time.and_then(|time| Duration::try_from(time).ok()).map(Span)
}

impl SagaTable {
    pub(crate) fn of(definition: &Definition) -> Self {
        let wire = definition.clone().into_proto();
        let flat = wire.steps.into_iter().flat_map(|mut step| {
            let inner = std::mem::take(&mut step.steps);
            [(false, step)].into_iter().chain(inner.into_iter().map(|step| (true, step)))
        });
        let mut steps: Vec<StepTable> = Vec::new();
        for (is_inner, step) in flat {
            let retry = step.retry.map(|it| RetryTable::new(it.max_attempts, it.backoff_base, it.backoff_cap));
            let table = StepTable {
                name: step.name,
                after: step.after.map(|after| after.steps),
                when: step.when,
                queue: step.queue,
                undo: step.undo,
                key: step.key,
                signal: step.signal,
                done_on: step.done_on,
                fail_on: step.fail_on,
                wait: span(step.wait),
                wait_until: step.wait_until,
                each: step.each,
                pivot: step.pivot,
                status: step.status,
                publish: step.publish,
                window: span(step.window),
                optional: step.optional,
                retry: retry.unwrap_or_default(),
                steps: Vec::new(),
            };
            match steps.last_mut().filter(|_| is_inner) {
                Some(each) => each.steps.push(table),
                None => steps.push(table),
            }
        }
        let cancelled = wire.cancelled.unwrap_or_default();
        Self {
            deadline: span(wire.deadline),
            retention: span(wire.retention),
            id_retention: span(wire.id_retention),
            events: wire.events.map(|it| EventsTable { queue: it.queue, start: it.start, cancel: it.cancel }),
            cancelled: EndTable { status: cancelled.status, publish: cancelled.publish },
            review: wire.review.map(|it| ReviewTable {
                status: it.status,
                owner: it.owner,
                queue: it.queue,
                after: span(it.after),
            }),
            steps,
            search: wire.search,
        }
    }

    /// All steps. Inner steps come straight after their `each`.
    pub(crate) fn all_steps(&self) -> impl Iterator<Item = &StepTable> {
        self.steps.iter().flat_map(|step| [step].into_iter().chain(&step.steps))
    }

    /// The queues of its steps and their undos.
    pub(crate) fn step_queues(&self) -> impl Iterator<Item = &String> {
        self.all_steps().flat_map(|step| [&step.queue, &step.undo]).filter(|queue| !queue.is_empty())
    }

    /// All queues that it names.
    pub(crate) fn queues(&self) -> impl Iterator<Item = &String> {
        let others = self.review.iter().map(|it| &it.queue).chain(self.events.iter().map(|it| &it.queue));
        self.step_queues().chain(others.filter(|queue| !queue.is_empty()))
    }
}
