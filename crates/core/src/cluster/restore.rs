//! What a restored backup must not take over from the cluster that it came from: leases, holders of singletons, and the
//! secret under which lease tokens were made. And, on request, deliveries: the other cluster may still run.
//!
//! Leases, singletons and pauses go through ordinary commands, as if each worker had given its messages back. So all counters, groups,
//! sagas and limits follow. These commands can create queues and messages and fail sagas, so they come after [`raise_format`],
//! [`start_numbers`](crate::start_numbers) and [`mark_sagas`](crate::mark_sagas).

use bytes::Bytes;
use prost::Message;

use crate::cluster::format::UseFormat;
use crate::cluster::secret::Secret;
use crate::cluster::secret_key;
use crate::command::Command;
use crate::entry::Request;
use crate::fault::{Fault, broken};
use crate::feature::Feature;
use crate::ids::QueueId;
use crate::keys::{self, Tag};
use crate::limits;
use crate::queue::commit::Commit;
use crate::queue::freeze::FreezeRecord;
use crate::queue::lease;
use crate::queue::lease::LeaseRecord;
use crate::queue::lease_expiry::{Expire, ExpiredLease};
use crate::queue::pause_and_close::{Pause, PauseQueue};
use crate::queue::settings::ConfigRecord;
use crate::queue::settle::{Release, Settle, Verdict};
use crate::records::decode;
use crate::refs::{ScheduleRef, SingletonRef};
use crate::schedule::pause::PauseSchedule;
use crate::schedule::record::ScheduleRecord;
use crate::singleton::record::SingletonRecord;
use crate::singleton::release::ReleaseSingleton;
use crate::state::header::Header;
use crate::state::view::View;
use crate::state::writes::{Write, WriteSet};

/// One part of the work on a restored state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreStep {
    /// Gives back what was leased. No failure is counted, except for leases that had expired before the backup.
    EndLeases,
    /// Takes the singletons from their holders.
    ReleaseSingletons,
    /// Pauses all queues until each is resumed.
    PauseQueues(Pause),
    /// Pauses all schedules until each is resumed.
    PauseSchedules(Pause),
}

/// The next commands of a step.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct RestoreCommands {
    /// To be applied as one entry. Those that find no room in it come again.
    pub requests: Vec<Request>,
    /// Where the next part begins, once all of `requests` are applied. `None`: there is none.
    pub next: Option<Bytes>,
}

impl RestoreStep {
    /// The commands for at most `limit` records from `from` on; empty: from the first. What is done already needs no
    /// command, so the same part can be asked for again.
    pub fn commands(&self, view: &dyn View, from: &Bytes, limit: usize) -> Result<RestoreCommands, Fault> {
        let (first, end) = keys::space(match self {
            Self::EndLeases => Tag::Lease,
            Self::ReleaseSingletons => Tag::Singleton,
            Self::PauseQueues(_) => Tag::QueueConfig,
            Self::PauseSchedules(_) => Tag::Schedule,
        });
        let from = if from.is_empty() { first.as_slice() } else { from.as_ref() };
        let header = Header::read(view)?;
        let secret = Secret::read(view)?;
        let page = view.scan(from, &end, limit)?;
        let next = page.last().filter(|_| page.len() >= limit).map(|(last, _)| keys::after(last).into());
        let mut requests = Vec::new();
        for (key, value) in page {
            let command = match self {
                Self::EndLeases => end_lease(view, &header, secret.as_ref(), &key, value)?,
                Self::ReleaseSingletons => release_singleton(&header, &key, value)?,
                Self::PauseQueues(pause) => pause_queue(pause, &key, value)?,
                Self::PauseSchedules(pause) => pause_schedule(pause, &key, value)?,
            };
            requests.extend(command.map(Request::anonymous));
        }
        Ok(RestoreCommands { requests, next })
    }
}

fn end_lease(
    view: &dyn View,
    header: &Header,
    secret: Option<&Secret>,
    key: &[u8],
    value: Bytes,
) -> Result<Option<Command>, Fault> {
    let (queue, sequence) = keys::last_two_numbers(key)?;
    if view.get(&keys::queue(QueueId(queue)))?.is_none() {
        // The queue was deleted, and the message waits for the sweep.
        return Ok(None);
    }
    let lease: LeaseRecord = decode("a lease", key, value)?;
    if lease.deadline_ms <= header.lease_ms {
        let expired = ExpiredLease { queue, sequence, granted_index: lease.granted_index };
        return Ok(Some(Command::Expire(Expire { leases: vec![expired] })));
    }
    let secret = secret.ok_or_else(|| broken("the secret under which a lease was granted", key, "there is none"))?;
    let token = lease::token(secret, QueueId(queue), sequence, lease.receive_count, lease.granted_index);
    let release = Settle { token, verdict: Some(Verdict::Release(Release::default())), report: None };
    Ok(Some(Command::Commit(Commit { settle: vec![release], atomic: true, ..Commit::default() })))
}

fn release_singleton(header: &Header, key: &[u8], value: Bytes) -> Result<Option<Command>, Fault> {
    let record: SingletonRecord = decode("a singleton", key, value)?;
    if record.remaining_ms(header.lease_ms) == 0 {
        return Ok(None);
    }
    let (namespace, name) = name_in(key)?;
    let singleton = Some(SingletonRef { namespace, name });
    let reason = "restored from a backup".to_owned();
    Ok(Some(Command::ReleaseSingleton(ReleaseSingleton { singleton, epoch: 0, reason, forget: false })))
}

fn pause_queue(pause: &Pause, key: &[u8], value: Bytes) -> Result<Option<Command>, Fault> {
    let config: ConfigRecord = decode("a queue's settings", key, value)?;
    let is_needed = ends(config.pause.as_ref());
    let command = PauseQueue { queue: Some(config.name), pause: Some(pause.clone()) };
    Ok(is_needed.then_some(Command::PauseQueue(command)))
}

fn pause_schedule(pause: &Pause, key: &[u8], value: Bytes) -> Result<Option<Command>, Fault> {
    let record: ScheduleRecord = decode("a schedule", key, value)?;
    if !ends(record.pause.as_ref()) {
        return Ok(None);
    }
    let (namespace, name) = name_in(key)?;
    let schedule = Some(ScheduleRef { namespace, name });
    Ok(Some(Command::PauseSchedule(PauseSchedule { schedule, pause: Some(pause.clone()) })))
}

/// Whether there is no pause, or one that ends by itself.
fn ends(pause: Option<&Pause>) -> bool {
    pause.is_none_or(|pause| pause.until_ms != 0)
}

/// The namespace and the name in a key: the length of the namespace, the namespace, the name.
fn name_in(key: &[u8]) -> Result<(String, String), Fault> {
    let parts = key.get(1..).and_then(<[u8]>::split_first);
    let parts = parts.and_then(|(length, rest)| rest.split_at_checked(usize::from(*length)));
    let (namespace, name) = parts.ok_or_else(|| broken("a key with a name", key, "it is too short"))?;
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    Ok((text(namespace), text(name)))
}

/// Switches a state that is too old to be served to the newest format, as a leader does. Marked sagas need format 12.
pub fn raise_format(view: &dyn View) -> Result<WriteSet, Fault> {
    let mut header = Header::read(view)?;
    if header.entry_format() < UseFormat::OLDEST_SERVED {
        header.use_format(UseFormat::newest().format);
    }
    Ok(std::iter::once(Write::Put { key: keys::header().into(), value: header.encode_to_vec().into() }).collect())
}

/// Freezes all queues, and the schedules that are about to be paused: time takes nothing from them until each is resumed. To be
/// followed by [`RestoreStep::PauseQueues`] and [`RestoreStep::PauseSchedules`].
pub fn freeze_all(view: &dyn View) -> Result<WriteSet, Fault> {
    let put = |key: Bytes, value: Vec<u8>| Write::Put { key, value: value.into() };
    let (mut writes, mut queues) = (WriteSet::default(), 0u64);
    each(view, Tag::QueueConfig, |key, value| {
        let config: ConfigRecord = decode("a queue's settings", &key, value)?;
        queues = queues.saturating_add(1);
        writes.push(put(key, ConfigRecord { frozen: true, ..config }.encode_to_vec()));
        Ok(())
    })?;
    each(view, Tag::Schedule, |key, value| {
        let record: ScheduleRecord = decode("a schedule", &key, value)?;
        if ends(record.pause.as_ref()) {
            // What its own pause would have left out stays left out.
            let runs_from_ms = record.runs_from_ms.max(record.pause.as_ref().map_or(0, |pause| pause.until_ms));
            writes.push(put(key, ScheduleRecord { frozen: true, runs_from_ms, ..record }.encode_to_vec()));
        }
        Ok(())
    })?;
    let mut header = Header::read(view)?;
    header.use_format(Feature::Freezes.format());
    let rewind = header.rewinds_timers();
    header.freeze = Some(FreezeRecord { queues, backup_ms: header.cluster_ms, rewind, ..FreezeRecord::default() });
    writes.push(put(keys::header().into(), header.encode_to_vec()));
    Ok(writes)
}

/// Calls `with` for each record of a kind.
pub(super) fn each(
    view: &dyn View,
    tag: Tag,
    mut with: impl FnMut(Bytes, Bytes) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let (mut from, end) = keys::space(tag);
    loop {
        let page = view.scan(&from, &end, limits::PAGE)?;
        let Some((last, _)) = page.last() else { return Ok(()) };
        from = keys::after(last);
        page.into_iter().try_for_each(|(key, value)| with(key, value))?;
    }
}

/// Gives the state a new secret. Lease tokens that were made under the old one prove nothing any more. To be done after
/// [`RestoreStep::EndLeases`], which needs the old one.
pub fn replace_secret(secret: [u8; 32]) -> WriteSet {
    let put = Write::Put { key: secret_key().into(), value: Bytes::copy_from_slice(&secret) };
    std::iter::once(put).collect()
}
