//! Six hours without a partner, at three times the usual load. Seconds of cluster time pass as fast as they can be applied.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ticketrail_core::command::{
    Ack, Command, DependencySettings, Expire, ExpiredLease, Failure, InitCluster, QueueSettings, Tick, Unavailable,
    Verdict,
};
use ticketrail_core::query::{DeadReason, Delivery, Filter, MessageState, Stats};
use ticketrail_core::reply::{Answered, Handle};
use ticketrail_core::{
    Answer, Effect, Entry, LogPosition, MemView, Query, Request, Timestamp, answer, apply, invariants,
};

use super::{bound, enqueue, gateway, queue, receive, settle};

const HOUR: u64 = 3_600;
/// What the partner can bear: leases at one time, and messages a second with a burst.
const LEASED: usize = 20;
const RATE: usize = 2;
const BURST: usize = 5;

/// What the partner does with a payment.
#[derive(Clone, Copy, PartialEq)]
enum Partner {
    Works,
    Answers503,
    Hangs,
}

struct World {
    view: MemView,
    index: u64,
    stamp: u64,
    /// Payments that hang at the partner.
    hanging: usize,
    /// Leases granted in each of the last seconds.
    granted: VecDeque<usize>,
    attempts: BTreeMap<Bytes, u32>,
    acked: u64,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            view: MemView::new(),
            index: 0,
            stamp: 1_767_225_600_000,
            hanging: 0,
            granted: VecDeque::new(),
            attempts: BTreeMap::new(),
            acked: 0,
        };
        world.propose(vec![Request::anonymous(Command::InitCluster(InitCluster {
            secret: vec![7; 32].into(),
            restored_ms: 0,
        }))]);
        let settings = DependencySettings {
            max_leased: Some(LEASED as u64),
            rate_milli: Some(RATE as u64 * 1_000),
            burst: Some(BURST as u64),
            ..DependencySettings::default()
        };
        // So few that a message which pays for the outage would be dead soon.
        world.propose(bound(settings, QueueSettings { max_attempts: Some(5), ..QueueSettings::default() }));
        world
    }

    fn propose(&mut self, requests: Vec<Request>) -> (Vec<Answered>, Vec<Effect>) {
        self.index += 1;
        let at = LogPosition { term: 1, index: self.index };
        let outcome = apply(&self.view, at, &Entry::new(Timestamp(self.stamp), requests)).expect("no fault");
        self.view.commit(&outcome.writes);
        let replies = outcome.replies.into_iter().map(|reply| reply.expect("no refusal").answered.expect("an answer"));
        (replies.collect(), outcome.effects)
    }

    fn ask(&self, query: &Query) -> Answer {
        answer(&self.view, query).expect("no fault")
    }

    /// One second: new payments come, leases end, timers fire, and the workers take what they get.
    fn second(&mut self, payments: Vec<String>, partner: Partner) {
        self.stamp += 1_000;
        self.expire();
        while self.propose(vec![Request::anonymous(Command::Tick(Tick {}))]).1.contains(&Effect::TickAgain) {}
        if !payments.is_empty() {
            self.propose(vec![enqueue(payments.into_iter())]);
        }
        let mut granted = 0;
        loop {
            // More workers than the partner could bear.
            let (answers, _) = self.propose(vec![receive(100)]);
            let Some(Answered::Received(received)) = answers.into_iter().next() else { panic!("no receive") };
            if received.handles.is_empty() {
                break;
            }
            granted += received.handles.len();
            self.work(received.handles, partner);
        }
        self.granted.push_back(granted);
        self.check_limits();
    }

    fn expire(&mut self) {
        let Answer::Clock(clock) = self.ask(&Query::Clock) else { panic!("no clock") };
        let Answer::Leases(leases) = self.ask(&Query::Leases { after: None, limit: 1_000 }) else {
            panic!("no leases")
        };
        let over = leases.iter().filter(|lease| lease.deadline.0 <= clock.lease.0 + 1_000);
        let leases: Vec<ExpiredLease> = over
            .map(|lease| ExpiredLease {
                queue: lease.queue.0,
                sequence: lease.sequence,
                granted_index: lease.granted_index,
            })
            .collect();
        if !leases.is_empty() {
            let (answers, _) = self.propose(vec![Request::anonymous(Command::Expire(Expire { leases }))]);
            let Some(Answered::Expired(expired)) = answers.first() else { panic!("nothing expired") };
            self.hanging -= expired.count as usize;
        }
    }

    fn work(&mut self, handles: Vec<Handle>, partner: Partner) {
        let Answer::Deliveries(deliveries) = self.ask(&Query::Deliver(handles.into())) else { panic!("no deliveries") };
        let mut verdicts = Vec::new();
        for Delivery { token, content, .. } in deliveries {
            *self.attempts.entry(content.body.clone()).or_default() += 1;
            let failure = |code: &str| Failure { code: code.into(), text: String::new() };
            let unavailable = Verdict::Unavailable(Unavailable { failure: failure("503"), ..Unavailable::default() });
            verdicts.push((
                token,
                match (content.body.as_ref(), partner) {
                    // The worker cannot read it, and asks nobody.
                    (b"malformed", _) => Verdict::Reject(failure("DECODE")),
                    (_, Partner::Hangs) => {
                        self.hanging += 1;
                        continue;
                    }
                    (b"cursed", _) | (_, Partner::Answers503) => unavailable,
                    (_, Partner::Works) => {
                        self.acked += 1;
                        Verdict::Ack(Ack::default())
                    }
                },
            ));
        }
        if !verdicts.is_empty() {
            self.propose(vec![settle(verdicts)]);
        }
    }

    fn check_limits(&mut self) {
        assert!(self.hanging <= LEASED, "{} payments at a partner that bears {LEASED}", self.hanging);
        if self.granted.len() > 10 {
            self.granted.pop_front();
        }
        let mut sum = 0;
        for (seconds, granted) in self.granted.iter().rev().enumerate() {
            sum += granted;
            let most = BURST + RATE * seconds;
            assert!(sum <= most, "{sum} payments in {} seconds, but at most {most} are allowed", seconds + 1);
        }
    }

    fn stats(&self, name: &str) -> Stats {
        let answer = self.ask(&Query::Queue(queue(name)));
        let Answer::Queue(found) = answer else { panic!("expected a queue, but got {answer:?}") };
        found.map(|info| info.stats).unwrap_or_default()
    }
}

fn play(partner: Partner) {
    let mut world = World::new();
    let mut sent = 0;
    let mut payments = |second: u64, every: u64| {
        let is_due = second.is_multiple_of(every);
        sent += u64::from(is_due);
        is_due.then(|| format!("p-{second}")).into_iter().collect::<Vec<_>>()
    };
    for second in 0..600 {
        world.second(payments(second, 3), Partner::Works);
    }
    assert_eq!(world.stats("payment").depth(), 0);
    // Three times the load, for six hours.
    for second in 600..600 + 6 * HOUR {
        let mut come = payments(second, 1);
        match second {
            900 => come.push("cursed".into()),
            8_000 => come.push("malformed".into()),
            _ => {}
        }
        world.second(come, partner);
    }
    invariants::check_all(&world.view).expect("the invariants hold");
    let probes = world.attempts.values().sum::<u32>();
    assert!(probes < 2_000, "{probes} payments were sent to a partner that is down");
    // The partner is back. The probes find that out within a minute, and the backlog of hours goes at its pace.
    let from = 600 + 6 * HOUR;
    let mut seconds = 0;
    while world.stats("payment").depth() > 1 {
        world.second(payments(from + seconds, 3), Partner::Works);
        seconds += 1;
        assert!(seconds < 6 * HOUR, "the backlog does not end: {:?}", world.stats("payment"));
        assert!(seconds != 90 || world.stats("payment").acked > 200, "nothing goes {seconds} s after the recovery");
    }
    assert_eq!(world.acked, sent);
    assert_eq!(world.attempts[&Bytes::from_static(b"malformed")], 1);
    assert!(world.attempts[&Bytes::from_static(b"cursed")] > 20);
    let dead = Query::Peek {
        queue: queue("payment.dlq"),
        state: MessageState::Ready,
        after: Bytes::new(),
        limit: 10,
        filter: Filter::default(),
    };
    let Answer::Messages(Some(dead)) = world.ask(&dead) else { panic!("no dead letters") };
    let dead: Vec<_> = dead.messages.iter().map(|info| (&info.content.body[..], info.dead_letter.as_ref())).collect();
    let [(b"malformed", Some(letter))] = dead.as_slice() else { panic!("expected one dead letter, but got {dead:?}") };
    assert_eq!((letter.reason, letter.receive_count), (DeadReason::Rejected, 1));
    let Answer::Dependencies(found) = world.ask(&Query::Dependency(gateway())) else { panic!("no gateway") };
    assert!(found[0].breaker.opened <= 3, "{:?}", found[0].breaker);
    invariants::check_all(&world.view).expect("the invariants hold");
}

#[test]
fn a_partner_answers_503_for_six_hours() {
    play(Partner::Answers503);
}

#[test]
fn a_partner_hangs_for_six_hours() {
    play(Partner::Hangs);
}
