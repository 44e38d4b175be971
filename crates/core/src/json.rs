//! JSON as conditions read it: RFC 8259 in UTF-8, without a byte order mark, repeated keys or lone surrogates, at most
//! [`JSON_DEPTH`](crate::limits::JSON_DEPTH) deep, with exponents of at most
//! [`JSON_EXPONENT_DIGITS`](crate::limits::JSON_EXPONENT_DIGITS) digits.
//!
//! What is accepted, and the text of each error, decide what a saga does and stores. So they are part of the replicated
//! format, and must not change with the version of a library.

mod decimal;
mod scan;

use std::ops::Range;

use bytes::Bytes;

pub use decimal::Decimal;

/// A JSON text with an index of its values. An item of a list is found in constant time, a key in logarithmic time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Document {
    text: Bytes,
    root: Node,
    /// Every other value. Those of one list stand together in their order, those of one object in the order of their keys.
    nodes: Vec<Node>,
    /// Keys and strings without their escapes, and the significant digits of numbers.
    decoded: Vec<u8>,
}

/// Why a text is not JSON. It never quotes the text, which the reader of the error may have no right to see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected {expected} at line {line}, column {column}, but {found}")]
pub struct JsonError {
    /// The line, from 1.
    pub line: usize,
    /// The character within that line, from 1.
    pub column: usize,
    pub(crate) expected: &'static str,
    pub(crate) found: &'static str,
}

/// A value within a [`Document`].
#[derive(Debug, Clone, Copy)]
pub struct Value<'a> {
    document: &'a Document,
    node: &'a Node,
}

/// What a [`Value`] is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content<'a> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Boolean(bool),
    /// A number, exactly.
    Number(Decimal<'a>),
    /// A string in UTF-8, without its quotes and escapes.
    String(&'a [u8]),
    /// A list of so many items.
    List(usize),
    /// An object with so many keys.
    Object(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Node {
    /// In `decoded`. Empty outside an object.
    key: Span,
    /// In `text`.
    source: Span,
    shape: Shape,
}

/// The spans of lists and objects are in `nodes`, the others in `decoded`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shape {
    Null,
    Boolean(bool),
    Number { negative: bool, magnitude: i32, digits: Span },
    String(Span),
    List(Span),
    Object(Span),
}

/// A range in half the space: a text may have a value for every two bytes. [`Document::parse`] sees to it that offsets fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Span {
    start: u32,
    end: u32,
}

impl Document {
    /// Checks and indexes `text`.
    pub fn parse(text: Bytes) -> Result<Document, JsonError> {
        scan::document(text)
    }

    /// The text, as it was given.
    pub fn text(&self) -> &Bytes {
        &self.text
    }

    /// The outermost value.
    pub fn root(&self) -> Value<'_> {
        Value { document: self, node: &self.root }
    }
}

impl<'a> Value<'a> {
    /// What this value is.
    pub fn content(self) -> Content<'a> {
        let decoded = &self.document.decoded;
        match self.node.shape {
            Shape::Null => Content::Null,
            Shape::Boolean(truth) => Content::Boolean(truth),
            Shape::Number { negative, magnitude, digits } => {
                Content::Number(Decimal { negative, magnitude, digits: digits.of(decoded) })
            }
            Shape::String(span) => Content::String(span.of(decoded)),
            Shape::List(span) => Content::List(span.range().len()),
            Shape::Object(span) => Content::Object(span.range().len()),
        }
    }

    /// Where it stands in the text, without the white space around it.
    pub fn range(self) -> Range<usize> {
        self.node.source.range()
    }

    /// The value of `key`, if this is an object that has it.
    pub fn member(self, key: &[u8]) -> Option<Value<'a>> {
        let Shape::Object(span) = self.node.shape else { return None };
        let members = span.of(&self.document.nodes);
        let place = members.binary_search_by(|member| member.key.of(&self.document.decoded).cmp(key)).ok()?;
        members.get(place).map(|node| Value { node, ..self })
    }

    /// The item at `index`, if this is a list that has it.
    pub fn item(self, index: usize) -> Option<Value<'a>> {
        let Shape::List(span) = self.node.shape else { return None };
        span.of(&self.document.nodes).get(index).map(|node| Value { node, ..self })
    }
}

impl Content<'_> {
    /// Its type, for an error: "a string".
    pub fn type_name(self) -> &'static str {
        match self {
            Content::Null => "null",
            Content::Boolean(_) => "a boolean",
            Content::Number(_) => "a number",
            Content::String(_) => "a string",
            Content::List(_) => "a list",
            Content::Object(_) => "an object",
        }
    }
}

impl Span {
    fn new(start: usize, end: usize) -> Span {
        let narrow = |offset| u32::try_from(offset).unwrap_or(u32::MAX);
        Span { start: narrow(start), end: narrow(end) }
    }

    fn range(self) -> Range<usize> {
        let widen = |offset| usize::try_from(offset).unwrap_or(usize::MAX);
        widen(self.start)..widen(self.end)
    }

    fn of<T>(self, all: &[T]) -> &[T] {
        all.get(self.range()).unwrap_or_default()
    }
}
