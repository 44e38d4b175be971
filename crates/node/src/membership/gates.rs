//! Services between nodes that need a running node. Until it runs, they answer `UNAVAILABLE`.

use std::pin::Pin;
use std::sync::Arc;

use futures::Stream;
use ticketrail_proto::raft as pb;
use ticketrail_proto::raft::forward_service_server::ForwardService;
use ticketrail_proto::raft::raft_service_server::RaftService;
use tonic::{Request, Response, Status, Streaming};

use super::Peering;
use crate::peer::connections::group_of;
use crate::raft::Answers;

/// The stream of answers to a follower that forwards calls.
pub(crate) type ForwardReplies = Pin<Box<dyn Stream<Item = Result<pb::ForwardReply, Status>> + Send>>;

/// The service that carries out forwarded calls.
pub(crate) type ForwardingService = Arc<dyn ForwardService<ForwardStream = ForwardReplies>>;

/// Passes forwarded calls on to their Raft group once it runs.
pub(crate) struct ForwardingGate(pub(crate) Peering);

#[tonic::async_trait]
impl ForwardService for ForwardingGate {
    type ForwardStream = ForwardReplies;

    async fn forward(
        &self,
        requests: Request<Streaming<pb::ForwardRequest>>,
    ) -> Result<Response<ForwardReplies>, Status> {
        self.0.forwarding(group_of(&requests))?.forward(requests).await
    }
}

/// Passes Raft messages on to their Raft group once it runs.
pub(crate) struct RaftGate(pub(crate) Peering);

#[tonic::async_trait]
impl RaftService for RaftGate {
    type StreamAppendStream = Answers;

    async fn stream_append(&self, request: Request<Streaming<pb::AppendRequest>>) -> Result<Response<Answers>, Status> {
        self.0.raft(group_of(&request))?.stream_append(request).await
    }

    async fn append(&self, request: Request<pb::AppendRequest>) -> Result<Response<pb::AppendResponse>, Status> {
        self.0.raft(group_of(&request))?.append(request).await
    }

    async fn vote(&self, request: Request<pb::VoteRequest>) -> Result<Response<pb::VoteResponse>, Status> {
        self.0.raft(group_of(&request))?.vote(request).await
    }

    async fn pre_vote(&self, request: Request<pb::VoteRequest>) -> Result<Response<pb::VoteResponse>, Status> {
        self.0.raft(group_of(&request))?.pre_vote(request).await
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        self.0.raft(group_of(&request))?.transfer_leader(request).await
    }

    async fn probe_leader(
        &self,
        request: Request<pb::ProbeLeaderRequest>,
    ) -> Result<Response<pb::ProbeLeaderResponse>, Status> {
        let starting = match self.0.raft(group_of(&request)) {
            Ok(raft) => return raft.probe_leader(request).await,
            Err(starting) => starting,
        };
        // A leader that was restarted at once accepts connections again, but leads nothing.
        let pb::ProbeLeaderRequest { header, leader } = request.into_inner();
        match header.zip(leader) {
            Some((header, leader)) if header.to == leader.node => {
                Ok(Response::new(pb::ProbeLeaderResponse { down: true, ..pb::ProbeLeaderResponse::default() }))
            }
            Some(_) | None => Err(starting),
        }
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotFrame>>,
    ) -> Result<Response<pb::SnapshotResponse>, Status> {
        self.0.raft(group_of(&request))?.snapshot(request).await
    }
}
