//! How the finds of a search are printed.

use std::time::SystemTime;

use serde::Serialize;
use ticketrail_client::command_line::{command, in_namespace, option};
use ticketrail_client::saga::SagaInfo;
use ticketrail_client::{FinishedMessage, First, FoundMessage, MessageState};

use super::hold::HeldByView;
use super::saga_step::{StepLine, current_step, last_failure};
use super::saga_waits::said;
use crate::output::{Row, cut, timestamp};

/// How many characters of the state a table shows.
const STATE_WIDTH: usize = 80;

/// One find: a saga, a message, or what is remembered of one.
#[derive(Debug, Serialize)]
pub(crate) struct FindLine {
    /// `saga`, `message`, `dead_letter` or `finished`.
    kind: &'static str,
    namespace: String,
    /// The saga's definition; `None`: it is a message.
    definition: Option<String>,
    /// The message's queue; `None`: it is a saga.
    queue: Option<String>,
    id: String,
    state: String,
    since: Option<String>,
    /// When a delayed message becomes ready.
    available_at: Option<String>,
    /// The worker that has the message, or has acked it.
    worker: Option<String>,
    /// Why a dead letter died, and the code of its last failure.
    reason: Option<String>,
    code: Option<String>,
    /// Why no worker gets the message.
    held_by: Option<HeldByView>,
    /// Whether a step of a saga fails again and again.
    #[serde(skip_serializing_if = "Option::is_none")]
    failing: Option<bool>,
    /// Some open steps of a saga, those in trouble first.
    #[serde(skip_serializing_if = "Option::is_none")]
    current: Option<Vec<StepLine>>,
    /// The command that shows more.
    show: String,
    /// The key of a message.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The state as text for people.
    #[serde(skip)]
    text: String,
}

fn some(text: &str) -> Option<String> {
    Some(text.to_owned()).filter(|text| !text.is_empty())
}

impl FindLine {
    fn new(
        kind: &'static str,
        namespace: &str,
        id: &str,
        state: &str,
        since: Option<SystemTime>,
        show: String,
    ) -> Self {
        Self {
            kind,
            namespace: namespace.to_owned(),
            definition: None,
            queue: None,
            id: id.to_owned(),
            state: state.to_owned(),
            since: since.map(timestamp),
            available_at: None,
            worker: None,
            reason: None,
            code: None,
            held_by: None,
            failing: None,
            current: None,
            show,
            key: None,
            text: state.to_owned(),
        }
    }

    pub(crate) fn saga(saga: &SagaInfo) -> Self {
        let (key, phase) = (&saga.key, saga.phase.as_str());
        let shadow = if saga.shadow { "--shadow" } else { "" };
        let verb = format!("saga show{}", in_namespace(&key.namespace));
        let show = command(&verb, &[&key.definition, &key.id], shadow);
        let step = some(&current_step(saga)).map(|step| format!("at {step}")).unwrap_or_default();
        let text =
            [phase, &saga.status, &step].into_iter().filter(|text| !text.is_empty()).collect::<Vec<_>>().join(", ");
        let text = said(&text, &saga.current.first().map(last_failure).unwrap_or_default());
        Self {
            definition: Some(key.definition.clone()),
            failing: Some(saga.failing),
            current: Some(saga.current.iter().map(|step| StepLine::new(step, false)).collect()),
            text,
            ..Self::new("saga", &key.namespace, &key.id, phase, Some(saga.phase_since), show)
        }
    }

    pub(crate) fn message(message: &FoundMessage) -> Self {
        let state = message.state.map_or("other", MessageState::as_str);
        let kind = if message.dead_letter.is_some() { "dead_letter" } else { "message" };
        let show = command(&format!("msg get{}", in_namespace(&message.namespace)), &[&message.message_id], "");
        let available_at = message.available_at.map(timestamp);
        let held_by = message.held_by.as_ref().map(HeldByView::new);
        let text = match (&message.dead_letter, &available_at) {
            _ if !message.worker.is_empty() => format!("{state} by {}", message.worker),
            (Some(dead), _) if !dead.code.is_empty() => format!("{}: {}", dead.reason.as_str(), dead.code),
            (Some(dead), _) => dead.reason.as_str().to_owned(),
            (None, Some(at)) => format!("{state} until {at}"),
            (None, None) => match &held_by {
                Some(held_by) => format!("{state}: {}", held_by.text),
                None => state.to_owned(),
            },
        };
        Self {
            queue: Some(message.queue.clone()),
            available_at,
            worker: some(&message.worker),
            reason: message.dead_letter.as_ref().map(|dead| dead.reason.as_str().to_owned()),
            code: message.dead_letter.as_ref().and_then(|dead| some(&dead.code)),
            held_by,
            key: message.key.clone(),
            text,
            ..Self::new(kind, &message.namespace, &message.message_id, state, Some(message.since), show)
        }
    }

    /// `text` is what was searched for: without a kept outcome, only the dedup id leads to the message.
    pub(crate) fn finished(message: &FinishedMessage, text: &str) -> Self {
        let state = match &message.state {
            First::Acked => "acked",
            First::Expired => "expired",
            First::Dropped => "dropped",
            First::DeadLettered { .. } => "dead_lettered",
            First::Delayed | First::Ready | First::Blocked | First::Leased | First::Other => "other",
        };
        let get = format!("msg get{}", in_namespace(&message.namespace));
        let show = match message.finished_at {
            Some(_) => command(&get, &[&message.message_id], ""),
            None => format!("rail {get} {} {}", option("queue", &message.queue), option("dedup", text)),
        };
        Self {
            queue: Some(message.queue.clone()),
            worker: some(&message.worker),
            text: if message.worker.is_empty() { state.to_owned() } else { format!("{state} by {}", message.worker) },
            ..Self::new("finished", &message.namespace, &message.message_id, state, message.finished_at, show)
        }
    }
}

impl Row for FindLine {
    const COLUMNS: &'static [&'static str] = &["WHAT", "WHERE", "STATE", "SINCE", "MORE"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.kind.replace('_', " "),
            self.definition.clone().or_else(|| self.queue.clone()).unwrap_or_default(),
            cut(&self.text, STATE_WIDTH),
            self.since.clone().unwrap_or_default(),
            self.show.clone(),
        ]
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ticketrail_client::saga::Phase;

    use super::*;
    use crate::view::saga_waits::tests::saga;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    #[test]
    fn a_saga_is_shown_with_the_command_that_shows_more() {
        let mut info = saga(Phase::Running, Vec::new());
        (info.key.id, info.key.namespace, info.phase_since) = ("o 1; id".into(), "shop".into(), at(9));
        let line = FindLine::saga(&info);
        assert_eq!(line.show, "rail saga show -n shop order 'o 1; id'");
        assert_eq!(&line.cells()[..2], ["saga", "order"]);
        assert_eq!(line.cells()[3], "1970-01-01T00:00:09.000Z");
    }

    #[test]
    fn a_finished_message_leads_to_what_is_kept_of_it() {
        let mut done = FinishedMessage {
            message_id: "1.1.m4.1".into(),
            namespace: "default".into(),
            queue: "orders".into(),
            state: First::Acked,
            finished_at: Some(at(1)),
            worker: "w1".into(),
        };
        let line = FindLine::finished(&done, "9001");
        let since = "1970-01-01T00:00:01.000Z";
        assert_eq!(line.cells(), ["finished", "orders", "acked by w1", since, "rail msg get 1.1.m4.1"]);
        (done.finished_at, done.worker) = (None, String::new());
        let line = FindLine::finished(&done, "9001");
        assert_eq!(line.cells(), ["finished", "orders", "acked", "", "rail msg get --queue orders --dedup 9001"]);
    }
}
