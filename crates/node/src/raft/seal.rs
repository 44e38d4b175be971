//! Whether the applied state is sealed, for tasks that wait for that and calls that cannot afford a read. Only `apply` enforces a seal.

use ticketrail_storage::state::AnyState;
use tokio::sync::watch;

/// Follows the seal of one replica.
#[derive(Debug, Default)]
pub(crate) struct SealWatch(watch::Sender<bool>);

impl SealWatch {
    pub(crate) fn is_sealed(&self) -> bool {
        *self.0.borrow()
    }

    pub(super) fn set(&self, sealed: bool) {
        self.0.send_if_modified(|known| std::mem::replace(known, sealed) != sealed);
    }

    /// Reads the seal of a state that was opened or installed. If that fails, so does the next entry, which reports it.
    pub(super) fn load(&self, state: &AnyState) {
        self.set(state.read(ticketrail_core::sealed_at).is_ok_and(|seal| seal.is_some()));
    }

    /// Runs a task of the leader. A seal ends it, and it starts anew once the seal is lifted, as in a new term.
    pub(crate) async fn while_unsealed<F: Future>(&self, task: impl Fn() -> F) -> F::Output {
        let mut sealed = self.0.subscribe();
        loop {
            let is_sealed = *sealed.borrow_and_update();
            tokio::select! {
                biased;
                // The sender belongs to `self`, so this cannot fail.
                _ = sealed.changed() => {}
                ended = task(), if !is_sealed => return ended,
            }
        }
    }
}
