//! One saga: its record, its key, and its way in and out of the state.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;

use crate::fault::{Fault, broken};
use crate::ids::PlaceRecord;
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::query::{SagaPhase, SagaSearchGap};
use crate::refs::SagaKey;
use crate::saga::announce::{Announced, Announcement};
use crate::saga::at::{At, Item};
use crate::saga::definition::{SagaDefinition, SagaStep};
use crate::saga::definitions::{self, Plan};
use crate::saga::expressions::Expressions;
use crate::saga::facts::Texts;
use crate::saga::graph::Graph;
use crate::saga::hints::Standing;
use crate::saga::items::EachRecord;
use crate::saga::marked::RestoredRecord;
use crate::saga::marks::ChangedItem;
use crate::saga::migrate::record::MigrationRecord;
use crate::saga::parts::Part;
use crate::saga::proof::ProofRecord;
use crate::saga::repeat_window::RepeatWindow;
use crate::saga::rule::Position;
use crate::saga::steps::Steps;
use crate::saga::timeline::EventRecord;
use crate::saga::{list, message};
use crate::state::Txn;

/// A saga. Each entry that moves it writes it once.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct SagaRecord {
    /// Its identity.
    #[prost(message, required, tag = "1")]
    pub key: SagaKey,
    /// The number of its definition.
    #[prost(uint64, tag = "2")]
    pub definition: u64,
    /// The version of its definition.
    #[prost(uint32, tag = "3")]
    pub version: u32,
    /// Its phase.
    #[prost(enumeration = "SagaPhase", tag = "4")]
    pub phase: i32,
    /// Since when it has been in this phase, on cluster time.
    #[prost(uint64, tag = "5")]
    pub phase_since_ms: u64,
    /// When it started, on cluster time.
    #[prost(uint64, tag = "6")]
    pub started_ms: u64,
    /// When it is cancelled, on cluster time; 0: that is over.
    #[prost(uint64, tag = "7")]
    pub deadline_ms: u64,
    /// Whether a worker has received the message of the pivot. From then on nothing cancels the saga but the pivot itself.
    #[prost(bool, tag = "8")]
    pub pivot_begun: bool,
    /// When it is forgotten, on cluster time; 0: it has not ended.
    #[prost(uint64, tag = "9")]
    pub forget_ms: u64,
    /// [`Position::done`].
    #[prost(uint32, tag = "10")]
    pub done: u32,
    /// [`Position::failed`].
    #[prost(uint32, tag = "11")]
    pub failed: u32,
    /// [`Position::unknown`].
    #[prost(uint32, tag = "12")]
    pub unknown: u32,
    /// [`Position::undone`].
    #[prost(uint32, tag = "13")]
    pub undone: u32,
    /// [`Position::given_up`].
    #[prost(uint32, tag = "14")]
    pub given_up: u32,
    /// Steps that were ended before they were reached.
    #[prost(uint32, tag = "15")]
    pub early: u32,
    /// The outputs of its steps.
    #[prost(message, repeated, tag = "16")]
    pub outputs: Vec<OutputSize>,
    /// The steps that are live or stuck, in either direction.
    #[prost(message, repeated, tag = "17")]
    pub open: Vec<OpenStep>,
    /// [`Position::skipped`].
    #[prost(uint32, tag = "18")]
    pub skipped: u32,
    /// [`Marks::cancelled`](crate::saga::marks::Marks::cancelled).
    #[prost(uint32, tag = "19")]
    pub cancelled: u32,
    /// The id of the body that holds its input; 0: it has none, because it was cancelled before it could start.
    #[prost(uint64, tag = "20")]
    pub input: u64,
    /// The bytes of its input.
    #[prost(uint64, tag = "21")]
    pub input_bytes: u64,
    /// The input's media type.
    #[prost(string, tag = "22")]
    pub content_type: String,
    /// The search keys of its start.
    #[prost(string, repeated, tag = "23")]
    pub search_keys: Vec<String>,
    /// Its last events, oldest first.
    #[prost(message, repeated, tag = "24")]
    pub events: Vec<EventRecord>,
    /// Events that are not kept any more.
    #[prost(uint64, tag = "25")]
    pub events_dropped: u64,
    /// [`Marks::deferred`](crate::saga::marks::Marks::deferred).
    #[prost(uint32, tag = "26")]
    pub deferred: u32,
    /// Signal steps that have ended without their signal.
    #[prost(uint32, tag = "27")]
    pub unanswered: u32,
    /// The steps whose lists have been read.
    #[prost(message, repeated, tag = "28")]
    pub eaches: Vec<EachRecord>,
    /// How many [`Part`]s it has.
    #[prost(uint32, tag = "29")]
    pub parts: u32,
    /// The bytes of its headers, names and values; absent: it has none.
    #[prost(uint64, optional, tag = "30")]
    pub headers_bytes: Option<u64>,
    /// The priority of its messages; absent: the default.
    #[prost(uint32, optional, tag = "31")]
    pub priority: Option<u32>,
    /// Whether its input is [stored in pages](crate::saga::input).
    #[prost(bool, tag = "32")]
    pub input_is_paged: bool,
    /// The event that has made it compensate. The timeline may drop that.
    #[prost(message, optional, tag = "33")]
    pub failure: Option<EventRecord>,
    /// Present if a restore has [marked](crate::saga::marked) it.
    #[prost(message, optional, tag = "34")]
    pub restored: Option<RestoredRecord>,
    /// Of an input that is stored in pages.
    #[prost(fixed32, optional, tag = "35")]
    pub input_checksum: Option<u32>,
    /// Present if it goes on only on [proof](crate::saga::proof), or did so until its pivot.
    #[prost(message, optional, tag = "36")]
    pub proof: Option<ProofRecord>,
    /// The search keys from the [`search`](crate::saga::search) of its definition.
    #[prost(string, repeated, tag = "37")]
    pub payload_keys: Vec<String>,
    /// The paths of that `search` that have not given all their keys.
    #[prost(message, repeated, tag = "38")]
    pub search_gaps: Vec<SagaSearchGap>,
    /// Present if it has been [migrated](crate::saga::migrate).
    #[prost(message, optional, boxed, tag = "39")]
    pub migration: Option<Box<MigrationRecord>>,
    /// Absent if it has started below format 12, until it is migrated.
    #[prost(message, optional, tag = "40")]
    pub repeat_window: Option<RepeatWindow>,
    /// The events that it [holds](crate::saga::lost_calls), oldest first.
    #[prost(message, repeated, tag = "41")]
    pub held_events: Vec<Announcement>,
    /// The events that [have overflowed](crate::saga::announce), oldest first. It has a timer while there are any.
    #[prost(message, repeated, tag = "42")]
    pub overflowed_events: Vec<Announcement>,
    /// Whether its id has been [noted as used](crate::saga::used_ids).
    #[prost(bool, tag = "43")]
    pub has_noted_id: bool,
}

/// A step that is live or stuck.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct OpenStep {
    /// Its number.
    #[prost(uint32, tag = "1")]
    pub step: u32,
    /// Whether this is about its undo.
    #[prost(bool, tag = "2")]
    pub undo: bool,
    /// Whether it needs a person.
    #[prost(bool, tag = "3")]
    pub stuck: bool,
    /// Its message. Only this one can end the step.
    #[prost(message, optional, tag = "4")]
    pub message: Option<PlaceRecord>,
    /// Since when, on cluster time.
    #[prost(uint64, tag = "5")]
    pub since_ms: u64,
    /// When its time is over, on the lease clock; 0: never.
    #[prost(uint64, tag = "6")]
    pub until_lease_ms: u64,
    /// When its pause is over, on cluster time; 0: it is none.
    #[prost(uint64, tag = "7")]
    pub wait_until_ms: u64,
    /// The message that asks a person to look after it.
    #[prost(message, optional, tag = "8")]
    pub review: Option<PlaceRecord>,
    /// The item, if it is an inner step.
    #[prost(message, optional, tag = "9")]
    pub item: Option<Item>,
    /// The failed attempts of its message.
    #[prost(uint64, tag = "10")]
    pub failures: u64,
    /// A hash of the failure that made it stuck, if a call or an event reported that.
    #[prost(fixed64, optional, tag = "11")]
    pub reported_failure: Option<u64>,
    /// Whether it is stuck on a condition or a path that a migration has replaced. A retry evaluates the new one.
    #[prost(bool, tag = "12")]
    pub asks_again: bool,
    /// The length of its running window, if a migration has changed or removed that; otherwise 0.
    #[prost(uint64, tag = "13")]
    pub kept_window_ms: u64,
}

impl OpenStep {
    /// A step, or its undo, that opens now.
    pub(crate) fn new(txn: &Txn<'_>, At { step, item }: At, undo: bool) -> Self {
        Self { step, item, undo, since_ms: txn.header.cluster_ms, ..Self::default() }
    }

    /// Which step it is.
    pub(crate) fn at(&self) -> At {
        At { step: self.step, item: self.item }
    }
}

/// The size of a stored output.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct OutputSize {
    /// The step.
    #[prost(uint32, tag = "1")]
    pub step: u32,
    /// Its bytes.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
}

/// The key of the nth saga.
pub(crate) fn saga_key(number: u64) -> Key {
    Builder::new(Tag::Saga).number(number).0
}

/// The key of the output of a step.
pub(crate) fn output_key(saga: u64, step: u32) -> Key {
    Builder::new(Tag::SagaOutput).number(saga).number(step.into()).0
}

/// A text with its length before it, so that no key is the beginning of another one.
pub(crate) fn counted(mut builder: Builder, text: &str) -> Builder {
    builder.0.extend_from_slice(&u16::try_from(text.len()).unwrap_or(u16::MAX).to_be_bytes());
    builder.text(text)
}

/// The beginning of the keys of all sagas with this id, whatever their definition.
pub(crate) fn id_prefix(namespace: &str, id: &str) -> Key {
    counted(counted(Builder::new(Tag::SagaId), namespace), id).0
}

/// The key of the number of a saga.
pub(crate) fn id_key(key: &SagaKey, definition: u64) -> Key {
    Builder(id_prefix(&key.namespace, &key.id)).number(definition).byte(key.shadow.into()).0
}

impl SagaRecord {
    /// The sets of its outer steps.
    pub(crate) fn position(&self) -> Position {
        let mut position = self.marks().position(self.open.iter().filter(|open| open.item.is_none()));
        self.add_lists(&mut position);
        position
    }

    /// What is open of a step.
    pub(crate) fn open(&self, at: At) -> Option<&OpenStep> {
        self.open.iter().find(|open| open.at() == at)
    }

    /// The same, to change it.
    pub(crate) fn open_mut(&mut self, at: At) -> Option<&mut OpenStep> {
        self.open.iter_mut().find(|open| open.at() == at)
    }

    /// What is open of the inner steps of a step.
    pub(crate) fn open_of_items(&self, each: u32) -> Vec<OpenStep> {
        self.open.iter().filter(|open| open.item.is_some_and(|item| item.each == each)).copied().collect()
    }

    /// Whether a step or an undo needs a person.
    pub(crate) fn is_stuck(&self) -> bool {
        self.open.iter().any(|open| open.stuck)
    }

    /// Whether the message of a step, an undo or a check keeps failing.
    pub(crate) fn is_failing(&self) -> bool {
        self.open.iter().chain(self.checks()).any(|open| open.failures >= limits::SAGA_FAILING_ATTEMPTS)
    }

    /// The priority of its messages. No undo waits behind ordinary work.
    pub(crate) fn message_priority(&self, undo: bool) -> u8 {
        let own = self.priority.and_then(|priority| u8::try_from(priority).ok()).unwrap_or(limits::PRIORITY_DEFAULT);
        if undo { own.max(limits::PRIORITY_DEFAULT) } else { own }
    }
}

/// Adds steps to a set of a record.
pub(crate) fn add(set: &mut u32, steps: Steps) {
    *set = (Steps(*set) | steps).0;
}

/// Removes steps from a set of a record.
pub(crate) fn remove(set: &mut u32, steps: Steps) {
    *set = Steps(*set).without(steps).0;
}

/// A saga at work.
#[derive(Clone)]
pub(crate) struct Instance {
    /// Its number.
    pub number: u64,
    /// Its record.
    pub record: SagaRecord,
    /// Its definition, in its version.
    pub definition: Rc<SagaDefinition>,
    /// The order of its steps.
    pub graph: Rc<Graph>,
    /// What this change of it has published.
    pub announced: Announced,
    /// Its conditions and paths.
    pub expressions: Rc<Expressions>,
    /// What this change of it has read for them.
    pub texts: Texts,
    /// The rows of items that this change of it has changed.
    pub changed_items: BTreeMap<Item, ChangedItem>,
    /// The items that may be able to go on.
    pub stirred: BTreeSet<Item>,
    /// How the lists show it now; `None`: it is new.
    listed: Option<list::Listed>,
    /// How it stood before this change; `None`: it is new.
    standing: Option<Standing>,
}

impl Instance {
    /// A new saga, which is stored by `save`.
    pub(crate) fn new(number: u64, record: SagaRecord, Plan { definition, graph, expressions }: Plan) -> Self {
        Self {
            number,
            record,
            definition,
            graph,
            announced: Announced::default(),
            expressions,
            texts: Texts::default(),
            changed_items: BTreeMap::new(),
            stirred: BTreeSet::new(),
            listed: None,
            standing: None,
        }
    }

    /// The saga with this number, or `None` if it has been forgotten. A finished saga whose definition is deleted counts as forgotten,
    /// although its record and its timers stay until its retention is over.
    pub(crate) fn load(txn: &Txn<'_>, number: u64) -> Result<Option<Self>, Fault> {
        let Some(record) = txn.record::<SagaRecord>("a saga", &keys::saga(number))? else { return Ok(None) };
        if record.forget_ms != 0 && definitions::plan(txn, record.definition, record.version)?.is_none() {
            return Ok(None);
        }
        Self::of(txn, number, record).map(Some)
    }

    /// The saga that has this record.
    pub(crate) fn of(txn: &Txn<'_>, number: u64, record: SagaRecord) -> Result<Self, Fault> {
        let plan = definitions::plan(txn, record.definition, record.version)?;
        let plan = plan
            .ok_or_else(|| broken("the definition of a saga", &keys::saga(number), format!("{record:?} has none")))?;
        let listed = Some(list::Listed::of(&record));
        let standing = Some(Standing::of(&record));
        Ok(Self { listed, standing, ..Self::new(number, record, plan) })
    }

    /// Gives it another version. The caller renumbers its steps.
    pub(crate) fn set_version(&mut self, version: u32, Plan { definition, graph, expressions }: Plan) {
        (self.record.version, self.texts) = (version, Texts::default());
        (self.definition, self.graph, self.expressions) = (definition, graph, expressions);
    }

    /// Its version.
    pub(crate) fn plan(&self) -> Plan {
        Plan { definition: self.definition.clone(), graph: self.graph.clone(), expressions: self.expressions.clone() }
    }

    /// Stores it, and what the lists say of it.
    pub(crate) fn save(mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        self.save_items(txn);
        self.hint_change(txn, self.standing);
        let listed = list::Listed::of(&self.record);
        list::update(txn, self.number, &self.record, self.listed, listed)?;
        txn.put(keys::saga(self.number), &self.record);
        Ok(())
    }

    /// Its phase.
    pub(crate) fn phase(&self) -> Result<SagaPhase, Fault> {
        let newer = |_| Fault::Newer(format!("a saga has phase {}", self.record.phase));
        SagaPhase::try_from(self.record.phase).map_err(newer)
    }

    /// A step of its definition.
    pub(crate) fn step(&self, step: u32) -> Result<&SagaStep, Fault> {
        let missing = || broken("a step of the definition", &keys::saga(self.number), format!("it is {step}"));
        self.definition.step(step).ok_or_else(missing)
    }

    /// Stores the output of a step, and its search keys. An empty output is not stored.
    pub(crate) fn put_output(&mut self, txn: &mut Txn<'_>, at: At, output: &Bytes) -> Result<(), Fault> {
        self.index_output(txn, at, output);
        if output.is_empty() {
            return Ok(());
        }
        let size = OutputSize { step: at.step, bytes: u64::try_from(output.len()).unwrap_or(u64::MAX) };
        // A copy: the output is a slice of the whole entry.
        let output = Bytes::copy_from_slice(output);
        if let Some(item) = at.item {
            self.item_mut(txn, item)?.outputs.push(size);
            self.add_part(txn, Part::Output(at), output);
        } else {
            self.record.outputs.push(size);
            txn.overlay.put(keys::saga_output(self.number, at.step), output);
        }
        Ok(())
    }

    /// The bytes of a step's output; 0: it has none.
    pub(crate) fn output_size(&self, txn: &Txn<'_>, at: At) -> Result<u64, Fault> {
        let among = |outputs: &[OutputSize]| {
            outputs.iter().find(|output| output.step == at.step).map_or(0, |output| output.bytes)
        };
        Ok(match at.item {
            Some(item) => self.item(txn, item)?.map_or(0, |record| among(&record.outputs)),
            None => among(&self.record.outputs),
        })
    }

    /// The output of a step; empty: it has none.
    pub(crate) fn output(&self, txn: &Txn<'_>, at: At) -> Result<Bytes, Fault> {
        if self.output_size(txn, at)? == 0 { Ok(Bytes::new()) } else { message::output(txn, self.number, at) }
    }
}
