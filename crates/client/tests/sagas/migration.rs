//! Migrations, and the search keys from payloads.

use ticketrail_client::Error;
use ticketrail_client::saga::{Migration, MigrationCause, MigrationOutcome, Phase};
use ticketrail_proto::v1;
use tonic::Status;

use super::{Desk, saga, shop};

/// Answers with the next prepared results. Without any, it moves the first 70 sagas of the request.
pub(super) fn answer(request: v1::MigrateSagaRequest, desk: &mut Desk) -> Result<v1::MigrateSagaResponse, Status> {
    let outcome = v1::SagaMigrationOutcome::Migrated.into();
    let moved = |id: &String| v1::SagaMigration { id: id.clone(), outcome, ..Default::default() };
    let results = desk.migration.take().unwrap_or_else(|| Ok(request.ids.iter().take(70).map(moved).collect()));
    desk.migrated.push(request);
    Ok(v1::MigrateSagaResponse { results: results?, ..Default::default() })
}

#[tokio::test]
async fn ids_go_out_in_batches_that_continue_after_short_answers() {
    let (client, server) = shop().await;
    let ids: Vec<String> = (0..230).map(|number| format!("o-{number}")).collect();
    let migration = Migration::new("order", 2).reason("refunds").shadow();
    let results = client.admin().migrate_sagas(&migration, &ids).await.expect("moved");
    assert_eq!(results.iter().map(|result| result.id.clone()).collect::<Vec<_>>(), ids);
    assert!(results.iter().all(|result| result.outcome == MigrationOutcome::Migrated && result.cause.is_none()));

    let sent = server.desk(|desk| std::mem::take(&mut desk.migrated));
    assert_eq!(sent.len(), 39);
    for (request, batch) in sent.iter().zip(ids.chunks(6)) {
        let expected = v1::MigrateSagaRequest {
            request_id: request.request_id.clone(),
            namespace: "shop".into(),
            definition: "order".into(),
            version: 2,
            ids: batch.to_vec(),
            shadow: true,
            reason: "refunds".into(),
            ..Default::default()
        };
        assert_eq!(*request, expected);
        assert_eq!(sent.iter().filter(|other| other.request_id == request.request_id).count(), 1);
    }

    let checked = client.admin().migrate_sagas(&migration.clone().dry_run(), &ids).await.expect("checked");
    assert_eq!(checked.iter().map(|result| result.id.clone()).collect::<Vec<_>>(), ids);
    let sent = server.desk(|desk| std::mem::take(&mut desk.migrated)).into_iter().map(|request| request.ids);
    assert_eq!(sent.collect::<Vec<_>>(), [0..100, 70..170, 140..230, 210..230].map(|batch| ids[batch].to_vec()));

    assert_eq!(client.admin().migrate_sagas(&migration, [""; 0]).await.expect("nothing to do"), []);
    assert_eq!(server.desk(|desk| desk.migrated.len()), 0);
}

#[tokio::test]
async fn a_dry_run_is_a_read_and_its_results_are_complete() {
    let (client, server) = shop().await;
    let result = |id: &str, outcome: i32, cause: &str| v1::SagaMigration {
        id: id.into(),
        outcome,
        cause: cause.into(),
        ..Default::default()
    };
    let undo = v1::SagaMissedUndo {
        step: "pay".into(),
        queue: "void".into(),
        unknown: true,
        output: "p-1".into(),
        sent_to: "old".into(),
        given_up: true,
    };
    let ended = v1::SagaMigration {
        from_version: 1,
        phase: v1::SagaPhase::Compensated.into(),
        missed_undos: vec![undo],
        missed_undos_omitted: 3,
        ..result("a", v1::SagaMigrationOutcome::Ended.into(), "")
    };
    let refused = v1::SagaMigrationOutcome::Refused.into();
    let answer = vec![ended, result("b", refused, "leased"), result("c", refused, "newer"), result("d", 99, "")];
    server.desk(|desk| desk.migration = Some(Ok(answer)));

    let rehearsal = Migration::new("order", 2).dry_run().with_payloads();
    let results = client.admin().migrate_sagas(&rehearsal, ["a", "b", "c", "d"]).await.expect("checked");
    let sent = server.desk(|desk| desk.migrated.remove(0));
    assert_eq!((sent.request_id, sent.dry_run, sent.with_payloads), (None, true, true));
    let [ended, leased, newer, unknown] = results.as_slice() else { panic!("one for each: {results:?}") };
    assert_eq!((ended.outcome, ended.phase, ended.from_version), (MigrationOutcome::Ended, Phase::Compensated, 1));
    let undo = &ended.missed_undos[0];
    assert_eq!((&*undo.step, &*undo.queue, undo.unknown, &*undo.output), ("pay", "void", true, &b"p-1"[..]));
    assert_eq!((undo.sent_to.as_deref(), undo.given_up), (Some("old"), true));
    assert_eq!(ended.missed_undos_omitted, 3);
    assert_eq!(leased.cause, Some(MigrationCause::Leased));
    assert_eq!(newer.cause, Some(MigrationCause::Other("newer".into())));
    assert_eq!(unknown.outcome, MigrationOutcome::Other);
}

#[tokio::test]
async fn an_answer_that_does_not_match_the_ids_is_an_error() {
    let (client, server) = shop().await;
    for answered in [&[][..], &["b"], &["a", "b", "c"]] {
        let results = answered.iter().map(|&id| v1::SagaMigration { id: id.into(), ..Default::default() }).collect();
        server.desk(|desk| desk.migration = Some(Ok(results)));
        let result = client.admin().migrate_sagas(&Migration::new("order", 2), ["a", "b"]).await;
        assert!(matches!(result, Err(Error::Protocol { .. })), "{answered:?}: {result:?}");
    }
}

#[tokio::test]
async fn a_server_that_lacks_a_call_is_to_be_upgraded() {
    let (client, server) = shop().await;
    let (admin, migration) = (client.admin(), Migration::new("order", 2));
    server.desk(|desk| desk.migration = Some(Err(Status::unimplemented(""))));
    let refused = admin.migrate_sagas(&migration, ["o-1"]).await.expect_err("an old node");
    assert!(refused.to_string().contains("upgrade it"), "{refused}");
}

#[tokio::test]
async fn a_definition_keeps_its_search_and_a_saga_shows_its_keys_and_gaps() {
    let (client, server) = shop().await;
    server.desk(|desk| desk.definition.search = vec!["input.customer".into(), "input.vip".into()]);
    let stored = client.admin().saga_definition("order").await.expect("shown").definition;
    client.admin().put_saga_definition(stored).await.expect("stored");
    let put = server.desk(|desk| desk.put.take()).and_then(|put| put.definition).expect("a definition");
    assert_eq!(put.search, ["input.customer", "input.vip"]);

    let shown = v1::Saga {
        payload_search_keys: vec!["c-9".into()],
        search_gaps: vec![v1::SagaSearchGap { path: "input.vip".into(), reason: "it is a boolean".into() }],
        ..saga(v1::SagaPhase::Running, "", &[])
    };
    server.desk(|desk| desk.sagas = vec![shown]);
    let saga = client.saga("order").get("o-1").with_payloads().await.expect("shown");
    assert_eq!(saga.payload_search_keys, ["c-9"]);
    assert_eq!((&*saga.search_gaps[0].path, &*saga.search_gaps[0].reason), ("input.vip", "it is a boolean"));
}
