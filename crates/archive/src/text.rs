//! Times and hashes as text.

use std::time::{Duration, SystemTime};

use sha2::{Digest as _, Sha256};

/// The last millisecond of the year 9999, after which RFC 3339 has no time.
const LAST_MS: u64 = 253_402_300_799_999;

/// Milliseconds since the Unix epoch as RFC 3339, in UTC.
pub(crate) fn time(ms: u64) -> String {
    humantime::format_rfc3339_millis(SystemTime::UNIX_EPOCH + Duration::from_millis(ms.min(LAST_MS))).to_string()
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

pub(crate) fn unix_ms(time: SystemTime) -> u64 {
    millis(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    base16ct::lower::encode_string(&Sha256::digest(bytes))
}

/// A name that no other process chooses.
pub(crate) fn unique() -> String {
    format!("{:016x}", fastrand::u64(..))
}
