//! Parses values on the command line: durations, times, sizes, pairs, lease tokens.

use std::convert::Infallible;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use ticketrail_input::{FILL_OR_OMIT, NONE};
pub use ticketrail_input::{delay, duration, size, time, zoned_time};

/// Parses the reason that an operator gives: the timeline shows it.
pub fn reason(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("expected a reason in a few words, but it is empty".to_owned()),
        text => Ok(text.to_owned()),
    }
}

/// Parses a text that can be turned off. `none` becomes the empty text, which is how the API says so.
pub fn text_or_none(text: &str) -> Result<String, Infallible> {
    Ok(if text == NONE { String::new() } else { text.to_owned() })
}

/// Parses `key=value`.
pub fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, "")) if !key.is_empty() => Err(format!("the value of {key:?} is empty; {FILL_OR_OMIT}")),
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        Some(_) | None => Err(format!("expected key=value, but got {text:?}")),
    }
}

/// Parses a lease token, as `rail msg receive` prints it.
pub fn token(text: &str) -> Result<Bytes, String> {
    let bytes = URL_SAFE_NO_PAD
        .decode(text)
        .map_err(|error| format!("expected a lease token as `rail msg receive` printed it: {error}"))?;
    Ok(bytes.into())
}

/// A lease token as text.
pub(crate) fn token_text(token: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(token)
}

/// Bytes as text, in base64.
pub fn base64_text(bytes: &[u8]) -> String {
    base64::engine::general_purpose::STANDARD.encode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs() {
        assert_eq!(pair("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert!(pair("a=").is_err_and(|error| error.contains("is empty")));
        assert!(pair("=b").is_err() && pair("ab").is_err());
    }

    #[test]
    fn tokens_read_back_as_printed() {
        let bytes: Vec<u8> = (0..37).map(|n| n * 7).collect();
        let text = token_text(&bytes);
        assert!(text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)), "{text}");
        assert_eq!(token(&text).as_deref(), Ok(&bytes[..]));
        assert!(token("not base64!").is_err());
    }
}
