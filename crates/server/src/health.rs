//! The gRPC health service (`grpc.health.v1`): for each service, and for the whole server under the empty name.

use std::time::Duration;

use ticketrail_api::{
    AdminApi, ClusterApi, CommitApi, DeadLetterApi, DependencyApi, QueueApi, SagaApi, ScheduleApi, SingletonApi,
    TopicApi,
};
use ticketrail_node::{Handle, Role};
use ticketrail_proto::v1::admin_service_server::AdminServiceServer;
use ticketrail_proto::v1::cluster_service_server::ClusterServiceServer;
use ticketrail_proto::v1::commit_service_server::CommitServiceServer;
use ticketrail_proto::v1::dead_letter_service_server::DeadLetterServiceServer;
use ticketrail_proto::v1::dependency_service_server::DependencyServiceServer;
use ticketrail_proto::v1::queue_service_server::QueueServiceServer;
use ticketrail_proto::v1::saga_service_server::SagaServiceServer;
use ticketrail_proto::v1::schedule_service_server::ScheduleServiceServer;
use ticketrail_proto::v1::singleton_service_server::SingletonServiceServer;
use ticketrail_proto::v1::topic_service_server::TopicServiceServer;
use tokio::time::MissedTickBehavior;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// How often the node's health is checked.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Reports the node's health.
#[derive(Clone)]
pub(crate) struct Health(HealthReporter);

impl Health {
    /// Starts as "not serving".
    pub(crate) async fn new(reporter: HealthReporter) -> Self {
        let health = Self(reporter);
        health.set(ServingStatus::NotServing).await;
        health
    }

    async fn set(&self, status: ServingStatus) {
        for name in names() {
            self.0.set_service_status(name, status).await;
        }
    }

    /// Reports "not serving" from now on.
    pub(crate) async fn stop(&self) {
        self.set(ServingStatus::NotServing).await;
    }

    /// Ends the streams that watch the health. They would keep their connections open.
    pub(crate) async fn end(mut self) {
        for name in names() {
            self.0.clear_service_status(name).await;
        }
    }

    /// Reports the node's health until the node is broken or stopped. It serves while it knows a leader of each Raft group.
    pub(crate) async fn follow(self, handle: Handle) {
        let mut every = tokio::time::interval(LOOK_EVERY);
        every.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            handle.serving().await;
            let status = handle.status();
            if status.broken.is_some() || status.role == Role::Stopped {
                return;
            }
            let serves = || handle.statuses().iter().all(|group| group.serving);
            if serves() {
                self.set(ServingStatus::Serving).await;
                while serves() {
                    every.tick().await;
                }
                self.set(ServingStatus::NotServing).await;
            }
            every.tick().await;
        }
    }
}

fn names() -> [&'static str; 11] {
    [
        "",
        service_name::<QueueServiceServer<QueueApi>>(),
        service_name::<TopicServiceServer<TopicApi>>(),
        service_name::<CommitServiceServer<CommitApi>>(),
        service_name::<SagaServiceServer<SagaApi>>(),
        service_name::<ScheduleServiceServer<ScheduleApi>>(),
        service_name::<DeadLetterServiceServer<DeadLetterApi>>(),
        service_name::<SingletonServiceServer<SingletonApi>>(),
        service_name::<DependencyServiceServer<DependencyApi>>(),
        service_name::<AdminServiceServer<AdminApi>>(),
        service_name::<ClusterServiceServer<ClusterApi>>(),
    ]
}

fn service_name<S: tonic::server::NamedService>() -> &'static str {
    S::NAME
}
