//! Schedules: stored, shown, run, paused and deleted.

use std::time::Duration;

use ticketrail_proto::v1;
use ticketrail_proto::v1::schedule_service_client::ScheduleServiceClient;
use tonic::Code;
use tonic::transport::Channel;

use crate::harness::*;

fn settings(expression: &str) -> v1::ScheduleSettings {
    let enqueue = v1::Enqueue { queue: "reports".into(), message: Some(message("daily")) };
    v1::ScheduleSettings {
        expression: expression.into(),
        target: Some(v1::schedule_settings::Target::Enqueue(enqueue)),
        ..Default::default()
    }
}

fn put(schedule: &str, settings: v1::ScheduleSettings) -> v1::PutScheduleRequest {
    v1::PutScheduleRequest { schedule: schedule.into(), settings: Some(settings), ..Default::default() }
}

async fn show(client: &mut ScheduleServiceClient<Channel>, schedule: &str) -> v1::ScheduleInfo {
    let request = v1::GetScheduleRequest { schedule: schedule.into(), ..Default::default() };
    client.get_schedule(request).await.expect("a schedule").into_inner().schedule.expect("a schedule")
}

#[tokio::test]
async fn a_schedule_runs_every_second_and_its_workers_are_told_the_planned_time() {
    let server = Server::start().await;
    let (mut client, mut queues) = (server.schedules().await, server.queues().await);
    let allow = v1::ScheduleSettings { overlap: v1::Overlap::Allow.into(), ..settings("@every 1s") };
    let stored = client.put_schedule(put("tick", allow)).await.expect("stored").into_inner();
    assert!(stored.created && stored.next_runs.len() == 5);
    let mut planned = Vec::new();
    while planned.len() < 2 {
        for delivery in take(&mut queues, "reports", 10).await {
            settle(&mut queues, vec![ack(&delivery)]).await;
            let message = delivery.message.expect("a message");
            assert_eq!((&*message.body, message.headers["ticketrail-schedule"].as_str()), (&b"daily"[..], "tick"));
            planned.push(message.headers["ticketrail-planned-at"].clone());
        }
    }
    planned.dedup();
    assert!(planned.len() >= 2 && planned.is_sorted(), "{planned:?}");
    let info = show(&mut client, "tick").await;
    assert!(info.started >= 2 && info.missed == 0);
    assert_eq!(info.runs[0].outcome(), v1::RunOutcome::Acked);
    assert_eq!(info.runs[0].planned_at, Some(stored.next_runs[0]));
    server.stop().await;
}

#[tokio::test]
async fn a_schedule_is_changed_paused_triggered_and_deleted() {
    let server = Server::start().await;
    let mut client = server.schedules().await;
    client.put_schedule(put("nightly", settings("@yearly"))).await.expect("stored");
    let again = client.put_schedule(put("nightly", settings("@monthly"))).await.expect("stored").into_inner();
    assert!(!again.created);

    let pause = v1::Pause { reason: "holidays".into(), ..Default::default() };
    let request = v1::PauseScheduleRequest { schedule: "nightly".into(), pause: Some(pause), ..Default::default() };
    client.pause_schedule(request).await.expect("paused");
    let info = show(&mut client, "nightly").await;
    assert_eq!((info.pause.expect("a pause").reason.as_str(), info.next_runs.len()), ("holidays", 0));

    let trigger = || v1::TriggerScheduleRequest { schedule: "nightly".into(), ..Default::default() };
    let run = client.trigger_schedule(trigger()).await.expect("a run").into_inner();
    let refused = client.trigger_schedule(trigger()).await.expect_err("an unfinished run");
    assert_eq!(code_and_reason(&refused), (Code::FailedPrecondition, "RUN_UNFINISHED".into()));
    let mut queues = server.queues().await;
    assert_eq!(take(&mut queues, "reports", 1).await[0].message.as_ref().map(|m| &m.id), Some(&run.message_id));

    let resume = v1::ResumeScheduleRequest { schedule: "nightly".into(), ..Default::default() };
    client.resume_schedule(resume).await.expect("resumed");
    let info = show(&mut client, "nightly").await;
    assert_eq!((info.pause, info.next_runs.len(), info.started), (None, 5, 1));
    let metrics = crate::http::ask_with(&server.http(), "GET", "/metrics", "", "").await.body;
    for (result, count) in [("started", 1), ("missed", 0)] {
        let labels = format!(r#"namespace="default",schedule="nightly",result="{result}""#);
        assert!(metrics.contains(&format!("\nticketrail_schedule_runs_total{{{labels}}} {count}\n")), "{metrics}");
    }

    let delete = || v1::DeleteScheduleRequest { schedule: "nightly".into(), ..Default::default() };
    client.delete_schedule(delete()).await.expect("deleted");
    let gone = client.delete_schedule(delete()).await.expect_err("no schedule");
    assert_eq!(code_and_reason(&gone), (Code::NotFound, "SCHEDULE_NOT_FOUND".into()));
    server.stop().await;
}

#[tokio::test]
async fn a_repeated_put_has_one_effect() {
    let server = Server::start().await;
    let mut client = server.schedules().await;
    let id = |repeat| Some(v1::RequestId { token: vec![7; 16].into(), repeat, ..Default::default() });
    let first = v1::PutScheduleRequest { request_id: id(false), ..put("tick", settings("@every 1h")) };
    let created = client.put_schedule(first).await.expect("stored").into_inner();
    // By then the node reckons another first run.
    ticketrail_poll::pass_async(Duration::from_millis(20)).await;
    let repeat = v1::PutScheduleRequest { request_id: id(true), ..put("tick", settings("@every 1h")) };
    let again = client.put_schedule(repeat).await.expect("the first outcome").into_inner();
    assert!(again.created && again.position.expect("a position").replayed);
    assert_eq!(again.next_runs, created.next_runs);
    server.stop().await;
}

#[tokio::test]
async fn schedules_are_listed_page_by_page_and_expressions_are_tried() {
    let server = Server::start().await;
    let mut client = server.schedules().await;
    for name in ["c", "a", "b"] {
        client.put_schedule(put(name, settings("@daily"))).await.expect("stored");
    }
    let (mut names, mut page_token) = (Vec::new(), String::new());
    loop {
        let request = v1::ListSchedulesRequest { page_size: 2, page_token, ..Default::default() };
        let page = client.list_schedules(request).await.expect("a page").into_inner();
        assert!(page.schedules.iter().all(|schedule| schedule.next_runs.len() == 1));
        names.extend(page.schedules.into_iter().map(|schedule| schedule.name));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            break;
        }
    }
    assert_eq!(names, ["a", "b", "c"]);

    let preview = |expression: &str, time_zone: &str| v1::PreviewScheduleRequest {
        expression: expression.into(),
        time_zone: time_zone.into(),
        next_runs: 3,
    };
    let times = client.preview_schedule(preview("0 0 * * *", "")).await.expect("times").into_inner().next_runs;
    assert!(times.len() == 3 && times.iter().all(|time| time.seconds % 86_400 == 0), "{times:?}");
    let wrong = client.preview_schedule(preview("0 25 * * *", "UTC")).await.expect_err("a wrong hour");
    let (code, reason, metadata) = why(&wrong);
    assert_eq!((code, reason.as_str()), (Code::InvalidArgument, "INVALID"));
    assert_eq!(metadata, [("field".to_owned(), "expression".to_owned())]);
    assert!(wrong.message().contains("as the hour, but got \"25\""), "{}", wrong.message());
    server.stop().await;
}
