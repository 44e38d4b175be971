//! What all streams share: request ids, and how a stream ends.
//!
//! A stream is a state machine that the transport polls. It has no task and no channel, except for `backup`. If the client
//! disconnects, the state is dropped with everything that it waits for, and so the leases that were not sent are released.

pub(crate) mod backup;
pub(crate) mod consume;
pub(crate) mod holders;
pub(crate) mod produce;
mod stamps;

use std::pin::Pin;
use std::time::Duration;

use futures::Stream;
use ticketrail_core::RequestId;
use ticketrail_proto::{reason, v1};
use tokio::sync::watch;
use tonic::Status;

use crate::convert::field;
use crate::status::{self, FieldError, Refusal};

/// The responses of a stream.
pub(crate) type Outgoing<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The timeout of one request on a stream. The node waits for a leader within it; then the request is refused, and the
/// client sends it again.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// How a stream ends, once every request that was read is answered.
#[derive(Debug)]
enum Ending {
    /// The client has half-closed the stream.
    Over,
    /// The stream ends with an error.
    Failed(Box<Status>),
}

impl Ending {
    /// The client broke the protocol, or sent something that cannot be decoded.
    fn failed(status: impl Into<Status>) -> Self {
        Self::Failed(Box::new(status.into()))
    }

    /// The next request could not be decoded.
    fn unread(status: Status) -> Self {
        Self::failed(status::unreadable(&status).unwrap_or(status))
    }

    /// The server is stopping.
    fn draining() -> Self {
        Self::failed(Refusal::draining())
    }

    /// Whether the refusal of a request ends its stream. It does if another node may accept the request: then the
    /// client should go there.
    fn after(refusal: &Refusal) -> Option<Self> {
        let elsewhere = [reason::DRAINING, reason::NO_QUORUM].contains(&refusal.reason) || refusal.is_sealed();
        elsewhere.then(|| Self::failed(refusal.clone()))
    }
}

/// Becomes true when the server stops, so that streams end.
#[derive(Debug, Clone)]
pub(crate) struct Closing(pub(crate) watch::Receiver<bool>);

impl Closing {
    /// Waits until the server stops.
    pub(crate) async fn closed(&mut self) {
        if self.0.wait_for(|closing| *closing).await.is_err() {
            // The sender is gone, so the server can no longer be asked to stop.
            std::future::pending::<()>().await;
        }
    }
}

/// The request id of a stream's request: the part that its answer repeats, and the part for the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Name {
    session: u64,
    seq: u64,
    id: Option<RequestId>,
    repeat: bool,
}

/// Reads a request id. An invalid one ends the stream, because the client could not match an answer to its request.
fn name(id: Option<v1::RequestId>) -> Result<Name, FieldError> {
    let v1::RequestId { session_id: session, seq, seen_below, repeat, token } = id.unwrap_or_default();
    if seq == 0 {
        return Err(FieldError::new(
            "request_id.seq",
            "expected a number of at least 1, which the answer will carry, but got 0",
        ));
    }
    if !token.is_empty() {
        // Without a session, the number only connects an answer to its request.
        let token = v1::RequestId { session_id: session, seen_below, repeat, token, ..Default::default() };
        let (id, repeat) = field::request_id(Some(token))?;
        return Ok(Name { session, seq, id, repeat });
    }
    if session == 0 {
        if repeat {
            return Err(FieldError::new(
                "request_id.repeat",
                "expected a repeat to name its session or its token, but got neither; open a session with OpenSession",
            ));
        }
        return Ok(Name { session, seq, id: None, repeat });
    }
    let of_session = v1::RequestId { session_id: session, seq, seen_below, repeat, token };
    let (id, repeat) = field::request_id(Some(of_session))?;
    Ok(Name { session, seq, id, repeat })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_streams_request_has_a_number_and_mostly_a_session() {
        let id = |session, seq, repeat| {
            Some(v1::RequestId { session_id: session, seq, seen_below: 1, repeat, ..Default::default() })
        };
        assert_eq!(name(None).unwrap_err().field, "request_id.seq");
        assert_eq!(name(id(7, 0, false)).unwrap_err().field, "request_id.seq");
        assert_eq!(name(id(0, 3, true)).unwrap_err().field, "request_id.repeat");
        assert_eq!(name(id(0, 3, false)), Ok(Name { session: 0, seq: 3, id: None, repeat: false }));
        let full = RequestId { session: 7, seq: 3, seen_below: 1, ..Default::default() };
        assert_eq!(name(id(7, 3, true)), Ok(Name { session: 7, seq: 3, id: Some(full), repeat: true }));
    }

    #[test]
    fn a_token_names_a_request_and_a_number_its_answer() {
        let id = |seq, token: &[u8]| {
            Some(v1::RequestId { seq, repeat: true, token: token.to_vec().into(), ..Default::default() })
        };
        let token =
            RequestId { token_high: 0x0101_0101_0101_0101, token_low: 0x0101_0101_0101_0101, ..Default::default() };
        assert_eq!(name(id(3, &[1; 16])), Ok(Name { session: 0, seq: 3, id: Some(token), repeat: true }));
        assert_eq!(name(id(0, &[1; 16])).unwrap_err().field, "request_id.seq");
        assert_eq!(name(id(3, &[1; 15])).unwrap_err().field, "request_id.token");
        let both = v1::RequestId { session_id: 7, seq: 3, token: vec![1; 16].into(), ..Default::default() };
        assert_eq!(name(Some(both)).unwrap_err().field, "request_id.token");
    }
}
