//! Lists of sagas over many definitions.

use bytes::Bytes;
use ticketrail_core::command::{
    Command, Commit, InitCluster, PutSaga, SagaChange, SagaDefinition, SagaKey, SagaStep, SagaVerb, StartSaga,
};
use ticketrail_core::query::SagaFilter;
use ticketrail_core::{Answer, Entry, LogPosition, MemView, Query, Request, Timestamp, answer, apply, limits};

use crate::sagas::world::key;

/// The state after these commands, none of which is refused.
fn applied(commands: Vec<Command>) -> MemView {
    let mut view = MemView::new();
    for (command, index) in commands.into_iter().zip(1..) {
        let entry = Entry::new(Timestamp(1_000_000), vec![Request::anonymous(command)]);
        let outcome = apply(&view, LogPosition { term: 1, index }, &entry).expect("no fault");
        assert!(outcome.replies.iter().all(Result::is_ok), "{:?}", outcome.replies);
        view.commit(&outcome.writes);
    }
    view
}

/// The last ones must be found too, whatever one page may read.
#[test]
fn a_list_over_all_definitions_leaves_none_out() {
    let mut commands = vec![Command::InitCluster(InitCluster { secret: vec![7; 32].into() })];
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
        Command::InitCluster(InitCluster { secret: vec![7; 32].into() }),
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
