//! A client that receives and settles.

use std::time::Duration;

use bytes::Bytes;
use ticketrail_history::format::Verdict;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::at_work::Shift;
use crate::caller::{Caller, Held, Part, Parts};
use crate::load::Phase;
use crate::plan::Plan;
use crate::producer::{between, message};
use crate::shape::Own;
use ticketrail_poll::{due, pass_async};

/// How long a worker waits after a failed receive.
const AGAIN: Duration = Duration::from_millis(100);
/// How long after the end of its lease a late ack is sent.
const TOO_LONG: Duration = Duration::from_millis(1_500);

/// What a worker does with a delivery.
enum Fate {
    Settle(Verdict),
    Commit,
    Silent,
    Overrun,
    Race,
}

/// A lease that is settled too late on purpose.
struct Late {
    due: Instant,
    token: Bytes,
}

/// Receives from its `own` queues and settles until the load ends. In [`Phase::Drain`], it acks every message.
pub(crate) async fn run(mut caller: Caller, plan: Plan, own: Vec<String>, phase: watch::Receiver<Phase>, shift: Shift) {
    let mut late: Vec<Late> = Vec::new();
    let mut sent = Own::default();
    let mut shift = Some(shift);
    loop {
        let now = *phase.borrow();
        match now {
            Phase::Load => {}
            // From here on, this client enqueues nothing.
            Phase::Drain => drop(shift.take()),
            Phase::Stop => return,
        }
        overrun(&mut caller, &mut late).await;
        let max = caller.rng().u32(1..=plan.max.max(1));
        if own == [plan.once()] {
            if caller.take(&plan.once(), max, plan.wait).await.is_err() {
                pass_async(AGAIN).await;
            }
            continue;
        }
        let mut queues = own.clone();
        if caller.rng().u8(0..100) < plan.mix.pairs {
            // One more queue beside its own, but never the one with messages that are acked as they are received.
            let others: Vec<String> =
                plan.queues().into_iter().filter(|other| !own.contains(other) && *other != plan.once()).collect();
            queues.extend(others.get(caller.rng().usize(0..others.len().max(1))).cloned());
        }
        let Ok(held) = caller.receive(&queues, max, plan.wait, plan.lease).await else {
            pass_async(AGAIN).await;
            continue;
        };
        if now == Phase::Drain {
            let parts: Vec<_> = held.iter().map(|held| acked(held.token.clone())).collect();
            if !parts.is_empty() {
                // The history records the result. Unsettled messages are delivered again.
                let _ = caller.settle(&parts).await;
            }
            continue;
        }
        work(&mut caller, &plan, held, &mut late, &mut sent).await;
    }
}

async fn work(caller: &mut Caller, plan: &Plan, held: Vec<Held>, late: &mut Vec<Late>, own: &mut Own) {
    let (mut parts, mut racing) = (Vec::new(), Vec::new());
    for held in held {
        pass_async(between(&plan.work, caller.rng())).await;
        if caller.rng().u8(0..100) < plan.mix.extends {
            // The history records the result. Unsettled messages are delivered again.
            let _ = caller.extend(std::slice::from_ref(&held.token), plan.lease).await;
        }
        match fate(plan, held.delivery.dead.is_some(), caller.rng()) {
            Fate::Settle(verdict) => {
                let speaks = verdict == Verdict::Ack && caller.rng().u8(0..100) < plan.mix.outputs;
                let output = if speaks { Bytes::copy_from_slice(&held.delivery.v.to_be_bytes()) } else { Bytes::new() };
                parts.push(Part { token: held.token, verdict, output });
            }
            Fate::Commit => commit(caller, plan, held.token, own).await,
            Fate::Race => racing.push(held.token),
            Fate::Silent => caller.see("silent"),
            Fate::Overrun => {
                caller.see("overruns");
                late.push(Late { due: held.since + plan.lease + TOO_LONG, token: held.token });
            }
        }
    }
    if !parts.is_empty() {
        let _ = caller.settle(&parts).await;
    }
    if !racing.is_empty() {
        race(caller, plan.lease, racing).await;
    }
}

/// Extends leases, and acks them one lease later. Both calls take about as long to arrive, so the ack races with the expiry.
async fn race(caller: &mut Caller, lease: Duration, tokens: Vec<Bytes>) {
    let ends = Instant::now() + lease;
    // The history records both results.
    let _ = caller.extend(&tokens, lease).await;
    due(Some(ends)).await;
    let _ = caller.settle(&tokens.into_iter().map(acked).collect::<Vec<_>>()).await;
}

/// Acks in a commit that enqueues a follow-up message. Sometimes the commit also cancels or reschedules an earlier one.
async fn commit(caller: &mut Caller, plan: &Plan, token: Bytes, own: &mut Own) {
    let next = plan.next();
    let (message, body) = message(caller, plan, &next);
    let mut parts = Parts { settle: vec![acked(token)], ..Parts::default() };
    match caller.rng().u8(0..4) {
        0 => parts.cancel.extend(own.take(caller.rng())),
        1 => parts.reschedule.extend(own.move_one(plan, caller.rng())),
        _ => {}
    }
    parts.enqueue.push((next.clone(), message.clone(), body));
    // The history records the result. Unsettled messages are delivered again.
    if let Ok(outcomes) = caller.commit(&parts).await {
        for outcome in &outcomes {
            own.note(&next, &message, outcome, caller.rng());
        }
    }
}

fn acked(token: Bytes) -> Part {
    Part { token, verdict: Verdict::Ack, output: Bytes::new() }
}

/// Settles the leases whose late settlement is due.
async fn overrun(caller: &mut Caller, late: &mut Vec<Late>) {
    let now = Instant::now();
    let parts: Vec<_> = late.extract_if(.., |late| late.due <= now).map(|late| acked(late.token)).collect();
    if !parts.is_empty() {
        let _ = caller.settle(&parts).await;
    }
}

/// Chooses what to do with a delivery. Dead letters are acked, because a message that fails in a dead-letter queue
/// stays there.
fn fate(plan: &Plan, is_dead: bool, rng: &mut fastrand::Rng) -> Fate {
    let mix = &plan.mix;
    if is_dead {
        return Fate::Settle(Verdict::Ack);
    }
    let fates = [
        (mix.commits, Fate::Commit),
        (mix.retries, Fate::Settle(Verdict::Retry { d: rng.bool().then(|| rng.u64(0..1_000)) })),
        (mix.rejects, Fate::Settle(Verdict::Reject)),
        (mix.releases, Fate::Settle(Verdict::Release)),
        (mix.silent, Fate::Silent),
        (mix.overruns, Fate::Overrun),
        (mix.races, Fate::Race),
    ];
    let dice = rng.u8(0..100);
    let mut below = 0u8;
    for (share, fate) in fates {
        below = below.saturating_add(share);
        if dice < below {
            return fate;
        }
    }
    Fate::Settle(Verdict::Ack)
}
