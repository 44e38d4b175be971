//! Replaces the token of a session before it expires.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use ticketrail_oidc::{Error, Expiry};
use tokio::sync::OnceCell;

use super::Logins;
use super::session::Session;
use crate::{CHANGE, clock};

/// A token is replaced once it could expire during a change.
const MARGIN: Duration = CHANGE.saturating_add(Duration::from_secs(5));
/// How long the outcome of a renewal serves other requests with the same cookies.
const SHARED_FOR: Duration = Duration::from_secs(10);
/// How many outcomes are kept. Anybody can send a cookie.
const OUTCOMES: usize = 256;

type Outcome = Arc<OnceCell<Result<Session, Error>>>;

/// The latest renewals, by the tokens that they replace. A provider may end a session whose refresh token is used twice, as the tabs
/// of one browser would do.
#[derive(Default)]
pub(super) struct Renewals(Mutex<HashMap<(String, String), (Instant, Outcome)>>);

impl Renewals {
    /// The session with a new token. `None`: it needs none yet, or has no refresh token.
    pub(super) async fn renew(&self, logins: &Logins, session: &Session) -> Result<Option<Session>, Error> {
        let is_due = Expiry::claimed_by(&session.id_token).remaining() <= MARGIN;
        let Some(refresh_token) = session.refresh_token.as_ref().filter(|_| is_due) else { return Ok(None) };
        let outcome = self.outcome((session.id_token.clone(), refresh_token.clone()));
        let renew = async || {
            let (_, flow) = logins.flow(&session.issuer).await?;
            Ok(Session::new(&session.issuer, flow.refresh(refresh_token).await?))
        };
        outcome.get_or_init(renew).await.clone().map(Some)
    }

    fn outcome(&self, tokens: (String, String)) -> Outcome {
        let (now, mut outcomes) = (clock::tick(), self.0.lock());
        outcomes.retain(|_, (begun, _)| now.saturating_duration_since(*begun) < SHARED_FOR);
        if outcomes.len() >= OUTCOMES && !outcomes.contains_key(&tokens) {
            return Outcome::default();
        }
        outcomes.entry(tokens).or_insert_with(|| (now, Outcome::default())).1.clone()
    }
}
