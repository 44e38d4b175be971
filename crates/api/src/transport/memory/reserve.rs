//! Room that new messages cannot take. If sends could shut out acks, leases would expire, and work would be done twice.

use std::sync::atomic::{AtomicUsize, Ordering};

use ticketrail_core::limits;

use super::{Class, Connection, Share, add_to_all};

/// The bytes in the reserves of a requester or the node. Commits have their own, because a bulk of them can fill it.
#[derive(Debug, Default)]
pub(super) struct Reserves {
    mixed: AtomicUsize,
    serving: AtomicUsize,
}

impl Reserves {
    fn of(&self, class: Class) -> Option<&AtomicUsize> {
        match class {
            Class::Entering => None,
            Class::Mixed => Some(&self.mixed),
            Class::Serving => Some(&self.serving),
        }
    }
}

/// Bytes that count for a reserve until this is dropped.
#[derive(Debug)]
pub(super) struct Reserved {
    share: Share,
    class: Class,
    bytes: usize,
}

impl Share {
    /// Counts `bytes` of a request that has found no room in its buffer. `None`: its class has no reserve, or that is full too.
    pub(super) fn reserve(&self, bytes: usize, class: Class) -> Option<Reserved> {
        let (Connection { all, own, .. }, requester) = (&*self.0, &*self.1);
        let most = all.buffers().reserve();
        let has_room = add_to_all(
            [(requester.reserves.of(class)?, most.of_requester), (all.0.reserves.of(class)?, most.of_all)],
            bytes,
            limits::PARTIAL_BYTES_MODEST,
        );
        has_room.then(|| {
            own.reserved.fetch_add(bytes, Ordering::Relaxed);
            Reserved { share: self.clone(), class, bytes }
        })
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        let (Connection { all, own, .. }, requester) = (&*self.share.0, &*self.share.1);
        let reserves = [&requester.reserves, &all.0.reserves].map(|reserves| reserves.of(self.class));
        for bytes in reserves.into_iter().flatten().chain([&own.reserved]) {
            bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Memory;
    use super::*;

    const MIB: usize = 1 << 20;

    fn node() -> Memory {
        let memory = Memory::default();
        memory.observe(1 << 30, 0);
        memory
    }

    /// What `take` gets on new connections from this host, until it is refused.
    fn all<T>(memory: &Memory, host: u8, take: impl Fn(&Share) -> Option<T>) -> Vec<T> {
        std::iter::from_fn(|| take(&memory.share(Some([10, 0, 0, host].into())))).collect()
    }

    #[test]
    fn each_class_has_a_reserve_of_which_a_client_gets_half() {
        let memory = node();
        let fill = |class| [1, 2, 3].map(|host| all(&memory, host, |share| share.reserve(MIB, class)));
        for _ in 0..2 {
            let held = [Class::Entering, Class::Mixed, Class::Serving].map(fill);
            assert_eq!(held.each_ref().map(|held| held.each_ref().map(Vec::len)), [[0; 3], [8, 8, 2], [8, 8, 2]]);
            assert_eq!(held[1][0][0].share.bytes(), MIB);
        }
    }

    #[test]
    fn settlements_find_room_in_each_buffer_that_sends_have_filled() {
        let memory = node();
        let _sends = [1, 2, 3, 4].map(|host| {
            (
                all(&memory, host, |share| share.wait_with(MIB / 4, Class::Entering).ok()),
                all(&memory, host, |share| share.wait(Class::Entering)),
                all(&memory, host, |share| share.charge(MIB / 4, Class::Entering)),
            )
        });
        let share = memory.share(Some([10, 0, 0, 1].into()));
        for (class, has_room) in [(Class::Entering, false), (Class::Mixed, true), (Class::Serving, true)] {
            assert_eq!(share.wait_with(4 * MIB, class).is_ok(), has_room, "{class:?}");
            assert_eq!(share.place_to_wait(4 * MIB, class).is_ok(), has_room, "{class:?}");
            assert_eq!(share.charge(4 * MIB, class).is_some(), has_room, "{class:?}");
        }
        assert_eq!(share.bytes(), 0);
    }
}
