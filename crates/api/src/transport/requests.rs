//! The requests of a stream. A connection may have a thousand streams, so limits for each stream would add up to gigabytes.

use std::sync::Arc;

use ticketrail_core::limits;
use tonic::{Request, Status, Streaming};

use super::memory::{Charge, Class, OpenStream, Share};
use crate::status::Refusal;

/// The requests of one stream. Each counts for its connection until it is answered.
pub(crate) struct Requests<T> {
    incoming: Streaming<T>,
    share: Share,
    class: Class,
    /// The memory of a request in progress, beside its encoded bytes.
    memory: fn(&T) -> usize,
    /// Each request in progress has a clone.
    stream: Arc<()>,
    /// `None`: there were too many streams, so this one is refused.
    open: Option<OpenStream>,
}

/// A request of a stream that is in progress. Dropping it frees its memory.
pub(crate) struct InProgress {
    _charge: Charge,
    _stream: Arc<()>,
}

impl InProgress {
    /// Runs `work`. The request counts as in progress until `work` has ended.
    pub(crate) async fn during<W: Future>(self, work: W) -> W::Output {
        work.await
    }
}

/// The memory of a request with so many messages or other `parts`, beside its encoded bytes.
pub(crate) fn memory_with(parts: usize) -> usize {
    limits::REQUEST_BYTES + parts * limits::PART_BYTES
}

impl<T: prost::Message> Requests<T> {
    pub(crate) fn new(request: Request<Streaming<T>>, memory: fn(&T) -> usize) -> Self {
        let share = Share::of(&request);
        let class = request.extensions().get().copied().unwrap_or(Class::Entering);
        Self { open: share.open_stream(), share, class, incoming: request.into_inner(), memory, stream: Arc::default() }
    }

    /// The next request. `None`: the client has ended the stream. Fails if too much is in progress, or if too many streams are open.
    ///
    /// While much is in progress, a stream has one request at a time. Then this never returns, and must be called again once an
    /// earlier request has ended.
    pub(crate) async fn next(&mut self) -> Result<Option<(T, InProgress)>, Status> {
        if self.open.is_none() {
            return Err(Refusal::too_many_streams().into());
        }
        if Arc::strong_count(&self.stream) > 1 && !self.share.may_read_ahead() {
            std::future::pending::<()>().await;
        }
        let Some(request) = self.incoming.message().await? else { return Ok(None) };
        let charge = self.share.charge(request.encoded_len() + (self.memory)(&request), self.class);
        let _charge = charge.ok_or_else(Refusal::too_many_requests)?;
        Ok(Some((request, InProgress { _charge, _stream: self.stream.clone() })))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::FutureExt as _;
    use ticketrail_proto::kubemq::Empty;
    use tonic::Code;
    use tonic::codec::{DecodeBuf, Decoder};

    use super::super::Memory;
    use super::super::incoming::tests::Pieces;
    use super::*;

    struct Empties;

    impl Decoder for Empties {
        type Item = Empty;
        type Error = Status;

        fn decode(&mut self, _: &mut DecodeBuf<'_>) -> Result<Option<Empty>, Status> {
            Ok(Some(Empty {}))
        }
    }

    /// A stream with a hundred requests that count 1 MiB each.
    fn stream(share: &Share) -> Requests<Empty> {
        let body = Pieces([Bytes::from(vec![0; 5 * 100])].into(), false);
        let mut request = Request::new(Streaming::new_request(Empties, body, None, None));
        request.extensions_mut().insert(share.clone());
        Requests::new(request, |_| 1 << 20)
    }

    fn read(stream: &mut Requests<Empty>) -> Vec<InProgress> {
        std::iter::from_fn(|| Some(stream.next().now_or_never()?.ok()??.1)).collect()
    }

    #[test]
    fn one_address_cannot_open_all_streams() {
        let memory = Memory::new(10);
        let [greedy, modest, other] = [1, 1, 2].map(|host| memory.share(Some([10, 0, 0, host].into())));
        let mut open: Vec<_> = (0..limits::STREAMS).map_while(|_| greedy.open_stream()).collect();
        assert_eq!(open.len(), limits::STREAMS / 2);
        let refused = stream(&greedy).next().now_or_never().and_then(Result::err).expect("a refusal");
        assert!(refused.message().contains("fewer open streams"), "{refused}");
        assert!(!read(&mut stream(&modest)).is_empty() && !read(&mut stream(&other)).is_empty());
        open.pop();
        assert!(!read(&mut stream(&greedy)).is_empty());
    }

    #[test]
    fn the_streams_of_a_connection_share_one_limit_and_other_connections_have_their_own() {
        let memory = Memory::default();
        let [greedy, other] = [(); 2].map(|()| memory.share(Some([10, 0, 0, 1].into())));
        let mut first = stream(&greedy);
        let ahead = read(&mut first);
        let further: Vec<_> = (0..100).flat_map(|_| read(&mut stream(&greedy))).collect();
        assert_eq!((ahead.len(), further.len()), (32, 32), "one each, until 64 MiB are in progress");
        let refused = stream(&greedy).next().now_or_never().and_then(Result::err).expect("a refusal");
        assert_eq!(refused.code(), Code::ResourceExhausted);
        assert_eq!(read(&mut stream(&other)).len(), 1);
        drop((ahead, further));
        assert_eq!(read(&mut first).len(), 32);
    }
}
