//! Writes docs/reference/configuration.md: all keys, with their documentation.

use std::fmt::Write as _;

use ticketrail_pages::{check, wrapped};

use super::Config;

#[test]
fn the_reference_lists_the_settings() {
    let defaults = toml::Table::try_from(Config::defaults()).expect("the defaults");
    let mut text = String::new();
    for key in Config::KEYS {
        let (name, doc) = (key.name, wrapped(key.doc, ""));
        // Where the default differs from machine to machine, the documentation says it.
        let default = match defaults.get(name) {
            _ if key.doc.contains("Default:") => String::new(),
            Some(toml::Value::String(text)) if text.is_empty() => "Default: `none`. ".to_owned(),
            Some(toml::Value::String(text)) => format!("Default: `{text}`. "),
            Some(value) => format!("Default: `{value}`. "),
            None => panic!("expected a default of {name}"),
        };
        let (flag, variable) = (name.replace('_', "-"), key.variable());
        let _ = write!(text, "### `{name}`\n\n{doc}\n\n{default}Flag: `--{flag}`. Variable: `{variable}`.\n\n");
    }
    check("configuration.md", "settings", &text);
}
