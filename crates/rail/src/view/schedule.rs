//! How schedules and their runs are printed. People see times in the schedule's time zone, programs in UTC.

use std::time::SystemTime;

use serde::Serialize;
use ticketrail_client::saga::SagaKey;
use ticketrail_client::{ScheduleInfo, ScheduleRun, ScheduleTarget, Triggered};
use ticketrail_cron::Ambiguity;

use super::queue::PauseView;
use crate::output::{Card, Row, cut, timestamp};
use crate::parse::base64_text;

/// How many characters of a body a card shows.
const BODY_WIDTH: usize = 80;

/// A time in a time zone, with its offset: `2026-12-22T02:30:00+01:00`.
fn local(time: SystemTime, time_zone: &str) -> String {
    let zoned = jiff::Timestamp::try_from(time).and_then(|time| time.in_tz(time_zone));
    zoned.map_or_else(|_| timestamp(time), |zoned| zoned.strftime("%Y-%m-%dT%H:%M:%S%:z").to_string())
}

/// What each run does: with a queue, a topic, or a definition of sagas.
#[derive(Debug, Default, Serialize)]
struct TargetView {
    queue: Option<String>,
    topic: Option<String>,
    saga: Option<String>,
}

impl TargetView {
    fn new(target: Option<&ScheduleTarget>) -> Self {
        match target {
            Some(ScheduleTarget::Enqueue { queue, .. }) => Self { queue: Some(queue.clone()), ..Self::default() },
            Some(ScheduleTarget::Publish { topic, .. }) => Self { topic: Some(topic.clone()), ..Self::default() },
            Some(ScheduleTarget::Saga(saga)) => Self { saga: Some(saga.definition.clone()), ..Self::default() },
            None => Self::default(),
        }
    }

    /// Its kind and its name.
    fn field(&self) -> Option<(&'static str, &str)> {
        let fields = [("queue", &self.queue), ("topic", &self.topic), ("saga", &self.saga)];
        fields.into_iter().find_map(|(kind, name)| Some((kind, name.as_deref()?)))
    }
}

/// What a run has started, as a list of words for people.
fn started(message_id: Option<&String>, event_id: Option<&String>, saga: Option<&SagaKey>) -> Option<String> {
    let message = message_id.map(|id| format!("message {id}"));
    let event = || event_id.map(|id| format!("event {id}"));
    message.or_else(event).or_else(|| saga.map(|saga| format!("saga {} {}", saga.definition, saga.id)))
}

/// A schedule in a list.
#[derive(Debug, Serialize)]
pub(crate) struct ScheduleLine {
    namespace: String,
    name: String,
    expression: String,
    time_zone: String,
    #[serde(flatten)]
    target: TargetView,
    next_run: Option<String>,
    last_outcome: Option<&'static str>,
    paused: bool,
    #[serde(skip)]
    next: String,
}

impl ScheduleLine {
    pub(crate) fn new(schedule: &ScheduleInfo) -> Self {
        let next = schedule.next_runs.first().copied();
        Self {
            namespace: schedule.namespace.clone(),
            name: schedule.name.clone(),
            expression: schedule.expression.clone(),
            time_zone: schedule.time_zone.clone(),
            target: TargetView::new(schedule.target.as_ref()),
            next_run: next.map(timestamp),
            last_outcome: schedule.runs.last().map(|run| run.outcome.as_str()),
            paused: schedule.pause.is_some(),
            next: next.map(|next| local(next, &schedule.time_zone)).unwrap_or_default(),
        }
    }
}

impl Row for ScheduleLine {
    const COLUMNS: &'static [&'static str] = &["NAME", "RUNS", "NEXT RUN", "LAST RUN", "TARGET"];

    fn cells(&self) -> Vec<String> {
        vec![
            if self.paused { format!("{} (paused)", self.name) } else { self.name.clone() },
            self.expression.clone(),
            self.next.clone(),
            self.last_outcome.unwrap_or_default().to_owned(),
            self.target.field().map(|(kind, name)| format!("{kind} {name}")).unwrap_or_default(),
        ]
    }
}

/// A planned time.
#[derive(Debug, Serialize)]
pub(crate) struct NextRun {
    planned_at: String,
    #[serde(skip)]
    local: String,
}

impl NextRun {
    pub(crate) fn new(time: SystemTime, time_zone: &str) -> Self {
        Self { planned_at: timestamp(time), local: local(time, time_zone) }
    }
}

impl Row for NextRun {
    const COLUMNS: &'static [&'static str] = &["NEXT RUN", "UTC"];

    fn cells(&self) -> Vec<String> {
        vec![self.local.clone(), self.planned_at.clone()]
    }
}

/// A run that was started by hand.
#[derive(Debug, Serialize)]
pub(crate) struct StartedRun {
    message_id: Option<String>,
    event_id: Option<String>,
    saga_id: Option<String>,
    planned_at: String,
    #[serde(skip)]
    started: String,
}

impl StartedRun {
    pub(crate) fn new(run: Triggered) -> Self {
        let Triggered { message_id, event_id, saga, planned_at } = run;
        Self {
            started: started(message_id.as_ref(), event_id.as_ref(), saga.as_ref()).unwrap_or_default(),
            message_id,
            event_id,
            saga_id: saga.map(|saga| saga.id),
            planned_at: timestamp(planned_at),
        }
    }
}

impl Card for StartedRun {
    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![("started", self.started.clone()), ("planned at", self.planned_at.clone())]
    }
}

/// A schedule with all its fields.
#[derive(Debug, Serialize)]
pub(crate) struct ScheduleCard {
    namespace: String,
    name: String,
    created_at: String,
    expression: String,
    time_zone: String,
    overlap: &'static str,
    catch_up: u32,
    start: Option<String>,
    end: Option<String>,
    #[serde(flatten)]
    target: TargetView,
    #[serde(flatten)]
    body: BodyView,
    pause: Option<PauseView>,
    next_runs: Vec<String>,
    runs: Vec<RunView>,
    started: u64,
    skipped: u64,
    missed: u64,
    #[serde(skip)]
    next: Vec<String>,
}

/// The body of the message or the event of each run, or the input of its saga.
#[derive(Debug, Default, Serialize)]
struct BodyView {
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<String>,
    /// The body, if it is no text.
    #[serde(skip_serializing_if = "Option::is_none")]
    body_base64: Option<String>,
}

impl BodyView {
    fn new(target: Option<&ScheduleTarget>) -> Self {
        let body = match target {
            Some(ScheduleTarget::Enqueue { message, .. }) => message.body(),
            Some(ScheduleTarget::Publish { event, .. }) => event.body(),
            Some(ScheduleTarget::Saga(saga)) => &saga.input,
            None => return Self::default(),
        };
        match String::from_utf8(body.to_vec()) {
            Ok(text) => Self { body: Some(text), body_base64: None },
            Err(_) => Self { body: None, body_base64: Some(base64_text(body)) },
        }
    }
}

#[derive(Debug, Serialize)]
struct RunView {
    planned_at: String,
    count: u64,
    outcome: &'static str,
    at: String,
    message_id: Option<String>,
    event_id: Option<String>,
    saga_id: Option<String>,
    /// Why its target refused it.
    refusal: Option<String>,
    #[serde(skip)]
    local: String,
    #[serde(skip)]
    started: Option<String>,
}

impl RunView {
    fn new(run: ScheduleRun, time_zone: &str) -> Self {
        Self {
            local: local(run.planned_at, time_zone),
            planned_at: timestamp(run.planned_at),
            count: run.count,
            outcome: run.outcome.as_str(),
            at: timestamp(run.at),
            started: started(run.message_id.as_ref(), run.event_id.as_ref(), run.saga.as_ref()),
            message_id: run.message_id,
            event_id: run.event_id,
            saga_id: run.saga.map(|saga| saga.id),
            refusal: run.refusal,
        }
    }

    fn text(&self) -> String {
        let times = if self.count > 1 { format!("{} runs from ", self.count) } else { String::new() };
        let started = self.started.as_ref().map(|started| format!(", {started}")).unwrap_or_default();
        let refusal = self.refusal.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
        format!("{times}{}: {}{started}{refusal}", self.local, self.outcome)
    }
}

impl ScheduleCard {
    pub(crate) fn new(schedule: ScheduleInfo) -> Self {
        let zone = schedule.time_zone;
        Self {
            namespace: schedule.namespace,
            name: schedule.name,
            created_at: timestamp(schedule.created_at),
            expression: schedule.expression,
            overlap: schedule.overlap.as_str(),
            catch_up: schedule.catch_up,
            start: schedule.start.map(timestamp),
            end: schedule.end.map(timestamp),
            target: TargetView::new(schedule.target.as_ref()),
            body: BodyView::new(schedule.target.as_ref()),
            pause: schedule.pause.map(PauseView::new),
            next: schedule.next_runs.iter().map(|time| local(*time, &zone)).collect(),
            next_runs: schedule.next_runs.into_iter().map(timestamp).collect(),
            runs: schedule.runs.into_iter().map(|run| RunView::new(run, &zone)).collect(),
            started: schedule.started,
            skipped: schedule.skipped,
            missed: schedule.missed,
            time_zone: zone,
        }
    }
}

impl Card for ScheduleCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let missed = match self.catch_up {
            0 => "skip".to_owned(),
            1 => "once".to_owned(),
            runs => format!("the latest {runs} start late"),
        };
        let none = || "-".to_owned();
        let mut fields = vec![
            ("schedule", self.name.clone()),
            ("namespace", self.namespace.clone()),
            ("created", self.created_at.clone()),
            ("runs", self.expression.clone()),
            ("time zone", self.time_zone.clone()),
            ("start", self.start.clone().unwrap_or_else(none)),
            ("end", self.end.clone().unwrap_or_else(none)),
            ("overlap", self.overlap.to_owned()),
            ("missed runs", missed),
        ];
        if let Some((kind, name)) = self.target.field() {
            let body = self.body.body.as_ref().map_or_else(|| "no text".to_owned(), |body| cut(body, BODY_WIDTH));
            fields.extend([(kind, name.to_owned()), (if kind == "saga" { "input" } else { "body" }, body)]);
        }
        if let Some(pause) = &self.pause {
            fields.push(("paused", pause.text()));
        }
        fields.extend(Ambiguity::of(&self.expression).map(|ambiguity| ("ambiguous", ambiguity.to_string())));
        fields.extend([
            ("started ever", self.started.to_string()),
            ("skipped ever", self.skipped.to_string()),
            ("missed ever", self.missed.to_string()),
        ]);
        fields.extend(self.next.iter().map(|next| ("next run", next.clone())));
        fields.extend(self.runs.iter().rev().map(|run| ("last run", run.text())));
        fields
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ticketrail_client::{NewMessage, Overlap, Pause, RunOutcome};

    use super::*;

    /// 2026-07-01T00:30:00Z.
    fn summer_night() -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_782_865_800)
    }

    fn nightly() -> ScheduleInfo {
        ScheduleInfo {
            namespace: "default".to_owned(),
            name: "nightly".to_owned(),
            expression: "30 2 * * *".to_owned(),
            time_zone: "Europe/Berlin".to_owned(),
            overlap: Overlap::Forbid,
            catch_up: 1,
            start: None,
            end: None,
            target: Some(ScheduleTarget::Enqueue { queue: "reports".to_owned(), message: NewMessage::new("daily") }),
            created_at: SystemTime::UNIX_EPOCH,
            pause: Some(Pause { reason: "holidays".to_owned(), author: "kim".to_owned(), until: None }),
            next_runs: vec![summer_night()],
            runs: vec![ScheduleRun {
                planned_at: summer_night(),
                count: 3,
                outcome: RunOutcome::Late,
                at: summer_night(),
                message_id: None,
                event_id: None,
                saga: None,
                refusal: None,
            }],
            started: 4,
            skipped: 0,
            missed: 3,
        }
    }

    #[test]
    fn a_line_shows_the_next_run_in_the_schedules_zone() {
        let line = ScheduleLine::new(&nightly());
        assert_eq!(
            line.cells(),
            ["nightly (paused)", "30 2 * * *", "2026-07-01T02:30:00+02:00", "late", "queue reports"]
        );
        let json = serde_json::to_value(&line).expect("JSON");
        assert_eq!(json["next_run"], "2026-07-01T00:30:00.000Z");
    }

    #[test]
    fn a_card_shows_what_came_of_the_runs() {
        let card = ScheduleCard::new(nightly());
        let fields = card.fields();
        let field = |name: &str| fields.iter().find(|(field, _)| *field == name).map(|(_, text)| text.as_str());
        assert_eq!(field("missed runs"), Some("once"));
        assert_eq!(field("last run"), Some("3 runs from 2026-07-01T02:30:00+02:00: late"));
        assert_eq!(field("paused"), Some("until resumed by kim: holidays"));
        assert_eq!(field("body"), Some("daily"));
        let json = serde_json::to_value(&card).expect("JSON");
        assert_eq!(json["queue"], "reports");
        assert_eq!((&json["body"], &json["runs"][0]["count"]), (&"daily".into(), &3.into()));
    }
}
