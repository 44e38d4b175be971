//! What it means when an attempt ends with an error.

use ticketrail_history::format::Refusal;
use ticketrail_proto::reason;
use tonic::Status;
use tonic_types::StatusExt as _;

/// How one attempt of a call ended without a result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ended {
    /// This attempt had no effect, and another one may succeed.
    Nothing(Refusal),
    /// The request was refused for good, whatever its earlier attempts did.
    Refused(Refusal),
    /// The session of the request has ended. This attempt had no effect; the outcome of earlier ones will never be known.
    NoSession(Refusal),
    /// The outcome is unknown.
    Unknown(Refusal),
}

impl Ended {
    /// Reads a gRPC status.
    pub fn of(status: &Status) -> Self {
        if is_unconnected(status) {
            return Ended::Nothing(Refusal { text: words(status), ..Refusal::new("NOT_CONNECTED") });
        }
        let details = status.get_error_details();
        let Some(info) = details.error_info().filter(|info| info.domain == reason::DOMAIN) else {
            return Ended::Unknown(Refusal { text: words(status), ..Refusal::new(format!("{:?}", status.code())) });
        };
        let refusal = Refusal {
            why: info.reason.clone(),
            rc: info.metadata.get("receive_count").and_then(|count| count.parse().ok()),
            part: part(&info.metadata),
            bound: info.metadata.get("bound").cloned(),
            key: info.metadata.get("key").map(|key| key.as_str().into()),
            again: None,
            text: status.message().to_owned(),
        };
        Self::said(refusal)
    }

    fn said(refusal: Refusal) -> Self {
        match refusal.why.as_str() {
            reason::NOT_LEADER
            | reason::NO_QUORUM
            | reason::DRAINING
            | reason::NOT_INITIALIZED
            | reason::RATE_LIMITED
            | reason::QUOTA
            | reason::DISK_LOW
            | reason::SESSION_WINDOW_FULL
            | reason::TOO_MANY_SESSIONS
            | reason::TOO_MANY_REQUEST_IDS => Ended::Nothing(refusal),
            reason::SESSION_EXPIRED => Ended::NoSession(refusal),
            reason::UNKNOWN_OUTCOME | reason::BROKEN | reason::TIMEOUT => Ended::Unknown(refusal),
            _ => Ended::Refused(refusal),
        }
    }

    /// The refusal.
    pub fn refusal(self) -> Refusal {
        match self {
            Ended::Nothing(refusal) | Ended::Refused(refusal) | Ended::NoSession(refusal) | Ended::Unknown(refusal) => {
                refusal
            }
        }
    }
}

/// The refused part of a commit: `s0` is the first lease, `c0` the first cancel, `t0` the first reschedule, `e0` the
/// first message.
fn part(metadata: &std::collections::HashMap<String, String>) -> Option<String> {
    let letter = match metadata.get("part")?.as_str() {
        "settle" => 's',
        "enqueue" => 'e',
        "cancel" => 'c',
        "reschedule" => 't',
        _ => return None,
    };
    Some(format!("{letter}{}", metadata.get("index")?))
}

/// Whether the attempt failed because there was no connection.
fn is_unconnected(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

fn words(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        let more = error.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        source = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tonic::Code;
    use tonic_types::ErrorDetails;

    use super::*;

    fn status(code: Code, reason: &str, metadata: &[(&str, &str)]) -> Status {
        let metadata: HashMap<String, String> =
            metadata.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Status::with_error_details(code, "no", ErrorDetails::with_error_info(reason, reason::DOMAIN, metadata))
    }

    #[test]
    fn only_a_reason_of_the_server_promises_anything() {
        assert!(matches!(Ended::of(&Status::unavailable("gone")), Ended::Unknown(_)));
        assert!(matches!(Ended::of(&status(Code::Unavailable, reason::NO_QUORUM, &[])), Ended::Nothing(_)));
        assert!(matches!(Ended::of(&status(Code::DeadlineExceeded, reason::UNKNOWN_OUTCOME, &[])), Ended::Unknown(_)));
        assert!(matches!(
            Ended::of(&status(Code::FailedPrecondition, reason::SESSION_EXPIRED, &[])),
            Ended::NoSession(_)
        ));
    }

    #[test]
    fn a_refusal_keeps_its_part_and_its_count() {
        let metadata = [("part", "settle"), ("index", "2"), ("receive_count", "3")];
        let ended = Ended::of(&status(Code::FailedPrecondition, reason::LEASE_LOST, &metadata));
        let Ended::Refused(refusal) = ended else { panic!("{ended:?}") };
        assert_eq!((refusal.why.as_str(), refusal.rc, refusal.part.as_deref()), ("LEASE_LOST", Some(3), Some("s2")));
    }
}
