//! Answers that count against their client until they are sent.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use ticketrail_core::limits;
use tonic::Response;

use super::{Buffers, Connection, Memory, Share};
use crate::status::Refusal;

impl Memory {
    /// The bytes of unsent answers that clients hold far beyond their parts of this memory limit.
    pub(super) fn far_beyond(&self, limit: usize) -> usize {
        let most = Buffers { limit, used: 0 }.unsent().ceiling_of_requester();
        if self.unsent_bytes() <= most {
            return 0;
        }
        // Collected, because dropping a requester takes the lock.
        let requesters: Vec<_> = self.0.requesters.lock().values().filter_map(Weak::upgrade).collect();
        requesters.iter().map(|requester| requester.unsent.load(Ordering::Relaxed).saturating_sub(most)).sum()
    }
}

impl Share {
    /// Counts an answer of this size until it is sent. `None`: there is no room for it.
    pub(crate) fn hold(&self, bytes: usize) -> Option<Held> {
        self.fits(bytes).then(|| self.hold_anyway(bytes))
    }

    /// The same, but only a large answer is refused.
    pub(crate) fn hold_if_small_or_fits(&self, bytes: usize) -> Result<Held, Refusal> {
        let is_allowed = bytes <= limits::SMALL_ANSWER_BYTES || self.fits(bytes);
        is_allowed.then(|| self.hold_anyway(bytes)).ok_or_else(Refusal::unread_answers)
    }

    /// The same for an answer that cannot be undone, so it ignores the limit.
    pub(crate) fn hold_anyway(&self, bytes: usize) -> Held {
        let held = Held { share: self.clone(), bytes, is_apart: self.is_far_beyond() };
        for unsent in held.counters() {
            unsent.fetch_add(bytes, Ordering::Relaxed);
        }
        held
    }

    fn is_far_beyond(&self) -> bool {
        self.1.unsent.load(Ordering::Relaxed) >= self.0.all.buffers().unsent().ceiling_of_requester()
    }

    /// Counts an answer in a protocol other than gRPC, until the last clone of the returned bytes is dropped.
    pub fn unsent(&self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Sending { _held: vec![self.hold_anyway(bytes.len())], bytes })
    }
}

/// An unsent answer. Dropping it frees its memory.
#[derive(Debug)]
pub(crate) struct Held {
    share: Share,
    bytes: usize,
    is_apart: bool,
}

impl Held {
    fn counters(&self) -> [&AtomicUsize; 3] {
        let Connection { all, own, .. } = &*self.share.0;
        [&own.unsent, &self.share.1.unsent, if self.is_apart { &all.0.unsent_apart } else { &all.0.unsent }]
    }

    /// Attaches this to its answer.
    pub(crate) fn with<T>(self, answer: T) -> Response<T> {
        let (mut response, outbox) = (Response::new(answer), Outbox::default());
        outbox.put(self);
        response.extensions_mut().insert(outbox);
        response
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        for unsent in self.counters() {
            unsent.fetch_sub(self.bytes, Ordering::Relaxed);
        }
        self.share.0.room.notify_waiters();
    }
}

/// The answers of one call until their bytes are sent. Travels in the extensions of the response.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outbox(Arc<Mutex<Vec<Held>>>);

impl Outbox {
    /// Adds an answer.
    pub(crate) fn put(&self, held: Held) {
        self.0.lock().push(held);
    }

    /// Attaches the answers to the bytes that contain them. They count until the last clone of these bytes is dropped.
    pub(in crate::transport) fn sending(&self, bytes: Bytes) -> Bytes {
        let held = std::mem::take(&mut *self.0.lock());
        if held.is_empty() { bytes } else { Bytes::from_owner(Sending { bytes, _held: held }) }
    }
}

struct Sending {
    bytes: Bytes,
    _held: Vec<Held>,
}

impl AsRef<[u8]> for Sending {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
