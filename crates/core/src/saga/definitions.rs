//! The stored definitions: their versions, and how many sagas each has.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::fault::{Error, Fault, broken};
use crate::keys::{self, Builder, Key, Tag};
use crate::refs::SagaName;
use crate::rejection::{Rejection, SagaLimit};
use crate::saga::definition::{SagaDefinition, SagaStep};
use crate::saga::events::draining::{self, DrainingQueue};
use crate::saga::expressions::Expressions;
use crate::saga::graph::Graph;
use crate::saga::instance::{SagaRecord, counted};
use crate::saga::lifetime::ShorterLifetime;
use crate::saga::migrate::lost_versions::ChangesSinceRestore;
use crate::state::Txn;

/// A definition with its counters. An entry that starts or ends sagas writes it once.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct DefinitionRecord {
    /// Its number. A definition that is deleted and stored again has a new one.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// Its newest version.
    #[prost(uint32, tag = "2")]
    pub newest: u32,
    /// Unfinished sagas.
    #[prost(uint64, tag = "3")]
    pub unfinished: u64,
    /// Sagas with a step that needs a person.
    #[prost(uint64, tag = "4")]
    pub stuck: u64,
    /// The versions that are kept, oldest first.
    #[prost(message, repeated, tag = "5")]
    pub versions: Vec<VersionRecord>,
    /// Sagas that were completed, since the definition was stored.
    #[prost(uint64, tag = "6")]
    pub completed: u64,
    /// Sagas that had started and were undone.
    #[prost(uint64, tag = "7")]
    pub compensated: u64,
    /// Sagas with a step or an undo that keeps failing.
    #[prost(uint64, tag = "8")]
    pub failing: u64,
    /// The queues of events that only older versions name.
    #[prost(message, repeated, tag = "9")]
    pub draining: Vec<DrainingQueue>,
    /// What its versions have changed since a restore. Read it through [`Self::changes`].
    #[prost(message, optional, tag = "10")]
    pub changes: Option<ChangesSinceRestore>,
    /// Read it through [`Self::shorter_lifetime`].
    #[prost(message, optional, tag = "11")]
    pub shorter: Option<ShorterLifetime>,
}

/// A version of a definition. It is kept while it has sagas, or is the newest.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct VersionRecord {
    /// The version, from 1.
    #[prost(uint32, tag = "1")]
    pub version: u32,
    /// When it was stored, on cluster time.
    #[prost(uint64, tag = "2")]
    pub created_ms: u64,
    /// Its sagas, the finished ones that are still remembered included.
    #[prost(uint64, tag = "3")]
    pub sagas: u64,
}

/// A version of a definition, and the order of its steps: what each change of a saga needs.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    /// The definition, without the `after` of its steps.
    pub definition: Rc<SagaDefinition>,
    /// The order of its steps.
    pub graph: Rc<Graph>,
    /// Its conditions and paths.
    pub expressions: Rc<Expressions>,
}

impl Plan {
    /// The plan of a definition.
    pub(crate) fn of(mut definition: SagaDefinition) -> Result<Self, Rejection> {
        let expressions = Rc::new(Expressions::of(&definition)?);
        let graph = Rc::new(Graph::of(&definition));
        for step in &mut definition.steps {
            step.after = None;
        }
        Ok(Self { definition: Rc::new(definition), graph, expressions })
    }
}

/// The plans that an entry has read, by definition and version. To decode 64 KiB for each start and each ack of an entry would take
/// a second. No request changes a version that an earlier one has read.
#[derive(Default)]
pub(crate) struct Plans(Cell<BTreeMap<(u64, u32), Plan>>);

impl Plans {
    /// How many an entry keeps at one time.
    const MOST: usize = 100;

    fn find(&self, version: (u64, u32)) -> Option<Plan> {
        let known = self.0.take();
        let plan = known.get(&version).cloned();
        self.0.set(known);
        plan
    }

    fn keep(&self, version: (u64, u32), plan: Plan) {
        let mut known = self.0.take();
        if known.len() >= Self::MOST {
            known.clear();
        }
        known.insert(version, plan);
        self.0.set(known);
    }
}

/// One version of a definition, with the order of its steps.
pub(crate) fn plan(txn: &Txn<'_>, definition: u64, version: u32) -> Result<Option<Plan>, Fault> {
    if let Some(known) = txn.plans.find((definition, version)) {
        return Ok(Some(known));
    }
    let plan = self::version(txn, definition, version)?.map(Plan::of).transpose();
    let plan =
        plan.map_err(|why| broken("a valid definition", &version_key(definition, version), format!("{why:?}")))?;
    if let Some(plan) = &plan {
        txn.plans.keep((definition, version), plan.clone());
    }
    Ok(plan)
}

/// The key of a definition.
pub(crate) fn definition_key(namespace: &str, name: &str) -> Key {
    counted(Builder::new(Tag::SagaDefinition), namespace).text(name).0
}

/// The key of one version of a definition.
pub(crate) fn version_key(definition: u64, version: u32) -> Key {
    Builder::new(Tag::SagaVersion).number(definition).number(version.into()).0
}

impl SagaDefinition {
    /// The nth step of the text.
    pub(crate) fn step(&self, step: u32) -> Option<&SagaStep> {
        self.steps.get(usize::try_from(step).ok()?)
    }

    /// The step with this name.
    pub(crate) fn step_named(&self, name: &str) -> Option<&SagaStep> {
        self.steps.iter().find(|step| step.name == name)
    }

    /// The number of the step with this name.
    pub(crate) fn number_of(&self, name: &str) -> Option<u32> {
        (0u32..).zip(&self.steps).find(|(_, step)| step.name == name).map(|(number, _)| number)
    }
}

impl DefinitionRecord {
    /// Counts one saga more or less of a version.
    fn count(&mut self, version: u32, change: fn(u64, u64) -> u64) {
        if let Some(counted) = self.versions.iter_mut().find(|counted| counted.version == version) {
            counted.sagas = change(counted.sagas, 1);
        }
    }
}

/// A definition; `None`: there is none of this name.
pub(crate) fn find(txn: &Txn<'_>, namespace: &str, name: &str) -> Result<Option<DefinitionRecord>, Fault> {
    txn.record("a saga's definition", &keys::saga_definition(namespace, name))
}

/// A definition; a rejection if there is none of this name.
pub(crate) fn existing(txn: &Txn<'_>, namespace: &str, name: &str) -> Result<DefinitionRecord, Error> {
    let found = find(txn, namespace, name)?;
    let missing = || SagaName { namespace: namespace.to_owned(), name: name.to_owned() };
    Ok(found.ok_or_else(|| Rejection::SagaDefinitionNotFound(missing()))?)
}

/// One version of a definition.
pub(crate) fn version(txn: &Txn<'_>, definition: u64, version: u32) -> Result<Option<SagaDefinition>, Fault> {
    txn.record("a version of a saga's definition", &keys::saga_version(definition, version))
}

/// Changes the counters of a definition, if it still exists.
pub(crate) fn change(
    txn: &mut Txn<'_>,
    namespace: &str,
    name: &str,
    number: u64,
    change: impl FnOnce(&mut DefinitionRecord),
) -> Result<(), Fault> {
    if let Some(mut record) = find(txn, namespace, name)?.filter(|record| record.number == number) {
        change(&mut record);
        txn.put(keys::saga_definition(namespace, name), &record);
    }
    Ok(())
}

/// Counts a new saga of a version.
pub(crate) fn add_saga(record: &mut DefinitionRecord, version: u32) {
    record.count(version, u64::saturating_add);
    record.unfinished = record.unfinished.saturating_add(1);
}

/// Counts a saga less that has been forgotten. Deletes its version if no other saga needs that.
pub(crate) fn forget_saga(
    txn: &mut Txn<'_>,
    namespace: &str,
    name: &str,
    number: u64,
    version: u32,
) -> Result<(), Fault> {
    let mut unused = Vec::new();
    change(txn, namespace, name, number, |record| {
        record.count(version, u64::saturating_sub);
        unused = drop_unused(record);
    })?;
    for version in unused {
        txn.overlay.delete(keys::saga_version(number, version));
    }
    Ok(())
}

/// Counts a saga that moves to another version. Deletes its old version if no other saga needs that.
pub(crate) fn move_saga(txn: &mut Txn<'_>, saga: &SagaRecord, to: u32) -> Result<(), Fault> {
    let (namespace, name) = (&saga.key.namespace, &saga.key.definition);
    change(txn, namespace, name, saga.definition, |record| {
        record.count(to, u64::saturating_add);
        draining::count_move(record, saga.oldest_version(), to);
    })?;
    forget_saga(txn, namespace, name, saga.definition, saga.version)
}

/// Takes the versions that nothing needs off the record, and returns them.
pub(crate) fn drop_unused(record: &mut DefinitionRecord) -> Vec<u32> {
    let newest = record.newest;
    let (kept, unused) = record.versions.iter().partition(|known| known.sagas > 0 || known.version == newest);
    record.versions = kept;
    unused.into_iter().map(|known: VersionRecord| known.version).collect()
}

/// Rejects a request because of a limit on sagas.
pub(crate) fn full(of: &str, limit: u64) -> Error {
    Rejection::SagasFull(SagaLimit { of: of.to_owned(), limit }).into()
}
