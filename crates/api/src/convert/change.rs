//! The requests that change the configuration of a namespace, as commands.

use ticketrail_core::Command;
use ticketrail_core::command::{
    CreateQueue, CreateTopic, DeleteQueue, DeleteSaga, DeleteSchedule, PutDependency, PutSaga, SagaName, ScheduleRef,
    SetNamespace, Subscribe, Unsubscribe, UpdateQueue,
};
use ticketrail_proto::v1;
use ticketrail_proto::v1::planned_change::Request;

use super::{dependency, field, key, retention, saga, settings, topic};
use crate::status::{FieldError, Refusal};

type Converted = Result<Command, FieldError>;

/// A planned change.
pub(crate) enum Planned {
    Command(Box<Command>),
    /// The command that stores a schedule depends on the time, and on what is stored.
    PutSchedule(ScheduleRef, Option<Box<v1::ScheduleSettings>>),
}

/// A change in `namespace`. `auto_create`: the server's setting.
pub(crate) fn planned(change: v1::PlannedChange, namespace: String, auto_create: bool) -> Result<Planned, Refusal> {
    let command =
        match change.request.ok_or_else(|| FieldError::new("request", "expected a change, but there is none"))? {
            Request::SetNamespace(it) => set_namespace(v1::SetNamespaceRequest { namespace, ..it }),
            Request::CreateQueue(it) => Ok(Command::CreateQueue(CreateQueue {
                queue: Some(field::queue(namespace, it.queue)?),
                settings: Some(settings::settings(it.settings.unwrap_or_default())?),
            })),
            Request::UpdateQueue(it) => Ok(Command::UpdateQueue(UpdateQueue {
                queue: Some(field::queue(namespace, it.queue)?),
                settings: Some(settings::changed_settings(it.settings)?),
            })),
            Request::DeleteQueue(it) => {
                Ok(Command::DeleteQueue(DeleteQueue { queue: Some(field::queue(namespace, it.queue)?) }))
            }
            Request::PutKeyRule(it) => key::put_rule(v1::PutKeyRuleRequest { namespace, ..it }),
            Request::PutDependency(it) => put_dependency(v1::PutDependencyRequest { namespace, ..it }),
            Request::CreateTopic(it) => create_topic(v1::CreateTopicRequest { namespace, ..it }),
            Request::Subscribe(it) => subscribe(v1::SubscribeRequest { namespace, ..it }, auto_create),
            Request::Unsubscribe(it) => unsubscribe(v1::UnsubscribeRequest { namespace, ..it }),
            Request::PutSagaDefinition(it) => Ok(Command::PutSaga(PutSaga {
                namespace,
                definition: Some(saga::definition::definition(it.definition)?),
            })),
            Request::DeleteSagaDefinition(it) => {
                let saga = SagaName { namespace, name: field::queue_name("name", it.name)? };
                Ok(Command::DeleteSaga(DeleteSaga { saga: Some(saga) }))
            }
            Request::PutSchedule(it) => {
                return Ok(Planned::PutSchedule(field::schedule(namespace, it.schedule)?, it.settings.map(Box::new)));
            }
            Request::DeleteSchedule(it) => {
                Ok(Command::DeleteSchedule(DeleteSchedule { schedule: Some(field::schedule(namespace, it.schedule)?) }))
            }
        };
    Ok(Planned::Command(Box::new(command?)))
}

pub(crate) fn set_namespace(request: v1::SetNamespaceRequest) -> Converted {
    let v1::SetNamespaceRequest { request_id: _, namespace, defaults, auto_create, validate_only: _ } = request;
    let namespace = field::namespace(namespace)?;
    if defaults.is_none() && auto_create.is_none() {
        let reason = "expected defaults or auto_create, but there is neither; to remove the stored defaults, call DeleteNamespace";
        return Err(FieldError::new("defaults", reason));
    }
    let defaults = defaults.map(|given| settings::defaults(Some(given))).transpose()?;
    Ok(Command::SetNamespace(SetNamespace { namespace, defaults, auto_create }))
}

pub(crate) fn put_dependency(request: v1::PutDependencyRequest) -> Converted {
    let v1::PutDependencyRequest { request_id: _, namespace, dependency, settings } = request;
    Ok(Command::PutDependency(PutDependency {
        dependency: Some(field::dependency(namespace, dependency)?),
        settings: Some(dependency::settings(settings.unwrap_or_default())?),
    }))
}

pub(crate) fn create_topic(request: v1::CreateTopicRequest) -> Converted {
    let v1::CreateTopicRequest { request_id: _, namespace, topic, dedup_window, retention, remove_retention } = request;
    let topic = Some(topic::topic(namespace, topic)?);
    let retention = retention::retention(retention, remove_retention)?;
    Ok(Command::CreateTopic(CreateTopic { topic, dedup_window_ms: topic::dedup_window(dedup_window)?, retention }))
}

pub(crate) fn subscribe(request: v1::SubscribeRequest, auto_create: bool) -> Converted {
    let v1::SubscribeRequest { request_id: _, namespace, topic, queue, filter, on_full, from } = request;
    Ok(Command::Subscribe(Subscribe {
        topic: Some(topic::topic(namespace, topic)?),
        queue: field::queue_name("queue", queue)?,
        filter: filter.map(topic::filter),
        on_full: topic::on_full(on_full)?.into(),
        auto_create,
        from: retention::position("from", from)?,
    }))
}

pub(crate) fn unsubscribe(request: v1::UnsubscribeRequest) -> Converted {
    let v1::UnsubscribeRequest { request_id: _, namespace, topic, queue } = request;
    let topic = Some(topic::topic(namespace, topic)?);
    Ok(Command::Unsubscribe(Unsubscribe { topic, queue: field::queue_name("queue", queue)? }))
}
