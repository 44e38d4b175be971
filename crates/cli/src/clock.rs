//! The clocks of the machine.

use std::time::{Instant, SystemTime};

/// The monotonic clock, for rates.
pub fn monotonic() -> Instant {
    Instant::now()
}

/// The wall clock, to tell how much time is left until a date.
#[expect(clippy::disallowed_methods, reason = "it is shown to people, or compared with a date from outside")]
pub fn wall() -> SystemTime {
    SystemTime::now()
}
