//! The pages that sign a person in through an identity provider, and out again.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{Html, IntoResponse as _, Redirect, Response};
use axum::routing::{get, post};
use maud::{Markup, html};
use serde::Deserialize;
use ticketrail_oidc::{Error, Flow, Issuer, claim_names, claimed};

use super::session::{Cookies, Pending, Session};
use super::{Logins, ask_for_token, token_in};
use crate::text::{clip, finished};
use crate::{link, page};

const START: &str = "/sign-in/start";
/// The redirect URI that is registered with the provider.
const CALLBACK: &str = "/sign-in/callback";
/// A browser repeats a password only for the folder that has asked for it, so this page is in the topmost one.
const WITH_TOKEN: &str = "/sign-in-with-token";
/// The longest address to return to. It is kept in a cookie.
const NEXT_BYTES: usize = 2_000;

pub(super) fn routes() -> Router<Arc<Logins>> {
    Router::new()
        .route(START, get(start))
        .route(CALLBACK, get(callback))
        .route(WITH_TOKEN, get(with_token))
        .route("/sign-out", post(sign_out))
}

/// The query of these pages.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Asked {
    issuer: String,
    next: String,
    /// These come from the provider.
    code: String,
    state: String,
    iss: Option<String>,
    error: String,
    error_description: String,
}

/// The page to return to, if it is one of ours.
fn own_page(next: &str) -> &str {
    // Browsers read a backslash as a slash, and drop tabs.
    let is_own = next.starts_with('/') && !next[1..].starts_with(['/', '\\']);
    if is_own && next.len() <= NEXT_BYTES && next.bytes().all(|byte| byte.is_ascii_graphic()) { next } else { "/" }
}

/// The ways to sign in. They are links: a form may lead only to the console itself.
fn choices(logins: &Logins, next: &str) -> Markup {
    let hosting = &logins.shared.hosting;
    // The cookie of a sign-in must be set under the name to which the provider sends the browser back.
    let origin = hosting.url.as_ref().map_or("", |url| &url.origin);
    let to = |path: &str, issuer: &str| {
        link::url(&format!("{}{path}", hosting.prefix()), [("issuer", issuer), ("next", next)])
    };
    html! {
        div.buttons {
            @for name in logins.providers().keys() {
                a.button.primary href={ (origin) (to(START, name)) } { "Sign in with " (name) }
            }
            a.button href=(to(WITH_TOKEN, "")) { "Use a token" }
        }
    }
}

fn answer(logins: &Logins, status: StatusCode, title: &str, content: &Markup) -> Response {
    (status, Html(finished(page::bare(logins.shared.hosting.prefix(), title, content)))).into_response()
}

fn refusal(why: &str) -> Markup {
    html! { div.notice.warn role="alert" { strong { "You are not signed in" } p { (clip(why, 1_000)) } } }
}

/// The page that a stranger gets. `why` says what was wrong with the last login.
pub(super) fn offer(logins: &Logins, next: &str, why: Option<&str>) -> Response {
    let content = html! {
        @if let Some(why) = why { (refusal(why)) }
        (choices(logins, next))
    };
    answer(logins, StatusCode::UNAUTHORIZED, "Sign in", &content)
}

/// The page for a session whose token has expired while its provider is down. The session is not over, so the page keeps trying.
pub(super) fn await_provider(logins: &Logins, next: &str, outage: &Error) -> Response {
    let content = html! {
        div.notice.warn role="alert" {
            strong { "The identity provider cannot renew your sign-in now" }
            p { (clip(&outage.to_string(), 1_000)) }
            p { "This page tries again by itself. A fixed token needs no provider." }
        }
        (choices(logins, next))
    };
    // The script of an open page reads the second header.
    let headers = [("refresh", "10"), ("ticketrail-outage", "provider")];
    (headers, answer(logins, StatusCode::SERVICE_UNAVAILABLE, "Sign in", &content)).into_response()
}

fn redirect_uri(logins: &Logins, headers: &HeaderMap) -> String {
    let hosting = &logins.shared.hosting;
    format!("{}{}{CALLBACK}", hosting.origin(headers), hosting.prefix())
}

fn back_to(logins: &Logins, next: &str) -> Response {
    Redirect::to(&format!("{}{}", logins.shared.hosting.prefix(), own_page(next))).into_response()
}

/// Sends the browser to the provider.
async fn start(State(logins): State<Arc<Logins>>, Query(asked): Query<Asked>, headers: HeaderMap) -> Response {
    let flow = logins.flow(&asked.issuer).await;
    match flow.and_then(|(issuer, flow)| flow.authorize(&redirect_uri(&logins, &headers), &issuer.scopes)) {
        Ok(begun) => {
            let mut response = Redirect::to(&begun.url).into_response();
            let pending =
                Pending { issuer: asked.issuer, verifier: begun.verifier, next: own_page(&asked.next).to_owned() };
            Cookies::of(&logins.shared.hosting, &headers).store_pending(&begun.state, &pending, &mut response);
            response
        }
        Err(error) => offer(&logins, &asked.next, Some(&error.to_string())),
    }
}

/// Where the browser comes back to, perhaps on another node.
async fn callback(State(logins): State<Arc<Logins>>, Query(asked): Query<Asked>, headers: HeaderMap) -> Response {
    let cookies = Cookies::of(&logins.shared.hosting, &headers);
    let Some(pending) = cookies.pending(&asked.state) else {
        let why = "expected a sign-in that this browser began in the last 15 minutes, but it has no cookie of one";
        return offer(&logins, "/", Some(why));
    };
    let mut response = match redeem(&logins, &asked, &pending, &redirect_uri(&logins, &headers)).await {
        Ok((session, issuer, flow)) => match logins.accounts.name(&session.id_token).await {
            Ok(_) => {
                let mut response = back_to(&logins, &pending.next);
                cookies.store(&session, &mut response);
                response
            }
            Err(why) => turn_away(&logins, &session.id_token, (&issuer, &flow), &pending.next, &why),
        },
        Err(error) => offer(&logins, &pending.next, Some(&error.to_string())),
    };
    cookies.remove_pending(&asked.state, &mut response);
    response
}

/// The page for a person whom the provider knows, but the cluster refuses. It has what an administrator will ask for.
fn turn_away(logins: &Logins, token: &str, (issuer, flow): (&Issuer, &Flow), next: &str, why: &str) -> Response {
    let name = issuer.name_claims.iter().map(String::as_str).chain(["sub"]).find_map(|claim| claimed(token, claim));
    let content = html! {
        (refusal(why))
        p {
            "The provider knows you as " strong { (clip(&name.unwrap_or_default(), 255)) } ". Your ID token has the claims "
            (clip(&claim_names(token).join(", "), 1_000)) "."
            @if let Some(url) = flow.sign_out_url() {
                " To use another account, " a href=(url) { "sign out of the provider" } "."
            }
        }
        (choices(logins, next))
    };
    answer(logins, StatusCode::UNAUTHORIZED, "Sign in", &content)
}

async fn redeem(
    logins: &Logins,
    asked: &Asked,
    pending: &Pending,
    redirect_uri: &str,
) -> Result<(Session, Issuer, Flow), Error> {
    if !asked.error.is_empty() {
        return Err(Error::Refused(format!("the provider refused: {} {}", asked.error, asked.error_description)));
    }
    let (issuer, flow) = logins.flow(&pending.issuer).await?;
    // One provider must not get the code of another (RFC 9207).
    if asked.iss.as_ref().is_some_and(|iss| *iss != issuer.url) {
        return Err(Error::Refused(format!("expected an answer of {}, but another provider has answered", issuer.url)));
    }
    let session = Session::new(&pending.issuer, flow.redeem(redirect_uri, &asked.code, &pending.verifier).await?);
    Ok((session, issuer, flow))
}

/// Asks for a fixed token, which also works while the provider is down.
async fn with_token(State(logins): State<Arc<Logins>>, Query(asked): Query<Asked>, headers: HeaderMap) -> Response {
    let Some(token) = token_in(&headers) else { return ask_for_token() };
    if logins.accounts.name(&token).await.is_err() {
        return ask_for_token();
    }
    let mut response = back_to(&logins, &asked.next);
    Cookies::of(&logins.shared.hosting, &headers).remove_session(&mut response);
    response
}

async fn sign_out(State(logins): State<Arc<Logins>>, headers: HeaderMap) -> Response {
    let cookies = Cookies::of(&logins.shared.hosting, &headers);
    let at_provider = match cookies.session() {
        Some(session) => logins.flow(&session.issuer).await.ok().and_then(|(_, flow)| flow.sign_out_url()),
        None => None,
    };
    let content = html! {
        p #signed-out {
            "This browser has forgotten your token. "
            @if let Some(url) = at_provider { "On a shared computer, also " a href=(url) { "sign out of the provider" } "." }
        }
        (choices(&logins, "/"))
    };
    let mut response = answer(&logins, StatusCode::OK, "Signed out", &content);
    cookies.remove_session(&mut response);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sign_in_never_leads_to_another_site() {
        assert_eq!(own_page("/saga?definition=order&id=9001"), "/saga?definition=order&id=9001");
        for other in ["", "https://evil.example", "//evil.example", "/\\evil.example", "/\t/evil.example", "é", "/é"]
        {
            assert_eq!(own_page(other), "/", "{other}");
        }
    }
}
