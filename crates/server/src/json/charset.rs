//! JSON as editors and shells save it: with a byte order mark, or in UTF-16.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};
use ticketrail_input::text::utf16;
use tonic::Code;

use super::error::Failure;

/// The charset that a `content-type` names, if it is known.
pub(super) fn named_in(content_type: &str) -> Option<&'static Encoding> {
    let mut parameters = content_type.split(';').filter_map(|parameter| parameter.split_once('='));
    let (_, label) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("charset"))?;
    Encoding::for_label(label.trim().trim_matches('"').as_bytes())
}

/// The text of a request. What its bytes show counts before the `named` charset, which many libraries add unasked.
pub(super) fn decode<'a>(body: &'a [u8], named: Option<&'static Encoding>) -> Result<Cow<'a, str>, Failure> {
    let wrong = |but: &str| Failure::new(Code::InvalidArgument, format!("expected JSON in UTF-8 or UTF-16, but {but}"));
    // A request begins with two ASCII characters, so its first four bytes tell the encoding (RFC 4627, section 3).
    let wide = match (body, utf16(body.get(..4).unwrap_or(body))) {
        ([0, 0, ..] | [_, 0, 0, 0, ..], _) | (_, Err(_)) => return Err(wrong("it is in UTF-32, or no text")),
        ([0x1F, 0x8B, ..], _) => return Err(wrong("it is compressed; add the header content-encoding: gzip")),
        (_, Ok(wide)) => wide,
    };
    let (encoding, text) = match (Encoding::for_bom(body), wide) {
        (Some((encoding, mark)), _) => (encoding, &body[mark..]),
        (None, Some(encoding)) => (encoding, body),
        (None, None) => match str::from_utf8(body) {
            Ok(text) => return Ok(text.into()),
            Err(_) => (named.filter(|named| named.is_ascii_compatible()).unwrap_or(UTF_8), body),
        },
    };
    encoding.decode_without_bom_handling_and_without_replacement(text).ok_or_else(|| {
        if encoding != UTF_8 {
            return wrong(&format!("it is damaged or truncated as {}", encoding.name()));
        }
        let line = 1 + text[..Encoding::utf8_valid_up_to(text)].iter().filter(|byte| **byte == b'\n').count();
        wrong(&format!("line {line} is in another encoding; save it as UTF-8, or name its charset in content-type"))
    })
}
