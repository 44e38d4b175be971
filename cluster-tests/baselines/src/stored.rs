//! The schema of what is stored: all types that derive their encoding from prost, the tags of keys, and the constants that are
//! written to a disk. They have no .proto files, so they are read from the source.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use anyhow::{Context as _, ensure};
use regex::Regex;

use crate::facts::Facts;
use crate::regex;
use crate::schema::Member;
use crate::source::{read, rust_files};

/// The crates that store something. The client has the inbox of a saga's participant.
const CRATES: [&str; 4] = ["core", "storage", "node", "client"];

/// Sets of stored constants: a name for the set, its file, and the type that its constants have there.
const CONSTANTS: [(&str, &str, &str); 4] = [
    ("kinds of timers", "crates/core/src/time/timer.rs", "u8"),
    ("kinds of log records", "crates/storage/src/codec.rs", "u32"),
    ("column families", "crates/storage/src/rocks/state/options.rs", "&str"),
    ("meta keys", "crates/storage/src/rocks/state/generation.rs", "&[u8]"),
];

/// The set of the entry formats, and the file with their table of features. A format has the name of its first feature.
const FORMATS: (&str, &str) = ("entry formats", "crates/core/src/feature.rs");

/// A type that derives its encoding, or the enum of the first bytes of keys.
static TYPE: LazyLock<Regex> = LazyLock::new(|| {
    let derived = r"derive\([^)]*\b(Message|Oneof|Enumeration)\b[^)]*\)\][^{;]*?(?:struct|enum) (\w+)";
    regex(&format!(r"(?:{derived}|enum Tag) \{{([^}}]*)\}}"))
});
static FIELD: LazyLock<Regex> = LazyLock::new(|| {
    regex(r"#\[prost\(([^)]*)\)\]\s*(?:#\[[^\]]*\]\s*)*(?:pub\S* )?(?:r#)?(\w+)[:(].*?(\w+)[\W--\n]*(?:\n|$)")
});
static OPTION: LazyLock<Regex> = LazyLock::new(|| regex(r#"(\w+)(?: = "([^"]*)")?"#));
static VALUE: LazyLock<Regex> = LazyLock::new(|| regex(r"(?m)^\s*(\w+) = (?:\w+::)*([^,]+),"));
static CONSTANT: LazyLock<Regex> = LazyLock::new(|| regex(r"(?m)^\s*(?:pub\S* )?const (\w+): ([^=]+) = ([^;]+);"));

/// A type in the source.
struct Definition<'a> {
    /// What it derives. Empty for the tags of keys.
    derives: &'a str,
    body: &'a str,
}

/// The schema in the source below `tree`.
pub(crate) fn observe(tree: &Path) -> anyhow::Result<Facts> {
    let mut files = Vec::new();
    for name in CRATES {
        let of_the_crate = rust_files(&tree.join("crates").join(name).join("src"))?;
        files.extend(of_the_crate.into_iter().map(|(path, code)| (name, path, code)));
    }
    let mut facts = derived(&files)?;
    for (set, file, wanted) in CONSTANTS {
        let code = read(&tree.join(file)).with_context(|| format!("expected the {set} there"))?;
        add_constants(&mut facts, set, &code, wanted);
    }
    let (set, file) = FORMATS;
    let code = read(&tree.join(file)).with_context(|| format!("expected the {set} there"))?;
    let table = code.split_once("\nfeatures! {").and_then(|(_, rest)| rest.split("\n}").next()).unwrap_or_default();
    let rows: Vec<[&str; 2]> = VALUE.captures_iter(table).map(|row| row.extract().1).collect();
    for [name, format] in rows.into_iter().rev() {
        Member { name, kind: "value", of: None }.add_to(&mut facts, set, format);
    }
    Ok(facts)
}

fn add_constants(facts: &mut Facts, set: &str, code: &str, wanted: &str) {
    let code = code.split("\nmod tests {").next().unwrap_or_default();
    for (_, [name, kind, value]) in CONSTANT.captures_iter(code).map(|constant| constant.extract()) {
        if kind == wanted {
            Member { name, kind: "value", of: None }.add_to(facts, set, value);
        }
    }
}

/// The facts of the types in `files`, each of which comes with the name of its crate.
fn derived(files: &[(&str, PathBuf, String)]) -> anyhow::Result<Facts> {
    let (mut types, mut bytes) = (BTreeMap::new(), BTreeMap::<&str, &str>::new());
    for (home, path, code) in files {
        let mut fields = 0;
        for found in TYPE.captures_iter(code) {
            let part = |number| found.get(number).map(|part| part.as_str());
            let name = format!("{home}::{}", part(2).unwrap_or("Tag"));
            let definition = Definition { derives: part(1).unwrap_or_default(), body: part(3).unwrap_or_default() };
            fields += FIELD.find_iter(definition.body).count();
            ensure!(types.insert(name.clone(), definition).is_none(), "expected one type {name}, but there are two");
        }
        let all = code.matches("#[prost(").count();
        ensure!(
            fields == all,
            "expected to understand {all} fields for prost in {}, but found {fields}",
            path.display()
        );
        let constants = CONSTANT.captures_iter(code).map(|constant| constant.extract::<3>().1);
        bytes.extend(constants.filter(|[_, kind, _]| *kind == "u8").map(|[name, _, value]| (name, value)));
    }
    let mut facts = Facts::default();
    for (owner, definition) in &types {
        match definition.derives {
            "Message" => add_fields(&mut facts, &types, owner, definition.body, None)?,
            // Its variants are fields of the message that has it.
            "Oneof" => {}
            _ => {
                for (_, [name, value]) in VALUE.captures_iter(definition.body).map(|value| value.extract()) {
                    let number = bytes.get(value).unwrap_or(&value);
                    Member { name, kind: "value", of: None }.add_to(&mut facts, owner, number);
                }
            }
        }
    }
    Ok(facts)
}

/// Adds the fields in `body` to the message `owner`. If `body` is that of a oneof, the message reads only the `tags` it lists.
fn add_fields(
    facts: &mut Facts,
    types: &BTreeMap<String, Definition<'_>>,
    owner: &str,
    body: &str,
    tags: Option<&str>,
) -> anyhow::Result<()> {
    let find = |name: &str| {
        let name = name.rsplit("::").next().unwrap_or_default();
        let homes = [owner.split("::").next().unwrap_or_default(), "core"];
        let found = homes.iter().find_map(|home| types.get_key_value(&format!("{home}::{name}")));
        found.with_context(|| format!("expected the type {name} of a field of {owner} to derive its encoding"))
    };
    for (_, [options, name, rust_type]) in FIELD.captures_iter(body).map(|field| field.extract()) {
        let options: BTreeMap<&str, &str> = (OPTION.captures_iter(options))
            .filter_map(|option| Some((option.get(1)?.as_str(), option.get(2).map_or("", |value| value.as_str()))))
            .collect();
        if let Some(oneof) = options.get("oneof") {
            add_fields(facts, types, owner, find(oneof)?.1.body, options.get("tags").copied())?;
            continue;
        }
        let tag = options.get("tag").with_context(|| format!("expected an explicit tag of {owner}.{name}"))?;
        if tags.is_some_and(|tags| tags.split(',').all(|listed| listed.trim() != *tag)) {
            continue;
        }
        let (mut kind, mut of) = (Vec::from_iter(tags.map(|_| "oneof".to_owned())), None);
        for (option, value) in &options {
            match *option {
                "tag" | "boxed" => {}
                "optional" | "repeated" | "required" => kind.insert(0, (*option).to_owned()),
                "btree_map" | "hash_map" | "map" => kind.push(format!("map<{value}>")),
                "default" | "packed" => kind.push(format!("{option}={value}")),
                encoding => kind.push(encoding.to_owned()),
            }
            if *option == "enumeration" {
                of = Some(find(value)?.0.as_str());
            } else if *option == "message" || value.ends_with("message") {
                of = Some(find(rust_type)?.0.as_str());
            }
        }
        Member { name, kind: &kind.join(" "), of }.add_to(facts, owner, tag);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::{self, Renamed};

    const CODE: &str = r#"
const BODY_TAG: u8 = b'b';
const RESUME: u16 = 2;
enum Tag {
    Lease = b'l',
    Body = crate::Family::BODY_TAG,
}
#[derive(Clone, prost::Message)]
pub struct Entry {
    #[prost(uint64, optional, tag = "1")]
    pub(crate) at: Option<u64>,
    #[prost(
        oneof = "Command",
        tags = "10, 11"
    )]
    command: Option<Command>,
}
#[derive(prost::Oneof)]
enum Command {
    #[prost(message, tag = "10")]
    Put(Box<Put>),
    #[prost(bytes = "bytes", tag = "11")]
    Raw(Bytes),
}
#[derive(Message)]
struct Put {
    #[prost(enumeration = "OnFull", tag = "1")]
    on_full: i32,
}
#[derive(prost::Enumeration)]
#[repr(i32)]
enum OnFull {
    Grow = 0,
}
"#;

    fn facts(code: &str) -> anyhow::Result<Facts> {
        let mut facts = derived(&[("core", PathBuf::new(), code.to_owned())])?;
        add_constants(&mut facts, "timers", code, "u16");
        Ok(facts)
    }

    #[test]
    fn the_source_is_read() {
        let expected = "\
core::Entry #1 = at: optional uint64
core::Entry #10 = Put: oneof message of core::Put
core::Entry #11 = Raw: oneof bytes
core::OnFull #0 = Grow: value
core::Put #1 = on_full: enumeration of core::OnFull
core::Tag #b'b' = Body: value
core::Tag #b'l' = Lease: value
timers #2 = RESUME: value
";
        assert_eq!(facts(CODE).expect("a schema").text(), expected);
    }

    #[test]
    fn each_change_of_the_bytes_is_named() {
        let (old, none) = (facts(CODE).expect("a schema"), Renamed::default());
        for (from, to, named) in [
            ("uint64, optional", "fixed64, optional", "`core::Entry #1` was"),
            ("uint64, optional", "uint64", "`core::Entry #1` was"),
            ("\"10, 11\"", "\"10\"", "`core::Entry #11` is gone"),
            ("Grow = 0", "Grow = 1", "`core::OnFull #0` was `Grow: value`, which is now #1"),
            ("b'l'", "b'L'", "`core::Tag #b'l'` was"),
            ("b'b'", "b'B'", "`core::Tag #b'b'` was"),
            ("u16 = 2", "u16 = 3", "`timers #2` was"),
        ] {
            let today = facts(&CODE.replace(from, to)).expect("a schema");
            let breaches = schema::breaches(&old, &today, &none);
            assert!(breaches.len() == 1 && breaches[0].starts_with(named), "{to}: {breaches:?}");
        }
    }

    #[test]
    fn a_field_that_is_not_understood_is_an_error() {
        assert!(facts("#[derive(Message)]\nstruct Id(#[prost(uint64, tag = \"1\")] u64);").is_err());
        assert!(facts(&CODE.replace(", tag = \"1\"", "")).is_err());
    }
}
