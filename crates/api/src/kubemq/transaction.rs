//! Transactions: the messages of one poll, until they are settled. Any stream of this server can settle them, because some SDKs open a
//! new stream for that. They end with the stream that polled.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_core::command::QueueRef;
use tokio::time::Instant;

use super::renewal::{Due, Renewal};
use super::work::{Lease, Taken};

/// All open transactions of this server, by their ids.
#[derive(Default)]
pub(super) struct Transactions(Mutex<HashMap<String, Open>>);

/// The unsettled messages of a transaction.
struct Open {
    leases: BTreeMap<u64, Lease>,
    /// When the last lease is over.
    ends: Instant,
    /// `None`: the leases end when they are over.
    renewal: Option<Renewal>,
    /// The sequences of messages whose leases are not renewed any more.
    lapsing: BTreeSet<u64>,
}

/// Which messages of a transaction a request is about.
pub(super) enum Which {
    All,
    /// Those with these sequences.
    Some(Vec<i64>),
}

/// The error for a transaction that is not open.
const CLOSED: &str = "transaction is completed or transaction id not found";

impl Transactions {
    /// Opens a transaction. Its id is unguessable, because it is part of a lease. `None`: there is nothing to settle.
    pub(super) fn open(&self, taken: &[Taken], now: Instant) -> Option<String> {
        let leased = taken.iter().filter(|taken| !taken.lease.token.is_empty());
        let leases: BTreeMap<u64, Lease> = leased.map(|taken| (taken.sequence, taken.lease.clone())).collect();
        let token = &leases.values().next()?.token;
        let id = base16ct::lower::encode_string(&token.iter().rev().take(16).copied().collect::<Vec<u8>>());
        let longest = taken.iter().map(|taken| taken.remaining_ms).max().unwrap_or(0);
        let ends = now + Duration::from_millis(longest);
        self.0.lock().insert(id.clone(), Open { leases, ends, renewal: None, lapsing: BTreeSet::new() });
        Some(id)
    }

    /// Has the leases of a transaction renewed. Its messages are from `queue`.
    pub(super) fn keep(&self, id: &str, queue: QueueRef, now: Instant) {
        if let Some(open) = self.0.lock().get_mut(id) {
            open.renewal = Renewal::new(queue, open.ends.saturating_duration_since(now), now);
        }
    }

    /// The leases of a transaction, if it is time to renew them.
    pub(super) fn due(&self, id: &str, now: Instant) -> Option<Due> {
        let all = self.0.lock();
        let open = all.get(id)?;
        let queue = open.renewal.as_ref().filter(|renewal| renewal.is_due(now))?.queue.clone();
        let mut leases = open.leases.clone();
        leases.retain(|sequence, _| !open.lapsing.contains(sequence));
        (!leases.is_empty()).then(|| Due { transaction: id.to_owned(), queue, leases })
    }

    /// Notes that leases of a transaction were renewed.
    pub(super) fn renewed(&self, id: &str, now: Instant) {
        if let Some(Open { ends, renewal: Some(renewal), .. }) = self.0.lock().get_mut(id) {
            *ends = renewal.renewed(now);
        }
    }

    /// Lets the leases of some messages run out. Until then they can be settled.
    pub(super) fn stop_renewing(&self, id: &str, sequences: impl IntoIterator<Item = u64>) {
        if let Some(open) = self.0.lock().get_mut(id) {
            open.lapsing.extend(sequences);
        }
    }

    /// The same for the messages of a settlement that has failed.
    pub(super) fn give_up(&self, id: &str, which: &Which) {
        if let Some(Open { leases, lapsing, .. }) = self.0.lock().get_mut(id) {
            match which {
                Which::All => lapsing.extend(leases.keys()),
                Which::Some(sequences) => {
                    let sequences = sequences.iter().filter_map(|sequence| u64::try_from(*sequence).ok());
                    lapsing.extend(sequences.filter(|sequence| leases.contains_key(sequence)));
                }
            }
        }
    }

    /// Whether a transaction has unsettled messages.
    pub(super) fn is_open(&self, id: &str) -> bool {
        self.0.lock().contains_key(id)
    }

    /// The unsettled messages among `which`. If one of them is none of this transaction, it is named, too.
    pub(super) fn leases(&self, id: &str, which: &Which) -> Result<(BTreeMap<u64, Lease>, Option<i64>), String> {
        let open = self.0.lock();
        let leases = &open.get(id).ok_or(CLOSED)?.leases;
        let Which::Some(sequences) = which else { return Ok((leases.clone(), None)) };
        let mut found = BTreeMap::new();
        for sequence in sequences {
            let known = u64::try_from(*sequence).ok().and_then(|sequence| leases.get_key_value(&sequence));
            match known {
                Some((sequence, lease)) => found.insert(*sequence, lease.clone()),
                None => return Ok((found, Some(*sequence))),
            };
        }
        Ok((found, None))
    }

    /// Notes that messages are settled. Returns whether the transaction is complete.
    pub(super) fn settled(&self, id: &str, sequences: impl Iterator<Item = u64>) -> bool {
        let mut open = self.0.lock();
        let Some(transaction) = open.get_mut(id) else { return true };
        for sequence in sequences {
            transaction.leases.remove(&sequence);
        }
        let is_complete = transaction.leases.is_empty();
        if is_complete {
            open.remove(id);
        }
        is_complete
    }

    /// Ends a transaction, and returns its unsettled messages.
    pub(super) fn close(&self, id: &str) -> Vec<Lease> {
        self.0.lock().remove(id).map(|open| open.leases.into_values().collect()).unwrap_or_default()
    }

    /// Forgets a transaction whose leases are over. Returns whether it is gone.
    pub(super) fn forget_if_over(&self, id: &str, now: Instant) -> bool {
        let mut open = self.0.lock();
        let is_over = open.get(id).is_none_or(|open| open.ends <= now);
        if is_over {
            open.remove(id);
        }
        is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(sequences: &[u64]) -> Vec<Taken> {
        let taken = |sequence: &u64| Taken {
            sequence: *sequence,
            lease: Lease {
                id: format!("1.1.m4.{sequence}").parse().unwrap(),
                token: vec![u8::try_from(*sequence).unwrap(); 37].into(),
            },
            remaining_ms: 1_000,
            message: Default::default(),
        };
        sequences.iter().map(taken).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_transaction_is_open_until_its_last_message_is_settled() {
        let open = Transactions::default();
        let id = open.open(&taken(&[1, 2, 3]), Instant::now()).unwrap();
        assert_eq!(open.open(&[], Instant::now()), None);
        let some = |sequences: &[i64]| {
            let (found, unknown) = open.leases(&id, &Which::Some(sequences.to_vec())).unwrap();
            (found.into_keys().collect::<Vec<_>>(), unknown)
        };
        assert_eq!(some(&[3, 1]), (vec![1, 3], None));
        assert_eq!(some(&[1, 9, 3]), (vec![1], Some(9)), "what comes before an unknown one is settled");
        assert_eq!(some(&[-1]), (vec![], Some(-1)));
        assert!(!open.settled(&id, [1, 3].into_iter()));
        assert_eq!(open.leases(&id, &Which::All).unwrap().0.len(), 1);
        assert!(open.settled(&id, [2].into_iter()));
        assert_eq!(open.leases(&id, &Which::All), Err(CLOSED.to_owned()));
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_left_goes_back_and_is_not_kept_for_ever() {
        let open = Transactions::default();
        let [first, second] = [&[1, 2], &[3, 4]].map(|sequences| open.open(&taken(sequences), Instant::now()).unwrap());
        assert_eq!(open.close(&first).len(), 2);
        assert!(!open.forget_if_over(&second, Instant::now()));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(open.forget_if_over(&second, Instant::now()));
        assert!(open.close(&second).is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewed_transaction_outlives_its_first_lease() {
        let (open, polled) = (Transactions::default(), Instant::now());
        let after = |seconds| polled + Duration::from_secs(seconds);
        let id = open.open(&taken(&[1, 2, 3]), polled).unwrap();
        let due = |seconds| open.due(&id, after(seconds)).map(|due| due.leases.into_keys().collect::<Vec<_>>());
        assert_eq!(due(10), None, "it is not kept");
        open.keep(&id, QueueRef::default(), polled);
        open.settled(&id, [1].into_iter());
        open.stop_renewing(&id, [2]);
        assert_eq!([due(0), due(10)], [None, Some(vec![3])]);
        open.renewed(&id, after(10));
        assert_eq!([due(11), due(30)], [None, Some(vec![3])]);
        assert!(!open.forget_if_over(&id, after(69)) && open.forget_if_over(&id, after(70)));
    }
}
