//! Requests that are still arriving, or wait undecoded for their turn.

use std::sync::atomic::Ordering;

use ticketrail_core::limits;
use tonic::Status;

use super::{Class, Connection, Reserved, Share, add_to_all};
use crate::status::Refusal;

/// The memory of a call that waits, without its request.
const CALL_BYTES: usize = 24 << 10;

/// An unfinished request.
#[derive(Debug)]
pub struct Partial {
    share: Share,
    /// Whether it counts among the unfinished calls. Otherwise a reserve holds its [`CALL_BYTES`].
    has_place: bool,
    bytes: usize,
    /// What did not fit into the buffer.
    reserved: Vec<Reserved>,
}

impl Share {
    /// Counts a request of which so many `bytes` have come, for a protocol other than gRPC.
    ///
    /// # Errors
    /// `RESOURCE_EXHAUSTED`: there is no room for it.
    pub fn partial(&self, bytes: usize) -> Result<Partial, Status> {
        Ok(self.wait_with(bytes, Class::Entering)?)
    }

    /// Counts an unfinished request. `None`: there are too many.
    pub(in crate::transport) fn wait(&self, class: Class) -> Option<Partial> {
        let (Connection { all, own, .. }, requester) = (&*self.0, &*self.1);
        let counters = [
            (&own.waiting, limits::PARTIAL_CALLS_OF_ADDRESS),
            (&requester.waiting, limits::PARTIAL_CALLS_OF_ADDRESS),
            (&all.0.waiting, limits::PARTIAL_CALLS),
        ];
        let has_place = self.add_call(counters, limits::PARTIAL_CALLS_MODEST);
        let placed = has_place.then(|| Partial { share: self.clone(), has_place, bytes: 0, reserved: Vec::new() });
        placed.or_else(|| self.wait_in_reserve(0, class))
    }

    fn wait_in_reserve(&self, bytes: usize, class: Class) -> Option<Partial> {
        let reserved = vec![self.reserve(CALL_BYTES + bytes, class)?];
        Some(Partial { share: self.clone(), has_place: false, bytes: 0, reserved })
    }

    /// Counts an unfinished request of so many `bytes`.
    pub(in crate::transport) fn wait_with(&self, bytes: usize, class: Class) -> Result<Partial, Refusal> {
        let mut partial = self.wait(class).ok_or_else(Refusal::too_many_requests)?;
        partial.grow(bytes, class).then_some(partial).ok_or_else(Refusal::too_many_requests)
    }

    /// Counts a request that waits for its permit. Such requests stay long, and on many light connections they would fill the margin that
    /// others need to arrive. So they pass a requester's limit only one to a connection, and the node's only for a light requester.
    pub(super) fn place_to_wait(&self, bytes: usize, class: Class) -> Result<Partial, Refusal> {
        let place = self.wait_with(bytes, Class::Entering).ok().filter(|_| {
            let most = self.0.all.buffers().partial();
            let (calls, of_requester) =
                (self.0.own.waiting.load(Ordering::Relaxed), self.1.partial.load(Ordering::Relaxed));
            let fits_requester = calls == 1 || of_requester <= most.of_requester;
            let fits_node = of_requester <= limits::PARTIAL_BYTES_MODEST || self.0.all.partial_bytes() <= most.of_all;
            fits_requester && fits_node
        });
        place.or_else(|| self.wait_in_reserve(bytes, class)).ok_or_else(Refusal::too_many_requests)
    }
}

impl Partial {
    /// Counts more bytes of the request.
    ///
    /// # Errors
    /// `RESOURCE_EXHAUSTED`: there is no room for them.
    pub fn add(&mut self, bytes: usize) -> Result<(), Status> {
        if self.grow(bytes, Class::Entering) { Ok(()) } else { Err(Refusal::too_many_requests().into()) }
    }

    /// Counts more bytes of the request. Returns false if there is no room for them.
    pub(in crate::transport) fn grow(&mut self, bytes: usize, class: Class) -> bool {
        let (Connection { all, own, .. }, requester) = (&*self.share.0, &*self.share.1);
        let most = all.buffers().partial();
        let counters = [
            (&own.partial, limits::PARTIAL_BYTES),
            (&requester.partial, most.of_requester),
            (&all.0.partial, most.of_all),
        ];
        if add_to_all(counters, bytes, limits::PARTIAL_BYTES_MODEST) {
            self.bytes += bytes;
            return true;
        }
        self.share.reserve(bytes, class).map(|reserved| self.reserved.push(reserved)).is_some()
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        let (Connection { all, own, .. }, requester) = (&*self.share.0, &*self.share.1);
        for partial in [&own.partial, &requester.partial, &all.0.partial] {
            partial.fetch_sub(self.bytes, Ordering::Relaxed);
        }
        for waiting in [&own.waiting, &requester.waiting, &all.0.waiting] {
            waiting.fetch_sub(usize::from(self.has_place), Ordering::Relaxed);
        }
    }
}
