//! Logins: with a token as the password, or through an identity provider.
//!
//! Each token has a console of its own, whose client sends this token. So a person sees and does just what the rules of the cluster
//! allow, and no page has to know them.
//!
//! - `sign_in` and `sign_out`: the pages that begin and end a session (ADR 0076); `session`: the requests in between;
//! - `cookies`: what the browser keeps of a session; `record`: what the cluster keeps;
//! - `renewal`: replaces a session's token; `errands`: runs such work apart from the request.

mod cookies;
mod errands;
mod record;
mod renewal;
mod session;
mod sign_in;
mod sign_out;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use ticketrail_client::Error;
use ticketrail_oidc::{Flow, Issuer};
use tower::ServiceExt as _;

use self::cookies::Cookies;
use self::errands::Errands;
use self::record::{Grant, Records};
pub use self::record::{Locker, Lockers};
use self::renewal::Renewed;
use self::sign_in::Arrival;
use crate::pulse::Sampler;
use crate::{Console, Shared};

/// How many consoles are kept. The one that was used last stays longest.
const CONSOLES: usize = 64;
/// How many errands of a kind run for sessions with a record: as many as a cluster has records.
const ERRANDS: usize = 10_000;
/// How many run of a kind that anybody can ask for.
const ERRANDS_OF_STRANGERS: usize = 256;
/// How often an errand tries to change a record.
const ATTEMPTS: u32 = 3_600;
/// The pause after an attempt that the cluster has not answered.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// What the server knows of those who may use its console.
pub trait Accounts: Send + Sync {
    /// The name of the caller with this token, or why the token is refused.
    fn name<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<String, Refusal>>;

    /// Whether a token is refused only because it has expired.
    fn has_only_expired(&self, token: &str) -> bool;

    /// The identity providers, by their names.
    fn issuers(&self) -> BTreeMap<String, Issuer>;

    /// A token that may view all queues, so that charts are recorded while nobody is signed in.
    fn sampler_token(&self) -> &str;

    /// Whether the caller with this token may operate the things of this name. It only decides whether a page offers a migration: the
    /// cluster checks each call. A server that cannot tell says yes.
    fn may_operate(&self, _token: &str, _namespace: &str, _name: &str) -> bool {
        true
    }
}

/// What the newest rules allow a token.
pub(crate) struct Rights {
    accounts: Arc<dyn Accounts>,
    token: String,
}

impl Rights {
    pub(crate) fn may_operate(&self, namespace: &str, name: &str) -> bool {
        self.accounts.may_operate(&self.token, namespace, name)
    }
}

/// Without the token.
impl fmt::Debug for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rights").finish_non_exhaustive()
    }
}

/// Why a token is not accepted.
#[derive(Debug)]
#[non_exhaustive]
pub enum Refusal {
    /// It is not valid, or gives no rights.
    Invalid(String),
    /// The node cannot tell, since it cannot fetch the provider's keys.
    NoKeys(String),
}

/// Why a request with a login gets no page.
#[derive(Debug, Clone)]
enum Failure {
    /// The person must sign in again.
    Refused(String),
    /// The provider cannot renew a token now.
    Provider(String),
    /// Its keys cannot be fetched now.
    Keys(String),
    /// The session's record cannot be read or changed now.
    Cluster(String),
}

impl Failure {
    fn ended() -> Self {
        Self::Refused("expected an open session, but this one has ended".to_owned())
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Invalid(why) => Self::Refused(why),
            Refusal::NoKeys(why) => Self::Keys(why),
        }
    }
}

impl From<ticketrail_oidc::Error> for Failure {
    /// A wrong setting counts as an outage: sessions go on once it is corrected.
    fn from(error: ticketrail_oidc::Error) -> Self {
        if let ticketrail_oidc::Error::Refused(why) = error {
            Self::Refused(why)
        } else {
            Self::Provider(error.to_string())
        }
    }
}

/// Who uses a console.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Person {
    /// The name in the audit log.
    pub(crate) name: String,
    /// Whether the person came through a provider, and so can sign out.
    pub(crate) has_session: bool,
}

/// The consoles of all people who are logged in.
struct Logins {
    shared: Arc<Shared>,
    accounts: Arc<dyn Accounts>,
    /// Tokens, their people and their consoles; the one that was used last comes first.
    consoles: Mutex<Vec<(String, Person, Router)>>,
    records: Records,
    arrivals: Errands<Result<Arrival, ticketrail_oidc::Error>>,
    renewals: Errands<Renewed>,
    carried_renewals: Errands<Renewed>,
    endings: Errands<Option<Grant>>,
    late_sign_outs: Errands<()>,
    _sampler: Sampler,
}

/// All pages behind a login, and the pages of the login itself.
pub(crate) fn pages(
    shared: Arc<Shared>,
    accounts: Arc<dyn Accounts>,
    lockers: Arc<dyn Lockers>,
) -> Result<Router, Error> {
    let sampler = Console::new(&shared, Some(accounts.sampler_token()), None)?.sample();
    // It is never asked: these pages are only the list of routes.
    let routes = crate::pages_of(Console::new(&shared, None, None)?);
    let logins = Arc::new(Logins {
        shared,
        accounts,
        consoles: Mutex::default(),
        records: Records::new(lockers),
        arrivals: Errands::new(ERRANDS_OF_STRANGERS),
        renewals: Errands::new(ERRANDS),
        carried_renewals: Errands::new(ERRANDS_OF_STRANGERS),
        endings: Errands::new(ERRANDS),
        late_sign_outs: Errands::new(ERRANDS_OF_STRANGERS),
        _sampler: sampler,
    });
    Ok(routes.route_layer(from_fn_with_state(logins.clone(), login)).merge(sign_in::routes().with_state(logins)))
}

impl Logins {
    /// Lets the console of a token answer.
    async fn answer(&self, token: &str, has_session: bool, request: Request) -> Result<Response, Refusal> {
        let person = Person { name: self.accounts.name(token).await?, has_session };
        let response = match self.console(token, person) {
            Ok(router) => router.oneshot(untouched(request)).await.into_response(),
            Err(error) => (StatusCode::BAD_REQUEST, format!("{error}\n")).into_response(),
        };
        if response.status() == StatusCode::UNAUTHORIZED {
            return Err(Refusal::Invalid(
                "expected a valid token, but this one has just expired or been revoked".to_owned(),
            ));
        }
        Ok(response)
    }

    fn console(&self, token: &str, person: Person) -> Result<Router, Error> {
        let mut consoles = self.consoles.lock();
        let router = match consoles.iter().position(|(known, of, _)| known == token && *of == person) {
            Some(at) => consoles.remove(at).2,
            None => {
                let rights = Some(Rights { accounts: self.accounts.clone(), token: token.to_owned() });
                crate::pages_of(Console { rights, ..Console::new(&self.shared, Some(token), Some(person.clone()))? })
            }
        };
        consoles.insert(0, (token.to_owned(), person, router.clone()));
        consoles.truncate(CONSOLES);
        Ok(router)
    }

    /// The providers through which people can sign in.
    fn providers(&self) -> BTreeMap<String, Issuer> {
        self.accounts.issuers().into_iter().filter(|(_, issuer)| issuer.console.is_some()).collect()
    }

    /// The provider of this name, and the console as its client.
    async fn flow(&self, name: &str) -> Result<(Issuer, Flow), ticketrail_oidc::Error> {
        let unknown =
            || ticketrail_oidc::Error::Refused(format!("expected a provider for the console, but {name:?} is none"));
        let issuer = self.accounts.issuers().remove(name).ok_or_else(unknown)?;
        let flow = Flow::of_console(&issuer, issuer.console.as_ref().ok_or_else(unknown)?).await?;
        Ok((issuer, flow))
    }

    /// Says what is wrong with a login. After the next one, the person returns to `uri`.
    fn refuse(&self, uri: &Uri, failure: &Failure) -> Response {
        let needs_token = matches!(failure, Failure::Refused(_)) && self.providers().is_empty();
        if needs_token { ask_for_token() } else { sign_in::explain(self, page_of(uri), failure) }
    }
}

fn page_of(uri: &Uri) -> &str {
    uri.path_and_query().map_or("/", |path| path.as_str())
}

/// Lets the console of the caller answer. The pages behind this have no token, and are never asked.
async fn login(State(logins): State<Arc<Logins>>, request: Request, _: Next) -> Response {
    let (uri, cookies) = (request.uri().clone(), Cookies::of(&logins.shared.hosting, request.headers()));
    match (cookies.session(), token_in(request.headers())) {
        (Some(sent), _) if !logins.providers().is_empty() => session::answer(&logins, sent, &cookies, request).await,
        (_, Some(token)) => {
            logins.answer(&token, false, request).await.unwrap_or_else(|why| logins.refuse(&uri, &why.into()))
        }
        (_, None) if logins.providers().is_empty() => ask_for_token(),
        (_, None) => sign_in::offer(&logins, page_of(&uri), None),
    }
}

/// The request as it came. The outer routes have noted the parameters of its path, and the same routes would add theirs to them.
fn untouched(request: Request) -> Request {
    let (head, body) = request.into_parts();
    let mut request = Request::new(body);
    *request.method_mut() = head.method;
    *request.uri_mut() = head.uri;
    *request.headers_mut() = head.headers;
    request
}

/// Makes the browser ask for a name and a password.
fn ask_for_token() -> Response {
    let text = "expected a login: any name, and the token of an identity as the password; `rail token` makes tokens\n";
    let mut response = (StatusCode::UNAUTHORIZED, text).into_response();
    let scheme = HeaderValue::from_static("Basic realm=\"Ticketrail\", charset=\"UTF-8\"");
    response.headers_mut().insert(header::WWW_AUTHENTICATE, scheme);
    response
}

/// The password that a browser sends, or the token that a proxy adds.
fn token_in(headers: &HeaderMap) -> Option<String> {
    let (scheme, login) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let token = match scheme.to_ascii_lowercase().as_str() {
        "basic" => String::from_utf8(STANDARD.decode(login.trim()).ok()?).ok()?.split_once(':')?.1.to_owned(),
        "bearer" => login.trim().to_owned(),
        _ => return None,
    };
    (!token.is_empty()).then_some(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_is_the_token() {
        let token = |value: &'static str| {
            token_in(&HeaderMap::from_iter([(header::AUTHORIZATION, HeaderValue::from_static(value))]))
        };
        // `ann:a:b`
        assert_eq!(token("Basic YW5uOmE6Yg==").as_deref(), Some("a:b"));
        assert_eq!(token("Bearer YW5uOmE6Yg==").as_deref(), Some("YW5uOmE6Yg=="));
        // `ann:`
        assert_eq!(token("basic YW5uOg=="), None);
        for wrong in ["", "Basic", "Basic ?", "Digest YW5uOmE6Yg==", "Basic YW5u"] {
            assert_eq!(token(wrong), None, "{wrong}");
        }
    }
}
