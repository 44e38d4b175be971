//! The settings of a queue as a table in a file. Each is checked while it is read, so that a mistake has its line.

use std::fmt;
use std::sync::LazyLock;

use serde::de::{DeserializeSeed, Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use ticketrail_client::QueueConfig;

use super::{Form, SETTINGS, Setting, named};
use crate::old_names::FILE_KEYS;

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
            table.extend(setting.value(&complete).map(|value| (setting.name.to_owned(), value)));
        }
        Self(table)
    }

    /// The defaults of a namespace.
    pub(crate) fn of_defaults(defaults: &QueueConfig) -> Self {
        Self::of(defaults, defaults)
    }

    pub(crate) fn settings(&self) -> Result<QueueConfig, String> {
        super::read(&self.0)
    }
}

static NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| SETTINGS.iter().map(|setting| setting.name).collect());

impl<'de> Deserialize<'de> for Table {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_struct("settings", &NAMES, Settings)
    }
}

struct Settings;

impl<'de> Visitor<'de> for Settings {
    type Value = Table;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table of settings")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Table, A::Error> {
        let mut table = Map::new();
        while let Some(Key { written, setting }) = entries.next_key()? {
            table.insert(written, entries.next_value_seed(setting)?);
        }
        Ok(Table(table))
    }
}

/// The name of a setting, or a deprecated one.
struct Key {
    written: String,
    setting: &'static Setting,
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let written = String::deserialize(deserializer)?;
        let name = FILE_KEYS.iter().find(|(old, _)| *old == written).map_or(written.as_str(), |(_, new)| new);
        let setting = named(name).map_err(|_| D::Error::unknown_field(&written, &NAMES))?;
        Ok(Self { written, setting })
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
