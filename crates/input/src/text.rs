//! Encodings and line ends. Editors and shells on Windows save text with a byte order mark, as UTF-16, and with CRLF.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

use crate::Mistake;

/// The byte order mark in UTF-8.
pub(crate) const MARK: &[u8] = b"\xef\xbb\xbf";
/// How many bytes tell UTF-16 that has no mark.
const SAMPLE: usize = 512;

/// Which kind of UTF-16 the first bytes of an input are. `None`: it is something else, such as UTF-8.
///
/// # Errors
/// If they begin with the byte order mark of UTF-32.
pub fn utf16(start: &[u8]) -> Result<Option<&'static Encoding>, Mistake> {
    if let [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] = start {
        return Err(Mistake::new(0, "expected text in UTF-8 or UTF-16, but it is UTF-32; save it as UTF-8"));
    }
    if let Some((encoding, _)) = Encoding::for_bom(start) {
        return Ok((encoding != UTF_8).then_some(encoding));
    }
    if start.windows(3).take(SAMPLE).any(|bytes| bytes == b"\n\xff\xfe") {
        return Ok(None);
    }
    // Without a mark: most characters are Latin, so one byte of each pair is zero, and always the same one.
    let pairs = || start.as_chunks::<2>().0.iter().take(SAMPLE / 2);
    let zeros = |at: usize| pairs().filter(|pair| pair[at] == 0).count();
    let has_zeros =
        |high: usize| zeros(high) >= 2 && 2 * zeros(high) > pairs().count() && 10 * zeros(1 - high) < pairs().count();
    Ok([(1, UTF_16LE), (0, UTF_16BE)].into_iter().find(|(high, _)| has_zeros(*high)).map(|(_, encoding)| encoding))
}

pub(crate) fn damaged_utf16(line: u64) -> Mistake {
    Mistake::new(line, "expected text, but its UTF-16 is damaged or truncated; save it as UTF-8")
}

/// The bytes as UTF-8 if they are UTF-16, and otherwise as they are; without a byte order mark.
pub(crate) fn narrow(bytes: &[u8]) -> Result<Cow<'_, [u8]>, Mistake> {
    let Some(encoding) = utf16(bytes)? else { return Ok(bytes.strip_prefix(MARK).unwrap_or(bytes).into()) };
    let (text, is_damaged) = encoding.decode_with_bom_removal(bytes);
    if is_damaged {
        return Err(damaged_utf16(line_after(text.split('\u{fffd}').next().unwrap_or_default().as_bytes())));
    }
    Ok(text.into_owned().into_bytes().into())
}

/// Whether the bytes are text in UTF-16.
pub fn is_utf16(bytes: &[u8]) -> bool {
    matches!(utf16(bytes), Ok(Some(_))) && narrow(bytes).is_ok_and(|text| text.is_ascii())
}

/// The text of a file in UTF-8 or UTF-16, without a byte order mark. Each line ends with `\n`.
pub fn decode(bytes: &[u8]) -> Result<String, Mistake> {
    let bytes = narrow(bytes)?;
    let text = str::from_utf8(&bytes).map_err(|error| {
        let line = line_after(&bytes[..error.valid_up_to()]);
        Mistake::new(line, "expected text in UTF-8, but this line has another encoding; save the file as UTF-8")
    })?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// The number of the line that `before` ends in.
fn line_after(before: &[u8]) -> u64 {
    before.split(|byte| *byte == b'\n').count() as u64
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A text with `\n`, in each way in which it may have been saved.
    pub(crate) fn saved(text: &str) -> Vec<Vec<u8>> {
        let mut files = Vec::new();
        for end in ["\n", "\r\n", "\r"] {
            for mark in ["", "\u{feff}"] {
                let text = format!("{mark}{}", text.replace('\n', end));
                files.push(text.encode_utf16().flat_map(u16::to_le_bytes).collect());
                files.push(text.encode_utf16().flat_map(u16::to_be_bytes).collect());
                files.push(text.into_bytes());
            }
        }
        files
    }

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        let text = "owner: Küche\n\nnote: 一 🍕 for table 7\n";
        for file in saved(text) {
            assert_eq!(decode(&file).as_deref(), Ok(text), "{file:?}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn another_encoding_is_named_with_its_line() {
        for (file, line, says) in [
            (&b"a: 1\nowner: K\xfcche\n"[..], 2, "another encoding"),
            (b"\xff\xfea\0\n\0b", 2, "truncated"),
            (b"\xff\xfe\0\0a\0\0\0", 0, "UTF-32"),
        ] {
            let mistake = decode(file).expect_err(says);
            assert!(mistake.line == line && mistake.what.contains(says), "{mistake}");
        }
    }
}
