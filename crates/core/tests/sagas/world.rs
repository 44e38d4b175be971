//! A machine with sagas, and the naive model beside it. Every entry goes through [`World::play`]: the machine applies it, the
//! model says what must have become of it, and all that queries show is compared.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ticketrail_core::command::{
    Command, Commit, Expire, InitCluster, QueueRef, SagaChange, SagaDefinition, SagaKey, SagaVerb, ScheduleTarget,
    StartSaga, UseFormat, Verdict,
};
use ticketrail_core::query::{LeaseInfo, MessageInfo, MessageState, SagaFilter, SagaInfo, SagaPhase, ScheduleInfo};
use ticketrail_core::reply::{Answered, Part, PartRefused, Received, SagaOutcome, SettleOutcome};
use ticketrail_core::{
    Answer, Effect, Entry, LogPosition, MemView, MessageId, Query, Rejection, Request, Timestamp, Write, answer, apply,
    invariants, limits, next_due,
};

use crate::sagas::compare;
use crate::sagas::judge::Ledger;
use crate::sagas::model::{Budget, Lease, Now, Saga, Timer, Unacked};
use crate::sagas::{shown, tell};
use crate::words::MORNING;

/// The first format with conditions, items and steps in doubt.
pub(crate) const ORDERS_FORMAT: u32 = 10;
/// The first in which only an operator gives up a step.
const GIVE_UP_FORMAT: u32 = 11;
/// The first format in which only `give_up` does.
pub(crate) const STRICT_GIVE_UP_FORMAT: u32 = 13;

/// The last in which a marked saga goes on without proof. The model knows only those rules for it.
pub(crate) const BEFORE_CHECKS: UseFormat = UseFormat { format: 11 };

/// Settings of a queue, and how many messages it has.
#[derive(Debug, Clone, Copy)]
pub(crate) struct QueueFacts {
    attempts: u32,
    failure_window: u64,
    pub(crate) max_depth: u64,
    pub(crate) depth: u64,
}

#[derive(Clone)]
pub(crate) struct World {
    pub(crate) view: MemView,
    pub(crate) log: Vec<(LogPosition, Entry)>,
    pub(crate) sagas: Vec<Saga>,
    /// The keys of forgotten sagas, and until when they are refused.
    pub(crate) used_ids: Vec<(SagaKey, u64)>,
    /// All versions of each definition.
    pub(crate) definitions: Vec<Vec<SagaDefinition>>,
    pub(crate) now: Now,
    /// The term of the next entry.
    pub(crate) term: u64,
    /// The stamp of the next entry.
    pub(crate) stamp: u64,
    /// Every lease token of a saga's message.
    pub(crate) tokens: Vec<Bytes>,
    /// The messages whose leases have outlived their steps, and the ends of those leases.
    pub(crate) abandoned: Vec<(Option<MessageId>, u64)>,
    /// What happened, for people.
    pub(crate) transcript: Vec<String>,
    pub(crate) ledger: Ledger,
    /// What the story has met, by name.
    pub(crate) met: BTreeSet<String>,
    pub(crate) effects: Vec<Effect>,
    /// Bytes that the last entry wrote.
    pub(crate) written: usize,
    pub(crate) keys_written: usize,
    /// Whether all that queries show is compared after each entry.
    pub(crate) is_watched: bool,
    /// Whether the model explains each entry. If not, only the invariants are checked.
    pub(crate) is_modelled: bool,
    pub(crate) queues: BTreeMap<String, QueueFacts>,
    /// The state after the last restore, which no log explains, and how many entries came before it.
    pub(crate) restored: (MemView, usize),
    /// The time of the last restore; 0: there was none.
    pub(crate) restored_at: u64,
}

pub(crate) type Answers = Result<Answered, Rejection>;

pub(crate) fn queue(name: &str) -> QueueRef {
    QueueRef { namespace: "shop".into(), name: name.into() }
}

pub(crate) fn key(id: &str) -> SagaKey {
    SagaKey { namespace: "shop".into(), definition: "order".into(), id: id.into(), shadow: false }
}

impl World {
    pub(crate) fn new() -> Result<Self, String> {
        #[cfg(feature = "planted")]
        crate::planting::plant_named();
        let mut world = Self {
            view: MemView::new(),
            log: Vec::new(),
            sagas: Vec::new(),
            used_ids: Vec::new(),
            definitions: Vec::new(),
            now: Now::default(),
            term: 1,
            stamp: MORNING,
            tokens: Vec::new(),
            abandoned: Vec::new(),
            transcript: Vec::new(),
            ledger: Ledger::default(),
            met: BTreeSet::new(),
            effects: Vec::new(),
            written: 0,
            keys_written: 0,
            is_watched: true,
            is_modelled: true,
            queues: BTreeMap::new(),
            restored: (MemView::new(), 0),
            restored_at: 0,
        };
        let secret = vec![7; 32].into();
        world
            .play(Command::InitCluster(InitCluster { secret, restored_ms: 0 }))?
            .map_err(|refusal| format!("{refusal:?}"))?;
        Ok(world)
    }

    /// A cluster that uses this format.
    pub(crate) fn in_format(format: UseFormat) -> Result<Self, String> {
        let mut world = Self::new()?;
        world.play(Command::UseFormat(format))?.map_err(|refusal| format!("{refusal:?}"))?;
        Ok(world)
    }

    pub(crate) fn ask(&self, query: &Query) -> Result<Answer, String> {
        answer(&self.view, query).map_err(|fault| format!("fault in {query:?}: {fault}"))
    }

    pub(crate) fn info(&self, saga: &SagaKey) -> Result<Option<SagaInfo>, String> {
        let Answer::Saga(info) = self.ask(&Query::Saga { saga: saga.clone(), with_payloads: true })? else {
            return Err("expected a saga".into());
        };
        Ok(info.map(|info| *info))
    }

    /// All messages of a queue.
    pub(crate) fn messages(&self, name: &str) -> Result<Vec<MessageInfo>, String> {
        let mut all = Vec::new();
        for state in [MessageState::Delayed, MessageState::Ready, MessageState::Blocked, MessageState::Leased] {
            let query = Query::Peek {
                queue: queue(name),
                state,
                after: Bytes::new(),
                limit: 1_000,
                filter: Default::default(),
            };
            if let Answer::Messages(Some(page)) = self.ask(&query)? {
                all.extend(page.messages);
            }
        }
        Ok(all)
    }

    pub(crate) fn leases(&self) -> Result<Vec<LeaseInfo>, String> {
        let Answer::Leases(leases) = self.ask(&Query::Leases { after: None, limit: 10_000 })? else {
            return Err("expected leases".into());
        };
        Ok(leases)
    }

    /// Applies one command as an entry, and compares. The error is the transcript and what is wrong at its end.
    pub(crate) fn play(&mut self, command: Command) -> Result<Answers, String> {
        let said = tell::command(&command);
        match self.play_untold(command) {
            Ok(answered) => {
                self.transcript.push(format!("{}{said} -> {}", self.clock(), tell::answer(&answered)));
                self.met
                    .extend(tell::refusals(&answered).iter().map(|refusal| format!("refusal {}", tell::name(refusal))));
                Ok(answered)
            }
            Err(wrong) => {
                self.transcript.push(format!("{}{said}", self.clock()));
                Err(format!("{}\n\n{wrong}\n", self.transcript.join("\n")))
            }
        }
    }

    /// The position of the next entry.
    pub(crate) fn next(&self) -> LogPosition {
        LogPosition { term: self.term, index: self.log.len() as u64 + 1 }
    }

    /// The log applied to an empty state, or what follows a restore applied to that state.
    pub(crate) fn replay(&self) -> Result<MemView, String> {
        replayed(self.restored.0.clone(), &self.log[self.restored.1..])
    }

    fn clock(&self) -> String {
        let seconds = |ms: u64| format!("{}.{:03}", ms / 1_000, ms % 1_000);
        let cluster = seconds(self.now.cluster.saturating_sub(MORNING));
        format!("{:>3}  {cluster:>9} s, lease clock {:>9} s  ", self.log.len(), seconds(self.now.lease))
    }

    fn play_untold(&mut self, command: Command) -> Result<Answers, String> {
        self.read_queues()?;
        let at = self.next();
        let entry = Entry::new(Timestamp(self.stamp), vec![Request::anonymous(command.clone())]);
        let read =
            Entry::from_bytes(entry.to_bytes()).map_err(|error| format!("the entry does not read back: {error}"))?;
        let outcome = apply(&self.view, at, &read).map_err(|fault| format!("fault: {fault}"))?;
        self.view.commit(&outcome.writes);
        self.log.push((at, read));
        self.effects = outcome.effects;
        let size = |write: &Write| match write {
            Write::Put { key, value } => key.len() + value.len(),
            Write::Delete { key } => key.len(),
            Write::DeleteRange { .. } => 0,
        };
        self.written = outcome.writes.iter().map(size).sum();
        self.keys_written = outcome.writes.iter().count();
        if self.written > limits::ENTRY_BYTES {
            return Err(format!("the entry writes {} bytes", self.written));
        }
        let Answer::Clock(clock) = self.ask(&Query::Clock)? else { return Err("expected the clock".into()) };
        let knows_orders = self.now.knows_orders || command.format() >= ORDERS_FORMAT;
        let gives_up_explicitly = self.now.gives_up_explicitly || command.format() >= GIVE_UP_FORMAT;
        let gives_up_strictly = self.now.gives_up_strictly || command.format() >= STRICT_GIVE_UP_FORMAT;
        let limits_running_work = self.now.limits_running_work || command.format() >= 12;
        self.now = Now {
            cluster: clock.cluster.0,
            lease: clock.lease.0,
            knows_orders,
            gives_up_explicitly,
            gives_up_strictly,
            limits_running_work,
            is_safe_by_default: self.now.is_safe_by_default || command.format() >= 13,
        };
        let reply = outcome.replies.into_iter().next().ok_or("no reply")?;
        let answered = reply.map(|reply| reply.answered.unwrap_or(Answered::SessionClosed(Default::default())));
        if !self.is_modelled {
            return invariants::check_all(&self.view).map(|()| answered);
        }
        self.explain(&command, &answered)?;
        if self.is_watched {
            invariants::check_all(&self.view)?;
            compare::all(self)?;
            self.watch()?;
        }
        Ok(answered)
    }

    /// What queues say of themselves is the queue's matter, and taken as it is.
    fn read_queues(&mut self) -> Result<(), String> {
        self.queues.clear();
        let Answer::Queues(queues) = self.ask(&Query::AllQueues { after: None, limit: 1_000 })? else {
            return Err("expected queues".into());
        };
        for info in queues {
            let facts = QueueFacts {
                attempts: info.settings.max_attempts.unwrap_or(limits::ATTEMPTS_DEFAULT),
                failure_window: info.settings.failure_window_ms(),
                max_depth: info.settings.max_depth.unwrap_or(limits::DEPTH_DEFAULT),
                depth: info.stats.depth(),
            };
            self.queues.insert(info.name.name, facts);
        }
        Ok(())
    }

    fn budget(&self, saga: &Saga, step: &str) -> Budget {
        let queue = saga.message(step).and_then(|message| self.queues.get(&message.queue));
        let own = saga.step(step).retry.and_then(|retry| retry.max_attempts);
        let attempts = own.or(queue.map(|queue| queue.attempts)).unwrap_or(limits::ATTEMPTS_DEFAULT);
        let failure_window = queue.map_or(0, |queue| queue.failure_window);
        Budget { attempts, failure_window }
    }

    /// What the model makes of a command and its answer.
    fn explain(&mut self, command: &Command, answered: &Answers) -> Result<(), String> {
        match (command, answered) {
            (Command::Commit(commit), answered) => self.commit(commit, answered),
            (Command::Receive(_), Ok(Answered::Received(received))) => self.receive(received),
            (Command::Receive(receive), Err(Rejection::SagaMessage(at))) if !receive.auto_ack => {
                Err(format!("expected {at:?} to be delivered"))
            }
            (Command::Expire(expire), Ok(_)) => self.expire(expire),
            (Command::Tick(_), Ok(_)) => self.tick(),
            (Command::PutSaga(put), Ok(Answered::SagaStored(stored))) => {
                let definition = put.definition.clone().unwrap_or_default();
                let known = self.definitions.iter().position(|versions| versions[0].name == definition.name);
                let known = known.unwrap_or_else(|| {
                    self.definitions.push(Vec::new());
                    self.definitions.len() - 1
                });
                let versions = &mut self.definitions[known];
                let unchanged = versions.last() == Some(&definition);
                if !unchanged {
                    versions.push(definition);
                }
                compare::equal(
                    "stored definition",
                    &(versions.len() as u32, unchanged),
                    &(stored.version, stored.unchanged),
                )
            }
            (Command::DeleteSaga(delete), answered) => {
                let name = &delete.saga.as_ref().ok_or("no name")?.name;
                let of_this = |saga: &Saga| saga.key.definition == *name;
                let has_unfinished = self.sagas.iter().any(|saga| of_this(saga) && !saga.has_ended());
                let is_known = self.definitions.iter().any(|versions| versions[0].name == *name);
                compare::equal("deleted", &(is_known && !has_unfinished), &answered.is_ok())?;
                if answered.is_ok() {
                    self.definitions.retain(|versions| versions[0].name != *name);
                    let (forgotten, kept) = std::mem::take(&mut self.sagas).into_iter().partition(of_this);
                    self.sagas = kept;
                    self.forget(forgotten)?;
                }
                Ok(())
            }
            (Command::MigrateSaga(command), Ok(Answered::SagasMigrated(migrated))) => {
                self.migrated(command, &migrated.results)
            }
            (Command::FireSchedules(_) | Command::TriggerSchedule(_), Ok(_)) => self.scheduled(),
            (Command::PurgeQueue(purge), Ok(_)) => self.empty(purge.queue.as_ref(), false),
            (Command::DeleteQueue(delete), Ok(_)) => self.empty(delete.queue.as_ref(), true),
            _ => Ok(()),
        }
    }

    /// Which runs of schedules start is their matter, and taken as it is: each has a saga from then on.
    fn scheduled(&mut self) -> Result<(), String> {
        let query = Query::Schedules { namespace: "shop".into(), after: String::new(), limit: 100 };
        let Answer::Schedules(found) = self.ask(&query)? else { return Err("expected schedules".into()) };
        for ScheduleInfo { name, settings, runs, .. } in found {
            let Some(ScheduleTarget::Saga(target)) = settings.target else { continue };
            let now = Timestamp(self.now.cluster);
            for (key, planned) in
                runs.into_iter().filter(|run| run.at == now).filter_map(|run| Some((run.saga?, run.planned)))
            {
                if self.saga_index(&key).is_none() {
                    let mut start = StartSaga { search_keys: vec![name.name.clone()], ..target.start.clone() };
                    if planned.0 <= self.restored_at {
                        start.headers.insert(ticketrail_core::RESENT_HEADER.into(), "true".into());
                        start.headers.insert("ticketrail-first-sent".into(), planned.0.to_string());
                    }
                    self.change_unheard(&SagaChange { saga: Some(key), verb: Some(SagaVerb::Start(start)) })?;
                }
            }
        }
        Ok(())
    }

    fn empty(&mut self, queue: Option<&QueueRef>, deleted: bool) -> Result<(), String> {
        for saga in &mut self.sagas {
            saga.queue_is_emptied(&queue.ok_or("no queue")?.name, deleted);
        }
        Ok(())
    }

    /// "Carried out before its settlements." A refused part of an atomic commit refuses all.
    fn commit(&mut self, commit: &Commit, answered: &Answers) -> Result<(), String> {
        let refused = match answered {
            Ok(_) => None,
            Err(Rejection::PartRefused(PartRefused { part: Some(part), why: Some(why) })) if commit.atomic => {
                Some((*part, why.rejection.clone().ok_or("a refusal without a reason")?))
            }
            Err(refusal) => return Err(format!("the whole commit is refused: {refusal:?}")),
        };
        let before = self.sagas.clone();
        let Some((part, why)) = refused else {
            let Ok(Answered::Committed(committed)) = answered else { return Err("expected a commit's answer".into()) };
            for (change, result) in commit.saga.iter().zip(&committed.sagas) {
                let outcome = result.outcome.clone().ok_or("a result without an outcome")?;
                self.change(change, &outcome, commit.saga.len() == 1 && commit.settle.is_empty())?;
            }
            for (settle, result) in commit.settle.iter().zip(&committed.settled) {
                let outcome = result.outcome.clone().ok_or("a result without an outcome")?;
                self.settle(&settle.token, settle.verdict.as_ref().ok_or("no verdict")?, &outcome)?;
            }
            return Ok(());
        };
        // The parts before the refused one would have been carried out.
        let refusal = SagaOutcome::Rejected(ticketrail_core::reply::RejectionRecord { rejection: Some(why.clone()) });
        for (number, change) in (0u32..).zip(&commit.saga) {
            if part == Part::Saga(number) {
                self.change(change, &refusal, false)?;
                self.sagas = before;
                return Ok(());
            }
            self.change_unheard(change)?;
        }
        for (number, settle) in (0u32..).zip(&commit.settle) {
            let verdict = settle.verdict.as_ref().ok_or("no verdict")?;
            if part == Part::Settle(number) {
                let refusal =
                    SettleOutcome::Rejected(ticketrail_core::reply::RejectionRecord { rejection: Some(why.clone()) });
                self.settle(&settle.token, verdict, &refusal)?;
                self.sagas = before;
                return Ok(());
            }
            self.settle_unheard(&settle.token, verdict);
        }
        Err(format!("expected no refusal of {part:?}, but it is {why:?}"))
    }

    pub(crate) fn saga_index(&self, key: &SagaKey) -> Option<usize> {
        self.sagas.iter().position(|saga| saga.key == *key)
    }

    /// The saga and the step whose lease a token proves.
    fn proven(&self, token: &Bytes, verdict: &Verdict) -> Option<(usize, String)> {
        let lease_now = self.now.lease;
        (0..self.sagas.len()).find_map(|index| {
            let saga = &self.sagas[index];
            let step = saga.leased_with(token)?;
            let lease = saga.message(&step)?.lease.as_ref()?;
            let has_slot = lease.slot_until > lease_now && !matches!(verdict, Verdict::Ack(_));
            (lease.deadline > lease_now || has_slot).then_some((index, step))
        })
    }

    fn settle_unheard(&mut self, token: &Bytes, verdict: &Verdict) {
        if let Some((index, step)) = self.proven(token, verdict) {
            self.carry_out(index, &step, verdict);
        }
    }

    /// Returns whether the message is gone.
    fn carry_out(&mut self, index: usize, step: &str, verdict: &Verdict) -> bool {
        let (now, budget) = (self.now, self.budget(&self.sagas[index], step));
        let saga = &mut self.sagas[index];
        match verdict {
            Verdict::Ack(ack) => {
                saga.is_acked(step, ack.output.clone(), now);
                true
            }
            Verdict::Retry(retry) => {
                saga.attempt_fails(step, &retry.failure.clone().unwrap_or_default().code, now);
                saga.is_unacked(step, Unacked::Failed, budget, now)
            }
            Verdict::Reject(failure) => {
                saga.attempt_fails(step, &failure.code, now);
                saga.is_unacked(step, Unacked::Rejected, budget, now)
            }
            Verdict::NoEffect(failure) => {
                saga.attempt_fails(step, &failure.code, now);
                saga.is_unacked(step, Unacked::Vouched, budget, now)
            }
            Verdict::Unavailable(_) | Verdict::Release(_) => saga.is_unacked(step, Unacked::Released, budget, now),
            Verdict::Extend(_) => false,
        }
    }

    fn settle(&mut self, token: &Bytes, verdict: &Verdict, outcome: &SettleOutcome) -> Result<(), String> {
        let refusal = if let SettleOutcome::Rejected(record) = outcome { record.rejection.clone() } else { None };
        let Some((index, step)) = self.proven(token, verdict) else {
            return match refusal {
                Some(Rejection::LeaseLost(_)) => Ok(()),
                _ => Err(format!("expected a lost lease, but got {outcome:?}")),
            };
        };
        let saga = &self.sagas[index];
        let undo = saga.live.get(&step).is_some_and(|live| live.undo);
        let was_purged = saga.message(&step).is_some_and(|message| message.is_gone);
        let key = saga.key.clone();
        if let Verdict::Extend(extend) = verdict {
            // "`extend` is refused (`SAGA_CANCELLING`)."
            let is_last = saga.live.get(&step).is_some_and(|live| live.is_last);
            return match (outcome, refusal) {
                (SettleOutcome::Extended(extended), _) if !is_last || extend.overdue => {
                    if let Some(lease) = self.sagas[index].message_mut(&step).and_then(|message| message.lease.as_mut())
                    {
                        let end = if is_last { &mut lease.slot_until } else { &mut lease.deadline };
                        *end = extended.deadline_ms;
                    }
                    Ok(())
                }
                _ if extend.overdue => Err(format!("expected that overdue work keeps its lease, but got {outcome:?}")),
                (_, Some(Rejection::SagaCancelling(_))) if is_last && saga.phase != SagaPhase::Running => Ok(()),
                // "Its time is over": but the saga goes on.
                (_, Some(Rejection::SagaStepOverdue(_))) if is_last && saga.phase == SagaPhase::Running => Ok(()),
                _ => Err(format!(
                    "expected {}, but got {outcome:?}",
                    if is_last { "SagaCancelling" } else { "Extended" }
                )),
            };
        }
        self.ledger.settled(&key, &step, undo, verdict);
        let is_gone = self.carry_out(index, &step, verdict);
        let agrees = match (verdict, outcome) {
            (Verdict::Ack(_), SettleOutcome::Acked(_)) => true,
            (Verdict::Ack(_), _) => false,
            (_, SettleOutcome::Purged(_)) => was_purged,
            (_, SettleOutcome::Dropped(_)) => is_gone,
            (Verdict::Retry(_), SettleOutcome::Delayed(_)) => !is_gone,
            (Verdict::Retry(_) | Verdict::Release(_), SettleOutcome::Readied(_)) => !is_gone,
            _ => false,
        };
        if agrees { Ok(()) } else { Err(format!("the message is gone: {is_gone}, but the answer is {outcome:?}")) }
    }

    fn receive(&mut self, received: &Received) -> Result<(), String> {
        // "A receive with `auto_ack` never gets one."
        for taken in &received.taken {
            let id = taken.id.message_id();
            let is_sagas =
                |saga: &Saga| saga.live.keys().any(|step| saga.message(step).is_some_and(|message| message.id == id));
            if self.sagas.iter().any(is_sagas) {
                return Err(format!("{id:?} belongs to a saga, but was taken"));
            }
        }
        let Answer::Deliveries(deliveries) = self.ask(&Query::Deliver(received.clone()))? else {
            return Err("expected deliveries".into());
        };
        compare::equal("deliveries", &received.handles.len(), &deliveries.len())?;
        for delivery in deliveries {
            let Some(told) = &delivery.saga else { continue };
            let message = &told.message;
            let index = self.saga_index(&message.saga).ok_or("a message of no saga")?;
            let saga = &self.sagas[index];
            let live =
                saga.live.get(&message.step).ok_or(format!("{message:?} is delivered, but should not be out"))?;
            let known = saga.message(&message.step);
            if live.undo != message.undo
                || known.is_none_or(|known| {
                    known.is_gone || known.lease.is_some() || known.id.is_some_and(|id| id != delivery.id)
                })
            {
                return Err(format!("{message:?} is delivered, but the step is {live:?}"));
            }
            compare::equal("body", &saga.body(&message.step), &delivery.content.body)?;
            // "Every message of the saga carries them, but no undo has less than 4."
            let priority = if message.undo { saga.priority.max(4) } else { saga.priority };
            compare::equal("priority", &priority, &delivery.priority)?;
            compare::equal("headers", &saga.headers, &delivery.content.headers)?;
            compare::equal("outputs", &compare::outputs(saga, &message.step, message.undo), &told.outputs)?;
            self.ledger.delivered(&message.saga, &message.step, message.undo);
            self.tokens.push(delivery.token.clone());
            let lease = Lease {
                token: delivery.token.clone(),
                deadline: self.now.lease + delivery.remaining_ms,
                slot_until: 0,
            };
            let now = self.now;
            self.sagas[index].is_leased(&message.step, lease, now);
        }
        Ok(())
    }

    fn expire(&mut self, expire: &Expire) -> Result<(), String> {
        for expired in &expire.leases {
            let found = (0..self.sagas.len()).find_map(|index| {
                let saga = &self.sagas[index];
                let is_it = |step: &&String| {
                    saga.message(step).is_some_and(|message| {
                        let place = message.id.map(|id| id.origin);
                        place.is_some_and(|at| at.queue.0 == expired.queue && at.sequence == expired.sequence)
                            && message.lease.as_ref().is_some_and(|lease| lease.deadline <= self.now.lease)
                    })
                };
                saga.live.keys().find(is_it).map(|step| (index, step.clone()))
            });
            if let Some((index, step)) = found {
                let (now, budget) = (self.now, self.budget(&self.sagas[index], &step));
                if let Some(message) = self.sagas[index].message(&step)
                    && let Some(lease) = message.lease.as_ref().filter(|lease| lease.slot_until > now.lease)
                {
                    // Its worker is not heard from again. `keys::overdue` has the verdicts that may follow.
                    self.tokens.retain(|token| *token != lease.token);
                    self.abandoned.push((message.id, lease.slot_until));
                }
                self.sagas[index].attempt_fails(&step, "", now);
                self.sagas[index].is_unacked(&step, Unacked::Failed, budget, now);
            }
        }
        Ok(())
    }

    fn forget(&mut self, sagas: Vec<Saga>) -> Result<(), String> {
        for saga in sagas {
            self.ledger.close(&saga.key)?;
            if self.now.is_safe_by_default && !saga.never_started {
                let retention = saga.definition.id_retention_ms.unwrap_or(400 * limits::DAY_MS);
                self.used_ids.push((saga.key, saga.phase_since + retention));
            }
        }
        Ok(())
    }

    /// Fires what is due. The design leaves open which of the two clocks comes first, and in which order a tick fires what is
    /// due at the same time: any of these orders will do.
    fn tick(&mut self) -> Result<(), String> {
        let now = self.now;
        let is_over = |saga: &Saga| {
            let retention = saga.definition.retention_ms.unwrap_or(7 * limits::DAY_MS);
            saga.has_ended() && saga.phase_since + retention <= now.cluster
        };
        let (forgotten, kept): (Vec<Saga>, Vec<Saga>) =
            std::mem::take(&mut self.sagas).into_iter().partition(|saga| is_over(saga));
        self.forget(forgotten)?;
        for saga in kept {
            let info = self.info_with_items(&saga.key)?.ok_or(format!("{:?} is forgotten", saga.key))?;
            let mut first_difference = None;
            let mut chosen = None;
            for order in orders(&saga.due(now), self.effects.contains(&Effect::TickAgain)) {
                let mut other = saga.clone();
                for timer in &order {
                    other.fire(timer, now);
                }
                compare::hear_swept(&mut other, &info, now);
                match compare::saga(&other, &info, now) {
                    Ok(()) => {
                        chosen = Some(other);
                        break;
                    }
                    Err(difference) => first_difference = first_difference.or(Some(difference)),
                }
            }
            match (chosen, first_difference) {
                (Some(saga), _) => self.sagas.push(saga),
                (None, difference) => return Err(difference.unwrap_or_default()),
            }
        }
        Ok(())
    }

    /// The judge watches what queries show, not what the model says.
    fn watch(&mut self) -> Result<(), String> {
        for index in 0..self.sagas.len() {
            let key = self.sagas[index].key.clone();
            let info = self.info_with_items(&key)?.ok_or("a saga is gone")?;
            self.ledger.saw(&info, &self.sagas[index].definition, self.now.knows_orders);
            self.met.extend(shown::met(&info));
            self.met.extend(info.steps.iter().map(|step| format!("step {:?}", step.state)));
            self.met.extend(info.events.iter().map(|event| format!("event {:?}", event.kind)));
        }
        Ok(())
    }

    /// When something of a saga is due next, on cluster time.
    pub(crate) fn next_timer(&self) -> Option<u64> {
        self.sagas.iter().flat_map(Saga::timers).map(|timer| self.now.cluster + timer.wait(self.now)).min()
    }

    /// The leader must not sleep past a timer.
    pub(crate) fn check_next_due(&self) -> Result<(), String> {
        let told = next_due(&self.view).map_err(|fault| format!("fault in next_due: {fault}"))?;
        match (self.next_timer(), told) {
            (Some(due), Some(told)) if told.0 <= due => Ok(()),
            (Some(due), told) => Err(format!("something is due at {due}, but the next tick is told for {told:?}")),
            (None, _) => Ok(()),
        }
    }

    pub(crate) fn sagas_by(&self, filter: SagaFilter) -> Result<Vec<SagaKey>, String> {
        let (mut keys, mut after) = (Vec::new(), Bytes::new());
        loop {
            let Answer::Sagas(page) = self.ask(&Query::Sagas { filter: filter.clone(), after, limit: 2 })? else {
                return Err("expected sagas".into());
            };
            keys.extend(page.sagas.into_iter().map(|saga| saga.key));
            if page.next.is_empty() {
                keys.sort();
                return Ok(keys);
            }
            after = page.next;
        }
    }
}

/// A state after some more entries.
pub(crate) fn replayed(mut view: MemView, log: &[(LogPosition, Entry)]) -> Result<MemView, String> {
    for (at, entry) in log {
        let outcome = apply(&view, *at, entry).map_err(|fault| format!("fault at {at:?}: {fault}"))?;
        view.commit(&outcome.writes);
    }
    Ok(view)
}

/// The orders in which a tick may fire these timers. One that is `cut_short` leaves some to the next.
fn orders(due: &[Timer], cut_short: bool) -> Vec<Vec<Timer>> {
    let mut orders: Vec<Vec<Timer>> = Vec::new();
    for lease_clock_first in [true, false] {
        for ties_reversed in [false, true] {
            let mut order = due.to_vec();
            if ties_reversed {
                order.reverse();
            }
            order.sort_by_key(|timer| (timer.is_on_lease_clock() != lease_clock_first, timer.at()));
            if !orders.contains(&order) {
                orders.push(order);
            }
        }
    }
    for order in orders.clone().into_iter().filter(|_| cut_short) {
        orders.extend((0..order.len()).rev().map(|fired| order[..fired].to_vec()));
    }
    orders
}
