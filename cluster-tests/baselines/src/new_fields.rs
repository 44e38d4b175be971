//! A request that uses a field, a variant or an enum value that a release lacks must need a newer format than that release has.
//! Otherwise a node of the release would skip it, carry out the rest, and diverge.
//!
//! The requests are built as bytes from the schemas, so this test needs no change when a field is added.

use std::collections::{BTreeMap, BTreeSet};

use ticketrail_core::Entry;

use crate::facts::Facts;
use crate::schema::{Member, Types, types};
use crate::{last_release, root, stored};

const REQUEST: &str = "core::Request";
/// How often a path may pass through one type. This bounds types that hold themselves.
const NESTING: usize = 2;

fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

fn number(text: &str) -> u64 {
    text.parse().unwrap_or_else(|_| panic!("expected a tag or the number of an enum value, but got {text}"))
}

fn field(tag: &str, wire_type: u64, value: &[u8]) -> Vec<u8> {
    [varint((number(tag) << 3) | wire_type).as_slice(), value].concat()
}

fn delimited(tag: &str, content: &[u8]) -> Vec<u8> {
    field(tag, 2, &[varint(content.len() as u64).as_slice(), content].concat())
}

/// A field that holds the message `content`, or a map with that value.
fn nested(tag: &str, member: Member<'_>, content: &[u8]) -> Vec<u8> {
    if member.kind.contains("map<") { delimited(tag, &delimited("2", content)) } else { delimited(tag, content) }
}

/// A field that is set. A message is empty, and a map has one entry.
fn set(tag: &str, member: Member<'_>) -> Vec<u8> {
    let is = |encodings: &[&str]| member.kind.split(' ').any(|word| encodings.contains(&word));
    if is(&["message"]) || member.kind.contains("map<") {
        delimited(tag, b"")
    } else if is(&["string", "bytes"]) {
        delimited(tag, b"x")
    } else if is(&["fixed64", "sfixed64", "double"]) {
        field(tag, 1, &[1; 8])
    } else if is(&["fixed32", "sfixed32", "float"]) {
        field(tag, 5, &[1; 4])
    } else {
        field(tag, 0, &[1])
    }
}

/// The schema of a release beside today's.
struct Schemas<'a> {
    old: Types<'a>,
    today: Types<'a>,
    /// Whether each message on the way has all its old fields set too. One of them may make `Command::format` return early.
    is_crowded: bool,
}

impl<'a> Schemas<'a> {
    /// A message of an old type with all its fields set. Of a oneof, the last variant counts.
    fn full(&self, name: &'a str, outer: &[&'a str]) -> Vec<u8> {
        let path = [outer, &[name]].concat();
        let encode = |(tag, member): (&&str, &Member<'a>)| match member.of {
            Some(inner) if member.kind.contains("message") && !path.contains(&inner) => {
                nested(tag, *member, &self.full(inner, &path))
            }
            Some(_) | None => set(tag, *member),
        };
        self.old.get(name).into_iter().flatten().flat_map(encode).collect()
    }

    /// For each addition below a type: the path to it, and a message that uses it. The type may have another name `today`.
    fn additions(&self, old: &'a str, today: &'a str, outer: &[&'a str]) -> Vec<(String, Vec<u8>)> {
        if outer.iter().filter(|name| **name == today).count() == NESTING {
            return Vec::new();
        }
        let (none, path) = (BTreeMap::new(), [outer, &[today]].concat());
        let members = |name: &str| self.today.get(name).unwrap_or(&none);
        let had = |name: &str, tag: &str| self.old.get(name).and_then(|members| members.get(tag));
        let mut found = Vec::new();
        for (tag, member) in members(today) {
            let name = member.name;
            match had(old, tag).map(|was| was.of.zip(member.of)) {
                None => found.push((name.to_owned(), set(tag, *member))),
                Some(None) => {}
                Some(Some((old, today))) if member.kind.contains("enumeration") => {
                    for (value, new) in members(today).iter().filter(|(value, _)| had(old, value).is_none()) {
                        found.push((format!("{name} = {}", new.name), field(tag, 0, &varint(number(value)))));
                    }
                }
                Some(Some((old, today))) => {
                    for (below, content) in self.additions(old, today, &path) {
                        found.push((format!("{name}.{below}"), nested(tag, *member, &content)));
                    }
                }
            }
        }
        let others = if self.is_crowded && !found.is_empty() { self.full(old, &[]) } else { Vec::new() };
        found.into_iter().map(|(path, bytes)| (path, [others.as_slice(), &bytes].concat())).collect()
    }
}

/// The paths of the additions since `release` that leave a request within the formats of that release.
fn unguarded(release: &Facts) -> BTreeSet<String> {
    let today = stored::observe(&root()).expect("today's schema");
    let newest = newest_format(release);
    let mut paths = BTreeSet::new();
    for is_crowded in [false, true] {
        let schemas = Schemas { old: types(release), today: types(&today), is_crowded };
        for (path, bytes) in schemas.additions(REQUEST, REQUEST, &[]) {
            // A request must have a command. One in `bytes` replaces this one.
            let request = [delimited("10", b""), bytes].concat();
            let entry = Entry::from_bytes([field("1", 0, &[1]), delimited("3", &request)].concat().into());
            let entry = entry.unwrap_or_else(|error| panic!("{path}: {error}"));
            if u64::from(entry.requests[0].format()) <= newest {
                paths.insert(path);
            }
        }
    }
    paths
}

fn newest_format(schema: &Facts) -> u64 {
    types(schema)["entry formats"].keys().map(|format| number(format)).max().expect("a format")
}

fn released() -> Facts {
    last_release::schema(&root()).expect("the schema of the last release")
}

fn released_without(members: &[&str]) -> Facts {
    let schema = released().text();
    let kept: Vec<&str> = schema.lines().filter(|line| !members.iter().any(|name| line.contains(name))).collect();
    Facts::parse(&kept.join("\n"))
}

#[test]
fn each_addition_to_a_request_raises_its_format() {
    let paths = unguarded(&released());
    assert!(
        paths.is_empty(),
        "expected `Command::format` to return the newest format for a request with any of these, whatever else it has; see \
         \"Add a format\" in CONTRIBUTING.md: {paths:#?}"
    );
}

/// A field that is removed from the schema of the release looks like a new field that does not raise the format.
#[test]
fn a_planted_field_variant_or_value_is_named_on_each_path() {
    let paths = unguarded(&released_without(&["= max_hold_ms:", "= wait_until:", "= Release:", "= Shed:"]));
    for path in [
        "CreateQueue.settings.max_hold_ms",
        "SetNamespace.defaults.max_hold_ms",
        "PutSaga.definition.steps.wait_until",
        "Commit.settle.Release",
        "Subscribe.on_full = Shed",
    ] {
        assert!(paths.contains(path), "expected {path} in {paths:#?}");
    }
}

/// Keys came with format 11, which is released. So a new field of a key's rule cannot pass under that format.
#[test]
fn a_planted_field_of_a_request_in_a_released_format_is_named() {
    let paths = unguarded(&released_without(&["= weight:"]));
    assert!(paths.contains("PutKeyRule.rule.weight"), "{paths:#?}");
}
