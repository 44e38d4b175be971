//! The calls that create and change a queue, and the rules of its keys.

use std::time::Duration;

use ticketrail_history::format::{Answer, Call, QueueName, RuleChange, Settings};
use ticketrail_proto::{reason, v1};

use super::Caller;
use crate::attempt::Ended;
use crate::methods::{create, delete_key_rule, put_key_rule, update};
use crate::wire;

impl Caller {
    /// Creates a queue. It is no error if the queue exists.
    pub async fn create(&mut self, queue: &str, settings: Settings) -> Result<(), Ended> {
        let q = QueueName::new("", queue);
        let make = |id, _| v1::CreateQueueRequest {
            request_id: Some(id),
            queue: queue.to_owned(),
            settings: Some(wire::settings(&settings)),
            ..Default::default()
        };
        let read = |response: v1::CreateQueueResponse| {
            Ok((wire::told(response.position, None, Answer::Changed { q: response.queue_id }), ()))
        };
        let call = Call::Create { q, set: settings.clone() };
        match self.change(call, Duration::ZERO, make, create, read).await {
            Err(Ended::Refused(refusal)) if refusal.why == reason::QUEUE_EXISTS => Ok(()),
            other => other,
        }
    }

    /// Changes the settings of a queue.
    pub async fn update(&mut self, queue: &str, settings: Settings) -> Result<(), Ended> {
        let make = |id, _| v1::UpdateQueueRequest {
            request_id: Some(id),
            queue: queue.to_owned(),
            settings: Some(wire::settings(&settings)),
            ..Default::default()
        };
        let read =
            |response: v1::UpdateQueueResponse| Ok((wire::told(response.position, None, Answer::Changed { q: 0 }), ()));
        let call = Call::Update { q: QueueName::new("", queue), set: settings.clone() };
        self.change(call, Duration::ZERO, make, update, read).await
    }

    /// Changes the rule of a key.
    pub async fn put_key_rule(&mut self, queue: &str, change: RuleChange) -> Result<(), Ended> {
        let make = |id, _| v1::PutKeyRuleRequest {
            request_id: Some(id),
            queue: queue.to_owned(),
            key: change.k.clone(),
            rule: Some(wire::key_rule(change.rule)),
            replace: change.replace,
            ..Default::default()
        };
        let read =
            |response: v1::PutKeyRuleResponse| Ok((wire::told(response.position, None, Answer::Changed { q: 0 }), ()));
        let call = Call::PutKeyRule { q: QueueName::new("", queue), put: change.clone() };
        self.change(call, Duration::ZERO, make, put_key_rule, read).await
    }

    /// Deletes the rule of a key, if it has one.
    pub async fn delete_key_rule(&mut self, queue: &str, key: &str) -> Result<(), Ended> {
        let make = |id, _| v1::DeleteKeyRuleRequest {
            request_id: Some(id),
            queue: queue.to_owned(),
            key: key.to_owned(),
            ..Default::default()
        };
        let read = |response: v1::DeleteKeyRuleResponse| {
            Ok((wire::told(response.position, None, Answer::Removed { n: response.deleted.into() }), ()))
        };
        let call = Call::DeleteKeyRule { q: QueueName::new("", queue), k: key.to_owned() };
        self.change(call, Duration::ZERO, make, delete_key_rule, read).await
    }
}
