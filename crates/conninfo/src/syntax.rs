//! The two forms of a connection string: a URL, and `name=value` pairs.
//!
//! In a string that is written wrongly, any part can be a piece of the password. So no error quotes it.

use percent_encoding::percent_decode_str;

use crate::Error;

const FORMS: &str = "a database, as postgres://user@host/name or 'host=/run/postgresql dbname=shop'";

/// What a connection string says, in its order.
#[derive(Default)]
pub(crate) struct Parsed {
    pub(crate) pairs: Vec<(String, Vec<u8>)>,
    /// An `@` stands after the host. If a password has not been encoded, pieces of it are taken for the host and the port.
    pub(crate) is_doubtful: bool,
}

pub(crate) fn parse(text: &str) -> Result<Parsed, Error> {
    let trimmed = text.trim_ascii();
    if let Some(rest) = ["postgres://", "postgresql://"].iter().find_map(|scheme| trimmed.strip_prefix(scheme)) {
        return url(rest);
    }
    if let Some((scheme, _)) = trimmed.split_once("://").filter(|(scheme, _)| !scheme.contains(['=', '@'])) {
        return Err(Error::invalid(FORMS, format!("a URL that begins with {}://", scheme.escape_debug())));
    }
    let pairs = if trimmed.is_empty() || trimmed.contains('=') {
        pairs(text)?
    } else if trimmed.contains(['@', ':']) {
        return Err(Error::invalid(FORMS, "a text without postgres:// in front"));
    } else {
        vec![("dbname".to_owned(), trimmed.into())]
    };
    Ok(Parsed { pairs, is_doubtful: false })
}

fn pairs(text: &str) -> Result<Vec<(String, Vec<u8>)>, Error> {
    let mut pairs = Vec::new();
    let mut rest = text.trim_ascii_start();
    while !rest.is_empty() {
        let number = pairs.len() + 1;
        let end = rest.find(|c: char| c == '=' || c.is_ascii_whitespace()).unwrap_or(rest.len());
        let (name, after) = rest.split_at(end);
        let Some(after) = after.trim_ascii_start().strip_prefix('=').map(str::trim_ascii_start) else {
            let got = format!("no = in parameter number {number}; put a value with spaces in single quotes");
            return Err(Error::invalid(FORMS, got));
        };
        let quoted = after.strip_prefix('\'');
        let (mut chars, mut value) = (quoted.unwrap_or(after).chars(), String::new());
        loop {
            match (chars.next(), quoted) {
                (Some('\\'), _) => value.extend(chars.next()),
                (Some('\''), Some(_)) | (None, None) => break,
                (Some(c), None) if c.is_ascii_whitespace() => break,
                (Some(c), _) => value.push(c),
                (None, Some(_)) => {
                    return Err(Error::invalid(FORMS, format!("no closing quote in parameter number {number}")));
                }
            }
        }
        pairs.push((name.to_owned(), value.into()));
        rest = chars.as_str().trim_ascii_start();
    }
    Ok(pairs)
}

/// `text` is what follows the scheme.
fn url(text: &str) -> Result<Parsed, Error> {
    let (login, rest) = match text.split_once('@') {
        // For libpq a slash ends the login. Where that leaves no host and port, the slash is part of a password.
        Some((login, rest)) if login.split_once('/').is_none_or(|(before, _)| hosts(before).is_err()) => (login, rest),
        Some(_) | None => ("", text),
    };
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, dbname) = place.split_once('/').unwrap_or((place, ""));
    let (host, port) = hosts(authority)?;
    let parts = [("user", user), ("password", password), ("host", &host), ("port", &port), ("dbname", dbname)];
    let decode = |text| percent_decode_str(text).collect::<Vec<u8>>();
    let given = parts.into_iter().filter(|(_, value)| !value.is_empty());
    let mut pairs: Vec<_> = given.map(|(name, value)| (name.to_owned(), decode(value))).collect();
    for (index, pair) in query.split('&').filter(|pair| !pair.is_empty()).enumerate() {
        let Some((name, value)) = pair.split_once('=') else {
            return Err(Error::invalid(FORMS, format!("no = in parameter number {} after the ?", index + 1)));
        };
        pairs.push(match (name, value) {
            // As JDBC writes it.
            ("ssl", "true") => ("sslmode".to_owned(), "require".into()),
            _ => (percent_decode_str(name).decode_utf8_lossy().into_owned(), decode(value)),
        });
    }
    Ok(Parsed { pairs, is_doubtful: rest.contains('@') })
}

/// The hosts and the ports of `a:1,[::1]:2,c`, each as a list with commas.
fn hosts(authority: &str) -> Result<(String, String), Error> {
    let wrong = |got: &str| {
        Error::invalid(FORMS, format!("{got}; in a user or a password, write @ as %40, / as %2F and ? as %3F"))
    };
    if authority.contains('@') {
        return Err(wrong("a URL with a second @"));
    }
    let (mut hosts, mut ports) = (Vec::new(), Vec::new());
    for item in authority.split(',') {
        let (host, port) = match item.strip_prefix('[').map(|rest| rest.split_once(']')) {
            Some(Some((host, ""))) if !host.is_empty() => (host, ""),
            Some(Some((host, port))) if !host.is_empty() && port.starts_with(':') => (host, &port[1..]),
            Some(_) => return Err(wrong("a host with [ that is not an IPv6 address in brackets")),
            None => item.split_once(':').unwrap_or((item, "")),
        };
        if !percent_decode_str(port).all(|byte| byte.is_ascii_digit()) {
            return Err(wrong("a port that is not a number"));
        }
        hosts.push(host);
        ports.push(port);
    }
    Ok((hosts.join(","), ports.join(",")))
}
