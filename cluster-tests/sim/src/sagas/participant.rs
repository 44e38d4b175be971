//! Workers that carry out steps of sagas, and undo them. Until all is calm, they fail, die and dawdle as the seed says.

use std::time::Duration;

use bytes::Bytes;
use ticketrail_poll::pass_async;
use ticketrail_proto::v1;
use ticketrail_proto::v1::queue_service_client::QueueServiceClient;
use ticketrail_proto::v1::settle_result::Outcome;
use ticketrail_proto::v1::settlement::Verdict;

use super::definitions::{QUEUES, duration};
use super::ledger::{Begun, Of, ToUndo};
use super::order::{OWN, Order, PARTNER, SCORE, can_be_declined, is_declined, is_silent};
use super::versions::changes_workers;
use super::{Aim, HOST, Shared, is_hopeless, is_refused};
use crate::nodes::{Nodes, request_id};
use crate::rng::Rng;

/// How long a receive waits.
const WAIT: Duration = Duration::from_millis(500);
/// The pause after a receive that failed, and how long a worker is away that has died.
const AGAIN: Duration = Duration::from_millis(100);
/// How long slow work takes. It must be over within the time-out of a call.
const SLOW: (u64, u64) = (200, 800);

/// A worker.
pub(super) struct Participant {
    /// What it shares with the others.
    pub shared: Shared,
    /// Its random numbers.
    pub rng: Rng,
    /// The lease that it asks for.
    pub lease: Duration,
}

/// What happens to a worker while it has a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// It does its work.
    Works,
    /// It cannot now.
    Fails,
    /// It never can.
    Rejects,
    /// It never can, and knows that no other attempt could.
    Declines,
    /// It dies before its work is done.
    DiesBefore,
    /// It dies between its work and its ack.
    DiesAfter,
    /// It acks after its lease has ended.
    IsLate,
}

impl Participant {
    /// Works until the run ends.
    pub(super) async fn run(mut self) {
        loop {
            match self.receive().await {
                Some(delivery) => self.carry_out(delivery).await,
                None => pass_async(AGAIN).await,
            }
        }
    }

    async fn receive(&mut self) -> Option<v1::Delivery> {
        // Each time another queue comes first, so that all get their turn.
        let mut queues = QUEUES.map(str::to_owned);
        let first = usize::try_from(self.rng.below(QUEUES.len() as u64)).unwrap_or(0);
        queues.rotate_left(first);
        let [queue, more_queues @ ..] = queues;
        // Without an id, a node releases the leases unless the layer of the real server tells it that they were sent.
        let request = v1::ReceiveRequest {
            request_id: request_id(&mut self.rng),
            queue,
            more_queues: more_queues.into(),
            max_messages: 1,
            answers_checks: true,
            wait: Some(duration(WAIT)),
            lease: Some(duration(self.lease)),
            ..v1::ReceiveRequest::default()
        };
        let receive = |channel| async move { QueueServiceClient::new(channel).receive(request).await };
        let received = self.shared.nodes.ask(&mut self.rng, WAIT, receive).await.ok()?;
        received.deliveries.into_iter().next()
    }

    async fn carry_out(&mut self, delivery: v1::Delivery) {
        let Some(v1::SagaDelivery { saga: Some(saga), step, undo, check, .. }) = delivery.saga else {
            return self.shared.wrong(format!("expected a message of a saga, but got {:?}", delivery.message));
        };
        let of = (saga.id, step);
        if check {
            return self.answer_check(&of, delivery.lease_token).await;
        }
        self.check(&of, undo, delivery.message.as_ref().map_or(&[], |message| &message.body));
        let fate = if undo { self.fate() } else { self.fate_of_step(&of, delivery.receive_count) };
        let what = if undo { "undo" } else { "do" };
        self.shared.tell(format_args!("{what} {of:?} as {}: {fate:?}", delivery.receive_count));
        let verdict = if undo { self.undo(&of, fate).await } else { self.call(&of, fate).await };
        match verdict {
            Some(verdict) => {
                if fate == Fate::IsLate {
                    if delivery.receive_count == 1 {
                        self.keep_slot(delivery.lease_token.clone()).await;
                    }
                    pass_async(self.lease + AGAIN).await;
                }
                let ends_it = !matches!(verdict, Verdict::Retry(_));
                let vouches = matches!(verdict, Verdict::Reject(v1::Reject { no_effect: true, .. }));
                // A worker cannot vouch for the attempts in the queue from which its message has moved.
                let vouches = vouches && !(self.shared.has_drafts && changes_workers(&of.1));
                let aimed = self.shared.aim.lock().take_if(|aim| ends_it && aim.of == of && aim.undo == undo);
                let node = aimed.map(|aim| self.arm(&aim));
                match self.settle(node, delivery.lease_token, verdict).await {
                    Some(Outcome::Acked(_)) => self.shared.ledger.acked(&of, undo),
                    Some(Outcome::Dropped(_)) if vouches => self.shared.ledger.vouched(&of),
                    Some(_) | None => {}
                }
            }
            None => pass_async(AGAIN).await,
        }
    }

    /// Tells a restored cluster whether a step still stands.
    async fn answer_check(&mut self, of: &Of, lease_token: Bytes) {
        let page = self.shared.ledger.page(of);
        let verdict = match (page.barred, page.in_force) {
            (true, _) => reject("STEP_UNDONE"),
            (false, true) => Verdict::Ack(v1::Ack::default()),
            (false, false) => reject("NO_RECORD"),
        };
        self.shared.tell(format_args!("check {of:?}: {verdict:?}"));
        self.settle(None, lease_token, verdict).await;
    }

    /// Extends the lease of overdue work once. If the saga has withdrawn the step, the lease then outlives it.
    async fn keep_slot(&mut self, lease_token: Bytes) {
        pass_async(self.lease / 2).await;
        let extension =
            v1::Extension { lease_token, lease: Some(duration(self.lease)), overdue: true, ..Default::default() };
        let request = v1::ExtendRequest { extensions: vec![extension], ..Default::default() };
        let extend = |channel| async move { QueueServiceClient::new(channel).extend(request).await };
        let is_answered = self.shared.nodes.ask(&mut self.rng, Duration::ZERO, extend).await.is_ok();
        self.shared.tell(format_args!("overdue; answered: {is_answered}"));
    }

    /// Notes a message that must not have come, or not yet.
    fn check(&self, of: &Of, undo: bool, body: &[u8]) {
        let Some(order) = Order::of(&of.0) else { return };
        if order.body(&of.1).as_ref().map(String::as_bytes) != Some(body) {
            self.shared.wrong(format!("expected the item or the input for {of:?}, but got {}", body.escape_ascii()));
        }
        let own = self.shared.ledger.page(&(of.0.clone(), OWN.to_owned()));
        if of.1 == PARTNER && !undo && own.in_force {
            self.shared.wrong(format!("expected no {of:?} while the courier is on the way: {own:?}"));
        }
    }

    /// Carries out a step. `None`: the worker has died.
    async fn call(&mut self, of: &Of, fate: Fate) -> Option<Verdict> {
        match self.shared.ledger.begin(of, self.shared.now()) {
            Begun::Refused => return Some(reject("STEP_UNDONE")),
            Begun::Before => return Some(done(of)),
            Begun::Call => {}
        }
        if fate == Fate::DiesBefore {
            return None;
        }
        self.work().await;
        if let Fate::Fails | Fate::Rejects = fate {
            let is_certain = self.shared.ledger.fail(of);
            return Some(if fate == Fate::Rejects && is_certain { reject("NEVER") } else { retry(None) });
        }
        if fate == Fate::Declines {
            return Some(if self.shared.ledger.decline(of) { declined(of) } else { retry(None) });
        }
        let took_effect = self.shared.ledger.take_effect(of);
        (fate != Fate::DiesAfter).then(|| if took_effect { done(of) } else { declined(of) })
    }

    /// Undoes a step. `None`: the worker has died.
    async fn undo(&mut self, of: &Of, fate: Fate) -> Option<Verdict> {
        match self.shared.ledger.begin_undo(of, self.shared.now()) {
            ToUndo::Nothing => return Some(ack(of, true)),
            ToUndo::Wait(left) => return Some(retry(Some(left))),
            ToUndo::Effect if is_hopeless(of) => return Some(reject("NEVER")),
            ToUndo::Effect => {}
        }
        match fate {
            Fate::DiesBefore => return None,
            Fate::Fails | Fate::Rejects | Fate::Declines => return Some(retry(None)),
            Fate::Works | Fate::DiesAfter | Fate::IsLate => {}
        }
        self.work().await;
        self.shared.ledger.undo(of);
        (fate != Fate::DiesAfter).then(|| ack(of, true))
    }

    async fn work(&mut self) {
        let (from, to) = if !self.shared.is_calm() && self.rng.chance(10) { SLOW } else { (0, 40) };
        pass_async(self.rng.millis(from, to)).await;
    }

    fn fate_of_step(&mut self, of: &Of, receive_count: u32) -> Fate {
        if is_declined(of) {
            return if receive_count == 1 { Fate::Fails } else { Fate::Declines };
        }
        if is_refused(of) && !self.shared.has_taken_over {
            return Fate::Rejects;
        }
        let fate = self.fate();
        if fate == Fate::Rejects && can_be_declined(of) && self.rng.chance(50) { Fate::Declines } else { fate }
    }

    fn fate(&mut self) -> Fate {
        if self.shared.is_calm() {
            return Fate::Works;
        }
        match self.rng.below(100) {
            0..10 => Fate::Fails,
            10..16 => Fate::Rejects,
            16..22 => Fate::DiesBefore,
            22..32 => Fate::DiesAfter,
            32..37 => Fate::IsLate,
            _ => Fate::Works,
        }
    }

    /// Lays the trap for a node. Returns it alone, so that the ack goes there.
    fn arm(&self, aim: &Aim) -> Nodes {
        let Shared { nodes, trap, .. } = &self.shared;
        let Some(victim) = nodes.hosts.get(aim.victim) else { return nodes.clone() };
        let others = nodes.hosts.iter().filter(|host| *host != victim).map(|host| host.to_string());
        let others = others.chain([HOST.to_owned()]).collect();
        trap.arm(victim.clone(), aim.point, output(&aim.of, aim.undo), others);
        nodes.only(victim)
    }

    /// Settles a message at one of the `nodes`, by default of all. Returns what the cluster has confirmed. If nothing, the
    /// message may come again.
    async fn settle(&mut self, nodes: Option<Nodes>, lease_token: Bytes, verdict: Verdict) -> Option<Outcome> {
        let settlements = vec![v1::Settlement { lease_token, verdict: Some(verdict) }];
        let request = v1::SettleRequest { settlements, ..Default::default() };
        let settle = |channel| async move { QueueServiceClient::new(channel).settle(request).await };
        let aimed = nodes.is_some();
        let settled =
            nodes.unwrap_or_else(|| self.shared.nodes.clone()).ask(&mut self.rng, Duration::ZERO, settle).await;
        if aimed && settled.is_ok() {
            self.shared.trap.answered();
        }
        settled.ok()?.results.pop()?.outcome
    }
}

/// What a worker says of a step that has taken effect.
fn done(of: &Of) -> Verdict {
    if is_silent(of) { retry(None) } else { ack(of, false) }
}

/// Its text is the step's output, by which the trap knows it.
fn declined(of: &Of) -> Verdict {
    let text = String::from_utf8_lossy(&output(of, false)).into_owned();
    Verdict::Reject(v1::Reject { code: "DECLINED".to_owned(), text, no_effect: true, ..Default::default() })
}

/// The output says what was done.
fn ack(of: &Of, undo: bool) -> Verdict {
    Verdict::Ack(v1::Ack { output: output(of, undo) })
}

/// The output of a step, or of its undo.
pub(super) fn output((id, step): &Of, undo: bool) -> Bytes {
    let text = format!("{} {step} of {id}.", if undo { "undo" } else { "do" });
    Order::of(id).filter(|_| step == SCORE).map(|order| order.score(&text)).unwrap_or(text).into()
}

fn reject(code: &str) -> Verdict {
    Verdict::Reject(v1::Reject { code: code.to_owned(), text: String::new(), no_effect: false, ..Default::default() })
}

fn retry(delay: Option<Duration>) -> Verdict {
    Verdict::Retry(v1::Retry {
        code: "LATER".to_owned(),
        text: String::new(),
        delay: delay.map(duration),
        ..Default::default()
    })
}
