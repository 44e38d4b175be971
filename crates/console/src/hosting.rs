//! Under which names, and which path, browsers reach the console.

use std::str::FromStr;

use axum::http::{HeaderMap, Uri, header};

/// Where a console is.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Hosting {
    /// The host names of the node, besides IP addresses and `localhost`.
    pub names: Vec<String>,
    /// Its address behind a proxy.
    pub url: Option<ConsoleUrl>,
    /// Whether the node itself speaks HTTPS.
    pub has_tls: bool,
}

impl Hosting {
    /// What each path begins with; empty: nothing.
    pub(crate) fn prefix(&self) -> &str {
        self.url.as_ref().map_or("", |url| &url.prefix)
    }

    /// The scheme and the host that the browser of a request shows. A provider sends browsers only to registered addresses, so forged
    /// headers gain nothing.
    pub(crate) fn origin(&self, headers: &HeaderMap) -> String {
        if let Some(url) = &self.url {
            return url.origin.clone();
        }
        let is_https = self.has_tls || headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
        let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        format!("{}://{host}", if is_https { "https" } else { "http" })
    }
}

/// A URL such as `https://ops.example.com/ticketrail`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsoleUrl {
    pub(crate) origin: String,
    pub(crate) host: String,
    prefix: String,
}

impl ConsoleUrl {
    /// Its path, without a final slash.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }
}

impl FromStr for ConsoleUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_segment = |segment: &str| {
            segment.bytes().any(|byte| byte != b'.')
                && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._~-".contains(&byte))
        };
        let read = || {
            let uri: Uri = text.parse().ok().filter(|_| !text.contains(['?', '#', '@']))?;
            let scheme = uri.scheme_str()?.to_ascii_lowercase();
            let usual_port = [("http", 80), ("https", 443)].into_iter().find(|(known, _)| *known == scheme)?.1;
            let host = uri.host().filter(|host| !host.is_empty())?.to_ascii_lowercase();
            // Browsers leave the usual port out of an origin.
            let port = uri.port_u16().filter(|port| *port != usual_port).map(|port| format!(":{port}"));
            let prefix = uri.path().trim_end_matches('/').to_owned();
            let origin = format!("{scheme}://{host}{}", port.unwrap_or_default());
            prefix.split('/').skip(1).all(is_segment).then_some(Self { origin, host, prefix })
        };
        read().ok_or_else(|| {
            format!("a URL such as https://ops.example.com/ticketrail, with a plain path, but it is {text:?}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_an_origin_and_a_plain_path() {
        for (text, origin, prefix) in [
            ("https://Ops.example.com:443/", "https://ops.example.com", ""),
            ("http://127.0.0.1:8000/tools/queues/", "http://127.0.0.1:8000", "/tools/queues"),
        ] {
            let url: ConsoleUrl = text.parse().expect(text);
            assert_eq!((url.origin.as_str(), url.prefix()), (origin, prefix));
        }
        for wrong in
            ["ops.example.com", "/queues", "ftp://a", "https://a/b?c", "https://a//b", "https://a/..", "https://a/{b}"]
        {
            assert!(wrong.parse::<ConsoleUrl>().is_err(), "{wrong}");
        }
    }
}
