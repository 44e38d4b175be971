//! Changes that are checked together.

use std::time::Duration;

use ticketrail_proto::v1;
use ticketrail_proto::v1::planned_change::Request;

use crate::key::rule;
use crate::saga::Definition;
use crate::{DependencySettings, EventFilter, KeyRule, OnFull, PutSchedule, QueueConfig, Retention, wire};

/// Changes to the configuration of one namespace, in order, for [`Validate::plan`](crate::Validate::plan). Each method adds what
/// the call of that name would do.
///
/// ```no_run
/// # use ticketrail_client::{Client, EventFilter, OnFull, Plan, QueueConfig};
/// # async fn example(client: Client) -> Result<(), ticketrail_client::Error> {
/// let plan = Plan::default().create_queue("mail", QueueConfig::default());
/// let plan = plan.subscribe("order-events", "mail", EventFilter::default(), OnFull::Grow);
/// assert!(client.admin().validate().plan(plan).await?.is_empty());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Default, PartialEq)]
#[must_use]
#[non_exhaustive]
pub struct Plan {
    pub(super) changes: Vec<v1::PlannedChange>,
}

impl Plan {
    fn with(mut self, request: Request) -> Self {
        self.changes.push(v1::PlannedChange { request: Some(request) });
        self
    }

    /// Sets the defaults of the namespace.
    pub fn set_namespace(self, defaults: QueueConfig, auto_create: bool) -> Self {
        let (defaults, auto_create) = (Some(defaults.into_wire()), Some(auto_create));
        self.with(Request::SetNamespace(v1::SetNamespaceRequest { defaults, auto_create, ..Default::default() }))
    }

    /// Creates a queue.
    pub fn create_queue(self, queue: impl Into<String>, settings: QueueConfig) -> Self {
        let (queue, settings) = (queue.into(), Some(settings.into_wire()));
        self.with(Request::CreateQueue(v1::CreateQueueRequest { queue, settings, ..Default::default() }))
    }

    /// Changes a queue.
    pub fn update_queue(self, queue: impl Into<String>, settings: QueueConfig) -> Self {
        let (queue, settings) = (queue.into(), Some(settings.into_wire()));
        self.with(Request::UpdateQueue(v1::UpdateQueueRequest { queue, settings, ..Default::default() }))
    }

    /// Replaces the rule of a key.
    pub fn replace_key_rule(self, queue: impl Into<String>, key: impl Into<String>, rule: KeyRule) -> Self {
        self.replace_key_rules(queue, [(key, rule)])
    }

    /// Replaces the rules of up to 500 keys, as one change. With no keys, it adds no change.
    pub fn replace_key_rules<K: Into<String>>(
        self,
        queue: impl Into<String>,
        rules: impl IntoIterator<Item = (K, KeyRule)>,
    ) -> Self {
        rule::replacing(&queue.into(), rules).map(Request::PutKeyRule).into_iter().fold(self, Self::with)
    }

    /// Deletes a queue.
    pub fn delete_queue(self, queue: impl Into<String>) -> Self {
        self.with(Request::DeleteQueue(v1::DeleteQueueRequest { queue: queue.into(), ..Default::default() }))
    }

    /// Creates or changes a dependency.
    pub fn put_dependency(self, dependency: impl Into<String>, settings: DependencySettings) -> Self {
        let (dependency, settings) = (dependency.into(), Some(settings.into_wire()));
        self.with(Request::PutDependency(v1::PutDependencyRequest { dependency, settings, ..Default::default() }))
    }

    /// Creates or changes a topic.
    pub fn create_topic(self, topic: impl Into<String>, dedup_window: Option<Duration>) -> Self {
        let (topic, dedup_window) = (topic.into(), dedup_window.map(wire::to_duration));
        self.with(Request::CreateTopic(v1::CreateTopicRequest { topic, dedup_window, ..Default::default() }))
    }

    /// Sets or removes the retention of a topic.
    pub fn set_retention(self, topic: impl Into<String>, retention: Option<Retention>) -> Self {
        self.with(Request::CreateTopic(Retention::request(retention, topic.into())))
    }

    /// Subscribes a queue to a topic.
    pub fn subscribe(
        self,
        topic: impl Into<String>,
        queue: impl Into<String>,
        filter: EventFilter,
        on_full: OnFull,
    ) -> Self {
        let (topic, queue, filter, on_full) =
            (topic.into(), queue.into(), Some(filter.into_wire()), on_full.to_wire().into());
        self.with(Request::Subscribe(v1::SubscribeRequest { topic, queue, filter, on_full, ..Default::default() }))
    }

    /// Stores the definition of a saga.
    pub fn put_saga_definition(self, definition: Definition) -> Self {
        let definition = Some(definition.into_proto());
        self.with(Request::PutSagaDefinition(v1::PutSagaDefinitionRequest { definition, ..Default::default() }))
    }

    /// Deletes the definition of a saga.
    pub fn delete_saga_definition(self, name: impl Into<String>) -> Self {
        let request = v1::DeleteSagaDefinitionRequest { name: name.into(), ..Default::default() };
        self.with(Request::DeleteSagaDefinition(request))
    }

    /// Creates a schedule, or replaces its settings, as awaiting `put` would.
    pub fn put_schedule(self, put: PutSchedule) -> Self {
        self.with(Request::PutSchedule(put.into_planned()))
    }

    /// Deletes a schedule.
    pub fn delete_schedule(self, schedule: impl Into<String>) -> Self {
        self.with(Request::DeleteSchedule(v1::DeleteScheduleRequest {
            schedule: schedule.into(),
            ..Default::default()
        }))
    }

    /// Ends a subscription.
    pub fn unsubscribe(self, topic: impl Into<String>, queue: impl Into<String>) -> Self {
        let (topic, queue) = (topic.into(), queue.into());
        self.with(Request::Unsubscribe(v1::UnsubscribeRequest { topic, queue, ..Default::default() }))
    }
}
