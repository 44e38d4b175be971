//! No bound is passed by one message, however producers, batches and workers come together.

use std::cell::Cell;
use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::{Config, FileFailurePersistence, TestRunner};
use ticketrail_core::Rejection;
use ticketrail_core::admission::Demand;
use ticketrail_core::command::{
    Ack, Command, Commit, Enqueue, QueueSettings, Receive, Settle, Shed, ShedRule, Tick, Verdict,
};
use ticketrail_core::reply::{Answered, Committed, EnqueueOutcome, EnqueueResult, Received};

use crate::admission::leader::{Leader, enqueue, message, orders, refuse};

/// One message of a producer.
#[derive(Debug, Clone)]
struct Sent {
    bytes: u64,
    priority: u32,
    delay_ms: u64,
    group: Option<u8>,
}

impl Sent {
    fn part(&self) -> Enqueue {
        Enqueue {
            priority: Some(self.priority),
            delay_ms: self.delay_ms,
            group: self.group.map(|group| format!("g{group}")).unwrap_or_default(),
            ..message(self.bytes as usize)
        }
    }
}

/// The request of one producer.
#[derive(Debug, Clone)]
struct Batch {
    messages: Vec<Sent>,
    all_or_nothing: bool,
}

/// The requests of one log entry.
#[derive(Debug, Clone)]
struct Round {
    pass_ms: u64,
    acks: usize,
    receives: u32,
    batches: Vec<Batch>,
}

/// Few values, so that messages meet the bounds in every way.
fn round() -> impl Strategy<Value = Round> {
    let delay_ms = prop_oneof![3 => Just(0), 1 => 1..1_500u64];
    let group = prop_oneof![3 => Just(None), 1 => (0..3u8).prop_map(Some)];
    let sent = (1..12u64, 0..10u32, delay_ms, group);
    let sent = sent.prop_map(|(bytes, priority, delay_ms, group)| Sent { bytes, priority, delay_ms, group });
    let batch = (proptest::collection::vec(sent, 1..6), any::<bool>());
    let batch = batch.prop_map(|(messages, all_or_nothing)| Batch { messages, all_or_nothing });
    let batches = proptest::collection::vec(batch, 0..6);
    (0..450u64, 0..5usize, 0..5u32, batches).prop_map(|(pass_ms, acks, receives, batches)| Round {
        pass_ms,
        acks,
        receives,
        batches,
    })
}

/// Bounds; 0: none. The rate is the expected one: a story ends before the workers' own rate is measured.
#[derive(Debug, Clone)]
struct Bounds {
    max_depth: u64,
    max_bytes: u64,
    max_wait_ms: u64,
    rate_milli: u64,
    /// Above so many percent of the depth, priorities below this are refused.
    shed: Option<(u32, u32)>,
}

fn bounds() -> impl Strategy<Value = Bounds> {
    let or_none = |range: std::ops::Range<u64>| prop_oneof![1 => Just(0), 2 => range];
    let shed = proptest::option::of((0..100u32, 1..10u32));
    (or_none(1..25), or_none(5..150), or_none(1_000..10_000), 500..3_000u64, shed).prop_map(
        |(max_depth, max_bytes, max_wait_ms, rate_milli, shed)| Bounds {
            max_depth,
            max_bytes,
            max_wait_ms,
            rate_milli,
            shed,
        },
    )
}

impl Bounds {
    fn settings(&self) -> QueueSettings {
        let rule = |(above_percent, below_priority)| ShedRule { above_percent, below_priority };
        QueueSettings {
            max_depth: Some(self.max_depth),
            max_bytes: Some(self.max_bytes),
            max_wait_ms: Some(self.max_wait_ms),
            expected_rate_milli: Some(self.rate_milli),
            shed: Some(Shed { rules: self.shed.map(rule).into_iter().collect() }),
            ..QueueSettings::default()
        }
    }

    /// Whether there is room for one more message.
    fn admit(&self, held: &Held, sent: &Sent) -> bool {
        let deep = self.max_depth == 0 || held.messages < self.max_depth;
        let large = self.max_bytes == 0 || held.bytes + sent.bytes <= self.max_bytes;
        let sheds = self.shed.is_some_and(|(above, below)| {
            self.max_depth > 0 && sent.priority < below && held.messages >= self.max_depth * u64::from(above) / 100
        });
        // So many messages take 1,000,000 ms at this rate, in thousandths a second.
        let soon = (held.waiting + 1) * 1_000_000 <= self.max_wait_ms * self.rate_milli;
        deep && large && !sheds && (soon || self.max_wait_ms == 0 || sent.delay_ms > 0)
    }
}

/// What a queue holds, as the bounds count it.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Held {
    messages: u64,
    bytes: u64,
    /// For a worker, or behind their group.
    waiting: u64,
}

impl Held {
    fn add(&mut self, sent: &Sent) {
        self.messages += 1;
        self.bytes += sent.bytes;
        self.waiting += u64::from(sent.delay_ms == 0);
    }
}

/// The naive model: a list of messages, counted anew each time.
#[derive(Default)]
struct Messages(BTreeMap<u64, Message>);

struct Message {
    bytes: u64,
    due_ms: u64,
    is_leased: bool,
}

impl Messages {
    /// What is held after the tick at `now`.
    fn held(&self, now: u64) -> Held {
        let waits = |message: &&Message| !message.is_leased && message.due_ms <= now;
        Held {
            messages: self.0.len() as u64,
            bytes: self.0.values().map(|message| message.bytes).sum(),
            waiting: self.0.values().filter(waits).count() as u64,
        }
    }
}

/// How often something happened in all stories: a test that meets nothing would say nothing.
#[derive(Default)]
struct Met {
    refused_early: Cell<usize>,
    refused_in_log: Cell<usize>,
    exactly_full: Cell<usize>,
    over_by_due: Cell<usize>,
}

fn count(cell: &Cell<usize>, by: usize) {
    cell.set(cell.get() + by);
}

struct Story<'a> {
    bounds: &'a Bounds,
    leader: Leader,
    messages: Messages,
    leases: Vec<(u64, Bytes)>,
    met: &'a Met,
}

impl Story<'_> {
    fn play(&mut self, round: &Round) -> Result<(), String> {
        let batches = self.admit(&round.batches)?;
        self.leader.now_ms += round.pass_ms;
        let acked: Vec<_> = self.leases.drain(..round.acks.min(self.leases.len())).collect();
        for (sequence, _) in &acked {
            self.messages.0.remove(sequence);
        }
        let ack = |(_, token)| Settle { token, verdict: Some(Verdict::Ack(Ack::default())), report: None };
        // The whole round is one entry.
        let mut commands = vec![
            Command::Tick(Tick {}),
            Command::Commit(Commit { settle: acked.into_iter().map(ack).collect(), ..Commit::default() }),
        ];
        if round.receives > 0 {
            let (queues, max) = (vec![orders()], round.receives);
            commands.push(Command::Receive(Receive { queues, max, ..Receive::default() }));
        }
        let first = commands.len();
        commands.extend(batches.iter().map(|batch| Command::Commit(commit(batch))));
        let mut replies = self.leader.propose(commands)?;
        let enqueues = replies.split_off(first);
        for reply in replies {
            let reply = reply.map_err(|why| format!("a worker was refused: {why:?}"))?;
            if let Some(Answered::Received(Received { handles, .. })) = reply.answered {
                for (handle, delivery) in handles.clone().iter().zip(self.leader.deliveries(handles)?) {
                    let message =
                        self.messages.0.get_mut(&handle.place.sequence).ok_or("a message that was not sent")?;
                    message.is_leased = true;
                    self.leases.push((handle.place.sequence, delivery.token));
                }
            }
        }
        for (batch, reply) in batches.iter().zip(enqueues) {
            match reply.map(|reply| reply.answered) {
                Ok(Some(Answered::Committed(Committed { enqueued, .. }))) => self.enqueued(batch, &enqueued)?,
                Err(Rejection::PartRefused(_)) if batch.all_or_nothing => self.refused(batch)?,
                other => return Err(format!("expected a commit's answer, but got {other:?}")),
            }
        }
        self.compare()
    }

    /// Leaves out what the leader refuses without a log entry. It may do so only if there is no room beside all that is
    /// on its way.
    fn admit(&self, batches: &[Batch]) -> Result<Vec<Batch>, String> {
        let info = self.leader.queue()?;
        let (mut demand, mut held) = (Demand::default(), self.messages.held(self.leader.now_ms));
        let mut admitted = Vec::new();
        for batch in batches {
            let refused = refuse(&info, &mut demand, &commit(batch));
            let before = held;
            let fits = batch.messages.iter().map(|sent| {
                let fits = self.bounds.admit(&held, sent);
                if batch.all_or_nothing || refused.is_none() {
                    held.add(sent);
                }
                fits
            });
            let fits: Vec<bool> = fits.collect();
            let may_refuse = if batch.all_or_nothing { fits.contains(&false) } else { !fits.contains(&true) };
            match refused {
                None => admitted.push(batch.clone()),
                Some(_) if may_refuse => {
                    held = before;
                    count(&self.met.refused_early, 1);
                }
                Some(why) => return Err(format!("there is room for {batch:?} beside {before:?}, but got {why:?}")),
            }
        }
        Ok(admitted)
    }

    /// Each message is taken if and only if there is room for it.
    fn enqueued(&mut self, batch: &Batch, results: &[EnqueueResult]) -> Result<(), String> {
        if results.len() != batch.messages.len() {
            return Err(format!("expected a result for each of {batch:?}, but got {results:?}"));
        }
        let now = self.leader.now_ms;
        for (sent, result) in batch.messages.iter().zip(results) {
            let held = self.messages.held(now);
            let fits = self.bounds.admit(&held, sent);
            match &result.outcome {
                Some(EnqueueOutcome::Enqueued(enqueued)) if fits => {
                    let message = Message { bytes: sent.bytes, due_ms: now + sent.delay_ms, is_leased: false };
                    self.messages.0.insert(enqueued.place.sequence, message);
                }
                Some(EnqueueOutcome::Rejected(_)) if !fits => count(&self.met.refused_in_log, 1),
                other => return Err(format!("room for {sent:?} beside {held:?}: {fits}, but got {other:?}")),
            }
        }
        Ok(())
    }

    /// A batch is refused as a whole if and only if one of its messages finds no room.
    fn refused(&self, batch: &Batch) -> Result<(), String> {
        let before = self.messages.held(self.leader.now_ms);
        let mut held = before;
        for sent in &batch.messages {
            if !self.bounds.admit(&held, sent) {
                count(&self.met.refused_in_log, 1);
                return Ok(());
            }
            held.add(sent);
        }
        Err(format!("there is room for {batch:?} beside {before:?}, but it was refused"))
    }

    /// The counters of the queue are those of the model, and within its bounds.
    fn compare(&self) -> Result<(), String> {
        let stats = self.leader.queue()?.stats;
        let held = Held { messages: stats.depth(), bytes: stats.bytes, waiting: stats.ready + stats.blocked };
        let expected = self.messages.held(self.leader.now_ms);
        if held != expected {
            return Err(format!("expected {expected:?}, but the queue has {held:?}"));
        }
        let Bounds { max_depth, max_bytes, max_wait_ms, rate_milli, .. } = *self.bounds;
        if (max_depth > 0 && held.messages > max_depth) || (max_bytes > 0 && held.bytes > max_bytes) {
            return Err(format!("{:?} hold {held:?}", self.bounds));
        }
        count(&self.met.exactly_full, usize::from(held.messages == max_depth && max_depth > 0));
        let is_over = max_wait_ms > 0 && held.waiting * 1_000_000 > max_wait_ms * rate_milli;
        count(&self.met.over_by_due, usize::from(is_over));
        Ok(())
    }
}

fn commit(batch: &Batch) -> Commit {
    enqueue(batch.messages.iter().map(Sent::part).collect(), batch.all_or_nothing)
}

/// Producers send batches at the same time, workers receive and ack, delayed messages become ready, and all of that is in
/// the same entries. A message is taken if and only if there is room for it.
#[test]
fn no_bound_is_passed_by_one_message() {
    let failure_persistence = Box::new(FileFailurePersistence::Direct("proptest-regressions/admission.txt"));
    let config = Config { cases: 500, failure_persistence: Some(failure_persistence), ..Config::default() };
    let met = Met::default();
    // 20 rounds take less than the 10 s after which a rate is measured.
    let stories = (bounds(), proptest::collection::vec(round(), 1..20));
    let told = TestRunner::new(config).run(&stories, |(bounds, rounds)| {
        let leader = Leader::new(bounds.settings()).map_err(TestCaseError::fail)?;
        let (messages, leases) = (Messages::default(), Vec::new());
        let mut story = Story { bounds: &bounds, leader, messages, leases, met: &met };
        rounds.iter().try_for_each(|round| story.play(round)).map_err(TestCaseError::fail)
    });
    if let Err(error) = told {
        panic!("{error}");
    }
    let Met { refused_early, refused_in_log, exactly_full, over_by_due } = met;
    let met = [refused_early, refused_in_log, exactly_full, over_by_due].map(Cell::into_inner);
    println!("refused early, refused in the log, exactly full, more that wait since delays ended: {met:?}");
    assert!(met.iter().all(|times| *times > 100), "{met:?}");
}
