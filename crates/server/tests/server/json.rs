//! Calls in JSON over HTTP, as `curl` and Connect's clients send them.

use serde_json::{Value, json};

use crate::harness::*;
use crate::http;

/// Posts a call. Returns the status and the answer.
async fn post(server: &Server, path: &str, head: &str, body: &str) -> (u16, Value) {
    let head = format!("content-length: {}\r\n{head}", body.len());
    let answer = http::ask_with(&server.http(), "POST", &format!("/ticketrail.v1.{path}"), &head, body).await;
    let value = serde_json::from_str(&answer.body).unwrap_or_else(|error| panic!("{error}: {answer:?}"));
    (answer.status, value)
}

const JSON: &str = "content-type: application/json\r\n";

async fn call(server: &Server, path: &str, body: Value) -> (u16, Value) {
    post(server, path, JSON, &body.to_string()).await
}

#[tokio::test]
async fn a_message_is_sent_received_and_acked_in_json() {
    let server = Server::start().await;
    let sent =
        json!({ "queue": "orders", "messages": [{ "body": "one table", "tags": { "table": "7" }, "delay": "0.1s" }] });
    let (status, answer) = call(&server, "QueueService/Enqueue?text", sent).await;
    assert_eq!(status, 200, "{answer}");
    let id = answer["results"][0]["enqueued"]["messageId"].clone();
    let receive = json!({ "queue": "orders", "maxMessages": 10, "wait": "10s" });
    let (status, answer) = call(&server, "QueueService/Receive?text", receive).await;
    let delivery = &answer["deliveries"][0];
    assert_eq!(
        (status, &delivery["message"]["id"], &delivery["message"]["body"]),
        (200, &id, &json!("one table")),
        "{answer}"
    );
    // A lease token is no text, and stays in base64.
    let token = delivery["leaseToken"].as_str().expect("a token");
    let extend = json!({ "extensions": [{ "leaseToken": token, "progress": "1200" }] });
    assert_eq!(call(&server, "QueueService/Extend?text", extend).await.0, 200);
    for (path, progress) in [("QueueService/Get?text", "1200"), ("QueueService/Get", "MTIwMA==")] {
        let (_, found) = call(&server, path, json!({ "messageId": id })).await;
        assert_eq!(found["message"]["progress"], progress, "{found}");
    }
    let ack = |token: &str| json!({ "settlements": [{ "leaseToken": token, "ack": {} }] });
    let (status, answer) = call(&server, "QueueService/Settle", ack(token)).await;
    assert_eq!((status, answer["results"][0]["acked"].is_object()), (200, true), "{answer}");
    let (_, again) = call(&server, "QueueService/Settle?text", ack(token)).await;
    assert_eq!(again["results"][0]["error"]["reason"], "LEASE_LOST", "{again}");
    server.stop().await;
}

#[tokio::test]
async fn errors_are_those_of_the_connect_protocol() {
    let server = Server::start().await;
    let (status, error) = call(&server, "AdminService/GetQueue", json!({ "queue": "nowhere" })).await;
    assert_eq!((status, error["code"].as_str()), (404, Some("not_found")), "{error}");
    let (status, stream) = call(&server, "ClusterService/Backup", json!({})).await;
    assert_eq!((status, stream["code"].as_str()), (501, Some("unimplemented")), "{stream}");
    assert!(stream["message"].as_str().is_some_and(|text| text.contains("needs gRPC")), "{stream}");
    let info =
        error["details"].as_array().and_then(|details| details.iter().find(|d| d["type"] == "google.rpc.ErrorInfo"));
    assert_eq!(info.expect("a reason")["debug"]["reason"], "QUEUE_NOT_FOUND");

    let wrong = [
        ("QueueService/Enqueue", JSON, "{", 400, "as JSON"),
        ("QueueService/Enqueue", JSON, r#"{"que":"orders"}"#, 400, "que"),
        ("QueueService/Enqueue", JSON, r#"{"queue":7}"#, 400, "as JSON"),
        ("QueueService/Enqueue", JSON, "", 400, "queue"),
        ("QueueService/Receive", JSON, r#"{"queue":"orders","wait":"1m"}"#, 400, "at wait: "),
        ("QueueService/Enqueue", JSON, r#"{"queue":"orders","messages":[{"body":"one table"}]}"#, 400, "?text"),
        ("QueueService/Enqueue?text", JSON, r#"{"messages":[{"body":{"a":1}}]}"#, 400, "in quotes"),
        ("QueueService/Settle", JSON, r#"{"settlements":[{"nack":{}}]}"#, 400, "leaseToken, ack"),
        ("SagaService/ListSagas", JSON, r#"{"phase":"running"}"#, 400, "_RUNNING"),
        ("QueueService/CreateQueue", JSON, "{}", 404, "AdminService/CreateQueue"),
        ("QueueService/Ack", JSON, "{}", 404, "Settle"),
        ("QueueService/Enqueue", "content-type: text/plain\r\n", "{}", 415, "application/json"),
        ("QueueService/Receive", "content-type: application/json\r\nconnect-timeout-ms: soon\r\n", "{}", 400, "soon"),
    ];
    for (path, head, body, expected, says) in wrong {
        let (status, error) = post(&server, path, head, body).await;
        let text = error["message"].as_str().expect("a text");
        assert!(status == expected && text.contains(says), "{body}: {status} {error}");
    }
    // The client's deadline holds, and nothing is lost to it.
    let head = format!("{JSON}connect-timeout-ms: 300\r\n");
    let (status, answer) = post(&server, "QueueService/Receive", &head, r#"{"queue":"orders","wait":"30s"}"#).await;
    assert_eq!((status, answer["deliveries"].is_null()), (200, true), "{answer}");
    server.stop().await;
}

#[tokio::test]
async fn a_client_may_send_protobuf_instead() {
    const PROTO: &str = "content-type: application/proto\r\n";
    let server = Server::start().await;
    call(&server, "AdminService/CreateQueue", json!({ "queue": "orders" })).await;
    // Field 2 of the request is the queue's name, of 6 bytes.
    let peek = "\u{12}\u{6}orders";
    let head = format!("content-length: {}\r\n{PROTO}", peek.len());
    let answer = http::ask_with(&server.http(), "POST", "/ticketrail.v1.QueueService/Peek", &head, peek).await;
    // Field 3 of the answer is its origin; there are no messages.
    assert!(answer.status == 200 && answer.body.starts_with('\u{1a}'), "{answer:?}");
    // Errors are in JSON all the same.
    let (status, error) = post(&server, "QueueService/Peek", PROTO, "").await;
    assert_eq!((status, error["code"].as_str()), (400, Some("invalid_argument")), "{error}");
    server.stop().await;
}

#[tokio::test]
async fn all_calls_are_described() {
    let server = Server::start().await;
    let answer = http::get(&server.http(), "/openapi.json").await;
    let document: Value = serde_json::from_str(&answer.body).expect("JSON");
    let call = &document["paths"]["/ticketrail.v1.QueueService/Enqueue"]["post"];
    let reference = call["requestBody"]["content"]["application/json"]["schema"]["$ref"].as_str().expect("a schema");
    let schema = document.pointer(reference.trim_start_matches('#')).expect("the schema");
    assert_eq!(schema["properties"]["queue"]["type"], "string");
    assert!(schema["properties"]["queue"]["description"].as_str().is_some_and(|text| !text.is_empty()), "{schema}");
    // Each reference leads somewhere.
    let text = answer.body.as_str();
    for (at, _) in text.match_indices("\"#/components/schemas/") {
        let name = text[at + 22..].split('"').next().expect("a name");
        assert!(document["components"]["schemas"][name].is_object(), "{name}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_page_that_came_under_another_name_calls_nothing() {
    let server = Server::start().await;
    let call = async |head: &str| {
        let head = format!("content-length: 2\r\n{JSON}{head}");
        http::ask_with(&server.http(), "POST", "/ticketrail.v1.AdminService/ListQueues", &head, "{}").await.status
    };
    assert_eq!(call("").await, 200, "a program says nothing about pages");
    let own = format!("origin: http://{}\r\n", server.http());
    assert_eq!(call(&own).await, 200);
    assert_eq!(call("origin: http://evil.example\r\n").await, 403);
    assert_eq!(call("sec-fetch-site: cross-site\r\n").await, 403);
}

#[tokio::test]
async fn requests_that_do_not_arrive_take_no_place() {
    let server = Server::start_with(|config| ticketrail_server::Config { max_connections: 10, ..config }).await;
    let mut halves = Vec::new();
    // More than the port has room for. Each new connection takes the place of one that has not sent its request.
    for _ in 0..1_100 {
        let mut half = tokio::net::TcpStream::connect(server.http()).await.expect("a connection");
        let head = "POST /ticketrail.v1.QueueService/Enqueue HTTP/1.1\r\nhost: x\r\n";
        let half_sent = format!("{head}{JSON}content-length: 9\r\n\r\n{{");
        tokio::io::AsyncWriteExt::write_all(&mut half, half_sent.as_bytes()).await.expect("sent");
        halves.push(half);
    }
    let (status, answer) = call(&server, "AdminService/ListQueues", json!({})).await;
    assert_eq!(status, 200, "{answer}");
}
