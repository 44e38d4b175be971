//! Answers a request of a person who has signed in.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::header;
use axum::response::Response;
use futures::StreamExt as _;
use ticketrail_oidc::Expiry;
use tokio::time::{sleep, timeout};

use super::cookies::{Cookies, Session};
use super::record::{Grant, Open, Record, Secret};
use super::renewal::{self, Renewed};
use super::{ATTEMPTS, Failure, Logins, RETRY_DELAY, Refusal};
use crate::{CHANGE, READ};

/// A token is replaced once it could expire during a change.
const MARGIN: Duration = CHANGE.saturating_add(Duration::from_secs(5));
/// How long a request waits for a renewal while its token is good enough.
const SHORT_WAIT: Duration = Duration::from_secs(1);
/// How long it waits otherwise: a little longer than a request to the provider may take.
const LONG_WAIT: Duration = Duration::from_secs(12);
/// How often a live page checks whether its session has ended.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// The room for tokens and a redirect in the head of a response, for which nginx by default allows 4 KiB.
const CARRIED_BYTES: usize = 3_000;

/// Opens the session of a person who has just signed in, even if the cluster takes no record now. `next` is the page to return to.
pub(super) async fn open(logins: &Arc<Logins>, secret: Secret, grant: Grant, next: &str) -> Session {
    if logins.records.create(secret, &grant).await.is_ok() {
        return Session::Stored(secret);
    }
    // The cookies hold the refresh token in base64.
    let bytes = next.len() + grant.id_token.len() + grant.refresh_token.as_ref().map_or(0, String::len) * 4 / 3;
    // Unless it lacks only a quorum, a cluster may refuse records for long, and all its nodes must know the session meanwhile.
    if bytes <= CARRIED_BYTES || logins.records.current(secret).await.is_ok() {
        return Session::Carried(grant);
    }
    logins.records.unsaved.lock().insert(secret, grant);
    let logins = logins.clone();
    tokio::spawn(async move {
        for _ in 0..ATTEMPTS {
            if logins.records.current(secret).await.is_ok() {
                break;
            }
            sleep(RETRY_DELAY).await;
        }
        logins.records.unsaved.lock().remove(&secret);
    });
    Session::Stored(secret)
}

pub(super) async fn answer(logins: &Arc<Logins>, sent: Session, cookies: &Cookies, request: Request) -> Response {
    let (uri, secret) = (request.uri().clone(), sent.secret());
    let (open, has_record) = match find(logins, &sent).await {
        Ok(found) => found,
        Err(failure) => return logins.refuse(&uri, &failure),
    };
    let needs = if request.method().is_safe() { READ } else { CHANGE };
    let (grant, trouble) = match renew(logins, has_record.then_some(secret), &open, needs).await {
        Some(Ok(grant)) => (grant, None),
        Some(Err(failure)) => (open.grant, Some(failure)),
        None => (open.grant, None),
    };
    // The person may have signed out while this request was waiting.
    if has_ended(logins, secret).await {
        return logins.refuse(&uri, &Failure::ended());
    }
    let answered = logins.answer(&grant.id_token, true, request).await;
    let kept = if has_record { Session::Stored(secret) } else { Session::Carried(grant) };
    let mut response = match answered {
        Ok(response) => until_ended(logins.clone(), kept.secret(), response),
        Err(refusal) => logins.refuse(&uri, &trouble.unwrap_or(refusal.into())),
    };
    if kept != sent {
        cookies.store(&kept, &mut response);
    }
    response
}

/// The tokens of a session, and whether it has a record. Tokens that the cookies carry move into one, if the cluster takes it.
pub(super) async fn find(logins: &Logins, sent: &Session) -> Result<(Open, bool), Failure> {
    let (records, secret) = (&logins.records, sent.secret());
    match (records.find(secret).await, sent) {
        (Ok(Some(Record::Open(open))), _) => Ok((open, true)),
        (Ok(Some(Record::Ended { .. })), _) | (Ok(None), Session::Stored(_)) => Err(Failure::ended()),
        (Err(outage), Session::Stored(_)) => Err(outage),
        (Err(_), Session::Carried(grant)) => Ok((Open::new(grant.clone()), false)),
        (Ok(None), Session::Carried(grant)) => {
            // Anybody can send a cookie, but a stranger must not write to the log.
            let (accounts, token) = (&logins.accounts, &grant.id_token);
            let is_known = accounts.name(token).await.is_ok() || accounts.has_only_expired(token);
            Ok((Open::new(grant.clone()), is_known && records.adopt(grant).await))
        }
    }
}

/// Renews a token that is about to expire, or that has become invalid in another way. `needs` is how long the request may take.
async fn renew(logins: &Arc<Logins>, secret: Option<Secret>, open: &Open, needs: Duration) -> Option<Renewed> {
    let token = &open.grant.id_token;
    let remaining = Expiry::claimed_by(token).remaining();
    let is_refused = !open.was_refused && matches!(logins.accounts.name(token).await, Err(Refusal::Invalid(_)));
    if remaining > MARGIN && !is_refused {
        return None;
    }
    let wait = if is_refused || remaining <= needs + SHORT_WAIT { LONG_WAIT } else { SHORT_WAIT };
    let errand = renewal::start(logins, secret, &open.grant)?;
    // Without a record, only this response can keep the new tokens.
    let renewed = if secret.is_some() { timeout(wait, errand).await } else { Ok(errand.await) };
    Some(renewed.unwrap_or_else(|_| Err(renewal::overdue())))
}

async fn has_ended(logins: &Logins, secret: Secret) -> bool {
    matches!(logins.records.local(secret).await, Some(Record::Ended { .. }))
}

/// Ends the stream of a live page together with its session. The page then connects again, and is refused.
fn until_ended(logins: Arc<Logins>, secret: Secret, response: Response) -> Response {
    if response.headers().get(header::CONTENT_TYPE).is_none_or(|kind| kind != "text/event-stream") {
        return response;
    }
    let ended = async move {
        while !has_ended(&logins, secret).await {
            sleep(WATCH_INTERVAL).await;
        }
    };
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(ended)))
}
