//! Types and signatures from rustdoc's JSON, as text. It leaves out what does not concern a caller: the names of parameters and
//! lifetimes, private modules, and whether a bound stands in a `where` clause.

use anyhow::{Result, bail};
use serde_json::Value;

use super::{list, tagged, text};

/// The crates whose types need no prefix.
const WELL_KNOWN: [&str; 3] = ["core", "alloc", "std"];

#[derive(Debug, Clone, Copy)]
pub(super) struct Writer<'a> {
    pub(super) json: &'a Value,
    /// What `Self` stands for.
    pub(super) own: &'a str,
}

impl Writer<'_> {
    /// A function, a constant or an alias.
    pub(super) fn of_item(self, item: &Value) -> Result<String> {
        Ok(match tagged(&item["inner"]) {
            ("function", function) => {
                let asynchronous = if function["header"]["is_async"] == true { "async " } else { "" };
                format!("{asynchronous}{}{}", self.function(&function["sig"])?, self.generics(&function["generics"])?)
            }
            ("constant" | "assoc_const" | "static", constant) => format!("const {}", self.of_type(&constant["type"])?),
            ("assoc_type", alias) if alias["type"].is_null() => format!("type({})", self.bounds(&alias["bounds"])?),
            ("assoc_type" | "type_alias", alias) => format!("type {}", self.of_type(&alias["type"])?),
            ("macro", _) => "macro".to_owned(),
            (other, _) => bail!("expected a known kind of item, but {} is a `{other}`", item["name"]),
        })
    }

    pub(super) fn of_type(self, value: &Value) -> Result<String> {
        Ok(match tagged(value) {
            ("resolved_path", path) => self.path(path)?,
            ("generic", name) if name == "Self" => self.own.to_owned(),
            ("generic" | "primitive", name) => text(name).to_owned(),
            ("tuple", types) => format!("({})", self.types(types)?),
            ("slice", item) => format!("[{}]", self.of_type(item)?),
            ("array", array) => format!("[{}; {}]", self.of_type(&array["type"])?, text(&array["len"])),
            ("impl_trait", bounds) => format!("impl {}", self.bounds(bounds)?),
            ("function_pointer", function) => self.function(&function["sig"])?,
            ("dyn_trait", object) => format!("dyn {}", each(&object["traits"], " + ", |one| self.path(&one["trait"]))?),
            ("qualified_path", path) => format!("{}::{}", self.of_type(&path["self_type"])?, text(&path["name"])),
            ("borrowed_ref", reference) => {
                let lifetime = if reference["lifetime"] == "'static" { "'static " } else { "" };
                let mutable = if reference["is_mutable"] == true { "mut " } else { "" };
                format!("&{lifetime}{mutable}{}", self.of_type(&reference["type"])?)
            }
            (other, _) => bail!("expected a known kind of type, but got `{other}`"),
        })
    }

    /// A type or a trait with its arguments. One of another crate has that crate's name before it.
    pub(super) fn path(self, path: &Value) -> Result<String> {
        let known = &self.json["paths"][path["id"].to_string()];
        let name = match list(&known["path"]) {
            [home, .., name] if known["crate_id"] != 0 && !WELL_KNOWN.contains(&text(home)) => {
                format!("{}::{}", text(home), text(name))
            }
            [.., name] => text(name).to_owned(),
            [] => text(&path["path"]).rsplit("::").next().unwrap_or_default().to_owned(),
        };
        Ok(match tagged(&path["args"]) {
            ("parenthesized", call) => format!("{name}({}){}", self.types(&call["inputs"])?, self.output(call)?),
            (_, angles) => {
                let mut arguments = Vec::new();
                for argument in list(&angles["args"]).iter().filter_map(|argument| argument.get("type")) {
                    arguments.push(self.of_type(argument)?);
                }
                for constraint in list(&angles["constraints"]) {
                    let name = text(&constraint["name"]);
                    arguments.push(match tagged(&constraint["binding"]) {
                        ("equality", term) => format!("{name}={}", self.of_type(&term["type"])?),
                        (_, bounds) => format!("{name}: {}", self.bounds(bounds)?),
                    });
                }
                if arguments.is_empty() { name } else { format!("{name}<{}>", arguments.join(", ")) }
            }
        })
    }

    pub(super) fn bounds(self, bounds: &Value) -> Result<String> {
        let mut all = Vec::new();
        for bound in list(bounds) {
            match tagged(bound) {
                ("trait_bound", bound) => {
                    let maybe = if bound["modifier"] == "maybe" { "?" } else { "" };
                    all.push(format!("{maybe}{}", self.path(&bound["trait"])?));
                }
                ("outlives", lifetime) if lifetime == "'static" => all.push("'static".to_owned()),
                _ => {}
            }
        }
        all.sort();
        Ok(all.join(" + "))
    }

    /// The type parameters and their bounds, such as ` for T where T: Clone`. Empty if there are none.
    pub(super) fn generics(self, generics: &Value) -> Result<String> {
        let (mut names, mut bounded) = (Vec::new(), Vec::new());
        for parameter in list(&generics["params"]) {
            // A synthetic one is an `impl Trait` among the inputs.
            if let Some(kind) = parameter["kind"].get("type").filter(|kind| kind["is_synthetic"] != true) {
                names.push(text(&parameter["name"]));
                bounded.push((text(&parameter["name"]).to_owned(), self.bounds(&kind["bounds"])?));
            }
        }
        for clause in list(&generics["where_predicates"]).iter().filter_map(|clause| clause.get("bound_predicate")) {
            bounded.push((self.of_type(&clause["type"])?, self.bounds(&clause["bounds"])?));
        }
        bounded.retain(|(_, bounds)| !bounds.is_empty());
        bounded.sort();
        let bounded: Vec<String> = bounded.iter().map(|(name, bounds)| format!("{name}: {bounds}")).collect();
        let part = |word: &str, list: String| if list.is_empty() { list } else { format!(" {word} {list}") };
        Ok(part("for", names.join(", ")) + &part("where", bounded.join(", ")))
    }

    fn function(self, signature: &Value) -> Result<String> {
        let input = |input: &Value| {
            let receiver = if input[0] == "self" { "self: " } else { "" };
            Ok(format!("{receiver}{}", self.of_type(&input[1])?))
        };
        Ok(format!("fn({}){}", each(&signature["inputs"], ", ", input)?, self.output(signature)?))
    }

    fn output(self, signature: &Value) -> Result<String> {
        let output = &signature["output"];
        Ok(if output.is_null() { String::new() } else { format!(" -> {}", self.of_type(output)?) })
    }

    fn types(self, types: &Value) -> Result<String> {
        each(types, ", ", |one| self.of_type(one))
    }
}

fn each(values: &Value, between: &str, write: impl Fn(&Value) -> Result<String>) -> Result<String> {
    Ok(list(values).iter().map(write).collect::<Result<Vec<_>>>()?.join(between))
}
