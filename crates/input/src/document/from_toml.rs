//! TOML as a tree.

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::{Entry, Node, Plain, Value};
use crate::Mistake;

pub(super) fn parse(text: &str) -> Result<Node, Mistake> {
    let source = Source { text, line_ends: text.match_indices('\n').map(|(at, _)| at).collect() };
    // The whole error of the parser would quote the line, which may hold a secret.
    let root = DeTable::parse(text).map_err(|error| {
        let at = error.span().map(|span| span.start);
        let what = cause(error.message(), at.and_then(|at| text.get(at..)).unwrap_or_default());
        Mistake::new(at.map_or(0, |at| source.line(at)), format!("expected TOML, but {what}"))
    })?;
    Ok(Node { line: 1, value: source.table(root.into_inner())? })
}

/// The parser's message for people. `rest` is the text from the mistake on.
fn cause(message: &str, rest: &str) -> String {
    if rest.starts_with(['“', '”', '„', '‘', '’']) {
        "this line has typographic quotes; use \"".to_owned()
    } else if rest.lines().next().is_some_and(|line| line.contains('\u{a0}')) {
        "this line has a no-break space; use a plain one".to_owned()
    } else if message.contains("duplicate key") {
        "this key is given twice".to_owned()
    } else if message.contains("must be quoted") || message.starts_with("invalid float") {
        "this value is not a number; put text in quotes, as in \"30s\"".to_owned()
    } else {
        format!("this line is not: {message}")
    }
}

struct Source<'a> {
    text: &'a str,
    line_ends: Vec<usize>,
}

impl Source<'_> {
    fn line(&self, at: usize) -> u64 {
        self.line_ends.partition_point(|end| *end < at) as u64 + 1
    }

    fn table(&self, table: DeTable<'_>) -> Result<Value, Mistake> {
        let mut entries = Vec::new();
        for (key, value) in table {
            let line = self.line(key.span().start);
            entries.push(Entry { key: key.into_inner().into_owned(), line, node: self.node(value)? });
        }
        // The first mistake in the file is the one that is named.
        entries.sort_by_key(|entry| entry.line);
        Ok(Value::Table(entries))
    }

    fn node(&self, value: Spanned<DeValue<'_>>) -> Result<Node, Mistake> {
        let line = self.line(value.span().start);
        let written = self.text.get(value.span()).unwrap_or_default();
        let plain = |plain: Option<Plain>| match plain {
            Some(plain) => Ok(Value::Plain(plain, written.to_owned())),
            None => Err(Mistake::new(line, "expected a number, but it is too large")),
        };
        let value = match value.into_inner() {
            DeValue::String(text) => Value::Text(text.into_owned()),
            DeValue::Datetime(_) => Value::Text(written.to_owned()),
            DeValue::Integer(it) => plain(i128::from_str_radix(it.as_str(), it.radix()).ok().map(Plain::Whole))?,
            DeValue::Float(number) => plain(number.as_str().parse().ok().map(Plain::Real))?,
            DeValue::Boolean(flag) => plain(Some(Plain::Flag(flag)))?,
            DeValue::Array(items) => Value::List(items.into_iter().map(|it| self.node(it)).collect::<Result<_, _>>()?),
            DeValue::Table(table) => self.table(table)?,
        };
        Ok(Node { line, value })
    }
}
