//! The body of a request. It passes each message on once the message has arrived completely.
//!
//! tonic allocates memory for a message as soon as its length is announced. A client could announce a large message,
//! send little, and take up all of it. With this, it takes up only what it has sent.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body::{Body as HttpBody, Frame, SizeHint};
use ticketrail_core::limits;
use tokio::time::{Sleep, sleep};
use tonic::Status;
use tonic::body::Body;

use super::decoded_size::DecodedSize;
use super::memory::{Class, Partial, RequestSize, Share, WorkPermit};
use crate::MESSAGE_BYTES;
use crate::status::Refusal;

/// The size of the header of each message: one byte for compression, four for the length.
pub(super) const HEAD: usize = 5;
/// How long one message may take to arrive. For the first message of a call, this counts from the start of the call.
const TIMEOUT: Duration = Duration::from_millis(limits::MESSAGE_WAIT_MS);
/// Smaller pieces are copied. Otherwise they would keep the whole read buffer alive.
const SMALL: usize = 1_024;
/// The turn after each [`limits::FREE_FIELDS`] of a message that is still arriving: four times what it takes to count them.
const TURN_TO_COUNT: Duration = Duration::from_millis(4);

/// The messages of a request.
pub(super) struct WholeMessages {
    inner: Body,
    share: Share,
    /// How many bytes of the current message are missing. 0 while its header arrives.
    missing: usize,
    /// The header of the current message, as far as it has arrived.
    head: [u8; HEAD],
    head_len: usize,
    /// The memory of the current message once it is decoded, as far as it has arrived. `None`: no service decodes it.
    size: Option<DecodedSize>,
    /// The current message, as far as it has arrived.
    held: VecDeque<Bytes>,
    /// Complete messages.
    whole: VecDeque<Bytes>,
    /// The bytes of the messages that were completed last.
    whole_bytes: usize,
    /// The longest turn that a complete message needs.
    needs_turn: Option<Duration>,
    /// The fields of the current message at its last turn.
    fields_at_turn: usize,
    /// Ends when reading may go on. Until then, complete messages count as unfinished.
    turn: Option<(BoxFuture<'static, ()>, Option<Partial>)>,
    /// A frame that was read ahead.
    read: Option<Result<Frame<Bytes>, Status>>,
    /// Whether the first message is still missing, and must come in time.
    first: bool,
    partial: Option<Partial>,
    timeout: Option<Pin<Box<Sleep>>>,
}

impl WholeMessages {
    pub(super) fn new(inner: Body, share: Share, size: Option<DecodedSize>) -> Self {
        Self {
            inner,
            share,
            missing: 0,
            head: [0; HEAD],
            head_len: 0,
            size,
            held: VecDeque::new(),
            whole: VecDeque::new(),
            whole_bytes: 0,
            needs_turn: None,
            fields_at_turn: 0,
            turn: None,
            read: None,
            first: true,
            partial: None,
            timeout: None,
        }
    }

    /// Lets the client wait as long as it likes before its first message, as it may between two messages.
    pub(super) fn may_begin_silent(mut self) -> Self {
        self.first = false;
        self
    }

    /// Waits until the first message is complete and may be worked on, the request has failed, or it has ended. The call keeps the
    /// permit until it has its answer.
    pub(super) async fn begun(&mut self) -> Option<WorkPermit> {
        self.read = poll_fn(|context| Pin::new(&mut *self).poll_frame(context)).await;
        let decoded = self.size.as_ref().filter(|_| matches!(self.read, Some(Ok(_))))?;
        let is_compressed = self.head[0] != 0;
        let (fields, class) =
            (decoded.estimate(), if is_compressed { decoded.expected_class() } else { decoded.class() });
        let size = RequestSize { sent: self.whole_bytes, decompressed: self.whole_bytes, fields, class };
        let permit = match self.ended().await {
            Ok(()) => self.share.permit_to_work(size).await.map_err(Status::from),
            Err(status) => Err(status),
        };
        permit.map_err(|status| self.read = Some(Err(status))).ok()
    }

    /// Waits for the end of a request that has its one message. tonic would do that without a timeout, while the call holds its permit.
    async fn ended(&mut self) -> Result<(), Status> {
        let mut rest = std::mem::take(&mut self.inner);
        let mut end = pin!(async {
            while poll_fn(|context| Pin::new(&mut rest).poll_frame(context)).await.transpose()?.is_some() {}
            Ok(())
        });
        if let Poll::Ready(ended) = futures::poll!(&mut end) {
            return ended;
        }
        let _waiting = self.share.wait_with(self.whole_bytes, self.expected_class())?;
        tokio::time::timeout(TIMEOUT, end).await.map_err(|_| Refusal::request_timeout(TIMEOUT))?
    }

    /// Adds bytes that have arrived.
    fn take(&mut self, mut bytes: Bytes) -> Result<(), Refusal> {
        let whole = self.scan(&bytes)?;
        if whole > 0 {
            self.whole.append(&mut self.held);
            self.whole.push_back(bytes.split_to(whole));
            self.whole_bytes = self.whole.iter().map(Bytes::len).sum();
            if let Some(length) = self.needs_turn.take() {
                self.turn = Some((self.share.turn_to_decode(length), self.partial.take()));
            }
            (self.first, self.partial, self.timeout, self.fields_at_turn) = (false, None, None, 0);
        } else if let Some(size) =
            self.size.as_ref().filter(|size| size.fields() >= self.fields_at_turn + limits::FREE_FIELDS)
        {
            self.fields_at_turn = size.fields();
            self.turn = Some((self.share.turn_to_decode(TURN_TO_COUNT), None));
        }
        if !bytes.is_empty() {
            let class = self.expected_class();
            let partial = match &mut self.partial {
                Some(partial) => partial,
                None => self.partial.insert(self.share.wait(class).ok_or_else(Refusal::too_many_requests)?),
            };
            if !partial.grow(bytes.len(), class) {
                return Err(Refusal::too_many_requests());
            }
            self.held.push_back(if bytes.len() <= SMALL { Bytes::copy_from_slice(&bytes) } else { bytes });
        }
        Ok(())
    }

    fn expected_class(&self) -> Class {
        self.size.as_ref().map_or(Class::Entering, DecodedSize::expected_class)
    }

    /// Where in `bytes` the last complete message ends; 0 if none does.
    fn scan(&mut self, bytes: &[u8]) -> Result<usize, Refusal> {
        let (mut at, mut whole) = (0, 0);
        while let Some(rest) = bytes.get(at..).filter(|rest| !rest.is_empty()) {
            if self.head_len < HEAD {
                for (to, from) in self.head.iter_mut().skip(self.head_len).zip(rest) {
                    *to = *from;
                    self.head_len += 1;
                    at += 1;
                }
                if self.head_len < HEAD {
                    break;
                }
                let [_, length @ ..] = self.head;
                self.missing = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
                if self.missing > MESSAGE_BYTES {
                    return Err(Refusal::request_too_large(self.missing));
                }
                self.size.iter_mut().for_each(DecodedSize::restart);
            } else {
                let came = rest.len().min(self.missing);
                // A compressed message is looked at once it is decompressed.
                if self.head[0] == 0
                    && let Some(size) = &mut self.size
                {
                    size.add(&rest[..came])?;
                }
                self.missing -= came;
                at += came;
            }
            if self.missing == 0 {
                self.needs_turn = self.needs_turn.max(self.size.as_ref().and_then(DecodedSize::turn));
                self.head_len = 0;
                whole = at;
            }
        }
        Ok(whole)
    }

    /// Called when no data has arrived. Ready if the client took too long.
    fn poll_patience(&mut self, context: &mut Context<'_>) -> Poll<Refusal> {
        if !self.first && self.held.is_empty() {
            return Poll::Pending;
        }
        if self.partial.is_none() {
            match self.share.wait(self.expected_class()) {
                Some(partial) => self.partial = Some(partial),
                None => return Poll::Ready(Refusal::too_many_requests()),
            }
        }
        let timeout = self.timeout.get_or_insert_with(|| Box::pin(sleep(TIMEOUT)));
        timeout.as_mut().poll(context).map(|()| Refusal::request_timeout(TIMEOUT))
    }
}

impl HttpBody for WholeMessages {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if let Some(frame) = this.read.take() {
            return Poll::Ready(Some(frame));
        }
        loop {
            if let Some((turn, _)) = &mut this.turn {
                ready!(turn.as_mut().poll(context));
                this.turn = None;
            }
            if let Some(bytes) = this.whole.pop_front() {
                return Poll::Ready(Some(Ok(Frame::data(bytes))));
            }
            let frame = match Pin::new(&mut this.inner).poll_frame(context) {
                Poll::Ready(frame) => frame,
                Poll::Pending => return this.poll_patience(context).map(|refusal| Some(Err(refusal.into()))),
            };
            match frame.map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(bytes))) => {
                    if let Err(refusal) = this.take(bytes) {
                        return Poll::Ready(Some(Err(refusal.into())));
                    }
                }
                // This ends the body. If a message is incomplete, its part is passed on first, so that the reader
                // notices the missing rest.
                Some(Ok(Err(trailers))) if this.held.is_empty() => return Poll::Ready(Some(Ok(trailers))),
                None if this.held.is_empty() => return Poll::Ready(None),
                Some(Ok(Err(_))) | None => this.whole.append(&mut this.held),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.read.is_none() && self.whole.is_empty() && self.held.is_empty() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use futures::{FutureExt as _, StreamExt as _, stream};
    use prost::Message as _;
    use prost_types::FileDescriptorSet;
    use tonic::Code;

    use super::super::Memory;
    use super::super::decoded_size::Types;
    use super::*;

    /// A body with these `pieces`. After them, it ends if the flag is set, or else stays silent for ever.
    pub(crate) struct Pieces(pub(crate) VecDeque<Bytes>, pub(crate) bool);

    impl HttpBody for Pieces {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            match self.0.pop_front() {
                Some(bytes) => Poll::Ready(Some(Ok(Frame::data(bytes)))),
                None if self.1 => Poll::Ready(None),
                None => Poll::Pending,
            }
        }
    }

    fn body(pieces: &[&[u8]], ends: bool, memory: &Memory) -> WholeMessages {
        let pieces = pieces.iter().map(|piece| Bytes::copy_from_slice(piece)).collect();
        WholeMessages::new(Body::new(Pieces(pieces, ends)), memory.share(None), None)
    }

    /// Reads a body: its bytes, and how it ended.
    async fn read(mut body: WholeMessages) -> (Vec<u8>, Result<(), Status>) {
        let mut read = Vec::new();
        let mut frames = stream::poll_fn(move |context| Pin::new(&mut body).poll_frame(context));
        while let Some(frame) = frames.next().await {
            match frame {
                Ok(frame) => read.extend_from_slice(&frame.into_data().expect("data")),
                Err(status) => return (read, Err(status)),
            }
        }
        (read, Ok(()))
    }

    fn framed(bodies: &[&str]) -> Vec<u8> {
        let message = |body: &&str| {
            [&[0][..], &u32::try_from(body.len()).expect("short").to_be_bytes(), body.as_bytes()].concat()
        };
        bodies.iter().flat_map(message).collect()
    }

    /// The estimate for an enqueue.
    pub(crate) fn size_of_enqueue() -> DecodedSize {
        let files = FileDescriptorSet::decode(ticketrail_proto::FILE_DESCRIPTOR_SET).expect("descriptors");
        let (types, numbers) = Types::new(&[files]);
        DecodedSize::new(Arc::new(types), numbers[".ticketrail.v1.EnqueueRequest"])
    }

    /// Reads an enqueue that consists of so many times this field.
    async fn enqueue_of(field: [u8; 2], times: usize, share: Share) -> Result<(), Status> {
        let size = size_of_enqueue();
        let fields = field.repeat(times);
        let length = u32::try_from(fields.len()).expect("short").to_be_bytes();
        let pieces = [&[0][..], &length, &fields].map(Bytes::copy_from_slice);
        read(WholeMessages::new(Body::new(Pieces(pieces.into(), true)), share, Some(size))).await.1
    }

    #[tokio::test]
    async fn a_request_of_countless_messages_is_refused_before_it_is_decoded() {
        let refused = enqueue_of([0x22, 0], 200_000, Share::default()).await;
        assert_eq!(refused.expect_err("too many").code(), Code::InvalidArgument);
    }

    #[tokio::test(start_paused = true)]
    async fn requests_of_one_address_with_many_fields_are_decoded_one_by_one() {
        let memory = Memory::default();
        let done_after = async |host: u8, fields| {
            let started = ticketrail_node::Clock::system().now();
            enqueue_of([0x78, 0], fields, memory.share(Some([10, 0, 0, host].into()))).await.expect("read");
            started.elapsed().as_millis()
        };
        let (few, many) = (limits::FREE_FIELDS - 1, limits::FREE_FIELDS + 100_000);
        let all = tokio::join!(done_after(1, many), done_after(1, many), done_after(1, few), done_after(2, many));
        assert_eq!((all.0.min(all.1), all.0.max(all.1), all.2, all.3), (100, 200, 0, 100));
    }

    #[tokio::test(start_paused = true)]
    async fn fields_are_counted_in_turns_too() {
        let started = ticketrail_node::Clock::system().now();
        let size = DecodedSize::new(Arc::default(), 0);
        let fields = Bytes::from([0x78, 0].repeat(limits::FREE_FIELDS));
        let pieces = [Bytes::from_static(&[0, 0, 0x80, 0, 0]), fields.clone(), fields];
        let (_, ended) =
            read(WholeMessages::new(Body::new(Pieces(pieces.into(), true)), Share::default(), Some(size))).await;
        assert_eq!((ended.is_ok(), started.elapsed()), (true, 2 * TURN_TO_COUNT));
    }

    #[tokio::test]
    async fn large_requests_of_a_connection_wait_for_each_other_and_small_ones_pass() {
        let memory = Memory::default();
        let share = memory.share(None);
        let request = |bytes: usize| {
            let pieces = [Bytes::from(framed(&[&"\0".repeat(bytes)]))];
            WholeMessages::new(Body::new(Pieces(pieces.into(), true)), share.clone(), Some(size_of_enqueue()))
        };
        let (first, mut second) = (request(limits::CONNECTION_LARGE_BYTES).begun().await, request(1 << 20));
        let mut second = Box::pin(second.begun());
        assert!(futures::poll!(&mut second).is_pending());
        assert_eq!(memory.partial_bytes(), HEAD + (1 << 20));
        assert!(request(1 << 10).begun().now_or_never().is_some());
        drop(first);
        assert_eq!((second.await.is_some(), memory.partial_bytes()), (true, 0));
    }

    #[tokio::test]
    async fn a_compressed_enqueue_waits_with_new_messages() {
        let share = Share::default();
        let request = |compressed: u8| {
            let mut message = framed(&[&"\0".repeat(limits::CONNECTION_LARGE_BYTES)]);
            message[0] = compressed;
            // An empty new message.
            message[HEAD] = 0x22;
            WholeMessages::new(Body::new(Pieces([message.into()].into(), true)), share.clone(), Some(size_of_enqueue()))
        };
        let plain = request(0).begun().await;
        assert!(request(1).begun().now_or_never().is_none());
        drop(plain);
        assert!(matches!(request(1).begun().now_or_never(), Some(Some(_))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_without_an_end_gets_no_permit_and_times_out() {
        let (memory, pieces) = (Memory::default(), Pieces([Bytes::from(framed(&[""]))].into(), false));
        let mut request = WholeMessages::new(Body::new(pieces), memory.share(None), Some(size_of_enqueue()));
        let mut begun = Box::pin(request.begun());
        assert!(futures::poll!(&mut begun).is_pending());
        assert_eq!(memory.partial_bytes(), HEAD);
        assert!(begun.await.is_none());
        assert!(matches!(request.read, Some(Err(_))));
    }

    #[tokio::test]
    async fn messages_pass_however_they_are_cut() {
        let all = framed(&["first", "", "the third", "x"]);
        for size in 1..=all.len() {
            let memory = Memory::default();
            let pieces: Vec<&[u8]> = all.chunks(size).collect();
            assert_eq!(read(body(&pieces, true, &memory)).await.0, all, "in pieces of {size}");
            assert_eq!(memory.partial_bytes(), 0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_waits_until_it_is_whole_but_not_for_ever() {
        let (all, memory) = (framed(&["first", "second"]), Memory::default());
        let mut slow = body(&[&all[..12]], false, &memory);
        let first = stream::poll_fn(|context| Pin::new(&mut slow).poll_frame(context)).next().await;
        assert_eq!(first.expect("a frame").expect("no error").into_data().expect("data"), all[..10]);
        assert!(stream::poll_fn(|context| Pin::new(&mut slow).poll_frame(context)).next().now_or_never().is_none());
        assert_eq!(memory.partial_bytes(), 2);
        let (_, ended) = read(slow).await;
        assert_eq!(ended.expect_err("too late").code(), Code::DeadlineExceeded);
        assert_eq!(memory.partial_bytes(), 0);
        let (_, silent) = read(body(&[], false, &memory)).await;
        assert_eq!(silent.expect_err("too late").code(), Code::DeadlineExceeded);
        // A stream may be silent between two messages, and some may be before the first one.
        let mut idle = body(&[&all[..]], false, &memory);
        let _ = stream::poll_fn(|context| Pin::new(&mut idle).poll_frame(context)).next().await;
        for silent in [idle, body(&[], false, &memory).may_begin_silent()] {
            let more = tokio::time::timeout(TIMEOUT * 10, read(silent)).await;
            assert!(more.is_err(), "{more:?}");
        }
    }

    #[tokio::test]
    async fn what_is_announced_is_bounded_and_costs_nothing() {
        let memory = Memory::default();
        let head = |bytes: usize| [&[0][..], &u32::try_from(bytes).expect("short").to_be_bytes()].concat();
        let (_, refused) = read(body(&[&head(MESSAGE_BYTES + 1)[..]], false, &memory)).await;
        let refused = refused.expect_err("too large");
        assert_eq!(refused.code(), Code::InvalidArgument);
        assert!(refused.message().contains("16777217"), "{refused}");
        let mut announced = body(&[&head(MESSAGE_BYTES)[..], b"x"], false, &memory);
        assert!(
            stream::poll_fn(|context| Pin::new(&mut announced).poll_frame(context)).next().now_or_never().is_none()
        );
        assert_eq!(memory.partial_bytes(), 6);
    }

    #[tokio::test]
    async fn half_a_message_at_the_end_is_told_by_its_reader() {
        let all = framed(&["first"]);
        assert_eq!(read(body(&[&all[..7]], true, &Memory::default())).await.0, all[..7]);
    }
}
