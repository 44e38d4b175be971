//! Every body that is stored apart belongs to one message or is the input of one saga, and each of these has its body. The
//! content of an event belongs to as many copies as are counted, and goes with the last of them.

use std::collections::{BTreeMap, BTreeSet};

use super::Image;

pub(super) fn check(image: &Image) -> Result<(), String> {
    let mut used = BTreeSet::new();
    let mut copies: BTreeMap<u64, u64> = BTreeMap::new();
    for (at, (_, message)) in &image.messages {
        if message.body != 0 {
            if !used.insert(message.body) {
                return Err(format!("the body {} of message {at:?} belongs to another message too", message.body));
            }
            if !image.bodies.contains_key(&message.body) {
                return Err(format!("the body {} of message {at:?} is gone", message.body));
            }
        }
    }
    for (number, saga) in &image.sagas.records {
        if saga.input != 0 && !(used.insert(saga.input) && image.bodies.contains_key(&saga.input)) {
            return Err(format!("the input {} of saga {number} is gone, or belongs to another one too", saga.input));
        }
    }
    for (at, (_, message)) in &image.messages {
        let Some(shared) = message.shared else { continue };
        *copies.entry(shared.id).or_default() += 1;
        used.insert(shared.id);
        if message.body != 0 || !message.content.is_empty() {
            return Err(format!("message {at:?} is a copy of an event, but also has a content of its own"));
        }
        if image.bodies.get(&shared.id).map(|len| u64::try_from(*len)) != Some(Ok(shared.encoded_bytes)) {
            return Err(format!("the content of message {at:?} should be {shared:?}, but it is another, or gone"));
        }
    }
    for (at, event) in &image.logs.events {
        *copies.entry(event.shared.id).or_default() += 1;
        used.insert(event.shared.id);
        if !image.bodies.contains_key(&event.shared.id) {
            return Err(format!("the content of the kept event {at:?} is gone"));
        }
    }
    if copies != image.content_users {
        return Err(format!(
            "the contents of events have the copies {copies:?}, but {:?} counted",
            image.content_users
        ));
    }
    match image.bodies.keys().find(|body| !used.contains(body)) {
        Some(body) => Err(format!("the body {body} belongs to no message and to no saga")),
        None => Ok(()),
    }
}
