//! What a saga waits for, in words: who has to do what, what went wrong so far, and what happens if nobody does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use ticketrail_client::command_line::{command, in_namespace, option};
use ticketrail_client::saga::{ItemProgress, Phase, SagaEvent, SagaInfo, StepState, StepStatus};
use ticketrail_client::{Client, Error, FailureRecord, Reason};

use super::saga_graph::{self, GraphStep};
use crate::output::{short, timestamp};
use crate::saga_file::table::SagaTable;

/// The code of a step that is stuck because a restore has marked its saga.
pub(crate) const RESTORED: &str = "RESTORED";

/// What else is known of the places where a saga waits.
#[derive(Debug, Default)]
pub(crate) struct Around {
    /// The steps of its definition, in its version.
    pub(crate) steps: Vec<GraphStep>,
    /// Why queues of its steps are paused, by the queue.
    pub(crate) paused: BTreeMap<String, String>,
    /// The queue of events of its version.
    events_queue: Option<String>,
    /// Whether that queue no longer feeds its definition, because a newer version was stored before format 11.
    is_unfed: bool,
}

impl Around {
    /// Reads it. What is gone meanwhile, or hidden from the caller, is left out.
    pub(crate) async fn of(client: &Client, saga: &SagaInfo) -> Result<Self, Error> {
        let mut around = Self::of_definition(client, saga).await?;
        let queues: BTreeSet<&String> = all_steps(saga).map(|step| &step.queue).filter(|it| !it.is_empty()).collect();
        for queue in queues {
            match client.admin().queue(queue).await {
                Ok(info) => around.paused.extend(info.pause.map(|pause| (queue.clone(), pause.reason))),
                Err(error) if matches!(error.reason(), Some(Reason::QueueNotFound | Reason::PermissionDenied)) => {}
                Err(error) => return Err(error),
            }
        }
        if let Some(queue) = &around.events_queue {
            match client.admin().queue_with_workers(queue).await {
                Ok(info) => around.is_unfed = info.feeds_saga.as_ref() != Some(&saga.key.definition),
                Err(error) if matches!(error.reason(), Some(Reason::QueueNotFound | Reason::PermissionDenied)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(around)
    }

    /// Reads only the steps of its definition.
    pub(crate) async fn of_definition(client: &Client, saga: &SagaInfo) -> Result<Self, Error> {
        match client.admin().saga_definition_version(&saga.key.definition, saga.version).await {
            Ok(info) => Ok(Self {
                steps: saga_graph::steps(&info.definition),
                events_queue: SagaTable::of(&info.definition).events.map(|events| events.queue),
                ..Self::default()
            }),
            Err(error) if error.reason() == Some(&Reason::SagaDefinitionNotFound) => Ok(Self::default()),
            Err(error) => Err(error),
        }
    }

    /// What the definition says of a step, or of the step of an item.
    pub(crate) fn step(&self, name: &str) -> Option<&GraphStep> {
        self.steps.iter().find(|known| known.step == without_index(name))
    }

    /// Whether what is open of a step is its undo. A step with an undo comes before the pivot, where only undos get stuck: so also
    /// while the saga runs, if the step is in doubt. A step that is stuck after a restore is the exception.
    pub(super) fn is_undo(&self, saga: &SagaInfo, step: &StepStatus) -> bool {
        let has_undo = self.step(&step.name).is_some_and(|known| !known.undo.is_empty());
        step.state == StepState::Undoing
            || (step.state == StepState::Stuck && !step.restored && (has_undo || saga.phase == Phase::Compensating))
    }
}

/// The name that a step has in its definition: `reserve` for `reserve[3]`.
pub(crate) fn without_index(step: &str) -> &str {
    step.split_once('[').map_or(step, |(name, _)| name)
}

/// The steps of a saga. Where items are open, their open steps stand in place of their `each`.
pub(crate) fn all_steps(saga: &SagaInfo) -> impl Iterator<Item = &StepStatus> {
    saga.steps.iter().flat_map(|step| match &step.items {
        Some(items) if !items.open.is_empty() => &items.open[..],
        Some(_) | None => std::slice::from_ref(step),
    })
}

/// One thing that must happen so that the saga goes on.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Wait {
    /// Who has to do what, and since when.
    pub(super) what: String,
    /// What else there is to know, with its headings.
    pub(super) details: Vec<(&'static str, String)>,
}

/// For how many steps of the items of one list the reason is given.
const ITEMS_SHOWN: usize = 3;

/// What the saga waits for: one thing for each step that is open, and for the open items with the most trouble.
pub(super) fn waits(saga: &SagaInfo, around: &Around) -> Vec<Wait> {
    let of_step = |step: &StepStatus| match &step.items {
        Some(items) if !items.open.is_empty() => item_waits(saga, step, items, around),
        Some(_) | None => wait(saga, step, around).into_iter().collect(),
    };
    // Only a check gives a done step a message.
    let checked = saga.current.iter().filter(|step| step.state == StepState::Done && !step.queue.is_empty());
    saga.steps.iter().flat_map(of_step).chain(checked.map(|step| check_wait(step, around))).collect()
}

fn check_wait(step: &StepStatus, around: &Around) -> Wait {
    let what = format!("a worker of {} to check that {} was not undone before the restore", step.queue, step.name);
    Wait { what, details: held_back(step, around).into_iter().chain(attempts(step)).collect() }
}

fn item_waits(saga: &SagaInfo, each: &StepStatus, items: &ItemProgress, around: &Around) -> Vec<Wait> {
    let mut open: Vec<&StepStatus> = items.open.iter().collect();
    open.sort_by_key(|step| std::cmp::Reverse((step.state == StepState::Stuck, step.failures)));
    let more = open.len().checked_sub(ITEMS_SHOWN).filter(|more| *more > 0).map(|more| {
        let (verb, shadow) =
            (format!("saga show{}", in_namespace(&saga.key.namespace)), if saga.shadow { " --shadow" } else { "" });
        let show =
            command(&verb, &[&saga.key.definition, &saga.key.id], &format!("{}{shadow}", option("items", &each.name)));
        ("  more", format!("{more} open steps are left out: {show}"))
    });
    let whole =
        Wait { what: format!("the items of {}: {}", each.name, progress(items)), details: more.into_iter().collect() };
    [whole].into_iter().chain(open.into_iter().filter_map(|step| wait(saga, step, around)).take(ITEMS_SHOWN)).collect()
}

/// How far the items of a step are: `3 of 10 done`.
pub(super) fn progress(items: &ItemProgress) -> String {
    let undone = if items.undone > 0 { format!(", {} undone", items.undone) } else { String::new() };
    format!("{} of {} done{undone}", items.done, items.count)
}

fn wait(saga: &SagaInfo, step: &StepStatus, around: &Around) -> Option<Wait> {
    let (name, queue, is_undo) = (&step.name, &step.queue, around.is_undo(saga, step));
    let work = if is_undo { format!("to undo {name}") } else { format!("to do {name}") };
    let held_back = held_back(step, around);
    let what = match (step.state, step.wait_until) {
        (StepState::Stuck, _) => {
            let who =
                if saga.owner.is_empty() { "an operator".to_owned() } else { format!("an operator of {}", saga.owner) };
            format!("{who} {work}")
        }
        (StepState::Pending, _) if step.waits_for_undo => {
            format!("the undo of a step in doubt, which the condition of {name} reads")
        }
        // Its items have ended, and it waits for another step.
        (StepState::Live | StepState::Undoing, _) if step.items.is_some() => format!("the items of {name}"),
        (StepState::Live | StepState::Undoing, Some(until)) => format!("{name}, a pause until {}", timestamp(until)),
        (StepState::Undoing, None) if queue.is_empty() => format!("the signal that {name} is undone"),
        (StepState::Live, None) if queue.is_empty() => format!("the signal {name}"),
        (StepState::Live | StepState::Undoing, None) => match (&step.lease, &held_back, step.next_attempt_at) {
            (None, Some(_), _) => format!("{queue} to deliver the message {work}"),
            (None, None, Some(_)) => format!("the next attempt {work}"),
            (Some(_), _, _) | (None, None, None) => format!("a worker of {queue} {work}"),
        },
        (
            StepState::Pending
            | StepState::Done
            | StepState::Failed
            | StepState::Unknown
            | StepState::Undone
            | StepState::GivenUp
            | StepState::Skipped
            | StepState::Cancelled
            | StepState::Other,
            _,
        ) => return None,
    };
    let since = step.since.map(|since| format!(", since {}", timestamp(since))).unwrap_or_default();
    let mut details = Vec::new();
    if is_undo && saga.phase == Phase::Running {
        details.push(("  in doubt", "its outcome is unknown, so it is undone while the saga runs".to_owned()));
    }
    if step.state == StepState::Stuck {
        details.extend(help(saga, step, around));
        let in_doubt = step.past.iter().find_map(|past| past.in_doubt.as_ref()).filter(|_| !is_undo);
        details.extend(
            in_doubt.map(|it| ("  in doubt", format!("an earlier attempt may have had an effect: {}", failure(it)))),
        );
    } else {
        details.extend(held_back);
        details.extend(overdue(saga, step));
        details.extend(step.no_worker.then(|| ("  no worker", format!("no worker asks for {queue}"))));
        details.extend(around.step(name).and_then(|step| events(step, around)).map(|types| ("  events", types)));
        details.extend(attempts(step));
    }
    Some(Wait { what: format!("{what}{since}"), details })
}

/// Why the queue of a step does not deliver its message. A pause of the queue also counts while the message is delayed or leased.
fn held_back(step: &StepStatus, around: &Around) -> Option<(&'static str, String)> {
    match around.paused.get(&step.queue) {
        Some(why) => Some(("  paused", format!("nothing leaves {} before it is resumed: {why}", step.queue))),
        None => step.held_by.clone().map(|why| ("  held back", why)),
    }
}

/// A step whose window ended while a worker had it waits for the end of that lease.
fn overdue(saga: &SagaInfo, step: &StepStatus) -> Option<(&'static str, String)> {
    let last = saga.events.iter().rfind(|event| event.step == step.name)?;
    let is_overdue = last.event_type == "overdue" && step.lease.is_some() && step.window_remaining.is_none();
    is_overdue.then(|| ("  overdue", "its time is over; it ends when its worker answers or its lease ends".to_owned()))
}

/// The types of the events that end a signal.
fn events(step: &GraphStep, around: &Around) -> Option<String> {
    let types = [(&step.done_on, "completes"), (&step.fail_on, "fails")];
    let types: Vec<String> =
        types.iter().filter_map(|(it, does)| Some(format!("{} {does} it", it.as_ref()?))).collect();
    (!types.is_empty()).then(|| match around.events_queue.as_ref().filter(|_| around.is_unfed) {
        Some(queue) => format!(
            "none can reach it, since {queue} no longer feeds this definition; signal it with `rail saga complete`"
        ),
        None => types.join(", "),
    })
}

/// Why a step is stuck, and what a person can do.
fn help(saga: &SagaInfo, step: &StepStatus, around: &Around) -> Vec<(&'static str, String)> {
    let Help { retry, done, give_up } = Help::of(saga, step, around);
    if step.restored && saga.halted_by.as_deref() == Some("undone") {
        return vec![("  why", why_stuck(saga, step)), ("  undo it", give_up)];
    }
    if step.restored {
        let retry = retry.unwrap_or_default();
        return vec![("  why", why_stuck(saga, step)), ("  continue it", retry), ("  or undo it", give_up)];
    }
    let known = around.step(&step.name);
    // The failure of a pivot turns the saga round.
    let give_up = if known.is_some_and(|known| known.pivot) && saga.phase == Phase::Running {
        ("  or undo all", format!("if it had no effect: {give_up}"))
    } else {
        ("  or give it up", give_up)
    };
    let why = ("  why", why_stuck(saga, step));
    match (retry, done) {
        (Some(retry), Some(done)) => vec![why, ("  try it again", retry), ("  or it is done", done), give_up],
        (Some(retry), None) => vec![why, ("  try it again", retry), give_up],
        (None, _) => vec![why, ("  give it up", give_up.1)],
    }
}

/// The code and the text of a failure.
pub(super) fn failure(last: &FailureRecord) -> String {
    said(if last.code.is_empty() { last.class.as_str() } else { &last.code }, &last.text)
}

/// How often something has failed, and why it did the last time.
pub(super) fn failures(count: u64, last: &FailureRecord) -> String {
    let times = if count == 1 { "once".to_owned() } else { format!("{count} times") };
    format!("{times}; the last: {}", failure(last))
}

/// What workers have done with the message of a live step.
fn attempts(step: &StepStatus) -> Vec<(&'static str, String)> {
    let failed = step.last_failure.as_ref().map(|last| failures(step.failures, last));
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
    match stuck_event(saga, step) {
        Some(event) if event.code == "window" => said("its time is over", &event.text),
        Some(event) => said(&event.code, &event.text),
        None if step.restored => RESTORED.to_owned(),
        None => "its event is no longer kept".to_owned(),
    }
}

/// The code with which a step is stuck. `None`: it is not stuck, or its event is no longer kept.
pub(crate) fn stuck_code<'s>(saga: &'s SagaInfo, step: &StepStatus) -> Option<&'s str> {
    let event = stuck_event(saga, step).filter(|_| step.state == StepState::Stuck);
    if step.restored { Some(RESTORED) } else { event.map(|event| event.code.as_str()) }
}

fn stuck_event<'s>(saga: &'s SagaInfo, step: &StepStatus) -> Option<&'s SagaEvent> {
    saga.events.iter().rfind(|event| event.event_type == "stuck" && event.step == step.name)
}

/// The commands with which a person can help a stuck step.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Help {
    /// Tries it again; `None`: it has `each`, and no migration has mended it.
    pub(super) retry: Option<String>,
    /// Says that it is done; `None`: it has `each`.
    pub(super) done: Option<String>,
    /// Says that it will never be done. After a restore, this undoes the saga.
    pub(super) give_up: String,
}

impl Help {
    pub(super) fn of(saga: &SagaInfo, step: &StepStatus, around: &Around) -> Self {
        let key = &saga.key;
        let namespace = in_namespace(&key.namespace);
        let shadow = if saga.shadow { "--shadow " } else { "" };
        let undo = if around.is_undo(saga, step) { "--undo " } else { "" };
        let of_step = |verb: &str, options: String| {
            command(&format!("saga {verb}{namespace}"), &[&key.definition, &key.id, &step.name], &options)
        };
        if step.restored {
            let options = format!("{shadow}--force --reason WHY");
            let give_up = command(&format!("saga cancel{namespace}"), &[&key.definition, &key.id], &options);
            return Self { retry: Some(of_step("retry", format!("{shadow}--reason WHY"))), done: None, give_up };
        }
        let is_single = around.step(&step.name).is_none_or(|known| known.each.is_none());
        Self {
            retry: (is_single || step.asks_again).then(|| of_step("retry", format!("{shadow}--reason WHY"))),
            done: is_single.then(|| of_step("complete", format!("{shadow}{undo}--reason WHY"))),
            give_up: of_step("complete", format!("{shadow}{undo}--give-up --reason WHY")),
        }
    }
}

/// What happens if nothing else does, the next first. The time of a step counts on the cluster's own clock, so it is a length of
/// time.
pub(super) fn deadlines(saga: &SagaInfo, around: &Around, now: SystemTime) -> Vec<String> {
    let from_pivot_on = saga_graph::from_pivot_on(&around.steps);
    // Of the items of a list, only the one whose time ends first.
    let first_due = saga.steps.iter().filter_map(|step| match &step.items {
        Some(items) => items.open.iter().min_by_key(|step| (step.window_remaining.is_none(), step.window_remaining)),
        None => Some(step),
    });
    let by_step = first_due.filter_map(|step| {
        let (left, name) = (step.window_remaining?, &step.name);
        // The saga's deadline ends when a worker begins with the pivot.
        let is_pivot_in_queue = |step: &GraphStep| step.pivot && saga.deadline.is_some();
        let then = match around.step(name) {
            _ if around.is_undo(saga, step) => format!("the undo of {name} needs attention"),
            Some(known) if known.optional => format!("the saga continues without {name}"),
            Some(known) if from_pivot_on.contains(&without_index(name)) && !is_pivot_in_queue(known) => {
                format!("{name} needs attention")
            }
            Some(_) if saga.marked => format!("{name} is overdue, and the saga needs attention"),
            Some(_) => format!("{name} is overdue, and the saga is undone"),
            None => format!("{name} is overdue"),
        };
        let goes_on = around.step(name).is_some_and(|known| known.optional) && step.lease.is_some();
        let when = if goes_on { ", once its worker's lease has ended" } else { "" };
        Some((left, format!("in {}: {then}{when}", short(left))))
    });
    let by_saga = saga.deadline.map(|at| {
        let then = if saga.marked { "needs attention" } else { "is cancelled and undone" };
        (at.duration_since(now).unwrap_or_default(), format!("at {}: the saga {then}", timestamp(at)))
    });
    let mut all: Vec<_> = by_step.chain(by_saga).collect();
    all.sort_by_key(|(left, _)| *left);
    all.into_iter().map(|(_, text)| text).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use std::time::Duration;

    use ticketrail_client::saga::{Definition, SagaKey, Step};
    use ticketrail_client::{FailureClass, FailureRecord, LeaseRecord};

    use super::*;

    pub(in crate::view) fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    pub(in crate::view) fn step(name: &str, state: StepState) -> StepStatus {
        let mut step = StepStatus::default();
        (step.name, step.state) = (name.into(), state);
        step
    }

    pub(in crate::view) fn step_with(name: &str, state: StepState, change: impl FnOnce(&mut StepStatus)) -> StepStatus {
        let mut step = step(name, state);
        change(&mut step);
        step
    }

    pub(in crate::view) fn saga(phase: Phase, steps: Vec<StepStatus>) -> SagaInfo {
        let mut saga = SagaInfo::default();
        saga.key = SagaKey { namespace: "default".into(), definition: "order".into(), id: "o-7001".into() };
        (saga.version, saga.phase, saga.status, saga.steps) = (2, phase, "PAID".into(), steps);
        (saga.started_at, saga.phase_since, saga.deadline) = (at(1), at(1), Some(at(900)));
        (saga.search_keys, saga.owner) = (vec!["shopper-9".into()], "orders-team".into());
        (saga.input, saga.input_bytes) = ("espresso".into(), 8);
        saga.events = vec![SagaEvent {
            at: at(2),
            event_type: "step_failed".into(),
            step: "pay".into(),
            code: "NO_FUNDS".into(),
            text: "card refused".into(),
        }];
        saga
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
        let pay = step_with("pay", StepState::Undoing, |it| {
            it.queue = "payment.void".into();
            it.message_id = "1.2.m4.3".into();
            it.failures = 3;
            it.last_failure = Some(failure);
            it.next_attempt_at = Some(at(60));
            it.lease = Some(lease);
        });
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
            "rail saga complete -n shop order 'o 1' tell --give-up --reason WHY",
        ];
        assert_eq!(help, expected);
    }

    #[test]
    fn a_message_that_no_worker_has_says_why() {
        let said = |change: fn(&mut StepStatus)| {
            let mut saga = saga(
                Phase::Running,
                vec![step_with("pay", StepState::Live, |it| {
                    it.queue = "bank".into();
                })],
            );
            change(&mut saga.steps[0]);
            let Wait { what, details } = waits(&saga, &Around::default()).remove(0);
            details.iter().fold(what, |text, (heading, detail)| format!("{text};{heading}: {detail}"))
        };
        assert_eq!(said(|pay| pay.no_worker = true), "a worker of bank to do pay;  no worker: no worker asks for bank");
        assert_eq!(
            said(|pay| pay.held_by = Some("a breaker is open".into())),
            "bank to deliver the message to do pay;  held back: a breaker is open"
        );
        assert_eq!(
            said(|pay| pay.next_attempt_at = Some(at(60))),
            "the next attempt to do pay;  next attempt: at 1970-01-01T00:01:00.000Z"
        );
    }

    #[test]
    fn the_next_deadline_comes_first() {
        let late = step_with("pay", StepState::Live, |it| {
            it.window_remaining = Some(Duration::from_secs(60));
        });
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
        let around = Around { steps: saga_graph::steps(&definition), ..Around::default() };
        let then = |name: &str, deadline: Option<SystemTime>| {
            let late = step_with(name, StepState::Live, |it| {
                it.window_remaining = Some(Duration::from_secs(60));
            });
            let mut saga = saga(Phase::Running, vec![late]);
            saga.deadline = deadline;
            deadlines(&saga, &around, at(5))[0].clone()
        };
        assert_eq!(then("reserve", Some(at(900))), "in 1m: reserve is overdue, and the saga is undone");
        assert_eq!(then("gift", Some(at(900))), "in 1m: the saga continues without gift");
        assert_eq!(then("confirm", Some(at(900))), "in 1m: confirm is overdue, and the saga is undone");
        assert_eq!(then("confirm", None), "in 1m: confirm needs attention");
        assert_eq!(then("tell", None), "in 1m: tell needs attention");
    }
}
