//! `GET /openapi.json`: all calls and their messages, from the same descriptions as the calls themselves.

use std::collections::{BTreeMap, HashMap};

use prost_reflect::{DescriptorPool, EnumDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

/// The comments of a file, by the path of what they are about.
type Comments = HashMap<Vec<i32>, String>;

/// Collects the schemas of all messages that the calls use.
struct Schemas {
    /// By file.
    comments: HashMap<String, Comments>,
    found: BTreeMap<String, Value>,
}

/// The document, for the services of one package.
pub(super) fn document(pool: &DescriptorPool, package: &str) -> Value {
    let comments = pool.files().map(|file| (file.name().to_owned(), comments(&file))).collect();
    let mut schemas = Schemas { comments, found: BTreeMap::new() };
    let (mut paths, mut tags) = (Map::new(), Vec::new());
    for service in pool.services().filter(|service| service.full_name().starts_with(package)) {
        let about = schemas.comment(&service.parent_file(), service.path());
        tags.push(json!({ "name": service.name(), "description": about }));
        for method in service.methods().filter(|method| !method.is_client_streaming() && !method.is_server_streaming())
        {
            let (asked, answer) = (schemas.message(&method.input()), schemas.message(&method.output()));
            let content = |schema: Value| json!({ "application/json": { "schema": schema } });
            let call = json!({
                "operationId": format!("{}_{}", service.name(), method.name()),
                "tags": [service.name()],
                "description": schemas.comment(&service.parent_file(), method.path()),
                "parameters": [{
                    "name": "text",
                    "in": "query",
                    "allowEmptyValue": true,
                    "description": "Bodies, inputs, outputs and notes are text, and not base64.",
                    "schema": { "type": "string" },
                }],
                "requestBody": { "required": true, "content": content(asked) },
                "responses": {
                    "200": { "description": "Done.", "content": content(answer) },
                    "default": { "description": "An error.", "content": content(json!({ "$ref": "#/components/schemas/Error" })) },
                },
            });
            paths.insert(format!("/{}/{}", service.full_name(), method.name()), json!({ "post": call }));
        }
    }
    let error = json!({
        "type": "object",
        "description": "An error, as the Connect protocol defines it.",
        "properties": {
            "code": { "type": "string", "description": "Such as `not_found`." },
            "message": { "type": "string", "description": "What was expected, what was found, and how to fix it." },
            "reason": { "type": "string", "description": "A stable reason for programs, such as `QUEUE_FULL`." },
            "metadata": { "type": "object", "additionalProperties": { "type": "string" }, "description": "Details of the reason." },
            "retryAfter": { "type": "string", "description": "When to try again, such as `0.100s`. Absent: waiting does not help." },
            "details": { "type": "array", "items": { "type": "object" }, "description": "The same, for Connect's clients." },
        },
    });
    schemas.found.insert("Error".to_owned(), error);
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Ticketrail", "version": env!("CARGO_PKG_VERSION") },
        "tags": tags,
        "paths": paths,
        "components": { "schemas": schemas.found },
    })
}

fn comments(file: &FileDescriptor) -> Comments {
    let info = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
    info.filter_map(|location| {
        let text = location.leading_comments.as_deref()?;
        let words = text.lines().map(str::trim).collect::<Vec<_>>().join("\n");
        Some((location.path.clone(), words.trim().to_owned()))
    })
    .collect()
}

impl Schemas {
    fn comment(&self, file: &FileDescriptor, path: &[i32]) -> String {
        self.comments.get(file.name()).and_then(|comments| comments.get(path)).cloned().unwrap_or_default()
    }

    /// A reference to the schema of a message, which is added if it is new. Some types of Google have forms of their own in JSON.
    fn message(&mut self, message: &MessageDescriptor) -> Value {
        match message.full_name() {
            "google.protobuf.Timestamp" => return json!({ "type": "string", "format": "date-time" }),
            "google.protobuf.Duration" => {
                return json!({ "type": "string", "pattern": r"^-?\d+(\.\d+)?s$", "examples": ["30s", "0.5s"] });
            }
            _ => {}
        }
        let name = message.full_name().to_owned();
        let reference = json!({ "$ref": format!("#/components/schemas/{name}") });
        if self.found.contains_key(&name) {
            return reference;
        }
        // A message may have itself as a field.
        self.found.insert(name.clone(), Value::Null);
        let mut properties = Map::new();
        for field in message.fields() {
            let mut schema = self.field(&field);
            let about = self.comment(&message.parent_file(), field.path());
            if let (Value::Object(schema), false) = (&mut schema, about.is_empty()) {
                schema.insert("description".to_owned(), about.into());
            }
            properties.insert(field.json_name().to_owned(), schema);
        }
        let about = self.comment(&message.parent_file(), message.path());
        let schema = json!({ "type": "object", "description": about, "properties": properties });
        self.found.insert(name, schema);
        reference
    }

    fn field(&mut self, field: &FieldDescriptor) -> Value {
        let kind = field.kind();
        if let (true, Kind::Message(entry)) = (field.is_map(), &kind) {
            let value = self.kind(&entry.map_entry_value_field().kind());
            return json!({ "type": "object", "additionalProperties": value });
        }
        let schema = self.kind(&kind);
        if field.is_list() { json!({ "type": "array", "items": schema }) } else { schema }
    }

    fn kind(&mut self, kind: &Kind) -> Value {
        match kind {
            Kind::Message(message) => self.message(message),
            Kind::Enum(names) => self.names(names),
            Kind::Bytes => json!({ "type": "string", "contentEncoding": "base64" }),
            Kind::String => json!({ "type": "string" }),
            Kind::Bool => json!({ "type": "boolean" }),
            Kind::Double | Kind::Float => json!({ "type": "number" }),
            // JSON's numbers lose digits beyond 53 bits, so protobuf writes these as text.
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => json!({ "type": "string", "format": "int64" }),
            Kind::Uint64 | Kind::Fixed64 => json!({ "type": "string", "format": "uint64" }),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => json!({ "type": "integer", "format": "int32" }),
            Kind::Uint32 | Kind::Fixed32 => json!({ "type": "integer", "minimum": 0 }),
        }
    }

    fn names(&mut self, names: &EnumDescriptor) -> Value {
        let each: Vec<_> = names.values().map(|value| value.name().to_owned()).collect();
        json!({ "type": "string", "enum": each })
    }
}
