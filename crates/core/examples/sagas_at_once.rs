//! What many sagas at one time cost the others, in memory and in processor time:
//!
//! - a commit of 1,000 starts, of definitions of different sizes; all that comes after it waits;
//! - 20,000 sagas that are over at the same time, and a message of another client that is due just after them.
//!
//! `cargo run --release -p ticketrail-core --example sagas_at_once`

use std::time::Duration;

use ticketrail_core::command::{
    Commit, Content, Enqueue, InitCluster, PutSaga, QueueRef, SagaAfter, SagaChange, SagaDefinition, SagaKey, SagaStep,
    SagaVerb, StartSaga, Tick, UseFormat,
};
use ticketrail_core::reply::{Answered, SagaOutcome, SagaResult};
use ticketrail_core::{Answer, Command, Effect, Entry, LogPosition, MemView, Query, Request, Timestamp, answer, apply};

type Error = Box<dyn std::error::Error>;

/// The number of sagas that one commit starts.
const BATCH: usize = 1_000;
/// Sagas that are over at the same time.
const OVER: usize = 20_000;
/// The first entry.
const MORNING_MS: u64 = 1_767_225_600_000;
/// How long each of them may take.
const DEADLINE_MS: u64 = 60_000;

struct Machine {
    view: MemView,
    index: u64,
    now: u64,
    effects: Vec<Effect>,
}

impl Machine {
    /// Applies a command; says how long that took.
    fn propose(&mut self, command: Command) -> Result<Duration, Error> {
        self.index += 1;
        let entry = Entry::new(Timestamp(self.now), vec![Request::anonymous(command)]);
        let begun = cpu()?;
        let outcome = apply(&self.view, LogPosition { term: 1, index: self.index }, &entry)?;
        let took = cpu()?.saturating_sub(begun);
        self.view.commit(&outcome.writes);
        self.effects = outcome.effects;
        match outcome.replies.into_iter().next() {
            Some(Ok(reply)) => match reply.answered {
                Some(Answered::Committed(done)) if done.sagas.iter().any(is_refused) => {
                    Err(format!("expected sagas to start, but got {:?}", done.sagas).into())
                }
                Some(_) | None => Ok(took),
            },
            other => Err(format!("expected an answer, but got {other:?}").into()),
        }
    }

    fn define(&mut self, name: &str, steps: Vec<SagaStep>, deadline_ms: u64) -> Result<(), Error> {
        let definition = SagaDefinition { name: name.into(), steps, deadline_ms, ..SagaDefinition::default() };
        self.propose(Command::PutSaga(PutSaga { namespace: "default".into(), definition: Some(definition) }))?;
        Ok(())
    }

    fn start(&mut self, name: &str, first: usize) -> Result<Duration, Error> {
        let start = |number: usize| {
            let id = format!("o-{number}");
            let saga = SagaKey { namespace: "default".into(), definition: name.into(), id, shadow: false };
            SagaChange { saga: Some(saga), verb: Some(SagaVerb::Start(StartSaga::default())) }
        };
        self.propose(Command::Commit(Commit { saga: (first..first + BATCH).map(start).collect(), ..Commit::default() }))
    }
}

/// The processor time of this thread.
fn cpu() -> Result<Duration, Error> {
    let schedstat = std::fs::read_to_string("/proc/thread-self/schedstat")?;
    let nanos = schedstat.split_whitespace().next().ok_or("expected the processor time in schedstat")?;
    Ok(Duration::from_nanos(nanos.parse()?))
}

fn is_refused(result: &SagaResult) -> bool {
    matches!(result.outcome, Some(SagaOutcome::Rejected(_)) | None)
}

fn step(name: String, after: Option<Vec<String>>) -> SagaStep {
    let after = after.map(|steps| SagaAfter { steps });
    SagaStep { queue: "work".into(), name, after, ..SagaStep::default() }
}

/// 31 steps after a first one, each of which says so `times` times.
fn wide(times: usize) -> Vec<SagaStep> {
    let behind = (0..31).map(|number| step(format!("b{number}"), Some(vec!["a".into(); times])));
    behind.chain([step("a".into(), Some(Vec::new()))]).collect()
}

/// 32 steps, each after all those before it.
fn long() -> Vec<SagaStep> {
    let name = |number: usize| format!("a-step-with-a-rather-long-name-for-a-definition-of-many-bytes-{number}");
    (0..32).map(|number| step(name(number), Some((0..number).map(name).collect()))).collect()
}

fn main() -> Result<(), Error> {
    let mut machine = Machine { view: MemView::new(), index: 0, now: MORNING_MS, effects: Vec::new() };
    machine.propose(Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 }))?;
    machine.propose(Command::UseFormat(UseFormat::newest()))?;
    let definitions = [
        ("one step", vec![step("a".into(), None)]),
        ("32 steps in a line", long()),
        ("32 steps of an old version, with 21,390 names", wide(690)),
    ];
    for (number, (what, steps)) in definitions.into_iter().enumerate() {
        let name = format!("d{number}");
        machine.define(&name, steps, 100 * DEADLINE_MS)?;
        println!("{BATCH} starts, {what}: {:?}", machine.start(&name, 0)?);
    }

    let begun = machine.now;
    machine.define("over", vec![step("a".into(), None)], DEADLINE_MS)?;
    for first in (0..OVER).step_by(BATCH) {
        machine.start("over", first)?;
    }
    let other = QueueRef { namespace: "default".into(), name: "other".into() };
    let message = Some(Content { body: "x".into(), ..Content::default() });
    let enqueue = vec![Enqueue { message, deliver_at_ms: begun + DEADLINE_MS + 1, ..Enqueue::default() }];
    let queues = vec![other.clone()];
    machine.propose(Command::Commit(Commit { queues, enqueue, auto_create: true, ..Commit::default() }))?;
    while machine.now < begun + DEADLINE_MS {
        machine.now += 10_000;
        // Nothing is due before the deadline.
        if machine.now < begun + DEADLINE_MS {
            machine.propose(Command::Tick(Tick {}))?;
        }
    }
    machine.now += 1;
    let (mut ticks, mut spent, mut longest, mut late) = (0, Duration::ZERO, Duration::ZERO, None);
    loop {
        let took = machine.propose(Command::Tick(Tick {}))?;
        (ticks, spent, longest) = (ticks + 1, spent + took, longest.max(took));
        let Answer::Queue(Some(info)) = answer(&machine.view, &Query::Queue(other.clone()))? else {
            return Err("expected a queue".into());
        };
        if info.stats.ready == 1 && late.is_none() {
            late = Some((ticks, spent));
        }
        if !machine.effects.contains(&Effect::TickAgain) {
            break;
        }
    }
    println!("{OVER} sagas are over: {ticks} ticks, {spent:?}, the longest {longest:?}");
    println!("a message that was due with them is ready after (ticks, time): {late:?}");
    Ok(())
}
