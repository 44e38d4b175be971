//! What a saga waits for, in words: who has to do what, what went wrong so far, and what happens if nobody does.

use std::collections::BTreeMap;
use std::time::SystemTime;

use ticketrail_client::command_line::{command, in_namespace};
use ticketrail_client::saga::{Phase, SagaInfo, StepState, StepStatus};
use ticketrail_client::{Client, Error, Reason};

use super::saga_graph::{self, GraphStep};
use crate::output::{short, timestamp};

/// What else is known of the places where a saga waits.
#[derive(Debug, Default)]
pub(crate) struct Around {
    /// The steps of its definition, in its version.
    pub(crate) steps: Vec<GraphStep>,
    /// Why queues of its steps are paused, by the queue.
    pub(crate) paused: BTreeMap<String, String>,
}

impl Around {
    /// Reads it. What is gone meanwhile is left out.
    pub(crate) async fn of(client: &Client, saga: &SagaInfo) -> Result<Self, Error> {
        let (admin, mut around) = (client.admin(), Self::default());
        match admin.saga_definition_version(&saga.key.definition, saga.version).await {
            Ok(info) => around.steps = saga_graph::steps(info.definition),
            Err(error) if error.reason() == Some(&Reason::SagaDefinitionNotFound) => {}
            Err(error) => return Err(error),
        }
        for queue in saga.steps.iter().map(|step| &step.queue).filter(|queue| !queue.is_empty()) {
            match admin.queue(queue).await {
                Ok(info) => around.paused.extend(info.pause.map(|pause| (queue.clone(), pause.reason))),
                Err(error) if error.reason() == Some(&Reason::QueueNotFound) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(around)
    }
}

/// One thing that must happen so that the saga goes on.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Wait {
    /// Who has to do what, and since when.
    pub(super) what: String,
    /// What else there is to know, with its headings.
    pub(super) details: Vec<(&'static str, String)>,
}

/// What the saga waits for: one thing for each step that is live or stuck.
pub(super) fn waits(saga: &SagaInfo, around: &Around) -> Vec<Wait> {
    saga.steps.iter().filter_map(|step| wait(saga, step, around)).collect()
}

fn wait(saga: &SagaInfo, step: &StepStatus, around: &Around) -> Option<Wait> {
    let (name, queue) = (&step.name, &step.queue);
    let work = if is_undo(saga, step) { format!("to undo {name}") } else { format!("to do {name}") };
    let what = match (step.state, step.wait_until) {
        (StepState::Stuck, _) => {
            let who =
                if saga.owner.is_empty() { "an operator".to_owned() } else { format!("an operator of {}", saga.owner) };
            format!("{who} {work}")
        }
        (StepState::Live | StepState::Undoing, Some(until)) => format!("{name}, a pause until {}", timestamp(until)),
        (StepState::Undoing, None) if queue.is_empty() => format!("the signal that {name} is undone"),
        (StepState::Live, None) if queue.is_empty() => format!("the signal {name}"),
        (StepState::Live | StepState::Undoing, None) => format!("a worker of {queue} {work}"),
        (
            StepState::Pending
            | StepState::Done
            | StepState::Failed
            | StepState::Unknown
            | StepState::Undone
            | StepState::GivenUp
            | StepState::Other,
            _,
        ) => return None,
    };
    let since = step.since.map(|since| format!(", since {}", timestamp(since))).unwrap_or_default();
    let details = if step.state == StepState::Stuck {
        let Help { retry, done, give_up } = Help::of(saga, step);
        let is_pivot = around.steps.iter().any(|known| known.pivot && known.step == *name);
        // Its failure turns the saga round.
        let (heading, before) = if is_pivot && saga.phase == Phase::Running {
            ("  or undo all", "if it had no effect: ")
        } else {
            ("  or give it up", "")
        };
        vec![
            ("  why", why_stuck(saga, step)),
            ("  try it again", retry),
            ("  or it is done", done),
            (heading, format!("{before}{give_up}")),
        ]
    } else {
        let paused = around.paused.get(queue);
        let paused = paused.map(|why| ("  paused", format!("nothing leaves {queue} before it is resumed: {why}")));
        paused.into_iter().chain(attempts(step)).collect()
    };
    Some(Wait { what: format!("{what}{since}"), details })
}

/// Whether what is open of a step is its undo.
pub(super) fn is_undo(saga: &SagaInfo, step: &StepStatus) -> bool {
    step.state == StepState::Undoing || (step.state == StepState::Stuck && saga.phase == Phase::Compensating)
}

/// What workers have done with the message of a live step.
fn attempts(step: &StepStatus) -> Vec<(&'static str, String)> {
    let failed = step.last_failure.as_ref().map(|last| {
        let times = if step.failures == 1 { "once".to_owned() } else { format!("{} times", step.failures) };
        let code = if last.code.is_empty() { last.class.as_str() } else { &last.code };
        format!("{times}; the last: {}", said(code, &last.text))
    });
    let next = step.next_attempt_at.map(|at| format!("at {}", timestamp(at)));
    let lease = step.lease.as_ref().map(|lease| {
        let worker = if lease.worker.is_empty() { "a worker without a name" } else { &lease.worker };
        format!("{worker}, for another {}", short(lease.remaining))
    });
    let message = Some(step.message_id.clone()).filter(|id| !id.is_empty());
    let all = [("  message", message), ("  failed", failed), ("  next attempt", next), ("  held by", lease)];
    all.into_iter().filter_map(|(heading, text)| Some((heading, text?))).collect()
}

/// A code and a text, as in `CLOSED: the bank is closed`.
pub(super) fn said(code: &str, text: &str) -> String {
    [code, text].into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ")
}

/// Why a step needs a person, as the saga's events say.
pub(super) fn why_stuck(saga: &SagaInfo, step: &StepStatus) -> String {
    let last = saga.events.iter().rfind(|event| event.event_type == "stuck" && event.step == step.name);
    match last {
        Some(event) if event.code == "window" => said("its time is over", &event.text),
        Some(event) => said(&event.code, &event.text),
        None => "its event is no longer kept".to_owned(),
    }
}

/// The commands with which a person can help a stuck step.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Help {
    /// Tries it again.
    pub(super) retry: String,
    /// Says that it is done.
    pub(super) done: String,
    /// Says that it will never be done.
    pub(super) give_up: String,
}

impl Help {
    pub(super) fn of(saga: &SagaInfo, step: &StepStatus) -> Self {
        let key = &saga.key;
        let namespace = in_namespace(&key.namespace);
        let shadow = if saga.shadow { "--shadow " } else { "" };
        let undo = if is_undo(saga, step) { "--undo " } else { "" };
        let of_step = |verb: &str, options: String| {
            command(&format!("saga {verb}{namespace}"), &[&key.definition, &key.id, &step.name], &options)
        };
        Self {
            retry: of_step("retry", format!("{shadow}--reason WHY")),
            done: of_step("complete", format!("{shadow}{undo}--reason WHY")),
            give_up: of_step("complete", format!("{shadow}{undo}--fail CODE --reason WHY")),
        }
    }
}

/// What happens if nothing else does, the next first. The time of a step counts on the cluster's own clock, so it is a length of
/// time.
pub(super) fn deadlines(saga: &SagaInfo, around: &Around, now: SystemTime) -> Vec<String> {
    let from_pivot_on = saga_graph::from_pivot_on(&around.steps);
    let by_step = saga.steps.iter().filter_map(|step| {
        let (left, name) = (step.window_remaining?, &step.name);
        // The saga's deadline ends when a worker begins with the pivot.
        let is_pivot_in_queue = |step: &GraphStep| step.pivot && saga.deadline.is_some();
        let then = match around.steps.iter().find(|known| known.step == *name) {
            _ if is_undo(saga, step) => format!("the undo of {name} needs attention"),
            Some(known) if known.optional => format!("the saga continues without {name}"),
            Some(known) if from_pivot_on.contains(&name.as_str()) && !is_pivot_in_queue(known) => {
                format!("{name} needs attention")
            }
            Some(_) => format!("{name} is overdue, and the saga is undone"),
            None => format!("{name} is overdue"),
        };
        Some((left, format!("in {}: {then}", short(left))))
    });
    let by_saga = saga.deadline.map(|at| {
        (at.duration_since(now).unwrap_or_default(), format!("at {}: the saga is cancelled and undone", timestamp(at)))
    });
    let mut all: Vec<_> = by_step.chain(by_saga).collect();
    all.sort_by_key(|(left, _)| *left);
    all.into_iter().map(|(_, text)| text).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use std::time::Duration;

    use ticketrail_client::saga::{Definition, SagaEvent, SagaKey, Step};
    use ticketrail_client::{FailureClass, FailureRecord, LeaseRecord};

    use super::*;

    pub(in crate::view) fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    pub(in crate::view) fn step(name: &str, state: StepState) -> StepStatus {
        StepStatus {
            name: name.into(),
            state,
            since: None,
            queue: String::new(),
            message_id: String::new(),
            window_remaining: None,
            output: Default::default(),
            wait_until: None,
            failures: 0,
            last_failure: None,
            next_attempt_at: None,
            lease: None,
            output_bytes: 0,
        }
    }

    pub(in crate::view) fn saga(phase: Phase, steps: Vec<StepStatus>) -> SagaInfo {
        SagaInfo {
            key: SagaKey { namespace: "default".into(), definition: "order".into(), id: "o-7001".into() },
            version: 2,
            phase,
            status: "PAID".into(),
            started_at: at(1),
            phase_since: at(1),
            deadline: Some(at(900)),
            search_keys: vec!["shopper-9".into()],
            shadow: false,
            steps,
            events: vec![SagaEvent {
                at: at(2),
                event_type: "step_failed".into(),
                step: "pay".into(),
                code: "NO_FUNDS".into(),
                text: "card refused".into(),
            }],
            events_dropped: 0,
            input: "espresso".into(),
            content_type: String::new(),
            input_bytes: 8,
            owner: "orders-team".into(),
            given_up: 0,
        }
    }

    #[test]
    fn a_live_step_says_what_went_wrong_and_who_has_it() {
        let failure = FailureRecord {
            worker: "w-1".into(),
            started_at: at(3),
            failed_at: at(4),
            class: FailureClass::Transient,
            code: "CLOSED".into(),
            text: "the bank is closed".into(),
        };
        let lease = LeaseRecord { worker: "w-2".into(), granted_at: at(5), remaining: Duration::from_secs(42) };
        let pay = StepStatus {
            queue: "payment.void".into(),
            message_id: "1.2.m4.3".into(),
            failures: 3,
            last_failure: Some(failure),
            next_attempt_at: Some(at(60)),
            lease: Some(lease),
            ..step("pay", StepState::Undoing)
        };
        let around = Around { paused: [("payment.void".into(), "audit".into())].into(), ..Around::default() };
        let waits = waits(&saga(Phase::Compensating, vec![pay]), &around);
        assert_eq!(waits[0].what, "a worker of payment.void to undo pay");
        let details: Vec<String> =
            waits[0].details.iter().map(|(heading, text)| format!("{heading}: {text}")).collect();
        let expected = [
            "  paused: nothing leaves payment.void before it is resumed: audit",
            "  message: 1.2.m4.3",
            "  failed: 3 times; the last: CLOSED: the bank is closed",
            "  next attempt: at 1970-01-01T00:01:00.000Z",
            "  held by: w-2, for another 42s",
        ];
        assert_eq!(details, expected);
    }

    #[test]
    fn a_stuck_step_names_its_owner_and_the_command_that_helps() {
        let mut info = saga(Phase::Running, vec![step("tell", StepState::Stuck)]);
        info.key.id = "o 1".into();
        info.key.namespace = "shop".into();
        let waits = waits(&info, &Around::default());
        assert_eq!(waits[0].what, "an operator of orders-team to do tell");
        let help: Vec<&str> = waits[0].details[1..].iter().map(|(_, command)| command.as_str()).collect();
        let expected = [
            "rail saga retry -n shop order 'o 1' tell --reason WHY",
            "rail saga complete -n shop order 'o 1' tell --reason WHY",
            "rail saga complete -n shop order 'o 1' tell --fail CODE --reason WHY",
        ];
        assert_eq!(help, expected);
    }

    #[test]
    fn the_next_deadline_comes_first() {
        let late = StepStatus { window_remaining: Some(Duration::from_secs(60)), ..step("pay", StepState::Live) };
        let info = saga(Phase::Running, vec![late]);
        let none = Around::default();
        assert!(deadlines(&info, &none, at(5))[0].contains("pay is overdue"));
        assert!(deadlines(&info, &none, at(880))[0].contains("the saga is cancelled"));
    }

    #[test]
    fn a_deadline_says_what_happens_then() {
        let definition = Definition::new("order")
            .step(Step::queue("reserve", "stock"))
            .step(Step::queue("gift", "gift").optional())
            .step(Step::queue("confirm", "confirm").pivot())
            .step(Step::queue("tell", "tell"));
        let around = Around { steps: saga_graph::steps(definition), ..Around::default() };
        let then = |name: &str, deadline: Option<SystemTime>| {
            let late = StepStatus { window_remaining: Some(Duration::from_secs(60)), ..step(name, StepState::Live) };
            deadlines(&SagaInfo { deadline, ..saga(Phase::Running, vec![late]) }, &around, at(5))[0].clone()
        };
        assert_eq!(then("reserve", Some(at(900))), "in 1m: reserve is overdue, and the saga is undone");
        assert_eq!(then("gift", Some(at(900))), "in 1m: the saga continues without gift");
        assert_eq!(then("confirm", Some(at(900))), "in 1m: confirm is overdue, and the saga is undone");
        assert_eq!(then("confirm", None), "in 1m: confirm needs attention");
        assert_eq!(then("tell", None), "in 1m: tell needs attention");
    }
}
