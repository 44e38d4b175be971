//! Warns of keys that would not work as meant once the changes are made. It looks only at what they touch, and at the queues and
//! sagas of the files.

use std::collections::{BTreeMap, BTreeSet};

use ticketrail_client::{Client, Error, KeyRule, QueueConfig};

use super::rules;
use crate::commands::saga::KeySources;
use crate::saga_file::table::SagaTable;
use crate::settings::{fill, has_key_by};
use crate::topology::{Action, Change, ScheduleTable, There, Topology};
use crate::{key_advice, output};

/// A namespace after the changes.
struct After<'a> {
    defaults: &'a QueueConfig,
    queues: BTreeMap<&'a str, QueueConfig>,
    sagas: BTreeMap<&'a str, SagaTable>,
    schedules: BTreeMap<&'a str, ScheduleTable>,
    /// The queues and sagas of the files always count as changed.
    changed: BTreeSet<Part<'a>>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Part<'a> {
    Defaults,
    Queue(&'a str),
    Saga(&'a str),
    Schedule(&'a str),
}

/// Warns of one namespace, which is the client's.
pub(super) async fn advise(client: &Client, wanted: &Topology, there: &There, changes: &[Change]) -> Result<(), Error> {
    let namespace = client.namespace();
    let mut after = After::new(there);
    after
        .changed
        .extend(after.queues.keys().copied().filter(|name| wanted.has_queue(namespace, name)).map(Part::Queue));
    after.changed.extend(after.sagas.keys().copied().filter(|name| wanted.has_saga(namespace, name)).map(Part::Saga));
    changes.iter().filter(|change| change.namespace == namespace).for_each(|change| after.apply(&change.action));
    if after.changed.contains(&Part::Defaults) {
        key_advice::warn_of_defaults(namespace, after.defaults);
    }
    let mut sources = KeySources::new(client, Some(after.defaults));
    if !after.sagas.is_empty() && !client.admin().views_all_names().await? {
        // A queue that the list lacks may exist, with any settings.
        for queue in after.sagas.values().flat_map(SagaTable::step_queues) {
            sources.add(queue, None);
        }
    }
    for (queue, settings) in &after.queues {
        sources.add(queue, Some(settings));
        if after.changed.contains(&Part::Queue(queue)) {
            key_advice::warn_of_flood(&format!("queue {namespace}/{queue}"), settings);
            if !has_key_by(settings) {
                warn_of_leftovers(client, there, queue, changes).await?;
            }
        }
    }
    for (name, saga) in after.sagas.iter().filter(|(name, saga)| after.touches(name, saga)) {
        sources.warn(&format!("saga {namespace}/{name}"), saga);
    }
    for (name, schedule) in &after.schedules {
        for problem in after.problems(name, schedule, &sources) {
            output::say(format!("schedule {namespace}/{name}: warning: {problem}"));
        }
    }
    Ok(())
}

/// Warns of the rules that stay in a queue without `key_by`.
async fn warn_of_leftovers(client: &Client, there: &There, queue: &str, changes: &[Change]) -> Result<(), Error> {
    if !there.queues.iter().any(|found| found.name == queue && found.stats.keys.is_some()) {
        return Ok(());
    }
    let mut rules = rules::after(there, queue, changes);
    let mut of_empty_key = KeyRule::from(rules.remove("").unwrap_or_default());
    of_empty_key.paused = client.admin().key(queue, "").await?.effective.paused;
    key_advice::warn_of_empty_key(client.namespace(), queue, of_empty_key);
    if !rules.is_empty() {
        output::say(format!(
            "warning: without key_by, the rules of {} keys of {queue} apply to no new message; `keys = {{}}` with --prune deletes them",
            rules.len()
        ));
    }
    Ok(())
}

impl<'a> After<'a> {
    fn new(there: &'a There) -> Self {
        Self {
            defaults: &there.namespace.defaults,
            queues: there.queues.iter().map(|queue| (queue.name.as_str(), queue.settings.clone())).collect(),
            sagas: there.sagas.iter().map(|saga| (saga.name(), SagaTable::of(saga))).collect(),
            schedules: there.schedules.iter().map(|info| (info.name.as_str(), ScheduleTable::of(info))).collect(),
            changed: BTreeSet::new(),
        }
    }

    fn apply(&mut self, action: &'a Action) {
        match action {
            Action::SetNamespace { defaults, .. } => {
                self.defaults = defaults;
                self.changed.insert(Part::Defaults);
            }
            Action::CreateQueue { queue, settings } | Action::UpdateQueue { queue, settings } => {
                let mut settings = settings.clone();
                fill(&mut settings, self.queues.get(queue.as_str()).unwrap_or(self.defaults));
                self.queues.insert(queue, settings);
                self.changed.insert(Part::Queue(queue));
            }
            Action::PutKeyRule { queue, .. } => drop(self.changed.insert(Part::Queue(queue))),
            Action::PutSaga { file, .. } => {
                self.sagas.insert(file.definition.name(), SagaTable::of(&file.definition));
                self.changed.insert(Part::Saga(file.definition.name()));
            }
            Action::PutSchedule { schedule, table, .. } => {
                self.schedules.insert(schedule, ScheduleTable::clone(table));
                self.changed.insert(Part::Schedule(schedule));
            }
            Action::DeleteQueue { queue, .. } => drop(self.queues.remove(queue.as_str())),
            Action::DeleteSaga { saga } => drop(self.sagas.remove(saga.as_str())),
            Action::DeleteSchedule { schedule } => drop(self.schedules.remove(schedule.as_str())),
            Action::PutDependency { .. }
            | Action::SetTopic { .. }
            | Action::SetRetention { .. }
            | Action::Subscribe { .. }
            | Action::Unsubscribe { .. } => {}
        }
    }

    /// Whether the changes concern a definition or the queues of its steps.
    fn touches(&self, name: &str, saga: &SagaTable) -> bool {
        let queues = saga.step_queues().map(|queue| Part::Queue(queue));
        queues.chain([Part::Saga(name), Part::Defaults]).any(|part| self.changed.contains(&part))
    }

    /// Where the runs of a schedule lack a key.
    fn problems(&self, name: &str, schedule: &ScheduleTable, sources: &KeySources) -> Vec<String> {
        let is_changed = self.changed.contains(&Part::Schedule(name));
        let mut problems = Vec::new();
        for (queue, settings) in &self.queues {
            let key_by = settings.key_by.as_deref().unwrap_or_default();
            if schedule.lacks_key(queue, key_by) && (is_changed || self.changed.contains(&Part::Queue(queue))) {
                problems
                    .push(format!("its messages get the empty key in queue {queue}, because they have no {key_by}"));
            }
        }
        let started =
            self.sagas.iter().filter(|(name, saga)| schedule.starts(name) && (is_changed || self.touches(name, saga)));
        for step in
            started.flat_map(|(_, saga)| saga.all_steps()).filter(|step| step.key.is_empty() && !step.queue.is_empty())
        {
            if sources.of(&step.queue).is_some_and(|source| source.starts_with("header:")) {
                problems.push(format!(
                    "step {} gets the empty key, because a scheduled saga has no headers; give the step a `key`",
                    step.name
                ));
            }
        }
        problems
    }
}
