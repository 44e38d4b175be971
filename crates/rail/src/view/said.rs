//! Reads printed messages: the output of `rail msg peek` and `rail msg receive` can be sent again.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde::de::IgnoredAny;
use ticketrail_client::{MessageRetry, NewMessage};

use crate::parse;

/// A message with all fields that a producer can set. Fields that the server adds are ignored.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SaidMessage {
    body: Option<String>,
    body_base64: Option<String>,
    content_type: String,
    #[serde(rename = "type")]
    message_type: String,
    tags: BTreeMap<String, String>,
    headers: BTreeMap<String, String>,
    correlation_id: String,
    reply_to: String,
    group: String,
    priority: Option<u8>,
    dedup_id: String,
    /// When it becomes ready. A past time means now.
    available_at: Option<String>,
    /// It becomes ready this long after it is sent.
    delay_ms: Option<u64>,
    ttl_ms: Option<u64>,
    expires_at: Option<String>,
    retry: Option<SaidRetry>,
    dead_letter_queue: String,
    /// The deprecated name of `available_at`. It counts only in a line from before the new name.
    due_at: Option<String>,
    /// Marks a line from after the new name. There `due_at` is a copy, which a script that changes or removes
    /// `available_at` leaves behind.
    holds: Option<IgnoredAny>,

    #[serde(rename = "id")]
    _id: IgnoredAny,
    #[serde(rename = "namespace")]
    _namespace: IgnoredAny,
    #[serde(rename = "queue")]
    _queue: IgnoredAny,
    #[serde(rename = "enqueued_at")]
    _enqueued_at: IgnoredAny,
    #[serde(rename = "dead_letter")]
    _dead_letter: IgnoredAny,
    #[serde(rename = "event")]
    _event: IgnoredAny,
    #[serde(rename = "state")]
    _state: IgnoredAny,
    #[serde(rename = "sequence")]
    _sequence: IgnoredAny,
    #[serde(rename = "size_bytes")]
    _size_bytes: IgnoredAny,
    #[serde(rename = "receive_count")]
    _receive_count: IgnoredAny,
    #[serde(rename = "failures")]
    _failures: IgnoredAny,
    #[serde(rename = "redrives")]
    _redrives: IgnoredAny,
    #[serde(rename = "group_position")]
    _group_position: IgnoredAny,
    #[serde(rename = "line")]
    _line: IgnoredAny,
    #[serde(rename = "lease_left_ms")]
    _lease_left_ms: IgnoredAny,
    #[serde(rename = "lease")]
    _lease: IgnoredAny,
    #[serde(rename = "lease_remaining_ms")]
    _lease_remaining_ms: IgnoredAny,
    #[serde(rename = "lease_token")]
    _lease_token: IgnoredAny,
    #[serde(rename = "saga")]
    _saga: IgnoredAny,
    #[serde(rename = "history")]
    _history: IgnoredAny,
}

/// The message's own retry policy.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct SaidRetry {
    max_attempts: Option<u32>,
    backoff_base_ms: Option<u64>,
    backoff_cap_ms: Option<u64>,
}

impl SaidMessage {
    /// Parses one line. Errors are texts for people.
    pub(crate) fn parse(line: &[u8]) -> Result<NewMessage, String> {
        let said: Self =
            serde_json::from_slice(line).map_err(|error| format!("expected a message in JSON, but {error}"))?;
        said.message()
    }

    fn message(self) -> Result<NewMessage, String> {
        let body = match (self.body, self.body_base64) {
            (Some(text), None) => text.into_bytes(),
            (None, Some(base64)) => {
                STANDARD.decode(base64).map_err(|error| format!("expected body_base64 in base64, but {error}"))?
            }
            (Some(_), Some(_)) => return Err("expected body or body_base64, but got both".to_owned()),
            (None, None) => return Err("expected a body, but there is neither body nor body_base64".to_owned()),
        };
        let mut message = NewMessage::new(body)
            .content_type(self.content_type)
            .message_type(self.message_type)
            .correlation_id(self.correlation_id)
            .reply_to(self.reply_to)
            .group(self.group)
            .dedup(self.dedup_id)
            .dead_letter_queue(self.dead_letter_queue);
        for (key, value) in self.tags {
            message = message.tag(key, value);
        }
        for (name, value) in self.headers {
            message = message.header(name, value);
        }
        if let Some(priority) = self.priority {
            message = message.priority(priority);
        }
        let due_at = self.due_at.filter(|_| self.holds.is_none() && self.delay_ms.is_none());
        match (self.delay_ms, self.available_at.or(due_at)) {
            (Some(delay), None) => message = message.delay(Duration::from_millis(delay)),
            (None, Some(at)) => message = message.available_at(parse::time(&at)?),
            (Some(_), Some(_)) => return Err("expected delay_ms or available_at, but got both".to_owned()),
            (None, None) => {}
        }
        if let Some(ttl) = self.ttl_ms {
            message = message.ttl(Duration::from_millis(ttl));
        }
        if let Some(at) = self.expires_at {
            message = message.expires_at(parse::time(&at)?);
        }
        if let Some(SaidRetry { max_attempts, backoff_base_ms, backoff_cap_ms }) = self.retry {
            let [backoff_base, backoff_cap] = [backoff_base_ms, backoff_cap_ms].map(|ms| ms.map(Duration::from_millis));
            message = message.retry(MessageRetry { max_attempts, backoff_base, backoff_cap });
        }
        Ok(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(SaidMessage::parse(line), Ok(expected));
        assert_eq!(SaidMessage::parse(br#"{"body":"x"}"#), Ok(NewMessage::new("x")));
    }

    #[test]
    fn the_old_name_of_the_time_counts_only_in_an_old_line() {
        let parse = |fields: &str| {
            let line = format!(r#"{{"body":"x","due_at":"2030-01-01T00:00:00Z","line":1,"lease_left_ms":5{fields}}}"#);
            SaidMessage::parse(line.as_bytes()).expect("a message")
        };
        let at = |text| NewMessage::new("x").available_at(parse::time(text).expect("a time"));
        assert_eq!(parse(""), at("2030-01-01T00:00:00Z"));
        assert_eq!(parse(r#","holds":0"#), NewMessage::new("x"));
        assert_eq!(parse(r#","holds":0,"available_at":"2031-01-01T00:00:00Z""#), at("2031-01-01T00:00:00Z"));
        assert_eq!(parse(r#","delay_ms":7"#), NewMessage::new("x").delay(Duration::from_millis(7)));
    }

    #[test]
    fn a_wrong_line_says_what_is_expected() {
        for (line, says) in [
            ("x", "expected a message in JSON"),
            ("{}", "expected a body"),
            (r#"{"body":"x","bodi":"y"}"#, "unknown field `bodi`"),
            (r#"{"body":"x","body_base64":"eA=="}"#, "got both"),
            (r#"{"body_base64":"!"}"#, "base64"),
            (r#"{"body":"x","available_at":"noon"}"#, "expected a time"),
        ] {
            let error = SaidMessage::parse(line.as_bytes()).expect_err(line);
            assert!(error.contains(says), "{line}: {error}");
        }
    }
}
