//! What must always hold, one property a file. Tests check it after every step. It shares only the records and the keys
//! with `apply`.

mod audit;
mod bindings;
mod bodies;
mod causes;
mod conservation;
mod counters;
mod dedup;
mod dependencies;
mod groups;
mod keys;
mod lanes;
mod leases;
mod lockers;
mod rows;
mod sagas;
mod schedules;
mod sessions;
mod singletons;
mod timers;
mod topic_logs;
mod topics;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;

use crate::cluster::locker::LockerRecord;
use crate::dependency::record::DependencyRecord;
use crate::queue::cause::CauseRecord;
use crate::queue::counters::QueueRecord;
use crate::queue::dedup::DedupRecord;
use crate::queue::dedup_timers;
use crate::queue::group::GroupRecord;
use crate::queue::lanes::ReturnRecord;
use crate::queue::lease::LeaseRecord;
use crate::queue::message::{MessageRecord, StateRecord};
use crate::queue::redrive::RedriveRecord;
use crate::queue::retained_outcomes::RetainedOutcomeRecord;
use crate::queue::settings::ConfigRecord;
use crate::refs::DependencyRef;
use crate::schedule::record::ScheduleRecord;
use crate::singleton::record::SingletonRecord;
use crate::state::header::Header;
use crate::state::view::MemView;
use crate::time::timer::Timer;
use crate::topic::TopicRecord;
use crate::topic::counters::TopicCounters;
use crate::topic::event_id::EventIdRecord;
use crate::topic::shared_content::ContentUsersRecord;

/// Checks every property. The error names the first one that does not hold, and where.
pub fn check_all(view: &MemView) -> Result<(), String> {
    check(Image::read(view)?)
}

/// The same for a state that the first release has begun: it put dead letters in order, and counted sessions and outcomes in
/// other ways.
pub fn check_all_since_first_release(view: &MemView) -> Result<(), String> {
    check(Image { is_from_first_release: true, ..Image::read(view)? })
}

fn check(image: Image) -> Result<(), String> {
    conservation::check(&image)?;
    counters::check(&image)?;
    lanes::check(&image)?;
    leases::check(&image)?;
    keys::check(&image)?;
    timers::check(&image)?;
    rows::check(&image)?;
    bodies::check(&image)?;
    causes::check(&image)?;
    groups::check(&image)?;
    dedup::check(&image)?;
    topics::check(&image)?;
    topic_logs::check(&image)?;
    sagas::check(&image)?;
    bindings::check(&image)?;
    schedules::check(&image)?;
    singletons::check(&image)?;
    dependencies::check(&image)?;
    audit::check(&image)?;
    lockers::check(&image)?;
    sessions::check(&image)
}

/// A message: its queue and its sequence.
type At = (u64, u64);

/// A whole state, decoded.
#[derive(Default)]
struct Image {
    is_from_first_release: bool,
    header: Header,
    queues: BTreeMap<u64, QueueRecord>,
    configs: BTreeMap<u64, ConfigRecord>,
    names: BTreeMap<Bytes, u64>,
    /// Messages, with the first byte of their key: `m` fresh, `h` deferred.
    messages: BTreeMap<At, (u8, MessageRecord)>,
    states: BTreeMap<At, StateRecord>,
    leases: BTreeMap<At, LeaseRecord>,
    /// Priorities of messages.
    priorities: BTreeMap<At, u8>,
    /// Returned lanes, by queue, priority and return number.
    returned: BTreeMap<(u64, u8, u64), ReturnRecord>,
    /// Groups, by queue and name.
    groups: BTreeMap<(u64, String), GroupRecord>,
    /// Blocked messages: queue, group, position, sequence.
    blocked: Vec<(u64, String, u64, u64)>,
    /// The keys of delayed messages that will join a group.
    group_dues: BTreeSet<Bytes>,
    /// The keys of used ids of sagas, and until when they are refused.
    used_ids: BTreeMap<Bytes, u64>,
    /// Delayed heads, by queue and number.
    delayed_heads: BTreeSet<At>,
    /// Groups that follow their head to a dead-letter queue.
    group_moves: BTreeSet<(u64, String)>,
    /// Dedup ids, by queue and id.
    dedups: BTreeMap<(u64, String), DedupRecord>,
    /// Retained outcomes, by the message's origin.
    retained_outcomes: BTreeMap<At, RetainedOutcomeRecord>,
    /// Bytes of the outcomes of requests without a session, by bucket.
    tokens: BTreeMap<u64, u64>,
    /// The same as each share counts them.
    token_shares: BTreeMap<u64, crate::session::request_token::TokenShareRecord>,
    namespaces: usize,
    /// The numbers of the failures of each message.
    failures: BTreeMap<At, Vec<u64>>,
    /// The messages that have a report.
    reports: BTreeSet<At>,
    moved: BTreeMap<At, crate::ids::PlaceRecord>,
    /// Causes, by queue and code.
    causes: BTreeMap<(u64, String), CauseRecord>,
    /// Redrives, by queue and number.
    redrives: BTreeMap<At, RedriveRecord>,
    bodies: BTreeMap<u64, usize>,
    /// Keys of the timers.
    timers: Vec<Bytes>,
    /// The dedup ids in shared timers, each with its timer.
    timed_ids: BTreeSet<(Timer, String)>,
    session_timers: BTreeMap<u64, Vec<u64>>,
    sessions: BTreeMap<u64, crate::session::SessionRecord>,
    outcomes: BTreeMap<At, crate::session::outcomes::OutcomesRecord>,
    shares: crate::session::SharesRecord,
    /// Idle keys: share, last use, session.
    idle: BTreeSet<(u64, u64, u64)>,
    sweeps: BTreeMap<u64, crate::queue::sweep::SweepRecord>,
    /// Topics, by namespace and name.
    topics: BTreeMap<(String, String), TopicRecord>,
    topic_counters: BTreeMap<u64, TopicCounters>,
    /// Event ids, by topic and id.
    event_ids: BTreeMap<(u64, String), EventIdRecord>,
    /// How many copies refer to the content of each event.
    content_users: BTreeMap<u64, u64>,
    keys: keys::Keys,
    logs: topic_logs::Logs,
    sagas: sagas::Sagas,
    bindings: bindings::Bindings,
    /// Schedules, by their keys without the first byte.
    schedules: BTreeMap<Bytes, ScheduleRecord>,
    /// Due times, with the same keys.
    due_schedules: BTreeSet<(u64, Bytes)>,
    singletons: Vec<SingletonRecord>,
    dependencies: BTreeMap<DependencyRef, DependencyRecord>,
    /// Dependencies, and the queues that name them.
    dependents: BTreeSet<(u64, u64)>,
    /// The keys of the records of the audit log.
    audit: BTreeSet<Vec<u8>>,
    /// The expiry and the id of each locker.
    lockers: BTreeSet<(u64, Bytes)>,
    /// The same from the keys of the expiries.
    locker_expiries: BTreeSet<(u64, Bytes)>,
}

fn read<R: Message + Default>(key: &Bytes, value: &Bytes) -> Result<R, String> {
    R::decode(value.clone()).map_err(|e| format!("the record under {key:?} does not decode: {e}"))
}

fn number(key: &[u8], nth_from_end: usize) -> Result<u64, String> {
    let end = key.len().checked_sub(nth_from_end.saturating_mul(8));
    let bytes = end.and_then(|end| key.get(..end)).and_then(|key| key.last_chunk::<8>());
    bytes.map(|bytes| u64::from_be_bytes(*bytes)).ok_or_else(|| format!("the key {key:?} is too short"))
}

/// The queue and the group of a key that ends with `rest` more bytes.
fn group(key: &[u8], rest: usize) -> Result<(u64, String), String> {
    let short = || format!("the key {key:?} is too short");
    let (queue, name) = key.get(1..).and_then(|key| key.split_first_chunk::<8>()).ok_or_else(short)?;
    let end = name.len().checked_sub(rest).ok_or_else(short)?;
    let name = name.get(2..end).ok_or_else(short)?;
    Ok((u64::from_be_bytes(*queue), String::from_utf8_lossy(name).into_owned()))
}

impl Image {
    fn read(view: &MemView) -> Result<Self, String> {
        let mut image = Self::default();
        for (key, value) in view.iter() {
            let tag = key.first().copied().unwrap_or(0);
            image.bindings.read(key, value)?;
            match tag {
                b'g' => image.header = read(key, value)?,
                b'k' | b'5' => {}
                b'n' => {
                    image.names.insert(key.clone(), number(value, 0)?);
                }
                b'c' => {
                    image.configs.insert(number(key, 0)?, read(key, value)?);
                }
                b'q' => {
                    image.queues.insert(number(key, 0)?, read(key, value)?);
                }
                b'm' | b'h' => {
                    let queue = key.get(1..9).map(|k| number(k, 0)).unwrap_or_else(|| Err("a short key".into()))?;
                    if tag == b'm' {
                        let rank = key.get(9).copied().unwrap_or_default();
                        image.priorities.insert((queue, number(key, 0)?), 9u8.saturating_sub(rank));
                    }
                    let before = image.messages.insert((queue, number(key, 0)?), (tag, read(key, value)?));
                    if before.is_some() {
                        return Err(format!("two messages of queue {queue} have the sequence of {key:?}"));
                    }
                }
                b's' => {
                    let state: StateRecord = read(key, value)?;
                    let priority = u8::try_from(state.space_priority & 0x0f).unwrap_or_default();
                    image.priorities.insert((number(key, 1)?, number(key, 0)?), priority);
                    image.states.insert((number(key, 1)?, number(key, 0)?), read(key, value)?);
                }
                b'l' => {
                    image.leases.insert((number(key, 1)?, number(key, 0)?), read(key, value)?);
                }
                b'r' => {
                    let queue = key.get(1..9).map(|k| number(k, 0)).unwrap_or_else(|| Err("a short key".into()))?;
                    let priority = 9u8.saturating_sub(key.get(9).copied().unwrap_or_default());
                    image.returned.insert((queue, priority, number(key, 0)?), read(key, value)?);
                }
                b'f' => image.failures.entry((number(key, 2)?, number(key, 1)?)).or_default().push(number(key, 0)?),
                b'6' => {
                    image.reports.insert((number(key, 1)?, number(key, 0)?));
                }
                b'i' => {
                    image.moved.insert((number(key, 1)?, number(key, 0)?), read(key, value)?);
                }
                b'b' => {
                    image.bodies.insert(number(key, 0)?, value.len());
                }
                b't' | b'Z' => {
                    image.timers.push(key.clone());
                    if let Some(timer @ Timer::DedupWindows { .. }) = Timer::parse(key) {
                        let ids = dedup_timers::ids(key, value).map_err(|fault| fault.to_string())?;
                        image.timed_ids.extend(ids.into_iter().map(|id| (timer, id)));
                    }
                }
                b'y' => image.session_timers.entry(number(key, 0)?).or_default().push(number(key, 1)?),
                b'e' => {
                    image.sessions.insert(number(key, 0)?, read(key, value)?);
                }
                b'o' => {
                    image.outcomes.insert((number(key, 1)?, number(key, 0)?), read(key, value)?);
                }
                b'x' => {
                    image.groups.insert(group(key, 0)?, read(key, value)?);
                }
                b'j' => {
                    let (queue, group) = group(key, 8)?;
                    let place: crate::ids::PlaceRecord = read(key, value)?;
                    image.blocked.push((queue, group, number(key, 0)?, place.sequence));
                }
                b'<' => {
                    image.group_dues.insert(key.clone());
                }
                b'#' => {
                    image.used_ids.insert(key.clone(), number(value, 0)?);
                }
                b'z' => {
                    image.delayed_heads.insert((number(key, 1)?, number(key, 0)?));
                }
                b'a' => {
                    let moving: crate::queue::group_move::GroupMoveRecord = read(key, value)?;
                    image.group_moves.insert((moving.queue, moving.group));
                }
                b'd' => {
                    let (queue, id) = key.get(1..).and_then(|key| key.split_first_chunk::<8>()).ok_or("a short key")?;
                    let id = String::from_utf8_lossy(id).into_owned();
                    image.dedups.insert((u64::from_be_bytes(*queue), id), read(key, value)?);
                }
                b'p' => {
                    image.retained_outcomes.insert((number(key, 1)?, number(key, 0)?), read(key, value)?);
                }
                b'u' => {
                    let bytes = u64::try_from(key.len() + value.len()).unwrap_or(u64::MAX);
                    *image.tokens.entry(number(key, 2)?).or_default() += bytes;
                }
                b'U' => {
                    image.token_shares.insert(number(key, 0)?, read(key, value)?);
                }
                b'v' => image.namespaces += 1,
                b'S' => image.shares = read(key, value)?,
                b'I' => {
                    image.idle.insert((number(key, 2)?, number(key, 1)?, number(key, 0)?));
                }
                b'w' => {
                    image.sweeps.insert(number(key, 0)?, read(key, value)?);
                }
                b'T' if key.get(1) == Some(&0) => {
                    image.topic_counters.insert(number(key, 0)?, read(key, value)?);
                }
                b'T' => {
                    let (length, name) = key.get(1..).and_then(<[u8]>::split_first).ok_or("a short key")?;
                    let (namespace, name) = name.split_at_checked((*length).into()).ok_or("a short key")?;
                    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
                    image.topics.insert((text(namespace), text(name)), read(key, value)?);
                }
                b'D' => {
                    let (topic, id) = key.get(1..).and_then(|key| key.split_first_chunk::<8>()).ok_or("a short key")?;
                    let id = String::from_utf8_lossy(id).into_owned();
                    image.event_ids.insert((u64::from_be_bytes(*topic), id), read(key, value)?);
                }
                b'B' => {
                    let users: ContentUsersRecord = read(key, value)?;
                    image.content_users.insert(number(key, 0)?, users.count);
                }
                b'A' | b'V' | b'G' | b'J' | b'E' | b'L' | b'R' | b'K' | b'Y' | b'F' | b'H' => {
                    image.sagas.read(key, value)?
                }
                b'0' | b'7'..=b'9' => image.keys.read(key, value)?,
                b'1'..=b'4' => image.logs.read(key, value)?,
                b'N' => {
                    let (queue, code) =
                        key.get(1..).and_then(|key| key.split_first_chunk::<8>()).ok_or("a short key")?;
                    let code = String::from_utf8_lossy(code).into_owned();
                    image.causes.insert((u64::from_be_bytes(*queue), code), read(key, value)?);
                }
                b'M' => {
                    image.redrives.insert((number(key, 1)?, number(key, 0)?), read(key, value)?);
                }
                b'C' => {
                    image.schedules.insert(key.slice(1..), read(key, value)?);
                }
                b'W' => {
                    let due = key.get(..9).map(|key| number(key, 0)).unwrap_or_else(|| Err("a short key".into()))?;
                    image.due_schedules.insert((due, key.slice(9..)));
                }
                b'X' => image.singletons.push(read(key, value)?),
                b'P' => {
                    let (length, name) = key.get(1..).and_then(<[u8]>::split_first).ok_or("a short key")?;
                    let (namespace, name) = name.split_at_checked((*length).into()).ok_or("a short key")?;
                    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
                    let name = DependencyRef { namespace: text(namespace), name: text(name) };
                    image.dependencies.insert(name, read(key, value)?);
                }
                b'Q' => {
                    image.dependents.insert((number(key, 1)?, number(key, 0)?));
                }
                b'+' => {
                    image.lockers.insert((read::<LockerRecord>(key, value)?.expires_ms, key.slice(1..)));
                }
                b'-' => {
                    image.locker_expiries.insert((number(key, 4)?, key.slice(9..)));
                }
                b'O' => {
                    image.audit.insert(key.to_vec());
                }
                _ => return Err(format!("the key {key:?} belongs to no space")),
            }
        }
        image.add_first_states();
        Ok(image)
    }

    /// Adds the states that new messages with a key have in their own records.
    fn add_first_states(&mut self) {
        for (at, (_, message)) in &self.messages {
            let Some(first) = &message.first_state else { continue };
            self.priorities.insert(*at, u8::try_from(first.space_priority & 0x0f).unwrap_or_default());
            if !self.leases.contains_key(at) {
                self.states.entry(*at).or_insert(**first);
            }
        }
    }

    /// Whether a message waits for the sweep: its queue was deleted, or it was purged.
    fn is_dead(&self, at: &At) -> bool {
        match self.queues.get(&at.0) {
            Some(record) => at.1 < record.purged_below && !self.leases.contains_key(at),
            None => true,
        }
    }

    /// Messages that do not wait for the sweep.
    fn live(&self) -> impl Iterator<Item = (&At, &(u8, MessageRecord))> {
        self.messages.iter().filter(|(at, _)| !self.is_dead(at))
    }

    /// Leases of existing queues.
    fn live_leases(&self) -> impl Iterator<Item = (&At, &LeaseRecord)> {
        self.leases.iter().filter(|(at, _)| self.queues.contains_key(&at.0))
    }
}
