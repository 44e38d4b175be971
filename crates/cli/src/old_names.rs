//! Deprecated names of flags, of keys in files and of keys in JSON, as commit f353e50a has them. Scripts that use them go on
//! working. docs/how-to/upgrade-from-f353e50a.md lists them.

use clap::Command;
use serde::ser::Error as _;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value};

/// Pairs of names: the old one, then the new one.
pub type Renamed = &'static [(&'static str, &'static str)];

const FLAGS: Renamed = &[("retain-done", "outcome-retention"), ("parked-receives", "max-waiting-receives")];

/// Settings of a queue in a file. They are read and never written: a file with both names could not be edited in one place.
pub const FILE_KEYS: Renamed = &[("retain_done", "outcome_retention")];

// Keys in JSON, by what is printed. `rail msg send --jsonl` must accept those of messages and deliveries: see `msg::line`.
/// Of a queue in a list.
pub const QUEUE_LINE: Renamed = &[("oldest_ms", "oldest_ready_age_ms"), ("dead", "dead_letters")];
/// Of a queue.
pub const QUEUE: Renamed = &[("dead", "dead_letters")];
/// Of a dead-letter queue.
pub const DEAD_LETTER_QUEUE: Renamed = &[("oldest_ms", "oldest_ready_age_ms")];
/// Of a message.
pub(crate) const MESSAGE: Renamed = &[("due_at", "available_at"), ("line", "group_position")];
/// Of a lease.
pub const LEASE: Renamed = &[("lease_left_ms", "lease_remaining_ms")];
/// Of a settlement.
pub(crate) const SETTLED: Renamed = &[("due_at", "available_at")];
/// Of a change.
pub(crate) const CHANGED: Renamed = &[("target", "message")];
/// Of the cluster.
pub const CLUSTER: Renamed = &[("leader", "leader_id")];
/// Of a member.
pub const MEMBER: Renamed = &[("node", "node_id")];

/// Serializes the `settings` of a queue.
pub fn settings<S: Serializer>(settings: &impl Serialize, serializer: S) -> Result<S::Ok, S::Error> {
    WithOldKeys(settings, &[("retain_done_ms", "outcome_retention_ms")]).serialize(serializer)
}

/// Serializes the `stats` of a queue.
pub fn stats<S: Serializer>(stats: &impl Serialize, serializer: S) -> Result<S::Ok, S::Error> {
    const STATS: Renamed = &[
        ("received", "delivered"),
        ("lease_expired", "leases_expired"),
        ("retained", "outcomes"),
        ("oldest_parked_at", "oldest_delayed_head_at"),
        ("oldest_parked_age_ms", "oldest_delayed_head_age_ms"),
    ];
    WithOldKeys(stats, STATS).serialize(serializer)
}

/// Serializes the `dead_letter` of a message.
pub fn dead_letter<S: Serializer>(dead: &Option<impl Serialize>, serializer: S) -> Result<S::Ok, S::Error> {
    dead.as_ref().map(|dead| WithOldKeys(dead, &[("at", "dead_lettered_at")])).serialize(serializer)
}

/// Gives each renamed flag of `command` and its subcommands the old name as a hidden alias. Both names together are an
/// error, like any flag that is given twice.
pub fn alias_flags(command: Command) -> Command {
    command.mut_subcommands(alias_flags).mut_args(|arg| {
        match FLAGS.iter().find(|(_, new)| arg.get_long() == Some(new)) {
            Some((old, _)) => arg.alias(*old),
            None => arg,
        }
    })
}

/// An object, followed by its renamed keys under their old names.
pub struct WithOldKeys<'a, T>(pub(crate) &'a T, pub Renamed);

impl<T: Serialize> Serialize for WithOldKeys<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        /// Keeps the keys of the object in their order, which a `Value` would not.
        #[derive(Serialize)]
        struct Both<'a, T> {
            #[serde(flatten)]
            new: &'a T,
            #[serde(flatten)]
            old: Map<String, Value>,
        }

        let Self(new, renamed) = *self;
        if renamed.is_empty() {
            return new.serialize(serializer);
        }
        let values = serde_json::to_value(new).map_err(S::Error::custom)?;
        Both { new, old: under_old_keys(&values, renamed) }.serialize(serializer)
    }
}

/// Not generic: collecting into a map sorts, and that sort would be compiled for each printed type and each serializer.
fn under_old_keys(values: &Value, renamed: Renamed) -> Map<String, Value> {
    renamed.iter().filter_map(|(old, new)| Some(((*old).to_owned(), values.get(new)?.clone()))).collect()
}
