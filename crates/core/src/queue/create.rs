//! `CreateQueue`, and the queues that a first enqueue, a subscription or a dead letter creates.

use crate::dependency::bind;
use crate::fault::{Error, Fault};
use crate::feature::Feature;
use crate::first_release::rules::{self as first_release, Rules};
use crate::ids::{GroupId, QueueId};
use crate::queue::bounds::{self, IncomingMessage};
use crate::queue::counters::QueueRecord;
use crate::queue::rate::Delivering;
use crate::queue::settings::{ConfigRecord, QueueSettings};
use crate::queue::{QueueChanged, check_name, key, settings};
use crate::refs::QueueRef;
use crate::rejection::{LimitReached, Rejection};
use crate::reply::Answered;
use crate::saga::events::binding;
use crate::state::Txn;
use crate::{limits, namespace};

/// Creates a queue.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CreateQueue {
    /// Its name.
    #[prost(message, optional, tag = "1")]
    pub queue: Option<QueueRef>,
    /// The settings that differ from the namespace's defaults.
    #[prost(message, optional, tag = "2")]
    pub settings: Option<QueueSettings>,
}

/// Carries out a `CreateQueue`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &CreateQueue) -> Result<Answered, Error> {
    let name = check_name(command.queue.as_ref())?;
    if txn.queue_id(name)?.is_some() {
        return Err(Rejection::QueueExists(name.clone()).into());
    }
    let changes = command.settings.clone().unwrap_or_default();
    let (defaults, _) = defaults(txn, name)?;
    let settings = settings::merge(&defaults, &changes);
    let id = create(txn, name, settings.clone())?;
    key::settings::check_change(txn, name, &defaults, &settings, false)?;
    bind::rebind(txn, id, &QueueSettings::default(), &settings)?;
    Ok(Answered::QueueChanged(QueueChanged { queue: id.0 }))
}

/// Creates a queue for its first enqueue, unless the namespace forbids that or the new queue has no room for the
/// messages.
pub(crate) fn by_enqueue(txn: &mut Txn<'_>, name: &QueueRef, incoming: IncomingMessage) -> Result<QueueId, Error> {
    let (settings, true) = defaults(txn, name)? else {
        return Err(Rejection::QueueNotFound(name.clone()).into());
    };
    let config = ConfigRecord { name: name.clone(), settings, ..ConfigRecord::default() };
    bounds::admit(txn.header.cluster_ms, Delivering::ALWAYS, &config, &QueueRecord::new(), incoming)
        .map_err(Rejection::Full)?;
    Ok(create(txn, name, config.settings)?)
}

/// Creates a queue for its first subscription.
pub(crate) fn by_subscription(txn: &mut Txn<'_>, name: &QueueRef) -> Result<QueueId, Error> {
    let (defaults, _) = defaults(txn, name)?;
    Ok(create(txn, name, defaults)?)
}

/// What a new queue inherits from its namespace, and whether an enqueue may create it. One that feeds a saga inherits no `key_by`.
fn defaults(txn: &Txn<'_>, name: &QueueRef) -> Result<(QueueSettings, bool), Fault> {
    let (mut settings, auto_create) = namespace::defaults(txn, &name.namespace)?;
    if settings.key_by.is_some() && binding::is_bound(txn, name)? {
        settings.key_by = None;
    }
    Ok((settings, auto_create))
}

fn create(txn: &mut Txn<'_>, name: &QueueRef, settings: QueueSettings) -> Result<QueueId, Rejection> {
    if txn.rules == Rules::FirstRelease {
        first_release::check_room_in_name(name, &settings)?;
    }
    settings::check(txn.header.entry_format(), name, &settings)?;
    if txn.header.queues >= limits::QUEUES {
        return Err(Rejection::QueuesFull(LimitReached { limit: limits::QUEUES }));
    }
    Ok(add(txn, name, settings))
}

/// Creates a dead-letter queue. Nothing may stop the move of a dead letter: neither the limit on queues, nor a name
/// that leaves no room for the suffix of another dead-letter queue.
pub(crate) fn by_move(txn: &mut Txn<'_>, name: &QueueRef) -> QueueId {
    add(txn, name, settings::built_in(txn))
}

/// Creates the queue of a saga's message, which nothing may stop either. Of its namespace's defaults, it has those of keys.
pub(crate) fn by_saga(txn: &mut Txn<'_>, name: &QueueRef) -> Result<QueueId, Fault> {
    if !txn.header.has(Feature::SagaKeys) {
        return Ok(by_move(txn, name));
    }
    let (QueueSettings { key_by, key_max_leased, key_rate_milli, key_burst, key_max_depth, .. }, _) =
        defaults(txn, name)?;
    let others = settings::built_in(txn);
    Ok(add(txn, name, QueueSettings { key_by, key_max_leased, key_rate_milli, key_burst, key_max_depth, ..others }))
}

fn add(txn: &mut Txn<'_>, name: &QueueRef, settings: QueueSettings) -> QueueId {
    txn.header.last_queue = txn.header.last_queue.saturating_add(1);
    txn.header.queues = txn.header.queues.saturating_add(1);
    let id = QueueId::new(GroupId::of_namespace(&name.namespace), txn.header.last_queue);
    let created_at_ms = txn.header.cluster_ms;
    let config = ConfigRecord { name: name.clone(), created_at_ms, settings, ..ConfigRecord::default() };
    txn.add_queue(id, config, QueueRecord::new());
    txn.set_name(name, Some(id));
    id
}
