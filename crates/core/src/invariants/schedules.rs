//! A schedule that waits for a time is in the index of due times, once. An unfinished run has its message, or its saga has
//! not ended.

use std::collections::BTreeSet;

use super::Image;
use crate::limits;
use crate::query::RunOutcome;
use crate::refs::ScheduleRef;

pub(super) fn check(image: &Image) -> Result<(), String> {
    let due = image.schedules.iter().filter_map(|(name, record)| Some((record.due_ms()?, name.clone())));
    let due: BTreeSet<_> = due.collect();
    if due != image.due_schedules {
        return Err(format!("schedules are due at {due:?}, but the index has {:?}", image.due_schedules));
    }
    let from_ms = image.header.schedules_from_ms;
    if let Some(first) = due.first().filter(|(due_ms, _)| *due_ms < from_ms) {
        return Err(format!("the schedule {first:?} is due before {from_ms}, where the leader begins to look"));
    }
    let (counted, found) = (image.header.schedules, image.schedules.len());
    if usize::try_from(counted) != Ok(found) {
        return Err(format!("{counted} schedules counted, but there are {found}"));
    }
    let unfinished = image.sagas.records.values().filter(|saga| saga.forget_ms == 0).map(|saga| &saga.key);
    let unfinished: BTreeSet<_> = unfinished.collect();
    for (key, record) in &image.schedules {
        let name = name_of(key)?;
        if record.runs.len() > limits::SCHEDULE_RUNS {
            return Err(format!("the schedule {name:?} remembers {} runs", record.runs.len()));
        }
        for run in record.runs.iter().filter(|run| run.outcome == i32::from(RunOutcome::Unfinished)) {
            let at = run.message.map(|place| (place.queue, place.sequence));
            let message = at.and_then(|at| image.messages.get(&at)).map(|(_, message)| message);
            let has_message = message.is_some_and(|message| message.schedule.is_some());
            if !has_message && !run.saga_of(&name).is_some_and(|saga| unfinished.contains(&saga)) {
                return Err(format!(
                    "the schedule {name:?} has an unfinished run without a message or a saga: {run:?}"
                ));
            }
        }
    }
    Ok(())
}

/// The schedule with this key.
fn name_of(key: &[u8]) -> Result<ScheduleRef, String> {
    let parts = key.split_first().and_then(|(length, rest)| rest.split_at_checked((*length).into()));
    let (namespace, name) = parts.ok_or_else(|| format!("the key {key:?} is too short"))?;
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    Ok(ScheduleRef { namespace: text(namespace), name: text(name) })
}
