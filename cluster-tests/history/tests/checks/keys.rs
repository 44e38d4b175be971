//! The limits of keys, in the log and by the clients' clock; and priorities in a queue with keys.

use ticketrail_history::format::{BY_HEADER, KeyLimit, KeyRule, RuleChange};

use crate::hand::*;

const KEYS: &str = "keys";

fn keyed(set: Settings) -> Settings {
    Settings { key_by: Some(BY_HEADER.into()), ..set }
}

fn two_leases() -> Settings {
    keyed(Settings { key_max_leased: Some(2), ..Settings::default() })
}

/// One message a second, and a burst of two.
fn slow() -> Settings {
    keyed(Settings { key_rate: Some(1_000), key_burst: Some(2), ..Settings::default() })
}

fn of(key: &str, v: u64) -> NewMessage {
    NewMessage { more: Some(Box::new(More { k: key.into(), ..More::default() })), ..message(v) }
}

fn rule_of_a(rule: KeyRule) -> RuleChange {
    RuleChange { k: "a".into(), rule, replace: false }
}

fn pause(paused: bool) -> RuleChange {
    rule_of_a(KeyRule { paused: Some(paused), ..KeyRule::default() })
}

/// A log with a queue, and one message for each of these keys. Their values begin at 1.
fn log(set: Settings, keys: &[&str]) -> Hand {
    let mut hand = Hand::new();
    hand.applied(0, None, Command::Create { q: orders(), set }, Applied::Changed { q: 1 });
    (1..).zip(keys).for_each(|(v, key)| hand.entered(0, of(key, v), taken_in(v)));
    hand
}

/// The same as its clients saw it, within 100 ms.
fn seen(set: Settings, keys: &[&str]) -> Hand {
    let mut hand = Hand::new();
    hand.ok(0, 5, Call::Create { q: orders(), set }, Answer::Changed { q: 1 });
    (1..).zip(keys).for_each(|(v, key)| hand.put(10 * v, 10 * v + 5, of(key, v), taken_in(v)));
    hand
}

impl Hand {
    /// Grants the messages from `first` on in the log, at these times of the lease clock.
    fn granting(mut self, first: u64, times: &[u64]) -> Self {
        (first..).zip(times).for_each(|(v, lc)| self.granted(*lc, v, 1, v.into()));
        self
    }

    fn ruling(mut self, lc: u64, put: RuleChange) -> Self {
        self.applied(lc, None, Command::PutKeyRule { q: orders(), put }, Applied::Changed { q: 1 });
        self
    }

    fn updating(mut self, set: Settings) -> Self {
        self.applied(0, None, Command::Update { q: orders(), set }, Applied::Changed { q: 1 });
        self
    }

    /// Clients receive the messages from `first` on, at these times.
    fn receiving(mut self, first: u64, times: &[u64]) -> Self {
        (first..).zip(times).for_each(|(v, t)| self.receive(*t, t + 5, delivery(v, 1, v.into())));
        self
    }
}

#[test]
fn the_log_shows_a_lease_beyond_max_leased() {
    log(two_leases(), &["a", "a", "b"]).granting(1, &[0, 0, 0]).passes(KEYS);
    log(two_leases(), &["a"; 3]).granting(1, &[0, 0, 0]).flagged(KEYS, "has 3 leases, but its max_leased is 2");
    for (how, outcome) in [(Verdict::Ack, SettleOutcome::Acked), (Verdict::Release, SettleOutcome::Readied)] {
        let mut hand = log(two_leases(), &["a"; 3]).granting(1, &[0, 0]);
        hand.settled(0, 1, how, outcome);
        hand.granting(3, &[0]).passes(KEYS);
    }
    let mut hand = log(two_leases(), &["a"; 3]).granting(1, &[0, 0]);
    hand.settled(0, 1, Verdict::Extend { lease: 5_000 }, SettleOutcome::Extended { left: 5_000 });
    hand.granting(3, &[0]).flagged(KEYS, "has 3 leases");
}

#[test]
fn an_expired_lease_keeps_its_slot_until_it_is_ended() {
    log(two_leases(), &["a"; 3]).granting(1, &[0, 0, 6_000]).flagged(KEYS, "has 3 leases");
    let mut hand = log(two_leases(), &["a"; 3]).granting(1, &[0, 0]);
    let l = vec![ExpiredLease { queue: 1, sequence: 1, granted: 5 }];
    hand.applied(6_000, None, Command::Expire { l }, Applied::Expired { l: vec![(0, SettleOutcome::Readied)] });
    hand.granting(3, &[6_000]).passes(KEYS);
}

#[test]
fn a_rule_overrides_the_queue_and_a_lower_limit_ends_no_lease() {
    let most = |max_leased| rule_of_a(KeyRule { max_leased: Some(max_leased), ..KeyRule::default() });
    log(two_leases(), &["a"; 3]).ruling(0, most(0)).granting(1, &[0, 0, 0]).passes(KEYS);
    log(two_leases(), &["a"; 2]).granting(1, &[0, 0]).ruling(0, most(1)).passes(KEYS);
    log(two_leases(), &["a"; 2]).ruling(0, most(1)).granting(1, &[0, 0]).flagged(KEYS, "max_leased is 1");
    let mut hand = log(two_leases(), &["a"; 3]).ruling(0, most(3));
    hand.applied(0, None, Command::DeleteKeyRule { q: orders(), k: "a".into() }, Applied::Removed { n: 1 });
    hand.granting(1, &[0, 0, 0]).flagged(KEYS, "max_leased is 2");
}

#[test]
fn the_empty_key_and_older_messages_have_no_limits_but_a_key_outlasts_key_by() {
    log(two_leases(), &[""; 3]).granting(1, &[0, 0, 0]).passes(KEYS);
    log(Settings::default(), &["a"; 3]).updating(two_leases()).granting(1, &[0, 0, 0]).passes(KEYS);
    let off = Settings { key_by: Some(String::new()), ..Settings::default() };
    log(two_leases(), &["a"; 3]).updating(off).granting(1, &[0, 0, 0]).flagged(KEYS, "has 3 leases");
}

#[test]
fn the_log_shows_a_lease_beyond_the_rate() {
    log(slow(), &["a"; 4]).granting(1, &[0, 0, 1_000, 2_000]).passes(KEYS);
    log(slow(), &["a"; 3]).granting(1, &[0, 0, 999]).flagged(KEYS, "beyond its burst of 2");
    // A quiet time saves no more than the burst.
    log(slow(), &["a"; 4]).granting(1, &[0, 9_000, 9_000, 9_000]).flagged(KEYS, "beyond its burst of 2");
    let faster = rule_of_a(KeyRule { rate: Some(100_000), ..KeyRule::default() });
    log(slow(), &["a"; 3]).granting(1, &[0, 0]).ruling(0, faster).granting(3, &[10]).passes(KEYS);
    let heavier = rule_of_a(KeyRule { weight: Some(2), ..KeyRule::default() });
    log(slow(), &["a"; 3]).granting(1, &[0, 0]).ruling(0, heavier).granting(3, &[10]).flagged(KEYS, "beyond");
}

#[test]
fn time_without_a_leader_adds_no_credit() {
    let mut hand = log(slow(), &["a"; 3]).granting(1, &[0, 0, 10]);
    hand.audit.last_mut().expect("a grant").ts += 60_000;
    hand.flagged(KEYS, "beyond its burst of 2");
}

#[test]
fn the_log_shows_a_lease_during_a_pause() {
    log(slow(), &["a"]).ruling(0, pause(true)).granting(1, &[0]).flagged(KEYS, "it is paused");
    log(slow(), &["b", "a"]).ruling(0, pause(true)).granting(1, &[0]).passes(KEYS);
    log(slow(), &["a"]).ruling(0, pause(true)).ruling(0, pause(false)).granting(1, &[0]).passes(KEYS);
}

#[test]
fn the_log_shows_a_message_beyond_max_depth() {
    let shallow = |ttl| keyed(Settings { key_max_depth: Some(2), ttl, ..Settings::default() });
    log(shallow(None), &["a", "a", "b"]).passes(KEYS);
    log(shallow(None), &["a"; 3]).flagged(KEYS, "beside 2 others, but its max_depth is 2");
    // A tick may have ended those that have expired.
    log(shallow(Some(1_000)), &["a"; 3]).passes(KEYS);
    let mut hand = log(shallow(None), &["a"; 2]);
    hand.applied(0, None, Command::Purge { q: orders() }, Applied::Removed { n: 2 });
    hand.entered(0, of("a", 3), taken_in(3));
    hand.passes(KEYS);
    for atomic in [true, false] {
        let mut hand = log(shallow(None), &["b", "a", "a"]).granting(1, &[0]);
        let (s, e) = (vec![settle(1, Verdict::Ack)], vec![EnqueuePart { q: orders(), m: of("a", 4) }]);
        let done = Applied::Committed { s: vec![SettleOutcome::Acked], c: vec![], t: vec![], e: vec![taken_in(4)] };
        hand.applied(0, None, Command::Commit { s, c: vec![], t: vec![], e, atomic, auto: false }, done);
        assert_eq!(hand.found(KEYS).is_empty(), atomic, "only an atomic commit is exempt");
    }
}

#[test]
fn clients_hold_too_many_leases() {
    seen(two_leases(), &["a", "a", "b"]).receiving(1, &[100, 110, 120]).passes(KEYS);
    seen(two_leases(), &["a"; 3]).receiving(1, &[100, 110, 120]).flagged(KEYS, "clients held 3 leases");
    // The first lease may have expired, or an ack without an answer may have ended it.
    seen(two_leases(), &["a"; 3]).receiving(1, &[100, 110, 5_100]).passes(KEYS);
    let mut hand = seen(two_leases(), &["a"; 3]).receiving(1, &[100, 110, 120]);
    hand.raw(118, 0, Call::Settle { s: vec![settle(1, Verdict::Ack)] }, None);
    hand.passes(KEYS);
}

#[test]
fn clients_get_messages_too_fast() {
    seen(slow(), &["a"; 4]).receiving(1, &[100, 100, 1_100, 2_100]).passes(KEYS);
    seen(slow(), &["a"; 4]).receiving(1, &[100, 100, 1_100, 1_900]).flagged(KEYS, "clients got 4 messages");
    // A slow receive may have got its message at any time before its answer.
    let mut hand = seen(slow(), &["a"; 3]).receiving(1, &[100, 100]);
    hand.receive(100, 1_200, delivery(3, 1, 3));
    hand.passes(KEYS);
}

#[test]
fn clients_get_a_message_of_a_paused_key() {
    let paused = |receive_at: u64, resume_at: Option<u64>| {
        let mut hand = seen(slow(), &["a"]);
        hand.ok(100, 110, Call::PutKeyRule { q: orders(), put: pause(true) }, Answer::Changed { q: 0 });
        if let Some(t) = resume_at {
            hand.raw(t, 0, Call::DeleteKeyRule { q: orders(), k: "a".into() }, None);
        }
        hand.receiving(1, &[receive_at])
    };
    paused(120, None).flagged(KEYS, "was paused");
    paused(120, Some(200)).flagged(KEYS, "was paused");
    // The receive overlaps the pause, or follows a change whose outcome is unknown.
    paused(108, None).passes(KEYS);
    paused(300, Some(200)).passes(KEYS);
}

#[test]
fn a_run_must_reach_the_limits_that_it_is_for() {
    let expecting = |mut hand: Hand, limit| {
        hand.meta.expect.key_limits = [(limit, 1)].into();
        hand
    };
    for limit in KeyLimit::ALL {
        expecting(log(slow(), &["a"]).granting(1, &[0]), limit).invalid(limit.name());
    }
    let all = Settings { key_max_leased: Some(2), ..slow() };
    let mut hand = log(all, &["b", "b", "a"]).ruling(0, pause(true)).granting(1, &[0, 0]);
    hand.entered(0, of("b", 4), EnqueueOutcome::No(Refusal { key: Some("b".into()), ..Refusal::new("QUEUE_FULL") }));
    let report = expecting(hand, KeyLimit::Depth).report();
    let count = |limit: KeyLimit| report.met().find(|(what, _)| *what == limit.name()).map(|(_, count)| count);
    assert_eq!(KeyLimit::ALL.map(count), [Some(1), Some(1), Some(2), Some(1)]);
    assert!(report.checks.iter().all(|(name, findings)| !name.starts_with(KEYS) || findings.invalid.is_empty()));
}

#[test]
fn a_higher_priority_comes_first_within_a_key_and_if_it_is_older() {
    let passing_over = |key: &str, is_older: bool| {
        let mut hand = log(if is_older { Settings::default() } else { slow() }, &[]);
        let urgent = EnqueueOutcome::In { id: MessageId { priority: 9, ..id(1) }, seq: 1, at: 0, dup: None };
        hand.entered(0, of(key, 1), urgent);
        let mut hand = hand.updating(slow());
        hand.entered(0, of("a", 2), taken_in(2));
        hand.granting(2, &[0])
    };
    passing_over("b", false).passes("priorities");
    passing_over("a", false).flagged("priorities", "with priority 9 was ready");
    passing_over("b", true).flagged("priorities", "with priority 9 was ready");
}
