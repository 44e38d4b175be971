//! The client's token. Its source may be an identity provider, which may be down or hang, so only refused calls wait for it.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::sync::watch;
use tonic::codegen::http::HeaderValue;

use crate::channel::{MARK, unreadable};
use crate::renewable::{self, FRESH_FOR};
use crate::stream::until;
use crate::{Error, retry};

/// How long the nodes may take to learn of a new token in their access file.
const NEW_TOKEN_GRACE: Duration = Duration::from_secs(10);
/// How long calls go back to the previous token after a node could not verify the latest one.
const FALL_BACK_FOR: Duration = Duration::from_secs(5);
/// How long one refused attempt waits for the source. It is more than the time between two forced renewals.
const RENEWAL_WAIT: Duration = Duration::from_millis(1_500);

/// What the client tells the function of [`ClientBuilder::token_from_provider`](crate::ClientBuilder::token_from_provider).
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct TokenRequest {
    /// The token that a server has refused as `UNAUTHENTICATED`. A cache should replace it, even if it has not expired.
    pub refused: Option<String>,
}

impl std::fmt::Debug for TokenRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TokenRequest").field("refused", &self.refused.as_ref().map(|_| "hidden")).finish()
    }
}

/// What kind of source a token has.
pub(crate) enum Origin {
    Fixed,
    /// It is read by the call that needs it.
    File(PathBuf),
    /// A function whose tokens are valid as soon as they are issued.
    Provider,
}

type Source = dyn Fn(&TokenRequest) -> io::Result<String> + Send + Sync;

/// A token and its source. Clones share both.
#[derive(Clone)]
pub(crate) struct Token(Arc<Shared>);

struct Shared {
    origin: Origin,
    source: Box<Source>,
    state: Mutex<State>,
    /// Changes when the source has returned.
    returned: watch::Sender<()>,
}

/// One value of the token.
pub(crate) struct Issued {
    /// A later value has a higher number.
    number: u64,
    text: String,
    pub(crate) header: HeaderValue,
}

#[derive(Default)]
struct State {
    latest: Option<Arc<Issued>>,
    /// When `latest` replaced another value.
    changed_at: Option<Instant>,
    /// Whether `latest` was refused, and the source has not yet answered that.
    is_refused: bool,
    /// The newest value with which a call has succeeded.
    accepted: Option<Arc<Issued>>,
    /// Until then, calls carry `accepted`.
    falls_back_until: Option<Instant>,
    /// When any value was last refused.
    refused_at: Option<Instant>,
    /// When the last call of the source began, and whether it still runs.
    asked_at: Option<Instant>,
    is_asking: bool,
    /// When the last forced renewal began, and when the last one ended.
    forced_at: Option<Instant>,
    renewed_at: Option<Instant>,
    /// Why the last call of the source has failed.
    failure: Option<String>,
    /// The runtime in which the client was built. The source may use it.
    runtime: Option<Handle>,
}

/// An attempt that a server has refused for its credentials.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Refused {
    pub(crate) sent_at: Instant,
    pub(crate) at: Instant,
    /// `UNAUTHENTICATED`, as opposed to `PERMISSION_DENIED`.
    pub(crate) is_unauthenticated: bool,
}

/// What has come of the renewal after a refusal.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    /// Another attempt may succeed.
    Changed,
    /// There is no new token yet, for this reason.
    Late(String),
    /// The refusal stands.
    Unchanged,
}

impl Token {
    pub(crate) fn new(
        origin: Origin,
        source: impl Fn(&TokenRequest) -> io::Result<String> + Send + Sync + 'static,
    ) -> Self {
        let (state, returned) = Default::default();
        Self(Arc::new(Shared { origin, source: Box::new(source), state, returned }))
    }

    pub(crate) fn from_file(path: PathBuf) -> Self {
        let read = renewable::file(path.clone());
        Self::new(Origin::File(path), move |_| String::from_utf8(read()?).map_err(io::Error::other))
    }

    /// Waits for the first value, unless there is one.
    pub(crate) fn start(&self) -> Result<(), Error> {
        let mut state = self.lock();
        state.runtime = Handle::try_current().ok();
        if state.latest.is_none() {
            state.store((self.0.source)(&TokenRequest::default()).map_err(unreadable("a token"))?)?;
            state.asked_at = Some(retry::now());
        }
        Ok(())
    }

    /// The value for a call that begins now. If it is no longer fresh, the source is asked for the next one.
    pub(crate) fn current(&self) -> Option<Arc<Issued>> {
        let (mut state, now) = (self.lock(), retry::now());
        let is_due = !state.is_asking && state.asked_at.is_some_and(|at| now >= at + FRESH_FOR);
        if is_due && !matches!(self.0.origin, Origin::Fixed) {
            self.ask(&mut state, false);
        }
        if state.falls_back_until > Some(now) { state.accepted.clone() } else { state.latest.clone() }
    }

    /// A call with `value` has succeeded.
    pub(crate) fn accept(&self, value: Arc<Issued>) {
        let mut state = self.lock();
        if state.accepted.as_ref().is_none_or(|accepted| accepted.number < value.number) {
            state.accepted = Some(value);
        }
    }

    /// A node cannot verify `value`, because it cannot fetch the provider's keys. The previous value may have expired, but even
    /// then it keeps and settles leases.
    pub(crate) fn fall_back_from(&self, value: &Issued) {
        let mut state = self.lock();
        if state.accepted.as_ref().is_some_and(|accepted| accepted.number < value.number) {
            state.falls_back_until = Some(retry::now() + FALL_BACK_FOR);
        }
    }

    /// `value` has an unknown key or keeps no leases, so the other one gets its turn. A provider may sign with a key before it publishes it.
    pub(crate) fn switch_from(&self, value: &Issued) {
        let mut state = self.lock();
        state.falls_back_until = state.falls_back_until.min(Some(retry::now()));
        // No renewal is forced while calls fall back, so the next ordinary one must hear of this.
        state.is_refused |= state.latest.as_ref().is_some_and(|latest| latest.number == value.number);
        drop(state);
        self.fall_back_from(value);
    }

    /// Whether a refused token is worth waiting for: it has worked, and its source can bring another.
    pub(crate) fn may_recover(&self) -> bool {
        let can_change = match &self.0.origin {
            Origin::Fixed => false,
            // A pipe is read only once.
            Origin::File(path) => path.is_file() || !path.exists(),
            Origin::Provider => true,
        };
        can_change && self.lock().accepted.is_some()
    }

    pub(crate) fn was_refused_since(&self, time: Instant) -> bool {
        self.lock().refused_at >= Some(time)
    }

    /// Forces a renewal, or shares one, and waits for it for at most `patience` after the refusal. The future may be dropped, and
    /// made again for the same refusal.
    pub(crate) async fn renew(&self, refused: Refused, patience: Duration) -> Renewal {
        let mut returned = self.0.returned.subscribe();
        loop {
            let turn = match self.advance(refused) {
                Ok(renewal) => return renewal,
                Err(turn) => turn,
            };
            tokio::select! {
                biased;
                // This cannot fail: `self` has the sender.
                _ = returned.changed() => {}
                () = until(Some(refused.at + patience.min(RENEWAL_WAIT))) => {
                    return Renewal::Late("its source has not answered yet".to_owned());
                }
                () = until(turn) => {}
            }
        }
    }

    /// One step of [`Token::renew`]. An error: wait until the source returns, or until that time.
    fn advance(&self, refused: Refused) -> Result<Renewal, Option<Instant>> {
        let (mut state, sent_at) = (self.lock(), Some(refused.sent_at));
        state.refused_at = state.refused_at.max(refused.is_unauthenticated.then_some(refused.at));
        if state.changed_at >= sent_at || state.falls_back_until >= sent_at {
            return Ok(Renewal::Changed);
        }
        match self.0.origin {
            Origin::Fixed => {}
            Origin::File(_) => self.ask(&mut state, true),
            Origin::Provider if state.renewed_at >= Some(refused.at) => {}
            Origin::Provider => {
                state.is_refused |= refused.is_unauthenticated;
                let turn = state.forced_at.map(|at| at + FRESH_FOR).filter(|turn| *turn > retry::now());
                if turn.is_none() && !state.is_asking {
                    self.ask(&mut state, true);
                }
                if state.is_asking {
                    return Err(None);
                }
                // A program that tries what it may do must not be slowed down to one call a second.
                if turn.is_some() && refused.is_unauthenticated {
                    return Err(turn);
                }
            }
        }
        let is_new = state.changed_at.is_some_and(|at| at + NEW_TOKEN_GRACE >= refused.sent_at);
        Ok(match &state.failure {
            Some(failure) => Renewal::Late(failure.clone()),
            None if is_new && !matches!(self.0.origin, Origin::Provider) => Renewal::Changed,
            None => Renewal::Unchanged,
        })
    }

    /// Calls the source. A function gets a thread that nobody joins, because a runtime's shutdown would wait for a blocking task.
    fn ask(&self, state: &mut State, is_forced: bool) {
        let refused = state.latest.as_ref().filter(|_| state.is_refused).map(|latest| latest.text.clone());
        let request = TokenRequest { refused };
        (state.asked_at, state.is_asking) = (Some(retry::now()), true);
        if is_forced {
            state.forced_at = state.asked_at;
        }
        if let Origin::File(_) = self.0.origin {
            return state.finish((self.0.source)(&request), is_forced);
        }
        let (token, runtime) = (self.clone(), state.runtime.clone());
        let thread = std::thread::Builder::new().name("rail-token".to_owned()).spawn(move || {
            let _entered = runtime.as_ref().map(Handle::enter);
            let answer = catch_unwind(AssertUnwindSafe(|| (token.0.source)(&request)));
            let answer = answer.unwrap_or_else(|_| Err(io::Error::other("the token's function has panicked")));
            token.lock().finish(answer, is_forced);
            token.0.returned.send_replace(());
        });
        if let Err(error) = thread {
            state.finish(Err(error), is_forced);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Ends a call of the source.
    fn finish(&mut self, answer: io::Result<String>, was_forced: bool) {
        let stored = answer.and_then(|text| self.store(text).map_err(io::Error::other));
        if let (Err(error), None) = (&stored, &self.failure) {
            tracing::warn!(%error, "the last credentials stay in use");
        }
        if was_forced {
            self.renewed_at = Some(retry::now());
            self.is_refused &= stored.is_err();
        }
        (self.is_asking, self.failure) = (false, stored.err().map(|error| error.to_string()));
    }

    fn store(&mut self, text: String) -> Result<(), Error> {
        if self.latest.as_ref().is_some_and(|latest| latest.text == text) {
            return Ok(());
        }
        let token = text.trim_start_matches(MARK).trim();
        crate::given_empty::refuse("a token", token)?;
        let mut header = HeaderValue::try_from(format!("Bearer {token}"))
            .map_err(|_| Error::Config { expected: "a token of one line", got: "control characters".to_owned() })?;
        header.set_sensitive(true);
        let number = self.latest.as_ref().map_or(0, |latest| latest.number + 1);
        let replaced = self.latest.replace(Arc::new(Issued { number, text, header }));
        (self.changed_at, self.is_refused) = (replaced.map(|_| retry::now()), false);
        Ok(())
    }
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token(hidden)")
    }
}

#[cfg(test)]
mod tests;
