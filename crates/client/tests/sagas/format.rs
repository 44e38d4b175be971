//! The SDK sends nothing of which an older node would drop a part.

use std::time::Duration;

use ticketrail_client::saga::{Definition, Events, Step};
use ticketrail_client::{KeyRule, Plan, QueueConfig, Reason};
use ticketrail_proto::v1;
use ticketrail_proto::v1::cluster_service_server::ClusterService;
use tonic::{Request, Response, Status};

use super::{Answer, Server, shop};

/// Of the cluster service, only the format.
macro_rules! cluster {
    ($($method:ident($request:ident) -> $response:ident;)*) => {
        #[tonic::async_trait]
        impl ClusterService for Server {
            async fn get_cluster(&self, _: Request<v1::GetClusterRequest>) -> Answer<v1::GetClusterResponse> {
                let entry_format = self.desk(|desk| if desk.formats.is_empty() { 0 } else { desk.formats.remove(0) });
                Ok(Response::new(v1::GetClusterResponse { entry_format, ..Default::default() }))
            }

            $(async fn $method(&self, _: Request<v1::$request>) -> Answer<v1::$response> {
                Err(Status::unimplemented("not in these tests"))
            })*

            type BackupStream = tokio_stream::Empty<Result<v1::BackupResponse, Status>>;

            async fn backup(&self, _: Request<v1::BackupRequest>) -> Answer<Self::BackupStream> {
                Err(Status::unimplemented("not in these tests"))
            }
        }
    };
}

cluster! {
    add_member(AddMemberRequest) -> AddMemberResponse;
    promote_member(PromoteMemberRequest) -> PromoteMemberResponse;
    remove_member(RemoveMemberRequest) -> RemoveMemberResponse;
    transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse;
    add_raft_group(AddRaftGroupRequest) -> AddRaftGroupResponse;
    finalize_upgrade(FinalizeUpgradeRequest) -> FinalizeUpgradeResponse;
    advance_clock(AdvanceClockRequest) -> AdvanceClockResponse;
    read_log(ReadLogRequest) -> ReadLogResponse;
    report_archive(ReportArchiveRequest) -> ReportArchiveResponse;
    seal_cluster(SealClusterRequest) -> SealClusterResponse;
    unseal_cluster(UnsealClusterRequest) -> UnsealClusterResponse;
}

fn order(step: Step) -> Definition {
    Definition::new("order").deadline(Duration::from_secs(60)).step(step)
}

#[tokio::test]
async fn an_older_cluster_gets_no_definition_with_a_newer_field() {
    let (client, server) = shop().await;
    let (admin, pay) = (client.admin(), || Step::queue("pay", "payment"));
    let rows = [
        ("when", order(pay().when("input.total > 0"))),
        ("each", order(Step::each("lines", "input.lines").step(pay()))),
        ("wait_until", order(Step::pause_until("rest", "input.at"))),
        ("done_on", order(Step::signal("approve").done_on("Approved"))),
        ("fail_on", order(Step::signal("approve").fail_on("Declined"))),
        ("key", order(pay().key("input.seller"))),
        ("key", order(Step::each("lines", "input.lines").step(pay().key("item.seller")))),
        ("events", order(pay()).events(Events::new("order.events").start("Placed"))),
    ];
    for (field, definition) in rows {
        server.desk(|desk| desk.formats = vec![9, 9]);
        let refused = admin.put_saga_definition(definition.clone()).await.expect_err(field);
        assert_eq!(refused.reason(), Some(&Reason::Upgrading));
        assert!(refused.to_string().contains(&format!("`{field}` needs, but the cluster uses 9")), "{refused}");
        let refused = admin.validate().put_saga_definition(definition).await.expect_err(field);
        assert!(refused.to_string().contains("too old to report a format"), "{refused}");
    }
    assert_eq!(server.desk(|desk| desk.put.take()), None);
    admin.put_saga_definition(order(pay())).await.expect("a definition without them is stored");
}

#[tokio::test]
async fn an_older_cluster_gets_no_start_with_headers_or_a_priority_but_one_with_a_trace() {
    let (client, server) = shop().await;
    let start = || client.saga("order").start_bytes("o-1", "espresso");
    for start in [start().priority(9), start().header("tenant", "north")] {
        let in_commit = client.commit().saga(start.clone()).send().await.expect_err("refused");
        let alone = start.await.expect_err("refused");
        assert_eq!([alone.reason(), in_commit.reason()], [Some(&Reason::Upgrading); 2]);
    }
    assert_eq!(server.desk(|desk| (desk.started.take(), desk.commit.take())), (None, None));
    start().header("traceparent", "00-1").await.expect("started");
}

#[tokio::test]
async fn a_node_that_is_behind_is_asked_again_and_the_answer_is_remembered() {
    let (client, server) = shop().await;
    server.desk(|desk| desk.formats = vec![9, 10]);
    for priority in [8, 9] {
        client.saga("order").start_bytes("o-1", "espresso").priority(priority).await.expect("started");
        assert_eq!(server.desk(|desk| desk.started.take()).and_then(|start| start.priority), Some(priority.into()));
    }
}

#[tokio::test]
async fn an_older_cluster_gets_no_setting_or_rule_of_keys() {
    let (client, server) = shop().await;
    server.desk(|desk| desk.formats = vec![10; 100]);
    let (admin, none) = (client.admin(), QueueConfig::default);
    let (validate, rule) = (admin.validate(), KeyRule::default().weight(2));
    let results = [
        ("`key_by`", admin.create_queue_with("labels", none().key_by("group")).await.map(drop)),
        ("`key_max_leased`", admin.update_queue_with("labels", none().key_max_leased(5)).await),
        ("`key_rate`", admin.set_namespace_with("shop", none().key_rate(1.0), true).await),
        ("`key_burst`", validate.create_queue_with("labels", none().key_burst(1)).await),
        ("`key_max_depth`", validate.update_queue_with("labels", none().key_max_depth(1)).await),
        ("`key_by`", validate.set_namespace_with("shop", none().key_by("group"), true).await),
        (
            "`key_by`",
            validate.plan(Plan::default().update_queue_with("labels", none().key_by("group"))).await.map(drop),
        ),
        ("a key", validate.plan(Plan::default().replace_key_rule("labels", "acme", rule)).await.map(drop)),
        ("a key", admin.put_key_rule("labels", "acme", rule).await),
        ("a key", admin.delete_key_rule("labels", "acme").await.map(drop)),
    ];
    for (what, result) in results {
        let refused = result.expect_err(what);
        assert!(refused.to_string().contains(&format!("{what} needs, but the cluster uses 10")), "{refused}");
    }
    // This server has no queues to change, but the call reaches it.
    let plain = admin.update_queue_with("labels", none().max_leased(5)).await.expect_err("no such call");
    assert_eq!(plain.refusal().map(|refusal| refusal.code), Some(tonic::Code::Unimplemented));
}

#[tokio::test]
async fn an_older_cluster_gets_no_filter_by_key_no_timed_pause_and_no_batch_of_rules() {
    let (client, server) = shop().await;
    server.desk(|desk| desk.formats = vec![11; 100]);
    let (admin, dead) = (client.admin(), client.dead_letters("labels.dlq"));
    let rules = ["acme", "zenith"].map(|key| (key, KeyRule::default().weight(2)));
    let results = [
        client.queue("labels").peek().key("").await.map(drop),
        dead.redrive().key("acme").count().await.map(drop),
        dead.discard().key("").await.map(drop),
        admin.pause_key_for("labels", "acme", Duration::from_secs(60)).await,
        admin.replace_key_rules("labels", rules).await,
        admin.validate().plan(Plan::default().replace_key_rules("labels", rules)).await.map(drop),
    ];
    for result in results {
        assert_eq!(result.expect_err("refused").reason(), Some(&Reason::Upgrading));
    }
    assert_eq!([admin.has_format(11).await.ok(), admin.has_format(12).await.ok()], [Some(true), Some(false)]);
}
