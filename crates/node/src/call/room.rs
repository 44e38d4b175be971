//! Whether a client has room for more replies.

use std::fmt;
use std::sync::Arc;

/// Tells whether a client has room for another reply. It must not block.
#[derive(Clone)]
pub(crate) struct Room(pub(crate) Arc<dyn Fn() -> bool + Send + Sync>);

impl fmt::Debug for Room {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Room")
    }
}
