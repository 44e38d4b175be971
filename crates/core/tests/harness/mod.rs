//! A machine under test: a state in memory, its log, and the model beside it. Every entry goes through `propose`, which
//! applies it, has the model explain each reply, and then compares all there is to see.

mod keys;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ticketrail_core::command::{Command, InitCluster, QueueRef, StartRedrive};
use ticketrail_core::query::{
    Delivery, Filter, FirstMessage, LeaseInfo, MessageInfo, MessageState, QueueInfo, SingletonInfo, Stats,
};
use ticketrail_core::reply::{Answered, Handle, Received};
use ticketrail_core::{
    Answer, Effect, Entry, LogPosition, MemView, Outcome, Query, Rejection, Reply, Request, Stamp, Timestamp, answer,
    apply, invariants, next_due, next_schedule,
};
use ticketrail_history::format::Rid;

use crate::model::{Due, Model, Queue, State};

/// What one entry came to.
pub(crate) type Replies = Vec<Result<Reply, Rejection>>;

/// When the story of every test begins: 2026-01-01, in milliseconds since the epoch.
const MORNING: u64 = 1_767_225_600_000;

pub(crate) struct Machine {
    pub(crate) view: MemView,
    pub(crate) model: Model,
    pub(crate) log: Vec<(LogPosition, Entry)>,
    pub(crate) effects: Vec<Effect>,
    /// The term of the next entry.
    pub(crate) term: u64,
    /// The stamp of the next entry.
    pub(crate) stamp: u64,
    /// The term of the last outage, and the milliseconds of all outages in that term.
    outages: (u64, u64),
}

/// What a refusal says it got is never what it says it expected.
fn check_words(replies: &Replies) -> Result<(), String> {
    // All of them, those of parts too, wherever they stand.
    let said = format!("{replies:?}");
    for reason in said.split("reason: \"").skip(1) {
        let reason = reason.split("\" }").next().unwrap_or_default();
        let Some((expected, got)) = reason.split_once(", but ") else { continue };
        let words = |text: &str| -> Vec<String> {
            let word = |word: &str| word.trim_matches(|c: char| !c.is_alphanumeric()).to_owned();
            text.split_whitespace().map(word).filter(|word| !word.is_empty()).collect()
        };
        let got = got.split(';').next().unwrap_or_default();
        let (expected, got) = (words(expected), words(got.trim_start_matches("got ").trim_start_matches("it has ")));
        if !got.is_empty() && expected.windows(got.len()).any(|part| part == got) {
            return Err(format!("a refusal contradicts itself: {reason}"));
        }
    }
    Ok(())
}

impl Machine {
    /// A machine without a secret.
    pub(crate) fn bare() -> Self {
        Self {
            view: MemView::new(),
            model: Model::default(),
            log: Vec::new(),
            effects: Vec::new(),
            term: 1,
            stamp: MORNING,
            outages: (0, 0),
        }
    }

    /// A machine whose cluster has its secret.
    pub(crate) fn new() -> Result<Self, String> {
        let mut machine = Self::bare();
        machine.propose(vec![init(7)])?;
        Ok(machine)
    }

    /// Time passes in which the leader keeps its term and can commit nothing. The state must have the newest format.
    pub(crate) fn outage(&mut self, ms: u64) {
        self.stamp += ms;
        self.outages = (self.term, self.outage_ms() + ms);
    }

    fn outage_ms(&self) -> u64 {
        if self.outages.0 == self.term { self.outages.1 } else { 0 }
    }

    /// The position of the next entry.
    pub(crate) fn next(&self) -> LogPosition {
        LogPosition { term: self.term, index: self.log.len() as u64 + 1 }
    }

    /// Applies `requests` as one entry and compares machine and model in every way.
    pub(crate) fn propose(&mut self, requests: Vec<Request>) -> Result<Replies, String> {
        let (replies, _) = self.propose_seen(requests)?;
        Ok(replies)
    }

    /// As `propose`; also gives the deliveries of each lease granted.
    pub(crate) fn propose_seen(&mut self, requests: Vec<Request>) -> Result<(Replies, Vec<Delivery>), String> {
        let at = self.next();
        let entry = Entry::stamped(Stamp { at: Timestamp(self.stamp), outage_ms: self.outage_ms() }, requests);
        let read =
            Entry::from_bytes(entry.to_bytes()).map_err(|error| format!("the entry does not read back: {error}"))?;
        if read != entry {
            return Err("the entry reads back as another".into());
        }
        let before = self.model.clone();
        let Outcome { writes, mut replies, effects } =
            apply(&self.view, at, &read).map_err(|fault| format!("fault at {at:?}: {fault}\nentry: {entry:#?}"))?;
        self.view.commit(&writes);
        self.log.push((at, entry.clone()));
        self.check_records(&mut replies)?;
        check_words(&replies)?;
        self.model.explain(at, &entry, &replies).map_err(|error| format!("at {at:?}, {error}"))?;
        if entry.requests.iter().any(|request| matches!(request.command, Some(Command::Tick(_)))) {
            self.hear_sweep(&effects)?;
        }
        self.hear_due_times()?;
        self.check_effects(&before, &effects)?;
        self.effects = effects;
        let deliveries = self.hear_tokens(&replies)?;
        self.compare()?;
        Ok((replies, deliveries))
    }

    pub(crate) fn ask(&self, query: &Query) -> Result<Answer, String> {
        answer(&self.view, query).map_err(|fault| format!("fault in {query:?}: {fault}"))
    }

    /// Which of the dead letters that went with a purge or a delete a tick has reached is in no reply: the first of a
    /// line that waited is no longer blocked, or the count of blocked groups says so.
    fn hear_sweep(&mut self, effects: &[Effect]) -> Result<(), String> {
        let mut released = Vec::new();
        let mut unseen: BTreeMap<u64, Vec<String>> = BTreeMap::new();
        let mut blocked = BTreeMap::new();
        for (number, group, queue, first) in self.model.swept_lines() {
            let Some(queue) = queue else {
                released.push((number, group));
                continue;
            };
            blocked.entry(number).or_insert((queue.name.clone(), queue.blocked_groups.len() as u64));
            match first.map(|first| self.ask(&Query::Get(first))).transpose()? {
                Some(Answer::Message(Some(info))) if info.state == MessageState::Blocked => {}
                Some(_) => {
                    if let Some((_, left)) = blocked.get_mut(&number) {
                        *left -= 1;
                    }
                    released.push((number, group));
                }
                None => unseen.entry(number).or_default().push(group),
            }
        }
        for (number, groups) in unseen {
            let Some((name, left)) = blocked.get(&number) else { continue };
            let Answer::Queue(Some(info)) = self.ask(&Query::Queue(name.clone()))? else { continue };
            let gone = left.saturating_sub(info.stats.groups_blocked) as usize;
            released.extend(groups.into_iter().take(gone).map(|group| (number, group)));
        }
        self.model.work_off(&released, &self.unswept(), !effects.contains(&Effect::TickAgain));
        Ok(())
    }

    /// Jitter of an expiry is in no reply: the machine is asked, and must have kept to the range.
    fn hear_due_times(&mut self) -> Result<(), String> {
        let mut model = std::mem::take(&mut self.model);
        for index in 0..model.queues.len() {
            // The id of a queue that an expiry has made is in no reply either.
            if model.queues[index].id.is_none() {
                let name = model.queues[index].name.clone();
                let Answer::Queue(Some(info)) = self.ask(&Query::Queue(name.clone()))? else {
                    return Err(format!("expected the queue {name:?}, but there is none"));
                };
                model.bind_queue_id(index, info.id.0)?;
            }
            for message in &mut model.queues[index].messages {
                let State::Delayed(Due::Between { low, high }) = message.state else { continue };
                let Answer::Message(Some(info)) = self.ask(&Query::Get(message.id))? else {
                    return Err(format!("expected the message {}, but there is none", message.id));
                };
                let due = match info.due {
                    Some(Timestamp(due)) if (low..=high).contains(&due) => due,
                    due => return Err(format!("expected {} due at {low} to {high}, but it is at {due:?}", message.id)),
                };
                message.state = State::Delayed(Due::At(due));
                message.back_off(due - model.clock.cluster);
            }
        }
        self.model = model;
        Ok(())
    }

    /// Takes the stored messages out of the replies, because the model does not know how they are encoded. They must give the
    /// same deliveries as the state does.
    fn check_records(&self, replies: &mut Replies) -> Result<(), String> {
        for reply in replies.iter_mut().flatten() {
            let Some(Answered::Received(received)) = &mut reply.answered else { continue };
            equal("records", &if reply.replayed { 0 } else { received.handles.len() }, &received.records.len())?;
            let of_records = self.ask(&Query::Deliver(received.clone()))?;
            received.records.clear();
            equal("deliveries", &self.ask(&Query::Deliver(received.clone()))?, &of_records)?;
        }
        Ok(())
    }

    /// Reads the deliveries of the leases just granted or granted again, and keeps their tokens.
    fn hear_tokens(&mut self, replies: &Replies) -> Result<Vec<Delivery>, String> {
        let mut handles: Vec<Handle> = Vec::new();
        for reply in replies.iter().flatten() {
            if let Some(Answered::Received(Received { handles: granted, .. })) = &reply.answered {
                handles.extend(granted);
            }
        }
        if handles.is_empty() {
            return Ok(Vec::new());
        }
        let Answer::Deliveries(deliveries) = self.ask(&Query::Deliver(handles.clone().into()))? else {
            return Err("expected deliveries, but got another answer".into());
        };
        handles.retain(|handle| self.model.live_until(handle).is_some());
        if deliveries.len() != handles.len() {
            return Err(format!("expected {} deliveries, but got {}", handles.len(), deliveries.len()));
        }
        let lease_now = self.model.clock.lease;
        for (handle, delivery) in handles.iter().zip(&deliveries) {
            let index = self.model.queues.iter().position(|queue| queue.id == Some(handle.place.queue));
            let index = index.ok_or("a delivery of no queue")?;
            let lease_counted = self.model.counts_lease(index, handle.place.sequence);
            let queue = &mut self.model.queues[index];
            let (name, settings) = (queue.name.clone(), &queue.settings);
            let has_limits = settings.max_leased() > 0 || settings.dispatch_rate_milli() > 0;
            let limited = has_limits || queue.has_keys() || !settings.dependency_names().is_empty();
            let own_limits_only = limited && queue.settings.dependency_names().is_empty();
            let message = queue.message_mut(handle.place.sequence).ok_or("a delivery of no message")?;
            let deadline = message.lease().map_or(0, |lease| lease.deadline);
            let expected = Delivery {
                id: message.id,
                queue: name,
                content: message.content.clone(),
                enqueued_at: Timestamp(message.enqueued_at),
                token: delivery.token.clone(),
                remaining_ms: deadline.saturating_sub(lease_now),
                receive_count: message.receive_count,
                failures: message.failures,
                dead_letter: message.dead_letter.clone(),
                group: message.group.clone(),
                priority: message.priority,
                limited,
                own_limits_only,
                lease_counted,
                holds_key: self.model.holds_keys && message.key.as_ref().is_some_and(|key| !key.is_empty()),
                saga: None,
                progress: bytes::Bytes::new(),
                first_enqueued_at: message.first_enqueued_at.map(Timestamp),
            };
            equal("delivery", &expected, delivery)?;
            if let Some(lease) = message.lease_mut() {
                match &lease.token {
                    Some(known) if *known != delivery.token => return Err("one lease, two tokens".into()),
                    Some(_) => {}
                    None => lease.token = Some(delivery.token.clone()),
                }
            }
        }
        Ok(deliveries)
    }

    /// Effects are hints, but without them the leader would sleep: each change that matters must come with its hint.
    fn check_effects(&self, before: &Model, effects: &[Effect]) -> Result<(), String> {
        for queue in &self.model.queues {
            let id = queue.id.unwrap_or_default();
            let known = before.queues.iter().find(|known| known.id == queue.id);
            let was_paused = known.is_some_and(|known| known.paused.is_some());
            let told = |due: u64| effects.iter().any(|effect| matches!(effect, Effect::Due(at) if *at <= due));
            let is_woken = effects.iter().any(|effect| matches!(effect, Effect::Wake(woken) if woken.0 == id));
            for (name, key) in &queue.keys.known {
                let was = known.and_then(|known| known.keys.known.get(name));
                if key.offered > was.filter(|_| !was_paused).map_or(0, |was| was.offered)
                    && queue.paused.is_none()
                    && !is_woken
                {
                    return Err(format!("the key {name:?} offers more, but no receiver is woken: {effects:?}"));
                }
                if key.timer != was.and_then(|was| was.timer) && key.timer.is_some_and(|(due, _)| !told(due)) {
                    return Err(format!("the key {name:?} has a new timer, but none is told: {effects:?}"));
                }
            }
            for message in &queue.messages {
                let was = known.and_then(|known| known.message(message.sequence)).map(|message| &message.state);
                if let (None, Some(expires_at)) = (was, message.expires_at)
                    && !told(expires_at)
                {
                    return Err(format!("{} expires at {expires_at}, but no timer is told: {effects:?}", message.id));
                }
                if was == Some(&message.state) && !was_paused {
                    continue;
                }
                match &message.state {
                    State::Ready(_) if queue.paused.is_some() => {}
                    // What counts is whether its key offers more.
                    State::Ready(_) if message.key.is_some() => {}
                    State::Blocked { .. } => {}
                    State::Ready(_) => {
                        if !is_woken {
                            return Err(format!("{} became ready, but no receiver is woken: {effects:?}", message.id));
                        }
                    }
                    State::Leased(lease) => {
                        let hint = Effect::Leased {
                            queue: ticketrail_core::QueueId(id),
                            sequence: message.sequence,
                            deadline_ms: lease.deadline,
                            granted_index: lease.granted_index,
                        };
                        let same_deadline = matches!(was, Some(State::Leased(old)) if old.deadline == lease.deadline && old.granted_index == lease.granted_index);
                        if !same_deadline && !effects.contains(&hint) {
                            return Err(format!("{} is leased, but no {hint:?} is among {effects:?}", message.id));
                        }
                    }
                    State::Delayed(Due::At(due)) => {
                        if was != Some(&message.state) && !told(*due) {
                            return Err(format!("{} is due at {due}, but no timer is told: {effects:?}", message.id));
                        }
                    }
                    State::Delayed(Due::Between { .. }) => return Err("a due time was not heard".into()),
                }
            }
        }
        Ok(())
    }

    /// All that can be seen of the state, beside what the model says.
    pub(crate) fn compare(&self) -> Result<(), String> {
        invariants::check_all(&self.view)?;
        let model = &self.model;
        let Answer::Clock(clock) = self.ask(&Query::Clock)? else { return Err("expected the clock".into()) };
        equal(
            "clock",
            &(model.clock.cluster, model.clock.lease, model.clock.term, model.index, model.initialized),
            &(clock.cluster.0, clock.lease.0, clock.term, clock.index, clock.initialized),
        )?;
        equal("leases", &model.leases(), &self.leases()?)?;
        let now = model.clock.lease;
        for rid in model.sessions.stored() {
            let Some(seen) = model.sessions.is_seen(rid, now) else { continue };
            let shown = self.ask(&Query::RequestSeen { session: rid.session, seq: rid.seq })?;
            equal(&format!("request {rid}"), &Answer::Seen(seen), &shown)?;
        }
        for (high, low) in model.tokens.iter().copied() {
            let seen = model.sessions.is_seen(Rid::token(high, low), now).unwrap_or_default();
            equal("token", &Answer::Seen(seen), &self.ask(&Query::TokenSeen { high, low })?)?;
        }
        for queue in &model.queues {
            let Answer::Queue(Some(shown)) = self.ask(&Query::Queue(queue.name.clone()))? else {
                return Err(format!("expected the queue {:?}, but there is none", queue.name));
            };
            let info = queue.expected_info(model, &shown.stats);
            equal("queue", &info, &shown)?;
            equal(
                "queue",
                &Answer::Queue(Some(info)),
                &self.ask(&Query::QueueById(ticketrail_core::QueueId(queue.id.unwrap_or_default())))?,
            )?;
            conserved(&shown.stats)?;
            for message in &queue.messages {
                let expected = Answer::Message(model.get(message.id));
                equal("message", &expected, &self.ask(&Query::Get(message.id))?)?;
            }
            self.compare_keys(queue)?;
            self.compare_remembered(queue)?;
            self.compare_dead_letters(queue)?;
        }
        for topic in &model.topics {
            let expected = Some((topic.info(), topic.subscriptions.clone()));
            equal("topic", &Answer::Topic(expected), &self.ask(&Query::Topic(topic.name.clone()))?)?;
        }
        for dependency in &model.dependencies {
            let expected = Answer::Dependencies(vec![model.dependency_info(dependency)]);
            equal("dependency", &expected, &self.ask(&Query::Dependency(dependency.name.clone()))?)?;
        }
        self.compare_schedules()?;
        self.compare_singletons()?;
        self.compare_due()
    }

    /// Schedules, one by one, and when the leader must look at the first.
    fn compare_schedules(&self) -> Result<(), String> {
        let shown = self.model.schedules.iter().map(|schedule| self.ask(&Query::Schedule(schedule.info.name.clone())));
        let mut infos = Vec::new();
        for shown in shown {
            let Answer::Schedules(found) = shown? else { return Err("expected a schedule".into()) };
            infos.extend(found);
        }
        infos.sort_by(|one, other| one.name.cmp(&other.name));
        equal("schedules", &self.model.expected_schedules(&infos), &infos)?;
        let next = next_schedule(&self.view).map_err(|fault| fault.to_string())?;
        equal("next schedule", &self.model.next_schedule(), &next)
    }

    /// Why the dead letters of a queue are there, its redrives, and what a redrive of all would do now.
    fn compare_dead_letters(&self, queue: &Queue) -> Result<(), String> {
        let causes = self.ask(&Query::Causes(queue.name.clone()))?;
        equal("causes", &Answer::Causes(Some(queue.causes.clone())), &causes)?;
        let QueueRef { namespace, name } = queue.name.clone();
        let redrives = Query::Redrives { namespace, queue: Some(name), after: Bytes::new(), limit: 100 };
        let Answer::Redrives(page) = self.ask(&redrives)? else { return Err("expected redrives".into()) };
        let expected: Vec<_> = queue.redrives.iter().map(|redrive| redrive.info.clone()).collect();
        equal("redrives", &expected, &page.redrives)?;
        let task = Box::new(StartRedrive { queue: Some(queue.name.clone()), ..StartRedrive::default() });
        let Answer::RedriveCount(Ok(count)) = self.ask(&Query::CountRedrive { task, from: 0 })? else {
            return Err("expected the count of a redrive".into());
        };
        let index = self.model.queue(&queue.name).ok_or("a queue without a name")?;
        equal("dry run", &self.model.dry_run(index), &(count.goes, count.stays))
    }

    /// Singletons, one by one.
    fn compare_singletons(&self) -> Result<(), String> {
        let now = self.model.clock.lease;
        for singleton in &self.model.singletons.all {
            let expected = Answer::Singletons(vec![singleton.info(now)]);
            equal("singleton", &expected, &self.ask(&Query::Singleton(singleton.name.clone()))?)?;
        }
        Ok(())
    }

    /// Dedup ids and outcomes that a queue holds.
    fn compare_remembered(&self, queue: &Queue) -> Result<(), String> {
        let (model, now) = (&self.model, self.model.clock.cluster);
        for known in &queue.dedup {
            let (name, dedup_id) = (queue.name.clone(), known.dedup_id.clone());
            let id = queue.birth(known);
            let is_over = known.is_free(now);
            let outcome = self.ask(&Query::OutcomeByDedupId { queue: name.clone(), dedup_id: dedup_id.clone() })?;
            if known.kept_until > now {
                equal("outcome by dedup id", &self.ask(&Query::Outcome(id))?, &outcome)?;
            }
            let first = self.ask(&Query::FirstMessage { queue: name.clone(), dedup_id: dedup_id.clone() })?;
            if !(is_over && first == Answer::FirstMessage(None)) {
                let expected = FirstMessage { id, state: model.first(id, known.ended) };
                equal("first message", &Answer::FirstMessage(Some(expected)), &first)?;
            }
            let found = self.ask(&Query::GetByDedupId { queue: name, dedup_id })?;
            if !(is_over && found == Answer::Message(None)) {
                equal("message by dedup id", &Answer::Message(model.get(id)), &found)?;
            }
        }
        for outcome in &queue.outcomes {
            let is_over = outcome.kept_until.0 <= now;
            let found = self.ask(&Query::Outcome(outcome.id))?;
            if !(is_over && found == Answer::Outcome(None)) {
                equal("outcome", &Answer::Outcome(Some(outcome.clone())), &found)?;
            }
        }
        Ok(())
    }

    /// All leases, page by page. Those of a queue that is gone may be listed until they are swept; they are void.
    pub(crate) fn leases(&self) -> Result<Vec<LeaseInfo>, String> {
        let mut all: Vec<LeaseInfo> = Vec::new();
        let mut after = None;
        loop {
            let Answer::Leases(page) = self.ask(&Query::Leases { after, limit: 500 })? else {
                return Err("expected leases".into());
            };
            let Some(last) = page.last() else { break };
            after = Some((last.queue, last.sequence));
            all.extend(page);
        }
        all.retain(|lease| self.model.queues.iter().any(|queue| queue.id == Some(lease.queue.0)));
        Ok(all)
    }

    /// The leader must not sleep past the earliest message that is due.
    fn compare_due(&self) -> Result<(), String> {
        let told = next_due(&self.view).map_err(|fault| format!("fault in next_due: {fault}"))?;
        let now = self.model.clock.cluster;
        match (self.model.next_due(), told) {
            (Some(due), Some(Timestamp(told))) if told <= due.max(now) => Ok(()),
            (Some(due), told) => Err(format!("a message is due at {due}, but the next tick is told for {told:?}")),
            (None, _) => Ok(()),
        }
    }

    /// Every message of a queue in one state that passes a filter, page by page.
    pub(crate) fn peek(
        &self,
        queue: &QueueRef,
        state: MessageState,
        filter: &Filter,
        limit: usize,
    ) -> Result<Vec<MessageInfo>, String> {
        let mut all = Vec::new();
        let mut after = Bytes::new();
        for _ in 0..10_000 {
            let query = Query::Peek { queue: queue.clone(), state, after, limit, filter: filter.clone() };
            let Answer::Messages(Some(page)) = self.ask(&query)? else {
                return Err(format!("expected a page of {queue:?}"));
            };
            if page.messages.len() > limit {
                return Err(format!("expected at most {limit} messages a page, but got {}", page.messages.len()));
            }
            all.extend(page.messages);
            if page.next.is_empty() {
                return Ok(all);
            }
            after = page.next;
        }
        Err("a peek without end".into())
    }

    /// What a peek with this filter must show, by sequence.
    fn compare_peek(&self, queue: &Queue, filter: &Filter, limit: usize) -> Result<(), String> {
        for state in [MessageState::Delayed, MessageState::Ready, MessageState::Blocked, MessageState::Leased] {
            let mut shown = self.peek(&queue.name, state, filter, limit)?;
            shown.sort_by_key(|message| message.place.sequence);
            let expected: Vec<_> = queue
                .messages
                .iter()
                .filter(|message| message.look() == state && message.passes(filter))
                .filter(|message| {
                    filter
                        .key
                        .as_ref()
                        .is_none_or(|key| message.key == filter.key || self.model.came_with_key(message, key))
                })
                .map(|message| message.info(&queue.name, queue.id.unwrap_or_default()))
                .collect();
            equal("peek", &expected, &shown)?;
        }
        Ok(())
    }

    /// Peeks and listings show exactly what the model holds.
    pub(crate) fn compare_pages(&self, limit: usize) -> Result<(), String> {
        for queue in &self.model.queues {
            self.compare_key_pages(queue, limit)?;
            let any = Filter::default();
            self.compare_peek(queue, &any, limit)?;
            // One filter after the other, each by what some message of this queue has; and two together.
            for message in queue.messages.iter().take(3) {
                let info = message.info(&queue.name, 0);
                let group = Filter { group: info.group.clone(), ..any.clone() };
                self.compare_peek(queue, &group, limit)?;
                let key = Filter { key: info.key.clone().or(Some("acme".into())), ..any.clone() };
                self.compare_peek(queue, &key, limit)?;
                let priority = Filter { priority: Some(info.place.priority), ..any.clone() };
                self.compare_peek(queue, &priority, limit)?;
                let tags =
                    Filter { tags: info.content.tags.clone(), r#type: info.content.r#type.clone(), ..any.clone() };
                self.compare_peek(queue, &tags, limit)?;
                let until = Filter { enqueued_until: Some(info.enqueued_at), min_failures: 1, ..any.clone() };
                self.compare_peek(queue, &until, limit)?;
            }
        }
        let mut namespaces = self.model.namespaces.clone();
        namespaces.sort_by(|one, other| one.name.cmp(&other.name));
        let (mut shown, mut after) = (Vec::new(), String::new());
        loop {
            let Answer::Namespaces(page) = self.ask(&Query::Namespaces { after, limit })? else {
                return Err("expected namespaces".into());
            };
            let Some(last) = page.last() else { break };
            after = last.name.clone();
            shown.extend(page);
        }
        equal("namespaces", &namespaces, &shown)?;
        let mut namespaces: Vec<String> = self.model.queues.iter().map(|queue| queue.name.namespace.clone()).collect();
        namespaces.sort();
        namespaces.dedup();
        for namespace in namespaces {
            let mut expected: Vec<&Queue> =
                self.model.queues.iter().filter(|queue| queue.name.namespace == namespace).collect();
            expected.sort_by(|one, other| one.name.cmp(&other.name));
            let mut shown = Vec::new();
            let mut after = String::new();
            loop {
                let query = Query::Queues { namespace: namespace.clone(), after, limit };
                let Answer::Queues(page) = self.ask(&query)? else { return Err("expected queues".into()) };
                let Some(last) = page.last() else { break };
                after = last.name.name.clone();
                shown.extend(page);
            }
            equal("listing", &described(&self.model, &expected, &shown), &shown)?;
        }
        for namespace in ["default", "shop"] {
            let topics = self.model.topics.iter().filter(|topic| topic.name.namespace == namespace);
            let mut expected: Vec<_> = topics.map(|topic| topic.info()).collect();
            expected.sort_by(|one, other| one.name.cmp(&other.name));
            let (mut shown, mut after) = (Vec::new(), String::new());
            loop {
                let query = Query::Topics { namespace: namespace.into(), after, limit };
                let Answer::Topics(page) = self.ask(&query)? else { return Err("expected topics".into()) };
                let Some(last) = page.last() else { break };
                after = last.name.name.clone();
                shown.extend(page);
            }
            equal("topics", &expected, &shown)?;
        }
        let mut shown = Vec::new();
        for namespace in
            self.model.schedules.iter().map(|schedule| &schedule.info.name.namespace).collect::<BTreeSet<_>>()
        {
            let mut after = String::new();
            loop {
                let query = Query::Schedules { namespace: namespace.clone(), after, limit };
                let Answer::Schedules(page) = self.ask(&query)? else { return Err("expected schedules".into()) };
                let Some(last) = page.last() else { break };
                after = last.name.name.clone();
                shown.extend(page);
            }
        }
        equal("listing of schedules", &self.model.expected_schedules(&shown), &shown)?;
        self.compare_singleton_pages(limit)?;
        let mut expected: Vec<&Queue> = self.model.queues.iter().collect();
        expected.sort_by_key(|queue| queue.id);
        let (mut shown, mut after) = (Vec::new(), None);
        loop {
            let Answer::Queues(page) = self.ask(&Query::AllQueues { after, limit })? else {
                return Err("expected queues".into());
            };
            let Some(last) = page.last() else { break };
            after = Some(last.id);
            shown.extend(page);
        }
        equal("listing of all namespaces", &described(&self.model, &expected, &shown), &shown)?;
        Ok(())
    }

    /// A list of singletons has all of them but their notes.
    fn compare_singleton_pages(&self, limit: usize) -> Result<(), String> {
        for namespace in ["default", "shop"] {
            let singletons = self.model.singletons.all.iter().map(|known| known.info(self.model.clock.lease));
            let singletons = singletons.filter(|info| info.name.namespace == namespace);
            let mut expected: Vec<_> = singletons.map(|info| SingletonInfo { note: Bytes::new(), ..info }).collect();
            expected.sort_by(|one, other| one.name.cmp(&other.name));
            let (mut shown, mut after) = (Vec::new(), String::new());
            loop {
                let query = Query::Singletons { namespace: namespace.into(), after, limit };
                let Answer::Singletons(page) = self.ask(&query)? else { return Err("expected singletons".into()) };
                let Some(last) = page.last() else { break };
                after = last.name.name.clone();
                shown.extend(page);
            }
            equal("listing of singletons", &expected, &shown)?;
        }
        Ok(())
    }

    /// The log applied to an empty state gives this state.
    pub(crate) fn replay(&self) -> Result<MemView, String> {
        let mut view = MemView::new();
        for (at, entry) in &self.log {
            let read = Entry::from_bytes(entry.to_bytes()).map_err(|error| error.to_string())?;
            let outcome = apply(&view, *at, &read).map_err(|fault| fault.to_string())?;
            view.commit(&outcome.writes);
        }
        Ok(view)
    }
}

/// What a listing must say of each queue.
fn described(model: &Model, queues: &[&Queue], shown: &[QueueInfo]) -> Vec<QueueInfo> {
    let none = Stats::default();
    let shown = shown.iter().map(|info| &info.stats).chain(std::iter::repeat(&none));
    queues.iter().zip(shown).map(|(queue, stats)| queue.expected_info(model, stats)).collect()
}

/// The first command of a cluster.
pub(crate) fn init(seed: u8) -> Request {
    Request::anonymous(Command::InitCluster(InitCluster { secret: vec![seed; 32].into(), restored_ms: 0 }))
}

/// enqueued + moved_in = ready + delayed + blocked + leased + acked + moved_out + expired_dropped + cancelled + purged + dropped
pub(crate) fn conserved(stats: &Stats) -> Result<(), String> {
    let came = stats.enqueued + stats.moved_in;
    let here = stats.ready + stats.delayed + stats.blocked + stats.leased;
    let went = stats.acked + stats.moved_out + stats.expired_dropped + stats.cancelled + stats.purged + stats.dropped;
    if came == here + went { Ok(()) } else { Err(format!("{came} came, {here} are here, {went} went: {stats:?}")) }
}

/// Says how two things differ.
pub(crate) fn equal<T: PartialEq + std::fmt::Debug>(what: &str, expected: &T, actual: &T) -> Result<(), String> {
    if expected == actual {
        return Ok(());
    }
    Err(format!("{what}: the model expects\n{expected:#?}\nbut the machine shows\n{actual:#?}"))
}
