//! One line of `rail msg send --jsonl`. What `rail msg peek` and `rail msg receive` print can be sent again.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ticketrail_client::{MessageRetry, NewMessage};
use ticketrail_input::{FILL_OR_NONE, FILL_OR_OMIT, Json, NONE};

use crate::parse;

/// The fields that a producer can set.
const FIELDS: &[&str] = &[
    "body",
    "body_base64",
    "content_type",
    "type",
    "tags",
    "headers",
    "correlation_id",
    "reply_to",
    "group",
    "priority",
    "dedup_id",
    "available_at",
    "delay",
    "delay_ms",
    "ttl",
    "ttl_ms",
    "expires_at",
    "retry",
    "dead_letter_queue",
];
/// The fields whose empty value turns nothing off.
const MAY_BE_EMPTY: &[&str] = &["body", "body_base64", "content_type", "correlation_id"];
/// The fields that `none` turns off.
const MAY_BE_NONE: &[&str] = &["reply_to", "group", "dedup_id"];
/// The fields of `retry`.
const RETRY_FIELDS: &[&str] = &["max_attempts", "backoff_base", "backoff_base_ms", "backoff_cap", "backoff_cap_ms"];
/// The fields that are printed beside those of the producer. Files that earlier releases have printed also have `due_at`, `line`
/// and `lease_left_ms`.
const PRINTED_FIELDS: &[&str] = &[
    "id",
    "namespace",
    "queue",
    "enqueued_at",
    "dead_letter",
    "event",
    "state",
    "sequence",
    "size_bytes",
    "receive_count",
    "failures",
    "holds",
    "redrives",
    "due_at",
    "group_position",
    "line",
    "lease",
    "lease_left_ms",
    "lease_remaining_ms",
    "lease_token",
    "saga",
    "held_by",
    "history",
    "key",
];

/// Whether a line has only white space, and so is no message.
pub(super) fn is_blank(line: &[u8]) -> bool {
    line.trim_ascii().is_empty()
}

/// Parses one line into a message for `queue`. Errors are texts for people.
pub(super) fn parse(line: &[u8], queue: &str) -> Result<NewMessage, String> {
    let json = Json::parse(line).map_err(|why| format!("expected a message in JSON, but the line {why}"))?;
    if !json.is_object() {
        return Err(format!(r#"expected an object such as {{"body":"…"}}, but the line is {}"#, json.kind()));
    }
    let mut fields = Fields::of(json.members()?, "", &[FIELDS, PRINTED_FIELDS])?;
    // A line that `rail` has printed has every field, also those that are not set, and is copied as it is.
    if fields.get("enqueued_at").is_none() {
        refuse_empty(&fields)?;
        let is_off =
            |name: &str, json: Json<'_>| MAY_BE_NONE.contains(&name) && json.text().is_ok_and(|text| text == NONE);
        fields.members.retain(|(name, json)| !is_off(name, *json));
    }
    let mut message = with_times(content(&fields)?, &fields)?;
    let (group, dedup_id) = (fields.text("group")?, fields.text("dedup_id")?);
    if !group.is_empty() {
        message = message.group(group);
    }
    if !dedup_id.is_empty() {
        message = message.dedup(dedup_id);
    }
    if let Some(priority) = fields.read("priority", |json| json.whole_number(9))? {
        message = message.priority(priority);
    }
    if let Some(retry) = fields.read("retry", Json::members)?.filter(|retry| !retry.is_empty()) {
        let retry = Fields::of(retry, "retry.", &[RETRY_FIELDS])?;
        message = message.retry(MessageRetry {
            max_attempts: retry.read("max_attempts", |json| json.whole_number(u32::MAX))?,
            backoff_base: retry.duration("backoff_base")?,
            backoff_cap: retry.duration("backoff_cap")?,
        });
    }
    // A dead letter names the queue that it lies in, and no queue can be its own dead-letter queue.
    let dead_letter_queue = fields.text("dead_letter_queue")?;
    let is_there = dead_letter_queue == queue && fields.get("dead_letter").is_some();
    Ok(if is_there { message } else { message.dead_letter_queue(dead_letter_queue) })
}

/// Refuses an empty string or a null, which an unset variable in a script may have left.
fn refuse_empty(fields: &Fields<'_>) -> Result<(), String> {
    let is_empty = |json: Json<'_>| json.is_null() || json.as_written() == "\"\"";
    for (name, json) in &fields.members {
        let name = name.as_str();
        if !FIELDS.contains(&name) || MAY_BE_EMPTY.contains(&name) {
            continue;
        }
        if is_empty(*json) {
            let remedy = if MAY_BE_NONE.contains(&name) { FILL_OR_NONE } else { FILL_OR_OMIT };
            return Err(format!("{name}: the value is empty; {remedy}"));
        }
        let members = json.members().unwrap_or_default();
        if let Some((key, _)) = members.iter().find(|(_, json)| is_empty(*json)) {
            return Err(format!("{name} {}: the value is empty; {FILL_OR_OMIT}", quoted(key)));
        }
    }
    Ok(())
}

/// A message with the body and all that describes it.
fn content(fields: &Fields<'_>) -> Result<NewMessage, String> {
    let mut content_type = fields.text("content_type")?;
    let body = match (fields.get("body"), fields.get("body_base64")) {
        (Some(json), None) if json.is_object() || json.is_list() => {
            if content_type.is_empty() {
                "application/json".clone_into(&mut content_type);
            }
            json.as_written().into()
        }
        (Some(_), None) => fields.text("body")?.into_bytes(),
        (None, Some(_)) => STANDARD.decode(fields.text("body_base64")?).map_err(|_| {
            "body_base64: expected base64 with the characters A-Z, a-z, 0-9, + and /, padded with =, but it is not"
                .to_owned()
        })?,
        (Some(_), Some(_)) => return Err("expected body or body_base64, but got both".to_owned()),
        (None, None) => return Err("expected a body, but there is neither body nor body_base64".to_owned()),
    };
    let mut message = NewMessage::new(body)
        .content_type(content_type)
        .message_type(fields.text("type")?)
        .correlation_id(fields.text("correlation_id")?)
        .reply_to(fields.text("reply_to")?);
    for (key, value) in fields.pairs("tags")? {
        message = message.tag(key, value);
    }
    for (name, value) in fields.pairs("headers")? {
        message = message.header(name, value);
    }
    Ok(message)
}

/// Sets when a message becomes ready, and when it expires.
fn with_times(mut message: NewMessage, fields: &Fields<'_>) -> Result<NewMessage, String> {
    let time = |name| fields.read(name, |json| parse::time(&json.text()?));
    let delay = fields.duration("delay")?;
    // `holds` marks a line from after `due_at` was renamed. There `due_at` is a copy, which a script that changes or removes
    // `available_at` leaves behind.
    let has_old_name = fields.get("available_at").is_none() && fields.get("holds").is_none() && delay.is_none();
    match (delay, time(if has_old_name { "due_at" } else { "available_at" })?) {
        (Some(delay), None) => message = message.delay(delay),
        (None, Some(at)) => {
            message = message.available_at(at);
            // Otherwise those behind it in its group would overtake it while it waits.
            let position = fields.get("group_position").or(fields.get("line"));
            let has_turn =
                position.is_some_and(|position| position.as_written() != "0") || fields.get("dead_letter").is_some();
            if has_turn && !fields.text("group")?.is_empty() {
                message = message.reserve_position();
            }
        }
        (Some(_), Some(_)) => return Err("expected delay_ms or available_at, but got both".to_owned()),
        (None, None) => {}
    }
    if let Some(ttl) = fields.duration("ttl")? {
        message = message.ttl(ttl);
    }
    if let Some(at) = time("expires_at")? {
        message = message.expires_at(at);
    }
    Ok(message)
}

/// The fields of an object. One that is `null` counts as absent.
struct Fields<'a> {
    /// What comes before their names in an error.
    path: &'static str,
    members: Vec<(String, Json<'a>)>,
}

impl<'a> Fields<'a> {
    /// Refuses a field that is not `known`, or comes twice.
    fn of(members: Vec<(String, Json<'a>)>, path: &'static str, known: &[&[&str]]) -> Result<Self, String> {
        for (index, (name, _)) in members.iter().enumerate() {
            let full_name = || quoted(&format!("{path}{name}"));
            if !known.iter().any(|names| names.contains(&name.as_str())) {
                let hint = meant(name).map_or(String::new(), |meant| format!("; did you mean {meant}?"));
                return Err(format!("expected a field of a message, but there is none called {}{hint}", full_name()));
            }
            if members.iter().take(index).any(|(earlier, _)| earlier == name) {
                return Err(format!("expected {} once, but it comes twice", full_name()));
            }
        }
        Ok(Self { path, members })
    }

    fn get(&self, name: &str) -> Option<Json<'a>> {
        self.members.iter().find(|(known, json)| known == name && !json.is_null()).map(|(_, json)| *json)
    }

    /// Converts a field. An error begins with its name.
    fn read<T>(&self, name: &str, convert: impl FnOnce(Json<'a>) -> Result<T, String>) -> Result<Option<T>, String> {
        self.get(name).map(convert).transpose().map_err(|error| format!("{}{name}: {error}", self.path))
    }

    /// Empty if it is absent.
    fn text(&self, name: &str) -> Result<String, String> {
        Ok(self.read(name, Json::text)?.unwrap_or_default())
    }

    /// A duration under `name`, such as `"90s"`, or in milliseconds under `name_ms`.
    fn duration(&self, name: &str) -> Result<Option<Duration>, String> {
        let millis = self.read(&format!("{name}_ms"), |json| json.whole_number(u64::MAX))?;
        let read: fn(&str) -> Result<Duration, String> = if name == "delay" { parse::delay } else { parse::duration };
        match (millis, self.read(name, |json| read(&json.text()?))?) {
            (Some(_), Some(_)) => Err(format!("expected {0}{name}_ms or {0}{name}, but got both", self.path)),
            (millis, duration) => Ok(millis.map(Duration::from_millis).or(duration)),
        }
    }

    /// Tags or headers.
    fn pairs(&self, name: &str) -> Result<Vec<(String, String)>, String> {
        let members = self.read(name, Json::members)?.unwrap_or_default();
        let mut keys = BTreeSet::new();
        if let Some((key, _)) = members.iter().find(|(key, _)| !keys.insert(key)) {
            return Err(format!("{name}: expected {} once, but it comes twice", quoted(key)));
        }
        let pair = |(key, json): (String, Json<'_>)| match json.text() {
            Ok(value) => Ok((key, value)),
            Err(error) => Err(format!("{name} {}: {error}", quoted(&key))),
        };
        members.into_iter().filter(|(_, json)| !json.is_null()).map(pair).collect()
    }
}

/// The field whose name is nearest to an unknown one, if any is near.
fn meant(name: &str) -> Option<String> {
    let name: String = name.chars().take(64).collect::<String>().to_lowercase();
    let known = FIELDS.iter().map(|field| ("", field)).chain(RETRY_FIELDS.iter().map(|field| ("retry.", field)));
    let (distance, path, field) =
        known.map(|(path, field)| (ticketrail_input::distance(field, &name), path, field)).min()?;
    (distance <= 3 && distance < name.len()).then(|| format!("{path}{field}"))
}

/// A name for an error: in quotes, on one line, and not long.
fn quoted(name: &str) -> String {
    format!("{:?}", name.chars().take(64).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<NewMessage, String> {
        parse(line.as_bytes(), "orders")
    }

    #[test]
    fn a_line_says_all_that_a_producer_can_say() {
        let line =
            br#"{"body_base64":"/w==","type":"order.placed","content_type":"x","tags":{"a":"b"},"headers":{"h":"i"},
            "correlation_id":"c","reply_to":"r","group":"g","priority":9,"dedup_id":"d","available_at":"2030-01-01T00:00:00Z",
            "ttl_ms":5000,"expires_at":"2031-01-01T00:00:00Z","retry":{"max_attempts":2,"backoff_base_ms":7},
            "dead_letter_queue":"morgue","id":"1.1.m4.1","state":"ready","history":[],"lease":null,"saga":{"step":"pay"}}"#;
        let at = |text| parse::time(text).expect("a time");
        let retry =
            MessageRetry { max_attempts: Some(2), backoff_base: Some(Duration::from_millis(7)), backoff_cap: None };
        let expected = NewMessage::new(vec![0xff])
            .message_type("order.placed")
            .content_type("x")
            .tag("a", "b")
            .header("h", "i")
            .correlation_id("c")
            .reply_to("r")
            .group("g")
            .priority(9)
            .dedup("d")
            .available_at(at("2030-01-01T00:00:00Z"))
            .ttl(Duration::from_secs(5))
            .expires_at(at("2031-01-01T00:00:00Z"))
            .retry(retry)
            .dead_letter_queue("morgue");
        assert_eq!(parse(line, "orders"), Ok(expected));
        assert_eq!(read(r#"{"body":"x"}"#), Ok(NewMessage::new("x")));
    }

    #[test]
    fn the_old_name_of_the_time_counts_only_in_an_old_line() {
        let parse = |fields: &str| {
            let line = format!(r#"{{"body":"x","due_at":"2030-01-01T00:00:00Z","line":1,"lease_left_ms":5{fields}}}"#);
            read(&line).expect("a message")
        };
        let at = |text| NewMessage::new("x").available_at(parse::time(text).expect("a time"));
        assert_eq!(parse(""), at("2030-01-01T00:00:00Z"));
        assert_eq!(parse(r#","holds":0"#), NewMessage::new("x"));
        assert_eq!(parse(r#","holds":0,"available_at":"2031-01-01T00:00:00Z""#), at("2031-01-01T00:00:00Z"));
        assert_eq!(parse(r#","delay_ms":7"#), NewMessage::new("x").delay(Duration::from_millis(7)));
    }

    #[test]
    fn a_delayed_member_of_a_group_keeps_its_position() {
        let at = "2030-01-01T00:00:00Z";
        let line = |position| {
            read(&format!(r#"{{"body":"x","group":"g","available_at":"{at}","group_position":{position}}}"#))
        };
        let delayed = NewMessage::new("x").group("g").available_at(parse::time(at).expect("a time"));
        assert_eq!(line("null"), Ok(delayed.clone()));
        assert_eq!(line("3"), Ok(delayed.reserve_position()));
    }

    #[test]
    fn a_dead_letter_can_be_copied_to_its_own_dead_letter_queue() {
        let line = br#"{"body":"x","dead_letter_queue":"morgue","dead_letter":{"reason":"attempts"}}"#;
        assert_eq!(parse(line, "morgue"), Ok(NewMessage::new("x")));
        assert_eq!(parse(line, "orders"), Ok(NewMessage::new("x").dead_letter_queue("morgue")));
    }

    #[test]
    fn values_are_sent_as_they_are_written() {
        let json = |body: &'static str| NewMessage::new(body).content_type("application/json");
        let x = || NewMessage::new("x");
        for (line, expected) in [
            (
                r#" { "body" : {"z": 1.10, "a": [1e999, "}\"\u00e9"]} } "#,
                json(r#"{"z": 1.10, "a": [1e999, "}\"\u00e9"]}"#),
            ),
            (r#"{"body":[],"content_type":""}"#, json("[]")),
            (r#"{"body":{},"content_type":"x"}"#, NewMessage::new("{}").content_type("x")),
            (r#"{"body":123456789012345678901234567890}"#, NewMessage::new("123456789012345678901234567890")),
            (r#"{"body":"\u00e9\n"}"#, NewMessage::new("é\n")),
            (r#"{"body":"x","body_base64":null,"correlation_id":"","tags":{},"retry":{}}"#, x()),
            (r#"{"body":""}"#, NewMessage::new("")),
            (r#"{"body":"x","group":1.10,"dedup_id":90071992547409931}"#, x().group("1.10").dedup("90071992547409931")),
            (r#"{"body":"x","tags":{"a":7,"b":true}}"#, x().tag("a", "7").tag("b", "true")),
            (r#"{"body":"x","priority":"9","ttl_ms":5000.0}"#, x().priority(9).ttl(Duration::from_secs(5))),
            (r#"{"body":"x","delay":"90s","held_by":{}}"#, x().delay(Duration::from_secs(90))),
        ] {
            assert_eq!(read(line), Ok(expected), "{line}");
        }
    }

    #[test]
    fn only_a_printed_line_may_have_empty_fields() {
        for field in [
            r#""dedup_id":"""#,
            r#""group":null"#,
            r#""available_at":null"#,
            r#""headers":null"#,
            r#""headers":{"seller":""}"#,
            r#""retry":{"max_attempts":null}"#,
        ] {
            let error = read(&format!(r#"{{"body":"x",{field}}}"#)).expect_err(field);
            assert!(error.contains("the value is empty"), "{field}: {error}");
            read(&format!(r#"{{"body":"x","enqueued_at":"2030-01-01T00:00:00Z",{field}}}"#)).expect(field);
        }
    }

    #[test]
    fn none_turns_a_field_off_unless_the_line_was_printed() {
        assert_eq!(read(r#"{"body":"x","group":"none","dedup_id":"none"}"#), Ok(NewMessage::new("x")));
        let printed = r#"{"body":"x","group":"none","enqueued_at":"2030-01-01T00:00:00Z"}"#;
        assert_eq!(read(printed), Ok(NewMessage::new("x").group("none")));
    }

    #[test]
    fn a_wrong_line_says_what_is_expected() {
        for (line, says) in [
            ("x", "expected a message in JSON, but the line is not valid JSON at character 1"),
            (r#"{"body":"é",}"#, "not valid JSON at character 13"),
            (r#"{"body":"x""#, "the line ends before it is complete"),
            (r#"{"body":"x"} {"body":"y"}"#, "not valid JSON at character 14"),
            (r#"["espresso",null,"x","y"]"#, "but the line is a list"),
            ("null", "but the line is null"),
            ("{}", "expected a body"),
            (r#"{"body":null}"#, "expected a body"),
            (r#"{"body":"x","bodi":"y"}"#, r#"there is none called "bodi"; did you mean body?"#),
            (r#"{"body":"x","dedup":"y"}"#, "did you mean dedup_id?"),
            (r#"{"body":"x","max_attempts":1}"#, "did you mean retry.max_attempts?"),
            (r#"{"body":"x","retry":{"max_atempts":1}}"#, r#""retry.max_atempts"; did you mean retry.max_attempts?"#),
            (r#"{"body":"x","a\nb":1}"#, r#""a\nb""#),
            (r#"{"body":"x","body":"y"}"#, r#"expected "body" once"#),
            (r#"{"body":"x","body_base64":"eA=="}"#, "got both"),
            (r#"{"body":"x","ttl":"1s","ttl_ms":5}"#, "expected ttl_ms or ttl, but got both"),
            (r#"{"body_base64":"!"}"#, "body_base64: expected base64"),
            (r#"{"body":"\ud800"}"#, "body: expected Unicode text"),
            (r#"{"body":"x","available_at":"noon"}"#, "available_at: expected a time"),
            (r#"{"body":"x","group":["a"]}"#, "group: expected text, but it is a list"),
            (r#"{"body":"x","tags":["a"]}"#, "tags: expected an object, but it is a list"),
            (r#"{"body":"x","tags":{"a":{}}}"#, r#"tags "a": expected text, but it is an object"#),
            (r#"{"body":"x","priority":300}"#, "priority: expected a whole number from 0 to 9, but it is 300"),
            (r#"{"body":"x","delay_ms":-1.5}"#, "delay_ms: expected a whole number"),
            (r#"{"body":"x","delay":"1month"}"#, "write it in days"),
            (r#"{"body":"x","retry":[1]}"#, "retry: expected an object"),
        ] {
            let error = read(line).expect_err(line);
            assert!(error.contains(says), "{line}: {error}");
        }
        assert!(parse(b"{\"body\":\"\xff\"}", "orders").is_err_and(|error| error.contains("not UTF-8")));
    }
}
