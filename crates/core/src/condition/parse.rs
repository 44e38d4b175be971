//! The grammar. Its recursion is bounded by the limits on brackets and on the length of the text.
//!
//! ```text
//! or         = and { "or" and }
//! and        = not { "and" not }
//! not        = "not" not | comparison
//! comparison = operand [ ( "==" | "!=" | "<" | "<=" | ">" | ">=" ) operand ]
//! operand    = "(" or ")" | "has" "(" path ")" | path | step ".done" | step ".skipped" | step ".failed"
//!            | "true" | "false" | number | string
//! path       = ( "input" | "item" | step ".output" ) { key | "[" index "]" }
//! step       = "steps" key
//! key        = "." word | "[" string "]"
//! ```

use bytes::Bytes;

use super::path::Segment;
use super::{Comparison, Expression, Flag, Path, Root, SyntaxError};
use crate::json::{Content, Document};
use crate::limits;

/// A sign comes before those with which it begins.
const COMPARISONS: [(&str, Comparison); 6] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::Unequal),
    ("<=", Comparison::AtMost),
    (">=", Comparison::AtLeast),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

pub(super) fn condition(text: &str) -> Result<Expression, SyntaxError> {
    let mut parser = Parser::new(text)?;
    let start = parser.skip_space();
    let expression = parser.or()?;
    parser.end("a comparison, `and`, `or` or the end")?;
    parser.boolean(start, expression).map(|expression| *expression)
}

pub(super) fn path(text: &str) -> Result<Path, SyntaxError> {
    let mut parser = Parser::new(text)?;
    let path = parser.path()?;
    parser.end("the end of the path")?;
    Ok(path)
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    /// How many more brackets may open.
    room: usize,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Result<Parser<'a>, SyntaxError> {
        let parser = Parser { text, at: 0, room: limits::SAGA_CONDITION_DEPTH };
        if text.len() > limits::SAGA_CONDITION_BYTES {
            let found =
                format!("the text has {} bytes, and at most {} are allowed", text.len(), limits::SAGA_CONDITION_BYTES);
            return Err(parser.error(text.floor_char_boundary(limits::SAGA_CONDITION_BYTES), "the end", found));
        }
        Ok(parser)
    }

    fn or(&mut self) -> Result<Expression, SyntaxError> {
        self.chain("or", Parser::and, Expression::Or)
    }

    fn and(&mut self) -> Result<Expression, SyntaxError> {
        self.chain("and", Parser::not, Expression::And)
    }

    fn chain(
        &mut self,
        keyword: &str,
        operand: fn(&mut Self) -> Result<Expression, SyntaxError>,
        join: fn(Box<Expression>, Box<Expression>) -> Expression,
    ) -> Result<Expression, SyntaxError> {
        let start = self.skip_space();
        let mut all = operand(self)?;
        while self.keyword(keyword) {
            let left = self.boolean(start, all)?;
            let next = self.skip_space();
            let right = operand(self)?;
            all = join(left, self.boolean(next, right)?);
        }
        Ok(all)
    }

    fn not(&mut self) -> Result<Expression, SyntaxError> {
        if !self.keyword("not") {
            return self.comparison();
        }
        let start = self.skip_space();
        let inner = self.not()?;
        self.boolean(start, inner).map(Expression::Not)
    }

    fn comparison(&mut self) -> Result<Expression, SyntaxError> {
        let start = self.skip_space();
        let left = self.operand()?;
        match self.sign() {
            Some(comparison) => self.compare_with(start, left, comparison),
            None => Ok(left),
        }
    }

    fn compare_with(
        &mut self,
        start: usize,
        left: Expression,
        comparison: Comparison,
    ) -> Result<Expression, SyntaxError> {
        let next = self.skip_space();
        let right = self.operand()?;
        if comparison.needs_order() {
            for (at, side) in [(start, &left), (next, &right)] {
                if let Some(other) = side.type_name().filter(|name| *name != "a number") {
                    return Err(self.error(at, "a number", format!("found {other}; only numbers have an order")));
                }
            }
        }
        if let (Some(wanted), Some(other)) = (left.type_name(), right.type_name())
            && wanted != other
        {
            return Err(self.error(next, wanted, format!("found {other}")));
        }
        let end = self.skip_space();
        if self.sign().is_some() {
            return Err(self.error(end, "`and` or `or`", "found a second comparison"));
        }
        Ok(Expression::Compare(Box::new(left), comparison, Box::new(right)))
    }

    fn sign(&mut self) -> Option<Comparison> {
        self.skip_space();
        COMPARISONS.into_iter().find(|(sign, _)| self.take(sign)).map(|(_, comparison)| comparison)
    }

    fn operand(&mut self) -> Result<Expression, SyntaxError> {
        let (start, room) = (self.at, self.room);
        if !self.take("(") {
            return self.leaf();
        }
        self.room =
            room.checked_sub(1).ok_or_else(|| self.error(start, "at most 32 levels of brackets", "found one more"))?;
        let inner = self.or()?;
        self.room = room;
        self.require(")", "a comparison, `and`, `or` or `)`")?;
        Ok(inner)
    }

    fn leaf(&mut self) -> Result<Expression, SyntaxError> {
        let start = self.at;
        match self.word() {
            "has" => {
                self.take("has");
                self.require("(", "`(`")?;
                let path = self.path()?;
                self.require(")", "`)`")?;
                Ok(Expression::Has(path))
            }
            "input" | "item" | "steps" => self.reference(),
            "null" => Err(self.error(start, "a value", "found `null`; write `not has(PATH)` to test for it")),
            word @ ("true" | "false") => self.literal(word).map(Expression::Literal),
            word if word.starts_with(|first: char| first == '-' || first.is_ascii_digit()) => {
                let number = self.run(|character| is_in_word(character) || matches!(character, '.' | '+'));
                self.literal(number).map(Expression::Literal)
            }
            "" if self.rest().starts_with('"') => self.literal(self.quoted()).map(Expression::Literal),
            _ => {
                Err(self
                    .unexpected("`input`, `item`, `steps`, `has`, a number, a boolean or a string in double quotes"))
            }
        }
    }

    fn path(&mut self) -> Result<Path, SyntaxError> {
        let start = self.skip_space();
        if let Expression::Path(path) = self.reference()? {
            return Ok(path);
        }
        Err(self.error(start, "a path into the input, the item or an output", "found a flag of a step"))
    }

    /// A path or a flag.
    fn reference(&mut self) -> Result<Expression, SyntaxError> {
        let start = self.at;
        let root = if self.keyword("input") {
            Root::Input
        } else if self.keyword("item") {
            Root::Item
        } else if self.keyword("steps") {
            let name_at = self.at;
            let Some(Segment::Key(step)) = self.segment()? else {
                self.at = name_at;
                return Err(self.unexpected("`.` and the name of a step"));
            };
            match self.flag()? {
                Some(flag) => return Ok(Expression::Flag { step, flag, written: self.since(start).to_owned() }),
                None => Root::Output(step),
            }
        } else {
            return Err(self.unexpected("`input`, `item` or `steps`"));
        };
        let mut segments = Vec::new();
        loop {
            let offset = self.since(start).len();
            let Some(segment) = self.segment()? else { break };
            segments.push((offset, segment));
        }
        Ok(Expression::Path(Path { written: self.since(start).to_owned(), root, segments }))
    }

    /// What follows the name of a step. `None` for its output.
    fn flag(&mut self) -> Result<Option<Flag>, SyntaxError> {
        let word = if self.take(".") { self.word() } else { "" };
        let flag = match word {
            "output" => None,
            "done" => Some(Flag::Done),
            "skipped" => Some(Flag::Skipped),
            "failed" => Some(Flag::Failed),
            _ => return Err(self.unexpected("`.output`, `.done`, `.skipped` or `.failed`")),
        };
        self.take(word);
        Ok(flag)
    }

    fn segment(&mut self) -> Result<Option<Segment>, SyntaxError> {
        if self.take(".") {
            let word = self.word();
            if word.is_empty() {
                return Err(self.unexpected("a name of letters, digits, `_` and `-`"));
            }
            self.take(word);
            return Ok(Some(Segment::Key(word.to_owned())));
        }
        if !self.take("[") {
            return Ok(None);
        }
        let segment = if self.rest().starts_with('"') { self.key()? } else { self.index()? };
        if self.take("]") { Ok(Some(segment)) } else { Err(self.unexpected("`]`")) }
    }

    fn key(&mut self) -> Result<Segment, SyntaxError> {
        let literal = self.literal(self.quoted())?;
        let key = if let Content::String(key) = literal.root().content() { key } else { &[] };
        Ok(Segment::Key(String::from_utf8_lossy(key).into_owned()))
    }

    /// At most 9 digits, so that it means the same whatever the width of `usize`.
    fn index(&mut self) -> Result<Segment, SyntaxError> {
        let digits = self.word();
        let is_plain = digits.len() <= 9 && (digits == "0" || !digits.starts_with('0'));
        let index = digits.parse().ok().filter(|_| is_plain);
        let index = index.ok_or_else(|| self.unexpected("an index from 0, or a key in double quotes"))?;
        self.take(digits);
        Ok(Segment::Index(index))
    }

    /// Takes `token`, which stands next, as JSON.
    fn literal(&mut self, token: &str) -> Result<Document, SyntaxError> {
        // A line break is itself an error in a token, so every error is on the token's first line.
        let document = Document::parse(Bytes::copy_from_slice(token.as_bytes())).map_err(|error| SyntaxError {
            column: self.column(self.at).saturating_add(error.column).saturating_sub(1),
            expected: error.expected,
            found: error.found.to_owned(),
        })?;
        self.take(token);
        Ok(document)
    }

    /// From the quote that stands next to the one that closes it, or to the end.
    fn quoted(&self) -> &'a str {
        let rest = self.rest();
        let mut is_escaped = true;
        let close = rest.bytes().position(|byte| {
            let closes = byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            closes
        });
        close.and_then(|close| rest.get(..=close)).unwrap_or(rest)
    }

    /// Refuses what can never be true or false.
    fn boolean(&self, start: usize, expression: Expression) -> Result<Box<Expression>, SyntaxError> {
        match expression.type_name() {
            None | Some("a boolean") => Ok(Box::new(expression)),
            Some(other) => Err(self.error(start, "a boolean", format!("found {other}"))),
        }
    }

    fn keyword(&mut self, keyword: &str) -> bool {
        self.skip_space();
        self.word() == keyword && self.take(keyword)
    }

    fn require(&mut self, sign: &str, expected: &'static str) -> Result<(), SyntaxError> {
        self.skip_space();
        if self.take(sign) { Ok(()) } else { Err(self.unexpected(expected)) }
    }

    fn end(&mut self, expected: &'static str) -> Result<(), SyntaxError> {
        if self.skip_space() == self.text.len() { Ok(()) } else { Err(self.unexpected(expected)) }
    }

    /// Returns the offset after it.
    fn skip_space(&mut self) -> usize {
        self.take(self.run(|character| matches!(character, ' ' | '\t' | '\n' | '\r')));
        self.at
    }

    fn take(&mut self, token: &str) -> bool {
        let is_next = self.rest().starts_with(token);
        if is_next {
            self.at = self.at.saturating_add(token.len());
        }
        is_next
    }

    fn word(&self) -> &'a str {
        self.run(is_in_word)
    }

    /// The characters that stand next and belong together. They are not taken.
    fn run(&self, belongs: impl Fn(char) -> bool) -> &'a str {
        self.rest().split(|character| !belongs(character)).next().unwrap_or_default()
    }

    fn rest(&self) -> &'a str {
        self.text.get(self.at..).unwrap_or_default()
    }

    fn since(&self, start: usize) -> &'a str {
        self.text.get(start..self.at).unwrap_or_default()
    }

    fn unexpected(&self, expected: &'static str) -> SyntaxError {
        let found = match (self.word(), self.rest().chars().next()) {
            (_, None) => "the text ends".to_owned(),
            ("", Some(' ')) => "found a space".to_owned(),
            ("", Some(sign)) if sign.is_ascii_graphic() => format!("found `{sign}`"),
            ("", Some(other)) => format!("found U+{:04X}", u32::from(other)),
            (word, Some(_)) => format!("found `{word}`"),
        };
        self.error(self.at, expected, found)
    }

    fn error(&self, offset: usize, expected: &'static str, found: impl Into<String>) -> SyntaxError {
        SyntaxError { column: self.column(offset), expected, found: found.into() }
    }

    fn column(&self, offset: usize) -> usize {
        self.text.get(..offset).unwrap_or_default().chars().count().saturating_add(1)
    }
}

/// Only ASCII: what counts as a letter elsewhere changes with the version of Unicode.
fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '-')
}
