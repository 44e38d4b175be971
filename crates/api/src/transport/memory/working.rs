//! Calls whose one request is decoded and not yet answered. Further ones wait undecoded, and count as unfinished.

use std::sync::{Arc, OnceLock};

use ticketrail_core::limits;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Share;
use crate::status::Refusal;

/// The size of a buffer changes, so a call takes a fraction of it, in so many parts.
const PARTS: usize = 1 << 20;
/// A call has the fields of its request up to three times: decoded, as a command, and as results.
const COPIES: usize = 3;

/// Each class has its own buffers, so that no settlement waits behind new messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::transport) enum Class {
    /// New messages, events and sagas, without a settlement.
    Entering,
    /// A commit with both.
    Mixed,
    /// All other requests.
    #[default]
    Serving,
}

impl Class {
    /// The class of a request that has a message with this full name.
    pub(in crate::transport) fn of_type(name: &str) -> Option<Self> {
        match name {
            ".ticketrail.v1.NewMessage"
            | ".ticketrail.v1.NewEvent"
            | ".ticketrail.v1.StartSagaRequest"
            | ".kubemq.QueueMessage"
            | ".kubemq.Event" => Some(Self::Entering),
            ".ticketrail.v1.Settlement" => Some(Self::Serving),
            _ => None,
        }
    }

    /// The class of a request with messages of both classes.
    pub(in crate::transport) fn and(self, other: Self) -> Self {
        if self == other { self } else { Self::Mixed }
    }

    /// Its part of a buffer of so many `bytes`. New messages have one buffer, and the other classes divide a second one.
    fn part_of(self, bytes: usize) -> usize {
        match self {
            Self::Entering => bytes,
            Self::Mixed | Self::Serving => bytes / 2,
        }
    }
}

/// One buffer for each [`Class`].
#[derive(Debug, Default)]
pub(super) struct PerClass {
    entering: WorkBuffer,
    mixed: WorkBuffer,
    serving: WorkBuffer,
}

impl PerClass {
    fn of(&self, class: Class) -> &WorkBuffer {
        match class {
            Class::Entering => &self.entering,
            Class::Mixed => &self.mixed,
            Class::Serving => &self.serving,
        }
    }
}

/// Buffers for calls of up to 128 KiB, of up to twice as much, and so on, and for those of more than 4 MiB.
#[derive(Debug, Default)]
pub(super) struct PerSize([PerClass; 7]);

impl PerSize {
    fn of(&self, bytes: usize) -> &PerClass {
        let doublings = bytes.div_ceil(128 << 10).next_power_of_two().ilog2() as usize;
        &self.0[doublings.min(self.0.len() - 1)]
    }
}

/// A buffer of a connection, a requester or the node. Most are never used.
#[derive(Debug, Default)]
pub(super) struct WorkBuffer(OnceLock<Arc<Semaphore>>);

impl WorkBuffer {
    fn semaphore(&self) -> Arc<Semaphore> {
        self.0.get_or_init(|| Arc::new(Semaphore::new(PARTS))).clone()
    }

    /// A call that is larger than the `capacity` runs alone.
    fn parts(bytes: usize, capacity: usize) -> u32 {
        (bytes.min(capacity) * PARTS).div_ceil(capacity) as u32
    }

    fn try_take(&self, bytes: usize, capacity: usize) -> Option<OwnedSemaphorePermit> {
        self.semaphore().try_acquire_many_owned(Self::parts(bytes, capacity)).ok()
    }

    async fn take(&self, bytes: usize, capacity: usize) -> Option<OwnedSemaphorePermit> {
        // The semaphore is never closed.
        self.semaphore().acquire_many_owned(Self::parts(bytes, capacity)).await.ok()
    }
}

/// The sizes of a request in bytes, and the class that they count for.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::transport) struct RequestSize {
    pub(in crate::transport) sent: usize,
    pub(in crate::transport) decompressed: usize,
    /// What decoding adds.
    pub(in crate::transport) fields: usize,
    pub(in crate::transport) class: Class,
}

/// Dropping it makes room for the next call.
#[derive(Debug, Default)]
pub(in crate::transport) struct WorkPermit {
    large: Option<OwnedSemaphorePermit>,
    shared: [Option<OwnedSemaphorePermit>; 2],
}

impl WorkPermit {
    pub(in crate::transport) fn is_large(&self) -> bool {
        self.large.is_some()
    }

    /// Long polls and reads have limits of their own, and must not hold up other calls while they wait.
    pub(in crate::transport) fn leave_shared_buffers(&mut self) {
        self.shared = [None, None];
    }
}

impl Share {
    /// Waits until a request may be worked on.
    pub(in crate::transport) async fn permit_to_work(&self, size: RequestSize) -> Result<WorkPermit, Refusal> {
        let (connection, requester, node) = (&*self.0, &*self.1, &*self.0.all.0);
        let most = connection.all.buffers().in_progress();
        let decoded = size.decompressed + size.fields;
        let memory = limits::REQUEST_BYTES + size.decompressed + COPIES * size.fields;
        let is_large = decoded >= limits::LARGE_REQUEST_BYTES;
        // The first small calls of a connection pass those that wait.
        if !is_large
            && let Some(own) = connection.light.try_take(memory, limits::IN_PROGRESS_BYTES_MODEST)
            && let Some(reserve) = node.light.try_take(memory, most.of_all / 2)
        {
            return Ok(WorkPermit { large: None, shared: [Some(own), Some(reserve)] });
        }
        let (mut permit, mut connection_turn, mut waiting) = (WorkPermit::default(), None, None);
        let own = [
            (&mut permit.large, &connection.large, decoded, limits::CONNECTION_LARGE_BYTES),
            (&mut connection_turn, &connection.turn, 1, 1),
        ];
        for (taken, buffer, bytes, capacity) in own.into_iter().skip(usize::from(!is_large)) {
            let buffer = buffer.of(size.class);
            *taken = buffer.try_take(bytes, capacity);
            if taken.is_none() {
                waiting = Some(waiting.map_or_else(|| self.place_to_wait(size.sent, size.class), Ok)?);
                *taken = buffer.take(bytes, capacity).await;
            }
        }
        let shared = [(&requester.working, most.of_requester), (&node.working, most.of_all)]
            .map(|(buffer, capacity)| (buffer.of(size.class), size.class.part_of(capacity)));
        permit.shared = shared.map(|(buffer, capacity)| buffer.try_take(memory, capacity));
        if permit.shared.iter().any(Option::is_none) {
            // The call that has the turn may need what this one has got.
            permit.leave_shared_buffers();
            let _waiting = waiting.map_or_else(|| self.place_to_wait(size.sent, size.class), Ok)?;
            let _size_turn = requester.turn.of(memory).of(size.class).take(1, 1).await;
            for (taken, (buffer, capacity)) in permit.shared.iter_mut().zip(shared) {
                *taken = buffer.take(memory, capacity).await;
            }
        }
        Ok(permit)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::super::Memory;
    use super::*;

    /// A client may have 32 MiB in progress, and the node 64 MiB.
    fn node() -> Memory {
        let memory = Memory::default();
        memory.observe(1 << 30, 0);
        memory
    }

    fn connect(memory: &Memory, host: u8) -> Share {
        memory.share(Some([10, 0, 0, host].into()))
    }

    /// A request whose call takes so many KiB.
    fn request(kib: usize) -> RequestSize {
        let decompressed = (kib << 10) - limits::REQUEST_BYTES - 3_000;
        RequestSize { sent: 100, decompressed, fields: 1_000, class: Class::Entering }
    }

    /// The calls that begin at once on so many new connections.
    fn fill(memory: &Memory, host: u8, connections: usize, kib: usize) -> Vec<WorkPermit> {
        let calls =
            |share: Share| (0..10_000).map_while(move |_| share.permit_to_work(request(kib)).now_or_never()?.ok());
        (0..connections).flat_map(|_| calls(connect(memory, host))).collect()
    }

    #[test]
    fn more_connections_give_a_client_no_more_and_more_clients_give_the_node_no_more() {
        let memory = node();
        let _connected = [1, 2].map(|host| connect(&memory, host));
        let calls = [1, 2, 3].map(|host| fill(&memory, host, 100, 1_024));
        assert_eq!(calls.each_ref().map(Vec::len), [32, 32, 0]);
        assert_eq!(fill(&memory, 1, 1, 16).len(), 16, "a light connection passes");
        assert_eq!(fill(&memory, 1, 1_000, 16).len(), 2_048, "all of them add half");
        drop(calls);
        assert_eq!(fill(&memory, 1, 1, 16).len(), 16 + 2_048, "small calls count too");
    }

    #[tokio::test]
    async fn a_settlement_passes_the_new_messages_that_wait() {
        let memory = node();
        let (share, _other) = (connect(&memory, 1), connect(&memory, 2));
        let _running = [1, 2].map(|host| fill(&memory, host, 100, 1_024));
        let mut waiting = [(); 3].map(|()| Box::pin(share.permit_to_work(request(1_024))));
        for call in &mut waiting {
            assert!(futures::poll!(call).is_pending());
        }
        let begin = |share: &Share, class| share.permit_to_work(RequestSize { class, ..request(1_024) }).now_or_never();
        let commits: Vec<_> = (0..100).map_while(|_| begin(&connect(&memory, 1), Class::Mixed)).collect();
        assert_eq!(commits.len(), 16);
        assert!(matches!(begin(&share, Class::Serving), Some(Ok(_))));
    }

    #[tokio::test]
    async fn a_call_waits_for_one_call_of_each_other_connection() {
        let memory = node();
        let (heavy, light) = (connect(&memory, 1), connect(&memory, 1));
        let mut running = fill(&memory, 1, 100, 1_024);
        let mut many: Vec<_> = (0..100).map(|_| Box::pin(heavy.permit_to_work(request(64)))).collect();
        for call in &mut many {
            running.extend(call.now_or_never().and_then(Result::ok));
        }
        assert_eq!(running.len(), 32 + 4, "the first ones pass");
        let mut one = Box::pin(light.permit_to_work(request(512)));
        assert!(futures::poll!(&mut one).is_pending());
        running.remove(0);
        assert!(matches!(one.now_or_never(), Some(Ok(_))));
    }

    #[tokio::test]
    async fn a_call_waits_for_one_call_of_each_other_size() {
        let memory = node();
        let shares: Vec<_> = (0..20).map(|_| connect(&memory, 1)).collect();
        let mut running = fill(&memory, 1, 100, 1_024);
        let sizes = [1_024; 19].into_iter().chain([300]);
        let mut calls: Vec<_> =
            shares.iter().zip(sizes).map(|(share, kib)| Box::pin(share.permit_to_work(request(kib)))).collect();
        assert!(calls.iter_mut().all(|call| call.now_or_never().is_none()));
        running.truncate(30);
        let permits: Vec<_> = calls.iter_mut().map(|call| call.now_or_never()).collect();
        assert_eq!((0..20).filter(|at| permits[*at].is_some()).collect::<Vec<_>>(), [0, 19]);
    }

    #[test]
    fn calls_that_wait_on_light_connections_leave_the_margin_to_others() {
        let (memory, mib) = (node(), 1 << 20);
        let places = |host| {
            let shares: Vec<_> = (0..20).map(|_| connect(&memory, host)).collect();
            shares
                .iter()
                .flat_map(|share| [(); 2].map(|()| share.place_to_wait(mib, Class::Entering)))
                .flatten()
                .collect::<Vec<_>>()
        };
        let waiting = [1, 2, 3].map(places);
        assert_eq!(waiting.each_ref().map(Vec::len), [32 + 4, 28, 2]);
        assert!(connect(&memory, 1).partial(mib).is_ok(), "a request of the first client can arrive");
        assert!(connect(&memory, 4).place_to_wait(mib, Class::Entering).is_ok(), "a light client can wait");
    }

    #[tokio::test]
    async fn calls_wait_as_they_were_sent_until_too_many_do() {
        let memory = node();
        let share = connect(&memory, 1);
        let mut running = fill(&memory, 1, 100, 1_024);
        let mut next = Box::pin(share.permit_to_work(request(1_024)));
        assert!(futures::poll!(&mut next).is_pending());
        assert_eq!(memory.partial_bytes(), 100);
        let refused = share.permit_to_work(RequestSize { sent: 32 << 20, ..request(1_024) }).now_or_never();
        assert!(matches!(refused, Some(Err(refusal)) if refusal.code == tonic::Code::ResourceExhausted));
        running[0].leave_shared_buffers();
        assert!(matches!(next.now_or_never(), Some(Ok(_))));
        assert_eq!(memory.partial_bytes(), 0);
    }
}
