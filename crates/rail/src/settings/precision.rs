//! The server keeps whole milliseconds, and rates in thousandths. A file's values are rounded in the same way when they are read.
//! Otherwise they would differ from the stored ones for ever.

use std::time::Duration;

use serde::{Deserialize, Deserializer, de};
use ticketrail_input::Mistake;
use ticketrail_input::document::{Content, Node, Value};

use crate::parse;
use crate::yaml;

/// Rounds up to a millisecond.
pub(crate) fn whole_millis(duration: Duration) -> Duration {
    Duration::from_secs(duration.as_secs()) + Duration::from_millis(duration.subsec_nanos().div_ceil(1_000_000).into())
}

/// Rounds to the nearest thousandth. A rate must not become 0, which means no limit.
pub(super) fn rate(rate: f64) -> Result<f64, String> {
    // The sum turns -0 into 0.
    let rounded = (rate * 1_000.0).round() / 1_000.0 + 0.0;
    if !rounded.is_finite() || rounded == 0.0 && rate != 0.0 {
        return Err(format!("expected 0, or 0.001 to 1000000 messages per second, but got {rate:?}"));
    }
    Ok(rounded)
}

/// Reads a rate that may be absent.
pub(super) fn optional_rate<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    Option::<f64>::deserialize(deserializer)?.map(rate).transpose().map_err(de::Error::custom)
}

/// A note on each duration and rate of a file that is rounded.
pub(crate) fn notes(root: &Node) -> Vec<Mistake> {
    let mut notes = Vec::new();
    collect(root, &mut Vec::new(), &mut notes);
    notes
}

fn collect<'a>(node: &'a Node, keys: &mut Vec<&'a str>, notes: &mut Vec<Mistake>) {
    if let Value::Table(entries) = &node.value {
        for entry in entries {
            keys.push(&entry.key);
            collect(&entry.node, keys, notes);
            keys.pop();
        }
    } else if let Value::List(items) = &node.value {
        items.iter().for_each(|item| collect(item, keys, notes));
    } else if let Some(key) = keys.last()
        && yaml::content(keys) == Content::Word
        && let Some(rounded) = rounded(key, node)
    {
        notes.push(Mistake::new(node.line, format!("{key} is rounded to {rounded}")));
    }
}

fn rounded(key: &str, node: &Node) -> Option<String> {
    if key.ends_with("rate") {
        let exact = node.read().ok()?;
        return rate(exact).ok().filter(|rounded| *rounded != exact).map(|rounded| rounded.to_string());
    }
    // A name such as `5us` is not a duration.
    let is_name = key.ends_with("queue") || ["name", "saga", "topic", "undo", "publish", "dependencies"].contains(&key);
    let exact = parse::duration(node.as_text().filter(|_| !is_name)?).ok()?;
    let rounded = whole_millis(exact);
    (rounded != exact).then(|| ticketrail_input::duration_text(rounded))
}
