//! What stories meet, by name: laws over stories that meet nothing would say nothing.

pub(crate) mod keys;

use std::collections::BTreeMap;

use ticketrail_core::Rejection;
use ticketrail_core::command::{Command, Commit, Receive};
use ticketrail_core::query::{BreakerState, DeadReason, LimitKind, RunOutcome};
use ticketrail_core::reply::{
    Answered, CancelOutcome, Committed, EnqueueOutcome, EnqueueResult, First, PublishOutcome, RescheduleOutcome,
    SettleOutcome,
};

use crate::harness::{Machine, Replies};

/// All that stories should meet.
pub(crate) const ALL: [&str; 50] = [
    "blocked",
    "breakers closed by a probe",
    "breakers opened",
    "breakers that send probes",
    "cancelled",
    "commits over a bound",
    "commits that fell",
    "copies of events",
    "dead by attempts",
    "dead by expiry",
    "dead by holds",
    "dead by rejection",
    "dead by their group",
    "dropped",
    "duplicates",
    "duplicates of acked ones",
    "duplicates of dead letters",
    "duplicates of dropped ones",
    "duplicates of expired ones",
    "events published twice",
    "events refused",
    "expired",
    "fences held",
    "held",
    "ids used again",
    "leases of holders over",
    "lines blocked",
    "lines that follow",
    "no credit",
    "no such namespace",
    "no such topic",
    "notes left",
    "old epochs",
    "outcomes",
    "parked",
    "redrives that wait",
    "redriven",
    "replays",
    "runs cancelled",
    "runs finished",
    "runs missed",
    "runs skipped",
    "reschedules of nothing",
    "shed",
    "shed for events",
    "superseded",
    "singletons held by another",
    "taken for good",
    "too late",
    "would wait too long",
];

/// Counts what an entry and the state after it show.
pub(crate) fn count(machine: &Machine, replies: &Replies, seen: &mut BTreeMap<&'static str, u64>) {
    let mut add = |name, times: u64| *seen.entry(name).or_default() += times;
    let mut refusals: Vec<Rejection> = Vec::new();
    for reply in replies {
        match reply {
            Err(rejection) => refusals.push(rejection.clone()),
            Ok(reply) => {
                add("replays", u64::from(reply.replayed));
                match &reply.answered {
                    Some(Answered::Received(received)) => add("taken for good", received.taken.len() as u64),
                    Some(Answered::Committed(committed)) => {
                        refusals.extend(refused_parts(committed));
                        committed.enqueued.iter().filter_map(ended_first).for_each(|name| add(name, 1));
                    }
                    Some(_) | None => {}
                }
            }
        }
    }
    for rejection in refusals {
        if let Some(name) = name_of(&rejection) {
            add(name, 1);
        }
    }
    let (_, entry) = machine.log.last().expect("an entry");
    for (request, reply) in entry.requests.iter().zip(replies) {
        if let Some(Command::Commit(Commit { fences, .. }) | Command::Receive(Receive { fences, .. })) =
            &request.command
        {
            add("fences held", u64::from(reply.is_ok() && !fences.is_empty()));
        }
    }
    for singleton in &machine.model.singletons.all {
        add("notes left", u64::from(!singleton.info(0).note.is_empty()));
    }
    for topic in &machine.model.topics {
        add("copies of events", topic.stats.copies);
        add("events published twice", topic.stats.duplicates);
        add("events refused", topic.stats.refused);
        add("shed for events", topic.stats.shed);
    }
    for schedule in &machine.model.schedules {
        let info = &schedule.info;
        let ended = |outcome| info.runs.iter().filter(|run| run.outcome == outcome).count() as u64;
        add("runs skipped", info.skipped);
        add("runs missed", info.missed);
        add("runs finished", ended(RunOutcome::Acked) + ended(RunOutcome::DeadLettered));
        add("runs cancelled", ended(RunOutcome::Cancelled));
    }
    for dependency in &machine.model.dependencies {
        let breaker = machine.model.dependency_info(dependency).breaker;
        let is_closed = breaker.state == BreakerState::Closed;
        add("breakers opened", breaker.opened);
        add("breakers closed by a probe", u64::from(is_closed && breaker.opened > 0 && breaker.by_hand.is_none()));
        add("breakers that send probes", u64::from(breaker.state == BreakerState::HalfOpen));
    }
    for (index, queue) in machine.model.queues.iter().enumerate() {
        let limits = machine.model.limits(index);
        add("no credit", u64::from(limits.iter().any(|limit| limit.kind == LimitKind::Rate && limit.free == 0)));
        keys::met(machine, queue).into_iter().for_each(|name| add(name, 1));
        let stats = queue.stats();
        for (name, times) in [
            // Without a dead letter only a commit goes over a bound.
            ("commits over a bound", if stats.moved_in == 0 { stats.over_bound } else { 0 }),
            ("expired", stats.expired_dropped),
            ("held", stats.held),
            ("cancelled", stats.cancelled),
            ("dropped", stats.dropped),
            ("duplicates", stats.duplicates),
            ("lines blocked", stats.groups_blocked),
            ("outcomes", stats.retained),
            ("parked", u64::from(stats.oldest_delayed_head_at.is_some())),
            ("blocked", stats.blocked),
            ("lines that follow", queue.following_groups.len() as u64),
            ("redriven", queue.redrives.iter().map(|redrive| redrive.info.done).sum()),
            (
                "redrives that wait",
                queue.redrives.iter().filter(|redrive| redrive.info.waits_for.is_some()).count() as u64,
            ),
            ("superseded", queue.redrives.iter().map(|redrive| redrive.info.stayed.superseded).sum()),
        ] {
            add(name, times);
        }
        for message in &queue.messages {
            let Some(dead) = &message.dead_letter else { continue };
            let name = match dead.reason {
                DeadReason::Attempts => "dead by attempts",
                DeadReason::Rejected => "dead by rejection",
                DeadReason::Expired => "dead by expiry",
                DeadReason::Group => "dead by their group",
                DeadReason::Held => "dead by holds",
            };
            add(name, 1);
        }
    }
}

/// How the first message of a duplicate ended, if it has.
fn ended_first(part: &EnqueueResult) -> Option<&'static str> {
    let Some(EnqueueOutcome::Enqueued(enqueued)) = &part.outcome else { return None };
    match enqueued.first.as_ref()? {
        First::Acked(_) => Some("duplicates of acked ones"),
        First::DeadLettered(_) => Some("duplicates of dead letters"),
        First::Dropped(_) => Some("duplicates of dropped ones"),
        First::Expired(_) => Some("duplicates of expired ones"),
        First::Ready(_) | First::Delayed(_) | First::Blocked(_) | First::Leased(_) => None,
    }
}

/// Why parts of a commit were refused.
fn refused_parts(committed: &Committed) -> Vec<Rejection> {
    let settled = committed.settled.iter().filter_map(|part| match &part.outcome {
        Some(SettleOutcome::Rejected(why)) => why.rejection.clone(),
        Some(_) | None => None,
    });
    let cancelled = committed.cancelled.iter().filter_map(|part| match &part.outcome {
        Some(CancelOutcome::Rejected(why)) => why.rejection.clone(),
        Some(_) | None => None,
    });
    let rescheduled = committed.rescheduled.iter().filter_map(|part| match &part.outcome {
        Some(RescheduleOutcome::Rejected(why)) => why.rejection.clone(),
        Some(_) | None => None,
    });
    let enqueued = committed.enqueued.iter().filter_map(|part| match &part.outcome {
        Some(EnqueueOutcome::Rejected(why)) => why.rejection.clone(),
        Some(_) | None => None,
    });
    let published = committed.published.iter().filter_map(|part| match &part.outcome {
        Some(PublishOutcome::Rejected(why)) => why.rejection.clone(),
        Some(_) | None => None,
    });
    settled.chain(cancelled).chain(rescheduled).chain(published).chain(enqueued).collect()
}

fn name_of(rejection: &Rejection) -> Option<&'static str> {
    let of_bound = |name: &str| matches!(rejection, Rejection::Full(full) if full.bound == name);
    let names = [
        ("too late", matches!(rejection, Rejection::TooLate(_))),
        ("reschedules of nothing", matches!(rejection, Rejection::MessageNotFound(_))),
        ("commits that fell", matches!(rejection, Rejection::PartRefused(_))),
        ("ids used again", matches!(rejection, Rejection::RequestIdReused(_))),
        ("no such topic", matches!(rejection, Rejection::TopicNotFound(_))),
        ("no such namespace", matches!(rejection, Rejection::NamespaceNotFound(_))),
        ("singletons held by another", matches!(rejection, Rejection::SingletonHeld(_))),
        ("leases of holders over", matches!(rejection, Rejection::SingletonLost(lost) if lost.epoch == lost.current)),
        ("old epochs", matches!(rejection, Rejection::SingletonLost(lost) if lost.epoch < lost.current)),
        ("shed", of_bound("shed")),
        ("full keys", of_bound("key_max_depth")),
        ("would wait too long", of_bound("max_wait")),
    ];
    names.into_iter().find(|(_, is)| *is).map(|(name, _)| name)
}
