//! The public items of the Rust SDK, from rustdoc's JSON.
//!
//! ```text
//! Queue::send = fn(self: &Queue, impl Into<NewMessage>) -> SendCall
//! Queue: Clone
//! Position = struct of index, term                          a program may name all fields, so there can be no more
//! Error = non-exhaustive enum
//! ```
//!
//! A hidden item is no promise of the release that hides it, but keeps the promise of an earlier one.

mod signature;

use std::collections::BTreeMap;

use anyhow::{Context as _, bail};
use serde_json::Value;

use self::signature::Writer;
use crate::facts::{Breach, Facts};
use crate::regex;

/// The traits that the compiler implements by itself and that programs rely on.
const AUTO_TRAITS: [&str; 3] = ["Send", "Sync", "Unpin"];

/// The items of one state of the SDK.
#[derive(Debug, Default)]
pub(crate) struct Sdk {
    /// Those that the documentation shows.
    pub(crate) promised: Facts,
    /// Those and the hidden ones.
    all: Facts,
    /// The types that are other names of types, and the names of these.
    aliases: BTreeMap<String, String>,
}

impl Sdk {
    pub(crate) fn read(json: &Value) -> anyhow::Result<Self> {
        let mut reader = Reader { json, sdk: Sdk::default() };
        let read = reader.item(&json["root"]).and_then(|root| reader.add(root, "", false));
        read.with_context(|| format!("read rustdoc's JSON, whose format has the version {}", json["format_version"]))?;
        Ok(reader.sdk)
    }

    /// The items of `old` that are gone or have changed.
    pub(crate) fn breaches(&self, old: &Facts) -> Vec<Breach> {
        // A path of modules, and a type; not a member of a type.
        let type_name = regex(r"((?:\b[a-z_]+::)*)\b([A-Z]\w*)((?:::\w+)*)");
        let resolved = |text: &str| {
            let resolve = |found: &regex::Captures<'_>| {
                format!("{}{}{}", &found[1], self.aliases.get(&found[2]).map_or(&found[2], String::as_str), &found[3])
            };
            type_name.replace_all(text, resolve).into_owned()
        };
        let mut breaches = Vec::new();
        for (name, was) in old.iter().filter(|(name, was)| self.all.get(name) != Some(*was)) {
            let now = self.all.get(&resolved(name));
            // A constant can stand for a variant without fields, in patterns too.
            let is_constant = was == "variant" && now.is_some_and(|now| now.starts_with("const "));
            let is_same = now.is_some_and(|now| now == was || now == resolved(was));
            if !is_same && !is_constant {
                breaches.push(Breach::changed(name, was, now));
            }
        }
        breaches
    }

    /// One line for each type that no release has had, and that could never get another field or variant.
    pub(crate) fn new_exhaustive_types(&self, released: &Facts) -> Vec<String> {
        let is_exhaustive = |value: &str| ["struct of ", "enum of "].iter().any(|start| value.starts_with(start));
        let new = self.promised.iter().filter(|(name, value)| is_exhaustive(value) && released.get(name).is_none());
        new.map(|(name, _)| format!("sdk: expected the new type `{name}` to be #[non_exhaustive]")).collect()
    }
}

struct Reader<'a> {
    json: &'a Value,
    sdk: Sdk,
}

impl<'a> Reader<'a> {
    fn item(&self, id: &Value) -> anyhow::Result<&'a Value> {
        self.json["index"].get(id.to_string()).with_context(|| format!("expected the item {id}"))
    }

    fn items(&self, ids: &Value) -> anyhow::Result<Vec<&'a Value>> {
        list(ids).iter().filter(|id| !id.is_null()).map(|id| self.item(id)).collect()
    }

    fn set(&mut self, name: &str, value: &str, hidden: bool) {
        self.sdk.all.set(name, value);
        if !hidden {
            self.sdk.promised.set(name, value);
        }
    }

    /// Adds an item of a module, which programs know as `path`.
    fn add(&mut self, item: &'a Value, path: &str, hidden: bool) -> anyhow::Result<()> {
        let hidden = hidden || is_hidden(item);
        let writer = Writer { json: self.json, own: text(&item["name"]) };
        let (kind, inner) = tagged(&item["inner"]);
        match kind {
            "module" => self.add_module(inner, path, hidden)?,
            "struct" | "enum" => {
                let shape = self.add_shape(item, path, writer, hidden)?;
                self.set(path, &format!("{shape}{}", writer.generics(&inner["generics"])?), hidden);
                for implementation in self.items(&inner["impls"])? {
                    self.add_implementation(implementation, path, writer, hidden)?;
                }
            }
            "trait" => {
                let writer = Writer { own: "Self", ..writer };
                let members = self.items(&inner["items"])?;
                let needed = sorted_names(members.iter().copied().filter(|member| must_be_implemented(member)));
                let (generics, bounds) = (writer.generics(&inner["generics"])?, writer.bounds(&inner["bounds"])?);
                self.set(path, &format!("trait({bounds}){generics} that needs [{needed}]"), hidden);
                if inner["is_dyn_compatible"] == true {
                    self.set(&format!("dyn {path}"), "", hidden);
                }
                self.add_members(&members, path, writer, hidden)?;
                for implementation in self.items(&inner["implementations"])? {
                    let implementor = writer.of_type(&implementation["inner"]["impl"]["for"])?;
                    self.set(&format!("impl {path} for {implementor}"), "", hidden);
                }
            }
            // A function may have the name of a type.
            "function" => self.set(&format!("{path}()"), &writer.of_item(item)?, hidden),
            _ => {
                let target = &inner["type"]["resolved_path"];
                if kind == "type_alias" && target["args"].is_null() && self.item(&target["id"]).is_ok() {
                    self.sdk.aliases.insert(writer.own.to_owned(), writer.of_type(&inner["type"])?);
                }
                self.set(path, &writer.of_item(item)?, hidden);
            }
        }
        Ok(())
    }

    fn add_module(&mut self, module: &Value, path: &str, hidden: bool) -> anyhow::Result<()> {
        let below = |name: &Value| format!("{path}::{}", text(name)).trim_start_matches("::").to_owned();
        for item in self.items(&module["items"])? {
            let Some(import) = item["inner"].get("use") else {
                self.add(item, &below(&item["name"]), hidden)?;
                continue;
            };
            let (name, hidden) = (below(&import["name"]), hidden || is_hidden(item));
            match self.item(&import["id"]).ok().filter(|target| target["crate_id"] == 0) {
                _ if import["is_glob"] == true => bail!("expected names, but {path} exports {}::*", import["source"]),
                Some(target) => {
                    if target["name"] != import["name"] {
                        self.sdk.aliases.insert(text(&import["name"]).to_owned(), text(&target["name"]).to_owned());
                    }
                    self.add(target, &name, hidden)?;
                }
                None => self.set(&name, &format!("use {}", text(&import["source"])), hidden),
            }
        }
        Ok(())
    }

    /// Adds the fields or variants of a struct, an enum or a variant, and returns its shape: if it is exhaustive, with their names.
    fn add_shape(&mut self, item: &Value, path: &str, writer: Writer<'_>, hidden: bool) -> anyhow::Result<String> {
        let (kind, inner) = tagged(&item["inner"]);
        let (form, fields) = tagged(&inner["kind"]);
        let ids = if kind == "enum" { &inner["variants"] } else { fields.get("fields").unwrap_or(fields) };
        let members = self.items(ids)?;
        for member in &members {
            let (path, hidden) = (format!("{path}::{}", text(&member["name"])), hidden || is_hidden(member));
            let value = match member["inner"].get("struct_field") {
                Some(field) => writer.of_type(field)?,
                None => self.add_shape(member, &path, writer, hidden)?,
            };
            // A method may have the name of a field.
            let path = if kind == "enum" {
                path
            } else {
                path.rsplit_once("::").map(|(a, b)| format!("{a}.{b}")).unwrap_or(path)
            };
            self.set(&path, &value, hidden);
        }
        let has_private =
            fields["has_stripped_fields"] == true || (form == "tuple" && list(ids).contains(&Value::Null));
        Ok(if has_private || item["attrs"].to_string().contains("non_exhaustive") {
            format!("non-exhaustive {kind}")
        } else if members.is_empty() {
            kind.to_owned()
        } else {
            format!("{kind} of {}", sorted_names(members.into_iter()))
        })
    }

    fn add_implementation(&mut self, item: &Value, path: &str, writer: Writer<'_>, hidden: bool) -> anyhow::Result<()> {
        let (block, hidden) = (&item["inner"]["impl"], hidden || is_hidden(item));
        if !block["blanket_impl"].is_null() || block["is_negative"] == true {
            return Ok(());
        }
        let mut members = self.items(&block["items"])?;
        if block["trait"].is_null() {
            return self.add_members(&members, path, writer, hidden);
        }
        let (implemented, implementor) = (writer.path(&block["trait"])?, writer.of_type(&block["for"])?);
        let is_internal = implemented == "StructuralPartialEq"
            || format!("{implemented}{implementor}").contains("ticketrail_proto::");
        if is_internal || (block["is_synthetic"] == true && !AUTO_TRAITS.contains(&implemented.as_str())) {
            return Ok(());
        }
        // Rustdoc also lists `impl From<This> for Other` here.
        let is_own = implementor.split('<').next() == Some(writer.own);
        let name = format!("{}: {implemented}", if is_own { path } else { &implementor });
        self.set(&name, "", hidden);
        members.retain(|member| member["inner"].get("assoc_type").is_some());
        self.add_members(&members, &name, writer, hidden)
    }

    fn add_members(&mut self, members: &[&Value], path: &str, writer: Writer<'_>, hidden: bool) -> anyhow::Result<()> {
        for member in members {
            let name = format!("{path}::{}", text(&member["name"]));
            self.set(&name, &writer.of_item(member)?, hidden || is_hidden(member));
        }
        Ok(())
    }
}

fn is_hidden(item: &Value) -> bool {
    item["attrs"].to_string().contains("doc(hidden)")
}

/// Whether an item of a trait has no default.
fn must_be_implemented(member: &Value) -> bool {
    match tagged(&member["inner"]) {
        ("function", function) => function["has_body"] == false,
        ("assoc_const", constant) => constant["value"].is_null(),
        (_, associated) => associated["type"].is_null(),
    }
}

fn sorted_names<'a>(items: impl Iterator<Item = &'a Value>) -> String {
    let mut names: Vec<&str> = items.map(|item| text(&item["name"])).collect();
    names.sort_unstable();
    names.join(", ")
}

/// The variant and the content of an enum in JSON.
fn tagged(value: &Value) -> (&str, &Value) {
    let entry = value.as_object().and_then(|object| object.iter().next());
    entry.map_or((text(value), &Value::Null), |(tag, content)| (tag.as_str(), content))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests;
