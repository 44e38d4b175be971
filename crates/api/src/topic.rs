//! `TopicService`: topics, their subscriptions, and the events that are published to them.

use std::time::Duration;

use ticketrail_core::command::{CancelReplay, Commit, DeleteTopic, EventPosition, StartReplay};
use ticketrail_core::query::Gap;
use ticketrail_core::{Answer, Answered, Command, Query};
use ticketrail_node::Handle;
use ticketrail_proto::v1;
use ticketrail_proto::v1::topic_service_server::TopicService;
use tonic::{Request, Response, Status};

use crate::Settings;
use crate::audit::{self, Asker};
use crate::call::{self, Changed};
use crate::convert::{change, field, retention, singleton, topic};
use crate::queue::each;
use crate::status::Refusal;
use crate::transport::Share;

/// The service. It is cheap to clone.
#[derive(Clone)]
pub struct TopicApi {
    handle: Handle,
    settings: Settings,
}

impl TopicApi {
    /// The service for the node behind `handle`.
    pub fn new(handle: Handle, settings: Settings) -> Self {
        Self { handle, settings }
    }

    /// Counts part by part. The first part fixes the end of the range.
    async fn count(&self, mut replay: StartReplay, timeout: Duration) -> Result<v1::CountReplayResponse, Refusal> {
        let mut total: Option<v1::CountReplayResponse> = None;
        let mut gap = None;
        let at = |sequence| EventPosition { sequence, time_ms: 0 };
        loop {
            let query = Query::CountReplay(Box::new(replay.clone()));
            let (answer, origin) = call::ask(&self.handle, query, call::freshness(total.is_some()), timeout).await?;
            let Answer::ReplayCount(part) = answer else { return Err(Refusal::mismatch("the count of a replay")) };
            let part = part.map_err(|rejection| Refusal::from(&rejection))?;
            let sum = total.get_or_insert_with(|| v1::CountReplayResponse {
                first_sequence: part.first,
                last_sequence: part.last,
                origin: Some(call::origin(origin)),
                ..Default::default()
            });
            sum.events += part.events;
            sum.bytes += part.bytes;
            gap = Gap::sum(gap, part.gap);
            (sum.missed, sum.gap) = (gap.map_or(0, |gap| gap.min_events), gap.map(retention::gap));
            let Some(next) = part.next else { return Ok(total.unwrap_or_default()) };
            (replay.from, replay.until) = (at(next), Some(at(part.last)));
        }
    }
}

#[tonic::async_trait]
impl TopicService for TopicApi {
    async fn create_topic(
        &self,
        request: Request<v1::CreateTopicRequest>,
    ) -> Result<Response<v1::CreateTopicResponse>, Status> {
        let asker = Asker::of(&request);
        let mut request = request.into_inner();
        let request_id = request.request_id.take();
        let command = change::create_topic(request)?;
        let Changed { position, answered } = audit::propose(&self.handle, command, request_id, asker).await?;
        let Answered::TopicCreated(done) = answered else { return Err(Refusal::mismatch("a topic made").into()) };
        Ok(Response::new(v1::CreateTopicResponse { position: Some(position), created: done.is_new }))
    }

    async fn delete_topic(
        &self,
        request: Request<v1::DeleteTopicRequest>,
    ) -> Result<Response<v1::DeleteTopicResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::DeleteTopicRequest { request_id, namespace, topic } = request.into_inner();
        let command = Command::DeleteTopic(DeleteTopic { topic: Some(topic::topic(namespace, topic)?) });
        let Changed { position, answered } = audit::propose(&self.handle, command, request_id, asker).await?;
        let Answered::TopicDeleted(done) = answered else { return Err(Refusal::mismatch("a topic deleted").into()) };
        let subscriptions = done.subscriptions;
        Ok(Response::new(v1::DeleteTopicResponse { position: Some(position), subscriptions }))
    }

    async fn get_topic(&self, request: Request<v1::GetTopicRequest>) -> Result<Response<v1::GetTopicResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let v1::GetTopicRequest { namespace, topic, stale_ok } = request.into_inner();
        let name = topic::topic(namespace, topic)?;
        let query = Query::Topic(name.clone());
        let (answer, origin) = call::ask(&self.handle, query, call::freshness(stale_ok), timeout).await?;
        let Answer::Topic(found) = answer else { return Err(Refusal::mismatch("a topic").into()) };
        let Some((info, subscriptions)) = found else { return Err(Refusal::topic_not_found(name).into()) };
        Ok(Response::new(v1::GetTopicResponse {
            topic: Some(topic::topic_info(info)),
            subscriptions: subscriptions.into_iter().map(topic::subscription).collect(),
            origin: Some(call::origin(origin)),
        }))
    }

    async fn list_topics(
        &self,
        request: Request<v1::ListTopicsRequest>,
    ) -> Result<Response<v1::ListTopicsResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let v1::ListTopicsRequest { namespace, page_size, page_token, stale_ok } = request.into_inner();
        let limit = call::page_size(page_size)?;
        let after = field::name_cursor("topics", &page_token)?;
        let query = Query::Topics { namespace: field::namespace(namespace)?, after, limit };
        let (answer, origin) = call::ask(&self.handle, query, call::freshness(stale_ok), timeout).await?;
        let Answer::Topics(topics) = answer else { return Err(Refusal::mismatch("a page of topics").into()) };
        let next = topics.last().filter(|_| topics.len() >= limit).map(|last| last.name.name.clone());
        Ok(Response::new(v1::ListTopicsResponse {
            topics: topics.into_iter().map(topic::topic_info).collect(),
            next_page_token: field::page_token("topics", next.unwrap_or_default().as_bytes()),
            origin: Some(call::origin(origin)),
        }))
    }

    async fn subscribe(
        &self,
        request: Request<v1::SubscribeRequest>,
    ) -> Result<Response<v1::SubscribeResponse>, Status> {
        let asker = Asker::of(&request);
        let mut request = request.into_inner();
        let request_id = request.request_id.take();
        let command = change::subscribe(request, self.settings.auto_create)?;
        let Changed { position, answered } = audit::propose(&self.handle, command, request_id, asker).await?;
        let Answered::Subscribed(done) = answered else { return Err(Refusal::mismatch("a subscription").into()) };
        let gap = done.gap.map(retention::gap);
        Ok(Response::new(v1::SubscribeResponse { position: Some(position), created: done.is_new, gap }))
    }

    async fn unsubscribe(
        &self,
        request: Request<v1::UnsubscribeRequest>,
    ) -> Result<Response<v1::UnsubscribeResponse>, Status> {
        let asker = Asker::of(&request);
        let mut request = request.into_inner();
        let request_id = request.request_id.take();
        let command = change::unsubscribe(request)?;
        let Changed { position, answered } = audit::propose(&self.handle, command, request_id, asker).await?;
        let Answered::Unsubscribed(_) = answered else {
            return Err(Refusal::mismatch("the end of a subscription").into());
        };
        Ok(Response::new(v1::UnsubscribeResponse { position: Some(position) }))
    }

    async fn publish(&self, request: Request<v1::PublishRequest>) -> Result<Response<v1::PublishResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let v1::PublishRequest { request_id, namespace, topic, events, all_or_nothing, fences } = request.into_inner();
        let fences = singleton::fences("", Some(&namespace), fences)?;
        let command = topic::publish(&self.settings, namespace, topic, events, all_or_nothing)?;
        let command = Commit { fences, ..command };
        let asked = command.publish.len();
        let Changed { position, answered } =
            call::propose(&self.handle, Command::Commit(command), request_id, timeout).await?;
        let Answered::Committed(committed) = answered else {
            return Err(Refusal::mismatch("the results of a commit").into());
        };
        let results = each(asked, &committed.published, topic::publish_result)?;
        Ok(Response::new(v1::PublishResponse { position: Some(position), results }))
    }

    async fn read_events(
        &self,
        mut request: Request<v1::ReadEventsRequest>,
    ) -> Result<Response<v1::ReadEventsResponse>, Status> {
        Share::of(&request).check(&mut request, || self.handle.now()).await?;
        let timeout = call::timeout(request.metadata());
        let request = request.into_inner();
        let (limit, freshness) = (call::page_size(request.page_size)?, call::freshness(request.stale_ok));
        let query = Query::Events { range: Box::new(retention::range(request)?), limit };
        let (answer, origin) = call::ask(&self.handle, query, freshness, timeout).await?;
        let Answer::Events(page) = answer else { return Err(Refusal::mismatch("a page of events").into()) };
        let page = page.map_err(|rejection| Refusal::from(&rejection))?;
        Ok(Response::new(v1::ReadEventsResponse {
            events: page.events.into_iter().map(retention::kept_event).collect(),
            next_page_token: retention::page_token(page.next),
            origin: Some(call::origin(origin)),
            gap: page.gap.map(retention::gap),
            first_kept_sequence: page.first_kept,
        }))
    }

    async fn start_replay(
        &self,
        request: Request<v1::StartReplayRequest>,
    ) -> Result<Response<v1::StartReplayResponse>, Status> {
        let asker = Asker::of(&request);
        let mut request = request.into_inner();
        let request_id = request.request_id.take();
        let command = Command::StartReplay(retention::replay(request)?);
        let Changed { position, answered } = audit::propose(&self.handle, command, request_id, asker).await?;
        let Answered::ReplayChanged(range) = answered else {
            return Err(Refusal::mismatch("the start of a replay").into());
        };
        let (first_sequence, last_sequence, gap) = (range.first, range.last, range.gap.map(retention::gap));
        Ok(Response::new(v1::StartReplayResponse { position: Some(position), first_sequence, last_sequence, gap }))
    }

    async fn count_replay(
        &self,
        request: Request<v1::StartReplayRequest>,
    ) -> Result<Response<v1::CountReplayResponse>, Status> {
        let timeout = call::timeout(request.metadata());
        let counting = self.count(retention::replay(request.into_inner())?, timeout);
        // Each part is quick, but there may be millions of events.
        let counted = tokio::time::timeout(timeout, counting).await.map_err(|_| Refusal::read_timeout(timeout))?;
        Ok(Response::new(counted?))
    }

    async fn cancel_replay(
        &self,
        request: Request<v1::CancelReplayRequest>,
    ) -> Result<Response<v1::CancelReplayResponse>, Status> {
        let asker = Asker::of(&request);
        let v1::CancelReplayRequest { request_id, namespace, topic, queue } = request.into_inner();
        let cancel =
            CancelReplay { topic: Some(topic::topic(namespace, topic)?), queue: field::queue_name("queue", queue)? };
        let Changed { position, answered } =
            audit::propose(&self.handle, Command::CancelReplay(cancel), request_id, asker).await?;
        let Answered::ReplayChanged(_) = answered else { return Err(Refusal::mismatch("the end of a replay").into()) };
        Ok(Response::new(v1::CancelReplayResponse { position: Some(position) }))
    }
}
