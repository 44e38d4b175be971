//! The audit log has each change of an operator that had an effect, for as long as it has room, and costs the rest nothing.

use proptest::prelude::*;
use ticketrail_core::command::{
    AuditClass, AuditNote, CancelSaga, CloseQueue, Command, Commit, CompleteStep, Content, CreateQueue, DeleteQueue,
    Enqueue, InitCluster, NotedChange, Pause, PauseQueue, PurgeQueue, PutSaga, QueueRef, QueueSettings, RetryStep,
    SagaChange, SagaDefinition, SagaKey, SagaStep, SagaVerb, StartSaga, StepResult, UpdateQueue, UseFormat,
};
use ticketrail_core::invariants::check_all;
use ticketrail_core::query::{AuditFilter, AuditPage, AuditRecord};
use ticketrail_core::reply::{Reply, SagaOutcome};
use ticketrail_core::{
    Answer, Answered, Entry, Feature, LogPosition, MemView, Query, Rejection, Request, RequestId, Timestamp, Write,
    answer, apply, limits,
};

/// 2026-01-01T00:00:00Z.
const MORNING: u64 = 1_767_225_600_000;
const SHOP: &str = "shop";

/// Whether a record passes a filter, whose time is given.
type Passes = fn(&AuditRecord, u64) -> bool;

#[derive(Default)]
struct Machine {
    view: MemView,
    log: Vec<Entry>,
    /// The writes of the last entry.
    writes: Vec<Write>,
}

impl Machine {
    /// A cluster that uses the newest format.
    fn new() -> Self {
        let mut machine = Self::default();
        let init = Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 });
        machine.propose([init, Command::UseFormat(UseFormat::newest())].map(Request::anonymous).into());
        machine
    }

    fn propose(&mut self, requests: Vec<Request>) -> Vec<Result<Reply, Rejection>> {
        let stamp = Timestamp(MORNING + self.log.len() as u64 * 1_000);
        self.log.push(Entry::new(stamp, requests));
        let at = LogPosition { term: 1, index: self.log.len() as u64 };
        let entry = Entry::from_bytes(self.log.last().expect("an entry").to_bytes()).expect("it reads back");
        let outcome = apply(&self.view, at, &entry).expect("no fault");
        self.view.commit(&outcome.writes);
        self.writes = outcome.writes.iter().cloned().collect();
        outcome.replies
    }

    fn page(&self, filter: &AuditFilter, before: u64, limit: usize) -> AuditPage {
        let query = Query::AuditRecords { filter: filter.clone(), before, limit };
        let Answer::AuditRecords(page) = answer(&self.view, &query).expect("an answer") else {
            panic!("expected a page of records")
        };
        page
    }

    /// All records that pass a filter, page by page.
    fn records(&self, filter: &AuditFilter, limit: usize) -> Vec<AuditRecord> {
        let (mut all, mut before) = (Vec::new(), 0);
        loop {
            let page = self.page(filter, before, limit);
            assert!(page.records.len() <= limit, "{} records", page.records.len());
            all.extend(page.records);
            before = page.next;
            if before == 0 {
                return all;
            }
        }
    }

    fn actions(&self) -> Vec<String> {
        self.records(&AuditFilter::default(), 1_000).into_iter().map(|record| record.action).collect()
    }
}

fn queue(name: &str) -> QueueRef {
    QueueRef { namespace: SHOP.into(), name: name.into() }
}

fn change(action: &str, target: &str) -> NotedChange {
    NotedChange { action: action.into(), namespace: SHOP.into(), target: target.into(), ..NotedChange::default() }
}

fn note(identity: &str, address: &str, changes: Vec<NotedChange>) -> Option<Box<AuditNote>> {
    Some(Box::new(AuditNote { identity: identity.into(), address: address.into(), reason: "INC-42".into(), changes }))
}

fn pause(name: &str, reason: &str) -> Command {
    let pause = Pause { reason: reason.into(), ..Pause::default() };
    Command::PauseQueue(PauseQueue { queue: Some(queue(name)), pause: Some(pause) })
}

/// What a person or a program does to a queue.
#[derive(Debug, Clone, Copy)]
enum Act {
    Create,
    Update(u64),
    Delete,
    Pause(bool),
    Resume,
    Close(bool),
    Purge,
    Enqueue,
}

fn act() -> impl Strategy<Value = Act> {
    prop_oneof![
        3 => Just(Act::Create),
        2 => (1u64..3).prop_map(Act::Update),
        1 => Just(Act::Delete),
        2 => any::<bool>().prop_map(Act::Pause),
        2 => Just(Act::Resume),
        2 => any::<bool>().prop_map(Act::Close),
        1 => Just(Act::Purge),
        1 => Just(Act::Enqueue),
    ]
}

/// A queue, naively.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Known {
    depth: u64,
    paused: Option<bool>,
    is_closed: bool,
    /// Messages since the last purge.
    messages: u64,
    is_purged: bool,
}

impl Act {
    fn command(self, name: &str) -> Command {
        let queue = Some(queue(name));
        match self {
            Act::Create => Command::CreateQueue(CreateQueue { queue, settings: None }),
            Act::Update(depth) => {
                let settings = Some(QueueSettings { max_depth: Some(depth * 1_000), ..QueueSettings::default() });
                Command::UpdateQueue(UpdateQueue { queue, settings })
            }
            Act::Delete => Command::DeleteQueue(DeleteQueue { queue }),
            Act::Pause(twice) => pause(name, if twice { "again" } else { "once" }),
            Act::Resume => Command::PauseQueue(PauseQueue { queue, pause: None }),
            Act::Close(closed) => Command::CloseQueue(CloseQueue { queue, closed }),
            Act::Purge => Command::PurgeQueue(PurgeQueue { queue }),
            Act::Enqueue => {
                let enqueue = vec![Enqueue { message: Some(Content::default()), ..Enqueue::default() }];
                Command::Commit(Commit { queues: queue.into_iter().collect(), enqueue, ..Commit::default() })
            }
        }
    }

    /// What becomes of the queue, and how many messages are deleted. `None`: it is refused.
    fn done(self, known: Option<Known>) -> Option<(Option<Known>, Option<u64>)> {
        if let (Act::Create, None) = (self, known) {
            let depth = limits::DEPTH_DEFAULT;
            return Some((Some(Known { depth, paused: None, is_closed: false, messages: 0, is_purged: false }), None));
        }
        let known = known?;
        let after = match self {
            Act::Create => return None,
            Act::Update(depth) => Known { depth: depth * 1_000, ..known },
            Act::Delete => return Some((None, Some(known.messages))),
            Act::Pause(twice) => Known { paused: Some(twice), ..known },
            Act::Resume => Known { paused: None, ..known },
            Act::Close(is_closed) => Known { is_closed, ..known },
            Act::Purge => return Some((Some(Known { messages: 0, is_purged: true, ..known }), Some(known.messages))),
            Act::Enqueue if known.is_closed => return Some((Some(known), None)),
            Act::Enqueue => Known { messages: known.messages + 1, is_purged: false, ..known },
        };
        Some((Some(after), None))
    }
}

const PEOPLE: [(&str, &str); 3] = [("ann", "10.0.0.1"), ("bob", "10.0.0.2"), ("", "10.0.0.2")];
const QUEUES: [&str; 2] = ["orders", "mail"];

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    /// The log has what a naive list has, for every filter and in pages of any size. The rest of the state is as if there were no
    /// notes, and the log of entries gives both again.
    #[test]
    fn the_audit_log_has_each_change_with_an_effect(
        story in proptest::collection::vec((act(), 0usize..2, 0usize..3, 0u8..6), 0..60),
        limit in 1usize..5,
    ) {
        let mut machine = Machine::new();
        let (mut queues, mut expected) = ([None; 2], Vec::new());
        for (act, place, person, luck) in story {
            let (name, (identity, address)) = (QUEUES[place], PEOPLE[person]);
            let action = format!("{act:?}").split('(').next().unwrap_or_default().to_lowercase();
            // Requests for data have no note.
            let is_noted = luck > 0 && !matches!(act, Act::Enqueue);
            let audit = is_noted.then(|| note(identity, address, vec![change(&action, name)])).flatten();
            let request = Request { audit, ..Request::anonymous(act.command(name)) };
            let replies = machine.propose(vec![request]);
            check_all(&machine.view).map_err(TestCaseError::fail)?;
            let done = act.done(queues[place]);
            if !matches!(act, Act::Enqueue) {
                prop_assert_eq!(replies[0].is_ok(), done.is_some(), "{:?} of {:?}", act, queues[place]);
            }
            let Some((after, messages)) = done else { continue };
            if is_noted && after != queues[place] {
                expected.push(AuditRecord {
                    index: machine.log.len() as u64,
                    ordinal: 0,
                    at_ms: machine.log.last().expect("an entry").proposed_at_ms,
                    identity: identity.into(),
                    address: address.into(),
                    reason: "INC-42".into(),
                    action,
                    namespace: SHOP.into(),
                    target: name.into(),
                    messages,
                    ..AuditRecord::default()
                });
            }
            queues[place] = after;
        }
        expected.reverse();
        let any = AuditFilter::default();
        prop_assert_eq!(machine.records(&any, limit), expected.clone());
        let middle = expected.get(expected.len() / 2).map_or(MORNING, |record| record.at_ms);
        let filters: [(AuditFilter, Passes); 6] = [
            (AuditFilter { who: "ann".into(), ..any.clone() }, |record, _| record.identity == "ann"),
            (AuditFilter { who: "10.0.0.2".into(), ..any.clone() }, |record, _| record.address == "10.0.0.2"),
            (AuditFilter { action: "re".into(), ..any.clone() }, |record, _| record.action.contains("re")),
            (AuditFilter { target: "mail".into(), ..any.clone() }, |record, _| record.target == "mail"),
            (AuditFilter { since: Timestamp(middle), ..any.clone() }, |record, middle| record.at_ms >= middle),
            (AuditFilter { namespace: "other".into(), ..any.clone() }, |_, _| false),
        ];
        for (filter, passes) in filters {
            let expected: Vec<_> = expected.iter().filter(|record| passes(record, middle)).cloned().collect();
            prop_assert_eq!(machine.records(&filter, limit), expected);
        }

        let (mut again, mut without) = (MemView::new(), MemView::new());
        for (entry, index) in machine.log.iter().zip(1..) {
            let at = LogPosition { term: 1, index };
            again.commit(&apply(&again, at, entry).expect("no fault").writes);
            let mut entry = entry.clone();
            entry.requests.iter_mut().for_each(|request| request.audit = None);
            without.commit(&apply(&without, at, &entry).expect("no fault").writes);
        }
        prop_assert!(again == machine.view, "the log gives another state");
        let rest = |view: &MemView| -> Vec<_> {
            let is_other = |key: &[u8]| !matches!(key.first(), Some(b'O' | b'g'));
            view.iter().filter(|(key, _)| is_other(key)).map(|(key, value)| (key.clone(), value.clone())).collect()
        };
        prop_assert_eq!(rest(&machine.view), rest(&without));
    }
}

#[test]
fn only_the_newest_records_are_kept_and_each_costs_one_put_and_one_delete() {
    let mut machine = Machine::new();
    let create = Command::CreateQueue(CreateQueue { queue: Some(queue("orders")), settings: None });
    machine.propose(vec![Request::anonymous(create)]);
    let mut number = 0;
    let mut paused = |machine: &mut Machine, count: u64| {
        let requests = (0..count).map(|_| {
            number += 1;
            let audit = note("ann", "10.0.0.1", vec![change("pause queue", "orders")]);
            Request { audit, ..Request::anonymous(pause("orders", &number.to_string())) }
        });
        let requests = requests.collect();
        assert!(machine.propose(requests).iter().all(Result::is_ok));
    };
    for _ in 0..limits::AUDIT_RECORDS / 200 {
        paused(&mut machine, 200);
    }
    let all = |machine: &Machine| machine.records(&AuditFilter::default(), 1_000).len() as u64;
    assert_eq!(all(&machine), limits::AUDIT_RECORDS);
    paused(&mut machine, 1);
    let (puts, deletes): (Vec<&Write>, Vec<&Write>) = machine
        .writes
        .iter()
        .filter(|write| matches!(write, Write::Put { key, .. } | Write::Delete { key } if key.first() == Some(&b'O')))
        .partition(|write| matches!(write, Write::Put { .. }));
    assert_eq!((puts.len(), deletes.len()), (1, 1));
    paused(&mut machine, 150);
    assert_eq!(all(&machine), limits::AUDIT_RECORDS);
    check_all(&machine.view).expect("the newest without a gap");
}

#[test]
fn a_repeat_from_another_address_has_one_record() {
    let mut machine = Machine::new();
    let create = Command::CreateQueue(CreateQueue { queue: Some(queue("orders")), settings: None });
    let id = RequestId { token_high: 4, token_low: 2, ..RequestId::default() };
    let mut from = |address: &str| {
        let audit = note("ann", address, vec![change("create queue", "orders")]);
        let replies = machine.propose(vec![Request { audit, ..Request::of(id, create.clone()) }]);
        replies[0].as_ref().expect("the first outcome").replayed
    };
    assert_eq!((from("10.0.0.1"), from("10.0.0.2")), (false, true));
    let records = machine.records(&AuditFilter::default(), 10);
    assert_eq!(records.iter().map(|record| record.address.as_str()).collect::<Vec<_>>(), ["10.0.0.1"]);
}

#[test]
fn only_a_note_needs_the_newest_format() {
    let plain = Request::anonymous(pause("orders", "x"));
    let noted = Request { audit: note("ann", "10.0.0.1", Vec::new()), ..plain.clone() };
    let format = |request: &Request| Entry::new(Timestamp(MORNING), vec![request.clone()]).format;
    assert_eq!((format(&plain), format(&noted)), (1, Feature::AuditLog.format()));
}

#[test]
fn of_a_commit_each_change_of_a_saga_has_its_own_record() {
    let mut machine = Machine::new();
    let accept = SagaStep { name: "accept".into(), signal: true, ..SagaStep::default() };
    let definition =
        SagaDefinition { name: "order".into(), steps: vec![accept], deadline_ms: 900_000, ..SagaDefinition::default() };
    let put = Command::PutSaga(PutSaga { namespace: SHOP.into(), definition: Some(definition) });
    let stored = |machine: &mut Machine| {
        let audit = note("ann", "10.0.0.1", vec![change("put saga definition", "order")]);
        assert!(machine.propose(vec![Request { audit, ..Request::anonymous(put.clone()) }])[0].is_ok());
    };
    stored(&mut machine);
    stored(&mut machine);
    assert_eq!(machine.actions(), ["put saga definition"], "the second one has changed nothing");

    let of = |id: &str, verb| {
        let saga = SagaKey { namespace: SHOP.into(), definition: "order".into(), id: id.into(), shadow: false };
        SagaChange { saga: Some(saga), verb: Some(verb) }
    };
    let complete = SagaVerb::Complete(CompleteStep {
        step: "accept".into(),
        result: Some(StepResult::Done("yes".into())),
        ..CompleteStep::default()
    });
    let retry = SagaVerb::Retry(RetryStep { step: "accept".into(), ..RetryStep::default() });
    let saga = vec![
        of("o-1", SagaVerb::Start(StartSaga::default())),
        of("o-1", complete.clone()),
        of("o-1", complete),
        of("o-1", retry),
        of("o-2", SagaVerb::Cancel(CancelSaga::default())),
    ];
    let changes = ["complete step", "complete step", "retry step", "cancel saga"].into_iter().zip(1..);
    let changes = changes.map(|(action, part)| NotedChange { part: Some(part), ..change(action, "order") }).collect();
    let commit = Command::Commit(Commit { saga, ..Commit::default() });
    let replies = machine.propose(vec![Request { audit: note("ann", "", changes), ..Request::anonymous(commit) }]);
    let Some(Answered::Committed(committed)) = &replies[0].as_ref().expect("a commit").answered else {
        panic!("expected a commit's answer, but got {replies:?}")
    };
    assert!(matches!(committed.sagas[3].outcome, Some(SagaOutcome::Rejected(_))), "{committed:?}");
    // The repeat and the refused one are left out.
    assert_eq!(machine.actions(), ["cancel saga", "complete step", "put saga definition"]);
}

#[test]
fn routine_changes_evict_only_their_own_class() {
    let mut machine = Machine::new();
    let step = SagaStep { name: "accept".into(), signal: true, ..SagaStep::default() };
    let definition = Some(SagaDefinition {
        name: "order".into(),
        steps: vec![step],
        deadline_ms: 900_000,
        ..SagaDefinition::default()
    });
    let put = Request::anonymous(Command::PutSaga(PutSaga { namespace: SHOP.into(), definition }));
    machine.propose(vec![put]).remove(0).expect("stored");
    let mut cancel = |id: &str, class: AuditClass, records: usize| {
        let saga = Some(SagaKey { namespace: SHOP.into(), definition: "order".into(), id: id.into(), shadow: false });
        let saga = vec![SagaChange { saga, verb: Some(SagaVerb::Cancel(CancelSaga::default())) }];
        let noted = NotedChange { part: Some(0), class: class.into(), ..change("cancel saga", "order") };
        let commit = Request::anonymous(Command::Commit(Commit { saga, ..Commit::default() }));
        machine
            .propose(vec![Request { audit: note("ann", "", vec![noted; records]), ..commit }])
            .remove(0)
            .expect("cancelled");
    };
    cancel("o-1", AuditClass::Operator, 1);
    cancel("o-2", AuditClass::Intervention, 1);
    // They do not count towards the size of an entry either.
    cancel("o-3", AuditClass::Answer, limits::ENTRY_KEYS + 1);
    let kept = |class| machine.records(&AuditFilter { class, ..AuditFilter::default() }, 1_000).len() as u64;
    assert_eq!(AuditClass::ALL.map(kept), [1, 1, limits::AUDIT_RECORDS]);
    check_all(&machine.view).expect("the newest of each class");
}

#[test]
fn a_note_of_a_routine_change_needs_its_format() {
    let (own, format) = (change("cancel saga", "order"), Feature::RoutineAudit.format());
    let audit = note("ann", "", vec![NotedChange { class: AuditClass::Answer.into(), ..own.clone() }, own]);
    assert_eq!(Request { audit, ..Request::anonymous(pause("orders", "x")) }.format(), format);
}
