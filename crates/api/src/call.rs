//! What all calls share: timeouts, request ids and the freshness of reads.

use std::future::Future;
use std::time::Duration;

use ticketrail_core::command::AuditNote;
use ticketrail_core::query::Clock;
use ticketrail_core::{Answer, Answered, Command, GroupId, Query, Reply};
use ticketrail_node::Handle;
use ticketrail_node::call::{Call, CallError, Done, Freshness, Origin};
use ticketrail_proto::v1;
use tonic::metadata::MetadataMap;

use crate::convert::field::{self, timestamp_of_ms};
use crate::refused::RefusalLabels;
use crate::status::{FieldError, Refusal};

/// The timeout of a call without `grpc-timeout`.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
/// The longest timeout of any call. It is longer than the longest wait of a receive.
const TIMEOUT_MAX: Duration = Duration::from_secs(90);
/// Time kept back from the client's timeout, so that the answer arrives before the client gives up.
const TIMEOUT_RESERVE: Duration = Duration::from_millis(50);
/// The most time kept back from a long wait.
const WAIT_RESERVE: Duration = Duration::from_millis(300);

/// How long the node may take: the client's `grpc-timeout` less the time for the answer to travel. If the node took all
/// of it, the transport would answer first, and could not say whether the call has had an effect.
pub(crate) fn timeout(metadata: &MetadataMap) -> Duration {
    deadline(metadata).unwrap_or(TIMEOUT_DEFAULT).min(TIMEOUT_MAX)
}

/// The client's `grpc-timeout` less the time for the answer to travel. `None`: the client set no timeout.
pub(crate) fn deadline(metadata: &MetadataMap) -> Option<Duration> {
    let timeout = parse_timeout(metadata.get("grpc-timeout")?.to_str().ok()?)?;
    Some(timeout.saturating_sub(TIMEOUT_RESERVE.min(timeout / 4)))
}

/// How long a receive may wait within `deadline`, so that an empty answer still arrives in time. A longer wait leaves
/// more time for the answer: the last moments of a wait are worth little, and on a busy machine an answer takes longer.
pub(crate) fn wait_within(deadline: Duration) -> Duration {
    let reserve = (deadline / 20).clamp(TIMEOUT_RESERVE, WAIT_RESERVE);
    deadline.saturating_sub(reserve.min(deadline / 4))
}

/// Parses a `grpc-timeout` such as `200m` or `5S`: at most eight digits and a unit, as [gRPC over HTTP/2] defines it.
/// `None` for any other text.
///
/// [gRPC over HTTP/2]: https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md#requests
pub fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3_600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

/// Proposes a command, and waits for its answer.
pub(crate) async fn propose(
    handle: &Handle,
    command: Command,
    request_id: Option<v1::RequestId>,
    timeout: Duration,
) -> Result<Changed, Refusal> {
    propose_noted(handle, command, request_id, timeout, None).await
}

/// The same for a change by an operator, with what the audit log is to know of it.
pub(crate) async fn propose_noted(
    handle: &Handle,
    command: Command,
    request_id: Option<v1::RequestId>,
    timeout: Duration,
    audit: Option<Box<AuditNote>>,
) -> Result<Changed, Refusal> {
    let (id, repeat) = field::request_id(request_id)?;
    submit(handle, Call { command, id, repeat, timeout, audit, fences: Vec::new() }).await
}

/// The same, with a request id that has been decoded already.
pub(crate) async fn submit(handle: &Handle, call: Call) -> Result<Changed, Refusal> {
    let (asked, repeat) = (RefusalLabels::of(&call.command), call.repeat);
    let done = handle.call(call).await.map_err(|error| {
        let mut refusal = Refusal::from(error);
        if repeat && refusal.is_sealed() {
            // The earlier attempt may have reached the successor.
            (refusal.code, refusal.reason) = (tonic::Code::DeadlineExceeded, ticketrail_proto::reason::UNKNOWN_OUTCOME);
        }
        asked.all(handle, &refusal);
        refusal
    })?;
    // The refusals of a repeated request were counted with its first answer.
    if let Some(Answered::Committed(committed)) = &done.reply.answered
        && !done.reply.replayed
    {
        asked.some(handle, committed);
    }
    changed(done)
}

/// Checks a change, and makes none.
pub(crate) async fn validate(handle: &Handle, command: Command, timeout: Duration) -> Result<(), Refusal> {
    let query = Query::Validate(Box::new(command));
    let (answer, _) = ask(handle, query, Freshness::Linearizable, timeout).await?;
    let Answer::Rejection(rejection) = answer else { return Err(Refusal::mismatch("a validation")) };
    rejection.map_or(Ok(()), |rejection| Err(Refusal::from(&rejection)))
}

/// Extracts the result of a change from the node's answer.
pub(crate) fn changed(Done { reply, origin }: Done) -> Result<Changed, Refusal> {
    let Some(answered) = reply.answered.clone() else { return Err(Refusal::mismatch("an answer to a change")) };
    Ok(Changed { position: position(&reply, origin), answered })
}

/// The result of a change, with its log position.
pub(crate) struct Changed {
    pub(crate) position: v1::Position,
    pub(crate) answered: Answered,
}

/// The log position of a change, in protobuf.
pub(crate) fn position(reply: &Reply, origin: Origin) -> v1::Position {
    v1::Position {
        index: reply.index,
        ordinal: reply.ordinal,
        cluster_time: Some(timestamp_of_ms(reply.at_ms)),
        node_id: origin.node,
        term: origin.term,
        replayed: reply.replayed,
    }
}

/// The node that answered, in protobuf.
pub(crate) fn origin(origin: Origin) -> v1::Origin {
    v1::Origin { node_id: origin.node, term: origin.term }
}

/// How fresh the answer to a read must be.
pub(crate) fn freshness(stale_ok: bool) -> Freshness {
    if stale_ok { Freshness::StaleOk } else { Freshness::Linearizable }
}

/// Sends a query to the node.
pub(crate) async fn ask(
    handle: &Handle,
    query: Query,
    freshness: Freshness,
    timeout: Duration,
) -> Result<(Answer, Origin), Refusal> {
    within(timeout, handle.query(query, freshness)).await
}

pub(crate) async fn within<T>(
    timeout: Duration,
    read: impl Future<Output = Result<T, CallError>>,
) -> Result<T, Refusal> {
    match tokio::time::timeout(timeout, read).await {
        // A read has no outcome that could be unknown, and no request id.
        Ok(Err(CallError::Unknown)) | Err(_) => Err(Refusal::read_timeout(timeout)),
        Ok(answer) => Ok(answer?),
    }
}

/// The node's clocks for a namespace, to compute ages from. Each Raft group has its own.
pub(crate) async fn clock(handle: &Handle, namespace: &str, timeout: Duration) -> Result<Clock, Refusal> {
    let handle = handle.in_raft_group(GroupId::of_namespace(namespace));
    let (answer, _) = ask(&handle, Query::Clock, Freshness::StaleOk, timeout).await?;
    let Answer::Clock(clock) = answer else { return Err(Refusal::mismatch("the clocks")) };
    Ok(clock)
}

/// Whether a receive waits for a queue of this namespace that does not exist. It does if an enqueue would create the queue.
pub(crate) async fn makes_queues(
    handle: &Handle,
    namespace: &str,
    freshness: Freshness,
    timeout: Duration,
) -> Result<bool, Refusal> {
    let query = Query::Namespace(namespace.to_owned());
    let (answer, _) = ask(handle, query, freshness, timeout).await?;
    let Answer::Namespaces(found) = answer else { return Err(Refusal::mismatch("a namespace")) };
    Ok(found.first().is_none_or(|info| info.auto_create))
}

/// Checks the size of a page.
pub(crate) fn page_size(value: u32) -> Result<usize, FieldError> {
    let size = field::count("page_size", value, 100, ticketrail_core::limits::PAGE)?;
    Ok(usize::try_from(size).unwrap_or(ticketrail_core::limits::PAGE))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(timeout: &'static str) -> MetadataMap {
        let mut metadata = MetadataMap::new();
        metadata.insert("grpc-timeout", tonic::metadata::MetadataValue::from_static(timeout));
        metadata
    }

    #[test]
    fn the_clients_deadline_is_kept_with_a_reserve_for_the_answer() {
        assert_eq!(timeout(&MetadataMap::new()), TIMEOUT_DEFAULT);
        assert_eq!(timeout(&with("5S")), Duration::from_millis(4_950));
        assert_eq!(timeout(&with("100m")), Duration::from_millis(75));
        assert_eq!(timeout(&with("1H")), TIMEOUT_MAX);
        assert_eq!(timeout(&with("99999999H")), TIMEOUT_MAX);
        assert_eq!(deadline(&with("2000000u")), Some(Duration::from_millis(1_950)));
        assert_eq!(deadline(&MetadataMap::new()), None);
        assert_eq!(wait_within(Duration::from_millis(500)), Duration::from_millis(450));
        assert_eq!(wait_within(Duration::from_secs(2)), Duration::from_millis(1_900));
        assert_eq!(wait_within(Duration::from_secs(60)), Duration::from_millis(59_700));
        assert_eq!(wait_within(Duration::ZERO), Duration::ZERO);
    }

    #[test]
    fn other_texts_are_no_timeouts() {
        for wrong in ["", "S", "5", "5s", "-5S", "123456789S", "5 S", "+5S"] {
            assert_eq!(parse_timeout(wrong), None, "{wrong}");
        }
    }

    #[tokio::test]
    async fn a_read_that_never_ends_is_a_timeout() {
        let read = std::future::pending::<Result<(), CallError>>();
        let refusal = within(Duration::from_millis(1), read).await.unwrap_err();
        assert_eq!((refusal.code, refusal.reason), (tonic::Code::DeadlineExceeded, "TIMEOUT"));
    }
}
