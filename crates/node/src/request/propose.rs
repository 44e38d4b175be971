//! A command of a client, from its arrival to its answer. It may take several attempts, at this node or at the leader,
//! all under one request id.

use std::sync::Arc;

use ticketrail_core::admission::{is_about_a_session, strip_failures};
use ticketrail_core::planted::{Bug, is_planted};
use ticketrail_core::{Command, Rejection, Request};
use tokio::time::timeout_at;

use crate::call::caller::Source;
use crate::call::sessions::{Sessions, Slot, is_spoiled};
use crate::call::{Call, CallError, Done, Unavailable};
use crate::leader::proposal_queue::{PendingRequest, reply_channel};
use crate::request::admission::Admitted;
use crate::request::attempt::{Attempt, Route, Target};
use crate::request::forwarding::follower::ForwardLimits;
use crate::request::shared::Shared;
use crate::system::clock::Instant;

impl Shared {
    /// Puts a command through the log. Refuses it if this node is shutting down.
    pub(crate) async fn call(self: &Arc<Self>, call: Call) -> Result<Done, CallError> {
        self.call_for(Source::default(), call).await
    }

    /// The same for a client.
    pub(crate) async fn call_for(self: &Arc<Self>, source: Source, call: Call) -> Result<Done, CallError> {
        self.ensure_serving()?;
        self.propose_with_retries(source, call).await
    }

    /// Puts a command through the log, even while this node is shutting down.
    pub(crate) async fn propose_with_retries(self: &Arc<Self>, source: Source, call: Call) -> Result<Done, CallError> {
        Self::check_shape(&call.command)?;
        let deadline = self.config.clock.now() + call.timeout;
        // `finalize_upgrade` has checked the members. No client can send this command.
        if !matches!(call.command, Command::UseFormat(_)) {
            self.check_format(call.command.format(), deadline)
                .await
                .map_err(|error| self.final_error(error, call.repeat))?;
        }
        let Call { command, id, mut repeat, timeout: _, audit, fences } = call;
        // These commands need no session of this node: to renew or end a session twice has the same effect as once.
        // Their rejection can also say that a session has ended, but it means the caller's session and not one of ours.
        let ours = id.is_none() && !is_about_a_session(&command);
        let mut request = match id {
            Some(id) => Request::of(id, command),
            None => Request::anonymous(command),
        };
        request.audit = audit;
        request.fences = fences;
        let mut slot: Option<Slot> = None;
        let mut route = Route::new(self);
        loop {
            if self.forwarding.has_ended() {
                return Err(self.final_error(CallError::Unavailable(Unavailable::Draining), repeat));
            }
            if self.is_cut_off() {
                return Err(self.no_leader(repeat));
            }
            let place = route.target();
            let admitted = match (place, &request.command) {
                (Target::Local, Some(command)) => Some(self.admit(command, id.as_ref(), repeat)?),
                (Target::Local, None) | (Target::Remote(_) | Target::Stopped, _) => None,
            };
            if ours && slot.is_none() {
                let Some(reserved) = self.reserve(&self.sessions, source, deadline).await else {
                    return Err(self.final_error(self.no_slot(&self.sessions), repeat));
                };
                request.id = Some(reserved.assign(self.config.clock.now()));
                slot = Some(reserved);
            }
            let attempt = match (place, admitted) {
                (Target::Local, Some(admitted)) => {
                    self.propose_here(request.clone(), slot.clone(), repeat, admitted, deadline).await
                }
                (Target::Remote(leader), _) => {
                    let bound = ForwardLimits::until(deadline, leader, route.seen());
                    let proposed = self.in_reach(self.propose_at(bound, &request, repeat)).await;
                    proposed.unwrap_or_else(|| Attempt::Failed(self.unknown()))
                }
                (Target::Local, None) | (Target::Stopped, _) => {
                    Attempt::Failed(CallError::Unavailable(Unavailable::NoQuorum))
                }
            };
            match attempt {
                Attempt::Done(done) => return Ok(done),
                Attempt::Rejected(rejection) => match (rejection, slot.take()) {
                    // This node's own session has ended, so this attempt did nothing, and the next one uses another
                    // session. But the log has also forgotten whether an earlier attempt took effect.
                    (rejection, Some(slot)) if is_spoiled(&rejection) => {
                        slot.spoiled();
                        if repeat && !matches!(rejection, Rejection::SessionWindow(_)) {
                            return Err(self.unknown());
                        }
                    }
                    (rejection, _) => return Err(CallError::Rejected(rejection)),
                },
                Attempt::Elsewhere(hint) => route.elsewhere(hint, deadline).await,
                Attempt::InDoubt => {
                    repeat = true;
                    if is_planted(Bug::DoubtForgotten) {
                        (repeat, request.id) = (false, None);
                    }
                    route.wait(deadline).await;
                }
                Attempt::Failed(error) => return Err(self.final_error(error, repeat)),
            }
            if let Some(reason) = self.broken.reason() {
                return Err(CallError::Broken(reason));
            }
            if self.config.clock.now() >= deadline {
                return Err(self.no_leader(repeat));
            }
        }
    }

    /// Makes one attempt at this node.
    pub(crate) async fn propose_here(
        self: &Arc<Self>,
        mut request: Request,
        slot: Option<Slot>,
        repeat: bool,
        admitted: Admitted,
        deadline: Instant,
    ) -> Attempt<Done> {
        if let Some(command) = request.command.as_mut().filter(|_| self.disk.is_very_low()) {
            strip_failures(command);
        }
        if let Some(command) = &request.command {
            self.workers.settle(command);
        }
        let ready = admitted.ready;
        let mut reservation = self.in_flight.reservation(admitted.demands, admitted.dedup_ids, request.id);
        if admitted.claims {
            reservation.claim();
        }
        let (asked, mut waiting) = reply_channel();
        let pending = PendingRequest::new(request, repeat, asked, slot, Some(reservation));
        let served =
            || ready.into_iter().flat_map(|(queue, ready)| self.waiting_receives.join(&queue, ready)).collect();
        if let Err(queued_bytes) = self.queue.push(pending, served) {
            return Attempt::Failed(CallError::Overloaded { queued_bytes });
        }
        match self.in_reach(timeout_at(deadline, &mut waiting.outcome)).await {
            Some(Ok(Ok(resolution))) => {
                Attempt::of(resolution, |reply, term| Done { reply, origin: self.origin_of(term) })
            }
            // The proposer has stopped without an answer.
            Some(Ok(Err(_))) => Attempt::Failed(self.unknown()),
            Some(Err(_)) | None if waiting.cancel_state.withdraw() => Attempt::Failed(self.not_proposed()),
            Some(Err(_)) | None => Attempt::Failed(self.unknown()),
        }
    }

    /// The error when the time is up and no session had a free slot. If there is no session at all, no leader has
    /// answered yet.
    pub(crate) fn no_slot(&self, sessions: &Sessions) -> CallError {
        if self.reaches_leader() && sessions.has_any() {
            CallError::Overloaded { queued_bytes: self.queue.bytes() }
        } else {
            CallError::Unavailable(Unavailable::NoQuorum)
        }
    }

    /// The error when the time is up and this attempt was never in the log.
    fn not_proposed(&self) -> CallError {
        if self.commits() {
            CallError::Overloaded { queued_bytes: self.queue.bytes() }
        } else {
            CallError::Unavailable(Unavailable::NoQuorum)
        }
    }
}
