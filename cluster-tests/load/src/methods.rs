//! One function for each method of the API, for callers that choose the method by name.

use ticketrail_proto::v1;
use ticketrail_proto::v1::admin_service_client::AdminServiceClient;
use ticketrail_proto::v1::commit_service_client::CommitServiceClient;
use ticketrail_proto::v1::queue_service_client::QueueServiceClient;
use ticketrail_proto::v1::topic_service_client::TopicServiceClient;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

pub(crate) type Answered<T> = Result<Response<T>, Status>;

pub(crate) async fn open_session(
    to: Channel,
    request: Request<v1::OpenSessionRequest>,
) -> Answered<v1::OpenSessionResponse> {
    QueueServiceClient::new(to).open_session(request).await
}

pub(crate) async fn enqueue(to: Channel, request: Request<v1::EnqueueRequest>) -> Answered<v1::EnqueueResponse> {
    QueueServiceClient::new(to).enqueue(request).await
}

pub(crate) async fn receive(to: Channel, request: Request<v1::ReceiveRequest>) -> Answered<v1::ReceiveResponse> {
    QueueServiceClient::new(to).receive(request).await
}

pub(crate) async fn cancel(to: Channel, request: Request<v1::CancelRequest>) -> Answered<v1::CancelResponse> {
    QueueServiceClient::new(to).cancel(request).await
}

pub(crate) async fn reschedule(
    to: Channel,
    request: Request<v1::RescheduleRequest>,
) -> Answered<v1::RescheduleResponse> {
    QueueServiceClient::new(to).reschedule(request).await
}

pub(crate) async fn settle(to: Channel, request: Request<v1::SettleRequest>) -> Answered<v1::SettleResponse> {
    QueueServiceClient::new(to).settle(request).await
}

pub(crate) async fn extend(to: Channel, request: Request<v1::ExtendRequest>) -> Answered<v1::ExtendResponse> {
    QueueServiceClient::new(to).extend(request).await
}

pub(crate) async fn commit(to: Channel, request: Request<v1::CommitRequest>) -> Answered<v1::CommitResponse> {
    CommitServiceClient::new(to).commit(request).await
}

pub(crate) async fn subscribe(to: Channel, request: Request<v1::SubscribeRequest>) -> Answered<v1::SubscribeResponse> {
    TopicServiceClient::new(to).subscribe(request).await
}

pub(crate) async fn publish(to: Channel, request: Request<v1::PublishRequest>) -> Answered<v1::PublishResponse> {
    TopicServiceClient::new(to).publish(request).await
}

pub(crate) async fn create(to: Channel, request: Request<v1::CreateQueueRequest>) -> Answered<v1::CreateQueueResponse> {
    AdminServiceClient::new(to).create_queue(request).await
}

pub(crate) async fn update(to: Channel, request: Request<v1::UpdateQueueRequest>) -> Answered<v1::UpdateQueueResponse> {
    AdminServiceClient::new(to).update_queue(request).await
}

pub(crate) async fn put_key_rule(
    to: Channel,
    request: Request<v1::PutKeyRuleRequest>,
) -> Answered<v1::PutKeyRuleResponse> {
    AdminServiceClient::new(to).put_key_rule(request).await
}

pub(crate) async fn delete_key_rule(
    to: Channel,
    request: Request<v1::DeleteKeyRuleRequest>,
) -> Answered<v1::DeleteKeyRuleResponse> {
    AdminServiceClient::new(to).delete_key_rule(request).await
}

pub(crate) async fn get_queue(to: Channel, request: Request<v1::GetQueueRequest>) -> Answered<v1::GetQueueResponse> {
    AdminServiceClient::new(to).get_queue(request).await
}
