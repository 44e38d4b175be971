//! Opens sessions under random ids. Clients ask for theirs. A task opens and renews this node's own sessions, for calls
//! without a request id.

use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::command::OpenSession;
use ticketrail_core::reply::Answered;
use ticketrail_core::{Command, Rejection, Request};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::call::sessions::{RENEW_EVERY, Sessions};
use crate::call::{Call, CallError, Done};
use crate::leader::proposal_queue::PendingRequest;
use crate::request::attempt::{Attempt, Route, Target};
use crate::request::forwarding::follower::ForwardLimits;
use crate::request::shared::Shared;

/// The pause after a session could not be opened.
const PAUSE: Duration = Duration::from_millis(500);
/// How long an attempt may take to find the leader and get its answer.
const PATIENCE: Duration = Duration::from_secs(10);

/// Runs until the node stops.
pub(crate) async fn run(shared: Arc<Shared>, mut stop: watch::Receiver<bool>) {
    tokio::select! {
        () = keep(&shared) => {}
        // The sender lives as long as the node.
        _ = stop.wait_for(|stop| *stop) => {}
    }
}

async fn keep(shared: &Arc<Shared>) {
    let (mut lead, mut raft_status) = (shared.lead.clone(), shared.raft_status.clone());
    let pools = [&shared.sessions, &shared.poll_sessions];
    loop {
        lead.mark_unchanged();
        raft_status.mark_unchanged();
        let was_led = shared.has_heard_a_leader();
        // Sessions are opened ahead of need, so that the first call does not wait for one.
        for pool in pools {
            while pool.is_short() && can_ask(shared) {
                open(shared, pool).await;
            }
        }
        tokio::select! {
            () = shared.sessions.wanted() => {}
            () = shared.poll_sessions.wanted() => {}
            () = sleep(RENEW_EVERY / 6), if can_ask(shared) => {
                for pool in pools {
                    renew(shared, pool).await;
                }
            }
            () = shared.peers.led(), if !was_led => {}
            // These fail only when the node stops, which ends this task.
            Ok(()) = lead.changed() => {}
            Ok(()) = raft_status.changed() => {}
        }
    }
}

/// Whether there is a leader to ask: this node if it is ready, or another one that it has heard. A node without a session does not
/// serve, so none begins to serve on the strength of a leader that it only remembers.
fn can_ask(shared: &Shared) -> bool {
    shared.leads() || (shared.has_heard_a_leader() && matches!(shared.target(), Target::Remote(_)))
}

impl Shared {
    /// Opens a session for a client. It counts against the limits of `share`.
    pub(crate) async fn open_session(self: &Arc<Self>, share: u32, timeout: Duration) -> Result<Done, CallError> {
        let (by, share) = (self.config.clock.now() + timeout, Some(share));
        loop {
            let command = Command::OpenSession(OpenSession { renew: 0, session: self.draw_session()?, share });
            let timeout = by.saturating_duration_since(self.config.clock.now());
            match self.call(Call { command, id: None, repeat: false, timeout, audit: None, fences: Vec::new() }).await {
                Err(CallError::Rejected(Rejection::SessionExists(_))) => {}
                outcome => return outcome,
            }
        }
    }

    /// Draws the id of a session. It must be hard to guess, because any client that knows it can use the session.
    fn draw_session(&self) -> Result<u64, CallError> {
        loop {
            match self.config.random.bytes().map(u64::from_be_bytes) {
                Ok(0 | u64::MAX) => {}
                Ok(id) => return Ok(id),
                Err(error) => {
                    self.broken.report(error.to_string());
                    return Err(CallError::Broken(error.to_string()));
                }
            }
        }
    }
}

async fn open(shared: &Arc<Shared>, pool: &Arc<Sessions>) {
    let Ok(session) = shared.draw_session() else { return sleep(PAUSE).await };
    match propose(shared, OpenSession { renew: 0, session, share: None }).await {
        Attempt::Done(done) => {
            if let Some(Answered::SessionOpened(opened)) = done.reply.answered {
                shared.first_entry.get_or_init(|| done.reply.index);
                pool.add(opened.session, shared.config.clock.now());
            }
        }
        Attempt::Rejected(rejection) => {
            tracing::warn!(?rejection, "no session for calls without a request id");
            sleep(PAUSE).await;
        }
        // The caller tries again when there is a leader. If this session was opened all the same, it expires unused.
        Attempt::Elsewhere(_) | Attempt::InDoubt | Attempt::Failed(_) => sleep(PAUSE).await,
    }
}

async fn renew(shared: &Arc<Shared>, pool: &Sessions) {
    for session in pool.stale(shared.config.clock.now()) {
        match propose(shared, OpenSession { renew: session, ..OpenSession::default() }).await {
            Attempt::Done(_) => pool.renewed(session, shared.config.clock.now()),
            Attempt::Rejected(Rejection::SessionExpired(_)) => pool.remove(session),
            Attempt::Rejected(_) | Attempt::Elsewhere(_) | Attempt::InDoubt | Attempt::Failed(_) => {}
        }
    }
}

async fn propose(shared: &Arc<Shared>, open: OpenSession) -> Attempt<Done> {
    let by = shared.config.clock.now() + PATIENCE;
    let mut route = Route::new(shared);
    loop {
        let command = Command::OpenSession(open);
        let attempt = match route.target() {
            Target::Local => propose_here(shared, command).await,
            Target::Remote(leader) => {
                let bound = ForwardLimits::until(by, leader, route.seen());
                shared.propose_at(bound, &Request::anonymous(command), false).await
            }
            Target::Stopped => return Attempt::Elsewhere(None),
        };
        match attempt {
            Attempt::Elsewhere(hint) if shared.config.clock.now() < by => route.elsewhere(hint, by).await,
            Attempt::Elsewhere(_) | Attempt::Done(_) | Attempt::Rejected(_) | Attempt::InDoubt | Attempt::Failed(_) => {
                return attempt;
            }
        }
    }
}

async fn propose_here(shared: &Shared, command: Command) -> Attempt<Done> {
    let (pending, waiting) = PendingRequest::own(command);
    shared.queue.push_own(vec![pending]);
    match waiting.outcome.await {
        Ok(resolution) => Attempt::of(resolution, |reply, term| Done { reply, origin: shared.origin_of(term) }),
        Err(_) => Attempt::InDoubt,
    }
}
