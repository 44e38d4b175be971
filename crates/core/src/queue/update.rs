//! `UpdateQueue`: changes settings.

use crate::dependency::bind;
use crate::fault::Error;
use crate::queue::settings::{ConfigRecord, QueueSettings};
use crate::queue::{QueueChanged, find, key, settings};
use crate::refs::QueueRef;
use crate::reply::Answered;
use crate::state::Txn;

/// Changes a queue's settings. An absent setting stays as it is.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UpdateQueue {
    /// Its name.
    #[prost(message, optional, tag = "1")]
    pub queue: Option<QueueRef>,
    /// The settings to change.
    #[prost(message, optional, tag = "2")]
    pub settings: Option<QueueSettings>,
}

/// Carries out an `UpdateQueue`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &UpdateQueue) -> Result<Answered, Error> {
    let id = find(txn, command.queue.as_ref())?;
    let (config, lease_ms) = (txn.queue_mut(id)?.config.clone(), txn.header.lease_ms);
    let changes = command.settings.clone().unwrap_or_default();
    let settings = settings::merge(&config.settings, &changes);
    settings::check_change(txn.header.entry_format(), &config.name, &settings)?;
    let keeps_keys = txn.existing_queue(id)?.record.keeps_keys();
    key::settings::check_change(txn, &config.name, &config.settings, &settings, keeps_keys)?;
    bind::rebind(txn, id, &config.settings, &settings)?;
    let queue = txn.queue_mut(id)?;
    // What the old rate has saved until now is not reckoned again with the new one.
    let credit = config.settings.rate().map(|rate| rate.at(queue.record.credit, lease_ms));
    queue.record.credit = credit.filter(|_| changes.is_about_protection()).or(queue.record.credit);
    let is_about_keys = changes.is_about_keys();
    if changes.is_about_protection() || is_about_keys {
        txn.wake(id);
    }
    txn.set_config(id, ConfigRecord { settings, ..(*config).clone() })?;
    if is_about_keys {
        key::heads::advance(txn, id)?;
        key::review::start(txn, id)?;
    }
    Ok(Answered::QueueChanged(QueueChanged { queue: id.0 }))
}
