//! After a change of its key settings, a queue reviews its held keys, page by page. The others notice the change in their turn.

use crate::effect::Effect;
use crate::fault::Fault;
use crate::feature::Feature;
use crate::ids::QueueId;
use crate::keys::{self, Tag};
use crate::limits;
use crate::queue::index;
use crate::queue::key::record::{KeyRecord, KeyState, name_in, record_key};
use crate::records::decode;
use crate::state::Txn;
use crate::time::timer::Timer;

/// Reviews the first page. A review that is under way begins again.
pub(crate) fn start(txn: &mut Txn<'_>, queue: QueueId) -> Result<(), Fault> {
    if !txn.header.has(Feature::KeyReviews) || txn.existing_queue(queue)?.record.key_stats().held_keys == 0 {
        return Ok(());
    }
    match &mut txn.queue_mut(queue)?.record.key_counters().review_from {
        Some(from) => from.clear(),
        None => review_page(txn, queue, "")?,
    }
    Ok(())
}

/// The timer for the next page has fired.
pub(crate) fn fire(txn: &mut Txn<'_>, queue: QueueId) -> Result<(), Fault> {
    if txn.queue(queue)?.is_none() {
        return Ok(());
    }
    let from = txn.queue_mut(queue)?.record.key_counters().review_from.take();
    from.map_or(Ok(()), |from| review_page(txn, queue, &from))
}

fn review_page(txn: &mut Txn<'_>, queue: QueueId, from: &str) -> Result<(), Fault> {
    let (_, end) = keys::of_queue(Tag::KeyRecord, queue);
    let purged_below = txn.existing_queue(queue)?.record.purged_below;
    let with_next = limits::KEYS_REVIEWED.saturating_add(1);
    let mut found = txn.overlay.scan(&record_key(queue, from), &end, with_next)?.into_iter();
    for (key, value) in found.by_ref().take(limits::KEYS_REVIEWED) {
        let record = decode::<KeyRecord>("a key", &key, value)?.after_purges(purged_below);
        if record.ready() > 0 && record.offered == 0 {
            KeyState::load(txn, queue, &name_in(&key)?)?.review(txn)?;
        }
    }
    if let Some((next, _)) = found.next() {
        txn.queue_mut(queue)?.record.key_counters().review_from = Some(name_in(&next)?);
        index::set_timer(txn, Timer::KeyReview { due: txn.header.cluster_ms.saturating_add(1), queue });
        txn.effects.push(Effect::Punctual(txn.header.cluster_ms.saturating_add(1)));
    }
    Ok(())
}
