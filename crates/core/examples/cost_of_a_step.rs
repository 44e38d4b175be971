//! What a step of a saga costs the state machine, beside a plain message: puts, deletes and processor time.
//!
//! A plain message is enqueued, received and acked. A step of a saga is received and acked, and the ack sends the message of the next
//! step. All come in batches of 1,000.
//!
//! `cargo run --release -p ticketrail-core --example cost_of_a_step`

use std::time::Duration;

use ticketrail_core::command::{
    Ack, Commit, Content, Enqueue, InitCluster, PutSaga, QueueRef, Receive, SagaChange, SagaDefinition, SagaKey,
    SagaStep, SagaVerb, Settle, StartSaga, UseFormat, Verdict,
};
use ticketrail_core::reply::Answered;
use ticketrail_core::{Answer, Command, Entry, LogPosition, MemView, Query, Request, Timestamp, Write, answer, apply};

type Error = Box<dyn std::error::Error>;

/// Messages, or sagas, in a batch.
const BATCH: usize = 1_000;
/// The steps of each saga.
const STEPS: usize = 10;
/// The time of all entries.
const NOW: Timestamp = Timestamp(1_767_225_600_000);

/// What entries have cost.
#[derive(Default)]
struct Cost {
    puts: usize,
    deletes: usize,
    took: Duration,
}

impl Cost {
    fn print(&self, what: &str, count: usize) {
        let each = |number: usize| number as f64 / count as f64;
        let micros = self.took.as_secs_f64() * 1e6 / count as f64;
        println!("{what:15} {:5.1} puts  {:5.1} deletes  {micros:6.1} µs", each(self.puts), each(self.deletes));
    }
}

struct Machine {
    view: MemView,
    index: u64,
}

impl Machine {
    /// Applies a command, and adds its cost.
    fn propose(&mut self, command: Command, cost: &mut Cost) -> Result<Option<Answered>, Error> {
        self.index += 1;
        let entry = Entry::new(NOW, vec![Request::anonymous(command)]);
        let begun = cpu()?;
        let outcome = apply(&self.view, LogPosition { term: 1, index: self.index }, &entry)?;
        cost.took += cpu()?.saturating_sub(begun);
        cost.puts += outcome.writes.iter().filter(|write| matches!(write, Write::Put { .. })).count();
        cost.deletes += outcome.writes.iter().filter(|write| matches!(write, Write::Delete { .. })).count();
        self.view.commit(&outcome.writes);
        match outcome.replies.into_iter().next() {
            Some(Ok(reply)) => Ok(reply.answered),
            other => Err(format!("expected an answer, but got {other:?}").into()),
        }
    }

    /// Receives a batch from a queue, and acks it.
    fn work(&mut self, queue: &QueueRef, cost: &mut Cost) -> Result<(), Error> {
        let max = u32::try_from(BATCH)?;
        let receive = Receive { queues: vec![queue.clone()], max, lease_ms: 30_000, ..Receive::default() };
        let Some(Answered::Received(received)) = self.propose(Command::Receive(receive), cost)? else {
            return Err("expected messages".into());
        };
        let Answer::Deliveries(deliveries) = answer(&self.view, &Query::Deliver(received))? else {
            return Err("expected deliveries".into());
        };
        if deliveries.len() != BATCH {
            return Err(format!("expected {BATCH} messages, but got {}", deliveries.len()).into());
        }
        let ack = |token| Settle { token, verdict: Some(Verdict::Ack(Ack::default())), report: None };
        let settle = deliveries.into_iter().map(|delivery| ack(delivery.token)).collect();
        self.propose(Command::Commit(Commit { settle, ..Commit::default() }), cost)?;
        Ok(())
    }
}

/// The processor time of this thread.
fn cpu() -> Result<Duration, Error> {
    let schedstat = std::fs::read_to_string("/proc/thread-self/schedstat")?;
    let nanos = schedstat.split_whitespace().next().ok_or("expected the processor time in schedstat")?;
    Ok(Duration::from_nanos(nanos.parse()?))
}

fn main() -> Result<(), Error> {
    let (mut machine, mut other) = (Machine { view: MemView::new(), index: 0 }, Cost::default());
    machine.propose(Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 }), &mut other)?;
    machine.propose(Command::UseFormat(UseFormat::newest()), &mut other)?;
    let queue = |name: String| QueueRef { namespace: "default".into(), name };

    let (mut message, plain) = (Cost::default(), queue("plain".into()));
    for _ in 0..STEPS {
        let content = Content { body: vec![7; 256].into(), ..Content::default() };
        let enqueue = vec![Enqueue { message: Some(content), ..Enqueue::default() }; BATCH];
        let commit = Commit { queues: vec![plain.clone()], enqueue, auto_create: true, ..Commit::default() };
        machine.propose(Command::Commit(commit), &mut message)?;
        machine.work(&plain, &mut message)?;
    }
    message.print("a plain message", BATCH * STEPS);

    let step = |number| SagaStep { name: format!("s{number}"), queue: format!("q{number}"), ..SagaStep::default() };
    let steps = (0..STEPS).map(step).collect();
    let definition = SagaDefinition { name: "order".into(), steps, deadline_ms: 900_000, ..SagaDefinition::default() };
    let put = PutSaga { namespace: "default".into(), definition: Some(definition) };
    machine.propose(Command::PutSaga(put), &mut other)?;
    let start = |number: usize| {
        let (namespace, definition, id) = ("default".into(), "order".into(), format!("o-{number}"));
        let start = StartSaga { input: vec![7; 256].into(), ..StartSaga::default() };
        SagaChange {
            saga: Some(SagaKey { namespace, definition, id, shadow: false }),
            verb: Some(SagaVerb::Start(start)),
        }
    };
    let (mut begun, mut steps) = (Cost::default(), Cost::default());
    let saga = (0..BATCH).map(start).collect();
    machine.propose(Command::Commit(Commit { saga, auto_create: true, ..Commit::default() }), &mut begun)?;
    begun.print("a saga's start", BATCH);
    for number in 0..STEPS {
        machine.work(&queue(format!("q{number}")), &mut steps)?;
    }
    steps.print("a saga's step", BATCH * STEPS);
    Ok(())
}
