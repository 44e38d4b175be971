//! Finds the places where YAML would take a part of a value for syntax, and drop it: `! input.paid` has a tag, `&co` is an anchor,
//! and `order #1` ends in a comment. The tree no longer shows these, but the parser's events do.

use std::collections::{BTreeMap, BTreeSet};

use serde_saphyr::granit_parser::{Event, Marker, Parser, ScalarStyle, Span, StructureStyle, Tag, options};

use super::Content;
use super::from_yaml::KEY_CHARACTERS;
use crate::{Mistake, quoted};

const MERGE: &str = "<<";

pub(super) const TAG: &str = "YAML takes a leading ! for a tag, and drops it; write `not` to negate a condition, and put any other value in quotes";
const ANCHOR: &str = "YAML takes a leading & for an anchor, and drops it; put the value in quotes, or remove the anchor, which no \
                      alias uses";
const COMMENT: &str = "YAML takes its # for a comment, and drops the rest; put the value in quotes, or write a space after the \
                       # of a comment";
const COMMENT_IN_STRING: &str =
    "YAML takes the # in its string for a comment, and drops the rest; put the whole value in single quotes";
const COMMA: &str = "YAML ends it at a comma inside { } or [ ]; put the whole value in quotes";
const JOINED: &str = "YAML joins it with the item on the next line; indent the items alike, or put the value in quotes";
const BINARY: &str = "YAML decodes !!binary, so it would be decoded twice; remove the tag";

/// Refuses the first value that would lose characters. Mistakes of syntax are left to the reader of the tree.
pub(super) fn check(text: &str, content: fn(&[&str]) -> Content) -> Result<(), Mistake> {
    let mut reader =
        Reader { text, content, open: Vec::new(), anchored: BTreeMap::new(), may_begin_with_anchor: false };
    let (mut doubtful, mut used) = (BTreeMap::new(), BTreeSet::new());
    let options = options! { emit_anchor_events: true, simple_key_max_lookahead: KEY_CHARACTERS };
    for event in Parser::new_from_str_with_options(text, options) {
        let Ok((event, span)) = event else { return Ok(()) };
        if let Event::Anchor { anchor_id, name, .. } = &event {
            if reader.may_begin_with_anchor || !name.starts_with(|c: char| c.is_alphanumeric() || c == '_') {
                doubtful.insert(*anchor_id, loss(line(span.start), ANCHOR));
            }
        } else {
            used.extend(event.alias_id());
            reader.read(&event, span)?;
        }
    }
    doubtful.into_iter().find(|(id, _)| !used.contains(id)).map_or(Ok(()), |(_, mistake)| Err(mistake))
}

/// The value is not quoted: it may be a password that begins with `!`.
pub(super) fn loss(line: u64, cause: &str) -> Mistake {
    Mistake::new(line, format!("expected a value that is read as it is written, but {cause}"))
}

struct Reader<'a> {
    text: &'a str,
    content: fn(&[&str]) -> Content,
    /// The lists and tables that have begun and not ended, the outermost first.
    open: Vec<Collection>,
    /// The keys of the tables that have an anchor.
    anchored: BTreeMap<usize, BTreeSet<String>>,
    /// Whether an anchor on the last node could also be the first word of its value.
    may_begin_with_anchor: bool,
}

#[derive(Default)]
struct Collection {
    anchor: Option<usize>,
    is_table: bool,
    is_flow: bool,
    /// The key whose value is being read.
    key: Option<String>,
    /// The line of the last value, if that had no quotes.
    plain_value_line: Option<u64>,
    /// The keys of a table itself.
    keys: BTreeSet<String>,
    /// The keys that a table has got by `<<`. In a list after `<<`: those of its items.
    merged: BTreeSet<String>,
}

impl Reader<'_> {
    fn read(&mut self, event: &Event<'_>, span: Span) -> Result<(), Mistake> {
        self.may_begin_with_anchor = false;
        if let Some(tag) = event.tag() {
            let line = line(span.tag_start().unwrap_or(span.start));
            self.check_tag(tag, event.scalar().map(|(value, _)| value)).map_err(|cause| loss(line, cause))?;
        }
        if let Some((value, style)) = event.scalar() {
            let is_plain = matches!(style, ScalarStyle::Plain { .. });
            if is_plain {
                self.check_plain(value, span)?;
            }
            self.end_node(value, (is_plain && !is_null(value)).then_some(line(span.end)));
        } else if let Event::SequenceStart { style, .. } | Event::MappingStart { style, .. } = event {
            let (is_table, is_flow) = (matches!(event, Event::MappingStart { .. }), *style == StructureStyle::Flow);
            self.open.push(Collection { is_table, is_flow, anchor: event.anchor_id(), ..Collection::default() });
        } else if matches!(event, Event::SequenceEnd { .. } | Event::MappingEnd { .. }) {
            let Collection { anchor, mut keys, mut merged, .. } = self.open.pop().unwrap_or_default();
            keys.append(&mut merged);
            merge(&mut self.open, &keys, span)?;
            self.anchored.extend(anchor.map(|anchor| (anchor, keys)));
            self.end_node("", None);
        } else if let Some(anchor) = event.alias_id() {
            self.anchored.get(&anchor).map_or(Ok(()), |keys| merge(&mut self.open, keys, span))?;
            self.end_node("", None);
        }
        Ok(())
    }

    /// In a table, keys and values take turns.
    fn end_node(&mut self, text: &str, plain_line: Option<u64>) {
        let Some(table) = self.open.last_mut().filter(|it| it.is_table) else { return };
        match table.key.take() {
            Some(key) => {
                table.keys.extend((key != MERGE).then_some(key));
                table.plain_value_line = plain_line;
            }
            None => table.key = Some(text.to_owned()),
        }
    }

    /// The keys that lead to the current node.
    fn keys(&self) -> Vec<&str> {
        self.open.iter().filter_map(|it| it.key.as_deref()).filter(|key| *key != MERGE).collect()
    }

    /// YAML's own tags only say what type a value has. No other tag has a meaning here.
    fn check_tag(&self, tag: &Tag, scalar: Option<&str>) -> Result<(), &'static str> {
        match (tag.suffix_in_namespace("tag:yaml.org,2002:").as_deref(), scalar) {
            (Some("binary"), Some(_)) if self.keys().last().is_some_and(|key| key.ends_with("_base64")) => Err(BINARY),
            (Some("null"), Some(value)) if is_null(value) => Ok(()),
            (Some("str" | "int" | "float" | "bool" | "binary" | "merge"), Some(_))
            | (Some("map" | "seq" | "set"), None) => Ok(()),
            (Some("map" | "seq"), Some("")) => Ok(()),
            _ => Err(TAG),
        }
    }

    /// Checks a key or a value without quotes against what follows it.
    fn check_plain(&mut self, value: &str, span: Span) -> Result<(), Mistake> {
        let parent = self.open.last();
        let is_key = parent.is_some_and(|it| it.is_table && it.key.is_none());
        let mut keys = self.keys();
        keys.extend(is_key.then_some(value));
        let content = (self.content)(&keys);
        let written = span.slice(self.text).unwrap_or_default();
        let rest = span.end.byte_offset().and_then(|end| self.text.get(end..)).unwrap_or_default();
        let next = rest.trim_start_matches([' ', '\t']);
        let last_line = line(span.end);
        if is_key {
            let has_value = rest.trim_start().starts_with(':');
            if let Some(line) = parent.filter(|it| it.is_flow && !has_value).and_then(|it| it.plain_value_line) {
                return Err(loss(line, COMMA));
            }
        } else if next.starts_with('#') && ends_in_string(value) {
            return Err(loss(last_line, COMMENT_IN_STRING));
        } else if next.starts_with(',') && ends_in_string(value) {
            return Err(loss(last_line, COMMA));
        } else if content == Content::Text && !is_null(value) && continues_text(rest) {
            return Err(loss(last_line, COMMENT));
        } else if parent.is_some_and(|it| !it.is_table && !it.is_flow)
            && written.lines().skip(1).any(|line| line.trim_start().starts_with("- "))
        {
            return Err(loss(line(span.start), JOINED));
        }
        self.may_begin_with_anchor = content == Content::Text || content == Content::Condition;
        Ok(())
    }
}

/// Notes the keys of a table that follows `<<`. If two `<<` bring the same key, parsers disagree about which one counts.
fn merge(open: &mut [Collection], keys: &BTreeSet<String>, span: Span) -> Result<(), Mistake> {
    let is_merging = |table: &Collection| table.key.as_deref() == Some(MERGE);
    match open {
        [.., table] if is_merging(table) => {
            if let Some(key) = keys.intersection(&table.merged).find(|key| !table.keys.contains(*key)) {
                let what = format!(
                    "expected YAML, but two << give the key {}; write one, as in `<<: [*a, *b]`, where the first counts",
                    quoted(key)
                );
                return Err(Mistake::new(line(span.start), what));
            }
            table.merged.extend(keys.iter().cloned());
        }
        [.., table, list] if is_merging(table) && !list.is_table => list.merged.extend(keys.iter().cloned()),
        _ => {}
    }
    Ok(())
}

fn line(at: Marker) -> u64 {
    at.line() as u64
}

fn is_null(value: &str) -> bool {
    matches!(value, "" | "~") || value.eq_ignore_ascii_case("null")
}

/// Whether a `"` opens a string that the value does not close. The one in `5" nail` opens none.
fn ends_in_string(value: &str) -> bool {
    let (mut is_open, mut previous) = (false, ' ');
    let mut characters = value.chars();
    while let Some(character) = characters.next() {
        match character {
            '"' => is_open = !is_open && !previous.is_alphanumeric(),
            '\\' if is_open => drop(characters.next()),
            _ => {}
        }
        previous = character;
    }
    is_open
}

/// Whether a comment looks like the next word of a text, as in `order #1`. A real one is set off by more white space.
fn continues_text(rest: &str) -> bool {
    rest.strip_prefix(" #").is_some_and(|comment| !comment.trim_start_matches('#').starts_with([' ', '\t']))
}
