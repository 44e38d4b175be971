//! No key exceeds its limits: no lease beyond its `max_leased`, beyond burst + rate × time, or during its pause, and no
//! message beyond its `max_depth`.
//!
//! This is the exact form, by the log and its lease clock. It knows nothing of turns and reviews, so it shares no mistake about
//! them with the reference model. It follows the queues that a request has created, and the messages that came while they had
//! `key_by`. Leaving the others out can only lower its counts. The black-box form is in `keys_by_clock`.

use std::collections::{BTreeMap, HashMap};

use super::{After, Applying, Check, Findings, keys_by_clock};
use crate::case::Case;
use crate::fast::FastMap;
use crate::fates::{Event, Fate};
use crate::format::{
    Applied, AuditLine, Command, EnqueueOutcome, KeyLimit, MessageId, NewMessage, OnGroup, QueueName, RuleChange,
    Settings, SettleOutcome,
};
use crate::key_settings::{Credit, KeySettings, MESSAGE};
use crate::rules::bounds::refuse_enqueues;

#[derive(Default)]
pub(super) struct KeyLimits {
    namespaces: HashMap<String, Settings>,
    ids: HashMap<QueueName, u64>,
    queues: FastMap<u64, Queue>,
}

#[derive(Default)]
struct Queue {
    settings: KeySettings,
    /// Whether a tick may have moved the members of a group behind a dead letter.
    follows: bool,
    keys: BTreeMap<String, Key>,
    key_of: FastMap<MessageId, String>,
}

#[derive(Default)]
struct Key {
    /// Its messages, as they came. Ticks may have ended some of them.
    messages: FastMap<MessageId, Fate>,
    leased: Vec<MessageId>,
    /// The most that it can have saved since its rate or burst last changed; `None`: a whole burst.
    credit: Option<Credit>,
}

fn reach(limit: KeyLimit, times: usize, out: &mut Findings) {
    if times > 0 {
        *out.met.entry(limit.name()).or_default() += times as u64;
    }
}

impl Check for KeyLimits {
    fn name(&self) -> &'static str {
        "keys: no key exceeds its limits"
    }

    fn applied(&mut self, at: &Applying<'_>, out: &mut Findings) {
        let line = at.line;
        if line.replay.is_some() {
            return;
        }
        self.configure(line);
        reach(KeyLimit::Depth, refusals_by_keys(&line.r), out);
        for turn in at.turns {
            let queue = match (&turn.event, turn.was) {
                (Event::Came { fate, .. }, _) => fate.queue,
                (Event::Swept { queue, .. }, _) => *queue,
                (_, Some(was)) => was.queue,
                (_, None) => continue,
            };
            let Some(queue) = self.queues.get_mut(&queue) else { continue };
            match &turn.event {
                Event::Came { fate, .. } => queue.add(line, turn.id, *fate, out),
                Event::Leased => queue.grant(line, turn.id, out),
                Event::Taken => {
                    queue.grant(line, turn.id, out);
                    queue.remove(turn.id);
                }
                Event::Back { .. } => queue.end_lease(turn.id),
                Event::Ended(_) | Event::Died { .. } | Event::Left => queue.remove(turn.id),
                Event::Swept { .. } => {
                    queue.keys.values_mut().for_each(|key| key.messages.retain(|id, _| key.leased.contains(id)));
                }
                Event::Again { .. } | Event::Moved { .. } | Event::TooLate { .. } | Event::NotThere => {}
            }
        }
    }

    fn end(&mut self, case: &Case, _: &After<'_>, out: &mut Findings) {
        keys_by_clock::judge(case, out);
        for (limit, least) in &case.meta.expect.key_limits {
            let (name, got) = (limit.name(), out.met.get(limit.name()).copied().unwrap_or(0));
            if got < *least {
                out.invalid.push(format!("expected {least} or more {name}, but the log has {got}"));
            }
        }
    }
}

impl KeyLimits {
    /// Follows the settings and the rules.
    fn configure(&mut self, line: &AuditLine) {
        match (&line.c, &line.r) {
            (Command::SetNamespace { ns, set: Some(set), .. }, Applied::Namespace) => {
                self.namespaces.insert(ns.clone(), set.clone());
            }
            (Command::DeleteNamespace { ns }, Applied::Namespace) => {
                self.namespaces.remove(ns);
            }
            (Command::Create { q, set }, Applied::Changed { q: id }) => {
                self.ids.insert(q.clone(), *id);
                let queue = self.queues.entry(*id).or_default();
                self.namespaces.get(q.namespace()).into_iter().chain([set]).for_each(|set| queue.update(set));
            }
            (Command::Delete { q }, Applied::Removed { .. }) => {
                if let Some(id) = self.ids.remove(q) {
                    self.queues.remove(&id);
                }
            }
            (Command::Update { q, set }, Applied::Changed { .. }) => self.change(q, |queue| queue.update(set)),
            (Command::PutKeyRule { q, put }, Applied::Changed { .. }) => {
                self.change(q, |queue| _ = queue.settings.put(put));
            }
            (Command::DeleteKeyRule { q, k }, Applied::Removed { .. }) => {
                self.change(q, |queue| _ = queue.settings.put(&RuleChange::deletion(k.clone())));
            }
            _ => {}
        }
    }

    /// Changes what a queue allows. A rate is promised only while it is unchanged, so a new one may begin with a whole burst.
    fn change(&mut self, name: &QueueName, change: impl FnOnce(&mut Queue)) {
        let Some(queue) = self.ids.get(name).and_then(|id| self.queues.get_mut(id)) else { return };
        let before = queue.settings.clone();
        change(queue);
        for (name, key) in &mut queue.keys {
            key.credit = key.credit.filter(|_| before.limits(name).rate == queue.settings.limits(name).rate);
        }
    }
}

impl Queue {
    fn update(&mut self, set: &Settings) {
        self.settings.update(set);
        self.follows |= set.on_group == Some(OnGroup::Follow);
    }

    /// A message has entered the queue.
    fn add(&mut self, line: &AuditLine, id: MessageId, fate: Fate, out: &mut Findings) {
        if self.settings.key_by.is_empty() {
            return;
        }
        let Some((message, is_bounded)) = enqueued(line, id) else { return };
        let Some(name) = message.key(&self.settings.key_by) else { return };
        let (key, most) = (self.keys.entry(name.to_owned()).or_default(), self.settings.limits(name).max_depth);
        if is_bounded && most > 0 {
            let may_be_gone =
                |fate: &Fate| (fate.expires != 0 && fate.expires <= line.ts) || (self.follows && fate.group.is_some());
            let depth = key.messages.values().filter(|fate| !may_be_gone(fate)).count() as u64;
            out.expect(depth < most, || {
                let cp = line.cp;
                format!("at position {cp}: key {name:?} takes message {id} beside {depth} others, but its max_depth is {most}")
            });
        }
        key.messages.insert(id, fate);
        self.key_of.insert(id, name.to_owned());
    }

    /// A message is delivered.
    fn grant(&mut self, line: &AuditLine, id: MessageId, out: &mut Findings) {
        let paused = self.settings.rules.iter().filter(|(_, rule)| rule.paused.is_some());
        let waiting =
            paused.filter_map(|(name, _)| self.keys.get(name)).filter(|key| key.messages.len() > key.leased.len());
        reach(KeyLimit::Pause, waiting.count(), out);

        let Some(name) = self.key_of.get(&id) else { return };
        let (limits, key) = (self.settings.limits(name), self.keys.entry(name.clone()).or_default());
        let what = || format!("at position {} (lease clock {}): key {name:?} gets message {id}", line.cp, line.lc);
        out.expect(!limits.paused, || format!("{}, but it is paused", what()));

        key.leased.push(id);
        let (leased, most) = (key.leased.len() as u64, limits.max_leased);
        out.expect(most == 0 || leased <= most, || {
            format!("{} and has {leased} leases, but its max_leased is {most}", what())
        });
        reach(KeyLimit::Leases, usize::from(leased == most), out);

        let Some(rate) = limits.rate else { return };
        let saved = rate.saved(key.credit, line.lc);
        out.expect(saved >= MESSAGE, || {
            format!("{}, beyond its burst of {} and its rate of {} in 1,000 s", what(), rate.burst, rate.milli)
        });
        key.credit = Some(Credit { saved: saved.saturating_sub(MESSAGE), at: line.lc });
        reach(KeyLimit::Rate, usize::from(saved < 2 * MESSAGE), out);
    }

    fn end_lease(&mut self, id: MessageId) {
        if let Some(key) = self.key_of.get(&id).and_then(|name| self.keys.get_mut(name)) {
            key.leased.retain(|other| *other != id);
        }
    }

    /// A message has left the queue.
    fn remove(&mut self, id: MessageId) {
        self.end_lease(id);
        if let Some(key) = self.key_of.remove(&id).and_then(|name| self.keys.get_mut(&name)) {
            key.messages.remove(&id);
        }
    }
}

/// The message that a request has added under this id, and whether the bound of its key applies to it.
fn enqueued(line: &AuditLine, id: MessageId) -> Option<(&NewMessage, bool)> {
    let (parts, outcomes, is_bounded) = match (&line.c, &line.r) {
        (Command::Commit { e, atomic, .. }, Applied::Committed { s, e: outcomes, .. }) => {
            let acked = s.iter().filter(|outcome| **outcome == SettleOutcome::Acked).count();
            (e, outcomes, refuse_enqueues(*atomic, acked, e.len()))
        }
        (Command::Publish { e }, Applied::Published { e: outcomes }) => (e, outcomes, false),
        _ => return None,
    };
    let at =
        outcomes.iter().position(|it| matches!(it, EnqueueOutcome::In { id: added, dup: None, .. } if *added == id))?;
    Some((&parts.get(at)?.m, is_bounded))
}

/// How many messages of a request the `max_depth` of their key has refused.
fn refusals_by_keys(outcome: &Applied) -> usize {
    if let Applied::Committed { e, .. } = outcome {
        return e.iter().filter(|it| matches!(it, EnqueueOutcome::No(refusal) if refusal.key.is_some())).count();
    }
    usize::from(matches!(outcome, Applied::Refused(refusal) if refusal.key.is_some()))
}
