//! Properties of `rail apply` and `rail export`, over random namespaces. These are created and read through the HTTP API, so that
//! no code of either command judges itself.

mod generate;
mod respell;

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::ops::Range;

use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};
use serde_json::{Value, json};

use self::generate::{Call, Generator};
use crate::server::{Ran, Server};

const SEEDS: Range<u64> = 0..24;

/// The fields of the requests that a file does not have.
const NOT_IN_FILES: &[&str] = &[
    // They belong to the call.
    "namespace",
    "request_id",
    "validate_only",
    "CreateTopicRequest.remove_retention",
    "SubscribeRequest.from",
    "PutKeyRuleRequest.replace",
    "PutKeyRuleRequest.more",
    // A file never changes a pause.
    "KeyRule.paused",
    "PutKeyRuleRequest.pause_for",
    // A schedule refuses them, or they have no effect in one.
    "NewMessage.delay",
    "NewMessage.available_at",
    "NewMessage.expires_at",
    "NewMessage.dedup_id",
    "NewMessage.reserve_position",
    "NewEvent.event_id",
    "NewEvent.version",
];

#[test]
fn an_unchanged_file_changes_nothing_and_an_export_rebuilds_its_namespace() {
    let (first, second) = (Server::start(&[]), Server::start(&[]));
    for seed in SEEDS {
        let namespace = &format!("seed-{seed}");
        for (method, request) in Generator::new(seed).namespace() {
            call(&first, namespace, method, request);
        }
        let before = state(&first, namespace);
        let export = |server: &Server, format| server.rail(&["export", "-n", namespace, "-o", format]).ends(0).stdout;
        let mut files = ["table", "json", "jsonl"].map(|format| export(&first, format)).to_vec();
        files.push(respell::yaml(&serde_json::from_str(&files[1]).expect("JSON"), seed));
        for file in &files {
            with_file(&first, "apply --yes --prune", file).ends(0).says("nothing to change");
        }
        similar_asserts::assert_eq!(state(&first, namespace), before, "{namespace}");

        let file = &files[seed as usize % files.len()];
        with_file(&second, "apply --yes --prune", file).ends(0);
        similar_asserts::assert_eq!(meaning(state(&second, namespace)), meaning(before), "{namespace}");
        similar_asserts::assert_eq!(export(&second, "table"), files[0], "{namespace}");
        add_dead_letter_queues(&second, namespace);
        with_file(&second, "diff --prune", file).ends(0);
    }
}

#[test]
fn every_field_and_choice_of_the_api_is_generated() {
    let pool = DescriptorPool::decode(ticketrail_proto::FILE_DESCRIPTOR_SET).expect("descriptors");
    let (mut all, mut generated) = (BTreeSet::new(), BTreeSet::new());
    let calls: Vec<Call> = SEEDS.flat_map(|seed| Generator::new(seed).namespace()).collect();
    for (method, request) in &calls {
        let (service, method) = method.split_once('/').expect("a method");
        let service = pool.get_service_by_name(&format!("ticketrail.v1.{service}")).expect("a service");
        let input = service.methods().find(|it| it.name() == method).expect("a method").input();
        cover(&input, request, &mut all, &mut generated);
    }
    let missing: Vec<&String> = all.difference(&generated).collect();
    assert!(missing.is_empty(), "add these to the files of `rail apply`, and to the generator: {missing:?}");

    // `rail apply` has the server validate each kind of change that it makes.
    let change = pool.get_message_by_name("ticketrail.v1.PlannedChange").expect("a message");
    for request in change.fields().filter_map(|field| field.kind().as_message().map(|it| it.name().to_owned())) {
        let method = request.trim_end_matches("Request");
        let creates = !["Delete", "Update", "Unsubscribe"].iter().any(|verb| method.starts_with(verb));
        assert!(!creates || calls.iter().any(|(called, _)| called.ends_with(method)), "{method} is never generated");
    }
}

/// Notes the fields and choices that a message may have, and those that this one has.
fn cover(message: &MessageDescriptor, json: &Value, all: &mut BTreeSet<String>, generated: &mut BTreeSet<String>) {
    for field in message.fields() {
        let (name, value) = (format!("{}.{}", message.name(), field.name()), &json[field.json_name()]);
        if NOT_IN_FILES.contains(&name.as_str()) || NOT_IN_FILES.contains(&field.name()) {
            continue;
        }
        all.insert(name.clone());
        if value.is_null() {
            continue;
        }
        generated.insert(name);
        if let Kind::Enum(choices) = field.kind() {
            all.extend(choices.values().filter(|choice| choice.number() != 0).map(|choice| choice.name().to_owned()));
            generated.extend(value.as_str().map(str::to_owned));
        } else if let Kind::Message(inner) = field.kind()
            && inner.package_name() == message.package_name()
            && !field.is_map()
        {
            for item in value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice) {
                cover(&inner, item, all, generated);
            }
        }
    }
}

/// Runs `rail` with a file whose name does not tell its format.
fn with_file(server: &Server, line: &str, text: &str) -> Ran {
    let path = server.dir.path().join("file");
    std::fs::write(&path, text).expect("written");
    server.rail(&line.split(' ').chain(["-f", path.to_str().expect("UTF-8")]).collect::<Vec<_>>())
}

pub(crate) fn call(server: &Server, namespace: &str, method: &str, mut request: Value) -> Value {
    if !namespace.is_empty() {
        request["namespace"] = namespace.into();
    }
    let (address, body) = (server.http(), request.to_string());
    let mut stream = TcpStream::connect(&address).expect("connected");
    let head = format!(
        "Host: {address}\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {}",
        body.len()
    );
    stream
        .write_all(format!("POST /ticketrail.v1.{method} HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes())
        .expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    assert!(response.starts_with("HTTP/1.1 200"), "{method} {body}\n{response}");
    serde_json::from_str(response.split_once("\r\n\r\n").expect("a body").1).expect("JSON")
}

/// All that is in a namespace, with the ids, versions and times that show whether it was stored again.
fn state(server: &Server, namespace: &str) -> Value {
    let list = |method: &str, key: &str, fields: &[&str]| -> Vec<Value> {
        let response = call(server, namespace, method, json!({}));
        let part = |item: &Value| fields.iter().map(|field| (*field, item[field].clone())).collect();
        response[key].as_array().expect("a list").iter().map(part).collect()
    };
    let topic = |mut topic: Value| {
        let found = call(server, namespace, "TopicService/GetTopic", json!({"topic": topic["name"]}));
        topic["retention"] = found["topic"]["kept"]["retention"].clone();
        topic["subscriptions"] = found["subscriptions"].clone();
        topic
    };
    // As text, because a 0 in a rule means something.
    let queue = |mut queue: Value| {
        let found =
            call(server, namespace, "AdminService/ListKeys", json!({"queue": queue["name"], "rulesOnly": true}));
        queue["rules"] = found["keys"].to_string().into();
        queue
    };
    let queues = list("AdminService/ListQueues", "queues", &["name", "createdAt", "settings"]);
    let topics = list("TopicService/ListTopics", "topics", &["name", "createdAt", "dedupWindow"]);
    json!({
        "namespace": call(server, namespace, "AdminService/GetNamespace", json!({}))["namespace"],
        "queues": queues.into_iter().map(queue).collect::<Value>(),
        "dependencies": list("DependencyService/ListDependencies", "dependencies", &["name", "createdAt", "settings"]),
        "topics": topics.into_iter().map(topic).collect::<Value>(),
        "sagas": list("SagaService/ListSagaDefinitions", "definitions", &["createdAt", "version", "definition"]),
        "schedules": list("ScheduleService/ListSchedules", "schedules", &["name", "createdAt", "settings", "nextRuns"]),
    })
}

/// A state without what differs between clusters that behave alike.
fn meaning(mut state: Value) -> Value {
    if let Some(object) = state.as_object_mut() {
        object.retain(|key, value| {
            *value = meaning(value.take());
            match (key.as_str(), value) {
                ("createdAt", _) => false,
                ("maxLeased" | "dispatchRate" | "dispatchBurst" | "maxHold", value) => {
                    ![json!("0"), json!(0.0), json!("0s")].contains(value)
                }
                ("keyBy" | "keyMaxLeased" | "keyRate" | "keyBurst" | "keyMaxDepth", value) => {
                    ![json!(""), json!("0"), json!(0.0)].contains(value)
                }
                ("dependencies" | "retry" | "cancelled", value) => *value != json!({}),
                ("subscriptions" | "types" | "tags" | "anyOf" | "prefixes", Value::Array(alternatives)) => {
                    alternatives.sort_by_key(Value::to_string);
                    true
                }
                _ => true,
            }
        });
    } else if let Some(items) = state.as_array_mut() {
        items.iter_mut().for_each(|item| *item = meaning(item.take()));
    }
    state
}

/// Creates the dead-letter queues of all queues that the API shows, and theirs, as failing messages would.
fn add_dead_letter_queues(server: &Server, namespace: &str) {
    fn named(value: &Value, names: &mut BTreeSet<String>) {
        for (key, value) in value.as_object().into_iter().flatten() {
            if ["queue", "undo", "deadLetterQueue"].contains(&key.as_str()) {
                names.extend(value.as_str().filter(|name| !name.is_empty()).map(str::to_owned));
            }
            named(value, names);
        }
        value.as_array().into_iter().flatten().for_each(|item| named(item, names));
    }
    let (state, mut names) = (state(server, namespace), BTreeSet::new());
    named(&state, &mut names);
    for queue in state["queues"].as_array().expect("a list") {
        names.remove(queue["name"].as_str().expect("a name"));
    }
    let dead: BTreeSet<String> =
        names.iter().flat_map(|name| [format!("{name}.dlq"), format!("{name}.dlq.dlq")]).collect();
    for queue in dead {
        call(server, namespace, "AdminService/CreateQueue", json!({"queue": queue}));
    }
}
