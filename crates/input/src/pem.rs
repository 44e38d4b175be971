//! Certificates and keys in PEM. The errors of libraries quote the line that they cannot read, and a key whose line ends were lost is
//! one line. So a file is looked at here first, and what is said of it quotes nothing.

use crate::{Mistake, text};

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";

/// What a file should hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Content {
    /// One certificate or more.
    Certificates,
    /// A private key without a password.
    PrivateKey,
}

impl Content {
    fn has(self, label: &str) -> bool {
        match self {
            Self::Certificates => label == "CERTIFICATE",
            Self::PrivateKey => matches!(label, "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY"),
        }
    }

    fn wrong(self, line: u64, but: &str) -> Mistake {
        let expected = match self {
            Self::Certificates => "a certificate",
            Self::PrivateKey => "a private key",
        };
        Mistake::new(line, format!("expected {expected} in PEM, but {but}"))
    }

    /// What to say in place of a library's error about a file that [`clean`] has let pass.
    pub fn damaged(self) -> Mistake {
        self.wrong(0, "its content is damaged; copy the file again")
    }
}

/// The parts of a file that are `content`, as plain PEM, whatever its encoding, line ends and indentation.
pub fn clean(bytes: &[u8], content: Content) -> Result<String, Mistake> {
    // Comments between the parts may have any encoding.
    let text = String::from_utf8_lossy(&text::narrow(bytes)?).replace('\u{feff}', "").replace("\r\n", "\n");
    let mut found = String::new();
    let mut others = Vec::new();
    // The label of the part that has begun, and its first line.
    let mut open: Option<(&str, u64)> = None;
    for (number, line) in (1..).zip(text.split(['\n', '\r'])) {
        for line in apart(line.trim()) {
            match open {
                None if line.starts_with(BEGIN) => {
                    let label = label(line, BEGIN).ok_or_else(|| content.wrong(number, lost_line_ends(line)))?;
                    if content.has(label) {
                        open = Some((label, number));
                    } else {
                        others.push(label);
                    }
                }
                None => {}
                Some((begun, _)) if line.starts_with(&format!("{END}{begun}-----")) => {
                    found.push_str(&format!("{END}{begun}-----\n"));
                    open = None;
                }
                Some(_) if line.starts_with("Proc-Type:") => return Err(content.wrong(number, ENCRYPTED)),
                Some(_) if !line.bytes().all(is_base64) => return Err(content.wrong(number, "this line is not base64")),
                Some(_) => {}
            }
            if open.is_some() && !line.is_empty() {
                found.extend(line.chars().filter(|c| line.starts_with(BEGIN) || !c.is_whitespace()).chain(['\n']));
            }
        }
    }
    match open {
        Some((_, line)) => Err(content.wrong(line, "what begins here has no END line; the file is truncated")),
        None if found.is_empty() => Err(content.wrong(0, instead(bytes, &text, &others))),
        None => Ok(found),
    }
}

const ENCRYPTED: &str = "it has a password; remove that with `openssl pkey -in FILE -out PLAIN`";

fn is_base64(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"+/= \t".contains(&byte)
}

/// The two lines that are one where a file without a last line end was joined to another.
fn apart(line: &str) -> impl Iterator<Item = &str> {
    let (end, begin) = line.split_at(line.find(BEGIN).filter(|_| line.starts_with(END)).unwrap_or(0));
    [end, begin].into_iter().filter(|part| !part.is_empty())
}

fn label<'a>(line: &'a str, marker: &str) -> Option<&'a str> {
    line.strip_prefix(marker)?.strip_suffix("-----").filter(|label| !label.contains("--"))
}

fn lost_line_ends(line: &str) -> &'static str {
    if line.contains("\\n") {
        "it has \\n instead of newlines; write it with `printf '%b'`, or copy the file itself"
    } else {
        "the BEGIN line does not end after its five dashes: the newlines were lost, as with `echo $KEY` without quotes"
    }
}

/// What a file is that has no part of the wanted kind.
fn instead(bytes: &[u8], text: &str, labels: &[&str]) -> &'static str {
    let has = |part: &str| labels.iter().any(|label| label.contains(part));
    if has("ENCRYPTED") {
        ENCRYPTED
    } else if has("OPENSSH") {
        "it is a key for SSH"
    } else if has("PRIVATE KEY") {
        "it holds a private key; are the two files swapped?"
    } else if has("REQUEST") {
        "it holds a request for a certificate"
    } else if labels.contains(&"CERTIFICATE") {
        "it holds only certificates; are the two files swapped?"
    } else if let Some(at) = text.find(BEGIN).filter(|_| labels.is_empty()) {
        if text[at..].contains("\\n") {
            lost_line_ends(&text[at..])
        } else {
            "there is other text before its BEGIN, on the same line"
        }
    } else if text.trim().is_empty() {
        "the file is empty"
    } else if text.trim_start().starts_with("LS0tLS1") {
        "it is encoded once more in base64, as in a Kubernetes Secret; decode it with `base64 -d`"
    } else if bytes.starts_with(b"\x30") && str::from_utf8(bytes).is_err() {
        "it is binary, DER or PKCS #12; convert it with openssl"
    } else {
        "there is none"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::tests::saved;

    const SECRET: &str = "c2VjcmV0";

    fn part(label: &str) -> String {
        format!("{BEGIN}{label}-----\n{SECRET}\n{SECRET}\n{END}{label}-----\n")
    }

    #[test]
    fn a_file_is_the_same_however_it_was_saved() {
        let (certificate, key) = (part("CERTIFICATE"), part("EC PRIVATE KEY"));
        let indented: String = certificate.lines().map(|line| format!("  {line} \n")).collect();
        let joined =
            format!("# for the kitchen\n{}{}\u{feff}{key}{indented}", part("EC PARAMETERS"), certificate.trim_end());
        for file in saved(&joined) {
            assert_eq!(clean(&file, Content::Certificates), Ok(certificate.repeat(2)));
            assert_eq!(clean(&file, Content::PrivateKey), Ok(key.clone()));
        }
        assert_eq!(clean(&[b"# K\xfcche\n", key.as_bytes()].concat(), Content::PrivateKey), Ok(key));
    }

    #[test]
    fn damage_is_named_and_nothing_is_quoted() {
        let key = part("PRIVATE KEY");
        for (file, says) in [
            (key.replace('\n', " "), "newlines were lost"),
            (key.replace('\n', ""), "newlines were lost"),
            (key.replace('\n', "\\n"), "\\n instead of newlines"),
            (format!("{key:?}"), "\\n instead of newlines"),
            (format!("key: {key}"), "other text before its BEGIN"),
            (key.replacen(&format!("{SECRET}\n"), &format!("{SECRET}!\n"), 1), "line 2: "),
            (key[..40].to_owned(), "truncated"),
            (part("ENCRYPTED PRIVATE KEY"), "password"),
            (key.replacen(SECRET, "Proc-Type: 4,ENCRYPTED", 1), "password"),
            (part("CERTIFICATE"), "swapped"),
            ("LS0tLS1CRUdJTg==".to_owned(), "base64 -d"),
            ("\n".to_owned(), "empty"),
        ] {
            let error = clean(file.as_bytes(), Content::PrivateKey).expect_err(says).to_string();
            assert!(error.contains(says) && !error.contains(SECRET), "{error}");
        }
        assert!(clean(b"\x30\x82\x01\xff", Content::Certificates).is_err_and(|wrong| wrong.what.contains("DER")));
    }
}
