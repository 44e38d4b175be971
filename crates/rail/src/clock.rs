//! The clocks of the machine.

use std::time::{Instant, SystemTime};

/// The monotonic clock, for rates.
pub(crate) fn monotonic() -> Instant {
    Instant::now()
}

/// The wall clock, to tell people how much time is left.
#[expect(clippy::disallowed_methods, reason = "no decision depends on what is shown")]
pub(crate) fn wall() -> SystemTime {
    SystemTime::now()
}
