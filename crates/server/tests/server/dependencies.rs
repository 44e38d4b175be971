//! Dependencies: limits, the breaker, and what is shown of them.

use ticketrail_proto::v1;
use ticketrail_proto::v1::dependency_service_client::DependencyServiceClient;
use tonic::Code;
use tonic::transport::Channel;

use crate::harness::*;
use crate::http::page;

fn bound_to(names: &[&str]) -> Option<v1::QueueSettings> {
    let names = names.iter().map(|name| (*name).to_owned()).collect();
    Some(v1::QueueSettings { dependencies: Some(v1::DependencyNames { names }), ..Default::default() })
}

async fn show(client: &mut DependencyServiceClient<Channel>) -> v1::Breaker {
    let request = v1::GetDependencyRequest { dependency: "gateway".into(), ..Default::default() };
    let info = client.get_dependency(request).await.expect("a dependency").into_inner().dependency;
    let info = info.expect("a dependency");
    assert_eq!((info.queues, info.queue_names), (1, vec!["payments".to_owned()]));
    info.breaker.expect("a breaker")
}

#[tokio::test]
async fn a_partner_that_is_down_stops_its_queue_and_a_person_starts_it_again() {
    let server = Server::start().await;
    let (mut client, mut queues, mut admin) =
        (server.dependencies().await, server.queues().await, server.admin().await);
    let create =
        || v1::CreateQueueRequest { queue: "payments".into(), settings: bound_to(&["gateway"]), ..Default::default() };
    let refused = admin.create_queue(create()).await.expect_err("no dependency yet");
    assert_eq!(code_and_reason(&refused), (Code::NotFound, "DEPENDENCY_NOT_FOUND".into()));
    // No probe goes while this test looks at the open breaker.
    let hour = || Some(prost_types::Duration { seconds: 3_600, nanos: 0 });
    let settings = v1::DependencySettings {
        max_leased: Some(2),
        breaker_signals: Some(2),
        breaker_pause: hour(),
        breaker_pause_cap: hour(),
        ..Default::default()
    };
    let put = v1::PutDependencyRequest { dependency: "gateway".into(), settings: Some(settings), ..Default::default() };
    assert!(client.put_dependency(put.clone()).await.expect("stored").into_inner().created);
    assert!(!client.put_dependency(put).await.expect("stored").into_inner().created);
    admin.create_queue(create()).await.expect("a queue");

    send(&mut queues, "payments", &["a", "b", "c", "d"]).await;
    let taken = take(&mut queues, "payments", 10).await;
    assert_eq!((taken.len(), taken[0].limited), (2, true));
    let unavailable = v1::Unavailable {
        dependency: String::new(),
        code: "503".into(),
        text: "no upstream".into(),
        delay: None,
        ..Default::default()
    };
    let nacks =
        taken.iter().map(|delivery| settlement(delivery, v1::settlement::Verdict::Unavailable(unavailable.clone())));
    let outcomes = settle(&mut queues, nacks.collect()).await;
    assert!(outcomes.iter().all(|outcome| matches!(outcome, v1::settle_result::Outcome::Delayed(_))), "{outcomes:?}");
    let breaker = show(&mut client).await;
    assert_eq!((breaker.state(), breaker.code.as_str(), breaker.opened), (v1::BreakerState::Open, "503", 1));
    assert!(breaker.next_probe_at.is_some() && glance(&mut queues, "payments", 1).await.is_empty());
    let request = v1::GetQueueRequest { queue: "payments".into(), ..Default::default() };
    let queue = admin.get_queue(request).await.expect("a queue").into_inner().queue.expect("a queue");
    let held = queue.limits.iter().find(|limit| limit.kind() == v1::LimitKind::Breaker).expect("a breaker");
    assert_eq!((held.dependency.as_str(), held.free, held.more_at), ("gateway", 0, breaker.next_probe_at));
    assert_eq!(queue.stats.map(|stats| (stats.held, stats.failed)), Some((2, 0)));
    let page = page(&server.http()).await;
    let labels = [("namespace", "default"), ("dependency", "gateway")];
    let metrics = ["ticketrail_dependency_open", "ticketrail_dependency_opened_total", "ticketrail_dependency_leased"];
    assert_eq!(metrics.map(|name| page.value(name, &labels)), [Some(1.0), Some(1.0), Some(0.0)]);

    let (dependency, reason, author) = ("gateway".to_owned(), "INC-42".to_owned(), "kim".to_owned());
    let close = v1::CloseBreakerRequest {
        dependency: dependency.clone(),
        reason: reason.clone(),
        author: author.clone(),
        ..Default::default()
    };
    client.close_breaker(close).await.expect("closed");
    assert_eq!(take(&mut queues, "payments", 10).await.len(), 2);
    let open = v1::OpenBreakerRequest { dependency: dependency.clone(), reason, author, ..Default::default() };
    client.open_breaker(open).await.expect("opened");
    let breaker = show(&mut client).await;
    assert_eq!((breaker.by_hand, breaker.reason.as_str(), breaker.next_probe_at), (true, "INC-42", None));

    let delete = || v1::DeleteDependencyRequest { dependency: dependency.clone(), ..Default::default() };
    let refused = client.delete_dependency(delete()).await.expect_err("a queue names it");
    assert_eq!(code_and_reason(&refused), (Code::FailedPrecondition, "DEPENDENCY_IN_USE".into()));
    let free = v1::UpdateQueueRequest { queue: "payments".into(), settings: bound_to(&[]), ..Default::default() };
    admin.update_queue(free).await.expect("a change");
    client.delete_dependency(delete()).await.expect("deleted");
    let listed = client.list_dependencies(v1::ListDependenciesRequest::default()).await.expect("a list");
    assert_eq!(listed.into_inner().dependencies, []);
    server.stop().await;
}
