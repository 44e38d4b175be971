//! YAML as a tree.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_saphyr::{Error, NonFiniteFloatPolicy, Spanned};

use super::{Entry, Node, Plain, Value, yaml_losses};
use crate::limits::VALUES;
use crate::{Mistake, quoted};

/// The longest key, in characters as written. YAML allows 1,024, but in JSON the name of a header may be 16 KiB of escapes.
pub(super) const KEY_CHARACTERS: usize = 128 << 10;

/// If the text is JSON, escapes the characters that its strings may contain as they are, but those of YAML may not.
pub(super) fn escape_json(text: &str) -> Cow<'_, str> {
    let needs_escape =
        |character: char| matches!(character, '\u{7f}'..='\u{9f}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}');
    if !text.contains(needs_escape) || serde_json::from_str::<IgnoredAny>(text).is_err() {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match needs_escape(character) {
            true => escaped.push_str(&format!("\\u{:04x}", u32::from(character))),
            false => escaped.push(character),
        }
    }
    Cow::Owned(escaped)
}

pub(super) fn parse(text: &str) -> Result<Node, Mistake> {
    // The parser takes this character for the end of the file.
    if let Some((before, _)) = text.split_once('\0') {
        let what = "expected YAML, but this line has a NUL character; remove it, or write \\0 in double quotes";
        return Err(Mistake::new(before.split('\n').count() as u64, what));
    }
    let options = serde_saphyr::options! {
        // Many queues may share the settings of one anchor.
        budget: serde_saphyr::budget! {
            enforce_alias_anchor_ratio: false,
            max_aliases: VALUES,
            max_merge_keys: VALUES,
            max_nodes: VALUES,
            max_events: 2 * VALUES,
            simple_key_max_lookahead: KEY_CHARACTERS,
        },
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        with_snippet: false,
    };
    let documents: Vec<Spanned<Parsed>> =
        serde_saphyr::from_multiple_with_options(text, options).map_err(|error| mistake(text, &error))?;
    let mut documents = documents.into_iter().map(|it| node(text, it)).filter(|it| it.value != Value::Nothing);
    let first = documents.next().unwrap_or(Node { line: 1, value: Value::Nothing });
    match documents.next() {
        None => check_keys(&first).map(|()| first),
        Some(second) => {
            Err(Mistake::new(second.line, "expected one document, but a second one begins here; give each a file"))
        }
    }
}

/// The parser tells `7` from `"7"`, but here they are the same key.
fn check_keys(node: &Node) -> Result<(), Mistake> {
    match &node.value {
        Value::Table(entries) => {
            let mut keys = BTreeSet::new();
            entries.iter().try_for_each(|Entry { key, line, node }| match keys.insert(key) {
                true => check_keys(node),
                false => Err(Mistake::new(*line, format!("expected YAML, but {}", given_twice(key)))),
            })
        }
        Value::List(items) => items.iter().try_for_each(check_keys),
        Value::Nothing | Value::Text(_) | Value::Plain(..) => Ok(()),
    }
}

fn given_twice(key: &str) -> String {
    format!("the key {} is given twice; remove one", quoted(key))
}

fn mistake(text: &str, error: &Error) -> Mistake {
    let line = error.location().map_or(0, |at| at.line());
    let written = usize::try_from(line).ok().and_then(|line| text.lines().nth(line.checked_sub(1)?));
    // The parser notices some mistakes a line later.
    let near = |is_wrong: fn(&str) -> bool| {
        let mut lines = (1..=line).zip(text.lines()).filter(|(number, _)| number + 1 >= line);
        lines.find(|(_, text)| is_wrong(text)).map(|(number, _)| number)
    };
    let what = if let Error::DuplicateMappingKey { key, .. } = error {
        given_twice(key.as_deref().unwrap_or_default())
    } else if written.is_some_and(|line| line.trim_start_matches(' ').starts_with('\t')) {
        "this line is indented with a tab; use spaces".to_owned()
    } else if let Some(line) = near(|line| line.contains(":\u{a0}")) {
        return Mistake::new(
            line,
            "expected YAML, but this line has a no-break space after its colon; use a plain one",
        );
    } else if let Some(line) = near(|line| line.trim_start().starts_with("//")) {
        return Mistake::new(line, "expected YAML, but this line begins with //; a comment begins with #");
    } else if let Some(line) = near(|line| line.contains(": !") && !line.contains(": !!")) {
        return yaml_losses::loss(line, yaml_losses::TAG);
    } else if matches!(error, Error::ExternalMessage { msg, .. } if msg.contains("mapping values are not allowed")) {
        "a key is out of place here: check the indentation, and put a text with a colon in quotes".to_owned()
    } else if let Error::ExternalMessage { msg, .. } = error {
        format!("this line is not: {msg}; a text with punctuation may need quotes around all of it")
    } else if matches!(error, Error::UnknownAnchor { .. }) {
        "this alias has no anchor; put a text that begins with * in quotes".to_owned()
    } else if matches!(error, Error::MergeValueNotMapOrSeqOfMaps { .. }) {
        "what follows << is not a table".to_owned()
    } else if matches!(error, Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. } | Error::AliasError { .. })
    {
        format!("it is nested too deeply, or has more than {VALUES} values with its aliases expanded")
    } else {
        "a key or value here cannot be read; put null, and texts with { } [ ] or :, in quotes".to_owned()
    };
    Mistake::new(line, format!("expected YAML, but {what}"))
}

/// A value as the parser gives it.
enum Parsed {
    Nothing,
    Text(String),
    Plain(Plain),
    List(Vec<Spanned<Parsed>>),
    Table(Vec<(Spanned<String>, Spanned<Parsed>)>),
}

fn node(text: &str, Spanned { value, referenced, defined, .. }: Spanned<Parsed>) -> Node {
    let value = match value {
        Parsed::Nothing => Value::Nothing,
        Parsed::Text(text) => Value::Text(text),
        Parsed::Plain(plain) => {
            let span = defined.span();
            let written = || {
                let start = usize::try_from(span.byte_offset()?).ok()?;
                text.get(start..start + usize::try_from(span.byte_len()?).ok()?)
            };
            // With a tag such as `!!int`, a number may be in quotes.
            Value::Plain(plain, written().unwrap_or_default().trim_matches(['"', '\'']).to_owned())
        }
        Parsed::List(items) => Value::List(items.into_iter().map(|item| node(text, item)).collect()),
        Parsed::Table(entries) => {
            let entry = |(key, value): (Spanned<String>, _)| Entry {
                line: key.referenced.line(),
                key: key.value,
                node: node(text, value),
            };
            Value::Table(entries.into_iter().map(entry).collect())
        }
    };
    Node { line: referenced.line(), value }
}

impl<'de> Deserialize<'de> for Parsed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Any)
    }
}

struct Any;

impl<'de> Visitor<'de> for Any {
    type Value = Parsed;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Parsed, E> {
        Ok(Parsed::Nothing)
    }

    fn visit_none<E>(self) -> Result<Parsed, E> {
        Ok(Parsed::Nothing)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Parsed, E> {
        Ok(Parsed::Plain(Plain::Flag(flag)))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Parsed, E> {
        Ok(Parsed::Plain(Plain::Whole(number.into())))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Parsed, E> {
        Ok(Parsed::Plain(Plain::Whole(number.into())))
    }

    // Beyond 64 bits, a number counts as real. Its node keeps the digits.
    fn visit_i128<E>(self, number: i128) -> Result<Parsed, E> {
        Ok(Parsed::Plain(Plain::Real(number as f64)))
    }

    fn visit_u128<E>(self, number: u128) -> Result<Parsed, E> {
        Ok(Parsed::Plain(Plain::Real(number as f64)))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Parsed, E> {
        Ok(Parsed::Plain(Plain::Real(number)))
    }

    fn visit_str<E>(self, text: &str) -> Result<Parsed, E> {
        Ok(Parsed::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Parsed, A::Error> {
        std::iter::from_fn(|| items.next_element().transpose()).collect::<Result<_, _>>().map(Parsed::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Parsed, A::Error> {
        std::iter::from_fn(|| entries.next_entry().transpose()).collect::<Result<_, _>>().map(Parsed::Table)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_number_of_any_length_keeps_its_spelling() {
        for written in ["18446744073709551616", "-9223372036854775809", "0xFFFFFFFFFFFFFFFFF", "0X1F", &"9".repeat(50)]
        {
            assert_eq!(super::parse(written).expect(written).as_text(), Some(written));
        }
    }
}
