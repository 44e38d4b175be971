//! The values of a message as headers of an HTTP request. Nothing is left out: what a header cannot hold is percent-encoded.

use std::collections::BTreeMap;

use hyper::header::CONTENT_TYPE;
use hyper::http::request::Builder;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_encode};

use super::metadata::{Item, Kind};

/// What is encoded in a value, beside all that is not ASCII.
const IN_VALUE: &AsciiSet = &CONTROLS.add(b'%');
/// What is encoded in a query string.
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// Adds the headers for a message to a request.
pub(super) fn add(request: Builder, items: &[Item]) -> Builder {
    headers(items).into_iter().fold(request, |request, (name, value)| request.header(name, value))
}

fn headers(items: &[Item]) -> Vec<(String, String)> {
    let find = |kind, name| items.iter().find(|item| item.kind == kind && item.name.eq_ignore_ascii_case(name));
    // The headers that other software knows get their value as it is, or not at all. It is in the others too.
    let plain = |item: &Item| String::from_utf8(item.value.clone()).ok().filter(|text| is_printable(text));
    let content_type = find(Kind::Field, "content-type").and_then(plain);
    let mut headers = vec![(CONTENT_TYPE.to_string(), content_type.unwrap_or("application/octet-stream".to_owned()))];
    let key = find(Kind::Field, "idempotency-key").or_else(|| find(Kind::Field, "message-id"));
    headers.extend(key.map(|key| ("idempotency-key".to_owned(), value(&key.value))));
    for name in ["traceparent", "tracestate"] {
        headers.extend(find(Kind::Header, name).and_then(plain).map(|text| (name.to_owned(), text)));
    }

    let folded = |item: &Item| (item.kind.word(), item.name.to_ascii_lowercase());
    let mut uses: BTreeMap<_, usize> = BTreeMap::new();
    for item in items {
        *uses.entry(folded(item)).or_default() += 1;
    }
    let mut others: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for item in items {
        let name = &item.name;
        // HTTP allows a few more characters in a name, but proxies and frameworks drop or confuse such headers.
        let is_safe = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        match item.kind.word() {
            None if item.value.is_empty() => {}
            None => headers.push((format!("rail-{name}"), value(&item.value))),
            Some(word) if is_safe && uses.get(&folded(item)) == Some(&1) => {
                headers.push((format!("rail-{word}-{name}"), value(&item.value)));
            }
            Some(word) => {
                let (name, value) = (percent_encode(name.as_bytes(), IN_QUERY), percent_encode(&item.value, IN_QUERY));
                others.entry(word).or_default().push(format!("{name}={value}"));
            }
        }
    }
    headers.extend(others.into_iter().map(|(word, pairs)| (format!("rail-{word}s"), pairs.join("&"))));
    headers
}

fn is_printable(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
}

/// Encodes a value. HTTP cuts off spaces at its ends, so those are encoded too.
fn value(bytes: &[u8]) -> String {
    let mut text = percent_encode(bytes, IN_VALUE).to_string();
    if text.ends_with(' ') {
        text.replace_range(text.len() - 1.., "%20");
    }
    if text.starts_with(' ') {
        text.replace_range(..1, "%20");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_can_be_read_back() {
        let all: Vec<u8> = (0..=255).collect();
        for bytes in [&all[..], b" both ends ", b" ", b"", b"100%25", b"a\r\nHost: b"] {
            let sent = value(bytes);
            assert!(hyper::header::HeaderValue::try_from(&sent).is_ok(), "{sent}");
            assert_eq!(percent_encoding::percent_decode_str(sent.trim()).collect::<Vec<_>>(), bytes);
        }
    }

    #[test]
    fn names_that_a_header_cannot_keep_apart_go_into_a_query_string() {
        let header = |name, value| Item::new(Kind::Header, name, value);
        let items = [
            Item::new(Kind::Field, "content-type", "text/\n"),
            Item::new(Kind::Field, "group", ""),
            header("X-Id", "1"),
            header("A", "2"),
            header("a", "3"),
            header("order_id", "4&5"),
            Item::new(Kind::Tag, "größe", "L"),
        ];
        let lines: Vec<_> = headers(&items).into_iter().map(|(name, value)| format!("{name}: {value}")).collect();
        let expected = [
            "content-type: application/octet-stream",
            "rail-content-type: text/%0A",
            "rail-header-X-Id: 1",
            "rail-headers: A=2&a=3&order_id=4%265",
            "rail-tags: gr%C3%B6%C3%9Fe=L",
        ];
        assert_eq!(lines, expected);
    }
}
