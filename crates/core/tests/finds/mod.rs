//! What a search must find, by a look at every message that the model holds.

use std::collections::BTreeSet;

use bytes::Bytes;
use ticketrail_core::query::{Findings, FinishedMessage, FoundMessage};
use ticketrail_core::reply::First;
use ticketrail_core::{Answer, Query};

use crate::harness::{Machine, equal};
use crate::model::{Model, Queue};

/// Searches each namespace for every text by which the model knows a message, and for one that nobody uses.
pub(crate) fn compare_finds(machine: &Machine, limit: usize) -> Result<(), String> {
    let model = &machine.model;
    let mut texts = BTreeSet::from(["nobody".to_owned()]);
    for queue in &model.queues {
        for message in &queue.messages {
            texts.extend([message.group.clone(), message.dedup_id.clone()]);
        }
        texts.extend(queue.messages.iter().take(3).map(|message| message.id.to_string()));
        texts.extend(queue.dedup.iter().map(|known| known.dedup_id.clone()));
        texts.extend(queue.outcomes.iter().take(3).map(|outcome| outcome.id.to_string()));
    }
    texts.remove("");
    let namespaces: BTreeSet<&str> = model.queues.iter().map(|queue| queue.name.namespace.as_str()).collect();
    for namespace in namespaces {
        for text in &texts {
            let (messages, finished) = found(machine, namespace, text, limit)?;
            equal(&format!("messages under {text:?} in {namespace}"), &expected(model, namespace, text), &messages)?;
            equal(&format!("finished under {text:?} in {namespace}"), &remembered(model, namespace, text), &finished)?;
        }
    }
    Ok(())
}

/// All that a search finds, part by part, in the order of the ids.
fn found(
    machine: &Machine,
    namespace: &str,
    text: &str,
    limit: usize,
) -> Result<(Vec<FoundMessage>, Vec<FinishedMessage>), String> {
    let (mut messages, mut finished, mut after) = (Vec::new(), Vec::new(), Bytes::new());
    for _ in 0..10_000 {
        let query = Query::Find { namespace: namespace.into(), text: text.into(), after, limit };
        let Answer::Findings(part) = machine.ask(&query)? else { return Err("expected what a search finds".into()) };
        let Findings { sagas, messages: some, finished: others, next } = part;
        if !sagas.is_empty() || some.len() + others.len() > limit {
            return Err(format!("expected at most {limit} messages, but got {sagas:?} {some:?} {others:?}"));
        }
        messages.extend(some);
        finished.extend(others);
        after = next;
        if after.is_empty() {
            messages.sort_by_key(|message| message.id);
            finished.sort_by_key(|message| message.id);
            return Ok((messages, finished));
        }
    }
    Err("a search without end".into())
}

fn expected(model: &Model, namespace: &str, text: &str) -> Vec<FoundMessage> {
    let mut found = Vec::new();
    for queue in model.queues.iter().filter(|queue| queue.name.namespace == namespace) {
        for message in &queue.messages {
            let id = message.id.to_string();
            if ![&id, &message.group, &message.dedup_id].iter().any(|known| *known == text) {
                continue;
            }
            let Some(info) = model.get(message.id) else { continue };
            let worker = info.lease.map(|lease| (lease.worker, lease.granted_at));
            found.push(FoundMessage {
                id: info.id,
                queue: info.queue,
                state: info.state,
                since: worker.as_ref().map_or(info.enqueued_at, |(_, since)| *since),
                due: info.due,
                worker: worker.map(|(worker, _)| worker).unwrap_or_default(),
                failures: info.failures,
                group: info.group,
                dedup_id: info.dedup_id,
                dead_letter: info.dead_letter,
                key: info.key,
                held_by: info.held_by,
            });
        }
    }
    found.sort_by_key(|message| message.id);
    found
}

/// Messages that have finished, of which a queue remembers the dedup id or the outcome.
fn remembered(model: &Model, namespace: &str, text: &str) -> Vec<FinishedMessage> {
    let now = model.clock.cluster;
    let queues: Vec<&Queue> = model.queues.iter().filter(|queue| queue.name.namespace == namespace).collect();
    let outcomes = queues.iter().flat_map(|queue| &queue.outcomes).filter(|outcome| outcome.kept_until.0 > now);
    let acked: Vec<FinishedMessage> = outcomes
        .map(|outcome| FinishedMessage {
            id: outcome.id,
            queue: outcome.queue.clone(),
            state: First::Acked(Default::default()),
            finished_at: Some(outcome.finished_at),
            worker: outcome.worker.clone(),
        })
        .collect();
    let mut found: Vec<FinishedMessage> =
        acked.iter().filter(|message| message.id.to_string() == text).cloned().collect();
    for queue in queues {
        let is_kept = |known: &&_| acked.iter().any(|message| message.id == queue.birth(known));
        let with_outcome =
            queue.dedup.iter().filter(|known| known.dedup_id == text && known.kept_until > now).find(is_kept);
        let Some(known) = queue.remembers(text, now).or(with_outcome) else { continue };
        let id = queue.birth(known);
        if model.get(id).is_some() {
            continue;
        }
        let (state, worker) = (model.first(id, known.ended), String::new());
        let without = FinishedMessage { id, queue: queue.name.clone(), state, finished_at: None, worker };
        found.push(acked.iter().find(|message| message.id == id).cloned().unwrap_or(without));
    }
    found.sort_by_key(|message| message.id);
    found
}
