//! Lists and counts of sagas over many definitions.

use std::collections::BTreeMap;

use bytes::Bytes;
use ticketrail_core::command::{
    CancelSaga, Command, Commit, InitCluster, PutSaga, SagaChange, SagaDefinition, SagaKey, SagaStep, SagaVerb,
    StartSaga,
};
use ticketrail_core::query::{SagaFilter, SagaInfo, SagaPhase};
use ticketrail_core::{Answer, Entry, LogPosition, MemView, Query, Request, Timestamp, answer, apply, limits};

use crate::sagas::world::key;

/// The state after these commands, none of which is refused. Three in a row have the same time.
fn applied(commands: Vec<Command>) -> MemView {
    let mut view = MemView::new();
    for (command, index) in commands.into_iter().zip(1..) {
        let entry = Entry::new(Timestamp(1_000_000 + index / 3), vec![Request::anonymous(command)]);
        let outcome = apply(&view, LogPosition { term: 1, index }, &entry).expect("no fault");
        assert!(outcome.replies.iter().all(Result::is_ok), "{:?}", outcome.replies);
        view.commit(&outcome.writes);
    }
    view
}

/// The last ones must be found too, whatever one page may read.
#[test]
fn a_list_over_all_definitions_leaves_none_out() {
    let mut commands = vec![Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 })];
    let names: Vec<String> = (0..=limits::PAGE).map(|number| format!("d{number:05}")).collect();
    for name in &names {
        let wait = SagaStep { name: "wait".into(), signal: true, ..SagaStep::default() };
        let definition =
            SagaDefinition { name: name.clone(), steps: vec![wait], deadline_ms: 60_000, ..SagaDefinition::default() };
        commands.push(Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(definition) }));
    }
    // One each in the first, in the middle and in the last.
    let with_sagas = [0, limits::PAGE / 2, limits::PAGE].map(|at| names[at].clone());
    for definition in &with_sagas {
        let saga = SagaKey { definition: definition.clone(), ..key("o-1") };
        let start = SagaVerb::Start(StartSaga { input: "order 1".into(), ..StartSaga::default() });
        let saga = vec![SagaChange { saga: Some(saga), verb: Some(start) }];
        commands.push(Command::Commit(Commit { saga, ..Commit::default() }));
    }
    let view = applied(commands);
    let filter = SagaFilter { namespace: "shop".into(), ..SagaFilter::default() };
    let (mut found, mut after) = (Vec::new(), Bytes::new());
    for _ in 0..names.len() {
        let query = Query::Sagas { filter: filter.clone(), after, limit: 10 };
        let Answer::Sagas(page) = answer(&view, &query).expect("an answer") else { panic!("expected sagas") };
        found.extend(page.sagas.into_iter().map(|saga| saga.key.definition));
        after = page.next;
        if after.is_empty() {
            break;
        }
    }
    assert!(after.is_empty(), "expected the list to end");
    assert_eq!(found, with_sagas);
}

/// A caller may give a saga its own id as a search key.
#[test]
fn a_saga_is_found_once_by_id_and_search_key() {
    let wait = SagaStep { name: "wait".into(), signal: true, ..SagaStep::default() };
    let definition =
        SagaDefinition { name: "order".into(), steps: vec![wait], deadline_ms: 60_000, ..SagaDefinition::default() };
    let mut commands = vec![
        Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 }),
        Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(definition) }),
    ];
    for (id, search_key) in [("9001", "9001"), ("9002", "9001"), ("9003", "alice")] {
        let saga = SagaKey { definition: "order".into(), ..key(id) };
        let search_keys = vec![search_key.to_owned()];
        let start = StartSaga { input: "an order".into(), search_keys, ..StartSaga::default() };
        let saga = vec![SagaChange { saga: Some(saga), verb: Some(SagaVerb::Start(start)) }];
        commands.push(Command::Commit(Commit { saga, ..Commit::default() }));
    }
    let view = applied(commands);
    for limit in [1, 10] {
        let (mut found, mut after) = (Vec::new(), Bytes::new());
        for _ in 0..10 {
            let query = Query::Find { namespace: "shop".into(), text: "9001".into(), after, limit };
            let Answer::Findings(part) = answer(&view, &query).expect("an answer") else { panic!("expected finds") };
            assert!(part.messages.is_empty() && part.finished.is_empty(), "{part:?}");
            found.extend(part.sagas.into_iter().map(|saga| saga.key.id));
            after = part.next;
            if after.is_empty() {
                break;
            }
        }
        assert!(after.is_empty(), "expected the search to end");
        assert_eq!(found, ["9001", "9002"]);
    }
}

/// A definition whose sagas have `status` at once, and then wait.
fn put(name: &str, status: &str) -> Command {
    let steps = vec![
        SagaStep { name: "note".into(), status: status.into(), ..SagaStep::default() },
        SagaStep { name: "wait".into(), signal: true, ..SagaStep::default() },
    ];
    let definition = SagaDefinition { name: name.into(), steps, deadline_ms: 60_000, ..SagaDefinition::default() };
    Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(definition) })
}

fn change(definition: &str, ids: impl IntoIterator<Item = String>, verb: &SagaVerb) -> Command {
    let saga = |id: String| Some(SagaKey { definition: definition.into(), ..key(&id) });
    let saga = ids.into_iter().map(|id| SagaChange { saga: saga(id), verb: Some(verb.clone()) }).collect();
    Command::Commit(Commit { saga, atomic: true, ..Commit::default() })
}

fn start() -> SagaVerb {
    SagaVerb::Start(StartSaga { input: "an order".into(), search_keys: vec!["o-4".into()], ..StartSaga::default() })
}

fn init() -> Command {
    Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 })
}

fn shop() -> SagaFilter {
    SagaFilter { namespace: "shop".into(), ..SagaFilter::default() }
}

/// All pages of a list.
fn pages(view: &MemView, filter: &SagaFilter, limit: usize) -> Vec<Vec<SagaInfo>> {
    let (mut pages, mut after) = (Vec::new(), Bytes::new());
    while pages.is_empty() || !after.is_empty() {
        assert!(pages.len() < 100, "expected the list to end");
        let query = Query::Sagas { filter: filter.clone(), after, limit };
        let Answer::Sagas(page) = answer(view, &query).expect("an answer") else { panic!("expected sagas") };
        assert!(page.sagas.len() <= limit);
        pages.push(page.sagas);
        after = page.next;
    }
    pages
}

/// The orders `o-0` to `o-39`, of three definitions in turn. Now and then an earlier one is cancelled.
fn mixed_orders() -> MemView {
    let definitions = ["refund", "order", "gift"];
    let mut commands = vec![init(), put("refund", "PAID"), put("order", "PAID"), put("gift", "")];
    for number in 0..40 {
        commands.push(change(definitions[number % 3], [format!("o-{number}")], &start()));
        if number % 5 == 4 {
            let cancel = SagaVerb::Cancel(CancelSaga::default());
            commands.push(change(definitions[number / 2 % 3], [format!("o-{}", number / 2)], &cancel));
        }
    }
    applied(commands)
}

#[test]
fn the_newest_come_first_across_definitions_and_phases() {
    let view = mixed_orders();
    let number = |saga: &SagaInfo| saga.key.id[2..].parse::<u32>().expect("a number");
    let filters = [
        (shop(), 40),
        (SagaFilter { definition: "order".into(), ..shop() }, 13),
        (SagaFilter { phase: Some(SagaPhase::Compensated), ..shop() }, 8),
        (SagaFilter { phase: Some(SagaPhase::Running), status: "PAID".into(), ..shop() }, 22),
        (SagaFilter { phase_until: Some(Timestamp(1_000_002)), ..shop() }, 3),
        (SagaFilter { search_key: "o-4".into(), ..shop() }, 40),
    ];
    for (filter, count) in filters {
        let mut expected = pages(&view, &filter, 100).concat();
        assert_eq!(expected.len(), count, "{filter:?}");
        let time = |saga: &SagaInfo| filter.search_key.is_empty().then_some(saga.phase_since);
        expected.sort_by_key(|saga| std::cmp::Reverse((time(saga), number(saga))));
        for limit in [1, 2, 7, 100] {
            let found = pages(&view, &SagaFilter { newest_first: true, ..filter.clone() }, limit).concat();
            assert_eq!(found, expected, "{filter:?}, {limit} a page");
        }
    }
}

/// One saga that is `RARE`, between 1,000 older and 1,000 newer ones of the definition `order` that are `PAID`; and two refunds.
fn many_orders() -> MemView {
    let many = |first: usize| {
        (first..first + 10).map(|part| change("order", (0..100).map(|at| format!("{part}-{at}")), &start()))
    };
    let mut commands = vec![init(), put("order", "PAID"), put("refund", "ASKED")];
    commands.extend(many(0));
    commands.extend([put("order", "RARE"), change("order", ["rare".to_owned()], &start()), put("order", "PAID")]);
    commands.extend(many(10));
    commands.push(change("refund", ["r-1", "r-2"].map(String::from), &start()));
    applied(commands)
}

#[test]
fn a_rare_status_is_found_after_an_empty_page_and_the_scan_counts_it() {
    let view = many_orders();
    for newest_first in [false, true] {
        let filter = SagaFilter { definition: "order".into(), status: "RARE".into(), newest_first, ..shop() };
        let found: Vec<usize> = pages(&view, &filter, 10).iter().map(Vec::len).collect();
        assert_eq!(found, [0, 1, 0], "newest first: {newest_first}");
    }

    let (mut counted, mut from) = (BTreeMap::<String, u64>::new(), Bytes::new());
    while counted.is_empty() || !from.is_empty() {
        let query = Query::StalledSagas { from, limit: 700 };
        let Answer::StalledSagas(part) = answer(&view, &query).expect("an answer") else { panic!("expected a scan") };
        assert!(!part.statuses.is_empty());
        for (saga, statuses) in part.statuses {
            for (status, sagas) in statuses.sagas {
                *counted.entry(format!("{} {status}", saga.name)).or_default() += sagas;
            }
        }
        from = part.next;
    }
    let expected = [("order PAID", 2_000), ("order RARE", 1), ("refund ASKED", 2)];
    assert_eq!(counted, expected.map(|(what, sagas)| (what.to_owned(), sagas)).into());

    // There are too many orders to count them on the spot.
    let definitions = ["order", "nothing", "refund"].map(String::from).into();
    let query = Query::SagaStatuses { namespace: "shop".into(), definitions };
    let Answer::SagaStatuses(now) = answer(&view, &query).expect("an answer") else { panic!("expected counts") };
    let now: Vec<_> = now.into_iter().map(|(name, statuses)| (name, statuses.sagas)).collect();
    assert_eq!(now, [("refund".to_owned(), [("ASKED".to_owned(), 2)].into())]);
}
