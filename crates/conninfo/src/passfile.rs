//! The password file, `~/.pgpass`: lines of `host:port:database:user:password`.

use crate::{Conninfo, files};

impl Conninfo {
    /// The password for a host, a port, a database and a user: the one that was given, or the first one in the file that fits.
    pub(crate) fn password(&self, wanted: [&str; 4]) -> Option<Vec<u8>> {
        if let Some(password) = self.values.get("password").filter(|password| !password.is_empty()) {
            return Some(password.clone());
        }
        let path = self.path("passfile", ".pgpass").filter(|path| path.is_file())?;
        if files::is_exposed(&path, false) {
            self.warn(format!("the password file {path:?} is not used, since others have access to it; chmod 600 it"));
            return None;
        }
        let bytes = files::read("passfile", &path).unwrap_or_else(|error| {
            self.warn(format!("the password file is not used: {error}"));
            None
        })?;
        find(&bytes, wanted)
    }
}

fn find(file: &[u8], wanted: [&str; 4]) -> Option<Vec<u8>> {
    file.split(|byte| *byte == b'\n').filter(|line| !line.starts_with(b"#")).find_map(|line| {
        let mut rest = line.strip_suffix(b"\r").unwrap_or(line);
        for wanted in wanted {
            // The colons of an IPv6 address need no backslash.
            let plain = rest.strip_prefix(wanted.as_bytes()).filter(|_| !wanted.contains('\\'));
            rest = match rest.strip_prefix(b"*:").or_else(|| plain?.strip_prefix(b":")) {
                Some(rest) => rest,
                None => Some(field(rest)).filter(|(text, _)| text == wanted.as_bytes())?.1?,
            };
        }
        Some(field(rest).0)
    })
}

/// The text up to the first colon without a backslash, and what follows that colon.
fn field(line: &[u8]) -> (Vec<u8>, Option<&[u8]>) {
    let (mut text, mut bytes) = (Vec::new(), line.iter());
    while let Some(&byte) = bytes.next() {
        match byte {
            b':' => return (text, Some(bytes.as_slice())),
            b'\\' => text.push(bytes.next().copied().unwrap_or(byte)),
            _ => text.push(byte),
        }
    }
    (text, None)
}

#[cfg(test)]
mod tests {
    use super::find;

    #[test]
    fn the_first_line_that_fits_has_the_password() {
        let file = b"#db:*:*:*:comment\ndb:1:shop\ndb:1:shop:ann:a\\:b\\\\c:rest\r\n::1:*:*:*:six\n\\:\\:2:*:*:*:two\n*:*:*:ann:any\n";
        let found =
            |host, user| find(file, [host, "1", "shop", user]).map(|bytes| String::from_utf8(bytes).expect("text"));
        assert_eq!(found("db", "ann").as_deref(), Some("a:b\\c"));
        assert_eq!(found("db2", "ann").as_deref(), Some("any"));
        assert_eq!(found("::1", "bob").as_deref(), Some("six"));
        assert_eq!(found("::2", "bob").as_deref(), Some("two"));
        assert_eq!((found("db", "an"), found("#db", "bob")), (None, None));
    }
}
