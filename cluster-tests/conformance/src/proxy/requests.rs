//! The requests that an SDK may have merged. The proxy reads them whole.

use bytes::Bytes;
use prost::Message as _;
use ticketrail_proto::v1;
use ticketrail_proto::v1::settlement::Verdict;

use super::PREFIX;

/// Their methods.
pub(super) const MERGED: [&str; 4] = ["Enqueue", "Publish", "Commit", "Settle"];
/// The proxy makes an ack invalid if its output has this field.
pub(crate) const SPOILED: &str = "spoiled";

/// How many messages, events or starts the body of a request has.
pub(super) fn writes(method: &str, body: &[u8]) -> usize {
    let request = body.get(PREFIX..).unwrap_or_default();
    match method {
        "Enqueue" => v1::EnqueueRequest::decode(request).map_or(0, |request| request.messages.len()),
        "Publish" => v1::PublishRequest::decode(request).map_or(0, |request| request.events.len()),
        "Commit" => v1::CommitRequest::decode(request).map_or(0, |request| request.saga.len()),
        _ => 0,
    }
}

/// The body of a request to settle, with too large an output in place of a [`SPOILED`] one. `None`: it has none.
pub(super) fn spoil(body: &[u8]) -> Option<Bytes> {
    let mut request = v1::SettleRequest::decode(body.get(PREFIX..)?).ok()?;
    let begins = format!("{{\"{SPOILED}\"");
    let ack = request.settlements.iter_mut().find_map(|settlement| match &mut settlement.verdict {
        Some(Verdict::Ack(ack)) if ack.output.starts_with(begins.as_bytes()) => Some(ack),
        _ => None,
    })?;
    ack.output = vec![0; 70_000].into();
    let length = u32::try_from(request.encoded_len()).ok()?.to_be_bytes();
    Some([&[0][..], &length, &request.encode_to_vec()].concat().into())
}
