//! Conversions between protobuf and the types of the SDK.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use serde::Serialize;

use crate::Error;

/// `value` as JSON. `expected` says what it should have been, if that fails.
pub(crate) fn json<T: Serialize + ?Sized>(expected: &'static str, value: &T) -> Result<Bytes, Error> {
    let json = crate::json::to_vec(value);
    json.map(Bytes::from).map_err(|error| Error::Config { expected, got: error.to_string() })
}

/// The name of a worker that was given none: the name of this machine, which in Kubernetes is that of the pod, and the
/// process id.
pub(crate) fn this_process() -> String {
    let id = std::process::id();
    #[cfg(unix)]
    if let Ok(host) = nix::unistd::gethostname() {
        return format!("{}/{id}", host.to_string_lossy());
    }
    id.to_string()
}

/// To protobuf. A duration that is too long for it becomes the longest possible one.
pub(crate) fn to_duration(d: Duration) -> prost_types::Duration {
    prost_types::Duration::try_from(d).unwrap_or(prost_types::Duration { seconds: 315_576_000_000, nanos: 0 })
}

/// From protobuf. `None`: the duration is negative.
pub(crate) fn duration(d: prost_types::Duration) -> Option<Duration> {
    Duration::try_from(d).ok()
}

/// From protobuf. A time that the standard library cannot represent becomes the epoch.
pub(crate) fn time(t: prost_types::Timestamp) -> SystemTime {
    SystemTime::try_from(t).unwrap_or(SystemTime::UNIX_EPOCH)
}

/// From protobuf, for an optional time.
pub(crate) fn maybe_time(t: Option<prost_types::Timestamp>) -> Option<SystemTime> {
    t.map(time)
}

/// From protobuf, for an optional text, such as the token of the next page: it is empty if there is none.
pub(crate) fn maybe_text(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

/// From protobuf, for a required time. If it is absent, it becomes the epoch.
pub(crate) fn some_time(t: Option<prost_types::Timestamp>) -> SystemTime {
    t.map_or(SystemTime::UNIX_EPOCH, time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_survive_the_wire() {
        let d = Duration::new(3, 7);
        assert_eq!(duration(to_duration(d)), Some(d));
        assert_eq!(duration(prost_types::Duration { seconds: -1, nanos: 0 }), None);
        let t = SystemTime::UNIX_EPOCH + Duration::from_millis(1_234_567);
        assert_eq!(time(t.into()), t);
        assert!(duration(to_duration(Duration::MAX)).is_some());
    }
}
