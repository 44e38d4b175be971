//! A remembered dedup id belongs to a message that exists, in its queue or as a dead letter, or to a finished one. Ids
//! and outcomes are counted.

use super::Image;
use crate::queue::dedup::Ended;
use crate::queue::message::MessageRecord;

pub(super) fn check(image: &Image) -> Result<(), String> {
    for ((queue, id), record) in &image.dedups {
        let is_dead = Ended::of(record).map_err(|fault| fault.to_string())? == Ended::DeadLettered;
        let has_outcome = image.retained_outcomes.contains_key(&(record.place.queue, record.place.sequence));
        if record.has_outcome && !has_outcome || record.over && record.finished && !is_dead && !record.has_outcome {
            return Err(format!("queue {queue}: the dedup id {id:?} leads to nothing: {record:?}"));
        }
        if !image.queues.contains_key(queue) || (record.finished && !is_dead) {
            continue;
        }
        let origin = (record.place.queue, record.place.sequence);
        let at = image.moved.get(&origin).map_or(origin, |place| (place.queue, place.sequence));
        // An ack after the window forgets the id, so only one within it leaves no trace.
        if record.is_light && !record.finished && !record.over && at == origin && !image.messages.contains_key(&at) {
            continue;
        }
        let is_this = |message: &MessageRecord| message.dedup_id == *id && message.dead_letter.is_some() == is_dead;
        if image.messages.get(&at).is_none_or(|(_, message)| !is_this(message)) {
            return Err(format!(
                "queue {queue}: the dedup id {id:?} belongs to {origin:?}, which does not exist: {record:?}"
            ));
        }
    }
    for (at, (_, message)) in image.live() {
        let is_from_here = message.origin.is_none_or(|origin| origin.queue == at.0);
        if message.dedup_id.is_empty() || !is_from_here || message.dead_letter.is_some() {
            continue;
        }
        let origin = message.origin.map_or(at.1, |origin| origin.sequence);
        let record = image.dedups.get(&(at.0, message.dedup_id.clone()));
        if record.is_none_or(|record| record.place.sequence != origin || record.finished) {
            return Err(format!(
                "message {at:?} has the dedup id {:?}, but its record is {record:?}",
                message.dedup_id
            ));
        }
    }
    for (id, q) in &image.queues {
        let ids = image.dedups.keys().filter(|(queue, _)| queue == id).count();
        if u64::try_from(ids) != Ok(q.dedup_ids) {
            return Err(format!("queue {id}: {} dedup ids counted, but {ids} found", q.dedup_ids));
        }
    }
    if u64::try_from(image.namespaces) != Ok(image.header.namespaces) {
        return Err(format!("{} namespaces counted, but {} found", image.header.namespaces, image.namespaces));
    }
    for bucket in &image.header.token_buckets {
        let found = image.tokens.get(&bucket.bucket).copied().unwrap_or_default();
        let shares = image.token_shares.values().flat_map(|share| &share.buckets);
        let counted: u64 = shares.filter(|known| known.bucket == bucket.bucket).map(|known| known.bytes).sum();
        // The first release did not count the bytes of its outcomes.
        let has_uncounted = image.is_from_first_release && found > bucket.bytes;
        if counted != bucket.bytes || (found != bucket.bytes && !has_uncounted) {
            return Err(format!("{bucket:?} counted, but {found} bytes found, and {counted} by shares"));
        }
    }
    match image.tokens.keys().find(|found| image.header.token_buckets.iter().all(|known| known.bucket != **found)) {
        Some(bucket) => Err(format!("the deleted bucket {bucket} still has outcomes")),
        None => Ok(()),
    }
}
