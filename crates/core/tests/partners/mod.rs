//! Histories of partners that are down, slow or gone. The naive model explains each answer, and all that must always hold is
//! checked after each entry.

mod outage;
#[cfg(feature = "planted")]
mod planted;

use bytes::Bytes;
use ticketrail_core::Request;
use ticketrail_core::command::{
    Ack, Command, Commit, Content, CreateQueue, DeleteQueue, DependencyNames, DependencyRef, DependencySettings,
    Enqueue, Expire, ExpiredLease, PutDependency, QueueRef, QueueSettings, Receive, Release, Settle, Tick, Unavailable,
    Verdict,
};
use ticketrail_core::query::{BreakerState, DependencyInfo};
use ticketrail_core::{Answer, Query};

use crate::harness::Machine;

pub(crate) fn gateway() -> DependencyRef {
    DependencyRef { namespace: "default".into(), name: "payment-gateway".into() }
}

pub(crate) fn queue(name: &str) -> QueueRef {
    QueueRef { namespace: "default".into(), name: name.into() }
}

/// A dependency, and the queue `payment` that names it.
pub(crate) fn bound(settings: DependencySettings, queue_settings: QueueSettings) -> Vec<Request> {
    let dependencies = Some(DependencyNames { names: vec![gateway().name] });
    let settings_of_queue = QueueSettings { dependencies, ..queue_settings };
    vec![
        Request::anonymous(Command::PutDependency(PutDependency {
            dependency: Some(gateway()),
            settings: Some(settings),
        })),
        Request::anonymous(Command::CreateQueue(CreateQueue {
            queue: Some(queue("payment")),
            settings: Some(settings_of_queue),
        })),
    ]
}

pub(crate) fn enqueue(bodies: impl Iterator<Item = String>) -> Request {
    let part = |body: String| Enqueue {
        message: Some(Content { body: body.into(), ..Content::default() }),
        ..Enqueue::default()
    };
    let enqueue = bodies.map(part).collect();
    Request::anonymous(Command::Commit(Commit { queues: vec![queue("payment")], enqueue, ..Commit::default() }))
}

pub(crate) fn receive(max: u32) -> Request {
    let queues = vec![queue("payment")];
    Request::anonymous(Command::Receive(Receive { queues, max, ..Receive::default() }))
}

pub(crate) fn settle(parts: Vec<(Bytes, Verdict)>) -> Request {
    let settle =
        parts.into_iter().map(|(token, verdict)| Settle { token, verdict: Some(verdict), report: None }).collect();
    Request::anonymous(Command::Commit(Commit { settle, ..Commit::default() }))
}

const HOUR_S: u32 = 3_600;

struct Story {
    machine: Machine,
}

impl Story {
    fn new(settings: DependencySettings, messages: usize) -> Result<Self, String> {
        #[cfg(feature = "planted")]
        crate::planting::plant_named();
        let mut machine = Machine::new()?;
        machine.propose(bound(settings, QueueSettings::default()))?;
        machine.propose(vec![enqueue((0..messages).map(|number| format!("p-{number}")))])?;
        Ok(Self { machine })
    }

    /// Receives up to `max` messages. Returns their tokens.
    fn receive(&mut self, max: u32) -> Result<Vec<Bytes>, String> {
        let (_, deliveries) = self.machine.propose_seen(vec![receive(max)])?;
        Ok(deliveries.into_iter().map(|delivery| delivery.token).collect())
    }

    fn settle(&mut self, tokens: impl IntoIterator<Item = Bytes>, verdict: &Verdict) -> Result<(), String> {
        let parts = tokens.into_iter().map(|token| (token, verdict.clone())).collect();
        self.machine.propose(vec![settle(parts)]).map(drop)
    }

    /// Time passes under one leader.
    fn pass(&mut self, mut ms: u64) -> Result<(), String> {
        while ms > 0 {
            let step = ms.min(5_000);
            (self.machine.stamp, ms) = (self.machine.stamp + step, ms - step);
            self.machine.propose(vec![Request::anonymous(Command::Tick(Tick {}))])?;
        }
        Ok(())
    }

    fn gateway(&self) -> Result<DependencyInfo, String> {
        let answer = self.machine.ask(&Query::Dependency(gateway()))?;
        let Answer::Dependencies(found) = answer else {
            return Err(format!("expected a dependency, but got {answer:?}"));
        };
        found.into_iter().next().ok_or_else(|| "there is no gateway".into())
    }

    fn state(&self) -> Result<BreakerState, String> {
        Ok(self.gateway()?.breaker.state)
    }
}

fn unavailable() -> Verdict {
    Verdict::Unavailable(Unavailable::default())
}

/// What 200 leases from before the outage say during it changes nothing: neither acks nor failures, neither while it is
/// open, half-open nor closed again.
#[test]
fn two_hundred_leases_are_out_when_the_breaker_opens() -> Result<(), String> {
    let settings = DependencySettings { breaker_signals: Some(5), ..DependencySettings::default() };
    let mut story = Story::new(settings, 250)?;
    let mut old = story.receive(205)?;
    story.settle(old.drain(..5), &unavailable())?;
    assert_eq!(story.state()?, BreakerState::Open);
    story.settle(old.drain(..50), &Verdict::Ack(Ack::default()))?;
    assert_eq!(story.state()?, BreakerState::Open);
    story.pass(5_000)?;
    let probe = story.receive(10)?;
    assert_eq!(probe.len(), 1);
    story.settle(old.drain(..50), &Verdict::Ack(Ack::default()))?;
    story.settle(old.drain(..50), &unavailable())?;
    assert_eq!(story.state()?, BreakerState::HalfOpen);
    story.settle(probe, &Verdict::Ack(Ack::default()))?;
    assert_eq!(story.state()?, BreakerState::Closed);
    story.settle(old, &unavailable())?;
    assert_eq!(story.state()?, BreakerState::Closed);
    Ok(())
}

/// The slots of a queue are free as soon as it is deleted.
#[test]
fn a_queue_with_five_hundred_leases_is_deleted() -> Result<(), String> {
    let settings = DependencySettings { max_leased: Some(500), ..DependencySettings::default() };
    let mut story = Story::new(settings, 600)?;
    assert_eq!(story.receive(1_000)?.len(), 500);
    let delete = Command::DeleteQueue(DeleteQueue { queue: Some(queue("payment")) });
    story.machine.propose(vec![Request::anonymous(delete)])?;
    let gateway = story.gateway()?;
    assert_eq!((gateway.leased, gateway.queues), (0, 0));
    let again = bound(DependencySettings::default(), QueueSettings::default());
    story.machine.propose(again)?;
    story.machine.propose(vec![enqueue((0..600).map(|number| number.to_string()))])?;
    assert_eq!(story.receive(1_000)?.len(), 500);
    Ok(())
}

/// A change of leader moves cluster time by a minute, which would be 30,000 messages at this rate.
#[test]
fn a_new_term_adds_no_credit() -> Result<(), String> {
    let settings = DependencySettings { rate_milli: Some(500_000), burst: Some(50), ..DependencySettings::default() };
    let mut story = Story::new(settings, 400)?;
    assert_eq!(story.receive(1_000)?.len(), 50);
    story.machine.term += 1;
    story.machine.stamp += 60_000;
    assert_eq!(story.receive(1_000)?.len(), 0);
    story.machine.stamp += 20;
    assert_eq!(story.receive(1_000)?.len(), 10);
    story.machine.stamp += 60_000;
    assert_eq!(story.receive(1_000)?.len(), 50);
    Ok(())
}

/// What an hour of good answers says is soon forgotten, and a few bad ones among many do not open the breaker.
#[test]
fn a_breaker_opens_when_half_of_the_recent_answers_are_bad() -> Result<(), String> {
    let settings = DependencySettings { breaker_signals: Some(5), ..DependencySettings::default() };
    let mut story = Story::new(settings, 600)?;
    for _ in 0..30 {
        let mut tokens = story.receive(10)?;
        story.settle(tokens.drain(..3), &unavailable())?;
        assert_eq!(story.state()?, BreakerState::Closed);
        story.settle(tokens, &Verdict::Ack(Ack::default()))?;
        story.pass(1_000)?;
    }
    for second in 1.. {
        let tokens = story.receive(10)?;
        story.settle(tokens, &unavailable())?;
        if story.state()? == BreakerState::Open {
            assert!((2..=20).contains(&second), "after {second} s");
            return Ok(());
        }
        story.pass(1_000)?;
    }
    Ok(())
}

/// One worker and a partner that hangs: a lease expires each minute. The message has attempts left when the breaker opens,
/// and loses none afterwards.
#[test]
fn a_partner_that_hangs_is_noticed_by_one_worker() -> Result<(), String> {
    let mut story = Story::new(DependencySettings::default(), 1)?;
    for _ in 0..HOUR_S {
        story.receive(1)?;
        story.pass(1_000)?;
        let leases = story.machine.leases()?.into_iter().map(|lease| ExpiredLease {
            queue: lease.queue.0,
            sequence: lease.sequence,
            granted_index: lease.granted_index,
        });
        let leases = leases.collect();
        story.machine.propose(vec![Request::anonymous(Command::Expire(Expire { leases }))])?;
    }
    let message = &story.machine.model.queues[0].messages[0];
    assert_eq!(message.failures, 4, "the fifth expired lease opened the breaker");
    assert!(message.holds > 20, "held {} times", message.holds);
    Ok(())
}

/// A worker that shuts down gives its probe back, and the next one goes at once.
#[test]
fn a_released_probe_is_followed_by_another() -> Result<(), String> {
    let settings = DependencySettings { breaker_signals: Some(1), ..DependencySettings::default() };
    let mut story = Story::new(settings, 3)?;
    let first = story.receive(1)?;
    story.settle(first, &unavailable())?;
    story.pass(5_000)?;
    let probe = story.receive(3)?;
    assert_eq!((probe.len(), story.receive(3)?.len()), (1, 0));
    story.settle(probe, &Verdict::Release(Release::default()))?;
    assert_eq!(story.receive(3)?.len(), 1);
    Ok(())
}
