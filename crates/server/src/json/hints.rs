//! What a caller could have written, from the descriptions of the services.

use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};
use serde_path_to_error::{Path, Segment};

use super::PACKAGE;

/// The fields or values that fit where `path` leads in a request. `None`: a number or a text belongs there.
pub(super) fn names_at(request: &MessageDescriptor, path: &Path) -> Option<String> {
    let mut kind = Kind::Message(request.clone());
    for segment in path {
        let (Segment::Map { key }, Kind::Message(message)) = (segment, &kind) else { continue };
        let Some(field) = message.get_field_by_json_name(key).or_else(|| message.get_field_by_name(key)) else { break };
        kind = field.kind();
    }
    if let Some(choice) = kind.as_enum() {
        return Some(format!("its values are {}", list(choice.values().map(|value| value.name().to_owned()))));
    }
    // Maps, durations and times have forms of their own.
    let message = kind.as_message().filter(|of| of.full_name().starts_with(PACKAGE) && !of.is_map_entry())?;
    let fields = list(message.fields().map(|field| field.json_name().to_owned()));
    Some(format!("{} is an object with the fields {{{fields}}}", message.name()))
}

/// The calls that a caller of this unknown path may have meant: those of the same name, or else those of the same service.
pub(super) fn calls_like(pool: &DescriptorPool, path: &str) -> Option<String> {
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    let services = || pool.services().filter(|known| known.full_name().starts_with(PACKAGE));
    let same_name = services().find_map(|service| {
        let found = service.methods().find(|known| known.name().eq_ignore_ascii_case(method))?;
        Some(format!("/{}/{}", service.full_name(), found.name()))
    });
    same_name.or_else(|| {
        let service = services().find(|known| known.full_name() == service)?;
        Some(format!("one of {}", list(service.methods().map(|known| known.name().to_owned()))))
    })
}

fn list(names: impl Iterator<Item = String>) -> String {
    names.collect::<Vec<_>>().join(", ")
}
