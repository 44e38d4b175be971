//! Converts the applied requests of a log to the format of a history, for `audit.jsonl`.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use anyhow::{bail, ensure};
use ticketrail_core::command::{Expire, Target};
use ticketrail_core::query::{Delivery, MessageInfo, MessageState};
use ticketrail_core::reply::{Answered, Expired, Handle, Received, RescheduleOutcome, RescheduleResult};
use ticketrail_core::{
    Answer, Command, Effect, MemView, MessageId, Query, Rejection, Reply, Request, TimerKind, answer, due_timers,
};
use ticketrail_history::format::{self, Applied, AuditLine, Grant, Position, SettleOutcome, Token};
use ticketrail_history::recorder::JsonLines;
use ticketrail_history::run;
use ticketrail_storage::log::RaftLog;

use crate::apart::{self, Apart};
use crate::copies::Copies;
use crate::log::{Step, ensure_whole, walk};
use crate::replay::clock;
use crate::words;

/// Converts applied entries to lines.
#[derive(Debug, Default)]
pub struct Lines {
    /// The ids of the leased messages, by queue and sequence number. An `Expire` command does not contain the ids.
    ids: HashMap<(u64, u64), MessageId>,
    /// What the current entry has ended so far: leases that expired, and queues.
    ended: BTreeSet<(u64, u64)>,
    removed: BTreeSet<u64>,
    copies: Copies,
    apart: Apart,
    /// The timers of that work and of keys which the current entry has fired, as long as no tick was found that did it.
    timers_apart: u32,
}

impl Lines {
    /// The lines of an entry, one for each request. An entry without requests only moves the clock, and has one line.
    pub fn of(&mut self, step: &Step<'_>) -> anyhow::Result<Vec<AuditLine>> {
        let at = clock(step.view)?;
        let created = self.apart.created_queues(step.view)?;
        let line = |ordinal: u32| AuditLine {
            cp: Position { index: step.at.index, ordinal },
            term: step.at.term,
            st: step.entry.proposed_at_ms,
            outage: step.entry.outage_ms,
            ts: at.cluster.0,
            lc: at.lease.0,
            rid: None,
            ab: 0,
            c: format::Command::Nothing,
            r: Applied::Nothing,
            replay: None,
            created: created.clone(),
        };
        if step.entry.requests.is_empty() {
            return Ok(vec![line(0)]);
        }
        let (requests, replies) = (&step.entry.requests, &step.outcome.replies);
        ensure!(requests.len() == replies.len(), "expected a reply a request in entry {:?}", step.at);
        self.ended.clear();
        self.removed.clear();
        self.timers_apart = self.apart.fired(step.view, &at, &step.outcome.writes, &fired_ahead(step)?)?;
        let mut lines = Vec::with_capacity(requests.len());
        for ((request, result), ordinal) in requests.iter().zip(replies).zip(0u32..) {
            let rid = request.id.as_ref().map(words::rid);
            let (mut c, mut r, replay) = self.one(step, at.lease.0, request, result)?;
            if let Some(Command::Commit(commit)) = &request.command
                && !commit.publish.is_empty()
                && !matches!(c, format::Command::Singleton | format::Command::Apart)
            {
                (c, r) = self.copies.of(step.view, at.cluster.0, rid, commit, result)?;
            }
            self.copies.note(&r);
            let ab = request.id.map_or(0, |id| id.seen_below);
            lines.push(AuditLine { rid, ab, c, r, replay, ..line(ordinal) });
        }
        Ok(lines)
    }

    fn one(
        &mut self,
        step: &Step<'_>,
        lease_now: u64,
        request: &Request,
        result: &Result<Reply, Rejection>,
    ) -> anyhow::Result<(format::Command, Applied, Option<Position>)> {
        let Some(command) = &request.command else { bail!("expected a command in each request, but one has none") };
        let plain = self.apart.plain_releases(step.view, command, result);
        let (command, result) = plain.as_ref().map_or((command, result), |(command, result)| (command, result));
        let is_apart = self.apart.have(step.view, command)?;
        let told = if is_apart { format::Command::Apart } else { words::command(command)? };
        let reply = match result {
            Ok(reply) => reply,
            // A fence has refused the whole request.
            Err(lost @ Rejection::SingletonLost(_)) => {
                return Ok((format::Command::Singleton, Applied::Refused(words::refusal(lost)), None));
            }
            Err(rejection) => return Ok((told, Applied::Refused(words::refusal(rejection)), None)),
        };
        let replay = reply.replayed.then_some(Position { index: reply.index, ordinal: reply.ordinal });
        if is_apart {
            let q = if let (Command::CreateQueue(_), Some(answered)) = (command, &reply.answered)
                && let Applied::Changed { q } = words::answered(answered)?
            {
                q
            } else {
                0
            };
            return Ok((told, Applied::Apart { kept: apart::is_kept(reply), q }, replay));
        }
        let Some(answered) = &reply.answered else { bail!("expected an answer in each reply, but one has none") };
        let applied = match (command, answered) {
            (Command::Receive(receive), Answered::Received(received)) if receive.auto_ack => {
                Applied::Taken { d: received.taken.iter().map(words::taken).collect::<anyhow::Result<_>>()? }
            }
            (_, Answered::Received(received)) => self.granted(step.view, received)?,
            (Command::FireTimers(fire), Answered::Ticked(ticked)) => {
                let keys = fire.keys.iter().take(usize::try_from(ticked.fired)?);
                let mut t = Vec::new();
                for timer in keys.filter_map(|key| apart::timer_of_a_queue(key)) {
                    if !self.apart.own(step.view, timer.2)? {
                        t.push(timer);
                    }
                }
                let applied = Applied::Ticked { n: u32::try_from(t.len())?, more: false };
                return Ok((format::Command::FireAhead { t }, applied, replay));
            }
            (_, Answered::Ticked(ticked)) => {
                let more = step.outcome.effects.contains(&Effect::TickAgain);
                let left_out = std::mem::take(&mut self.timers_apart).min(ticked.fired);
                Applied::Ticked { n: ticked.fired - left_out, more }
            }
            (Command::Expire(expire), Answered::Expired(expired)) => {
                let (plain, applied) = self.expired(step, lease_now, expire, expired)?;
                return Ok((words::command(&Command::Expire(plain))?, applied, replay));
            }
            (Command::DeleteQueue(delete), answered) if !reply.replayed => {
                self.removed.extend(delete.queue.as_ref().and_then(|name| step.before.removed.get(name)));
                words::answered(answered)?
            }
            (_, answered) => words::answered(answered)?,
        };
        Ok((told, applied, replay))
    }

    fn granted(&mut self, view: &MemView, received: &Received) -> anyhow::Result<Applied> {
        let answered = answer(view, &Query::Deliver(received.clone()))?;
        let Answer::Deliveries(deliveries) = answered else { bail!("expected deliveries, but got {answered:?}") };
        // A delivery does not say which receive it belongs to, but its token and receive count do.
        let mut tokens: HashMap<(u64, u64, u32), &Delivery> = HashMap::new();
        for delivery in &deliveries {
            let token = ticketrail_core::LeaseToken::from_bytes(&delivery.token)?;
            tokens.insert((token.queue.0, token.sequence, delivery.receive_count), delivery);
        }
        let mut grants = Vec::with_capacity(received.handles.len());
        for handle in &received.handles {
            let Handle { place, receive_count, failures, granted_index: _, deadline_ms } = *handle;
            let delivery = tokens.get(&(place.queue, place.sequence, receive_count));
            if let Some(delivery) = delivery {
                self.ids.insert((place.queue, place.sequence), delivery.id);
            }
            grants.push(Grant {
                q: place.queue,
                seq: place.sequence,
                tok: delivery.map(|d| (words::id(d.id), Token::of(&d.token))),
                rc: receive_count,
                f: failures,
                end: deadline_ms,
            });
        }
        Ok(Applied::Granted { g: grants })
    }

    /// The leases that an `Expire` has ended, and what became of their messages, since its reply only counts them. The
    /// state before the entry shows which leases had expired; the state after it shows the messages. Apart from this
    /// command, only the deletion of its queue can end an expired lease.
    ///
    /// Returns the command too, without the leases that are left out.
    fn expired(
        &mut self,
        step: &Step<'_>,
        lease_now: u64,
        expire: &Expire,
        expired: &Expired,
    ) -> anyhow::Result<(Expire, Applied)> {
        let mut l = Vec::new();
        let mut plain = Expire::default();
        let mut left_out = 0;
        for named in &expire.leases {
            let is_apart = self.apart.own(step.view, named.queue)?;
            let number = u32::try_from(plain.leases.len())?;
            if !is_apart {
                plain.leases.push(named.clone());
            }
            if l.len() as u64 + left_out == u64::from(expired.count) {
                continue;
            }
            let place = (named.queue, named.sequence);
            let lease = step.before.leases.get(&place).filter(|lease| {
                lease.granted_index == named.granted_index
                    && lease.deadline.0 <= lease_now
                    && !self.removed.contains(&named.queue)
            });
            if lease.is_none() || !self.ended.insert(place) {
                continue;
            }
            if is_apart {
                left_out += 1;
                continue;
            }
            let Some(id) = self.ids.get(&place).copied() else {
                bail!("expected to know the message of the lease {named:?}");
            };
            let answered = answer(step.view, &Query::Get(id))?;
            let Answer::Message(message) = answered else { bail!("expected a message, but got {answered:?}") };
            let outcome = match message {
                None => SettleOutcome::Gone,
                Some(message) if message.place.queue.0 != named.queue => {
                    SettleOutcome::Dead { seq: message.place.sequence, q: message.place.queue.0 }
                }
                // Another request of the same entry has rescheduled the message.
                Some(message) if is_moved(step, &message) => SettleOutcome::Unseen,
                Some(MessageInfo { state: MessageState::Delayed, due: Some(due), .. }) => {
                    SettleOutcome::Delayed { due: due.0 }
                }
                Some(_) => SettleOutcome::Readied,
            };
            l.push((number, outcome));
        }
        let (got, expected) = (l.len() as u64 + left_out, expired.count);
        ensure!(got == u64::from(expected), "expected {expected} leases to have run out, but found {got}");
        Ok((plain, Applied::Expired { l }))
    }
}

/// Whether a request of the entry has rescheduled the message. A request that was refused or replayed does not count.
fn is_moved(step: &Step<'_>, message: &MessageInfo) -> bool {
    let names = |target: &Target| match &target.id {
        Some(id) => id.message_id() == Some(message.id),
        None => target.queue.as_ref() == Some(&message.queue) && target.dedup_id == message.dedup_id,
    };
    step.entry.requests.iter().zip(&step.outcome.replies).any(|(request, reply)| {
        let (Some(Command::Commit(commit)), Ok(reply)) = (&request.command, reply) else { return false };
        let Some(Answered::Committed(committed)) = &reply.answered else { return false };
        let mut parts = commit.reschedule.iter().zip(&committed.rescheduled);
        let is_done = |result: &RescheduleResult| matches!(result.outcome, Some(RescheduleOutcome::Rescheduled(_)));
        !reply.replayed && parts.any(|(time, result)| is_done(result) && time.target.as_ref().is_some_and(names))
    })
}

/// Writes the applied requests of a log up to `last` to the directory of a run. The log must have all entries from the
/// first one. Returns the number of requests.
pub fn write_audit(dir: &Path, log: &impl RaftLog, last: u64) -> anyhow::Result<u64> {
    ensure_whole(log)?;
    let mut file = JsonLines::create(&dir.join(run::AUDIT))?;
    let mut lines = Lines::default();
    let mut written = 0;
    walk(&mut MemView::new(), log, 0, last, |step| {
        for line in lines.of(&step)? {
            file.write(&line);
            written += 1;
        }
        Ok(())
    })?;
    file.finish()?;
    Ok(written)
}

/// The keys of the timers that an entry has fired ahead of their turn, and not by a tick.
fn fired_ahead<'e>(step: &Step<'e>) -> anyhow::Result<BTreeSet<&'e [u8]>> {
    let (mut ahead, mut follows_tick) = (BTreeSet::new(), false);
    for (request, reply) in step.entry.requests.iter().zip(&step.outcome.replies) {
        follows_tick |= matches!(request.command, Some(Command::Tick(_)));
        let Some(Command::FireTimers(fire)) = &request.command else { continue };
        let Ok(Reply { answered: Some(Answered::Ticked(ticked)), .. }) = reply else { continue };
        let mut keys: Vec<&[u8]> = fire.keys.iter().take(usize::try_from(ticked.fired)?).map(AsRef::as_ref).collect();
        for kind in TimerKind::ALL.into_iter().filter(|_| follows_tick) {
            let last = due_timers(step.view, kind, &Default::default(), 0)?.fired_until;
            keys.retain(|key| key.first() != last.first() || **key > *last);
        }
        ahead.extend(keys);
    }
    Ok(ahead)
}
