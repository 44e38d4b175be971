//! No client can hold up or forge the work of others. These rules hold from the format of entries on that has them: `UseFormat`.

use bytes::Bytes;
use ticketrail_core::command::{
    CancelSaga, Command, Commit, Content, CreateTopic, Enqueue, Failure, FireSchedules, FireTimers, Firing,
    InitCluster, Overlap, Publish, PutSaga, PutSchedule, QueueRef, Receive, SagaAfter, SagaChange, SagaDefinition,
    SagaKey, SagaStep, SagaVerb, ScheduleRef, ScheduleSettings, ScheduleTarget, ScheduledMessage, ScheduledSaga,
    SetNamespace, Settle, StartSaga, Tick, TopicRef, UseFormat, Verdict,
};
use ticketrail_core::invariants::check_all;
use ticketrail_core::query::{RunOutcome, SagaPhase, ScheduleInfo};
use ticketrail_core::reply::{Answered, Committed, PublishOutcome, SagaOutcome};
use ticketrail_core::{
    Answer, Effect, Entry, LogPosition, MemView, Query, Rejection, Request, TimerKind, TimerOwner, Timestamp, answer,
    apply, due_timers, limits,
};

/// 2026-01-01T00:00:00Z.
const MORNING: u64 = 1_767_225_600_000;
const SHOP: &str = "shop";

pub(crate) struct Machine {
    pub(crate) view: MemView,
    index: u64,
    pub(crate) now: u64,
    effects: Vec<Effect>,
}

impl Machine {
    pub(crate) fn new() -> Self {
        let mut machine = Self { view: MemView::new(), index: 0, now: MORNING, effects: Vec::new() };
        machine.does(Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 }));
        machine
    }

    pub(crate) fn fair() -> Self {
        let mut machine = Self::new();
        machine.does(Command::UseFormat(UseFormat::newest()));
        machine
    }

    pub(crate) fn propose(&mut self, command: Command) -> Result<Answered, Rejection> {
        self.index += 1;
        let entry = Entry::new(Timestamp(self.now), vec![Request::anonymous(command)]);
        let outcome = apply(&self.view, LogPosition { term: 1, index: self.index }, &entry).expect("no fault");
        self.view.commit(&outcome.writes);
        self.effects = outcome.effects;
        let reply = outcome.replies.into_iter().next().expect("a reply")?;
        Ok(reply.answered.expect("an answer"))
    }

    /// The same for a command that must not be refused.
    pub(crate) fn does(&mut self, command: Command) -> Answered {
        self.propose(command).expect("no refusal")
    }

    pub(crate) fn commits(&mut self, commit: Commit) -> Committed {
        let answered = self.does(Command::Commit(commit));
        let Answered::Committed(committed) = answered else {
            panic!("expected a commit's answer, but got {answered:?}")
        };
        committed
    }

    pub(crate) fn define(&mut self, definition: SagaDefinition) {
        self.does(Command::PutSaga(PutSaga { namespace: SHOP.into(), definition: Some(definition) }));
    }

    pub(crate) fn change(&mut self, id: &str, verb: SagaVerb) -> SagaOutcome {
        let change = SagaChange { saga: Some(saga(id)), verb: Some(verb) };
        let mut results = self.commits(Commit { saga: vec![change], ..Commit::default() }).sagas;
        results.pop().and_then(|result| result.outcome).expect("an outcome")
    }

    pub(crate) fn ask(&self, query: Query) -> Answer {
        answer(&self.view, &query).expect("an answer")
    }

    fn depth(&self, name: &str) -> Option<u64> {
        let Answer::Queue(info) = self.ask(Query::Queue(queue(name))) else { panic!("expected a queue") };
        info.map(|info| info.stats.ready)
    }

    /// Lets time pass. Nothing may be due before its end.
    pub(crate) fn pass(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.now < end {
            self.now = end.min(self.now + limits::CLOCK_STEP_MS);
            if self.now < end {
                self.does(Command::Tick(Tick {}));
            }
        }
    }
}

pub(crate) fn queue(name: &str) -> QueueRef {
    QueueRef { namespace: SHOP.into(), name: name.into() }
}

pub(crate) fn saga(id: &str) -> SagaKey {
    SagaKey { namespace: SHOP.into(), definition: "order".into(), id: id.into(), shadow: false }
}

pub(crate) fn order(queue: &str, deadline_ms: u64) -> SagaDefinition {
    let pay = SagaStep { name: "pay".into(), queue: queue.into(), ..SagaStep::default() };
    SagaDefinition { name: "order".into(), steps: vec![pay], deadline_ms, ..SagaDefinition::default() }
}

pub(crate) fn start() -> SagaVerb {
    SagaVerb::Start(StartSaga::default())
}

/// The field that a refusal names.
fn refused(outcome: Option<Rejection>) -> String {
    match outcome {
        Some(Rejection::Invalid(invalid)) => invalid.field,
        other => panic!("expected an invalid field, but got {other:?}"),
    }
}

/// Thousands of sagas are over at the same time. A message that is due with them does not wait for their end.
#[test]
fn sagas_that_are_over_delay_no_message_of_others() {
    const SAGAS: usize = 5_000;
    let mut machine = Machine::fair();
    machine.define(order("payment", 60_000));
    let numbers: Vec<usize> = (0..SAGAS).collect();
    for numbers in numbers.chunks(1_000) {
        let start = |number: &usize| SagaChange { saga: Some(saga(&format!("o-{number}"))), verb: Some(start()) };
        machine.commits(Commit { saga: numbers.iter().map(start).collect(), ..Commit::default() });
    }
    let message = Some(Content { body: "x".into(), ..Content::default() });
    let enqueue = vec![Enqueue { message, deliver_at_ms: MORNING + 60_001, ..Enqueue::default() }];
    machine.commits(Commit { queues: vec![queue("other")], enqueue, auto_create: true, ..Commit::default() });
    machine.pass(60_001);
    machine.does(Command::Tick(Tick {}));
    assert_eq!(machine.depth("other"), Some(1), "the first tick must fire the timer of the message");
    for _ in 0..SAGAS {
        if !machine.effects.contains(&Effect::TickAgain) {
            break;
        }
        machine.does(Command::Tick(Tick {}));
    }
    assert_eq!(machine.depth("payment"), Some(0), "all sagas are undone");
    check_all(&machine.view).expect("the state is whole");
}

/// A saga can make a queue whose name has no room for `.dlq`.
#[test]
fn every_queue_has_a_dead_letter_queue() {
    let long = "q".repeat(199);
    let definition = order(&long, 60_000);
    let Err(Rejection::Invalid(wrong)) = definition.check() else { panic!("expected a refusal of {long}") };
    assert_eq!(wrong.field, "steps[0].queue");
    assert!(wrong.reason.contains("at most 196 bytes") && wrong.reason.contains("has 199"), "{}", wrong.reason);

    // An older version has stored it.
    let mut machine = Machine::fair();
    machine.define(definition);
    machine.change("o-1", start());
    let message = Some(Content { body: "x".into(), ..Content::default() });
    let enqueue = vec![Enqueue { message, priority: Some(9), ..Enqueue::default() }];
    machine.commits(Commit { queues: vec![queue(&long)], enqueue, ..Commit::default() });
    let receive = Receive { queues: vec![queue(&long)], max: 1, ..Receive::default() };
    let Answered::Received(received) = machine.does(Command::Receive(receive)) else { panic!("expected a lease") };
    let Answer::Deliveries(delivered) = machine.ask(Query::Deliver(received)) else { panic!("expected one") };
    let verdict = Some(Verdict::Reject(Failure { code: "BAD".into(), ..Failure::default() }));
    let settle = vec![Settle { token: delivered[0].token.clone(), verdict, report: None }];
    machine.commits(Commit { settle, ..Commit::default() });
    assert_eq!(machine.depth(&format!("{}.dlq", "q".repeat(196))), Some(1));
}

/// With `auto_create` off only a person makes queues. The author of a definition is one.
#[test]
fn a_definition_creates_its_queues() {
    let mut machine = Machine::fair();
    let off = SetNamespace { namespace: SHOP.into(), auto_create: Some(false), ..SetNamespace::default() };
    machine.does(Command::SetNamespace(off));
    machine.define(order("payment", 60_000));
    assert_eq!(machine.depth("payment"), None);
    assert!(matches!(machine.change("o-1", start()), SagaOutcome::Started(_)));
    assert_eq!(machine.depth("payment"), Some(1));
}

#[test]
fn a_definition_names_each_step_once() {
    let after = |steps: &[&str]| Some(SagaAfter { steps: steps.iter().map(|step| (*step).to_owned()).collect() });
    let mut definition = order("payment", 60_000);
    for (name, steps) in [("check", vec![]), ("send", vec!["pay", "check", "pay"])] {
        definition.steps.push(SagaStep {
            name: name.into(),
            signal: true,
            after: after(&steps),
            ..SagaStep::default()
        });
    }
    let Err(Rejection::Invalid(wrong)) = definition.check() else { panic!("expected a refusal") };
    assert_eq!((wrong.field.as_str(), wrong.reason.contains("\"pay\"")), ("steps[2].after", true), "{}", wrong.reason);
    // A log of an older version may have it.
    Machine::new().define(definition.clone());
    definition.steps[2].after = after(&["pay", "check"]);
    assert_eq!(definition.check(), Ok(()));
}

/// Each run is planned for the whole hour.
fn nightly(machine: &mut Machine) -> ScheduleRef {
    let schedule = ScheduleRef { namespace: SHOP.into(), name: "nightly".into() };
    let start = StartSaga { input: "all orders".into(), ..StartSaga::default() };
    let settings = ScheduleSettings {
        expression: "@hourly".into(),
        time_zone: "UTC".into(),
        overlap: Overlap::Allow.into(),
        target: Some(ScheduleTarget::Saga(ScheduledSaga { definition: "order".into(), start })),
        ..ScheduleSettings::default()
    };
    let next_ms = MORNING + limits::HOUR_MS;
    let put =
        PutSchedule { schedule: Some(schedule.clone()), settings: Some(settings), next_ms, ..PutSchedule::default() };
    machine.does(Command::PutSchedule(put));
    schedule
}

fn fire(machine: &mut Machine, schedule: &ScheduleRef) -> ScheduleInfo {
    let planned_ms = MORNING + limits::HOUR_MS;
    machine.pass(planned_ms - machine.now);
    let firing = Firing { schedule: schedule.clone(), planned_ms, next_ms: planned_ms + limits::HOUR_MS, late: 0 };
    machine.does(Command::FireSchedules(FireSchedules { firings: vec![firing] }));
    let Answer::Schedules(mut found) = machine.ask(Query::Schedule(schedule.clone())) else { panic!("expected one") };
    found.pop().expect("a schedule")
}

/// Anybody can tell the ids of the next runs.
#[test]
fn only_a_schedule_gives_the_ids_of_its_runs() {
    let (run, mut machine) = ("nightly@2026-01-01T01:00:00Z", Machine::fair());
    machine.define(order("payment", limits::DAY_MS));
    let schedule = nightly(&mut machine);
    for verb in [start(), SagaVerb::Cancel(CancelSaga::default())] {
        let SagaOutcome::Rejected(why) = machine.change(run, verb) else { panic!("expected a refusal") };
        assert_eq!(refused(why.rejection), "id");
    }
    let topic = TopicRef { namespace: SHOP.into(), name: "prices".into() };
    machine.does(Command::CreateTopic(CreateTopic { topic: Some(topic.clone()), ..CreateTopic::default() }));
    let mut publish = |event_id: &str| {
        let message = Some(Content { body: "forged".into(), ..Content::default() });
        let event = Publish { topic: Some(topic.clone()), event_id: event_id.into(), message, ..Publish::default() };
        machine.commits(Commit { publish: vec![event], ..Commit::default() }).published.pop().and_then(|r| r.outcome)
    };
    let Some(PublishOutcome::Rejected(why)) = publish("evening@2026-01-01T01:00:00.250Z") else {
        panic!("expected a refusal")
    };
    assert_eq!(refused(why.rejection), "event_id");
    // Other ids may have an @, and a time.
    for free in ["ann@example.com", "o-7@2026-01-01", "table 7@2026-01-01T01:00:00Z", "@2026-01-01T01:00:00Z"] {
        assert!(matches!(publish(free), Some(PublishOutcome::Published(_))), "{free}");
        assert!(matches!(machine_starts(free), SagaOutcome::Started(_)), "{free}");
    }
    let info = fire(&mut machine, &schedule);
    assert_eq!((info.started, info.missed, info.runs[0].outcome), (1, 0, RunOutcome::Unfinished));
    // A person may still cancel a run that has started.
    let SagaOutcome::Cancelled(cancelled) = machine.change(run, SagaVerb::Cancel(CancelSaga::default())) else {
        panic!("expected that the run is cancelled")
    };
    assert_eq!((cancelled.phase, cancelled.never_started), (SagaPhase::Compensated.into(), false));
}

fn machine_starts(id: &str) -> SagaOutcome {
    let mut machine = Machine::fair();
    machine.define(order("payment", limits::DAY_MS));
    machine.change(id, start())
}

/// A client has taken the id before these were kept for schedules.
#[test]
fn a_schedule_says_why_a_run_was_refused() {
    for input in ["forged", "all orders"] {
        let mut machine = Machine::new();
        machine.define(order("payment", limits::DAY_MS));
        let schedule = nightly(&mut machine);
        let forged = StartSaga { input: Bytes::from(input), ..StartSaga::default() };
        machine.change("nightly@2026-01-01T01:00:00Z", SagaVerb::Start(forged));
        machine.does(Command::UseFormat(UseFormat::newest()));
        let info = fire(&mut machine, &schedule);
        assert_eq!((info.started, info.missed, info.runs[0].outcome), (0, 1, RunOutcome::Refused), "{input}");
        assert_eq!(info.runs[0].refusal, Some(Rejection::SagaExists(saga("nightly@2026-01-01T01:00:00Z"))), "{input}");
    }
}

/// The keys of the timers that are due and belong to the last owner among them.
fn last_in_line(machine: &Machine, kind: TimerKind) -> (TimerOwner, Vec<Bytes>) {
    let due = due_timers(&machine.view, kind, &Bytes::new(), 10_000).expect("timers").timers;
    let last = due.last().expect("a timer that is due").1;
    (last, due.into_iter().filter(|(_, owner)| *owner == last).map(|(key, _)| key).collect())
}

#[test]
fn a_timer_fires_ahead_of_its_turn_once_and_never_early() {
    let mut machine = Machine::fair();
    let message = Some(Content { body: "x".into(), ..Content::default() });
    for (name, count, after_ms) in [("burst", 1_000, 500), ("burst", 1_000, 500), ("other", 2, 600), ("later", 1, 700)]
    {
        let enqueue = Enqueue { message: message.clone(), deliver_at_ms: MORNING + after_ms, ..Enqueue::default() };
        let enqueue = vec![enqueue; count];
        machine.commits(Commit { queues: vec![queue(name)], enqueue, auto_create: true, ..Commit::default() });
    }
    let mut future = Machine { view: machine.view.clone(), now: MORNING + 700, effects: Vec::new(), ..machine };
    future.does(Command::Tick(Tick {}));
    let (_, early) = last_in_line(&future, TimerKind::OfQueues);

    machine.pass(600);
    machine.does(Command::Tick(Tick {}));
    assert_eq!(machine.depth("other"), Some(0), "it waits for the burst");
    let (_, due) = last_in_line(&machine, TimerKind::OfQueues);
    let no_timer = machine.view.iter().map(|(key, _)| Bytes::copy_from_slice(key)).next().expect("a key");
    let keys = [due.clone(), due, early, vec![no_timer, Bytes::new()]].concat();
    let answered = machine.does(Command::FireTimers(FireTimers { keys }));
    assert!(matches!(answered, Answered::Ticked(ticked) if ticked.fired == 7), "{answered:?}");
    assert_eq!((machine.depth("other"), machine.depth("later")), (Some(2), Some(0)));
    check_all(&machine.view).expect("the state is whole");
    (0..10).for_each(|_| _ = machine.does(Command::Tick(Tick {})));
    assert_eq!((machine.depth("burst"), machine.depth("other")), (Some(2_000), Some(2)));
}

#[test]
fn the_sagas_of_one_definition_do_not_wait_for_the_deadlines_of_another() {
    let mut machine = Machine::fair();
    machine.define(order("payment", 1_000));
    machine.define(SagaDefinition { name: "refund".into(), ..order("refunds", 1_001) });
    let start = |saga| SagaChange { saga: Some(saga), verb: Some(start()) };
    let orders = (0..1_000).map(|number| start(saga(&format!("o-{number}"))));
    machine.commits(Commit { saga: orders.collect(), ..Commit::default() });
    let refund = SagaKey { definition: "refund".into(), ..saga("r-1") };
    machine.commits(Commit { saga: vec![start(refund)], ..Commit::default() });
    machine.pass(1_001);
    machine.does(Command::Tick(Tick {}));
    assert_eq!(machine.depth("refunds"), Some(1));
    let (owner, keys) = last_in_line(&machine, TimerKind::OfSagas);
    assert!(matches!(owner, TimerOwner::Sagas(_)) && keys.len() == 1, "{owner:?} has {keys:?}");
    machine.does(Command::FireTimers(FireTimers { keys }));
    assert_eq!(machine.depth("refunds"), Some(0), "the saga is undone");
    assert!(machine.depth("payment") > Some(0));
    check_all(&machine.view).expect("the state is whole");
}

#[test]
fn the_schedules_of_namespaces_take_turns() {
    let mut machine = Machine::fair();
    machine.define(order("payment", 60_000));
    let first = nightly(&mut machine);
    let Answer::Schedules(mut found) = machine.ask(Query::Schedule(first)) else { panic!("expected a schedule") };
    let message = Some(Content { body: "x".into(), ..Content::default() });
    let target = ScheduleTarget::Message(ScheduledMessage {
        queue: "runs".into(),
        enqueue: Enqueue { message, ..Enqueue::default() },
    });
    let settings = ScheduleSettings { target: Some(target), ..found.remove(0).settings };
    for (namespace, name, next_ms) in [("many", "a", 1), ("many", "b", 2), ("many", "c", 3), ("few", "d", 4)] {
        let schedule = Some(ScheduleRef { namespace: namespace.into(), name: name.into() });
        let (settings, next_ms) = (Some(settings.clone()), MORNING + next_ms);
        let put = PutSchedule { schedule, settings, next_ms, auto_create: true, ..PutSchedule::default() };
        machine.does(Command::PutSchedule(put));
    }
    let due = machine.ask(Query::DueSchedules { now: Timestamp(MORNING + 4), limit: 3 });
    let Answer::Schedules(due) = due else { panic!("expected schedules, but got {due:?}") };
    assert_eq!(due.iter().map(|info| info.name.name.as_str()).collect::<Vec<_>>(), ["d", "a", "b"]);
}
