//! The files in `proto/`. `buf breaking` holds all that generated code depends on, against an image of the release's files. The
//! same files as facts hold what is on the wire alone: buf takes a message with a new name for another one, and looks no further.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::Product;
use crate::facts::{Breach, Facts};
use crate::program::Ran;
use crate::schema::Member;

/// The name of the image in the folder of a release.
pub(crate) const IMAGE: &str = "protos.binpb";

/// The strictest rules of buf.
const RULES: &str = r#"{"version":"v2","breaking":{"use":["FILE"]}}"#;

fn buf(product: &Product) -> Command {
    let mut command = Command::new(&product.buf);
    command.current_dir(product.tree.join("proto"));
    command
}

fn build(product: &Product, format: &str) -> anyhow::Result<Vec<u8>> {
    let output =
        buf(product).args(["build", "--exclude-source-info", "--output", &format!("-#format={format}")]).output();
    let output = output.context("run buf")?;
    ensure!(output.status.success(), "expected buf to read proto/, but: {}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}

/// The image of the files, without their comments.
pub(crate) fn image(product: &Product) -> anyhow::Result<Vec<u8>> {
    build(product, "binpb")
}

/// What `buf breaking` finds against the `image` of a release.
pub(crate) fn breaches(product: &Product, image: &Path) -> anyhow::Result<Vec<Breach>> {
    let ran =
        Ran::of(buf(product).args(["breaking", "--config", RULES, "--error-format", "json", "--against"]).arg(image))?;
    let mut breaches = Vec::new();
    for line in ran.stdout.lines() {
        let finding: Value = serde_json::from_str(line)?;
        let place = finding["path"].as_str().unwrap_or("proto/");
        breaches.push(Breach::new(place, format!("breaks {}: {}", text(&finding["type"]), text(&finding["message"]))));
    }
    ensure!(ran.is_ok() || !breaches.is_empty(), "expected buf to compare the protos, but: {}", ran.stderr);
    Ok(breaches)
}

/// The calls, messages and enums, as the facts of a schema.
pub(crate) fn wire(product: &Product) -> anyhow::Result<Facts> {
    Ok(facts(&serde_json::from_slice(&build(product, "json")?)?))
}

fn facts(image: &Value) -> Facts {
    let mut facts = Facts::default();
    for file in list(&image["file"]).filter(|file| !text(&file["package"]).starts_with("google.")) {
        let package = text(&file["package"]);
        add_types(&mut facts, package, &file["messageType"], &file["enumType"]);
        for service in list(&file["service"]) {
            for method in list(&service["method"]) {
                for (side, held, streams) in
                    [("request", "inputType", "clientStreaming"), ("response", "outputType", "serverStreaming")]
                {
                    let name = format!("{}.{side}", text(&method["name"]));
                    let kind = if method[streams] == true { "stream" } else { "message" };
                    let member = Member { name: &name, kind, of: type_name(&method[held]) };
                    member.add_to(&mut facts, &format!("{package}.{}", text(&service["name"])), &name);
                }
            }
        }
    }
    facts
}

fn add_types(facts: &mut Facts, scope: &str, messages: &Value, enums: &Value) {
    for message in list(messages) {
        let owner = format!("{scope}.{}", text(&message["name"]));
        for field in list(&message["field"]) {
            let label = match (text(&field["label"]), &field["proto3Optional"], &field["oneofIndex"]) {
                ("LABEL_REPEATED", _, _) => "repeated ",
                (_, Value::Bool(true), _) => "optional ",
                (_, _, Value::Number(_)) => "oneof ",
                _ => "",
            };
            // The types of Google have no facts, so their names count.
            let (kind, of) = match type_name(&field["typeName"]) {
                Some(known) if known.starts_with("google.") => (known.to_owned(), None),
                of => (text(&field["type"]).trim_start_matches("TYPE_").to_lowercase(), of),
            };
            let member = Member { name: text(&field["name"]), kind: &format!("{label}{kind}"), of };
            member.add_to(facts, &owner, &field["number"].to_string());
        }
        add_types(facts, &owner, &message["nestedType"], &message["enumType"]);
    }
    for choice in list(enums) {
        for value in list(&choice["value"]) {
            let member = Member { name: text(&value["name"]), kind: "value", of: None };
            member.add_to(facts, &format!("{scope}.{}", text(&choice["name"])), &value["number"].to_string());
        }
    }
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn type_name(value: &Value) -> Option<&str> {
    value.as_str().map(|name| name.trim_start_matches('.'))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_image_is_read() {
        let fields = json!([
            {"name": "ids", "number": 1, "label": "LABEL_REPEATED", "type": "TYPE_UINT64"},
            {"name": "at", "number": 2, "type": "TYPE_MESSAGE", "typeName": ".google.protobuf.Timestamp", "oneofIndex": 0},
            {"name": "how", "number": 3, "type": "TYPE_ENUM", "typeName": ".p.M.How", "oneofIndex": 1, "proto3Optional": true},
        ]);
        let how = json!({"name": "How", "value": [{"name": "FAST", "number": 0}]});
        let call = json!({"name": "Go", "inputType": ".p.M", "outputType": ".p.M", "serverStreaming": true});
        let file = json!({
            "package": "p",
            "messageType": [{"name": "M", "field": fields, "enumType": [how]}],
            "service": [{"name": "S", "method": [call]}],
        });
        let expected = "\
p.M #1 = ids: repeated uint64
p.M #2 = at: oneof google.protobuf.Timestamp
p.M #3 = how: optional enum of p.M.How
p.M.How #0 = FAST: value
p.S #Go.request = Go.request: message of p.M
p.S #Go.response = Go.response: stream of p.M
";
        assert_eq!(facts(&json!({"file": [file]})).text(), expected);
    }
}
