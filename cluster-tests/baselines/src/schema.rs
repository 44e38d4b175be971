//! Protobuf schemas as facts, and whether one still reads what another has written.
//!
//! ```text
//! core::Entry #3 = requests: repeated message of core::Request
//! core::OnFull #1 = Refuse: value
//! ```
//!
//! The names of types are not in the bytes. So a type is compared with the one that stands in its place today, whatever that is
//! called, and is looked up by its name only if no other type contains it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;

use crate::facts::{Facts, content_lines};

/// A field of a message, or a value of an enum.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Member<'a> {
    pub(crate) name: &'a str,
    /// How it is encoded, such as `repeated uint64`.
    pub(crate) kind: &'a str,
    /// The message or enum that it holds.
    pub(crate) of: Option<&'a str>,
}

impl<'a> Member<'a> {
    /// Adds it to the type `owner`.
    pub(crate) fn add_to(self, facts: &mut Facts, owner: &str, number: &str) {
        facts.set(format!("{owner} #{number}"), self.text());
    }

    fn text(self) -> String {
        let of = self.of.map(|of| format!(" of {of}")).unwrap_or_default();
        format!("{}: {}{of}", self.name, self.kind)
    }

    fn parse(text: &'a str) -> Self {
        let (name, rest) = text.split_once(": ").unwrap_or((text, ""));
        let (kind, of) = rest.split_once(" of ").map_or((rest, None), |(kind, of)| (kind, Some(of)));
        Self { name, kind, of }
    }
}

/// The new names of types and members, by the names of their facts.
#[derive(Debug, Default)]
pub(crate) struct Renamed(BTreeMap<String, String>);

impl Renamed {
    /// Reads lines of the form `OLD -> NEW`.
    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        let pair = |line: &str| {
            let (old, new) =
                line.split_once(" -> ").with_context(|| format!("`{line}` is not of the form OLD -> NEW"))?;
            Ok((old.to_owned(), new.to_owned()))
        };
        content_lines(text).map(pair).collect::<anyhow::Result<_>>().map(Self)
    }

    fn get(&self, fact: &str) -> Option<&str> {
        self.0.get(fact).map(String::as_str)
    }
}

pub(crate) type Types<'a> = BTreeMap<&'a str, BTreeMap<&'a str, Member<'a>>>;

pub(crate) fn types(facts: &Facts) -> Types<'_> {
    let mut types = Types::new();
    for (name, value) in facts.iter() {
        if let Some((owner, number)) = name.split_once(" #") {
            types.entry(owner).or_default().insert(number, Member::parse(value));
        }
    }
    types
}

/// One line for each member of `old` that is gone, is encoded in another way, or has another number. A member must also keep its
/// name or be listed as `renamed`: a number that was given to a new field looks just like a field with a new name.
pub(crate) fn breaches(old: &Facts, today: &Facts, renamed: &Renamed) -> Vec<String> {
    let (old, today, none) = (types(old), types(today), BTreeMap::new());
    let contained: BTreeSet<&str> = old.values().flat_map(|members| members.values().filter_map(|m| m.of)).collect();
    let (inner, outer): (Vec<&str>, Vec<&str>) = old.keys().partition(|name| contained.contains(*name));
    let (mut breaches, mut compared) = (BTreeSet::new(), BTreeSet::<(&str, &str)>::new());
    for start in outer.into_iter().chain(inner) {
        if compared.iter().any(|(before, _)| *before == start) {
            continue;
        }
        let name = renamed.get(start).filter(|name| today.contains_key(name)).unwrap_or(start);
        if !today.contains_key(name) {
            breaches.insert(format!("`{start}` is gone"));
            continue;
        }
        let mut pairs = vec![(start, name)];
        while let Some((before, after)) = pairs.pop() {
            if !compared.insert((before, after)) {
                continue;
            }
            let members = today.get(after).unwrap_or(&none);
            for (number, was) in old.get(before).unwrap_or(&none) {
                let (fact, now) = (format!("{before} #{number}"), members.get(number));
                let is_named = |now: &Member<'_>| now.name == was.name || renamed.get(&fact) == Some(now.name);
                let moved = members.iter().find(|(other, member)| *other != number && member.name == was.name);
                let change = match (now, moved) {
                    (_, Some((other, _))) => format!("was `{}`, which is now #{other}", was.text()),
                    (Some(now), None) if now.kind == was.kind && is_named(now) => {
                        pairs.extend(was.of.zip(now.of));
                        continue;
                    }
                    (Some(now), None) => format!("was `{}`, but is `{}`", was.text(), now.text()),
                    (None, None) => format!("is gone; it was `{}`", was.text()),
                };
                breaches.insert(format!("`{fact}` {change}"));
            }
        }
    }
    breaches.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "\
Entry #1 = at: uint64
Entry #2 = by: uint64
Entry #3 = part: message of Part
Part #1 = body: bytes
";

    fn breaches_with(changes: &[(&str, &str)], renamed: &str) -> Vec<String> {
        let today = changes.iter().fold(OLD.to_owned(), |text, (from, to)| text.replace(from, to));
        let renamed = Renamed::parse(renamed).expect("a list");
        breaches(&Facts::parse(OLD), &Facts::parse(&today), &renamed)
    }

    #[test]
    fn new_members_and_new_names_of_inner_types_pass() {
        assert_eq!(breaches_with(&[("bytes\n", "bytes\nPart #2 = more: bool\n"), ("Part", "Piece")], ""), [""; 0]);
    }

    #[test]
    fn a_change_is_found_in_a_type_with_a_new_name() {
        let breaches = breaches_with(&[("Part", "Piece"), ("bytes", "string")], "");
        assert_eq!(breaches, ["`Part #1` was `body: bytes`, but is `body: string`"]);
    }

    #[test]
    fn a_lost_member_and_swapped_numbers_are_named() {
        assert_eq!(breaches_with(&[("Entry #2 = by: uint64\n", "")], ""), ["`Entry #2` is gone; it was `by: uint64`"]);
        let expected = ["`Entry #1` was `at: uint64`, which is now #2", "`Entry #2` was `by: uint64`, which is now #1"];
        assert_eq!(breaches_with(&[("#1 = at", "#2 = at"), ("#2 = by", "#1 = by")], ""), expected);
    }

    #[test]
    fn new_names_of_members_and_outer_types_must_be_listed() {
        assert_eq!(breaches_with(&[("by:", "node:")], ""), ["`Entry #2` was `by: uint64`, but is `node: uint64`"]);
        assert_eq!(breaches_with(&[("by:", "node:")], "Entry #2 -> node"), [""; 0]);
        assert_eq!(breaches_with(&[("Entry", "Record")], ""), ["`Entry` is gone"]);
        assert_eq!(breaches_with(&[("Entry", "Record")], "Entry -> Record"), [""; 0]);
    }
}
