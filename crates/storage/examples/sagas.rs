//! What sagas cost a replica on RocksDB, in processor time of one thread:
//!
//! - a step of a saga beside a plain message, each received and acked; the ack of a step sends the message of the next one;
//! - lists of sagas, page by page, while few and many are held: each page must cost the same.
//!
//! `cargo run --release -p ticketrail-storage --example sagas [sagas held]`

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use ticketrail_core::command::{
    Ack, CancelSaga, Commit, Content, Enqueue, InitCluster, PutSaga, QueueRef, Receive, SagaChange, SagaDefinition,
    SagaKey, SagaStep, SagaVerb, Settle, StartSaga, Verdict,
};
use ticketrail_core::query::{SagaFilter, SagaPage, SagaPhase};
use ticketrail_core::reply::{Answered, Received};
use ticketrail_core::view::ViewError;
use ticketrail_core::{
    Answer, Command, Entry, GroupId, LogPosition, Query, Reply, Request, Timestamp, View, Write, answer, apply,
};
use ticketrail_storage::log::{LeaderId, LogId};
use ticketrail_storage::rocks::{RocksState, StateOptions};
use ticketrail_storage::state::{Applied, StateStore};

type Error = Box<dyn std::error::Error>;

/// Messages, or sagas, in one entry.
const BATCH: u64 = 64;
/// Messages and steps that are measured.
const MEASURED: u64 = 32_000;
/// Steps of a saga.
const STEPS: u64 = 4;
/// The bytes of a message, and of a saga's input.
const BODY: usize = 1_024;
/// For how long each query is repeated: the kernel counts processor time in ticks of some milliseconds.
const MEASURE: Duration = Duration::from_millis(300);
/// Of ten sagas that are held, one is cancelled.
const CANCELLED: u64 = 10;
/// Sagas on a page.
const PAGE: usize = 100;

/// What entries have cost.
#[derive(Default)]
struct Cost {
    time: Duration,
    puts: u64,
    deletes: u64,
    bytes: usize,
}

impl Cost {
    fn print(&self, what: &str, count: u64) {
        let each = |number: f64| number / count as f64;
        println!(
            "{what:<44} {:>6.2} us {:>6.2} puts {:>6.2} deletes {:>7.0} bytes written",
            each(self.time.as_secs_f64() * 1e6),
            each(self.puts as f64),
            each(self.deletes as f64),
            each(self.bytes as f64),
        );
    }
}

struct Replica {
    state: RocksState,
    index: u64,
    cost: Cost,
}

impl Replica {
    fn entry(&mut self, command: Command) -> Result<Reply, Error> {
        self.index += 1;
        let entry = Entry::new(Timestamp(1_000_000 + self.index), vec![Request::anonymous(command)]);
        let at = LogPosition { term: 1, index: self.index };
        let begun = cpu()?;
        let outcome = self.state.read(|view| apply(view, at, &entry))?;
        let last = Some(LogId { leader: LeaderId { term: 1, node: 1 }, index: self.index });
        self.state.commit(&outcome.writes, &Applied { last, membership: Bytes::new() })?;
        self.cost.time += cpu()?.saturating_sub(begun);
        for write in outcome.writes.iter() {
            match write {
                Write::Put { key, value } => {
                    self.cost.puts += 1;
                    self.cost.bytes += key.len() + value.len();
                }
                Write::Delete { key } | Write::DeleteRange { from: key, .. } => {
                    self.cost.deletes += 1;
                    self.cost.bytes += key.len();
                }
            }
        }
        let reply = outcome.replies.into_iter().next().ok_or("expected a reply")?;
        reply.map_err(|rejection| format!("{rejection:?}").into())
    }

    /// Receives a batch and acks it.
    fn work(&mut self, queue: &str) -> Result<(), Error> {
        let receive = Receive { queues: vec![queue_ref(queue)], max: BATCH as u32, ..Receive::default() };
        let Some(Answered::Received(Received { handles, .. })) = self.entry(Command::Receive(receive))?.answered else {
            return Err("expected leases".into());
        };
        let Answer::Deliveries(deliveries) = self.state.read(|view| answer(view, &Query::Deliver(handles.into())))?
        else {
            return Err("expected deliveries".into());
        };
        if deliveries.len() as u64 != BATCH {
            return Err(format!("expected {BATCH} messages on {queue}, but got {}", deliveries.len()).into());
        }
        let ack = Verdict::Ack(Ack::default());
        let settle =
            deliveries.into_iter().map(|d| Settle { token: d.token, verdict: Some(ack.clone()), report: None });
        self.entry(Command::Commit(Commit { settle: settle.collect(), ..Commit::default() }))?;
        Ok(())
    }

    fn define(&mut self, name: &str, steps: Vec<SagaStep>) -> Result<(), Error> {
        let definition =
            SagaDefinition { name: name.into(), steps, deadline_ms: 86_400_000, ..SagaDefinition::default() };
        self.entry(Command::PutSaga(PutSaga { namespace: "default".into(), definition: Some(definition) }))?;
        Ok(())
    }

    /// Starts a batch of sagas; the ids go on from `first`.
    fn start(&mut self, definition: &str, first: u64, body: usize) -> Result<(), Error> {
        let start = SagaVerb::Start(StartSaga { input: vec![b'x'; body].into(), ..StartSaga::default() });
        let saga = (first..first + BATCH).map(|id| change(definition, id, start.clone())).collect();
        self.entry(Command::Commit(Commit { saga, ..Commit::default() }))?;
        Ok(())
    }

    /// Prints what a query costs.
    fn measure(&self, what: &str, query: &Query) -> Result<Answer, Error> {
        let (scanned, begun, mut rounds) = (Cell::new(0), cpu()?, 0);
        loop {
            let found = self.state.read(|view| answer(&Counting { view, scanned: &scanned }, query))?;
            rounds += 1;
            let took = cpu()?.saturating_sub(begun);
            if took >= MEASURE {
                let each = took.as_secs_f64() * 1e6 / rounds as f64;
                println!("{what:<44} {each:>8.1} us {:>6} keys scanned", scanned.get() / rounds);
                return Ok(found);
            }
        }
    }
}

/// A view that counts the keys which scans return.
struct Counting<'v> {
    view: &'v dyn View,
    scanned: &'v Cell<usize>,
}

impl View for Counting<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.view.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
        let found = self.view.scan(from, to, limit)?;
        self.scanned.set(self.scanned.get() + found.len());
        Ok(found)
    }
}

/// The processor time of this thread.
fn cpu() -> Result<Duration, Error> {
    let schedstat = std::fs::read_to_string("/proc/thread-self/schedstat")?;
    let nanos = schedstat.split_whitespace().next().ok_or("expected the processor time in schedstat")?;
    Ok(Duration::from_nanos(nanos.parse()?))
}

fn queue_ref(name: &str) -> QueueRef {
    QueueRef { namespace: "default".into(), name: name.into() }
}

fn key(definition: &str, id: u64) -> SagaKey {
    SagaKey { namespace: "default".into(), definition: definition.into(), id: format!("o-{id}"), shadow: false }
}

fn change(definition: &str, id: u64, verb: SagaVerb) -> SagaChange {
    SagaChange { saga: Some(key(definition, id)), verb: Some(verb) }
}

/// Plain messages, then steps of sagas.
fn steps(replica: &mut Replica) -> Result<(), Error> {
    println!("{MEASURED} of each, {BODY} bytes, {BATCH} in one entry:");
    replica.cost = Cost::default();
    for _ in 0..MEASURED / BATCH {
        let content = Content { body: vec![b'x'; BODY].into(), ..Content::default() };
        let part = Enqueue { message: Some(content), ..Enqueue::default() };
        let (queues, enqueue) = (vec![queue_ref("plain")], vec![part; BATCH as usize]);
        replica.entry(Command::Commit(Commit { queues, enqueue, auto_create: true, ..Commit::default() }))?;
        replica.work("plain")?;
    }
    std::mem::take(&mut replica.cost).print("a plain message: enqueue, receive, ack", MEASURED);
    let queue = |step| format!("step-{step}");
    let step = |step| SagaStep { name: queue(step), queue: queue(step), ..SagaStep::default() };
    replica.define("measured", (0..STEPS).map(step).collect())?;
    let (sagas, mut starts) = (MEASURED / STEPS, Cost::default());
    replica.cost = Cost::default();
    for first in (0..sagas).step_by(BATCH as usize) {
        let steps = std::mem::replace(&mut replica.cost, starts);
        replica.start("measured", first, BODY)?;
        starts = std::mem::replace(&mut replica.cost, steps);
        for step in 0..STEPS {
            replica.work(&queue(step))?;
        }
    }
    starts.print("the start of a saga, with its first message", sagas);
    std::mem::take(&mut replica.cost).print("a step: receive, ack, the next message", MEASURED);
    Ok(())
}

/// Pages of lists while `held` sagas are held.
fn lists(replica: &mut Replica, held: u64) -> Result<(), Error> {
    let name = format!("held-{held}");
    replica.define(&name, vec![SagaStep { name: "wait".into(), signal: true, ..SagaStep::default() }])?;
    for first in (0..held).step_by(BATCH as usize) {
        replica.start(&name, first, 64)?;
        let cancel = SagaVerb::Cancel(CancelSaga { reason: "measured".into(), force: false });
        let saga = (first..first + BATCH).step_by(CANCELLED as usize).map(|id| change(&name, id, cancel.clone()));
        replica.entry(Command::Commit(Commit { saga: saga.collect(), ..Commit::default() }))?;
    }
    println!("\n{held} sagas held, pages of {PAGE}:");
    let of = |filter: SagaFilter| SagaFilter { namespace: "default".into(), definition: name.clone(), ..filter };
    let page = |filter: &SagaFilter, after: Bytes| Query::Sagas { filter: filter.clone(), after, limit: PAGE };
    let read = |replica: &Replica, query: &Query| {
        let Answer::Sagas(page) = replica.state.read(|view| answer(view, query))? else {
            return Err("expected a page".into());
        };
        Ok::<SagaPage, Error>(page)
    };
    let all = of(SagaFilter::default());
    replica.measure("the first page", &page(&all, Bytes::new()))?;
    let (mut middle, mut seen) = (Bytes::new(), 0);
    while seen < held / 2 {
        let found = read(replica, &page(&all, middle))?;
        (middle, seen) = (found.next, seen + found.sagas.len() as u64);
    }
    replica.measure("a page in the middle", &page(&all, middle))?;
    let undone = of(SagaFilter { phase: Some(SagaPhase::Compensated), ..SagaFilter::default() });
    replica.measure("by phase: the first page", &page(&undone, Bytes::new()))?;
    let old = of(SagaFilter { phase_until: Some(Timestamp(1_000_000 + replica.index)), ..SagaFilter::default() });
    replica.measure("by age: the first page", &page(&old, Bytes::new()))?;
    let last = format!("o-{}", held - 1);
    let by_id = of(SagaFilter { search_key: last, ..SagaFilter::default() });
    replica.measure("by id, in the list", &page(&by_id, Bytes::new()))?;
    let one = replica.measure("one saga by id", &Query::Saga { saga: key(&name, held - 1), with_payloads: false })?;
    if matches!(one, Answer::Saga(Some(_))) { Ok(()) } else { Err(format!("expected a saga, but got {one:?}").into()) }
}

fn main() -> Result<(), Error> {
    let held = std::env::args().nth(1).map_or(Ok(100_000), |arg| arg.parse::<u64>())?;
    let dir = tempfile::tempdir()?;
    let state = RocksState::open(StateOptions::new(dir.path().join("sm"), GroupId::FIRST))?;
    let mut replica = Replica { state, index: 0, cost: Cost::default() };
    replica.entry(Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 }))?;
    steps(&mut replica)?;
    lists(&mut replica, 1_000)?;
    lists(&mut replica, held)
}
