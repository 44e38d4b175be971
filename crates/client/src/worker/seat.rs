//! What one job takes up of its worker.

use std::pin::pin;

use tokio::sync::SemaphorePermit;

use super::health::Blockage;
use super::job::Shared;
use super::prefetch::Place;
use super::slots::Slot;

/// A job's share of the worker's concurrency.
pub(super) enum Seat<'a> {
    /// It has a slot, and a place in the prefetch.
    Taken { _slot: Slot<'a>, place: Place },
    /// Its handler is overdue, and has left both to the next message.
    Left { _room: Option<SemaphorePermit<'a>> },
}

impl<'a> Seat<'a> {
    /// Awaits `wait` while the job's handler is overdue. The slot counts as blocked until
    /// [`max_overdue`](super::Worker::max_overdue) has room for that handler.
    pub(super) async fn while_overdue<T>(&mut self, shared: &'a Shared, wait: impl Future<Output = T>) -> T {
        let mut wait = pin!(wait);
        if matches!(self, Self::Taken { .. }) {
            let room = if let Ok(room) = shared.overdue.try_acquire() {
                Some(room)
            } else {
                let _blocked = shared.health.block(Blockage::Overdue);
                tokio::select! {
                    biased;
                    result = &mut wait => return result,
                    room = shared.overdue.acquire() => room.ok(),
                }
            };
            *self = Self::Left { _room: room };
        }
        wait.await
    }
}
