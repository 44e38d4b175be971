//! The one pass over a text that checks it and builds its index. It recurses no deeper than [`limits::JSON_DEPTH`].

use bytes::Bytes;

use super::{Document, JsonError, Node, Shape, Span};
use crate::limits;

const OTHER: &str = "found another character";

pub(super) fn document(text: Bytes) -> Result<Document, JsonError> {
    let mut scan = Scan { text: &text, at: 0, open: Vec::new(), nodes: Vec::new(), decoded: Vec::new() };
    if text.len() > limits::JSON_BYTES {
        return Err(scan.error(0, "at most 1 GiB", "the text is longer"));
    }
    if let Err(error) = std::str::from_utf8(&text) {
        return Err(scan.error(error.valid_up_to(), "UTF-8", "found other bytes"));
    }
    if text.starts_with("\u{feff}".as_bytes()) {
        return Err(scan.error(0, "a value", "found a byte order mark"));
    }
    let root = scan.value(Span::default(), limits::JSON_DEPTH)?;
    if scan.peek().is_some() {
        return Err(scan.unexpected("the end of the text"));
    }
    let Scan { nodes, decoded, .. } = scan;
    Ok(Document { text, root, nodes, decoded })
}

struct Scan<'a> {
    text: &'a [u8],
    at: usize,
    /// The values so far of the lists and objects that are not closed yet, outermost first.
    open: Vec<Node>,
    nodes: Vec<Node>,
    decoded: Vec<u8>,
}

impl<'a> Scan<'a> {
    /// A value with the white space around it. It may open `room` more levels.
    fn value(&mut self, key: Span, room: usize) -> Result<Node, JsonError> {
        self.white_space();
        let start = self.at;
        let shape = match self.peek() {
            Some(b'[') => self.list(self.descend(room)?)?,
            Some(b'{') => self.object(self.descend(room)?)?,
            Some(b'"') => Shape::String(self.string()?),
            Some(b'-' | b'0'..=b'9') => self.number()?,
            _ if self.take(b"true") => Shape::Boolean(true),
            _ if self.take(b"false") => Shape::Boolean(false),
            _ if self.take(b"null") => Shape::Null,
            _ => return Err(self.unexpected("a value")),
        };
        let source = Span::new(start, self.at);
        self.white_space();
        Ok(Node { key, source, shape })
    }

    fn descend(&self, room: usize) -> Result<usize, JsonError> {
        room.checked_sub(1).ok_or_else(|| self.error(self.at, "at most 64 levels", "found one more"))
    }

    fn list(&mut self, room: usize) -> Result<Shape, JsonError> {
        let first = self.open.len();
        self.advance(1);
        self.white_space();
        let mut closed = self.take(b"]");
        while !closed {
            let item = self.value(Span::default(), room)?;
            self.open.push(item);
            closed = self.take(b"]");
            if !closed && !self.take(b",") {
                return Err(self.unexpected("`,` or `]`"));
            }
        }
        Ok(Shape::List(self.close(first)))
    }

    fn object(&mut self, room: usize) -> Result<Shape, JsonError> {
        let first = self.open.len();
        self.advance(1);
        self.white_space();
        let mut closed = self.take(b"}");
        while !closed {
            let key = self.key()?;
            let member = self.value(key, room)?;
            self.open.push(member);
            closed = self.take(b"}");
            if !closed && !self.take(b",") {
                return Err(self.unexpected("`,` or `}`"));
            }
        }
        match self.sort_members(first) {
            Some(repeat) => Err(self.error(repeat, "each key once", "found a second value for a key")),
            None => Ok(Shape::Object(self.close(first))),
        }
    }

    /// A key and its colon.
    fn key(&mut self) -> Result<Span, JsonError> {
        self.white_space();
        if self.peek() != Some(b'"') {
            return Err(self.unexpected("a key in double quotes"));
        }
        let key = self.string()?;
        self.white_space();
        if self.take(b":") { Ok(key) } else { Err(self.unexpected("`:`")) }
    }

    /// Sorts the open values from `first` on by key. Returns the offset of the earliest value whose key came before.
    fn sort_members(&mut self, first: usize) -> Option<usize> {
        let members = self.open.get_mut(first..)?;
        let key = |member: &Node| member.key.of(&self.decoded);
        members.sort_unstable_by_key(|member| (key(member), member.source.start));
        let neighbours = members.iter().zip(members.iter().skip(1));
        neighbours.filter(|(one, next)| key(one) == key(next)).map(|(_, next)| next.source.range().start).min()
    }

    /// Moves the open values from `first` on into the index.
    fn close(&mut self, first: usize) -> Span {
        let start = self.nodes.len();
        self.nodes.extend_from_slice(self.open.get(first..).unwrap_or_default());
        self.open.truncate(first);
        Span::new(start, self.nodes.len())
    }

    fn string(&mut self) -> Result<Span, JsonError> {
        let start = self.decoded.len();
        self.advance(1);
        loop {
            let plain = self.take_while(|byte| byte >= b' ' && byte != b'"' && byte != b'\\');
            self.decoded.extend_from_slice(plain);
            match self.peek() {
                Some(b'"') => break,
                Some(b'\\') => {
                    let character = self.escape()?;
                    self.decoded.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                }
                Some(_) => return Err(self.error(self.at, "an escape", "found a control character")),
                None => return Err(self.unexpected("a closing quote")),
            }
        }
        self.advance(1);
        Ok(Span::new(start, self.decoded.len()))
    }

    fn escape(&mut self) -> Result<char, JsonError> {
        let start = self.at;
        self.advance(1);
        let character = match self.peek() {
            Some(same @ (b'"' | b'\\' | b'/')) => char::from(same),
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => {
                self.advance(1);
                return self.code_point()?.ok_or_else(|| self.error(start, "a character", "found a lone surrogate"));
            }
            _ => return Err(self.unexpected("one of `\"\\/bfnrtu`")),
        };
        self.advance(1);
        Ok(character)
    }

    /// What follows a `\u`. `None` for a lone surrogate.
    fn code_point(&mut self) -> Result<Option<char>, JsonError> {
        let first = self.code_unit()?;
        let second =
            if (0xd800..0xdc00).contains(&first) && self.take(b"\\u") { Some(self.code_unit()?) } else { None };
        Ok(char::decode_utf16(std::iter::once(first).chain(second)).next().and_then(Result::ok))
    }

    fn code_unit(&mut self) -> Result<u16, JsonError> {
        let mut unit = 0;
        for _ in 0..4 {
            let digit = self.peek().and_then(|byte| u16::try_from(char::from(byte).to_digit(16)?).ok());
            unit = (unit << 4) | digit.ok_or_else(|| self.unexpected("a hexadecimal digit"))?;
            self.advance(1);
        }
        Ok(unit)
    }

    fn number(&mut self) -> Result<Shape, JsonError> {
        let negative = self.take(b"-");
        let whole_at = self.at;
        let whole = self.digits()?;
        if matches!(whole, [b'0', _, ..]) {
            return Err(self.error(whole_at, "a number", "found a leading zero"));
        }
        let fraction = if self.take(b".") { self.digits()? } else { &[] };
        let exponent = if self.take(b"e") || self.take(b"E") { self.exponent()? } else { 0 };

        let all = whole.iter().chain(fraction);
        let leading = all.clone().take_while(|digit| **digit == b'0').count();
        let start = self.decoded.len();
        self.decoded.extend(all.skip(leading));
        if self.decoded.len() == start {
            return Ok(Shape::Number { negative: false, magnitude: 0, digits: Span::default() });
        }
        while self.decoded.pop_if(|digit| *digit == b'0').is_some() {}
        // Nothing saturates within `JSON_BYTES`.
        let signed = |count| i32::try_from(count).unwrap_or(i32::MAX);
        let magnitude = signed(whole.len()).saturating_sub(signed(leading)).saturating_add(exponent);
        Ok(Shape::Number { negative, magnitude, digits: Span::new(start, self.decoded.len()) })
    }

    fn exponent(&mut self) -> Result<i32, JsonError> {
        let negative = !self.take(b"+") && self.take(b"-");
        let start = self.at;
        let digits = self.digits()?;
        if digits.len() > limits::JSON_EXPONENT_DIGITS {
            return Err(self.error(start, "an exponent of at most 3 digits", "found more"));
        }
        let size =
            digits.iter().fold(0_i32, |size, digit| size.saturating_mul(10).saturating_add(i32::from(digit & 0xf)));
        Ok(if negative { size.saturating_neg() } else { size })
    }

    /// At least one.
    fn digits(&mut self) -> Result<&'a [u8], JsonError> {
        let digits = self.take_while(|byte| byte.is_ascii_digit());
        if digits.is_empty() { Err(self.unexpected("a digit")) } else { Ok(digits) }
    }

    fn white_space(&mut self) {
        self.take_while(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
    }

    fn take(&mut self, bytes: &[u8]) -> bool {
        let is_next = self.rest().starts_with(bytes);
        if is_next {
            self.advance(bytes.len());
        }
        is_next
    }

    fn take_while(&mut self, belongs: impl Fn(u8) -> bool) -> &'a [u8] {
        let rest = self.rest();
        let length = rest.iter().position(|byte| !belongs(*byte)).unwrap_or(rest.len());
        self.advance(length);
        rest.get(..length).unwrap_or_default()
    }

    fn advance(&mut self, bytes: usize) {
        self.at = self.at.saturating_add(bytes);
    }

    fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    fn rest(&self) -> &'a [u8] {
        self.text.get(self.at..).unwrap_or_default()
    }

    fn unexpected(&self, expected: &'static str) -> JsonError {
        self.error(self.at, expected, if self.peek().is_some() { OTHER } else { "the text ends" })
    }

    fn error(&self, offset: usize, expected: &'static str, found: &'static str) -> JsonError {
        let mut lines = self.text.get(..offset).unwrap_or_default().rsplit(|byte| *byte == b'\n');
        let begins_a_character = |byte: &&u8| **byte & 0xc0 != 0x80;
        let characters = lines.next().unwrap_or_default().iter().filter(begins_a_character).count();
        JsonError { line: lines.count().saturating_add(1), column: characters.saturating_add(1), expected, found }
    }
}
