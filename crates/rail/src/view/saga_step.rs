//! How the steps of a saga are printed, and those of its items.

use serde::Serialize;
use ticketrail_client::saga::{Item, SagaInfo, StepState, StepStatus};

use super::hold::HoldView;
use super::message::{FailureView, LeaseView};
use super::saga_waits::{failure, failures, progress};
use crate::output::{Row, cut, millis, timestamp};
use crate::parse;

/// How many characters of a failure a table shows.
const FAILURE_WIDTH: usize = 50;

/// A step of a saga.
#[derive(Debug, Serialize)]
pub(crate) struct StepLine {
    pub(super) step: String,
    state: &'static str,
    since: Option<String>,
    queue: String,
    message_id: String,
    window_remaining_ms: Option<u64>,
    wait_until: Option<String>,
    failures: u64,
    last_failure: Option<FailureView>,
    next_attempt_at: Option<String>,
    lease: Option<LeaseView>,
    signal: bool,
    /// Whether its condition waits for the undo of a step in doubt.
    waits_for_undo: bool,
    no_worker: bool,
    /// Why its queue does not deliver its message.
    held_by: Option<String>,
    past_attempts: Vec<PastView>,
    items: Option<ItemsView>,
    output_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    output: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    output_base64: Option<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    progress: String,
    /// What holds the key of its message.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_hold: Option<HoldView>,
    /// Whether it is stuck with the code `RESTORED`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    restored: bool,
}

impl StepLine {
    pub(super) fn new(step: &StepStatus, with_payloads: bool) -> Self {
        let (output, output_base64) = payload(&step.output, with_payloads && !step.output.is_empty());
        let past = step.past.iter().map(|past| PastView {
            undo: past.undo,
            failures: past.failures,
            last_failure: past.last_failure.clone().map(FailureView::new),
            stack_trace: past.stack_trace.clone(),
            in_doubt: past.in_doubt.clone().map(FailureView::new),
        });
        let items = step.items.as_ref().map(|items| ItemsView {
            count: items.count,
            begun: items.begun,
            done: items.done,
            undone: items.undone,
            open: items.open.iter().map(|step| Self::new(step, with_payloads)).collect(),
            text: progress(items),
        });
        Self {
            step: step.name.clone(),
            state: step.state.as_str(),
            since: step.since.map(timestamp),
            queue: step.queue.clone(),
            message_id: step.message_id.clone(),
            window_remaining_ms: step.window_remaining.map(millis),
            wait_until: step.wait_until.map(timestamp),
            failures: step.failures,
            last_failure: step.last_failure.clone().map(FailureView::new),
            next_attempt_at: step.next_attempt_at.map(timestamp),
            lease: step.lease.clone().map(LeaseView::new),
            signal: step.signal,
            waits_for_undo: step.waits_for_undo,
            no_worker: step.no_worker,
            held_by: step.held_by.clone(),
            past_attempts: past.collect(),
            items,
            output_bytes: step.output_bytes,
            output,
            output_base64,
            progress: String::from_utf8_lossy(&step.progress).into_owned(),
            key_hold: step.key_hold.as_ref().map(HoldView::new),
            restored: step.restored,
        }
    }

    /// Its progress and its stack traces, as fields of a card.
    pub(super) fn reports(&self) -> Vec<(&'static str, String)> {
        let progress = (!self.progress.is_empty()).then(|| ("progress", format!("{}: {}", self.step, self.progress)));
        let traces = self.past_attempts.iter().filter(|past| !past.stack_trace.is_empty()).flat_map(|past| {
            let text =
                format!("of {}{}:\n{}", if past.undo { "the undo of " } else { "" }, self.step, past.stack_trace);
            super::message::stack_trace_fields(&text).collect::<Vec<_>>()
        });
        progress.into_iter().chain(traces).collect()
    }

    pub(super) fn is_given_up(&self) -> bool {
        self.state == StepState::GivenUp.as_str()
    }

    /// Whether it has no effect, although it was tried. Only a step in doubt is undone in a saga that completes.
    pub(super) fn has_failed(&self) -> bool {
        [StepState::Failed, StepState::Unknown, StepState::Undone].map(StepState::as_str).contains(&self.state)
    }
}

impl Row for StepLine {
    const COLUMNS: &'static [&'static str] = &["STEP", "STATE", "SINCE", "QUEUE", "OUTPUT"];

    fn cells(&self) -> Vec<String> {
        let output = self.output.clone().or_else(|| self.output_base64.as_ref().map(|text| format!("base64:{text}")));
        let size = || (self.output_bytes > 0).then(|| format!("{} bytes", self.output_bytes));
        vec![
            self.step.clone(),
            self.items
                .as_ref()
                .map_or_else(|| self.state.to_owned(), |items| format!("{} ({})", self.state, items.text)),
            self.since.clone().unwrap_or_default(),
            self.queue.clone(),
            output.or_else(size).unwrap_or_default(),
        ]
    }
}

/// A payload as text, or in base64 if it is none.
pub(super) fn payload(bytes: &[u8], is_asked_for: bool) -> (Option<String>, Option<String>) {
    match std::str::from_utf8(bytes) {
        _ if !is_asked_for => (None, None),
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(parse::base64_text(bytes))),
    }
}

/// The failed attempts of a step, or of its undo, that has ended.
#[derive(Debug, Serialize)]
struct PastView {
    undo: bool,
    failures: u64,
    last_failure: Option<FailureView>,
    #[serde(skip_serializing_if = "String::is_empty")]
    stack_trace: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    in_doubt: Option<FailureView>,
}

/// The items of a step with `each`.
#[derive(Debug, Serialize)]
struct ItemsView {
    count: u32,
    begun: u32,
    done: u32,
    undone: u32,
    open: Vec<StepLine>,
    #[serde(skip)]
    text: String,
}

/// The failed attempts of a step that are over, as text for people.
pub(super) fn past_attempts(step: &StepStatus) -> impl Iterator<Item = String> {
    step.past.iter().filter_map(|past| {
        let (last, undo) = (past.last_failure.as_ref()?, if past.undo { "the undo of " } else { "" });
        let worker = if last.worker.is_empty() { String::new() } else { format!(" (worker {})", last.worker) };
        Some(format!("{undo}{}, {}{worker}", step.name, failures(past.failures, last)))
    })
}

/// Where a saga is in a list: its first open step, and the trouble that it has.
pub(super) fn current_step(saga: &SagaInfo) -> String {
    let Some(first) = saga.current.first() else { return String::new() };
    let flags = [
        (first.state == StepState::Stuck, "stuck"),
        (saga.failing, "failing"),
        (saga.current.iter().any(|step| step.no_worker), "no worker"),
        (saga.current.iter().any(|step| step.held_by.is_some()), "held back"),
    ];
    let flags: Vec<&str> = flags.into_iter().filter_map(|(holds, flag)| holds.then_some(flag)).collect();
    let undo = if first.state == StepState::Undoing { "undo " } else { "" };
    let more = if saga.current.len() > 1 { " and more" } else { "" };
    let flags = if flags.is_empty() { String::new() } else { format!(" ({})", flags.join(", ")) };
    format!("{undo}{}{more}{flags}", first.name)
}

/// The last failure of a step, for a table.
pub(super) fn last_failure(step: &StepStatus) -> String {
    let past = step.past.iter().rev().find_map(|past| past.last_failure.as_ref());
    step.last_failure.as_ref().or(past).map(|last| cut(&failure(last), FAILURE_WIDTH)).unwrap_or_default()
}

/// A step of an item.
#[derive(Debug, Serialize)]
pub(crate) struct ItemLine {
    index: u32,
    #[serde(flatten)]
    step: StepLine,
    #[serde(skip)]
    failures: u64,
    #[serde(skip)]
    last_failure: String,
}

impl ItemLine {
    /// One line for each step of an item.
    pub(crate) fn each(item: &Item, with_payloads: bool) -> impl Iterator<Item = Self> {
        item.steps.iter().map(move |step| Self {
            index: item.index,
            step: StepLine::new(step, with_payloads),
            failures: step.failures + step.past.iter().map(|past| past.failures).sum::<u64>(),
            last_failure: last_failure(step),
        })
    }
}

impl Row for ItemLine {
    const COLUMNS: &'static [&'static str] = &["STEP", "STATE", "SINCE", "QUEUE", "OUTPUT", "FAILURES", "LAST FAILURE"];

    fn cells(&self) -> Vec<String> {
        [self.step.cells(), vec![self.failures.to_string(), self.last_failure.clone()]].concat()
    }
}
