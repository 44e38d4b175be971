//! Bodies as text, for people with `curl`. In JSON, protobuf writes bytes in base64. With `?text`, what people write is plain text. In
//! an answer, bytes that are no text are `base64:` and their base64. Tokens stay in base64.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde_json::Value;

/// The fields of bytes that only programs read. All others have what people write.
const TOKENS: [&str; 2] = ["lease_token", "token"];

/// Turns the text in a request into base64.
pub(super) fn read(message: &MessageDescriptor, value: &mut Value) {
    each(message, value, &|text| STANDARD.encode(text));
}

/// Turns the base64 in an answer into text.
pub(super) fn write(message: &MessageDescriptor, value: &mut Value) {
    each(message, value, &|base64| {
        let text = STANDARD.decode(base64).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        text.unwrap_or_else(|| format!("base64:{base64}"))
    });
}

/// Changes what people write, at any depth.
fn each(message: &MessageDescriptor, value: &mut Value, change: &dyn Fn(&str) -> String) {
    let Value::Object(fields) = value else { return };
    for field in message.fields() {
        for name in [field.json_name(), field.name()] {
            if let Some(value) = fields.get_mut(name) {
                change_field(&field, value, change);
                break;
            }
        }
    }
}

fn change_field(field: &FieldDescriptor, value: &mut Value, change: &dyn Fn(&str) -> String) {
    if let (true, Value::Array(items)) = (field.is_list(), &mut *value) {
        items.iter_mut().for_each(|item| change_one(&field.kind(), item, change));
    } else if let (true, Value::Object(entries), Kind::Message(entry)) = (field.is_map(), &mut *value, field.kind()) {
        let kind = entry.map_entry_value_field().kind();
        entries.values_mut().for_each(|item| change_one(&kind, item, change));
    } else if !TOKENS.contains(&field.name()) {
        change_one(&field.kind(), value, change);
    }
}

fn change_one(kind: &Kind, value: &mut Value, change: &dyn Fn(&str) -> String) {
    if let (Kind::Bytes, Value::String(text)) = (kind, &mut *value) {
        *text = change(text);
    } else if let Kind::Message(message) = kind {
        each(message, value, change);
    }
}
