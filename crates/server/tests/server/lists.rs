//! Lists, counts and searches show what their caller may view, and nothing else.

use serde_json::{Value, json};

use crate::access::{client, denied, start_with};
use crate::harness::*;
use crate::{audit, http};

/// Its rules overlap, and one names a namespace that cannot exist.
const VIEWER: &str = r#"
[identities.viewer]
tokens = ["sha256:d35ca5051b82ffc326a3b0b6574a9a3161dee16b9478a199ee39cd803ce5b799"]
allow = [
  { verbs = ["view"], names = "post" },
  { verbs = ["view"], names = "mail*" },
  { verbs = ["view"], names = "mail-1" },
  { verbs = ["view"], namespace = "ours@2" },
  { verbs = ["view"], namespace = "empty" },
  { verbs = ["view"], namespace = "later@3" },
  { verbs = ["send"], namespace = "*" },
]
"#;

/// One thing of each kind, called `NAME`. Its queue uses the topic and the dependency `post`.
const THINGS: &str = r#"
DependencyService/PutDependency {"dependency": "NAME", "settings": {}}
AdminService/CreateQueue {"queue": "NAME", "settings": {"dependencies": {"names": ["post"]}}}
TopicService/CreateTopic {"topic": "NAME"}
TopicService/Subscribe {"topic": "post", "queue": "NAME"}
DeadLetterService/StartRedrive {"queue": "NAME", "reason": "mended"}
QueueService/Enqueue {"queue": "NAME", "messages": [{"dedupId": "o-1"}]}
SingletonService/AcquireSingleton {"singleton": "NAME", "holder": "one"}
SagaService/PutSagaDefinition {"definition": {"name": "NAME", "deadline": "900s", "steps": [{"name": "accept", "signal": true}]}}
SagaService/StartSaga {"saga": {"definition": "NAME", "id": "o-1"}}
ScheduleService/PutSchedule {"schedule": "NAME", "settings": {"expression": "0 0 29 2 *", "saga": {"definition": "NAME"}}}
"#;

/// Each list, the field with its entries, and a request.
const LISTS: &str = r#"
AdminService/ListQueues queues {"withWorkers": true}
AdminService/ListQueues queues {"allNamespaces": true}
AdminService/ListAuditRecords records {"action": "subscribe"}
AdminService/ListAuditRecords records {"action": "create queue", "allNamespaces": true}
AdminService/Find sagas {"text": "o-1"}
AdminService/Find messages {"text": "o-1"}
DeadLetterService/ListRedrives redrives {}
DependencyService/ListDependencies dependencies {}
SagaService/ListSagaDefinitions definitions {}
SagaService/ListSagas sagas {}
SagaService/ListSagas sagas {"searchKey": "o-1"}
SagaService/ListSagas sagas {"searchKey": "o-1", "newestFirst": true}
ScheduleService/ListSchedules schedules {}
SingletonService/ListSingletons singletons {}
TopicService/ListTopics topics {}
"#;

pub(crate) async fn ask(server: &Server, token: &str, method: &str, body: &str, status: u16) -> Value {
    let head = format!(
        "authorization: Bearer {token}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n",
        body.len()
    );
    let answer = http::ask_with(&server.http(), "POST", &format!("/ticketrail.v1.{method}"), &head, body).await;
    assert_eq!(answer.status, status, "{method} {body}: {}", answer.body);
    serde_json::from_str(&answer.body).expect("JSON")
}

/// The viewer's answer, which has no `secret`, not even in the digits of a page token.
async fn view(server: &Server, method: &str, request: &Value) -> Value {
    let answer = ask(server, "viewer", method, &request.to_string(), 200).await;
    assert!(!["secret", "736563726574"].iter().any(|text| answer.to_string().contains(text)), "{method}: {answer}");
    answer
}

async fn two_teams() -> Server {
    let server = start_with(VIEWER).await;
    audit::ready(&client(&server, "chief")).await;
    for name in ["post", "a-secret", "mail-1", "n-secret", "mail-2", "post-secret"] {
        for (method, body) in THINGS.lines().filter_map(|line| line.split_once(' ')) {
            ask(&server, "chief", method, &body.replace("NAME", name), 200).await;
        }
    }
    server
}

#[tokio::test]
async fn each_list_has_full_pages_of_what_its_caller_may_view() {
    let server = two_teams().await;
    for (method, rest) in LISTS.lines().filter_map(|line| line.split_once(' ')) {
        let (field, body) = rest.split_once(' ').expect("a request");
        let count = |page: &Value| page[field].as_array().map_or(0, Vec::len);
        assert_eq!(count(&ask(&server, "chief", method, body, 200).await), 6, "{method} {rest}");
        ask(&server, "shop", method, body, 403).await;
        let (mut request, mut sizes) = (serde_json::from_str::<Value>(body).expect("JSON"), Vec::new());
        request["pageSize"] = json!(1);
        loop {
            let page = view(&server, method, &request).await;
            sizes.push(count(&page));
            let Some(next) = page["nextPageToken"].as_str().filter(|next| !next.is_empty()) else { break };
            request["pageToken"] = json!(next);
        }
        // A search finds sagas first.
        let sizes = &sizes[if field == "messages" { 3 } else { 0 }..];
        assert!(sizes.starts_with(&[1, 1, 1]) && sizes.iter().sum::<usize>() == 3, "{method} {rest}: {sizes:?}");
        assert!(!body.contains("searchKey") || sizes.len() == 3, "a further page betrays a saga: {rest}");
    }
    server.stop().await;
}

#[tokio::test]
async fn what_teams_share_names_and_counts_only_the_callers_own() {
    let server = two_teams().await;
    let topic = view(&server, "TopicService/GetTopic", &json!({"topic": "post"})).await;
    let topics = view(&server, "TopicService/ListTopics", &json!({})).await;
    assert_eq!([&topic["topic"]["subscriptionCount"], &topics["topics"][2]["subscriptionCount"]], [&json!(3); 2]);
    let one = view(&server, "DependencyService/GetDependency", &json!({"dependency": "post"})).await;
    let all = view(&server, "DependencyService/ListDependencies", &json!({})).await;
    assert_eq!([&one["dependency"]["queues"], &all["dependencies"][2]["queues"]], [&json!("3"); 2]);
    ask(&server, "viewer", "TopicService/GetTopic", r#"{"topic": "a-secret"}"#, 403).await;

    // Neither the id of a message nor the page token of another caller leads to a hidden queue.
    let found = ask(&server, "chief", "AdminService/Find", r#"{"text": "o-1", "pageSize": 9}"#, 200).await;
    view(&server, "AdminService/Find", &json!({"text": "o-1", "pageToken": found["nextPageToken"]})).await;
    let sent = client(&server, "viewer").queue("a-secret").send("x").await.expect("sent");
    view(&server, "AdminService/Find", &json!({"text": sent.message_id})).await;

    let fed = r#"{"definition": {"name": "secret", "deadline": "900s", "events": {"queue": "mail-in", "start": "placed"},
        "steps": [{"name": "accept", "signal": true}]}}"#;
    ask(&server, "chief", "AdminService/CreateQueue", r#"{"queue": "mail-in"}"#, 200).await;
    ask(&server, "chief", "SagaService/PutSagaDefinition", fed, 200).await;
    view(&server, "AdminService/GetQueue", &json!({"queue": "mail-in"})).await;
    server.stop().await;
}

#[tokio::test]
async fn lists_of_all_namespaces_are_filtered_in_each_raft_group() {
    let server = start_with(VIEWER).await;
    let chief = client(&server, "chief");
    audit::ready(&chief).await;
    chief.admin().add_raft_group(2).await.expect("added");
    for namespace in ["secret", "default", "secret@2", "ours@2"] {
        let admin = chief.in_namespace(namespace).admin();
        admin.set_namespace(namespace, Default::default(), false).await.expect("set");
        admin.create_queue("mail", Default::default()).await.expect("created");
    }
    chief.in_namespace("topical").admin().create_topic("news", None).await.expect("created");
    let all = chief.admin().namespace_names().await.expect("listed");
    assert_eq!(all, ["default", "ours@2", "secret", "secret@2", "topical"]);

    let viewer = client(&server, "viewer");
    let admin = viewer.admin();
    assert_eq!(admin.namespace_names().await.expect("listed"), ["default", "empty", "ours@2"]);
    let queues = admin.list_queues().all_namespaces().all_pages().await.expect("listed");
    assert_eq!(queues.iter().map(|queue| &queue.namespace).collect::<Vec<_>>(), ["default", "ours@2"]);
    let configured = admin.namespaces().await.expect("listed");
    assert_eq!(configured.iter().map(|namespace| &namespace.name).collect::<Vec<_>>(), ["default", "ours@2"]);
    let records = admin.audit_log().all_namespaces().await.expect("a page").records;
    let mut told: Vec<_> = records.iter().map(|record| format!("{} {}", record.action, record.namespace)).collect();
    told.sort();
    assert_eq!(told, ["create queue default", "create queue ours@2", "set namespace ours@2"]);

    assert!(denied(viewer.in_namespace("secret").admin().queues().await));
    assert!(!admin.views_all_names().await.expect("an answer"));
    assert!(viewer.in_namespace("ours@2").admin().views_all_names().await.expect("an answer"));
    server.stop().await;
}

#[tokio::test]
async fn a_page_of_queues_counts_as_one_request() {
    let server = start_with(&format!("{VIEWER}quotas = {{ requests_per_second = 2 }}\n")).await;
    audit::ready(&client(&server, "chief")).await;
    for number in 0..10 {
        ask(&server, "chief", "AdminService/CreateQueue", &json!({"queue": format!("mail-{number}")}).to_string(), 200)
            .await;
    }
    ask(&server, "viewer", "AdminService/ListQueues", "{}", 200).await;
    server.stop().await;
}

#[tokio::test]
async fn a_caller_that_requires_all_queues_gets_all_or_none() {
    let server = start_with(VIEWER).await;
    let request = ticketrail_proto::v1::ListQueuesRequest { require_all: Some(true), ..Default::default() };
    let request = crate::access::with("viewer", request);
    let refusal = server.admin().await.list_queues(request).await.expect_err("it would prune by a part");
    assert_eq!(refusal.code(), tonic::Code::PermissionDenied);
    server.stop().await;
}

#[tokio::test]
async fn a_queue_without_a_worker_says_that_a_hidden_saga_waits() {
    let server = start_with(VIEWER).await;
    audit::ready(&client(&server, "chief")).await;
    let saga =
        r#"{"definition": {"name": "secret", "deadline": "900s", "steps": [{"name": "send", "queue": "mail"}]}}"#;
    ask(&server, "chief", "AdminService/CreateQueue", r#"{"queue": "mail"}"#, 200).await;
    ask(&server, "chief", "SagaService/PutSagaDefinition", saga, 200).await;
    ask(&server, "chief", "SagaService/StartSaga", r#"{"saga": {"definition": "secret", "id": "o-1"}}"#, 200).await;
    until_async("the saga waits", async || {
        let page = view(&server, "AdminService/ListQueues", &json!({"withWorkers": true})).await;
        page["queues"][0]["workers"]["waitingSagas"] == json!(["(hidden)"])
    })
    .await;
    server.stop().await;
}
