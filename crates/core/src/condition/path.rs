//! A path into a JSON text, and what is read at its end: a list of items, or a time.

use std::fmt;
use std::ops::Range;
use std::rc::Rc;

use super::{Facts, Root, SyntaxError, Undecided, parse, rfc3339};
use crate::json::{Content, Document, Value};

/// A path into `input`, `item` or `steps.NAME.output`. It is displayed as it was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Path {
    pub(super) written: String,
    pub(super) root: Root,
    /// Each with its offset in `written`.
    pub(super) segments: Vec<(usize, Segment)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Segment {
    Key(String),
    Index(usize),
}

/// Where a path leaves its document.
pub(super) enum Gap<'a> {
    /// There is no document.
    Empty,
    /// `reached` has nothing under the segment with this number.
    Segment { number: usize, reached: Content<'a> },
}

impl Path {
    /// Parses a text of at most [`SAGA_CONDITION_BYTES`](crate::limits::SAGA_CONDITION_BYTES).
    pub fn parse(text: &str) -> Result<Path, SyntaxError> {
        parse::path(text)
    }

    /// The text in which it begins.
    pub fn root(&self) -> &Root {
        &self.root
    }

    /// Where each item of the list at this path stands in the root's text, without the white space around it. Anything but a
    /// list of at most `most` items is an error.
    pub fn items(&self, facts: &mut impl Facts, most: usize) -> Result<Vec<Range<usize>>, Undecided> {
        let document = self.document(facts)?;
        let list = self.value(document.as_deref(), "a list")?;
        let Content::List(count) = list.content() else { return Err(self.mistyped("a list", list.content())) };
        if count > most {
            return Err(Undecided::error(format!("expected at most {most} items at {self}, but it has {count}")));
        }
        Ok((0..count).filter_map(|index| list.item(index)).map(Value::range).collect())
    }

    /// The RFC 3339 time at this path, in milliseconds since 1970. An earlier time is 0. A finer fraction is rounded up, so
    /// that a pause never ends early.
    pub fn time_ms(&self, facts: &mut impl Facts) -> Result<u64, Undecided> {
        const TIME: &str = "an RFC 3339 time such as \"2030-01-31T09:30:00Z\"";
        let document = self.document(facts)?;
        let content = self.value(document.as_deref(), TIME)?.content();
        let Content::String(text) = content else { return Err(self.mistyped(TIME, content)) };
        rfc3339::milliseconds(text).ok_or_else(|| self.error(TIME, "it is another string"))
    }

    pub(super) fn document(&self, facts: &mut impl Facts) -> Result<Option<Rc<Document>>, Undecided> {
        facts.document(&self.root).map_err(|undecided| undecided.while_reading(&self.written))
    }

    pub(super) fn follow<'a>(&self, document: Option<&'a Document>) -> Result<Value<'a>, Gap<'a>> {
        let mut value = document.ok_or(Gap::Empty)?.root();
        for (number, (_, segment)) in self.segments.iter().enumerate() {
            let next = match segment {
                Segment::Key(key) => value.member(key.as_bytes()),
                Segment::Index(index) => value.item(*index),
            };
            value = next.ok_or_else(|| Gap::Segment { number, reached: value.content() })?;
        }
        Ok(value)
    }

    /// The value at this path, or an error that says how far the path led.
    pub(super) fn value<'a>(&self, document: Option<&'a Document>, expected: &str) -> Result<Value<'a>, Undecided> {
        self.follow(document).map_err(|gap| self.error(expected, &self.explain(&gap)))
    }

    pub(super) fn mistyped(&self, expected: &str, found: Content<'_>) -> Undecided {
        self.error(expected, &format!("it is {}", found.type_name()))
    }

    fn error(&self, expected: &str, found: &str) -> Undecided {
        Undecided::error(format!("expected {expected} at {self}, but {found}"))
    }

    fn explain(&self, gap: &Gap<'_>) -> String {
        let Gap::Segment { number, reached } = *gap else { return format!("{} is empty", self.up_to(0)) };
        let wants_key = matches!(self.segments.get(number), Some((_, Segment::Key(_))));
        match (reached, wants_key) {
            (Content::Object(_), true) => format!("{} is missing", self.up_to(number.saturating_add(1))),
            (Content::List(1), false) => format!("{} has 1 item", self.up_to(number)),
            (Content::List(count), false) => format!("{} has {count} items", self.up_to(number)),
            _ => format!("{} is {}", self.up_to(number), reached.type_name()),
        }
    }

    /// The root and the first `segments`, or "it" if that is the whole path.
    fn up_to(&self, segments: usize) -> &str {
        self.segments.get(segments).and_then(|(offset, _)| self.written.get(..*offset)).unwrap_or("it")
    }
}

impl fmt::Display for Path {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.written)
    }
}
