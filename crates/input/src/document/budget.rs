//! Refuses a file with too many values before any of them is stored. The parsers would notice it late, or not at all.

use std::collections::BTreeMap;

use serde_saphyr::granit_parser::{Event, Parser, options};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use super::from_yaml::KEY_CHARACTERS;
use crate::Mistake;
use crate::limits::{DOCUMENT, VALUES};

/// The TOML parser also stores each comma, space and line end. An export has three tokens for each key or value.
const TOKENS: usize = 4 * VALUES;

fn exceeded(limit: &str) -> Mistake {
    Mistake::new(0, format!("the file has more than {limit}; split it"))
}

pub(super) fn check_toml(text: &str) -> Result<(), Mistake> {
    let mut values = 0;
    for (index, token) in Source::new(text).lex().enumerate() {
        let kind = token.kind();
        // A dot in a key begins a table.
        let begins_value = kind.encoding().is_some()
            || matches!(
                kind,
                TokenKind::Atom | TokenKind::Dot | TokenKind::LeftSquareBracket | TokenKind::LeftCurlyBracket
            );
        values += usize::from(begins_value);
        if values > VALUES {
            return Err(exceeded(&format!("{VALUES} keys and values")));
        }
        if index > TOKENS {
            return Err(exceeded(&format!("{TOKENS} words, punctuation marks, spaces and line ends")));
        }
    }
    Ok(())
}

/// The size of some YAML with its aliases expanded.
#[derive(Clone, Copy, Default)]
struct Expanded {
    values: usize,
    bytes: usize,
}

/// An alias adds the size of its anchor, without being expanded: a few lines of aliases can stand for billions of values. Mistakes of
/// syntax are left to the reader of the tree.
pub(super) fn check_yaml(text: &str) -> Result<(), Mistake> {
    let mut total = Expanded::default();
    let mut anchored: BTreeMap<usize, Expanded> = BTreeMap::new();
    // The anchor of each list or table that has not ended, and the total before it.
    let mut open: Vec<(Option<usize>, Expanded)> = Vec::new();
    let options = options! { emit_comments: false, simple_key_max_lookahead: KEY_CHARACTERS };
    for (event, _) in Parser::new_from_str_with_options(text, options).map_while(Result::ok) {
        let mut added = Expanded { values: usize::from(event.is_node()), bytes: 0 };
        if let Some(anchor) = event.alias_id() {
            added = anchored.get(&anchor).copied().unwrap_or(added);
        } else if let Some((value, _)) = event.scalar() {
            added.bytes = value.len();
            anchored.extend(event.anchor_id().map(|anchor| (anchor, added)));
        } else if matches!(event, Event::SequenceStart { .. } | Event::MappingStart { .. }) {
            open.push((event.anchor_id(), total));
        } else if matches!(event, Event::SequenceEnd { .. } | Event::MappingEnd { .. })
            && let Some((Some(anchor), before)) = open.pop()
        {
            let size = Expanded { values: total.values - before.values, bytes: total.bytes - before.bytes };
            anchored.insert(anchor, size);
        }
        total.values += added.values;
        total.bytes += added.bytes;
        if total.values > VALUES {
            return Err(exceeded(&format!("{VALUES} keys and values, with its aliases expanded")));
        }
        if total.bytes as u64 > DOCUMENT {
            return Err(exceeded(&format!("{} MiB of text, with its aliases expanded", DOCUMENT >> 20)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::{Content, Node};
    use super::*;

    #[test]
    fn toml_has_a_limit_on_values_and_on_what_stands_between_them() {
        let list = |items: usize| format!("a=[{}]", "1,".repeat(items));
        assert_eq!(check_toml(&list(VALUES - 2)), Ok(()));
        for (text, limit) in [
            (list(VALUES - 1), "600000 keys and values"),
            (format!("{}a=1", "a.".repeat(VALUES / 2)), "600000 keys and values"),
            ("\n".repeat(TOKENS + 1), "2400000 words"),
        ] {
            let mistake = Node::from_toml(&text).expect_err(limit);
            assert!(mistake.line == 0 && mistake.what.contains(limit), "{mistake}");
        }
    }

    #[test]
    fn an_alias_counts_as_all_that_it_stands_for() {
        // Each line doubles the size.
        let merges = |first: &str, lines: usize| {
            let line = |n: usize| format!("m{}: &m{0} {{<<: [*m{n}, *m{n}]}}\n", n + 1);
            format!("m0: &m0 {{a: {first}}}\n{}", (0..lines).map(line).collect::<String>())
        };
        assert_eq!(check_yaml(&merges("1", 15)), Ok(()));
        for (text, limit) in [
            (merges("1", 16), "600000 keys and values"),
            (merges("1", 60), "600000 keys and values"),
            (merges(&"x".repeat(1_000), 15), "16 MiB of text"),
        ] {
            let mistake = Node::from_yaml(&text, |_| Content::Word).expect_err(limit);
            assert!(mistake.line == 0 && mistake.what.contains(limit), "{mistake}");
        }
    }
}
