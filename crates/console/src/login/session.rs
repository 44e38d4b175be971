//! What a browser keeps for the console. No node stores anything, so any node can answer any request.
//!
//! A cookie needs no signature of ours: the provider has signed the token in it, and the API verifies that for each call.

use std::collections::BTreeMap;

use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cookie::time::Duration;
use cookie::{Cookie, SameSite};
use ticketrail_oidc::Tokens;

use crate::Hosting;

/// The name of a session's cookies, before their number.
const SESSION: &str = "ticketrail-session-";
/// The name of the cookie of a sign-in that is under way, before its state. Several tabs may sign in at once.
const PENDING: &str = "ticketrail-sign-in-";
/// How long a sign-in may take.
const PENDING_FOR: Duration = Duration::minutes(15);
/// Browsers drop a cookie of more than 4,096 bytes, and a token with many groups is longer.
const PART_BYTES: usize = 3_800;
/// Between the fields of a value. It is in no JWT, and in no name of an issuer.
const SEPARATOR: char = '~';

/// A person who has signed in.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Session {
    /// The name of the provider.
    pub(super) issuer: String,
    pub(super) id_token: String,
    pub(super) refresh_token: Option<String>,
}

impl Session {
    pub(super) fn new(issuer: &str, Tokens { id_token, refresh_token, .. }: Tokens) -> Self {
        Self { issuer: issuer.to_owned(), id_token, refresh_token }
    }
}

/// A sign-in that is under way.
pub(super) struct Pending {
    pub(super) issuer: String,
    /// The secret of PKCE.
    pub(super) verifier: String,
    /// The page to return to.
    pub(super) next: String,
}

/// Two plain fields, and one of any text.
fn join(first: &str, second: &str, text: &str) -> String {
    format!("{first}{SEPARATOR}{second}{SEPARATOR}{}", URL_SAFE_NO_PAD.encode(text))
}

fn split(value: &str) -> Option<(String, String, String)> {
    let (first, rest) = value.split_once(SEPARATOR)?;
    let (second, text) = rest.rsplit_once(SEPARATOR)?;
    Some((first.to_owned(), second.to_owned(), String::from_utf8(URL_SAFE_NO_PAD.decode(text).ok()?).ok()?))
}

/// The cookies of a request, and how to change them.
pub(super) struct Cookies {
    values: BTreeMap<String, String>,
    path: String,
    is_secure: bool,
}

impl Cookies {
    pub(super) fn of(hosting: &Hosting, headers: &HeaderMap) -> Self {
        // Other applications on the host may set cookies that are not ASCII.
        let lines = headers.get_all(header::COOKIE).iter().map(|line| String::from_utf8_lossy(line.as_bytes()));
        let mut values = BTreeMap::new();
        for cookie in lines.flat_map(Cookie::split_parse).flatten() {
            // The one with the longest path comes first.
            values.entry(cookie.name().to_owned()).or_insert_with(|| cookie.value().to_owned());
        }
        let path = if hosting.prefix().is_empty() { "/" } else { hosting.prefix() }.to_owned();
        Self { values, path, is_secure: hosting.origin(headers).starts_with("https:") }
    }

    pub(super) fn session(&self) -> Option<Session> {
        let parts = (0..).map_while(|number: usize| self.values.get(&format!("{SESSION}{number}")));
        let (issuer, id_token, refresh_token) = split(&parts.map(String::as_str).collect::<String>())?;
        Some(Session { issuer, id_token, refresh_token: Some(refresh_token).filter(|token| !token.is_empty()) })
    }

    /// Keeps a session until the browser is closed.
    pub(super) fn store(&self, session: &Session, response: &mut Response) {
        let value = join(&session.issuer, &session.id_token, session.refresh_token.as_deref().unwrap_or_default());
        let parts = value.as_bytes().chunks(PART_BYTES);
        self.remove_session_from(parts.len(), response);
        for (number, part) in parts.enumerate() {
            self.set(&format!("{SESSION}{number}"), &String::from_utf8_lossy(part), None, response);
        }
    }

    pub(super) fn remove_session(&self, response: &mut Response) {
        self.remove_session_from(0, response);
    }

    fn remove_session_from(&self, first: usize, response: &mut Response) {
        for name in
            (first..).map(|number| format!("{SESSION}{number}")).take_while(|name| self.values.contains_key(name))
        {
            self.set(&name, "", Some(Duration::ZERO), response);
        }
    }

    /// The sign-in with this state, if this browser has begun it.
    pub(super) fn pending(&self, state: &str) -> Option<Pending> {
        let (issuer, verifier, next) = split(self.values.get(&format!("{PENDING}{state}"))?)?;
        Some(Pending { issuer, verifier, next })
    }

    pub(super) fn store_pending(&self, state: &str, pending: &Pending, response: &mut Response) {
        let value = join(&pending.issuer, &pending.verifier, &pending.next);
        self.set(&format!("{PENDING}{state}"), &value, Some(PENDING_FOR), response);
    }

    pub(super) fn remove_pending(&self, state: &str, response: &mut Response) {
        self.set(&format!("{PENDING}{state}"), "", Some(Duration::ZERO), response);
    }

    fn set(&self, name: &str, value: &str, max_age: Option<Duration>, response: &mut Response) {
        // With `Strict`, the browser would come back from the provider without it.
        let cookie = Cookie::build((name, value)).http_only(true).same_site(SameSite::Lax);
        let mut cookie = cookie.path(&self.path).secure(self.is_secure).build();
        cookie.set_max_age(max_age);
        if let Ok(value) = HeaderValue::try_from(cookie.to_string()) {
            response.headers_mut().append(header::SET_COOKIE, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cookies that a browser has after it has stored a session over `before`.
    fn stored(before: Cookies, session: &Session) -> Cookies {
        let (mut response, mut values) = (Response::default(), before.values.clone());
        before.store(session, &mut response);
        for line in response.headers().get_all(header::SET_COOKIE) {
            let cookie = Cookie::parse(line.to_str().expect("ASCII")).expect("a cookie");
            assert!(line.len() < 4_096);
            assert_eq!((cookie.http_only(), cookie.secure(), cookie.path()), (Some(true), Some(true), Some("/rail")));
            match cookie.max_age() {
                Some(_) => values.remove(cookie.name()),
                None => values.insert(cookie.name().to_owned(), cookie.value().to_owned()),
            };
        }
        Cookies { values, ..before }
    }

    #[test]
    fn a_long_token_is_split_and_a_shorter_one_replaces_all_its_parts() {
        let hosting = Hosting { url: "https://ops.example.com/rail".parse().ok(), ..Hosting::default() };
        let mut cookies = Cookies::of(&hosting, &HeaderMap::new());
        for (bytes, refresh_token) in [(9_000, Some("a; b~c".to_owned())), (100, None)] {
            let session = Session { issuer: "company".to_owned(), id_token: "x".repeat(bytes), refresh_token };
            cookies = stored(cookies, &session);
            assert!(cookies.session() == Some(session));
        }
        assert_eq!(cookies.values.len(), 1);
    }
}
