//! What a browser keeps for the console.

use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cookie::time::Duration;
use cookie::{Cookie, SameSite};

use super::record::{Grant, Secret};
use crate::Hosting;

/// The name of a session's cookie.
const SESSION: &str = "ticketrail-session";
/// The name of the cookies that carry the tokens of a session without a record, before their number.
const CARRIED: &str = "ticketrail-session-";
/// The name of the cookie of a sign-in that is under way, before its state. Several tabs may sign in at once.
const PENDING: &str = "ticketrail-sign-in-";
/// How long a sign-in may take.
const PENDING_FOR: Duration = Duration::minutes(15);
/// How much room the cookies of earlier sign-ins keep when another begins. By default, nginx takes 8 KiB of cookies.
const PENDING_BYTES: usize = 2_000;
/// How many of them one response removes. By default, nginx takes 4 KiB of headers in a response.
const PENDING_REMOVED: usize = 6;
/// Browsers drop a cookie of more than 4,096 bytes, and a token with many groups is longer.
const PART_BYTES: usize = 3_800;
/// So many parts hold the largest tokens.
const PARTS: usize = 32;
/// Between the fields of a value. It is in no JWT, and in no name of an issuer.
const SEPARATOR: char = '~';

/// What a browser has of its session.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Session {
    /// The secret of its record.
    Stored(Secret),
    /// The tokens themselves, because the cluster could not store a record. They need no signature of ours,
    /// since the API verifies the provider's for each call.
    Carried(Grant),
}

impl Session {
    /// The secret of the record that it has or will get.
    pub(super) fn secret(&self) -> Secret {
        match self {
            Self::Stored(secret) => *secret,
            Self::Carried(grant) => grant.secret(),
        }
    }
}

/// A sign-in that is under way.
#[derive(Clone)]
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
    /// Names and values, in the order of browsers: the longest path first, and then the oldest cookie.
    values: Vec<(String, String)>,
    path: String,
    is_secure: bool,
}

impl Cookies {
    pub(super) fn of(hosting: &Hosting, headers: &HeaderMap) -> Self {
        // Other applications on the host may set cookies that are not ASCII.
        let lines = headers.get_all(header::COOKIE).iter().map(|line| String::from_utf8_lossy(line.as_bytes()));
        let cookies = lines.flat_map(Cookie::split_parse).flatten();
        let values = cookies.map(|cookie| (cookie.name().to_owned(), cookie.value().to_owned())).collect();
        let path = if hosting.prefix().is_empty() { "/" } else { hosting.prefix() }.to_owned();
        Self { values, path, is_secure: hosting.origin(headers).starts_with("https:") }
    }

    pub(super) fn session(&self) -> Option<Session> {
        if let Some(value) = self.get(SESSION) {
            return Some(Session::Stored(Secret(URL_SAFE_NO_PAD.decode(value).ok()?.try_into().ok()?)));
        }
        let parts = (0..PARTS).map_while(|number| self.get(&format!("{CARRIED}{number}")));
        let (issuer, id_token, refresh_token) = split(&parts.collect::<String>())?;
        let refresh_token = Some(refresh_token).filter(|token| !token.is_empty());
        Some(Session::Carried(Grant { issuer, id_token, refresh_token }))
    }

    /// Keeps a session until the browser is closed.
    pub(super) fn store(&self, session: &Session, response: &mut Response) {
        match session {
            Session::Stored(secret) => {
                self.remove_parts_from(0, response);
                self.set(SESSION, &URL_SAFE_NO_PAD.encode(secret.0), None, response);
            }
            Session::Carried(grant) => {
                let value = join(&grant.issuer, &grant.id_token, grant.refresh_token.as_deref().unwrap_or_default());
                let parts = value.as_bytes().chunks(PART_BYTES);
                self.remove(SESSION, response);
                self.remove_parts_from(parts.len(), response);
                for (number, part) in parts.enumerate() {
                    self.set(&format!("{CARRIED}{number}"), &String::from_utf8_lossy(part), None, response);
                }
            }
        }
    }

    pub(super) fn remove_session(&self, response: &mut Response) {
        self.remove(SESSION, response);
        self.remove_parts_from(0, response);
    }

    fn remove_parts_from(&self, first: usize, response: &mut Response) {
        (first..PARTS).for_each(|number| self.remove(&format!("{CARRIED}{number}"), response));
    }

    /// The sign-in with this state, if this browser has begun it.
    pub(super) fn pending(&self, state: &str) -> Option<Pending> {
        let (issuer, verifier, next) = split(self.get(&format!("{PENDING}{state}"))?)?;
        Some(Pending { issuer, verifier, next })
    }

    /// Also removes the oldest sign-ins, which would otherwise pile up until a proxy refuses every request.
    pub(super) fn store_pending(&self, state: &str, pending: &Pending, response: &mut Response) {
        let mut bytes = 0;
        let newest_first = self.values.iter().rev().filter(|(name, _)| name.starts_with(PENDING));
        let surplus = newest_first.filter(|(name, value)| {
            bytes += name.len() + value.len();
            bytes > PENDING_BYTES
        });
        surplus.take(PENDING_REMOVED).for_each(|(name, _)| self.remove(name, response));
        let value = join(&pending.issuer, &pending.verifier, &pending.next);
        self.set(&format!("{PENDING}{state}"), &value, Some(PENDING_FOR), response);
    }

    pub(super) fn remove_pending(&self, state: &str, response: &mut Response) {
        self.remove(&format!("{PENDING}{state}"), response);
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.values.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    fn remove(&self, name: &str, response: &mut Response) {
        if self.get(name).is_some() {
            self.set(name, "", Some(Duration::ZERO), response);
        }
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

    fn none() -> Cookies {
        let hosting = Hosting { url: "https://ops.example.com/rail".parse().ok(), ..Hosting::default() };
        Cookies::of(&hosting, &HeaderMap::new())
    }

    /// The cookies that a browser has after a response.
    fn after(before: Cookies, change: impl FnOnce(&Cookies, &mut Response)) -> Cookies {
        let (mut response, mut values) = (Response::default(), before.values.clone());
        change(&before, &mut response);
        for line in response.headers().get_all(header::SET_COOKIE) {
            let cookie = Cookie::parse(line.to_str().expect("ASCII")).expect("a cookie");
            assert!(line.len() < 4_096);
            assert_eq!((cookie.http_only(), cookie.secure(), cookie.path()), (Some(true), Some(true), Some("/rail")));
            values.retain(|(name, _)| name != cookie.name());
            if cookie.max_age() != Some(Duration::ZERO) {
                values.push((cookie.name().to_owned(), cookie.value().to_owned()));
            }
        }
        Cookies { values, ..before }
    }

    #[test]
    fn a_session_replaces_all_cookies_of_the_one_before() {
        let carried = |bytes, refresh_token| {
            Session::Carried(Grant { issuer: "company".to_owned(), id_token: "x".repeat(bytes), refresh_token })
        };
        let (long, short) = (carried(9_000, Some("a; b~c".to_owned())), carried(100, None));
        let mut cookies = none();
        for (session, count) in [(&long, 3), (&Session::Stored(Secret([7; 32])), 1), (&long, 3), (&short, 1)] {
            cookies = after(cookies, |cookies, response| cookies.store(session, response));
            assert!(cookies.session().as_ref() == Some(session));
            assert_eq!(cookies.values.len(), count);
        }
    }

    #[test]
    fn abandoned_sign_ins_do_not_pile_up() {
        let pending = Pending { issuer: "company".to_owned(), verifier: "v".repeat(43), next: "/".repeat(600) };
        let cookies = (0..100).fold(none(), |cookies, state: u8| {
            after(cookies, |cookies, response| cookies.store_pending(&state.to_string(), &pending, response))
        });
        assert_eq!(cookies.values.len(), 3);
        assert!(["97", "98", "99"].iter().all(|state| cookies.pending(state).is_some()));
    }
}
