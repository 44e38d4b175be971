//! Further connections for long polls.
//!
//! A proxy may allow only 100 calls at a time on a connection, and makes the others wait. So long polls fill only a part of the
//! main connection, and those beyond that get connections of their own.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::routes::Routes;

/// The most long polls beside the other calls, and on each further connection.
const POLLS_ON_MAIN: usize = 32;
const POLLS_PER_LANE: usize = 90;
/// The most further connections. The last one takes all that is left.
const MAX_LANES: usize = 64;

/// The routes that long polls can take. The first are the client's main ones.
#[derive(Debug)]
pub(crate) struct Lanes(Mutex<Vec<(Arc<Routes>, Arc<Semaphore>)>>);

impl Lanes {
    pub(crate) fn beside(main: &Arc<Routes>) -> Self {
        Self(Mutex::new(vec![(Arc::clone(main), Arc::new(Semaphore::new(POLLS_ON_MAIN)))]))
    }

    /// The routes for a long poll, and its place there.
    pub(crate) fn enter(&self) -> (Arc<Routes>, Option<OwnedSemaphorePermit>) {
        let mut lanes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut at = 0;
        loop {
            let (routes, room) = lanes[at].clone();
            if let Ok(place) = room.try_acquire_owned() {
                return (routes, Some(place));
            }
            at += 1;
            if at == lanes.len() {
                // The user's own channel cannot be opened a second time.
                let Some(Ok(more)) = (at <= MAX_LANES).then(|| routes.anew()) else { return (routes, None) };
                lanes.push((Arc::new(more), Arc::new(Semaphore::new(POLLS_PER_LANE))));
            }
        }
    }
}
