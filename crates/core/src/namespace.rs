//! Namespaces: the default settings of their new queues, and whether an enqueue creates a queue.

use crate::empty::Empty;
use crate::fault::{Error, Fault};
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::names::Namespace;
use crate::query::{NamespaceInfo, scope};
use crate::queue::settings;
use crate::queue::settings::QueueSettings;
use crate::records::decode;
use crate::refs::QueueRef;
use crate::rejection::{LimitReached, Rejection, invalid};
use crate::reply::Answered;
use crate::saga::kept_keys;
use crate::state::Txn;

/// Sets the defaults for new queues of a namespace. Existing queues stay as they are.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetNamespace {
    /// The namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The settings that differ from the built-in defaults. They replace the earlier ones; absent: they stay.
    #[prost(message, optional, tag = "2")]
    pub defaults: Option<QueueSettings>,
    /// Whether an enqueue creates a missing queue; absent: as before, and at first it does.
    #[prost(bool, optional, tag = "3")]
    pub auto_create: Option<bool>,
}

/// Deletes a namespace's own defaults. Its queues stay.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteNamespace {
    /// The namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
}

/// A namespace's defaults.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct NamespaceRecord {
    /// The settings that differ from the built-in defaults.
    #[prost(message, required, tag = "1")]
    pub defaults: QueueSettings,
    /// Whether an enqueue creates a missing queue.
    #[prost(bool, tag = "2")]
    pub auto_create: bool,
}

pub(crate) fn namespace_key(name: &str) -> Key {
    Builder::new(Tag::Namespace).text(name).0
}

/// Carries out a `SetNamespace`.
pub(crate) fn set(txn: &mut Txn<'_>, command: &SetNamespace) -> Result<Answered, Error> {
    Namespace::parse(command.namespace.as_str()).map_err(|e| invalid("namespace", e.to_string()))?;
    let key = keys::namespace(&command.namespace);
    let before: Option<NamespaceRecord> = txn.record("a namespace", &key)?;
    let is_new = before.is_none();
    let (known, makes) = before.map_or_else(|| (QueueSettings::default(), true), |r| (r.defaults, r.auto_create));
    let known_key_by = known.key_by.clone();
    let defaults = command.defaults.clone().unwrap_or(known);
    if defaults.dead_letter_queue.as_deref().is_some_and(|named| !named.is_empty()) {
        let reason = "expected none, since one queue can't be that of all, but one is named";
        return Err(invalid("dead_letter_queue", reason).into());
    }
    if !defaults.dependency_names().is_empty() {
        let reason = "expected none, since each queue names its own, but got some";
        return Err(invalid("dependencies", reason).into());
    }
    // The limits are the same for every queue name.
    let sample = QueueRef { namespace: command.namespace.clone(), name: "a".into() };
    settings::check(txn.header.entry_format(), &sample, &settings::merge(&settings::built_in(txn), &defaults))?;
    if defaults.key_by != known_key_by {
        let inherits = |name: &QueueRef| Ok(txn.overlay.get(&keys::name(&name.namespace, &name.name))?.is_none());
        kept_keys::check_source(txn, &command.namespace, defaults.key_by(), inherits)?;
    }
    if is_new {
        if txn.header.namespaces >= limits::NAMESPACES {
            return Err(Rejection::NamespacesFull(LimitReached { limit: limits::NAMESPACES }).into());
        }
        txn.header.namespaces = txn.header.namespaces.saturating_add(1);
    }
    txn.put(key, &NamespaceRecord { defaults, auto_create: command.auto_create.unwrap_or(makes) });
    Ok(Answered::NamespaceChanged(Empty {}))
}

/// Carries out a `DeleteNamespace`.
pub(crate) fn delete(txn: &mut Txn<'_>, command: &DeleteNamespace) -> Result<Answered, Error> {
    let key = keys::namespace(&command.namespace);
    if txn.overlay.get(&key)?.is_none() {
        let namespace = QueueRef { namespace: command.namespace.clone(), name: String::new() };
        return Err(Rejection::NamespaceNotFound(namespace).into());
    }
    txn.overlay.delete(key);
    txn.header.namespaces = txn.header.namespaces.saturating_sub(1);
    Ok(Answered::NamespaceChanged(Empty {}))
}

/// The settings of a new queue of a namespace, and whether an enqueue creates one.
pub(crate) fn defaults(txn: &Txn<'_>, namespace: &str) -> Result<(QueueSettings, bool), Fault> {
    Ok(match find(txn, namespace)? {
        Some(info) => (settings::merge(&settings::built_in(txn), &info.defaults), info.auto_create),
        None => (settings::built_in(txn), true),
    })
}

/// One namespace.
pub(crate) fn find(txn: &Txn<'_>, name: &str) -> Result<Option<NamespaceInfo>, Fault> {
    let record: Option<NamespaceRecord> = txn.record("a namespace", &keys::namespace(name))?;
    let info =
        |NamespaceRecord { defaults, auto_create }| NamespaceInfo { name: name.to_owned(), defaults, auto_create };
    Ok(record.map(info))
}

/// Namespaces by name.
pub(crate) fn list(txn: &Txn<'_>, after: &str, limit: usize) -> Result<Vec<NamespaceInfo>, Fault> {
    let only = |name: &String| (keys::namespace(name), keys::after(&keys::namespace(name)));
    let ranges = match txn.scope.namespaces() {
        Some(named) => named.iter().map(only).collect(),
        None => vec![keys::space(Tag::Namespace)],
    };
    let mut infos = Vec::new();
    for (key, value) in scope::scan(txn, ranges, &keys::namespace(after), limit.min(limits::PAGE))? {
        let NamespaceRecord { defaults, auto_create } = decode("a namespace", &key, value)?;
        let name = String::from_utf8_lossy(key.get(1..).unwrap_or_default()).into_owned();
        infos.push(NamespaceInfo { name, defaults, auto_create });
    }
    Ok(infos)
}
