//! The public items of the Rust SDK, from rustdoc's JSON.
//!
//! ```text
//! Queue::send = fn(self: &Queue, impl Into<NewMessage>) -> SendCall
//! Queue: Clone
//! Position = struct of index, term                          a program may name all fields, so there can be no more
//! Error = non-exhaustive enum
//! ```

mod signature;

use anyhow::{Context as _, bail};
use serde_json::Value;

use self::signature::Writer;
use crate::facts::Facts;

/// The traits that the compiler implements by itself and that programs rely on.
const AUTO_TRAITS: [&str; 3] = ["Send", "Sync", "Unpin"];

/// The items that the documentation shows.
pub(crate) fn items(json: &Value) -> anyhow::Result<Facts> {
    let mut reader = Reader { json, facts: Facts::default() };
    let read = reader.item(&json["root"]).and_then(|root| reader.add(root, ""));
    read.with_context(|| format!("read rustdoc's JSON, whose format has the version {}", json["format_version"]))?;
    Ok(reader.facts)
}

struct Reader<'a> {
    json: &'a Value,
    facts: Facts,
}

impl<'a> Reader<'a> {
    fn item(&self, id: &Value) -> anyhow::Result<&'a Value> {
        self.json["index"].get(id.to_string()).with_context(|| format!("expected the item {id}"))
    }

    fn items(&self, ids: &Value) -> anyhow::Result<Vec<&'a Value>> {
        list(ids).iter().filter(|id| !id.is_null()).map(|id| self.item(id)).collect()
    }

    /// Adds an item of a module, which programs know as `path`.
    fn add(&mut self, item: &'a Value, path: &str) -> anyhow::Result<()> {
        let writer = Writer { json: self.json, own: text(&item["name"]) };
        let (kind, inner) = tagged(&item["inner"]);
        match kind {
            "module" => self.add_module(inner, path)?,
            "struct" | "enum" => {
                let shape = self.add_shape(item, path, writer)?;
                self.facts.set(path, format!("{shape}{}", writer.generics(&inner["generics"])?));
                for implementation in self.items(&inner["impls"])? {
                    self.add_implementation(implementation, path, writer)?;
                }
            }
            "trait" => {
                let writer = Writer { own: "Self", ..writer };
                let members = self.items(&inner["items"])?;
                let needed = sorted_names(members.iter().copied().filter(|member| must_be_implemented(member)));
                let (generics, bounds) = (writer.generics(&inner["generics"])?, writer.bounds(&inner["bounds"])?);
                self.facts.set(path, format!("trait({bounds}){generics} that needs [{needed}]"));
                if inner["is_dyn_compatible"] == true {
                    self.facts.set(format!("dyn {path}"), "");
                }
                self.add_members(&members, path, writer)?;
                for implementation in self.items(&inner["implementations"])? {
                    let implementor = writer.of_type(&implementation["inner"]["impl"]["for"])?;
                    self.facts.set(format!("impl {path} for {implementor}"), "");
                }
            }
            // A function may have the name of a type.
            "function" => self.facts.set(format!("{path}()"), writer.of_item(item)?),
            _ => self.facts.set(path, writer.of_item(item)?),
        }
        Ok(())
    }

    fn add_module(&mut self, module: &Value, path: &str) -> anyhow::Result<()> {
        let below = |name: &Value| format!("{path}::{}", text(name)).trim_start_matches("::").to_owned();
        for item in self.items(&module["items"])? {
            let Some(import) = item["inner"].get("use") else {
                self.add(item, &below(&item["name"]))?;
                continue;
            };
            let name = below(&import["name"]);
            match self.item(&import["id"]).ok().filter(|target| target["crate_id"] == 0) {
                _ if import["is_glob"] == true => bail!("expected names, but {path} exports {}::*", import["source"]),
                Some(target) => self.add(target, &name)?,
                None => self.facts.set(name, format!("use {}", text(&import["source"]))),
            }
        }
        Ok(())
    }

    /// Adds the fields or variants of a struct, an enum or a variant, and returns its shape: if it is exhaustive, with their names.
    fn add_shape(&mut self, item: &Value, path: &str, writer: Writer<'_>) -> anyhow::Result<String> {
        let (kind, inner) = tagged(&item["inner"]);
        let (form, fields) = tagged(&inner["kind"]);
        let ids = if kind == "enum" { &inner["variants"] } else { fields.get("fields").unwrap_or(fields) };
        let members = self.items(ids)?;
        for member in &members {
            let path = format!("{path}::{}", text(&member["name"]));
            let value = match member["inner"].get("struct_field") {
                Some(field) => writer.of_type(field)?,
                None => self.add_shape(member, &path, writer)?,
            };
            // A method may have the name of a field.
            let path = if kind == "enum" {
                path
            } else {
                path.rsplit_once("::").map(|(a, b)| format!("{a}.{b}")).unwrap_or(path)
            };
            self.facts.set(path, value);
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

    fn add_implementation(&mut self, item: &Value, path: &str, writer: Writer<'_>) -> anyhow::Result<()> {
        let block = &item["inner"]["impl"];
        if !block["blanket_impl"].is_null() || block["is_negative"] == true {
            return Ok(());
        }
        let mut members = self.items(&block["items"])?;
        if block["trait"].is_null() {
            return self.add_members(&members, path, writer);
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
        self.facts.set(&name, "");
        members.retain(|member| member["inner"].get("assoc_type").is_some());
        self.add_members(&members, &name, writer)
    }

    fn add_members(&mut self, members: &[&Value], path: &str, writer: Writer<'_>) -> anyhow::Result<()> {
        for member in members {
            let name = format!("{path}::{}", text(&member["name"]));
            self.facts.set(name, writer.of_item(member)?);
        }
        Ok(())
    }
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
