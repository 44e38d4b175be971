//! The subscriptions that a prune must leave: those that bring the events of sagas of an older version.

use ticketrail_client::{Client, Error, Reason};

use crate::output;
use crate::saga_file::table::SagaTable;
use crate::topology::{Action, Change};

/// The changes, without those that end such a subscription.
pub(super) async fn keep_subscriptions(client: &Client, changes: Vec<Change>) -> Result<Vec<Change>, Error> {
    let mut remaining = Vec::with_capacity(changes.len());
    for change in &changes {
        if let Action::Unsubscribe { topic, queue } = &change.action
            && let Some(saga) = drains_for(&client.in_namespace(&change.namespace), queue, &changes).await?
        {
            output::say(format!(
                "the subscription of {queue} to {topic} is kept, because it brings the events of unfinished sagas of {saga}; a \
                 --prune after their end removes it"
            ));
        } else {
            remaining.push(change.clone());
        }
    }
    Ok(remaining)
}

/// The definition with unfinished sagas that a queue feeds, unless its newest version names the queue after these changes.
async fn drains_for(client: &Client, queue: &str, changes: &[Change]) -> Result<Option<String>, Error> {
    let admin = client.admin();
    let fed = match admin.queue_with_workers(queue).await {
        Err(error) if error.reason() == Some(&Reason::QueueNotFound) => None,
        details => details?.feeds_saga,
    };
    let Some(name) = fed else { return Ok(None) };
    let stored = admin.saga_definition(&name).await?;
    let mut newest = &stored.definition;
    for change in changes.iter().filter(|change| change.namespace == client.namespace()) {
        if let Action::PutSaga { file, .. } = &change.action
            && file.definition.name() == name
        {
            newest = &file.definition;
        }
    }
    let is_named = SagaTable::of(newest).events.is_some_and(|events| events.queue == queue);
    Ok((stored.unfinished > 0 && !is_named).then_some(name))
}
