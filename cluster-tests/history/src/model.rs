//! The reference model: the queues of `docs/semantics.md`, with indexes for long logs. The model shares no code with the
//! product. It is shown each applied request in the order of the log and says what must come of it. Only what the log
//! alone cannot tell is taken from the outcome, after a look whether it is lawful: the jitter of a backoff (within its
//! ceiling), the ids of queues and sessions (never used before), and lease tokens (never seen before).
//!
//! Which messages a receive gives, and in which order, is compared exactly.
//!
//! A commit that is all or nothing is carried out, and taken back where a part of it must be refused: see `undo`.

mod agree;
mod cancel;
mod commit;
mod ends;
mod enqueue;
mod failure;
mod groups;
mod key_commands;
mod keys;
mod make;
mod purge;
mod queue;
mod receive;
mod session;
mod settings;
mod timers;
mod undo;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::fast::FastMap;
use crate::format::{
    Applied, AuditLine, Command, Done, Info, MessageId, MessageState, Position, QueueName, Refusal, Settings, Stats,
    Token,
};
use crate::key_settings::KeySettings;
use crate::rules::clock::Clock;
use crate::rules::sessions::{Admission, Numbered, Sessions};

pub use make::{DeliveredMessage, NewRequest};
pub(crate) use session::has_effect;

use queue::{Group, Message, Queue, State};
use session::numbered;
use settings::Resolved;
use timers::{Timer, Timers};
use undo::{FastUndo, SortedUndo};

/// Queues at one time.
const QUEUES: usize = 100_000;
/// Namespaces with defaults at one time.
const NAMESPACES: usize = 10_000;

/// What went otherwise than the model says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mismatch {
    /// The rule.
    pub rule: &'static str,
    /// Expected what, but what.
    pub text: String,
}

/// Why the model cannot go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stop {
    /// The outcome is wrong.
    Wrong(Mismatch),
    /// What happened depends on something that the log does not tell.
    Unsure(String),
}

/// A step of the model.
pub(crate) type Step<T = ()> = Result<T, Stop>;

/// Chooses a number from 0 to its argument, where the log does not tell.
pub(crate) type Pick<'a> = &'a mut dyn FnMut(u64) -> u64;

/// The outcome is wrong.
pub(crate) fn wrong<T>(rule: &'static str, text: impl Into<String>) -> Step<T> {
    Err(Stop::Wrong(Mismatch { rule, text: text.into() }))
}

/// Compares what must come with what came.
pub(crate) fn same<T: PartialEq + std::fmt::Debug>(rule: &'static str, what: &str, expected: T, got: T) -> Step {
    if expected == got {
        return Ok(());
    }
    wrong(rule, format!("expected {what} to be {expected:?}, but it is {got:?}"))
}

/// How many parts, leases or timers an outcome is of.
fn done(outcome: &Applied) -> usize {
    match outcome {
        Applied::Committed { s, c, t, e } => s.len() + c.len() + t.len() + e.len(),
        Applied::Published { e } => e.len(),
        Applied::Granted { g } => g.len(),
        Applied::Taken { d } => d.len(),
        Applied::Expired { l } => l.len(),
        Applied::Ticked { n, .. } => usize::try_from(*n).unwrap_or(usize::MAX),
        Applied::Nothing
        | Applied::Initialized { .. }
        | Applied::Session { .. }
        | Applied::Ended
        | Applied::Changed { .. }
        | Applied::Removed { .. }
        | Applied::Namespace
        | Applied::Topic
        | Applied::Scheduled
        | Applied::Noted
        | Applied::Singleton
        | Applied::Fired { .. }
        | Applied::Apart { .. }
        | Applied::Refused(_) => 0,
    }
}

/// What a namespace's new queues get.
#[derive(Debug, Clone)]
struct Namespace {
    defaults: Settings,
    auto: bool,
}

/// The reference model.
#[derive(Debug, Default)]
pub struct Model {
    /// The last request applied.
    at: Position,
    clock: Clock,
    initialized: bool,
    /// After this cluster time, what is finished while a queue is idle does not count for its rate. `None`: it counts.
    busy_rates_after: Option<u64>,
    /// The position and the outcome of each request.
    sessions: Sessions<(Position, Applied)>,
    names: BTreeMap<QueueName, u64>,
    queues: BTreeMap<u64, Queue>,
    namespaces: BTreeMap<String, Namespace>,
    /// The highest id that a queue ever had.
    last_queue: u64,
    /// The ids of the queues that this entry creates, if the audit lists them.
    created: Vec<(QueueName, u64)>,
    /// Which message each token was given for: queue and sequence.
    tokens: FastMap<Token, (u64, u64)>,
    /// Where messages are that have moved.
    moved: FastUndo<MessageId, (u64, u64)>,
    timers: Timers,
    /// Messages of which the outcome of an expiry was not seen, since the rest of the entry removed them.
    must_be_gone: BTreeSet<(u64, u64)>,
    /// What the requests of this entry have done so far: parts, leases and timers.
    done_in_entry: usize,
    /// The numbers of groups.
    groups: HashMap<Box<str>, Group>,
    group_names: Vec<Box<str>>,
    /// Lines whose members follow a dead letter, in the order in which they began to: queue and group.
    following: SortedUndo<u64, (u64, Group)>,
    /// How many lines ever began to follow a dead letter.
    last_following: u64,
    /// Lines whose dead letter was purged or went with its queue: they are free once a tick has seen that. In the order in
    /// which it does: by queue, lane and sequence.
    lifted: BTreeMap<(u64, u8, u64), (u64, Group, MessageId)>,
    /// Whether a tick left work behind while there were such lines: it may have been them.
    doubtful: bool,
    /// Whether a queue's rate for keys has changed after a purge met a key without its full credit. What that key has saved
    /// depends on which tick has swept its messages, and the log does not tell.
    credit_in_doubt: bool,
    /// Whether an update of a queue reviews its held keys.
    reviews_keys: bool,
    /// Whether new dedup ids share their timers.
    shares_dedup_timers: bool,
    /// Whether the rules of format 13 hold: for the defaults of queues, dedup ids, due messages and the shares of keys.
    is_safe: bool,
    /// Queues that this request has looked at.
    touched: Vec<u64>,
    /// Queues made by a commit that is all or nothing, while it is carried out; `None`: none is.
    trial: Option<Vec<QueueName>>,
    /// What the last receive took at most once.
    taken: Vec<DeliveredMessage>,
    /// The places of birth of messages that were acked where outcomes are kept: the place of the outcome.
    done: FastUndo<(u64, u64), (u64, u64)>,
}

impl Model {
    /// Nothing has happened yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Where it stands.
    pub fn at(&self) -> Position {
        self.at
    }

    /// Cluster time in milliseconds.
    pub fn now(&self) -> u64 {
        self.clock.cluster
    }

    /// The lease clock in milliseconds.
    pub fn lease_now(&self) -> u64 {
        self.clock.lease
    }

    /// Goes on with an applied request, and compares.
    pub fn step(&mut self, line: &AuditLine) -> Step {
        self.enter(line)?;
        self.created.clone_from(&line.created);
        let request = line.rid.map(|rid| numbered(rid, line.ab, &line.c, self.at.index));
        if let Some(request) = &request {
            match self.sessions.admit(request, self.clock.lease) {
                Admission::New => {}
                Admission::Refused(refused) => return expect_refusal(&Refusal::new(refused.why()), &line.r),
                Admission::Replay((first, applied)) => {
                    self.replay(line, first, applied)?;
                    self.sessions.remember(request, None, self.clock.lease);
                    return Ok(());
                }
            }
        }
        same("a request without an earlier outcome is no repeat", "the first position", None, line.replay)?;
        let never: Pick<'_> = &mut |_| 0;
        // The proposer puts such a request into the next entry: nothing happened.
        if !matches!(&line.r, Applied::Refused(refusal) if refusal.why == "ENTRY_FULL") {
            let compared = self.run(&line.c, Some(&line.r), never);
            let compared = compared.and_then(|expected| agree::applied(&expected, &line.r));
            compared.map_err(|stop| self.doubted(stop))?;
        }
        self.end_request(line, request);
        Ok(())
    }

    /// Whether the log has told enough so far, so that a mismatch is a fault.
    pub fn is_sure(&self) -> bool {
        !self.doubtful && self.lifted.is_empty() && !self.credit_in_doubt
    }

    /// A mismatch proves nothing once it is unknown in which tick a line went on, or what a key has saved.
    fn doubted(&self, stop: Stop) -> Stop {
        match stop {
            Stop::Wrong(Mismatch { rule, text }) if self.doubtful || !self.lifted.is_empty() => Stop::Unsure(format!(
                "a line waited for a dead letter that was purged, and in which tick it went on the log does not tell; {text} [rule: {rule}]"
            )),
            Stop::Wrong(Mismatch { rule, text }) if self.credit_in_doubt => Stop::Unsure(format!(
                "the rate of keys has changed after a purge, and the log does not tell their credit; {text} [rule: {rule}]"
            )),
            stop @ (Stop::Wrong(_) | Stop::Unsure(_)) => stop,
        }
    }

    /// What is to be noted of a request that was carried out.
    fn end_request(&mut self, line: &AuditLine, request: Option<Numbered>) {
        for id in std::mem::take(&mut self.touched) {
            if let Some(queue) = self.queues.get_mut(&id).filter(|queue| queue.head.changed) {
                queue.head.changed = false;
                queue.head.rate.keep(self.clock.cluster);
            }
        }
        self.done_in_entry += done(&line.r);
        if let (Some(request), false) = (request, matches!(line.r, Applied::Refused(_))) {
            let told = has_effect(&line.r).then(|| (line.cp, line.r.clone()));
            self.sessions.remember(&request, told, self.clock.lease);
        }
    }

    /// Looks at the position and moves the clocks.
    fn enter(&mut self, line: &AuditLine) -> Step {
        self.enter_at(line.cp, line.term, line.st, line.outage)?;
        same("cluster time follows the entries' stamps", "cluster time", self.clock.cluster, line.ts)?;
        same("the lease clock stands still while nothing can commit", "the lease clock", self.clock.lease, line.lc)
    }

    /// Goes to a position, of an entry of `term` that was stamped `stamp` and tells of `outage`.
    fn enter_at(&mut self, cp: Position, term: u64, stamp: u64, outage: u64) -> Step {
        let Position { index, ordinal } = cp;
        if index == self.at.index && self.at != Position::default() {
            same("requests of an entry follow each other", "the ordinal", self.at.ordinal + 1, ordinal)?;
        } else {
            if index <= self.at.index {
                return wrong(
                    "the log goes forward",
                    format!("expected an index above {}, but got {index}", self.at.index),
                );
            }
            same("an entry begins with its first request", "the ordinal", 0, ordinal)?;
            self.end_entry()?;
            self.done_in_entry = 0;
            if term < self.clock.term {
                let text = format!("expected term {} or a later one, but got {}", self.clock.term, term);
                return wrong("terms never go back", text);
            }
            self.clock.advance(term, stamp, outage);
        }
        self.at = cp;
        Ok(())
    }

    /// What was left open by the entry before.
    pub fn end_entry(&mut self) -> Step {
        for (queue, sequence) in std::mem::take(&mut self.must_be_gone) {
            if self.queues.get(&queue).is_some_and(|q| q.messages.contains_key(&sequence)) {
                let text = format!("expected message {sequence} of queue {queue} to be there, but it is gone");
                return wrong("an expired message is not lost", text);
            }
        }
        Ok(())
    }

    /// Carries out a command; returns what comes of it. `told` is the outcome in the log, from which what is free is taken;
    /// without it that is chosen.
    fn run(&mut self, command: &Command, told: Option<&Applied>, pick: Pick<'_>) -> Step<Applied> {
        let refused = |why: &str| Ok(Applied::Refused(Refusal::new(why)));
        match command {
            Command::Commit { .. } | Command::Receive { .. } if !self.initialized => refused("NOT_INITIALIZED"),
            Command::Nothing => Ok(Applied::Nothing),
            Command::Note => Ok(Applied::Noted),
            Command::Format { f } => {
                self.reviews_keys |= *f >= 12;
                self.shares_dedup_timers |= *f >= 12;
                self.is_safe |= *f >= 13;
                if *f >= 4 {
                    self.busy_rates_after.get_or_insert(self.clock.cluster);
                }
                Ok(Applied::Nothing)
            }
            Command::Commit { s, c, t, e, atomic, auto } => {
                self.commit(&commit::Parts { s, c, t, e, auto: *auto }, *atomic, told, pick)
            }
            Command::Publish { e } => self.publish(e, told),
            Command::Topic => Ok(Applied::Topic),
            Command::Receive { q, then, max, bytes, first, lease, auto } => {
                let names: Vec<&QueueName> = std::iter::once(q).chain(then).collect();
                let asked = receive::Options { max: *max, bytes: *bytes, first: *first, lease: *lease, auto: *auto };
                self.receive(&names, asked, told, pick)
            }
            Command::Expire { l } => self.expire(l, told, pick),
            Command::Tick => self.tick(told),
            Command::FireAhead { t } => self.fire_ahead(t),
            Command::Init => Ok(Applied::Initialized { first: !std::mem::replace(&mut self.initialized, true) }),
            Command::Open { renew, s, share } => {
                Ok(match self.sessions.open(*renew, *s, *share, self.at.index, self.clock.lease) {
                    Ok(s) => Applied::Session { s },
                    Err(why) => Applied::Refused(Refusal::new(why.why())),
                })
            }
            Command::End { s } => {
                self.sessions.end(*s);
                Ok(Applied::Ended)
            }
            Command::Create { q, set } => {
                if self.names.contains_key(q) {
                    return refused("QUEUE_EXISTS");
                }
                let settings = self.defaults_of(q).with(set);
                let of_keys = self.inherited_keys(q).updated(set, settings.max_wait);
                let Some(of_keys) = of_keys.filter(|_| settings.lawful(q)) else { return refused("INVALID") };
                if self.queues.len() >= QUEUES {
                    return refused("TOO_MANY_QUEUES");
                }
                let told = if let Some(Applied::Changed { q }) = told { Some(*q) } else { None };
                let id = self.make_queue(q, settings, of_keys, told)?;
                Ok(Applied::Changed { q: id })
            }
            Command::Update { q, set } => self.update(q, set),
            Command::PutKeyRule { q, put } => self.put_key_rule(q, put),
            Command::DeleteKeyRule { q, k } => self.delete_key_rule(q, k),
            Command::Pause { q, until } => {
                let Some(id) = self.names.get(q).copied() else { return refused("QUEUE_NOT_FOUND") };
                if *until != 0 && *until <= self.clock.cluster {
                    return refused("INVALID");
                }
                self.set_pause(id, Some(*until))?;
                Ok(Applied::Changed { q: id })
            }
            Command::Resume { q } => {
                let Some(id) = self.names.get(q).copied() else { return refused("QUEUE_NOT_FOUND") };
                self.set_pause(id, None)?;
                Ok(Applied::Changed { q: id })
            }
            Command::Close { q } | Command::Reopen { q } => {
                let Some(id) = self.names.get(q).copied() else { return refused("QUEUE_NOT_FOUND") };
                self.queue_mut(id)?.closed = matches!(command, Command::Close { .. });
                Ok(Applied::Changed { q: id })
            }
            Command::Purge { q } => match self.names.get(q).copied() {
                Some(id) => self.purge(id),
                None => refused("QUEUE_NOT_FOUND"),
            },
            Command::Delete { q } => match self.names.get(q).copied() {
                Some(id) => self.delete(q, id),
                None => refused("QUEUE_NOT_FOUND"),
            },
            Command::SetNamespace { ns, set, auto } => {
                let known = self.namespaces.get(ns).cloned();
                let known = known.unwrap_or_else(|| Namespace { defaults: Settings::default(), auto: true });
                let set = set.as_ref().unwrap_or(&known.defaults);
                let names_none = set.dlq.as_ref().is_none_or(String::is_empty);
                let (settings, mut of_keys) = (Resolved::built_in(self.is_safe).with(set), KeySettings::default());
                of_keys.update(set);
                if !(names_none && settings.in_range() && key_commands::in_range(&of_keys, settings.max_wait)) {
                    return refused("INVALID");
                }
                if !self.namespaces.contains_key(ns) && self.namespaces.len() >= NAMESPACES {
                    return refused("TOO_MANY_NAMESPACES");
                }
                let namespace = Namespace { defaults: set.clone(), auto: auto.unwrap_or(known.auto) };
                self.namespaces.insert(ns.clone(), namespace);
                Ok(Applied::Namespace)
            }
            Command::DeleteNamespace { ns } => match self.namespaces.remove(ns) {
                Some(_) => Ok(Applied::Namespace),
                None => refused("NAMESPACE_NOT_FOUND"),
            },
            // Their messages are in queues of their own, which this model does not follow. `checks::runs` counts the runs.
            Command::PutSchedule { .. } | Command::Schedule { .. } => Ok(told.cloned().unwrap_or(Applied::Scheduled)),
            Command::Fire { .. } => Ok(told.cloned().unwrap_or(Applied::Fired { n: 0 })),
            // This model does not follow them.
            Command::Singleton => Ok(told.cloned().unwrap_or(Applied::Singleton)),
            // Their messages are in queues of their own too. Sagas have judges of their own.
            Command::Apart => {
                if let Some(Applied::Apart { q, .. }) = told {
                    self.last_queue = self.last_queue.max(*q);
                }
                Ok(told.cloned().unwrap_or(Applied::Apart { kept: true, q: 0 }))
            }
        }
    }

    fn set_pause(&mut self, id: u64, pause: Option<u64>) -> Step {
        let now = self.clock.cluster;
        let queue = self.queue_mut(id)?;
        queue.head.changed = true;
        let before = std::mem::replace(&mut queue.paused, pause);
        if let Some(until) = before.filter(|until| *until != 0) {
            self.timers.drop(Timer::resume(until, id), now);
        }
        if let Some(until) = pause.filter(|until| *until != 0) {
            self.timers.set(Timer::resume(until, id));
        }
        Ok(())
    }

    /// What a queue of this name gets that is made now.
    fn defaults_of(&self, name: &QueueName) -> Resolved {
        let own = self.namespaces.get(name.namespace()).map(|namespace| &namespace.defaults);
        Resolved::built_in(self.is_safe).with(own.unwrap_or(&Settings::default()))
    }

    /// A new queue under a name that is free; `told` is the id that it got.
    fn make_queue(
        &mut self,
        name: &QueueName,
        settings: Resolved,
        of_keys: KeySettings,
        told: Option<u64>,
    ) -> Step<u64> {
        // No outcome names a dead-letter queue that a message's expiry creates.
        let listed = self.created.iter().find(|(created, id)| created == name && *id > self.last_queue);
        let id = told.or(listed.map(|(_, id)| *id)).unwrap_or(self.last_queue + 1);
        if id <= self.last_queue {
            let text = format!("expected an id above {}, but queue {name} got {id}", self.last_queue);
            return wrong("a queue's id is used once", text);
        }
        self.last_queue = id;
        self.names.insert(name.clone(), id);
        let mut queue = Queue::new(name.clone(), settings);
        queue.keys.settings = of_keys;
        queue.accrue(self.clock.cluster);
        self.queues.insert(id, queue);
        if let Some(made) = &mut self.trial {
            made.push(name.clone());
        }
        Ok(id)
    }

    fn queue_mut(&mut self, id: u64) -> Step<&mut Queue> {
        let Some(queue) = self.queues.get_mut(&id) else {
            return wrong("a queue is there", format!("expected queue {id} to be there, but it is not"));
        };
        if self.touched.last() != Some(&id) && !self.touched.contains(&id) {
            self.touched.push(id);
            queue.accrue(self.clock.cluster);
        }
        queue.keys.now = self.clock;
        if self.trial.is_some() && !queue.notes() {
            queue.begin();
        }
        Ok(queue)
    }

    /// Begins a commit that may be taken back.
    fn begin_trial(&mut self) {
        self.trial = Some(Vec::new());
        self.moved.begin();
        self.following.begin();
        self.done.begin();
        self.timers.begin();
    }

    /// Ends a commit that may be taken back.
    fn end_trial(&mut self, keep: bool, last_queue: u64) {
        let made = self.trial.take().unwrap_or_default();
        for id in &self.touched {
            let Some(queue) = self.queues.get_mut(id).filter(|queue| queue.notes()) else { continue };
            if keep { queue.keep() } else { queue.back() }
        }
        if keep {
            self.moved.keep();
            self.following.keep();
            self.done.keep();
            self.timers.keep();
            return;
        }
        self.moved.back();
        self.following.back();
        self.done.back();
        self.timers.back();
        for name in made {
            if let Some(id) = self.names.remove(&name) {
                self.queues.remove(&id);
            }
        }
        self.last_queue = last_queue;
    }

    /// The figures of a queue now.
    pub fn stats(&self, name: &QueueName) -> Option<Stats> {
        let id = self.names.get(name)?;
        self.queues.get(id).map(|queue| Stats { q: *id, ..queue.told() })
    }

    /// The message with this id: its queue, its sequence and itself.
    fn by_id(&self, id: MessageId) -> Option<(u64, u64, &Message)> {
        let place = self.moved.get(&id).copied().unwrap_or((id.queue, id.sequence));
        let message = self.queues.get(&place.0)?.messages.get(&place.1).filter(|message| message.id == id)?;
        Some((place.0, place.1, message))
    }

    /// A message now.
    pub fn get(&self, id: MessageId) -> Option<Info> {
        let (queue, seq, message) = self.by_id(id)?;
        let state = match message.state {
            State::Delayed { .. } => MessageState::Delayed,
            State::Ready { .. } => MessageState::Ready,
            State::Blocked => MessageState::Blocked,
            State::Leased { .. } => MessageState::Leased,
        };
        Some(Info {
            v: message.v,
            h: message.h,
            q: self.queues.get(&queue)?.name.clone(),
            seq,
            state,
            rc: message.receive_count,
            f: message.failures,
            line: message.line(),
            x: message.expires(),
        })
    }

    /// What came of a message that was acked, while that is kept.
    pub fn outcome(&self, id: MessageId) -> Option<Done> {
        let (queue, seq) = self.done.get(&(id.queue, id.sequence))?;
        let queue = self.queues.get(queue)?;
        let outcome = queue.outcomes.get(seq).filter(|outcome| outcome.id == id)?;
        let (q, at, until, rc, h) = (queue.name.clone(), outcome.at, outcome.until, outcome.rc, outcome.h);
        Some(Done { id, q, at, until, rc, h })
    }

    /// The message that a queue remembers under a dedup id, or whose outcome that leads to.
    pub fn find(&self, q: &QueueName, dd: &str) -> Option<MessageId> {
        let queue = self.queues.get(self.names.get(q)?)?;
        let dedup = queue.dedup.get(dd)?;
        (dedup.has_outcome || !dedup.is_free(self.clock.cluster, self.is_safe)).then_some(dedup.id)
    }

    /// Whether a message is in its queue or another one now.
    pub fn holds(&self, id: MessageId) -> bool {
        self.by_id(id).is_some()
    }

    /// Leases that should have been ended, and delayed messages that should be ready, by more than `slack_ms`: what the
    /// leader has left undone.
    pub fn overdue(&self, slack_ms: u64) -> Vec<String> {
        let mut found = Vec::new();
        for queue in self.queues.values() {
            if queue.keys.timers().any(|(due, _)| due + slack_ms < self.clock.cluster) {
                found.push(format!("a key of queue {}: its timer has been due", queue.name));
            }
            for (sequence, message) in queue.messages.iter() {
                let late = match message.state {
                    State::Leased { end, .. } if end + slack_ms < self.clock.lease => "its lease has been over",
                    State::Delayed { due } if due + slack_ms < self.clock.cluster => "it has been due",
                    State::Leased { .. } => continue,
                    State::Delayed { .. } | State::Ready { .. } | State::Blocked => {
                        let expires = message.expires();
                        if expires == 0 || expires + slack_ms >= self.clock.cluster {
                            continue;
                        }
                        "it has been expired"
                    }
                };
                found.push(format!("message {} of queue {}, sequence {sequence}: {late}", message.id, queue.name));
            }
        }
        found.sort();
        found
    }

    /// Messages that are ready now in queues that are not paused, except for those of paused keys.
    pub fn ready(&self) -> u64 {
        let open = self.queues.values().filter(|queue| queue.paused.is_none());
        open.map(|queue| queue.head.stats.ready - queue.keys.paused_messages()).sum()
    }

    /// The live lease of a token: queue, sequence, index of the grant.
    pub fn lease_of(&self, token: Token) -> Option<(u64, u64, u64)> {
        let (queue, sequence) = self.tokens.get(&token).copied()?;
        match self.queues.get(&queue)?.messages.get(&sequence)?.state {
            State::Leased { token: held, granted, .. } if held == Some(token) => Some((queue, sequence, granted)),
            State::Leased { .. } | State::Delayed { .. } | State::Ready { .. } | State::Blocked => None,
        }
    }

    /// All queues by name.
    pub fn queue_names(&self) -> Vec<QueueName> {
        self.names.keys().cloned().collect()
    }

    /// The name of a queue.
    pub fn name_of(&self, id: u64) -> Option<QueueName> {
        self.queues.get(&id).map(|queue| queue.name.clone())
    }

    /// Messages in all queues, in any state.
    pub fn depth(&self) -> u64 {
        self.queues.values().map(|queue| queue.head.stats.depth()).sum()
    }
}

/// Nothing may have come of a request, for this reason.
pub(crate) fn expect_refusal(expected: &Refusal, got: &Applied) -> Step {
    let Applied::Refused(refusal) = got else {
        return wrong("what must be refused is refused", format!("expected {expected}, but the outcome is {got:?}"));
    };
    agree::refusal(expected, refusal)
}

pub(crate) fn unexpected<T>(expected: &str, got: &Applied) -> Step<T> {
    wrong("a lawful request takes effect", format!("expected {expected}, but the outcome is {got:?}"))
}
