//! `Find`: all that the state knows under one text, such as an order number. It needs point reads and short scans: what
//! no key leads to is among the messages that have a state record, which are read in order, a bounded number in each
//! part.

use bytes::Bytes;
use prost::Message;

use crate::empty::Empty;
use crate::fault::Fault;
use crate::ids::{MessageId, Place, PlaceRecord, QueueId};
use crate::keys;
use crate::limits;
use crate::query::answer::{dead_letter_info, id_of, outcome};
use crate::query::held_by::held_by;
use crate::query::{DeadLetter, HeldBy, Kind, MessageState, SagaFilter, SagaInfo, scope};
use crate::queue::dedup::First;
use crate::queue::message::{self, MessageRecord, StateRecord, StoredMessage};
use crate::queue::{dedup, freeze, group};
use crate::records::decode;
use crate::refs::QueueRef;
use crate::saga::listing;
use crate::state::Txn;
use crate::time::Timestamp;

/// What a search has found.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Findings {
    /// Sagas with this id or search key, without steps, events and payloads.
    pub sagas: Vec<SagaInfo>,
    /// Messages with this id, dedup id or group, dead letters included.
    pub messages: Vec<FoundMessage>,
    /// Finished messages with this id or dedup id, as long as their queue remembers them.
    pub finished: Vec<FinishedMessage>,
    /// Where the search goes on; empty: this was all.
    pub next: Bytes,
}

/// A message that was found, without its body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundMessage {
    /// Its id.
    pub id: MessageId,
    /// The queue where it is now.
    pub queue: QueueRef,
    /// Its state.
    pub state: MessageState,
    /// When its worker got it, or else when it came to this queue.
    pub since: Timestamp,
    /// When it is ready, if it is delayed.
    pub due: Option<Timestamp>,
    /// The worker that has it; empty: none, or one without a name.
    pub worker: String,
    /// Failures counted in its window.
    pub failures: u32,
    /// Its group; empty: none.
    pub group: String,
    /// Its dedup id; empty: none.
    pub dedup_id: String,
    /// Why it is a dead letter, if it is one.
    pub dead_letter: Option<DeadLetter>,
    /// Its key, if it has one.
    pub key: Option<String>,
    /// Why no worker gets it.
    pub held_by: Option<HeldBy>,
}

/// A message that has finished, and is still remembered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FinishedMessage {
    /// Its id.
    pub id: MessageId,
    /// The queue that remembers it: where it was acked, or else where it was enqueued.
    pub queue: QueueRef,
    /// How it has finished.
    pub state: First,
    /// When it was acked, if its outcome is kept.
    pub finished_at: Option<Timestamp>,
    /// The worker that acked it, if its outcome is kept.
    pub worker: String,
}

/// Where a search goes on. It travels as a page token, so a client may have made it up: each name and number in it is
/// only a place to begin, within the ranges of the search.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Position {
    /// What is searched next.
    #[prost(enumeration = "Step", tag = "1")]
    step: i32,
    /// The `next` of the list of sagas.
    #[prost(bytes = "bytes", tag = "2")]
    sagas: Bytes,
    /// The queue that is searched, or the last one that was.
    #[prost(string, tag = "3")]
    queue: String,
    /// The position in the group, or the sequence, from which the search goes on.
    #[prost(uint64, tag = "4")]
    from: u64,
}

/// The steps of a search. Those after `NextQueue` are done for one queue after the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
enum Step {
    /// Sagas.
    Sagas = 0,
    /// The message with this id.
    Id = 1,
    /// The queues after `queue`.
    NextQueue = 2,
    /// What the queue remembers under a dedup id.
    DedupId = 3,
    /// The messages in the line of a group.
    Group = 4,
    /// Messages to which no key leads: dead letters, and what was delayed before it joined its group.
    Others = 5,
}

/// A part of a search.
struct Search<'t, 'v> {
    txn: &'t mut Txn<'v>,
    namespace: &'t str,
    text: &'t str,
    /// The message whose id the text is.
    id: Option<PlaceRecord>,
    /// How many more finds there is room for.
    room: usize,
    /// How many more records of messages may be looked at.
    records: usize,
    found: Findings,
}

/// Searches a namespace from where the last part ended; `after` is empty for the first one.
pub(crate) fn find(
    txn: &mut Txn<'_>,
    namespace: &str,
    text: &str,
    after: &[u8],
    limit: usize,
) -> Result<Findings, Fault> {
    if text.is_empty() {
        return Ok(Findings::default());
    }
    let id = text.parse::<MessageId>().ok().filter(|id| id.group == id.origin.queue.group()).map(PlaceRecord::from);
    let room = limit.clamp(1, limits::FIND_HITS);
    let records = limits::FIND_MESSAGES;
    let mut search = Search { txn, namespace, text, id, room, records, found: Findings::default() };
    let next = search.run(Position::decode(after).unwrap_or_default())?;
    let mut found = search.found;
    found.next = next.map(|next| next.encode_to_vec().into()).unwrap_or_default();
    Ok(found)
}

impl Search<'_, '_> {
    /// Searches until there is nothing left, or no room. Returns where to go on.
    fn run(&mut self, at: Position) -> Result<Option<Position>, Fault> {
        let step = at.step();
        if step == Step::Sagas
            && let Some(next) = self.sagas(&at.sagas)?
        {
            return Ok(Some(next));
        }
        match step {
            Step::Sagas | Step::Id if self.is_full() => {
                return Ok(Some(Position { step: Step::Id.into(), ..Position::default() }));
            }
            Step::Sagas | Step::Id => self.by_id()?,
            Step::NextQueue => {}
            Step::DedupId | Step::Group | Step::Others => {
                // The queue may be gone by now.
                let name = QueueRef { namespace: self.namespace.to_owned(), name: at.queue.clone() };
                if let Some(queue) = self.txn.queue_id(&name)?
                    && scope::has_queue(self.txn, queue)?
                    && let Some(next) = self.queue(queue, &at.queue, step, at.from)?
                {
                    return Ok(Some(next));
                }
            }
        }
        let queues = scope::rows(self.txn, Kind::Queue, self.namespace, &at.queue, limits::FIND_QUEUES)?;
        let is_last = queues.len() < limits::FIND_QUEUES;
        let mut last = at.queue;
        for (_, value) in queues {
            let queue = QueueId(keys::last_number(&value)?);
            last = self.txn.existing_queue(queue)?.config.name.name.clone();
            if let Some(next) = self.queue(queue, &last, Step::DedupId, 0)? {
                return Ok(Some(next));
            }
        }
        let next = Position { step: Step::NextQueue.into(), queue: last, ..Position::default() };
        Ok((!is_last).then_some(next))
    }

    /// The sagas with this id or search key.
    fn sagas(&mut self, after: &[u8]) -> Result<Option<Position>, Fault> {
        let (namespace, search_key) = (self.namespace.to_owned(), self.text.to_owned());
        let filter = SagaFilter { namespace, search_key, ..SagaFilter::default() };
        let page = listing::list(self.txn, &filter, after, self.room)?;
        self.room = self.room.saturating_sub(page.sagas.len());
        self.found.sagas = page.sagas;
        let next = Position { sagas: page.next, ..Position::default() };
        Ok((!next.sagas.is_empty()).then_some(next))
    }

    /// The message with this id, or its outcome.
    fn by_id(&mut self) -> Result<(), Fault> {
        let Some(id) = self.id.and_then(|place| place.message_id()) else { return Ok(()) };
        if let Some(found) = message::find_by_origin(self.txn, id.origin)? {
            let queue = &self.txn.existing_queue(found.place.queue)?.config.name;
            if queue.namespace == self.namespace {
                self.add(&found)?;
            }
        } else if let Some(done) = self.outcome(id)?.filter(|done| done.queue.namespace == self.namespace) {
            self.add_finished(done);
        }
        Ok(())
    }

    /// Searches a queue from one of its steps on. Returns where to go on if there is no room for the rest.
    fn queue(&mut self, queue: QueueId, name: &str, step: Step, from: u64) -> Result<Option<Position>, Fault> {
        let at = |step: Step, from| Position { step: step.into(), queue: name.to_owned(), from, ..Position::default() };
        let from = if step == Step::DedupId {
            if self.is_full() {
                return Ok(Some(at(Step::DedupId, 0)));
            }
            self.by_dedup_id(queue, name)?;
            0
        } else {
            from
        };
        let from = if step == Step::Others {
            from
        } else {
            if let Some(from) = self.line(queue, from)? {
                return Ok(Some(at(Step::Group, from)));
            }
            0
        };
        Ok(self.others(queue, from)?.map(|from| at(Step::Others, from)))
    }

    /// The message that a queue remembers under this dedup id, wherever it is now, or how it has finished.
    fn by_dedup_id(&mut self, queue: QueueId, name: &str) -> Result<(), Fault> {
        let stored = dedup::stored(self.txn, queue, self.text)?;
        let other = stored.filter(|record| self.id != Some(record.place));
        let Some(id) = other.and_then(|record| record.place.message_id()) else { return Ok(()) };
        let Some(record) = dedup::unless_free(self.txn, queue, stored)? else {
            if stored.is_some_and(|record| record.has_outcome) {
                self.outcome(id)?.into_iter().for_each(|done| self.add_finished(done));
            }
            return Ok(());
        };
        match message::find_by_origin(self.txn, id.origin)? {
            Some(found) => self.add(&found),
            None => {
                let state = dedup::first(self.txn, &record, None)?;
                let queue = QueueRef { namespace: self.namespace.to_owned(), name: name.to_owned() };
                let remembered = FinishedMessage { id, queue, state, finished_at: None, worker: String::new() };
                let done = self.outcome(id)?.unwrap_or(remembered);
                self.add_finished(done);
                Ok(())
            }
        }
    }

    /// The messages of this group that have a position in it, in their order. `from`: 0 for all, else the position of
    /// the first one. Returns the position from which to go on if there is no room for the rest.
    fn line(&mut self, queue: QueueId, from: u64) -> Result<Option<u64>, Fault> {
        if from == 0
            && let Some(head) = group::stored(self.txn, queue, self.text)?.and_then(|record| record.head)
        {
            if self.is_full() {
                return Ok(Some(0));
            }
            self.look(message::place(&head, &keys::group(queue, self.text))?, Step::Group)?;
        }
        // Purged members wait for the sweep.
        let mut from = from.max(self.txn.existing_queue(queue)?.record.positions_from);
        let to = keys::after(&keys::group_member(queue, self.text, u64::MAX));
        loop {
            let wanted = self.room.saturating_add(1);
            let members = self.txn.overlay.scan(&keys::group_member(queue, self.text, from), &to, wanted)?;
            let is_end = members.len() < wanted;
            for (key, value) in members {
                let position = keys::last_number(&key)?;
                if self.is_full() {
                    return Ok(Some(position));
                }
                let place: PlaceRecord = decode("the place of a blocked message", &key, value)?;
                self.look(message::place(&place, &key)?, Step::Group)?;
                from = position.saturating_add(1);
            }
            if is_end {
                return Ok(None);
            }
        }
    }

    /// The messages that the steps before do not find: dead letters whose dedup id is free again, or that have only the
    /// group, and messages that have been delayed since they were sent, because they have no position in their group
    /// yet. All of them have a state record. Returns the sequence from which to go on if there is no room for the rest.
    fn others(&mut self, queue: QueueId, from: u64) -> Result<Option<u64>, Fault> {
        let record = &self.txn.existing_queue(queue)?.record;
        let has_moved = record.moved_in > 0;
        if !has_moved && record.delayed == 0 {
            return Ok(None);
        }
        let to = keys::after(&keys::state(queue, u64::MAX));
        let wanted = self.records.saturating_add(1);
        for (key, value) in self.txn.overlay.scan(&keys::state(queue, from), &to, wanted)? {
            let sequence = keys::last_number(&key)?;
            if self.is_full() {
                return Ok(Some(sequence));
            }
            self.records = self.records.saturating_sub(1);
            let state: StateRecord = decode("a message's state", &key, value)?;
            let has_no_position = state.grouped && state.due_ms.is_some() && state.position == 0;
            if !has_moved && !has_no_position {
                continue;
            }
            let place = PlaceRecord { queue: queue.0, space_priority: state.space_priority, sequence };
            let place = message::place(&place, &key)?;
            let Some(message) = self.txn.record::<MessageRecord>("a message", &keys::message(place))? else { continue };
            if message.group == self.text || message.dedup_id == self.text {
                self.look(place, Step::Others)?;
            }
        }
        Ok(None)
    }

    /// Whether the rest must wait for the next part.
    fn is_full(&self) -> bool {
        self.room == 0 || self.records == 0
    }

    /// Adds the message at a place, unless another step finds it.
    fn look(&mut self, place: Place, step: Step) -> Result<(), Fault> {
        let Some(found) = message::find_at(self.txn, place)? else { return Ok(()) };
        let has_position = found.message.ordered_group() == Some(self.text) && found.position() != 0;
        if step == Step::Others && has_position || self.is_remembered(&found)? {
            return Ok(());
        }
        self.add(&found)
    }

    /// Whether a message is found by its id, or by what the queue of its enqueue remembers.
    fn is_remembered(&mut self, found: &StoredMessage) -> Result<bool, Fault> {
        let origin = found.message.origin_or(found.place);
        if self.id == Some(origin) {
            return Ok(true);
        }
        let queue = QueueId(origin.queue);
        if found.message.dedup_id != self.text || !scope::has_queue(self.txn, queue)? {
            return Ok(false);
        }
        Ok(dedup::find(self.txn, queue, self.text)?.is_some_and(|record| record.place == origin))
    }

    fn add(&mut self, found: &StoredMessage) -> Result<(), Fault> {
        if !scope::has_queue(self.txn, found.place.queue)? {
            return Ok(());
        }
        let held_by = held_by(self.txn, found)?;
        let StoredMessage { place, message, state, lease, status } = found;
        let queue = self.txn.existing_queue(place.queue)?.config.name.clone();
        self.found.messages.push(FoundMessage {
            id: id_of(*place, message)?,
            queue,
            state: *status,
            since: Timestamp(lease.as_ref().map_or(message.enqueued_at_ms, |lease| lease.granted_at_ms)),
            due: found.due().map(Timestamp),
            worker: lease.as_ref().map(|lease| lease.worker.clone()).unwrap_or_default(),
            failures: state.map_or(0, |state| state.failures),
            group: message.group.clone(),
            dedup_id: message.dedup_id.clone(),
            dead_letter: message.dead_letter.as_ref().map(dead_letter_info).transpose()?,
            key: found.key().map(str::to_owned),
            held_by,
        });
        self.room = self.room.saturating_sub(1);
        Ok(())
    }

    fn add_finished(&mut self, done: FinishedMessage) {
        self.found.finished.push(done);
        self.room = self.room.saturating_sub(1);
    }

    /// The retained outcome of a message, until its time is over.
    fn outcome(&mut self, id: MessageId) -> Result<Option<FinishedMessage>, Fault> {
        let now = self.txn.header.now();
        let Some(outcome) = outcome(self.txn, id)? else { return Ok(None) };
        let is_kept = outcome.kept_until > now || freeze::is_frozen_by_name(self.txn, &outcome.queue)?;
        let is_shown = is_kept && self.txn.scope.has(&outcome.queue.namespace, &outcome.queue.name);
        Ok(is_shown.then_some(outcome).map(|outcome| FinishedMessage {
            id,
            queue: outcome.queue,
            state: First::Acked(Empty {}),
            finished_at: Some(outcome.finished_at),
            worker: outcome.worker,
        }))
    }
}
