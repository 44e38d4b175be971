//! A message with a key writes more records than a plain one. The largest requests must fit into an entry all the same.

use ticketrail_core::command::{Ack, Expire, ExpiredLease, Failure, Release, Retry, StartRedrive};
use ticketrail_core::limits::KEY_RULES;
use ticketrail_core::reply::SettleOutcome;

use super::*;

/// 1,000 groups of two messages. Each message has a key, a dedup id and a time to live of its own.
fn crowded() -> Labels {
    let mut labels = Labels::new(QueueSettings { key_rate_milli: Some(10), lease_ms: Some(1_000), ..by_seller() });
    labels.sends((0..2_000).map(|number| Enqueue {
        group: (number % 1_000).to_string(),
        dedup_id: number.to_string(),
        ttl_ms: 600_000,
        ..sold_by(number)
    }));
    labels
}

fn with_keyed_dead_letters(labels: &mut Labels) {
    labels.does(Command::CreateQueue(CreateQueue { queue: Some(queue("labels.dlq")), settings: Some(by_seller()) }));
}

#[test]
fn receives_of_a_thousand_with_auto_ack_end_early_and_are_never_refused() {
    let mut labels = crowded();
    labels.does(update("labels", QueueSettings { outcome_retention_ms: Some(60_000), ..QueueSettings::default() }));
    let mut left = 2_000;
    while left > 0 {
        let taken = labels.receives(1_000, true).taken.len();
        left -= taken;
        assert!(left == 0 || (taken > 100 && labels.is_woken()), "{taken} were taken");
    }
    labels.is_whole();
}

fn settles_a_thousand(verdict: &Verdict) -> Labels {
    let mut labels = crowded();
    with_keyed_dead_letters(&mut labels);
    let deliveries = labels.leases_all(1_000);
    labels.settles(&deliveries, verdict);
    labels.is_whole();
    labels
}

#[test]
fn a_thousand_leases_are_acked_at_once() {
    let mut labels = Labels::new(QueueSettings { key_rate_milli: Some(10), ..by_seller() });
    labels.sends((0..2_000).map(|number| Enqueue { dedup_id: number.to_string(), ..sold_by(number % 1_000) }));
    let deliveries = labels.leases_all(1_000);
    labels.settles(&deliveries, &Verdict::Ack(Ack::default()));
    assert_eq!(labels.info("labels").stats.acked, 1_000);
}

/// Each of these also makes the next message of its group ready. One entry cannot hold all that.
#[test]
fn independent_acks_that_do_not_fit_can_be_sent_again() {
    let mut labels = crowded();
    let verdict = Some(Verdict::Ack(Ack::default()));
    let ack = |one: Delivery| Settle { token: one.token, verdict: verdict.clone(), report: None };
    let mut settle: Vec<Settle> = labels.leases_all(1_000).into_iter().map(ack).collect();
    for _ in 0..3 {
        let commit = Commit { settle: settle.clone(), ..Commit::default() };
        let Answered::Committed(done) = labels.does(Command::Commit(commit)) else { panic!("expected its parts") };
        let mut outcomes = done.settled.into_iter().map(|part| part.outcome);
        settle.retain(|_| match outcomes.next().flatten() {
            Some(SettleOutcome::Acked(_)) => false,
            Some(SettleOutcome::Rejected(why)) if matches!(why.rejection, Some(Rejection::EntryFull(_))) => true,
            other => panic!("expected an ack or a full entry, but got {other:?}"),
        });
    }
    assert_eq!(labels.info("labels").stats.acked, 1_000);
    labels.is_whole();
}

#[test]
fn a_thousand_leases_are_given_back_at_once() {
    assert_eq!(settles_a_thousand(&Verdict::Release(Release::default())).info("labels").stats.ready, 1_000);
    assert_eq!(settles_a_thousand(&Verdict::Retry(Retry::default())).info("labels").stats.delayed, 1_000);
}

#[test]
fn a_thousand_dead_letters_with_keys_are_redriven() {
    let mut labels = crowded();
    with_keyed_dead_letters(&mut labels);
    for deliveries in labels.leases_all(1_000).chunks(250) {
        labels.settles(deliveries, &Verdict::Reject(Failure::default()));
    }
    labels.does(Command::StartRedrive(StartRedrive { queue: Some(queue("labels.dlq")), ..StartRedrive::default() }));
    for _ in 0..20 {
        labels.waits(1);
    }
    assert_eq!(labels.info("labels").stats.redriven, 1_000);
    labels.is_whole();
}

/// One entry has no room for them all, so the leader proposes `Expire` again for those that remain.
#[test]
fn a_thousand_leases_expire_into_dead_letters_with_keys() {
    let mut labels = crowded();
    with_keyed_dead_letters(&mut labels);
    labels.does(update("labels", QueueSettings { max_attempts: Some(1), ..QueueSettings::default() }));
    labels.leases_all(1_000);
    labels.waits(1_000);
    for _ in 0..10 {
        let Answer::Leases(leases) = labels.ask(&Query::Leases { after: None, limit: 1_000 }) else { panic!("leases") };
        let leases = leases.iter().map(|lease| ExpiredLease {
            queue: lease.queue.0,
            sequence: lease.sequence,
            granted_index: lease.granted_index,
        });
        labels.does(Command::Expire(Expire { leases: leases.collect() }));
    }
    assert_eq!(labels.info("labels.dlq").stats.ready, 1_000);
    labels.is_whole();
}

#[test]
fn thousands_of_messages_reach_their_end_in_the_same_millisecond() {
    let mut labels = crowded();
    with_keyed_dead_letters(&mut labels);
    labels.does(update("labels", QueueSettings { on_expired: Some(1), ..QueueSettings::default() }));
    for _ in 0..60 {
        labels.waits(10_000);
    }
    assert_eq!(labels.info("labels.dlq").stats.ready, 2_000);
    labels.is_whole();
}

#[test]
fn a_queue_has_ten_thousand_rules() {
    let mut labels = Labels::new(by_seller());
    for key in 0..KEY_RULES {
        labels.does(rule("labels", &key.to_string(), paused(true)));
    }
    let refused = labels.tries(rule("labels", "one more", paused(true)));
    assert!(matches!(&refused, Err(Rejection::Invalid(wrong)) if wrong.reason.contains("10000 rules")), "{refused:?}");
    // A rule that exists can be changed, and its deletion makes room.
    labels.does(rule("labels", "0", KeyRule { weight: Some(2), ..KeyRule::default() }));
    labels.does(rule("labels", "1", paused(false)));
    labels.does(rule("labels", "one more", paused(true)));
}
