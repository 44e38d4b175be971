//! How sagas and their definitions are printed.

use std::collections::BTreeMap;
use std::time::SystemTime;

use serde::Serialize;
use ticketrail_client::saga::{DefinitionInfo, Phase, SagaCounts, SagaEvent, SagaInfo, SearchGap};

use super::saga_step::{StepLine, current_step, last_failure, past_attempts, payload};
use super::saga_waits::{self, Around, Wait};
use crate::output::{Card, Row, timestamp};
use crate::saga_file::table::SagaTable;

/// The priority of a saga whose start names none.
const DEFAULT_PRIORITY: u8 = 4;

/// A definition in a list.
#[derive(Debug, Serialize)]
pub(crate) struct DefinitionLine {
    definition: String,
    version: u32,
    steps: usize,
    unfinished: u64,
    stuck: u64,
    completed: u64,
    compensated: u64,
    created_at: String,
    /// Sagas with a step or an undo that fails again and again.
    failing: u64,
    /// Its unfinished sagas by status, as of `counted_at`.
    statuses: BTreeMap<String, u64>,
    counted_at: Option<String>,
    queues_without_worker: Vec<String>,
}

impl DefinitionLine {
    pub(crate) fn new(info: &DefinitionInfo, counts: SagaCounts) -> Self {
        Self {
            failing: counts.failing,
            statuses: counts.statuses,
            counted_at: counts.counted_at.map(timestamp),
            queues_without_worker: counts.queues_without_worker,
            definition: info.definition.name().to_owned(),
            version: info.version,
            unfinished: info.unfinished,
            stuck: info.stuck,
            completed: info.completed,
            compensated: info.compensated,
            created_at: timestamp(info.created_at),
            steps: SagaTable::of(&info.definition).all_steps().count(),
        }
    }

    /// What a person should look at.
    pub(crate) fn warning(&self) -> Option<String> {
        let queues = Some(self.queues_without_worker.join(", ")).filter(|queues| !queues.is_empty())?;
        Some(format!("{}: steps wait in {queues}, and no worker asks for them", self.definition))
    }
}

impl Row for DefinitionLine {
    const COLUMNS: &'static [&'static str] =
        &["DEFINITION", "VERSION", "STEPS", "UNFINISHED", "STUCK", "DONE", "UNDONE", "STORED", "FAILING", "BY STATUS"];

    fn cells(&self) -> Vec<String> {
        let status =
            |(status, sagas): (&String, &u64)| format!("{sagas} {}", if status.is_empty() { "(none)" } else { status });
        vec![
            self.definition.clone(),
            self.version.to_string(),
            self.steps.to_string(),
            self.unfinished.to_string(),
            self.stuck.to_string(),
            self.completed.to_string(),
            self.compensated.to_string(),
            self.created_at.clone(),
            self.failing.to_string(),
            self.statuses.iter().map(status).collect::<Vec<_>>().join(", "),
        ]
    }
}

/// A saga in a list.
#[derive(Debug, Serialize)]
pub(crate) struct SagaLine {
    definition: String,
    id: String,
    shadow: bool,
    version: u32,
    phase: &'static str,
    status: String,
    /// How many steps a person has given up.
    given_up: u32,
    phase_since: String,
    started_at: String,
    deadline: Option<String>,
    search_keys: Vec<String>,
    priority: u8,
    /// Whether a step or an undo fails again and again.
    failing: bool,
    /// Whether no worker asks for the queue of a current step.
    no_worker: bool,
    /// Some of its open steps, those in trouble first.
    current: Vec<StepLine>,
    /// Whether a restore has marked it, and its pivot is not done.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    marked: bool,
    /// What would have undone a marked saga.
    #[serde(skip_serializing_if = "Option::is_none")]
    halted_by: Option<String>,
    #[serde(skip)]
    step: String,
    #[serde(skip)]
    last_failure: String,
}

impl SagaLine {
    pub(crate) fn new(saga: &SagaInfo) -> Self {
        Self {
            definition: saga.key.definition.clone(),
            id: saga.key.id.clone(),
            shadow: saga.shadow,
            version: saga.version,
            phase: saga.phase.as_str(),
            status: saga.status.clone(),
            given_up: saga.given_up,
            phase_since: timestamp(saga.phase_since),
            started_at: timestamp(saga.started_at),
            deadline: saga.deadline.map(timestamp),
            search_keys: saga.search_keys.clone(),
            priority: saga.priority,
            failing: saga.failing,
            no_worker: saga.current.iter().any(|step| step.no_worker),
            current: saga.current.iter().map(|step| StepLine::new(step, false)).collect(),
            marked: saga.marked,
            halted_by: saga.halted_by.clone(),
            step: current_step(saga),
            last_failure: saga.current.first().map(last_failure).unwrap_or_default(),
        }
    }
}

impl Row for SagaLine {
    const COLUMNS: &'static [&'static str] =
        &["DEFINITION", "VERSION", "ID", "PHASE", "STATUS", "SINCE", "DEADLINE", "STEP", "LAST FAILURE"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.definition.clone(),
            self.version.to_string(),
            if self.shadow { format!("{} (shadow)", self.id) } else { self.id.clone() },
            self.phase.to_owned(),
            match self.given_up {
                0 => self.status.clone(),
                some => format!("{} ({some} given up)", self.status).trim_start().to_owned(),
            },
            self.phase_since.clone(),
            self.deadline.clone().unwrap_or_default(),
            self.step.clone(),
            self.last_failure.clone(),
        ]
    }
}

/// Where a saga is, since when, what it waits for, and what comes next.
#[derive(Debug, Serialize)]
pub(crate) struct SagaCard {
    #[serde(flatten)]
    saga: SagaLine,
    /// Who looks after steps that need a person.
    owner: String,
    /// What the saga waits for, as text for people.
    waits_for: Vec<String>,
    #[serde(skip)]
    waits: Vec<Wait>,
    /// What happens if nothing else does, as text for people.
    next_deadline: Option<String>,
    /// What would happen after that.
    later_deadlines: Vec<String>,
    pub(crate) steps: Vec<StepLine>,
    pub(crate) events: Vec<EventLine>,
    events_dropped: u64,
    /// The failed attempts that are over, as text for people.
    #[serde(skip)]
    past_attempts: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    headers: Option<BTreeMap<String, String>>,
    content_type: String,
    input_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    input: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    input_base64: Option<String>,
    /// Why it is being undone, or was.
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<SagaFailureView>,
    /// The keys that the `search` of its definition has given, if payloads were asked for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    payload_search_keys: Vec<String>,
    /// The paths of that `search` that gave no key, or not all of their keys.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    search_gaps: Vec<SearchGapView>,
}

#[derive(Debug, Serialize)]
struct SearchGapView {
    path: String,
    reason: String,
}

#[derive(Debug, Serialize)]
struct SagaFailureView {
    step: String,
    code: String,
    text: String,
}

impl SagaCard {
    /// `with_payloads`: the input and the outputs were asked for. `now` only decides which deadline is the next one.
    pub(crate) fn new(info: &SagaInfo, around: &Around, with_payloads: bool, now: SystemTime) -> Self {
        let (input, input_base64) = payload(&info.input, with_payloads);
        let waits = saga_waits::waits(info, around);
        let gap = |gap: &SearchGap| SearchGapView { path: gap.path.clone(), reason: gap.reason.clone() };
        let mut deadlines = saga_waits::deadlines(info, around, now).into_iter();
        Self {
            saga: SagaLine::new(info),
            owner: info.owner.clone(),
            waits_for: waits.iter().map(|wait| wait.what.clone()).collect(),
            waits,
            next_deadline: deadlines.next(),
            later_deadlines: deadlines.collect(),
            steps: info.steps.iter().map(|step| StepLine::new(step, with_payloads)).collect(),
            events: info.events.iter().map(EventLine::new).collect(),
            events_dropped: info.events_dropped,
            past_attempts: info.steps.iter().flat_map(past_attempts).collect(),
            headers: with_payloads.then(|| info.headers.clone()),
            content_type: info.content_type.clone(),
            input_bytes: info.input_bytes,
            input,
            input_base64,
            failure: info.failure.clone().map(|failure| SagaFailureView {
                step: failure.step,
                code: failure.code,
                text: failure.text,
            }),
            payload_search_keys: info.payload_search_keys.clone(),
            search_gaps: info.search_gaps.iter().map(gap).collect(),
        }
    }
}

impl SagaCard {
    /// When it started, and its version. Only a whole timeline without a migration proves that it started with that version.
    fn start(&self) -> String {
        let SagaLine { started_at, version, .. } = &self.saga;
        match self.events_dropped > 0 || self.events.iter().any(|event| event.event_type == "migrated") {
            true => format!("{started_at}; it now has version {version}"),
            false => format!("{started_at} with version {version}"),
        }
    }

    /// What the last event says of a step that failed.
    fn why_failed(&self, step: &str) -> String {
        let is_failure =
            |event: &&EventLine| event.step == step && event.event_type.starts_with("step_") && !event.why().is_empty();
        self.events.iter().rfind(is_failure).map(|event| format!(": {}", event.why())).unwrap_or_default()
    }
}

impl Card for SagaCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let saga = &self.saga;
        let shadow = if saga.shadow { " (shadow)" } else { "" };
        let status = if saga.status.is_empty() { String::new() } else { format!(", {}", saga.status) };
        let mut fields = vec![
            ("saga", format!("{} {}{shadow}", saga.definition, saga.id)),
            ("where", format!("{}{status}", saga.phase)),
            ("since", saga.phase_since.clone()),
        ];
        if saga.marked {
            fields.push((
                "marked",
                "by a restore: a failure, a cancel or its deadline makes it stuck instead of undoing it".to_owned(),
            ));
        }
        for Wait { what, details } in &self.waits {
            fields.push(("waits for", what.clone()));
            fields.extend(details.iter().cloned());
        }
        if self.waits.is_empty() {
            fields.push(("waits for", "nothing: it has ended".to_owned()));
        }
        let given_up: Vec<&str> = self.steps.iter().filter(|step| step.is_given_up()).map(|step| &*step.step).collect();
        if !given_up.is_empty() {
            fields.push(("given up", format!("{}: an operator has given up on this", given_up.join(", "))));
        }
        // Its end says nothing of an optional step that failed, such as the mail to the customer.
        let failed = self.steps.iter().filter(|step| saga.phase == Phase::Completed.as_str() && step.has_failed());
        fields.extend(failed.map(|step| ("not done", format!("{}{}", step.step, self.why_failed(&step.step)))));
        fields.extend(self.past_attempts.iter().map(|text| ("had failed", text.clone())));
        fields.push(("next deadline", self.next_deadline.clone().unwrap_or_else(|| "none".to_owned())));
        fields.extend(self.later_deadlines.iter().map(|what| ("then", what.clone())));
        fields.push(("started", self.start()));
        if !saga.search_keys.is_empty() {
            fields.push(("search keys", saga.search_keys.join(", ")));
        }
        if !self.payload_search_keys.is_empty() {
            fields.push(("payload keys", self.payload_search_keys.join(", ")));
        }
        fields.extend(self.search_gaps.iter().map(|gap| ("search gap", format!("{}: {}", gap.path, gap.reason))));
        if saga.priority != DEFAULT_PRIORITY {
            fields.push(("priority", saga.priority.to_string()));
        }
        fields.extend(self.headers.iter().flatten().map(|(name, value)| ("header", format!("{name}={value}"))));
        let payload = self.input.clone().or_else(|| self.input_base64.as_ref().map(|text| format!("base64:{text}")));
        let size = || format!("{} bytes; --payloads shows it, and the outputs", self.input_bytes);
        fields.push(("input", payload.unwrap_or_else(size)));
        if self.events_dropped > 0 {
            fields.push(("older events", format!("{} are no longer kept", self.events_dropped)));
        }
        if let Some(SagaFailureView { step, code, text }) = &self.failure {
            let step = if step.is_empty() { String::new() } else { format!("{step}: ") };
            fields.push(("undone for", format!("{step}{}", saga_waits::said(code, text))));
        }
        fields.extend(self.steps.iter().flat_map(StepLine::reports));
        fields
    }
}

/// An event of a saga.
#[derive(Debug, Serialize)]
pub(crate) struct EventLine {
    at: String,
    #[serde(rename = "type")]
    event_type: String,
    step: String,
    code: String,
    text: String,
}

impl EventLine {
    fn new(event: &SagaEvent) -> Self {
        Self {
            at: timestamp(event.at),
            event_type: event.event_type.clone(),
            step: event.step.clone(),
            code: event.code.clone(),
            text: event.text.clone(),
        }
    }
}

impl EventLine {
    fn why(&self) -> String {
        saga_waits::said(&self.code, &self.text)
    }
}

impl Row for EventLine {
    const COLUMNS: &'static [&'static str] = &["AT", "EVENT", "STEP", "WHY"];

    fn cells(&self) -> Vec<String> {
        vec![self.at.clone(), self.event_type.clone(), self.step.clone(), self.why()]
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ticketrail_client::saga::StepState;

    use super::*;
    use crate::view::saga_waits::tests::{at, saga, step, step_with};

    #[test]
    fn a_card_says_first_where_since_when_and_waiting_for_what() {
        let queued = step_with("pay", StepState::Live, |it| {
            it.queue = "payment".into();
            it.message_id = "1.2.m4.3".into();
            it.since = Some(at(5));
            it.window_remaining = Some(Duration::from_secs(50));
        });
        let done = step_with("reserve", StepState::Done, |it| {
            it.since = Some(at(5));
            it.output_bytes = 7;
        });
        let info = saga(Phase::Running, vec![done, queued, step("accept", StepState::Live)]);
        let card = SagaCard::new(&info, &Around::default(), false, at(5));
        let lines: Vec<String> = card.fields().iter().map(|(name, value)| format!("{name} {value}")).collect();
        let expected = [
            "saga order o-7001",
            "where running, PAID",
            "since 1970-01-01T00:00:01.000Z",
            "waits for a worker of payment to do pay, since 1970-01-01T00:00:05.000Z",
            "  message 1.2.m4.3",
            "waits for the signal accept",
            "next deadline in 50s: pay is overdue",
            "then at 1970-01-01T00:15:00.000Z: the saga is cancelled and undone",
            "started 1970-01-01T00:00:01.000Z with version 2",
            "search keys shopper-9",
            "input 8 bytes; --payloads shows it, and the outputs",
        ];
        assert_eq!(lines, expected);
        assert_eq!(card.steps[0].cells(), ["reserve", "done", "1970-01-01T00:00:05.000Z", "", "7 bytes"]);
        assert_eq!(card.events[0].cells()[3], "NO_FUNDS: card refused");
    }

    #[test]
    fn payloads_are_shown_if_they_were_asked_for() {
        let paid = step_with("pay", StepState::Done, |it| {
            it.output = "hold 3".into();
            it.output_bytes = 6;
        });
        let card = SagaCard::new(&saga(Phase::Completed, vec![paid]), &Around::default(), true, at(5));
        assert!(card.fields().contains(&("input", "espresso".to_owned())), "{card:?}");
        assert!(card.fields().contains(&("waits for", "nothing: it has ended".to_owned())), "{card:?}");
        assert_eq!(card.steps[0].cells()[4], "hold 3");
    }
}
