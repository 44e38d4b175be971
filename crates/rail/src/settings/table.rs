//! The settings of a queue as a table in a file. Each is checked while it is read, so that a mistake has its line.

use std::fmt;
use std::sync::LazyLock;

use serde::de::{DeserializeSeed, Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use ticketrail_client::QueueConfig;

use super::rule::Rules;
use super::{Form, SETTINGS, Setting, named};
use crate::empty::literal;

/// The values by their names in the file.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(transparent)]
pub(crate) struct Table(Map<String, Value>);

impl Table {
    /// The settings of a queue in a namespace with these defaults. An empty or absent one is written only if the queue would
    /// otherwise get a default in its place.
    pub(crate) fn of(settings: &QueueConfig, defaults: &QueueConfig) -> Self {
        let (mut table, complete) = (super::write(settings), super::complete(settings));
        for setting in SETTINGS.iter().filter(|setting| setting.value(defaults).is_some()) {
            table.extend(
                setting.value(&complete).map(|value| (setting.name.to_owned(), literal::setting(setting.name, value))),
            );
        }
        Self(table)
    }

    /// The defaults of a namespace.
    pub(crate) fn of_defaults(defaults: &QueueConfig) -> Self {
        Self::of(defaults, defaults)
    }

    /// Removes the limits of keys that are not 0, and returns their names. A new queue without `key_by` cannot be given them.
    pub(crate) fn remove_key_limits(&mut self) -> Vec<&'static str> {
        let limits = SETTINGS.iter().filter(|setting| setting.name.starts_with("key_") && setting.form != Form::Text);
        let set = limits.filter(|setting| self.0.get(setting.name).is_some_and(|value| *value != setting.form.zero()));
        let names: Vec<&str> = set.map(|setting| setting.name).collect();
        self.0.retain(|name, _| !names.contains(&name.as_str()));
        names
    }

    pub(crate) fn settings(&self) -> Result<QueueConfig, String> {
        super::read(&self.0)
    }
}

/// A queue in a file.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub(crate) struct QueueTable {
    #[serde(flatten)]
    pub(crate) settings: Table,
    /// The rules of its keys. `None`: the file has no such section.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keys: Option<Rules>,
}

/// The section with the rules of a queue.
const KEYS: &str = "keys";

static NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| SETTINGS.iter().map(|setting| setting.name).collect());
static QUEUE_NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| NAMES.iter().copied().chain([KEYS]).collect());

impl<'de> Deserialize<'de> for Table {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(deserializer.deserialize_struct("settings", &NAMES, Known(&NAMES))?.settings)
    }
}

impl<'de> Deserialize<'de> for QueueTable {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_struct("queue", &QUEUE_NAMES, Known(&QUEUE_NAMES))
    }
}

/// Reads a table that may have these names.
#[derive(Clone, Copy)]
struct Known(&'static [&'static str]);

impl<'de> Visitor<'de> for Known {
    type Value = QueueTable;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table of settings")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<QueueTable, A::Error> {
        let mut table = QueueTable::default();
        while let Some(name) = entries.next_key_seed(self)? {
            match name {
                Name::Setting { written, setting } => {
                    drop(table.settings.0.insert(written, entries.next_value_seed(setting)?))
                }
                Name::Keys => table.keys = Some(entries.next_value()?),
            }
        }
        Ok(table)
    }
}

/// What a name in a table stands for.
enum Name {
    Setting { written: String, setting: &'static Setting },
    Keys,
}

impl<'de> DeserializeSeed<'de> for Known {
    type Value = Name;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Name, D::Error> {
        let written = String::deserialize(deserializer)?;
        if written == KEYS && self.0.contains(&KEYS) {
            return Ok(Name::Keys);
        }
        let setting = named(&written).map_err(|_| D::Error::unknown_field(&written, self.0))?;
        Ok(Name::Setting { written, setting })
    }
}

impl<'de> DeserializeSeed<'de> for &Setting {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        // A name is read as a text, so that `007` stays as it was written, and a count never passes through a float.
        let value = match self.form {
            Form::Text => String::deserialize(deserializer)?.into(),
            Form::Names => Vec::<String>::deserialize(deserializer)?.into(),
            Form::Count => u64::deserialize(deserializer)?.into(),
            Form::Size | Form::Rate | Form::Duration | Form::Rules | Form::Choice => Value::deserialize(deserializer)?,
        };
        self.try_set(&mut QueueConfig::default(), &value).map_err(D::Error::custom)?;
        Ok(value)
    }
}
