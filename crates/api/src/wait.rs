//! Reads that wait: `GetSaga` for its saga, and `Get` for an outcome.

use std::time::Duration;

use ticketrail_core::limits;
use ticketrail_node::call::CallError;
use tonic::Request;

use crate::call;
use crate::convert::field;
use crate::status::{FieldError, Refusal};
use crate::transport::{ReadTurn, Share};

/// A read may wait before it answers.
pub(crate) struct Wait {
    length: Duration,
    share: Share,
    turn: ReadTurn,
}

impl Wait {
    /// The wait that the field `wait` of a request asks for, cut so that the answer arrives before the client's deadline. `None`:
    /// the read does not wait.
    pub(crate) fn of<T>(
        request: &Request<T>,
        wait: Option<&prost_types::Duration>,
    ) -> Result<Option<Self>, FieldError> {
        let Some(wait) = wait else { return Ok(None) };
        let asked = Duration::from_millis(field::duration_ms("wait", wait, 0, limits::WAIT_MAX_MS)?);
        let length =
            call::deadline(request.metadata()).map_or(asked, |deadline| asked.min(call::wait_within(deadline)));
        let turn = request.extensions().get::<ReadTurn>().cloned().unwrap_or_default();
        Ok((!length.is_zero()).then(|| Self { length, share: Share::of(request), turn }))
    }

    /// Runs `wait` with the length of the wait. Meanwhile the call counts as a receive, and not as a read: otherwise a few waits
    /// would hold up all other reads of their connection.
    pub(crate) async fn run<F>(self, wait: impl FnOnce(Duration) -> F) -> Result<(), Refusal>
    where
        F: Future<Output = Result<(), CallError>>,
    {
        let _waiting = self.share.receive().ok_or_else(Refusal::too_many_receives)?;
        self.turn.give_away();
        match wait(self.length).await {
            // The read that follows says what is wrong.
            Ok(()) | Err(CallError::Unknown) => {}
            Err(error) => return Err(error.into()),
        }
        self.turn.take(&self.share).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_ends_before_the_clients_deadline() {
        let mut request = Request::new(());
        let length = |request: &Request<()>, seconds| {
            Wait::of(request, Some(&prost_types::Duration { seconds, nanos: 0 }))
                .unwrap()
                .map(|wait| wait.length.as_millis())
        };
        assert_eq!([0, 60].map(|seconds| length(&request, seconds)), [None, Some(60_000)]);
        request.set_timeout(Duration::from_millis(2_050));
        assert_eq!([1, 60].map(|seconds| length(&request, seconds)), [Some(1_000), Some(1_900)]);
    }
}
