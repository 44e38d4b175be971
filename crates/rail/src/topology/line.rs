//! How a change is printed.

use serde::Serialize;
use ticketrail_client::command_line::key_text;

use super::{Action, Change, Difference};
use crate::output::Row;

/// A change, as it is printed.
#[derive(Debug, Serialize)]
pub(crate) struct ChangeLine {
    action: &'static str,
    kind: &'static str,
    namespace: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    queue: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dependency: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    saga: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schedule: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    differences: Vec<Difference>,
    /// How many messages are deleted with the queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    messages: Option<u64>,
}

impl ChangeLine {
    pub(crate) fn new(change: &Change) -> Self {
        let new_or = |is_new: bool| if is_new { "create" } else { "change" };
        let (mut saga, mut schedule, mut key) = (None, None, None);
        let (action, topic, queue) = match &change.action {
            Action::PutSaga { file, is_new } => {
                saga = Some(file.definition.name().to_owned());
                (new_or(*is_new), None, None)
            }
            Action::DeleteSaga { saga: name } => {
                saga = Some(name.clone());
                ("delete", None, None)
            }
            Action::PutSchedule { schedule: name, is_new, .. } => {
                schedule = Some(name.clone());
                (new_or(*is_new), None, None)
            }
            Action::DeleteSchedule { schedule: name } => {
                schedule = Some(name.clone());
                ("delete", None, None)
            }
            Action::PutKeyRule { queue, key: name, rule, is_new } => {
                key = Some(name.clone());
                (if rule.is_empty() { "delete" } else { new_or(*is_new) }, None, Some(queue))
            }
            Action::SetNamespace { .. } => ("change", None, None),
            Action::CreateQueue { queue, .. } => ("create", None, Some(queue)),
            Action::UpdateQueue { queue, .. } => ("change", None, Some(queue)),
            Action::DeleteQueue { queue, .. } => ("delete", None, Some(queue)),
            Action::PutDependency { is_new, .. } => (new_or(*is_new), None, None),
            Action::SetTopic { topic, is_new, .. } => (new_or(*is_new), Some(topic), None),
            Action::SetRetention { topic, .. } => ("change", Some(topic), None),
            Action::Subscribe { topic, queue, is_new, .. } => (new_or(*is_new), Some(topic), Some(queue)),
            Action::Unsubscribe { topic, queue } => ("delete", Some(topic), Some(queue)),
        };
        let dependency =
            if let Action::PutDependency { dependency, .. } = &change.action { Some(dependency) } else { None };
        let kind = match (topic, queue) {
            (None, None) if dependency.is_some() => "dependency",
            (None, None) if saga.is_some() => "saga",
            (None, None) if schedule.is_some() => "schedule",
            (None, None) => "namespace",
            (None, Some(_)) if key.is_some() => "rule",
            (None, Some(_)) => "queue",
            (Some(_), None) => "topic",
            (Some(_), Some(_)) => "subscription",
        };
        let messages = if let Action::DeleteQueue { messages, .. } = change.action { Some(messages) } else { None };
        Self {
            action,
            kind,
            namespace: change.namespace.clone(),
            topic: topic.cloned(),
            queue: queue.cloned(),
            dependency: dependency.cloned(),
            saga,
            schedule,
            key,
            differences: change.differences.clone(),
            messages,
        }
    }

    fn says(&self) -> String {
        if let Some(messages) = self.messages {
            return format!("with its {messages} messages");
        }
        if self.action == "delete" {
            return match (&self.saga, &self.schedule) {
                (Some(_), _) => "with its finished sagas",
                (None, Some(_)) => "it starts no more runs",
                (None, None) if self.key.is_some() => "the key loses its own weight and limits; a pause stays",
                (None, None) => "it gets no more events",
            }
            .to_owned();
        }
        let absent = if self.saga.is_some() || self.schedule.is_some() {
            "none"
        } else if self.key.is_some() {
            "not set"
        } else {
            "built in"
        };
        let difference = |difference: &Difference| {
            let to = difference.to.as_deref().unwrap_or(absent);
            match (&difference.from, self.action) {
                (None, "create") => format!("{} {to}", difference.setting),
                (from, _) => format!("{} {} -> {to}", difference.setting, from.as_deref().unwrap_or(absent)),
            }
        };
        let said: Vec<String> = self.differences.iter().map(difference).collect();
        if said.is_empty() { "with the defaults".to_owned() } else { said.join(", ") }
    }
}

impl Row for ChangeLine {
    const COLUMNS: &'static [&'static str] = &["ACTION", "KIND", "NAME", "CHANGES"];

    fn cells(&self) -> Vec<String> {
        let namespace = &self.namespace;
        let own = [&self.queue, &self.dependency, &self.saga, &self.schedule].into_iter().flatten().next();
        let name = match (&self.topic, own) {
            (None, None) => namespace.clone(),
            (Some(name), None) | (None, Some(name)) => format!("{namespace}/{name}"),
            (Some(topic), Some(queue)) => format!("{namespace}/{topic} -> {queue}"),
        };
        let name = self.key.iter().fold(name, |queue, key| format!("{queue} key {}", key_text(key)));
        vec![self.action.to_owned(), self.kind.to_owned(), name, self.says()]
    }
}
