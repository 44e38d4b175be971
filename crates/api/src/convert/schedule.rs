//! Schedules: their settings, and when they run. [`target`]: what a run does.

mod target;

use ticketrail_core::command::{Overlap, PutSchedule, ScheduleRef, ScheduleSettings, ScheduleTarget};
use ticketrail_core::query::{RunInfo, RunOutcome, ScheduleInfo};
use ticketrail_core::{Timestamp, limits};
use ticketrail_cron::{Ambiguity, Timing, TimingError};
use ticketrail_proto::v1;

use super::field::{self, at_most, timestamp_of_ms};
use super::{saga, settings};
use crate::Settings;
use crate::status::{FieldError, Refusal};

/// The most next runs that an answer shows.
const NEXT_RUNS_MAX: usize = 100;
/// How many it shows if the caller does not say.
pub(crate) const NEXT_RUNS: usize = 5;
/// The time zone of an expression that names none.
const UTC: &str = "UTC";

/// Whether an expression means what it does only for a schedule that has it already.
pub(crate) fn is_ambiguous(expression: &str) -> bool {
    expression.trim().len() <= limits::FIELD_BYTES && Ambiguity::of(expression).is_some()
}

/// The command that stores a schedule at `now`. `stored` is the expression that the schedule has. It may keep that one even if
/// it [is ambiguous](is_ambiguous): a deployment stores its schedules again and again.
pub(crate) fn put(
    api: &Settings,
    schedule: ScheduleRef,
    wire: Option<v1::ScheduleSettings>,
    stored: Option<&str>,
    now: Timestamp,
) -> Result<PutSchedule, FieldError> {
    let v1::ScheduleSettings { expression, time_zone, overlap, catch_up, start, end, target } =
        wire.unwrap_or_default();
    let time = |name: &str, wire: Option<prost_types::Timestamp>| match wire {
        // 0 means none, so the first millisecond of 1970 becomes the second.
        Some(time) => field::timestamp_ms(&format!("settings.{name}"), &time).map(|ms| ms.max(1)),
        None => Ok(0),
    };
    let (start_ms, end_ms) = (time("start", start)?, time("end", end)?);
    let (expression, time_zone) = (expression.trim(), named(time_zone));
    let expression = if stored == Some(expression) { expression.to_owned() } else { admit("settings.", expression)? };
    let mut timing = timing("settings.", &expression, &time_zone, start_ms)?;
    let counted_from_ms = if start_ms == 0 && timing.counts_from_start() { now.0 } else { 0 };
    if counted_from_ms != 0 {
        timing = self::timing("settings.", &expression, &time_zone, counted_from_ms)?;
    }
    let Some(next_ms) = timing.next(now.0) else {
        let reason = format!("expected an expression that matches a future time, but {expression:?} has none");
        return Err(FieldError::new("settings.expression", reason));
    };
    let target = target::target(api, &schedule.namespace, target)?;
    let overlap = overlap_of(overlap, &target)?;
    let settings = ScheduleSettings {
        expression,
        time_zone,
        overlap: overlap.into(),
        catch_up: catch_up_of(catch_up, overlap)?,
        start_ms,
        end_ms,
        target: Some(target),
    };
    let auto_create = api.auto_create;
    Ok(PutSchedule {
        schedule: Some(schedule),
        settings: Some(settings),
        next_ms,
        auto_create,
        start_ms: counted_from_ms,
    })
}

/// The name of a time zone; empty: `UTC`.
fn named(time_zone: String) -> String {
    if time_zone.is_empty() { UTC.to_owned() } else { time_zone }
}

/// Checks a new expression in the message whose fields begin with `at`. Returns it as it is to be stored.
fn admit(at: &str, expression: &str) -> Result<String, FieldError> {
    at_most(format_args!("{at}expression"), "bytes", expression.len(), limits::FIELD_BYTES)?;
    ticketrail_cron::admit(expression).map_err(|error| wrong(at, &error))
}

/// Reads an expression that is stored or admitted.
fn timing(at: &str, expression: &str, time_zone: &str, start_ms: u64) -> Result<Timing, FieldError> {
    at_most(format_args!("{at}time_zone"), "bytes", time_zone.len(), limits::FIELD_BYTES)?;
    Timing::new(expression, time_zone, start_ms).map_err(|error| wrong(at, &error))
}

fn wrong(at: &str, error: &TimingError) -> FieldError {
    FieldError::new(format!("{at}{}", error.field()), error.to_string())
}

fn overlap_of(wire: i32, target: &ScheduleTarget) -> Result<Overlap, FieldError> {
    let reason = match (v1::Overlap::try_from(wire), target) {
        (Ok(v1::Overlap::Unspecified | v1::Overlap::Allow), ScheduleTarget::Event(_)) => return Ok(Overlap::Allow),
        (Ok(v1::Overlap::Forbid | v1::Overlap::Replace), ScheduleTarget::Event(_)) => {
            "expected ALLOW, because an event has no end that a run could wait for, but got another choice; leave it out"
        }
        (Ok(v1::Overlap::Replace), ScheduleTarget::Saga(_)) => {
            "expected FORBID or ALLOW, because it takes time to undo a saga, but got REPLACE"
        }
        (Ok(v1::Overlap::Unspecified | v1::Overlap::Forbid), _) => return Ok(Overlap::Forbid),
        (Ok(v1::Overlap::Allow), _) => return Ok(Overlap::Allow),
        (Ok(v1::Overlap::Replace), _) => return Ok(Overlap::Replace),
        (Err(_), _) => "expected a choice from 0 to 3, but got another number",
    };
    Err(FieldError::new("settings.overlap", reason))
}

fn catch_up_of(wire: Option<u32>, overlap: Overlap) -> Result<u32, FieldError> {
    let runs = wire.unwrap_or(1);
    at_most("settings.catch_up", "runs", runs, limits::CATCH_UP_MAX)?;
    if runs > 1 && overlap != Overlap::Allow {
        let reason = format!(
            "expected at most 1 run unless runs may overlap, but got {runs}: while the first one is unfinished, the others \
             would be skipped; set overlap to ALLOW"
        );
        return Err(FieldError::new("settings.catch_up", reason));
    }
    Ok(runs)
}

/// How many next runs to show.
pub(crate) fn next_runs(wire: u32) -> Result<usize, FieldError> {
    let count = usize::try_from(wire).unwrap_or(usize::MAX);
    at_most("next_runs", "times", count, NEXT_RUNS_MAX)?;
    Ok(if count == 0 { NEXT_RUNS } else { count })
}

/// The times of an expression after `now`.
pub(crate) fn preview(
    expression: &str,
    time_zone: String,
    count: usize,
    now: Timestamp,
) -> Result<Vec<prost_types::Timestamp>, FieldError> {
    let expression = &admit("", expression.trim())?;
    let mut timing = timing("", expression, &named(time_zone), 0)?;
    if timing.counts_from_start() {
        timing = self::timing("", expression, UTC, now.0)?;
    }
    Ok(timing.after(now.0).take(count).map(timestamp_of_ms).collect())
}

/// A schedule in protobuf, with at most `count` of its next runs.
pub(crate) fn schedule_info(info: ScheduleInfo, count: usize) -> v1::ScheduleInfo {
    let next_runs = next_runs_of(&info, count);
    let ScheduleInfo { name, settings, created_at, paused, started, skipped, missed, runs, next: _, runs_from: _ } =
        info;
    v1::ScheduleInfo {
        namespace: name.namespace,
        name: name.name,
        settings: Some(settings_to_wire(settings)),
        created_at: Some(timestamp_of_ms(created_at.0)),
        pause: paused.map(settings::pause_to_wire),
        next_runs,
        runs: runs.into_iter().map(run).collect(),
        started,
        skipped,
        missed,
    }
}

/// The next planned times of a schedule, at most `count`.
pub(crate) fn next_runs_of(info: &ScheduleInfo, count: usize) -> Vec<prost_types::Timestamp> {
    let ScheduleSettings { expression, time_zone, start_ms, end_ms, .. } = &info.settings;
    // Another version may have stored an expression that this one cannot read.
    let (Some(next), Ok(timing)) = (info.next, Timing::new(expression, time_zone, *start_ms)) else {
        return Vec::new();
    };
    let resumed_ms = match &info.paused {
        Some(pause) if pause.until_ms == 0 => return Vec::new(),
        Some(pause) => pause.until_ms,
        None => 0,
    };
    // Times of a pause have no run.
    let from_ms = resumed_ms.max(info.runs_from.0);
    let next_ms = if next.0 < from_ms { timing.next(from_ms - 1) } else { Some(next.0) };
    let Some(next_ms) = next_ms else { return Vec::new() };
    let times = std::iter::once(next_ms).chain(timing.after(next_ms));
    times.take_while(|time| *end_ms == 0 || time < end_ms).take(count).map(timestamp_of_ms).collect()
}

fn settings_to_wire(settings: ScheduleSettings) -> v1::ScheduleSettings {
    let ScheduleSettings { expression, time_zone, overlap, catch_up, start_ms, end_ms, target } = settings;
    let overlap = match Overlap::try_from(overlap) {
        Ok(Overlap::Forbid) => v1::Overlap::Forbid,
        Ok(Overlap::Allow) => v1::Overlap::Allow,
        Ok(Overlap::Replace) => v1::Overlap::Replace,
        Err(_) => v1::Overlap::Unspecified,
    };
    let time = |ms: u64| (ms != 0).then(|| timestamp_of_ms(ms));
    v1::ScheduleSettings {
        expression,
        time_zone,
        overlap: overlap.into(),
        catch_up: Some(catch_up),
        start: time(start_ms),
        end: time(end_ms),
        target: target.map(target::target_to_wire),
    }
}

fn run(run: RunInfo) -> v1::ScheduleRun {
    let RunInfo { planned, count, outcome, at, message, event, saga, refusal } = run;
    let outcome = match outcome {
        RunOutcome::Unfinished => v1::RunOutcome::Unfinished,
        RunOutcome::Acked => v1::RunOutcome::Acked,
        RunOutcome::DeadLettered => v1::RunOutcome::DeadLettered,
        RunOutcome::Expired => v1::RunOutcome::Expired,
        RunOutcome::Dropped => v1::RunOutcome::Dropped,
        RunOutcome::Cancelled => v1::RunOutcome::Cancelled,
        RunOutcome::Purged => v1::RunOutcome::Purged,
        RunOutcome::Skipped => v1::RunOutcome::Skipped,
        RunOutcome::Late => v1::RunOutcome::Late,
        RunOutcome::NoQueue => v1::RunOutcome::QueueNotFound,
        RunOutcome::QueueClosed => v1::RunOutcome::QueueClosed,
        RunOutcome::Refused => v1::RunOutcome::Refused,
        RunOutcome::Published => v1::RunOutcome::Published,
        RunOutcome::Completed => v1::RunOutcome::Completed,
        RunOutcome::Compensated => v1::RunOutcome::Compensated,
        RunOutcome::NoTopic => v1::RunOutcome::TopicNotFound,
        RunOutcome::NoDefinition => v1::RunOutcome::SagaDefinitionNotFound,
        RunOutcome::QueueFull => v1::RunOutcome::QueueFull,
        RunOutcome::TooMany => v1::RunOutcome::TooMany,
    };
    v1::ScheduleRun {
        planned_at: Some(timestamp_of_ms(planned.0)),
        count,
        outcome: outcome.into(),
        at: Some(timestamp_of_ms(at.0)),
        message_id: message.map(|id| id.to_string()).unwrap_or_default(),
        event_id: event.unwrap_or_default(),
        saga: saga.map(saga::key_to_wire),
        refusal: refusal.map(|rejection| Refusal::from(&rejection).message).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_core::command::Pause;

    use super::*;

    /// 2026-01-01T12:00:00Z.
    const NOON: u64 = 1_767_268_800_000;
    const HOUR: u64 = 3_600_000;

    fn wire(expression: &str) -> v1::ScheduleSettings {
        let enqueue = v1::Enqueue { queue: "reports".into(), message: Some(v1::NewMessage::default()) };
        v1::ScheduleSettings {
            expression: expression.into(),
            target: Some(v1::schedule_settings::Target::Enqueue(enqueue)),
            ..Default::default()
        }
    }

    fn read(wire: v1::ScheduleSettings) -> Result<PutSchedule, FieldError> {
        read_over(None, wire)
    }

    fn read_over(stored: Option<&str>, wire: v1::ScheduleSettings) -> Result<PutSchedule, FieldError> {
        let name = ScheduleRef { namespace: "default".into(), name: "hourly".into() };
        put(&Settings::default(), name, Some(wire), stored, Timestamp(NOON))
    }

    /// The schedule that a command has stored.
    fn stored(put: PutSchedule) -> ScheduleInfo {
        ScheduleInfo {
            name: put.schedule.unwrap_or_default(),
            settings: put.settings.unwrap_or_default(),
            created_at: Timestamp(NOON),
            next: Some(Timestamp(put.next_ms)),
            runs_from: Timestamp(NOON),
            paused: None,
            started: 0,
            skipped: 0,
            missed: 0,
            runs: Vec::new(),
        }
    }

    fn refused(change: impl FnOnce(&mut v1::ScheduleSettings)) -> FieldError {
        let mut wire = wire("0 13 * * *");
        change(&mut wire);
        read(wire).unwrap_err()
    }

    fn message(wire: &mut v1::ScheduleSettings) -> &mut v1::NewMessage {
        match &mut wire.target {
            Some(v1::schedule_settings::Target::Enqueue(part)) => part.message.get_or_insert_default(),
            other => panic!("expected a message, but got {other:?}"),
        }
    }

    #[test]
    fn settings_come_back_as_they_went_in() {
        let mut given = wire(" 0 13 * * * ");
        given.overlap = v1::Overlap::Allow.into();
        given.catch_up = Some(3);
        given.end = Some(timestamp_of_ms(NOON + 48 * HOUR));
        message(&mut given).group = "g".into();
        let put = read(given.clone()).unwrap();
        assert_eq!((put.next_ms, put.start_ms), (NOON + HOUR, 0));
        let shown = schedule_info(stored(put), 5);
        assert_eq!(shown.next_runs.len(), 2);
        assert_eq!(
            shown.settings.unwrap(),
            v1::ScheduleSettings { expression: "0 13 * * *".into(), time_zone: "UTC".into(), ..given }
        );
        let plain = read(wire("@daily")).unwrap().settings.unwrap();
        assert_eq!((plain.overlap, plain.catch_up, plain.start_ms), (Overlap::Forbid.into(), 1, 0));
    }

    #[test]
    fn events_and_sagas_come_back_as_they_went_in() {
        use v1::schedule_settings::Target;
        let event = v1::NewEvent { body: "look".into(), aggregate_id: "shop-9".into(), ..Default::default() };
        let publish = v1::Publish { topic: "prices".into(), event: Some(event) };
        let saga = v1::ScheduledSaga { definition: "count".into(), input: "all".into(), ..Default::default() };
        for (target, overlap) in [(Target::Publish(publish), Overlap::Allow), (Target::Saga(saga), Overlap::Forbid)] {
            let put = read(v1::ScheduleSettings { target: Some(target.clone()), ..wire("@daily") }).unwrap();
            assert_eq!(put.settings.as_ref().map(|settings| settings.overlap), Some(overlap.into()));
            assert_eq!(schedule_info(stored(put), 5).settings.and_then(|settings| settings.target), Some(target));
        }
    }

    #[test]
    fn what_the_schedule_sets_is_refused() {
        use v1::schedule_settings::Target;
        let event = |event_id: &str, version| {
            let event = v1::NewEvent { event_id: event_id.into(), version, ..Default::default() };
            Target::Publish(v1::Publish { topic: "prices".into(), event: Some(event) })
        };
        let saga = |definition: &str, bytes: usize, keys: usize| {
            let search_keys = vec!["k".to_owned(); keys];
            let (definition, input) = (definition.to_owned(), vec![0; bytes].into());
            Target::Saga(v1::ScheduledSaga { definition, input, search_keys, ..Default::default() })
        };
        let (forbid, replace) = (v1::Overlap::Forbid, v1::Overlap::Replace);
        for (target, overlap, field) in [
            (event("e", 0), None, "settings.publish.event.event_id"),
            (event("", 7), None, "settings.publish.event.version"),
            (event("", 0), Some(forbid), "settings.overlap"),
            (event("", 0), Some(replace), "settings.overlap"),
            (saga("count", 0, 0), Some(replace), "settings.overlap"),
            (saga("", 0, 0), None, "settings.saga.definition"),
            (saga("count", 65_537, 0), None, "settings.saga.input"),
            (saga("count", 0, 3), None, "settings.saga.search_keys"),
        ] {
            let refusal = refused(|wire| {
                wire.target = Some(target);
                wire.overlap = overlap.unwrap_or_default().into();
            });
            assert_eq!(refusal.field, field, "{}", refusal.reason);
        }
    }

    #[test]
    fn every_counts_from_now_or_from_its_start() {
        let put = read(wire("@every 2h")).unwrap();
        assert_eq!((put.start_ms, put.next_ms), (NOON, NOON + 2 * HOUR));
        let mut later = wire("@every 2h");
        later.start = Some(timestamp_of_ms(NOON + HOUR));
        let put = read(later).unwrap();
        assert_eq!((put.start_ms, put.next_ms), (0, NOON + HOUR));
    }

    #[test]
    fn only_a_schedule_that_has_an_ambiguous_expression_may_keep_it() {
        // It is a Thursday, and the third Saturday is the 17th.
        for (expression, next_ms) in [("0 0 12 ? * 6#3", NOON + 16 * 24 * HOUR), ("@every 60M", NOON + HOUR)] {
            assert!(is_ambiguous(expression));
            let again = read_over(Some(expression), wire(&format!(" {expression}"))).unwrap();
            assert_eq!((again.next_ms, again.settings.unwrap().expression.as_str()), (next_ms, expression));
            for stored in [None, Some("0 0 12 ? * 6#2")] {
                let refusal = read_over(stored, wire(expression)).unwrap_err();
                assert!(refusal.field == "settings.expression" && refusal.reason.contains("is ambiguous; write"));
            }
            assert_eq!(preview(expression, String::new(), 1, Timestamp(NOON)).unwrap_err().field, "expression");
        }
        // A stored one runs every day, a new one on Mondays.
        let mondays = "0 12 */1 * MON";
        assert!(is_ambiguous(mondays));
        assert_eq!(read_over(Some(mondays), wire(mondays)).unwrap().next_ms, NOON + 24 * HOUR);
        let new = read(wire(mondays)).unwrap();
        assert_eq!((new.next_ms, new.settings.unwrap().expression.as_str()), (NOON + 4 * 24 * HOUR, "0 12 * * MON"));
    }

    #[test]
    fn a_refusal_names_the_field() {
        let hour = refused(|wire| wire.expression = "0 25 * * *".into());
        assert_eq!(hour.field, "settings.expression");
        assert!(hour.reason.contains("as the hour, but got \"25\""), "{}", hour.reason);
        let rows = [
            (refused(|wire| wire.time_zone = "Berlin".into()), "settings.time_zone"),
            (refused(|wire| wire.expression = "0 0 30 2 *".into()), "settings.expression"),
            (refused(|wire| wire.overlap = 9), "settings.overlap"),
            (refused(|wire| wire.catch_up = Some(101)), "settings.catch_up"),
            (refused(|wire| wire.catch_up = Some(2)), "settings.catch_up"),
            (refused(|wire| wire.target = None), "settings.enqueue"),
            (refused(|wire| message(wire).dedup_id = "d".into()), "settings.enqueue.message.dedup_id"),
            (
                refused(|wire| message(wire).expires_at = Some(timestamp_of_ms(NOON))),
                "settings.enqueue.message.expires_at",
            ),
        ];
        for (refusal, field) in rows {
            assert_eq!(refusal.field, field, "{}", refusal.reason);
        }
        assert_eq!(preview("* * *", String::new(), 5, Timestamp(NOON)).unwrap_err().field, "expression");
    }

    #[test]
    fn the_next_runs_leave_out_a_pause() {
        let info = stored(read(wire("0 * * * *")).unwrap());
        let next = |until_ms: Option<u64>| {
            let paused = until_ms.map(|until_ms| Pause { until_ms, ..Pause::default() });
            schedule_info(ScheduleInfo { paused, ..info.clone() }, 2).next_runs
        };
        let at = |hours: u64| timestamp_of_ms(NOON + hours * HOUR);
        assert_eq!(next(None), [at(1), at(2)]);
        assert_eq!(next(Some(NOON + 2 * HOUR)), [at(2), at(3)]);
        assert_eq!(next(Some(0)), []);
    }
}
