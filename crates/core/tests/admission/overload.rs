//! More comes than the workers finish: how much a queue with `max_wait` takes, and what it tells those that it refuses.

use std::collections::VecDeque;

use bytes::Bytes;
use ticketrail_core::admission::Demand;
use ticketrail_core::command::{Ack, Command, Commit, QueueSettings, Receive, Settle, Verdict};
use ticketrail_core::reply::{Answered, Committed, EnqueueOutcome, Full};
use ticketrail_core::{Rejection, Reply};

use crate::admission::leader::{Leader, enqueue, message, orders, refuse};

/// How far time goes from one round to the next.
const ROUND_MS: u64 = 100;
/// Requests of producers in one entry.
const REQUESTS: usize = 250;
/// How long a worker has a message.
const WORK_MS: u64 = 1_000;
const MAX_WAIT_MS: u64 = 60_000;

/// What has become of the messages.
#[derive(Debug, Default)]
struct Tally {
    offered: u64,
    admitted: u64,
    finished: u64,
    refused: u64,
    /// Refused by `apply`, so their requests are in the log.
    refused_in_log: u64,
    /// Entries of producers of which every request was refused.
    vain_entries: u64,
    /// The most that waited for a worker.
    most_waiting: u64,
    /// When the first message was refused, in milliseconds from the start.
    full_after_ms: Option<u64>,
    last_refusal: Option<Full>,
}

/// Producers that do not wait for each other, and workers that each finish one message in a second.
struct Load {
    leader: Leader,
    /// Time from the start.
    past_ms: u64,
    /// The leases of the workers, and when each is acked.
    leases: VecDeque<(u64, Bytes)>,
    workers: usize,
    tally: Tally,
}

impl Load {
    /// So many workers finish as many messages a second.
    fn new(workers: usize, expected_rate: u64) -> Result<Self, String> {
        let settings = QueueSettings {
            max_depth: Some(0),
            max_wait_ms: Some(MAX_WAIT_MS),
            expected_rate_milli: Some(expected_rate * 1_000),
            ..QueueSettings::default()
        };
        let (leases, tally) = (VecDeque::new(), Tally::default());
        Ok(Self { leader: Leader::new(settings)?, past_ms: 0, leases, workers, tally })
    }

    /// For so many seconds, `rate` messages a second come, each in a request of its own.
    fn run(&mut self, seconds: u64, rate: u64) -> Result<(), String> {
        for round in 0..seconds * 1_000 / ROUND_MS {
            let come_by = |round: u64| round * ROUND_MS * rate / 1_000;
            self.round(come_by(round + 1) - come_by(round))?;
        }
        Ok(())
    }

    /// The producers send, and the leader decides by what is applied. Then workers ack, messages come, and idle workers get
    /// them.
    fn round(&mut self, messages: u64) -> Result<(), String> {
        let admitted = self.admit(messages)?;
        self.past_ms += ROUND_MS;
        self.leader.now_ms += ROUND_MS;
        self.ack()?;
        for requests in admitted.chunks(REQUESTS) {
            let before = self.tally.admitted;
            for reply in self.leader.propose(requests.to_vec())? {
                match enqueued(reply)? {
                    Ok(()) => self.tally.admitted += 1,
                    Err(full) => {
                        self.tally.refused_in_log += 1;
                        self.refused(full);
                    }
                }
            }
            self.tally.vain_entries += u64::from(self.tally.admitted == before);
        }
        self.receive()?;
        self.tally.most_waiting = self.tally.most_waiting.max(self.waiting()?);
        Ok(())
    }

    /// The requests that are not refused without a log entry.
    fn admit(&mut self, messages: u64) -> Result<Vec<Command>, String> {
        let info = self.leader.queue()?;
        let (mut on_its_way, mut admitted) = (Demand::default(), Vec::new());
        for _ in 0..messages {
            self.tally.offered += 1;
            let request = enqueue(vec![message(1)], false);
            match refuse(&info, &mut on_its_way, &request) {
                None => admitted.push(Command::Commit(request)),
                Some(Rejection::Full(full)) => self.refused(full),
                Some(other) => return Err(format!("expected a full queue, but got {other:?}")),
            }
        }
        Ok(admitted)
    }

    fn refused(&mut self, full: Full) {
        self.tally.refused += 1;
        self.tally.full_after_ms.get_or_insert(self.past_ms);
        self.tally.last_refusal = Some(full);
    }

    /// Workers that are done ack.
    fn ack(&mut self) -> Result<(), String> {
        let done = self.leases.iter().take_while(|(done_ms, _)| *done_ms <= self.past_ms).count();
        if done == 0 {
            return Ok(());
        }
        let ack = |(_, token)| Settle { token, verdict: Some(Verdict::Ack(Ack::default())), report: None };
        let settle = self.leases.drain(..done).map(ack).collect();
        self.tally.finished += done as u64;
        self.worked(Command::Commit(Commit { settle, ..Commit::default() })).map(drop)
    }

    /// Idle workers get messages, as long as there are any. A tenth of the workers begins in each round, so that they finish one
    /// after the other.
    fn receive(&mut self) -> Result<(), String> {
        let idle = self.workers - self.leases.len();
        if idle == 0 || self.waiting()? == 0 {
            return Ok(());
        }
        let max = idle.min(self.workers / (WORK_MS / ROUND_MS) as usize) as u32;
        let receive = Receive { queues: vec![orders()], max, ..Receive::default() };
        let Some(Answered::Received(received)) = self.worked(Command::Receive(receive))? else {
            return Err("expected a receive's answer".into());
        };
        let deliveries = self.leader.deliveries(received.handles)?;
        self.leases.extend(deliveries.into_iter().map(|delivery| (self.past_ms + WORK_MS, delivery.token)));
        Ok(())
    }

    fn worked(&mut self, command: Command) -> Result<Option<Answered>, String> {
        let reply = self.leader.propose(vec![command])?.into_iter().next().ok_or("expected a reply, but got none")?;
        reply.map(|reply| reply.answered).map_err(|why| format!("a worker was refused: {why:?}"))
    }

    /// Messages that wait for a worker.
    fn waiting(&self) -> Result<u64, String> {
        let stats = self.leader.queue()?.stats;
        Ok(stats.ready + stats.blocked)
    }

    /// The producers stop. Checks that a tenth of the queue's bound is free when the last refusal said, by the true rate of
    /// the workers, and that a message is taken then.
    fn retry(&mut self) -> Result<(), String> {
        let told_ms =
            self.tally.last_refusal.as_ref().ok_or("expected a full queue, but nothing was refused")?.retry_after_ms;
        let (refused_ms, nine_tenths) = (self.past_ms, self.workers as u64 * MAX_WAIT_MS / 1_000 * 9 / 10);
        while self.waiting()? > nine_tenths {
            self.round(0)?;
        }
        let true_ms = self.past_ms - refused_ms;
        println!("Retry-After {told_ms} ms, true {true_ms} ms");
        if told_ms.abs_diff(true_ms) * 5 > true_ms {
            return Err(format!("expected to be told to wait for about {true_ms} ms, but it was {told_ms} ms"));
        }
        let refused = self.tally.refused;
        self.round(1)?;
        if self.tally.refused > refused {
            return Err("expected room at the time that the refusal named, but there is none".into());
        }
        Ok(())
    }
}

/// What `apply` made of an enqueue of one message.
fn enqueued(reply: Result<Reply, Rejection>) -> Result<Result<(), Full>, String> {
    let Ok(Reply { answered: Some(Answered::Committed(Committed { enqueued, .. })), .. }) = reply else {
        return Err(format!("expected a commit's answer, but got {reply:?}"));
    };
    match enqueued.into_iter().next().and_then(|part| part.outcome) {
        Some(EnqueueOutcome::Enqueued(_)) => Ok(Ok(())),
        Some(EnqueueOutcome::Rejected(why)) => match why.rejection {
            Some(Rejection::Full(full)) => Ok(Err(full)),
            other => Err(format!("expected a full queue, but got {other:?}")),
        },
        None => Err("expected an outcome, but there is none".into()),
    }
}

/// Whether a figure is within so many percent of what it should be.
fn expect(what: &str, got: u64, expected: u64, percent: u64) -> Result<(), String> {
    if got.abs_diff(expected) * 100 <= expected * percent {
        return Ok(());
    }
    Err(format!("expected {what} to be within {percent} % of {expected}, but got {got}"))
}

/// Prints what came of the load.
fn report(name: &str, load: &Load) {
    let Tally { offered, admitted, finished, refused, refused_in_log, vain_entries, most_waiting, .. } = &load.tally;
    println!(
        "{name}: offered {offered}, admitted {admitted}, goodput {}/s; refused {refused}, {refused_in_log} of them in the log, where \
         {vain_entries} of {} entries had nothing else; at most {most_waiting} waited, full after {} ms",
        finished * 1_000 / load.past_ms,
        load.leader.entries,
        load.tally.full_after_ms.unwrap_or_default(),
    );
}

/// 58 a second for workers that finish 40. Nothing but the measurement says how fast they are.
#[test]
fn a_queue_takes_what_its_workers_finish_in_max_wait() -> Result<(), String> {
    let mut load = Load::new(40, 0)?;
    load.run(600, 58)?;
    report("58/s into 40/s", &load);
    expect("the most that waits", load.tally.most_waiting, 2_400, 1)?;
    expect("the time until it is full", load.tally.full_after_ms.unwrap_or_default(), 133_000, 3)?;
    expect("the number refused", load.tally.refused, 8_400, 2)?;
    load.retry()
}

/// 20,000 a second for workers that finish 2,000. The queue is full before its rate is measured.
#[test]
fn refusals_cost_no_log_entries_and_no_goodput() -> Result<(), String> {
    let mut load = Load::new(2_000, 2_000)?;
    load.run(9, 20_000)?;
    expect("the time until it is full", load.tally.full_after_ms.unwrap_or_default(), 6_700, 3)?;
    load.retry()?;
    load.run(9, 20_000)?;
    report("20,000/s into 2,000/s", &load);
    expect("the most that waits", load.tally.most_waiting, 120_000, 1)?;
    // In the first second, nothing can be finished.
    expect("the number finished", load.tally.finished, (load.past_ms - 1_000) * 2, 1)?;
    let Tally { refused, refused_in_log, vain_entries, .. } = load.tally;
    if refused_in_log * 20 > refused || vain_entries * 20 > load.leader.entries {
        return Err(format!(
            "of {refused} refusals {refused_in_log} are in the log, with {vain_entries} entries of their own"
        ));
    }
    Ok(())
}

/// What was finished while no message waited says nothing of how fast the workers are.
#[test]
fn after_a_quiet_time_the_bound_is_right() -> Result<(), String> {
    let mut load = Load::new(200, 200)?;
    load.run(120, 100)?;
    load.run(180, 1_000)?;
    report("1,000/s into 200/s after 100/s", &load);
    expect("what waits in the end", load.waiting()?, 12_000, 1)?;
    expect("the most that waits", load.tally.most_waiting, 12_000, 1)?;
    load.retry()
}
