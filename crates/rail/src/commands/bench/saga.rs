//! `rail bench saga`: plain messages, then sagas of three steps, with the same clients and as many in flight. So the two can be
//! compared.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use ticketrail_bench::{Measured, WAIT, age, body};
use ticketrail_client::saga::{Definition, Review, Step};
use ticketrail_client::{Admin, Client, Consumer, Error, Reason, Settling};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::{BenchArgs, OWNER};
use crate::exit::{Exit, Failure};

/// Steps of each saga, one after the other, each with a queue of its own.
pub(super) const STEPS: usize = 3;
/// A saga that is not done by then is undone.
const DEADLINE: Duration = Duration::from_secs(3_600);
/// How long the server may take to end the sagas of an earlier run.
const PATIENCE: Duration = Duration::from_secs(60);
/// Workers stop after this time without a message, once nothing new is started.
const DRY_AFTER: Duration = Duration::from_secs(10);

/// The results of a measurement.
#[derive(Debug)]
pub(super) struct Figures {
    /// Sagas whose steps are all done.
    pub(super) sagas: u64,
    /// From the start of a saga, or the ack of the step before, until the ack of a step is confirmed.
    pub(super) step: Measured,
    /// From when a plain message was sent until its ack is confirmed.
    pub(super) plain: Measured,
    pub(super) errors: u64,
}

/// Measures both, and deletes the definition and the queues of its steps. The queue for plain messages must exist.
pub(super) async fn run(
    args: &BenchArgs,
    admin: &Admin,
    producing: &[Client],
    consuming: &[Client],
) -> Result<Figures, Failure> {
    let name = &args.queue;
    clear(admin, name).await?;
    let queues: Vec<String> = step_queues(name).collect();
    let empty = Definition::new(name).deadline(DEADLINE).review(Review::new("").owner(OWNER));
    let steps = queues.iter().map(|queue| Step::queue(queue, queue));
    admin.put_saga_definition(steps.fold(empty, Definition::step)).await?;
    let plain = Flow::new(args, None).run(args, producing, consuming, vec![name.clone()]).await?;
    // A worker takes the messages of the first queue first: so sagas end before others begin.
    let last = queues.last().cloned();
    let sagas = Flow::new(args, last).run(args, producing, consuming, queues.into_iter().rev().collect()).await?;
    clear(admin, name).await?;
    Ok(Figures { sagas: sagas.ended, step: sagas.each, plain: plain.each, errors: plain.errors + sagas.errors })
}

fn step_queues(name: &str) -> impl Iterator<Item = String> {
    (1..=STEPS).map(move |step| format!("{name}.{step}"))
}

/// Deletes the definition and the queues of an earlier run.
async fn clear(admin: &Admin, name: &str) -> Result<(), Failure> {
    let is_absent =
        |error: &Error| matches!(error.reason(), Some(Reason::SagaDefinitionNotFound | Reason::QueueNotFound));
    match admin.saga_definition(name).await {
        Err(error) if is_absent(&error) => return Ok(()),
        Err(error) => return Err(error.into()),
        Ok(info) => {
            let review = info.definition.into_proto().review;
            if review.is_none_or(|review| review.owner != OWNER) {
                return Err(Failure::new(
                    Exit::Conflict,
                    format!("expected no saga {name}, since `rail bench` deletes it at the end, but there is one"),
                    "name another with --queue, or leave it out",
                ));
            }
        }
    }
    // A saga whose step has lost its queue ends: there is nothing to undo.
    for queue in step_queues(name) {
        match admin.delete_queue(&queue).await {
            Err(error) if !is_absent(&error) => return Err(error.into()),
            Ok(_) | Err(_) => {}
        }
    }
    let until = Instant::now() + PATIENCE;
    loop {
        match admin.delete_saga_definition(name).await {
            Err(error) if error.reason() == Some(&Reason::SagasUnfinished) && Instant::now() < until => {
                tokio::time::sleep(WAIT).await;
            }
            deleted => return Ok(deleted?),
        }
    }
}

/// Messages or sagas, of which a fixed number is in flight: each that ends makes room for the next.
struct Flow {
    room: Semaphore,
    started: AtomicU64,
    ended: AtomicU64,
    /// Whether nothing new is started.
    over: AtomicBool,
    /// The queue of the last step. `None`: these are plain messages.
    last: Option<String>,
}

/// What a flow has done.
struct Flown {
    ended: u64,
    each: Measured,
    errors: u64,
}

impl Flow {
    fn new(args: &BenchArgs, last: Option<String>) -> Arc<Self> {
        let (started, ended, over) = (AtomicU64::new(0), AtomicU64::new(0), AtomicBool::new(false));
        Arc::new(Self { room: Semaphore::new(args.outstanding), started, ended, over, last })
    }

    async fn run(
        self: Arc<Self>,
        args: &BenchArgs,
        producing: &[Client],
        consuming: &[Client],
        queues: Vec<String>,
    ) -> anyhow::Result<Flown> {
        let (begun, size) = (Instant::now(), usize::try_from(args.size).unwrap_or(usize::MAX));
        let mut each = Measured::new(begun..begun + args.duration);
        let mut workers = JoinSet::new();
        for client in consuming {
            workers.spawn(Arc::clone(&self).work(client.clone(), queues.clone(), args.prefetch, each.clone()));
        }
        let mut starters = JoinSet::new();
        for client in producing {
            for _ in 0..(args.outstanding / args.producers).max(1) {
                starters.spawn(Arc::clone(&self).start(
                    client.clone(),
                    args.queue.clone(),
                    size,
                    begun + args.duration,
                ));
            }
        }
        let mut errors = 0;
        while let Some(failed) = starters.join_next().await {
            errors += failed.context("a client")?;
        }
        self.over.store(true, Ordering::Relaxed);
        while let Some(part) = workers.join_next().await {
            each.add(&part.context("a worker")??);
        }
        Ok(Flown { ended: self.ended.load(Ordering::Relaxed), errors: errors + each.errors, each })
    }

    /// Starts one after the other until the time is over. Returns how many failed.
    async fn start(self: Arc<Self>, client: Client, name: String, size: usize, until: Instant) -> u64 {
        let mut errors = 0;
        while Instant::now() < until
            && let Ok(Ok(room)) = timeout_at(until, self.room.acquire()).await
        {
            room.forget();
            let number = self.started.fetch_add(1, Ordering::Relaxed);
            let body = body(size, Instant::now());
            let started = match self.last {
                Some(_) => client.saga(&name).start_bytes(number.to_string(), body).await.map(drop),
                None => client.queue(&name).send(body).await.map(drop),
            };
            if let Err(error) = started {
                errors += 1;
                self.end();
                tracing::debug!(%error, "start failed");
            }
        }
        errors
    }

    fn end(&self) {
        self.ended.fetch_add(1, Ordering::Relaxed);
        self.room.add_permits(1);
    }

    /// Acks what comes, until all that was started has ended.
    async fn work(
        self: Arc<Self>,
        client: Client,
        queues: Vec<String>,
        prefetch: usize,
        part: Measured,
    ) -> anyhow::Result<Measured> {
        let (first, more) = queues.split_first().context("expected a queue, but there is none")?;
        let builder = Consumer::builder(&client.queue(first)).prefetch(prefetch).worker("bench");
        let mut consumer = more.iter().fold(builder, |builder, queue| builder.also(queue)).start();
        let (acks, waiting) = mpsc::channel(prefetch);
        let acked = tokio::spawn(Arc::clone(&self).acked(waiting, part));
        let mut last = Instant::now();
        while !self.is_done(last) {
            let Ok(batch) = timeout(WAIT, consumer.next_batch(prefetch)).await else { continue };
            last = Instant::now();
            for delivery in batch? {
                // Each output begins with the time of its ack, as a body with that of its start.
                let outputs = delivery.saga.as_ref().and_then(|work| work.outputs.values().max());
                let since = outputs.unwrap_or(&delivery.message.body).clone();
                let is_last = self.last.as_ref().is_none_or(|last| *last == delivery.message.queue);
                // This fails only if the other task has failed. Its error is reported below.
                let _ = acks.send((since, is_last, delivery.ack_with(body(0, Instant::now())))).await;
            }
        }
        drop(acks);
        let part = acked.await.context("a worker's acks")?;
        consumer.close().await?;
        Ok(part)
    }

    fn is_done(&self, last: Instant) -> bool {
        let all = self.ended.load(Ordering::Relaxed) == self.started.load(Ordering::Relaxed);
        self.over.load(Ordering::Relaxed) && (all || last.elapsed() > DRY_AFTER)
    }

    /// Waits for the answers to the acks, in the order in which they were sent.
    async fn acked(
        self: Arc<Self>,
        mut waiting: mpsc::Receiver<(Bytes, bool, Settling)>,
        mut part: Measured,
    ) -> Measured {
        while let Some((since, is_last, ack)) = waiting.recv().await {
            match ack.await {
                Ok(_) => {
                    part.record(age(&since), 1);
                    if is_last {
                        self.end();
                    }
                }
                Err(error) => {
                    part.errors += 1;
                    tracing::debug!(%error, "ack failed");
                }
            }
        }
        part
    }
}
