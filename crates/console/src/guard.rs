//! What keeps other sites out: a page that a person visits must not act here in that person's name, nor read what is here.
//!
//! - Without a login, only names that are known answer. Otherwise another site could point its own name to this address, and its
//!   scripts would count as ours (DNS rebinding). With a login they gain nothing: a browser keeps passwords and cookies by name.
//! - Changes come from our own pages alone.
//! - Pages load nothing from elsewhere, run no script but ours, and stand in no frame.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::Hosting;

const RULES: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                     form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Where the console is, and whether it asks for a login.
pub(crate) struct Guard {
    pub(crate) hosting: Hosting,
    pub(crate) has_login: bool,
}

/// Refuses what other sites send, and tells browsers what our pages may do.
pub(crate) async fn guard(State(guard): State<Arc<Guard>>, request: Request, next: Next) -> Response {
    let mut response = match check(&guard.hosting, guard.has_login, request.method(), request.headers()) {
        Ok(()) => next.run(request).await,
        Err(why) => (StatusCode::FORBIDDEN, why + "\n").into_response(),
    };
    let headers = response.headers_mut();
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, RULES),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::X_FRAME_OPTIONS, "DENY"),
        // With `no-referrer`, browsers would hide the origin of our own forms.
        (header::REFERRER_POLICY, "same-origin"),
        (header::HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        (header::HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

/// Checks a call of the API on the same port. A browser says with it which page it comes from, and must show a page of this server.
/// Programs say nothing of the kind, and are let through.
///
/// # Errors
/// What is wrong, for the answer.
pub fn check_call(hosting: &Hosting, headers: &HeaderMap) -> Result<(), String> {
    let is_browser = headers.contains_key(header::ORIGIN) || headers.contains_key("sec-fetch-site");
    if is_browser { check(hosting, false, &Method::POST, headers) } else { Ok(()) }
}

fn check(hosting: &Hosting, has_login: bool, method: &Method, headers: &HeaderMap) -> Result<(), String> {
    let text = |name: header::HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
    let host = text(header::HOST).unwrap_or_default();
    if !has_login && !is_known(hosting, host) {
        return Err(format!(
            "expected this server under an IP address, localhost or one of its configured names, but got {host:?}; \
             if this name is right, set console_url"
        ));
    }
    if matches!(*method, Method::GET | Method::HEAD) {
        return Ok(());
    }
    let is_ours = match text(header::HeaderName::from_static("sec-fetch-site")) {
        Some(site) => site == "same-origin",
        // Browsers leave it out where a page came without TLS.
        None => text(header::ORIGIN).is_some_and(|origin| {
            origin.split_once("://").is_some_and(|(_, from)| from == host)
                || hosting.url.as_ref().is_some_and(|url| url.origin == origin)
        }),
    };
    if is_ours {
        Ok(())
    } else {
        Err("expected a change from a page of this console, but it is not; programs use `rail` or the API".to_owned())
    }
}

/// Whether the console answers under `host`, which may have a port.
fn is_known(hosting: &Hosting, host: &str) -> bool {
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    };
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    name.parse::<IpAddr>().is_ok()
        || name == "localhost"
        || name.ends_with(".localhost")
        || hosting
            .names
            .iter()
            .chain(hosting.url.as_ref().map(|url| &url.host))
            .any(|known| known.eq_ignore_ascii_case(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(method: Method, headers: &[(&'static str, &'static str)]) -> bool {
        let headers =
            headers.iter().map(|(name, value)| (name.parse().expect("a name"), HeaderValue::from_static(value)));
        let url = "https://ops.example.com/rail".parse().ok();
        let hosting = Hosting { names: vec!["rail.example.com".to_owned()], url, ..Hosting::default() };
        check(&hosting, false, &method, &headers.collect()).is_ok()
    }

    #[test]
    fn only_known_names_answer() {
        for host in ["127.0.0.1:8080", "[::1]:8080", "localhost", "Rail.Example.com:443", "10.0.0.7", "a.localhost:1"] {
            assert!(checked(Method::GET, &[("host", host)]), "{host}");
        }
        for host in ["evil.example", "rail.example.com.evil.example", "localhost.evil.example", "", "127.0.0.1.nip.io"]
        {
            assert!(!checked(Method::GET, &[("host", host)]), "{host}");
        }
        assert!(!checked(Method::GET, &[]));
        assert!(checked(Method::GET, &[("host", "ops.example.com")]));
    }

    #[test]
    fn with_a_login_every_name_answers() {
        let headers = HeaderMap::from_iter([(header::HOST, HeaderValue::from_static("queues.shop.example"))]);
        assert_eq!(check(&Hosting::default(), true, &Method::GET, &headers), Ok(()));
        assert!(check(&Hosting::default(), true, &Method::POST, &headers).is_err());
    }

    #[test]
    fn changes_come_from_our_own_pages_alone() {
        let host = ("host", "localhost:8080");
        assert!(checked(Method::POST, &[host, ("sec-fetch-site", "same-origin")]));
        assert!(checked(Method::POST, &[host, ("origin", "http://localhost:8080")]));
        assert!(checked(Method::POST, &[host, ("origin", "https://ops.example.com")]), "a proxy may change the host");
        for other in [
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-site", "same-site"),
            ("sec-fetch-site", "none"),
            ("origin", "http://localhost:9090"),
            ("origin", "http://evil.example"),
            ("origin", "null"),
            ("accept", "*/*"),
        ] {
            assert!(!checked(Method::POST, &[host, other]), "{other:?}");
        }
        let both = [host, ("sec-fetch-site", "cross-site"), ("origin", "http://localhost:8080")];
        assert!(!checked(Method::POST, &both), "the first says more");
    }
}
