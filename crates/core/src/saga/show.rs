//! Answers the queries about one saga, and about definitions.

use std::collections::BTreeMap;

use prost::Message as _;

use crate::fault::{Fault, broken};
use crate::query::size::Page;
use crate::query::{Kind, SagaDefinitionInfo, SagaEvent, SagaEventKind, SagaFailure, SagaInfo, SagaPhase, scope};
use crate::records::decode;
use crate::refs::{SagaKey, SagaName};
use crate::saga::definitions::{self, DefinitionRecord};
use crate::saga::instance::Instance;
use crate::saga::message;
use crate::saga::timeline::EventRecord;
use crate::state::Txn;
use crate::time::Timestamp;
use crate::{keys, limits};

/// The saga with this key.
pub(crate) fn find(txn: &Txn<'_>, key: &SagaKey) -> Result<Option<Instance>, Fault> {
    let Some(definition) = definitions::find(txn, &key.namespace, &key.definition)? else { return Ok(None) };
    let Some(number) = txn.overlay.get(&keys::saga_id(key, definition.number))? else { return Ok(None) };
    Instance::load(txn, keys::last_number(&number)?)
}

/// One saga.
pub(crate) fn saga(txn: &mut Txn<'_>, key: &SagaKey, with_payloads: bool) -> Result<Option<SagaInfo>, Fault> {
    let Some(saga) = find(txn, key)? else { return Ok(None) };
    let mut info = summary(txn, &saga)?;
    for step in saga.graph.all.iter() {
        info.steps.push(saga.show_step(txn, step.into(), with_payloads)?);
    }
    for event in &saga.record.events {
        info.events.push(show_event(&saga, event)?);
    }
    info.search_gaps.clone_from(&saga.record.search_gaps);
    if with_payloads && saga.record.input != 0 {
        info.payload_search_keys.clone_from(&saga.record.payload_keys);
        let input = message::input(txn, saga.number, &saga.record)?;
        (info.input, info.headers) = (Some(input.body), input.headers);
    }
    Ok(Some(info))
}

/// A saga without its steps, events and payloads.
pub(crate) fn summary(txn: &mut Txn<'_>, saga: &Instance) -> Result<SagaInfo, Fault> {
    let record = &saga.record;
    Ok(SagaInfo {
        key: record.key.clone(),
        version: record.version,
        phase: saga.phase()?,
        status: saga.status()?,
        started_at: Timestamp(record.started_ms),
        phase_since: Timestamp(record.phase_since_ms),
        deadline: Some(record.deadline_ms).filter(|deadline| *deadline != 0).map(Timestamp),
        search_keys: record.search_keys.clone(),
        payload_search_keys: Vec::new(),
        search_gaps: Vec::new(),
        stuck: u32::try_from(record.open.iter().filter(|open| open.stuck).count()).unwrap_or(u32::MAX),
        given_up: record
            .eaches
            .iter()
            .map(|each| each.given_up)
            .fold(record.marks().given_up.len(), u32::saturating_add),
        owner: saga.definition.review.as_ref().map(|review| review.owner.clone()).unwrap_or_default(),
        steps: Vec::new(),
        events: Vec::new(),
        events_dropped: record.events_dropped,
        input: None,
        input_bytes: record.input_bytes,
        content_type: record.content_type.clone(),
        priority: record.message_priority(false),
        headers: BTreeMap::new(),
        failing: record.is_failing(),
        current: saga.show_current(txn)?,
        failure: record.failure.as_ref().map(|event| show_failure(saga, event)).transpose()?,
        marked: saga.needs_proof() || saga.is_proving(),
        halted_by: record.halt_cause(),
    })
}

fn show_failure(saga: &Instance, event: &EventRecord) -> Result<SagaFailure, Fault> {
    let SagaEvent { kind, step, code, text, at: _ } = show_event(saga, event)?;
    let of_kind = [
        (SagaEventKind::Cancelled, "cancelled"),
        (SagaEventKind::Deadline, "deadline"),
        (SagaEventKind::Overdue, "window"),
    ];
    let code = of_kind.into_iter().find(|(known, _)| *known == kind).map_or(code, |(_, code)| code.to_owned());
    Ok(SagaFailure { step, code, text })
}

fn show_event(saga: &Instance, event: &EventRecord) -> Result<SagaEvent, Fault> {
    let newer = |_| Fault::Newer(format!("an event of a saga has kind {}", event.kind));
    Ok(SagaEvent {
        at: Timestamp(event.at_ms),
        kind: SagaEventKind::try_from(event.kind).map_err(newer)?,
        step: event.at().map(|at| saga.name(at)).transpose()?.unwrap_or_else(|| event.removed_step.clone()),
        code: event.code.clone(),
        text: event.text.clone(),
    })
}

impl Instance {
    /// Its status, in the words of its definition.
    pub(crate) fn status(&self) -> Result<String, Fault> {
        let phase = self.phase()?;
        let is_halted = self.record.halt_cause().is_some();
        let needs_word = self
            .record
            .open
            .iter()
            .any(|open| open.stuck && (open.undo || is_halted || self.graph.pivot.has(open.step)));
        let review = self.definition.review.as_ref().filter(|_| needs_word);
        let cancelled = self.definition.cancelled.as_ref().filter(|_| phase == SagaPhase::Compensated);
        let by_end = review.map(|review| &review.status).into_iter().chain(cancelled.map(|end| &end.status));
        Ok(by_end.map(String::as_str).find(|status| !status.is_empty()).unwrap_or(self.status_by_steps()?).to_owned())
    }

    /// The status of the last done step that has one.
    pub(crate) fn status_by_steps(&self) -> Result<&str, Fault> {
        let at = self.record.marks();
        // What was given up while the saga ran is a step, later it is an undo.
        let not_done = if self.phase()? == SagaPhase::Running { at.given_up } else { at.undone };
        let done = at.done.without(at.failed | at.unknown | at.skipped | not_done);
        let by_step = done.iter().filter_map(|step| self.definition.step(step)).map(|step| step.status.as_str());
        Ok(by_step.filter(|status| !status.is_empty()).last().unwrap_or_default())
    }
}

/// Definitions by name.
pub(crate) fn stored(
    txn: &Txn<'_>,
    namespace: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<(String, DefinitionRecord)>, Fault> {
    let prefix = keys::saga_definition(namespace, "");
    let mut found = Vec::new();
    for (key, value) in scope::rows(txn, Kind::SagaDefinition, namespace, after, limit.min(limits::PAGE))? {
        let name = String::from_utf8_lossy(key.get(prefix.len()..).unwrap_or_default()).into_owned();
        found.push((name, decode("a saga's definition", &key, value)?));
    }
    Ok(found)
}

/// One definition. Version 0 is the newest.
pub(crate) fn definition(txn: &Txn<'_>, saga: &SagaName, version: u32) -> Result<Option<SagaDefinitionInfo>, Fault> {
    let Some(record) = definitions::find(txn, &saga.namespace, &saga.name)? else { return Ok(None) };
    let version = if version == 0 { record.newest } else { version };
    describe(txn, &saga.namespace, &record, version)
}

/// What a definition takes in an answer beside what is stored: its counters, and longer forms of the times of 32 steps.
const DEFINITION_REST_BYTES: usize = 4 << 10;

/// Definitions by name, each with its newest version: as many as an answer has room for, but at least one.
pub(crate) fn definitions(
    txn: &Txn<'_>,
    namespace: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<SagaDefinitionInfo>, Fault> {
    let mut page = Page::new();
    for (name, record) in stored(txn, namespace, after, limit)? {
        let info = describe(txn, namespace, &record, record.newest)?;
        let key = keys::saga_definition(namespace, &name);
        let info = info.ok_or_else(|| broken("a definition with its newest version", &key, "there is none"))?;
        let bytes = info.definition.encoded_len().saturating_add(DEFINITION_REST_BYTES);
        if !page.add(info, bytes) {
            break;
        }
    }
    Ok(page.items)
}

fn describe(
    txn: &Txn<'_>,
    namespace: &str,
    record: &DefinitionRecord,
    version: u32,
) -> Result<Option<SagaDefinitionInfo>, Fault> {
    let Some(known) = record.versions.iter().find(|known| known.version == version) else { return Ok(None) };
    let Some(definition) = definitions::version(txn, record.number, version)? else { return Ok(None) };
    Ok(Some(SagaDefinitionInfo {
        namespace: namespace.to_owned(),
        definition,
        version,
        created_at: Timestamp(known.created_ms),
        unfinished: record.unfinished,
        stuck: record.stuck,
        completed: record.completed,
        compensated: record.compensated,
        failing: record.failing,
    }))
}
