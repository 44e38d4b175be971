//! An export as a person might have written it: in YAML, with few quotes, and with values that the server rounds.

use fastrand::Rng;
use serde_json::Value;

/// YAML that means the same to the server as `export`.
pub(super) fn yaml(export: &Value, seed: u64) -> String {
    let mut text = String::new();
    write(export, "", 0, &mut Rng::with_seed(seed), &mut text);
    text
}

fn write(value: &Value, key: &str, depth: usize, rng: &mut Rng, text: &mut String) {
    let indent = "  ".repeat(depth);
    if let Some(table) = value.as_object().filter(|table| !table.is_empty()) {
        for (inner, value) in table {
            // A key without `?` has at most 1,024 characters.
            let name = scalar(inner);
            text.push_str(&if name.len() > 1_000 {
                format!("\n{indent}? {name}\n{indent}:")
            } else {
                format!("\n{indent}{name}:")
            });
            write(
                value,
                if matches!(key, "tags" | "headers") && value.is_string() { "" } else { inner },
                depth + 1,
                rng,
                text,
            );
        }
    } else if let Some(items) = value.as_array().filter(|items| !items.is_empty()) {
        for item in items {
            text.push_str(&format!("\n{indent}-"));
            write(item, "", depth + 1, rng, text);
        }
    } else {
        let written = match (value.as_str(), value.as_f64()) {
            (Some(exact), _) => scalar(&inexact(key, exact).filter(|_| rng.bool()).unwrap_or_else(|| exact.to_owned())),
            (None, Some(rate)) if key.ends_with("rate") && rate > 0.0 && rng.bool() => (rate - 0.0004).to_string(),
            (None, _) => value.to_string(),
        };
        text.push_str(&format!(" {written}{}", if rng.bool() { " # as it is" } else { "" }));
    }
}

/// A duration or a time that is a microsecond less than the exact one.
fn inexact(key: &str, exact: &str) -> Option<String> {
    let micro = std::time::Duration::from_micros(1);
    if ["lease", "ttl", "dedup_window", "max_age", "breaker_pause", "deadline", "wait", "backoff_base"].contains(&key) {
        return Some(ticketrail_input::duration_text(humantime::parse_duration(exact).ok()?.checked_sub(micro)?));
    }
    let time = humantime::parse_rfc3339(exact).ok().filter(|_| key == "start" || key == "end")?;
    Some(humantime::format_rfc3339_micros(time - micro).to_string())
}

fn scalar(text: &str) -> String {
    let is_plain = text.starts_with(char::is_alphanumeric)
        && text.ends_with(char::is_alphanumeric)
        && text.chars().all(|c| c.is_alphanumeric() || " ._-/+,=!&*".contains(c))
        && !text.eq_ignore_ascii_case("null");
    if is_plain {
        return text.to_owned();
    }
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        ' '..='~' => c.to_string(),
        _ => format!("\\U{:08x}", u32::from(c)),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}
