//! Requests without a session. The caller names each by 16 bytes of its own. Their outcomes are stored in buckets of
//! the lease clock, which are deleted as a whole (docs/semantics.md "Request ids").

use prost::Message;

use crate::entry::RequestId;
use crate::fault::{Error, Fault};
use crate::first_release::rules::{self as first_release, Rules};
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::rejection::{LimitReached, Rejection, invalid};
use crate::reply::Reply;
use crate::session::outcomes;
use crate::session::outcomes::OutcomeRecord;
use crate::state::Txn;

/// The size of the outcomes of one bucket.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct TokenBucket {
    /// The bucket: the lease clock divided by [`crate::limits::TOKEN_BUCKET_MS`].
    #[prost(uint64, tag = "1")]
    pub bucket: u64,
    /// How many there are. Only the first release counted them.
    #[prost(uint64, tag = "2")]
    pub count: u64,
    /// Their bytes, keys included.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
}

/// The size of a share's outcomes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct TokenShareRecord {
    /// By bucket, oldest first. Deleted buckets do not count.
    #[prost(message, repeated, tag = "1")]
    pub buckets: Vec<TokenBucket>,
}

/// The key of a request's outcome.
pub(crate) fn token_key(bucket: u64, high: u64, low: u64) -> Key {
    Builder::new(Tag::RequestToken).number(bucket).number(high).number(low).0
}

pub(crate) fn token_share_key(share: u32) -> Key {
    Builder::new(Tag::RequestTokenShare).number(share.into()).0
}

/// Buckets in which an outcome is looked for: the current one and the one before.
const BUCKETS: u64 = 2;

fn bucket(txn: &Txn<'_>) -> u64 {
    txn.header.lease_ms.checked_div(limits::TOKEN_BUCKET_MS).unwrap_or_default()
}

/// The first outcome of a repeated request; `None`: the request is new.
pub(crate) fn find(txn: &mut Txn<'_>, id: &RequestId) -> Result<Option<Reply>, Error> {
    if id.seq != 0 {
        return Err(invalid("request_id", "expected a session or 16 bytes, but there are both").into());
    }
    if id.token_high == 0 && id.token_low == 0 {
        let reason = "expected a session or 16 bytes that are not all 0, but got neither";
        return Err(invalid("request_id", reason).into());
    }
    if id.share >= limits::SESSION_SHARES {
        return Err(invalid("request_id", format!("expected a share below {}", limits::SESSION_SHARES)).into());
    }
    if let Some(outcome) = stored(txn, id.token_high, id.token_low)?
        && !is_planted(Bug::RepeatRunsAgain)
    {
        return outcomes::repeat(txn, id, outcome).map(Some);
    }
    let oldest = oldest(txn);
    if txn.rules == Rules::FirstRelease {
        first_release::check_room_for_token(&txn.header, oldest)?;
        return Ok(None);
    }
    // The same rule as for sessions: a share may hold as much as is free.
    let held = live(&share(txn, id)?.buckets, oldest);
    if held >= limits::TOKEN_OUTCOME_BYTES.saturating_sub(live(&txn.header.token_buckets, oldest)) {
        return Err(Rejection::RequestIdsFull(LimitReached { limit: limits::TOKEN_OUTCOME_BYTES }).into());
    }
    Ok(None)
}

/// The record of a request's share.
fn share(txn: &Txn<'_>, id: &RequestId) -> Result<TokenShareRecord, Fault> {
    Ok(txn.record("what a share holds", &keys::token_share(id.share))?.unwrap_or_default())
}

/// Bytes in buckets that still count. The next tick deletes the older ones.
fn live(buckets: &[TokenBucket], oldest: u64) -> u64 {
    buckets.iter().filter(|known| known.bucket >= oldest).map(|known| known.bytes).fold(0, u64::saturating_add)
}

/// The oldest bucket that still counts.
fn oldest(txn: &Txn<'_>) -> u64 {
    let buckets = match txn.rules {
        Rules::FirstRelease => first_release::TOKEN_BUCKETS,
        Rules::Current => BUCKETS,
    };
    bucket(txn).saturating_sub(buckets.saturating_sub(1))
}

fn stored(txn: &Txn<'_>, high: u64, low: u64) -> Result<Option<OutcomeRecord>, Fault> {
    let oldest = oldest(txn);
    for known in txn.header.token_buckets.iter().filter(|known| known.bucket >= oldest) {
        let key = keys::token(known.bucket, high, low);
        if let Some(outcome) = txn.record("the outcome of a request", &key)? {
            return Ok(Some(outcome));
        }
    }
    Ok(None)
}

/// Keeps the outcome of a request that was carried out, if it had an effect.
pub(crate) fn remember(txn: &mut Txn<'_>, id: &RequestId, reply: &mut Reply) -> Result<(), Fault> {
    if !reply.answered.as_ref().is_some_and(outcomes::has_effect) {
        return Ok(());
    }
    let now = bucket(txn);
    if txn.rules == Rules::FirstRelease {
        first_release::remember_token(txn, now, id, reply);
        return Ok(());
    }
    let key = keys::token(now, id.token_high, id.token_low);
    let value = outcomes::with_outcome(id, reply, OutcomeRecord::encode_to_vec);
    let bytes = u64::try_from(key.len().saturating_add(value.len())).unwrap_or(u64::MAX);
    txn.overlay.put(key, value);
    count(&mut txn.header.token_buckets, now, bytes);
    let mut share = share(txn, id)?;
    let oldest = oldest(txn);
    share.buckets.retain(|known| known.bucket >= oldest);
    count(&mut share.buckets, now, bytes);
    txn.put(keys::token_share(id.share), &share);
    Ok(())
}

fn count(buckets: &mut Vec<TokenBucket>, now: u64, bytes: u64) {
    match buckets.iter_mut().find(|known| known.bucket == now) {
        Some(known) => known.bytes = known.bytes.saturating_add(bytes),
        None => buckets.push(TokenBucket { bucket: now, count: 0, bytes }),
    }
}

/// Deletes the buckets that are over. No outcome is ever added to them again: the lease clock never goes back.
pub(crate) fn drop_old(txn: &mut Txn<'_>) {
    let oldest = oldest(txn);
    let old: Vec<TokenBucket> = txn.header.token_buckets.extract_if(.., |known| known.bucket < oldest).collect();
    for known in old {
        txn.overlay.delete_range(keys::token(known.bucket, 0, 0), keys::token(known.bucket.saturating_add(1), 0, 0));
    }
}

/// When the oldest bucket is over, on the lease clock.
pub(crate) fn next_drop(buckets: &[TokenBucket]) -> Option<u64> {
    buckets.first().map(|known| known.bucket.saturating_add(BUCKETS).saturating_mul(limits::TOKEN_BUCKET_MS))
}

/// Whether the outcome of a request is stored. Then only `apply` may answer it.
pub(crate) fn seen(txn: &Txn<'_>, high: u64, low: u64) -> Result<bool, Fault> {
    Ok(stored(txn, high, low)?.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::header::Header;
    use crate::state::view::MemView;
    use crate::{LogPosition, Write};

    /// A state in which the shares from 0 on hold so many bytes in the current bucket.
    fn held(shares: &[u64]) -> MemView {
        let bucket = |bytes| vec![TokenBucket { bucket: 9, count: 0, bytes }];
        let token_buckets = bucket(shares.iter().sum());
        let lease_ms = 9 * limits::TOKEN_BUCKET_MS;
        let header = Header { format: 3, lease_ms, token_buckets, ..Header::default() };
        let mut writes = vec![(keys::header(), header.encode_to_vec())];
        writes.extend(shares.iter().zip(0..).map(|(bytes, share)| {
            (keys::token_share(share), TokenShareRecord { buckets: bucket(*bytes) }.encode_to_vec())
        }));
        let mut view = MemView::default();
        let put = |(key, value): (keys::Key, Vec<u8>)| Write::Put { key: key.into(), value: value.into() };
        view.commit(&writes.into_iter().map(put).collect());
        view
    }

    fn is_admitted(view: &MemView, share: u32) -> bool {
        let mut txn = Txn::begin(view, LogPosition { term: 1, index: 1 }).unwrap();
        let id = RequestId { token_low: 7, share, ..RequestId::default() };
        match find(&mut txn, &id) {
            Ok(None) => true,
            Err(Error::Rejected(Rejection::RequestIdsFull(_))) => false,
            Ok(Some(_)) | Err(_) => panic!("neither new nor full"),
        }
    }

    #[test]
    fn a_share_may_hold_as_much_as_is_free() {
        const HALF: u64 = limits::TOKEN_OUTCOME_BYTES / 2;
        assert!(is_admitted(&held(&[HALF - 1]), 0));
        // A client that has used up its share harms only itself.
        let greedy = held(&[HALF]);
        assert!(!is_admitted(&greedy, 0));
        assert!(is_admitted(&greedy, 1));
        let two = held(&[HALF, HALF / 2]);
        assert_eq!([0, 1, 2].map(|share| is_admitted(&two, share)), [false, false, true]);
    }
}
